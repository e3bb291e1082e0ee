//! Wakes those who wait for changes in a mailbox.
//!
//! One task reads what the store announces and wakes the waiters of that mailbox only, so that an idle client costs
//! nothing while others are busy. For a partition without a replica on this node, waiters request that its leader
//! pushes the changes; `quorumail-admin` receives them and passes them in here.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorumail_store::{Change, MailboxId, Store};
use tokio::sync::{Notify, broadcast, watch};
use tokio_util::sync::CancellationToken;

/// A request for pushed changes lasts this long, unless it is renewed.
pub(crate) const PUSH_LEASE: Duration = Duration::from_secs(90);

/// Who waits for what.
#[derive(Default)]
pub struct Watchers {
    mailboxes: Mutex<HashMap<(u32, MailboxId), watch::Sender<()>>>,
    queue: Arc<Notify>,
    /// By group.
    pushes: Mutex<HashMap<u32, Push>>,
    push_requests: Notify,
}

/// The pushed changes of one group.
#[derive(Default)]
struct Push {
    requested: Option<Instant>,
    is_active: bool,
}

/// Tells of changes of one mailbox that are committed after it was made.
pub struct Watcher {
    watchers: Arc<Watchers>,
    key: (u32, MailboxId),
    receiver: watch::Receiver<()>,
}

impl Watchers {
    /// Starts the task that wakes, until cancelled.
    pub fn start(store: &Store, stop: CancellationToken) -> Arc<Self> {
        let watchers = Arc::new(Self::default());
        let mut changes = store.subscribe();
        let task = Arc::clone(&watchers);
        tokio::spawn(async move {
            loop {
                let change = tokio::select! {
                    () = stop.cancelled() => return,
                    change = changes.recv() => change,
                };
                match change {
                    Ok(change) => task.notify(change),
                    // Everything may have changed in what was missed.
                    Err(broadcast::error::RecvError::Lagged(_)) => task.wake(|_| true),
                    Err(broadcast::error::RecvError::Closed) => return,
                }
            }
        });
        watchers
    }

    /// Watches a mailbox of a group that this node holds, or whose changes are pushed to it.
    pub fn watch(self: &Arc<Self>, group: u32, mailbox: MailboxId) -> Watcher {
        let key = (group, mailbox);
        let mut mailboxes = self.mailboxes.lock();
        let receiver = mailboxes.entry(key).or_insert_with(|| watch::channel(()).0).subscribe();
        Watcher { watchers: Arc::clone(self), key, receiver }
    }

    /// Notified after each change of a queue that this node holds.
    pub fn queue(&self) -> Arc<Notify> {
        Arc::clone(&self.queue)
    }

    /// Requests the changes of a group that this node does not hold. Returns whether they are being pushed.
    pub(crate) fn request_push(&self, group: u32) -> bool {
        let mut pushes = self.pushes.lock();
        let push = pushes.entry(group).or_default();
        if push.requested.replace(Instant::now()).is_none_or(|before| before.elapsed() >= PUSH_LEASE) {
            self.push_requests.notify_waiters();
        }
        push.is_active
    }

    /// Whether a waiter has recently requested the changes of a group.
    pub fn is_push_requested(&self, group: u32) -> bool {
        self.pushes
            .lock()
            .get(&group)
            .and_then(|push| push.requested)
            .is_some_and(|at| at.elapsed() < PUSH_LEASE)
    }

    /// Returns once [`Watchers::is_push_requested`].
    pub async fn push_requested(&self, group: u32) {
        loop {
            let request = self.push_requests.notified();
            if self.is_push_requested(group) {
                return;
            }
            request.await;
        }
    }

    /// Records whether every change of a group is passed in from now on. If that is news, its waiters look again.
    pub fn set_pushed(&self, group: u32, is_active: bool) {
        let before =
            std::mem::replace(&mut self.pushes.lock().entry(group).or_default().is_active, is_active);
        if before != is_active {
            self.wake_group(group);
        }
    }

    /// Wakes the waiters of one mailbox.
    pub fn wake_mailbox(&self, group: u32, mailbox: MailboxId) {
        if let Some(sender) = self.mailboxes.lock().get(&(group, mailbox)) {
            sender.send_replace(());
        }
    }

    /// Wakes the waiters of all mailboxes of a group.
    pub fn wake_group(&self, group: u32) {
        self.wake(|key| key.0 == group);
    }

    fn notify(&self, change: Change) {
        match change {
            Change::Folder { group, mailbox, .. } | Change::FolderList { group, mailbox } => {
                self.wake_mailbox(group, mailbox)
            }
            Change::Group { group } => self.wake_group(group),
            Change::Queue { .. } => self.queue.notify_waiters(),
            Change::Directory => {}
        }
    }

    fn wake(&self, which: impl Fn(&(u32, MailboxId)) -> bool) {
        for (_, sender) in self.mailboxes.lock().iter().filter(|(key, _)| which(key)) {
            sender.send_replace(());
        }
        self.queue.notify_waiters();
    }
}

impl Watcher {
    /// Returns after the next change since the watcher was made or this last returned.
    pub async fn changed(&mut self) {
        // The sender lives as long as there is a receiver: see Drop.
        if self.receiver.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut mailboxes = self.watchers.mailboxes.lock();
        // The last receiver is this one.
        if mailboxes.get(&self.key).is_some_and(|sender| sender.receiver_count() <= 1) {
            mailboxes.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::FolderId;

    use super::*;

    #[tokio::test]
    async fn a_change_wakes_the_watchers_of_its_mailbox_only() {
        let watchers = Arc::new(Watchers::default());
        let mut alice = watchers.watch(1, MailboxId(1));
        let mut also_alice = watchers.watch(1, MailboxId(1));
        let mut bob = watchers.watch(1, MailboxId(2));
        watchers.notify(Change::Folder { group: 1, mailbox: MailboxId(1), folder: FolderId(1) });
        alice.changed().await;
        also_alice.changed().await;
        assert!(tokio::time::timeout(Duration::from_millis(20), bob.changed()).await.is_err());
        watchers.notify(Change::Group { group: 1 });
        bob.changed().await;
    }

    #[tokio::test]
    async fn watchers_look_again_when_pushing_starts_and_ends() {
        let watchers = Arc::new(Watchers::default());
        let mut alice = watchers.watch(1, MailboxId(1));
        assert!(!watchers.request_push(1));
        watchers.push_requested(1).await;
        assert!(!watchers.is_push_requested(2));
        for is_active in [true, false] {
            watchers.set_pushed(1, is_active);
            alice.changed().await;
            assert_eq!(watchers.request_push(1), is_active);
            watchers.set_pushed(1, is_active);
            assert!(tokio::time::timeout(Duration::from_millis(20), alice.changed()).await.is_err());
        }
    }

    #[tokio::test]
    async fn watchers_that_are_gone_leave_nothing_behind() {
        let watchers = Arc::new(Watchers::default());
        let (one, two) = (watchers.watch(1, MailboxId(1)), watchers.watch(1, MailboxId(1)));
        drop(one);
        assert_eq!(watchers.mailboxes.lock().len(), 1);
        drop(two);
        assert!(watchers.mailboxes.lock().is_empty());
    }
}
