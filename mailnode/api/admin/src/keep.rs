//! Lists keep periods, and changes them on an administrator's confirmation or for a restore.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, DIRECTORY, Groups};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        KeepPeriod, ListKeepPeriodsRequest, ListKeepPeriodsResponse, MailboxExtension, SetKeepPeriodRequest,
        SetKeepPeriodResponse,
        keep_periods_server::{KeepPeriods, KeepPeriodsServer},
    },
    message,
};
use quorumail_store::{Directory, HISTORY_LEVEL, MailboxId, MailboxRecord, Operation, PartitionId};
use tonic::{Request, Response, Status};

use crate::{TIMEOUT, failed, mailbox, unreadable};

/// Periods in one response.
const PAGE: usize = 1000;

/// The service of `keep.proto`.
pub struct KeepService {
    groups: Arc<Groups>,
}

impl KeepService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> KeepPeriodsServer<Self> {
        KeepPeriodsServer::new(Self { groups })
    }
}

/// Copies a changed period to the mailbox's partition. If this is interrupted, the janitor completes it.
pub(crate) async fn copy(
    groups: &Groups,
    (mailbox, partition): (MailboxId, PartitionId),
    years: u32,
    replaces: u32,
) -> Result<(), CommandFailure> {
    if years == 0 && replaces == 0 {
        return Ok(());
    }
    let (id, operation) = (groups::random_command(), Operation::CopyKeepPeriod { mailbox, years, replaces });
    groups.execute(Groups::group(partition), id, operation, Bytes::new(), TIMEOUT).await.map(drop)
}

/// The years in force, by address, of the live mailboxes whose policies require fewer.
pub(crate) fn unconfirmed(directory: &Directory) -> HashMap<String, u32> {
    let all = directory.keep_periods().into_iter().map(|(record, years)| describe(directory, &record, years));
    let longer = all.filter(|period| period.purge_at.is_none() && period.years > period.required_years);
    longer.map(|period| (period.address, period.years)).collect()
}

fn describe(directory: &Directory, record: &MailboxRecord, years: u32) -> KeepPeriod {
    let mut period = message!(KeepPeriod { id: record.id.0, address: record.address.key(), years });
    if let Some(deleted) = directory.deleted_mailbox(record.id) {
        period.grace_until = Some(deleted.purge_at.0);
        period.purge_at = Some(directory.kept_until(&deleted).0);
    } else {
        period.required_years = MailboxExtension::from_extension(&directory.extension(record.id)).keep_years;
    }
    period
}

#[async_impl]
impl KeepPeriods for KeepService {
    async fn list_keep_periods(
        &self,
        request: Request<ListKeepPeriodsRequest>,
    ) -> Result<Response<ListKeepPeriodsResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let mut all = directory.keep_periods();
        all.retain(|(record, _)| record.id.0 > request.get_ref().after);
        all.sort_unstable_by_key(|(record, _)| record.id);
        let page = all.iter().take(PAGE).map(|(record, years)| describe(&directory, record, *years));
        Ok(Response::new(message!(ListKeepPeriodsResponse { periods: page.collect() })))
    }

    async fn set_keep_period(
        &self,
        request: Request<SetKeepPeriodRequest>,
    ) -> Result<Response<SetKeepPeriodResponse>, Status> {
        let groups = &self.groups;
        if groups.consensus.level() < HISTORY_LEVEL {
            return Err(Status::unimplemented(format!("a keep period needs format level {HISTORY_LEVEL}")));
        }
        let SetKeepPeriodRequest { mailbox: name, years, replaces, .. } = request.into_inner();
        let record = mailbox::target(groups, &name).await?;
        let operation = Operation::SetKeepPeriod { mailbox: record.id, years, replaces };
        groups
            .execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), TIMEOUT)
            .await
            .map_err(failed)?;
        groups.directory_is_current().await.map_err(unreadable)?;
        let years = groups.directory().keep_years(record.id);
        copy(groups, (record.id, record.partition), years, replaces).await.map_err(failed)?;
        Ok(Response::new(message!(SetKeepPeriodResponse { years })))
    }
}
