//! What backup, restore and rehearsal jobs share: progress reporting, the admin connection and error conversion.

use std::sync::Arc;

use kube::ResourceExt as _;
use parking_lot::Mutex;
use quorumail_backup::RepositoryError;
use quorumail_crds::{MailCluster, condition::reason};
use quorumail_restore::RestoreError;
use quorumail_runtime::{
    clients::{Clients, Connection},
    run_state::Failure,
};

/// The progress of a running job, shared with the supervisor.
pub type Progress<P> = Arc<Mutex<P>>;

/// The cluster's UID in repositories, as its mailnodes report it; `None` if they do not.
pub(crate) async fn told_uid(clients: &Clients, cluster: &MailCluster) -> Option<String> {
    let connection = clients.get(cluster).await.ok()?;
    let status = connection.admin.cluster_status().await.ok()?;
    Some(status.cluster).filter(|name| !name.is_empty())
}

pub(crate) async fn connect(clients: &Clients, cluster: &MailCluster) -> Result<Arc<Connection>, Failure> {
    clients.get(cluster).await.map_err(|error| {
        Failure::new(reason::NOT_REACHABLE, format!("MailCluster {}: {error}", cluster.name_any()))
    })
}

pub(crate) fn in_repository(error: &RepositoryError) -> Failure {
    Failure::new(error.reason(), error.to_string())
}

pub(crate) fn not_restored(error: &RestoreError) -> Failure {
    Failure::new(error.reason(), error.to_string())
}
