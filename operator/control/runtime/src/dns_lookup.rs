//! Looks up the DNS records that a MailDomain requires.

use std::time::Duration;

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_authentication::dns::{self as names, Answer, Kind};
use quorumail_core::dns;
use quorumail_crds::maildomain::{DnsRecord, DnsState};

/// Concurrent lookups for one domain.
const CONCURRENCY: usize = 4;
/// For one name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up one name, with a timeout.
pub async fn ask(resolver: &TokioResolver, name: &str, kind: Kind) -> Answer {
    let answer = tokio::time::timeout(LOOKUP_TIMEOUT, names::look_up(resolver, name, kind)).await;
    answer.unwrap_or_else(|_| Answer::Failed("timed out".to_owned()))
}

/// Returns the records with their current state in DNS.
pub async fn look_up(resolver: &TokioResolver, records: Vec<DnsRecord>, now: Timestamp) -> Vec<DnsRecord> {
    // The API keeps whole seconds.
    let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let one = async |mut record: DnsRecord| {
        let mut answer = ask(resolver, &record.name, dns::kind_of(&record)).await;
        if let Answer::Records(found) = &mut answer {
            // DNS returns them in any order, which must not change the status.
            found.sort();
        }
        let mut judged = dns::judge(&record, &answer);
        if judged.0 == DnsState::Present && dns::is_settings_host(&record) {
            judged = dns::judge_alias(&record, &ask(resolver, &record.name, Kind::Cname).await);
        }
        (record.state, record.found) = judged;
        record.checked_at = Some(Time(now));
        record
    };
    futures::stream::iter(records).map(one).buffered(CONCURRENCY).collect().await
}
