//! Keeps a new, empty MailCluster from getting the accounts of one that it replaces under another name.
//!
//! GitOps applies a changed `metadata.name` by creating one MailCluster and deleting the other at once, before the
//! default cluster can be recorded on both. The volumes of the old one remain, and tell its name.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use quorumail_core::{
    default_cluster::{ANNOTATION, recorded},
    names::{CLUSTER_LABEL, FIELD_MANAGER},
};
use quorumail_crds::{DIRECTORY_FINALIZER, MailCluster, backup::is_rehearsal};
use serde_json::json;

use super::{Error, failed};
use crate::runtime::context::Context;

/// Records the default cluster of the namespace on a MailCluster that has no volumes yet, if that is another one.
pub(super) async fn record(cluster: &MailCluster, context: &Context) -> Result<(), Error> {
    // A recovered cluster or a standby is meant to continue another one.
    if recorded(cluster).is_some() || cluster.spec.source().is_some() || is_rehearsal(cluster) {
        return Ok(());
    }
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let served_before = context.stores.domains.find(|domain| {
        domain.metadata.namespace == cluster.metadata.namespace
            && domain.spec.cluster_ref.is_none()
            && domain.creation_timestamp() < cluster.creation_timestamp()
            && domain.finalizers().iter().any(|finalizer| finalizer == DIRECTORY_FINALIZER)
    });
    if served_before.is_none() {
        return Ok(());
    }
    let default = context.stores.default_cluster(&namespace).map(|default| default.name().to_owned());
    let default = match default.filter(|default| *default != name) {
        Some(default) => Some(default),
        None => last_deleted(&namespace, context).await?,
    };
    let Some(default) = default else { return Ok(()) };
    let api: Api<MailCluster> = Api::namespaced(context.client.clone(), &namespace);
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    let patch =
        Patch::Merge(json!({"metadata": {"uid": cluster.uid(), "annotations": {ANNOTATION: default}}}));
    api.patch_metadata(&name, &params, &patch).await.map_err(failed("annotate MailCluster", &name))?;
    Ok(())
}

/// The name of the deleted MailCluster with the newest volume in the namespace.
async fn last_deleted(namespace: &str, context: &Context) -> Result<Option<String>, Error> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), namespace);
    let params = ListParams::default().labels(&format!("{CLUSTER_LABEL},app.kubernetes.io/name=mailnode"));
    let claims = match api.list_metadata(&params).await {
        // The operator was upgraded without its RBAC rules.
        Err(kube::Error::Api(status)) if status.code == 403 => return Ok(None),
        listed => listed.map_err(failed("list the PersistentVolumeClaims of", namespace))?.items,
    };
    let is_deleted = |name: &str| {
        context
            .stores
            .cluster(namespace, name)
            .is_none_or(|found| found.metadata.deletion_timestamp.is_some())
    };
    let left = claims.iter().filter_map(|claim| {
        let name = claim.labels().get(CLUSTER_LABEL).filter(|name| is_deleted(name))?;
        Some((claim.creation_timestamp(), name))
    });
    Ok(left.max().map(|(_, name)| name.clone()))
}
