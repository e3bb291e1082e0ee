//! Bases: pins, fences, reading bodies by id, and backups of replicas that lack bodies.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use jiff::tz::TimeZone;
use quorumail_backup::{retention::Retention, *};
use quorumail_store::{Base, BodyId, Timestamp, Uid};
use tokio_util::sync::CancellationToken;

use crate::world::*;

pub const BODY_BYTES: usize = 20_000;

/// A node whose INBOX holds `noise(0, BODY_BYTES)` to `noise(3, BODY_BYTES)`, and their body ids.
pub fn four_messages() -> (Node, Vec<BodyId>) {
    let (mut node, mut ids) = (Node::new(), Vec::new());
    node.run(0, domain("example.org"), b"");
    for seed in 0..4 {
        node.append("INBOX", &noise(seed, BODY_BYTES));
        ids.push(BodyId(node.index));
    }
    (node, ids)
}

/// Takes a backup, pins it as the node's base, and drops the local copies of `ids`.
pub async fn make_remote(node: &Node, repository: &Repository, ids: &[BodyId]) -> Manifest {
    let manifest = node.back_up(repository, None).await;
    repository.pin(&manifest.id, UID).await.unwrap();
    let base = Base::new(repository.id(), &manifest.id.to_string(), node.index, manifest.started);
    node.store.adopt_base(GROUP, base.clone()).unwrap();
    assert_eq!(node.store.forget_places(GROUP, &base, ids).unwrap(), (ids.len() * BODY_BYTES) as u64);
    manifest
}

pub fn largest_pack(place: &Place) -> PathBuf {
    place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap()
}

/// Which of the four messages a backup returns. Panics if it returns other bytes.
pub async fn readable(repository: &Repository, backup: &BackupId, ids: &[BodyId]) -> Vec<bool> {
    let bodies = BaseReader::new(repository.clone()).read(backup, GROUP, ids).await.unwrap();
    let check = |(seed, body): (u64, BaseBody)| {
        body.inspect(|bytes| assert_eq!(*bytes, noise(seed, BODY_BYTES))).is_ok()
    };
    (0..).zip(bodies).map(check).collect()
}

async fn keep_last(repository: &Repository) -> Pruned {
    let retention = Retention { last: 1, ..Retention::default() };
    repository.prune(|_| true, &retention, &TimeZone::UTC, NO_GRACE, false).await.unwrap()
}

async fn read_back(node: &Node, repository: &Repository, backup: &BackupId) -> u64 {
    let manifest = repository.manifest(backup).await.unwrap();
    let group = manifest.groups.iter().find(|copy| copy.group == GROUP).unwrap();
    repository.read_back(backup, group, &node.store.base(GROUP).unwrap().unwrap()).await.unwrap()
}

async fn lost_messages(repository: &Repository, backup: &BackupId) -> u64 {
    let findings = repository.verify(Which::Backup(backup.clone()), Depth::Full, |_| {}).await.unwrap();
    findings.damage.iter().flat_map(|damage| &damage.touches).map(|touched| touched.messages).sum()
}

/// What a backup reports about the bodies that it lacks.
async fn lacking(repository: &Repository, backup: &BackupId) -> Option<String> {
    let manifest = repository.manifest(backup).await.unwrap();
    repository.check_bodies(&manifest).await.err().map(|error| error.to_string())
}

async fn count_lost(repository: &Repository, base: &Manifest, ids: &[BodyId]) -> u64 {
    let bad = repository.bad_packs(base).await.unwrap();
    BaseReader::new(repository.clone()).count_lost(base, GROUP, ids, &bad).await.unwrap()
}

#[tokio::test]
async fn a_backup_that_finds_cold_mail_corrupt_counts_only_the_unreadable_body() {
    let (place, (mut node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids).await;
    flip(&largest_pack(&place), |_| BODY_BYTES / 2);
    // The repack makes the next backup read the rest of the pack.
    node.expunge("INBOX", vec![Uid(4)]);
    let first = node.back_up(&repository, Some(&base)).await;
    repository.repack(&first.id, &|_, _| {}).await.unwrap();

    let second = node.back_up(&repository, Some(&first)).await;

    assert!(lacking(&repository, &second.id).await.unwrap().contains("lacks 1 message bodies"));
    assert_eq!(count_lost(&repository, &base, &ids[..3]).await, 1);
}

#[tokio::test]
async fn a_damaged_or_absent_body_does_not_affect_its_neighbours() {
    let (place, (node, mut ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let backup = node.back_up(&repository, None).await.id;
    flip(&largest_pack(&place), |_| BODY_BYTES * 3 / 2);
    ids.extend([BodyId(100), BodyId(1 << 40)]);

    assert_eq!(readable(&repository, &backup, &ids).await, [true, false, true, true, false, false]);
}

#[tokio::test]
async fn a_pinned_backup_survives_retention_deletion_and_the_loss_of_its_manifest() {
    let (place, (node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids).await.id;
    Node::new().back_up(&repository, None).await;
    let listing = repository.list().await.unwrap();
    assert_eq!((listing.backups.len(), listing.unreadable.len()), (2, 0));

    assert!(keep_last(&repository).await.removed.is_empty());
    let refused = repository.delete(&[base.to_string()], true, NO_GRACE, false).await.unwrap_err();
    assert!(refused.to_string().contains("pinned by cluster-uid"), "{refused}");
    place.forget(&base);
    assert_eq!(keep_last(&repository).await.packs, 0);
    assert_eq!(readable(&repository, &base, &ids).await, [true; 4]);
    flip(place.objects("backups").last().unwrap(), |len| len / 2);
    assert_eq!(keep_last(&repository).await.held_back.len(), 1);

    repository.unpin(&base, UID).await.unwrap();
    keep_last(&repository).await;
    assert!(place.objects("packs").is_empty());
    assert_eq!(repository.pin(&base, UID).await.unwrap_err().reason(), "NoBackup");
}

#[tokio::test]
async fn a_pin_is_released_a_day_after_its_holder_last_needed_it() {
    let place = Place::new();
    let repository = place.open().await;
    let needed = [Node::new().back_up(&repository, None).await.id];
    for holder in [UID, "mail/standby-0"] {
        repository.pin(&needed[0], holder).await.unwrap();
    }
    let pass_a_day = || {
        let marker = std::fs::File::open(&place.objects("released")[0]).unwrap();
        marker.set_modified(SystemTime::now() - UNPIN_DELAY - Duration::from_secs(60)).unwrap();
    };

    assert_eq!(repository.release_pins(UID, &[], UNPIN_DELAY).await.unwrap(), 1);
    pass_a_day();
    for needed in [&needed[..], &[], &[]] {
        assert_eq!(repository.release_pins(UID, needed, UNPIN_DELAY).await.unwrap(), 1);
    }
    pass_a_day();
    assert_eq!(repository.release_pins(UID, &[], UNPIN_DELAY).await.unwrap(), 0);
    let holders: Vec<String> = repository.pins().await.unwrap().into_iter().map(|pin| pin.holder).collect();
    assert_eq!(holders, ["mail/standby-0"]);
}

#[tokio::test]
async fn one_of_two_promotions_wins_and_a_damaged_fence_is_an_error() {
    let place = Place::new();
    let repository = place.open().await;
    assert_eq!(repository.fence(UID).await.unwrap(), None);
    let fences = ["east", "west"].map(|name| Fence::new(UID, name, BackupId::new(now()), Timestamp(5)));

    let (east, west) = tokio::join!(repository.put_fence(&fences[0]), repository.put_fence(&fences[1]));

    let winner = east.unwrap();
    assert!(fences.contains(&winner));
    assert_eq!(west.unwrap(), winner);
    flip(&place.objects("fences")[0], |len| len / 2);
    assert!(repository.fence(UID).await.unwrap_err().is_damage());
}

#[tokio::test]
async fn an_interrupted_promotion_decides_the_next_one_until_its_proposal_expires() {
    let place = Place::new();
    let repository = place.open().await;
    let fence = |name| Fence::new(UID, name, BackupId::new(now()), Timestamp(5));
    let promote_without_fence = async |name| {
        let winner = repository.put_fence(&fence(name)).await.unwrap().successor;
        std::fs::remove_file(&place.objects("fences")[0]).unwrap();
        winner
    };
    assert_eq!(promote_without_fence("east").await, "east");
    assert_eq!(promote_without_fence("west").await, "east");

    for ballot in place.objects("ballots") {
        std::fs::File::open(ballot).unwrap().set_modified(SystemTime::now() - 2 * LEASE).unwrap();
    }

    assert_eq!(promote_without_fence("west").await, "west");
}

#[tokio::test]
async fn a_successor_builds_on_its_base_but_not_on_a_later_backup_of_its_predecessor() {
    let (place, (mut node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids).await;
    // Both give the next body id to a different message of the same length.
    let (mut predecessor, _) = four_messages();
    predecessor.append("INBOX", b"Subject: old\r\n\r\n");
    node.append("INBOX", b"Subject: new\r\n\r\n");
    let later = predecessor.back_up(&repository, Some(&base)).await;

    let lease = repository.lease("a test").await.unwrap();
    let source = Source { cluster_uid: "successor", ..node.source(GROUP) };
    let group =
        take_group(&repository, source, later.group(GROUP), |_| {}, CancellationToken::new()).await.unwrap();

    assert!(group.uploaded_bytes < BODY_BYTES as u64, "{}", group.uploaded_bytes);
    let backup =
        repository.finish(ManifestDraft { groups: vec![group], ..draft(now()) }, &lease).await.unwrap();
    assert_eq!(readable(&repository, &backup, &ids).await, [true; 4]);
    let newest = BaseReader::new(repository).read(&backup, GROUP, &[BodyId(node.index)]).await.unwrap();
    assert_eq!(newest[0].as_deref().unwrap(), b"Subject: new\r\n\r\n");
}

#[tokio::test]
async fn backups_continue_without_a_pack_of_the_base_and_heal_when_it_returns() {
    let (place, (node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids[..3]).await;
    let (pack, aside) = (largest_pack(&place), place.dir.path().join("aside"));
    std::fs::rename(&pack, &aside).unwrap();

    let backup = node.back_up(&repository, Some(&base)).await.id;

    assert_eq!(readable(&repository, &backup, &ids).await, [false, false, false, true]);
    assert_eq!(lost_messages(&repository, &backup).await, 3);
    let lack = lacking(&repository, &backup).await.unwrap();
    assert!(lack.contains("lacks 3 message bodies") && lack.contains(&place.name(&pack)), "{lack}");
    assert_eq!(count_lost(&repository, &base, &ids[..3]).await, 3);
    assert_eq!(read_back(&node, &repository, &backup).await, 0, "the base has lost them too");
    follow::Timeline::open(repository.clone(), &backup, "a recovery").await.unwrap();
    std::fs::rename(&aside, &pack).unwrap();
    assert_eq!(lacking(&repository, &backup).await, None);
    repository.unpin(&base.id, UID).await.unwrap();
    assert_eq!(keep_last(&repository).await.removed, [base.id]);
    assert_eq!(readable(&repository, &backup, &ids).await, [true; 4]);
}

#[tokio::test]
async fn a_backup_to_another_repository_copies_remote_bodies_and_retries_unreadable_ones() {
    let (place, other, (node, ids)) = (Place::new(), Place::new(), four_messages());
    let (old, new) = (place.open().await, other.open().await);
    make_remote(&node, &old, &ids).await;
    let lease = new.lease("a test").await.unwrap();
    let without_base = take_group(&new, node.source(GROUP), None, |_| {}, CancellationToken::new()).await;
    assert_eq!(without_base.unwrap_err().reason(), "BadConfiguration");

    let mut parent = None;
    for is_damaged in [true, false] {
        flip(&largest_pack(&place), |_| BODY_BYTES / 2);
        let (reader, cancel) = (Some(BaseReader::new(old.clone())), CancellationToken::new());
        let group = take_group_with_base(&new, node.source(GROUP), parent.as_ref(), reader, |_| {}, cancel)
            .await
            .unwrap();
        assert_eq!(new.omits_bodies(&group).await.unwrap(), is_damaged);
        parent = Some(group.clone());
        let backup = new.finish(ManifestDraft { groups: vec![group], ..draft(now()) }, &lease).await.unwrap();
        assert_eq!(readable(&new, &backup, &ids).await, [!is_damaged, true, true, true]);
        assert_eq!(lacking(&new, &backup).await.is_some(), is_damaged);
        assert_eq!(lost_messages(&new, &backup).await, u64::from(is_damaged));
    }
}

#[tokio::test]
async fn a_damaged_new_copy_of_cold_mail_is_found_and_the_next_backup_replaces_it() {
    let (place, (mut node, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&node, &repository, &ids).await;
    node.expunge("INBOX", vec![Uid(4)]);
    let first = node.back_up(&repository, Some(&base)).await;
    repository.repack(&first.id, &|_, _| {}).await.unwrap();
    let old_packs = place.objects("packs");
    let second = node.back_up(&repository, Some(&first)).await;
    assert_eq!(read_back(&node, &repository, &second.id).await, 0);

    let new_packs = place.objects("packs").into_iter().filter(|pack| !old_packs.contains(pack));
    flip(&new_packs.max_by_key(|pack| pack.metadata().unwrap().len()).unwrap(), |_| BODY_BYTES / 2);
    assert_eq!(read_back(&node, &repository, &second.id).await, 1);

    let third = node.back_up(&repository, Some(&second)).await.id;
    assert_eq!(read_back(&node, &repository, &third).await, 0);
    assert_eq!(readable(&repository, &third, &ids[..3]).await, [true; 3]);
}

#[tokio::test]
async fn cold_mail_that_another_repository_already_has_is_read_back_there() {
    let (place, other, (node, ids)) = (Place::new(), Place::new(), four_messages());
    let (old, new) = (place.open().await, other.open().await);
    let parent = node.back_up(&new, None).await;
    make_remote(&node, &old, &ids).await;
    flip(&largest_pack(&other), |_| BODY_BYTES / 2);

    let backup = node.back_up(&new, Some(&parent)).await.id;

    assert_eq!(read_back(&node, &new, &backup).await, 1);
}

#[tokio::test]
async fn a_source_that_still_runs_cannot_remove_the_mail_of_a_cluster_recovered_from_it() {
    let (place, (mut source, ids)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let base = make_remote(&source, &repository, &ids).await;
    // The same name, with another founding.
    repository.share_pin(&base.id, &Cluster::uid_of(UID, 7)).await.unwrap();

    source.expunge("INBOX", (1..=4).map(Uid).collect());
    let first = source.back_up(&repository, Some(&base)).await;
    repository.repack(&first.id, &|_, _| {}).await.unwrap();
    source.back_up(&repository, Some(&first)).await;
    assert_eq!(repository.release_pins(UID, &[], Duration::ZERO).await.unwrap(), 0);
    assert_eq!(repository.erase(UID, false).await.unwrap().obstacles.len(), 1);
    keep_last(&repository).await;
    repository.delete(&[base.id.to_string()], true, NO_GRACE, false).await.unwrap_err();

    assert_eq!(readable(&repository, &base.id, &ids).await, [true; 4]);
}
