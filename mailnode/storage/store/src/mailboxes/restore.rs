//! Restores messages from a backup, and imports them from other systems: each exactly once, however often it is
//! retried.
//!
//! A restored folder *reserves* the UIDs of its source: new mail gets higher UIDs, and each reserved UID is assigned
//! once, in any order, to the source's message that had it. A message that was restored and then expunged does not come
//! back. Imported messages get the next UID; the folder remembers their sources for as long as it exists.
//!
//! Queue entries and list posts have ids of their own. A group permanently remembers those that were restored, a few
//! bytes each, because they may have been released before the restore is repeated.

use serde::{Deserialize, Serialize};

use crate::{
    Applied, Flags, FolderId, FolderSource, MAX_RESTORED, QueueId, Quota, Refusal, RestorePlace, RestoredAs,
    SpecialUse, StoreError, Timestamp, Uid, UidValidity, UploadedMessage,
    body_store::{
        body_table::{self, Arrived},
        chunks,
    },
    database::{
        records::{self, Message},
        txn::{Txn, View},
    },
    error::Stop,
    keys,
    mailboxes::{
        flags::FlagSet,
        folder_name,
        folders::{self, Folder, Mailbox},
        messages::MAX_EXPUNGED,
    },
    uids::{self, Holes},
};

/// The highest UIDNEXT of a source. Bounds the keys that one command writes (two for each 4,096 UIDs).
pub const MAX_SOURCE_UID: u32 = 1 << 26;
/// The highest MODSEQ of a source. The range from there to 2^63 (RFC 7162 3.1) is never exhausted.
const MAX_SOURCE_MOD_SEQ: u64 = 1 << 62;
/// Seconds that a UIDVALIDITY may be ahead of the clock. Folders created in quick succession are ahead of it, but a
/// value at the end of the range would leave none for later folders.
const UID_VALIDITY_AHEAD: u32 = 1_000_000;
/// Remembered sources that one command forgets.
pub(crate) const FORGET_AT_ONCE: usize = 10_000;

/// A folder's record of its restores and imports. Absent if there were none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreState {
    /// UIDVALIDITY of the folder that it is restored from, and the end of the reserved UIDs.
    pub(crate) source: Option<(UidValidity, Uid)>,
    /// Number of sources remembered.
    pub(crate) imported: u32,
}

fn check_source(source: &FolderSource, at: Timestamp) -> Result<(), Refusal> {
    let clock = u32::try_from(at.0.div_euclid(1000)).unwrap_or(1);
    let invalid = |text: String| Err(Refusal::Invalid(text));
    if source.uid_next.0 == 0 || source.uid_next.0 > MAX_SOURCE_UID {
        return invalid(format!(
            "a folder is restored with UIDs up to {MAX_SOURCE_UID}; import it, so that its messages get new ones"
        ));
    }
    if source.uid_validity.0 == 0 || source.uid_validity.0 > clock.saturating_add(UID_VALIDITY_AHEAD) {
        return invalid(format!("UIDVALIDITY {} lies in the future", source.uid_validity));
    }
    if source.highest_mod_seq.0 > MAX_SOURCE_MOD_SEQ {
        return invalid(format!("MODSEQ {} is too high", source.highest_mod_seq));
    }
    Ok(())
}

/// Records that a queue entry or a list post is restored; refused if it was restored before.
pub(crate) fn bring_back_once(txn: &mut Txn<'_>, id: QueueId) -> Result<(), Stop> {
    let key = keys::brought_back(id);
    if txn.get(&key)?.is_some() {
        return Err(Refusal::AlreadyExists(format!("what was restored as {id}")).into());
    }
    txn.put(key, Vec::new());
    Ok(())
}

impl Mailbox<'_, '_> {
    /// Creates a folder if it is missing. With a source, reserves the source's UIDs in a folder that was never used or,
    /// if `reclaimed`, also in one that holds other mail.
    pub(crate) fn restore_folder(
        &mut self,
        name: &str,
        special_use: Option<SpecialUse>,
        subscribed: bool,
        source: Option<FolderSource>,
        reclaimed: bool,
    ) -> Result<Applied, Stop> {
        let name = folder_name::normalize(name)?;
        if let Some(source) = &source {
            check_source(source, self.at())?;
        }
        let found = self.find(&name)?;
        let made = found.is_none();
        let mut folder = match found {
            Some(folder) => folder,
            None => {
                let all = folders::folders(self.txn, self.id)?;
                // A folder that already has this special use keeps it.
                let free =
                    special_use.filter(|wanted| all.iter().all(|f| f.state.special_use != Some(*wanted)));
                self.make_parents(&name)?;
                self.make(&name, free, subscribed)?
            }
        };
        if let Some(source) = source
            && !self.make_ready(&mut folder, source, reclaimed)?
        {
            return Ok(Applied::More);
        }
        Ok(Applied::RestoredFolder { folder: folder.id, uid_validity: folder.state.uid_validity, made })
    }

    /// Reserves the source's UIDs, and returns whether that is done: existing messages may first have to move, in
    /// steps.
    fn make_ready(
        &mut self,
        folder: &mut Folder,
        source: FolderSource,
        reclaimed: bool,
    ) -> Result<bool, Stop> {
        let mut state = restore_state(self.txn, self, folder.id)?;
        let unused = folder.state.uid_next == Uid(1) && state.source.is_none();
        if !unused {
            let known = state.source.map(|(uid_validity, _)| uid_validity);
            if known == Some(source.uid_validity) || folder.state.uid_validity == source.uid_validity {
                return Ok(true);
            }
            // Restored and imported messages are tracked by their UIDs, so they must not be renumbered.
            if !reclaimed || !source.keep || state != RestoreState::default() {
                return Err(self.other_mail(folder, source.uid_validity).into());
            }
            if !self.make_way(folder, &source)? {
                return Ok(false);
            }
        }
        self.leave_out(folder, source.uid_next)?;
        if source.keep {
            folder.state.uid_validity = source.uid_validity;
            self.head.last_uid_validity = self.head.last_uid_validity.max(source.uid_validity.0);
            self.head.mod_seq = self.head.mod_seq.max(source.highest_mod_seq.0);
        }
        folder.state.highest_mod_seq = self.next_mod_seq();
        if source.keep {
            // The state that its clients saw before is unknown.
            for key in self.txn.keys(&keys::folder(keys::VANISHED, self.id, folder.id))? {
                self.txn.remove(key);
            }
            folder.state.vanished = 0;
            folder.state.vanished_floor = folder.state.highest_mod_seq;
            if !unused {
                // The folder's id follows from its UIDVALIDITY, so all its emails have changed.
                self.forget_email_history()?;
            }
        }
        for (block, first, last) in uids::blocks(Uid(1), source.uid_next) {
            let reserved = Holes::of_range(first, last).encode();
            self.txn.put(keys::reserved(self.id, folder.id, block), reserved);
        }
        state.source = Some((source.uid_validity, source.uid_next));
        self.save_restore_state(folder.id, &state);
        self.save_folder(folder);
        self.folder_changed(folder.id);
        self.list_changed();
        Ok(true)
    }

    /// Moves as many messages as one command may to UIDs above those of the source, and returns whether they were the
    /// last. Until then the folder keeps its UIDVALIDITY, and its clients see ordinary moves.
    fn make_way(&mut self, folder: &mut Folder, source: &FolderSource) -> Result<bool, Stop> {
        // Clients that knew the lost folder ask for changes after its MODSEQ.
        self.head.mod_seq = self.head.mod_seq.max(source.highest_mod_seq.0);
        self.leave_out(folder, source.uid_next)?;
        self.save_folder(folder);
        let mut first = self.first_messages(folder.id, MAX_EXPUNGED)?;
        first.retain(|(uid, _)| *uid < source.uid_next);
        let are_all = first.len() < MAX_EXPUNGED;
        self.transfer(folder.id, folder.id, first, true)?;
        *folder = self.folder(folder.id)?;
        Ok(are_all)
    }

    /// Raises UIDNEXT to at least this UID, and records the skipped UIDs as holes.
    pub(crate) fn leave_out(&mut self, folder: &mut Folder, below: Uid) -> Result<(), Stop> {
        for (block, first, last) in uids::blocks(folder.state.uid_next, below) {
            let key = keys::holes(self.id, folder.id, block);
            let mut holes = Holes::of_range(first, last);
            // The first block may already have UIDs in use, and holes.
            if let Some(before) = self.holes_at(&key)? {
                holes.join(&before);
            }
            self.txn.put(key, holes.encode());
        }
        folder.state.uid_next = folder.state.uid_next.max(below);
        Ok(())
    }

    /// Restores or imports a message. One that was added before is left in its current state.
    pub(crate) fn restore_message(
        &mut self,
        name: &str,
        place: RestorePlace,
        flags: &Flags,
        internal_date: Timestamp,
        quota: Quota,
        arrived: Arrived,
    ) -> Result<Applied, Stop> {
        let (folder, uid, was) = self.take_in(name, place, flags, internal_date, quota, arrived)?;
        let uid_validity = folder.state.uid_validity;
        Ok(Applied::Restored { folder: folder.id, uid_validity, uid, was })
    }

    /// Imports messages whose bodies were uploaded earlier, in order.
    pub(crate) fn restore_messages(
        &mut self,
        name: &str,
        messages: Vec<UploadedMessage>,
        quota: Quota,
    ) -> Result<Applied, Stop> {
        if messages.len() > MAX_RESTORED {
            return Err(
                Refusal::Invalid(format!("one command takes in at most {MAX_RESTORED} messages")).into()
            );
        }
        let mut restored = Vec::with_capacity(messages.len());
        for UploadedMessage { upload, source, flags, internal_date } in messages {
            let arrived = chunks::take_first(self.txn, upload)?;
            let place = RestorePlace::Next { source };
            restored.push(match self.take_in(name, place, &flags, internal_date, quota, arrived.clone()) {
                Ok((_, uid, was)) => Ok((uid, was)),
                Err(Stop::Refused(refusal)) => {
                    body_table::forget(self.txn, arrived)?;
                    Err(refusal)
                }
                Err(failed) => return Err(failed),
            });
        }
        Ok(Applied::RestoredMessages(restored))
    }

    /// Returns the message's folder, its UID and the result. Any refusal happens before anything is written.
    fn take_in(
        &mut self,
        name: &str,
        place: RestorePlace,
        flags: &Flags,
        internal_date: Timestamp,
        quota: Quota,
        arrived: Arrived,
    ) -> Result<(Folder, Uid, RestoredAs), Stop> {
        let flags = FlagSet::at_level(flags, self.txn.level)?;
        let mut folder = self.named(name)?;
        let known = match place {
            RestorePlace::Uid { source, uid } => self.known_uid(&folder, source, uid)?,
            RestorePlace::Next { source } => self.known_source(folder.id, source)?,
        };
        if let Some(uid) = known {
            body_table::forget(self.txn, arrived)?;
            let there = self.message(folder.id, uid)?.is_some();
            return Ok((folder, uid, if there { RestoredAs::There } else { RestoredAs::Gone }));
        }
        let body = arrived.body();
        self.check_quota(quota, 1, u64::from(body.len))?;
        let message =
            Message { body, mod_seq: self.next_mod_seq(), internal_date, flags, saved: self.saved_now() };
        let uid = match place {
            RestorePlace::Uid { uid, .. } => {
                self.take_reserved(folder.id, uid)?;
                self.place(&mut folder, uid, &message)?;
                uid
            }
            RestorePlace::Next { source } => {
                let uid = self.add(&mut folder, &message)?;
                self.txn.put(keys::imported(self.id, folder.id, source), records::encode(&uid));
                let mut state = restore_state(self.txn, self, folder.id)?;
                state.imported += 1;
                self.save_restore_state(folder.id, &state);
                uid
            }
        };
        body_table::add(self.txn, &arrived);
        self.save_folder(&folder);
        self.folder_changed(folder.id);
        Ok((folder, uid, RestoredAs::New))
    }

    /// The UID if it was already assigned to a message; `None` if it is still reserved.
    fn known_uid(&self, folder: &Folder, source: UidValidity, uid: Uid) -> Result<Option<Uid>, Stop> {
        let reserved = match restore_state(self.txn, self, folder.id)?.source {
            Some((from, end)) if from == source => Some(end),
            _ => None,
        };
        let same = folder.state.uid_validity == source;
        if reserved.is_none() && !same {
            return Err(self.other_mail(folder, source).into());
        }
        let end = if same { folder.state.uid_next } else { reserved.unwrap_or(Uid(0)) };
        if uid.0 == 0 || uid >= end {
            return Err(Refusal::Invalid(format!(
                "folder {} has no room for UID {uid}: it was made ready for UIDs below {end}",
                folder.state.name
            ))
            .into());
        }
        let free = self.holes_at(&keys::reserved(self.id, folder.id, uids::block(uid)))?;
        Ok(if free.is_some_and(|free| free.contains(uid)) { None } else { Some(uid) })
    }

    fn known_source(&self, folder: FolderId, source: u128) -> Result<Option<Uid>, Stop> {
        let value = self.txn.get(&keys::imported(self.id, folder, source))?;
        Ok(value.map(|value| records::decode(&value)).transpose()?)
    }

    /// Marks a reserved UID as in use.
    fn take_reserved(&mut self, folder: FolderId, uid: Uid) -> Result<(), Stop> {
        let block = uids::block(uid);
        for key in [keys::reserved(self.id, folder, block), keys::holes(self.id, folder, block)] {
            let holes = self.holes_at(&key)?;
            let mut holes = holes.ok_or(StoreError::Damaged("a reserved UID is no hole"))?;
            holes.remove(uid);
            if holes.is_empty() {
                self.txn.remove(key);
            } else {
                self.txn.put(key, holes.encode());
            }
        }
        Ok(())
    }

    fn holes_at(&self, key: &[u8]) -> Result<Option<Holes>, Stop> {
        Ok(self.txn.get(key)?.map(|value| Holes::decode(&value)).transpose()?)
    }

    fn other_mail(&self, folder: &Folder, source: UidValidity) -> Refusal {
        Refusal::Conflict(format!(
            "folder {} holds other mail (its UIDVALIDITY is {}, that of the source {source}); restore it under a prefix",
            folder.state.name, folder.state.uid_validity
        ))
    }

    fn save_restore_state(&mut self, folder: FolderId, state: &RestoreState) {
        self.txn.put(keys::folder(keys::RESTORE, self.id, folder), records::encode(state));
    }

    /// Number of sources that a folder remembers.
    pub(crate) fn imported(&self, folder: FolderId) -> Result<usize, Stop> {
        Ok(restore_state(self.txn, self, folder)?.imported as usize)
    }

    /// Forgets some of the sources that a folder remembers.
    pub(crate) fn forget_sources(&mut self, folder: FolderId, at_most: usize) -> Result<(), Stop> {
        let mut state = restore_state(self.txn, self, folder)?;
        let prefix = keys::folder(keys::IMPORTED, self.id, folder);
        let mut gone = Vec::new();
        self.txn.scan(&prefix, &prefix, &mut |key, _| {
            if gone.len() == at_most {
                return Ok(std::ops::ControlFlow::Break(()));
            }
            gone.push(key.to_vec());
            Ok(std::ops::ControlFlow::Continue(()))
        })?;
        let count = u32::try_from(gone.len()).unwrap_or(u32::MAX);
        state.imported = state.imported.checked_sub(count).expect("a folder counts the sources it remembers");
        gone.into_iter().for_each(|key| self.txn.remove(key));
        self.save_restore_state(folder, &state);
        Ok(())
    }
}

fn restore_state(
    txn: &Txn<'_>,
    mailbox: &Mailbox<'_, '_>,
    folder: FolderId,
) -> Result<RestoreState, StoreError> {
    let value = txn.get(&keys::folder(keys::RESTORE, mailbox.id, folder))?;
    value.map_or(Ok(RestoreState::default()), |value| records::decode(&value))
}
