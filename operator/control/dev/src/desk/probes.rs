//! The operator's mail probes, run against the nodes of `quorumail dev`, and its DNS checks.

use std::{collections::BTreeMap, future, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use futures::StreamExt as _;
use jiff::Timestamp;
use quorumail_authentication::dns::resolver;
use quorumail_client::admin::AdminClient;
use quorumail_core::{
    maildomain::is_served,
    probe_account::{self, Account},
};
use quorumail_desk::{
    DeskError,
    platform::{Endpoints, ProbeResult, Service},
};
use quorumail_reconcile::{
    dns::look_up_for,
    probes::{ProbeMailbox, Route, desk_result},
};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    DIR, PROBES, Shared,
    platform::{blocking, endpoints},
};
use crate::state;

/// Shorter than the operator's, so that an outage shows while the user is watching.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
const CONCURRENT_PROBES: usize = 8;
const DNS_INTERVAL: Duration = Duration::from_secs(30);
const CONCURRENT_DNS_DOMAINS: usize = 8;

/// One domain that is probed.
#[derive(Default)]
struct Target {
    mailbox: ProbeMailbox,
    result: Option<ProbeResult>,
}

/// Probes every served domain until the future is dropped.
pub(super) async fn probe_domains(shared: Arc<Shared>) {
    let mut targets = BTreeMap::new();
    let mut is_first = true;
    for round in 0..=usize::MAX {
        let next = Instant::now() + PROBE_INTERVAL;
        let current = shared.current.read().clone();
        if let Some(current) = current {
            if std::mem::take(&mut is_first) {
                remove_leftovers(&current.admin).await;
            }
            let served = current.snapshot.domains.iter().filter(|domain| is_served(domain));
            let domains: Vec<String> = served.map(|domain| domain.spec.domain.clone()).collect();
            if let Err(error) = probe_all(&shared.dir, &current.admin, domains, &mut targets, round).await {
                tracing::warn!(%error, "failed to run the probes");
            }
        }
        sleep_until(next).await;
    }
}

/// Removes the probe mailboxes of the previous run. If that fails, the next run does it.
async fn remove_leftovers(admin: &AdminClient) {
    let listing = admin.list_directory().await.unwrap_or_default();
    for address in listing.probes {
        let Ok(address) = address.parse() else { continue };
        let _ = probe_account::remove(admin, &Account { address, password: String::new() }).await;
    }
}

async fn probe_all(
    dir: &Path,
    admin: &Arc<AdminClient>,
    domains: Vec<String>,
    targets: &mut BTreeMap<String, Target>,
    round: usize,
) -> Result<(), DeskError> {
    let endpoints = endpoints(dir)?;
    let node = choose_node(admin, round).await.min(endpoints.smtp.len().saturating_sub(1));
    let mut probes = Vec::new();
    for domain in domains {
        let mut target = targets.remove(&domain).unwrap_or_default();
        let endpoints = &endpoints;
        probes.push(async move {
            let (route, connect) = (future::ready(route(endpoints, node)), future::ready(Ok(admin.clone())));
            let outcome = target.mailbox.probe(&domain, PROBE_TIMEOUT, route, connect).await;
            match desk_result(&domain, &outcome, target.result.as_ref()) {
                Some(result) => target.result = Some(result),
                None => tracing::warn!(%domain, ?outcome, "a domain could not be probed"),
            }
            (domain, target)
        });
    }
    *targets = futures::stream::iter(probes).buffer_unordered(CONCURRENT_PROBES).collect().await;
    let results: BTreeMap<_, _> =
        targets.iter().filter_map(|(domain, target)| Some((domain, target.result.as_ref()?))).collect();
    let text = serde_json::to_string(&results).expect("probe results are serializable");
    let path = dir.join(DIR).join(PROBES);
    blocking(move || Ok(state::write(&path, text.as_bytes())?)).await
}

/// Takes the ready nodes in turn, as a Service does; without any, a node that answers.
async fn choose_node(admin: &AdminClient, round: usize) -> usize {
    let nodes = admin.cluster_status().await.map(|status| status.nodes).unwrap_or_default();
    let answering = nodes.iter().filter_map(|node| Some((node.node, node.status.as_ref()?.ready)));
    let (ready, others): (Vec<_>, Vec<_>) = answering.partition(|(_, is_ready)| *is_ready);
    let candidates = if ready.is_empty() { others } else { ready };
    let chosen = candidates.get(round % candidates.len().max(1));
    chosen.and_then(|(node, _)| usize::try_from(*node).ok()).unwrap_or_default()
}

/// A client of the cluster in the state directory `dir`, and the route through one of its ready nodes.
pub(crate) async fn current_route(dir: &Path) -> Result<(AdminClient, Route), String> {
    let cluster = state::cluster(dir).map_err(|error| error.to_string())?;
    let addresses = cluster.map(|cluster| cluster.admin).unwrap_or_default();
    let admin = super::connect(dir, &addresses).map_err(|error| error.to_string())?;
    let endpoints = endpoints(dir).map_err(|error| error.to_string())?;
    let route = route(&endpoints, choose_node(&admin, 0).await)?;
    Ok((admin, route))
}

/// The route through the listeners of one node.
fn route(endpoints: &Endpoints, node: usize) -> Result<Route, String> {
    let of_node =
        |all: &[Service]| all.get(node).cloned().ok_or("the addresses of the mailnodes are unknown");
    Ok(Route {
        submission: of_node(&endpoints.submission)?,
        smtp: endpoints.smtp.get(node).cloned(),
        imaps: of_node(&endpoints.imaps)?,
        roots: endpoints.roots.clone(),
        delivery_timeout: DELIVERY_TIMEOUT,
    })
}

/// Looks up the records that the domains need, when they change and periodically, until the future is dropped.
pub(super) async fn check_dns(shared: Arc<Shared>, servers: Vec<SocketAddr>) {
    let Ok(resolver) = resolver(&servers, false) else { return };
    let (mut checked, mut next) = (BTreeMap::new(), Instant::now());
    loop {
        let wanted = state::dns_records(&shared.dir).unwrap_or_default();
        if wanted != checked || next <= Instant::now() {
            let current = shared.current.read().clone();
            let uses_relay =
                current.is_some_and(|current| current.snapshot.cluster.spec.smtp.relay.is_some());
            let mut lookups = Vec::new();
            for (domain, records) in wanted.clone() {
                let resolver = &resolver;
                lookups.push(async move {
                    (domain, look_up_for(resolver, records, uses_relay, Timestamp::now()).await)
                });
            }
            let found: BTreeMap<_, _> =
                futures::stream::iter(lookups).buffer_unordered(CONCURRENT_DNS_DOMAINS).collect().await;
            *shared.dns.lock() = found;
            shared.dns_checked.notify_one();
            (checked, next) = (wanted, Instant::now() + DNS_INTERVAL);
        }
        sleep(Duration::from_secs(1)).await;
    }
}
