//! Replication under load: appends travel in rounds and followers apply in batches, while reads stay current.

use std::ops::Range;

use futures::future::{join, join_all};
use quorumail_consensus::{GroupId, Metrics, NodeId};

use crate::kit::{CALM, Cluster, Node, ONE_AT_A_TIME, PATIENCE};

const WRITERS: u64 = 32;
const COMMANDS_PER_WRITER: u64 = 40;
const COMMANDS: u64 = WRITERS * COMMANDS_PER_WRITER;

/// Three nodes with one partition, its leader and one of its followers.
async fn start() -> (Cluster, NodeId, NodeId) {
    let cluster = Cluster::start_with(3, 1, |config| config.election_timeout = CALM).await;
    cluster.ready().await;
    cluster.balanced().await;
    let leader = cluster.leader(1).await;
    (cluster, leader, (leader + 1) % 3)
}

async fn write(node: &Node, ids: Range<u64>) {
    for id in ids {
        node.propose(1, id, b"body", PATIENCE).await.expect("acknowledged");
    }
}

/// Proposes the ids below [`COMMANDS`], concurrently.
async fn write_concurrently(node: &Node) {
    let firsts = (0..WRITERS).map(|writer| writer * COMMANDS_PER_WRITER);
    join_all(firsts.map(|first| write(node, first..first + COMMANDS_PER_WRITER))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_of_a_busy_group_receive_and_apply_entries_in_batches() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (cluster, leader, follower) = start().await;

    write_concurrently(cluster.node(leader)).await;
    cluster.settled().await;

    assert!(cluster.node(leader).consensus.peer_traffic().appends_paced > 0);
    let Metrics { applied, apply_batches, .. } = cluster.node(follower).consensus.metrics();
    assert!(apply_batches < applied / 2, "{applied} in {apply_batches} batches");
    assert_eq!(cluster.node(follower).count(1).await, COMMANDS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_of_a_busy_group_reads_the_write_that_it_forwarded() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (cluster, leader, follower) = start().await;
    let follower = cluster.node(follower);

    let write_and_read = async {
        for id in COMMANDS..COMMANDS + 40 {
            write(follower, id..id + 1).await;
            // Answered by the follower's own replica.
            follower.count(1).await;
            assert!(follower.machine.index_of(GroupId(1), id).is_some(), "command {id} is not applied");
        }
    };
    join(write_concurrently(cluster.node(leader)), write_and_read).await;

    cluster.settled().await;
    assert_eq!(follower.count(1).await, COMMANDS + 40);
}
