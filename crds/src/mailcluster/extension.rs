//! The [additional fields](crate::extension) of a MailCluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MailCluster;
use crate::extension::Extensible;

impl Extensible for MailCluster {
    type SpecExtension = MailClusterSpecExtension;
    type StatusExtension = MailClusterStatusExtension;

    fn object_rules() -> Vec<kube::core::Rule> {
        super::storage::rules()
    }
}

/// Additional fields of the spec.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MailClusterSpecExtension {
    /// Stop all pods of the cluster, once running backups, restores and updates have finished. The volumes, Secrets and
    /// Services are kept. No mail is received, sent or read until this is false again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernate: bool,

    /// Before a cluster without data opens, recover its predecessor from a BackupPolicy's repository, or start empty if
    /// there is none. It has no effect on a cluster that has data, or with `standby` or `recovery`, so keep it in Git.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover_from: Option<super::predecessor::RecoverFrom>,

    /// Labels, annotations, placement, environment and volumes of the mailnodes' pods. A change triggers a rolling
    /// update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<super::pods::PodTemplate>,

    /// The same for the other pods that the operator starts for this MailCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auxiliary_pods: Option<super::pods::AuxiliaryPods>,

    /// Labels and annotations of the mailnodes' ServiceAccount, as workload identity needs them. A change of the
    /// annotations triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account_template: Option<super::pods::ServiceAccountTemplate>,

    /// Extends `spec.service`.
    #[serde(default, skip_serializing_if = "super::ServiceExtension::is_unset")]
    pub service: super::ServiceExtension,

    /// Extends `spec.smtp`.
    #[serde(default, skip_serializing_if = "super::SmtpExtension::is_unset")]
    pub smtp: super::SmtpExtension,

    /// Extends [`Update`](super::Update).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<super::update::UpdateExtension>,

    /// Extends `spec.monitoring`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitoring: Option<super::monitoring::MonitoringExtension>,

    /// What becomes of the mail for a removed address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removals: Option<super::removals::Removals>,

    /// The name, logo and links on users' pages, and the default language of the service's mail. A change triggers a
    /// rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub organisation: Option<super::organisation::Organisation>,
}

impl MailClusterSpecExtension {
    /// `spec.removals.deferFor`; zero if it is unset.
    pub fn defer_removals_for(&self) -> std::time::Duration {
        self.removals
            .as_ref()
            .and_then(|one| one.defer_for.as_ref())
            .map(crate::Span::duration)
            .unwrap_or_default()
    }

    /// `spec.monitoring.echoProbe`.
    pub fn echo_probe(&self) -> Option<&super::monitoring::EchoProbe> {
        self.monitoring.as_ref()?.echo_probe.as_ref()
    }
}

/// Additional fields of the status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MailClusterStatusExtension {
    /// The cluster UID under which its mail is backed up, as the mailnodes last reported it. While it is set, mailnodes
    /// that find all volumes empty stay closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_uid: Option<String>,

    /// The earlier cluster whose backups were in the repository when this one was new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<super::predecessor::PredecessorStatus>,

    /// Whether the mailnodes can return to an earlier version, and until when.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<super::update::RollbackStatus>,

    /// How far `spec.storage` can still be corrected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<super::storage::StorageStatus>,
}
