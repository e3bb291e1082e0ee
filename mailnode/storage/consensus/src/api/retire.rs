//! Retires a corrupt journal segment, so that no log depends on it any longer.
//!
//! A corrupt entry, vote or mark cannot be repaired individually, because another replica's log has different terms,
//! votes and marks. But their combined effect is in memory, read while they were intact, and the applied entries are in
//! the state machine. So the segment is released like any old one: the state machine is checkpointed, the logs are
//! purged past the segment, each group writes its base record from memory, and the floor advances. The replica loses
//! nothing and may vote throughout. A follower that lacks purged entries receives a snapshot.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::api::node::Consensus;
use crate::machine::MachineError;
use crate::replica::group::Group;
use crate::runtime::offload;
use crate::storage::checkpoint;

/// How long the engines may take to purge their logs past the segment.
const PURGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks whether they have.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Consensus {
    /// Ensures that no log needs a record in this segment of the journal or an earlier one. If it is the newest
    /// segment, it is sealed first. Durable on return.
    ///
    /// # Errors
    /// When a group still needs the segment, for example for entries that are not applied yet. Nothing is lost then;
    /// try again later.
    pub fn retire_log(&self, segment: u64) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let core = &self.0.core;
            let is_retired = || core.journal.stats().floor > segment;
            if is_retired() {
                return Ok(());
            }
            let groups = core.groups();
            if core.journal.last_of_log(0) <= segment {
                self.leave_newest(&groups, segment).await?;
            }
            // The checkpoint is certain to cover only the entries that were applied before it began.
            let covered: Vec<Option<u64>> =
                groups.iter().map(|group| group.applied.borrow().last.map(|id| id.index)).collect();
            let machine = core.machine.clone();
            let checkpoint =
                offload(move || machine.checkpoint()).await.map_err(|error| error.to_string())?;
            checkpoint
                .inspect_err(|error: &MachineError| core.fatal.report(error.to_string()))
                .map_err(|error| error.to_string())?;
            for (group, applied) in groups.iter().zip(covered) {
                let point = applied.and_then(|applied| group.log.purge_point(applied, u64::MAX, segment + 1));
                if let Some(upto) = point {
                    checkpoint::purge_upto(group, upto).await;
                }
            }
            let since = Instant::now();
            let needs = |segment_of: Option<u64>| segment_of.is_some_and(|oldest| oldest <= segment);
            while let Some(group) = groups.iter().find(|group| needs(group.log.oldest_segment())) {
                if since.elapsed() > PURGE_TIMEOUT {
                    return Err(format!(
                        "group {} has entries in the segment that are not applied or are still being sent",
                        group.id.0
                    ));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            self.0.checkpointer.move_floor().await;
            if is_retired() {
                Ok(())
            } else {
                Err("failed to advance the journal floor past the segment".into())
            }
        })
    }

    /// Ends the newest segment of the log, and begins the next one with a record.
    async fn leave_newest(&self, groups: &[Arc<Group>], segment: u64) -> Result<(), String> {
        let journal = &self.0.core.journal;
        journal.end_segment(segment).map_err(|error| error.to_string())?;
        let group = groups.first().ok_or("this node has no replica that could write to the next segment")?;
        group.log.write_base().await.ok_or("the node is being stopped")?;
        match journal.last_of_log(0) > segment {
            true => Ok(()),
            false => Err(format!("there is no segment {segment} yet")),
        }
    }
}
