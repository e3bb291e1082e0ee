//! The addresses at which a MailCluster is reached from outside. Pure.

use quorumail_crds::{MailCluster, extension::Extended};

/// An annotation of the Service. With it, an administrator names the addresses that something else keeps and forwards.
pub const FIXED_ADDRESS_ANNOTATION: &str = "quorumail.io/fixed-address";

/// The IP addresses, and the names of load balancers, without duplicates. It is empty if none is known.
pub fn of(cluster: &Extended<MailCluster>) -> Vec<String> {
    let stated = cluster.spec.service.annotations.get(FIXED_ADDRESS_ANNOTATION);
    let stated = stated.into_iter().flat_map(|list| list.split(',')).map(|entry| entry.trim().to_owned());
    let endpoints = cluster.status.as_ref().and_then(|status| status.endpoints.as_ref());
    let mut all: Vec<String> = stated
        .chain(cluster.spec_extension.service.external_ips.iter().cloned())
        .chain(endpoints.into_iter().flat_map(|endpoints| endpoints.external.iter().cloned()))
        .filter(|entry| !entry.is_empty())
        .collect();
    all.sort();
    all.dedup();
    all
}
