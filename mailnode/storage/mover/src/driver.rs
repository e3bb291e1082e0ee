//! Takes one move through its phases. After any failure it starts over from what the directory says.

use std::time::Duration;

use bytes::Bytes;
use quorumail_store::{
    Applied, MailboxId, MoveChange, MovePhase, MoveRecord, MoveStep, Op, Outcome, PartitionId, Refusal,
};
use tokio::time::{Instant, sleep};

use crate::{
    Cluster, Event, Settings,
    pace::{KEY_COST, Pace},
};

const DIRECTORY: u32 = 0;
/// For each command and query.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest and the longest wait after a failure. The mailbox may be frozen meanwhile.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Between two warnings about one move.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Keys that a cleanup step removes at most.
const CLEANED_KEYS: u64 = 1000;

/// Why a move did not get further.
pub(crate) enum Failure {
    /// Another try may succeed.
    Transient(String),
    /// The move must be undone.
    Fatal(String),
}

pub(crate) struct Driver<'a, C> {
    pub(crate) cluster: &'a C,
    pub(crate) settings: &'a Settings,
    pub(crate) pace: &'a Pace,
    /// As it was when the current try began.
    pub(crate) record: MoveRecord,
    /// Since when this driver has known the mailbox to be frozen.
    pub(crate) frozen_since: Option<Instant>,
    /// When the copy last grew.
    pub(crate) progressed: Instant,
}

impl<'a, C: Cluster> Driver<'a, C> {
    pub(crate) fn new(cluster: &'a C, settings: &'a Settings, pace: &'a Pace, record: MoveRecord) -> Self {
        Self { cluster, settings, pace, record, frozen_since: None, progressed: Instant::now() }
    }

    /// Returns the mailbox once its move is finished.
    pub(crate) async fn run(mut self) -> MailboxId {
        let (mut backoff, mut next_warning) = (MIN_BACKOFF, Instant::now());
        while let Some(record) = self.current() {
            if record.phase != self.record.phase {
                backoff = MIN_BACKOFF;
            }
            self.record = record;
            let result = match self.record.phase {
                MovePhase::Queued => self.start().await,
                MovePhase::Copying => self.copy_or_cancel().await,
                MovePhase::Switched => self.complete().await,
                MovePhase::Undoing => self.undo().await,
                MovePhase::Done | MovePhase::Undone => break,
            };
            let Err(Failure::Transient(reason) | Failure::Fatal(reason)) = result else { continue };
            // A step fails as a matter of course when its move has just been cancelled.
            if self.current().is_none_or(|current| current.phase != self.record.phase) {
                continue;
            }
            if Instant::now() >= next_warning {
                next_warning = Instant::now() + WARNING_INTERVAL;
                let (mailbox, phase) = (self.record.mailbox.0, self.record.phase);
                tracing::warn!(mailbox, ?phase, reason, "a step of a mailbox move failed; will retry");
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
        self.record.mailbox
    }

    /// The move as this node's directory has it now.
    pub(crate) fn current(&self) -> Option<MoveRecord> {
        let record = self.cluster.directory().mailbox_move(self.record.mailbox);
        record.filter(|record| record.id == self.record.id)
    }

    async fn start(&mut self) -> Result<(), Failure> {
        let MoveRecord { mailbox, id, from, to, .. } = self.record;
        self.change(MoveChange::Start(id)).await?;
        self.progressed = Instant::now();
        tracing::info!(
            mailbox = mailbox.0,
            from = from.0,
            to = to.0,
            "moving a mailbox to another partition"
        );
        Ok(())
    }

    async fn copy_or_cancel(&mut self) -> Result<(), Failure> {
        let reason = match self.copy().await {
            Err(Failure::Fatal(reason)) => reason,
            Err(Failure::Transient(reason)) if self.progressed.elapsed() >= self.settings.stall_timeout => {
                format!("no progress for {} s: {reason}", self.settings.stall_timeout.as_secs())
            }
            other => return other,
        };
        self.change(MoveChange::Cancel { id: self.record.id, reason }).await
    }

    /// The source is released first, so that it never answers a query after the target has taken a command.
    async fn complete(&mut self) -> Result<(), Failure> {
        let MoveRecord { mailbox, id, from, to, .. } = self.record;
        self.step(from, MoveStep::Release { to }).await?;
        self.step(to, MoveStep::Open).await?;
        self.end_pause();
        self.clean(to).await?;
        self.clean(from).await?;
        self.change(MoveChange::Finish(id)).await?;
        self.cluster.observe(Event::Done);
        tracing::info!(
            mailbox = mailbox.0,
            from = from.0,
            to = to.0,
            "a mailbox has moved to another partition"
        );
        Ok(())
    }

    /// The source comes first, because the target may be the reason.
    async fn undo(&mut self) -> Result<(), Failure> {
        let MoveRecord { mailbox, id, from, to, .. } = self.record;
        self.step(from, MoveStep::Resume).await?;
        self.end_pause();
        self.clean(from).await?;
        self.step(to, MoveStep::Discard { to: from }).await?;
        self.clean(to).await?;
        self.change(MoveChange::Finish(id)).await?;
        self.cluster.observe(Event::Undone);
        let reason = &self.record.reason;
        tracing::warn!(mailbox = mailbox.0, from = from.0, to = to.0, reason, "a mailbox move was undone");
        Ok(())
    }

    async fn clean(&self, partition: PartitionId) -> Result<(), Failure> {
        while self.step(partition, MoveStep::Clean).await? == Applied::More {
            self.pace.admit(CLEANED_KEYS * KEY_COST).await;
        }
        Ok(())
    }

    pub(crate) fn end_pause(&mut self) {
        if let Some(since) = self.frozen_since.take() {
            self.cluster.observe(Event::Paused(since.elapsed()));
        }
    }

    pub(crate) async fn change(&self, change: MoveChange) -> Result<(), Failure> {
        let op = Op::ChangeMove { mailbox: self.record.mailbox, change };
        self.propose(DIRECTORY, op, Bytes::new()).await?.map_err(refused)?;
        Ok(())
    }

    pub(crate) async fn step(&self, partition: PartitionId, step: MoveStep) -> Result<Applied, Failure> {
        self.propose(partition.0, self.op(step), Bytes::new()).await?.map_err(refused)
    }

    pub(crate) fn op(&self, step: MoveStep) -> Op {
        Op::StepMove { mailbox: self.record.mailbox, id: self.record.id, step }
    }

    pub(crate) async fn propose(&self, group: u32, op: Op, body: Bytes) -> Result<Outcome, Failure> {
        self.cluster.propose(group, op, body, STEP_TIMEOUT).await.map_err(|error| unavailable(group, &error))
    }
}

/// Any refusal but [`Refusal::Invalid`] means that the move has gone on without this driver.
pub(crate) fn refused(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::Invalid(reason) => Failure::Fatal(reason),
        other => Failure::Transient(other.to_string()),
    }
}

pub(crate) fn unavailable(group: u32, error: &str) -> Failure {
    Failure::Transient(match group {
        DIRECTORY => format!("the directory is unavailable: {error}"),
        _ => format!("partition {group} is unavailable: {error}"),
    })
}
