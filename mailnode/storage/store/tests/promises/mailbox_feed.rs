//! Periodic work visits the mailboxes that have changed, and misses none.

use std::collections::HashSet;

use quorumail_store::*;

use crate::world::*;

const ALL: [u32; 4] = [1, 2, 3, 4];

/// A directory with 40 mailboxes in four partitions.
fn office() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(&dir.path().join("index"));
    run(&mut node, domain("a.org", &[], None));
    for number in 0..40 {
        run(&mut node, mailbox(&format!("user{number}@a.org"), &[]));
    }
    (dir, node)
}

fn run(node: &mut Node, op: Op) {
    node.run_at(0, 1_000, op, b"").unwrap();
}

fn advance(feed: &mut MailboxFeed, partitions: &[u32]) -> HashSet<MailboxId> {
    feed.advance(partitions.iter().copied().map(PartitionId).collect())
}

fn ids(node: &Node, partitions: &[u32]) -> HashSet<MailboxId> {
    let records = node.store.directory().mailboxes_where(|record| partitions.contains(&record.partition.0));
    records.iter().map(|record| record.id).collect()
}

fn id(node: &Node, name: &str) -> MailboxId {
    node.store.directory().owner(&address(name)).unwrap().id
}

fn logins(mailboxes: impl IntoIterator<Item = MailboxId>, at: i64) -> Op {
    let history = |mailbox| LoginHistory { mailbox, since: Timestamp(1), last: Some(Timestamp(at)) };
    Op::RecordLogins(mailboxes.into_iter().map(history).collect())
}

#[test]
fn a_feed_reports_only_the_mailboxes_that_have_changed() {
    let (_dir, mut node) = office();
    let mut feed = MailboxFeed::new(node.store.directory());
    assert_eq!(advance(&mut feed, &ALL).len(), 40);
    assert_eq!(advance(&mut feed, &ALL), HashSet::new());

    let [edited, deleted, used] = ["user1@a.org", "user2@a.org", "user3@a.org"].map(|name| id(&node, name));
    run(&mut node, mailbox("user1@a.org", &["one@a.org"]));
    run(&mut node, Op::DeleteMailbox { address: address("user2@a.org"), purge_at: Timestamp(5_000) });
    run(&mut node, logins([used], 2));

    assert_eq!(advance(&mut feed, &ALL), HashSet::from([edited, deleted, used]));
    assert!(feed.mailbox(edited).is_some() && feed.mailbox(deleted).is_none());
    assert_eq!(advance(&mut feed, &ALL), HashSet::new());
}

#[test]
fn a_feed_reports_the_mailboxes_of_a_partition_whenever_it_begins_to_follow_it() {
    let (_dir, node) = office();
    let mut feed = MailboxFeed::new(node.store.directory());
    advance(&mut feed, &[1]);
    let second = ids(&node, &[2]);
    assert!(!second.is_empty());
    for _ in 0..2 {
        assert!(second.iter().all(|id| feed.mailbox(*id).is_none()));
        assert_eq!(advance(&mut feed, &[1, 2]), second);
        assert_eq!(advance(&mut feed, &[1]), HashSet::new());
    }
}

#[test]
fn a_feed_that_has_missed_changes_reports_all_its_mailboxes() {
    let (_dir, mut node) = office();
    let (_other_dir, other) = office();
    let mut feed = MailboxFeed::new(node.store.directory());
    advance(&mut feed, &[1, 2]);

    let busy = ids(&node, &[2, 3, 4]);
    for at in 2..1_000 {
        run(&mut node, logins(busy.iter().copied(), at));
    }
    assert_eq!(advance(&mut feed, &[1, 2]), ids(&node, &[1, 2]), "after more changes than are remembered");

    transfer(&other.store, &node.store, 0);
    assert_eq!(advance(&mut feed, &[1, 2]), ids(&node, &[1, 2]), "after a snapshot");
    assert_eq!(advance(&mut feed, &[1, 2]), HashSet::new());
}
