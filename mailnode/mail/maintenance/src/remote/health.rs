//! Tracks whether the repository is available, and whether it has lost bodies.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorumail_backup::{BackupId, BaseBody, Repository, RepositoryError};
use quorumail_store::{BodyId, Store};
use tokio::time::{Instant, sleep};

use super::blocking;
use crate::{metrics::RemoteMetrics, mounted::Mounted};

/// Between probes of a repository that is available.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Between probes during an outage.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a lost body is reported after its last read.
const LOSS_EXPIRY: Duration = Duration::from_secs(3600);

/// Why bodies cannot be fetched or copied back.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The reason of a condition.
    pub reason: &'static str,
    /// The details.
    pub message: String,
}

impl From<RepositoryError> for Problem {
    fn from(error: RepositoryError) -> Self {
        Self { reason: error.reason(), message: error.to_string() }
    }
}

pub(super) struct Health {
    pub(super) metrics: RemoteMetrics,
    outage: Mutex<Option<Problem>>,
    /// The result of the last check of the bases' packs.
    lost: Mutex<Option<Problem>>,
    last_loss: Mutex<Option<Loss>>,
    /// The repositories of the last successful probe.
    probed: Mutex<Vec<Repository>>,
}

struct Loss {
    body: (u32, BodyId),
    message: String,
    at: Instant,
}

impl Health {
    pub(super) fn new(metrics: RemoteMetrics) -> Self {
        Self {
            metrics,
            outage: Mutex::default(),
            lost: Mutex::default(),
            last_loss: Mutex::default(),
            probed: Mutex::default(),
        }
    }

    pub(super) fn outage(&self) -> Option<Problem> {
        self.outage.lock().clone()
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let lost = || self.lost.lock().clone().filter(|_| self.metrics.bodies.get() > 0);
        let removed_key = || self.probed.lock().iter().find_map(Repository::key_warning).map(Problem::from);
        self.outage().or_else(removed_key).or_else(lost).or_else(|| {
            let loss = self.last_loss.lock();
            let loss = loss.as_ref().filter(|loss| loss.at.elapsed() < LOSS_EXPIRY)?;
            Some(Problem { reason: "Damaged", message: loss.message.clone() })
        })
    }

    pub(super) fn set_outage(&self, problem: Option<Problem>) {
        let mut outage = self.outage.lock();
        match (&*outage, &problem) {
            (None, Some(new)) => tracing::warn!(error = %new.message, "remote bodies cannot be read"),
            (Some(_), None) => tracing::info!("remote bodies can be read again"),
            _ => {}
        }
        self.metrics.unavailable.set(problem.is_some().into());
        *outage = problem;
    }

    pub(super) fn set_lost(&self, problem: Option<Problem>) {
        let mut lost = self.lost.lock();
        if let Some(new) = problem.as_ref().filter(|new| lost.as_ref() != Some(*new)) {
            tracing::error!(error = %new.message, "not all remote bodies can be read");
        }
        *lost = problem;
    }

    /// Records what the repository returned for these bodies.
    pub(super) fn record(&self, group: u32, bodies: &[(BodyId, u32)], found: &[BaseBody]) {
        self.set_outage(None);
        let mut last = self.last_loss.lock();
        for ((id, _), read) in bodies.iter().zip(found) {
            let Err(message) = read else {
                last.take_if(|loss| loss.body == (group, *id));
                continue;
            };
            self.metrics.damaged_bodies.inc();
            if last.as_ref().is_none_or(|loss| loss.message != *message) {
                tracing::error!(group, body = id.0, error = %message, "the base backup has lost a body");
            }
            *last = Some(Loss { body: (group, *id), message: message.clone(), at: Instant::now() });
        }
    }

    /// Detects the start and the end of an outage while no client reads remote mail. Never returns.
    pub(super) async fn probe(self: Arc<Self>, store: Store, mounted: Mounted) {
        let mut due = Instant::now();
        loop {
            if self.metrics.bodies.get() <= 0 {
                self.set_outage(None);
                self.probed.lock().clear();
            } else if self.outage().is_some() || Instant::now() >= due {
                let read = read_manifests(&store, &mounted).await.map(|probed| *self.probed.lock() = probed);
                self.set_outage(read.err().map(Problem::from));
                due = Instant::now() + PROBE_INTERVAL;
            }
            sleep(OUTAGE_INTERVAL).await;
        }
    }
}

async fn read_manifests(store: &Store, mounted: &Mounted) -> Result<Vec<Repository>, RepositoryError> {
    let bases = blocking(store, Store::bases).await?;
    let distinct: BTreeSet<_> = bases.into_iter().map(|(_, base)| (base.repository, base.backup)).collect();
    let mut probed = Vec::new();
    for (repository, backup) in distinct {
        let backup: BackupId = backup.parse()?;
        let repository = mounted.by_id(&repository).await?.repository().clone();
        repository.base_manifest(&backup).await?;
        probed.push(repository);
    }
    Ok(probed)
}
