//! What a move adds to the ordinary commands of a mailbox: their refusal where it is not writable, the source's log of
//! the keys that they change, and their outcomes, which follow the mailbox so that a repeated command is applied once.

use std::{collections::BTreeSet, ops::ControlFlow};

use bytes::Bytes;
use quorumail_journal::mutation::{self, Mutation};

use super::{MAX_LOGGED_CHANGES, layout, residence, save};
use crate::{
    Applied, CommandId, MailboxId, REMEMBERED_COMMANDS, Refusal, Residence, ResidenceState, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    keys,
};

/// Outcomes that one command removes.
const DROPPED_AT_ONCE: usize = 1000;

/// A command's mailbox, and what the partition knows about its moves.
pub(crate) struct Admission {
    pub(crate) mailbox: Option<MailboxId>,
    residence: Option<Residence>,
}

impl Admission {
    pub(crate) fn of(txn: &Txn<'_>, mailbox: Option<MailboxId>) -> Result<Self, StoreError> {
        let residence = mailbox.map_or(Ok(None), |mailbox| residence(txn, mailbox))?;
        Ok(Self { mailbox, residence })
    }

    /// Why the partition does not take the command.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        match &self.residence.as_ref()?.state {
            ResidenceState::Resident | ResidenceState::Leaving { is_frozen: false, .. } => None,
            ResidenceState::Leaving { .. } | ResidenceState::Arriving { .. } => Some(Refusal::Moving),
            ResidenceState::Away { .. } if mutation::is(Mutation::AcceptAfterMove) => None,
            ResidenceState::Away { .. } => Some(Refusal::Moved),
        }
    }

    /// The outcome that the command had in the mailbox's previous partition.
    pub(crate) fn moved_outcome(&self, txn: &Txn<'_>, id: CommandId) -> Result<Option<Bytes>, StoreError> {
        let (Some(mailbox), Some(_)) = (self.mailbox, &self.residence) else { return Ok(None) };
        Ok(txn.get(&layout::outcome_key(mailbox, id))?.map(|outcome| Bytes::copy_from_slice(&outcome)))
    }

    /// To be called after the command at `index` was executed, before the next [`Txn::mark`].
    pub(crate) fn finish(
        self,
        txn: &mut Txn<'_>,
        id: CommandId,
        index: u64,
        outcome: &[u8],
    ) -> Result<(), StoreError> {
        let (Some(mailbox), Some(mut residence)) = (self.mailbox, self.residence) else { return Ok(()) };
        let ResidenceState::Leaving { changes, .. } = &mut residence.state else {
            return expire_outcomes(txn, mailbox, index);
        };
        if *changes > MAX_LOGGED_CHANGES || mutation::is(Mutation::ForgetChangesDuringMove) {
            return Ok(());
        }
        txn.put(layout::outcome_key(mailbox, id), outcome);
        let written: BTreeSet<Vec<u8>> =
            txn.written_keys().filter(|key| layout::belongs(key, mailbox)).map(<[u8]>::to_vec).collect();
        for key in written {
            *changes += 1;
            txn.put(layout::log_key(mailbox, *changes), key);
        }
        save(txn, mailbox, &residence);
        Ok(())
    }
}

/// Keeps the mailbox's moved outcomes for as long as those of a command at `index`.
pub(super) fn keep_outcomes(txn: &mut Txn<'_>, mailbox: MailboxId, index: u64) {
    let expiry = index.saturating_add(REMEMBERED_COMMANDS);
    txn.put(keys::mailbox(keys::MOVED_OUTCOMES_EXPIRY, mailbox), records::encode(&expiry));
}

fn expire_outcomes(txn: &mut Txn<'_>, mailbox: MailboxId, index: u64) -> Result<(), StoreError> {
    if let Some(expiry) = txn.get(&keys::mailbox(keys::MOVED_OUTCOMES_EXPIRY, mailbox))?
        && records::decode::<u64>(&expiry)? <= index
    {
        drop_outcomes(txn, mailbox)?;
    }
    Ok(())
}

/// Removes the mailbox's moved outcomes. [`Applied::More`] if some may be left.
pub(crate) fn drop_outcomes(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<Applied, StoreError> {
    let expiry = keys::mailbox(keys::MOVED_OUTCOMES_EXPIRY, mailbox);
    if txn.get(&expiry)?.is_none() {
        return Ok(Applied::Done);
    }
    let prefix = keys::mailbox(keys::MOVED_OUTCOME, mailbox);
    let mut found = Vec::new();
    txn.scan(&prefix, &prefix, &mut |key, _| {
        found.push(key.to_vec());
        Ok(if found.len() < DROPPED_AT_ONCE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    let has_more = found.len() == DROPPED_AT_ONCE;
    found.into_iter().for_each(|key| txn.remove(key));
    if has_more {
        return Ok(Applied::More);
    }
    txn.remove(expiry);
    Ok(Applied::Done)
}
