//! The directory's record of each mailbox's latest move. Switching it is the move's commit point.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use crate::{
    Applied, Change, MAX_MOVE_REASON_BYTES, MAX_UNFINISHED_MOVES, MailboxId, MoveChange, MoveId, MovePhase,
    MoveRecord, PartitionId, Refusal, StoreError, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    directory::{
        accounts,
        credentials::{decode, live, read},
        view::DirectoryChange,
    },
    error::Stop,
    keys,
    tagged::Message,
};

/// The records in memory.
#[derive(Debug, Default)]
pub(crate) struct MoveIndex {
    pub(crate) records: BTreeMap<MailboxId, MoveRecord>,
    /// In the order of their requests.
    unfinished: BTreeSet<(Timestamp, MailboxId)>,
}

impl MoveIndex {
    pub(crate) fn set(&mut self, mailbox: MailboxId, record: Option<MoveRecord>) {
        if let Some(old) = self.records.remove(&mailbox) {
            self.unfinished.remove(&(old.requested, mailbox));
        }
        if let Some(record) = record {
            if !record.phase.is_finished() {
                self.unfinished.insert((record.requested, mailbox));
            }
            self.records.insert(mailbox, record);
        }
    }

    pub(crate) fn unfinished(&self) -> Vec<MoveRecord> {
        self.unfinished.iter().filter_map(|(_, mailbox)| self.records.get(mailbox)).cloned().collect()
    }
}

/// Applies [`Op::ChangeMove`](crate::Op::ChangeMove).
pub(crate) fn change(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    change: MoveChange,
    at: Timestamp,
) -> Result<Applied, Stop> {
    use MovePhase::{Copying, Done, Queued, Switched, Undoing, Undone};
    let known = read::<MoveRecord>(txn, keys::MOVE, mailbox)?;
    let id = match &change {
        MoveChange::Request { to, partitions } => return request(txn, mailbox, known, *to, *partitions, at),
        MoveChange::Start(id)
        | MoveChange::Retry { id, .. }
        | MoveChange::Switch { id, .. }
        | MoveChange::Cancel { id, .. }
        | MoveChange::Finish(id) => *id,
    };
    let conflict = |text: &str| Stop::from(Refusal::Conflict(text.to_owned()));
    let mut record = known
        .filter(|known| known.id == id)
        .ok_or_else(|| conflict("this is not the mailbox's latest move"))?;
    let phase = match (change, record.phase) {
        (MoveChange::Start(_), Queued) => Copying,
        (MoveChange::Retry { attempt, .. }, Copying) if attempt == record.attempt => {
            record.attempt = attempt.saturating_add(1);
            Copying
        }
        (MoveChange::Switch { attempt, .. }, Copying) if attempt == record.attempt => {
            accounts::relocate(txn, mailbox, record.to)?;
            Switched
        }
        (MoveChange::Cancel { mut reason, .. }, phase @ (Queued | Copying)) => {
            reason.truncate(reason.floor_char_boundary(MAX_MOVE_REASON_BYTES));
            record.reason = reason;
            if phase == Queued { Undone } else { Undoing }
        }
        (MoveChange::Cancel { .. }, Switched | Done) => {
            return Err(conflict("the mailbox is already in its new partition; move it back instead"));
        }
        (MoveChange::Finish(_), Switched) => Done,
        (MoveChange::Finish(_), Undoing) => Undone,
        // Repeated changes.
        (MoveChange::Retry { attempt, .. }, Copying) if attempt < record.attempt => return Ok(Applied::Done),
        (MoveChange::Start(_), Copying)
        | (MoveChange::Switch { .. }, Switched | Done)
        | (MoveChange::Cancel { .. }, Undoing | Undone)
        | (MoveChange::Finish(_), Done | Undone) => return Ok(Applied::Done),
        _ => return Err(conflict("the move is at another step")),
    };
    if phase != record.phase {
        (record.phase, record.changed) = (phase, at);
    }
    if phase.is_finished() {
        count_unfinished(txn, -1)?;
    }
    put(txn, record);
    Ok(Applied::Done)
}

fn request(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    previous: Option<MoveRecord>,
    to: PartitionId,
    partitions: u32,
    at: Timestamp,
) -> Result<Applied, Stop> {
    let entry = live(txn, mailbox)?.ok_or_else(|| Refusal::NotFound("the mailbox".to_owned()))?;
    let (address, from) = (&entry.record.address, entry.record.partition);
    if !(1..=partitions).contains(&to.0) {
        return Err(Refusal::NotFound(format!("partition {to} (the cluster has 1 to {partitions})")).into());
    }
    if let Some(previous) = previous.as_ref().filter(|previous| !previous.phase.is_finished()) {
        let text = format!(
            "mailbox {address} is already being moved to partition {}; wait until that move has ended",
            previous.to
        );
        return Err(Refusal::Conflict(text).into());
    }
    if to == from {
        return Err(Refusal::Conflict(format!("mailbox {address} is already in partition {to}")).into());
    }
    if count_unfinished(txn, 1)? > MAX_UNFINISHED_MOVES {
        let text = format!("{MAX_UNFINISHED_MOVES} moves are unfinished; wait until some have ended");
        return Err(Refusal::Conflict(text).into());
    }
    let (id, home) =
        previous.map_or((MoveId(1), from), |previous| (MoveId(previous.id.0 + 1), previous.home));
    let (phase, reason) = (MovePhase::Queued, String::new());
    put(
        txn,
        MoveRecord { mailbox, id, from, to, phase, attempt: 0, requested: at, changed: at, reason, home },
    );
    Ok(Applied::MoveRequested(id))
}

/// Applies [`TakeOverStep::SettleMove`](crate::TakeOverStep::SettleMove) in the directory.
pub(crate) fn settle(
    txn: &mut Txn<'_>,
    (mailbox, id): (MailboxId, MoveId),
    holder: PartitionId,
    at: Timestamp,
) -> Result<Applied, Stop> {
    let assigned = accounts::mailbox_entry(txn, mailbox)?.record.partition;
    if assigned != holder {
        accounts::relocate(txn, mailbox, holder)?;
    }
    let known = read::<MoveRecord>(txn, keys::MOVE, mailbox)?;
    if known.as_ref().is_some_and(|known| !known.phase.is_finished()) {
        count_unfinished(txn, -1)?;
    }
    let home = known.as_ref().map_or(assigned, |known| known.home);
    let (from, to, requested) = match known {
        Some(known) if known.id == id && [known.from, known.to].contains(&holder) => {
            (known.from, known.to, known.requested)
        }
        _ => (assigned, holder, at),
    };
    let (phase, reason) = if holder == from {
        (MovePhase::Undone, "interrupted by a failover".to_owned())
    } else {
        (MovePhase::Done, String::new())
    };
    put(txn, MoveRecord { mailbox, id, from, to, phase, attempt: 0, requested, changed: at, reason, home });
    Ok(Applied::Done)
}

/// Cancels the move of a mailbox that has just been deleted, unless it is past its switch. The partition of a deleted
/// mailbox therefore never changes, and a purge cannot miss its mail.
pub(crate) fn cancel_deleted(txn: &mut Txn<'_>, mailbox: MailboxId, at: Timestamp) -> Result<(), Stop> {
    if let Some(MoveRecord { id, phase: MovePhase::Queued | MovePhase::Copying, .. }) =
        read::<MoveRecord>(txn, keys::MOVE, mailbox)?
    {
        change(txn, mailbox, MoveChange::Cancel { id, reason: "the mailbox was deleted".to_owned() }, at)?;
    }
    Ok(())
}

/// Removes the record of a mailbox that is forgotten. Refused while a driver needs it to clean up.
pub(crate) fn forget(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<(), Stop> {
    let Some(record) = read::<MoveRecord>(txn, keys::MOVE, mailbox)? else { return Ok(()) };
    if !record.phase.is_finished() {
        return Err(Refusal::Conflict("the mailbox has an unfinished move".to_owned()).into());
    }
    txn.remove(keys::mailbox(keys::MOVE, mailbox));
    txn.effects.directory.push(DirectoryChange::Move(mailbox, None));
    Ok(())
}

fn put(txn: &mut Txn<'_>, record: MoveRecord) {
    txn.put(keys::mailbox(keys::MOVE, record.mailbox), record.to_tagged());
    txn.effects.directory.push(DirectoryChange::Move(record.mailbox, Some(record)));
    txn.effects.changes.push(Change::Directory);
}

/// Returns the new count.
fn count_unfinished(txn: &mut Txn<'_>, step: i64) -> Result<u64, StoreError> {
    let key = vec![keys::UNFINISHED_MOVES];
    let count: u64 = txn.get(&key)?.map_or(Ok(0), |value| records::decode(&value))?;
    let count = count.checked_add_signed(step).expect("a move is counted before it finishes");
    txn.put(key, records::encode(&count));
    Ok(count)
}

/// Adds a change for all stored records, to rebuild the in-memory directory.
pub(crate) fn everything(view: &impl View, all: &mut Vec<DirectoryChange>) -> Result<(), StoreError> {
    view.scan(&[keys::MOVE], &[keys::MOVE], &mut |_, value| {
        let record: MoveRecord = decode(value)?;
        all.push(DirectoryChange::Move(record.mailbox, Some(record)));
        Ok(ControlFlow::Continue(()))
    })
}
