//! The accounts that a simulation has put, and the addresses that lead to them.

use std::{collections::BTreeMap, sync::Arc};

use quorumail_client::ownership::domain_of;
use quorumail_core::directory::{DirectoryStep, PlannedDomain, PlannedList, PlannedMailbox};

use crate::resource::{DOMAIN, Id, LIST, MAILBOX};

#[derive(Clone)]
pub(crate) enum Settings {
    Domain(Arc<PlannedDomain>),
    Mailbox(Arc<PlannedMailbox>),
    List(Arc<PlannedList>),
}

/// A domain, a mailbox or a list.
#[derive(Clone)]
pub(crate) struct Account {
    pub(crate) settings: Settings,
    /// Its name before the change; `None` if the change creates it.
    pub(crate) origin: Option<String>,
    /// The last resource that it was put for.
    pub(crate) resource: Option<Id>,
}

impl Account {
    pub(crate) fn kind(&self) -> &'static str {
        match self.settings {
            Settings::Domain(_) => DOMAIN,
            Settings::Mailbox(_) => MAILBOX,
            Settings::List(_) => LIST,
        }
    }

    pub(crate) fn mailbox(&self) -> Option<&PlannedMailbox> {
        if let Settings::Mailbox(mailbox) = &self.settings { Some(mailbox) } else { None }
    }

    pub(crate) fn receives(&self) -> bool {
        self.mailbox().is_none_or(|mailbox| mailbox.settings.may_receive)
    }

    fn aliases(&self) -> &[String] {
        match &self.settings {
            Settings::Domain(domain) => &domain.aliases,
            Settings::Mailbox(mailbox) => &mailbox.settings.aliases,
            Settings::List(list) => &list.additional.aliases,
        }
    }
}

/// By domain or address.
#[derive(Clone, Default)]
pub(crate) struct Accounts(pub(crate) BTreeMap<String, Account>);

impl Accounts {
    pub(crate) fn mark_existing(&mut self) {
        self.0.iter_mut().for_each(|(name, account)| account.origin = Some(name.clone()));
    }

    /// Takes an accepted step. Returns the account that it removes, with the seconds for which its data is kept.
    pub(crate) fn apply(&mut self, step: &DirectoryStep) -> Option<(Account, u64)> {
        let old = self.0.remove(step.subject());
        let settings = match step {
            DirectoryStep::PutDomain(domain) => Settings::Domain(Arc::from(domain.clone())),
            DirectoryStep::PutMailbox(mailbox) => Settings::Mailbox(Arc::from(mailbox.clone())),
            DirectoryStep::PutList(list) => Settings::List(Arc::from(list.clone())),
            DirectoryStep::DeleteMailbox { keep_seconds, .. }
            | DirectoryStep::DeleteList { keep_seconds, .. } => {
                return Some((old?, *keep_seconds));
            }
            _ => return Some((old?, 0)),
        };
        let (origin, resource) = old.map(|old| (old.origin, old.resource)).unwrap_or_default();
        self.0.insert(step.subject().to_owned(), Account { settings, origin, resource });
        None
    }

    /// Moves an account, or a domain with its accounts.
    pub(crate) fn rename(&mut self, from: &str, to: &str) {
        if !from.contains('@') {
            let moved: Vec<_> =
                self.0.extract_if(.., |name, _| name.contains('@') && domain_of(name) == from).collect();
            self.0.extend(moved.into_iter().map(|(name, account)| (at(&name, to), account)));
        }
        if let Some(account) = self.0.remove(from) {
            self.0.insert(to.to_owned(), account);
        }
    }
}

/// The same local part in another domain.
pub(crate) fn at(address: &str, domain: &str) -> String {
    format!("{}@{domain}", address.rsplit_once('@').map_or(address, |(local, _)| local))
}

/// Resolves addresses.
pub(crate) struct Recipients<'a> {
    pub(crate) accounts: &'a BTreeMap<String, Account>,
    /// The primary name and the settings for each name of a domain.
    pub(crate) domains: BTreeMap<String, (&'a String, &'a PlannedDomain)>,
    /// The account of each address and alias, at the primary name of its domain.
    pub(crate) addresses: BTreeMap<String, &'a String>,
}

impl<'a> Recipients<'a> {
    pub(crate) fn new(Accounts(accounts): &'a Accounts) -> Self {
        let mut recipients = Self { accounts, domains: BTreeMap::new(), addresses: BTreeMap::new() };
        for (name, account) in accounts {
            if let Settings::Domain(domain) = &account.settings {
                let names = account.aliases().iter().chain([name]);
                recipients.domains.extend(names.map(|alias| (alias.clone(), (name, &**domain))));
            }
        }
        for (name, account) in accounts.iter().filter(|(name, _)| name.contains('@')) {
            for address in account.aliases().iter().chain([name]) {
                recipients.addresses.insert(recipients.canonical(address), name);
            }
        }
        recipients
    }

    pub(crate) fn domain(&self, address: &str) -> Option<&'a PlannedDomain> {
        self.domains.get(domain_of(address)).map(|(_, domain)| *domain)
    }

    /// The address at the primary name of its domain.
    pub(crate) fn canonical(&self, address: &str) -> String {
        let address = address.to_lowercase();
        self.domains.get(domain_of(&address)).map(|(own, _)| at(&address, own)).unwrap_or(address)
    }

    /// An address at the primary name of its domain, and then in each alias domain.
    pub(crate) fn spellings(&self, address: &str) -> impl Iterator<Item = String> {
        let aliases = self.domain(address).into_iter().flat_map(|domain| &domain.aliases);
        std::iter::once(address.to_owned()).chain(aliases.map(|alias| at(address, alias)))
    }

    /// The name of the account that has this address, or the address without its `+detail`.
    pub(crate) fn owner(&self, address: &str) -> Option<&'a String> {
        let address = self.canonical(address);
        let base = || Some(format!("{}@{}", address.split_once('+')?.0, domain_of(&address)));
        self.addresses.get(&address).or_else(|| self.addresses.get(&base()?)).copied()
    }
}
