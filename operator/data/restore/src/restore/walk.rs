//! Reads the mailboxes of a loaded backup in order, with a bounded read-ahead.

use std::{ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use quorumail_backup::{BackupId, LoadedBackup, LoadedBodies, ReadAhead, Unread};
use quorumail_store::{Export, FolderId, FolderInfo, MessageMeta, Store, StoreError, Uid};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
};

use super::{
    RestoreError, RestoreRequest, Tally,
    missing::Missing,
    scope::{Part, Parts, Scope},
};

/// Folder names that are listed when the requested folder does not exist.
const SHOWN_FOLDERS: usize = 20;
/// Bytes of messages that are read and not yet written, over all mailboxes.
const AHEAD_BYTES: usize = 64 << 20;
/// Messages of one mailbox that are read and not yet written.
const AHEAD: usize = 64;
/// The most messages and bytes in one page, unless a single message is larger. The next page is prefetched.
const PAGE: usize = 64;
const PAGE_BYTES: u64 = 4 << 20;

/// An item of a mailbox. Messages belong to the preceding folder.
pub(super) enum Item {
    /// A folder and its target name.
    Folder(FolderInfo, String),
    Message(MessageMeta, Bytes, Room),
    /// A message whose body cannot be read from the repository.
    Lost(Uid, String),
}

/// A reservation from the read-ahead budget.
pub(super) struct Room {
    _permit: OwnedSemaphorePermit,
}

/// Reads bodies ahead, within a budget that all mailboxes share.
#[derive(Clone)]
pub(super) struct Ahead {
    bodies: LoadedBodies,
    room: Arc<Semaphore>,
}

impl Ahead {
    pub(super) fn new(loaded: &LoadedBackup) -> Self {
        Self { bodies: loaded.bodies().clone(), room: Arc::new(Semaphore::new(AHEAD_BYTES)) }
    }

    /// Blocks until the budget allows `bytes` more.
    fn room(&self, runtime: &Handle, bytes: u32) -> Room {
        let wanted = bytes.min(u32::try_from(AHEAD_BYTES).unwrap_or(u32::MAX));
        let permit = runtime.block_on(Arc::clone(&self.room).acquire_many_owned(wanted));
        Room { _permit: permit.expect("nobody closes it") }
    }
}

/// Receives the items of a walk.
pub(super) type Items = mpsc::Receiver<Result<Item, RestoreError>>;

/// Walks the requested part of a mailbox, restricted to `only` if that is given. Dropping the receiver ends the walk.
pub(super) fn walk(
    store: &Store,
    part: &Part,
    request: &RestoreRequest,
    ahead: &Ahead,
    only: Option<Arc<Missing>>,
) -> Items {
    let (send, items) = mpsc::channel(AHEAD);
    let walker = Walker {
        store: store.clone(),
        part: part.clone(),
        scope: request.scope.clone(),
        prefix: request.prefix.clone(),
        only,
        ahead: ahead.clone(),
        runtime: Handle::current(),
        send,
    };
    tokio::task::spawn_blocking(move || {
        if let Err(error) = walker.run() {
            // If this fails, the receiver has gone and needs no error.
            let _ = walker.send.blocking_send(Err(error));
        }
    });
    items
}

struct Walker {
    store: Store,
    part: Part,
    scope: Scope,
    prefix: Option<String>,
    only: Option<Arc<Missing>>,
    ahead: Ahead,
    runtime: Handle,
    send: mpsc::Sender<Result<Item, RestoreError>>,
}

/// Messages whose bodies are being fetched.
struct Page {
    /// Each with the number of pieces that its body comes in, or why it has none.
    messages: Vec<(MessageMeta, Result<usize, String>)>,
    bodies: ReadAhead,
    /// The first UID of the next page.
    next: Option<Uid>,
}

impl Walker {
    fn run(&self) -> Result<(), RestoreError> {
        let Some(export) = self.store.export(self.part.partition.0)? else { return Ok(()) };
        for folder in export.folders(self.part.mailbox)? {
            if !self.scope.has_folder(&folder.name) {
                continue;
            }
            let name = self.part.target_name(self.prefix.as_deref(), &folder.name);
            if self.only.as_ref().is_some_and(|only| !only.has_folder(&name)) {
                continue;
            }
            let id = folder.id;
            let is_open = self.send.blocking_send(Ok(Item::Folder(folder, name.clone()))).is_ok();
            if !is_open || !self.messages(&export, id, &name)? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns whether the receiver still exists.
    fn messages(&self, export: &Export<'_>, folder: FolderId, name: &str) -> Result<bool, RestoreError> {
        let (mut from, mut coming) = (Some(Uid(1)), None);
        while let Some(first) = from {
            let page = self.page(export, folder, name, first)?;
            from = page.next;
            if let Some(page) = coming.replace(page)
                && !self.hand_on(page)?
            {
                return Ok(false);
            }
        }
        coming.map_or(Ok(true), |last| self.hand_on(last))
    }

    fn page(
        &self,
        export: &Export<'_>,
        folder: FolderId,
        name: &str,
        first: Uid,
    ) -> Result<Page, RestoreError> {
        let (mut messages, mut places, mut bytes, mut next) = (Vec::new(), Vec::new(), 0, None);
        export.messages(self.part.mailbox, folder, first, &mut |message| {
            if self.only.as_ref().is_some_and(|only| !only.has(name, message.meta.uid.0)) {
                return Ok(ControlFlow::Continue(()));
            }
            if messages.len() == PAGE || bytes >= PAGE_BYTES {
                next = Some(message.meta.uid);
                return Ok(ControlFlow::Break(()));
            }
            bytes += u64::from(message.meta.size);
            let pieces = match message.body.places() {
                Ok(found) => {
                    places.extend_from_slice(&found);
                    Ok(found.len())
                }
                Err(StoreError::Bodies(reason)) => Err(reason),
                Err(other) => return Err(other),
            };
            messages.push((message.meta, pieces));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Page { messages, bodies: self.ahead.bodies.read_ahead(places), next })
    }

    /// Returns whether the receiver still exists.
    fn hand_on(&self, page: Page) -> Result<bool, RestoreError> {
        let Page { messages, mut bodies, .. } = page;
        for (meta, pieces) in messages {
            let room = self.ahead.room(&self.runtime, meta.size);
            let item = match pieces.map_err(Unread::Lost).and_then(|pieces| bodies.whole(pieces)) {
                Ok(body) => Item::Message(meta, body, room),
                Err(Unread::Lost(reason)) => Item::Lost(meta.uid, reason),
                Err(Unread::Stopped(reason)) => return Err(RestoreError::Unreadable(reason)),
            };
            if self.send.blocking_send(Ok(item)).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Counts the messages and bytes to restore, for progress reports.
pub(super) async fn count(
    store: &Store,
    parts: &Parts,
    tally: &Tally<'_>,
    scope: &Scope,
    backup: &BackupId,
) -> Result<(), RestoreError> {
    let (store, meant) = (store.clone(), scope.clone());
    let mailboxes: Vec<_> = parts.mailboxes.iter().map(|part| (part.partition.0, part.mailbox)).collect();
    let counted = tokio::task::spawn_blocking(move || {
        let (mut messages, mut bytes) = (0, 0);
        let (mut met, mut others) = (0, Vec::new());
        for (group, mailbox) in mailboxes {
            let folders = store.export(group)?.map(|export| export.folders(mailbox)).transpose()?;
            for folder in folders.unwrap_or_default() {
                if meant.has_folder(&folder.name) {
                    met += 1;
                    messages += u64::from(folder.messages);
                    bytes += folder.bytes;
                } else if others.len() < SHOWN_FOLDERS {
                    others.push(folder.name);
                }
            }
        }
        Ok::<_, StoreError>((messages, bytes, met, others))
    });
    let (messages, bytes, met, others) = joined(counted.await)?;
    if met == 0
        && let Scope::Folder { mailbox, folder } = scope
    {
        let what = format!("folder {folder} of {mailbox} (its folders: {})", others.join(", "));
        return Err(RestoreError::NotThere { backup: backup.to_string(), what });
    }
    tally.expect(messages, bytes);
    Ok(())
}

/// Unwraps the result of a blocking task, and propagates its panic. Such a task is never cancelled, and panics only on
/// a broken invariant.
pub fn joined<T, E>(result: Result<Result<T, E>, tokio::task::JoinError>) -> Result<T, E> {
    match result {
        Ok(result) => result,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// Runs blocking reads.
pub(super) async fn read<T: Send + 'static>(
    store: &Store,
    read: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let store = store.clone();
    joined(tokio::task::spawn_blocking(move || read(&store)).await)
}
