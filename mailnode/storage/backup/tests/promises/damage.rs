//! Damage is detected and reported, and only the damaged data is lost.

use std::{collections::BTreeSet, ops::ControlFlow};

use quorumail_backup::*;
use quorumail_store::Uid;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::world::*;

/// Messages with the same body: two appended, and one copied.
const SAME: usize = 3;

fn seed() -> u64 {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random);
    println!("SEED={seed}");
    seed
}

#[tokio::test]
async fn a_flipped_bit_in_any_object_is_found_and_named_and_the_rest_is_there() {
    let mut random = StdRng::seed_from_u64(seed());
    let (place, mut node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let first = node.back_up(&repository, None).await;
    node.append("INBOX", b"Subject: second\r\n\r\nBackup.\r\n");
    let second = node.back_up(&repository, Some(&first)).await;
    let mut builder = archive::RunBuilder::new(UID, GROUP, 1).unwrap();
    for (group, index, at, command) in &node.log {
        builder.push(*index, (*group == GROUP).then_some((*at, &command[..]))).unwrap();
    }
    let next = builder.next_index();
    repository.ship(builder.finish(now())).await.unwrap();
    let shipped = archive::Shipped { group: GROUP, next, through: now() };
    let directory = archive::Shipped { group: 0, next: second.groups[0].log_index + 1, ..shipped };
    repository.tell_shipped(UID, 0, &[directory, shipped]).await.unwrap();
    let good = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(good.is_good() && good.backups == 2 && good.read_objects == good.packs + 1, "{good:?}");
    let expected = messages(&node.store);

    let mut objects = place.objects("");
    // Locks are transient.
    objects.retain(|object| !place.name(object).starts_with("locks/"));
    for kind in [
        "packs/",
        "backups/",
        "archive/",
        "keys/",
        "repository.json",
        "copies/keys/",
        "copies/repository.json",
    ] {
        assert!(objects.iter().any(|object| place.name(object).starts_with(kind)), "{kind}: {objects:?}");
    }
    for object in &objects {
        let name = place.name(object);
        let whole = std::fs::read(object).unwrap();
        for _ in 0..3 {
            let bit = random.random_range(0..whole.len() * 8);
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(object, &flipped).unwrap();
            assert_eq!(Repository::open(place.config()).await.unwrap().id(), repository.id());
            let found = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
            let named: Vec<_> = found.damage.iter().map(|damage| damage.object.as_str()).collect();
            assert_eq!(named, [name.as_str()], "bit {bit}: {found:?}");

            // Whatever can be loaded is unchanged.
            if let Ok(manifest) = repository.manifest(&second.id).await {
                let dir = tempfile::tempdir().unwrap();
                let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
                assert!(loaded.reached().contains_key(&GROUP), "bit {bit} of {name}: all is lost");
                let read = messages(loaded.store());
                let lost = read.values().filter(|message| message.is_err()).count();
                assert!(read.len() == expected.len() && lost <= SAME, "{lost} messages lost in {name}");
                for (message, body) in &read {
                    match body {
                        Ok(body) => assert_eq!(expected[message].as_ref(), Ok(body)),
                        Err(reason) => {
                            assert!(reason.contains(&name) || reason.contains("damaged"), "{reason}")
                        }
                    }
                }
                // If a load or a body read reports damage, the verification reports it for this backup too.
                if lost > 0 || !loaded.damage().is_empty() {
                    let backups: BTreeSet<_> =
                        found.damage[0].touches.iter().map(|touched| &touched.backup).collect();
                    assert!(backups.contains(&second.id), "bit {bit} of {name}: {found:?}");
                }
                for damage in loaded.damage() {
                    assert_eq!(damage.object, name);
                }
            } else {
                assert_eq!(name, format!("backups/{}", second.id));
                assert_eq!(repository.list().await.unwrap().unreadable[0].id, second.id.to_string());
                assert_eq!(repository.list().await.unwrap().backups.len(), 1);
            }
        }
        std::fs::write(object, &whole).unwrap();
    }
    let good = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    assert!(good.is_good(), "{good:?}");
    assert!(place.objects("damaged").is_empty(), "marks go when the pack is good again");
}

#[tokio::test]
async fn what_is_kept_twice_is_mended_and_the_key_is_not_blamed_when_both_are_lost() {
    let place = Place::new();
    let repository = place.open().await;
    let slot = format!("keys/{}", repository.key_id());
    for name in [slot.as_str(), "repository.json"] {
        let (original, copy) = (place.path().join(name), place.path().join("copies").join(name));
        let whole = std::fs::read(&original).unwrap();
        for bad in [&original, &copy] {
            std::fs::write(bad, &whole[..whole.len() / 2]).unwrap();
            let found = repository.verify(Which::All, Depth::Structure, |_| {}).await.unwrap();
            assert_eq!(found.damage.len(), 1, "{found:?}");
            assert_eq!(found.damage[0].object, place.name(bad));
            assert_eq!(std::fs::read(bad).unwrap(), whole);
            assert!(repository.verify(Which::All, Depth::Structure, |_| {}).await.unwrap().is_good());
        }
        for bad in [&original, &copy] {
            std::fs::write(bad, String::from_utf8_lossy(&whole).replace('a', "b")).unwrap();
        }
        let error = Repository::open(place.config()).await.unwrap_err();
        assert!(error.reason() == "Damaged" && error.to_string().contains(name), "{error}");
        for bad in [&original, &copy] {
            std::fs::write(bad, &whole).unwrap();
        }
    }
}

#[tokio::test]
async fn an_object_that_is_cut_off_is_named_and_the_next_backup_is_whole() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let expected = Snapshot::of(&node.store);
    for object in place.objects("packs") {
        let name = place.name(&object);
        let whole = std::fs::read(&object).unwrap();
        for len in [0, whole.len() / 2, whole.len() - 1] {
            std::fs::write(&object, &whole[..len]).unwrap();
            let found = repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
            assert!(
                found.damage.iter().any(|damage| damage.object == name),
                "{name} of {len} bytes: {found:?}"
            );
            let dir = tempfile::tempdir().unwrap();
            let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
            assert!(loaded.damage().iter().all(|damage| damage.object == name), "{:?}", loaded.damage());
            // Like the next scheduled backup.
            let next = node.back_up(&repository, Some(&manifest)).await;
            assert_loads(&repository, &next, &expected).await;
            place.forget(&next.id);
        }
        std::fs::write(&object, &whole).unwrap();
        assert!(repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap().is_good());
    }
}

#[tokio::test]
async fn a_damaged_body_is_counted_and_stored_anew_by_the_next_backup() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let first = node.back_up(&repository, None).await;
    let largest =
        place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    // In the last of the long message's three parts.
    flip(&largest, |len| len - 200_000);

    let found = repository.verify(Which::Backup(first.id.clone()), Depth::Full, |_| {}).await.unwrap();
    let touched = Touched { backup: first.id.clone(), group: GROUP, messages: 1 };
    assert_eq!(found.damage[0].touches, [touched]);
    let structure = repository.verify(Which::All, Depth::Structure, |_| {}).await.unwrap();
    assert!(structure.is_good() && structure.read_objects == 0);

    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&first, &[], None, dir.path()).await.unwrap();
    let lost: Vec<_> = messages(loaded.store()).into_values().filter_map(Result::err).collect();
    assert!(lost.len() == 1 && lost[0].contains(&place.name(&largest)), "{lost:?}");

    let second = node.back_up(&repository, Some(&first)).await;
    assert!(second.info().uploaded_bytes > 900_000);
    let found = repository.verify(Which::Backup(second.id.clone()), Depth::Full, |_| {}).await.unwrap();
    assert!(found.is_good(), "{found:?}");
    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
}

#[tokio::test]
async fn bodies_that_are_read_ahead_are_those_that_are_asked_for_and_no_more_is_lost_than_is_damaged() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let largest =
        place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    // In the last of the long message's three parts.
    flip(&largest, |len| len - 200_000);

    let (name, dir) = (place.name(&largest), tempfile::tempdir().unwrap());
    let loaded = repository.load(&manifest, &[], None, dir.path()).await.unwrap();
    let (store, bodies) = (loaded.store().clone(), loaded.bodies().clone());
    let read = move || {
        let export = store.export(GROUP).unwrap().unwrap();
        let mut wanted = Vec::new();
        for folder in export.folders(MAILBOX).unwrap() {
            let walked = export.messages(MAILBOX, folder.id, Uid(1), &mut |message| {
                wanted.push((message.body.places()?, message.body.read().ok()));
                Ok(ControlFlow::Continue(()))
            });
            walked.unwrap();
        }
        for _ in 0..2 {
            let places = wanted.iter().flat_map(|(places, _)| places.clone()).collect();
            let (mut ahead, mut lost) = (bodies.read_ahead(places), 0);
            for (places, alone) in &wanted {
                match ahead.whole(places.len()) {
                    Ok(body) => assert_eq!(Some(body), *alone),
                    Err(Unread::Lost(reason)) => {
                        assert!(places.len() == 3 && alone.is_none() && reason.contains(&name), "{reason}");
                        lost += 1;
                    }
                    Err(stopped) => panic!("{stopped:?}"),
                }
            }
            assert!(lost == 1 && ahead.next().is_none());
            wanted.reverse();
        }
    };
    tokio::task::spawn_blocking(read).await.unwrap();
}

#[tokio::test]
async fn a_missing_pack_is_found_whatever_the_depth() {
    let (place, node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let lost = place.objects("packs").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    std::fs::remove_file(&lost).unwrap();
    for depth in [Depth::Structure, Depth::Sample { percent: 50 }, Depth::Full] {
        let found = repository.verify(Which::Backup(manifest.id.clone()), depth, |_| {}).await.unwrap();
        assert_eq!(found.damage.len(), 1);
        assert_eq!(found.damage[0].object, place.name(&lost));
        // 50 distinct bodies (one is there twice), three parts and the one in the queue.
        assert_eq!(found.damage[0].touches[0].messages, 50 + 1 + 3 + 1);
    }
}
