//! The quarantine: outside folders and quota, bounded, released once, announced once, and as durable as other mail.

use std::ops::ControlFlow;

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use quorumail_store::*;

use crate::{
    compaction::{EVERYTHING, NO_LOG, compact_all, compactor},
    determinism,
    levels::{commit, in_memory},
    queue_parameters::{execute, origin},
    world::*,
};

fn change(change: QuarantineChange) -> Op {
    Op::Quarantine { mailbox: MAILBOX, change }
}

pub fn hold_change(identity: u128, reason: QuarantineReason) -> QuarantineChange {
    let message = QuarantinedMessage {
        mailbox: MailboxId(0),
        number: 0,
        identity,
        queue_id: Some(QueueId(identity)),
        received: Timestamp(identity as i64),
        reason,
        detail: "detail".to_owned(),
        score: Some(-1500),
        from: "a@x.org".to_owned(),
        subject: "subject".to_owned(),
        size: 0,
    };
    QuarantineChange::Hold { message, key: QuarantineKey([identity as u8; 32]) }
}

fn hold(identity: u128) -> Op {
    change(hold_change(identity, QuarantineReason::Spam))
}

fn release(number: u64, force: bool, quota: Quota) -> Op {
    change(QuarantineChange::Release { number, force, quota })
}

fn digest(after: u64, through: u64, quota: Quota) -> Op {
    change(QuarantineChange::Digest { after, through, quota })
}

/// Commits an operation in the tagged encoding, as a cluster does.
fn run(node: &mut Node, op: Op, body: &[u8]) -> Outcome {
    let (id, at) = (CommandId(u128::MAX - u128::from(node.index)), Timestamp(1000 + node.index as i64));
    let command = Command { id, at, op, body: Bytes::copy_from_slice(body) };
    commit(node, GROUP, TAGGED_LEVEL, command.encode_at(TAGGED_LEVEL)).unwrap()
}

fn ask(node: &Node, query: QuarantineQuery) -> QuarantineReply {
    match Reply::decode(&node.store.query_bytes(GROUP, Query::Quarantine(query).encode())) {
        Ok(Reply::Quarantine(reply)) => reply,
        other => panic!("{other:?}"),
    }
}

fn state(node: &Node) -> Option<QuarantineState> {
    let QuarantineReply::States(mut states) = ask(node, QuarantineQuery::States { from: MAILBOX, limit: 1 })
    else {
        panic!()
    };
    states.pop()
}

fn body(node: &Node, number: u64) -> Option<Bytes> {
    let query = QuarantineQuery::Message { mailbox: MAILBOX, number, prefix: u32::MAX };
    let QuarantineReply::Message(found) = ask(node, query) else { panic!() };
    found.map(|(_, body)| body)
}

fn inbox(node: &Node) -> Vec<Bytes> {
    let selection = node.select("INBOX");
    node.bodies_of(selection.folder.id, &uids_of(&selection.uids)).into_iter().flatten().collect()
}

#[test]
fn a_held_message_is_in_no_folder_until_it_is_released_once() {
    let mut node = in_memory();
    run(&mut node, hold(5), b"spam?").unwrap();
    assert_eq!(node.usage(), Usage::default());
    assert!(node.folders().iter().all(|folder| folder.messages == 0));

    let released = run(&mut node, release(1, false, NO_QUOTA), b"");

    assert_eq!(released, Ok(Applied::LeftQuarantine(vec![(1, Some(QueueId(5)))])));
    assert!(matches!(run(&mut node, release(1, false, NO_QUOTA), b""), Err(Refusal::NotFound(_))));
    assert_eq!(inbox(&node), [&b"spam?"[..]]);
    assert_eq!(node.messages(INBOX_NUMBER)[0].internal_date, Timestamp(5));
    run(&mut node, hold(6), b"next").unwrap();
    assert_eq!((body(&node, 1), body(&node, 2)), (None, Some("next".into())), "a number is not reused");
    assert_eq!(state(&node).unwrap().key, QuarantineKey([5; 32]), "the key stays");
    node.store.audit(GROUP).unwrap();
}

#[test]
fn a_refused_release_keeps_the_message() {
    let mut node = in_memory();
    run(&mut node, change(hold_change(1, QuarantineReason::Malware)), b"virus").unwrap();

    assert!(matches!(run(&mut node, release(1, false, NO_QUOTA), b""), Err(Refusal::Conflict(_))));
    assert_eq!(
        run(&mut node, release(1, true, Quota { bytes: 4, messages: 0 }), b""),
        Err(Refusal::OverQuota)
    );

    assert_eq!((body(&node, 1), inbox(&node)), (Some("virus".into()), vec![]));
    run(&mut node, release(1, true, NO_QUOTA), b"").unwrap();
    assert_eq!(inbox(&node), [&b"virus"[..]]);
}

#[test]
fn of_two_competing_digests_one_is_delivered_and_later_messages_stay_pending() {
    let mut node = in_memory();
    for identity in 1..=3 {
        run(&mut node, hold(identity), b"spam").unwrap();
    }

    assert!(matches!(run(&mut node, digest(0, 2, NO_QUOTA), b"first"), Ok(Applied::Appended { .. })));
    assert!(matches!(run(&mut node, digest(0, 3, NO_QUOTA), b"second"), Err(Refusal::Conflict(_))));
    let before = state(&node).unwrap();
    assert_eq!(run(&mut node, digest(2, 3, Quota { bytes: 0, messages: 1 }), b"full"), Ok(Applied::Done));

    assert_eq!(inbox(&node), [&b"first"[..]]);
    let after = state(&node).unwrap();
    assert_eq!((after.notified, after.pending), (2, 1));
    assert!(after.pending_since > before.pending_since, "a full mailbox waits for the next scheduled digest");
    run(&mut node, change(QuarantineChange::Delete { numbers: vec![3] }), b"").unwrap();
    assert_eq!(state(&node).unwrap().pending_since, None);
    node.store.audit(GROUP).unwrap();
}

#[test]
fn a_full_quarantine_evicts_only_below_level_4_and_a_purge_removes_the_rest() {
    let mut node = in_memory();
    for identity in 1..=MAX_QUARANTINED_MESSAGES {
        assert_eq!(run(&mut node, hold(identity.into()), b"x"), Ok(Applied::LeftQuarantine(vec![])));
    }

    assert_eq!(execute(&mut node, hold(0).into()), Err(Refusal::OverQuota));
    assert_eq!(run(&mut node, hold(0), b"x"), Ok(Applied::LeftQuarantine(vec![(1, Some(QueueId(1)))])));
    let full = state(&node).unwrap();
    assert_eq!((full.messages, full.oldest), (MAX_QUARANTINED_MESSAGES, Some(Timestamp(2))));

    while run(&mut node, Op::PurgeMailbox(MAILBOX), b"") == Ok(Applied::More) {
        node.store.audit(GROUP).unwrap();
    }
    assert_eq!(state(&node), None);
    assert!(node.store.backup(GROUP).unwrap().next_body().unwrap().is_none());
}

#[test]
fn a_digest_and_a_release_are_forwarded_once() {
    let mut node = in_memory();
    run(&mut node, hold(1), b"x").unwrap();
    let digest = QuarantineChange::Digest { after: 0, through: 1, quota: NO_QUOTA };
    let release = QuarantineChange::Delete { numbers: vec![1] };

    for (id, change) in (0..).zip([digest.clone(), digest, release.clone(), release]) {
        let entry = entry(id, 1, vec![recipient("a@x", QueueClass::Remote, 1)]);
        let forward = Operation::ForwardFromQuarantine { mailbox: MAILBOX, change, entry, origin: origin(5) };
        assert_eq!(execute(&mut node, forward).is_ok(), matches!(id, 0 | 2));
    }

    assert_eq!(node.queue(&Query::QueueList { class: None, limit: 9 }).len(), 2);
    assert_eq!(state(&node).unwrap().messages, 0);
    node.store.audit(GROUP).unwrap();
}

#[test]
fn pages_run_over_all_mailboxes_or_stay_within_one() {
    let mut node = in_memory();
    for (identity, mailbox) in [(1, 9), (2, 8), (3, 9), (4, 10)] {
        let change = hold_change(identity, QuarantineReason::Spam);
        run(&mut node, Op::Quarantine { mailbox: MailboxId(mailbox), change }, b"x").unwrap();
    }
    let page = |mailbox: Option<u64>, after: (u64, u64), limit| {
        let (mailbox, after) = (mailbox.map(MailboxId), (MailboxId(after.0), after.1));
        let QuarantineReply::Messages(found) =
            ask(&node, QuarantineQuery::Messages { mailbox, after, limit })
        else {
            panic!()
        };
        found.iter().map(|message| (message.mailbox.0, message.number)).collect::<Vec<_>>()
    };
    assert_eq!(page(None, (0, 0), 2), [(8, 1), (9, 1)]);
    assert_eq!(page(None, (9, 1), 9), [(9, 2), (10, 1)]);
    assert_eq!(page(Some(9), (0, 0), 9), [(9, 1), (9, 2)]);
    assert_eq!(page(Some(9), (10, 0), 9), []);
}

#[test]
fn a_message_of_a_backup_comes_back_at_most_once() {
    let mut node = in_memory();
    let back = |identity| Op::BringBack(Box::new(hold(identity)));
    run(&mut node, hold(1), b"still held").unwrap();
    assert!(matches!(run(&mut node, back(1), b"still held"), Err(Refusal::AlreadyExists(_))));

    run(&mut node, back(2), b"lost").unwrap();
    run(&mut node, release(2, false, NO_QUOTA), b"").unwrap();
    assert!(matches!(run(&mut node, back(2), b"lost"), Err(Refusal::AlreadyExists(_))));
}

#[test]
fn held_bodies_survive_compaction_repair_and_a_snapshot_and_are_in_a_backup() {
    let mut node = in_memory();
    for identity in 1..=12u8 {
        run(&mut node, hold(identity.into()), &[identity; 1000]).unwrap();
    }
    let upload = UploadId(1);
    for (number, part) in [(0, &b"left "[..]), (1, b"right")] {
        run(&mut node, Op::Chunk { upload, number }, part).unwrap();
    }
    run(&mut node, Op::WithUpload { upload, chunks: 2, op: Box::new(hold(13)) }, b"").unwrap();
    run(&mut node, change(QuarantineChange::Delete { numbers: (2..=12).collect() }), b"").unwrap();
    let expected = [Bytes::from(vec![1; 1000]), "left right".into()];

    node.bodies.set_floor(NO_LOG);
    assert!(compact_all(&mut compactor(&node, EVERYTHING)).moved_bodies > 0);
    assert_eq!(node.bodies.rot(&[12; 1000]), 0, "deleted messages are off the disk");

    assert_eq!(node.bodies.rot(&expected[0]), 1);
    let query = Query::Quarantine(QuarantineQuery::Message { mailbox: MAILBOX, number: 1, prefix: u32::MAX });
    assert!(matches!(node.store.query(GROUP, &query), Reply::Unreadable(_)));
    let place = node.store.place_of(GROUP, BodyId(1)).unwrap().unwrap();
    node.store.restore(&LostBody { group: GROUP, body: BodyId(1), place }, expected[0].clone()).unwrap();

    let mut replica = in_memory();
    transfer(&node.store, &replica.store, GROUP);
    assert_eq!(state(&replica), state(&node));
    let mut exported = Vec::new();
    let export = replica.store.export(GROUP).unwrap().unwrap();
    let walked = export.quarantined(&mut |(_, body)| {
        exported.push(body.read()?);
        Ok(ControlFlow::Continue(()))
    });
    walked.unwrap();
    drop(export);
    assert_eq!(exported, expected);

    let mut backup = node.store.backup(GROUP).unwrap();
    let mut kinds = Vec::new();
    while let Some(StatePair { key, value, kind }) = backup.next_pair().unwrap() {
        assert_eq!(StateLoader::kind(&key, &value).unwrap(), kind);
        kinds.push(key[0]);
    }
    assert!(kinds.ends_with(&[80, 81, 81, 82, 82]), "{kinds:?}");

    replica.index = node.index;
    for number in [1, 13] {
        run(&mut replica, release(number, false, NO_QUOTA), b"").unwrap();
    }
    assert_eq!(inbox(&replica), expected);
    replica.store.audit(GROUP).unwrap();
}

fn quarantine_op() -> impl Strategy<Value = Op> {
    let reason = prop::sample::select(vec![QuarantineReason::Spam, QuarantineReason::BlockedAttachment]);
    let quota = || (0..4u64).prop_map(|messages| Quota { bytes: 0, messages });
    let change = prop_oneof![
        4 => (0..30u128, reason).prop_map(|(identity, reason)| hold_change(identity, reason)),
        2 => (0..6u64, any::<bool>(), quota())
            .prop_map(|(number, force, quota)| QuarantineChange::Release { number, force, quota }),
        1 => vec(0..6u64, 0..3).prop_map(|numbers| QuarantineChange::Delete { numbers }),
        2 => (0..3u64, 0..5u64, quota())
            .prop_map(|(after, through, quota)| QuarantineChange::Digest { after, through, quota }),
    ];
    (1..3u64, change, 0..8u32).prop_map(|(mailbox, change, wrapping)| {
        let op = Op::Quarantine { mailbox: MailboxId(mailbox), change };
        match wrapping {
            0 => Op::BringBack(Box::new(op)),
            1 => Op::WithUpload { upload: UploadId(0), chunks: 1, op: Box::new(op) },
            _ => op,
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_quarantine_is_deterministic(
        log in determinism::log(prop_oneof![2 => quarantine_op(), 1 => determinism::partition_op()]),
        sizes in vec(1..9usize, 1..4),
        cut in any::<prop::sample::Index>(),
        again in 0..5usize,
    ) {
        for (_, command) in &log {
            prop_assert_eq!(&Command::decode(&command.encode_at(TAGGED_LEVEL)).unwrap(), command);
        }
        determinism::check(GROUP, &log, &sizes, cut, again);
    }
}
