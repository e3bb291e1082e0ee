//! Resolves `spec.standby` or `spec.recovery` to the exact state that the mailnodes load.

use quorumail_backup::Repository;
use quorumail_config::standby::{Mode, Standby};
use quorumail_crds::{MailClusterSpec, PointInTime, condition::reason};
use quorumail_store::Timestamp;
use serde::{Deserialize, Serialize};

use super::{
    RestoreError, RestoreRequest, Until, Which,
    choose::{Choice, choose, choose_to_follow},
};

/// The configuration of a standby or a recovery. Store it: the same spec may resolve differently later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ResolvedSource {
    /// The content of `standby.yaml`.
    pub standby: Standby,
    /// The permanent value of `partitions` in the mailnodes' configuration.
    pub initial_partitions: u32,
    /// Newer backups that cannot be read, each with its reason.
    pub skipped: Vec<String>,
}

/// Why a source cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The repository does not have the requested state, or cannot be read.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The repository has backups of these clusters.
    #[error("the repository has backups of several clusters; set source.cluster to one: {0}")]
    Ambiguous(String),
    /// The source has this many partitions, and the spec has fewer.
    #[error(
        "the source has {0} partitions: set spec.partitions to {0}, or restore into an empty cluster to have fewer"
    )]
    Partitions(u32),
}

impl SourceError {
    /// The reason in one word, for conditions.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Restore(error) => error.reason(),
            Self::Ambiguous(_) => "Ambiguous",
            Self::Partitions(_) => reason::PARTITION_MISMATCH,
        }
    }
}

/// Chooses the source cluster and, for a recovery, the backup and the instant.
///
/// # Errors
/// When the spec does not select exactly one state, or has too few partitions for it.
pub async fn resolve_source(
    repository: &Repository,
    spec: &MailClusterSpec,
) -> Result<ResolvedSource, SourceError> {
    let recovery = spec.recovery.clone().unwrap_or_default();
    let (which, until) = match (recovery.backup, recovery.point_in_time) {
        (Some(backup), _) => (Which::Backup(backup), None),
        (None, Some(PointInTime::At(at))) => {
            (Which::Latest, Some(Until::Instant(Timestamp(at.as_millisecond()))))
        }
        (None, _) => (Which::Latest, Some(Until::Latest)),
    };
    let cluster = spec.source().and_then(|source| source.cluster.clone());
    let request = RestoreRequest { which, until, cluster, ..RestoreRequest::everything() };
    let chosen = match spec.recovery {
        Some(_) => choose(repository, &request).await,
        None => choose_to_follow(repository, &request).await,
    };
    let Choice { mut manifest, until, skipped, missing } = match chosen {
        Err(RestoreError::Ambiguous(clusters)) => return Err(SourceError::Ambiguous(clusters)),
        chosen => chosen?,
    };
    if let Some(damage) = missing.problem() {
        let (backup, what) = (manifest.id.to_string(), "state of the whole cluster".to_owned());
        return Err(RestoreError::NotReadable { backup, what, damage }.into());
    }
    let initial_partitions = manifest.initial_partitions();
    if let Some(until) = until {
        manifest = repository.with_added_partitions(manifest, until).await.map_err(RestoreError::from)?;
    }
    if spec.partitions < manifest.last_partition() {
        return Err(SourceError::Partitions(manifest.last_partition()));
    }
    let mut standby = Standby::new(Mode::Standby, &manifest.cluster.uid);
    if spec.recovery.is_some() {
        standby.mode = Mode::Recovery;
        (standby.backup, standby.until) = (Some(manifest.id.to_string()), until.map(|at| at.0));
    }
    Ok(ResolvedSource { standby, initial_partitions, skipped })
}
