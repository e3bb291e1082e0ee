//! A directory and four partitions in one store, and a driver of moves that takes one command at a time.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorumail_store::{emails::*, *};

use crate::{
    compaction::{EVERYTHING, NO_LOG, compact_all, compactor},
    levels::{commit, in_memory},
    world::*,
};

pub const PARTITIONS: u32 = 4;
/// Created in partition 1. Mailboxes 2 and 3 are in partitions 2 and 3.
pub const ALICE: MailboxId = MailboxId(1);

/// A command of a driver, and its group.
pub type Step = (u32, Op, Bytes);

pub struct World {
    pub node: Node,
    /// Each group counts its own log, so that their body ids overlap.
    indexes: [u64; PARTITIONS as usize + 1],
    last_id: u128,
    /// What the driver is about to propose.
    pub plan: VecDeque<Step>,
    /// Most records of a page.
    pub limit: u32,
}

impl World {
    pub fn new() -> Self {
        let mut world = Self {
            node: in_memory(),
            indexes: Default::default(),
            last_id: 0,
            plan: VecDeque::new(),
            limit: 7,
        };
        world.run(0, domain("x.org", &[], None), b"").unwrap();
        for name in ["alice@x.org", "bob@x.org", "carol@x.org"] {
            world.run(0, mailbox(name, &[]), b"").unwrap();
        }
        world
    }

    pub fn propose(&mut self, group: u32, command: &Command) -> Outcome {
        self.node.index = self.indexes[group as usize];
        self.indexes[group as usize] += 1;
        commit(&mut self.node, group, TAGGED_LEVEL, command.encode_at(TAGGED_LEVEL)).unwrap()
    }

    pub fn run(&mut self, group: u32, op: Op, body: &[u8]) -> Outcome {
        self.last_id += 1;
        let (id, body) = (CommandId(self.last_id), Bytes::copy_from_slice(body));
        self.propose(group, &Command { id, at: Timestamp(1000), op, body })
    }

    /// Lets the log of a group grow by entries that carry no command.
    pub fn skip(&mut self, group: u32, entries: u64) {
        self.indexes[group as usize] += entries;
    }

    pub fn partition(&self, mailbox: MailboxId) -> u32 {
        self.node.store.directory().mailbox(mailbox).unwrap().partition.0
    }

    pub fn record(&self) -> Option<MoveRecord> {
        self.node.store.directory().mailbox_move(ALICE)
    }

    pub fn state(&self, group: u32) -> Option<ResidenceState> {
        let id = self.record()?.id;
        self.node
            .store
            .residence(group, ALICE)
            .unwrap()
            .filter(|known| known.id == id)
            .map(|known| known.state)
    }

    pub fn change(&mut self, change: MoveChange) -> Outcome {
        self.run(0, Op::ChangeMove { mailbox: ALICE, change }, b"")
    }

    pub fn request(&mut self, to: u32) -> Outcome {
        self.change(MoveChange::Request { to: PartitionId(to), partitions: PARTITIONS })
    }

    fn ask(&self, group: u32, query: &MoveQuery) -> MoveReply {
        MoveReply::decode(&self.node.store.query_bytes(group, query.encode()))
    }

    /// The next commands of a driver that has just started.
    fn make_plan(&self) -> Vec<Step> {
        let Some(MoveRecord { id, from, to, phase, attempt, .. }) = self.record() else { return Vec::new() };
        let step = |at: PartitionId, step| (at.0, Op::StepMove { mailbox: ALICE, id, step }, Bytes::new());
        let change = |change| (0, Op::ChangeMove { mailbox: ALICE, change }, Bytes::new());
        let end = [step(to, MoveStep::Clean), step(from, MoveStep::Clean), change(MoveChange::Finish(id))];
        let cursor = match (phase, self.state(from.0), self.state(to.0)) {
            (MovePhase::Done | MovePhase::Undone, ..) => return Vec::new(),
            (MovePhase::Queued, ..) => return vec![change(MoveChange::Start(id))],
            (MovePhase::Switched, ..) => {
                let first = [step(from, MoveStep::Release { to }), step(to, MoveStep::Open)];
                return first.into_iter().chain(end).collect();
            }
            (MovePhase::Undoing, ..) => {
                let first = [step(from, MoveStep::Resume), step(to, MoveStep::Discard { to: from })];
                return first.into_iter().chain(end).collect();
            }
            (_, None, _) => return vec![step(from, MoveStep::Track)],
            (_, Some(ResidenceState::Leaving { attempt: known, .. }), _) if known < attempt => {
                return vec![step(from, MoveStep::Thaw { attempt })];
            }
            (_, _, Some(ResidenceState::Arriving { cursor, .. })) => cursor,
            _ => return vec![step(to, MoveStep::Prepare)],
        };
        let query = MoveQuery::Page { mailbox: ALICE, id, cursor: cursor.clone(), limit: self.limit };
        let MoveReply::Page(page) = self.ask(from.0, &query) else { panic!("no page") };
        let MoveReply::MissingBodies(missing) = self.ask(to.0, &MoveQuery::MissingBodies(ALICE, page.bodies))
        else {
            panic!("no list of bodies")
        };
        let mut plan = Vec::new();
        for (body, len) in missing {
            let reply = self.node.store.query_bytes(from.0, BodyQuery::Read(body, 0..len).encode());
            let Some(BodyReply::Range(content)) = BodyReply::decode(&reply) else { panic!("no body") };
            plan.push((to.0, step(to, MoveStep::Body(body)).1, content));
        }
        let is_last = page.backlog == Some(0) && page.frozen == Some(attempt);
        plan.push(step(
            to,
            MoveStep::Records { from: cursor, next: page.next, records: page.records, is_last },
        ));
        if is_last {
            plan.push(change(MoveChange::Switch { id, attempt }));
        } else if page.backlog == Some(0) {
            plan.push(step(from, MoveStep::Freeze { attempt, max_changes: page.changes + 20 }));
        }
        plan
    }

    /// Proposes the driver's next command, and returns it; `None` if there is nothing to do.
    pub fn step(&mut self) -> Option<Step> {
        if self.plan.is_empty() {
            self.plan = self.make_plan().into();
        }
        let step = self.plan.pop_front()?;
        match self.run(step.0, step.1.clone(), &step.2) {
            Ok(Applied::More) => self.plan.push_front(step.clone()),
            Ok(_) => {}
            Err(Refusal::Conflict(_) | Refusal::OverQuota) => self.plan.clear(),
            Err(refusal) => panic!("{refusal} at {step:?}"),
        }
        Some(step)
    }

    pub fn step_until(&mut self, reached: impl Fn(&Self) -> bool) {
        while !reached(self) {
            self.step().expect("the move is unfinished");
        }
    }

    /// Returns the number of commands.
    pub fn finish(&mut self) -> usize {
        (0..100_000).find(|_| self.step().is_none()).expect("the move ends")
    }

    pub fn is_frozen(&self) -> bool {
        let state = self.record().and_then(|record| self.state(record.from.0));
        matches!(state, Some(ResidenceState::Leaving { is_frozen: true, .. }))
    }

    pub fn audit(&self) {
        (0..=PARTITIONS).for_each(|group| self.node.store.audit(group).unwrap());
    }

    /// Compacts the journal, and goes on with a node that is rebuilt from snapshots.
    pub fn replace_node(&mut self) {
        self.node.bodies.set_floor(NO_LOG);
        compact_all(&mut compactor(&self.node, EVERYTHING));
        let node = in_memory();
        for group in (0..=PARTITIONS).filter(|group| self.node.position(*group) > 0) {
            transfer(&self.node.store, &node.store, group);
            assert_eq!(node.store.fingerprint(group).unwrap(), self.node.store.fingerprint(group).unwrap());
        }
        self.node = node;
    }

    /// The replicated state of a group.
    pub fn pairs(&self, group: u32) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut reader = self.node.store.backup(group).unwrap();
        std::iter::from_fn(|| reader.next_pair().unwrap()).map(|pair| (pair.key, pair.value)).collect()
    }

    /// A mailbox's pairs in a group, by the tags of `docs/reference/formats.md`. Values with a body id are emptied.
    pub fn mailbox_pairs(&self, group: u32, mailbox: MailboxId) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let space = mailbox_data::space(mailbox);
        let mut pairs = self.pairs(group);
        pairs.retain(|key, value| {
            if matches!(key[0], 33 | 44 | 81 | 161) {
                value.clear();
            }
            match key[0] {
                30..=44 | 80..=82 | 86 | 135 | 160 | 161 => key[1..9] == mailbox.0.to_be_bytes(),
                100 | 101 => key[1..].split(|byte| *byte == 0).next() == Some(space.as_bytes()),
                _ => false,
            }
        });
        pairs
    }

    pub fn emails(&self, group: u32, mailbox: MailboxId, request: Request) -> EmailReply {
        let query = EmailQuery { mailbox, viewer: mailbox, folders: None, request };
        let mut replies = (0..1000).map(|_| self.node.store.query_emails(group, &query));
        replies.find(|reply| *reply != Err(Failure::Busy)).expect("the index is built in the end")
    }

    /// All that readers can see of a mailbox in its partition.
    pub fn observe(&self, mailbox: MailboxId) -> impl PartialEq + std::fmt::Debug + use<> {
        let group = self.partition(mailbox);
        let ask = |query: &Query| self.node.store.query(group, query);
        let Reply::Folders(folders) = ask(&Query::Folders(mailbox)) else { panic!("no folders") };
        let mut queries = vec![Query::Deleted { mailbox, after: 0, limit: 1000, prefix: u32::MAX }];
        for FolderInfo { id: folder, name, .. } in folders {
            let Reply::Selected(Some(selection)) = ask(&Query::Select { mailbox, name }) else { panic!() };
            let (uids, octets) = (uids_of(&selection.uids), Octets::Whole);
            queries.push(Query::SaveDates { mailbox, folder, uids: uids.clone() });
            queries.push(Query::Messages {
                mailbox,
                folder,
                uids,
                octets,
                digests: Vec::new(),
                max_bytes: u32::MAX,
            });
        }
        for number in 1..20 {
            queries.push(Query::Quarantine(QuarantineQuery::Message { mailbox, number, prefix: u32::MAX }));
        }
        let replies: Vec<Reply> = queries.iter().map(ask).collect();
        (self.mailbox_pairs(group, mailbox), replies, self.emails(group, mailbox, Request::Counts))
    }

    /// After the last move: only its partition has anything of the mailbox, and nothing of a move is left.
    pub fn assert_clean(&self) {
        for group in 1..=PARTITIONS {
            let is_home = group == self.partition(ALICE);
            assert!(is_home || self.mailbox_pairs(group, ALICE).is_empty(), "partition {group}");
            let is_left = |tag: u8| matches!(tag, 183 | 184 | 186) || (!is_home && matches!(tag, 185 | 187));
            assert_eq!(self.pairs(group).into_keys().find(|key| is_left(key[0])), None, "partition {group}");
        }
        self.audit();
    }
}

pub fn deliver(mailbox: MailboxId) -> Op {
    let (folder, internal_date) = ("INBOX".to_owned(), Timestamp(5));
    Op::Append { mailbox, folder, flags: Flags::new(), internal_date, quota: NO_QUOTA }
}

pub fn hold(mailbox: MailboxId, identity: u128) -> Op {
    let message = QuarantinedMessage {
        mailbox,
        number: 0,
        identity,
        queue_id: None,
        received: Timestamp(6),
        reason: QuarantineReason::Spam,
        detail: String::new(),
        score: None,
        from: "a@y.org".to_owned(),
        subject: "subject".to_owned(),
        size: 0,
    };
    Op::Quarantine { mailbox, change: QuarantineChange::Hold { message, key: QuarantineKey([1; 32]) } }
}
