//! Checkpoints of a group's backup, from which the next attempt continues if the backup is not finished. ADR 13.
//!
//! A checkpoint only replaces the parent: the next attempt takes the group's current state, and reuses a body only if
//! its hash is the same and its pack still exists.

use serde::{Deserialize, Serialize};

use crate::{
    BlobRef, Repository, RepositoryError,
    format::{GroupRoot, escape},
    parent::Parent,
    seal::Kind,
};

/// The prefix of the objects.
pub(crate) const CHECKPOINTS: &str = "checkpoints/";
/// Bytes of bodies that are uploaded before the first checkpoint. Fewer are found again as leftovers.
pub(crate) const MIN_CHECKPOINT_BYTES: u64 = 32 << 20;
/// The distance between two checkpoints doubles up to this, because each one lists the whole group.
const MAX_CHECKPOINT_BYTES: u64 = 1 << 30;

/// The part of a group that an attempt has stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The root of the attempt's parent. A finished backup becomes the parent, which makes the checkpoint obsolete.
    pub(crate) parent: Option<BlobRef>,
    pub(crate) log_index: u64,
    /// Its chunks have no first keys, so that it holds no user data.
    pub(crate) root: GroupRoot,
}

impl Checkpoint {
    pub(crate) fn object(cluster_uid: &str, group: u32) -> String {
        format!("{CHECKPOINTS}{}-{group}", escape(cluster_uid))
    }

    /// Whether an object under [`CHECKPOINTS`] has the name of a checkpoint.
    pub(crate) fn is_object(name: &str) -> bool {
        name.rsplit_once('-').is_some_and(|(_, group)| group.parse::<u32>().is_ok())
    }

    /// Whether one is due after `uploaded` bytes of bodies, if the previous one was written after `previous` bytes.
    pub(crate) fn is_due(uploaded: u64, previous: u64) -> bool {
        uploaded >= previous + previous.clamp(MIN_CHECKPOINT_BYTES, MAX_CHECKPOINT_BYTES)
    }

    /// `None` if the object is missing or damaged.
    pub(crate) async fn read(repository: &Repository, object: &str) -> Result<Option<Self>, RepositoryError> {
        repository.read_record(object, Kind::Checkpoint).await
    }

    /// The checkpoint in `object` as a parent, if it continues `parent` and is not ahead of the replica.
    pub(crate) async fn resume(
        repository: &Repository,
        object: &str,
        parent: Option<BlobRef>,
        log_index: u64,
    ) -> Result<Option<Parent>, RepositoryError> {
        match Self::read(repository, object).await? {
            Some(found) if found.parent == parent && found.log_index <= log_index => {
                Parent::from_checkpoint(repository, found.root).await.map(Some)
            }
            _ => Ok(None),
        }
    }
}
