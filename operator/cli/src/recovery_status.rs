//! The progress of a standby, a recovery and the copy-back, the archive's faults and the proven copies, for
//! `quorumail standby status` and `quorumail status`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use jiff::Timestamp;
use parking_lot::Mutex;
use quorumail_client::{admin::AdminClient, proofs::Proofs};
use quorumail_core::{remote_bodies::RemoteSummary, standby::StandbySummary};
use quorumail_desk::health::{Problem, Severity, copies};
use quorumail_proto::admin::{ClusterStatus, StandbyPhase};
use quorumail_restore::archive::{Wish, archive};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Keeps `quorumail status` below a second while a node is unreachable.
const DEGRADED_TIMEOUT: Duration = Duration::from_millis(100);
/// The results of verifications need a leader, which a cluster whose nodes all answer may lack.
const PROOFS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Show the progress until this state is reached.
    #[arg(long, value_enum, value_name = "STATE")]
    wait: Option<Goal>,
    /// Stop waiting after this many seconds [default: never].
    #[arg(long, value_name = "SECONDS", requires = "wait")]
    timeout: Option<u32>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Goal {
    /// All nodes have loaded the backup and the archive.
    Following,
    /// The cluster has taken over.
    Active,
    /// All mail that is not cold is on the volumes.
    Copied,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
enum Phase {
    Loading,
    Following,
    Promoting,
    TakingOver,
    Active,
}

/// Why a node makes no progress.
#[derive(Debug, Serialize)]
struct Obstacle {
    reason: String,
    message: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct StandbyFacts {
    phase: Phase,
    description: String,
    source: String,
    complete_until: Option<Timestamp>,
    lag_seconds: Option<f64>,
    promoted_at: Option<Timestamp>,
    lossless: bool,
    messages_loaded: u64,
    messages_total: u64,
    missing_nodes: Vec<usize>,
    problem: Option<Obstacle>,
}

impl StandbyFacts {
    fn new(summary: StandbySummary, now: Timestamp) -> Self {
        let phase = match summary.phase {
            StandbyPhase::Unspecified | StandbyPhase::Loading => Phase::Loading,
            StandbyPhase::Following => Phase::Following,
            StandbyPhase::Promoting => Phase::Promoting,
            StandbyPhase::TakingOver => Phase::TakingOver,
            StandbyPhase::Active => Phase::Active,
        };
        let followed_until = summary.complete_until.filter(|_| phase == Phase::Following);
        Self {
            phase,
            description: summary.message(now),
            source: summary.source,
            complete_until: summary.complete_until,
            lag_seconds: followed_until.map(|at| now.duration_since(at).as_secs_f64().max(0.0)),
            promoted_at: summary.promoted_at,
            lossless: summary.is_lossless,
            messages_loaded: summary.messages_loaded,
            messages_total: summary.messages_total,
            missing_nodes: summary.missing,
            problem: summary.problem.map(|(reason, message)| Obstacle { reason, message }),
        }
    }
}

/// Bytes count each replica.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RemoteFacts {
    counted: bool,
    remote_bytes: u64,
    pending_bytes: u64,
    copied_bytes: u64,
    problem: Option<Obstacle>,
}

impl RemoteFacts {
    fn new(summary: RemoteSummary) -> Self {
        Self {
            counted: summary.is_counted,
            remote_bytes: summary.remote_bytes,
            pending_bytes: summary.pending_bytes,
            copied_bytes: summary.copied_bytes,
            problem: summary.problem.map(|(reason, message)| Obstacle { reason, message }),
        }
    }

    fn text(&self) -> String {
        let bound = if self.counted { "" } else { "at least " };
        match (self.remote_bytes, self.counted) {
            (0, true) => "none; all mail is on the volumes".to_owned(),
            (0, false) => "not counted on every node yet".to_owned(),
            (bytes, _) => format!(
                "{bound}{} in all replicas, of which {} remain to be copied back",
                output::bytes(bytes),
                output::bytes(self.pending_bytes)
            ),
        }
    }
}

/// A part is absent if it does not apply to the cluster.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RecoveryStatus {
    #[serde(skip_serializing_if = "Option::is_none")]
    standby: Option<StandbyFacts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_bodies: Option<RemoteFacts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    verification: Option<Proofs>,
    /// Why a running archive does not keep up, or cannot be restored.
    #[serde(skip)]
    archive_troubles: Vec<String>,
}

impl RecoveryStatus {
    /// Fails if no node has a status.
    async fn read(admin: &AdminClient) -> Result<Self, Failure> {
        let (standby, remote) = tokio::join!(admin.standby_statuses(), admin.remote_statuses());
        let Some(summary) = StandbySummary::of(&standby) else {
            let error = standby.into_iter().find_map(Result::err);
            let unready = || Failure::Failed("no mailnode is ready; see `quorumail status`".to_owned());
            return Err(error.map_or_else(unready, Failure::from));
        };
        Ok(Self::new(summary, RemoteSummary::of(&remote), Timestamp::now()))
    }

    fn new(standby: StandbySummary, remote: RemoteSummary, now: Timestamp) -> Self {
        let is_active = standby.phase == StandbyPhase::Active;
        Self {
            standby: (!is_active || !standby.source.is_empty()).then(|| StandbyFacts::new(standby, now)),
            remote_bodies: is_active.then(|| RemoteFacts::new(remote)),
            ..Self::default()
        }
    }

    /// Also returns the status of the cluster, which is empty until it has taken over.
    pub(super) async fn with_cluster(admin: &AdminClient) -> Result<(ClusterStatus, Self), Failure> {
        let cluster = match admin.cluster_status_soon().await {
            // The silent nodes may only be slow.
            Ok(cluster)
                if 2 * cluster.nodes.iter().filter(|node| node.reachable).count() <= cluster.nodes.len() =>
            {
                quorumail_desk::diagnose::status(admin).await.unwrap_or(cluster)
            }
            Ok(cluster) => cluster,
            Err(error) => {
                let status = Self::read(admin).await.ok().filter(Self::is_waiting);
                return Ok((ClusterStatus::default(), status.ok_or(error)?));
            }
        };
        // Older nodes lack these services.
        let read = async {
            let (status, proofs) =
                tokio::join!(Self::read(admin), timeout(PROOFS_TIMEOUT, admin.current_proofs()));
            Self { verification: proofs.ok().and_then(Result::ok), ..status.unwrap_or_default() }
        };
        let mut status = match cluster.nodes.iter().all(|node| node.reachable) {
            true => {
                let (status, archive) =
                    tokio::join!(read, timeout(PROOFS_TIMEOUT, archive(admin, Wish::Tell)));
                let running = archive.ok().and_then(Result::ok).filter(|archive| archive.running > 0);
                Self { archive_troubles: running.unwrap_or_default().troubles, ..status }
            }
            false => timeout(DEGRADED_TIMEOUT, read).await.unwrap_or_default(),
        };
        status.remote_bodies.take_if(|remote| remote.remote_bytes == 0 && remote.problem.is_none());
        Ok((cluster, status))
    }

    /// The standby, unless it has taken over.
    fn waiting(&self) -> Option<&StandbyFacts> {
        self.standby.as_ref().filter(|standby| standby.phase != Phase::Active)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting().is_some()
    }

    fn has_reached(&self, goal: Goal) -> bool {
        match goal {
            Goal::Following => self
                .waiting()
                .is_none_or(|standby| standby.phase != Phase::Loading && standby.missing_nodes.is_empty()),
            Goal::Active => !self.is_waiting(),
            Goal::Copied => {
                self.remote_bodies.as_ref().is_some_and(|remote| remote.counted && remote.pending_bytes == 0)
            }
        }
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |(severity, page), text| problems.push(Problem { severity, text, runbook: Some(page) });
        let lagging = (Severity::Warning, "StandbyLagging");
        if let Some(Obstacle { reason, message }) = self.standby.as_ref().and_then(|one| one.problem.as_ref())
        {
            add(lagging, format!("loading the source has stalled ({reason}): {message}"));
        }
        if let Some(standby) = self.waiting() {
            for node in &standby.missing_nodes {
                add(lagging, format!("mailnode {node} does not respond"));
            }
            if standby.phase != Phase::Following {
                add(lagging, "the cluster cannot serve mail yet".to_owned());
            }
        }
        if let Some(Obstacle { reason, message }) =
            self.remote_bodies.as_ref().and_then(|one| one.problem.as_ref())
        {
            add(
                (Severity::Critical, "RemoteBodiesUnavailable"),
                format!("remote mail cannot be read or copied back ({reason}): {message}"),
            );
        }
        if let [first, others @ ..] = &self.archive_troubles[..] {
            let more =
                if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
            add((Severity::Warning, "ArchiveLagging"), format!("the archive is incomplete: {first}{more}"));
        }
        problems
            .extend(self.verification.iter().filter_map(|proofs| copies::of_fork(proofs, Timestamp::now())));
        problems.extend(self.verification.iter().flat_map(|proofs| copies::problems(&proofs.copies)));
        problems
    }

    /// One line for each part.
    pub(super) fn text(&self) -> String {
        let standby = self.standby.iter().map(|standby| format!("standby: {}\n", standby.description));
        standby
            .chain(self.remote_bodies.iter().map(|remote| format!("remote mail: {}\n", remote.text())))
            .chain(self.verification.iter().map(|proofs| crate::verify::summary(proofs, Timestamp::now())))
            .collect()
    }

    /// The position, the length and the label of a progress bar.
    fn progress(&self) -> (u64, u64, String) {
        let label = |problem: Option<&Obstacle>, usual: &str| {
            problem.map_or_else(|| usual.to_owned(), |problem| format!("stalled ({})", problem.reason))
        };
        match (&self.standby, &self.remote_bodies) {
            (_, Some(RemoteFacts { copied_bytes, pending_bytes, problem, .. })) => (
                copied_bytes >> 20,
                (copied_bytes + pending_bytes) >> 20,
                label(problem.as_ref(), "MiB copied back"),
            ),
            (Some(StandbyFacts { messages_loaded, messages_total, problem, description, .. }), None) => {
                (*messages_loaded, *messages_total, label(problem.as_ref(), description))
            }
            (None, None) => Default::default(),
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, args: &StatusArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let status = match args.wait {
        Some(goal) => wait(&admin, format, goal, args.timeout).await?,
        None => RecoveryStatus::read(&admin).await?,
    };
    output::print(format, &status, RecoveryStatus::text)?;
    let mut problems: Vec<String> = status.problems().into_iter().map(|problem| problem.text).collect();
    if args.wait.is_some_and(|goal| !status.has_reached(goal)) {
        problems.push("timed out; the mailnodes keep trying".to_owned());
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::Failed(problems.join("\n"))) }
}

/// Returns the last status. Errors do not end the wait, because nodes may restart.
async fn wait(
    admin: &AdminClient,
    format: Format,
    goal: Goal,
    seconds: Option<u32>,
) -> Result<RecoveryStatus, Failure> {
    let deadline = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds.into()));
    let latest = Mutex::new((0, 0, String::new()));
    let poll = async {
        loop {
            let status = RecoveryStatus::read(admin).await;
            if status.as_ref().is_ok_and(|status| status.has_reached(goal))
                || deadline.is_some_and(|deadline| Instant::now() >= deadline)
            {
                return status;
            }
            *latest.lock() =
                status.map_or_else(|error| (0, 0, error.to_string()), |status| status.progress());
            sleep(POLL_INTERVAL).await;
        }
    };
    progress::follow(format, poll, async || latest.lock().clone()).await
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{RemoteStatus, StandbyStatus};

    use super::*;

    fn status(phase: StandbyPhase, reason: &str, counted: bool, pending_bytes: u64) -> RecoveryStatus {
        let (source, reason) = ("old".to_owned(), reason.to_owned());
        let node =
            StandbyStatus { phase: phase.into(), source, reason, complete_until: 1000, ..Default::default() };
        let remote = RemoteStatus { counted, pending_bytes, ..Default::default() };
        let standby = StandbySummary::of::<()>(&[Ok(node)]).unwrap();
        RecoveryStatus::new(
            standby,
            RemoteSummary::of::<()>(&[Ok(remote)]),
            Timestamp::from_second(4).unwrap(),
        )
    }

    #[test]
    fn the_copy_back_is_finished_only_after_the_takeover_and_a_count() {
        for (phase, counted, pending, expected) in [
            (StandbyPhase::Loading, true, 0, [false, false, false]),
            (StandbyPhase::Following, true, 0, [true, false, false]),
            (StandbyPhase::Active, false, 0, [true, true, false]),
            (StandbyPhase::Active, true, 1, [true, true, false]),
            (StandbyPhase::Active, true, 0, [true, true, true]),
        ] {
            let status = status(phase, "", counted, pending);
            assert_eq!(
                [Goal::Following, Goal::Active, Goal::Copied].map(|goal| status.has_reached(goal)),
                expected
            );
        }
    }

    #[test]
    fn a_standby_is_healthy_only_while_it_follows() {
        let following = status(StandbyPhase::Following, "", false, 0);
        assert!(following.problems().is_empty());
        assert_eq!(following.standby.unwrap().lag_seconds, Some(3.0));
        assert_eq!(status(StandbyPhase::Loading, "", false, 0).problems().len(), 1);
        assert!(
            status(StandbyPhase::Following, "ArchiveGap", false, 0).problems()[0].text.contains("ArchiveGap")
        );
    }
}
