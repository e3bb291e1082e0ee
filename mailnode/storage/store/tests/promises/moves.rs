//! Moving a mailbox between partitions: refusals, the freeze, undoing, deletion, deduplication and the stored formats.

use bytes::Bytes;
use quorumail_store::{
    emails::{Answer, Kind, Request},
    tagged::Message as _,
    *,
};

use crate::{
    emails::message,
    move_world::*,
    world::{address, flags, mailbox},
};

/// Alice has `messages` in her INBOX, one deleted message and one in quarantine.
fn filled(messages: u32) -> World {
    let mut world = World::new();
    world.run(1, Op::TrackEmails { mailbox: ALICE, secret: 7 }, b"").unwrap();
    for number in 0..=messages {
        world.run(1, deliver(ALICE), &message(number, number)).unwrap();
    }
    expunge(&mut world, 1);
    world.run(1, hold(ALICE, 1), b"spam").unwrap();
    world
}

fn expunge(world: &mut World, uid: u32) {
    let (mailbox, folder, group) = (ALICE, INBOX_NUMBER, world.partition(ALICE));
    let (uids, mode, flags) = (vec![Uid(uid)], StoreFlags::Add, flags(&["\\Deleted"]));
    world
        .run(group, Op::StoreFlags { mailbox, folder, uids, mode, flags, unchanged_since: None }, b"")
        .unwrap();
    let expunged = world.run(group, Op::Expunge { mailbox, folder, uids: None }, b"");
    assert_eq!(expunged, Ok(Applied::Expunged(vec![Uid(uid)])));
}

fn move_to(world: &mut World, to: u32) {
    world.request(to).unwrap();
    world.finish();
    assert_eq!((world.record().unwrap().phase, world.partition(ALICE)), (MovePhase::Done, to));
    world.assert_clean();
}

fn phase(world: &World) -> MovePhase {
    world.record().unwrap().phase
}

fn has_whole_copy(world: &World) -> bool {
    matches!(world.state(2), Some(ResidenceState::Arriving { is_complete: true, .. }))
}

fn step(step: MoveStep) -> Op {
    Op::StepMove { mailbox: ALICE, id: MoveId(1), step }
}

#[test]
fn a_mailbox_moves_away_and_back_unchanged_and_leaves_no_body_behind() {
    let mut world = filled(30);
    let before = world.observe(ALICE);
    let deleted = world.node.store.kept_deleted(1).unwrap();
    move_to(&mut world, 2);
    assert_eq!(world.observe(ALICE), before);
    assert!(world.pairs(1).keys().all(|key| key[0] != 60), "the source has no body left");
    assert_eq!(world.node.store.kept_deleted(1).unwrap(), Usage::default());
    assert_eq!(world.node.store.kept_deleted(2).unwrap(), deleted);
    move_to(&mut world, 1);
    assert_eq!(world.observe(ALICE), before);
}

#[test]
fn the_directory_counts_the_mailbox_in_the_target_and_remembers_its_first_partition() {
    let mut world = filled(1);
    move_to(&mut world, 4);
    move_to(&mut world, 3);
    let created = world.run(0, mailbox("dave@x.org", &[]), b"");
    assert_eq!(created, Ok(Applied::Mailbox { id: MailboxId(4), partition: PartitionId(1) }));
    let updated = world.run(0, mailbox("alice@x.org", &["a@x.org"]), b"");
    assert_eq!(updated, Ok(Applied::Mailbox { id: ALICE, partition: PartitionId(3) }));
    world.replace_node();
    let directory = world.node.store.directory();
    assert_eq!(directory.home(&directory.mailbox(ALICE).unwrap()), PartitionId(1));
}

#[test]
fn an_impossible_request_is_refused_with_the_reason() {
    let mut world = filled(1);
    let mut reason = |to| world.request(to).unwrap_err().to_string();
    assert_eq!(reason(5), "partition 5 (the cluster has 1 to 4) does not exist");
    assert_eq!(reason(0), "partition 0 (the cluster has 1 to 4) does not exist");
    assert_eq!(reason(1), "mailbox alice@x.org is already in partition 1");
    assert_eq!(world.record(), None);

    assert_eq!(world.request(2), Ok(Applied::MoveRequested(MoveId(1))));
    let first = world.record();
    assert!(world.request(3).unwrap_err().to_string().contains("already being moved to partition 2"));
    assert_eq!(world.record(), first);
}

#[test]
fn only_the_partition_that_has_the_whole_mailbox_answers_for_it() {
    let mut world = filled(3);
    let locate = BodyQuery::Locate(ALICE, INBOX_NUMBER, Uid(2)).encode();
    let quarantines = Query::Quarantine(QuarantineQuery::States { from: MailboxId(0), limit: 10 });
    let is_served = |world: &World, group| {
        let store = &world.node.store;
        let is_served = store.query(group, &Query::Folders(ALICE)) != Reply::Moved;
        assert_eq!(Reply::is_moved(&store.query_bytes(group, locate.clone())), !is_served);
        assert_eq!(
            store.deleted_before(group, Timestamp(i64::MAX), 10).unwrap().len(),
            usize::from(is_served)
        );
        let Reply::Quarantine(QuarantineReply::States(states)) = store.query(group, &quarantines) else {
            panic!()
        };
        assert_eq!(states.len(), usize::from(is_served));
        is_served
    };
    world.request(2).unwrap();
    world.step_until(has_whole_copy);
    assert_eq!((is_served(&world, 1), is_served(&world, 2)), (true, false));
    for group in [1, 2] {
        assert_eq!(world.run(group, deliver(ALICE), b"x"), Err(Refusal::Moving));
    }
    world.step_until(|world| world.state(2) == Some(ResidenceState::Resident));
    assert_eq!((is_served(&world, 1), is_served(&world, 2)), (false, true));
    world.finish();
    assert_eq!(world.run(1, deliver(ALICE), b"x"), Err(Refusal::Moved));
    assert_eq!(world.run(1, Op::OpenMailbox(ALICE), b""), Err(Refusal::Moved));
    world.assert_clean();
}

#[test]
fn the_freeze_takes_as_many_commands_for_a_large_mailbox_as_for_a_small_one() {
    let frozen_commands = |messages| {
        let mut world = filled(messages);
        world.limit = 1000;
        world.request(2).unwrap();
        world.step_until(|world| {
            matches!(world.plan.front(), Some((_, Op::StepMove { step: MoveStep::Freeze { .. }, .. }, _)))
        });
        world.run(1, deliver(ALICE), b"at the last moment").unwrap();
        world.step_until(World::is_frozen);
        let mut commands = 0;
        while world.state(2) != Some(ResidenceState::Resident) {
            world.step().unwrap();
            commands += 1;
        }
        world.finish();
        world.assert_clean();
        commands
    };
    // The body, the last page, the switch, the release and the opening.
    assert_eq!((frozen_commands(2), frozen_commands(1200)), (5, 5));
}

#[test]
fn the_switch_of_a_freeze_that_was_given_up_is_refused() {
    let mut world = filled(3);
    world.request(2).unwrap();
    world.step_until(has_whole_copy);
    let id = MoveId(1);
    world.change(MoveChange::Retry { id, attempt: 0 }).unwrap();
    world.run(1, step(MoveStep::Thaw { attempt: 1 }), b"").unwrap();
    world.run(1, deliver(ALICE), b"after the thaw").unwrap();
    let expected = world.observe(ALICE);

    assert!(matches!(world.change(MoveChange::Switch { id, attempt: 0 }), Err(Refusal::Conflict(_))));
    let freeze = step(MoveStep::Freeze { attempt: 0, max_changes: u64::MAX });
    assert!(matches!(world.run(1, freeze, b""), Err(Refusal::Conflict(_))));
    world.finish();
    assert_eq!((world.partition(ALICE), world.observe(ALICE)), (2, expected));
}

#[test]
fn a_move_can_be_cancelled_at_every_step_before_its_switch_and_at_none_after() {
    for steps in 0.. {
        let mut world = filled(2);
        let before = world.observe(ALICE);
        world.request(2).unwrap();
        if !(0..steps).all(|_| world.step().is_some()) {
            assert!(steps > 10);
            return;
        }
        let is_switched = world.partition(ALICE) == 2;
        let cancelled = world.change(MoveChange::Cancel { id: MoveId(1), reason: "é".repeat(1000) });
        assert_eq!(cancelled.is_err(), is_switched);
        world.finish();
        let record = world.record().unwrap();
        let expected =
            if is_switched { (MovePhase::Done, 0) } else { (MovePhase::Undone, MAX_MOVE_REASON_BYTES) };
        assert_eq!((record.phase, record.reason.len()), expected);
        assert_eq!(world.observe(ALICE), before);
        world.assert_clean();
        move_to(&mut world, 3);
        assert_eq!(world.observe(ALICE), before);
    }
}

#[test]
fn deleting_the_mailbox_undoes_its_move_and_a_purge_leaves_nothing() {
    let mut world = filled(3);
    world.request(2).unwrap();
    world.step_until(has_whole_copy);
    world.run(0, Op::DeleteMailbox { address: address("alice@x.org"), purge_at: Timestamp(0) }, b"").unwrap();
    assert_eq!(phase(&world), MovePhase::Undoing);
    assert!(matches!(world.run(0, Op::ForgetMailbox(ALICE), b""), Err(Refusal::Conflict(_))));
    world.finish();
    assert_eq!(world.record().unwrap().reason, "the mailbox was deleted");
    assert!(matches!(world.request(2), Err(Refusal::NotFound(_))));

    assert_eq!(world.run(1, Op::PurgeMailbox(ALICE), b""), Ok(Applied::Done));
    world.run(0, Op::ForgetMailbox(ALICE), b"").unwrap();
    assert_eq!(world.record(), None);
    for group in [1, 2] {
        // Remembered commands and the tombstone.
        assert_eq!(world.pairs(group).into_keys().find(|key| !matches!(key[0], 2 | 3 | 182)), None);
    }
}

#[test]
fn a_delivery_from_before_two_moves_is_stored_once_and_forgotten_with_the_others() {
    let mut world = filled(1);
    let delivery = Command { id: CommandId(1 << 99), at: Timestamp(1), op: deliver(ALICE), body: "x".into() };
    let outcome = world.propose(1, &delivery);
    move_to(&mut world, 2);
    move_to(&mut world, 3);
    let before = world.observe(ALICE);
    assert_eq!(world.propose(3, &delivery), outcome);
    assert_eq!(world.observe(ALICE), before);

    world.skip(3, REMEMBERED_COMMANDS);
    world.run(3, Op::OpenMailbox(ALICE), b"").unwrap();
    assert!(world.pairs(3).keys().all(|key| !matches!(key[0], 185 | 187)));
}

#[test]
fn a_jmap_state_from_the_source_is_valid_in_the_target() {
    let mut world = filled(3);
    // Its bodies have the ids that Alice's have in her partition.
    for number in 100..120 {
        world.run(2, deliver(MailboxId(2)), &message(number, number)).unwrap();
    }
    let since = world.emails(1, ALICE, Request::State).unwrap().0;
    expunge(&mut world, 2);
    world.run(1, deliver(ALICE), &message(50, 50)).unwrap();
    let request = Request::Changes { kind: Kind::Email, since, max: 10 };
    let before = world.emails(1, ALICE, request.clone());
    let Ok((_, Answer::Changes(changes))) = &before else { panic!("{before:?}") };
    assert_eq!((changes.created.len(), changes.destroyed.len()), (1, 1));
    move_to(&mut world, 2);
    assert_eq!(world.emails(2, ALICE, request), before);
}

#[test]
fn the_target_refuses_a_page_that_would_lose_mail_or_touch_another_mailbox() {
    let mut world = filled(3);
    world.request(2).unwrap();
    world.step_until(|world| world.state(2).is_some());
    let query = MoveQuery::Page { mailbox: ALICE, id: MoveId(1), cursor: Bytes::new(), limit: 1000 };
    let MoveReply::Page(page) = world.node.store.query_move(1, &query) else { panic!() };
    let mut write = |records: Vec<MovedRecord>| {
        let page = MoveStep::Records { from: Bytes::new(), next: "1".into(), records, is_last: true };
        world.run(2, step(page), b"").unwrap_err()
    };
    assert_eq!(write(page.records.clone()), Refusal::Incomplete, "the bodies are missing");
    let head: Vec<_> = page.records.into_iter().filter(|record| record.key[0] == 30).collect();
    assert!(write(head).to_string().contains("0 messages instead of 3"));
    for key in [[&[30][..], &2u64.to_be_bytes()].concat(), vec![60], Vec::new()] {
        assert!(matches!(write(vec![MovedRecord { key: key.into(), value: None }]), Refusal::Invalid(_)));
    }
    assert!(matches!(world.run(2, step(MoveStep::Open), b""), Err(Refusal::Conflict(_))));
    assert!(world.mailbox_pairs(2, ALICE).is_empty());
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[test]
fn the_operations_of_a_move_keep_their_bytes() {
    let (id, attempt, to) = (MoveId(2), 1, PartitionId(3));
    let records = vec![
        MovedRecord { key: "k".into(), value: Some(Bytes::new()) },
        MovedRecord { key: "l".into(), value: None },
    ];
    let changes = [
        (MoveChange::Request { to, partitions: 16 }, "820f0a080112060a0408031010"),
        (MoveChange::Start(id), "820f080801120412020802"),
        (MoveChange::Retry { id, attempt }, "820f0a080112061a0408021001"),
        (MoveChange::Switch { id, attempt }, "820f0a08011206220408021001"),
        (MoveChange::Cancel { id, reason: "why".to_owned() }, "820f0d080112092a0708021203776879"),
        (MoveChange::Finish(id), "820f080801120432020802"),
    ];
    let steps = [
        (MoveStep::Track, "8a0f08080110021a020a00"),
        (MoveStep::Freeze { attempt, max_changes: 300 }, "8a0f0d080110021a071205080110ac02"),
        (MoveStep::Thaw { attempt }, "8a0f0a080110021a041a020801"),
        (MoveStep::Release { to }, "8a0f0a080110021a0422020803"),
        (MoveStep::Resume, "8a0f08080110021a022a00"),
        (MoveStep::Prepare, "8a0f08080110021a023200"),
        (MoveStep::Body(BodyId(300)), "8a0f0b080110021a053a0308ac02"),
        (
            MoveStep::Records { from: "a".into(), next: "b".into(), records, is_last: true },
            "8a0f1c080110021a1642140a01611201621a050a016b12001a030a016c2001",
        ),
        (MoveStep::Open, "8a0f08080110021a024a00"),
        (MoveStep::Discard { to }, "8a0f0a080110021a0452020803"),
        (MoveStep::Clean, "8a0f08080110021a025a00"),
    ];
    let changes = changes.map(|(change, bytes)| (Op::ChangeMove { mailbox: ALICE, change }, bytes));
    let steps = steps.map(|(step, bytes)| (Op::StepMove { mailbox: ALICE, id, step }, bytes));
    for (op, bytes) in changes.into_iter().chain(steps) {
        assert_eq!(hex(&op.to_tagged()), bytes, "{op:?}");
        assert_eq!(Op::from_tagged(&op.to_tagged()), Ok(op));
    }
}

#[test]
fn the_stored_records_of_a_move_keep_their_bytes() {
    let mut world = World::new();
    let stored = |world: &World, group, tag: u8| {
        hex(&world.pairs(group)[&[&[tag][..], &ALICE.0.to_be_bytes()].concat()])
    };
    world.request(2).unwrap();
    world.step_until(has_whole_copy);
    assert_eq!(stored(&world, 1, 182), "0101000001");
    assert_eq!(stored(&world, 2, 182), "010209010000000000000000000001");
    world.finish();
    assert_eq!(stored(&world, 1, 182), "010302");
    assert_eq!(stored(&world, 2, 182), "0100");
    assert_eq!(stored(&world, 0, 180), "0801100118012002280438d00f40d00f5001");
    assert_eq!(hex(&encode_outcome(&Err(Refusal::Moving))), "030106");
    assert_eq!(hex(&encode_outcome(&Err(Refusal::Moved))), "030107");
    assert_eq!(hex(&Reply::Moved.encode()), "0317");
}
