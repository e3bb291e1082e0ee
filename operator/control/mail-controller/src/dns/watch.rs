//! Looks the records of all MailDomains up, again and again, and wakes whoever reports on them when something changed.
//!
//! What is to be looked up stands in `status.dnsRecords`, where the accounts' worker puts it; what was found comes back from
//! here with the next report. Bounded: so many domains and so many names of each at a time, each with a time limit.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_authentication::dns::{self as names, Answer, Kind};
use quorumail_core::{dns, maildomain::is_served};
use quorumail_crds::{
    MailDomain,
    maildomain::{DnsRecord, DnsState},
};

use super::{endpoint, mta_sts};
pub use crate::runtime::dns_lookup::look_up;
use crate::runtime::{
    context::Context,
    dns_lookup::ask,
    observations::dns::{DnsLookup, Lookups, records_of, says_the_same},
    stores::account,
};

/// How often it is looked which domains are due.
const TICK: Duration = Duration::from_secs(5);
/// Between two looks at a domain of which not all records are there: somebody may be about to make them.
const SOON: Duration = Duration::from_secs(60);
/// Between two looks at one whose records are all there.
const LATER: Duration = Duration::from_secs(15 * 60);
/// Domains at a time.
const DOMAINS: usize = 4;
/// How often it is tried whether external-dns was installed meanwhile.
const LOOK_FOR_ENDPOINTS: Duration = Duration::from_secs(10 * 60);
/// For the MTA-STS policies of a domain and its aliases.
const POLICIES_TIMEOUT: Duration = Duration::from_secs(30);
/// RFC 8461 3.3: the policy is asked for over HTTPS.
const HTTPS: u16 = 443;

/// Runs until it is dropped.
pub async fn run(context: Arc<Context>) {
    let Some(resolver) = context.dns.resolver.clone() else { return std::future::pending().await };
    loop {
        let due = context.dns.due(&context.stores.domains.state());
        futures::stream::iter(due)
            .for_each_concurrent(DOMAINS, |domain| look(&context, &resolver, domain))
            .await;
        tokio::time::sleep(TICK).await;
    }
}

/// Hands the records to external-dns, where it is installed. Who does not get a domain must not speak for it: the keys of a namespace that
/// has lost a claim would sign in the name of the one that has it. What stands there stays.
async fn publish(context: &Context, domain: &MailDomain) {
    let absent = &context.dns.no_endpoints_until;
    if !is_served(domain) || absent.lock().is_some_and(|until| Instant::now() < until) {
        return;
    }
    let records = endpoint::formatted(records_of(domain), endpoint::txt_format(context, domain));
    match endpoint::publish(&context.client, domain, &records).await {
        Ok(true) => {}
        Ok(false) => *absent.lock() = Some(Instant::now() + LOOK_FOR_ENDPOINTS),
        Err(error) => {
            tracing::warn!(%error, domain = domain.spec.domain, "failed to apply the DNSEndpoint");
        }
    }
}

async fn look(context: &Context, resolver: &TokioResolver, domain: Arc<MailDomain>) {
    publish(context, &domain).await;
    let records = look_up(resolver, records_of(&domain).to_vec(), Timestamp::now()).await;
    let changed = records
        .iter()
        .zip(records_of(&domain))
        .any(|(new, old)| !says_the_same(new, old) || old.checked_at.is_none());
    let address = address_of(resolver, &records).await;
    let mut all_there = dns::verified(&records, address).status == Some(true);
    let mut policy = None;
    if all_there {
        let asked = policy_of(&context.dns, resolver, &domain, &records);
        policy = tokio::time::timeout(POLICIES_TIMEOUT, asked).await.unwrap_or_default();
        all_there = policy.is_none();
    }
    let uid = domain.uid().unwrap_or_default();
    let conditions = domain.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let told = context.dns.policy_problem(&uid, conditions).map(|told| told.message);
    let changed = changed || told != policy || context.dns.address(&uid, &records, conditions) != address;
    // Spread, so that many domains do not ask at the same instant for ever.
    let wait = if all_there { LATER } else { SOON }.mul_f64(rand::random_range(0.8..1.2));
    let seen = DnsLookup { records, address, policy, next: Instant::now() + wait };
    context.dns.seen.lock().insert(uid, seen);
    if changed {
        context.stores.tell(account(&*domain, &domain.spec.cluster_ref));
    }
}

/// What is wrong with the MTA-STS policy of a domain or one of its aliases, as others get it.
async fn policy_of(
    lookups: &Lookups,
    resolver: &TokioResolver,
    domain: &MailDomain,
    records: &[DnsRecord],
) -> Option<String> {
    let (https, wanted) = (lookups.https.as_ref()?, domain.status.as_ref()?.mta_sts_policy.as_ref()?);
    let hosts = records.iter().map(|record| &record.name).filter(|name| name.starts_with(dns::STS_HOST));
    for host in hosts {
        let Answer::Records(found) = names::look_up(resolver, host, Kind::Address).await else { continue };
        let addresses = found.iter().filter_map(|text| text.parse::<IpAddr>().ok());
        let mut addresses: Vec<_> = addresses.map(|address| SocketAddr::new(address, HTTPS)).collect();
        // DNS gives them in any order, and what is told must not change with it.
        addresses.sort();
        if let Some(problem) = mta_sts::problem(https, host, &addresses, wanted).await {
            return Some(format!(
                "the records are published, but the policy at https://{host}/.well-known/mta-sts.txt cannot be \
                 retrieved: {problem}"
            ));
        }
    }
    None
}

/// Whether the host that records lead to has an address. Where they lead to none, there is none.
async fn address_of(resolver: &TokioResolver, records: &[DnsRecord]) -> DnsState {
    let Some(host) = dns::host_of(records) else { return DnsState::Missing };
    match ask(resolver, &host, Kind::Address).await {
        Answer::Records(_) => DnsState::Present,
        Answer::Nothing => DnsState::Missing,
        Answer::Failed(_) => DnsState::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use quorumail_authentication::testkit::Dns;
    use quorumail_crds::condition::merge;

    use super::*;

    fn wanted() -> Vec<DnsRecord> {
        let spec = serde_yaml::from_str("{domain: example.org, tlsRpt: {rua: t@example.org}}").unwrap();
        dns::records(&spec, Some("mail.example.org"), &[])
    }

    fn states(records: &[DnsRecord]) -> Vec<DnsState> {
        records.iter().map(|record| record.state).collect()
    }

    #[tokio::test]
    async fn records_are_seen_as_they_are_made() {
        let server = Dns::start().await;
        let resolver = names::resolver(&[server.address], false).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        let first = look_up(&resolver, wanted(), at(1000)).await;
        assert!(first.iter().all(|record| record.state == DnsState::Missing), "{first:?}");
        server.mx("example.org", 10, "mail.example.org").txt("example.org", "v=spf1 mx -all");
        server
            .txt("_dmarc.example.org", "v=DMARC1; p=none")
            .txt("_smtp._tls.example.org", "v=TLSRPTv1; rua=x");
        server.srv("_imaps._tcp.example.org", 0, 1, 993, "Mail.example.org");
        use DnsState::{Mismatch, Missing, Present};
        let second = look_up(&resolver, first, at(2000)).await;
        let expected = [Present, Present, Present, Mismatch, Missing, Missing, Present, Missing, Missing];
        assert_eq!(states(&second), expected, "{second:?}");
        assert_eq!(second[3].found.as_deref(), Some("v=TLSRPTv1; rua=x"));
    }

    #[tokio::test]
    async fn records_lead_somewhere_once_their_host_has_an_address() {
        let server = Dns::start().await;
        let resolver = names::resolver(&[server.address], false).unwrap();
        assert_eq!(address_of(&resolver, &wanted()).await, DnsState::Missing);
        server.a("mail.example.org", Ipv4Addr::new(192, 0, 2, 25));
        assert_eq!(address_of(&resolver, &wanted()).await, DnsState::Present);
        assert_eq!(address_of(&resolver, &[]).await, DnsState::Missing, "without a hostname");
        let spec = serde_yaml::from_str("{domain: example.org}").unwrap();
        let broken = dns::records(&spec, Some("mail.broken.test"), &[]);
        assert_eq!(address_of(&resolver, &broken).await, DnsState::Unknown);
    }

    #[tokio::test]
    async fn an_operator_that_takes_over_tells_of_the_address_what_was_told() {
        let lookups = Lookups::new(&["127.0.0.1:1".parse().unwrap()]);
        let all_there = || {
            let mut records = wanted();
            records.iter_mut().for_each(|record| record.state = DnsState::Present);
            records
        };
        for address in [DnsState::Present, DnsState::Missing, DnsState::Unknown] {
            let told = dns::verified(&all_there(), address);
            let before = merge(&[], &[told], None, Timestamp::UNIX_EPOCH);
            assert_eq!(lookups.address("u", &wanted(), &before), address);
        }
        let seen =
            DnsLookup { records: wanted(), address: DnsState::Missing, policy: None, next: Instant::now() };
        lookups.seen.lock().insert("u".to_owned(), seen);
        assert_eq!(lookups.address("u", &wanted(), &[]), DnsState::Missing);
        let spec = serde_yaml::from_str("{domain: example.org}").unwrap();
        let renamed = dns::records(&spec, Some("mx.example.org"), &[]);
        assert_eq!(lookups.address("u", &renamed, &[]), DnsState::Unknown, "it is another host");
    }

    #[tokio::test]
    async fn what_is_told_changes_only_with_what_is_found() {
        let lookups = Lookups::new(&["127.0.0.1:1".parse().unwrap()]);
        let at = |second: i64, state| {
            let mut records = wanted();
            records.iter_mut().for_each(|record| {
                record.state = state;
                record.checked_at = Some(Time(Timestamp::from_second(second).unwrap()));
            });
            records
        };
        assert_eq!(lookups.with_states("u", wanted(), &[]), wanted());
        let told = at(1000, DnsState::Present);
        assert_eq!(lookups.with_states("u", wanted(), &told), told);
        for (second, state, is_told_anew) in [
            (2000, DnsState::Present, false),
            (2000, DnsState::Missing, true),
            (2000, DnsState::Unknown, true),
        ] {
            let found = at(second, state);
            let (records, address) = (found.clone(), DnsState::Present);
            let seen = DnsLookup { records, address, policy: None, next: Instant::now() };
            lookups.seen.lock().insert("u".to_owned(), seen);
            let is = lookups.with_states("u", wanted(), &told);
            assert_eq!(is, if is_told_anew { found } else { told.clone() });
        }
        let failed = |second, why: &str| {
            let mut records = at(second, DnsState::Unknown);
            records.iter_mut().for_each(|record| record.found = Some(why.to_owned()));
            records
        };
        let (records, address) = (failed(2000, "no answer in time"), DnsState::Present);
        let seen = DnsLookup { records, address, policy: None, next: Instant::now() };
        lookups.seen.lock().insert("u".to_owned(), seen);
        let told = failed(1000, "request timed out");
        assert_eq!(lookups.with_states("u", wanted(), &told), told);
    }
}
