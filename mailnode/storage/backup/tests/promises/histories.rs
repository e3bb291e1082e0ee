//! A backup never takes a body for another one with the same id, and an examination finds one that did.

use quorumail_backup::{Lineage, Manifest, Origin, follow::BodyFindings};
use quorumail_store::{ACCOUNTS_LEVEL, BodyId, HISTORY_LEVEL, Timestamp, hash_body};

use crate::world::*;

/// Two histories whose last message has the same id and length.
fn forked(level: u32) -> [Node; 2] {
    [1, 2].map(|seed| {
        let mut node = Node::with_mail_at(level);
        node.append("INBOX", &noise(seed, 5000));
        node
    })
}

#[tokio::test]
async fn a_parent_from_another_history_contributes_only_bodies_with_the_same_bytes() {
    for level in [ACCOUNTS_LEVEL, HISTORY_LEVEL] {
        let (place, [abandoned, current]) = (Place::new(), forked(level));
        let repository = place.open().await;
        let parent = abandoned.back_up(&repository, None).await;

        let backup = current.back_up(&repository, Some(&parent)).await;

        assert_loads(&repository, &backup, &Snapshot::of(&current.store)).await;
        assert!(backup.info().uploaded_bytes < parent.info().uploaded_bytes / 10, "level {level}");
    }
}

#[tokio::test]
async fn an_examination_reads_what_is_new_or_unchecked_and_names_wrong_and_lost_bodies() {
    for (level, rereads) in [(ACCOUNTS_LEVEL, true), (HISTORY_LEVEL, false)] {
        let (place, [node, _]) = (Place::new(), forked(level));
        let repository = place.open().await;
        let (backup, id) = (node.back_up(&repository, None).await, BodyId(node.index));
        let check = async |seed: u64, read_from: i64| {
            let (examination, mut findings) =
                (repository.examine(backup.clone(), 1).await.unwrap(), BodyFindings::default());
            let body = (id, 5000, Some(hash_body(&noise(seed, 5000))));
            examination.check_bodies(GROUP, &[body], Timestamp(read_from), &mut findings).await.unwrap();
            (findings.bad.contains(&id), findings.read_bytes)
        };

        assert_eq!(check(1, 0).await, (false, 5000));
        assert_eq!(check(1, i64::MAX).await, (false, if rereads { 5000 } else { 0 }));
        assert_eq!(check(2, i64::MAX).await, (true, 0));
        let packs = place.objects("packs");
        std::fs::remove_file(packs.iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap())
            .unwrap();
        assert_eq!(check(1, i64::MAX).await, (true, 0));
    }
}

#[tokio::test]
async fn an_examination_finds_corrupt_records_that_have_an_intact_copy_and_the_next_backup_replaces_them() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let check = async |backup: &Manifest| {
        repository.examine(backup.clone(), 1).await.unwrap().check_records(GROUP).await.unwrap()
    };
    let backup = node.back_up(&repository, None).await;
    assert!(check(&backup).await.is_empty());
    let root = backup.group(GROUP).unwrap().root.unwrap();
    let pack = place.objects("packs").into_iter().find(|path| path.ends_with(root.pack.to_string()));

    flip(&pack.unwrap(), |_| root.offset as usize + 20);

    assert_eq!(check(&backup).await, [root.pack].into());
    assert!(check(&node.back_up(&repository, Some(&backup)).await).await.is_empty());
}

#[tokio::test]
async fn every_history_gets_its_own_generation_and_a_second_recovery_has_a_sibling() {
    let place = Place::new();
    let repository = place.open().await;
    let mut found = Vec::new();
    for (predecessor, successor, origin, above) in [
        ("a", "b", Origin::Recovery, 0),
        ("a", "c", Origin::Recovery, 0),
        ("c", "d", Origin::Fork, 7),
        ("d", "e", Origin::Fork, 0),
    ] {
        let lineage =
            repository.record_lineage(Lineage::new(predecessor, successor, origin), above).await.unwrap();
        found.push((lineage.generation, lineage.has_sibling));
    }
    assert_eq!(found, [(1, false), (2, true), (8, false), (9, false)]);
    assert_eq!(
        (repository.forks_of("c").await.unwrap().len(), repository.forks_of("a").await.unwrap().len()),
        (2, 0)
    );
}
