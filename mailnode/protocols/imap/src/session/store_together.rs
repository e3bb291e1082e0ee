//! Executes pipelined STOREs that differ only in their UIDs as one change.
//!
//! Clients such as mbsync send a command for each message, and each change waits for a majority of disks.

use std::time::Instant;

use quorumail_listener::pipelining;

use super::{Reply, Session, Stop, messages::CHANGED_AT_ONCE};
use crate::{
    Closed,
    command::{Command, Store, Tagged},
    parse,
    sequence::{Bound, SequenceSet},
};

/// The command, if it has no response besides its tag, and names the same messages whenever it runs.
fn joinable(command: &Command) -> Option<&Store> {
    let Command::Store(store) = command else { return None };
    let is_fixed = !store.set.is_saved() && store.set.0.iter().all(|(a, b)| ![a, b].contains(&&Bound::Last));
    (store.uid && store.silent && store.unchanged_since.is_none() && is_fixed).then_some(store)
}

impl Session {
    /// `first` and the commands directly after it that make the same change, each with its tag. `None` if none follows.
    pub(super) fn take_like_stores(&mut self, first: &Tagged) -> Option<Vec<(String, Store)>> {
        // With CONDSTORE, a silent STORE has responses too.
        let change = joinable(&first.command).filter(|_| self.view.is_some() && !self.condstore)?;
        let like = |frame: &bytes::Bytes| {
            let Tagged { tag, command } = parse::parse_with(frame, self.enabled.utf8).ok()?;
            let store = joinable(&command)?;
            (store.change == change.change && store.flags == change.flags).then(|| (tag, store.clone()))
        };
        let later = std::iter::from_fn(|| self.connection.framer.next_command_if(like));
        let mut stores: Vec<_> = later.take(CHANGED_AT_ONCE - 1).collect();
        if stores.is_empty() {
            return None;
        }
        stores.insert(0, (first.tag.clone(), change.clone()));
        Some(stores)
    }

    /// Answers the commands that [`Session::take_like_stores`] has returned.
    pub(super) async fn store_together(&mut self, stores: Vec<(String, Store)>) -> Result<(), Closed> {
        let began = Instant::now();
        let set = SequenceSet(stores.iter().flat_map(|(_, store)| store.set.0.iter().copied()).collect());
        let all = Command::Store(Store { set, ..stores[0].1.clone() });
        let (name, scope) = (all.name(), self.read_scope());
        let is_stored = match pipelining::run(scope, self.execute(&stores[0].0, all)).await {
            Ok(_) => true,
            Err(Stop::Refused(_)) => false,
            Err(Stop::Closed(closed)) => return Err(closed),
        };
        for (tag, store) in stores {
            if is_stored {
                self.complete(&tag, name, began, Ok(Reply::ok("stored")))?;
            } else {
                // A refusal may be due to one message. Repeating a STORE is harmless.
                self.tagged(Tagged { tag, command: Command::Store(store) }).await?;
            }
        }
        Ok(())
    }
}
