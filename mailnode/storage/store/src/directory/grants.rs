//! Evaluates shares and ACL entries from memory: what one user may do in another's mailbox, and who shares with whom.

use std::{
    collections::{BTreeSet, HashMap},
    hash::Hash,
    sync::Arc,
};

use crate::{AclEntry, Address, Directory, FolderId, MailboxId, MailboxRecord, Rights, Share};

/// What one user has been granted in one other mailbox.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grants {
    shares: Vec<Share>,
    acl: HashMap<FolderId, Rights>,
}

impl Grants {
    /// Whether there is no grant at all.
    pub fn is_empty(&self) -> bool {
        self.shares.is_empty() && self.acl.is_empty()
    }

    /// Whether there is a grant besides those on calendars and address books.
    pub fn include_mail(&self) -> bool {
        !self.shares.is_empty() || self.acl.keys().any(|number| !crate::mailbox_data::is_collection(*number))
    }

    /// All rights on a folder, by its id and stored name.
    pub fn on(&self, folder: FolderId, name: &str) -> Rights {
        self.declared(name) | self.acl(folder)
    }

    /// The rights that the resource grants on a folder name; on the top level if it is empty.
    pub fn declared(&self, name: &str) -> Rights {
        let covering = self.shares.iter().filter(|share| share.covers(name));
        covering.fold(Rights::NONE, |rights, share| rights | share.rights)
    }

    /// The rights that users granted on a folder.
    pub fn acl(&self, folder: FolderId) -> Rights {
        self.acl.get(&folder).copied().unwrap_or_default()
    }

    /// Without the ACL entries of other folders.
    #[must_use]
    pub fn of_folder(mut self, folder: FolderId) -> Self {
        self.acl.retain(|id, _| *id == folder);
        self
    }

    /// Whether the rights on a folder can depend on its name.
    pub fn depend_on_names(&self) -> bool {
        self.shares.iter().any(|share| !share.folder.is_empty())
    }

    /// Whether the user may send as the mailbox's addresses.
    pub fn send_as(&self) -> bool {
        self.shares.iter().any(|share| share.send_as)
    }
}

/// The directory's grants, indexed by owner and by grantee.
#[derive(Debug, Default)]
pub(crate) struct GrantIndex {
    /// By owner, without revoked entries.
    acls: HashMap<MailboxId, Arc<[AclEntry]>>,
    /// By owner and the key of a named address.
    bindings: HashMap<(MailboxId, String), MailboxId>,
    /// Owners by the grantees of their ACL entries.
    acl_owners: HashMap<MailboxId, BTreeSet<MailboxId>>,
    /// Live owners by the address keys of the grantees of their shares.
    share_owners: HashMap<String, BTreeSet<MailboxId>>,
}

impl GrantIndex {
    pub(crate) fn set_acl(&mut self, owner: MailboxId, mut entries: Vec<AclEntry>) {
        for entry in self.acls.remove(&owner).unwrap_or_default().iter() {
            remove_owner(&mut self.acl_owners, &entry.grantee, owner);
        }
        entries.retain(|entry| !entry.rights.is_empty());
        for entry in &entries {
            self.acl_owners.entry(entry.grantee).or_default().insert(owner);
        }
        if !entries.is_empty() {
            self.acls.insert(owner, entries.into());
        }
    }

    pub(crate) fn set_binding(&mut self, owner: MailboxId, address: String, grantee: Option<MailboxId>) {
        match grantee {
            Some(grantee) => self.bindings.insert((owner, address), grantee),
            None => self.bindings.remove(&(owner, address)),
        };
    }

    pub(crate) fn add_shares(&mut self, owner: &MailboxRecord) {
        for share in &owner.shares {
            self.share_owners.entry(share.grantee.key()).or_default().insert(owner.id);
        }
    }

    pub(crate) fn remove_shares(&mut self, owner: &MailboxRecord) {
        for share in &owner.shares {
            remove_owner(&mut self.share_owners, &share.grantee.key(), owner.id);
        }
    }
}

fn remove_owner<K: Eq + Hash>(owners: &mut HashMap<K, BTreeSet<MailboxId>>, grantee: &K, owner: MailboxId) {
    if let Some(set) = owners.get_mut(grantee)
        && set.remove(&owner)
        && set.is_empty()
    {
        owners.remove(grantee);
    }
}

impl Directory {
    /// What `user` has been granted in the mailbox `owner`. Nothing, if they belong to different tenants.
    pub fn grants(&self, owner: &MailboxRecord, user: &MailboxRecord) -> Grants {
        if !self.may_share(owner, user) {
            return Grants::default();
        }
        let is_bound = self.binding(owner.id, &user.address) == Some(user.id);
        let applies = |share: &&Share| (share.selected || is_bound) && share.grantee == user.address;
        let acl = self.acl(owner.id);
        let acl = acl.iter().filter(|entry| entry.grantee == user.id);
        Grants {
            shares: owner.shares.iter().filter(applies).cloned().collect(),
            acl: acl.map(|entry| (entry.folder, entry.rights)).collect(),
        }
    }

    /// Whether these are two mailboxes of the same tenant.
    pub fn may_share(&self, owner: &MailboxRecord, user: &MailboxRecord) -> bool {
        owner.id != user.id && self.share_namespace(owner.address.domain(), user.address.domain())
    }

    /// The live mailboxes that may have [grants](Self::grants) for `user`, oldest first.
    pub fn sharing_with(&self, user: &MailboxRecord) -> Vec<Arc<MailboxRecord>> {
        let owners: BTreeSet<MailboxId> = self.grant_index(|index| {
            let owners = [index.acl_owners.get(&user.id), index.share_owners.get(&user.address.key())];
            owners.into_iter().flatten().flatten().copied().collect()
        });
        owners.into_iter().filter_map(|owner| self.mailbox(owner)).collect()
    }

    /// The ACL entries in force on a mailbox's folders, sorted by folder. Their grantees may have been deleted.
    pub fn acl(&self, owner: MailboxId) -> Arc<[AclEntry]> {
        self.grant_index(|index| index.acls.get(&owner).cloned()).unwrap_or_default()
    }

    /// The addresses whose shares grant nothing, because they were made for an earlier mailbox with that address.
    pub fn lapsed_shares(&self, owner: &MailboxRecord) -> Vec<Address> {
        let named = owner.shares.iter().filter(|share| !share.selected).map(|share| &share.grantee);
        let has_lapsed = |address: &&Address| {
            let bound = self.binding(owner.id, address).zip(self.login(address));
            bound.is_some_and(|(bound, current)| bound != current.id)
        };
        let mut lapsed: Vec<Address> = named.filter(has_lapsed).cloned().collect();
        lapsed.dedup();
        lapsed
    }

    fn binding(&self, owner: MailboxId, address: &Address) -> Option<MailboxId> {
        self.grant_index(|index| index.bindings.get(&(owner, address.key())).copied())
    }
}
