//! Finds the account in the cluster that an account of the volume has become.
//!
//! An id means the same account only if it was assigned before the histories parted. An address may have changed hands
//! in either of them.

use quorumail_proto::{
    MailboxSettings,
    admin::{AccountCandidates, AccountIdentity, FindAccountRequest},
    message,
};
use quorumail_store::{Directory, ListId, MailboxId};

use super::{Label, Run};
use crate::restore::{RestoreError, retry::with_retries, was_probe};

/// What has become of an account.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Match {
    Found(AccountIdentity),
    /// It has been deleted, and is still kept.
    Deleted,
    Purged,
    Unknown,
    /// It is the mailbox of a probe, which holds only test messages.
    Probe,
}

/// An account as the volume knows it.
#[derive(Debug, Clone, Default)]
struct Account {
    id: u64,
    address: String,
    holder: String,
    is_list: bool,
    is_probe: bool,
    /// When another account last left its address.
    vacated_at: Option<i64>,
}

impl Account {
    fn read(directory: &Directory, id: u64) -> Option<Self> {
        let mailbox = MailboxId(id);
        let record = directory.mailbox(mailbox).or_else(|| Some(directory.deleted_mailbox(mailbox)?.record));
        let address = match &record {
            Some(record) => record.address.clone(),
            None => directory.kept_list(ListId(id))?.address.clone(),
        };
        Some(Self {
            id,
            address: address.key(),
            holder: MailboxSettings::from_extension(&directory.extension(mailbox)).holder,
            is_list: record.is_none(),
            is_probe: record.is_some_and(|record| was_probe(&record)),
            vacated_at: directory.vacated_at(&address, &address).map(|at| at.0),
        })
    }

    /// Ids up to `last_common` were assigned before the histories parted.
    fn find(&self, candidates: AccountCandidates, last_common: u64) -> Match {
        let is_alike = |other: &AccountIdentity| {
            (&other.holder, other.is_list) == (&self.holder, self.is_list)
                && (other.address == self.address || other.previous_addresses.contains(&self.address))
        };
        let has_same_holders = !self.holder.is_empty() || candidates.vacated_at == self.vacated_at;
        let found = if self.id <= last_common {
            let Some(found) = candidates.by_id else { return Match::Purged };
            Some(found)
        } else {
            let by_address = candidates.by_address.filter(|other| other.id > last_common && has_same_holders);
            candidates.by_id.into_iter().chain(by_address).find(is_alike)
        };
        found.map_or(
            Match::Unknown,
            |found| if found.is_deleted { Match::Deleted } else { Match::Found(found) },
        )
    }
}

/// The address of an account of the volume, for the report.
pub(super) fn name(directory: &Directory, id: u64) -> String {
    Account::read(directory, id).map_or_else(|| format!("account {id}"), |account| account.address)
}

impl Run<'_, '_> {
    pub(super) async fn account(&self, id: u64) -> Result<Match, RestoreError> {
        if let Some(known) = self.accounts.lock().get(&id) {
            return Ok(known.clone());
        }
        let found = match Account::read(&self.volume.store.directory(), id) {
            None => Match::Unknown,
            Some(account) if account.is_probe => Match::Probe,
            Some(account) => {
                let candidates = self.candidates(id, &account.address).await?;
                let found = account.find(candidates, self.volume.divergences[&0].last_mailbox);
                match self.volume.choices.accounts.get(&account.address).filter(|_| found == Match::Unknown) {
                    Some(chosen) => {
                        let chosen = self.candidates(id, chosen).await?.by_address;
                        chosen.filter(|other| other.is_list == account.is_list).map_or(found, Match::Found)
                    }
                    None => found,
                }
            }
        };
        self.accounts.lock().insert(id, found.clone());
        Ok(found)
    }

    async fn candidates(&self, id: u64, address: &str) -> Result<AccountCandidates, RestoreError> {
        let request = message!(FindAccountRequest { id, address: address.to_owned() });
        Ok(with_retries(address, || self.admin.find_account(&request)).await?)
    }

    /// Counts an item of an account that was not found.
    pub(super) fn pass_over(&self, label: &Label<'_>, account: &Match) {
        let (list, kind) = match account {
            Match::Purged => (&self.gone, "mail of a purged account"),
            Match::Probe => (&self.gone, "test messages"),
            Match::Deleted => (&self.left, "mail of a deleted account (undelete it)"),
            _ => (
                &self.left,
                "mail of an account that the cluster lacks (create it, or name it with --account)",
            ),
        };
        Label { kind, ..*label }.count_in(list);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST_COMMON: u64 = 5;

    fn identity(id: u64, address: &str, holder: &str) -> Option<AccountIdentity> {
        Some(message!(AccountIdentity { id, address: address.to_owned(), holder: holder.to_owned() }))
    }

    #[test]
    fn neither_an_id_nor_an_address_alone_identifies_an_account() {
        let (same, other) = (|id| identity(id, "a@x.org", ""), |id| identity(id, "b@x.org", ""));
        let previous_addresses = vec!["a@x.org".to_owned()];
        let renamed = other(9).map(|mut found| (found.previous_addresses = previous_addresses, found).1);
        let deleted = same(3).map(|mut found| (found.is_deleted = true, found).1);
        let found = |identity: Option<AccountIdentity>| Match::Found(identity.unwrap());
        for (why, id, by_id, by_address, vacated_at, expected) in [
            ("renamed, and its address reused", 3, other(3), same(9), Some(1), found(other(3))),
            ("purged, and its address reused", 3, None, same(9), Some(1), Match::Purged),
            ("deleted", 3, deleted, None, Some(1), Match::Deleted),
            ("its id was given to another", 6, other(6), None, None, Match::Unknown),
            ("created in both under other ids", 6, other(6), same(7), None, found(same(7))),
            ("created in both, and renamed", 6, None, renamed.clone(), None, found(renamed)),
            ("created for another person", 6, None, identity(9, "a@x.org", "new"), None, Match::Unknown),
            ("its address has changed hands", 6, None, same(9), Some(1), Match::Unknown),
            ("an older account has its address", 6, None, same(3), None, Match::Unknown),
        ] {
            let account = Account { id, address: "a@x.org".to_owned(), ..Account::default() };
            let candidates = message!(AccountCandidates { by_id, by_address, vacated_at });
            assert_eq!(account.find(candidates, LAST_COMMON), expected, "{why}");
        }
    }
}
