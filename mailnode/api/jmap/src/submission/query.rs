//! EmailSubmission/query and /queryChanges. RFC 8621 7.3, 7.4.

use std::{cmp::Ordering, collections::HashSet};

use quorumail_store::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::{
    history::{History, Record},
    read,
};
use crate::{
    args::{Args, Comparator, Filter, MethodResult, Object, QueryArgs, QueryChangesArgs, check_sort},
    call::Call,
    dates,
    error::MethodError,
};

enum Test {
    Identities(HashSet<String>),
    Emails(HashSet<String>),
    Threads(HashSet<String>),
    UndoStatus(String),
    Before(Timestamp),
    After(Timestamp),
}

pub(crate) async fn query(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: QueryArgs = args.parse()?;
    let history = read(call, &args.account_id).await?;
    args.page(&history.state(), true, &results(&history, &args.filter, &args.sort)?)
}

pub(crate) async fn query_changes(call: &mut Call<'_>, args: Args) -> MethodResult {
    let args: QueryChangesArgs = args.parse()?;
    let history = read(call, &args.account_id).await?;
    let ids = results(&history, &args.filter, &args.sort)?;
    let changes =
        history.changes(&args.since_query_state).ok_or_else(MethodError::cannot_calculate_changes)?;
    let is_changed = |id: &String| changes.created.contains(id) || changes.updated.contains(id);
    let added: Vec<(String, usize)> = ids.iter().cloned().zip(0..).filter(|(id, _)| is_changed(id)).collect();
    let removed = [changes.updated.as_slice(), changes.destroyed.as_slice()].concat();
    args.response(&changes.new_state, &removed, &added, ids.len())
}

fn results(history: &History, filter: &Value, sort: &[Comparator]) -> Result<Vec<String>, MethodError> {
    // The RFC names the sort key `sentAt`, and the property `sendAt`.
    check_sort(sort, &["emailId", "threadId", "sentAt", "sendAt"])?;
    let filter = Filter::parse(filter, &mut condition)?;
    let mut records: Vec<&Record> = history
        .visible()
        .filter(|record| {
            filter.matches(&|tests: &Vec<Test>| tests.iter().all(|test| test.holds(record, history.now())))
        })
        .collect();
    records.sort_by(|a, b| sort.iter().map(|key| compare(key, a, b)).fold(Ordering::Equal, Ordering::then));
    Ok(records.into_iter().map(|record| record.id.clone()).collect())
}

fn condition(object: &Object) -> Result<Vec<Test>, MethodError> {
    let test = |(name, value): (&String, &Value)| {
        let ids = || HashSet::<String>::deserialize(value).ok();
        let date = || value.as_str().and_then(dates::parse);
        let test = match name.as_str() {
            "identityIds" => ids().map(Test::Identities),
            "emailIds" => ids().map(Test::Emails),
            "threadIds" => ids().map(Test::Threads),
            "undoStatus" => value.as_str().map(|status| Test::UndoStatus(status.to_owned())),
            "before" => date().map(Test::Before),
            "after" => date().map(Test::After),
            _ => {
                return Err(
                    MethodError::new("unsupportedFilter").describe(format!("unknown condition {name}"))
                );
            }
        };
        test.ok_or_else(|| MethodError::invalid_arguments(format!("the value of {name} is invalid")))
    };
    object.iter().filter(|(_, value)| !value.is_null()).map(test).collect()
}

impl Test {
    fn holds(&self, record: &Record, now: Timestamp) -> bool {
        match self {
            Self::Identities(ids) => ids.contains(&record.identity_id),
            Self::Emails(ids) => ids.contains(&record.email_id),
            Self::Threads(ids) => ids.contains(&record.thread_id),
            Self::UndoStatus(status) => status == record.undo_status(now),
            Self::Before(time) => record.send_at < *time,
            Self::After(time) => record.send_at >= *time,
        }
    }
}

fn compare(key: &Comparator, a: &Record, b: &Record) -> Ordering {
    let order = match key.property.as_str() {
        "emailId" => a.email_id.cmp(&b.email_id),
        "threadId" => a.thread_id.cmp(&b.thread_id),
        _ => a.send_at.cmp(&b.send_at),
    };
    if key.is_ascending { order } else { order.reverse() }
}
