//! Repacking, and erasing purged mail from a repository.

use quorumail_backup::*;
use quorumail_store::Uid;

use crate::{
    archive::ship,
    bases::{BODY_BYTES, four_messages, largest_pack, make_remote, readable},
    world::*,
};

async fn repack(node: &Node, repository: &Repository, parent: Option<&Manifest>) -> Manifest {
    let manifest = node.back_up(repository, parent).await;
    repository.repack(&manifest.id, &|_, _| {}).await.unwrap();
    manifest
}

async fn refusal(repository: &Repository) -> String {
    repository.erase(UID, false).await.unwrap_err().to_string()
}

#[tokio::test]
async fn purged_mail_leaves_a_mostly_live_pack_and_its_cold_neighbours_survive() {
    let (place, (mut node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids).await;
    let old_packs = place.objects("packs");
    node.expunge("INBOX", vec![Uid(4)]);
    assert!(refusal(&repository).await.contains("no pending repack"));
    let first = repack(&node, &repository, Some(&base)).await;
    assert!(refusal(&repository).await.contains("take another backup"));
    let second = node.back_up(&repository, Some(&first)).await;

    let pinned = repository.erase(UID, false).await.unwrap();
    assert_eq!(pinned.obstacles, [format!("the backup {} is pinned by {UID}", base.id)]);
    repository.unpin(&base.id, UID).await.unwrap();
    assert!(repository.erase(UID, true).await.unwrap().obstacles.is_empty());
    assert!(old_packs.iter().all(|pack| pack.exists()));
    assert!(repository.erase(UID, false).await.unwrap().obstacles.is_empty());

    assert!(old_packs.iter().all(|pack| !pack.exists()));
    assert!(place.objects("repacks").is_empty());
    assert_eq!(readable(&repository, &second.id, &ids).await, [true, true, true, false]);
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
}

#[tokio::test]
async fn a_repack_keeps_fully_live_packs_and_nothing_is_erased_without_an_intact_backup() {
    let (place, (node, _)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let first = repack(&node, &repository, None).await;
    let second = node.back_up(&repository, Some(&first)).await;
    assert!(second.info().uploaded_bytes < BODY_BYTES as u64);
    std::fs::remove_file(largest_pack(&place)).unwrap();

    assert!(refusal(&repository).await.contains("no intact backup"));
    assert_eq!(place.objects("backups").len(), 2);
}

#[tokio::test]
async fn an_archive_run_that_spans_the_repack_is_erased_after_the_next_backup() {
    let (place, (mut node, _)) = (Place::new(), four_messages());
    let repository = place.open().await;
    node.expunge("INBOX", vec![Uid(2)]);
    let first = repack(&node, &repository, None).await;
    let second = node.back_up(&repository, Some(&first)).await;
    node.append("INBOX", &message(1));
    ship(&repository, &node, GROUP, 0, 100).await;
    assert!(refusal(&repository).await.contains("take another backup"));
    let third = node.back_up(&repository, Some(&second)).await;

    let erasure = repository.erase(UID, false).await.unwrap();

    assert_eq!(erasure.pruned.removed, [first.id, second.id]);
    assert!(erasure.obstacles.is_empty() && place.objects("archive").is_empty());
    assert_loads(&repository, &third, &Snapshot::of(&node.store)).await;
}

#[tokio::test]
async fn backups_of_other_clusters_stay_and_those_of_a_predecessor_are_reported() {
    let (place, (node, _)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let lease = repository.lease("a test").await.unwrap();
    for (uid, successor) in [("unrelated", "another"), ("predecessor", UID)] {
        let cluster = Cluster { uid: uid.to_owned(), ..Cluster::default() };
        let backup = repository.finish(ManifestDraft { cluster, ..draft(now()) }, &lease).await.unwrap();
        repository.put_fence(&Fence::new(uid, successor, backup, now())).await.unwrap();
    }
    lease.release().await.unwrap();
    let first = repack(&node, &repository, None).await;
    node.back_up(&repository, Some(&first)).await;

    let erasure = repository.erase(UID, false).await.unwrap();

    assert_eq!(erasure.pruned.removed, [first.id]);
    assert_eq!(erasure.obstacles, ["the backups of cluster predecessor may hold the same mail"]);
}
