//! The Secrets `<mc>-mounted-repositories` and `<mc>-fence-repository`, which the backup controller writes and the mail
//! controller mounts.

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use quorumail_crds::MailCluster;
use serde::{Deserialize, Serialize};

use crate::context::Context;

/// The key of the [`MountState`] in the Secret.
pub const STATE_KEY: &str = "state.json";

/// The result of preparing the Secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct MountState {
    /// The MailCluster's `metadata.uid`. The Secret may be left over from an earlier one of the same name.
    pub owner: Option<String>,
    /// The source's initial number of partitions, while the Secret has `standby.yaml`.
    pub source_partitions: Option<u32>,
    /// Why the Secret does not match the spec: a reason and a message.
    pub problem: Option<(String, String)>,
}

impl MountState {
    /// Returns `None` if the operator did not write this Secret.
    pub fn of(secret: &Secret) -> Option<Self> {
        serde_json::from_slice(&secret.data.as_ref()?.get(STATE_KEY)?.0).ok()
    }
}

/// The name of the Secret.
pub fn secret_name(cluster: &MailCluster) -> String {
    format!("{}-mounted-repositories", cluster.name_any())
}

/// The name of the Secret with the repository in which a cluster without mounted repositories reads its fence.
pub fn fence_secret_name(cluster: &MailCluster) -> String {
    format!("{}-fence-repository", cluster.name_any())
}

/// Whether the spec needs a repository, or an earlier spec did: mail may still be only there.
pub fn is_mounted(cluster: &MailCluster, context: &Context) -> bool {
    let secret = (cluster.namespace().unwrap_or_default(), secret_name(cluster));
    cluster.spec.source().is_some()
        || cluster.spec.cold_storage.is_some()
        || context.stores.secret_version(&secret).is_some()
}
