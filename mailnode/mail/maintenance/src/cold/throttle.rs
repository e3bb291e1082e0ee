//! Limits background work to a share of the time, and to a smaller one while the node's replicas change.

use std::time::Duration;

use quorumail_store::Change;
use tokio::{sync::broadcast::Receiver, time::Instant};

/// Work shorter than this adds up before a pause.
const MIN_WORK: Duration = Duration::from_millis(20);
/// A step that took longer has waited for the network or the disk.
const MAX_WORK: Duration = Duration::from_millis(500);
/// The node counts as busy for this long after a change.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// The length of a pause, as a multiple of the work before it.
#[derive(Clone, Copy)]
pub(crate) struct Pauses {
    pub(crate) busy: u32,
    pub(crate) idle: u32,
}

pub(crate) struct Throttle {
    changes: Receiver<Change>,
    busy_until: Instant,
    working_since: Instant,
}

impl Throttle {
    pub(crate) fn new(changes: Receiver<Change>) -> Self {
        Self { changes, busy_until: Instant::now(), working_since: Instant::now() }
    }

    /// To be called when work resumes after a wait.
    pub(crate) fn resume(&mut self) {
        self.working_since = Instant::now();
    }

    /// To be called after each step.
    pub(crate) async fn pause(&mut self, pauses: Pauses) {
        let worked = self.working_since.elapsed().min(MAX_WORK);
        if worked < MIN_WORK {
            return;
        }
        if !self.changes.is_empty() {
            self.changes = self.changes.resubscribe();
            self.busy_until = Instant::now() + BUSY_INTERVAL;
        }
        let factor = if Instant::now() < self.busy_until { pauses.busy } else { pauses.idle };
        tokio::time::sleep(worked * factor).await;
        self.resume();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_pauses_longer_while_mail_changes() {
        let (sender, changes) = tokio::sync::broadcast::channel(1);
        let mut throttle = Throttle::new(changes);
        for (is_busy, seconds) in [(false, 1), (true, 4), (false, 1)] {
            if is_busy {
                sender.send(Change::Directory).unwrap();
            }
            tokio::time::sleep(Duration::from_secs(60)).await;
            let before = Instant::now();
            throttle.pause(Pauses { busy: 8, idle: 2 }).await;
            assert_eq!(before.elapsed().as_secs(), seconds);
        }
    }
}
