//! Snapshots for replicas that cannot catch up from the log, and the cost of a stalled follower.

use std::time::{Duration, Instant};

use quorumail_consensus::{Config, GroupId, LogRetention, NodeId};

use crate::kit::{CALM, Cluster, ONE_AT_A_TIME, PATIENCE, until};

/// A body that snapshots of the state machine carry.
const BODY: usize = 64 << 10;
const BODIES: u64 = 96;

/// Configures a short log, and keeps the leader stable while it sends a snapshot.
fn sparing(config: &mut Config) {
    config.election_timeout = CALM;
    config.log_retention = LogRetention { entries: 20, bytes: 1 << 20 };
    config.checkpoint_interval = Duration::from_millis(300);
}

/// Three nodes that send snapshots at a rate, one of them down and so far behind that it needs one. Also returns the
/// leader of group 1 and the node that is down.
async fn one_far_behind(bytes_per_second: u64) -> (Cluster, NodeId, NodeId) {
    let mut cluster = Cluster::start_with(3, 1, move |config| {
        sparing(config);
        config.snapshot_bytes_per_second = bytes_per_second;
    })
    .await;
    cluster.ready().await;
    let first = cluster.leader(1).await;
    let behind = (first + 1) % 3;
    cluster.crash(behind);
    let leader = cluster.leader(1).await;
    for id in 0..BODIES {
        cluster.node(leader).propose(1, id, &[7; BODY], PATIENCE).await.expect("acknowledged");
    }
    let checkpoints = || cluster.node(leader).consensus.metrics().checkpoints;
    let before = checkpoints();
    until("the log to be purged", || (checkpoints() > before + 2).then_some(())).await;
    (cluster, leader, behind)
}

fn sent(cluster: &Cluster, node: NodeId) -> u64 {
    cluster.node(node).consensus.metrics().snapshot_bytes_sent
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_connection_breaks_goes_on_where_it_was_and_leaves_room_for_writes() {
    let _turn = ONE_AT_A_TIME.lock().await;
    const RATE: u64 = 2 << 20;
    const BREAKS: u64 = 5;
    let (mut cluster, leader, behind) = one_far_behind(RATE).await;
    let size = BODIES * BODY as u64;
    let started = Instant::now();
    cluster.up(behind).await;
    let metrics = || cluster.node(behind).consensus.metrics();
    let applied = || cluster.node(behind).machine.digest(GroupId(1)).0 as u64;
    let resumed = || cluster.node(leader).consensus.metrics().snapshots_resumed;
    let mut slowest = Duration::ZERO;
    let (mut id, mut breaks) = (10_000, 0);
    while applied() < BODIES {
        assert!(started.elapsed() < PATIENCE, "the snapshot does not go on");
        // Each break comes after the previous one was resumed, and the last while much is still to be sent.
        let next = (breaks + 1) * size / (BREAKS + 3);
        if breaks < BREAKS && resumed() == breaks && sent(&cluster, leader) >= next {
            cluster.cuts.break_off(leader, behind);
            breaks += 1;
        }
        let begun = Instant::now();
        cluster.node(leader).propose(1, id, b"meanwhile", PATIENCE).await.expect("acknowledged");
        slowest = slowest.max(begun.elapsed());
        id += 1;
    }
    let took = started.elapsed();
    cluster.settled().await;
    let sender = cluster.node(leader).consensus.metrics();
    println!(
        "{} of {size} bytes sent in {took:?}, resumed {} times; {} writes meanwhile, the slowest took {slowest:?}",
        sender.snapshot_bytes_sent,
        sender.snapshots_resumed,
        id - 10_000
    );
    assert_eq!(sender.snapshots_resumed, BREAKS, "every break was mended");
    assert!(sender.snapshot_bytes_sent >= size && sender.snapshot_bytes_sent < size * 3 / 2);
    assert!(took.as_secs_f64() > 0.9 * size as f64 / RATE as f64, "faster than the rate allows: {took:?}");
    assert!(metrics().snapshots_installed <= 2, "one a group, the directory's included");
    assert_eq!(sender.snapshot_in_flight_bytes, 0);

    // A busy machine cannot make 100 writes in that time even without a snapshot; there, a quarter of what it can.
    const SAMPLE: u64 = 50;
    let begun = Instant::now();
    for id in id..id + SAMPLE {
        cluster.node(leader).propose(1, id, b"afterwards", PATIENCE).await.expect("acknowledged");
    }
    let possible = (SAMPLE as f64 * took.div_duration_f64(begun.elapsed())) as u64;
    let writes = id - 10_000;
    assert!(writes > (possible / 4).min(100), "only {writes} of {possible} writes went through meanwhile");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_waits_for_others_is_sent_once_though_mail_comes_in() {
    let _turn = ONE_AT_A_TIME.lock().await;
    const GROUPS: u32 = 3;
    const BODIES: u64 = 32;
    // Writes to a group under way at once: enough of them to purge the log go through on a slow disk as well.
    const AT_ONCE: u64 = 8;
    let mut cluster = Cluster::start_with(3, GROUPS, |config| {
        sparing(config);
        // Each takes a second.
        config.snapshots_at_once = 1;
        config.snapshot_bytes_per_second = 2 << 20;
        config.balance = false;
    })
    .await;
    cluster.ready().await;
    cluster.crash(2);
    // Two nodes lead three groups, so that one of them has at least two to send.
    for group in 1..=GROUPS {
        cluster.leader(group).await;
        for id in 0..BODIES {
            cluster.node(0).propose(group, id, &[7; BODY], PATIENCE).await.expect("acknowledged");
        }
    }
    let checkpoints = || [0, 1].map(|node| cluster.node(node).consensus.metrics().checkpoints);
    let before = checkpoints();
    until("the log to be purged", || (0..2).all(|node| checkpoints()[node] > before[node] + 2).then_some(()))
        .await;
    cluster.up(2).await;
    let started = Instant::now();
    let applied = |group| cluster.node(2).machine.digest(GroupId(group)).0 as u64;
    let mut id = 10_000;
    while (1..=GROUPS).any(|group| applied(group) < BODIES) {
        assert!(started.elapsed() < PATIENCE, "the snapshots do not arrive");
        let writes = (1..=GROUPS).flat_map(|group| (id..id + AT_ONCE).map(move |id| (group, id)));
        let writes = writes.map(|(group, id)| cluster.node(0).propose(group, id, b"meanwhile", PATIENCE));
        for outcome in futures::future::join_all(writes).await {
            outcome.expect("acknowledged");
        }
        id += AT_ONCE;
    }
    cluster.settled().await;
    let sent = sent(&cluster, 0) + sent(&cluster, 1);
    let size = u64::from(GROUPS) * BODIES * BODY as u64;
    println!("{sent} of {size} bytes sent, {} writes a group meanwhile", id - 10_000);
    assert!(id > 10_000 + 40, "too few writes for the log to be purged");
    assert!(sent < size * 5 / 4, "a snapshot was sent again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_is_killed_begins_anew_and_ends_right() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (mut cluster, leader, behind) = one_far_behind(2 << 20).await;
    let size = BODIES * BODY as u64;
    cluster.up(behind).await;
    for step in 1..=2 {
        until("half of the snapshot", || (sent(&cluster, leader) > step * size / 2).then_some(())).await;
        cluster.crash(behind);
        assert!(cluster.node(leader).consensus.metrics().snapshots_sent <= 1, "it was not cut off");
        cluster.up(behind).await;
    }
    let applied = || cluster.node(behind).machine.digest(GroupId(1)).0 as u64;
    until("the snapshot to arrive", || (applied() >= BODIES).then_some(())).await;
    cluster.settled().await;
    let sender = cluster.node(leader).consensus.metrics();
    println!("{} of {size} bytes sent", sender.snapshot_bytes_sent);
    assert!(sender.snapshot_bytes_sent > 2 * size - (1 << 20), "what was lost was sent again");
    cluster.node(behind).propose(1, 20_000, b"after", PATIENCE).await.expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_takes_nothing_is_sent_no_more_of_a_snapshot_than_the_window() {
    let _turn = ONE_AT_A_TIME.lock().await;
    const WINDOW: u64 = 4 << 20;
    let (mut cluster, leader, behind) = one_far_behind(8 << 20).await;
    cluster.up(behind).await;
    until("the snapshot to begin", || (sent(&cluster, leader) > 64 << 10).then_some(())).await;
    let in_flight = || cluster.node(leader).consensus.metrics().snapshot_in_flight_bytes;
    // First the chunks are held up, then the answers to them: not so long that the connection is given up.
    let mut most = [0, 0];
    for (most, (from, to)) in most.iter_mut().zip([(leader, behind), (behind, leader)]) {
        cluster.cuts.cut(from, to);
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(1500) {
            *most = (*most).max(in_flight());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        cluster.cuts.mend_all();
    }
    println!("at most {most:?} bytes in flight");
    assert!(most[1] >= WINDOW * 3 / 4, "nothing was in the way of the snapshot: {most:?}");
    assert!(most.iter().all(|most| *most < WINDOW + (64 << 10)), "{most:?} bytes in flight");
    cluster.settled().await;
    // The receiver has everything a little before the sender knows.
    until("what was held for it to be let go", || (in_flight() == 0).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_takes_nothing_is_sent_no_more_of_the_log_than_the_window() {
    let _turn = ONE_AT_A_TIME.lock().await;
    const WINDOW: u64 = 32 << 20;
    let cluster = Cluster::start(3, 4).await;
    cluster.ready().await;
    let leader = cluster.leader(1).await;
    let (stalled, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.cuts.cut(leader, stalled);
    let body = vec![3u8; 512 << 10];
    let in_flight = || cluster.node(leader).consensus.metrics().append_in_flight_bytes;
    let mut most = 0;
    // Twice as much as the window, in four groups.
    for id in 0..128 {
        let group = 1 + id as u32 % 4;
        cluster.node(other).propose(group, id, &body, PATIENCE).await.expect("acknowledged by the majority");
        most = most.max(in_flight());
    }
    println!("64 MiB acknowledged, at most {most} bytes in flight");
    assert!(most > 0 && most <= 2 * WINDOW, "{most} bytes in flight to two followers");
    cluster.cuts.mend_all();
    cluster.settled().await;
    until("everything to be answered", || (in_flight() == 0).then_some(())).await;
}
