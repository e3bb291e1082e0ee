//! Reads and commits the records of a desk.

use bytes::Bytes;
use quorumail_access::groups::{CommandFailure, Groups};
use quorumail_proto::admin::{
    CommitRecordsRequest, CommitRecordsResponse, DeskRecord, ReadRecordsRequest, RecordPage,
    read_records_request::{Query as Wanted, Scan},
};
use quorumail_store::{
    CommandId, MAX_RECORD_KEY_BYTES, Op, Query, RecordCommit, RecordCondition, RecordQuery, RecordWrite,
    Refusal, Reply,
};
use tonic::Status;

use super::{parse_id, space, unexpected};
use crate::{TIMEOUT, failed, unreadable};

pub(super) async fn read(groups: &Groups, request: ReadRecordsRequest) -> Result<RecordPage, Status> {
    let (space, group) = space(groups, &request.desk)?;
    let query = match request.query.ok_or_else(|| Status::invalid_argument("the query is missing"))? {
        Wanted::Get(get) => RecordQuery::Get(get.keys),
        Wanted::Scan(Scan { prefix, after, limit, reverse }) => {
            RecordQuery::Scan { prefix, after, limit, reverse }
        }
        Wanted::Count(prefix) => RecordQuery::Count(prefix),
    };
    let longest = match &query {
        RecordQuery::Get(keys) => keys.iter().map(String::len).max(),
        RecordQuery::Scan { prefix, after, .. } => after.iter().chain([prefix]).map(String::len).max(),
        RecordQuery::Count(prefix) => Some(prefix.len()),
    };
    if longest > Some(MAX_RECORD_KEY_BYTES) {
        return Err(Status::invalid_argument(format!(
            "a record's key has at most {MAX_RECORD_KEY_BYTES} bytes"
        )));
    }
    let reply = groups.query(group, &Query::Records { space, query }, TIMEOUT).await.map_err(unreadable)?;
    let Reply::Records(page) = reply else { return Err(unexpected()) };
    let records = page.records.into_iter().map(|record| DeskRecord {
        key: record.key,
        value: record.value.into(),
        version: record.version,
    });
    Ok(RecordPage { records: records.collect(), count: page.count, more: page.more })
}

pub(super) async fn commit(
    groups: &Groups,
    request: CommitRecordsRequest,
) -> Result<CommitRecordsResponse, Status> {
    let (space, group) = space(groups, &request.desk)?;
    let id = CommandId(parse_id(&request.id)?);
    let conditions = request
        .conditions
        .into_iter()
        .map(|condition| RecordCondition { key: condition.key, version: condition.version });
    let writes = request.writes.into_iter().map(|write| RecordWrite {
        key: write.key,
        value: write.value.map(Bytes::from),
        version: write.version,
    });
    let commit = RecordCommit { space, conditions: conditions.collect(), writes: writes.collect() };
    commit.check().map_err(Status::invalid_argument)?;
    match groups.propose(group, id, Op::CommitRecords(commit), Bytes::new(), TIMEOUT).await {
        Ok(_) => Ok(CommitRecordsResponse { conflict: None }),
        Err(CommandFailure::Refused(Refusal::Conflict(key))) => {
            Ok(CommitRecordsResponse { conflict: Some(key) })
        }
        Err(failure) => Err(failed(failure)),
    }
}
