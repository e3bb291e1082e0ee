//! Keeps the full-text index and the email index up to date in the background, within a share of one CPU.
//!
//! It spares queries the wait for indexing large folders, also after a failover, and removes the index of mail that is
//! gone. Only the words of attached files depend on it.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use quorumail_access::disk::Disk;
use quorumail_polling::poll_pause;
use quorumail_store::{Change, FolderAddress, FolderId, MailboxId, Store, StoreError};
use tokio::sync::broadcast::{Receiver, error::TryRecvError};
use tokio_util::sync::CancellationToken;

const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// Between passes over all indexed folders, which catch the changes that were missed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// While nothing changes, the interval doubles up to this.
const MAX_SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The share of time spent on indexing while the node's replicas change, and while they do not.
const BUSY_SHARE: f64 = 0.03;
const IDLE_SHARE: f64 = 0.33;
/// Attached files get more, because no query makes up for their backlog.
const BUSY_FILES_SHARE: f64 = 0.1;
/// Most working time that can be saved up, in seconds.
const MAX_CREDIT: f64 = 0.1;
/// Most tasks that wait. Further changes are dropped; a search or the next sweep makes up for them.
const MAX_TASKS: usize = 20_000;
const FIRST_FOLDER: FolderAddress = FolderAddress { group: 0, mailbox: MailboxId(0), folder: FolderId(0) };

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Task {
    Folder(FolderAddress),
    /// The indexed folders of one mailbox, from this one on.
    Mailbox(FolderAddress),
    /// All indexed folders, from this one on.
    Sweep(FolderAddress),
    /// The email index of a mailbox in a group.
    Emails(u32, MailboxId),
    /// All email indexes, from this one on.
    EmailSweep(u32, MailboxId),
    /// The attached files in one folder.
    Files(FolderAddress),
    /// Those in the folders of one mailbox, from this one on.
    MailboxFiles(FolderAddress),
    /// Those in all tracked mailboxes, from this folder on.
    FileSweep(FolderAddress),
}

/// Each kind has its own queue and share of the time, so that a slow file holds up nothing else.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Work {
    #[default]
    Messages,
    Files,
}

/// When the next sweep is due.
struct SweepSchedule {
    next: Instant,
    /// From that sweep to the one after it.
    interval: Duration,
}

impl SweepSchedule {
    /// Returns whether a sweep begins now. Only a change can be missed, so sweeps become rare on an idle node. They do
    /// not end, because a repair or a copy-back makes a body readable without a change.
    fn is_due(&mut self, now: Instant, has_changed: bool) -> bool {
        if has_changed {
            (self.next, self.interval) = (self.next.min(now + SWEEP_INTERVAL), SWEEP_INTERVAL);
        }
        let is_due = now >= self.next;
        if is_due {
            (self.next, self.interval) = (now + self.interval, MAX_SWEEP_INTERVAL.min(self.interval * 2));
        }
        is_due
    }
}

/// Tasks in turn, each once.
#[derive(Default)]
struct Queue {
    work: Work,
    order: VecDeque<Task>,
    waiting: HashSet<Task>,
}

impl Queue {
    fn push(&mut self, task: Task) {
        if task.work() == self.work && self.order.len() < MAX_TASKS && self.waiting.insert(task) {
            self.order.push_back(task);
        }
    }

    fn sweep(&mut self) {
        self.push(Task::Sweep(FIRST_FOLDER));
        self.push(Task::FileSweep(FIRST_FOLDER));
        self.push(Task::EmailSweep(0, MailboxId(0)));
    }

    /// Queues the work that changes call for. Returns whether there were any changes.
    fn follow(&mut self, changes: &mut Receiver<Change>) -> bool {
        let waiting = changes.len();
        for _ in 0..waiting {
            match changes.try_recv() {
                Ok(Change::Folder { group, mailbox, folder }) => {
                    self.push(Task::Folder(FolderAddress { group, mailbox, folder }));
                    self.push(Task::Files(FolderAddress { group, mailbox, folder }));
                    self.push(Task::Emails(group, mailbox));
                }
                Ok(Change::FolderList { group, mailbox }) => {
                    self.push(Task::Mailbox(FolderAddress { group, mailbox, folder: FolderId(0) }));
                    self.push(Task::MailboxFiles(FolderAddress { group, mailbox, folder: FolderId(0) }));
                    self.push(Task::Emails(group, mailbox));
                }
                Ok(Change::Group { .. }) => self.sweep(),
                Ok(_) | Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        waiting > 0
    }

    /// Works for about this many seconds, and returns how long it took. Blocks on disk.
    fn work(&mut self, store: &Store, seconds: f64) -> f64 {
        let began = Instant::now();
        while began.elapsed().as_secs_f64() < seconds
            && let Some(task) = self.order.pop_front()
        {
            self.waiting.remove(&task);
            match task.step(store) {
                Ok(Some(next)) => self.push(next),
                Ok(None) => {}
                // A query fetches the bodies, or a later sweep finds them copied back.
                Err(error) if error.is_remote_miss() => {}
                Err(error) => tracing::warn!(%error, "failed to update a search index"),
            }
        }
        began.elapsed().as_secs_f64()
    }
}

impl Task {
    fn work(self) -> Work {
        match self {
            Self::Files(_) | Self::MailboxFiles(_) | Self::FileSweep(_) => Work::Files,
            _ => Work::Messages,
        }
    }

    /// Does one step, and returns what is left to do.
    fn step(self, store: &Store) -> Result<Option<Self>, StoreError> {
        let (found, resume): (_, fn(FolderAddress) -> Self) = match self {
            Self::Folder(address) => return Ok(store.maintain_search_index(address)?.then_some(self)),
            Self::Emails(group, mailbox) => {
                return Ok(store.maintain_email_index(group, mailbox)?.then_some(self));
            }
            Self::EmailSweep(group, mailbox) => {
                let Some((group, mailbox)) = store.next_email_index((group, mailbox))? else {
                    return Ok(None);
                };
                let is_done = is_done(store.maintain_email_index(group, mailbox))?;
                return Ok(Some(Self::EmailSweep(group, MailboxId(mailbox.0 + u64::from(is_done)))));
            }
            Self::Files(address) => return Ok(store.index_files(address)?.then_some(self)),
            Self::MailboxFiles(from) => return Ok(index_mailbox_files(store, from)?.map(Self::MailboxFiles)),
            Self::FileSweep(from) => {
                let Some((group, mailbox)) = store.next_email_index((from.group, from.mailbox))? else {
                    return Ok(None);
                };
                let first = FolderAddress { group, mailbox, ..FIRST_FOLDER };
                let next = FolderAddress { mailbox: MailboxId(mailbox.0 + 1), ..first };
                return Ok(Some(Self::FileSweep(
                    index_mailbox_files(store, first.max(from))?.unwrap_or(next),
                )));
            }
            Self::Sweep(from) => (store.next_indexed_folder(from)?, Self::Sweep),
            Self::Mailbox(from) => {
                let is_same =
                    |found: &FolderAddress| (found.group, found.mailbox) == (from.group, from.mailbox);
                (store.next_indexed_folder(from)?.filter(is_same), Self::Mailbox)
            }
        };
        let Some(found) = found else { return Ok(None) };
        let is_done = is_done(store.maintain_search_index(found))?;
        Ok(Some(resume(FolderAddress { folder: FolderId(found.folder.0 + u64::from(is_done)), ..found })))
    }
}

/// Does one step in a mailbox's first folder from this one on, and returns where the next step starts.
fn index_mailbox_files(store: &Store, from: FolderAddress) -> Result<Option<FolderAddress>, StoreError> {
    let Some(folder) = store.next_filled_folder(from)? else { return Ok(None) };
    let is_done = is_done(store.index_files(FolderAddress { folder, ..from }))?;
    Ok(Some(FolderAddress { folder: FolderId(folder.0 + u64::from(is_done)), ..from }))
}

/// Whether a sweep moves on after this step. A remote miss must not end the sweep.
fn is_done(step: Result<bool, StoreError>) -> Result<bool, StoreError> {
    match step {
        Err(error) if error.is_remote_miss() => Ok(true),
        has_more => Ok(!has_more?),
    }
}

/// Returns once `changes` has a change, and leaves it there.
async fn wait_for_change(changes: &Receiver<Change>) {
    let mut later = changes.resubscribe();
    if changes.is_empty() {
        // An error reports missed changes.
        let _ = later.recv().await;
    }
}

/// Runs until `stop` is cancelled.
pub async fn run(store: Store, disk: Arc<Disk>, stop: CancellationToken) {
    tokio::join!(
        run_queue(Work::Messages, &store, &disk, &stop),
        run_queue(Work::Files, &store, &disk, &stop)
    );
}

async fn run_queue(work: Work, store: &Store, disk: &Disk, stop: &CancellationToken) {
    let (mut changes, mut room) = (store.subscribe(), disk.changes());
    let (mut queue, mut credit) = (Queue { work, ..Queue::default() }, 0.0);
    let busy_share = if work == Work::Files { BUSY_FILES_SHARE } else { BUSY_SHARE };
    let mut sweeps = SweepSchedule { next: Instant::now(), interval: SWEEP_INTERVAL };
    while stop.run_until_cancelled(poll_pause(TICK_INTERVAL)).await.is_some() {
        let is_paused = disk.is_nearly_full();
        store.pause_search_indexing(is_paused);
        let is_busy = queue.follow(&mut changes);
        // A sweep also makes up for the work that was skipped during a pause.
        if sweeps.is_due(Instant::now(), is_busy || is_paused) {
            queue.sweep();
        }
        // While changes keep coming, they are collected at each tick, which spares each one the wake-up of this task.
        if !is_busy && queue.order.is_empty() && credit >= MAX_CREDIT {
            tokio::select! {
                () = stop.cancelled() => {}
                () = wait_for_change(&changes) => {}
                _ = room.changed() => {}
                () = tokio::time::sleep_until(sweeps.next.into()) => {}
            }
            continue;
        }
        let share = if is_busy { busy_share } else { IDLE_SHARE };
        credit = MAX_CREDIT.min(credit + TICK_INTERVAL.as_secs_f64() * share);
        if credit <= 0.0 || queue.order.is_empty() {
            continue;
        }
        let (store, mut tasks) =
            (store.clone(), std::mem::replace(&mut queue, Queue { work, ..Queue::default() }));
        match tokio::task::spawn_blocking(move || (tasks.work(&store, credit), tasks)).await {
            Ok((took, tasks)) => (credit, queue) = (credit - took, tasks),
            Err(error) => tracing::error!(%error, "background indexing failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sweeps_become_daily_on_an_idle_node_and_hourly_again_after_a_change() {
        let start = Instant::now();
        let mut sweeps = SweepSchedule { next: start, interval: SWEEP_INTERVAL };

        let is_due = |hour: &u32| sweeps.is_due(start + SWEEP_INTERVAL * *hour, *hour == 80);
        let hours: Vec<u32> = (0..=84).filter(is_due).collect();

        assert_eq!(hours, [0, 1, 3, 7, 15, 31, 55, 79, 81, 82, 84]);
    }

    #[tokio::test]
    async fn an_idle_indexer_wakes_for_a_change_without_losing_it() {
        use futures::FutureExt as _;

        let (sender, changes) = tokio::sync::broadcast::channel(4);
        let mut waiting = std::pin::pin!(wait_for_change(&changes));
        assert!(waiting.as_mut().now_or_never().is_none());

        sender.send(Change::Directory).unwrap();

        assert!(waiting.now_or_never().is_some());
        assert!(wait_for_change(&changes).now_or_never().is_some());
        assert_eq!(changes.len(), 1);
    }
}
