//! The addresses that a user's mail program offers as senders and as recipients.

use std::collections::HashSet;

use quorumail_message::{Address, Domain};
use quorumail_store::MailboxRecord;

use crate::{Pipeline, probe, send_as::may_send_as};

impl Pipeline {
    /// Names and addresses that the account may send as: its own first, then its aliases, its `permissions.sendAs` and
    /// the mailboxes that share theirs. The local part `*` stands for a whole domain.
    pub fn sender_addresses(&self, account: &MailboxRecord) -> Vec<(String, Address)> {
        let directory = self.groups.directory();
        let sharing = directory.sharing_with(account);
        let shared = sharing.iter().flat_map(|owner| std::iter::once(&owner.address).chain(&owner.aliases));
        let all =
            std::iter::once(&account.address).chain(&account.aliases).chain(&account.send_as).chain(shared);
        let mut listed = HashSet::new();
        let named = |address: &Address| {
            let name = match directory.owner(address) {
                Some(owner) => owner.display_name.clone(),
                None => account.display_name.clone(),
            };
            (name, address.clone())
        };
        all.filter(|address| {
            (**address == account.address || may_send_as(&directory, account, address))
                && listed.insert(address.key())
        })
        .map(named)
        .collect()
    }

    /// Names and addresses of the mailboxes and lists of the account's tenant, sorted by address. The time grows with
    /// the size of the directory.
    pub fn colleagues(&self, account: &MailboxRecord) -> Vec<(String, Address)> {
        let directory = self.groups.directory();
        let domains: HashSet<Domain> = directory
            .domains()
            .into_iter()
            .map(|record| record.domain.clone())
            .filter(|domain| directory.share_namespace(domain, account.address.domain()))
            .collect();
        let mailboxes = directory
            .mailboxes()
            .into_iter()
            .filter(|mailbox| mailbox.permissions.receive && !probe::is_mailbox(&directory, &mailbox.address))
            .map(|mailbox| (mailbox.display_name.clone(), mailbox.address.clone()));
        let lists = directory.lists().into_iter().map(|list| (String::new(), list.address.clone()));
        let mut all: Vec<_> =
            mailboxes.chain(lists).filter(|(_, address)| domains.contains(address.domain())).collect();
        all.sort_by_cached_key(|(_, address)| address.key());
        all
    }
}
