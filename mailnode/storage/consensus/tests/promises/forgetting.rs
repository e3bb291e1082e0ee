//! A disk that has lost synced entries: its replica elects no log that lacks them, or else the fork is found.

use std::fs;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use quorumail_consensus::{GroupId, LogRetention, NodeId, ProblemKind, ProposeError};

use crate::kit::{Cluster, ONE_AT_A_TIME, PATIENCE, until};

async fn write(cluster: &Cluster, node: NodeId, ids: Range<u64>) {
    for id in ids {
        cluster.node(node).propose(1, id, b"body", PATIENCE).await.expect("acknowledged");
    }
}

fn has_problem(cluster: &Cluster, node: NodeId, kind: ProblemKind) -> bool {
    cluster.node(node).consensus.problems().iter().any(|problem| problem.kind == kind)
}

async fn wait_for_checkpoints(cluster: &Cluster, node: NodeId) {
    let checkpoints = || cluster.node(node).consensus.metrics().checkpoints;
    let before = checkpoints();
    until("checkpoints", || (checkpoints() > before + 3).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_a_short_log_waits_for_the_only_copy_also_after_another_restart() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = Cluster::start_with(3, 1, |config| config.checkpoint_interval = PATIENCE * 10).await;
    cluster.ready().await;
    cluster.crash(2);
    write(&cluster, 0, 0..12).await;
    cluster.crash(0);
    cluster.crash(1);
    let segment = cluster.journal_dir(1).join("0000000000000001.seg");
    let bytes = fs::read(&segment).expect("the segment exists");
    let first_body = bytes.windows(4).position(|found| found == b"body").expect("it has the commands");
    fs::write(&segment, &bytes[..first_body]).expect("it can be written");
    cluster.up(2).await;

    for _ in 0..2 {
        cluster.up(1).await;
        let outcome = cluster.node(2).propose(1, 12, b"body", Duration::from_secs(2)).await;
        assert_eq!(outcome, Err(ProposeError::TimedOut));
        assert!(cluster.node(1).consensus.ready().is_err_and(|reason| reason.contains("wait for node 0")));
        cluster.crash(1);
    }

    cluster.up(1).await;
    cluster.up(0).await;
    cluster.ready().await;
    cluster.settled().await;
    assert_eq!(cluster.node(1).machine.ids(GroupId(1)), Vec::from_iter(0..12));
    assert!(has_problem(&cluster, 1, ProblemKind::LostWrites) && !cluster.node(1).consensus.needs_renewal());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_witness_of_a_fork_keeps_its_history_although_all_logs_have_been_purged_past_it() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = Cluster::start_with(3, 1, |config| {
        config.log_retention = LogRetention { entries: 5, bytes: 16 << 10 };
        config.checkpoint_interval = Duration::from_millis(100);
    })
    .await;
    cluster.ready().await;
    write(&cluster, 0, 0..3).await;
    cluster.settled().await;
    cluster.crash(2);
    cluster.crash(1);
    let snapshot = cluster.dir(1).with_extension("snapshot");
    assert!(
        Command::new("cp").arg("-a").arg(cluster.dir(1)).arg(&snapshot).status().is_ok_and(|cp| cp.success())
    );
    cluster.up(1).await;
    write(&cluster, 0, 3..15).await;
    wait_for_checkpoints(&cluster, 0).await;
    cluster.crash(0);
    cluster.crash(1);
    cluster.wipe(1);
    fs::rename(snapshot, cluster.dir(1)).expect("the snapshot exists");
    for node in [1, 2] {
        cluster.up(node).await;
    }
    write(&cluster, 1, 100..140).await;
    for node in [1, 2] {
        wait_for_checkpoints(&cluster, node).await;
        cluster.crash(node);
        cluster.up(node).await;
    }

    cluster.up(0).await;

    let is_abandoned = || cluster.node(0).consensus.abandoned_groups().contains(&GroupId(1));
    until("the fork to be found", || is_abandoned().then_some(())).await;
    write(&cluster, 1, 140..141).await;
    assert_eq!(cluster.node(0).machine.ids(GroupId(1)), Vec::from_iter(0..15));
    assert_eq!(cluster.node(1).count(1).await, 44);
    until("the problem", || {
        (0..3).all(|node| has_problem(&cluster, node, ProblemKind::ForkedHistory)).then_some(())
    })
    .await;
    assert!(cluster.node(0).consensus.ready().is_err());
}
