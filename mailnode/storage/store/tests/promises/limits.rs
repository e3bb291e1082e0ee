//! What the store promises to greylisting and to sending limits.

use crate::world::*;
use quorumail_store::*;

const MINUTE: i64 = 60_000;

fn greylist(node: &mut Node, at: i64, key: u128, passed: bool, expires: i64) -> Outcome {
    node.run_at(GROUP, at, Op::Greylist { key, passed, expires: Timestamp(expires) }, b"")
}

/// Whether each entry of the key has passed, and since when it exists.
fn entries(store: &Store, key: u128, now: i64) -> Vec<(bool, i64)> {
    match store.query(GROUP, &Query::Greylist { keys: vec![key], now: Timestamp(now) }) {
        Reply::Greylist(found) => found.iter().map(|entry| (entry.passed, entry.since.0)).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_greylisted_attempt_keeps_its_first_time_until_it_expires_and_survives_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(&dir.path().join("a"));
    assert_eq!(entries(&node.store, 7, 0), []);
    greylist(&mut node, 10, 7, false, 100).unwrap();
    greylist(&mut node, 20, 7, false, 200).unwrap();
    let other = Node::open(&dir.path().join("b"));
    transfer(&node.store, &other.store, GROUP);
    assert_eq!((entries(&other.store, 7, 99), entries(&other.store, 7, 100)), (vec![(false, 10)], vec![]));
    greylist(&mut node, 100, 7, false, 300).unwrap();
    assert_eq!(entries(&node.store, 7, 101), [(false, 100)]);
}

#[test]
fn a_full_greylist_refuses_new_attempts_and_evicts_the_client_that_expires_first() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    // All in one bucket.
    let key = |number: i64| u128::try_from(number).unwrap() << 64;
    for number in 0..16 {
        greylist(&mut node, 1, key(number), false, 100).unwrap();
        greylist(&mut node, 1, key(number), true, 1000 + number).unwrap();
    }
    assert!(matches!(greylist(&mut node, 2, key(16), false, 200), Err(Refusal::Conflict(_))));
    greylist(&mut node, 3, key(0), true, 5000).unwrap();
    greylist(&mut node, 4, key(16), true, 5000).unwrap();
    assert_eq!(entries(&node.store, key(0), 5), [(false, 1), (true, 3)]);
    assert_eq!(entries(&node.store, key(1), 5), [(false, 1)]);
    greylist(&mut node, 100, key(17), false, 200).unwrap();
}

#[test]
fn recipients_count_against_their_account_for_an_hour() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    let mut count = |minute: i64, mailbox, recipients| {
        let op = Op::CountRecipients { mailbox: MailboxId(mailbox), recipients, limit: 10 };
        node.run_at(GROUP, minute * MINUTE, op, b"") == Ok(Applied::Done)
    };
    assert!(count(0, 1, 6) && !count(30, 1, 5) && count(30, 1, 4) && !count(60, 1, 1));
    assert!(count(60, 2, 10) && !count(60, 3, u32::MAX));
    assert!(!count(61, 1, 7) && count(61, 1, 6));
    // A clock that was a year ahead.
    assert!(count(525_600, 4, 10) && count(62, 4, 10));
}

#[test]
fn queue_entries_are_found_by_reverse_path_and_by_the_account_over_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    let alice = address("alice@x.org");
    for (id, from, class, account) in [
        (1, Some("alice@x.org"), QueueClass::Held, None),
        (2, None, QueueClass::Held, Some("alice@x.org")),
        (3, Some("bob@x.org"), QueueClass::Held, Some("bob@x.org")),
        (4, Some("Alice@x.org"), QueueClass::Remote, None),
    ] {
        let last_error =
            account.map(|account| sending_limit_reason(&address(account), 5)).unwrap_or_default();
        let to = QueueRecipient { last_error, ..recipient("c@y.org", class, 0) };
        node.run(Op::Enqueue(QueueEntry { reverse_path: from.map(address), ..entry(id, 0, vec![to]) }))
            .unwrap();
    }
    let ids = |held, limit| -> Vec<u128> {
        let found = node.queue(&Query::QueueFrom { sender: alice.clone(), held, limit });
        found.iter().map(|entry| entry.id.0).collect()
    };
    assert_eq!([ids(true, 9), ids(true, 1), ids(false, 9)], [vec![1, 2], vec![1], vec![4]]);
}
