//! Requests for a move at the admin service of real nodes.

use std::time::{Duration, Instant};

use quorumail_proto::admin::{
    GetMoveRequest, GetMoveResponse, GetNodeStatusRequest, ListPartitionUsageRequest, StartMoveRequest,
    mailbox_move::Phase, mailbox_moves_client::MailboxMovesClient,
};
use tonic::{Code, transport::Channel};

use crate::kit::{Cluster, PATIENCE};

const ALICE: &str = "alice@example.org";

/// A cluster of two partitions at a level that has moves, and the request that moves Alice to the other partition.
async fn start(nodes: usize, configuration: &str) -> (Cluster, StartMoveRequest) {
    let cluster = Cluster::start_with(nodes, 2, configuration).await;
    let partition = cluster.accounts(0, &["alice"]).await[1].partition;
    for node in 0..nodes {
        until(async || {
            let status = cluster.admin(node).get_node_status(GetNodeStatusRequest {}).await.unwrap();
            status.into_inner().level >= 3
        })
        .await;
    }
    (cluster, StartMoveRequest { address: ALICE.to_owned(), target: 3 - partition, number: 1 })
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < PATIENCE, "the condition was not reached");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn moves(cluster: &Cluster, node: usize) -> MailboxMovesClient<Channel> {
    MailboxMovesClient::new(cluster.channel(node))
}

async fn alice(cluster: &Cluster) -> GetMoveResponse {
    moves(cluster, 0).get_move(GetMoveRequest { address: ALICE.to_owned() }).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_a_full_partition_is_refused_and_changes_nothing() {
    let (cluster, request) = start(1, "disk: {noNewMailBelow: 1000000000000000000, readOnlyBelow: 1}").await;
    let before = alice(&cluster).await;

    let status = moves(&cluster, 0).start_move(request.clone()).await.unwrap_err();

    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    assert!(status.message().contains(&format!("partition {} is full", request.target)), "{status}");
    assert_eq!(alice(&cluster).await, before);
    let usage = moves(&cluster, 0).list_partition_usage(ListPartitionUsageRequest::default()).await.unwrap();
    let rooms: Vec<_> = usage.into_inner().partitions.iter().map(|partition| partition.room_bytes).collect();
    assert_eq!(rooms, [Some(0), Some(0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_repeated_at_other_nodes_moves_the_mailbox_once() {
    let (cluster, request) = start(3, "").await;
    for node in 0..3 {
        let started = moves(&cluster, node).start_move(request.clone()).await.unwrap().into_inner();
        assert_eq!((started.number, started.target), (1, request.target));
    }
    until(async || alice(&cluster).await.latest.is_some_and(|latest| latest.phase() == Phase::Done)).await;
    assert_eq!(alice(&cluster).await.partition, request.target);

    // A copy of the request that arrives after the mailbox was moved back must not move it again.
    let back = StartMoveRequest { target: 3 - request.target, number: 2, ..request.clone() };
    moves(&cluster, 1).start_move(back.clone()).await.unwrap();
    until(async || alice(&cluster).await.latest.is_some_and(|latest| latest.phase() == Phase::Done)).await;
    let status = moves(&cluster, 2).start_move(request).await.unwrap_err();
    assert!(status.message().contains("came first"), "{status}");
    assert_eq!(alice(&cluster).await.partition, back.target);
}
