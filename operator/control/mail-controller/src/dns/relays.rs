//! Checks the relays of each MailCluster, for its condition RelayReady.
//!
//! The operator only looks their hosts up. A firewall or the relay may treat its pods differently from the mailnodes,
//! so a wrong port or password shows in the errors of queued mail instead.

use std::{net::IpAddr, sync::Arc, time::Duration};

use hickory_resolver::TokioResolver;
use kube::ResourceExt as _;
use quorumail_authentication::dns::{self as names, Answer, Kind};
use quorumail_crds::{
    MailCluster,
    condition::{Observed, kind, reason},
};
use quorumail_proto::admin::{ListQueueRequest, QueueClass};
use quorumail_types::WaitReason;

use super::cluster_checks;
use crate::{mailcluster::update::shortened, runtime::context::Context};

/// Between two checks of the same spec.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The most queue entries whose errors are read.
const MAX_ENTRIES: u32 = 50;

/// Runs until it is dropped. The cluster's next status has the result.
pub async fn run(context: Arc<Context>) {
    // The mailnodes use the DNS of Kubernetes, whatever `--dns-server` says.
    let Ok(resolver) = names::resolver(&[], false) else { return std::future::pending().await };
    let (context, resolver) = (&*context, &resolver);
    cluster_checks::run(
        context,
        &context.dns.relays,
        CHECK_INTERVAL,
        |cluster| cluster.metadata.generation,
        |cluster, _| async move { check(context, resolver, &cluster).await },
    )
    .await;
}

/// `None` if the cluster has no relay.
async fn check(context: &Context, resolver: &TokioResolver, cluster: &MailCluster) -> Option<Observed> {
    let (smtp, namespace) = (&cluster.spec.smtp, cluster.namespace().unwrap_or_default());
    let mut hosts: Vec<&str> = smtp.relay.iter().map(|relay| relay.host.as_str()).collect();
    hosts.extend(smtp.relays.iter().map(|relay| relay.host.as_str()));
    if hosts.is_empty() {
        return None;
    }
    let mut lookups = Vec::new();
    for host in hosts {
        lookups.push((host, has_address(resolver, host, &namespace).await));
    }
    Some(condition(&lookups, queue_errors(context, cluster).await.as_deref()))
}

/// Whether a pod in `namespace` finds the host; `None` if DNS did not respond.
async fn has_address(resolver: &TokioResolver, host: &str, namespace: &str) -> Option<bool> {
    if host.parse::<IpAddr>().is_ok() {
        return Some(true);
    }
    let absolute = match names::look_up(resolver, host, Kind::Address).await {
        Answer::Records(_) => return Some(true),
        Answer::Nothing => Some(false),
        Answer::Failed(_) => None,
    };
    // The operator's search list differs from that of the mailnodes only in the namespace.
    for relative in [host.to_owned(), format!("{host}.{namespace}.svc")] {
        if resolver.lookup_ip(relative).await.is_ok() {
            return Some(true);
        }
    }
    absolute
}

/// The last errors of the oldest outbound mail; `None` if the mailnodes do not respond.
async fn queue_errors(context: &Context, cluster: &MailCluster) -> Option<Vec<String>> {
    let connection = context.clients.get(cluster).await.ok()?;
    let request =
        ListQueueRequest { class: QueueClass::Remote.into(), limit: MAX_ENTRIES, id: String::new() };
    let entries = connection.admin.list_queue(request).await.ok()?;
    let recipients = entries.into_iter().flat_map(|entry| entry.recipients);
    Some(
        recipients
            .filter(|to| to.class() == QueueClass::Remote)
            .map(|to| to.wait_reason().to_string())
            .collect(),
    )
}

/// `lookups` has each relay's host with the result of [`has_address`].
fn condition(lookups: &[(&str, Option<bool>)], queue_errors: Option<&[String]>) -> Observed {
    let host_with = |result: Option<bool>| lookups.iter().find(|one| one.1 == result).map(|one| one.0);
    if let Some(host) = host_with(Some(false)) {
        let text =
            format!("relay {host} has no address in DNS, so its mail stays queued: correct it in spec.smtp");
        return Observed::no(kind::RELAY_READY, reason::HOST_NOT_FOUND, text);
    }
    let names_relay = |error: &&String| {
        let host = WaitReason::decode(error).failure().and_then(|failure| failure.host);
        lookups.iter().any(|one| Some(one.0) == host)
    };
    if let Some(error) = queue_errors.into_iter().flatten().find(names_relay) {
        let text = format!(
            "queued mail has failed at a relay: {}; check its port, tls and secretRef in spec.smtp, then run \
             `quorumail queue retry --all --class remote`",
            shortened(error)
        );
        return Observed::no(kind::RELAY_READY, reason::CONNECTION_FAILED, text);
    }
    match host_with(None) {
        Some(host) => Observed::unknown(
            kind::RELAY_READY,
            reason::NOT_LOOKED_UP,
            format!("DNS did not respond for {host}"),
        ),
        None if queue_errors.is_none() => {
            let text =
                "each relay has an address, but the mailnodes did not report the errors of queued mail";
            Observed::unknown(kind::RELAY_READY, reason::NOT_REACHABLE, text)
        }
        None => {
            let text = "each relay has an address, and no queued mail has failed to connect or log in to one";
            Observed::yes(kind::RELAY_READY, reason::HOST_FOUND, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_relay_is_named_and_other_failures_are_not_blamed_on_it() {
        let login = "4.7.8 relay.test (192.0.2.1): relay authentication failed: 535 no";
        for (found, error, status, expected) in [
            (Some(true), "", Some(true), reason::HOST_FOUND),
            (Some(false), "", Some(false), reason::HOST_NOT_FOUND),
            (None, "", None, reason::NOT_LOOKED_UP),
            (Some(true), login, Some(false), reason::CONNECTION_FAILED),
            (None, "4.4.1 relay.test (192.0.2.1): cannot connect", Some(false), reason::CONNECTION_FAILED),
            (Some(true), "4.4.1 mx.relay.test (192.0.2.2): cannot connect", Some(true), reason::HOST_FOUND),
            (Some(true), "451 4.7.1 ask relay.test (the help desk)", Some(true), reason::HOST_FOUND),
            (Some(true), "452 4.2.2 mailbox full (try later)", Some(true), reason::HOST_FOUND),
        ] {
            let observed =
                condition(&[("first.test", Some(true)), ("relay.test", found)], Some(&[error.to_owned()]));
            assert_eq!((observed.status, observed.reason), (status, expected), "{error}");
            assert_eq!(observed.message.contains("relay.test"), status != Some(true), "{}", observed.message);
        }
        assert_eq!(condition(&[("relay.test", Some(true))], None).status, None, "the queue is unknown");
        assert_eq!(condition(&[("relay.test", Some(false))], None).status, Some(false));
    }
}
