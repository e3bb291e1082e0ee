//! Packed flags: a STORE on many messages writes one value per block of UIDs instead of three keys per message.
//!
//! An entry in a block overrides the flags and the MODSEQ in its message's record. The record, and its key in the log
//! of changes, stay as they were. A message loses its entry when its record is rewritten or removed, so every entry has
//! a message. Blocks are replicated state and exist from format level 3 on.

use std::{collections::BTreeMap, ops::ControlFlow};

use serde::{Deserialize, Serialize};

use crate::{
    FolderId, MailboxId, ModSeq, StoreError, Uid,
    database::{
        records::{self, Message},
        txn::{Txn, View},
    },
    keys,
    mailboxes::flags::FlagSet,
};

/// UIDs in a block. Part of the stored format.
const BLOCK_UIDS: u32 = 1024;
const NO_ENTRY: u16 = u16::MAX;
const DAMAGED: StoreError = StoreError::Damaged("a block of flags cannot be decoded");

/// A block as it is stored.
#[derive(Serialize, Deserialize)]
struct Packed {
    /// The lowest and the highest MODSEQ. First, so that a search for changes can skip the block.
    span: (ModSeq, ModSeq),
    states: Vec<(ModSeq, FlagSet)>,
    /// Offset of the first UID, number of UIDs, and position in `states`.
    runs: Vec<(u16, u16, u16)>,
}

/// The entries of one block.
pub(crate) struct Block {
    states: Vec<(ModSeq, FlagSet)>,
    /// For each UID a position in `states`; empty in a block that was never written.
    slots: Vec<u16>,
}

/// The number of the block that a UID lies in.
pub(crate) fn number(uid: Uid) -> u32 {
    uid.0 / BLOCK_UIDS
}

fn slot(uid: Uid) -> usize {
    (uid.0 % BLOCK_UIDS) as usize
}

fn key(mailbox: MailboxId, folder: FolderId, number: u32) -> Vec<u8> {
    keys::by_uid(keys::FLAG_BLOCK, mailbox, folder, Uid(number))
}

impl Block {
    pub(crate) fn load(
        view: &impl View,
        mailbox: MailboxId,
        folder: FolderId,
        number: u32,
    ) -> Result<Self, StoreError> {
        match view.get(&key(mailbox, folder, number))? {
            Some(value) => Self::decode(&value),
            None => Ok(Self { states: Vec::new(), slots: Vec::new() }),
        }
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, StoreError> {
        let Packed { states, runs, .. } = records::decode(value)?;
        let mut slots = vec![NO_ENTRY; BLOCK_UIDS as usize];
        for (first, len, state) in runs {
            let run = slots.get_mut(usize::from(first)..usize::from(first) + usize::from(len));
            run.filter(|_| usize::from(state) < states.len()).ok_or(DAMAGED)?.fill(state);
        }
        Ok(Self { states, slots })
    }

    /// The MODSEQ and flags of a message, if it has an entry.
    pub(crate) fn get(&self, uid: Uid) -> Option<&(ModSeq, FlagSet)> {
        self.states.get(usize::from(*self.slots.get(slot(uid))?))
    }

    /// The offset in the block and the MODSEQ of each entry.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u32, ModSeq)> {
        (0..)
            .zip(&self.slots)
            .filter_map(|(offset, state)| Some((offset, self.states.get(usize::from(*state))?.0)))
    }

    /// Adds a state for [`Block::set`]; at most one for each UID between loading and saving.
    pub(crate) fn add_state(&mut self, mod_seq: ModSeq, flags: FlagSet) -> u16 {
        self.states.push((mod_seq, flags));
        (self.states.len() - 1) as u16
    }

    pub(crate) fn set(&mut self, uid: Uid, state: u16) {
        self.slots.resize(BLOCK_UIDS as usize, NO_ENTRY);
        self.slots[slot(uid)] = state;
    }

    /// Writes the block without the states that are no longer used, or removes it if it has no entries.
    pub(crate) fn save(self, txn: &mut Txn<'_>, mailbox: MailboxId, folder: FolderId, number: u32) {
        let (mut states, mut runs, mut first) = (Vec::new(), Vec::new(), 0);
        let mut renumbered = vec![NO_ENTRY; self.states.len()];
        for run in self.slots.chunk_by(|a, b| a == b) {
            if let Some(position) = renumbered.get_mut(usize::from(run[0])) {
                if *position == NO_ENTRY {
                    *position = states.len() as u16;
                    states.push(self.states[usize::from(run[0])].clone());
                }
                runs.push((first, run.len() as u16, *position));
            }
            first += run.len() as u16;
        }
        let mod_seqs = || states.iter().map(|(mod_seq, _)| *mod_seq);
        let key = key(mailbox, folder, number);
        match mod_seqs().min().zip(mod_seqs().max()) {
            Some(span) => txn.put(key, records::encode(&Packed { span, states, runs })),
            None => txn.remove(key),
        }
    }
}

/// Applies blocks to message records. Keeps the last block, so it is fastest for ascending UIDs.
#[derive(Default)]
pub(crate) struct Overlay(Option<((MailboxId, FolderId, u32), Block)>);

impl Overlay {
    /// The MODSEQ and flags of a message, if a block has them.
    pub(crate) fn get(
        &mut self,
        view: &impl View,
        (mailbox, folder): (MailboxId, FolderId),
        uid: Uid,
    ) -> Result<Option<&(ModSeq, FlagSet)>, StoreError> {
        let wanted = (mailbox, folder, number(uid));
        if self.0.as_ref().is_none_or(|(loaded, _)| *loaded != wanted) {
            self.0 = Some((wanted, Block::load(view, mailbox, folder, wanted.2)?));
        }
        Ok(self.0.as_ref().and_then(|(_, block)| block.get(uid)))
    }

    /// Gives the message its current flags and MODSEQ. Returns whether they came from a block.
    pub(crate) fn apply(
        &mut self,
        view: &impl View,
        place: (MailboxId, FolderId),
        uid: Uid,
        message: &mut Message,
    ) -> Result<bool, StoreError> {
        let Some((mod_seq, flags)) = self.get(view, place, uid)? else { return Ok(false) };
        (message.mod_seq, message.flags) = (*mod_seq, flags.clone());
        Ok(true)
    }
}

/// Drops the entries of messages whose records are about to be rewritten or removed, together with the keys that those
/// records have in the log of changes.
pub(crate) fn unpack(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    folder: FolderId,
    uids: impl Iterator<Item = Uid>,
) -> Result<(), StoreError> {
    let mut blocks: BTreeMap<u32, Vec<Uid>> = BTreeMap::new();
    uids.for_each(|uid| blocks.entry(number(uid)).or_default().push(uid));
    for (number, mut uids) in blocks {
        let mut block = Block::load(&*txn, mailbox, folder, number)?;
        uids.retain(|uid| block.get(*uid).is_some());
        if uids.is_empty() {
            continue;
        }
        for uid in uids {
            let record = txn.get(&keys::message(mailbox, folder, uid))?;
            let record = record.ok_or(StoreError::Damaged("a block has the flags of no message"))?;
            txn.remove(keys::log(
                keys::CHANGED,
                mailbox,
                folder,
                records::decode::<Message>(&record)?.mod_seq,
                uid,
            ));
            block.set(uid, NO_ENTRY);
        }
        block.save(txn, mailbox, folder, number);
    }
    Ok(())
}

/// Merges the entries of a folder that follow `after` into `changes`, which stays sorted and is cut to `limit`.
pub(crate) fn merge_changes(
    view: &impl View,
    (mailbox, folder): (MailboxId, FolderId),
    after: (ModSeq, Uid),
    limit: usize,
    changes: &mut Vec<(ModSeq, Uid)>,
) -> Result<(), StoreError> {
    let prefix = keys::folder(keys::FLAG_BLOCK, mailbox, folder);
    view.scan(&prefix, &prefix, &mut |key, value| {
        let first = keys::last_block(key).and_then(|number| number.checked_mul(BLOCK_UIDS)).ok_or(DAMAGED)?;
        let (lowest, highest): (ModSeq, ModSeq) = records::decode(value)?;
        let too_early = (highest, Uid(first + (BLOCK_UIDS - 1))) <= after;
        let too_late = changes.get(limit - 1).is_some_and(|last| *last < (lowest, Uid(first)));
        if !too_early && !too_late {
            let block = Block::decode(value)?;
            let entries = block.entries().map(|(offset, mod_seq)| (mod_seq, Uid(first + offset)));
            changes.extend(entries.filter(|change| *change > after));
            changes.sort();
            changes.truncate(limit);
        }
        Ok(ControlFlow::Continue(()))
    })
}
