//! A backup that lacks a stopped partition keeps the other mail, and never stands in for a complete one.

use std::time::Duration;

use jiff::tz::TimeZone;
use quorumail_backup::{retention::Retention, *};
use quorumail_store::Uid;

use crate::{bases::four_messages, world::*};

const STOPPED: u32 = GROUP + 1;

async fn back_up_beside_stop(node: &Node, repository: &Repository, parent: Option<&Manifest>) -> BackupId {
    let lease = repository.lease("a test").await.unwrap();
    let mut draft = draft(now());
    for group in [0, GROUP] {
        draft.groups.push(node.take(repository, group, parent).await);
    }
    let id = repository.finish_incomplete(draft, &[STOPPED], &lease).await.unwrap();
    lease.release().await.unwrap();
    id
}

async fn keep_last(repository: &Repository) -> Pruned {
    let retention = Retention { last: 1, ..Retention::default() };
    repository.prune(|_| true, &retention, &TimeZone::UTC, Duration::ZERO, false).await.unwrap()
}

#[tokio::test]
async fn an_incomplete_backup_is_named_but_is_no_parent_and_no_base() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let complete = node.back_up(&repository, None).await;

    let id = back_up_beside_stop(&node, &repository, Some(&complete)).await;

    let Listing { backups, unreadable } = repository.list().await.unwrap();
    assert_eq!(backups, [complete.info()]);
    let reason = format!("it is incomplete, and lacks partition {STOPPED}, which had stopped");
    assert_eq!(unreadable, [Unreadable { id: id.to_string(), reason }]);
    assert_eq!(repository.newest(UID).await.unwrap(), Some(complete));
    assert!(matches!(repository.pin(&id, UID).await, Err(RepositoryError::NoBackup(_))));
    assert!(matches!(repository.repack(&id, &|_, _| {}).await, Err(RepositoryError::NoBackup(_))));
}

#[tokio::test]
async fn an_incomplete_backup_displaces_none_and_keeps_its_mail_until_a_complete_one_follows() {
    let (place, mut node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let before = node.back_up(&repository, None).await;
    node.append("INBOX", &noise(1, 20_000));
    let id = back_up_beside_stop(&node, &repository, Some(&before)).await;

    let pruned = keep_last(&repository).await;

    assert_eq!((pruned.removed, pruned.packs, pruned.held_back), (vec![], 0, vec![]));
    let (manifest, missing) = repository.any_manifest(&id).await.unwrap();
    assert_eq!(missing.0, [STOPPED]);
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;

    node.back_up(&repository, Some(&before)).await;
    assert_eq!(keep_last(&repository).await.removed, [before.id, id]);
    assert_eq!(place.objects("backups").len(), 1);
}

#[tokio::test]
async fn a_damaged_incomplete_backup_is_reported_and_protects_all_packs_until_it_is_deleted() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let id = back_up_beside_stop(&node, &repository, None).await;
    assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().packs > 0);
    flip(&place.objects("backups")[0], |len| len / 2);

    assert!(!repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    let pruned = keep_last(&repository).await;
    assert_eq!((pruned.held_back.len(), pruned.packs), (1, 0));

    repository.delete(&[format!("{id}-incomplete")], false, Duration::ZERO, false).await.unwrap();
    assert!(place.objects("backups").is_empty() && place.objects("packs").is_empty());
}

#[tokio::test]
async fn an_erasure_removes_an_incomplete_backup_but_does_not_rely_on_one() {
    let (place, (mut node, _)) = (Place::new(), four_messages());
    let repository = place.open().await;
    let with_purged_mail = back_up_beside_stop(&node, &repository, None).await;
    node.expunge("INBOX", vec![Uid(4)]);
    let first = node.back_up(&repository, None).await;
    repository.repack(&first.id, &|_, _| {}).await.unwrap();
    let later = back_up_beside_stop(&node, &repository, Some(&first)).await;

    let refusal = repository.erase(UID, false).await.unwrap_err().to_string();
    assert!(refusal.contains("no intact backup"), "{refusal}");

    node.back_up(&repository, Some(&first)).await;
    let erasure = repository.erase(UID, false).await.unwrap();
    assert!(erasure.obstacles.is_empty(), "{erasure:?}");
    assert!(erasure.pruned.removed.contains(&with_purged_mail));
    assert!(matches!(repository.any_manifest(&with_purged_mail).await, Err(RepositoryError::NoBackup(_))));
    assert!(!erasure.pruned.removed.contains(&later));
}
