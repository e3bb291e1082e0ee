//! Histories have identities, bodies have hashes, and states can be compared at one log position.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorumail_store::{emails::Kind, *};

use crate::{
    emails::{all_changes, message, state},
    levels::{commit, in_memory},
    world::*,
};

fn encoded(index: u64, proposer: u64, operation: Operation, body: &[u8]) -> Bytes {
    let (id, at) = (CommandId(u128::MAX - u128::from(index)), Timestamp(2_000_000));
    let mut proposal = Proposal::new(id, at, operation, Bytes::copy_from_slice(body));
    proposal.proposer = proposer;
    proposal.encode_at(HISTORY_LEVEL).unwrap()
}

fn run(node: &mut Node, proposer: u64, operation: impl Into<Operation>, body: &[u8]) -> Applied {
    let command = encoded(node.index, proposer, operation.into(), body);
    commit(node, GROUP, HISTORY_LEVEL, command).unwrap().unwrap()
}

fn step(node: &mut Node, step: HistoryStep) -> Applied {
    run(node, 1, Operation::History(step), b"")
}

fn deliver(node: &mut Node, proposer: u64, body: &[u8]) -> Uid {
    match run(node, proposer, append("INBOX", &[], NO_QUOTA), body) {
        Applied::Appended { uid, .. } => uid,
        other => panic!("{other:?}"),
    }
}

/// A log with one delivery for each proposer, where 0 stands for an entry without a command.
fn history(proposers: &[u64]) -> GroupHistory {
    let mut node = in_memory();
    for proposer in proposers {
        match proposer {
            0 => node.index += 1,
            _ => drop(deliver(&mut node, *proposer, b"mail")),
        }
    }
    node.store.history(GROUP).unwrap()
}

fn digest(node: &Node) -> StateDigest {
    node.store.capture(GROUP).unwrap().unwrap().digest(&mut || true).unwrap().unwrap()
}

#[test]
fn a_rollback_is_a_fork_however_far_either_history_has_got() {
    let cases: [(&[u64], &[u64], Option<u64>); 9] = [
        (&[1, 1], &[1, 1], None),
        (&[1, 1], &[1, 1, 0, 2, 1, 3], None),
        // Two nodes propose in turns.
        (&[1, 2, 1], &[1, 2, 1, 2], None),
        (&[1, 1, 1], &[1, 1], Some(2)),
        (&[1, 1, 1, 1], &[1, 1, 2], Some(2)),
        (&[1, 1, 1], &[1, 1, 2, 2, 2, 2], Some(2)),
        // The new history has an election where the old one had mail.
        (&[1, 1, 1], &[1, 1, 0, 2], Some(2)),
        (&[1, 1, 0, 2, 3], &[1, 1, 0, 4, 4, 4], Some(2)),
        (&[0, 1], &[0, 0, 2], Some(0)),
    ];
    for (shipped, current, fork) in cases {
        let found = match history(current).ancestry(&history(shipped)) {
            Ancestry::Ancestor => None,
            Ancestry::Forked(common) => Some(common.unwrap().index),
            other => panic!("{other:?}"),
        };
        assert_eq!(found, fork, "{shipped:?} and {current:?}");
    }
}

#[test]
fn a_state_without_an_identity_or_older_than_all_epochs_is_neither_an_ancestor_nor_a_fork() {
    let restarts: Vec<u64> = (1..=1100).collect();
    let current = history(&restarts);
    assert_eq!(current.ancestry(&GroupHistory::default()), Ancestry::Unknown);
    assert_eq!(current.ancestry(&history(&restarts[..5])), Ancestry::Unknown);
    assert_eq!(current.ancestry(&history(&restarts[..200]).shortened(3)), Ancestry::Ancestor);
}

#[test]
fn a_mark_in_the_middle_of_a_batch_captures_the_state_at_the_mark() {
    let delivery = || append("INBOX", &[], NO_QUOTA).into();
    let log = [
        (delivery(), "before"),
        (Operation::History(HistoryStep::Mark { id: 7 }), ""),
        (delivery(), "after"),
    ];
    let log: Vec<Bytes> =
        (0..).zip(log).map(|(at, (op, body))| encoded(at, 1, op, body.as_bytes())).collect();
    let (batched, mut stopped) = (in_memory(), in_memory());
    let (watch, other) = (batched.store.watch_marks(Some(7)), batched.store.watch_marks(Some(8)));
    let batch = (1..).zip(log.clone()).map(|(index, command)| {
        let record = batched.bodies.record(GROUP, index, command.clone());
        (HISTORY_LEVEL, LogCommand { index, command, record, offset: 0 })
    });
    batched.store.apply_at_levels(GROUP, batch.collect(), b"3").unwrap();
    for command in &log[..2] {
        commit(&mut stopped, GROUP, HISTORY_LEVEL, command.clone()).unwrap().unwrap();
    }

    let captured = watch.take().remove(&GROUP).unwrap().digest(&mut || true).unwrap().unwrap();

    assert_eq!((&captured, captured.last.index), (&digest(&stopped), 2));
    assert!(other.take().is_empty());
    assert_eq!(captured.difference(&digest(&batched)).unwrap().mailboxes, BTreeSet::from([MAILBOX]));
}

#[test]
fn copies_that_differ_only_in_the_bytes_of_a_message_have_different_digests() {
    let [some, other] = [b"pay 100", b"pay 900"].map(|body| {
        let mut node = in_memory();
        deliver(&mut node, 1, body);
        node
    });
    let difference = digest(&some).difference(&digest(&other)).unwrap();
    assert_eq!((difference.has_bodies, difference.kinds), (true, BTreeSet::from(["message bodies"])));
    assert_eq!(some.store.body_owners(GROUP, &[BodyId(1)].into()).unwrap(), BTreeSet::from([MAILBOX]));
}

#[test]
fn other_bytes_with_a_valid_checksum_reach_no_refill_backup_or_move() {
    let mut node = in_memory();
    deliver(&mut node, 1, b"pay 100");
    let read = BodyQuery::Read(BodyId(1), 0..3).encode_checked();
    let moved = |node: &Node| BodyReply::decode(&node.store.query_bytes(GROUP, read.clone())).unwrap();
    assert_eq!(moved(&node), BodyReply::Range(Bytes::from_static(b"pay")));
    assert_eq!(node.store.check_body(GROUP, BodyId(1)).unwrap(), BodyCheck::Intact);
    let chunk = node.store.snapshot(GROUP).unwrap().next_chunk().unwrap().unwrap();

    node.bodies.swap(b"pay 100", b"pay 900");

    let mut backup = node.store.backup(GROUP).unwrap();
    let body = backup.next_body().unwrap().unwrap();
    assert!(backup.read(&body).unwrap_err().to_string().contains("hash"));
    assert!(node.store.snapshot(GROUP).unwrap().next_chunk().unwrap_err().to_string().contains("hash"));
    assert!(matches!(moved(&node), BodyReply::Unreadable(reason) if reason.contains("hash")));
    assert_eq!(node.store.check_body(GROUP, BodyId(1)).unwrap(), BodyCheck::Bad);
    let at = chunk.windows(7).position(|window| window == b"pay 100").unwrap();
    let altered = [&chunk[..at], b"pay 900", &chunk[at + 7..]].concat();
    let error = in_memory().store.install(GROUP).unwrap().write(altered.into()).unwrap_err();
    assert!(error.to_string().contains("hash"), "{error}");
}

#[test]
fn stored_mail_gets_its_hash_once() {
    let mut node = in_memory();
    node.append("INBOX", b"old mail");
    assert_eq!(
        (digest(&node).unhashed, node.store.matches_hash(GROUP, BodyId(1), b"other").unwrap()),
        (1, None)
    );

    for bytes in [&b"old mail"[..], b"other"] {
        let bodies = [1, 99].map(|id| HashedBody { id: BodyId(id), hash: hash_body(bytes) }).into();
        step(&mut node, HistoryStep::HashBodies { bodies });
    }

    assert_eq!(
        (digest(&node).unhashed, node.store.matches_hash(GROUP, BodyId(1), b"old mail").unwrap()),
        (0, Some(true))
    );
    node.store.audit(GROUP).unwrap();
}

#[test]
fn hashed_bodies_are_examined_once_also_across_a_restart_and_unhashed_ones_are_never_skipped() {
    let unchecked = |node: &Node, from: u64| -> Vec<u64> {
        let page = node.store.unchecked_body_hashes(GROUP, BodyId(from)).unwrap();
        page.bodies.iter().map(|(id, ..)| id.0).collect()
    };
    let hash = |node: &mut Node, id: u64| {
        let bodies = vec![HashedBody { id: BodyId(id), hash: hash_body(b"old mail") }];
        step(node, HistoryStep::HashBodies { bodies });
    };
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    for _ in 0..3 {
        node.append("INBOX", b"old mail");
    }
    let unhashed = in_memory();
    transfer(&node.store, &unhashed.store, GROUP);
    hash(&mut node, 1);
    hash(&mut node, 3);

    assert_eq!(unchecked(&node, 3), [3]);
    assert_eq!(unchecked(&node, 0), [1, 2, 3]);
    hash(&mut node, 2);
    assert_eq!(unchecked(&node, 0), [2, 3]);
    node.store.checkpoint().unwrap();
    let bodies = node.bodies.clone();
    drop(node);
    let node = Node::open_with(dir.path(), bodies);
    assert!(unchecked(&node, 0).is_empty());

    transfer(&unhashed.store, &node.store, GROUP);
    assert_eq!(unchecked(&node, 0), [1, 2, 3]);
}

#[test]
fn a_reserved_id_goes_to_its_address_unless_it_was_given_out() {
    let mut node = in_memory();
    let mut apply = |operation: Operation| {
        let command = encoded(node.index, 1, operation, b"");
        commit(&mut node, 0, HISTORY_LEVEL, command).unwrap().unwrap()
    };
    let accounts = [("taken@x.org", 1), ("Kept@x.org", 7), ("same@x.org", 7), ("huge@x.org", u64::MAX)];
    let accounts = accounts.map(|(text, id)| ReservedId { address: address(text), id: MailboxId(id) }).into();
    let reserve = Operation::History(HistoryStep::ReserveIds { accounts });
    apply(domain("x.org", &[], None).into());
    apply(mailbox("first@x.org", &[]).into());

    apply(reserve.clone());
    apply(reserve);

    for (name, expected) in [("taken", 8), ("kept", 7), ("same", 9), ("huge", 10)] {
        let created = apply(mailbox(&format!("{name}@x.org"), &[]).into());
        assert!(matches!(created, Applied::Mailbox { id, .. } if id.0 == expected), "{name}: {created:?}");
    }
    node.store.audit(0).unwrap();
}

fn take_over(node: &mut Node, generation: u32, has_sibling: bool, holds_queue: bool) {
    let successor = Founding(generation.into());
    step(node, HistoryStep::Begin { successor, generation, has_sibling, holds_queue });
    let pass = Operation::TakeOver { successor, step: TakeOverStep::Partition { new_uid_validity: false } };
    while run(node, 1, pass.clone(), b"") == Applied::More {}
    node.store.audit(GROUP).unwrap();
}

#[test]
fn histories_with_a_common_ancestor_never_assign_the_same_uid() {
    let uids = [&[1][..], &[1, 2], &[3], &[1, 4]].map(|generations| {
        let mut node = in_memory();
        deliver(&mut node, 1, b"common");
        generations.iter().for_each(|generation| take_over(&mut node, *generation, false, false));
        deliver(&mut node, 1, b"new").0
    });
    assert_eq!(uids, [1, 2, 3, 4].map(|generation| generation * 65_536 + 2));
}

#[test]
fn a_recovery_holds_deferred_mail_and_a_sibling_voids_the_seal() {
    for (has_sibling, holds_queue, class) in
        [(false, false, QueueClass::Remote), (true, true, QueueClass::Held)]
    {
        let mut node = in_memory();
        let deferred = recipient("later@y.org", QueueClass::Remote, 9_000_000);
        node.run(Op::Enqueue(entry(1, 0, vec![deferred]))).unwrap();
        run(&mut node, 1, Operation::Demote { version: 1, is_sealed: true, successor: None }, b"");

        take_over(&mut node, 1, has_sibling, holds_queue);

        assert_eq!(node.queue(&Query::QueueList { class: None, limit: 1 })[0].recipients[0].class, class);
        assert_eq!(node.store.succession(GROUP).unwrap().unwrap().is_lossless, !has_sibling);
    }
}

#[test]
fn a_renewal_invalidates_what_clients_know_once_and_keeps_the_mail() {
    let mut node = in_memory();
    run(&mut node, 1, Op::TrackEmails { mailbox: MAILBOX, secret: 1 }, b"");
    deliver(&mut node, 1, &message(1, 1));
    for number in 0..300 {
        node.run(create(&format!("f{number}"))).unwrap();
    }
    let (before, seen, messages) = (node.folders(), state(&node, &None), node.messages(INBOX_NUMBER));
    let renew = HistoryStep::Renew { mailbox: MAILBOX, successor: Founding(9), generations: 1 };

    assert_eq!([0, 1].map(|_| step(&mut node, renew.clone())), [Applied::More, Applied::Done]);
    let after = node.folders();
    step(&mut node, renew);

    assert_eq!((node.folders(), node.messages(INBOX_NUMBER)), (after.clone(), messages));
    assert!(before.iter().zip(after).all(|(before, after)| after.uid_validity > before.uid_validity));
    assert!(all_changes(&node, &None, Kind::Email, &seen, 10).is_err());
    node.store.audit(GROUP).unwrap();
}
