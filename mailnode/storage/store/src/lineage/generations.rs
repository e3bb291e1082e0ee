//! Keeps the identifiers of histories with a common ancestor apart. ADR 53.
//!
//! Each history that a takeover or a fork begins has a generation, which is unique in the repository. It skips as many
//! blocks of identifiers as its generation exceeds its predecessor's. Two histories therefore continue in different
//! blocks.

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Applied, Founding, HistoryStep, MailboxId, QuarantineState, RecordWrite, Store, StoreError, Timestamp,
    Uid,
    database::{
        records::{self, Counters},
        txn::{Txn, View},
    },
    directory::{accounts, view::DirectoryChange},
    error::Stop,
    keys,
    lineage::history,
    mailbox_data,
    mailboxes::{
        desk,
        folders::{self, Folder, Mailbox},
    },
    support,
};

// These values decide the replicated state, so they must not change within a format level.

/// The UIDs, mailbox ids, folder ids and quarantine numbers of one block. The key of a shared folder has only 30 bits
/// for the mailbox and 32 for the folder.
const SKIPPED_IDS: u32 = 1 << 16;
pub(crate) const SKIPPED_MOD_SEQS: u64 = 1 << 32;
/// Skipped UIDs take space in the index, so their blocks are counted modulo this number.
const UID_BLOCKS: u32 = 8;
/// Versions of records, which are microseconds. They count up by one while a clock is behind them.
const SKIPPED_VERSIONS: u64 = 1 << 20;
/// Folders that one [`HistoryStep::Renew`] changes.
const RENEWED_FOLDERS: usize = 250;
/// The record of a mailbox's data that holds its [`Renewal`].
const RENEWAL_KEY: &str = "state/fork";

/// The last [`HistoryStep::Begin`] of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation {
    successor: Founding,
    number: u32,
    /// The blocks between the predecessor's generation and this one.
    pub(crate) skipped: u32,
    pub(crate) has_sibling: bool,
    pub(crate) holds_queue: bool,
}

/// A fork of the cluster's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fork {
    /// The identity of the abandoned history.
    pub predecessor: Founding,
    /// The identity of this one.
    pub successor: Founding,
    /// See [`HistoryStep::Begin`].
    pub generation: u32,
    /// The blocks of identifiers that each mailbox skips.
    pub skipped: u32,
    /// When the fork was found.
    pub at: Timestamp,
    /// Mailbox and list ids up to this one mean the same account in both histories.
    pub last_mailbox: u64,
    /// Whether all mailboxes have been renewed.
    pub is_renewed: bool,
}

/// How far the renewal of a mailbox is.
#[derive(Serialize, Deserialize)]
struct Renewal {
    successor: Founding,
    /// The id of the last folder that was renewed.
    folder: u64,
}

/// A group's generation in the history `successor`. A takeover without one skips one block.
pub(crate) fn of(view: &impl View, successor: Founding) -> Result<Generation, StoreError> {
    let first = Generation { successor, number: 0, skipped: 1, has_sibling: false, holds_queue: false };
    Ok(current(view)?.filter(|known| known.successor == successor).unwrap_or(first))
}

fn current(view: &impl View) -> Result<Option<Generation>, StoreError> {
    view.get(&[keys::GENERATION])?.map(|value| records::decode(&value)).transpose()
}

pub(crate) fn fork(view: &impl View) -> Result<Option<Fork>, StoreError> {
    view.get(&[keys::FORK])?.map(|value| records::decode(&value)).transpose()
}

impl Store {
    /// The generation of this node's replica of a group; 0 for a cluster that continues no other.
    pub fn generation(&self, group: u32) -> Result<u32, StoreError> {
        let known = self.view(group)?.map_or(Ok(None), |view| current(&view))?;
        Ok(known.map_or(0, |known| known.number))
    }
}

pub(crate) fn step(txn: &mut Txn<'_>, group: u32, at: Timestamp, step: HistoryStep) -> Result<Applied, Stop> {
    match step {
        HistoryStep::Begin { successor, generation, has_sibling, holds_queue } => {
            begin(
                txn,
                at,
                Generation { successor, number: generation, skipped: 0, has_sibling, holds_queue },
            )?;
        }
        HistoryStep::Fork { predecessor, successor, generation, cut } => {
            // Nodes may find the same fork at once.
            if accounts::read(txn, &[keys::FOUNDING])?.unwrap_or(Founding(0)) == predecessor {
                let new = Generation { number: generation, ..of(txn, successor)? };
                begin(txn, at, new)?;
                let (skipped, last_mailbox) =
                    (of(txn, successor)?.skipped, history::get(txn)?.last_mailbox_after(cut));
                succeed(txn, successor, skipped)?;
                set_fork(
                    txn,
                    Fork { predecessor, successor, generation, skipped, at, last_mailbox, is_renewed: false },
                );
            }
        }
        HistoryStep::Renew { mailbox, successor, generations } => {
            return renew(txn, (group, at), mailbox, successor, generations);
        }
        HistoryStep::Renewed { successor } => {
            if let Some(fork) = fork(txn)?.filter(|fork| fork.successor == successor) {
                set_fork(txn, Fork { is_renewed: true, ..fork });
            }
        }
        _ => {
            return Err(
                crate::Refusal::Invalid("the step cannot be part of another command".to_owned()).into()
            );
        }
    }
    Ok(Applied::Done)
}

fn set_fork(txn: &mut Txn<'_>, fork: Fork) {
    accounts::write(txn, vec![keys::FORK], &fork);
    accounts::publish_change(txn, DirectoryChange::Fork(fork));
}

fn begin(txn: &mut Txn<'_>, at: Timestamp, new: Generation) -> Result<(), Stop> {
    let old = current(txn)?;
    if old.is_some_and(|old| old.successor == new.successor || old.number > new.number) {
        return Ok(());
    }
    let skipped = (new.number - old.map_or(0, |old| old.number)).max(1);
    accounts::write(txn, vec![keys::GENERATION], &Generation { skipped, ..new });
    Ok(skip_in_desks(txn, skipped, at)?)
}

/// Desks number their tickets themselves, so each gets a record that counts the skipped blocks.
fn skip_in_desks(txn: &mut Txn<'_>, blocks: u32, at: Timestamp) -> Result<(), StoreError> {
    for key in txn.keys(&[keys::DESK_SPACE])? {
        let space = String::from_utf8_lossy(&key[1..]);
        if mailbox_data::owner(&space).is_some() || space.ends_with("@quorumail.invalid") {
            continue;
        }
        let old = record(txn, &space, support::SKIPPED_BLOCKS_KEY)?;
        let old = old.and_then(|text| std::str::from_utf8(&text).ok()?.parse::<u32>().ok()).unwrap_or(0);
        let total = old.saturating_add(blocks).to_string();
        put_record(txn, &space, support::SKIPPED_BLOCKS_KEY, total.into(), at)?;
    }
    Ok(())
}

fn record(view: &impl View, space: &str, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
    view.get(&desk::record_key(space, key))?.map(|value| Ok(desk::split(&value)?.1.to_vec())).transpose()
}

fn put_record(
    txn: &mut Txn<'_>,
    space: &str,
    key: &str,
    value: Bytes,
    at: Timestamp,
) -> Result<(), StoreError> {
    desk::write(txn, space, vec![RecordWrite { key: key.to_owned(), value: Some(value), version: 0 }], at)
}

/// From 1 to [`UID_BLOCKS`].
pub(crate) fn uid_blocks(blocks: u32) -> u32 {
    blocks.saturating_sub(1) % UID_BLOCKS + 1
}

fn skipped_ids(blocks: u32) -> u64 {
    u64::from(SKIPPED_IDS) * u64::from(blocks)
}

/// Gives the directory its new identity, and skips mailbox ids. Returns the last id before them.
pub(crate) fn succeed(txn: &mut Txn<'_>, successor: Founding, blocks: u32) -> Result<u64, Stop> {
    let mut counters: Counters = accounts::read(txn, &[keys::COUNTERS])?.unwrap_or_default();
    let last_mailbox = counters.last_mailbox;
    counters.last_mailbox += skipped_ids(blocks);
    accounts::write(txn, vec![keys::COUNTERS], &counters);
    accounts::write(txn, vec![keys::FOUNDING], &successor);
    accounts::publish_change(txn, DirectoryChange::Founding(successor));
    Ok(last_mailbox)
}

/// A release link names its message by this number.
pub(crate) fn skip_in_quarantine(txn: &mut Txn<'_>, mailbox: MailboxId, blocks: u32) -> Result<(), Stop> {
    let key = keys::mailbox(keys::QUARANTINE, mailbox);
    if let Some(mut quarantine) = accounts::read::<QuarantineState>(txn, &key)? {
        quarantine.last += skipped_ids(blocks);
        accounts::write(txn, key, &quarantine);
    }
    Ok(())
}

impl Mailbox<'_, '_> {
    /// Skips MODSEQs, folder ids and the versions in sync tokens. With `ends_history`, JMAP states become invalid.
    pub(crate) fn skip_identifiers(&mut self, blocks: u32, ends_history: bool) -> Result<(), Stop> {
        self.head.mod_seq += SKIPPED_MOD_SEQS * u64::from(blocks);
        self.head.last_folder += skipped_ids(blocks);
        let versions = keys::text(keys::DESK_SPACE, &mailbox_data::space(self.id));
        if self.txn.level >= crate::HISTORY_LEVEL
            && let Some(value) = self.txn.get(&versions)?
        {
            let version = desk::split(&value)?.0.saturating_add(SKIPPED_VERSIONS * u64::from(blocks));
            self.txn.put(versions, version.to_be_bytes().to_vec());
        }
        if ends_history {
            self.forget_email_history()?;
        }
        Ok(())
    }

    pub(crate) fn skip_uids(&mut self, folder: &mut Folder, blocks: u32) -> Result<(), Stop> {
        let Uid(next) = folder.state.uid_next;
        self.leave_out(folder, Uid(next + (SKIPPED_IDS * uid_blocks(blocks)).min((u32::MAX - next) / 2)))
    }

    /// Makes clients compare their caches instead of asking for changes or, with `new_uid_validity`, discard them.
    pub(crate) fn end_folder_history(&mut self, folder: &mut Folder, new_uid_validity: bool) {
        folder.state.highest_mod_seq = crate::ModSeq(self.head.mod_seq);
        // RFC 7162 5.3: for an older MODSEQ, all absent UIDs are reported. The expunges below the floor are never
        // read again and go with the folder; removing up to 10,000 of them here would delay the service.
        (folder.state.vanished_floor, folder.state.vanished) = (folder.state.highest_mod_seq, 0);
        // A mailbox that has none left must not stop the others.
        if new_uid_validity && let Ok(uid_validity) = self.next_uid_validity() {
            folder.state.uid_validity = uid_validity;
        }
    }
}

/// Both histories may have assigned the same UIDs before the fork was found, so skipping them is not enough.
fn renew(
    txn: &mut Txn<'_>,
    (group, at): (u32, Timestamp),
    id: MailboxId,
    successor: Founding,
    blocks: u32,
) -> Result<Applied, Stop> {
    if folders::mailbox_head(txn, id)?.is_none() {
        return Ok(Applied::Done);
    }
    let space = mailbox_data::space(id);
    let begun = record(txn, &space, RENEWAL_KEY)?.and_then(|value| records::decode::<Renewal>(&value).ok());
    let done = begun.filter(|renewal| renewal.successor == successor).map(|renewal| renewal.folder);
    let mut pending = Vec::new();
    let prefix = keys::mailbox(keys::FOLDER, id);
    let from = keys::folder(keys::FOLDER, id, crate::FolderId(done.map_or(0, |last| last.saturating_add(1))));
    txn.scan(&prefix, &from, &mut |key, _| {
        pending.extend(key.last_chunk().map(|id| u64::from_be_bytes(*id)));
        Ok(if pending.len() < RENEWED_FOLDERS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    let mut mailbox = Mailbox::open(txn, group, id, at)?;
    if done.is_none() {
        mailbox.skip_identifiers(blocks, true)?;
        skip_in_quarantine(mailbox.txn, id, blocks)?;
    }
    for folder in &pending {
        let mut folder = mailbox.folder(crate::FolderId(*folder))?;
        // If its other messages still match, mbsync keeps its state across a new UIDVALIDITY, and would never fetch a
        // UID that it has seen in the abandoned history.
        if mailbox.txn.level >= crate::FORK_UIDS_LEVEL {
            mailbox.skip_uids(&mut folder, blocks)?;
        }
        mailbox.end_folder_history(&mut folder, true);
        mailbox.save_folder(&folder);
    }
    mailbox.list_changed();
    mailbox.save();
    let last = pending.last().copied().filter(|_| pending.len() == RENEWED_FOLDERS);
    let renewal = Renewal { successor, folder: last.unwrap_or(u64::MAX) };
    put_record(txn, &space, RENEWAL_KEY, records::encode(&renewal).into(), at)?;
    Ok(if last.is_some() { Applied::More } else { Applied::Done })
}
