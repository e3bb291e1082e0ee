//! Bounds the work of one delivery, from the SMTP socket to the index, so that no feature adds to it unseen.
//!
//! Timers and background work only ever add to a count, so each count is the lowest among many deliveries. The test
//! prints them. Lower a limit when its count falls, and raise one only for work that every message needs.

use std::{env, fs, process::Command, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorumail_server::config::Port;
use quorumail_store::{GROUPS_LEVEL, Store};
use tikv_jemalloc_ctl::stats_print::{Options, stats_print};

use crate::kit::{Cluster, PATIENCE, clients::Smtp, embedded::EmbeddedNode};

/// Includes those of the test's client. Keep it 2 % above the count, which varies with the order of the tasks.
const MAX_ALLOCATIONS: u64 = 420;
const MAX_CACHED_INDEX_READS: u64 = 12;
const MAX_INDEX_READS: u64 = 3;
const MAX_INDEX_WRITES: u64 = 11;

const DELIVERIES: usize = 100;
const MESSAGE_BYTES: usize = 8 << 10;
/// Room for one report of the allocator, so that writing it allocates nothing.
const REPORT_BYTES: usize = 1 << 20;
/// jemalloc reads its options from this variable when the process starts.
const ALLOCATOR_OPTIONS: &str = "_RJEM_MALLOC_CONF";
/// A thread's cache would report its allocations late.
const EXACT_COUNTS: &str = "tcache:false";

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[test]
fn one_delivery_stays_within_its_allocations_and_index_operations() {
    if env::var(ALLOCATOR_OPTIONS).as_deref() != Ok(EXACT_COUNTS) {
        let name = "delivery_cost::one_delivery_stays_within_its_allocations_and_index_operations";
        println!("{}", rerun_alone(name));
        return;
    }
    quorumail_logging::start("info,openraft=warn");
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let counts = runtime.worker_threads(4).enable_all().build().unwrap().block_on(lowest_counts());

    let limits = [
        ("MAX_ALLOCATIONS", MAX_ALLOCATIONS),
        ("MAX_CACHED_INDEX_READS", MAX_CACHED_INDEX_READS),
        ("MAX_INDEX_READS", MAX_INDEX_READS),
        ("MAX_INDEX_WRITES", MAX_INDEX_WRITES),
    ];
    for (count, (name, limit)) in counts.into_iter().zip(limits) {
        println!("counted {count}; {name} is {limit}");
    }
    for (count, (name, limit)) in counts.into_iter().zip(limits) {
        assert!((1..=limit).contains(&count), "counted {count}; {name} is {limit}");
    }
}

/// Runs a test in a process that does nothing else, and whose allocator counts exactly. Returns what it printed.
fn rerun_alone(test: &str) -> String {
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(ALLOCATOR_OPTIONS, EXACT_COUNTS)
        .env_remove("RUST_LOG")
        .output()
        .unwrap();
    let (printed, log) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && printed.contains("counted"), "{log}\n{printed}");
    printed.into_owned()
}

async fn lowest_counts() -> [u64; 4] {
    // With a sealing key, each message gets its proof of delivery.
    let add_key = |cluster: &Cluster| {
        fs::write(cluster.dir.path().join("pki/sealing.key"), STANDARD.encode([7_u8; 32])).unwrap();
    };
    let node = EmbeddedNode::start_after(1, add_key).await;
    node.cluster.accounts(0, &["alice"]).await;
    let groups = &node.mailboxes.groups;
    assert!(!groups.keyring.keys().is_empty());
    let level_is_reached = async {
        while groups.consensus.level() < GROUPS_LEVEL {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, level_is_reached).await.unwrap();
    let mut smtp = Smtp::connect(node.cluster.address(0, Port::SmtpMx)).await.unwrap();
    let mut lowest = [u64::MAX; 4];
    for number in 0..DELIVERIES {
        let counts = deliver(&mut smtp, &groups.store, &message(number)).await;
        lowest = std::array::from_fn(|at| lowest[at].min(counts[at]));
    }
    drop(smtp);
    node.stop().await;
    lowest
}

/// Returns the allocations, cached reads, other reads and writes of one delivery.
async fn deliver(smtp: &mut Smtp, store: &Store, message: &str) -> [u64; 4] {
    let (mut first, mut second) = (Vec::with_capacity(REPORT_BYTES), Vec::with_capacity(REPORT_BYTES));
    write_report(&mut first);
    let before = store.index_operations();
    let reply = smtp.send("ann@elsewhere.test", &["alice@example.org"], message).await.unwrap();
    let after = store.index_operations();
    write_report(&mut second);
    assert!(reply.starts_with("250") && reply.contains("stored as"), "{reply}");
    [
        allocations(&second) - allocations(&first),
        after.cached_reads - before.cached_reads,
        after.reads - before.reads,
        after.writes - before.writes,
    ]
}

fn message(number: usize) -> String {
    let mut text = format!(
        "From: Ann <ann@elsewhere.test>\r\nTo: alice@example.org\r\nSubject: Minutes\r\n\
         Date: Mon, 2 Feb 2026 10:00:00 +0000\r\nMessage-ID: <{number}@elsewhere.test>\r\n\r\n"
    );
    while text.len() < MESSAGE_BYTES {
        text += &format!("Item {} of the agenda was discussed, and then postponed.\r\n", text.len());
    }
    text
}

fn write_report(report: &mut Vec<u8>) {
    let mut options = Options::default();
    options.json_format = true;
    options.skip_per_arena = true;
    options.skip_bin_size_classes = true;
    options.skip_large_size_classes = true;
    options.skip_mutex_statistics = true;
    stats_print(report, options).unwrap();
}

/// The allocations of all threads up to a report.
fn allocations(report: &[u8]) -> u64 {
    let report: serde_json::Value = serde_json::from_slice(report).unwrap();
    let arenas = &report["jemalloc"]["stats.arenas"]["merged"];
    ["small", "large"].into_iter().map(|class| arenas[class]["nrequests"].as_u64().unwrap()).sum()
}
