//! Reads a current email index as one user may see it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use super::{
    Abort, Answer, Counts, EmailQuery, Failure, Filter, FoundEmail, ObjectId, Request, UidSet,
    layout::{self, Email, Entry, FolderUids, Keys, Table, Thread, id_of, load},
    state::{Point, Signer, State},
};
use crate::{
    FolderId, MailboxId, ModSeq, Store, StoreError, Uid,
    database::txn::{SnapshotView, View},
    mailboxes::{email_history, folders, message_reader::lookup},
};

pub(super) struct Reader<'a> {
    pub(super) store: &'a Store,
    pub(super) mailbox: MailboxId,
    pub(super) keys: Keys,
    /// Holds the replicated state.
    pub(super) view: &'a SnapshotView<'a>,
    /// Holds the index of that state.
    pub(super) index: &'a dyn View,
    pub(super) signer: Signer,
    pub(super) now: Point,
    /// The history is complete after this MODSEQ.
    pub(super) floor: ModSeq,
    /// The number of messages in all folders.
    pub(super) messages: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        store: &'a Store,
        view: &'a SnapshotView<'a>,
        index: &'a dyn View,
        query: &EmailQuery,
    ) -> Result<Self, Abort> {
        let mailbox = query.mailbox;
        let history = email_history::head(view, mailbox)?.ok_or(Failure::Untracked)?;
        let head = folders::mailbox_head(view, mailbox)?.unwrap_or_default();
        let now = match &query.folders {
            None => Point { mod_seq: ModSeq(head.mod_seq), folders: None },
            Some(visible) => guest_point(view, mailbox, visible, history.floor)?,
        };
        let signer = Signer { secret: history.secret, viewer: query.viewer };
        let (keys, floor, messages) = (Keys(mailbox), history.floor, head.messages);
        Ok(Self { store, mailbox, keys, view, index, signer, now, floor, messages })
    }

    pub(super) fn answer(&self, request: &Request) -> Result<(String, Answer), Abort> {
        let answer = match request {
            Request::State => Answer::State,
            Request::Locate(ids) => {
                Answer::Locate(ids.iter().map(|id| self.locate(*id)).collect::<Result<_, StoreError>>()?)
            }
            Request::Threads(ids) => {
                Answer::Threads(ids.iter().map(|id| self.members(*id)).collect::<Result<_, StoreError>>()?)
            }
            Request::Counts => {
                let mut counts = self.all_counts()?;
                counts.retain(|folder, _| self.now.sees(*folder));
                Answer::Counts(counts)
            }
            Request::Uids(filter) => Answer::Uids(self.uids_for(filter)?),
            Request::Query(search, window) => Answer::Query(self.page(search, *window)?),
            Request::QueryChanges { search, since, max } => {
                Answer::QueryChanges(self.query_changes(search, since, *max as usize)?)
            }
            Request::Changes { kind, since, max } => {
                let (state, changes) = self.changes(*kind, since, (*max).max(1) as usize)?;
                return Ok((self.signer.issue(&state), Answer::Changes(changes)));
            }
        };
        Ok((self.signer.issue(&State { point: self.now.clone(), ahead: None }), answer))
    }

    /// Including the folders that the user cannot see.
    pub(super) fn all_counts(&self) -> Result<BTreeMap<FolderId, Counts>, StoreError> {
        layout::by_folder(self.index, &self.keys.table(Table::Counts))
    }

    /// With all its places.
    pub(super) fn stored_email(&self, id: ObjectId) -> Result<Option<Email>, StoreError> {
        load(self.index, &self.keys.object(Table::Email, id))
    }

    /// Removes the places that the user cannot see; `None` if none is left.
    pub(super) fn visible(&self, mut email: Email) -> Option<Email> {
        email.places.retain(|place| self.now.sees(place.folder));
        (!email.places.is_empty()).then_some(email)
    }

    pub(super) fn stored_thread(&self, id: ObjectId) -> Result<Thread, StoreError> {
        Ok(load(self.index, &self.keys.object(Table::Thread, id))?.unwrap_or_default())
    }

    /// The visible emails of a thread, oldest first.
    pub(super) fn members(&self, thread: ObjectId) -> Result<Vec<ObjectId>, StoreError> {
        let mut entries = BTreeSet::<Entry>::new();
        for (folder, share) in self.stored_thread(thread)? {
            if !self.now.sees(folder) {
                continue;
            }
            if share.messages == 1 {
                entries.extend(share.newest);
                continue;
            }
            let prefix = self.keys.member(thread, folder, &[]);
            self.index.scan(&prefix, &prefix, &mut |key, _| {
                entries.extend(key.last_chunk::<32>());
                Ok(ControlFlow::Continue(()))
            })?;
        }
        entries.iter().rev().map(|entry| id_of(entry)).collect()
    }

    /// Adds the emails of those of a folder's messages that are indexed. `uids` ascend.
    pub(super) fn emails_at(
        &self,
        folder: FolderId,
        uids: &[Uid],
        found: &mut BTreeSet<ObjectId>,
    ) -> Result<(), StoreError> {
        lookup(self.index, &self.keys.folder(Table::Place, folder), uids, |_, value| {
            found.extend(value.map(id_of).transpose()?);
            Ok(ControlFlow::Continue(()))
        })
    }

    fn locate(&self, id: ObjectId) -> Result<Option<FoundEmail>, StoreError> {
        Ok(self.stored_email(id)?.and_then(|email| self.visible(email)).map(|email| FoundEmail {
            thread: email.thread,
            received: email.received,
            size: email.size,
            has_attachment: email.summary.has_attachment,
            places: email
                .places
                .iter()
                .map(|place| (place.folder, place.uid, place.flags.to_flags()))
                .collect(),
        }))
    }

    fn uids_for(&self, filter: &Filter) -> Result<BTreeMap<FolderId, UidSet>, StoreError> {
        let mut found = BTreeMap::new();
        for folder in self.all_counts()?.into_keys() {
            if self.now.sees(folder)
                && filter.needs_folder(folder)
                && let Some(uids) = load::<FolderUids>(self.index, &self.keys.folder(Table::Uids, folder))?
            {
                found.insert(folder, uids.indexed);
            }
        }
        Ok(found)
    }
}

/// A guest's state does not change with the folders that are hidden from them. It is never below the floor, so a state
/// that was just issued is always valid.
pub(super) fn guest_point(
    view: &impl View,
    mailbox: MailboxId,
    visible: &BTreeSet<FolderId>,
    floor: ModSeq,
) -> Result<Point, StoreError> {
    let (mut mod_seq, mut ranges) = (floor, Vec::<(u64, u64)>::new());
    for &id in visible {
        let Some(folder) = folders::folder_by_id(view, mailbox, id)? else { continue };
        mod_seq = mod_seq.max(folder.state.highest_mod_seq);
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == id.0 => *last = id.0,
            _ => ranges.push((id.0, id.0)),
        }
    }
    Ok(Point { mod_seq, folders: Some(ranges) })
}
