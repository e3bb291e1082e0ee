//! Runs a verification of a MailCluster, and reads the results that the cluster has stored.

use std::{sync::Arc, time::Duration};

use kube::ResourceExt as _;
use quorumail_backup::{Limits, RepositoryConfig};
use quorumail_client::proofs::{CopyKind, Proofs};
use quorumail_crds::{BackupPolicy, MailCluster, condition::reason};
use quorumail_restore::verification::{Verified, VerifyOptions, verify};
use quorumail_runtime::{clients::Clients, run_state::Failure};

use crate::{
    backuppolicy::target::{self, Wanted},
    job::connect,
};

/// The archive ships each mark within its `maxLag`. A longer lag than this leaves it unproven.
const MAX_ARCHIVE_WAIT: Duration = Duration::from_secs(3_600);

/// How long one verification reads messages. That leaves time for the records within its deadline, and lets retention
/// and the verifications of other clusters run in between.
const READ_TIME: Duration = Duration::from_secs(8 * 3_600);

/// The copies of a MailCluster that one BackupPolicy leads to.
#[derive(Clone)]
pub(crate) struct Copies {
    pub(crate) client: kube::Client,
    pub(crate) clients: Clients,
    pub(crate) cluster: Arc<MailCluster>,
    /// Without one, there are only the replicas.
    pub(crate) policy: Option<Arc<BackupPolicy>>,
}

impl Copies {
    async fn repository(&self) -> Result<Option<RepositoryConfig>, Failure> {
        let Some(policy) = &self.policy else { return Ok(None) };
        let s3 = target::bucket_of(policy)?;
        let wanted = Wanted { s3: &s3, key: &policy.spec.encryption_key_secret_ref };
        let namespace = policy.namespace().unwrap_or_default();
        target::open(&self.client, &namespace, wanted, Limits::default()).await.map(Some)
    }

    /// The name under which the results for the repository are stored.
    pub(crate) async fn location(&self) -> Result<String, Failure> {
        Ok(self.repository().await?.map(|config| config.location.to_string()).unwrap_or_default())
    }

    pub(crate) async fn verify(&self, full: bool) -> Result<Verified, Failure> {
        let mut options = VerifyOptions::default();
        (options.repository, options.full) = (self.repository().await?, full);
        options.read_for = Some(READ_TIME);
        options.expects_archive = self.policy.as_ref().map(|policy| policy.spec.continuous.is_some());
        if let Some(continuous) = self.policy.as_ref().and_then(|policy| policy.spec.continuous.as_ref()) {
            options.wait += continuous.max_lag.duration().min(MAX_ARCHIVE_WAIT);
        }
        let connection = connect(&self.clients, &self.cluster).await?;
        let verified = verify(&connection.admin, &options, &|_, _, _| {}).await;
        verified.map_err(|error| Failure::new(reason::NOT_REACHABLE, error.to_string()))
    }

    /// The stored results for the replicas, and for the repository at `location`.
    pub(crate) async fn stored(&self, location: &str) -> Result<Proofs, Failure> {
        let proofs = connect(&self.clients, &self.cluster).await?.admin.current_proofs().await;
        let mut proofs = proofs.map_err(|error| Failure::new(reason::NOT_REACHABLE, error.to_string()))?;
        proofs.copies.retain(|proof| proof.copy == CopyKind::Replicas || proof.repository == location);
        proofs
            .unfinished
            .retain(|reading| reading.copy == CopyKind::Replicas || reading.repository == location);
        Ok(proofs)
    }
}
