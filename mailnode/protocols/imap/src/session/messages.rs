//! What the commands on messages share: resolving a set of messages, and changing many of them in steps.

use std::{collections::VecDeque, sync::Arc};

use super::{Reply, Session, Stop};
use crate::{
    Failure, Mailbox,
    sequence::{Runs, SequenceSet},
    view::View,
};

/// Messages that one change names: a larger one is made in steps, so that nobody waits long for what others do.
pub(super) const CHANGED_AT_ONCE: usize = 1000;

impl Session {
    /// What every command on messages begins with: the newest state, as far as it may be told now, and the numbers of the
    /// messages that are meant.
    pub(super) async fn begin(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        set: &SequenceSet,
        uid: bool,
    ) -> Result<Runs, Stop> {
        self.sync(mailbox, uid).await?;
        self.selected().resolve(set, uid).map_err(|why| Reply::bad(why).into())
    }

    pub(super) fn writable(&mut self) -> Result<(), Stop> {
        if self.selected().folder.read_only {
            return Err(Failure::ReadOnly.into());
        }
        if self.selected().read_only {
            return Err(Reply::no("[READ-ONLY]", "the folder was opened read-only").into());
        }
        Ok(())
    }
}

/// Numbers whose messages are changed in steps.
pub(super) struct Steps(VecDeque<(u32, u32)>);

impl Steps {
    pub(super) fn new(numbers: Runs) -> Self {
        Self(numbers.0.into())
    }

    /// The UIDs of the next step, without those that are known to be gone.
    pub(super) fn next(&mut self, view: &View) -> Option<Vec<u32>> {
        let mut uids = Vec::new();
        while uids.len() < CHANGED_AT_ONCE
            && let Some((first, last)) = self.0.pop_front()
        {
            if first < last {
                self.0.push_front((first + 1, last));
            }
            let uid = view.uid_of(first);
            if !view.is_gone(uid) {
                uids.push(uid);
            }
        }
        (!uids.is_empty()).then_some(uids)
    }
}
