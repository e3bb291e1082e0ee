//! Records that `quorumail node recover` has continued a cluster without some of its nodes. ADR 66.
//!
//! The [`Fence`](crate::Fence) of a promotion is final, and closes every node of a cluster. This one spares the
//! survivors, and a later recovery from another volume replaces it.

use serde::{Deserialize, Serialize};

use crate::{
    Repository, RepositoryError,
    format::{encode, escape},
    seal::Kind,
};

/// The latest recovery of a cluster from its surviving volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryFence {
    /// The UID of the cluster that continues.
    pub successor: String,
    /// The random number in that UID.
    pub founding: u64,
    /// The number of recoveries including this one, and its time in Unix milliseconds.
    pub rank: (u32, i64),
}

impl RecoveryFence {
    /// Nothing is stored yet.
    pub fn new(successor: String, founding: u64, rank: (u32, i64)) -> Self {
        Self { successor, founding, rank }
    }
}

fn object(cluster_uid: &str) -> String {
    format!("histories/fences/{}", escape(cluster_uid))
}

impl Repository {
    /// Writes or replaces the recovery fence of a cluster.
    pub async fn put_recovery_fence(
        &self,
        cluster_uid: &str,
        fence: &RecoveryFence,
    ) -> Result<(), RepositoryError> {
        self.write_record(&object(cluster_uid), Kind::RecoveryFence, encode(fence)).await
    }

    /// The recovery fence of a cluster; `None` if it has none, or a damaged one.
    pub async fn recovery_fence(&self, cluster_uid: &str) -> Result<Option<RecoveryFence>, RepositoryError> {
        self.read_record(&object(cluster_uid), Kind::RecoveryFence).await
    }
}
