//! The steps of a move in its source and target: the transitions of a mailbox's [`Residence`].
//!
//! Drivers may repeat a step, and a deposed driver's step may arrive at any later time. The move's id and the freeze's
//! attempt only grow, so such a step either changes nothing or is refused.

use bytes::Bytes;

use super::{MAX_LOGGED_CHANGES, admission, residence, save, transfer};
use crate::{
    Applied, Change, MailboxId, MoveId, MoveStep, PartitionId, Refusal, Residence,
    ResidenceState::{Arriving, Away, Leaving, Resident},
    StoreError,
    body_store::body_table::Arrived,
    database::txn::Txn,
    emails,
    error::Stop,
    keys,
    mailboxes::folders,
};

/// Applies [`Op::StepMove`](crate::Op::StepMove).
pub(crate) fn step(
    txn: &mut Txn<'_>,
    group: u32,
    (mailbox, id): (MailboxId, MoveId),
    step: MoveStep,
    arrived: Arrived,
) -> Result<Applied, Stop> {
    let misfit =
        || Stop::from(Refusal::Conflict(format!("move {id} of mailbox {mailbox} is at another step")));
    let known = residence(txn, mailbox)?;
    if known.as_ref().is_some_and(|known| known.id > id) {
        return Err(misfit());
    }
    let is_begun = known.as_ref().is_some_and(|known| known.id == id);
    // A body's id is the index of its command.
    let index = arrived.id.0;
    let state = match (step, known.map_or(Resident, |known| known.state), is_begun) {
        (MoveStep::Track, Resident, false) => Leaving { changes: 0, attempt: 0, is_frozen: false },
        (MoveStep::Freeze { attempt, max_changes }, Leaving { changes, attempt: first, .. }, true)
            if attempt >= first =>
        {
            if changes > max_changes.min(MAX_LOGGED_CHANGES) {
                return Err(Refusal::OverQuota.into());
            }
            Leaving { changes, attempt, is_frozen: true }
        }
        (MoveStep::Thaw { attempt }, Leaving { changes, attempt: first, .. }, true) if attempt > first => {
            Leaving { changes, attempt, is_frozen: false }
        }
        (MoveStep::Release { to }, Leaving { is_frozen: true, .. }, true) => {
            announce(txn, group, mailbox)?;
            Away { to }
        }
        (MoveStep::Resume, Leaving { .. }, true) => {
            admission::keep_outcomes(txn, mailbox, index);
            Resident
        }
        // Also if the move never got here, so that a late `Track` is refused.
        (MoveStep::Resume, Resident, _) => Resident,

        // The copy would mix with mail that should not be here, and undoing it would remove that mail.
        (MoveStep::Prepare, Resident, false) if folders::mailbox_head(txn, mailbox)?.is_some() => {
            return Err(
                Refusal::Invalid(format!("partition {group} already has mail of this mailbox")).into()
            );
        }
        (MoveStep::Discard { .. }, Resident, _) if folders::mailbox_head(txn, mailbox)?.is_some() => Resident,
        (MoveStep::Prepare, Resident | Away { .. }, false) => {
            Arriving { cursor: Bytes::new(), messages: 0, bytes: 0, is_complete: false }
        }
        (MoveStep::Body(source), Arriving { cursor, messages, bytes, is_complete }, true) => {
            let bytes = bytes + transfer::add_body(txn, mailbox, source, arrived)?;
            Arriving { cursor, messages, bytes, is_complete }
        }
        (
            MoveStep::Records { from, next, records, is_last },
            Arriving { cursor, messages, bytes, is_complete },
            true,
        ) if from == cursor => {
            let messages = transfer::write(txn, mailbox, records, messages)?;
            if is_last {
                transfer::verify(txn, mailbox, messages)?;
            }
            let is_complete = is_last || (is_complete && next == cursor);
            Arriving { cursor: next, messages, bytes, is_complete }
        }
        (MoveStep::Open, Arriving { is_complete: true, .. }, true) => {
            admission::keep_outcomes(txn, mailbox, index);
            emails::discard_index(txn, mailbox)?;
            announce(txn, group, mailbox)?;
            Resident
        }
        (MoveStep::Discard { to }, Arriving { .. }, true)
        | (MoveStep::Discard { to }, Resident | Away { .. }, false) => Away { to },

        (MoveStep::Clean, Resident, true) => return transfer::clean(txn, mailbox, false),
        (MoveStep::Clean, Away { .. }, true) => return transfer::clean(txn, mailbox, true),

        // Repeated steps.
        (MoveStep::Track | MoveStep::Thaw { .. }, Leaving { .. }, true)
        | (MoveStep::Release { .. } | MoveStep::Discard { .. }, Away { .. }, true)
        | (MoveStep::Prepare, Arriving { .. }, true)
        | (MoveStep::Open, Resident, true) => return Ok(Applied::Done),
        _ => return Err(misfit()),
    };
    save(txn, mailbox, &Residence { id, state });
    Ok(Applied::Done)
}

/// Applies [`TakeOverStep::SettleMove`](crate::TakeOverStep::SettleMove) in a partition, at log index `index`.
pub(crate) fn settle(
    txn: &mut Txn<'_>,
    group: u32,
    (mailbox, id): (MailboxId, MoveId),
    holder: PartitionId,
    index: u64,
) -> Result<Applied, Stop> {
    if group == holder.0 {
        admission::keep_outcomes(txn, mailbox, index);
        if !super::serves(txn, mailbox)? {
            emails::discard_index(txn, mailbox)?;
        }
    }
    // The cleanup starts over, because it may now cover more keys.
    txn.remove(keys::mailbox(keys::MOVE_CLEANUP, mailbox));
    let state = if group == holder.0 { Resident } else { Away { to: holder } };
    save(txn, mailbox, &Residence { id, state });
    Ok(Applied::Done)
}

/// Like [`MoveStep::Clean`], for whichever move has ended here last.
pub(crate) fn clean_settled(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<Applied, Stop> {
    match residence(txn, mailbox)?.map(|known| known.state) {
        Some(Resident) => transfer::clean(txn, mailbox, false),
        Some(Away { .. }) => transfer::clean(txn, mailbox, true),
        _ => Ok(Applied::Done),
    }
}

/// Wakes the mailbox's watchers, so that they follow it.
fn announce(txn: &mut Txn<'_>, group: u32, mailbox: MailboxId) -> Result<(), StoreError> {
    txn.effects.changes.push(Change::FolderList { group, mailbox });
    for folder in folders::folders(txn, mailbox)? {
        txn.effects.changes.push(Change::Folder { group, mailbox, folder: folder.id });
    }
    Ok(())
}
