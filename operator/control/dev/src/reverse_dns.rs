//! Checks the reverse DNS of the outbound addresses at the start, if `--dns-server` is given.

use std::net::SocketAddr;

use quorumail_authentication::reverse::{OutboundNames, ReverseDns};
use quorumail_core::outbound_addresses;
use quorumail_crds::{MailCluster, extension::Extended};

use crate::resources::Manifests;

/// Prints a warning from a background task if an address has no name.
pub(crate) fn check(cluster: Option<&Extended<MailCluster>>, resources: &Manifests, servers: &[SocketAddr]) {
    let Some(cluster) = cluster.filter(|_| !servers.is_empty()) else { return };
    let outbound = outbound_addresses::of(cluster, resources.domains.iter().map(|domain| &domain.resource));
    let (Some((host, declared)), Ok(dns)) = (outbound, ReverseDns::new(servers)) else { return };
    tokio::spawn(async move {
        if let OutboundNames::Missing(text) = dns.check_outbound(&host, &declared).await {
            tell!("warning: {text}");
        }
    });
}
