//! Writes Maildirs in the repository's storage order, instead of mailbox by mailbox. A pack holds the mail that many
//! mailboxes received at the same time, and this way each pack is read once.

use std::{
    mem,
    ops::ControlFlow,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{SyncSender, sync_channel},
    },
    thread,
};

use parking_lot::Mutex;
use quorumail_backup::{LoadedBodies, ReadAhead, SPAN_BYTES, Unread};
use quorumail_store::{BodyRef, Export, ExportedMessage, FolderInfo, Store, StoreError, Uid};
use tokio::sync::mpsc;

use super::{
    Opened, RestoreError, RestoreRequest, Tally,
    files::{file_name, lost},
    maildir::{Entry, Folder, Naming, Written},
    scope::{Part, Scope, target_name},
    walk::joined,
};

/// Messages in one sorted batch, at about 200 bytes of memory each. The next batch is collected while one is written.
const SORTED_AT_ONCE: u64 = 1 << 15;
/// A smaller batch suffices while the writers are idle.
const MIN_BATCH: u64 = 1 << 12;
/// Threads that read and write messages. Usually some of them are waiting for the repository.
const WRITERS: usize = 6;
/// Progress updates that may be queued.
const PROGRESS_QUEUE: usize = 16;

/// Restores mailboxes into Maildirs in this directory.
pub(super) async fn restore(
    opened: &Opened,
    mut mailboxes: Vec<Part>,
    request: &RestoreRequest,
    dir: &Path,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    // The mailboxes of one partition share packs.
    mailboxes.sort_by_key(|part| part.partition.0);
    let (report, mut updates) = mpsc::channel(PROGRESS_QUEUE);
    let work = Work {
        store: opened.store().clone(),
        bodies: opened.loaded.bodies().clone(),
        mailboxes,
        scope: request.scope.clone(),
        prefix: request.prefix.clone(),
        dir: dir.to_owned(),
        report,
        is_idle: AtomicBool::new(true),
    };
    let work = tokio::task::spawn_blocking(move || work.run());
    while let Some(done) = updates.recv().await {
        done.enter(tally);
    }
    joined(work.await)
}

/// A progress update.
#[derive(Default)]
struct Done {
    mailboxes: u64,
    folders: u64,
    added: u64,
    added_bytes: u64,
    there: u64,
    there_bytes: u64,
    /// Messages that cannot be read, and why.
    lost: Vec<String>,
}

impl Done {
    fn enter(self, tally: &Tally<'_>) {
        tally.add(|restored| {
            restored.folders += self.folders;
            restored.messages += self.added;
            restored.bytes += self.added_bytes;
            restored.already_there += self.there;
        });
        let looked_at = self.added + self.there + self.lost.len() as u64;
        self.lost.into_iter().for_each(|problem| tally.problem(problem));
        tally.looked_at(looked_at, self.added_bytes + self.there_bytes);
        (0..self.mailboxes).for_each(|_| tally.mailbox_done());
    }
}

/// Why the work ends early.
enum Stop {
    /// The restore was cancelled, or [`Naming::end`] returns the error.
    Silent,
    Failed(RestoreError),
}

impl From<RestoreError> for Stop {
    fn from(error: RestoreError) -> Self {
        Self::Failed(error)
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.into())
    }
}

/// A message to be written.
struct Message {
    entry: Entry,
    /// Number of its mailbox.
    mailbox: usize,
    size: u32,
    places: Vec<BodyRef>,
}

/// Messages that are written together in storage order, and the progress made while collecting them.
#[derive(Default)]
struct Batch {
    messages: Vec<Message>,
    done: Done,
}

impl Batch {
    /// The messages that were examined for this batch.
    fn found(&self) -> u64 {
        self.messages.len() as u64 + self.done.lost.len() as u64 + self.done.there
    }
}

/// The inputs that the planner and the writers share.
struct Work {
    store: Store,
    bodies: LoadedBodies,
    mailboxes: Vec<Part>,
    scope: Scope,
    prefix: Option<String>,
    dir: PathBuf,
    report: mpsc::Sender<Done>,
    /// Whether the writers are idle.
    is_idle: AtomicBool,
}

impl Work {
    fn run(self) -> Result<(), RestoreError> {
        let naming = Naming::new();
        let (send, batches) = sync_channel(0);
        let ended = thread::scope(|scope| {
            let planner = Planner { work: &self, naming: &naming, batch: Batch::default(), batches: send };
            let planner = scope.spawn(move || planner.run());
            let written = batches.into_iter().try_for_each(|batch| self.write(batch, &naming));
            written.and(planner.join().unwrap_or_else(|panic| resume_unwind(panic)))
        });
        // Rename even after a failure, so that these messages need not be written again.
        let named = naming.end();
        match ended {
            Err(Stop::Failed(error)) => Err(error),
            Ok(()) | Err(Stop::Silent) => named,
        }
    }

    fn report(&self, done: Done) -> Result<(), Stop> {
        self.report.blocking_send(done).map_err(|_| Stop::Silent)
    }

    fn lost(&self, mailbox: usize, uid: u32, reason: &str) -> String {
        lost(&self.mailboxes[mailbox].to.to_lowercase(), uid, reason)
    }

    fn write(&self, batch: Batch, naming: &Naming) -> Result<(), Stop> {
        self.is_idle.store(false, Relaxed);
        let Batch { mut messages, done } = batch;
        messages.sort_unstable_by(|a, b| a.places.cmp(&b.places));
        let left = Mutex::new(&messages[..]);
        let write = || {
            let ended = self.write_shares(&left, naming);
            if ended.is_err() {
                *left.lock() = &[];
            }
            ended
        };
        thread::scope(|scope| {
            let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write)).collect();
            let mut ended = writers.into_iter().map(|writer| writer.join());
            ended.try_for_each(|ended| ended.unwrap_or_else(|panic| resume_unwind(panic)))
        })?;
        self.is_idle.store(true, Relaxed);
        self.report(done)
    }

    /// The loop of one writer thread.
    fn write_shares(&self, left: &Mutex<&[Message]>, naming: &Naming) -> Result<(), Stop> {
        loop {
            let share = next_share(left);
            if share.is_empty() {
                return Ok(());
            }
            let places = share.iter().flat_map(|message| message.places.iter().copied()).collect();
            let (mut bodies, mut done) = (self.bodies.read_ahead(places), Done::default());
            for message in share {
                match message.write(&mut bodies)? {
                    Ok(written) => {
                        if !naming.add(written) {
                            return Err(Stop::Silent);
                        }
                        done.added += 1;
                        done.added_bytes += u64::from(message.size);
                    }
                    Err(reason) => done.lost.push(self.lost(message.mailbox, message.entry.uid(), &reason)),
                }
            }
            self.report(done)?;
        }
    }
}

fn next_share<'m>(left: &Mutex<&'m [Message]>) -> &'m [Message] {
    let mut left = left.lock();
    let all: &'m [Message] = *left;
    let stored =
        |message: &Message| message.places.iter().map(|place| u64::from(place.record.len)).sum::<u64>();
    let (share, rest) = all.split_at(at_once(all.iter().map(stored)).min(all.len()));
    *left = rest;
    share
}

/// How many of the next messages one thread takes, given their stored sizes: as many as one request fetches if they are
/// adjacent, and at least one.
fn at_once(stored: impl Iterator<Item = u64>) -> usize {
    let mut bytes = 0u64;
    let fits = |more: &u64| {
        bytes += more;
        bytes <= SPAN_BYTES
    };
    stored.take_while(fits).count().max(1)
}

impl Message {
    /// The inner error says why its body cannot be read.
    fn write(&self, bodies: &mut ReadAhead) -> Result<Result<Written, String>, RestoreError> {
        let (mut draft, mut lost) = (self.entry.begin()?, None);
        for piece in bodies.take(self.places.len()) {
            match piece {
                Ok(piece) => draft.add(&piece)?,
                Err(Unread::Lost(reason)) => lost = Some(reason),
                Err(Unread::Stopped(reason)) => return Err(RestoreError::Unreadable(reason)),
            }
        }
        match lost {
            None => draft.end().map(Ok),
            Some(reason) => {
                draft.give_up();
                Ok(Err(reason))
            }
        }
    }
}

/// Finds the messages that the Maildirs lack, while the previous batch is written.
struct Planner<'w> {
    work: &'w Work,
    naming: &'w Naming,
    batch: Batch,
    batches: SyncSender<Batch>,
}

impl Planner<'_> {
    fn run(mut self) -> Result<(), Stop> {
        let work = self.work;
        for (number, part) in work.mailboxes.iter().enumerate() {
            if let Some(export) = work.store.export(part.partition.0)? {
                let folders = export.folders(part.mailbox)?;
                for folder in folders.into_iter().filter(|folder| work.scope.has_folder(&folder.name)) {
                    self.folder(&export, number, &folder)?;
                }
            }
            self.batch.done.mailboxes += 1;
        }
        self.hand_over()
    }

    fn hand_over(&mut self) -> Result<(), Stop> {
        self.batches.send(mem::take(&mut self.batch)).map_err(|_| Stop::Silent)
    }

    fn folder(&mut self, export: &Export<'_>, mailbox: usize, found: &FolderInfo) -> Result<(), Stop> {
        let work = self.work;
        let part = &work.mailboxes[mailbox];
        let maildir = work.dir.join(file_name(&part.to.to_lowercase()));
        let name = target_name(work.prefix.as_deref(), &found.name);
        let mut folder = Folder::open(&maildir, &name, found.uid_validity, self.naming)?;
        self.batch.done.folders += 1;
        let mut from = Some(Uid(1));
        while let Some(first) = from.take() {
            if !folder.knows(first) {
                folder.look_from(first)?;
            }
            export.messages(part.mailbox, found.id, first, &mut |message| {
                let enough = if work.is_idle.load(Relaxed) { MIN_BATCH } else { SORTED_AT_ONCE };
                if self.batch.found() >= enough || !folder.knows(message.meta.uid) {
                    from = Some(message.meta.uid);
                    return Ok(ControlFlow::Break(()));
                }
                self.message(&mut folder, mailbox, message)?;
                Ok(ControlFlow::Continue(()))
            })?;
            folder.save_keywords()?;
            if from.is_some() {
                self.hand_over()?;
            }
        }
        Ok(())
    }

    fn message(
        &mut self,
        folder: &mut Folder,
        mailbox: usize,
        message: ExportedMessage<'_>,
    ) -> Result<(), StoreError> {
        let ExportedMessage { meta, body } = message;
        let Some(entry) = folder.lacks(&meta) else {
            self.batch.done.there += 1;
            self.batch.done.there_bytes += u64::from(meta.size);
            return Ok(());
        };
        match body.places() {
            Ok(places) => self.batch.messages.push(Message { entry, mailbox, size: meta.size, places }),
            Err(StoreError::Bodies(reason)) => {
                self.batch.done.lost.push(self.work.lost(mailbox, meta.uid.0, &reason));
            }
            Err(other) => return Err(other),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_takes_what_one_request_fetches_and_a_long_message_alone() {
        let at_once = |stored: &[u64]| at_once(stored.iter().copied());
        assert_eq!(at_once(&[SPAN_BYTES / 2, SPAN_BYTES / 2, 1]), 2);
        assert_eq!(at_once(&[5, 5]), 2);
        assert_eq!(at_once(&[SPAN_BYTES * 9, 1]), 1);
        assert_eq!(at_once(&[1, SPAN_BYTES]), 1);
    }
}
