//! Looks up the records that a domain needs. [`quorumail_core::dns`] judges the answers, and the callers schedule the
//! lookups.

use std::time::Duration;

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_authentication::dns::{self as names, Answer, Kind};
use quorumail_core::dns;
use quorumail_crds::maildomain::{DnsRecord, DnsState};

/// Concurrent queries for one domain.
const CONCURRENT_QUERIES: usize = 4;
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up one name, with a timeout.
pub async fn query(resolver: &TokioResolver, name: &str, kind: Kind) -> Answer {
    let answer = tokio::time::timeout(QUERY_TIMEOUT, names::look_up(resolver, name, kind)).await;
    answer.unwrap_or_else(|_| Answer::Failed("timed out".to_owned()))
}

/// Whether the host of the MX record has an address. Without an MX record, the address is missing.
pub async fn address_of(resolver: &TokioResolver, records: &[DnsRecord]) -> DnsState {
    let Some(host) = dns::host_of(records) else { return DnsState::Missing };
    match query(resolver, &host, Kind::Address).await {
        Answer::Records(_) => DnsState::Present,
        Answer::Nothing => DnsState::Missing,
        Answer::Failed(_) => DnsState::Unknown,
    }
}

/// Returns the records in the same order, with their state in DNS.
pub async fn look_up(resolver: &TokioResolver, records: Vec<DnsRecord>, now: Timestamp) -> Vec<DnsRecord> {
    // The API server stores whole seconds.
    let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let one = async |mut record: DnsRecord| {
        let mut answer = query(resolver, &record.name, dns::kind_of(&record)).await;
        if let Answer::Records(found) = &mut answer {
            // DNS returns them in any order, which must not change the status.
            found.sort();
        }
        let mut judged = dns::judge(&record, &answer);
        if judged.0 == DnsState::Present && dns::is_settings_host(&record) {
            judged = dns::judge_alias(&record, &query(resolver, &record.name, Kind::Cname).await);
        }
        (record.state, record.found) = judged;
        record.checked_at = Some(Time(now));
        record
    };
    futures::stream::iter(records).map(one).buffered(CONCURRENT_QUERIES).collect().await
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use quorumail_authentication::testkit::Dns;

    use super::*;

    fn wanted() -> Vec<DnsRecord> {
        let spec = serde_yaml::from_str("{domain: example.org, tlsRpt: {rua: t@example.org}}").unwrap();
        dns::records(&spec, Some("mail.example.org"), &[])
    }

    fn states(records: &[DnsRecord]) -> Vec<DnsState> {
        records.iter().map(|record| record.state).collect()
    }

    #[tokio::test]
    async fn records_are_found_once_they_are_published() {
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
    async fn a_settings_host_that_is_no_alias_is_present_with_a_remark() {
        let server = Dns::start().await;
        let resolver = names::resolver(&[server.address], false).unwrap();
        server.a("autoconfig.example.org", Ipv4Addr::new(192, 0, 2, 80));
        let hosts = wanted().into_iter().filter(dns::is_settings_host).collect();
        let found = look_up(&resolver, hosts, Timestamp::UNIX_EPOCH).await;
        assert_eq!(states(&found), [DnsState::Present]);
        assert_eq!(found[0].found.as_deref(), Some("its own address records"));
    }
}
