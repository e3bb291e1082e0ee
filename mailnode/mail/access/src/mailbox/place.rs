//! Resolves a folder name or key to the mailbox that holds it, and checks the user's rights on it.
//!
//! Every operation on a folder starts here. A folder without the lookup right is reported as
//! [`MailboxError::NonExistent`], exactly like one that does not exist (RFC 4314 6); any other missing right as
//! [`MailboxError::ReadOnly`]. Rights are read from the current directory for each operation, so a revocation applies
//! to the next command of an open session.

use std::sync::Arc;

use quorumail_consensus::GroupId;
use quorumail_message::Address;
use quorumail_store::{
    FolderId, FolderInfo, Grants, INBOX_NUMBER, ListId, ListRecord, MailboxId, MailboxRecord, Query, Quota,
    Reply, Rights,
};

use super::{Folder, FolderKey, Mailbox, MailboxError, SHARED_NAMESPACE, unexpected};
use crate::groups::{Groups, INBOX};

/// Prefix of the names of other users' folders (RFC 2342 2): `#users/<address>/<folder>`.
pub const USERS_NAMESPACE: &str = "#users/";

/// Marks the key of a list archive; the other bits are the list's id.
const ARCHIVE: u64 = 1 << 63;
/// Marks the key of another user's folder; below it are the owner's id and, in the low 32 bits, the folder's.
const OTHER_USER: u64 = 1 << 62;
/// The rights of a list's members on its archive.
const ARCHIVE_RIGHTS: Rights = Rights(Rights::LOOKUP.0 | Rights::READ.0);
/// RFC 4314 5.2: with none of these a folder is selected read-only.
const CHANGING: Rights = Rights(Rights::FLAGS.0 | Rights::INSERT.0 | Rights::EXPUNGE.0);

/// A folder that the user may use as requested.
#[derive(Debug, Clone)]
pub struct Located {
    /// A partition that its mailbox is or was in. [`Groups`] follows it from there.
    pub group: GroupId,
    /// The mailbox that holds it.
    pub mailbox: MailboxId,
    /// Its id in that mailbox.
    pub folder: FolderId,
    /// The account of that mailbox, which may be the user's own; `None` for a list archive.
    pub owner: Option<Arc<MailboxRecord>>,
    /// All rights of the user on it.
    pub rights: Rights,
}

/// The mailbox that holds a folder, and the user's rights on that folder.
pub(super) struct Place {
    pub(super) group: GroupId,
    pub(super) mailbox: MailboxId,
    pub(super) rights: Rights,
    pub(super) holder: Holder,
}

pub(super) enum Holder {
    Own,
    User(Arc<MailboxRecord>),
    List(Arc<ListRecord>),
}

impl Place {
    pub(super) fn of_list(list: Arc<ListRecord>) -> Self {
        let (group, mailbox) = (Groups::group(list.partition), list.id.archive());
        Self { group, mailbox, rights: ARCHIVE_RIGHTS, holder: Holder::List(list) }
    }

    pub(super) fn of_user(owner: Arc<MailboxRecord>, rights: Rights) -> Self {
        Self { group: Groups::group(owner.partition), mailbox: owner.id, rights, holder: Holder::User(owner) }
    }

    pub(super) fn require(&self, needed: Rights) -> Result<(), MailboxError> {
        require(self.rights, needed)
    }

    /// The folder as the user sees it.
    pub(super) fn shown(&self, info: FolderInfo) -> Folder {
        let folder = Folder::from(info);
        match &self.holder {
            Holder::Own => folder,
            Holder::List(list) => Folder {
                id: archive_key(list.id),
                name: format!("{SHARED_NAMESPACE}{}", list.address),
                subscribed: true,
                read_only: true,
                ..folder
            },
            Holder::User(owner) => {
                let folder = Folder {
                    id: FolderKey(OTHER_USER | (owner.id.0 << 32) | folder.id.0),
                    name: format!("{USERS_NAMESPACE}{}/{}", owner.address, folder.name),
                    // A client would take it for the user's own Sent or Trash.
                    special_use: None,
                    subscribed: false,
                    read_only: (self.rights & CHANGING).is_empty(),
                    ..folder
                };
                if self.rights.contains(Rights::READ) {
                    return folder;
                }
                Folder { messages: 0, unseen: 0, bytes: 0, ..folder }
            }
        }
    }
}

pub(super) fn archive_key(list: ListId) -> FolderKey {
    FolderKey(ARCHIVE | list.0)
}

/// What a [`FolderKey`] stands for.
enum Key {
    Own(FolderId),
    User(MailboxId, FolderId),
    List(ListId),
}

impl From<FolderKey> for Key {
    fn from(FolderKey(key): FolderKey) -> Self {
        if key & ARCHIVE != 0 {
            Self::List(ListId(key & !ARCHIVE))
        } else if key & OTHER_USER != 0 {
            Self::User(MailboxId((key & !OTHER_USER) >> 32), FolderId(key & u64::from(u32::MAX)))
        } else {
            Self::Own(FolderId(key))
        }
    }
}

pub(super) fn require(rights: Rights, needed: Rights) -> Result<(), MailboxError> {
    match (rights.contains(Rights::LOOKUP), rights.contains(needed)) {
        (false, _) => Err(MailboxError::NonExistent),
        (true, false) => Err(MailboxError::ReadOnly),
        (true, true) => Ok(()),
    }
}

/// Whether the name is outside the user's own mailbox.
pub(super) fn is_shared(name: &str) -> bool {
    is_in(SHARED_NAMESPACE, name) || is_in(USERS_NAMESPACE, name)
}

fn is_in(namespace: &str, name: &str) -> bool {
    name.starts_with(namespace) || name == namespace.trim_end_matches('/')
}

/// The address and the rest of a name below [`USERS_NAMESPACE`]. A local part may contain `/`.
pub(super) fn split_user(name: &str) -> Option<(&str, &str)> {
    let path = name.strip_prefix(USERS_NAMESPACE)?;
    let at = path.find('@')?;
    let end = at + path[at..].find('/')?;
    Some((&path[..end], &path[end + 1..]))
}

impl Mailbox {
    /// A folder by name, if the user has the `needed` rights on it.
    pub async fn locate(&self, name: &str, needed: Rights) -> Result<Located, MailboxError> {
        let (place, name) = self.named(name, needed).await?;
        let folder = self.folder_info(place.group, place.mailbox, name).await?.id;
        self.located(place, folder)
    }

    /// A folder by key, if the user has the `needed` rights on it. It may have been deleted. Costs no query for the
    /// user's own folders.
    pub async fn locate_key(&self, key: FolderKey, needed: Rights) -> Result<Located, MailboxError> {
        let (place, folder) = self.place(key, needed).await?;
        self.located(place, folder)
    }

    /// The user's rights on a folder that another method has just returned. Costs no query.
    pub fn rights_on(&self, key: FolderKey, name: &str) -> Rights {
        match Key::from(key) {
            Key::Own(_) => Rights::ALL,
            Key::List(_) => ARCHIVE_RIGHTS,
            Key::User(owner, folder) => match (self.grants_in(owner), split_user(name)) {
                (Ok((_, grants)), Some((_, name))) => grants.on(folder, name),
                _ => Rights::NONE,
            },
        }
    }

    /// The partition and the mailbox that hold a folder, without a check of rights.
    pub(super) fn holder_of(&self, key: FolderKey) -> Option<(GroupId, MailboxId)> {
        let place = match Key::from(key) {
            Key::Own(_) => self.own_place(),
            Key::User(owner, _) => Place::of_user(self.groups.directory().mailbox(owner)?, Rights::NONE),
            Key::List(list) => Place::of_list(self.groups.directory().archived_list(list)?),
        };
        Some((place.group, place.mailbox))
    }

    /// A folder by name, and the name that it has in its mailbox. One of the user's own may not exist.
    pub(super) async fn named<'n>(
        &self,
        name: &'n str,
        needed: Rights,
    ) -> Result<(Place, &'n str), MailboxError> {
        if !is_shared(name) {
            return Ok((self.own_place(), name));
        }
        let (place, name) = if is_in(SHARED_NAMESPACE, name) {
            (self.archive_named(name).await?, INBOX)
        } else {
            let (owner, grants, name) = self.other_user(name).await?;
            let folder = self.folder_info(Groups::group(owner.partition), owner.id, name).await?;
            (Place::of_user(owner, grants.on(folder.id, &folder.name)), name)
        };
        place.require(needed)?;
        Ok((place, name))
    }

    /// A folder by key. Membership of a list is checked when its archive is named and when its changes are read.
    pub(super) async fn place(
        &self,
        key: FolderKey,
        needed: Rights,
    ) -> Result<(Place, FolderId), MailboxError> {
        let (place, folder) = match Key::from(key) {
            Key::Own(folder) => return Ok((self.own_place(), folder)),
            Key::List(list) => {
                let list = self.groups.directory().archived_list(list);
                (Place::of_list(list.ok_or(MailboxError::NonExistent)?), INBOX_NUMBER)
            }
            Key::User(owner, folder) => {
                self.refresh_directory().await?;
                let (owner, grants) = self.grants_in(owner)?;
                let mut name = String::new();
                if grants.depend_on_names() {
                    let query = Query::FolderNumber { mailbox: owner.id, folder };
                    name = self.one_folder(Groups::group(owner.partition), query).await?.name;
                }
                (Place::of_user(owner, grants.on(folder, &name)), folder)
            }
        };
        place.require(needed)?;
        Ok((place, folder))
    }

    /// The owner of a name below [`USERS_NAMESPACE`], the user's grants there, and the rest of the name.
    pub(super) async fn other_user<'n>(
        &self,
        name: &'n str,
    ) -> Result<(Arc<MailboxRecord>, Grants, &'n str), MailboxError> {
        let (address, name) = split_user(name).ok_or(MailboxError::NonExistent)?;
        self.refresh_directory().await?;
        let owner = self.owner_named(address);
        let (owner, grants) = self.grants_in(owner.ok_or(MailboxError::NonExistent)?.id)?;
        Ok((owner, grants, name))
    }

    /// The account that has or had exactly this address. Scripts and subscriptions keep the name from before a rename.
    pub(super) fn owner_named(&self, address: &str) -> Option<Arc<MailboxRecord>> {
        let directory = self.groups.directory();
        let is_it = |name: &Address| name.to_string() == address;
        let owner = directory.owner(&address.parse().ok()?)?;
        (is_it(&owner.address) || directory.previous_addresses(&owner).iter().any(is_it)).then_some(owner)
    }

    /// Another user's account and the grants in it; [`MailboxError::NonExistent`] if there are none.
    pub(super) fn grants_in(&self, owner: MailboxId) -> Result<(Arc<MailboxRecord>, Grants), MailboxError> {
        let (user, directory) = (self.record()?, self.groups.directory());
        let owner = directory.mailbox(owner).ok_or(MailboxError::NonExistent)?;
        let grants = directory.grants(&owner, &user);
        if grants.is_empty() { Err(MailboxError::NonExistent) } else { Ok((owner, grants)) }
    }

    /// Waits until this node knows every grant and revocation that was acknowledged before the client's command.
    pub(super) async fn refresh_directory(&self) -> Result<(), MailboxError> {
        self.record()?;
        self.groups.confirm_directory().await.map_err(|_| MailboxError::Unavailable)
    }

    /// Returns once the user may no longer read this folder of another user. Never returns for other folders.
    pub(super) async fn revoked(&self, key: FolderKey) {
        let Key::User(owner, folder) = Key::from(key) else { return std::future::pending().await };
        let directory = self.groups.directory();
        let mut checked = None;
        loop {
            let changed = directory.grants_changed();
            let Ok((_, grants)) = self.grants_in(owner) else { return };
            // Most changes of the directory concern others, and must not cost a query.
            let grants = Some(grants.of_folder(folder));
            if grants != checked && self.place(key, Rights::READ).await.is_err() {
                return;
            }
            checked = grants;
            changed.await;
        }
    }

    /// The quota that limits what is added to a place: its owner's.
    pub(super) fn quota_of(&self, place: &Place) -> Result<Quota, MailboxError> {
        match &place.holder {
            Holder::User(owner) => Ok(owner.quota),
            Holder::Own => Ok(self.record()?.quota),
            Holder::List(_) => Err(MailboxError::ReadOnly),
        }
    }

    pub(super) fn own_place(&self) -> Place {
        Place { group: self.group, mailbox: self.id, rights: Rights::ALL, holder: Holder::Own }
    }

    /// A folder of any mailbox by name, without a check of rights.
    pub(super) async fn folder_info(
        &self,
        group: GroupId,
        mailbox: MailboxId,
        name: &str,
    ) -> Result<FolderInfo, MailboxError> {
        self.one_folder(group, Query::Folder { mailbox, name: name.to_owned() }).await
    }

    /// A folder of a place's mailbox, without a check of rights.
    pub(super) async fn folder_by_id(
        &self,
        place: &Place,
        folder: FolderId,
    ) -> Result<FolderInfo, MailboxError> {
        self.one_folder(place.group, Query::FolderNumber { mailbox: place.mailbox, folder }).await
    }

    async fn one_folder(&self, group: GroupId, query: Query) -> Result<FolderInfo, MailboxError> {
        match self.query(group, query).await? {
            Reply::Folder(folder) => folder.ok_or(MailboxError::NonExistent),
            _ => unexpected("Folder"),
        }
    }

    fn located(&self, place: Place, folder: FolderId) -> Result<Located, MailboxError> {
        let owner = match place.holder {
            Holder::Own => Some(self.record()?),
            Holder::User(owner) => Some(owner),
            Holder::List(_) => None,
        };
        Ok(Located { group: place.group, mailbox: place.mailbox, folder, owner, rights: place.rights })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_below_a_namespace_is_shared() {
        for name in ["#lists", "#lists/", "#lists/a@example.org", "#lists/a/b", "#users", "#users/a"] {
            assert!(is_shared(name), "{name}");
        }
        for name in ["INBOX", "lists", "#list", "#listse/a", "a/#lists/b", "#users2/a"] {
            assert!(!is_shared(name), "{name}");
        }
    }

    #[test]
    fn the_address_in_a_name_ends_after_its_domain() {
        assert_eq!(split_user("#users/a/b@example.org/c@d/e"), Some(("a/b@example.org", "c@d/e")));
        assert_eq!([split_user("#users/a@example.org"), split_user("#users/a/b")], [None, None]);
    }
}
