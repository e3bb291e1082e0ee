//! A cluster that was lost and restored backs up into its predecessor's repository.

use quorumail_backup::*;
use tokio_util::sync::CancellationToken;

use crate::world::*;

const FOUNDED_ANEW: &str = "cluster-uid-founded-anew";
const MESSAGES: u64 = 20;
const MESSAGE_BYTES: usize = 100_000;
/// The mail of one partition is spread over this many.
const PARTITIONS: u32 = 4;

fn lost() -> Node {
    let mut node = Node::new();
    for number in 0..MESSAGES {
        node.append("INBOX", &noise(number, MESSAGE_BYTES));
    }
    node
}

/// The same mail in another order and in other groups.
fn restored() -> Node {
    let mut node = Node::new();
    for (number, group) in (0..MESSAGES).rev().zip((GROUP..GROUP + PARTITIONS).cycle()) {
        node.run(group, append("INBOX"), &noise(number, MESSAGE_BYTES));
    }
    node
}

async fn back_up_restored(repository: &Repository, node: &Node, parent: Option<&Manifest>) -> Manifest {
    let lease = repository.lease("a test").await.unwrap();
    let mut draft = draft(now());
    draft.cluster.uid = FOUNDED_ANEW.to_owned();
    draft.parent = parent.map(|parent| parent.id.clone());
    for group in 0..GROUP + PARTITIONS {
        let source = Source { cluster_uid: FOUNDED_ANEW, ..node.source(group) };
        let parent = parent.and_then(|parent| parent.group(group));
        let taken = take_group(repository, source, parent, |_| {}, CancellationToken::new()).await;
        draft.groups.push(taken.unwrap());
    }
    let id = repository.finish(draft, &lease).await.unwrap();
    lease.release().await.unwrap();
    repository.manifest(&id).await.unwrap()
}

#[tokio::test]
async fn a_restored_cluster_uploads_no_body_again_and_outlives_the_backups_of_the_lost_one() {
    let (place, node) = (Place::new(), restored());
    let repository = place.open().await;
    let old = lost().back_up(&repository, None).await;
    assert!(old.info().uploaded_bytes > MESSAGES * MESSAGE_BYTES as u64);

    let first = back_up_restored(&repository, &node, None).await;
    let second = back_up_restored(&repository, &node, Some(&first)).await;
    for backup in [&first, &second] {
        let uploaded = backup.info().uploaded_bytes;
        assert!(uploaded < MESSAGE_BYTES as u64, "{uploaded} bytes, and no message is new");
    }

    place.forget(&old.id);
    let utc = jiff::tz::TimeZone::UTC;
    let pruned = repository.prune(|_| true, &Default::default(), &utc, NO_GRACE, false).await.unwrap();
    assert!(pruned.packs > 0, "the state of the lost cluster goes: {pruned:?}");
    for backup in [&first, &second] {
        assert_loads(&repository, backup, &Snapshot::of(&node.store)).await;
    }
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
}

#[tokio::test]
async fn a_restored_cluster_does_not_rely_upon_packs_that_are_damaged() {
    let (place, node) = (Place::new(), restored());
    let repository = place.open().await;
    lost().back_up(&repository, None).await;
    let largest =
        place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    flip(&largest, |len| len / 2);
    assert!(!repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());

    let first = back_up_restored(&repository, &node, None).await;
    assert!(first.info().uploaded_bytes > MESSAGES * MESSAGE_BYTES as u64);
    let found = repository.verify(Which::Backup(first.id.clone()), Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good(), "{found:?}");
    assert_loads(&repository, &first, &Snapshot::of(&node.store)).await;
}
