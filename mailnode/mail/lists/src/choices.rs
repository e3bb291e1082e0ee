//! Reads and changes how members receive a list's posts: one by one, in a daily digest, or not at all. ADR 69.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use quorumail_access::{groups, mailbox::MailboxError};
use quorumail_message::Address;
use quorumail_store::{
    DeliveryChoices, GROUPS_LEVEL, ListRecord, MAX_LIST_MEMBERS, MAX_SUBSCRIBERS, MemberDelivery, Op,
};

use crate::{ListFailure, Lists, failed, refused};

/// Changes in one commit.
const CHANGES_AT_ONCE: usize = 200;
/// From this many records on, each commit also removes [`REMOVED_AT_ONCE`] of former members.
const MAX_RECORDS: usize = MAX_LIST_MEMBERS + MAX_SUBSCRIBERS as usize;
const REMOVED_AT_ONCE: usize = 2 * CHANGES_AT_ONCE;
/// Attempts of a commit while other clients change the same members.
const MAX_ATTEMPTS: usize = 5;

/// A change of one member's choice.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeliveryChange {
    /// Any address of the member.
    pub member: Address,
    /// The new choice.
    pub delivery: MemberDelivery,
    /// For a restore: the change is skipped if the member has another choice than this.
    pub replaces: Option<MemberDelivery>,
    /// For a restore: the member has just gone back from digests to posts.
    pub gets_last_digest: bool,
}

impl DeliveryChange {
    /// An unconditional change.
    pub fn new(member: Address, delivery: MemberDelivery) -> Self {
        Self { member, delivery, replaces: None, gets_last_digest: false }
    }
}

fn unavailable(error: MailboxError) -> ListFailure {
    ListFailure::Unavailable(format!("failed to access the members' choices: {error}"))
}

impl Lists {
    /// The stored choices, also of a list that has become a group.
    pub(crate) async fn choices(&self, record: &ListRecord) -> Result<DeliveryChoices, ListFailure> {
        let mut records = Vec::new();
        if self.groups.consensus.level() >= GROUPS_LEVEL {
            let data = self.record_space(record);
            records = data.scan(DeliveryChoices::PREFIX).await.map_err(unavailable)?;
        }
        Ok(DeliveryChoices::new(self.groups.directory(), record, records))
    }

    /// The members who have chosen a digest or no mail, by [`Address::key`]. A group has none.
    pub async fn deliveries(
        &self,
        record: &ListRecord,
    ) -> Result<HashMap<String, MemberDelivery>, ListFailure> {
        let choices = self.choices(record).await?;
        if choices.count() == 0 || self.groups.directory().is_group(record.id) {
            return Ok(HashMap::new());
        }
        let subscribers = self.subscribers(record).await?;
        let members = DeliveryChoices::members(record, &subscribers).into_iter();
        let all = members.map(|member| (member.key(), choices.delivery(member)));
        Ok(all.filter(|(_, delivery)| *delivery != MemberDelivery::Posts).collect())
    }

    /// Changes a member's choice, without a notice. [`MemberDelivery::Posts`] is never refused. The others are refused
    /// for a group, for an address that is no member or is a list, and below [`GROUPS_LEVEL`].
    pub async fn set_delivery(
        &self,
        record: &ListRecord,
        member: &Address,
        delivery: MemberDelivery,
    ) -> Result<(), ListFailure> {
        let unknown = self.set_deliveries(record, &[DeliveryChange::new(member.clone(), delivery)]).await?;
        if unknown.is_empty() || delivery == MemberDelivery::Posts {
            return Ok(());
        }
        Err(refused(550, "5.7.1", format!("{member} is not a subscriber of list {}", record.address)))
    }

    /// Like [`Lists::set_delivery`], for many. Returns the addresses that are no members, or are lists.
    pub async fn set_deliveries(
        &self,
        record: &ListRecord,
        changes: &[DeliveryChange],
    ) -> Result<Vec<Address>, ListFailure> {
        if changes.iter().any(|change| change.delivery != MemberDelivery::Posts) {
            if self.groups.directory().is_group(record.id) {
                let text = format!("{} is a group, whose members get every message", record.address);
                return Err(refused(550, "5.7.1", text));
            }
            if self.groups.consensus.level() < GROUPS_LEVEL {
                let text =
                    format!("digests and \"no mail\" need format level {GROUPS_LEVEL}; finish the upgrade");
                // RFC 3463 3.4: system not capable of selected features.
                return Err(refused(550, "5.3.3", text));
            }
        }
        let subscribers = self.subscribers(record).await?;
        let mut members = DeliveryChoices::members(record, &subscribers);
        members.retain(|member| self.groups.directory().list_named(member).is_none());
        let mut unknown = Vec::new();
        for some in changes.chunks(CHANGES_AT_ONCE) {
            unknown.extend(self.commit_choices(record, &members, some).await?);
        }
        Ok(unknown)
    }

    async fn commit_choices(
        &self,
        record: &ListRecord,
        members: &[&Address],
        changes: &[DeliveryChange],
    ) -> Result<Vec<Address>, ListFailure> {
        let data = self.record_space(record);
        for _ in 0..MAX_ATTEMPTS {
            let choices = self.choices(record).await?;
            let known: HashSet<String> = members.iter().map(|member| choices.key(member)).collect();
            let (mut conditions, mut writes, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
            if choices.count() >= MAX_RECORDS {
                writes = choices.unused(members, REMOVED_AT_ONCE);
            }
            for DeliveryChange { member, delivery, replaces, gets_last_digest } in changes {
                let is_member = known.contains(&choices.key(member));
                unknown.extend((!is_member).then(|| member.clone()));
                if (is_member || *delivery == MemberDelivery::Posts)
                    && replaces.is_none_or(|replaces| replaces == choices.delivery(member))
                    && let Some((condition, more)) = choices.change(member, *delivery, *gets_last_digest)
                {
                    conditions.push(condition);
                    writes.extend(more);
                }
            }
            if conditions.is_empty() {
                return Ok(unknown);
            }
            if choices.count() == 0 {
                // The worker finds a list by its archive, and purges the archive's records with it.
                let open = Op::OpenArchive(record.id);
                self.once(record, groups::random_command(), open, Bytes::new()).await.map_err(failed)?;
            }
            if data.commit(conditions, writes).await.map_err(unavailable)? {
                return Ok(unknown);
            }
        }
        Err(ListFailure::Unavailable("other clients keep changing the same members".to_owned()))
    }
}
