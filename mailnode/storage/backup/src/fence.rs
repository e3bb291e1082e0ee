//! Fences record that another cluster has taken over from a cluster. Each is written once and never pruned.

use std::collections::BTreeMap;

use quorumail_opaque::boxed;
use quorumail_store::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    BackupId, Repository, RepositoryError,
    format::{decode, encode, escape},
    seal::Kind,
};

/// The end of a cluster's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fence {
    /// The UID of the cluster that must stop.
    pub cluster_uid: String,
    /// The UID of the cluster that continues.
    pub successor: String,
    /// The backup from which the successor reads message bodies.
    pub base: BackupId,
    /// The instant up to which the successor has every change.
    pub cut: Timestamp,
    /// The last log index that the successor has applied, by group; empty if only `cut` decides.
    pub positions: BTreeMap<u32, u64>,
    /// The random number in the successor's UID.
    pub founding: u64,
    /// The format level at which the successor starts.
    pub level: u32,
    /// The ids of the data directories that start from the loaded state, by node.
    pub volumes: BTreeMap<u64, u64>,
    /// Whether every folder gets a new UIDVALIDITY.
    pub new_uid_validity: bool,
}

impl Fence {
    /// A fence without positions.
    pub fn new(cluster_uid: &str, successor: &str, base: BackupId, cut: Timestamp) -> Self {
        let (cluster_uid, successor) = (cluster_uid.to_owned(), successor.to_owned());
        Self {
            cluster_uid,
            successor,
            base,
            cut,
            positions: BTreeMap::new(),
            founding: 0,
            level: 0,
            volumes: BTreeMap::new(),
            new_uid_validity: false,
        }
    }
}

pub(crate) fn object(cluster_uid: &str) -> String {
    format!("fences/{}", escape(cluster_uid))
}

impl Repository {
    /// Writes a fence unless the cluster has one, and returns the stored fence, which may name another successor.
    ///
    /// Simultaneous calls return the same fence, even if the object store ignores conditional writes.
    pub async fn put_fence(&self, fence: &Fence) -> Result<Fence, RepositoryError> {
        let name = object(&fence.cluster_uid);
        let chosen = self.choose_fence(fence).await?;
        let sealed = self.0.keys.seal_object(&name, Kind::Fence, &encode(&chosen));
        self.0.objects.put_new(&name, sealed.into()).await?;
        self.fence(&fence.cluster_uid).await?.ok_or(RepositoryError::Missing { object: name })
    }

    /// Returns a cluster's fence, if it has one.
    ///
    /// # Errors
    /// A damaged fence is an error, never `None`.
    #[boxed]
    pub async fn fence(&self, cluster_uid: &str) -> Result<Option<Fence>, RepositoryError> {
        let name = object(cluster_uid);
        let sealed = match self.0.objects.get(&name).await {
            Err(RepositoryError::Missing { .. }) => return Ok(None),
            read => read?,
        };
        decode(&name, &self.0.keys.open_object(&name, Kind::Fence, &sealed)?).map(Some)
    }
}
