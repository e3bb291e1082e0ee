//! Checks whether a MailCluster's outbound addresses are on the DNS block lists (RFC 5782) that it names.
//!
//! A list whose responses are invalid (it lists 127.0.0.1, or returns an address that is no entry) counts as
//! unavailable, because abandoned lists have listed every address before. Checks run hourly, with a concurrency limit
//! and timeouts.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use kube::ResourceExt as _;
use quorumail_authentication::dns::{Answer, Kind};
use quorumail_core::names::hostname;
use quorumail_crds::{MailCluster, mailcluster::BlockLists};
use quorumail_reconcile::dns::query;
use quorumail_screening::dnsbl::{NEVER_LISTED, Response, query_name};

use crate::runtime::{
    context::Context,
    observations::block_lists::{BlockListLookup, Verdict, asked},
};

/// Between searches for clusters that are due.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// Between two checks of a cluster.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(3600);
/// Between two checks of a cluster that is listed, or for which a list did not respond.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);
const CONCURRENT_CLUSTERS: usize = 4;
/// For each cluster.
const CONCURRENT_QUERIES: usize = 4;
/// The most addresses of a host name that are checked.
const MAX_ADDRESSES: usize = 16;
/// The most characters of a list's explanation that are kept.
const MAX_EXPLANATION: usize = 200;

/// Interprets a list's response for one address.
fn judge(answer: &Answer) -> Verdict {
    let records = match answer {
        Answer::Nothing => return Verdict::Clear,
        Answer::Failed(why) => return Verdict::Unknown(why.clone()),
        Answer::Records(records) => records,
    };
    let addresses: Vec<Ipv4Addr> = records.iter().filter_map(|record| record.parse().ok()).collect();
    match Response::of(&addresses) {
        Response::Listed(_) => Verdict::Listed(String::new()),
        Response::Refused => Verdict::Unknown("the list refuses queries from this DNS resolver".to_owned()),
        Response::NotListed | Response::Invalid => {
            Verdict::Unknown(format!("{} is not a valid block list response", records.join(", ")))
        }
    }
}

async fn look_up(resolver: &TokioResolver, address: IpAddr, list: &str) -> Verdict {
    let name = query_name(address, list);
    let verdict = judge(&query(resolver, &name, Kind::Address).await);
    if verdict != Verdict::Listed(String::new()) {
        return verdict;
    }
    match judge(&query(resolver, &query_name(NEVER_LISTED, list), Kind::Address).await) {
        Verdict::Clear => {}
        _ => return Verdict::Unknown("the list includes 127.0.0.1 and is therefore unreliable".to_owned()),
    }
    let explanation = match query(resolver, &name, Kind::Txt).await {
        Answer::Records(texts) => texts.join("; "),
        _ => String::new(),
    };
    Verdict::Listed(explanation.chars().filter(|c| !c.is_control()).take(MAX_EXPLANATION).collect())
}

/// The outbound addresses, or the reason why they are unknown.
async fn addresses(resolver: &TokioResolver, asked: &BlockLists, host: &str) -> Result<Vec<IpAddr>, String> {
    if !asked.addresses.is_empty() {
        return Ok(asked.addresses.iter().filter_map(|text| text.parse().ok()).collect());
    }
    match query(resolver, host, Kind::Address).await {
        Answer::Records(found) => {
            Ok(found.iter().filter_map(|text| text.parse().ok()).take(MAX_ADDRESSES).collect())
        }
        Answer::Nothing => Err(format!(
            "{host} has no address in DNS; list the outbound addresses in spec.monitoring.blockLists.addresses"
        )),
        Answer::Failed(why) => Err(format!("failed to resolve {host}: {why}")),
    }
}

async fn look_up_all(resolver: &TokioResolver, asked: BlockLists, host: String) -> BlockListLookup {
    let (addresses, problem) = match addresses(resolver, &asked, &host).await {
        Ok(addresses) => (addresses, String::new()),
        Err(problem) => (Vec::new(), problem),
    };
    let pairs: Vec<(String, IpAddr)> = asked
        .lists
        .iter()
        .flat_map(|list| addresses.iter().map(move |address| (list.clone(), *address)))
        .collect();
    let verdicts = futures::stream::iter(pairs)
        .map(|(list, address)| async move {
            let verdict = look_up(resolver, address, &list).await;
            ((list, address), verdict)
        })
        .buffer_unordered(CONCURRENT_QUERIES)
        .collect::<BTreeMap<_, _>>()
        .await;
    let is_clear = problem.is_empty() && verdicts.values().all(|verdict| *verdict == Verdict::Clear);
    // Jitter, so that the lookups of many clusters do not stay synchronized.
    let wait =
        if is_clear { LOOKUP_INTERVAL } else { RECHECK_INTERVAL }.mul_f64(rand::random_range(0.9..1.1));
    BlockListLookup { asked, host, verdicts, problem, next: Instant::now() + wait }
}

/// Runs until it is dropped. The cluster's next status has the result.
pub async fn run(context: Arc<Context>) {
    let Some(resolver) = context.dns.resolver() else { return std::future::pending().await };
    loop {
        let due = context.listings.due(&context.stores.clusters.state());
        let one = async |cluster: Arc<MailCluster>| {
            let (Some(asked), Some(uid)) = (asked(&cluster), cluster.uid()) else { return };
            let lookup = look_up_all(&resolver, asked.clone(), hostname(&cluster)).await;
            context.listings.0.lock().insert(uid, lookup);
        };
        futures::stream::iter(due).for_each_concurrent(CONCURRENT_CLUSTERS, one).await;
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use quorumail_authentication::{dns as names, testkit::Dns};

    use super::*;

    #[test]
    fn only_a_valid_entry_counts_as_a_listing() {
        let records = |texts: &[&str]| Answer::Records(texts.iter().map(|text| (*text).to_owned()).collect());
        assert_eq!(judge(&Answer::Nothing), Verdict::Clear);
        assert_eq!(judge(&records(&["127.0.0.4"])), Verdict::Listed(String::new()));
        for no_entry in
            [records(&["127.255.255.254"]), records(&["198.51.100.1"]), Answer::Failed("x".to_owned())]
        {
            assert!(matches!(judge(&no_entry), Verdict::Unknown(_)), "{no_entry:?}");
        }
    }

    #[tokio::test]
    async fn a_listed_address_is_reported_with_the_explanation_of_the_list() {
        let server = Dns::start().await;
        let resolver = names::resolver(&[server.address], false).unwrap();
        let asked = BlockLists {
            lists: vec!["bad.example".to_owned(), "good.example".to_owned(), "mad.example".to_owned()],
            addresses: Vec::new(),
        };
        let check = || look_up_all(&resolver, asked.clone(), "mail.example.org".to_owned());
        let nowhere = check().await.condition();
        assert_eq!(nowhere.status, None);
        assert!(nowhere.message.contains("spec.monitoring.blockLists.addresses"), "{}", nowhere.message);

        let entry = Ipv4Addr::new(127, 0, 0, 2);
        server.a("mail.example.org", Ipv4Addr::new(192, 0, 2, 99));
        let clear = check().await;
        assert_eq!(clear.condition().status, Some(false), "{clear:?}");
        assert!(clear.next > Instant::now() + RECHECK_INTERVAL * 2);

        server.a("99.2.0.192.bad.example", entry).txt("99.2.0.192.bad.example", "see https://bad.example/?q");
        // An abandoned list that lists every address.
        server.a("99.2.0.192.mad.example", entry).a("1.0.0.127.mad.example", entry);
        let lookup = check().await;
        let condition = lookup.condition();
        assert_eq!(condition.status, Some(true));
        assert_eq!(condition.message, "192.0.2.99 is listed by bad.example (see https://bad.example/?q)");
        assert!(lookup.next < Instant::now() + LOOKUP_INTERVAL / 2);
        server.clear("99.2.0.192.bad.example");
        let condition = check().await.condition();
        assert_eq!(
            (condition.status, condition.message.contains("mad.example")),
            (None, true),
            "{}",
            condition.message
        );
    }
}
