//! The trace from outside: events go into the stores of several nodes, and searches come back.

#![allow(clippy::unwrap_used)]

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use quorumail_events::{
    Accepted, Client, Delivery, DeliveryStatus, Event, Filtered, Generated, Refused, Rejected, Sink as _,
    Stored,
};
use quorumail_proto::trace::{LookupRequest, LookupResponse, SearchRequest, SearchResponse, gap::Reason};
use quorumail_trace::{LookupFailure, Node, Options, Store, metrics::TraceMetrics, search};

const DAY: Duration = Duration::from_secs(86_400);
const MIB: u64 = 1 << 20;
const PROBE: &str = "quorumail-probe-0123456789abcdef@example.org";

fn options(dir: &Path) -> Options {
    Options { dir: dir.join("trace"), keep: DAY, max_bytes: 64 * MIB, disk_is_full: Box::new(|| false) }
}

fn start(options: Options) -> Arc<Store> {
    Store::start(options, TraceMetrics::new(&prometheus::Registry::new())).unwrap()
}

/// Returns once the store's thread has let go of the files.
fn stop(store: Arc<Store>) {
    store.flush();
    let weak = Arc::downgrade(&store);
    drop(store);
    while weak.strong_count() > 0 {
        std::thread::yield_now();
    }
}

/// A node; without a store, one of an older version.
struct TestNode(u64, Option<Arc<Store>>);

#[async_trait]
impl Node for TestNode {
    fn number(&self) -> u64 {
        self.0
    }

    async fn lookup(&self, request: &LookupRequest) -> Result<LookupResponse, LookupFailure> {
        let store = self.1.as_ref().ok_or(LookupFailure::Unsupported)?;
        store.lookup(request).map_err(|error| LookupFailure::Unreachable(error.to_string()))
    }
}

async fn find(stores: &[&Arc<Store>], request: SearchRequest) -> SearchResponse {
    let node = |(number, store)| Box::new(TestNode(number, Some(Arc::clone(store)))) as Box<dyn Node>;
    search(&(0..).zip(stores.iter().copied()).map(node).collect::<Vec<_>>(), &request).await.unwrap()
}

fn id(number: u32) -> String {
    format!("{number:032x}")
}

fn by_id(number: u32) -> SearchRequest {
    SearchRequest { id: id(number), ..SearchRequest::default() }
}

fn between(from: &str, to: &str) -> SearchRequest {
    SearchRequest { from: from.into(), to: to.into(), ..SearchRequest::default() }
}

fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros() as i64
}

fn client() -> Client {
    Client { address: [192, 0, 2, 1].into(), helo: "mx.sender.test".into(), tls: true, user: None }
}

fn message(number: u32, from: &str, to: &str) -> Accepted {
    Accepted {
        id: id(number),
        checked_as: None,
        client: client(),
        from: from.into(),
        to: vec![to.into()],
        size: 100,
        message_id: Some(format!("<Message-{number}@sender.test>")),
        authentication: None,
        elapsed: Duration::ZERO,
    }
}

fn accept(store: &Store, number: u32, from: &str, to: &str) {
    store.record(Event::Accepted(&message(number, from, to)));
}

fn generate(store: &Store, number: u32, parent: u32, cause: &'static str, to: &str) {
    store.record(Event::Generated(&Generated {
        id: id(number),
        parent: Some(id(parent)),
        cause,
        to: vec![to.into()],
    }));
}

fn deliver(store: &Store, number: u32, to: &str) {
    store.record(Event::Delivery(&Delivery {
        id: id(number),
        from: "bounces@example.org".into(),
        to: to.into(),
        status: DeliveryStatus::Delivered,
        via: Some("mx.remote.test".into()),
        tls: None,
        reply: "250 ok".into(),
        attempt: 1,
        delay: Duration::ZERO,
    }));
}

fn filter(store: &Store, number: u32) {
    let (filter, verdict, detail) = ("rspamd".into(), "spam".into(), "RULE ".repeat(100));
    store.record(Event::Filtered(&Filtered { id: id(number), filter, verdict, score: Some(16.5), detail }));
}

/// As the pipeline and the SMTP session report it.
fn reject(store: &Store, number: u32) {
    let (message, reply) = (message(number, "spam@bad.test", "bob@example.org"), "550 5.7.1 spam".to_owned());
    let (from, to) = (message.from.clone(), message.to.clone());
    filter(store, number);
    let message = Accepted { elapsed: Duration::from_secs(60), ..message };
    store.record(Event::Rejected(&Rejected { message, reply: reply.clone() }));
    let command = if number % 2 == 1 { "BDAT" } else { "DATA" };
    store.record(Event::Refused(&Refused { client: client(), command, from, to, reply }));
}

/// Each event as its kind and the number of its id.
fn steps(found: &SearchResponse) -> Vec<String> {
    let events = found.messages.iter().flat_map(|message| &message.events);
    events
        .map(|event| format!("{} {}", event.kind, u32::from_str_radix(&event.id, 16).unwrap_or(0)))
        .collect()
}

fn gaps(found: &SearchResponse) -> Vec<(u64, Reason)> {
    found.gaps.iter().map(|gap| (gap.node, gap.reason())).collect()
}

fn files(dir: &Path, series: &str) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(dir.join("trace").join(series)).unwrap().map(|e| e.unwrap().path()).collect();
    paths.sort();
    paths
}

#[tokio::test]
async fn a_message_is_followed_through_a_list_and_a_forward_on_other_nodes() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [a, b] = [0, 1].map(|node| start(options(dirs[node].path())));
    filter(&a, 99);
    let post = message(1, "Ann@Sender.test", "team@example.org");
    a.record(Event::Accepted(&Accepted { checked_as: Some(id(99)), ..post }));
    generate(&b, 2, 1, "list", "bob@example.org");
    generate(&b, 3, 1, "list", "carol@example.org");
    // Recorded before its origin.
    deliver(&a, 4, "carol@remote.test");
    generate(&b, 4, 3, "forward", "carol@remote.test");
    accept(&b, 5, "other@sender.test", "carol@remote.test");
    let nodes = [&a, &b];

    let whole = ["accepted 1", "filtered 1", "generated 2", "generated 3", "generated 4", "delivery 4"];
    let by_message_id = |text: &str| SearchRequest { message_id: text.into(), ..SearchRequest::default() };
    for request in [
        by_id(1),
        between("ann@SENDER.test", ""),
        by_message_id("<Message-1@sender.test>"),
        by_message_id("Message-1@sender.test"),
        by_message_id(&format!("{}@mail.example.org", id(1))),
    ] {
        let found = find(&nodes, request).await;
        assert_eq!(steps(&found), whole);
        assert_eq!((found.messages.len(), found.messages[0].events[2].node, gaps(&found)), (1, 1, vec![]));
    }
    let one_branch = ["accepted 1", "filtered 1", "generated 3", "generated 4", "delivery 4"];
    for request in [by_id(3), by_id(4), between("ann@sender.test", "carol@remote.test")] {
        assert_eq!(steps(&find(&nodes, request).await), one_branch);
    }
    assert_eq!(find(&nodes, between("sender.test", "@remote.test")).await.messages.len(), 2);
    assert_eq!(find(&nodes, between("other@sender.test", "bob@example.org")).await.messages, []);
}

#[tokio::test]
async fn aliases_and_international_domains_are_found_by_either_name() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(options(dir.path()));
    accept(&store, 1, "Jörg@xn--bcher-kva.test", "sales@example.org");
    let (mailbox, folder) = ("bob@example.org".into(), "Junk".into());
    store.record(Event::Stored(&Stored { id: id(1), mailbox, folder, reason: String::new() }));
    for request in
        [between("JÖRG@bücher.test", "bob@example.org"), between("bücher.test", "sales@example.org")]
    {
        assert_eq!(steps(&find(&[&store], request).await), ["accepted 1", "stored 1"]);
    }
}

#[tokio::test]
async fn a_refused_message_appears_once_with_its_scores() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(options(dir.path()));
    reject(&store, 1);
    let found = find(&[&store], between("", "bob@example.org")).await;
    assert_eq!(steps(&found), ["received 1", "filtered 1", "refused 1"]);
    assert_eq!(found.messages[0].events[1].score, Some(16.5));
}

#[tokio::test]
async fn a_listing_has_the_newest_messages_of_its_time_range_and_no_probes() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(Options { max_bytes: MIB, ..options(dir.path()) });
    (1..=500).for_each(|number| accept(&store, number, "ann@sender.test", "bob@example.org"));
    std::thread::sleep(Duration::from_millis(2));
    let middle = now();
    std::thread::sleep(Duration::from_millis(2));
    accept(&store, 501, "ann@sender.test", PROBE);
    accept(&store, 502, "", PROBE);

    let early = find(&[&store], SearchRequest { until: middle, limit: 2, ..SearchRequest::default() }).await;
    assert_eq!(
        (steps(&early), early.more),
        (vec!["accepted 499".to_owned(), "accepted 500".to_owned()], true)
    );
    let late = find(&[&store], SearchRequest { since: middle, ..between("", "example.org") }).await;
    assert_eq!((steps(&late), late.more), (vec!["accepted 501".to_owned()], false));
    assert_eq!(steps(&find(&[&store], between("<>", PROBE)).await), ["accepted 502"]);
}

#[tokio::test]
async fn a_huge_list_is_cut_short_and_each_member_is_still_found() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(options(dir.path()));
    accept(&store, 1, "ann@sender.test", "all@example.org");
    (2..1500).for_each(|number| generate(&store, number, 1, "list", &format!("m{number}@remote.test")));
    assert!(find(&[&store], by_id(1)).await.messages[0].truncated);
    let found = find(&[&store], between("", "m2@remote.test")).await;
    assert_eq!(steps(&found), ["accepted 1", "generated 2"]);
    assert!(!found.messages[0].truncated);
}

#[tokio::test]
async fn a_flood_of_refusals_evicts_only_refusals_and_the_files_stay_within_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(Options { max_bytes: MIB, ..options(dir.path()) });
    store.flush();
    let since = now();
    (1..=1000).for_each(|number| accept(&store, number, "ann@sender.test", "bob@example.org"));
    for number in 2000..5000 {
        reject(&store, number);
        if number % 500 == 0 {
            store.flush();
        }
    }

    let found = find(&[&store], SearchRequest { since, ..by_id(1) }).await;
    assert_eq!((steps(&found).len(), gaps(&found)), (1, vec![(0, Reason::ShortRefusalHistory)]));
    assert_eq!(find(&[&store], by_id(2000)).await.messages, []);
    assert_eq!(steps(&find(&[&store], by_id(4999)).await).len(), 3);

    for number in 5000..10_000 {
        accept(&store, number, "ann@sender.test", "bob@example.org");
    }
    let found = find(&[&store], SearchRequest { since, ..by_id(1) }).await;
    assert!(found.messages.is_empty() && gaps(&found).contains(&(0, Reason::ShortHistory)));
    let all = ["mail", "refusals", "probes"].into_iter().flat_map(|series| files(dir.path(), series));
    assert!(all.map(|path| fs::metadata(path).unwrap().len()).sum::<u64>() < MIB + 100);
}

#[tokio::test]
async fn torn_and_corrupt_files_lose_only_what_is_damaged_and_the_trace_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let small = || Options { max_bytes: MIB, ..options(dir.path()) };
    let store = start(small());
    (1..=600).for_each(|number| accept(&store, number, "ann@sender.test", "bob@example.org"));
    stop(store);
    let everything = || SearchRequest { limit: 1000, ..between("ann@sender.test", "") };
    let damage = |extension: &str, nth: usize, change: &dyn Fn(&mut Vec<u8>)| {
        let mut paths = files(dir.path(), "mail");
        paths.retain(|path| path.extension().is_some_and(|found| found == extension));
        let path = &paths[nth.min(paths.len() - 1)];
        let mut bytes = fs::read(path).unwrap();
        change(&mut bytes);
        fs::write(path, bytes).unwrap();
    };

    damage("index", 0, &|bytes| bytes.truncate(100));
    damage("index", 1, &|bytes| bytes[2200..].fill(7));
    damage("events", usize::MAX, &|bytes| {
        bytes[20] ^= 1;
        bytes.truncate(bytes.len() - 5);
    });
    damage("events", 2, &|bytes| bytes[20] ^= 1);
    let store = start(small());
    accept(&store, 601, "ann@sender.test", "bob@example.org");

    let found = find(&[&store], everything()).await;
    assert_eq!((found.messages.len(), gaps(&found)), (598, vec![(0, Reason::Corrupt)]));
    assert_eq!(found.gaps[0].count, 3);
}

#[tokio::test]
async fn events_that_a_full_disk_drops_are_reported_after_a_restart() {
    let (dir, is_full) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(true)));
    let flag = Arc::clone(&is_full);
    let store = start(Options { disk_is_full: Box::new(move || flag.load(Relaxed)), ..options(dir.path()) });
    (1..=3).for_each(|number| accept(&store, number, "ann@sender.test", "bob@example.org"));
    assert_eq!(gaps(&find(&[&store], by_id(1)).await), [(0, Reason::Dropped)]);
    is_full.store(false, Relaxed);
    accept(&store, 4, "ann@sender.test", "bob@example.org");
    stop(store);

    let store = start(options(dir.path()));
    let found = find(&[&store], SearchRequest::default()).await;
    assert_eq!((steps(&found), found.gaps[0].count), (vec!["accepted 4".to_owned()], 3));
    assert_eq!(gaps(&find(&[&store], SearchRequest { since: now() + 1, ..by_id(4) }).await), []);
}

#[tokio::test]
async fn expired_events_leave_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = start(Options { keep: Duration::from_millis(50), ..options(dir.path()) });
    accept(&store, 1, "ann@sender.test", "bob@example.org");
    store.flush();
    std::thread::sleep(Duration::from_millis(60));
    assert_eq!(find(&[&store], by_id(1)).await.messages, []);
    assert_eq!(files(dir.path(), "mail"), [dir.path().join("trace/mail/since")]);
}

#[tokio::test]
async fn every_node_without_an_answer_is_named() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    fs::write(dirs[2].path().join("trace"), "not a directory").unwrap();
    let [good, broken] = [0, 2].map(|node| start(options(dirs[node].path())));
    let off = start(Options { keep: Duration::ZERO, ..options(dirs[1].path()) });
    [&good, &off, &broken].into_iter().for_each(|store| deliver(store, 1, "bob@remote.test"));
    let nodes = (0..).zip([Some(good), Some(off), Some(broken), None]);
    let nodes: Vec<_> =
        nodes.map(|(number, store)| Box::new(TestNode(number, store)) as Box<dyn Node>).collect();

    let found = search(&nodes, &by_id(1)).await.unwrap();
    assert_eq!(steps(&found), ["delivery 1"]);
    assert_eq!(gaps(&found), [(1, Reason::Disabled), (2, Reason::Unreachable), (3, Reason::Unsupported)]);
    assert!(search(&nodes, &SearchRequest { id: "1".into(), ..SearchRequest::default() }).await.is_err());
}
