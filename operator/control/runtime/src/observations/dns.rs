//! The latest DNS and MTA-STS lookup of each MailDomain, and the clients that perform the lookups.

use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Instant};

use hickory_resolver::TokioResolver;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use quorumail_authentication::dns as names;
use quorumail_core::dns;
use quorumail_crds::{
    MailCluster, MailDomain,
    condition::{Observed, find, kind, merge, reason},
    is_paused,
    maildomain::{DnsRecord, DnsState},
};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// What was found of one domain, and when to look again.
pub struct DnsLookup {
    /// The required records, with their states.
    pub records: Vec<DnsRecord>,
    /// Of the host that they lead to: whether it has any.
    pub address: DnsState,
    /// What is wrong with the MTA-STS policy that others get.
    pub policy: Option<String>,
    /// When the next lookup is due.
    pub next: Instant,
}

/// What was found, by the uid of the MailDomain.
#[non_exhaustive]
pub struct Lookups {
    /// `None` if DNS could not be set up.
    pub resolver: Option<TokioResolver>,
    /// Trusts whom this system trusts.
    pub https: Option<TlsConnector>,
    /// The latest lookup, by the uid of the MailDomain.
    pub seen: Mutex<HashMap<String, DnsLookup>>,
    /// ReverseDnsVerified by the uid of the MailCluster; `None` if it has no address to check.
    pub reverse: Mutex<HashMap<String, Option<Observed>>>,
    /// Until then external-dns counts as not installed.
    pub no_endpoints_until: Mutex<Option<Instant>>,
}

impl Lookups {
    /// Asks `servers`, or those of /etc/resolv.conf when there are none. Where DNS cannot be set up, nothing is ever known.
    pub fn new(servers: &[SocketAddr]) -> Self {
        // Not cached: a record that was just made is to be seen.
        let resolver = names::resolver(servers, false)
            .inspect_err(|error| tracing::warn!(%error, "cannot look up DNS records of domains"))
            .ok();
        Self {
            resolver,
            https: connector(),
            seen: Mutex::default(),
            reverse: Mutex::default(),
            no_endpoints_until: Mutex::default(),
        }
    }

    /// The resolver, where there is one. It keeps nothing.
    pub fn resolver(&self) -> Option<TokioResolver> {
        self.resolver.clone()
    }

    /// The records that are wanted with what is known of them: from the last look, else from the status as it was.
    pub fn with_states(&self, uid: &str, wanted: Vec<DnsRecord>, old: &[DnsRecord]) -> Vec<DnsRecord> {
        let seen = self.seen.lock();
        let fresh = seen.get(uid).map_or(&[][..], |seen| &seen.records);
        wanted.into_iter().map(|record| with_state(record, fresh, old)).collect()
    }

    /// What is known of the addresses of the host that records lead to: from the last look, else as it was told `before`.
    pub fn address(&self, uid: &str, records: &[DnsRecord], before: &[Condition]) -> DnsState {
        if let Some(seen) = self.seen.lock().get(uid) {
            let is_same = dns::host_of(records) == dns::host_of(&seen.records);
            return if is_same { seen.address } else { DnsState::Unknown };
        }
        match find(before, kind::DNS_VERIFIED).map(|told| told.reason.as_str()) {
            None | Some(reason::DNS_UNKNOWN | reason::HOSTNAME_NOT_SET) => DnsState::Unknown,
            Some(reason::HOST_NOT_FOUND) => DnsState::Missing,
            Some(_) => DnsState::Present,
        }
    }

    /// What is to be said of a domain whose records are all there, when others do not get the policy that they lead to. From the last
    /// look, else as it was told `before`.
    pub fn policy_problem(&self, uid: &str, before: &[Condition]) -> Option<Observed> {
        let message = match self.seen.lock().get(uid) {
            Some(seen) => seen.policy.clone()?,
            None => {
                let told = find(before, kind::DNS_VERIFIED);
                told.filter(|told| told.reason == reason::POLICY_NOT_SERVED)?.message.clone()
            }
        };
        Some(Observed::no(kind::DNS_VERIFIED, reason::POLICY_NOT_SERVED, message))
    }
}

impl Lookups {
    /// The cluster's ReverseDnsVerified, if it has one: from the last check, or else from its status.
    pub fn reverse_condition(&self, cluster: &MailCluster, now: Timestamp) -> Option<Condition> {
        let old = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
        match self.reverse.lock().get(&cluster.uid()?) {
            Some(observed) => merge(old, observed.as_slice(), cluster.metadata.generation, now).pop(),
            None => find(old, kind::REVERSE_DNS_VERIFIED).cloned(),
        }
    }

    /// Domains to look at now. Forgets those that are gone.
    pub fn due(&self, domains: &[Arc<MailDomain>]) -> Vec<Arc<MailDomain>> {
        let mut seen = self.seen.lock();
        let alive: std::collections::HashSet<String> = domains.iter().filter_map(|d| d.uid()).collect();
        seen.retain(|uid, _| alive.contains(uid));
        let is_due = |domain: &&Arc<MailDomain>| {
            let records = records_of(domain);
            if records.is_empty() || is_paused(&***domain) || domain.metadata.deletion_timestamp.is_some() {
                return false;
            }
            let Some(seen) = seen.get(domain.metadata.uid.as_deref().unwrap_or_default()) else {
                return true;
            };
            let same = records.len() == seen.records.len()
                && records.iter().zip(&seen.records).all(|(a, b)| is_same(a, b));
            !same || Instant::now() >= seen.next
        };
        domains.iter().filter(is_due).cloned().collect()
    }
}

fn is_same(a: &DnsRecord, b: &DnsRecord) -> bool {
    a.name == b.name && a.type_ == b.type_ && a.value == b.value
}

/// While DNS does not answer, why it does not may differ from time to time.
pub fn says_the_same(a: &DnsRecord, b: &DnsRecord) -> bool {
    a.state == b.state && (a.found == b.found || a.state == DnsState::Unknown)
}

fn with_state(record: DnsRecord, fresh: &[DnsRecord], old: &[DnsRecord]) -> DnsRecord {
    let told = old.iter().find(|other| is_same(other, &record));
    let Some(found) = fresh.iter().find(|other| is_same(other, &record)) else {
        return told.cloned().unwrap_or(record);
    };
    let unchanged = told.filter(|told| told.checked_at.is_some() && says_the_same(told, found));
    unchanged.unwrap_or(found).clone()
}

/// The records in a domain's status.
pub fn records_of(domain: &MailDomain) -> &[DnsRecord] {
    domain.status.as_ref().map_or(&[], |status| &status.dns_records)
}

/// Trusts the authorities that this system trusts; none when it trusts nobody.
pub fn connector() -> Option<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    (!roots.is_empty()).then(|| trusting(roots))
}

/// A TLS client that trusts only `roots`.
pub fn trusting(roots: RootCertStore) -> TlsConnector {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring offers the cipher suites of TLS 1.2 and 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
}
