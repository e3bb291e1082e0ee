//! Recovers a cluster that has lost the volumes of a majority: `quorumail node recover`. ADR 66.
//!
//! One node surveys all others, makes a plan and records it. Every node that learns of the plan restarts. [`prepare`]
//! then rewrites its logs before Raft starts, and [`open`] runs the takeover afterwards. On an ordinary node, both
//! return at once.

mod fence;
mod plan;
mod preparation;
mod repository;
mod returning;
mod service;
mod state;
mod survey;
mod watch;

use std::{
    io,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
pub(crate) use preparation::prepare;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_backup::{Lineage, Origin};
use quorumail_config::Config;
use quorumail_maintenance::{mounted::Mounted, takeover};
use quorumail_net::tls::InternalTls;
use quorumail_store::{Founding, Op};
pub(crate) use service::RecoveryService;
use state::{FILE, Plan, Stage, State};
use tokio_util::sync::CancellationToken;

use crate::{data_dir::DataDir, http::Readiness, state_file};

/// Lets the reply to the call that caused a restart leave.
const RESTART_DELAY: Duration = Duration::from_millis(200);
/// The first attempts to begin the takeover fail while leaders are elected.
const BEGIN_INTERVAL: Duration = Duration::from_millis(200);
/// How long mail for unknown recipients is deferred if no reconciler applies the resources again. A reconciler tells
/// this from a restore, which expects accounts for days.
const ACCOUNTS_EXPECTED_MILLIS: i64 = 15 * 60 * 1000;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The error with which a node ends that must be started again at once.
#[derive(Debug, thiserror::Error)]
#[error("the node must restart")]
#[non_exhaustive]
pub struct Restart;

/// What the tasks and the gRPC service share.
pub(crate) struct Recovery {
    config: Arc<Config>,
    tls: Arc<InternalTls>,
    mounted: Mounted,
    state: Mutex<State>,
    /// Set once Raft runs.
    pub(crate) groups: Arc<OnceLock<Arc<Groups>>>,
    /// Why the recovery makes no progress.
    obstacle: Mutex<String>,
    /// Why groups have no leader, if volumes were lost.
    loss: Mutex<Option<String>>,
    /// Set when a node of another history has called.
    has_news: AtomicBool,
    /// Set if the node started with another UID than the recorded one.
    is_in_doubt: AtomicBool,
    /// Held while a recovery is started here.
    starting: tokio::sync::Mutex<()>,
    restart: CancellationToken,
}

impl Recovery {
    /// Limits the peer port to the node's history.
    pub(crate) fn new(
        config: &Arc<Config>,
        data: &DataDir,
        tls: &Arc<InternalTls>,
        ready: &tokio::sync::watch::Sender<Readiness>,
    ) -> anyhow::Result<Arc<Self>> {
        let dir = &config.data_dir;
        let read = state_file::read::<State>(dir, FILE);
        let state = read.with_context(|| format!("failed to read {}", dir.join(FILE).display()))?;
        let state = state.unwrap_or_default();
        if let Some(plan) = &state.plan {
            tls.set_history(plan.history);
            if state.is_in_progress() {
                data.reach_level(plan.level).context("failed to record the format level")?;
                drop(ready.send_replace(Err("recovering from the surviving volumes".to_owned())));
            }
        }
        Ok(Arc::new(Self {
            config: Arc::clone(config),
            tls: Arc::clone(tls),
            mounted: Mounted::new(&config.file),
            state: Mutex::new(state),
            groups: Arc::default(),
            obstacle: Mutex::default(),
            loss: Mutex::default(),
            has_news: AtomicBool::new(false),
            is_in_doubt: AtomicBool::new(false),
            starting: tokio::sync::Mutex::default(),
            restart: CancellationToken::new(),
        }))
    }

    /// Why the node must neither open its volume nor run Raft, if its history has ended.
    pub(crate) fn refusal(&self) -> Option<String> {
        let State { stage, forked, .. } = self.state();
        (stage == Stage::Replaced).then(|| crate::old_volume::reason(self.config.node(), &forked))
    }

    /// Whether the node serves nothing until a takeover has ended.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.state.lock().is_in_progress()
    }

    /// The reason for not being ready, if volumes were lost.
    pub(crate) fn loss(&self) -> Option<String> {
        self.loss.lock().clone()
    }

    /// Resolves once the node has learnt of a new history.
    pub(crate) async fn restart(&self) -> Restart {
        self.restart.cancelled().await;
        tokio::time::sleep(RESTART_DELAY).await;
        Restart
    }

    /// Refuses this volume from now on, because these groups have gone on without its history. The node restarts.
    pub(crate) fn refuse_forked(&self, groups: Vec<u32>) -> io::Result<()> {
        self.update(|state| (state.stage, state.forked) = (Stage::Replaced, groups))
    }

    fn state(&self) -> State {
        self.state.lock().clone()
    }

    /// The change becomes visible once it is durable. It blocks for a sync, a few times in a recovery.
    fn update(&self, change: impl FnOnce(&mut State)) -> io::Result<()> {
        let mut current = self.state.lock();
        let mut changed = current.clone();
        change(&mut changed);
        if changed != *current {
            state_file::write(&self.config.data_dir, FILE, &changed)?;
            if changed.history() != current.history() || changed.stage == Stage::Replaced {
                self.restart.cancel();
            }
            *current = changed;
        }
        Ok(())
    }
}

/// Starts watching the other nodes, and returns once this one may serve mail.
pub(crate) fn open<'a>(
    recovery: &'a Arc<Recovery>,
    groups: &'a Arc<Groups>,
    stop: &'a CancellationToken,
) -> BoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move {
        recovery.groups.get_or_init(|| Arc::clone(groups));
        let State { plan, stage, .. } = recovery.state();
        let watching = watch::run(Arc::clone(recovery), Arc::clone(groups));
        tokio::spawn(stop.clone().run_until_cancelled_owned(watching));
        let calling = watch::call_silent_peers(Arc::clone(recovery), Arc::clone(groups));
        tokio::spawn(stop.clone().run_until_cancelled_owned(calling));
        let Some(plan) = plan.filter(|_| stage == Stage::TakingOver) else { return Ok(()) };
        tokio::select! {
            reason = groups.consensus.fatal() => anyhow::bail!(reason),
            restart = recovery.restart() => return Err(anyhow::Error::new(restart)),
            () = take_over(groups, &plan) => {}
        }
        let recorded = recovery.update(|state| {
            if state.stage == Stage::TakingOver {
                state.stage = Stage::Active;
            }
        });
        recorded.context("failed to record the end of the recovery")?;
        tracing::info!(cluster = plan.successor(), "recovered from the surviving volumes");
        Ok(())
    })
}

async fn take_over(groups: &Groups, plan: &Plan) {
    let (successor, mut lineage) = (Founding(plan.history), lineage(plan));
    lineage.generation = plan.generation;
    while let Err(reason) = takeover::begin(groups, successor, &lineage).await {
        tracing::debug!(reason, "failed to begin the takeover; will retry");
        tokio::time::sleep(BEGIN_INTERVAL).await;
    }
    while let Err(reason) = expect_accounts(groups, plan).await {
        tracing::debug!(reason, "failed to defer mail for unknown recipients; will retry");
        tokio::time::sleep(BEGIN_INTERVAL).await;
    }
    takeover::run(groups, successor, !plan.abandoned.is_empty()).await;
}

/// A directory that has lost its majority may lack the latest accounts, passwords and suspensions.
async fn expect_accounts(groups: &Groups, plan: &Plan) -> Result<(), String> {
    let (directory, until) = (groups.directory(), groups::now().plus_millis(ACCOUNTS_EXPECTED_MILLIS));
    if plan.groups.iter().all(|lost| lost.group != DIRECTORY.0)
        || directory.founding() == Some(Founding(plan.history))
        || directory.expected().is_some_and(|expected| expected > until)
    {
        return Ok(());
    }
    let op = Op::ExpectAccounts(Some(until));
    let told = groups.propose(DIRECTORY, groups::random_command(), op, Bytes::new(), COMMAND_TIMEOUT);
    told.await.map(drop).map_err(|error| error.to_string())
}

fn lineage(plan: &Plan) -> Lineage {
    Lineage::new(&plan.predecessor, &plan.successor(), Origin::Recovery)
}
