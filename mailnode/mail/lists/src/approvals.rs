//! Outside members that owners have asked for, until the approvers of a support desk decide.
//!
//! The desk has the request. The list has an entry with the account that made it, which securing that account voids.

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorumail_access::{
    groups,
    mailbox::MailboxError,
    support::{self, SupportDesk},
};
use quorumail_message::Address;
use quorumail_store::{
    ListRecord, MailboxRecord,
    support::{MEMBER_REQUESTS, PENDING_MEMBERS, member_key},
};

use crate::{
    ListFailure, Lists,
    entries::{CONCURRENCY, Kind, MailingListEntry, Origin, about, attribution, unavailable},
    owners::NewMember,
    refused,
};

/// Addresses of one list that may await approval.
pub const MAX_PENDING: usize = 20;
/// The entry of a request that the desk does not have is deleted after this time.
const UNUSED_MILLIS: i64 = 60 * 60 * 1000;

impl Lists {
    /// The desk whose approvers decide: that of the list's tenant, or else that of the cluster.
    pub async fn approving_desk(&self, record: &ListRecord) -> Result<Option<SupportDesk>, MailboxError> {
        let desks = support::desks_of(&self.groups, record.address.domain()).await?;
        Ok(desks.into_iter().find(|desk| desk.approves_forwarding))
    }

    /// The addresses that await approval, in lower case.
    pub async fn pending_members(&self, record: &ListRecord) -> Result<Vec<String>, MailboxError> {
        let Some(desk) = self.approving_desk(record).await? else { return Ok(Vec::new()) };
        let mut members = BTreeSet::new();
        // In the order in which a request moves, so that none is missed.
        for index in [MEMBER_REQUESTS, PENDING_MEMBERS] {
            let prefix = member_key(index, &record.address.key(), "");
            for found in desk.records.scan(&prefix, None, 2 * MAX_PENDING as u32, false).await?.records {
                members.extend(found.key.strip_prefix(&prefix).map(str::to_owned));
            }
        }
        Ok(members.into_iter().collect())
    }

    /// Records who asks for these members. Call it before the desk gets the requests. `pending` are the
    /// [earlier ones](Lists::pending_members).
    pub async fn record_requests(
        &self,
        record: &ListRecord,
        owner: &MailboxRecord,
        members: &[NewMember],
        pending: &[String],
    ) -> Result<(), ListFailure> {
        let cutoff = groups::now().0 - UNUSED_MILLIS;
        for stored in self.scan_entries(record, Kind::Request.prefix()).await? {
            if stored.entry.at < cutoff && !pending.contains(&stored.entry.address) {
                self.delete_entry(record, &stored).await?;
            }
        }
        let requests: Vec<MailingListEntry> = members
            .iter()
            .map(|member| about(member.added_by(owner), Kind::Request, &member.address))
            .collect();
        self.put_entries(record, &requests).await
    }

    /// Adds a member whom `approver` has agreed to.
    pub async fn add_approved(
        &self,
        record: &ListRecord,
        member: &Address,
        requester: &Address,
        approver: &str,
    ) -> Result<(), ListFailure> {
        self.check_not_banned(record, member).await?;
        let request = self.get_entries(record, &[Kind::Request.key(&member.key())]).await?.pop();
        let mut origin = match &request {
            Some(request) if request.entry.kind() == Kind::VoidRequest => {
                let text =
                    format!("the account {} was secured after it had asked for this", request.entry.by);
                return Err(refused(550, "5.7.1", text));
            }
            Some(request) => request.entry.clone(),
            // It was made below the format level of entries.
            None => {
                let mut origin =
                    attribution(Origin::Owner, self.groups.directory().owner(requester).as_deref());
                origin.by = requester.key();
                origin
            }
        };
        (origin.at, origin.approver) = (groups::now().0, approver.to_owned());
        self.admit(record, groups::random_queue_id(), member, origin).await?;
        if let Some(request) = request {
            self.delete_entry(record, &request).await?;
        }
        Ok(())
    }

    /// Keeps the approval of an account's requests from adding members. Returns those that were pending.
    pub async fn void_requests(&self, account: &MailboxRecord) -> Result<Vec<MailingListEntry>, ListFailure> {
        let steps: Vec<_> =
            self.lists_of(account).into_iter().map(|list| self.void_in(list, account)).collect();
        let voided: Vec<Vec<MailingListEntry>> =
            stream::iter(steps).buffered(CONCURRENCY).try_collect().await?;
        Ok(voided.concat())
    }

    async fn void_in(
        &self,
        list: Arc<ListRecord>,
        account: &MailboxRecord,
    ) -> Result<Vec<MailingListEntry>, ListFailure> {
        let stored = self.scan_entries(&list, Kind::Request.prefix()).await?;
        let mut own: Vec<MailingListEntry> = stored.into_iter().map(|one| one.entry).collect();
        own.retain(|entry| entry.kind() == Kind::Request && entry.by_account == Some(account.id.0));
        if own.is_empty() {
            return Ok(own);
        }
        own.iter_mut().for_each(|entry| entry.set_kind(Kind::VoidRequest));
        self.put_entries(&list, &own).await?;
        let pending = self.pending_members(&list).await.map_err(unavailable)?;
        own.retain(|entry| pending.contains(&entry.address));
        Ok(own)
    }
}
