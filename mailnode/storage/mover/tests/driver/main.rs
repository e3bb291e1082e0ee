//! The driver against a real store, on a paused clock, with partitions that fail and drivers that are killed.

#![allow(missing_docs, clippy::unwrap_used)]

mod takeover;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_journal::Position;
use quorumail_mover::{Cluster, Event, Settings};
use quorumail_store::*;
use tokio::time::{Instant, sleep, timeout};

/// Of each command and query.
const LATENCY: Duration = Duration::from_millis(10);
const ALICE: MailboxId = MailboxId(1);
const SOURCE: u32 = 1;
const TARGET: u32 = 2;

/// The commands of all groups.
#[derive(Default)]
struct Log(Mutex<Vec<Bytes>>);

impl Bodies for Log {
    fn read(&self, body: BodyRef, prefix: Option<u32>) -> Result<Bytes, String> {
        let (start, len) = (body.offset as usize, prefix.unwrap_or(body.len).min(body.len) as usize);
        Ok(self.0.lock()[body.record.offset as usize].slice(start..start + len))
    }

    fn keep(&self, _: u32, _: Vec<(BodyId, Bytes)>) -> Result<Vec<BodyRef>, String> {
        Err("these tests install no snapshot".to_owned())
    }
}

struct Node {
    store: Store,
    log: Arc<Log>,
    /// The applied commands and their groups.
    applied: Mutex<Vec<(u32, LogCommand)>>,
    /// The group that has no quorum.
    down: Mutex<Option<u32>>,
    is_full: Mutex<bool>,
    events: Mutex<Vec<Event>>,
}

impl Cluster for Node {
    async fn propose(&self, group: u32, op: Op, body: Bytes, within: Duration) -> Result<Outcome, String> {
        assert!(body.len() <= 1 << 20);
        self.reach(group, within).await?;
        let outcome = self.apply(group, op, body);
        sleep(LATENCY / 2).await;
        Ok(outcome)
    }

    async fn query(&self, group: u32, query: Bytes, within: Duration) -> Result<Bytes, String> {
        self.reach(group, within).await?;
        let reply = self.store.query_bytes(group, query);
        sleep(LATENCY / 2).await;
        Ok(reply)
    }

    fn directory(&self) -> Directory {
        self.store.directory()
    }

    fn is_driver(&self) -> bool {
        true
    }

    fn random(&self) -> u128 {
        self.log.0.lock().len() as u128
    }

    fn has_room(&self, _: PartitionId) -> bool {
        !*self.is_full.lock()
    }

    fn observe(&self, event: Event) {
        self.events.lock().push(event);
    }
}

impl Node {
    fn empty(log: Arc<Log>) -> Self {
        let store = Store::open_on(&MemoryIndex::default(), Arc::clone(&log) as Arc<dyn Bodies>).unwrap();
        let (applied, down, is_full, events) = Default::default();
        Self { store, log, applied, down, is_full, events }
    }

    /// Mailboxes 1 to `mailboxes` in the source, each with messages of these sizes.
    fn new(mailboxes: u64, sizes: &[usize]) -> Self {
        let node = Self::empty(Arc::default());
        let domain = DomainRecord {
            domain: "x.org".parse().unwrap(),
            aliases: Vec::new(),
            catch_all: None,
            revision: String::new(),
            filters: Default::default(),
        };
        node.apply(0, Op::PutDomain(domain), Bytes::new()).unwrap();
        for id in (1..=mailboxes).map(MailboxId) {
            node.apply(0, Op::PutMailbox { record: account(id), partitions: 1 }, Bytes::new()).unwrap();
            for size in sizes {
                node.deliver(id, *size).unwrap();
            }
            let change = MoveChange::Request { to: PartitionId(TARGET), partitions: 2 };
            node.apply(0, Op::ChangeMove { mailbox: id, change }, Bytes::new()).unwrap();
        }
        node
    }

    async fn reach(&self, group: u32, within: Duration) -> Result<(), String> {
        sleep(LATENCY / 2).await;
        let is_down = *self.down.lock() == Some(group);
        if is_down {
            sleep(within).await;
            return Err("no quorum".to_owned());
        }
        Ok(())
    }

    fn apply(&self, group: u32, op: Op, body: Bytes) -> Outcome {
        self.apply_at(TAGGED_LEVEL, group, op.into(), body)
    }

    fn apply_at(&self, level: u32, group: u32, operation: Operation, body: Bytes) -> Outcome {
        let offset = self.log.0.lock().len() as u64;
        let command = Proposal::new(CommandId(offset.into()), Timestamp(1000), operation, body);
        let command = command.encode_at(level).unwrap();
        self.log.0.lock().push(command.clone());
        let record = Position { segment: 1, offset, len: command.len() as u32 };
        self.commit(group, LogCommand { index: offset + 1, command, record, offset: 0 })
    }

    fn commit(&self, group: u32, command: LogCommand) -> Outcome {
        self.applied.lock().push((group, command.clone()));
        let batch = vec![(TAGGED_LEVEL, command)];
        decode_outcome(&self.store.apply_at_levels(group, batch, b"position").unwrap()[0]).unwrap()
    }

    fn partition(&self, mailbox: MailboxId) -> u32 {
        self.directory().mailbox(mailbox).unwrap().partition.0
    }

    fn deliver(&self, mailbox: MailboxId, size: usize) -> Outcome {
        let (folder, internal_date) = ("INBOX".to_owned(), Timestamp(0));
        let op = Op::Append { mailbox, folder, flags: Flags::new(), internal_date, quota: Quota::default() };
        self.apply(self.partition(mailbox), op, content(size))
    }

    fn record(&self) -> MoveRecord {
        self.directory().mailbox_move(ALICE).unwrap()
    }

    fn is_frozen(&self) -> bool {
        let residence = self.store.residence(SOURCE, ALICE).unwrap();
        matches!(residence, Some(Residence { state: ResidenceState::Leaving { is_frozen: true, .. }, .. }))
    }

    /// Runs a new driver, and kills it as soon as the condition holds. Returns how long that took.
    async fn drive_until(&self, settings: &Settings, mut reached: impl FnMut() -> bool) -> Duration {
        let begun = Instant::now();
        let watch = async {
            while !reached() {
                assert!(begun.elapsed() < Duration::from_secs(600), "{:?}", self.record());
                sleep(LATENCY / 2).await;
            }
        };
        tokio::select! {
            biased;
            () = watch => begun.elapsed(),
            () = quorumail_mover::run(self, settings) => unreachable!("the driver never returns"),
        }
    }

    async fn finish(&self, settings: &Settings) -> Duration {
        self.drive_until(settings, || self.directory().unfinished_moves().is_empty()).await
    }

    /// Alice is in this partition with exactly these messages, and both partitions are consistent.
    fn assert_mail(&self, partition: u32, sizes: &[usize]) {
        assert_eq!(self.partition(ALICE), partition);
        let uids = (1..=sizes.len() as u32 + 1).map(Uid).collect();
        let (mailbox, folder, octets) = (ALICE, INBOX_NUMBER, Octets::Whole);
        let query =
            Query::Messages { mailbox, folder, uids, octets, digests: Vec::new(), max_bytes: u32::MAX };
        let Reply::Messages(found) = self.store.query(partition, &query) else { panic!("no messages") };
        let found = found.into_iter().flatten().map(|message| message.octets);
        assert!(found.eq(sizes.iter().map(|size| content(*size))), "the messages differ");
        [SOURCE, TARGET].into_iter().for_each(|group| self.store.audit(group).unwrap());
    }
}

fn content(size: usize) -> Bytes {
    (0..size).map(|at| ((at + size) % 251) as u8).collect()
}

fn account(id: MailboxId) -> MailboxRecord {
    MailboxRecord { id, ..MailboxRecord::new(format!("user{id}@x.org").parse().unwrap()) }
}

#[tokio::test(start_paused = true)]
async fn a_busy_mailbox_moves_with_bodies_of_every_size_and_a_short_pause() {
    let mut sizes: Vec<usize> = [0, 1 << 20, (5 << 19) + 3].into_iter().chain(1..400).collect();
    let node = Node::new(1, &sizes);
    let deliver_until_done = || {
        match node.deliver(ALICE, sizes.len()) {
            Ok(_) => sizes.push(sizes.len()),
            Err(refusal) => assert_eq!(refusal, Refusal::Moving),
        }
        node.record().phase.is_finished()
    };
    node.drive_until(&Settings::default(), deliver_until_done).await;
    node.assert_mail(TARGET, &sizes);
    let events = node.events.lock();
    let pauses: Vec<_> = events.iter().filter(|event| matches!(event, Event::Paused(_))).collect();
    assert!(matches!(pauses[..], [Event::Paused(pause)] if *pause < 20 * LATENCY), "{pauses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_move_is_finished_by_another_driver_wherever_the_first_is_killed() {
    let (settings, sizes) = (Settings { page_records: 10, ..Settings::default() }, [5, 6, 7]);
    let whole = Node::new(1, &sizes).finish(&settings).await;
    for step in 0..whole.as_millis() / (LATENCY / 2).as_millis() {
        let node = Node::new(1, &sizes);
        timeout(LATENCY / 2 * step as u32, quorumail_mover::run(&node, &settings)).await.unwrap_err();
        node.finish(&settings).await;
        node.assert_mail(TARGET, &sizes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_mailbox_thaws_when_the_target_has_no_quorum_and_moves_when_it_is_back() {
    let (settings, node) = (Settings::default(), Node::new(1, &[5]));
    node.drive_until(&settings, || node.is_frozen()).await;
    *node.down.lock() = Some(TARGET);
    assert!(node.drive_until(&settings, || !node.is_frozen()).await < Duration::from_secs(1));
    node.deliver(ALICE, 6).unwrap();
    *node.down.lock() = None;
    node.finish(&settings).await;
    node.assert_mail(TARGET, &[5, 6]);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_makes_no_progress_is_undone_with_the_reason() {
    let (settings, node) =
        (Settings { stall_timeout: Duration::from_secs(20), ..Settings::default() }, Node::new(1, &[5]));
    *node.down.lock() = Some(TARGET);
    node.drive_until(&settings, || node.record().phase == MovePhase::Undoing).await;
    assert_eq!(node.record().reason, "no progress for 20 s: partition 2 is unavailable: no quorum");
    *node.down.lock() = None;
    node.finish(&settings).await;
    node.deliver(ALICE, 6).unwrap();
    node.assert_mail(SOURCE, &[5, 6]);
}

#[tokio::test(start_paused = true)]
async fn a_move_is_undone_when_the_target_fills_up() {
    let (settings, node) = (Settings::default(), Node::new(1, &[5; 100]));
    node.drive_until(&settings, || !node.events.lock().is_empty()).await;
    *node.is_full.lock() = true;
    node.finish(&settings).await;
    assert_eq!(node.record().reason, "a disk of partition 2 is nearly full");
    node.assert_mail(SOURCE, &[5; 100]);
}

#[tokio::test(start_paused = true)]
async fn moves_keep_to_their_number_and_their_rate() {
    let (settings, node) =
        (Settings { bytes_per_second: 100_000, ..Settings::default() }, Node::new(5, &[100_000; 2]));
    let mut most = 0;
    let count_until_done = || {
        let moves = node.directory().unfinished_moves();
        most = moves.iter().filter(|record| record.phase == MovePhase::Copying).count().max(most);
        moves.is_empty()
    };
    assert!(node.drive_until(&settings, count_until_done).await >= Duration::from_secs(10));
    assert_eq!(most, settings.concurrency);
    assert!((1..=5).all(|id| node.partition(MailboxId(id)) == TARGET));
}
