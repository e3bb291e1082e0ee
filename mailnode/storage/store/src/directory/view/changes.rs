//! Brings the directory's maps up to date with the changes of group 0.

use std::sync::Arc;

use bytes::Bytes;

use super::{DeletedList, DeletedMailbox, Directory, Maps, address_keys, list_address_keys};
use crate::{
    AccountSecurity, AclEntry, Address, BrowserSession, DkimKey, Domain, DomainRecord, Forwarding, Founding,
    ListId, ListRecord, LoginHistory, MailSettings, MailboxId, MoveRecord, PasswordOverride, SessionEpochs,
    StoredMailbox, StsMode, Timestamp,
    directory::{references::History, sign_in::SignInRules, sign_on::SignOn},
    recall::RecallBlock,
    tagged::Lossless,
};

/// A change of group 0: the new state of one item, or `None` if it is gone.
#[derive(Debug, Clone)]
pub(crate) enum DirectoryChange {
    Domain(Domain, Option<Box<Lossless<DomainRecord>>>),
    /// Empty: there are none.
    Keys(Domain, Arc<[DkimKey]>),
    Sts(Domain, Option<StsMode>),
    Mailbox(MailboxId, Option<StoredMailbox>),
    /// `None` if its mail is not forwarded.
    Forwarding(MailboxId, Option<Arc<Forwarding>>),
    Password(MailboxId, Option<Arc<PasswordOverride>>),
    Epochs(MailboxId, Option<SessionEpochs>),
    /// In years; 0 if there is none.
    KeepPeriod(MailboxId, u32),
    History(Address, Option<Arc<History>>),
    /// A removed name, and the account that had it.
    Removal(String, u64, Option<Arc<crate::Removal>>),
    /// The name of a desk, and its staff and approvers.
    Staff(String, Vec<Address>),
    Logins(MailboxId, Option<LoginHistory>),
    MailSettings(MailboxId, Option<Arc<MailSettings>>),
    Security(MailboxId, Option<Arc<AccountSecurity>>),
    SealedTotp(MailboxId, Option<Arc<[u8]>>),
    SignInRules(MailboxId, Option<SignInRules>),
    SignOn(MailboxId, Option<SignOn>),
    Passkeys(MailboxId, Option<Arc<crate::StoredPasskeys>>),
    Sessions(MailboxId, Vec<BrowserSession>),
    Move(MailboxId, Option<MoveRecord>),
    Acl(MailboxId, Vec<AclEntry>),
    /// An owner, the key of an address that its shares name, and the mailbox that they are bound to.
    Binding(MailboxId, String, Option<MailboxId>),
    List(ListId, Option<Box<Lossless<ListRecord>>>),
    DeletedList(ListId, Option<DeletedList>),
    /// Whether a list has an archive.
    Archive(ListId, bool),
    Founding(Founding),
    Names(crate::directory::renames::NameChange),
    /// The time until which accounts of a lost cluster may still be restored.
    Expected(Option<Timestamp>),
    Demotion(Option<crate::Demotion>),
    Fork(crate::Fork),
    RecallBlocks(Vec<RecallBlock>),
}

impl Directory {
    /// Brings the maps up to date with a committed batch.
    pub(crate) fn apply(&self, changes: Vec<DirectoryChange>) {
        let has_passwords = changes.iter().any(|change| {
            matches!(
                change,
                DirectoryChange::Password(..)
                    | DirectoryChange::Security(..)
                    | DirectoryChange::Epochs(..)
                    | DirectoryChange::SignInRules(..)
                    | DirectoryChange::Fork(..)
            )
        });
        let has_grants = changes.iter().any(|change| {
            matches!(
                change,
                DirectoryChange::Acl(..) | DirectoryChange::Mailbox(..) | DirectoryChange::Domain(..)
            )
        });
        let mut maps = self.0.write();
        if has_grants
            || changes.iter().any(|change| {
                matches!(
                    change,
                    DirectoryChange::History(..) | DirectoryChange::List(..) | DirectoryChange::Removal(..)
                )
            })
        {
            maps.references.lists = Arc::default();
        }
        for change in changes {
            if let DirectoryChange::Mailbox(id, _)
            | DirectoryChange::Move(id, _)
            | DirectoryChange::Logins(id, _) = &change
            {
                maps.changes.push(*id);
            }
            maps.apply(change);
        }
        drop(maps);
        if has_grants {
            self.2.notify_waiters();
        }
        if has_passwords {
            self.1.notify_waiters();
        }
    }

    /// Rebuilds the maps from the complete list of changes.
    pub(crate) fn replace(&self, all: Vec<DirectoryChange>) {
        let mut maps = Maps::default();
        for change in all {
            maps.apply(change);
        }
        let mut current = self.0.write();
        maps.changes = current.changes.after_gap();
        // The old maps are dropped outside the lock.
        let _old = std::mem::replace(&mut *current, maps);
        drop(current);
        self.1.notify_waiters();
        self.2.notify_waiters();
    }
}

impl Maps {
    fn set_list(&mut self, id: ListId, record: Option<Box<Lossless<ListRecord>>>) {
        match record.as_ref().and_then(|record| record.extension()) {
            Some(extension) => self.list_extensions.insert(id, Bytes::copy_from_slice(extension)),
            None => self.list_extensions.remove(&id),
        };
        match record.as_ref().is_some_and(|record| record.has_legacy_delivery()) {
            true => self.legacy_lists.insert(id),
            false => self.legacy_lists.remove(&id),
        };
        match record.as_ref().is_some_and(|record| record.lets_organisation_post()) {
            true => self.organisation_lists.insert(id),
            false => self.organisation_lists.remove(&id),
        };
        match record.as_ref().map(|record| record.settings()).filter(|own| *own != Default::default()) {
            Some(settings) => self.list_settings.insert(id, Arc::new(settings)),
            None => self.list_settings.remove(&id),
        };
        self.lists.remove(&id);
        for key in self.list_keys.remove(&id).unwrap_or_default() {
            if self.list_addresses.get(&key) == Some(&id) {
                self.list_addresses.remove(&key);
            }
        }
        if let Some(record) = record {
            let keys = list_address_keys(&record);
            self.list_addresses.extend(keys.iter().map(|key| (key.clone(), id)));
            self.list_keys.insert(id, keys);
            self.lists.insert(id, Arc::new(record.into_inner()));
        }
    }

    fn apply(&mut self, change: DirectoryChange) {
        match change {
            DirectoryChange::Domain(domain, record) => self.set_domain(domain, record),
            DirectoryChange::Keys(domain, keys) if keys.is_empty() => drop(self.keys.remove(&domain)),
            DirectoryChange::Keys(domain, keys) => drop(self.keys.insert(domain, keys)),
            DirectoryChange::Sts(domain, None) => drop(self.sts.remove(&domain)),
            DirectoryChange::Sts(domain, Some(mode)) => drop(self.sts.insert(domain, mode)),
            DirectoryChange::Mailbox(id, entry) => self.set_mailbox(id, entry),
            DirectoryChange::Forwarding(id, None) => drop(self.forwardings.remove(&id)),
            DirectoryChange::Forwarding(id, Some(forwarding)) => {
                drop(self.forwardings.insert(id, forwarding))
            }
            DirectoryChange::Password(id, None) => drop(self.passwords.remove(&id)),
            DirectoryChange::Password(id, Some(password)) => drop(self.passwords.insert(id, password)),
            DirectoryChange::Security(id, security) => self.security.set_account(id, security),
            DirectoryChange::SealedTotp(id, None) => drop(self.security.sealed_totp.remove(&id)),
            DirectoryChange::SealedTotp(id, Some(sealed)) => {
                drop(self.security.sealed_totp.insert(id, sealed))
            }
            DirectoryChange::SignInRules(id, None) => drop(self.sign_in_rules.remove(&id)),
            DirectoryChange::SignInRules(id, Some(rules)) => drop(self.sign_in_rules.insert(id, rules)),
            DirectoryChange::Passkeys(id, None) => drop(self.security.passkeys.remove(&id)),
            DirectoryChange::Passkeys(id, Some(all)) => drop(self.security.passkeys.insert(id, all)),
            DirectoryChange::SignOn(id, None) => drop(self.security.sign_ons.remove(&id)),
            DirectoryChange::SignOn(id, Some(sign_on)) => drop(self.security.sign_ons.insert(id, sign_on)),
            DirectoryChange::Sessions(id, sessions) => self.security.set_sessions(id, sessions),
            DirectoryChange::MailSettings(id, None) => drop(self.mail_settings.remove(&id)),
            DirectoryChange::MailSettings(id, Some(settings)) => {
                drop(self.mail_settings.insert(id, settings))
            }
            DirectoryChange::KeepPeriod(id, 0) => drop(self.keep_periods.remove(&id)),
            DirectoryChange::KeepPeriod(id, years) => drop(self.keep_periods.insert(id, years)),
            DirectoryChange::Epochs(id, None) => drop(self.epochs.remove(&id)),
            DirectoryChange::Epochs(id, Some(epochs)) => drop(self.epochs.insert(id, epochs)),
            DirectoryChange::History(address, None) => drop(self.references.histories.remove(&address)),
            DirectoryChange::History(address, Some(history)) => {
                drop(self.references.histories.insert(address, history))
            }
            DirectoryChange::Removal(name, id, None) => drop(self.removals.remove(&(name, id))),
            DirectoryChange::Removal(name, id, Some(one)) => drop(self.removals.insert((name, id), one)),
            DirectoryChange::Staff(desk, staff) => drop(self.references.staff.insert(desk, staff)),
            DirectoryChange::Logins(id, None) => drop(self.logins.remove(&id)),
            DirectoryChange::Logins(id, Some(history)) => {
                self.without_logins.remove(&id);
                self.logins.insert(id, history);
            }
            DirectoryChange::Move(id, record) => self.moves.set(id, record),
            DirectoryChange::Acl(id, entries) => self.grants.set_acl(id, entries),
            DirectoryChange::Binding(id, address, grantee) => self.grants.set_binding(id, address, grantee),
            DirectoryChange::List(id, record) => self.set_list(id, record),
            DirectoryChange::DeletedList(id, None) => drop(self.deleted_lists.remove(&id)),
            DirectoryChange::DeletedList(id, Some(list)) => drop(self.deleted_lists.insert(id, list)),
            DirectoryChange::Archive(id, true) => drop(self.archives.insert(id)),
            DirectoryChange::Archive(id, false) => drop(self.archives.remove(&id)),
            DirectoryChange::Names(change) => self.previous_names.apply(change),
            DirectoryChange::Founding(founding) => self.founding = Some(founding),
            DirectoryChange::RecallBlocks(all) => self.recall_blocks = (!all.is_empty()).then(|| all.into()),
            DirectoryChange::Fork(fork) => self.fork = Some(fork),
            DirectoryChange::Expected(until) => self.expected = until,
            DirectoryChange::Demotion(demotion) => self.demotion = demotion,
        }
    }

    fn set_domain(&mut self, domain: Domain, record: Option<Box<Lossless<DomainRecord>>>) {
        match record.as_ref().and_then(|record| record.extension()) {
            Some(extension) => {
                self.domain_extensions.insert(domain.clone(), Bytes::copy_from_slice(extension))
            }
            None => self.domain_extensions.remove(&domain),
        };
        match record.as_ref().and_then(|record| record.legacy_route()) {
            Some(route) => self.legacy_routes.insert(domain.clone(), Arc::new(route)),
            None => self.legacy_routes.remove(&domain),
        };
        if let Some(old) = self.domains.remove(&domain) {
            for name in std::iter::once(&old.domain).chain(&old.aliases) {
                self.names.remove(name);
            }
        }
        if let Some(record) = record {
            for name in std::iter::once(&record.domain).chain(&record.aliases) {
                self.names.insert(name.clone(), domain.clone());
            }
            self.domains.insert(domain, Arc::new(record.into_inner()));
        }
    }

    fn set_mailbox(&mut self, id: MailboxId, entry: Option<StoredMailbox>) {
        match entry.as_ref().and_then(|entry| entry.record.extension()) {
            Some(extension) => self.extensions.insert(id, Bytes::copy_from_slice(extension)),
            None => self.extensions.remove(&id),
        };
        match entry.as_ref().filter(|entry| entry.record.has_legal_hold()) {
            Some(entry) => self.legal_holds.insert(id, entry.record.partition),
            None => self.legal_holds.remove(&id),
        };
        match entry.as_ref().is_some_and(|entry| entry.record.has_legacy_delivery()) {
            true => self.legacy_deliveries.insert(id),
            false => self.legacy_deliveries.remove(&id),
        };
        self.deleted.remove(&id);
        self.without_logins.remove(&id);
        if let Some(old) = self.mailboxes.remove(&id) {
            self.display_names.remove(&old);
            self.grants.remove_shares(&old);
            for key in address_keys(&old) {
                // It may have gone to another mailbox earlier in the same batch.
                if self.addresses.get(&key) == Some(&id) {
                    self.addresses.remove(&key);
                }
            }
        }
        match entry {
            Some(StoredMailbox { record, purge_at: Some(purge_at) }) => {
                self.deleted.insert(id, DeletedMailbox { record: Arc::new(record.into_inner()), purge_at });
            }
            Some(StoredMailbox { record, purge_at: None }) => {
                if !self.logins.contains_key(&id) {
                    self.without_logins.insert(id);
                }
                self.display_names.add(&record);
                self.grants.add_shares(&record);
                self.addresses.extend(address_keys(&record).into_iter().map(|key| (key, id)));
                self.mailboxes.insert(id, Arc::new(record.into_inner()));
            }
            None => {}
        }
    }
}
