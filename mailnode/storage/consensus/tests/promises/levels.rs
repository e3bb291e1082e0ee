//! Rolling updates to a version with another format level, which cannot be rolled back, over real sockets on loopback.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumail_consensus::{GroupId, Levels, LogRetention, NodeId};

use crate::kit::toy::next_command;
use crate::kit::{self, Cluster, ONE_AT_A_TIME, PATIENCE, until};

const GROUPS: u32 = 3;
/// The levels of three consecutive versions.
const NOW: Levels = Levels { min: 1, max: 1 };
const NEXT: Levels = Levels { min: 1, max: 2 };
const AFTER: Levels = Levels { min: 3, max: 3 };
/// Longer than an idle planner waits before it looks at all nodes again.
const LOOKED: Duration = Duration::from_millis(2500);

/// A cluster whose log is so short that a node that was down gets snapshots.
async fn start(nodes: u64, levels: Levels) -> Cluster {
    let mut cluster = Cluster::start_with(0, GROUPS, |config| {
        config.log_retention = LogRetention { entries: 20, bytes: 64 << 10 };
        config.checkpoint_interval = Duration::from_millis(100);
    })
    .await;
    cluster.topology = kit::peers(0..nodes).into();
    for id in 0..nodes {
        cluster.levels.insert(id, levels);
        cluster.up(id).await;
    }
    cluster.ready().await;
    cluster
}

/// Commands through every node that runs, of the kind that the level of the cluster allows it to propose.
async fn write(cluster: &Cluster, ids: std::ops::Range<u64>) {
    for id in ids {
        for (number, node) in &cluster.nodes {
            let (id, group) = (id << 8 | number, 1 + (id % u64::from(GROUPS)) as u32);
            let body = [7; 600];
            let command = match node.consensus.level() {
                1 => kit::toy::command(id, &body),
                _ => next_command(id, &body),
            };
            node.propose_command(group, command, PATIENCE).await.expect("acknowledged");
        }
    }
}

fn levels(cluster: &Cluster) -> Vec<u32> {
    cluster.nodes.values().map(|node| node.consensus.level()).collect()
}

fn next_commands(cluster: &Cluster, node: NodeId) -> u64 {
    (1..=GROUPS).map(|group| cluster.node(node).machine.next_commands(GroupId(group))).sum()
}

async fn raised(cluster: &Cluster) {
    let all = cluster.nodes.len();
    until("every node to see the level", || (levels(cluster) == vec![2; all]).then_some(())).await;
}

/// Every file below a directory with what is in it.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut found, mut left) = (BTreeMap::new(), vec![dir.to_owned()]);
    while let Some(dir) = left.pop() {
        for entry in std::fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            match path.is_dir() {
                true => left.push(path),
                false => drop(found.insert(path.clone(), std::fs::read(path).expect("a file"))),
            }
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_update_raises_the_level_once_the_last_node_knows_it() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, NOW).await;
    write(&cluster, 0..10).await;
    for id in 0..3 {
        assert_eq!(levels(&cluster), [1, 1, 1], "not before all nodes know it");
        cluster.crash(id);
        cluster.levels.insert(id, NEXT);
        cluster.up(id).await;
        cluster.ready().await;
        // Versions are mixed, until the last one.
        write(&cluster, (id + 1) * 10..(id + 2) * 10).await;
        if id == 1 {
            tokio::time::sleep(LOOKED).await;
        }
    }
    raised(&cluster).await;
    // Node 0 may not have applied the last acknowledged commands yet.
    cluster.settled().await;
    let before = next_commands(&cluster, 0);
    write(&cluster, 100..110).await;
    cluster.settled().await;
    assert_eq!(next_commands(&cluster, 0), before + 30, "what is of the new level is proposed and applied");

    // Each entry is replayed at the level at which it was written.
    let digests = |cluster: &Cluster| -> Vec<_> {
        (0..=GROUPS).map(|group| cluster.node(0).machine.digest(GroupId(group))).collect()
    };
    let before = digests(&cluster);
    (0..3).for_each(|id| cluster.crash(id));
    for id in 0..3 {
        cluster.up(id).await;
    }
    cluster.ready().await;
    cluster.settled().await;
    assert_eq!((digests(&cluster), levels(&cluster)), (before, vec![2; 3]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_version_does_not_come_back_and_touches_nothing() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, NEXT).await;
    raised(&cluster).await;
    write(&cluster, 0..20).await;

    cluster.crash(1);
    // The crashed node may still be closing its files.
    let mut before = contents(&cluster.dir(1));
    until("the crashed node's disk to be still", || {
        let now = contents(&cluster.dir(1));
        (std::mem::replace(&mut before, now.clone()) == now).then_some(())
    })
    .await;
    cluster.levels.insert(1, NOW);
    let refused = cluster.try_up(1).await.expect_err("refused");
    assert!(refused.contains("level 2") && refused.contains("levels 1 to 1"), "{refused}");
    assert_eq!(contents(&cluster.dir(1)), before);
    cluster.levels.insert(1, AFTER);
    let refused = cluster.try_up(1).await.expect_err("refused");
    assert!(refused.contains("level 2") && refused.contains("levels 3 to 3"), "{refused}");
    assert_eq!(contents(&cluster.dir(1)), before);

    // With an empty disk it learns of the level from the others, and ends before it has taken anything from them.
    cluster.wipe(1);
    cluster.levels.insert(1, NOW);
    cluster.up(1).await;
    let reason = tokio::time::timeout(PATIENCE, cluster.node(1).consensus.fatal()).await.expect("it ends");
    assert!(reason.contains("level 2") && reason.contains("levels 1 to 1"), "{reason}");
    assert!((0..=GROUPS).all(|group| cluster.node(1).machine.ids(GroupId(group)).is_empty()));
    cluster.crash(1);

    // The others continue without it, and with it once it is of the right version.
    cluster.wipe(1);
    write(&cluster, 20..40).await;
    cluster.levels.insert(1, NEXT);
    cluster.up(1).await;
    cluster.ready().await;
    cluster.settled().await;
    assert_eq!(next_commands(&cluster, 1), next_commands(&cluster, 0));
    raised(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_is_not_raised_while_a_node_is_away_and_a_node_that_is_added_must_know_it() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let mut cluster = start(3, NEXT).await;
    raised(&cluster).await;
    // Another one is added that runs the version before.
    cluster.levels.insert(3, NOW);
    cluster.change(0, |topology| topology.nodes.extend(kit::peers(3..4))).await;
    let reason = tokio::time::timeout(PATIENCE, cluster.node(3).consensus.fatal()).await.expect("it ends");
    assert!(reason.contains("level 2"), "{reason}");
    cluster.crash(3);
    write(&cluster, 0..5).await;
    cluster.wipe(3);
    cluster.levels.insert(3, NEXT);
    cluster.up(3).await;
    cluster.moved().await;
    cluster.ready().await;
    cluster.settled().await;
    raised(&cluster).await;

    // An even later version: the level is not raised while any node is down, whatever its version.
    for id in 0..3 {
        cluster.crash(id);
        cluster.levels.insert(id, Levels { min: 1, max: 3 });
    }
    cluster.crash(3);
    for id in 0..3 {
        cluster.up(id).await;
    }
    until("a leader", || {
        (1..=GROUPS).all(|g| cluster.node(0).consensus.leader(GroupId(g)).is_some()).then_some(())
    })
    .await;
    write(&cluster, 5..10).await;
    tokio::time::sleep(LOOKED).await;
    assert_eq!(levels(&cluster), [2, 2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_of_a_version_that_has_left_the_first_level_behind_begins_at_its_own() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let cluster = start(3, Levels { min: 2, max: 2 }).await;
    cluster.node(0).propose_command(1, next_command(1, b"body"), PATIENCE).await.expect("acknowledged");
    raised(&cluster).await;
    write(&cluster, 1..10).await;
    cluster.settled().await;
}
