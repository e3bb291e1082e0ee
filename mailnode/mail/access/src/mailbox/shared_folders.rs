//! Lists other users' folders, and creates, deletes and renames folders with regard to rights (RFC 4314 4).

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use quorumail_store::{
    AclChange, Applied, FolderId, FolderInfo, Grants, MailboxRecord, Op, Precondition, Query, Reply, Rights,
    SpecialUse, UidValidity,
};

use super::{
    Folder, Mailbox, MailboxError,
    place::{Holder, Place, is_shared},
    unexpected,
};
use crate::groups::INBOX;

/// Most other users whose folders are listed. The folders of the rest can still be opened by name.
const MAX_LISTED_OWNERS: usize = 1000;
/// No further users' folders are listed once there are this many.
const MAX_LISTED_FOLDERS: usize = 20_000;
/// Folders that are looked up one by one, rather than by listing all.
const MAX_LOOKUPS: usize = 16;
/// Mailboxes that are read at a time.
const AT_ONCE: usize = 16;
/// A mailbox that cannot be read in this time is left out of a listing, so that the user's own folders are listed.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
/// For the directory, where this node's replica will do otherwise.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(1);

/// The mailbox in which a folder is to get a name.
struct Target<'n> {
    place: Place,
    /// `None` in the user's own mailbox.
    grants: Option<Grants>,
    /// As it will be stored.
    name: std::borrow::Cow<'n, str>,
}

/// The folders of a mailbox by name.
type Tree = HashMap<String, FolderId>;

impl Mailbox {
    /// Creates a folder and its missing parents. They inherit the ACL of the nearest existing parent.
    pub async fn create(&self, folder: &str, special_use: Option<SpecialUse>) -> Result<(), MailboxError> {
        let target = self.target(folder).await?;
        let tree = if self.needs_tree(&target) { self.lineage(&target).await? } else { Tree::new() };
        target.check_create(&tree)?;
        if special_use.is_some() && target.grants.is_some() {
            return Err(MailboxError::Cannot("only its owner can give a folder a special use".to_owned()));
        }
        let Place { group, mailbox, .. } = target.place;
        let op = Op::CreateFolder { mailbox, folder: target.name.to_string(), special_use };
        self.propose_in(group, op, Bytes::new()).await?;
        self.inherit(&target, &tree, true).await
    }

    /// Deletes a folder with its messages and its ACL.
    pub async fn delete(&self, folder: &str) -> Result<(), MailboxError> {
        self.delete_if(folder, None, false).await
    }

    /// Like [`Mailbox::delete`], but fails with [`MailboxError::NonExistent`] unless the folder has the `expected`
    /// UIDVALIDITY, and with a [conflict](MailboxError::is_conflict) if it `must_be_empty` and is not.
    pub async fn delete_if(
        &self,
        folder: &str,
        expected: Option<UidValidity>,
        must_be_empty: bool,
    ) -> Result<(), MailboxError> {
        let (place, name) = self.named(folder, Rights::DELETE_FOLDER).await?;
        let mailbox = place.mailbox;
        let acl = self.groups.directory().acl(mailbox);
        let FolderInfo { id, uid_validity, .. } = self.folder_info(place.group, mailbox, name).await?;
        // Another folder may get the name between two steps.
        let uid_validity = expected.unwrap_or(uid_validity);
        let mut conditions = vec![Precondition::SameFolder { name: name.to_owned(), uid_validity }];
        conditions.extend(must_be_empty.then(|| Precondition::EmptyFolder(name.to_owned())));
        self.keep_subscriptions(folder, false).await?;
        let mut begun = false;
        loop {
            let op = Op::DeleteFolder { mailbox, folder: name.to_owned() };
            match self.propose_if(&place, conditions.clone(), op).await {
                Ok(Applied::More) => begun = true,
                Ok(_) => break,
                // Another session has finished it.
                Err(MailboxError::NonExistent) if begun => break,
                Err(error) => return Err(error),
            }
        }
        if acl.iter().any(|entry| entry.folder == id) {
            // Entries that stay grant nothing, since ids are not reused. The next SETACL drops them.
            drop(self.change_acl(mailbox, AclChange::Forget(vec![id])).await);
        }
        Ok(())
    }

    /// Renames a folder and its children within their mailbox; they keep their ACLs. Renaming the user's own INBOX moves
    /// its messages instead.
    pub async fn rename(&self, from: &str, to: &str) -> Result<(), MailboxError> {
        self.rename_if(from, None, to).await
    }

    /// Like [`Mailbox::rename`], but fails with [`MailboxError::NonExistent`] unless the folder has the `expected` UIDVALIDITY.
    pub async fn rename_if(
        &self,
        from: &str,
        expected: Option<UidValidity>,
        to: &str,
    ) -> Result<(), MailboxError> {
        let (source, from) = self.named(from, Rights::DELETE_FOLDER).await?;
        let target = self.target(to).await?;
        let tree = if self.needs_tree(&target) { self.tree(&target.place).await? } else { Tree::new() };
        target.check_create(&tree)?;
        if source.mailbox != target.place.mailbox {
            let text = "a folder cannot be renamed into another mailbox; move its messages instead";
            return Err(MailboxError::Cannot(text.to_owned()));
        }
        let from = stored_name(from);
        target.check_move(&tree, &from)?;
        if source.mailbox == self.id {
            self.keep_subscriptions(&from, true).await?;
        }
        let same =
            expected.map(|uid_validity| Precondition::SameFolder { name: from.to_string(), uid_validity });
        let op = Op::RenameFolder { mailbox: source.mailbox, from: from.into(), to: target.name.to_string() };
        if self.propose_if(&source, Vec::from_iter(same), op).await? == Applied::More {
            self.move_rest_of_inbox(to).await?;
        }
        self.inherit(&target, &tree, false).await
    }

    /// The folders of other users that this one may see.
    pub(super) async fn other_users_folders(&self) -> Vec<Folder> {
        self.try_refresh_directory().await;
        let Ok(user) = self.record() else { return Vec::new() };
        let mut owners = self.groups.directory().sharing_with(&user);
        owners.truncate(MAX_LISTED_OWNERS);
        let deadline = tokio::time::Instant::now() + LISTING_TIMEOUT;
        let mut found = Vec::new();
        for owners in owners.chunks(AT_ONCE) {
            if found.len() >= MAX_LISTED_FOLDERS {
                break;
            }
            let lists = owners.iter().map(|owner| tokio::time::timeout_at(deadline, self.visible_in(owner)));
            found.extend(join_all(lists).await.into_iter().flatten().flatten().flatten());
        }
        found
    }

    async fn visible_in(&self, owner: &MailboxRecord) -> Result<Vec<Folder>, MailboxError> {
        let (owner, grants) = self.grants_in(owner.id)?;
        let folders = self.all_folders(&Place::of_user(Arc::clone(&owner), Rights::NONE)).await?;
        let visible = folders.into_iter().filter_map(|folder| {
            let place = Place::of_user(Arc::clone(&owner), grants.on(folder.id, &folder.name));
            place.require(Rights::LOOKUP).is_ok().then(|| place.shown(folder))
        });
        Ok(visible.collect())
    }

    /// All folders of a place's mailbox, without a check of rights.
    pub(super) async fn all_folders(&self, place: &Place) -> Result<Vec<FolderInfo>, MailboxError> {
        match self.query(place.group, Query::Folders(place.mailbox)).await? {
            Reply::Folders(folders) => Ok(folders),
            _ => unexpected("Folders"),
        }
    }

    /// The user's own folders must not depend on the directory's majority.
    async fn try_refresh_directory(&self) {
        drop(tokio::time::timeout(DIRECTORY_TIMEOUT, self.refresh_directory()).await);
    }

    async fn target<'n>(&self, name: &'n str) -> Result<Target<'n>, MailboxError> {
        if !is_shared(name) {
            if name.contains('/') {
                self.try_refresh_directory().await;
            }
            return Ok(Target { place: self.own_place(), grants: None, name: stored_name(name) });
        }
        match self.other_user(name).await {
            Ok((owner, grants, name)) => {
                let place = Place::of_user(owner, Rights::NONE);
                Ok(Target { place, grants: Some(grants), name: stored_name(name) })
            }
            // The same whether or not there is such a user.
            Err(MailboxError::NonExistent) => Err(MailboxError::ReadOnly),
            Err(error) => Err(error),
        }
    }

    /// Whether rights or inheritance depend on the other folders of the target's mailbox.
    fn needs_tree(&self, target: &Target<'_>) -> bool {
        !matches!(target.place.holder, Holder::Own) || !self.groups.directory().acl(self.id).is_empty()
    }

    /// The target and its ancestors, as far as they exist.
    async fn lineage(&self, target: &Target<'_>) -> Result<Tree, MailboxError> {
        let names: Vec<&str> = parents(&target.name).chain([&*target.name]).collect();
        if names.len() > MAX_LOOKUPS {
            return self.tree(&target.place).await;
        }
        let mut tree = Tree::new();
        for name in names {
            match self.folder_info(target.place.group, target.place.mailbox, name).await {
                Ok(folder) => {
                    tree.insert(folder.name, folder.id);
                }
                Err(MailboxError::NonExistent) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(tree)
    }

    async fn tree(&self, place: &Place) -> Result<Tree, MailboxError> {
        Ok(self.all_folders(place).await?.into_iter().map(|folder| (folder.name, folder.id)).collect())
    }

    /// Gives the levels that were created for `target` the ACL of its nearest parent in `before`; `with_leaf`: also the
    /// folder itself.
    async fn inherit(&self, target: &Target<'_>, before: &Tree, with_leaf: bool) -> Result<(), MailboxError> {
        let mailbox = target.place.mailbox;
        let Some((parent, from)) = nearest_parent(before, &target.name) else { return Ok(()) };
        let leaf = with_leaf.then_some(&*target.name);
        let new: Vec<&str> =
            parents(&target.name).filter(|name| name.len() > parent.len()).chain(leaf).collect();
        if new.is_empty() || !self.groups.directory().acl(mailbox).iter().any(|entry| entry.folder == from) {
            return Ok(());
        }
        let after = self.lineage(target).await?;
        let to = new.into_iter().filter_map(|name| after.get(name).copied()).collect();
        self.change_acl(mailbox, AclChange::Inherit { from, to }).await.map_err(|error| match error {
            MailboxError::Cannot(why) => {
                MailboxError::Cannot(format!("the folder was created without its parent's ACL: {why}"))
            }
            other => other,
        })
    }
}

impl Target<'_> {
    /// RFC 4314 4: it takes the `k` right on the nearest existing parent.
    fn check_create(&self, tree: &Tree) -> Result<(), MailboxError> {
        let Some(grants) = &self.grants else { return Ok(()) };
        let rights = match nearest_parent(tree, &self.name) {
            Some((name, id)) => grants.on(id, name),
            None => grants.declared(""),
        };
        permit(rights.contains(Rights::LOOKUP | Rights::CREATE))
    }

    /// The folders below `from` move with it, so each needs the `x` right. None may come under a share that gives the
    /// user more rights on it.
    fn check_move(&self, tree: &Tree, from: &str) -> Result<(), MailboxError> {
        let Some(grants) = &self.grants else { return Ok(()) };
        if from == INBOX {
            return Err(MailboxError::Cannot("only its owner can rename an INBOX".to_owned()));
        }
        permit(tree.iter().all(|(name, id)| {
            let Some(rest) = name.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('/'))
            else {
                return true;
            };
            let gained = grants.declared(&format!("{}{rest}", self.name));
            grants.on(*id, name).contains(Rights::LOOKUP | Rights::DELETE_FOLDER | gained)
        }))
    }
}

fn permit(is_allowed: bool) -> Result<(), MailboxError> {
    if is_allowed { Ok(()) } else { Err(MailboxError::ReadOnly) }
}

/// A name as the store spells it: without a final separator, and with INBOX in capitals.
pub(super) fn stored_name(name: &str) -> std::borrow::Cow<'_, str> {
    let name = name.strip_suffix('/').unwrap_or(name);
    let (first, rest) = name.split_at(name.find('/').unwrap_or(name.len()));
    if first.eq_ignore_ascii_case(INBOX) { format!("{INBOX}{rest}").into() } else { name.into() }
}

/// The levels above a name, the highest first.
fn parents(name: &str) -> impl DoubleEndedIterator<Item = &str> {
    name.match_indices('/').map(|(at, _)| &name[..at])
}

fn nearest_parent<'n>(tree: &Tree, name: &'n str) -> Option<(&'n str, FolderId)> {
    parents(name).rev().find_map(|parent| Some((parent, *tree.get(parent)?)))
}
