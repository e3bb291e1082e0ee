//! A backup that was not finished is continued from its checkpoints.

use std::{
    fs,
    sync::atomic::Ordering,
    time::{Duration, SystemTime},
};

use quorumail_backup::*;
use quorumail_store::{HISTORY_LEVEL, Uid};

use crate::{
    s3::{Fate, Network, Program, Server, config},
    world::*,
};

/// Enough mail for a checkpoint.
fn large_node() -> Node {
    let mut node = Node::with_mail_at(HISTORY_LEVEL);
    for number in 0..33 {
        node.append("Large", &noise(100 + number, 1 << 20));
    }
    node
}

fn age(place: &Place, below: &str) {
    for object in place.objects(below) {
        fs::File::open(object).unwrap().set_modified(SystemTime::now() - 2 * PRUNE_GRACE).unwrap();
    }
}

async fn prune(repository: &Repository, grace: Duration) -> Pruned {
    let keep = retention::Retention { last: 1, ..Default::default() };
    repository.prune(|_| true, &keep, &jiff::tz::TimeZone::UTC, grace, false).await.unwrap()
}

#[tokio::test]
async fn the_next_attempt_reads_only_new_mail_however_old_the_packs_are() {
    let (place, mut node) = (Place::new(), large_node());
    let repository = place.open().await;
    node.take(&repository, GROUP, None).await;
    age(&place, "packs");
    prune(&repository, PRUNE_GRACE).await;
    node.append("INBOX", b"one more");
    let reads = node.bodies.reads.load(Ordering::Relaxed);

    let manifest = node.back_up(&repository, None).await;

    assert_eq!(node.bodies.reads.load(Ordering::Relaxed) - reads, 1);
    assert!(manifest.info().uploaded_bytes < 200_000, "{}", manifest.info().uploaded_bytes);
    age(&place, "checkpoints");
    prune(&repository, PRUNE_GRACE).await;
    assert!(place.objects("checkpoints").is_empty());
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_succeeds_although_its_checkpoint_cannot_be_written() {
    let (server, node) = (Server::start(Program::Volume, false).await, large_node());
    let proxy = Network::inspecting(server.address, |_, head| {
        if head.starts_with("put ") && head.contains("/checkpoints/") {
            Fate::Replies("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>")
        } else {
            Fate::Passes
        }
    })
    .await;
    let behind = S3 { endpoint: format!("http://{}", proxy.address), ..server.s3() };
    let repository = Repository::create_or_open(config(behind)).await.unwrap();

    let manifest = node.back_up(&repository, None).await;

    assert!(proxy.failed.load(Ordering::Relaxed) > 0, "no checkpoint was refused");
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;
}

#[tokio::test]
async fn a_checkpoint_does_not_keep_purged_mail_from_an_erasure() {
    let (place, mut node) = (Place::new(), large_node());
    let repository = place.open().await;
    node.take(&repository, GROUP, None).await;
    assert_eq!(place.objects("checkpoints").len(), 1);
    node.expunge("Large", vec![Uid(1)]);
    let first = node.back_up(&repository, None).await;
    repository.repack(&first.id, &|_, _| {}).await.unwrap();
    let second = node.back_up(&repository, Some(&first)).await;

    let erasure = repository.erase(UID, false).await.unwrap();

    assert!(erasure.obstacles.is_empty(), "{:?}", erasure.obstacles);
    assert!(place.objects("checkpoints").is_empty() && place.objects("repacks").is_empty());
    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
}

#[tokio::test]
async fn an_interrupted_group_continues_after_its_last_range_and_uploads_a_lost_pack_again() {
    let (place, mut node) = (Place::new(), large_node());
    // The first checkpoint follows the first range of ids, and the rate limit delays the second range.
    node.index += 10_000;
    for number in 0..8 {
        node.append("Large", &noise(200 + number, 1 << 20));
    }
    let limits = Limits { bytes_per_second: Some(24 << 20), ..Limits::default() };
    let slow = Repository::create_or_open(RepositoryConfig { limits, ..place.config() }).await.unwrap();
    let checkpointed = async {
        while !place.path().join("checkpoints").join(format!("{UID}-{GROUP}")).exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        _ = node.take(&slow, GROUP, None) => panic!("it wrote no checkpoint before its end"),
        () = checkpointed => {}
    }
    let largest =
        place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().map_or(0, |found| found.len()));
    fs::remove_file(largest.unwrap()).unwrap();

    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;

    let uploaded = manifest.info().uploaded_bytes;
    assert!((15 << 20..27 << 20).contains(&uploaded), "{uploaded}");
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;
}
