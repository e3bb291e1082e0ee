//! A mailbox that is moved while it is in use equals a twin that stayed, whichever steps are lost, late or repeated.

use bytes::Bytes;
use proptest::{
    collection::vec,
    prelude::*,
    sample::Index,
    test_runner::{RngAlgorithm, TestRng, TestRunner},
};
use quorumail_store::*;

use crate::{determinism::mailbox_op, move_world::*, world::flags};

/// How a command's body reaches the partition.
#[derive(Debug, Clone, Copy)]
enum Carrier {
    Inline,
    Chunks,
    Shared,
    Staged,
}

#[derive(Debug, Clone)]
enum Action {
    Use(Op, Vec<u8>, Carrier),
    /// Proposes an earlier command of a user again, under its id.
    Repeat(Index),
    Request(u32),
    Steps(usize),
    /// Replaces the driver. The command that it was proposing may arrive later.
    Kill,
    /// An earlier or lost command of a driver arrives.
    Late(Index),
    Retry,
    Cancel,
    ReplaceNode,
}

fn other_op() -> impl Strategy<Value = Op> {
    let mailbox = ALICE;
    let quarantine = move |change| Op::Quarantine { mailbox, change };
    let data = move |(key, value): (&str, Option<Vec<u8>>)| {
        let writes = vec![RecordWrite { key: key.to_owned(), value: value.map(Bytes::from), version: 0 }];
        Op::CommitRecords(RecordCommit {
            space: mailbox_data::space(mailbox),
            conditions: Vec::new(),
            writes,
        })
    };
    let keys = prop::sample::select(vec!["sieve/script/a", "folder/1/x", "folder/7/x", "state/y"]);
    let ranges = move |(last, flag): (u32, &str)| Op::StoreFlagRanges {
        mailbox,
        folder: INBOX_NUMBER,
        ranges: vec![UidRange { first: Uid(1), last: Uid(last) }],
        mode: StoreFlags::Add,
        flags: flags(&[flag]),
        unchanged_since: None,
    };
    prop_oneof![
        12 => Just(deliver(mailbox)),
        4 => any::<u128>().prop_map(move |secret| Op::TrackEmails { mailbox, secret }),
        6 => (1..9u128).prop_map(move |identity| hold(mailbox, identity)),
        2 => (1..5u64).prop_map(move |number| {
            quarantine(QuarantineChange::Release { number, force: false, quota: Quota::default() })
        }),
        2 => vec(1..5u64, 1..3).prop_map(move |numbers| quarantine(QuarantineChange::Delete { numbers })),
        6 => (keys, prop::option::of(vec(any::<u8>(), 0..3))).prop_map(data),
        6 => (1..12u32, prop::sample::select(vec!["\\Seen", "\\Deleted", "word"])).prop_map(ranges),
        4 => Just(Op::Expunge { mailbox, folder: INBOX_NUMBER, uids: None }),
        2 => Just(Op::DropDeleted { mailbox, before: Timestamp(i64::MAX) }),
        2 => Just(Op::CountRecipients { mailbox, recipients: 2, limit: 7 }),
        1 => Just(Op::PurgeMailbox(mailbox)),
    ]
}

fn action() -> impl Strategy<Value = Action> {
    let op = prop_oneof![3 => mailbox_op(1), 1 => mailbox_op(3), 4 => other_op()];
    let carrier =
        prop::sample::select(vec![Carrier::Inline, Carrier::Chunks, Carrier::Shared, Carrier::Staged]);
    prop_oneof![
        40 => (op, vec(any::<u8>(), 0..40), carrier).prop_map(|(op, body, carrier)| Action::Use(op, body, carrier)),
        6 => any::<Index>().prop_map(Action::Repeat),
        8 => (1..=PARTITIONS).prop_map(Action::Request),
        30 => (1..12usize).prop_map(Action::Steps),
        6 => Just(Action::Kill),
        10 => any::<Index>().prop_map(Action::Late),
        3 => Just(Action::Retry),
        1 => Just(Action::Cancel),
        1 => Just(Action::ReplaceNode),
    ]
}

/// Proposes a user's command in a group, with a new upload if its carrier needs one.
fn submit(world: &mut World, group: u32, command: &Command, carrier: Carrier) -> Outcome {
    let upload = UploadId(1);
    let (first, second) = command.body.split_at(command.body.len() / 2);
    let mut chunk = |number, content: &[u8]| world.run(group, Op::Chunk { upload, number }, content).unwrap();
    let (op, body) = match (command.op.clone(), carrier) {
        (op @ (Op::Append { .. } | Op::RestoreMessage { .. }), Carrier::Chunks) => {
            chunk(0, first);
            chunk(1, second);
            (Op::WithUpload { upload, chunks: 2, op: Box::new(op) }, &[][..])
        }
        (op @ Op::Append { .. }, Carrier::Shared) => {
            chunk(0, second);
            let hash = ContentHash(*blake3::hash(second).as_bytes());
            let shared = SharedBody { hash, len: second.len() as u32, upload: Some(upload), chunks: 1 };
            (Op::WithSharedBody { shared, op: Box::new(op) }, first)
        }
        (Op::Append { mailbox, folder, flags, internal_date, quota }, Carrier::Staged) => {
            chunk(0, &command.body);
            let messages = vec![StagedMessage { upload, flags, internal_date }];
            (Op::AppendMessages { mailbox, folder, messages, replaces: None, quota }, &[][..])
        }
        (op, _) => (op, &command.body[..]),
    };
    let body = Bytes::copy_from_slice(body);
    let outcome = world.propose(group, &Command { id: command.id, at: command.at, op, body });
    world.run(group, Op::DropUploads(vec![upload]), b"").unwrap();
    outcome
}

struct Run {
    moved: World,
    twin: World,
    /// The users' commands.
    used: Vec<(Command, Carrier)>,
    /// The drivers' commands.
    proposed: Vec<Step>,
}

impl Run {
    /// The command has the twin's outcome, once the mailbox's partition takes it. No other partition ever does.
    fn both(&mut self, command: &Command, carrier: Carrier) {
        let mailbox = command.op.mailbox().unwrap();
        let is_refused = |outcome: &Outcome| matches!(outcome, Err(Refusal::Moving | Refusal::Moved));
        let outcome = loop {
            let group = self.moved.partition(mailbox);
            for other in (1..=PARTITIONS).filter(|other| *other != group) {
                if self.moved.node.store.residence(other, mailbox).unwrap().is_some() {
                    assert!(
                        is_refused(&submit(&mut self.moved, other, command, carrier)),
                        "partition {other}"
                    );
                }
            }
            let outcome = submit(&mut self.moved, group, command, carrier);
            if !is_refused(&outcome) {
                break outcome;
            }
            self.proposed.push(self.moved.step().expect("only an unfinished move refuses commands"));
        };
        let group = self.twin.partition(mailbox);
        assert_eq!(outcome, submit(&mut self.twin, group, command, carrier), "{command:?}");
    }

    fn act(&mut self, number: usize, action: Action) {
        let record = self.moved.record();
        match action {
            Action::Use(op, body, carrier) => {
                let (id, at) = (CommandId((1 << 100) + number as u128), Timestamp(number as i64));
                let command = Command { id, at, op, body: body.into() };
                self.both(&command, carrier);
                if matches!(command.op, Op::PurgeMailbox(_)) {
                    // A purge also removes the outcomes that have moved with the mailbox.
                    self.used.clear();
                } else {
                    self.used.push((command, carrier));
                }
            }
            Action::Repeat(which) if !self.used.is_empty() => {
                let (command, carrier) = which.get(&self.used).clone();
                self.both(&command, carrier);
            }
            Action::Request(to) => {
                let is_free = record.is_none_or(|record| record.phase.is_finished());
                let is_possible = is_free && to != self.moved.partition(ALICE);
                assert_eq!(self.moved.request(to).is_ok(), is_possible);
            }
            Action::Steps(count) => {
                for _ in 0..count {
                    self.proposed.extend(self.moved.step());
                }
            }
            Action::Kill => {
                self.proposed.extend(self.moved.plan.pop_front());
                self.moved.plan.clear();
            }
            Action::Late(which) if !self.proposed.is_empty() => {
                // Often one of the last, which may still fit.
                let skipped =
                    if number.is_multiple_of(2) { self.proposed.len().saturating_sub(4) } else { 0 };
                let (group, op, body) = which.get(&self.proposed[skipped..]).clone();
                let outcome = self.moved.run(group, op, &body);
                assert!(
                    matches!(outcome, Ok(_) | Err(Refusal::Conflict(_) | Refusal::OverQuota)),
                    "{outcome:?}"
                );
            }
            Action::Retry | Action::Cancel => {
                let Some(MoveRecord { id, attempt, .. }) = record else { return };
                let change = match action {
                    Action::Retry => MoveChange::Retry { id, attempt },
                    _ => MoveChange::Cancel { id, reason: "cancelled".to_owned() },
                };
                // The driver does not notice, and goes on with its plan.
                assert!(matches!(self.moved.change(change), Ok(_) | Err(Refusal::Conflict(_))));
            }
            Action::ReplaceNode => self.moved.replace_node(),
            Action::Repeat(_) | Action::Late(_) => {}
        }
    }

    fn compare(&self, mailbox: MailboxId) {
        if self.moved.node.store.serves(self.moved.partition(mailbox), mailbox).unwrap() {
            assert_eq!(self.moved.observe(mailbox), self.twin.observe(mailbox));
        }
    }
}

/// Returns whether the mailbox has ended in another partition.
fn check(actions: Vec<Action>, limit: u32) -> bool {
    let mut run = Run { moved: World::new(), twin: World::new(), used: Vec::new(), proposed: Vec::new() };
    run.moved.limit = limit;
    for (number, action) in actions.into_iter().enumerate() {
        run.act(number, action);
        if number % 4 == 0 {
            run.moved.audit();
            run.compare(ALICE);
        }
    }
    run.moved.finish();
    for (command, carrier) in std::mem::take(&mut run.used) {
        run.both(&command, carrier);
    }
    run.moved.assert_clean();
    assert!(run.moved.node.store.serves(run.moved.partition(ALICE), ALICE).unwrap());
    (1..=3).for_each(|mailbox| run.compare(MailboxId(mailbox)));
    run.moved.partition(ALICE) != 1
}

/// `MOVE_SEED` selects other histories.
#[test]
fn a_moved_mailbox_equals_its_unmoved_twin() {
    let seed = blake3::hash(std::env::var("MOVE_SEED").unwrap_or_default().as_bytes());
    let config = ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, seed.as_bytes()));
    let elsewhere = std::cell::Cell::new(0);
    let result = runner.run(&(vec(action(), 60..200), 3..40u32), |(actions, limit)| {
        elsewhere.set(elsewhere.get() + u32::from(check(actions, limit)));
        Ok(())
    });
    result.unwrap();
    assert!(elsewhere.get() >= 10, "only {} histories ended in another partition", elsewhere.get());
}
