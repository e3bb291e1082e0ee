//! Backups: stores the state of groups in a repository, which is an object store or a directory.
//!
//! Data in a repository is encrypted on the client, immutable, and named by content or at random. A backup exists once
//! its manifest does. `docs/reference/backup-format.md` describes the format, and `docs/adr/0013-backups.md` the
//! reasons. This crate reads and writes [`Store`](quorumail_store::Store)s; it does not depend on Raft, Kubernetes or
//! any mail protocol.

mod ahead;
mod ancestry;
pub mod archive;
mod azure;
mod background;
mod ballots;
mod base;
mod blocks;
mod bucket;
mod bucket_config;
mod checkpoint;
mod chunks;
mod clocks;
mod config;
mod credentials;
mod derived;
mod directory;
mod erasure;
mod error;
mod fence;
mod filler;
pub mod follow;
mod format;
mod gaps;
mod gcs;
mod growth;
mod histories;
mod incomplete;
mod inventory;
mod keys;
mod known;
mod last_state;
mod lease;
mod leftovers;
mod load;
mod lost_bodies;
mod manifest;
mod moves;
mod notes;
mod objects;
mod pack;
mod pack_table;
mod parent;
mod pins;
mod position;
mod proofs;
mod prune;
mod read_back;
mod recovery_fence;
mod repack;
mod repository;
pub mod retention;
mod s3;
mod seal;
mod sealing_keys;
mod take;
mod take_remote;
mod transport;
mod twice;
mod verify;
mod watch;
mod workload_identity;

pub use ahead::{LoadedBodies, ReadAhead, SPAN_BYTES, Unread};
pub use base::{BaseBody, BaseReader};
pub use bucket_config::BucketConfig;
pub use config::{BackupKey, GivesWay, Limits, Location, MIN_PASSPHRASE, RepositoryConfig, S3};
pub use credentials::{TemporaryCredentials, WebIdentity};
pub use erasure::Erasure;
pub use error::RepositoryError;
pub use fence::Fence;
pub use format::{BackupId, BlobRef, FORMAT, PackId};
pub use gaps::{ArchiveEnd, ArchiveGap};
pub use histories::{Lineage, Origin, TipOf};
pub use incomplete::MissingPartitions;
pub use inventory::Inventory;
pub use lease::{LEASE, Lease, settle};
pub use load::{LoadedBackup, Reached, ReplayEnd};
pub use lost_bodies::BadPacks;
pub use manifest::{
    BackupInfo, Cluster, Counts, GroupManifest, Manifest, ManifestDraft, PackUse, Resources, Trigger,
};
pub use moves::LoadedMailboxes;
pub use pins::{Pin, UNPIN_DELAY};
pub use proofs::{StandbyDigests, StandbyNode, standby_holder};
pub use prune::{PRUNE_GRACE, Pruned};
pub use quorumail_mover::MailboxCopies;
pub use quorumail_types::{Endpoint, Provider};
pub use recovery_fence::RecoveryFence;
pub use repository::{Listing, MAX_RESOURCES, Repository, Unreadable};
pub use take::{Progress, Source, take_group, take_group_with_base};
pub use verify::{Damage, Depth, Findings, Touched, VerifyProgress, Which};
pub use watch::BackupWatch;
pub use workload_identity::WorkloadIdentity;
