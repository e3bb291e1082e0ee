//! Drives the takeover of a cluster that was started from the backup and archive of another one. ADR 45.
//!
//! The driver keeps no state: it may be dropped at any point, and several may run at once. It reaches the groups only
//! through [`Successor`], so the server and the simulation run the same code.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use quorumail_store::{
    Applied, Directory, Founding, MailboxId, MoveId, MovePhase, MoveRecord, Operation, PartitionId,
    ResidenceState, TakeOverStep, TakeoverState,
};

use crate::MailboxCopies;

const DIRECTORY: u32 = 0;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Failed attempts for each warning. The first ones fail while leaders are elected.
const FAILURES_PER_WARNING: u64 = 25;

/// The new cluster, as one of its nodes reaches it. Each call has a timeout.
pub trait Successor: Sync {
    /// Proposes a command with a new id. After an error it may have been applied, or may still be.
    fn execute(&self, group: u32, operation: Operation) -> BoxFuture<'_, Result<Applied, String>>;

    /// What [`Store::query_bytes`](quorumail_store::Store::query_bytes) returns on a current replica.
    fn read(&self, group: u32, query: Bytes) -> BoxFuture<'_, Result<Bytes, String>>;

    /// This node's directory once it is current, and the number of partitions.
    fn current_directory(&self) -> BoxFuture<'_, Result<(Directory, u32), String>>;
}

/// Returns once the node's directory has the founding `successor`. Nothing else may change mail until then.
pub fn run(cluster: &dyn Successor, successor: Founding, new_uid_validity: bool) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let (driver, mut failures) = (Driver { cluster, successor, new_uid_validity }, 0_u64);
        while let Err(reason) = driver.attempt().await {
            failures += 1;
            if failures.is_multiple_of(FAILURES_PER_WARNING) {
                tracing::warn!(reason, "a step of the takeover failed; will retry");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    })
}

struct Driver<'a> {
    cluster: &'a dyn Successor,
    successor: Founding,
    new_uid_validity: bool,
}

impl Driver<'_> {
    async fn attempt(&self) -> Result<(), String> {
        let (directory, partitions) = self.cluster.current_directory().await?;
        if directory.founding() == Some(self.successor) {
            return Ok(());
        }
        self.settle_moves(&directory, partitions).await?;
        try_join_all((1..=partitions).map(|partition| self.prepare(partition))).await?;
        let states = self.states(partitions).await?;
        let is_lossless =
            states.into_iter().all(|state| state.succession.is_some_and(|done| done.is_lossless));
        self.step(DIRECTORY, TakeOverStep::Directory { is_lossless }).await?;
        self.cluster.current_directory().await?;
        tracing::info!(is_lossless, "the takeover is complete");
        Ok(())
    }

    async fn step(&self, group: u32, step: TakeOverStep) -> Result<Applied, String> {
        self.cluster.execute(group, Operation::TakeOver { successor: self.successor, step }).await
    }

    async fn prepare(&self, partition: u32) -> Result<(), String> {
        let step = TakeOverStep::Partition { new_uid_validity: self.new_uid_validity };
        while self.step(partition, step.clone()).await? == Applied::More {}
        Ok(())
    }

    /// Of partitions 1 to `partitions`.
    async fn states(&self, partitions: u32) -> Result<Vec<TakeoverState>, String> {
        let read = |partition| self.cluster.read(partition, Bytes::from_static(TakeoverState::QUERY));
        let replies = try_join_all((1..=partitions).map(read)).await?;
        replies.iter().map(|reply| TakeoverState::decode(reply)).collect()
    }

    async fn settle_moves(&self, directory: &Directory, partitions: u32) -> Result<(), String> {
        let states = self.states(partitions).await?;
        let is_begun = |state: &TakeoverState| {
            state.succession.as_ref().is_some_and(|known| known.successor == self.successor)
        };
        if states.iter().any(is_begun) {
            return Ok(());
        }
        // Two equal reads show the partitions as they were at one instant.
        if states != self.states(partitions).await? {
            return Err("another node is settling mailbox moves".to_owned());
        }
        for (group, step) in settlements(directory, states) {
            self.step(group, step).await?;
        }
        Ok(())
    }
}

/// The steps after which all groups agree on where each mailbox is. A holder comes before the other groups, so a plan
/// that is made after some of the steps names the same holder.
fn settlements(directory: &Directory, states: Vec<TakeoverState>) -> Vec<(u32, TakeOverStep)> {
    let deleted = directory.deleted().into_iter().map(|deleted| deleted.record);
    let records = directory.mailboxes().into_iter().chain(deleted);
    let assigned: BTreeMap<_, _> = records.map(|record| (record.id, record.partition.0)).collect();
    let moves = directory.moves();
    let mut latest: BTreeMap<_, _> = moves.iter().map(|record| (record.mailbox, record.id)).collect();
    let (mut copies, mut partitions) = (MailboxCopies::default(), 0);
    copies.set_moves(moves);
    for state in states {
        for (mailbox, residence) in &state.residences {
            let id = latest.entry(*mailbox).or_insert(residence.id);
            *id = residence.id.max(*id);
        }
        partitions += 1;
        copies.set_residences(partitions, state.residences);
    }
    let mut steps = Vec::new();
    for (mailbox, id) in latest {
        let Some(&assigned) = assigned.get(&mailbox) else { continue };
        let record = directory.mailbox_move(mailbox);
        steps.extend(MovedMailbox { copies: &copies, partitions, mailbox, id, assigned, record }.steps());
    }
    steps
}

struct MovedMailbox<'a> {
    copies: &'a MailboxCopies,
    partitions: u32,
    mailbox: MailboxId,
    /// The latest move that any group has recorded.
    id: MoveId,
    /// The partition that the directory names.
    assigned: u32,
    record: Option<MoveRecord>,
}

impl MovedMailbox<'_> {
    fn steps(&self) -> Vec<(u32, TakeOverStep)> {
        let Self { mailbox, id, assigned, .. } = *self;
        let holder = match self.copies.locate(mailbox, Some(assigned)) {
            _ if self.has_ended_in(assigned) => assigned,
            Ok(holder) => holder,
            Err(gap) if gap.is_complete => gap.group,
            Err(_) => {
                tracing::error!(
                    mailbox = mailbox.0,
                    "no partition has all of a mailbox that was being moved; it stays unavailable until it is deleted and restored from a backup"
                );
                return Vec::new();
            }
        };
        let home = self.record.as_ref().map_or(assigned, |record| record.home.0);
        let has_other_copy = |partition: &u32| match self.state(*partition) {
            _ if *partition == holder || self.has_ended_in(*partition) => false,
            Some(state) => !matches!(state, ResidenceState::Away { .. }),
            None => *partition == home,
        };
        let others: Vec<u32> = (1..=self.partitions).filter(has_other_copy).collect();
        let is_served = self.state(holder).is_none_or(|state| *state == ResidenceState::Resident);
        if holder == assigned && is_served && others.is_empty() && self.is_recorded() {
            return Vec::new();
        }
        let step = TakeOverStep::SettleMove { mailbox, id, holder: PartitionId(holder) };
        [holder].into_iter().chain(others).chain([DIRECTORY]).map(|group| (group, step.clone())).collect()
    }

    fn state(&self, partition: u32) -> Option<&ResidenceState> {
        self.copies.residence(self.mailbox, partition).map(|residence| &residence.state)
    }

    /// Whether the partition kept or received the mailbox in the latest move. That is also true of a target that refused
    /// the move because it had stray mail, which must be neither served nor removed.
    fn has_ended_in(&self, partition: u32) -> bool {
        let residence = self.copies.residence(self.mailbox, partition);
        residence.is_some_and(|known| known.id == self.id && known.state == ResidenceState::Resident)
    }

    /// Whether the directory has the latest move, and that has either ended or begun nowhere.
    fn is_recorded(&self) -> bool {
        let mut residences =
            (1..=self.partitions).filter_map(|partition| self.copies.residence(self.mailbox, partition));
        let is_begun = residences.any(|known| known.id == self.id);
        self.record.as_ref().is_some_and(|record| {
            record.id == self.id
                && (record.phase.is_finished() || (record.phase == MovePhase::Queued && !is_begun))
        })
    }
}
