//! Records removed names, and holds the accounts of an unconfirmed mass removal. ADR 76.
//!
//! A hold prolongs the account's grace period, so that everything that handles deleted accounts also handles held ones.
//! [`super::view`] defers the mail.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    Address, Applied, Domain, DomainRecord, ListId, MAX_REMOVED_NAMES, MailboxId, REMOVALS_LEVEL, Refusal,
    RemovalStep, StoreError, StoredMailbox, StoredRetiredList, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    directory::{
        accounts::{self, publish_change, read, write},
        entries,
        view::{DirectoryChange, address_keys, list_address_keys},
    },
    error::Stop,
    keys,
    tagged::Lossless,
};

const HOUR_MILLIS: i64 = 60 * 60 * 1000;
/// The time for which a hold prolongs a grace period. It is renewed when half of it has passed.
const HOLD_MILLIS: i64 = 30 * 24 * HOUR_MILLIS;
/// A record outlasts its deferral, because mail that waited for the name may be retried much later.
const RECORD_MILLIS: i64 = 7 * 24 * HOUR_MILLIS;

/// What had a removed name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RemovedKind {
    /// A mailbox, as its address.
    Mailbox,
    /// A mailing list, as its address.
    List,
    /// A mailbox or a mailing list, as an alias.
    Alias,
    /// A domain, as its own name or an alias.
    Domain,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Confirmation {
    NotNeeded,
    Missing,
    Given(Timestamp),
}

/// The state of the mailbox or list of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Data {
    /// Its deletion has not followed yet. Aliases and domains keep this state.
    Announced,
    Kept {
        /// The end of the grace period that its deletion asked for.
        requested: Timestamp,
        /// The end that is in force.
        purge_at: Timestamp,
    },
    Purged,
}

/// A name that a reconciliation has removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Removal {
    /// A domain or an address, in lower case.
    pub name: String,
    /// The id of the mailbox or list that was removed with it. 0 for a domain, and for an alias of an account that stays.
    pub account: u64,
    /// What had the name.
    pub kind: RemovedKind,
    /// Of a tenant; empty for the MailCluster's own.
    pub namespace: String,
    /// When it was removed.
    pub at: Timestamp,
    /// The end of its ordinary deferral.
    pub defer_until: Timestamp,
    /// Its mailbox is not purged earlier.
    pub purge_after: Timestamp,
    /// Set by a command, so that no single node's clock ends a deferral.
    has_expired: bool,
    confirmation: Confirmation,
    data: Data,
    /// When another account got the name.
    taken_at: Option<Timestamp>,
}

impl Removal {
    /// Whether it is part of a mass removal that is not confirmed.
    pub fn is_unconfirmed(&self) -> bool {
        self.confirmation == Confirmation::Missing
    }

    /// Whether mail for the name is deferred while nothing serves it.
    pub fn defers(&self) -> bool {
        self.taken_at.is_none() && (!self.has_expired || self.is_unconfirmed())
    }

    /// Whether it is the record of a mailbox or list that has been deleted.
    pub fn is_deleted_account(&self) -> bool {
        self.data != Data::Announced
    }

    /// Whether it counts toward a mass removal at this time. One whose name another account has taken does not, because
    /// no revert of that mass removal would end it.
    pub fn is_recent(&self, now: Timestamp) -> bool {
        now < self.at.plus_millis(HOUR_MILLIS)
            && self.taken_at.is_none()
            && !matches!(self.confirmation, Confirmation::Given(_))
    }

    /// Whether [`RemovalStep::Expire`] would change it.
    pub fn is_due(&self, now: Timestamp) -> bool {
        (!self.has_expired && self.defer_until <= now) || self.needs_renewal(now) || self.is_obsolete(now)
    }

    /// Whether mail that arrived at this time waited for the removed account. The name now leads to the account `holder`,
    /// or with `None` to a catch-all.
    pub(crate) fn was_awaited(&self, holder: Option<u64>, arrived: Timestamp) -> bool {
        let was_deferred = self.at < self.defer_until || self.confirmation != Confirmation::NotNeeded;
        match (holder, self.confirmation) {
            _ if self.account == 0 || !was_deferred => false,
            (Some(holder), _) => holder != self.account && self.taken_at.is_some_and(|taken| arrived < taken),
            (None, Confirmation::Given(confirmed)) => (self.at..confirmed).contains(&arrived),
            (None, _) => false,
        }
    }

    fn needs_renewal(&self, now: Timestamp) -> bool {
        self.is_unconfirmed()
            && matches!(self.data, Data::Kept { purge_at, .. } if purge_at < now.plus_millis(HOLD_MILLIS / 2))
    }

    fn is_obsolete(&self, now: Timestamp) -> bool {
        let ended = match self.confirmation {
            Confirmation::Missing => return false,
            Confirmation::NotNeeded => self.defer_until,
            Confirmation::Given(at) => self.defer_until.max(at),
        };
        ended.plus_millis(RECORD_MILLIS) <= now
    }
}

/// Applies [`Operation::Removal`](crate::Operation::Removal).
pub(crate) fn step(txn: &mut Txn<'_>, step: RemovalStep, at: Timestamp) -> Result<Applied, Stop> {
    if let RemovalStep::Announce { names, .. } | RemovalStep::Dismiss(names) | RemovalStep::Expire(names) =
        &step
        && names.len() > MAX_REMOVED_NAMES
    {
        return Err(Refusal::Invalid(format!("a command may have at most {MAX_REMOVED_NAMES} names")).into());
    }
    match step {
        RemovalStep::Announce { namespace, names, defer_until, purge_after, is_mass } => {
            for name in names {
                for (name, account, kind) in lost_with(txn, name)? {
                    let removal = Removal {
                        name,
                        account,
                        kind,
                        namespace: namespace.clone(),
                        at,
                        defer_until,
                        purge_after,
                        has_expired: defer_until <= at,
                        confirmation: Confirmation::NotNeeded,
                        data: Data::Announced,
                        taken_at: None,
                    };
                    put(txn, removal);
                }
            }
            if is_mass {
                hold(txn, &namespace, at)?;
            }
        }
        RemovalStep::Confirm { namespace, accounts } => confirm(txn, &namespace, accounts, at)?,
        RemovalStep::Dismiss(names) => dismiss(txn, &names, at)?,
        RemovalStep::BeginPurge { address, mailbox } => begin_purge(txn, &address, mailbox, at)?,
        RemovalStep::Expire(names) => names.iter().try_for_each(|name| expire(txn, name, at))?,
    }
    Ok(Applied::Done)
}

/// The names that disappear with a served name, each with its [account](Removal::account) and kind.
fn lost_with(txn: &Txn<'_>, name: String) -> Result<Vec<(String, u64, RemovedKind)>, Stop> {
    let of_account = |own: String, all: BTreeSet<String>, id, kind| match own == name {
        true => all
            .into_iter()
            .map(|key| (key.clone(), id, if key == own { kind } else { RemovedKind::Alias }))
            .collect(),
        false => vec![(name.clone(), 0, RemovedKind::Alias)],
    };
    if let Some(id) = read::<MailboxId>(txn, &accounts::address_key(&name))? {
        let record = accounts::mailbox_entry(txn, id)?.record;
        let all = accounts::sorted(address_keys(&record));
        return Ok(of_account(record.address.key(), all, id.0, RemovedKind::Mailbox));
    }
    if let Some(id) = read::<ListId>(txn, &accounts::list_address_key(&name))? {
        let record = accounts::list_record(txn, id)?;
        return Ok(of_account(record.address.key(), list_address_keys(&record), id.0, RemovedKind::List));
    }
    if read::<Domain>(txn, &keys::text(keys::DOMAIN_NAME, &name))?.is_none() {
        return Ok(Vec::new());
    }
    let own = entries::get::<Lossless<DomainRecord>>(txn, &keys::text(keys::DOMAIN, &name))?;
    let aliases = own.iter().flat_map(|record| &record.aliases).map(|alias| alias.as_str().to_owned());
    Ok(aliases.chain([name]).map(|name| (name, 0, RemovedKind::Domain)).collect())
}

fn hold(txn: &mut Txn<'_>, namespace: &str, at: Timestamp) -> Result<(), Stop> {
    for removal in all(txn)? {
        if removal.namespace == namespace && removal.is_recent(at) && !removal.is_unconfirmed() {
            update(txn, Removal { confirmation: Confirmation::Missing, ..removal }, at)?;
        }
    }
    Ok(())
}

fn confirm(txn: &mut Txn<'_>, namespace: &str, accounts: u32, at: Timestamp) -> Result<(), Stop> {
    let mut waiting = all(txn)?;
    waiting.retain(|removal| removal.namespace == namespace && removal.is_unconfirmed());
    let count = waiting.iter().filter(|removal| removal.is_deleted_account()).count();
    if u32::try_from(count) != Ok(accounts) {
        let text = format!("{count} removed accounts wait for a confirmation, not {accounts}");
        return Err(Refusal::Conflict(text).into());
    }
    for removal in waiting {
        update(txn, Removal { confirmation: Confirmation::Given(at), ..removal }, at)?;
    }
    Ok(())
}

fn dismiss(txn: &mut Txn<'_>, names: &[String], at: Timestamp) -> Result<(), Stop> {
    let is_pending = |removal: &Removal| removal.defers() || removal.is_unconfirmed();
    let mut accounts = BTreeSet::new();
    for name in names {
        let pending: Vec<_> = named(txn, name)?.into_iter().filter(is_pending).collect();
        if pending.is_empty() {
            return Err(Refusal::NotFound(format!("a deferred or unconfirmed removal of {name}")).into());
        }
        accounts.extend(pending.iter().filter(|one| one.is_deleted_account()).map(|one| one.account));
    }
    for mut removal in all(txn)?.into_iter().filter(is_pending) {
        if accounts.contains(&removal.account) || names.contains(&removal.name) {
            (removal.has_expired, removal.confirmation) = (true, Confirmation::Given(at));
            removal.defer_until = removal.defer_until.min(at);
            removal.purge_after = removal.purge_after.min(at);
            update(txn, removal, at)?;
        }
    }
    Ok(())
}

fn begin_purge(txn: &mut Txn<'_>, address: &Address, mailbox: MailboxId, at: Timestamp) -> Result<(), Stop> {
    let entry = entries::get::<StoredMailbox>(txn, &keys::mailbox(keys::MAILBOX, mailbox))?;
    let removal = read::<Removal>(txn, &key(&address.key(), mailbox.0))?;
    let is_due = |entry: StoredMailbox| {
        entry.record.address == *address && entry.purge_at.is_some_and(|purge_at| purge_at <= at)
    };
    let is_held = |one: &Removal| one.is_unconfirmed() && one.data != Data::Purged;
    if !entry.is_some_and(is_due) || removal.as_ref().is_some_and(is_held) {
        return Err(Refusal::Conflict(format!("the purge of {address} is not due")).into());
    }
    if let Some(removal) = removal.filter(|removal| removal.data != Data::Purged) {
        put(txn, Removal { data: Data::Purged, ..removal });
    }
    Ok(())
}

/// Also precedes the revival of an account, whose hold may have lapsed while the cluster was stopped.
pub(super) fn expire(txn: &mut Txn<'_>, name: &str, at: Timestamp) -> Result<(), Stop> {
    for removal in named(txn, name)?.into_iter().filter(|removal| removal.is_due(at)) {
        if removal.is_obsolete(at) {
            remove(txn, removal);
        } else {
            update(
                txn,
                Removal { has_expired: removal.has_expired || removal.defer_until <= at, ..removal },
                at,
            )?;
        }
    }
    Ok(())
}

/// Follows the deletion of an account whose data is kept until `purge_at`.
pub(super) fn deleted(
    txn: &mut Txn<'_>,
    address: &Address,
    account: u64,
    (purge_at, at): (Timestamp, Timestamp),
) -> Result<(), Stop> {
    let Some(removal) = read::<Removal>(txn, &key(&address.key(), account))? else { return Ok(()) };
    // With a deferral, an account that returns before its purge may begin keeps its mail. Without one, an address that
    // is deleted and created again must start empty, as it always has.
    let requested =
        if removal.at < removal.defer_until { purge_at.max(removal.purge_after) } else { purge_at };
    update(txn, Removal { data: Data::Kept { requested, purge_at }, ..removal }, at)
}

/// Follows a command that gives a name to an account, or with 0 to a domain.
pub(super) fn claimed(txn: &mut Txn<'_>, name: &str, account: u64, at: Timestamp) -> Result<(), Stop> {
    for removal in named(txn, name)? {
        if removal.account == account || removal.account == 0 {
            remove(txn, removal);
        } else if removal.taken_at.is_none() {
            put(txn, Removal { taken_at: Some(at), ..removal });
        }
    }
    Ok(())
}

/// Moves the records of a domain's addresses to its new name.
pub(super) fn rename_domain(txn: &mut Txn<'_>, from: &Domain, to: &Domain) -> Result<(), Stop> {
    for removal in all(txn)? {
        if let Some((local, _)) = removal.name.rsplit_once('@').filter(|(_, domain)| *domain == from.as_str())
        {
            put(txn, Removal { name: format!("{local}@{}", to.as_str()), ..removal.clone() });
            remove(txn, removal);
        }
    }
    Ok(())
}

/// Stores a record, and gives its account the grace period that follows from it.
fn update(txn: &mut Txn<'_>, mut removal: Removal, at: Timestamp) -> Result<(), Stop> {
    if let Data::Kept { requested, purge_at: before } = removal.data {
        let purge_at = match removal.is_unconfirmed() {
            true if removal.needs_renewal(at) => at.plus_millis(HOLD_MILLIS),
            true => before,
            false => requested,
        };
        removal.data = Data::Kept { requested, purge_at };
        if purge_at != before {
            set_purge_time(txn, &removal, purge_at)?;
        }
    }
    put(txn, removal);
    Ok(())
}

fn set_purge_time(txn: &mut Txn<'_>, removal: &Removal, purge_at: Timestamp) -> Result<(), Stop> {
    if removal.kind == RemovedKind::List {
        let key = keys::deleted_list(&removal.name, ListId(removal.account));
        if let Some(mut list) = entries::get::<StoredRetiredList>(txn, &key)? {
            list.purge_at = purge_at;
            entries::put(txn, key, &list);
            publish_change(txn, accounts::retired_change(list));
        }
    } else {
        let entry =
            entries::get::<StoredMailbox>(txn, &keys::mailbox(keys::MAILBOX, MailboxId(removal.account)))?;
        if let Some(entry) = entry.filter(|entry| entry.purge_at.is_some()) {
            accounts::put_entry(txn, StoredMailbox { purge_at: Some(purge_at), ..entry });
        }
    }
    Ok(())
}

/// Adds a change for each record, to rebuild the in-memory directory.
pub(super) fn everything(view: &impl View, changes: &mut Vec<DirectoryChange>) -> Result<(), StoreError> {
    changes.extend(all(view)?.into_iter().map(change));
    Ok(())
}

fn all(view: &impl View) -> Result<Vec<Removal>, StoreError> {
    scan(view, &[keys::REMOVAL])
}

fn named(txn: &Txn<'_>, name: &str) -> Result<Vec<Removal>, StoreError> {
    if txn.level < REMOVALS_LEVEL { Ok(Vec::new()) } else { scan(txn, &prefix(name)) }
}

fn scan(view: &impl View, prefix: &[u8]) -> Result<Vec<Removal>, StoreError> {
    let mut found = Vec::new();
    view.scan(prefix, prefix, &mut |_, value| {
        found.push(records::decode(value)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

fn put(txn: &mut Txn<'_>, removal: Removal) {
    write(txn, key(&removal.name, removal.account), &removal);
    txn.effects.directory.push(change(removal));
}

fn remove(txn: &mut Txn<'_>, removal: Removal) {
    txn.remove(key(&removal.name, removal.account));
    txn.effects.directory.push(DirectoryChange::Removal(removal.name, removal.account, None));
}

fn change(removal: Removal) -> DirectoryChange {
    DirectoryChange::Removal(removal.name.clone(), removal.account, Some(Arc::new(removal)))
}

fn prefix(name: &str) -> Vec<u8> {
    [&keys::text(keys::REMOVAL, name)[..], &[0]].concat()
}

fn key(name: &str, account: u64) -> Vec<u8> {
    [&prefix(name)[..], &account.to_be_bytes()].concat()
}
