//! The transports of lanes: peer streams, gRPC for nodes of earlier versions, and slow or silent connections.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumail_consensus::NodeId;

use crate::kit::{CALM, Cluster, ONE_AT_A_TIME, PATIENCE, until};

const MIB: usize = 1 << 20;

/// Writes to every partition through every node.
async fn write_everywhere(cluster: &Cluster, ids: Range<u64>) {
    for id in ids {
        for group in 1..=3 {
            cluster.node(id % 3).propose(group, id, &[7; 9000], PATIENCE).await.expect("acknowledged");
        }
    }
}

async fn restart(cluster: &mut Cluster, node: NodeId, grpc_only: bool) {
    cluster.crash(node);
    cluster.cuts.set_grpc_only(node, grpc_only);
    cluster.up(node).await;
    cluster.ready().await;
    cluster.balanced().await;
}

/// A cluster with one partition and a stable leader; also returns that leader.
async fn calm_cluster() -> (Cluster, NodeId) {
    let cluster = Cluster::start_with(3, 1, |config| {
        config.election_timeout = CALM;
        config.checkpoint_interval = Duration::from_secs(600);
    })
    .await;
    cluster.ready().await;
    cluster.balanced().await;
    let leader = cluster.leader(1).await;
    (cluster, leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_and_without_peer_streams_replicate_to_each_other() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = Cluster::start(3, 3).await;
    cluster.ready().await;
    write_everywhere(&cluster, 0..9).await;
    for node in cluster.nodes.values() {
        let traffic = node.consensus.peer_traffic();
        assert_eq!((traffic.lanes_opened.grpc, traffic.lanes_accepted.grpc), (0, 0));
    }

    restart(&mut cluster, 0, true).await;
    write_everywhere(&cluster, 9..18).await;
    cluster.settled().await;
    let (old, new) = (cluster.node(0).consensus.peer_traffic(), cluster.node(1).consensus.peer_traffic());
    assert_eq!(old.lanes_opened.stream, 0);
    for lanes in [new.lanes_opened, new.lanes_accepted] {
        assert!(lanes.stream > 0 && lanes.grpc > 0, "{lanes:?}");
    }

    restart(&mut cluster, 0, false).await;
    write_everywhere(&cluster, 18..27).await;
    cluster.settled().await;
    let updated = cluster.node(0).consensus.peer_traffic();
    assert!(updated.lanes_opened.stream > 0 && updated.lanes_accepted.stream > 0, "{updated:?}");
    for group in 1..=3 {
        assert_eq!(cluster.node(0).count(group).await, 27);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_to_a_silent_peer_is_closed_and_replaced() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (cluster, leader) = calm_cluster().await;
    cluster.node(leader).propose(1, 0, b"before", PATIENCE).await.expect("acknowledged");
    cluster.settled().await;
    let silent = (leader + 1) % 3;
    let opened = || cluster.node(leader).consensus.peer_traffic().lanes_opened.stream;
    let in_flight = || cluster.node(leader).consensus.metrics().append_in_flight_bytes;
    let before = opened();
    cluster.cuts.cut(leader, silent);
    cluster.cuts.cut(silent, leader);
    cluster.node(leader).propose(1, 1, &vec![7; 31 * MIB], PATIENCE).await.expect("acknowledged");
    // The reply timeout of such an append is longer than this wait, so only the keepalive can end it.
    until("the append to be abandoned", || (in_flight() < MIB as u64).then_some(())).await;
    cluster.cuts.mend_all();
    cluster.settled().await;
    assert!(opened() > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_is_forwarded_over_a_slow_connection() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (cluster, leader) = calm_cluster().await;
    let follower = (leader + 1) % 3;
    // Six seconds, which is longer than the timeout of a small command.
    cluster.cuts.throttle(follower, leader, 2 * MIB);
    cluster.node(follower).propose(1, 1, &vec![7; 12 * MIB], PATIENCE).await.expect("acknowledged");
    assert_eq!(cluster.node(follower).count(1).await, 1);
    assert_eq!(cluster.node(leader).machine.repeated.load(Ordering::Relaxed), 0, "it was appended twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_command_is_appended_once_over_slow_connections() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (cluster, leader) = calm_cluster().await;
    // Eleven seconds, which is longer than the timeout of a small append.
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.cuts.throttle(leader, follower, 2 * MIB);
    }
    cluster.node(leader).propose(1, 1, &vec![7; 22 * MIB], PATIENCE).await.expect("acknowledged");
    let sent = cluster.node(leader).consensus.metrics().append_bytes_sent;
    assert!(sent < 3 * 22 * MIB as u64, "{sent} bytes were sent to two followers");
}
