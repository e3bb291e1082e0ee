//! The email index: a mailbox as JMAP sees it (RFC 8621), where an email may be in several folders and belongs to a
//! thread.
//!
//! The index is derived data of one replica. Applying a command never updates it, and no fingerprint contains it.
//! Its keys lie in the group's space, so a snapshot replaces it; only that of a group with a base brings another. A
//! query first brings it up to date in a bounded step, and is answered only from an index that is current, or
//! from a [preview].

mod changes;
mod filter;
mod import;
mod issued;
mod layout;
mod links;
mod list;
mod preview;
mod query;
mod reader;
mod search;
mod state;
mod update;

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

pub use self::{
    filter::{Comparator, Filter, MAX_THREAD_KEYWORDS, Search, SortBy, TextMatches, UidSet},
    query::{
        Answer, Changes, Counts, EmailQuery, EmailReply, Failure, FoundEmail, Kind, ObjectId,
        PROVISIONAL_PREFIX, Page, QueryChanges, Request, Window,
    },
};
pub(crate) use self::{
    import::{IndexImport, has_finished_index, has_valid_index},
    issued::IssuedState,
};
use self::{
    layout::{JoinProgress, Keys, Meta},
    reader::Reader,
    update::Update,
};
pub use crate::mailboxes::email_history::MAX_EMAIL_EVENTS;
use crate::{
    MailboxId, Store, StoreError,
    database::{
        index::Batch,
        records,
        txn::{SnapshotView, Txn, View},
    },
    keys,
    mailboxes::{email_history, folders},
};

/// Locks for updates, each shared by the mailboxes whose ids have the same remainder. Also bounds their memory.
const WRITERS: usize = 16;
/// How long a query updates the index before it reports [`Failure::Busy`].
const QUERY_STEP: Duration = Duration::from_millis(500);
/// The same for background work.
const BACKGROUND_STEP: Duration = Duration::from_millis(50);
/// How long a query waits for a lock before it reports [`Failure::Busy`].
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct EmailLocks {
    writers: [Mutex<()>; WRITERS],
    /// Held while a large mailbox is filtered and sorted, to bound the memory.
    sorting: Mutex<()>,
    /// The space and mailbox of each [`IndexImport`]. Entered under the mailbox's writer lock.
    importing: Mutex<BTreeSet<(u32, MailboxId)>>,
    previews: preview::Previews,
}

/// Why a query ends without an answer.
enum Abort {
    Failure(Failure),
    Store(StoreError),
}

impl From<Failure> for Abort {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<StoreError> for Abort {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Store {
    /// Answers a query about a mailbox's emails, as they are now. Blocks for a bounded time.
    pub fn query_emails(&self, group: u32, query: &EmailQuery) -> EmailReply {
        self.emails_or_miss(group, query, false)
            .unwrap_or_else(|miss| Err(Failure::Unreadable(miss.to_string())))
    }

    /// The error is a remote miss.
    pub(crate) fn emails_or_miss(
        &self,
        group: u32,
        query: &EmailQuery,
        provisional: bool,
    ) -> Result<EmailReply, StoreError> {
        match self.try_query_emails(group, query, provisional) {
            Ok(answer) => Ok(Ok(answer)),
            Err(Abort::Failure(failure)) => Ok(Err(failure)),
            Err(Abort::Store(error)) if error.is_remote_miss() => Err(error),
            Err(Abort::Store(error)) => {
                tracing::warn!(group, %error, "failed to use a mailbox's email index");
                self.discard_if_damaged(group, query.mailbox, &error);
                Ok(Err(Failure::Unreadable(error.to_string())))
            }
        }
    }

    /// Does a bounded step of background work on a mailbox's email index: updates it if the mailbox is tracked, and
    /// removes it otherwise. Returns whether another step may find more to do.
    pub fn maintain_email_index(&self, group: u32, mailbox: MailboxId) -> Result<bool, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(false) };
        let meta = Meta::load(&view, Keys(mailbox))?;
        let is_idle = match meta {
            None => email_history::served_head(&view, mailbox)?.is_none(),
            Some(meta) => !meta.has_skipped && is_current(&view, mailbox, &meta)?,
        };
        // While the disk is nearly full, only queries let an index grow.
        if is_idle || (self.is_indexing_paused() && email_history::served_head(&view, mailbox)?.is_some()) {
            return Ok(false);
        }
        let Some(writer) = self.email_writer(mailbox).try_lock_for(BACKGROUND_STEP) else { return Ok(true) };
        let _reading = self.0.readers.enter();
        let Some(view) = self.view(group)? else { return Ok(false) };
        let done = Update::new(self, group, mailbox, &view, Instant::now() + BACKGROUND_STEP).run(true);
        drop(writer);
        done.map(|done| !done).inspect_err(|error| self.discard_if_damaged(group, mailbox, error))
    }

    /// The first group and mailbox from these on that is tracked or still has an email index.
    pub fn next_email_index(&self, from: (u32, MailboxId)) -> Result<Option<(u32, MailboxId)>, StoreError> {
        for group in self.groups().iter().map(|group| group.number).filter(|number| *number >= from.0) {
            let Some(view) = self.view(group)? else { continue };
            let first = if group == from.0 { from.1 } else { MailboxId(0) };
            let mut found = Vec::new();
            for tag in [keys::EMAIL_HISTORY, keys::EMAIL_INDEX] {
                view.scan(&[tag], &keys::mailbox(tag, first), &mut |key, _| {
                    found.extend(key[1..].first_chunk::<8>().map(|id| MailboxId(u64::from_be_bytes(*id))));
                    Ok(ControlFlow::Break(()))
                })?;
            }
            if let Some(mailbox) = found.into_iter().min() {
                return Ok(Some((group, mailbox)));
            }
        }
        Ok(None)
    }

    fn try_query_emails(
        &self,
        group: u32,
        query: &EmailQuery,
        provisional: bool,
    ) -> Result<(String, Answer), Abort> {
        let mailbox = query.mailbox;
        let view = self.served_view(group, mailbox)?;
        let reader = Reader::new(self, &view, &view, query)?;
        let is_ready = match Meta::load(&view, Keys(mailbox))? {
            Some(meta) => is_current(&view, mailbox, &meta)?,
            None => false,
        };
        if is_ready || query.request == Request::State {
            return reader.answer(&query.request);
        }
        if provisional && let Some(answer) = self.answer_provisionally(group, query)? {
            return Ok(answer);
        }
        if self.is_importing_emails(view.space, mailbox) {
            // The caller retries at once.
            std::thread::sleep(BACKGROUND_STEP);
            return Err(Failure::Busy.into());
        }
        let writer = self.email_writer(mailbox).try_lock_for(LOCK_TIMEOUT).ok_or(Failure::Busy)?;
        let reading = self.0.readers.enter();
        let view = self.served_view(group, mailbox)?;
        if !Update::new(self, group, mailbox, &view, Instant::now() + QUERY_STEP).run(false)? {
            return Err(Failure::Busy.into());
        }
        // The mailbox may have changed again, but the index in this later view still matches `view`.
        let index = self.view(group)?.filter(|index| index.space == view.space).ok_or(Failure::Busy)?;
        drop((writer, reading));
        Reader::new(self, &view, &index, query)?.answer(&query.request)
    }

    fn served_view(&self, group: u32, mailbox: MailboxId) -> Result<SnapshotView<'_>, Abort> {
        let view = self.view(group)?.ok_or(Failure::Untracked)?;
        if crate::moves::serves(&view, mailbox)? { Ok(view) } else { Err(Failure::Busy.into()) }
    }

    fn email_writer(&self, mailbox: MailboxId) -> &Mutex<()> {
        &self.0.emails.writers[(mailbox.0 % WRITERS as u64) as usize]
    }

    /// Commits writes to the index unless the group was removed or replaced since `space` was read.
    fn commit_email_index(&self, group: u32, space: u32, batch: Batch) -> Result<bool, StoreError> {
        let Some(known) = self.known_group(group) else { return Ok(false) };
        let _applying = known.space.lock();
        if self.view(group)?.is_none_or(|view| view.space != space) {
            return Ok(false);
        }
        self.0.index.commit(batch)?;
        self.committed();
        Ok(true)
    }

    /// Marks a damaged index as obsolete, so that the next steps remove and rebuild it.
    fn discard_if_damaged(&self, group: u32, mailbox: MailboxId, error: &StoreError) {
        if !matches!(error, StoreError::Damaged(_)) {
            return;
        }
        let _writer = self.email_writer(mailbox).lock();
        let discard = || -> Result<bool, StoreError> {
            let Some(view) = self.view(group)? else { return Ok(false) };
            let mut batch = Batch::default();
            batch.put(keys::in_space(view.space, &Keys(mailbox).meta()), records::encode(&Meta::obsolete()));
            self.commit_email_index(group, view.space, batch)
        };
        if let Err(error) = discard() {
            tracing::warn!(group, %error, "failed to discard a mailbox's email index");
        }
    }
}

/// Marks the index from a mailbox's earlier stay in this partition for a rebuild: it refers to bodies by outdated ids.
pub(crate) fn discard_index(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<(), StoreError> {
    let key = Keys(mailbox).meta();
    if txn.get(&key)?.is_some() {
        txn.put(key, records::encode(&Meta::obsolete()));
    }
    Ok(())
}

/// Whether the index has everything that the view's mailbox has.
fn is_current(view: &SnapshotView<'_>, mailbox: MailboxId, meta: &Meta) -> Result<bool, StoreError> {
    let Some(history) = email_history::served_head(view, mailbox)? else { return Ok(false) };
    let mod_seq = folders::mailbox_head(view, mailbox)?.unwrap_or_default().mod_seq;
    Ok(meta.belongs_to(&history)
        && meta.current == Some(mod_seq)
        && JoinProgress::load(view, Keys(mailbox))?.applied
            >= crate::mailboxes::threads::join_count(view, mailbox)?)
}
