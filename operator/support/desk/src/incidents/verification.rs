//! The facts that verify a fix: whether the probes pass, and whether delayed mail has been delivered.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorumail_proto::admin::{ListQueueRequest, QueueClass, QueueEntry};
use tokio::time::timeout;

use super::{Incident, checks::Round};
use crate::{Desk, uptime::History};

/// Mail that arrived this shortly before an incident may have been delayed by it.
const DELAYED_FROM: SignedDuration = SignedDuration::from_mins(5);
/// Most entries of each queue that are read.
const MAX_QUEUED: u32 = 5000;

/// The facts of the step Verify.
#[derive(Debug, Clone, Default)]
pub struct Verification {
    /// What still fails, as sentences. Empty if the probes pass.
    pub problems: Vec<String>,
    /// Queued messages that arrived during the incident; `None` if the queues cannot be read.
    pub delayed: Option<usize>,
}

/// Checks now whether the service works and its delayed mail has been delivered. Takes at most about `limit`.
pub async fn verify(desk: &Desk, incident: &Incident, limit: Duration) -> Verification {
    let queue = |class: QueueClass| {
        let request = ListQueueRequest { class: class.into(), limit: MAX_QUEUED, ..Default::default() };
        async move { timeout(limit, desk.admin.list_queue(request)).await.ok()?.ok() }
    };
    let (round, history, local, remote) = tokio::join!(
        Round::run(desk, limit),
        History::load(desk),
        queue(QueueClass::Local),
        queue(QueueClass::Remote)
    );
    let history = history.unwrap_or_default();
    let mut problems = round.problems(&history.reached);
    if problems.is_empty() && (!history.down.is_empty() || round.quorum.is_none()) {
        problems.push("The monitor has not seen the service recover yet.".to_owned());
    }
    let status = &incident.status;
    let until = status.fixed.iter().chain(&status.recovered).map(|time| time.0).max();
    let period =
        (incident.started() - DELAYED_FROM).as_second()..=until.unwrap_or(Timestamp::MAX).as_second();
    let is_delayed = |entry: &&QueueEntry| {
        period.contains(&(entry.arrived_at / 1000))
            && (desk.covers(&entry.reverse_path)
                || entry.recipients.iter().any(|one| desk.covers(&one.address)))
    };
    let delayed = local.zip(remote).map(|(local, remote)| {
        let ids = local.iter().chain(&remote).filter(is_delayed).map(|entry| &entry.id);
        ids.collect::<std::collections::BTreeSet<_>>().len()
    });
    Verification { problems, delayed }
}
