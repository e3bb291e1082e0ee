//! Reads what a reconciliation decides from: the cluster's Secrets, configuration and pods, and the mailnodes' status.

use std::{sync::Arc, time::Instant};

use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::{Api, ResourceExt as _, api::ListParams};
use quorumail_core::{
    content_filters_config::rspamd_password,
    mailnode_config::MailnodeConfig,
    names::{CLUSTER_LABEL, Names},
    scaling::Shape,
    secret_keys,
    sso_config::SsoSecret,
};
use quorumail_crds::{
    MailCluster,
    condition::{Observed, find, kind, reason},
};
use quorumail_proto::admin::ClusterStatus;

use super::{
    Error, LOOK, UNREADY_TIMEOUT,
    certificates::{self, Stored},
    failed,
    objects::{self, CONFIG_FILE},
    status,
};
use crate::runtime::{clients::Connection, context::Context};

pub(super) async fn stored(cluster: &MailCluster, context: &Context) -> Result<Stored, Error> {
    let names = Names::new(&cluster.name_any());
    let secrets: Api<Secret> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let get = async |name: &str| secrets.get_opt(name).await.map_err(failed("read Secret", name));
    Ok(Stored {
        authority: get(&names.authority).await?,
        node: get(&names.internal_tls).await?,
        operator: get(&names.operator_tls).await?,
        public: match cluster.spec.tls.secret_name {
            Some(_) => None,
            None => get(&names.public_tls).await?,
        },
    })
}

/// Checks what the CRD's rules cannot, and the Secrets that the spec refers to. Returns the relay's user name, and any
/// problem.
pub(super) async fn references(
    cluster: &MailCluster,
    context: &Context,
) -> Result<(Option<String>, Option<Observed>), Error> {
    let secrets: Api<Secret> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let relay = cluster.spec.smtp.relay.as_ref().and_then(|r| r.secret_ref.as_ref()).map(|s| s.name.as_str());
    let rspamd = rspamd_password(cluster);
    let wanted = [
        ("spec.tls.secretName", cluster.spec.tls.secret_name.as_deref(), vec!["tls.crt", "tls.key"]),
        ("spec.smtp.relay.secretRef", relay, vec!["username", "password"]),
        (
            "spec.filters.rspamd.passwordSecretRef",
            rspamd.map(|secret| secret.name.as_str()),
            rspamd.iter().map(|secret| secret.key.as_str()).collect(),
        ),
    ];
    if let Some(problem) = objects::invalid_retry(cluster) {
        return Ok((None, Some(problem)));
    }
    let mut username = None;
    let relays = cluster.spec.smtp.relay_secrets();
    let relays =
        relays.map(|(_, name)| ("spec.smtp.relays[].secretRef", Some(name), vec!["username", "password"]));
    let sso = SsoSecret::all(cluster).map(|sso| (sso.field, Some(sso.name), vec![sso.key]));
    let wanted: Vec<_> = wanted.into_iter().chain(relays).chain(sso).collect();
    for (field, name, keys) in wanted {
        let Some(name) = name else { continue };
        let no = |message| Observed::no(kind::READY, reason::SECRET_NOT_FOUND, message);
        let Some(secret) = secrets.get_opt(name).await.map_err(failed("read Secret", name))? else {
            return Ok((
                None,
                Some(no(format!("{field} names Secret {name}, which does not exist; create it"))),
            ));
        };
        if let Some(key) = keys.iter().find(|key| secret_keys::text(&secret, key).is_none()) {
            return Ok((None, Some(no(format!("Secret {name} of {field} has no key `{key}`; add it")))));
        }
        if cluster.spec.tls.secret_name.as_deref() == Some(name)
            && let Some(why) = certificates::unusable(&secret)
        {
            let text = format!(
                "Secret {name} of {field} cannot be used: {why}; store a certificate and its matching key in it"
            );
            return Ok((None, Some(Observed::no(kind::READY, reason::SECRET_INVALID, text))));
        }
        if Some(name) == relay {
            username = secret_keys::text(&secret, "username").map(|u| u.trim_end().to_owned());
        }
    }
    Ok((username, None))
}

/// Queries the mailnodes' status. If a Ready cluster reports an outage, it is queried again for a while, because
/// partitions may only be changing leaders.
pub(super) async fn ask(
    cluster: &MailCluster,
    context: &Context,
) -> (Option<Arc<Connection>>, Result<ClusterStatus, String>) {
    match context.clients.get(cluster).await {
        Ok(client) => {
            let ask = async || client.admin.cluster_status().await.map_err(|error| error.to_string());
            let conditions = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
            let was_ready = find(conditions, kind::READY).is_some_and(|ready| ready.status == "True");
            let (begun, mut told) = (Instant::now(), ask().await);
            while was_ready
                && begun.elapsed() < UNREADY_TIMEOUT
                && told.as_ref().map_or(true, |told| status::outage(cluster, told).is_some())
            {
                tokio::time::sleep(LOOK).await;
                told = ask().await;
            }
            (Some(client), told)
        }
        Err(error) => (None, Err(error.to_string())),
    }
}

pub(super) async fn config_map(cluster: &MailCluster, context: &Context) -> Result<Option<ConfigMap>, Error> {
    let name = Names::new(&cluster.name_any()).config;
    let maps: Api<ConfigMap> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    maps.get_opt(&name).await.map_err(failed("read ConfigMap", &name))
}

/// The nodes and their zones in the mailnodes' current configuration.
pub(super) fn kept_nodes(map: Option<&ConfigMap>) -> Option<(Shape, Vec<String>)> {
    let text = map.and_then(|map| map.data.as_ref()?.get(CONFIG_FILE));
    // An unreadable configuration is rewritten; the mailnodes know their own node list.
    let config = text.and_then(|text| serde_yaml::from_str::<MailnodeConfig>(text).ok())?;
    Some((objects::shape_of(&config), objects::zones_of(&config)))
}

/// The written node list and the one that the mailnodes follow can differ after the ConfigMap was lost. Returns the
/// newer one, or the mailnodes' if the generations are equal.
pub(super) fn newest(kept: (Shape, Vec<String>), told: Option<&ClusterStatus>) -> (Shape, Vec<String>) {
    let count = |nodes: usize| u64::try_from(nodes).unwrap_or(u64::MAX);
    let followed = told.and_then(|told| told.topology.as_ref());
    let Some(topology) = followed.filter(|topology| topology.generation >= kept.0.generation) else {
        return kept;
    };
    let shape = Shape {
        generation: topology.generation,
        founders: count(topology.founders.len()),
        staying: count(topology.nodes.iter().filter(|node| !node.leaving).count()),
        running: count(topology.nodes.len()),
    };
    let mut nodes: Vec<_> = topology.nodes.iter().collect();
    nodes.sort_unstable_by_key(|node| node.node);
    (shape, nodes.into_iter().map(|node| node.zone.clone()).collect())
}

pub(super) async fn pods(cluster: &MailCluster, context: &Context) -> Result<Vec<Pod>, Error> {
    let namespace = cluster.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    let params = ListParams::default().labels(&format!("{CLUSTER_LABEL}={}", cluster.name_any()));
    Ok(pods.list(&params).await.map_err(failed("list pods of", cluster.name_any()))?.items)
}
