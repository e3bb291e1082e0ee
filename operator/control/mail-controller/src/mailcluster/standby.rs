//! Observes a MailCluster with mounted repositories, promotes a standby, and decides how its pods are updated.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::ResourceExt as _;
use quorumail_core::{remote_bodies::RemoteSummary, standby::StandbySummary};
use quorumail_crds::{
    MailCluster,
    condition::{Observed, kind, reason},
};
use quorumail_proto::admin::StandbyPhase;

use super::{
    Error,
    repositories::{self, MountState},
    update::REVISION_LABEL,
};
pub use crate::runtime::mailcluster::has_finished;
pub(super) use crate::runtime::mailcluster::opened;
use crate::runtime::{clients::Connection, context::Context};

/// The default describes a cluster without mounted repositories.
#[derive(Debug, Default)]
pub(super) struct ObservedStandby {
    pub(super) is_mounted: bool,
    pub(super) mount: Option<MountState>,
    /// Some node has not taken over yet, so the nodes and partitions must not change.
    pub(super) is_unfinished: bool,
    /// No node has taken over yet, so no mail is served.
    pub(super) is_closed: bool,
    pub(super) summary: Option<StandbySummary>,
    pub(super) remote: Option<RemoteSummary>,
}

impl ObservedStandby {
    /// Reads the Secret.
    pub(super) async fn read(cluster: &MailCluster, context: &Context) -> Result<Self, Error> {
        if !repositories::is_mounted(cluster, context) {
            return Ok(Self::default());
        }
        Ok(Self::new(cluster, repositories::read(cluster, context).await?))
    }

    pub(super) fn new(cluster: &MailCluster, mount: Option<MountState>) -> Self {
        let is_configured = mount.as_ref().is_some_and(|mount| mount.source_partitions.is_some());
        let is_unfinished = (is_configured || cluster.spec.source().is_some()) && !has_finished(cluster);
        let is_closed = is_unfinished && opened(cluster).is_none();
        Self { is_mounted: true, mount, is_unfinished, is_closed, summary: None, remote: None }
    }

    pub(super) fn source_partitions(&self) -> Option<u32> {
        self.mount.as_ref()?.source_partitions
    }

    /// Why no pod may be created yet.
    pub(super) fn blocker(&self, cluster: &MailCluster) -> Option<Observed> {
        let lacks_source = self.is_closed && self.source_partitions().is_none();
        (lacks_source || (self.is_mounted && self.mount.is_none())).then(|| {
            let secret = repositories::secret_name(cluster);
            let text = format!("opening the backup repository and writing Secret {secret}");
            Observed::no(kind::READY, reason::PENDING, text)
        })
    }

    /// Requests the promotion if the spec does, and polls the `running` nodes. `is_active`: one serves the admin API.
    pub(super) async fn ask(
        &mut self,
        cluster: &MailCluster,
        client: &Connection,
        running: u64,
        is_active: bool,
    ) {
        let running = usize::try_from(running).unwrap_or(usize::MAX);
        if self.is_unfinished {
            let spec = cluster.spec.standby.as_ref().filter(|_| !is_active);
            self.summary = quorumail_reconcile::standby::poll(&client.admin, spec, running).await;
            self.is_closed &= !is_active && self.phase() != Some(StandbyPhase::Active);
        }
        if self.is_mounted && is_active {
            let mut responses = client.admin.remote_statuses().await;
            responses.truncate(running);
            self.remote = Some(RemoteSummary::of(&responses));
        }
    }

    pub(super) fn phase(&self) -> Option<StandbyPhase> {
        self.summary.as_ref().map(|summary| summary.phase)
    }

    pub(super) fn responds(&self, node: usize) -> bool {
        self.summary.as_ref().is_some_and(|summary| !summary.missing.contains(&node))
    }

    /// The next pod of a closed cluster to replace; such pods are never Ready. One that responds is replaced only while
    /// all do, so a bad update leaves a majority that can be promoted.
    pub(super) fn outdated_pod(&self, set: &StatefulSet, pods: &[Pod]) -> Option<u64> {
        let status =
            set.status.as_ref().filter(|status| status.observed_generation >= set.metadata.generation)?;
        let revision = status.update_revision.as_ref()?;
        let is_running = |pod: &Pod| pod.metadata.deletion_timestamp.is_none();
        let all_respond = pods.iter().all(is_running)
            && self.summary.as_ref().is_some_and(|summary| summary.missing.is_empty());
        let outdated =
            pods.iter().filter(|pod| is_running(pod) && pod.labels().get(REVISION_LABEL) != Some(revision));
        let ordinals = outdated.filter_map(|pod| pod.name_any().rsplit_once('-')?.1.parse::<usize>().ok());
        ordinals.filter(|node| all_respond || !self.responds(*node)).max()?.try_into().ok()
    }
}
