//! A backup does not read the records that are unchanged since the replica's last one, and still misses nothing.

use std::fs;

use quorumail_backup::*;
use quorumail_store::{HISTORY_LEVEL, Op, Uid};

use crate::world::*;

const ENTRIES: u64 = 4_000;
/// The first pair and the first body of each of the two groups.
const FIRST_RECORDS: u64 = 4;

/// A queue of many chunks, with bodies in several runs that have empty ranges between them.
fn large_node() -> Node {
    let mut node = Node::with_mail_at(HISTORY_LEVEL);
    for number in 0..ENTRIES {
        let Op::Enqueue(mut entry) = enqueue(u128::from(number) + 2) else { panic!("another command") };
        entry.recipients[0].set_wait_reason(&quorumail_store::WaitReason::decode(&"x".repeat(2_000)));
        node.run(GROUP, Op::Enqueue(entry), format!("Subject: {number}\r\n\r\n").as_bytes());
        if number.is_multiple_of(500) {
            node.index += 20_000;
        }
    }
    node
}

/// A backup, and the number of records that it has read.
async fn back_up(node: &Node, repository: &Repository, parent: Option<&Manifest>) -> (Manifest, u64) {
    let before = node.store.index_operations().backup_records;
    let manifest = node.back_up(repository, parent).await;
    (manifest, node.store.index_operations().backup_records - before)
}

#[tokio::test]
async fn a_backup_reads_only_what_has_changed_and_holds_the_same_as_one_that_reads_everything() {
    let (place, mut node) = (Place::new(), large_node());
    let repository = place.open().await;
    let (first, all) = back_up(&node, &repository, None).await;

    let (idle, read) = back_up(&node, &repository, Some(&first)).await;
    assert!(read <= FIRST_RECORDS, "{read}");
    assert_eq!(idle.group(GROUP).unwrap().root, first.group(GROUP).unwrap().root);

    node.expunge("INBOX", vec![Uid(1), Uid(7)]);
    node.index += 20_000;
    node.append("New", &message(100));
    let (changed, read) = back_up(&node, &repository, Some(&idle)).await;
    assert!(read < all - ENTRIES / 2, "{read} of {all}");
    assert_loads(&repository, &changed, &Snapshot::of(&node.store)).await;

    node.store.forget_backup_notes(GROUP).unwrap();
    let (complete, read) = back_up(&node, &repository, Some(&changed)).await;
    assert!(read > all - 100, "{read} of {all}");
    assert_eq!(complete.group(GROUP).unwrap().counts, changed.group(GROUP).unwrap().counts);
}

#[tokio::test]
async fn a_change_that_only_an_unfinished_backup_has_seen_is_in_the_next_one() {
    let (place, mut node) = (Place::new(), Node::with_mail_at(HISTORY_LEVEL));
    let repository = place.open().await;
    let first = node.back_up(&repository, None).await;
    node.append("INBOX", &message(100));
    node.take(&repository, GROUP, Some(&first)).await;

    let second = node.back_up(&repository, Some(&first)).await;

    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
}

#[tokio::test]
async fn unchanged_records_are_uploaded_again_if_their_pack_is_lost() {
    let (place, node) = (Place::new(), Node::with_mail_at(HISTORY_LEVEL));
    let repository = place.open().await;
    let first = node.back_up(&repository, None).await;
    // Packs are listed in the order of their first use, which begins with the state.
    let state = first.group(GROUP).unwrap().packs[0].pack.to_string();
    let pack = place.objects("packs").into_iter().find(|object| object.ends_with(&state));
    fs::remove_file(pack.unwrap()).unwrap();

    let second = node.back_up(&repository, Some(&first)).await;

    assert_loads(&repository, &second, &Snapshot::of(&node.store)).await;
}

#[test]
fn a_write_during_a_backup_counts_as_a_change_for_the_next_one() {
    let mut node = Node::with_mail_at(HISTORY_LEVEL);
    let earlier = node.store.backup(GROUP).unwrap();
    node.append("INBOX", &message(100));
    earlier.keep_notes(1_u8, 1, Vec::new());

    let later = node.store.backup(GROUP).unwrap();
    assert_eq!(later.notes::<u8>().as_deref(), Some(&1));
    assert!(!later.are_pairs_unchanged(&[], None));

    later.keep_notes(2_u8, 1, Vec::new());
    assert!(node.store.backup(GROUP).unwrap().are_pairs_unchanged(&[], None));
}
