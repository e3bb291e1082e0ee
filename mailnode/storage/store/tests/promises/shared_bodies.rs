//! Recipients in one partition share a message's bytes, and each gets exactly its own message, exactly once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, sample::Index};
use quorumail_store::*;

use crate::{
    compaction::{EVERYTHING, NO_LOG, all_bodies, compact_all, compactor},
    determinism,
    levels::in_memory,
    world::*,
};

const FULL: Quota = Quota { bytes: 1, messages: 0 };

/// One recipient's copy of one of several messages.
#[derive(Debug, Clone, Copy)]
struct Delivery {
    id: u128,
    mailbox: u64,
    message: u8,
    quota: Quota,
}

impl Delivery {
    fn new(id: u128, mailbox: u64, message: u8) -> Self {
        Self { id, mailbox, message, quota: NO_QUOTA }
    }

    fn own(self) -> Vec<u8> {
        format!("Delivered-To: {}\r\nX-Id: {}\r\n", self.mailbox, self.id).into_bytes()
    }

    /// All messages have the same length.
    fn chunks(self) -> [Vec<u8>; 2] {
        [vec![b'A' + self.message; 3000], vec![b'a' + self.message; 700]]
    }

    fn whole(self) -> Bytes {
        [self.own(), self.chunks().concat()].concat().into()
    }

    /// Messages 0 and 1 compete for one slot, as do 2 and 3.
    fn slot(self) -> u8 {
        self.message / 2
    }

    fn command(self, upload: Option<UploadId>) -> Command {
        let mut hash = [self.message; 32];
        hash[..2].fill(self.slot());
        let op = Op::Append {
            mailbox: MailboxId(self.mailbox),
            folder: "INBOX".to_owned(),
            flags: Flags::default(),
            internal_date: Timestamp(5),
            quota: self.quota,
        };
        let shared = SharedBody { hash: ContentHash(hash), len: 3700, upload, chunks: 2 };
        let op = Op::WithSharedBody { shared, op: Box::new(op) };
        Command { id: CommandId(1 << 100 | self.id), at: Timestamp(9), op, body: self.own().into() }
    }

    /// The chunks, then the delivery. `unique` names the upload.
    fn commands(self, unique: u64) -> Vec<Command> {
        let upload = UploadId(unique.into());
        let chunk = |(number, body): (u32, Vec<u8>)| Command {
            id: CommandId(1 << 101 | upload.0 << 1 | u128::from(number)),
            at: Timestamp(9),
            op: Op::Chunk { upload, number },
            body: body.into(),
        };
        (0..).zip(self.chunks()).map(chunk).chain([self.command(Some(upload))]).collect()
    }

    fn by_reference(self, node: &mut Node) -> Outcome {
        node.propose(GROUP, self.command(None))
    }

    fn with_upload(self, node: &mut Node) -> Outcome {
        let mut outcomes: Vec<_> =
            self.commands(node.index).into_iter().map(|each| node.propose(GROUP, each)).collect();
        outcomes.pop().unwrap()
    }
}

fn messages(node: &Node) -> Vec<Bytes> {
    all_bodies(&node.store).into_values().collect()
}

/// The bytes that the table of bodies refers to.
fn stored_bytes(node: &Node) -> usize {
    let mut reader = node.store.backup(GROUP).unwrap();
    std::iter::from_fn(|| reader.next_body().unwrap()).map(|body| body.len as usize).sum()
}

fn to_three_mailboxes(node: &mut Node) -> [Delivery; 3] {
    let all = [1, 2, 3].map(|mailbox| Delivery::new(mailbox.into(), mailbox, 0));
    all[0].with_upload(node).unwrap();
    all[1].by_reference(node).unwrap();
    all[2].by_reference(node).unwrap();
    all
}

#[test]
fn the_common_bytes_are_stored_once_and_go_with_the_last_recipient() {
    let mut node = in_memory();
    let all = to_three_mailboxes(&mut node);
    assert_eq!(messages(&node), all.map(Delivery::whole));
    assert_eq!(stored_bytes(&node), 3700 + 3 * all[0].own().len());
    let usage = Usage { bytes: all[1].whole().len() as u64, messages: 1 };
    assert_eq!(node.store.query(GROUP, &Query::Usage(vec![MailboxId(2)])), Reply::Usage(vec![usage]));

    for mailbox in [1, 2] {
        node.run(Op::PurgeMailbox(MailboxId(mailbox))).unwrap();
    }
    node.bodies.set_floor(NO_LOG);
    assert!(compact_all(&mut compactor(&node, EVERYTHING)).moved_bodies >= 3);
    assert_eq!(messages(&node), [all[2].whole()]);
    node.run(Op::PurgeMailbox(MailboxId(3))).unwrap();
    assert_eq!(stored_bytes(&node), 0);
    assert_eq!(Delivery::new(4, 1, 0).by_reference(&mut node), Err(Refusal::Incomplete));
    node.store.audit(GROUP).unwrap();
}

#[test]
fn a_recipient_that_refuses_needs_no_upload_and_leaves_nothing_behind() {
    let mut node = in_memory();
    let full = |id| Delivery { quota: FULL, ..Delivery::new(id, 1, 0) };
    assert_eq!(full(1).by_reference(&mut node), Err(Refusal::OverQuota));
    assert_eq!(full(2).with_upload(&mut node), Err(Refusal::OverQuota));

    let mut wrong_length = Delivery::new(3, 1, 0).commands(77);
    wrong_length[1].body = Bytes::from_static(b"short");
    let outcomes: Vec<_> = wrong_length.into_iter().map(|command| node.propose(GROUP, command)).collect();
    assert!(matches!(outcomes[2], Err(Refusal::Invalid(_))), "{outcomes:?}");

    let mut keeps_nothing = Delivery::new(4, 1, 0).command(None);
    let Op::WithSharedBody { op, .. } = &mut keeps_nothing.op else { unreachable!() };
    **op = Op::OpenMailbox(MAILBOX);
    assert!(matches!(node.propose(GROUP, keeps_nothing), Err(Refusal::Invalid(_))));
    assert_eq!(stored_bytes(&node), 0);
    node.store.audit(GROUP).unwrap();
}

#[test]
fn any_range_of_a_shared_message_can_be_read() {
    let mut node = in_memory();
    let whole = to_three_mailboxes(&mut node)[1].whole();
    let ask = |query: BodyQuery| BodyReply::decode(&node.store.query_bytes(GROUP, query.encode())).unwrap();
    let BodyReply::Located(body) = ask(BodyQuery::Locate(MailboxId(2), INBOX_NUMBER, Uid(1))) else {
        panic!()
    };
    let (own, len) = (whole.len() as u32 - 3700, whole.len() as u32);
    let edges = [0, own - 1, own, own + 1, own + 2999, own + 3000, own + 3001, len];
    for (start, end) in edges.iter().flat_map(|start| edges.map(|end| (*start, end))).filter(|(a, b)| a < b) {
        let expected = BodyReply::Range(whole.slice(start as usize..end as usize));
        assert_eq!(ask(BodyQuery::Read(body, start..end)), expected, "{start}..{end}");
    }
}

#[test]
fn corrupt_common_bytes_and_header_fields_are_repaired_from_another_replica() {
    let (mut node, mut other) = (in_memory(), in_memory());
    let all = to_three_mailboxes(&mut node);
    to_three_mailboxes(&mut other);
    assert_eq!(node.bodies.rot(&all[0].chunks()[0]) + node.bodies.rot(&all[1].own()), 2);
    // The log has two chunks and then one command for each recipient.
    for body in [BodyId(1), BodyId(4)] {
        assert!(node.store.body(GROUP, body).is_err());
        let lost = LostBody { group: GROUP, body, place: node.store.place_of(GROUP, body).unwrap().unwrap() };
        node.store.restore(&lost, other.store.body(GROUP, body).unwrap().unwrap()).unwrap();
    }
    assert_eq!(messages(&node), all.map(Delivery::whole));
}

#[derive(Debug, Clone)]
enum Step {
    /// With whether the proposer starts with an upload, as one does that has just taken over.
    Deliver(Delivery, bool),
    Purge(u64),
    Compact,
    Snapshot,
}

fn step() -> impl Strategy<Value = Step> {
    // The id decides the rest, so that a repetition is the same delivery.
    let delivery = (0..48u8).prop_map(|id| Delivery {
        quota: if id % 7 == 0 { FULL } else { NO_QUOTA },
        ..Delivery::new(id.into(), u64::from(id % 3 + 1), id % 4)
    });
    prop_oneof![
        12 => (delivery, prop::bool::weighted(0.2)).prop_map(|(delivery, uploads)| Step::Deliver(delivery, uploads)),
        2 => (1..=3u64).prop_map(Step::Purge),
        1 => Just(Step::Compact),
        1 => Just(Step::Snapshot),
    ]
}

fn check_against_model(steps: Vec<Step>) {
    let (mut node, mut decided) = (in_memory(), BTreeSet::new());
    let mut mailboxes: BTreeMap<u64, Vec<Bytes>> = BTreeMap::new();
    // By slot: the message that was uploaded last, and the mailboxes that refer to that upload.
    let mut slots: BTreeMap<u8, (u8, BTreeSet<u64>)> = BTreeMap::new();
    for step in steps {
        match step {
            Step::Deliver(delivery, mut uploads) => {
                let is_added = decided.insert(delivery.id) && delivery.quota == NO_QUOTA;
                let slot = slots.entry(delivery.slot()).or_default();
                let mut outcome =
                    if uploads { delivery.with_upload(&mut node) } else { delivery.by_reference(&mut node) };
                let is_stored = slot.0 == delivery.message && !slot.1.is_empty();
                assert_eq!(outcome == Err(Refusal::Incomplete), is_added && !uploads && !is_stored);
                if outcome == Err(Refusal::Incomplete) {
                    (outcome, uploads) = (delivery.with_upload(&mut node), true);
                }
                assert_eq!(outcome.err(), (delivery.quota == FULL).then_some(Refusal::OverQuota));
                if is_added {
                    if uploads {
                        *slot = (delivery.message, BTreeSet::new());
                    }
                    slot.1.insert(delivery.mailbox);
                    mailboxes.entry(delivery.mailbox).or_default().push(delivery.whole());
                }
            }
            Step::Purge(mailbox) => {
                assert_eq!(node.run(Op::PurgeMailbox(MailboxId(mailbox))), Ok(Applied::Done));
                mailboxes.remove(&mailbox);
                for (_, users) in slots.values_mut() {
                    users.remove(&mailbox);
                }
            }
            Step::Compact => {
                node.bodies.set_floor(NO_LOG);
                compact_all(&mut compactor(&node, EVERYTHING));
            }
            Step::Snapshot => {
                let other = in_memory();
                transfer(&node.store, &other.store, GROUP);
                (node.store, node.bodies) = (other.store, other.bodies);
            }
        }
        assert_eq!(messages(&node), mailboxes.values().flatten().cloned().collect::<Vec<_>>());
        node.store.audit(GROUP).unwrap();
    }
}

/// The log of some steps, with other commands of the same mailboxes between them.
fn log(steps: Vec<(Step, Op)>) -> Vec<(u64, Command)> {
    let mut commands = Vec::new();
    for (unique, (step, other)) in (100u64..).zip(steps) {
        let command =
            |op| Command { id: CommandId(unique.into()), at: Timestamp(9), op, body: "other".into() };
        match step {
            Step::Deliver(delivery, true) => commands.extend(delivery.commands(unique)),
            Step::Deliver(delivery, false) => commands.extend([delivery.command(None), command(other)]),
            Step::Purge(mailbox) => commands.push(command(Op::PurgeMailbox(MailboxId(mailbox)))),
            Step::Compact | Step::Snapshot => commands.push(command(other)),
        }
    }
    (1..).zip(commands).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_recipient_gets_its_message_once(steps in vec(step(), 1..60)) {
        check_against_model(steps);
    }

    #[test]
    fn shared_bodies_are_deterministic(
        steps in vec((step(), determinism::mailbox_op(3)), 1..40),
        sizes in vec(1..9usize, 1..4),
        cut in any::<Index>(),
        again in 0..5usize,
    ) {
        determinism::check(GROUP, &log(steps), &sizes, cut, again);
    }
}
