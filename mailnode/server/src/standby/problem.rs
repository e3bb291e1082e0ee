//! Why a standby makes no progress. It reports the problem and retries; it never opens with a partial state.

use quorumail_backup::RepositoryError;
use quorumail_config::{ConfigError, standby::FILE};
use quorumail_consensus::LevelError;
use quorumail_store::StoreError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Level(#[from] LevelError),
    #[error("the mail store failed: {0}")]
    Store(#[from] StoreError),
    #[error("failed to write to the data directory: {0}")]
    Io(#[from] std::io::Error),
    #[error("this standby has not been promoted, and {FILE} is gone; configure its source again")]
    NotConfigured,
    #[error("the repository has no readable backup of cluster {0}; take one")]
    NoBackup(String),
    #[error("this cluster cannot open, because {0} in a new cluster")]
    ArchiveGap(String),
    #[error(
        "the source was created with {initial} partitions, but this node has {configured}; configure {initial}"
    )]
    PartitionMismatch { initial: u32, configured: u32 },
    #[error("cluster {0} has already taken over from the source; create a new standby of that cluster")]
    AlreadyPromoted(String),
    #[error(
        "the source's volumes were rolled back, and it has abandoned the history {0}; take a backup of the source. If \
         it is lost, recover that history instead of promoting"
    )]
    Forked(String),
    #[error("failed to begin the takeover: {0}")]
    Beginning(String),
    #[error("the promotion is waiting for nodes {0:?} to start and to load their groups")]
    WaitingForNodes(Vec<u64>),
    #[error("the volume is full; enlarge it")]
    DiskFull,
    #[error("failed to encrypt the TOTP keys with this cluster's sealing key: {0}")]
    Resealing(String),
}

impl Problem {
    /// One word, for conditions.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Level(_) | Self::Repository(RepositoryError::StoreFailed(StoreError::Command(_))) => {
                "NewerFormat"
            }
            Self::Repository(error) => error.reason(),
            Self::Config(_) => "BadConfiguration",
            Self::Store(_) | Self::Io(_) => "StoreFailed",
            Self::NotConfigured => "NotConfigured",
            Self::NoBackup(_) => "NoBackup",
            Self::ArchiveGap(_) => "ArchiveGap",
            Self::PartitionMismatch { .. } => "PartitionMismatch",
            Self::AlreadyPromoted(_) => "AlreadyPromoted",
            Self::Forked(_) => "Forked",
            Self::WaitingForNodes(_) | Self::Beginning(_) | Self::Resealing(_) => "WaitingForNodes",
            Self::DiskFull => "DiskFull",
        }
    }
}
