//! A takeover from copies of the groups that were taken at different steps of a move.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_mover::takeover::{self, Successor};
use quorumail_mover::{Cluster as _, Settings};
use quorumail_store::*;
use tokio::time::{sleep, timeout};

use crate::{ALICE, LATENCY, Node, SOURCE, TARGET};

const SIZES: [usize; 1] = [5];
/// The commands that `Node::new` applies before it requests the move.
const SETUP_COMMANDS: usize = 3;

impl Successor for Node {
    fn execute(&self, group: u32, operation: Operation) -> BoxFuture<'_, Result<Applied, String>> {
        Box::pin(async move {
            sleep(LATENCY).await;
            Ok(self.apply_at(ACCOUNTS_LEVEL, group, operation, Bytes::new()).unwrap())
        })
    }

    fn read(&self, group: u32, query: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move { Ok(self.store.query_bytes(group, query)) })
    }

    fn current_directory(&self) -> BoxFuture<'_, Result<(Directory, u32), String>> {
        Box::pin(async { Ok((self.directory(), 2)) })
    }
}

/// A node with each group as it was after so many commands of all groups.
fn copy_at(original: &Node, cuts: [usize; 3]) -> Node {
    let copy = Node::empty(Arc::clone(&original.log));
    for (at, (group, command)) in original.applied.lock().iter().enumerate() {
        if at < cuts[*group as usize] {
            copy.commit(*group, command.clone()).unwrap();
        }
    }
    copy
}

/// Neither a backup nor a standby ends at any other point.
fn has_whole_copy(node: &Node) -> bool {
    let target = node.store.residence(TARGET, ALICE).unwrap().map(|residence| residence.state);
    node.store.serves(SOURCE, ALICE).unwrap()
        || matches!(
            target,
            Some(ResidenceState::Resident | ResidenceState::Arriving { is_complete: true, .. })
        )
}

#[tokio::test(start_paused = true)]
async fn a_mailbox_is_whole_and_movable_wherever_each_group_was_cut() {
    let (settings, original) = (Settings::default(), Node::new(1, &SIZES));
    original.finish(&settings).await;
    let groups: Vec<u32> = original.applied.lock().iter().map(|(group, _)| *group).collect();
    let cuts = |group: u32| -> Vec<usize> {
        (SETUP_COMMANDS..=groups.len())
            .filter(|at| groups.get(*at).is_none_or(|next| *next == group))
            .collect()
    };
    let mut turn = 0_u32;
    for directory in cuts(0) {
        for source in cuts(SOURCE) {
            for target in cuts(TARGET) {
                let node = copy_at(&original, [directory, source, target]);
                if has_whole_copy(&node) {
                    turn += 1;
                    take_over_and_move(&node, turn % 5).await;
                }
            }
        }
    }
    assert!(turn > 50, "{turn}");
}

/// The first driver is killed after `steps` commands, and two others continue at once.
async fn take_over_and_move(node: &Node, steps: u32) {
    let run = || takeover::run(node, Founding(9), false);
    let _ = timeout(LATENCY * steps + LATENCY / 2, run()).await;
    tokio::join!(run(), run());
    node.assert_mail(node.partition(ALICE), &SIZES);

    // A queued move stays queued.
    node.finish(&Settings::default()).await;
    let other = SOURCE + TARGET - node.partition(ALICE);
    let change = MoveChange::Request { to: PartitionId(other), partitions: 2 };
    node.apply(0, Op::ChangeMove { mailbox: ALICE, change }, Bytes::new()).unwrap();
    node.finish(&Settings::default()).await;
    node.assert_mail(other, &SIZES);
    node.deliver(ALICE, 6).unwrap();
}
