//! Reads and changes the access control list of a folder (RFC 4314 3).
//!
//! A user's rights are the union of what the Mailbox resource declares and what users granted. Only the latter can be
//! changed here, and it never repeats the former, so that rights from a role end with the role.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use quorumail_message::Address;
use quorumail_store::{
    AclChange, FolderId, FolderInfo, MAILBOX_DATA_LEVEL, MailboxId, MailboxRecord, Op, Rights, StoreFlags,
};

use super::{
    Mailbox, MailboxError,
    place::{Holder, Place},
};
use crate::groups::DIRECTORY;

/// A folder whose ACL the user may read and change.
struct Administered {
    place: Place,
    owner: Arc<MailboxRecord>,
    folder: FolderInfo,
}

impl Mailbox {
    /// Who has which rights on a folder: its owner, then the others by address.
    pub async fn acl(&self, folder: &str) -> Result<Vec<(Address, Rights)>, MailboxError> {
        let Administered { owner, folder, .. } = self.administered(folder).await?;
        let directory = self.groups.directory();
        let acl = directory.acl(owner.id);
        let granted = acl.iter().filter(|entry| entry.folder == folder.id);
        let declared = owner.shares.iter().filter(|share| share.covers(&folder.name));
        let grantees = granted
            .filter_map(|entry| directory.mailbox(entry.grantee))
            .chain(declared.filter_map(|share| directory.login(&share.grantee)));
        let others: BTreeMap<Address, Rights> = grantees
            .map(|user| (user.address.clone(), directory.grants(&owner, &user).on(folder.id, &folder.name)))
            .filter(|(_, rights)| !rights.is_empty())
            .collect();
        Ok(std::iter::once((owner.address.clone(), Rights::ALL)).chain(others).collect())
    }

    /// The rights that `user` has on a folder whatever its ACL says: all for its owner, otherwise those of the resource.
    pub async fn fixed_rights(&self, folder: &str, user: &str) -> Result<Rights, MailboxError> {
        let folder = self.administered(folder).await?;
        let user = self.grantee(&folder.owner, user)?;
        Ok(self.rights_of(&folder, &user).0)
    }

    /// Replaces, extends or reduces the rights that `user` has on a folder. [Fixed rights](Self::fixed_rights) stay; a
    /// change that would only remove such rights is refused.
    pub async fn set_acl(
        &self,
        folder: &str,
        user: &str,
        mode: StoreFlags,
        rights: Rights,
    ) -> Result<(), MailboxError> {
        let target = self.administered(folder).await?;
        let user = self.grantee(&target.owner, user)?;
        let (fixed, granted) = self.rights_of(&target, &user);
        let (remove, add) = match mode {
            StoreFlags::Replace => (Rights::ALL - rights, rights - fixed),
            StoreFlags::Add => (Rights::NONE, rights - fixed),
            StoreFlags::Remove => (rights, Rights::NONE),
        };
        if (granted - remove) | add == granted {
            let why = match (remove & fixed).is_empty() {
                true => return Ok(()),
                false if user.id == target.owner.id => "the owner always has all rights",
                false => {
                    "an administrator granted these rights in the Mailbox resource, and can revoke them there"
                }
            };
            return Err(MailboxError::Cannot(why.to_owned()));
        }
        self.forget_deleted_folders(&target.place).await?;
        let change = AclChange::Set { folder: target.folder.id, grantee: user.id, remove, add };
        self.change_acl(target.owner.id, change).await?;
        tracing::info!(
            owner = %target.owner.address,
            folder = target.folder.id.0,
            grantee = %user.address,
            rights = %((granted - remove) | add),
            by = self.record().map(|user| user.address.to_string()).unwrap_or_default(),
            "ACL changed"
        );
        Ok(())
    }

    pub(super) async fn change_acl(&self, mailbox: MailboxId, change: AclChange) -> Result<(), MailboxError> {
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(MailboxError::Unavailable);
        }
        self.propose_in(DIRECTORY, Op::ChangeAcl { mailbox, change }, Bytes::new()).await.map(drop)
    }

    async fn administered(&self, name: &str) -> Result<Administered, MailboxError> {
        let (place, name) = self.named(name, Rights::ADMINISTER).await?;
        let owner = match &place.holder {
            Holder::User(owner) => Arc::clone(owner),
            Holder::Own => {
                self.refresh_directory().await?;
                self.record()?
            }
            Holder::List(_) => return Err(MailboxError::ReadOnly),
        };
        let folder = self.folder_info(place.group, place.mailbox, name).await?;
        Ok(Administered { place, owner, folder })
    }

    /// The mailbox that an identifier names: an address or alias, or a local part in the owner's domain. One of another
    /// tenant is treated like one that does not exist.
    fn grantee(&self, owner: &MailboxRecord, identifier: &str) -> Result<Arc<MailboxRecord>, MailboxError> {
        let refuse = |why: &str| MailboxError::Cannot(why.to_owned());
        // RFC 4314 2 reserves both: `-` marks negative rights.
        if identifier.starts_with('-') || identifier.eq_ignore_ascii_case("anyone") {
            return Err(refuse("anyone and negative rights are not supported; give a user's address"));
        }
        let address = match identifier.contains('@') {
            true => identifier.parse::<Address>(),
            false => format!("{identifier}@{}", owner.address.domain()).parse(),
        };
        let directory = self.groups.directory();
        let user = address.ok().and_then(|address| directory.owner(&address));
        let user = user.filter(|user| user.id == owner.id || directory.may_share(owner, user));
        user.ok_or_else(|| refuse("there is no such user in your organization"))
    }

    /// A user's fixed rights on a folder, and those that users granted.
    fn rights_of(&self, target: &Administered, user: &MailboxRecord) -> (Rights, Rights) {
        if user.id == target.owner.id {
            return (Rights::ALL, Rights::NONE);
        }
        let grants = self.groups.directory().grants(&target.owner, user);
        (grants.declared(&target.folder.name), grants.acl(target.folder.id))
    }

    /// Drops the entries that an interrupted DELETE left behind.
    async fn forget_deleted_folders(&self, place: &Place) -> Result<(), MailboxError> {
        // Read before the folders, so that an entry of a newer folder is not among them.
        let acl = self.groups.directory().acl(place.mailbox);
        let mut deleted: BTreeSet<FolderId> = acl.iter().map(|entry| entry.folder).collect();
        deleted.retain(|number| !quorumail_store::mailbox_data::is_collection(*number));
        if deleted.is_empty() {
            return Ok(());
        }
        for folder in self.all_folders(place).await? {
            deleted.remove(&folder.id);
        }
        if deleted.is_empty() {
            return Ok(());
        }
        self.change_acl(place.mailbox, AclChange::Forget(deleted.into_iter().collect())).await
    }
}
