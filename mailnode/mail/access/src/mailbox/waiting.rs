//! Waits for changes in mailboxes, without reading them in the meantime.
//!
//! A node learns of a change from its own replica or, without one, from the partition's leader. It polls only while
//! that leader does not push: during a leader change, or if it runs an older release. A partition announces the
//! departure of a mailbox like a change, after which waiters subscribe in the new one.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::select_all;
use quorumail_consensus::GroupId;
use quorumail_store::{Grants, MailboxId, ModSeq, Query, Reply, Rights};
use tokio::time::{sleep, timeout};

use super::{FolderKey, Mailbox};
use crate::{
    groups::Groups,
    watch::{PUSH_LEASE, Watcher, Watchers},
};

/// Between reads of a partition whose changes are not announced on this node.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Between checks of where the announcements come from. Each renews the request for them.
const RECHECK_INTERVAL: Duration = Duration::from_secs(PUSH_LEASE.as_secs() / 3);

/// Follows one mailbox, wherever it is stored.
struct Subscription {
    groups: Arc<Groups>,
    watchers: Arc<Watchers>,
    group: GroupId,
    mailbox: MailboxId,
    watcher: Watcher,
}

impl Subscription {
    /// Returns when the mailbox may have changed since the subscription was made or this last returned.
    async fn changed(&mut self) {
        loop {
            let group = self.groups.partition_of(self.mailbox, self.group);
            if group != self.group {
                (self.group, self.watcher) = (group, self.watchers.watch(group.0, self.mailbox));
                return;
            }
            let is_announced =
                self.groups.consensus.holds(self.group) || self.watchers.request_push(self.group.0);
            let pause = if is_announced { RECHECK_INTERVAL } else { POLL_INTERVAL };
            if timeout(pause, self.watcher.changed()).await.is_ok() || !is_announced {
                return;
            }
        }
    }
}

/// Follows the mailboxes in which a user has folders, and the user's rights.
pub struct AccountWatch {
    groups: Arc<Groups>,
    user: MailboxId,
    grants: Vec<(MailboxId, Grants)>,
    mailboxes: BTreeSet<(GroupId, MailboxId)>,
    /// Never empty.
    subscriptions: Vec<Subscription>,
    is_outdated: bool,
}

impl AccountWatch {
    /// Declares the folders that were read after this watch was made, once their rights have been read too. If one is
    /// in a mailbox that it does not follow, or the rights have changed meanwhile, [`AccountWatch::changed`] returns at
    /// once, so that the caller makes a new watch with these folders.
    pub fn cover(&mut self, mailbox: &Mailbox, folders: &[FolderKey]) {
        let mut holders = folders.iter().filter_map(|folder| mailbox.holder_of(*folder));
        self.is_outdated |= holders.any(|holder| !self.mailboxes.contains(&holder));
        // The caller may have seen the change. If it were undone before `changed` compares, nothing would report that.
        self.is_outdated |= grants_of(&self.groups, self.user) != self.grants;
    }

    /// Returns when a folder, its messages, its annotations or the user's rights may have changed. Cancel safe.
    pub async fn changed(&mut self) {
        let directory = self.groups.directory();
        while !self.is_outdated {
            let grants_changed = directory.grants_changed();
            if grants_of(&self.groups, self.user) != self.grants {
                return;
            }
            let changes = self.subscriptions.iter_mut().map(|subscription| Box::pin(subscription.changed()));
            tokio::select! {
                _ = select_all(changes) => return,
                () = grants_changed => {}
            }
        }
    }
}

fn grants_of(groups: &Groups, user: MailboxId) -> Vec<(MailboxId, Grants)> {
    let directory = groups.directory();
    let Some(user) = directory.mailbox(user) else { return Vec::new() };
    directory.sharing_with(&user).iter().map(|owner| (owner.id, directory.grants(owner, &user))).collect()
}

impl Mailbox {
    /// Starts to follow the user's own mailbox, those with grants for the user, and those that hold `folders`.
    pub fn watch(&self, folders: &[FolderKey]) -> AccountWatch {
        let (directory, grants) = (self.groups.directory(), grants_of(&self.groups, self.id));
        let owners = grants.iter().filter_map(|(owner, _)| directory.mailbox(*owner));
        let mut mailboxes = BTreeSet::from([(self.group, self.id)]);
        mailboxes.extend(owners.map(|owner| (Groups::group(owner.partition), owner.id)));
        mailboxes.extend(folders.iter().filter_map(|folder| self.holder_of(*folder)));
        let subscriptions =
            mailboxes.iter().map(|(group, mailbox)| self.subscription(*group, *mailbox)).collect();
        let groups = Arc::clone(&self.groups);
        AccountWatch { groups, user: self.id, grants, mailboxes, subscriptions, is_outdated: false }
    }

    /// Returns when the folder may have changed after `since`, through any node, or after `at_most`.
    pub async fn wait(&self, folder: FolderKey, since: ModSeq, at_most: Duration) {
        let revoked = self.revoked(folder);
        let Ok((place, folder)) = self.place(folder, Rights::READ).await else { return };
        let mut subscription = self.subscription(place.group, place.mailbox);
        let news = async {
            loop {
                let query = Query::FolderNumber { mailbox: place.mailbox, folder };
                match self.peek(subscription.group, query).await {
                    Some(Reply::Folder(Some(folder))) if folder.highest_mod_seq <= since => {
                        subscription.changed().await;
                    }
                    Some(Reply::Folder(_)) => return,
                    _ => sleep(POLL_INTERVAL).await,
                }
            }
        };
        // Either way the caller looks at the folder next.
        tokio::select! {
            _ = timeout(at_most, news) => {}
            () = revoked => {}
        }
    }

    /// Resolves once this node is cut off from the others, and so would not learn of changes.
    pub async fn isolated(&self) {
        self.groups.consensus.isolated().await;
    }

    /// Reads this node's replica as it is, if that has the mailbox, or else asks the leader.
    async fn peek(&self, group: GroupId, query: Query) -> Option<Reply> {
        if self.groups.consensus.holds(group) {
            let (store, query) = (self.groups.store.clone(), query.clone());
            let reply = tokio::task::spawn_blocking(move || store.query(group.0, &query)).await.ok()?;
            if !matches!(reply, Reply::Moved) {
                return Some(reply);
            }
        }
        // Boxed, so that a waiting client does not keep its space.
        Box::pin(self.query(group, query)).await.ok()
    }

    fn subscription(&self, known: GroupId, mailbox: MailboxId) -> Subscription {
        let group = self.groups.partition_of(mailbox, known);
        let (groups, watchers) = (Arc::clone(&self.groups), Arc::clone(&self.watchers));
        Subscription { groups, watcher: watchers.watch(group.0, mailbox), watchers, group, mailbox }
    }
}
