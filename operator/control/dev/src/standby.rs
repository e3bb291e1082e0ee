//! `spec.standby` and `spec.recovery`: resolves the source once, requests the promotion, and pauses the accounts.

use std::{path::Path, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use jiff::Timestamp;
use quorumail_config::{
    repository::Repository,
    standby::{self, Standby},
};
use quorumail_core::standby::accounts_paused;
use quorumail_crds::MailClusterSpec;
use quorumail_reconcile::standby::poll;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use crate::{
    DevError, RESYNC, Service,
    apply::ApplyError,
    inherit,
    repositories::Mounting,
    resources::Manifests,
    state::{self, State, StateError},
    the_cluster,
};

/// In the state directory of a cluster that started from a source.
const FILE: &str = "takeover.json";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Opens a spec's source, and returns the nodes' `standby.yaml` and initial number of partitions. The caller supplies
/// it, so that this crate does not depend on the store.
pub type SourceResolver =
    for<'a> fn(&'a Repository, &'a MailClusterSpec) -> BoxFuture<'a, Result<(Standby, u32), String>>;

/// The durable state of a standby or a recovery. A MailCluster that vanishes or is invalid does not change it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Takeover {
    pub(crate) initial_partitions: u32,
    /// Present until all nodes are active.
    standby: Option<Standby>,
    accounts_paused: bool,
}

impl Takeover {
    /// Resolves the source of a new cluster, or reads the state of an existing one.
    pub(crate) async fn open(
        state: &State,
        resources: &Manifests,
        resolver: Option<SourceResolver>,
    ) -> Result<Option<Self>, DevError> {
        let (dir, cluster) = (state.path(), the_cluster(resources)?);
        let source = cluster.and_then(|cluster| cluster.spec.source());
        if state::cluster(dir)?.is_some() {
            let stored: Option<Self> = state::read_json(&dir.join(FILE))?;
            if stored.is_none() && source.is_some() {
                return Err(DevError::Usage(not_new(dir)));
            }
            return Ok(stored);
        }
        if resources.has_invalid_cluster {
            return Err(DevError::Usage(resources.problems.join("\n")));
        }
        let Some((cluster, source)) = cluster.zip(source) else {
            // An earlier start may have failed before it created the cluster.
            state::remove(&dir.join(FILE))?;
            return Ok(None);
        };
        let failed = |reason: String| {
            DevError::Usage(format!("{}: failed to open the source: {reason}", resources.origin(cluster)))
        };
        let resolve = resolver.ok_or_else(|| failed("this program has set no SourceResolver".to_owned()))?;
        let repository = Mounting { dir, cluster, resources }.source(source)?;
        let (standby, initial_partitions) = resolve(&repository, &cluster.spec).await.map_err(failed)?;
        let takeover = Self { initial_partitions, standby: Some(standby), accounts_paused: true };
        state::write_json(&dir.join(FILE), &takeover)?;
        Ok(Some(takeover))
    }

    /// Saves it, and writes or removes the `standby.yaml` of the first `nodes` nodes.
    pub(crate) fn save(&self, state: &State, nodes: u64) -> Result<(), StateError> {
        state::write_json(&state.path().join(FILE), self)?;
        for node in 0..nodes {
            let path = state.node_dir(node)?.join(standby::FILE);
            match &self.standby {
                Some(standby) => state::write_json(&path, standby)?,
                None => state::remove(&path)?,
            }
        }
        Ok(())
    }
}

fn not_new(dir: &Path) -> String {
    format!(
        "spec.standby and spec.recovery need a new cluster, but {} already holds one; remove the field, or use \
         another --data",
        dir.display()
    )
}

impl Service {
    /// Reports the nodes' progress until all are active. Sets `has_started` once all respond, after which a node's exit
    /// no longer counts as a failed start.
    pub(super) async fn wait_for_takeover(
        &mut self,
        changed: &mut mpsc::Receiver<()>,
        has_started: &watch::Sender<bool>,
    ) {
        let (mut resources, mut reload_at, mut reported) = (Arc::default(), Instant::now(), None);
        while let Some(takeover) = self.takeover.clone().filter(|takeover| takeover.standby.is_some()) {
            sleep(POLL_INTERVAL).await;
            if changed.try_recv().is_ok() || Instant::now() >= reload_at {
                (resources, reload_at) = (self.load(), Instant::now() + RESYNC);
                self.mount(&resources);
            }
            let wanted =
                the_cluster(&resources).ok().flatten().and_then(|cluster| cluster.spec.standby.as_ref());
            let admin = self.applier.client();
            let Some(summary) = poll(admin, wanted, admin.nodes()).await else { continue };
            if summary.missing.is_empty() {
                has_started.send_replace(true);
            }
            let tenths = summary.messages_loaded.saturating_mul(10) / summary.messages_total.max(1);
            let progress = Some((summary.phase, tenths));
            if progress != reported {
                tell!("{}", summary.message(Timestamp::now()));
                reported = progress;
            }
            let mut problems = resources.problems.clone();
            problems.extend(summary.problem.map(|(reason, message)| format!("{reason}: {message}")));
            if summary.is_finished {
                let saved = self.set_takeover(Takeover { standby: None, ..takeover });
                problems.extend(saved.err().map(|error| error.to_string()));
            }
            self.tell(problems);
        }
    }

    /// Whether the accounts stay as the source had them.
    pub(super) fn accounts_are_paused(&self) -> bool {
        self.takeover.as_ref().is_some_and(|takeover| takeover.accounts_paused)
    }

    /// Pauses or resumes the accounts as the resources ask, and returns why they must not be applied.
    pub(super) async fn review_pause(&mut self, resources: &Manifests) -> Result<Option<String>, ApplyError> {
        let spec = the_cluster(resources).ok().flatten().map(|cluster| &cluster.spec);
        let spec = spec.filter(|spec| spec.source().is_some());
        let Some(takeover) = self.takeover.clone() else {
            return Ok(spec.map(|_| not_new(self.state.path())));
        };
        let is_unconfirmed = takeover.accounts_paused && (spec.is_none() || !resources.problems.is_empty());
        let unconfirmed = "accounts stay as the source cluster had them until all files are valid, and the \
                           MailCluster's spec.standby or spec.recovery has reconcileAccounts: true";
        let reason =
            spec.and_then(accounts_paused).or_else(|| is_unconfirmed.then(|| unconfirmed.to_owned()));
        if reason.is_some() != takeover.accounts_paused {
            if reason.is_none() {
                inherit::secrets(self.applier.client(), self.state.path(), resources).await?;
            }
            self.set_takeover(Takeover { accounts_paused: reason.is_some(), ..takeover })?;
        }
        Ok(reason)
    }

    fn set_takeover(&mut self, takeover: Takeover) -> Result<(), StateError> {
        takeover.save(&self.state, self.cluster.shape.running)?;
        self.takeover = Some(takeover);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorumail_config::standby::Mode;

    use super::*;

    const STANDBY: &str = "{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {name: m}, spec: {standby: \
        {promote: false, source: {s3: {endpoint: 'https://s3.test', bucket: b, webIdentity: true}, \
        encryptionKeySecretRef: {name: k}}}}}\n---\n\
        {apiVersion: v1, kind: Secret, metadata: {name: k}, stringData: {key: k}}";

    fn resolve<'a>(
        _: &'a Repository,
        _: &'a MailClusterSpec,
    ) -> BoxFuture<'a, Result<(Standby, u32), String>> {
        Box::pin(async { Ok((Standby::new(Mode::Standby, "old"), 2)) })
    }

    async fn open(state: &State, text: &str) -> Result<Option<Takeover>, DevError> {
        let file = state.path().join("all.yaml");
        std::fs::write(&file, text).unwrap();
        Takeover::open(state, &Manifests::load(&[file]), Some(resolve)).await
    }

    #[tokio::test]
    async fn a_recovery_accepts_only_a_valid_point_in_time() {
        for (instant, is_valid) in [("latest", true), ("2026-11-25T17:48:00.5+01:00", true), ("noon", false)]
        {
            let text = STANDBY.replace("standby", "recovery");
            let text = text.replace("promote: false", &format!("pointInTime: '{instant}'"));
            let opened = open(&State::open(None).unwrap(), &text).await;
            assert_eq!(opened.is_ok(), is_valid, "{instant}: {opened:?}");
        }
    }

    #[tokio::test]
    async fn a_standby_stays_one_without_its_mailcluster() {
        let state = State::open(None).unwrap();
        open(&state, STANDBY).await.unwrap();
        state.save_cluster(&state.shape(None, None).unwrap()).unwrap();

        let takeover = open(&state, "").await.unwrap().unwrap();
        takeover.save(&state, 1).unwrap();
        let written = Standby::load(&state.node_dir(0).unwrap().join("mailnode.yaml")).unwrap();
        assert_eq!((written, takeover.accounts_paused), (Some(Standby::new(Mode::Standby, "old")), true));
    }

    #[tokio::test]
    async fn a_mistyped_standby_does_not_start_empty_and_an_existing_cluster_does_not_become_one() {
        let state = State::open(None).unwrap();
        let error = open(&state, &STANDBY.replace("promote", "promot")).await.unwrap_err().to_string();
        assert!(error.contains("spec.standby.promot is not a field"), "{error}");

        open(&state, STANDBY).await.unwrap();
        assert!(open(&state, "").await.unwrap().is_none());
        state.save_cluster(&state.shape(None, None).unwrap()).unwrap();
        let error = open(&state, STANDBY).await.unwrap_err().to_string();
        assert!(error.contains("another --data"), "{error}");
    }
}
