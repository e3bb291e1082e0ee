//! What a list has beyond its resource, and who added it: members, and allowed or banned senders. ADR 80.
//!
//! Each is a [`MailingListEntry`] in the list's record space. That of a member is written before the member joins, and deleted
//! after the member has left, so no failure leaves a member without one.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorumail_access::{groups, mailbox::MailboxError};
use quorumail_message::Address;
pub use quorumail_proto::admin::{
    MailingListEntry,
    mailing_list_entry::{Kind, Origin},
};
use quorumail_store::{
    Directory, ListRecord, MailboxId, MailboxRecord, Op, PLACEMENT_LEVEL, QueueId, RecordCondition,
    RecordWrite, StoredRecord, Subscriber, SubscriberChange,
};

use crate::{ListFailure, Lists, failed, refused};

/// From this format level on, entries are stored. An older node would ignore a ban.
const ENTRIES_LEVEL: u32 = PLACEMENT_LEVEL;
/// Lists that are read, or entries that are changed, at a time.
pub(crate) const CONCURRENCY: usize = 32;

/// An entry without a kind and an address, for something that `by` does now.
pub(crate) fn attribution(origin: Origin, by: Option<&MailboxRecord>) -> MailingListEntry {
    let mut entry = MailingListEntry::default();
    entry.set_origin(origin);
    entry.at = groups::now().0;
    entry.by = by.map(|account| account.address.key()).unwrap_or_default();
    entry.by_account = by.map(|account| account.id.0);
    entry
}

/// The entry, with this kind and address.
pub(crate) fn about(mut entry: MailingListEntry, kind: Kind, address: &Address) -> MailingListEntry {
    entry.set_kind(kind);
    entry.address = address.key();
    entry
}

pub(crate) fn unavailable(error: MailboxError) -> ListFailure {
    ListFailure::Unavailable(format!("failed to access the records of a list: {error}"))
}

/// An entry as it is stored.
pub(crate) struct StoredEntry {
    pub(crate) entry: MailingListEntry,
    pub(crate) version: u64,
}

/// The entry with today's addresses. `None` if it is about a former holder of its address (ADR 38).
fn current(directory: &Directory, list: &ListRecord, record: &StoredRecord) -> Option<StoredEntry> {
    let mut entry = MailingListEntry::from_stored(&record.value)?;
    let address = Address::parse_foreign(&entry.address).ok()?;
    // A version is at least the time of its commit, in microseconds.
    let written = (record.version / 1000).cast_signed();
    if directory.vacated_at(&list.address, &address).is_some_and(|vacated| written <= vacated.0) {
        return None;
    }
    match entry.by_account.map(|id| directory.mailbox(MailboxId(id))) {
        Some(Some(account)) => entry.by = account.address.key(),
        Some(None) => entry.by_is_deleted = true,
        None => {}
    }
    Some(StoredEntry { entry: located(directory, list, entry, &address), version: record.version })
}

fn located(
    directory: &Directory,
    list: &ListRecord,
    mut entry: MailingListEntry,
    address: &Address,
) -> MailingListEntry {
    entry.list = list.address.key();
    entry.outside = !directory.is_hosted_for(address, &list.address);
    entry
}

impl Lists {
    /// Whether the cluster's format level allows entries.
    pub fn keeps_entries(&self) -> bool {
        self.groups.consensus.level() >= ENTRIES_LEVEL
    }

    pub(crate) fn require_entries(&self) -> Result<(), ListFailure> {
        if self.keeps_entries() {
            return Ok(());
        }
        // RFC 3463 3.4: system not capable of selected features.
        Err(refused(550, "5.3.3", format!("this needs format level {ENTRIES_LEVEL}; finish the upgrade")))
    }

    pub(crate) async fn get_entries(
        &self,
        record: &ListRecord,
        keys: &[String],
    ) -> Result<Vec<StoredEntry>, ListFailure> {
        if !self.keeps_entries() {
            return Ok(Vec::new());
        }
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let found = self.record_space(record).get(&keys).await.map_err(unavailable)?;
        let directory = self.groups.directory();
        Ok(found.iter().filter_map(|one| current(&directory, record, one)).collect())
    }

    pub(crate) async fn scan_entries(
        &self,
        record: &ListRecord,
        prefix: &str,
    ) -> Result<Vec<StoredEntry>, ListFailure> {
        if !self.keeps_entries() {
            return Ok(Vec::new());
        }
        let found = self.record_space(record).scan(prefix).await.map_err(unavailable)?;
        let directory = self.groups.directory();
        Ok(found.iter().filter_map(|one| current(&directory, record, one)).collect())
    }

    /// Does nothing below [`ENTRIES_LEVEL`].
    pub(crate) async fn put_entries(
        &self,
        record: &ListRecord,
        entries: &[MailingListEntry],
    ) -> Result<(), ListFailure> {
        if entries.is_empty() || !self.keeps_entries() {
            return Ok(());
        }
        // The worker finds a list by its archive, and purges the archive's records with it.
        let open = Op::OpenArchive(record.id);
        self.once(record, groups::random_command(), open, Bytes::new()).await.map_err(failed)?;
        let put = |entry: &MailingListEntry| RecordWrite {
            key: entry.key(),
            value: Some(entry.to_stored()),
            version: 0,
        };
        let writes = entries.iter().map(put).collect();
        self.record_space(record).commit(Vec::new(), writes).await.map_err(unavailable)?;
        Ok(())
    }

    /// Returns false if the entry has changed since it was read.
    pub(crate) async fn delete_entry(
        &self,
        record: &ListRecord,
        stored: &StoredEntry,
    ) -> Result<bool, ListFailure> {
        let unchanged = RecordCondition { key: stored.entry.key(), version: stored.version };
        let removal = RecordWrite { key: stored.entry.key(), value: None, version: 0 };
        self.record_space(record).commit(vec![unchanged], vec![removal]).await.map_err(unavailable)
    }

    async fn has_joined(&self, record: &ListRecord, who: &Address) -> Result<bool, ListFailure> {
        Ok(self.subscriber(record, who).await?.is_some_and(|known| known.joined.is_some()))
    }

    /// Makes an address a member that the resource does not declare. A member keeps the first origin, so that
    /// subscribing again cannot hide who added it.
    pub(crate) async fn admit(
        &self,
        record: &ListRecord,
        id: QueueId,
        who: &Address,
        origin: MailingListEntry,
    ) -> Result<(), ListFailure> {
        if !self.has_joined(record, who).await? {
            self.put_entries(record, &[about(origin, Kind::Member, who)]).await?;
        }
        let joined = self.change(record, id, who, SubscriberChange::Join { listed: false }).await;
        if matches!(joined, Err(ListFailure::Full(_))) {
            self.forget_origin(record, who).await;
        }
        joined
    }

    /// The entry of a member, whether or not the address still is one.
    pub(crate) async fn origin_of(
        &self,
        record: &ListRecord,
        who: &Address,
    ) -> Result<Option<StoredEntry>, ListFailure> {
        Ok(self.get_entries(record, &[Kind::Member.key(&who.key())]).await?.pop())
    }

    async fn forget_origin(&self, record: &ListRecord, who: &Address) {
        if let Ok(Some(stored)) = self.origin_of(record, who).await {
            self.delete_unused(record, who, &stored).await;
        }
    }

    /// Deletes a member's entry unless the address is a member. A failure is only logged: such an entry is ignored.
    pub(crate) async fn delete_unused(&self, record: &ListRecord, who: &Address, stored: &StoredEntry) {
        let result = match self.has_joined(record, who).await {
            Ok(false) => self.delete_entry(record, stored).await,
            other => other,
        };
        if let Err(error) = result {
            tracing::warn!(list = %record.address, ?error, "failed to delete the entry of a former member");
        }
    }

    /// An entry for each of the [`Lists::subscribers`] who has joined, by [`Address::key`].
    pub async fn origins(
        &self,
        record: &ListRecord,
        subscribers: &[Subscriber],
    ) -> Result<HashMap<String, MailingListEntry>, ListFailure> {
        let joined: Vec<&Address> =
            subscribers.iter().filter(|known| known.joined.is_some()).map(|known| &known.address).collect();
        if joined.is_empty() {
            return Ok(HashMap::new());
        }
        let stored = self.scan_entries(record, Kind::Member.prefix()).await?;
        let mut stored: HashMap<String, MailingListEntry> =
            stored.into_iter().map(|one| (one.entry.address.clone(), one.entry)).collect();
        let directory = self.groups.directory();
        let unknown = |who: &Address| {
            located(&directory, record, about(MailingListEntry::default(), Kind::Member, who), who)
        };
        Ok(joined
            .into_iter()
            .map(|who| (who.key(), stored.remove(&who.key()).unwrap_or_else(|| unknown(who))))
            .collect())
    }

    /// The members who have joined, and the owners' rules for senders. Sorted by address.
    pub async fn entries(&self, record: &ListRecord) -> Result<Vec<MailingListEntry>, ListFailure> {
        let subscribers = self.subscribers(record).await?;
        let mut all: Vec<MailingListEntry> =
            self.origins(record, &subscribers).await?.into_values().collect();
        let senders = self.scan_entries(record, Kind::BannedSender.prefix()).await?;
        all.extend(senders.into_iter().map(|one| one.entry));
        all.sort_by(|a, b| a.address.cmp(&b.address));
        Ok(all)
    }

    /// The entries that an account has added to any list, and the unattributed ones of the lists that it moderates.
    pub async fn additions(&self, account: &MailboxRecord) -> Result<Vec<MailingListEntry>, ListFailure> {
        let reads: Vec<_> =
            self.lists_of(account).into_iter().map(|list| self.additions_to(list, account)).collect();
        let found: Vec<Vec<MailingListEntry>> =
            stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
        Ok(found.concat())
    }

    async fn additions_to(
        &self,
        list: Arc<ListRecord>,
        account: &MailboxRecord,
    ) -> Result<Vec<MailingListEntry>, ListFailure> {
        let is_own = |entry: &MailingListEntry| entry.by_account == Some(account.id.0);
        let moderates = self.is_moderator(&list, &account.address);
        // It may have lost its role since.
        if !moderates
            && !self.scan_entries(&list, MailingListEntry::PREFIX).await?.iter().any(|one| is_own(&one.entry))
        {
            return Ok(Vec::new());
        }
        let mut entries = self.entries(&list).await?;
        entries.retain(|entry| is_own(entry) || (moderates && entry.is_unattributed()));
        Ok(entries)
    }

    /// Removes members and sender rules, unless they were replaced since they were read. Returns how many.
    pub async fn remove_entries(
        &self,
        record: &ListRecord,
        entries: &[MailingListEntry],
    ) -> Result<u32, ListFailure> {
        let removals: Vec<_> = entries.iter().map(|entry| self.remove_entry(record, entry)).collect();
        let removed: Vec<bool> = stream::iter(removals).buffer_unordered(CONCURRENCY).try_collect().await?;
        Ok(removed.into_iter().map(u32::from).sum())
    }

    async fn remove_entry(&self, record: &ListRecord, entry: &MailingListEntry) -> Result<bool, ListFailure> {
        let stored = self.get_entries(record, &[entry.key()]).await?.pop();
        let Some(stored) = stored.filter(|stored| stored.entry.at == entry.at) else { return Ok(false) };
        if stored.entry.kind() != Kind::Member {
            return self.delete_entry(record, &stored).await;
        }
        let Ok(who) = Address::parse_foreign(&entry.address) else { return Ok(false) };
        if !self.has_joined(record, &who).await? {
            return Ok(false);
        }
        self.change(record, groups::random_queue_id(), &who, SubscriberChange::Leave { listed: false })
            .await?;
        Ok(true)
    }

    /// Stores those entries of a backup that the list lacks, and returns how many.
    pub async fn restore_entries(
        &self,
        record: &ListRecord,
        mut entries: Vec<MailingListEntry>,
    ) -> Result<u32, ListFailure> {
        self.require_entries()?;
        let keys: Vec<String> = entries.iter().map(MailingListEntry::key).collect();
        let present: Vec<String> =
            self.get_entries(record, &keys).await?.iter().map(|one| one.entry.key()).collect();
        entries.retain(|entry| !present.contains(&entry.key()));
        let directory = self.groups.directory();
        // Accounts have other ids in another cluster.
        for entry in entries.iter_mut().filter(|entry| entry.by_account.is_some()) {
            let by = entry.by.parse::<Address>().ok().filter(|_| !entry.by_is_deleted);
            entry.by_account = by.and_then(|by| directory.owner(&by)).map(|account| account.id.0);
        }
        self.put_entries(record, &entries).await?;
        Ok(u32::try_from(entries.len()).unwrap_or(u32::MAX))
    }
}
