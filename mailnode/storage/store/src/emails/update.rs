//! One bounded step that brings an email index closer to a view of its mailbox.
//!
//! A step adds and changes messages first, then resolves the history's events, and removes messages last. So a moved or
//! expunged message is still known by its body when its ids are needed, and is not read again. Each step is one atomic
//! batch that records how far it got; the next one may see a later view.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    time::Instant,
};

use quorumail_text::{Summary, email_id, thread_id};
use roaring::RoaringBitmap;

use super::{
    Kind, ObjectId,
    layout::{
        self, Email, FolderUids, JoinProgress, Keys, Meta, Place, Progress, ResolvedEvent, Table, id_of, load,
    },
    links,
};
use crate::{
    BodyId, FolderId, MailboxId, ModSeq, Store, StoreError, Timestamp, Uid,
    body_store::{
        body_table::{self, Body},
        repair::Reads,
    },
    cold_storage::remote::AHEAD_INDEX_BYTES,
    database::{
        records::{self, Message},
        txn::{SnapshotView, Txn, View},
    },
    derived::digests::{LARGE_READ, LARGE_READS},
    keys,
    mailboxes::{
        email_history::{self, Event, EventKey, HistoryHead},
        folders::{self, Folder},
        message_reader::MessageReader,
        threads,
    },
    queries::answers,
};

/// Messages and events after which a step ends. Commands of the partition wait while its batch is committed.
const STEP_WORK: usize = 1024;
/// Changed messages that are read at a time.
const PAGE: usize = 256;
/// Keys that one step removes of an obsolete index.
const REMOVED_AT_ONCE: usize = 4096;
/// Skipped messages of a folder that one step retries.
const RETRIED_AT_ONCE: usize = 64;
/// Most messages of one email in one folder, and in all folders. Further copies are skipped.
const MAX_FOLDER_COPIES: usize = 64;
const MAX_COPIES: usize = 1024;

pub(super) struct Update<'a> {
    store: &'a Store,
    group: u32,
    mailbox: MailboxId,
    keys: Keys,
    view: &'a SnapshotView<'a>,
    /// Reads the latest index, which only the holder of the writer's lock changes.
    txn: Txn<'a>,
    work: usize,
    deadline: Instant,
}

impl<'a> Update<'a> {
    /// The caller takes the mailbox's writer lock and enters the store's readers before it takes the view.
    pub(super) fn new(
        store: &'a Store,
        group: u32,
        mailbox: MailboxId,
        view: &'a SnapshotView<'a>,
        deadline: Instant,
    ) -> Self {
        let txn = Txn::new(&store.0.index, view.space);
        Self { store, group, mailbox, keys: Keys(mailbox), view, txn, work: 0, deadline }
    }

    /// Returns whether the index now matches the view. With `retry`, skipped messages get another try.
    pub(super) fn run(mut self, retry: bool) -> Result<bool, StoreError> {
        if self.store.is_importing_emails(self.view.space, self.mailbox) {
            return Ok(false);
        }
        let history = email_history::served_head(self.view, self.mailbox)?;
        let done = match (Meta::load(&self.txn, self.keys)?, history) {
            (None, None) => return Ok(true),
            (None, Some(history)) => {
                let joins = threads::join_count(self.view, self.mailbox)?;
                if joins > 0 {
                    self.save_joins(joins, None);
                }
                self.follow(Meta::new(&history), &history, retry)?
            }
            (Some(meta), Some(history)) if meta.belongs_to(&history) => self.follow(meta, &history, retry)?,
            (Some(meta), _) => {
                self.remove_obsolete(meta)?;
                false
            }
        };
        let (batch, _) = self.txn.into_batch();
        Ok(self.store.commit_email_index(self.group, self.view.space, batch)? && done)
    }

    /// Never true before something was done, so every step makes progress.
    fn is_exhausted(&self) -> bool {
        self.work >= STEP_WORK || (self.work > 0 && Instant::now() >= self.deadline)
    }

    fn remove_obsolete(&mut self, meta: Meta) -> Result<(), StoreError> {
        let prefix = self.keys.all();
        let from = if meta.removed.starts_with(&prefix) { &meta.removed } else { &prefix };
        let mut found = Vec::new();
        self.txn.scan(&prefix, from, &mut |key, _| {
            found.push(key.to_vec());
            Ok(if found.len() < REMOVED_AT_ONCE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        if let Some(last) = found.last().filter(|last| **last < self.keys.meta()) {
            let mut meta = Meta::obsolete();
            meta.removed.clone_from(last);
            self.txn.put(self.keys.meta(), records::encode(&meta));
        }
        found.into_iter().for_each(|key| self.txn.remove(key));
        Ok(())
    }

    fn follow(&mut self, mut meta: Meta, history: &HistoryHead, retry: bool) -> Result<bool, StoreError> {
        let folders = folders::folders(self.view, self.mailbox)?;
        let folders: BTreeMap<FolderId, Folder> =
            folders.into_iter().map(|folder| (folder.id, folder)).collect();
        let mut known: BTreeMap<FolderId, Progress> =
            layout::by_folder(&self.txn, &self.keys.table(Table::Progress))?;
        let done = self.add_and_change(&folders, &mut known, retry)?
            && self.resolve_events(&mut meta, history)?
            && self.remove_messages(&folders, &mut known)?
            && self.apply_joins()?
            && self.trim_events(&mut meta, history)?;
        let mod_seq = folders::mailbox_head(self.view, self.mailbox)?.unwrap_or_default().mod_seq;
        meta.current = done.then_some(mod_seq);
        meta.has_skipped = known.values().any(|progress| progress.has_skipped);
        self.txn.put(self.keys.meta(), records::encode(&meta));
        Ok(done)
    }

    fn add_and_change(
        &mut self,
        folders: &BTreeMap<FolderId, Folder>,
        known: &mut BTreeMap<FolderId, Progress>,
        retry: bool,
    ) -> Result<bool, StoreError> {
        for (&id, folder) in folders {
            let uid_validity = folder.state.uid_validity;
            // A restore gives the folder's UIDs to other messages.
            if known.get(&id).is_some_and(|progress| progress.uid_validity != uid_validity)
                && !self.forget_folder(id)?
            {
                return Ok(false);
            }
            let mut progress =
                known.get(&id).copied().filter(|known| known.uid_validity == uid_validity).unwrap_or(
                    Progress {
                        uid_validity,
                        applied: (ModSeq(0), Uid(0)),
                        settled: ModSeq(0),
                        has_skipped: false,
                    },
                );
            let end = (folder.state.highest_mod_seq, Uid(u32::MAX));
            let retries = retry && progress.has_skipped;
            if progress.applied >= end && !retries {
                continue;
            }
            let mut uids = self.uids(id)?;
            let done = self.apply_changes(id, end, &mut progress, &mut uids)?;
            if done && retries {
                self.retry_skipped(id, &mut uids)?;
            }
            self.save_folder(id, &mut progress, &mut uids);
            known.insert(id, progress);
            if !done {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn apply_changes(
        &mut self,
        folder: FolderId,
        end: (ModSeq, Uid),
        progress: &mut Progress,
        uids: &mut FolderUids,
    ) -> Result<bool, StoreError> {
        while progress.applied < end {
            if self.is_exhausted() {
                return Ok(false);
            }
            let (changed, more) =
                answers::changed_after(self.view, self.mailbox, folder, progress.applied, PAGE)?;
            let changed: Vec<Uid> = changed.iter().map(|message| message.uid).collect();
            for (uid, message) in MessageReader::new(self.view, self.mailbox, folder).existing(&changed)? {
                if message.flags.deleted() {
                    uids.skipped.0.remove(uid.0);
                    if uids.indexed.0.contains(uid.0) {
                        uids.leaving.0.insert(uid.0);
                    }
                } else if uids.indexed.0.contains(uid.0) {
                    uids.leaving.0.remove(uid.0);
                    self.change_flags(folder, uid, message)?;
                } else if !uids.skipped.0.contains(uid.0) {
                    if self.is_exhausted() {
                        // The next step repeats the page, which costs little for what is indexed.
                        return Ok(false);
                    }
                    let added = self.add_new(folder, uid, message);
                    let next = changed.iter().filter(|next| **next > uid && !uids.indexed.0.contains(next.0));
                    let Some(added) = self.unless_missed(added, self.bodies_of(folder, next))? else {
                        return Ok(false);
                    };
                    let set = if added { &mut uids.indexed } else { &mut uids.skipped };
                    set.0.insert(uid.0);
                    self.work += 1;
                }
            }
            progress.applied = more.unwrap_or(end);
            self.work += 1;
        }
        Ok(true)
    }

    /// The first attempt has asked for a repair, so these do not wait for one.
    fn retry_skipped(&mut self, folder: FolderId, uids: &mut FolderUids) -> Result<(), StoreError> {
        let reads = Reads { repair: None, skips_lost: true, ..self.store.reads(self.group) };
        let first: Vec<Uid> = uids.skipped.0.iter().take(RETRIED_AT_ONCE).map(Uid).collect();
        for (uid, message) in MessageReader::new(self.view, self.mailbox, folder).existing(&first)? {
            if Instant::now() >= self.deadline {
                break;
            }
            let added = match self.add(folder, uid, message, reads) {
                // Nobody would fetch it.
                Err(error) if error.is_remote_miss() && self.store.wanted().is_none() => continue,
                added => self.unless_missed(added, self.bodies_of(folder, first.iter()))?,
            };
            if added == Some(true) {
                self.work += 1;
                uids.skipped.0.remove(uid.0);
                uids.indexed.0.insert(uid.0);
            }
        }
        Ok(())
    }

    /// After a remote miss, returns `None` if the step has work to commit. Otherwise the step fails, and asks for the
    /// `next` bodies too.
    fn unless_missed<T>(
        &self,
        read: Result<T, StoreError>,
        next: impl Iterator<Item = BodyId>,
    ) -> Result<Option<T>, StoreError> {
        match read {
            Err(error) if error.is_remote_miss() && self.work > 0 => Ok(None),
            Err(error) if error.is_remote_miss() => {
                self.store.reads(self.group).read_ahead(self.view, next, u32::MAX, AHEAD_INDEX_BYTES)?;
                Err(error)
            }
            read => read.map(Some),
        }
    }

    fn bodies_of<'u>(
        &self,
        folder: FolderId,
        uids: impl Iterator<Item = &'u Uid>,
    ) -> impl Iterator<Item = BodyId> {
        let mut reader = MessageReader::new(self.view, self.mailbox, folder);
        uids.filter_map(move |uid| Some(reader.get(*uid).ok()??.body.id))
    }

    /// Fails if the base has lost the body. The email's id is a hash of it, and clients would take an index without
    /// that id to mean that the email was deleted.
    fn add_new(&mut self, folder: FolderId, uid: Uid, message: Message) -> Result<bool, StoreError> {
        let added = self.add(folder, uid, message, self.store.reads(self.group));
        if added.as_ref().is_err_and(StoreError::is_remote_miss) && self.store.missed_lost_body() {
            tracing::warn!(
                mailbox = self.mailbox.0,
                folder = folder.0,
                uid = uid.0,
                "JMAP is unavailable for a mailbox until this message is restored in the repository, or deleted"
            );
        }
        added
    }

    /// Returns false if the message is skipped.
    fn add(
        &mut self,
        folder: FolderId,
        uid: Uid,
        message: Message,
        reads: Reads<'_>,
    ) -> Result<bool, StoreError> {
        let Message { body, internal_date: received, flags, .. } = message;
        let found = identify(self.view, &self.txn, self.mailbox, (body, received), reads)?;
        let Some((id, email)) = found else { return Ok(false) };
        let copies = email.places.iter().filter(|place| place.folder == folder).count();
        if copies >= MAX_FOLDER_COPIES || email.places.len() >= MAX_COPIES {
            return Ok(false);
        }
        self.txn.put(self.keys.place(folder, uid), id.0.as_slice());
        self.txn.put(self.keys.body(body.id, received), id.0.as_slice());
        let place = Place { folder, uid, body: body.id, received, flags };
        links::change(&mut self.txn, self.keys, id, email, |email| email.places.push(place))?;
        Ok(true)
    }

    fn change_flags(&mut self, folder: FolderId, uid: Uid, message: Message) -> Result<(), StoreError> {
        let (id, email, at) = self.email_at(folder, uid)?;
        if email.places[at].flags == message.flags {
            return Ok(());
        }
        self.work += 1;
        links::change(&mut self.txn, self.keys, id, email, |email| email.places[at].flags = message.flags)
    }

    /// The email of an indexed message, and the position of the message among its places.
    fn email_at(&self, folder: FolderId, uid: Uid) -> Result<(ObjectId, Email, usize), StoreError> {
        let damaged = || StoreError::Damaged("an indexed message has no email");
        let id = id_of(&self.txn.get(&self.keys.place(folder, uid))?.ok_or_else(damaged)?)?;
        let email = indexed_email(&self.txn, self.keys, id)?;
        let at = email.places.iter().position(|place| (place.folder, place.uid) == (folder, uid));
        Ok((id, email, at.ok_or_else(damaged)?))
    }

    /// Stores the ids of each new event's message, which outlive its body.
    fn resolve_events(&mut self, meta: &mut Meta, history: &HistoryHead) -> Result<bool, StoreError> {
        let (view, reads) =
            (self.view, Reads { repair: None, skips_lost: true, ..self.store.reads(self.group) });
        let (source, target) =
            (keys::mailbox(keys::EMAIL_EVENT, self.mailbox), self.keys.table(Table::Event));
        let mut from = meta.resolved.max(EventKey::first_of(history.floor.0 + 1)).under(&source);
        from.push(0);
        let mut done = true;
        view.scan(&source, &from, &mut |key, value| {
            if self.is_exhausted() {
                done = false;
                return Ok(ControlFlow::Break(()));
            }
            let Event { entered, body, received } = records::decode(value)?;
            let found = identify(view, &self.txn, self.mailbox, (body, received), reads);
            let Some(email) = self.unless_missed(found, std::iter::empty())? else {
                done = false;
                return Ok(ControlFlow::Break(()));
            };
            let ids = email.map(|(id, email)| (id, email.thread));
            meta.resolved = EventKey::of(key)?;
            let resolved = ResolvedEvent { entered, body: body.id, ids };
            self.txn.put(meta.resolved.under(&target), records::encode(&resolved));
            self.work += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(done)
    }

    /// Applies new joins to indexed emails, so that a thread does not depend on when its email was indexed. Runs after
    /// the removals, when the view has the body of every place.
    fn apply_joins(&mut self) -> Result<bool, StoreError> {
        let JoinProgress { applied, mut checked } = JoinProgress::load(&self.txn, self.keys)?;
        for join in applied..threads::join_count(self.view, self.mailbox)? {
            if self.is_exhausted() {
                return Ok(false);
            }
            if let Some(source) = threads::join_source(self.view, self.mailbox, join)? {
                for id in self.members_after(source, checked)? {
                    self.rethread(id)?;
                    self.work += 1;
                    if self.is_exhausted() {
                        self.save_joins(join, Some(id));
                        return Ok(false);
                    }
                }
            }
            checked = None;
            self.save_joins(join + 1, None);
            self.work += 1;
        }
        Ok(true)
    }

    fn save_joins(&mut self, applied: u32, checked: Option<ObjectId>) {
        self.txn.put(self.keys.table(Table::Joins), records::encode(&JoinProgress { applied, checked }));
    }

    /// The next emails of a thread by id, enough to exhaust a step.
    fn members_after(
        &self,
        thread: ObjectId,
        after: Option<ObjectId>,
    ) -> Result<BTreeSet<ObjectId>, StoreError> {
        let prefix = self.keys.object(Table::Member, thread);
        let mut members = BTreeSet::new();
        self.txn.scan(&prefix, &prefix, &mut |key, _| {
            let id = id_of(key)?;
            if Some(id) > after && members.insert(id) && members.len() > STEP_WORK {
                members.pop_last();
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(members)
    }

    /// Moves an email to the thread that it was joined to, if any.
    fn rethread(&mut self, id: ObjectId) -> Result<(), StoreError> {
        let email = indexed_email(&self.txn, self.keys, id)?;
        let place = email.places.first().ok_or(StoreError::Damaged("an indexed email has no message"))?;
        let reads = self.store.reads(self.group);
        // The error causes a rebuild of the index, which skips the message until it is repaired.
        let header = body_table::read(self.view, &reads, place.body, Some(threads::MAX_HEADER_BYTES))?
            .map_err(|_| StoreError::Damaged("an indexed message is unreadable"))?;
        let joined = threads::joined(self.view, self.mailbox, &header)?;
        let Some(thread) = joined.filter(|thread| *thread != email.thread) else { return Ok(()) };
        let mut moved = Email { thread, ..email.clone() };
        let places = std::mem::take(&mut moved.places);
        links::change(&mut self.txn, self.keys, id, email, |email| email.places.clear())?;
        links::change(&mut self.txn, self.keys, id, moved, |email| email.places = places)
    }

    /// Removes the resolved events that the history has dropped.
    fn trim_events(&mut self, meta: &mut Meta, history: &HistoryHead) -> Result<bool, StoreError> {
        let (prefix, end) = (self.keys.table(Table::Event), EventKey::first_of(history.floor.0 + 1));
        if meta.trimmed >= end {
            return Ok(true);
        }
        let mut found = Vec::new();
        self.txn.scan(&prefix, &meta.trimmed.under(&prefix), &mut |key, _| {
            let key = EventKey::of(key)?;
            if key >= end || found.len() == REMOVED_AT_ONCE {
                return Ok(ControlFlow::Break(()));
            }
            found.push(key);
            Ok(ControlFlow::Continue(()))
        })?;
        meta.trimmed = found.get(REMOVED_AT_ONCE - 1).copied().unwrap_or(end);
        found.into_iter().for_each(|key| self.txn.remove(key.under(&prefix)));
        Ok(meta.trimmed == end)
    }

    fn remove_messages(
        &mut self,
        folders: &BTreeMap<FolderId, Folder>,
        known: &mut BTreeMap<FolderId, Progress>,
    ) -> Result<bool, StoreError> {
        for (&id, progress) in known.iter_mut() {
            let done = match folders.get(&id) {
                None => self.forget_folder(id)?,
                Some(folder) => {
                    progress.settled == folder.state.highest_mod_seq || self.settle(folder, progress)?
                }
            };
            if !done {
                return Ok(false);
            }
        }
        known.retain(|id, _| folders.contains_key(id));
        Ok(true)
    }

    /// Removes the messages of a folder that are expunged or have `\Deleted`.
    fn settle(&mut self, folder: &Folder, progress: &mut Progress) -> Result<bool, StoreError> {
        let mut live = RoaringBitmap::new();
        for (first, last) in answers::uids_from(self.view, self.mailbox, folder, Uid(0))?.ranges()? {
            live.insert_range(first.0..=last.0);
        }
        let mut uids = self.uids(folder.id)?;
        uids.skipped.0 &= &live;
        let gone = (&uids.indexed.0 - &live) | &uids.leaving.0;
        let done = self.remove_all(folder.id, &gone, &mut uids)?;
        if done {
            progress.settled = folder.state.highest_mod_seq;
        }
        self.save_folder(folder.id, progress, &mut uids);
        Ok(done)
    }

    fn forget_folder(&mut self, folder: FolderId) -> Result<bool, StoreError> {
        let mut uids = self.uids(folder)?;
        let all = uids.indexed.0.clone();
        let done = self.remove_all(folder, &all, &mut uids)?;
        if done {
            self.txn.remove(self.keys.folder(Table::Uids, folder));
            self.txn.remove(self.keys.folder(Table::Progress, folder));
        } else {
            self.txn.put(self.keys.folder(Table::Uids, folder), records::encode(&uids));
        }
        Ok(done)
    }

    fn remove_all(
        &mut self,
        folder: FolderId,
        gone: &RoaringBitmap,
        uids: &mut FolderUids,
    ) -> Result<bool, StoreError> {
        for uid in gone {
            if self.is_exhausted() {
                return Ok(false);
            }
            let (id, email, at) = self.email_at(folder, Uid(uid))?;
            let body = (email.places[at].body, email.places[at].received);
            if email.places.iter().filter(|place| (place.body, place.received) == body).count() == 1 {
                self.txn.remove(self.keys.body(body.0, body.1));
            }
            self.txn.remove(self.keys.place(folder, Uid(uid)));
            links::change(&mut self.txn, self.keys, id, email, |email| {
                email.places.remove(at);
            })?;
            uids.indexed.0.remove(uid);
            uids.leaving.0.remove(uid);
            self.work += 1;
        }
        Ok(true)
    }

    fn uids(&self, folder: FolderId) -> Result<FolderUids, StoreError> {
        Ok(load(&self.txn, &self.keys.folder(Table::Uids, folder))?.unwrap_or_default())
    }

    fn save_folder(&mut self, folder: FolderId, progress: &mut Progress, uids: &mut FolderUids) {
        // It is written with every change, and consists mostly of runs.
        uids.indexed.0.optimize();
        progress.has_skipped = !uids.skipped.0.is_empty();
        self.txn.put(self.keys.folder(Table::Progress, folder), records::encode(&*progress));
        self.txn.put(self.keys.folder(Table::Uids, folder), records::encode(&*uids));
    }
}

/// The email that a message belongs to, without places if it is new. `None` if the body is gone or corrupt.
pub(super) fn identify(
    view: &SnapshotView<'_>,
    index: &dyn View,
    mailbox: MailboxId,
    (body, received): (Body, Timestamp),
    reads: Reads<'_>,
) -> Result<Option<(ObjectId, Email)>, StoreError> {
    let keys = Keys(mailbox);
    if let Some(id) = index.get(&keys.body(body.id, received))? {
        let id = id_of(&id)?;
        return Ok(Some((id, indexed_email(index, keys, id)?)));
    }
    if body_table::find(view, body.id)?.is_none() {
        return Ok(None);
    }
    let _turn = (body.len > LARGE_READ).then(|| LARGE_READS.lock());
    let octets = match body_table::read(view, &reads, body.id, None)? {
        Ok(octets) => octets,
        Err(reason) => {
            if reads.repair.is_some() {
                tracing::warn!(
                    mailbox = mailbox.0,
                    reason,
                    "a message is left out of JMAP until it is repaired"
                );
            }
            return Ok(None);
        }
    };
    let id = Kind::Email.parse(&email_id(&octets, received.0));
    let ids = id.zip(Kind::Thread.parse(&thread_id(&octets)));
    let (id, thread) = ids.expect("ids are a letter and 32 hexadecimal digits");
    let thread = threads::joined(view, mailbox, &octets)?.unwrap_or(thread);
    let email = load(index, &keys.object(Table::Email, id))?.unwrap_or_else(|| Email {
        thread,
        received,
        sequence: 0,
        size: body.len,
        summary: Summary::of(&octets),
        places: Vec::new(),
    });
    Ok(Some((id, email)))
}

fn indexed_email(index: &dyn View, keys: Keys, id: ObjectId) -> Result<Email, StoreError> {
    load(index, &keys.object(Table::Email, id))?.ok_or(StoreError::Damaged("an indexed email is missing"))
}
