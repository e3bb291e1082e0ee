//! Mailboxes that move between partitions while their clients use them: an administrator who requests and cancels
//! moves, and the production driver on every node, which is killed at random steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_consensus::{Consensus, GroupId};
use quorumail_mover::{Cluster, Event, Settings};
use quorumail_store::{
    Applied, Command, CommandId, Directory, MAILBOX_DATA_LEVEL, MailboxId, MoveChange, MoveId, Op, Outcome,
    PartitionId, Refusal, ResidenceState, Store, StoreError, decode_outcome,
};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::node::Node;
use crate::random::Random;
use crate::world::World;

const DIRECTORY: GroupId = GroupId(0);
/// Runs in a thousand in which mailboxes move.
const MOVES_CHANCE: u64 = 400;
/// Commands in a thousand after which their driver is killed before it learns the outcome.
const KILL_CHANCE: u64 = 25;
/// Starts in a thousand after which a node drives moves without leading the directory, like a deposed leader.
const RIVAL_CHANCE: u64 = 100;
/// For one attempt of the administrator.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The moves of one run.
pub(crate) struct Moves {
    /// Whether the run has any. If so, its clients' mailboxes are in the directory.
    pub(crate) is_enabled: bool,
    /// Every move has ended, and no further one is requested.
    is_over: AtomicBool,
    commands: AtomicU64,
}

impl Moves {
    pub(crate) fn new(seed: u64) -> Moves {
        let is_enabled = Random::of(seed, 20).chance(MOVES_CHANCE);
        Moves { is_enabled, is_over: AtomicBool::new(!is_enabled), commands: AtomicU64::new(0) }
    }

    /// Waits until every move has ended.
    pub(crate) async fn ended(&self) {
        while !self.is_over.load(Ordering::Relaxed) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether the cluster is at the format level that the run's moves need.
pub(crate) fn is_ready(world: &World) -> bool {
    !world.moves.is_enabled || world.running().iter().all(|node| node.consensus.level() >= MAILBOX_DATA_LEVEL)
}

/// Encodes a command with an id that no client uses.
fn command(world: &World, op: Op, body: Bytes) -> Bytes {
    let id = CommandId(u128::MAX - u128::from(world.moves.commands.fetch_add(1, Ordering::Relaxed)));
    world.checker.sent(id);
    Command { id, at: world.clock(), op, body }.encode_at(MAILBOX_DATA_LEVEL)
}

/// Requests and cancels moves until the run closes. Returns when each has finished or was undone.
pub(crate) async fn administer(world: Arc<World>) {
    let mut random = Random::of(world.seed, 21);
    let mut latest = BTreeMap::new();
    while world.moves.is_enabled && !world.closing.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(random.within(50..600))).await;
        if let Some((mailbox, id)) = request(&world, &mut random).await {
            latest.insert(mailbox, id);
            if random.chance(200) {
                sleep(Duration::from_millis(random.within(0..500))).await;
                let cancel = MoveChange::Cancel { id, reason: "cancelled".to_owned() };
                let outcome = change(&world, &mut random, mailbox, cancel).await;
                world.trace.event(format!("move {id} of mailbox {mailbox} is cancelled: {outcome:?}"));
            }
        }
    }
    for (mailbox, id) in latest {
        let has_ended = |node: &Arc<Node>| {
            let record = node.store.directory().mailbox_move(mailbox);
            record.is_some_and(|record| record.id == id && record.phase.is_finished())
        };
        while !(world.trace.is_bad() || world.running().iter().any(has_ended)) {
            sleep(POLL_INTERVAL).await;
        }
    }
    world.moves.is_over.store(true, Ordering::Relaxed);
}

/// `None` if no move was queued.
async fn request(world: &World, random: &mut Random) -> Option<(MailboxId, MoveId)> {
    let (mailbox, from) = random.pick(&world.checker.placement())?;
    let partitions = world.running().iter().map(|node| node.consensus.partitions()).max()?;
    let others: Vec<PartitionId> = (1..=partitions).map(PartitionId).filter(|to| *to != from).collect();
    let to = random.pick(&others)?;
    match change(world, random, mailbox, MoveChange::Request { to, partitions }).await {
        Ok(Applied::MoveRequested(id)) => {
            world.trace.event(format!("move {id} of mailbox {mailbox} to partition {to} is requested"));
            Some((mailbox, id))
        }
        // It is being moved, or has just arrived there.
        Err(Refusal::Conflict(_)) => None,
        other => {
            world.trace.violation(format!("the request to move mailbox {mailbox} has the outcome {other:?}"));
            None
        }
    }
}

/// Repeats the command until its outcome is known, so that it cannot take effect later.
async fn change(world: &World, random: &mut Random, mailbox: MailboxId, change: MoveChange) -> Outcome {
    let command = command(world, Op::ChangeMove { mailbox, change }, Bytes::new());
    loop {
        if let Some(node) = random.pick(&world.ids()).and_then(|id| world.node(id)) {
            let answer = tokio::select! {
                biased;
                () = node.down.cancelled() => None,
                answer = node.consensus.propose(DIRECTORY, command.clone(), ATTEMPT_TIMEOUT) => answer.ok(),
            };
            if let Some(answer) = answer {
                return decode_outcome(&answer).expect("all nodes run the same version");
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Runs the driver of one life of a node, and replaces it whenever it is killed.
pub(crate) async fn drive(world: Arc<World>, mut random: Random, consensus: Consensus, store: Store) {
    if !world.moves.is_enabled {
        return;
    }
    // Small enough for a mailbox to need several pages, and for some freezes to be given up.
    let settings = Settings {
        page_records: random.pick(&[7, 40, 1000]).unwrap_or(40),
        freeze_timeout: Duration::from_millis(random.pick(&[30, 700]).unwrap_or(700)),
        ..Settings::default()
    };
    let is_rival = random.chance(RIVAL_CHANCE);
    let cluster =
        NodeCluster { world, consensus, store, is_rival, random: Mutex::new(random), killed: Notify::new() };
    loop {
        tokio::select! {
            biased;
            () = cluster.killed.notified() => cluster.world.note(|reached| reached.killed_drivers += 1),
            () = quorumail_mover::run(&cluster, &settings) => {}
        }
    }
}

/// The cluster as the driver of one node reaches it.
struct NodeCluster {
    world: Arc<World>,
    consensus: Consensus,
    store: Store,
    is_rival: bool,
    random: Mutex<Random>,
    killed: Notify,
}

impl NodeCluster {
    fn has_faults(&self) -> bool {
        !self.world.closing.load(Ordering::Relaxed)
    }
}

impl Cluster for NodeCluster {
    async fn propose(&self, group: u32, op: Op, body: Bytes, within: Duration) -> Result<Outcome, String> {
        // Lets clients get between any two steps.
        let delay = self.random.lock().within(1..10);
        sleep(Duration::from_millis(delay)).await;
        let is_retry = matches!(op, Op::ChangeMove { change: MoveChange::Retry { .. }, .. });
        let answer = self.consensus.propose(GroupId(group), command(&self.world, op, body), within).await;
        let answer = answer.map_err(|error| error.to_string())?;
        let outcome = decode_outcome(&answer).map_err(|error| error.to_string())?;
        self.world.note(|reached| reached.abandoned_freezes += u64::from(is_retry && outcome.is_ok()));
        let is_killed = self.has_faults() && self.random.lock().chance(KILL_CHANCE);
        if is_killed {
            self.killed.notify_one();
            std::future::pending::<()>().await;
        }
        Ok(outcome)
    }

    async fn query(&self, group: u32, query: Bytes, within: Duration) -> Result<Bytes, String> {
        let query = self.world.bucket.query(query);
        self.consensus.query(GroupId(group), query, within).await.map_err(|error| error.to_string())
    }

    fn directory(&self) -> Directory {
        self.store.directory()
    }

    fn is_driver(&self) -> bool {
        self.consensus.leads(DIRECTORY) || (self.is_rival && self.has_faults())
    }

    fn random(&self) -> u128 {
        self.random.lock().any().into()
    }

    fn observe(&self, event: Event) {
        self.world.note(|reached| {
            reached.finished_moves += u64::from(event == Event::Done);
            reached.undone_moves += u64::from(event == Event::Undone);
        });
    }
}

/// With all replicas equal: every mailbox is served by its partition, and no other has anything left of it.
pub(crate) fn check_ended(world: &World) {
    for node in world.running() {
        for (mailbox, partition) in world.checker.placement() {
            let problem = problem(&node, mailbox, partition).unwrap_or_else(|error| Some(error.to_string()));
            if let Some(problem) = problem {
                world.trace.violation(format!("node {}, mailbox {mailbox}: {problem}", node.id));
            }
        }
    }
}

fn problem(node: &Node, mailbox: MailboxId, partition: PartitionId) -> Result<Option<String>, StoreError> {
    let directory = node.store.directory();
    let assigned = directory.mailbox(mailbox).map(|record| record.partition);
    let latest = directory.mailbox_move(mailbox);
    if assigned != Some(partition) || latest.as_ref().is_some_and(|record| !record.phase.is_finished()) {
        return Ok(Some(format!(
            "it is in partition {partition}, the directory has {assigned:?} and {latest:?}"
        )));
    }
    for group in (1..=node.consensus.partitions()).filter(|group| node.consensus.holds(GroupId(*group))) {
        let state = node.store.residence(group, mailbox)?.map(|residence| residence.state);
        let has_mail = match node.store.export(group)? {
            Some(export) => !export.folders(mailbox)?.is_empty(),
            None => false,
        };
        let is_right = if group == partition.0 {
            matches!(state, None | Some(ResidenceState::Resident))
        } else {
            matches!(state, None | Some(ResidenceState::Away { .. })) && !has_mail
        };
        if !is_right {
            let text =
                format!("it is in partition {partition}, but {state:?} in {group} (folders: {has_mail})");
            return Ok(Some(text));
        }
    }
    Ok(None)
}
