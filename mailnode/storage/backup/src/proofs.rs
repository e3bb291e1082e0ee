//! The digests that a standby publishes for a verification of its primary. The sites share only the repository. ADR 54.

use std::collections::BTreeMap;

use quorumail_store::StateDigest;

use crate::{
    Repository, RepositoryError,
    format::{encode, escape},
    seal::Kind,
};

/// For each group that a node of a standby holds: its latest digest, if it has computed one.
pub type StandbyDigests = BTreeMap<u32, Option<StateDigest>>;

/// Separates the cluster from the node in the holder of a standby's pin.
const NODE_SEPARATOR: &str = "/standby-";

/// The name under which a node of a standby pins backups.
pub fn standby_holder(cluster: &str, node: u64) -> String {
    format!("{cluster}{NODE_SEPARATOR}{node}")
}

/// A node of a standby, as its pin shows it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct StandbyNode {
    /// The name of its cluster.
    pub cluster: String,
    /// The holder of its pin.
    pub holder: String,
    /// The UID of the cluster that it follows.
    pub source: String,
}

fn object(holder: &str) -> String {
    format!("proofs/{}", escape(holder))
}

impl Repository {
    /// Replaces the digests of a standby's node.
    pub async fn put_digests(&self, holder: &str, digests: &StandbyDigests) -> Result<(), RepositoryError> {
        self.write_record(&object(holder), Kind::Proof, encode(digests)).await
    }

    /// What a standby's node has published; empty if it has published nothing that can be read.
    pub async fn digests(&self, holder: &str) -> Result<StandbyDigests, RepositoryError> {
        Ok(self.read_record(&object(holder), Kind::Proof).await?.unwrap_or_default())
    }

    /// The nodes that follow any cluster in the repository.
    pub async fn standby_nodes(&self) -> Result<Vec<StandbyNode>, RepositoryError> {
        let mut nodes = Vec::new();
        for pin in self.pins().await? {
            if let Some((cluster, node)) = pin.holder.rsplit_once(NODE_SEPARATOR)
                && node.parse::<u64>().is_ok()
            {
                let source = self.base_manifest(&pin.backup).await?.cluster.uid;
                nodes.push(StandbyNode { cluster: cluster.to_owned(), holder: pin.holder.clone(), source });
            }
        }
        nodes.sort_unstable();
        nodes.dedup();
        Ok(nodes)
    }
}
