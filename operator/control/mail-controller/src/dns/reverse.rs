//! Checks the reverse DNS of each MailCluster's outbound addresses, for its condition ReverseDnsVerified.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt as _;
use quorumail_authentication::reverse::{OutboundNames, ReverseDns};
use quorumail_core::outbound_addresses;
use quorumail_crds::{
    condition::{Observed, kind, reason},
    is_paused,
};

use crate::runtime::context::Context;

/// Between searches for clusters that are due.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// Between two checks of the same addresses.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(600);

/// Runs until it is dropped. The cluster's next status has the result.
pub async fn run(context: Arc<Context>) {
    let Ok(dns) = ReverseDns::new(&context.settings.dns_servers) else { return std::future::pending().await };
    let mut checked = HashMap::new();
    loop {
        let (clusters, domains) = (context.stores.clusters.state(), context.stores.domains.state());
        let exists = |uid: &String| clusters.iter().any(|cluster| cluster.metadata.uid.as_ref() == Some(uid));
        context.dns.reverse.lock().retain(|uid, _| exists(uid));
        checked.retain(|_, (_, at): &mut (_, Instant)| at.elapsed() < LOOKUP_INTERVAL);
        for cluster in &clusters {
            let uid = cluster.uid().unwrap_or_default();
            let wanted = outbound_addresses::of(cluster, domains.iter().map(|domain| &**domain));
            if is_paused(&**cluster) || checked.get(&uid).map(|(known, _)| known) == Some(&wanted) {
                continue;
            }
            let observed = match &wanted {
                Some((host, declared)) => {
                    condition(dns.check_outbound(host, declared).await, !declared.is_empty())
                }
                None => None,
            };
            context.dns.reverse.lock().insert(uid.clone(), observed);
            checked.insert(uid, (wanted, Instant::now()));
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

fn condition(names: OutboundNames, is_declared: bool) -> Option<Observed> {
    let kind = kind::REVERSE_DNS_VERIFIED;
    Some(match names {
        OutboundNames::NoAddress => return None,
        OutboundNames::Confirmed => {
            Observed::yes(kind, reason::RECORDS_PRESENT, "each outbound address has reverse DNS")
        }
        OutboundNames::Missing(text) if is_declared => Observed::no(kind, reason::RECORDS_WRONG, text),
        OutboundNames::Missing(text) => {
            let text =
                format!("{text}, or declare the real outbound addresses in a MailDomain's spf.addresses");
            Observed::no(kind, reason::HOST_PTR_MISSING, text)
        }
        _ => Observed::unknown(kind, reason::NOT_LOOKED_UP, "DNS did not answer"),
    })
}
