//! Adding partitions to a running cluster, and clusters of more than nine nodes, over real sockets on loopback.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorumail_consensus::{
    Config, GROWTH_LEVEL, GroupId, GrowError, Levels, LogRetention, MAX_GROWN_PARTITIONS, NodeId,
    ProposeError,
};

use crate::kit::toy::next_command;
use crate::kit::{self, CALM, Cluster, ONE_AT_A_TIME, PATIENCE, peers, until};

const INITIAL: u32 = 2;
const GROWING: Levels = Levels { min: 1, max: GROWTH_LEVEL };

async fn start(nodes: u64, change: impl Fn(&mut Config) + Send + Sync + 'static) -> Cluster {
    let mut cluster = Cluster::start_with(0, INITIAL, change).await;
    cluster.topology = peers(0..nodes).into();
    // Also for nodes that are added later.
    cluster.levels.extend((0..nodes + 4).map(|id| (id, GROWING)));
    for id in 0..nodes {
        cluster.up(id).await;
    }
    cluster.ready().await;
    reach_level(&cluster).await;
    cluster
}

async fn reach_level(cluster: &Cluster) {
    let is_raised = |node: &kit::Node| node.consensus.level() == GROWTH_LEVEL;
    until("the level of growth", || cluster.nodes.values().all(is_raised).then_some(())).await;
}

async fn request(cluster: &Cluster, through: NodeId, partitions: u32) -> Result<(), GrowError> {
    cluster.node(through).consensus.grow(partitions, PATIENCE).await
}

async fn grown(cluster: &Cluster, partitions: u32) {
    let knows = |node: &kit::Node| node.consensus.partitions() == partitions;
    until(&format!("{partitions} partitions"), || cluster.nodes.values().all(knows).then_some(())).await;
}

/// One command for each partition, of a kind that stops a replica below the cluster's format level.
async fn write(cluster: &Cluster, through: NodeId, partitions: RangeInclusive<u32>) {
    for partition in partitions {
        let command = next_command(u64::from(partition), b"first");
        cluster.node(through).propose_command(partition, command, PATIENCE).await.expect("acknowledged");
    }
}

/// Waits until each partition has `replicas` replicas with its command, and the nodes may vote in them.
async fn replicated(cluster: &Cluster, partitions: RangeInclusive<u32>, replicas: usize) {
    for partition in partitions {
        let group = GroupId(partition);
        let is_complete = |node: &&kit::Node| {
            let may_vote = node.consensus.metrics().groups.get(&group).is_some_and(|group| group.may_vote);
            may_vote && node.machine.ids(group) == [u64::from(partition)]
        };
        let is_replicated = || cluster.nodes.values().filter(is_complete).count() == replicas;
        until(&format!("the replicas of partition {partition}"), || is_replicated().then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_take_commands_and_outlast_a_restart_of_all_nodes() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, |_| {}).await;
    write(&cluster, 0, 1..=INITIAL).await;
    assert_eq!(cluster.node(0).propose(3, 3, b"early", PATIENCE).await, Err(ProposeError::NoSuchGroup));
    let mut count = cluster.node(2).consensus.watch_partitions();

    // More than one batch, through a node that does not lead the directory.
    let follower = (cluster.leader(0).await + 1) % 3;
    request(&cluster, follower, 20).await.unwrap();
    grown(&cluster, 20).await;

    tokio::time::timeout(PATIENCE, count.wait_for(|count| *count == 20)).await.unwrap().unwrap();
    write(&cluster, 1, 3..=20).await;
    (0..3).for_each(|id| cluster.crash(id));
    for id in 0..3 {
        cluster.up(id).await;
    }
    grown(&cluster, 20).await;
    replicated(&cluster, 1..=20, 3).await;
    let count = cluster.node(0).consensus.partition_count();
    assert_eq!((count.initial, count.active, count.target), (INITIAL, 20, 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn fewer_or_too_many_partitions_and_a_changed_configuration_are_refused() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let configured = Arc::new(AtomicU32::new(INITIAL));
    let read = configured.clone();
    let mut cluster = start(1, move |config| config.partitions = read.load(Ordering::Relaxed)).await;
    request(&cluster, 0, 4).await.unwrap();

    assert_eq!(request(&cluster, 0, 3).await, Err(GrowError::Fewer { requested: 3, partitions: 4 }));
    let too_many = MAX_GROWN_PARTITIONS + 1;
    assert_eq!(request(&cluster, 0, too_many).await, Err(GrowError::TooMany(too_many)));
    assert_eq!(request(&cluster, 0, 4).await, Ok(()));
    grown(&cluster, 4).await;
    assert_eq!(cluster.node(0).consensus.partition_count().target, 4);

    cluster.crash(0);
    configured.store(4, Ordering::Relaxed);
    let reason = match cluster.try_up(0).await {
        Err(reason) => reason,
        // Its directory had not been applied that far yet.
        Ok(()) => tokio::time::timeout(PATIENCE, cluster.node(0).consensus.fatal()).await.unwrap(),
    };
    assert!(reason.contains("the cluster was created with 2"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_is_refused_until_all_nodes_support_it() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = Cluster::start(3, INITIAL).await;
    cluster.ready().await;
    for id in 0..3 {
        assert!(matches!(request(&cluster, 0, 3).await, Err(GrowError::Level(1 | 2))));
        cluster.crash(id);
        cluster.levels.insert(id, GROWING);
        cluster.up(id).await;
        cluster.ready().await;
    }
    reach_level(&cluster).await;
    assert_eq!(cluster.node(0).consensus.partition_count().target, INITIAL);
    request(&cluster, 0, 3).await.unwrap();
    grown(&cluster, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_waits_for_a_node_that_is_down_and_names_it() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, |_| {}).await;
    cluster.crash(2);
    request(&cluster, 0, 4).await.unwrap();

    let step = || cluster.nodes.values().find_map(|node| node.consensus.partition_count().step);
    until("the reason for waiting", || step().filter(|step| step.contains("node 2"))).await;
    assert_eq!(cluster.node(0).consensus.partitions(), INITIAL);
    write(&cluster, 0, 1..=INITIAL).await;

    cluster.up(2).await;
    grown(&cluster, 4).await;
    write(&cluster, 2, 3..=4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_completes_whenever_nodes_crash_or_a_disk_is_lost() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, |_| {}).await;
    for round in 0..6u32 {
        let partitions = INITIAL + round + 1;
        request(&cluster, 0, partitions).await.unwrap();
        // From the placement on, the remaining steps take about a second.
        let is_placed = |node: &kit::Node| node.consensus.holds(GroupId(partitions));
        until("a first replica", || cluster.nodes.values().any(is_placed).then_some(())).await;
        tokio::time::sleep(Duration::from_millis(200) * round).await;
        (0..3).for_each(|id| cluster.crash(id));
        if round % 2 == 0 {
            cluster.wipe(u64::from(round / 2));
        }
        for id in 0..3 {
            cluster.up(id).await;
        }
        grown(&cluster, partitions).await;
        write(&cluster, 0, partitions..=partitions).await;
        replicated(&cluster, INITIAL + 1..=partitions, 3).await;
        cluster.ready().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_empty_disk_rejoins_added_partitions_and_never_founds_them_again() {
    let _turn = ONE_AT_A_TIME.lock().await;
    // With the whole log, the node replays the marks of the growth. Without it, a snapshot brings the layout.
    for entries in [100_000, 1] {
        let mut cluster = start(3, move |config| {
            config.log_retention = LogRetention { entries, bytes: 1 << 30 };
            config.checkpoint_interval = Duration::from_millis(100);
        })
        .await;
        request(&cluster, 0, 4).await.unwrap();
        grown(&cluster, 4).await;
        write(&cluster, 0, 1..=4).await;
        replicated(&cluster, 1..=4, 3).await;

        for id in 0..3 {
            cluster.crash(id);
            cluster.wipe(id);
            cluster.up(id).await;
            grown(&cluster, 4).await;
            replicated(&cluster, 1..=4, 3).await;
            cluster.ready().await;
        }
        if entries == 1 {
            cluster.refilled(2).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn added_partitions_follow_nodes_that_join_and_leave() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(1, |_| {}).await;
    request(&cluster, 0, 4).await.unwrap();
    grown(&cluster, 4).await;
    write(&cluster, 0, 1..=4).await;

    cluster
        .change(0, |topology| {
            topology.nodes[0].leaving = true;
            topology.nodes.extend(peers(1..4));
        })
        .await;
    request(&cluster, 0, 6).await.unwrap();
    grown(&cluster, 6).await;
    cluster.moved().await;

    write(&cluster, 0, 5..=6).await;
    cluster.crash(0);
    replicated(&cluster, 1..=6, 3).await;
}

/// Grows to a partition for every node, and loses one node.
async fn spreads_partitions_and_survives_a_crash(nodes: u32) {
    let _turn = ONE_AT_A_TIME.lock().await;
    // All nodes share the cores of one machine.
    let mut cluster = start(nodes.into(), |config| {
        (config.heartbeat, config.election_timeout) = (Duration::from_millis(500), CALM);
    })
    .await;
    request(&cluster, u64::from(nodes) - 1, nodes).await.expect("the growth is accepted");
    grown(&cluster, nodes).await;
    write(&cluster, 0, 1..=nodes).await;
    replicated(&cluster, 1..=nodes, 3).await;
    for (id, node) in &cluster.nodes {
        assert_eq!(node.consensus.status().len(), 4, "the directory and three partitions on node {id}");
    }

    let leader = cluster.leader(nodes).await;
    cluster.crash(leader);
    let survivor = cluster.node((leader + 1) % u64::from(nodes));
    for partition in 1..=nodes {
        assert_eq!(survivor.count(partition).await, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn twelve_nodes_spread_their_partitions_and_survive_a_crash() {
    spreads_partitions_and_survives_a_crash(12).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an idle machine, and thousands of file descriptors"]
async fn the_largest_cluster_spreads_its_partitions_and_survives_a_crash() {
    spreads_partitions_and_survives_a_crash(32).await;
}
