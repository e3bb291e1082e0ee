//! Builds a mailbox's digests and indexes before any client asks for them, in bounded steps.

use std::ops::ControlFlow;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::{
    BodyId, FolderAddress, FolderId, MailboxId, Octets, Query, Reply, Store, StoreError, Uid, UidValidity,
    database::{
        records::{self, MailboxHead, Message},
        txn::{SnapshotView, View},
    },
    derived, emails, keys,
    mailboxes::{
        email_history,
        folders::{self, Folder},
    },
    moves,
    queries::answers,
};

/// Messages whose digests one step computes at most.
const STEP_MESSAGES: usize = 128;

/// What is built ahead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexScope {
    /// The digests that a list of messages needs, and the text index of large folders.
    Listing,
    /// All digests, the text index and the email index, for the bodies up to this log index.
    Complete(u64),
}

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexStep {
    /// The next step starts at this folder.
    Continue(FolderId),
    /// The mailbox is indexed.
    Done,
    /// Work is left but cannot be done now: the disk is nearly full, the mailbox is moving, or an import is running.
    Postponed,
}

/// What decides whether a mailbox needs indexing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct MailboxSummary {
    /// The mailbox.
    pub id: MailboxId,
    /// Messages in its folders.
    pub messages: u64,
    /// Rises with every change of a message.
    pub mod_seq: u64,
}

/// The value of [`keys::DIGESTED`].
#[derive(Serialize, Deserialize)]
struct Digested {
    version: u8,
    kinds: Vec<u8>,
    uid_validity: UidValidity,
    /// The messages for which these kinds were computed.
    #[serde(with = "crate::search::bitmap")]
    uids: RoaringBitmap,
}

impl Store {
    /// The mailboxes of which this replica holds any mail, by id.
    pub fn mailbox_summaries(&self, group: u32) -> Result<Vec<MailboxSummary>, StoreError> {
        let mut found = Vec::new();
        let Some(view) = self.view(group)? else { return Ok(found) };
        view.scan(&[keys::HEAD], &[keys::HEAD], &mut |key, value| {
            let MailboxHead { messages, mod_seq, .. } = records::decode(value)?;
            if messages > 0 {
                found.push(MailboxSummary { id: derived::mailbox_of(key)?, messages, mod_seq });
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Whether the group serves the mailbox, which needs [`Op::TrackEmails`](crate::Op::TrackEmails) to get an email
    /// index.
    pub fn is_untracked(&self, group: u32, mailbox: MailboxId) -> Result<bool, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(false) };
        Ok(moves::serves(&view, mailbox)? && email_history::head(&view, mailbox)?.is_none())
    }

    /// Does one step for the mailbox's folders from this one on; start at folder 0. Not to be called below format level
    /// 4: older versions would take its progress for replicated state.
    ///
    /// # Errors
    /// When the index fails, or with a [remote miss](StoreError::remote_miss).
    pub fn index_ahead(&self, from: FolderAddress, scope: IndexScope) -> Result<IndexStep, StoreError> {
        let Some(view) = self.view(from.group)? else { return Ok(IndexStep::Postponed) };
        if !moves::serves(&view, from.mailbox)? {
            return Ok(IndexStep::Postponed);
        }
        let Some(folder) = next_folder(&view, from)? else {
            return self.index_emails_ahead(&view, from, scope);
        };
        let address = FolderAddress { folder: folder.id, ..from };
        let step = match (self.digest_ahead(&view, address, &folder, scope)?, scope) {
            (IndexStep::Done, IndexScope::Complete(up_to)) => self.index_words_ahead(address, up_to)?,
            (IndexStep::Done, IndexScope::Listing) if self.maintain_search_index(address)? => {
                IndexStep::Continue(folder.id)
            }
            (step, _) => step,
        };
        Ok(if step == IndexStep::Done { IndexStep::Continue(FolderId(folder.id.0 + 1)) } else { step })
    }

    fn index_emails_ahead(
        &self,
        view: &SnapshotView<'_>,
        FolderAddress { group, mailbox, folder }: FolderAddress,
        scope: IndexScope,
    ) -> Result<IndexStep, StoreError> {
        // The ordinary indexer follows a tracked mailbox, so only cold storage has to wait for it.
        if scope == IndexScope::Listing || email_history::head(view, mailbox)?.is_none() {
            return Ok(IndexStep::Done);
        }
        if self.is_indexing_paused() && !emails::has_finished_index(view, mailbox)? {
            return Ok(IndexStep::Postponed);
        }
        match self.maintain_email_index(group, mailbox) {
            Ok(true) => Ok(IndexStep::Continue(folder)),
            Ok(false) => Ok(IndexStep::Done),
            // One lost body must not stop cold storage for the whole partition.
            Err(error) if error.is_remote_miss() && self.missed_lost_body() => Ok(IndexStep::Done),
            Err(error) => Err(error),
        }
    }

    fn digest_ahead(
        &self,
        view: &SnapshotView<'_>,
        address: FolderAddress,
        folder: &Folder,
        scope: IndexScope,
    ) -> Result<IndexStep, StoreError> {
        let Some(digests) = self.0.digests.get() else { return Ok(IndexStep::Done) };
        let (kinds, up_to) = match scope {
            IndexScope::Listing => (digests.listing_kinds(), u64::MAX),
            IndexScope::Complete(up_to) => (digests.all_kinds(), up_to),
        };
        let (version, uid_validity) = (digests.version(), folder.state.uid_validity);
        let key = keys::folder(keys::DIGESTED, address.mailbox, folder.id);
        let before = view.get(&key)?.and_then(|value| records::decode::<Digested>(&value).ok());
        let before = before.filter(|before| {
            (before.version, before.uid_validity) == (version, uid_validity)
                && kinds.iter().all(|kind| before.kinds.contains(kind))
        });
        let mut uids = before.map(|before| before.uids).unwrap_or_default();
        let mut live = RoaringBitmap::new();
        for (first, last) in answers::uids_from(view, address.mailbox, folder, Uid(0))?.ranges()? {
            live.insert_range(first.0..=last.0);
        }
        let pending = first_up_to(view, address, &(&live - &uids), up_to, STEP_MESSAGES)?;
        if pending.is_empty() {
            return Ok(IndexStep::Done);
        }
        if self.is_indexing_paused() {
            return Ok(IndexStep::Postponed);
        }
        let pending: Vec<Uid> = pending.iter().map(Uid).collect();
        let done = self.compute_digests(address, &pending, &kinds)?;
        uids &= live;
        uids.extend(pending.iter().take(done).map(|uid| uid.0));
        uids.optimize();
        self.save_progress(address, view.space, &key, &Digested { version, kinds, uid_validity, uids })?;
        // Mail that has arrived meanwhile waits for the next pass, so that a busy folder does not hold up the others.
        let is_done = done == pending.len() && done < STEP_MESSAGES;
        Ok(if is_done { IndexStep::Done } else { IndexStep::Continue(folder.id) })
    }

    /// Returns how many of the first messages are done. One that is corrupt, or lost from the base, counts as done.
    fn compute_digests(
        &self,
        address: FolderAddress,
        uids: &[Uid],
        kinds: &[u8],
    ) -> Result<usize, StoreError> {
        let query = Query::Messages {
            mailbox: address.mailbox,
            folder: address.folder,
            uids: uids.to_vec(),
            octets: Octets::Nothing,
            digests: kinds.to_vec(),
            max_bytes: 1 << 20,
        };
        match self.try_query(address.group, &query) {
            Ok(Reply::Messages(found)) => Ok(found.len()),
            Ok(_) => Ok(0),
            Err(error) if error.is_remote_miss() && !self.missed_lost_body() => Err(error),
            Err(StoreError::Bodies(_)) if uids.len() > 1 => {
                self.compute_digests(address, &uids[..uids.len() / 2], kinds)
            }
            Err(StoreError::Bodies(_)) => Ok(1),
            Err(error) => Err(error),
        }
    }

    /// Holds off the group's commands, so that the record does not outlive its folder.
    fn save_progress(
        &self,
        address: FolderAddress,
        space: u32,
        key: &[u8],
        digested: &Digested,
    ) -> Result<(), StoreError> {
        let Some(group) = self.known_group(address.group) else { return Ok(()) };
        let _applying = group.space.lock();
        if let Some(view) = self.view(address.group)?.filter(|view| view.space == space)
            && folders::folder_by_id(&view, address.mailbox, address.folder)?.is_some()
        {
            self.put(keys::in_space(space, key), &records::encode(digested))?;
        }
        Ok(())
    }
}

/// The mailbox's first folder with messages, from this one on.
pub(crate) fn next_folder(view: &impl View, from: FolderAddress) -> Result<Option<Folder>, StoreError> {
    let (prefix, mut found) = (keys::mailbox(keys::FOLDER, from.mailbox), None);
    view.scan(&prefix, &keys::folder(keys::FOLDER, from.mailbox, from.folder), &mut |key, value| {
        let folder = Folder { id: derived::folder_of(key)?.1, state: records::decode(value)? };
        if folder.state.messages == 0 {
            return Ok(ControlFlow::Continue(()));
        }
        found = Some(folder);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// The first `limit` of these messages whose bodies arrived up to a log index.
pub(crate) fn first_up_to(
    view: &impl View,
    address: FolderAddress,
    uids: &RoaringBitmap,
    up_to: u64,
    limit: usize,
) -> Result<RoaringBitmap, StoreError> {
    let mut found = RoaringBitmap::new();
    for uid in uids {
        if found.len() >= limit as u64 {
            break;
        }
        if let Some(value) = view.get(&keys::message(address.mailbox, address.folder, Uid(uid)))?
            && log_index(records::decode::<Message>(&value)?.body.id) <= up_to
        {
            found.insert(uid);
        }
    }
    Ok(found)
}

/// The highest bit of an id only marks a shared body.
fn log_index(body: BodyId) -> u64 {
    body.0 & (u64::MAX >> 1)
}
