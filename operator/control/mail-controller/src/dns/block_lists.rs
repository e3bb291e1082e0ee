//! Looks whether the addresses that mail leaves from stand on DNS block lists (RFC 5782), for MailClusters that name some.
//!
//! A list whose answers cannot be right (it lists 127.0.0.1, or answers with something that is no entry) is taken for one that
//! does not answer: lists that were given up have listed everybody before. Bounded: an hour between two looks, so many
//! questions at a time, each with a time limit.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use hickory_resolver::TokioResolver;
use kube::ResourceExt as _;
use quorumail_authentication::dns::{self as names, Answer, Kind};
use quorumail_core::names::hostname;
use quorumail_crds::{MailCluster, mailcluster::BlockLists};
use quorumail_screening::dnsbl::{NEVER_LISTED, Response, query_name};

use crate::runtime::{
    context::Context,
    observations::block_lists::{BlockListLookup, Verdict, asked},
};

/// How often it is looked which clusters are due.
const TICK: Duration = Duration::from_secs(5);
/// Between two looks at a cluster.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(3600);
/// Between two looks at one that is listed, or of which a list did not answer.
const SOON: Duration = Duration::from_secs(600);
/// Clusters at a time.
const CLUSTERS: usize = 4;
/// Questions of one cluster at a time.
const QUESTIONS: usize = 4;
/// For one of them.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Addresses of a host name that are looked at.
const MAX_ADDRESSES: usize = 16;
/// Characters of what a list says that are kept.
const MAX_SAID: usize = 200;

/// What the answer for an address means.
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

async fn ask(resolver: &TokioResolver, name: &str, kind: Kind) -> Answer {
    let answer = tokio::time::timeout(LOOKUP_TIMEOUT, names::look_up(resolver, name, kind)).await;
    answer.unwrap_or_else(|_| Answer::Failed("timed out".to_owned()))
}

async fn look_up(resolver: &TokioResolver, address: IpAddr, list: &str) -> Verdict {
    let name = query_name(address, list);
    let verdict = judge(&ask(resolver, &name, Kind::Address).await);
    if verdict != Verdict::Listed(String::new()) {
        return verdict;
    }
    match judge(&ask(resolver, &query_name(NEVER_LISTED, list), Kind::Address).await) {
        Verdict::Clear => {}
        _ => return Verdict::Unknown("the list includes 127.0.0.1 and is therefore unreliable".to_owned()),
    }
    let said = match ask(resolver, &name, Kind::Txt).await {
        Answer::Records(texts) => texts.join("; "),
        _ => String::new(),
    };
    Verdict::Listed(said.chars().filter(|c| !c.is_control()).take(MAX_SAID).collect())
}

/// The addresses that mail leaves from; a reason when they cannot be told.
async fn addresses(resolver: &TokioResolver, asked: &BlockLists, host: &str) -> Result<Vec<IpAddr>, String> {
    if !asked.addresses.is_empty() {
        return Ok(asked.addresses.iter().filter_map(|text| text.parse().ok()).collect());
    }
    match ask(resolver, host, Kind::Address).await {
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
        .buffer_unordered(QUESTIONS)
        .collect::<BTreeMap<_, _>>()
        .await;
    let is_well = problem.is_empty() && verdicts.values().all(|verdict| *verdict == Verdict::Clear);
    // Spread, so that many clusters do not ask at the same instant for ever.
    let wait = if is_well { LOOKUP_INTERVAL } else { SOON }.mul_f64(rand::random_range(0.9..1.1));
    BlockListLookup { asked, host, verdicts, problem, next: Instant::now() + wait }
}

/// Runs until it is dropped. What is found is told by the next report of the cluster.
pub async fn run(context: Arc<Context>) {
    let Some(resolver) = context.dns.resolver() else { return std::future::pending().await };
    loop {
        let due = context.listings.due(&context.stores.clusters.state());
        let one = async |cluster: Arc<MailCluster>| {
            let (Some(asked), Some(uid)) = (asked(&cluster), cluster.uid()) else { return };
            let seen = look_up_all(&resolver, asked.clone(), hostname(&cluster)).await;
            context.listings.0.lock().insert(uid, seen);
        };
        futures::stream::iter(due).for_each_concurrent(CLUSTERS, one).await;
        tokio::time::sleep(TICK).await;
    }
}

#[cfg(test)]
mod tests {
    use quorumail_authentication::testkit::Dns;

    use super::*;

    #[test]
    fn only_an_entry_is_an_entry() {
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
    async fn a_listed_address_is_told_with_what_the_list_says() {
        let server = Dns::start().await;
        let resolver = names::resolver(&[server.address], false).unwrap();
        let asked = BlockLists {
            lists: vec!["bad.example".to_owned(), "good.example".to_owned(), "mad.example".to_owned()],
            addresses: Vec::new(),
        };
        let look = || look_up_all(&resolver, asked.clone(), "mail.example.org".to_owned());
        let nowhere = look().await.condition();
        assert_eq!(nowhere.status, None);
        assert!(nowhere.message.contains("spec.monitoring.blockLists.addresses"), "{}", nowhere.message);

        let entry = Ipv4Addr::new(127, 0, 0, 2);
        server.a("mail.example.org", Ipv4Addr::new(192, 0, 2, 99));
        let clear = look().await;
        assert_eq!(clear.condition().status, Some(false), "{clear:?}");
        assert!(clear.next > Instant::now() + SOON * 2);

        server.a("99.2.0.192.bad.example", entry).txt("99.2.0.192.bad.example", "see https://bad.example/?q");
        // One that was given up and lists everybody.
        server.a("99.2.0.192.mad.example", entry).a("1.0.0.127.mad.example", entry);
        let seen = look().await;
        let told = seen.condition();
        assert_eq!(told.status, Some(true));
        assert_eq!(told.message, "192.0.2.99 is listed by bad.example (see https://bad.example/?q)");
        assert!(seen.next < Instant::now() + LOOKUP_INTERVAL / 2);
        server.clear("99.2.0.192.bad.example");
        let told = look().await.condition();
        assert_eq!((told.status, told.message.contains("mad.example")), (None, true), "{}", told.message);
    }
}
