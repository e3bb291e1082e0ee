//! Disks that lose what they had synced, while the other copy of it is away.
//!
//! One voter is absent while two acknowledge mail. The *witness* then leaves too, and the *victim* returns without that
//! mail. If the loss can be seen, nothing may be lost. Otherwise the fork must be reported once the witness is back,
//! and the witness must still have the mail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumail_consensus::{GroupId, NodeId, ProblemKind};
use quorumail_journal::Disk;
use quorumail_store::{
    Applied, Flags, FolderId, MailboxId, Octets, Op, Query, Quota, Reply, Uid, decode_outcome,
};
use tokio::time::{Instant, sleep, timeout};

use crate::RECOVERY;
use crate::mailbox::body;
use crate::node::{Disks, Node};
use crate::random::Random;
use crate::world::{Started, World};

/// Seeds from this one on run these histories.
pub const FIRST_FORGETTING_SEED: u64 = 2_000_000_000;
/// The kinds of loss, which consecutive seeds take in turn.
pub const LOSSES: u64 = Loss::ALL.len() as u64;

/// Long enough for commit marks to be written, for peers to refresh their memory, and for a checkpoint to sync it.
const QUIET_TIME: Duration = Duration::from_secs(6);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// The newest segment is cut short, and the index is from before the mail.
    ShortSegment,
    /// The newest segment is gone, and the index is ahead of the log.
    MissingSegment,
    /// The volume goes back to before changes that the absent node has seen.
    KnownRollback,
    /// The volume goes back to an instant when the absent node had already left.
    UnknownRollback,
    /// As the known rollback, but the other nodes keep running.
    RollbackAmongRunningPeers,
    /// All volumes go back to snapshots of different times.
    StaggeredSnapshots,
}

impl Loss {
    const ALL: [Loss; 6] = [
        Loss::ShortSegment,
        Loss::MissingSegment,
        Loss::KnownRollback,
        Loss::UnknownRollback,
        Loss::RollbackAmongRunningPeers,
        Loss::StaggeredSnapshots,
    ];
}

/// An acknowledged message.
#[derive(Debug, Clone, Copy)]
struct Message {
    group: GroupId,
    folder: FolderId,
    uid: Uid,
    tag: u64,
}

impl Message {
    fn query(&self) -> bytes::Bytes {
        let (mailbox, uids) = (MailboxId(self.group.0.into()), vec![self.uid]);
        let (octets, digests) = (Octets::Whole, Vec::new());
        Query::Messages { mailbox, folder: self.folder, uids, octets, digests, max_bytes: 1 << 20 }.encode()
    }

    /// Whether a reply to the query has this message; `None` if its body cannot be read just now.
    fn is_in(&self, reply: &[u8]) -> Option<bool> {
        match Reply::decode(reply) {
            Ok(Reply::Unreadable(_)) => None,
            Ok(Reply::Messages(found)) => {
                Some(found.iter().flatten().any(|one| one.octets == body(self.tag)))
            }
            _ => Some(false),
        }
    }
}

struct History<'a> {
    world: &'a Arc<World>,
    random: Random,
    acknowledged: Vec<Message>,
}

/// Runs the history of a seed.
pub(crate) async fn run(seed: u64) -> Arc<World> {
    let loss = Loss::ALL[((seed - FIRST_FORGETTING_SEED) % LOSSES) as usize];
    // An index from before a purge takes the server's rebuild, which is not simulated.
    let world = World::for_forgetting(seed, loss == Loss::ShortSegment);
    if matches!(loss, Loss::UnknownRollback | Loss::StaggeredSnapshots) {
        world.checker.allow_fork();
    }
    if crate::found(&world).await {
        check(&world, loss).await;
    }
    world
}

async fn check(world: &Arc<World>, loss: Loss) {
    let mut history = History { world, random: Random::of(world.seed, 62_000), acknowledged: Vec::new() };
    let status = world.running().iter().flat_map(|node| node.consensus.status()).find(|one| one.group.0 == 1);
    let mut voters = status.map(|status| status.voters).unwrap_or_default();
    voters.rotate_left(history.random.within(0..3) as usize);
    voters.swap(0, history.random.within(0..2) as usize);
    let (victim, witness, absent) = (voters[0], voters[1], voters[2]);
    world.trace.event(format!("{loss:?} strikes node {victim}; node {witness} is the witness"));

    history.deliver(6, RECOVERY).await;
    match loss {
        Loss::StaggeredSnapshots => history.restore_snapshots().await,
        _ => history.lose_mail(loss, victim, witness, absent).await,
    }
    // The cluster may or may not serve meanwhile.
    let (count, patience) = (history.random.within(0..80), history.random.within(1..8));
    history.deliver(count, Duration::from_secs(patience)).await;
    world.network.heal();
    for id in world.ids() {
        history.start(id).await;
    }
    sleep(QUIET_TIME).await;
    if !history.deliver(6, RECOVERY).await {
        world.tell();
        return world.trace.violation("no mail is accepted although all nodes are back".to_owned());
    }
    sleep(QUIET_TIME).await;
    history.judge(loss, victim).await;
}

impl History<'_> {
    async fn lose_mail(&mut self, loss: Loss, victim: NodeId, witness: NodeId, absent: NodeId) {
        let (world, stay) = (self.world, loss == Loss::RollbackAmongRunningPeers);
        let mut snapshot = self.snapshot(victim);
        self.deliver(6, RECOVERY).await;
        sleep(QUIET_TIME).await;
        if !stay {
            self.take_away(absent);
        }
        if matches!(loss, Loss::UnknownRollback | Loss::ShortSegment) {
            // Before the election that the absence may cause, or after it.
            sleep(Duration::from_millis(self.random.pick(&[0, 3_000]).unwrap_or(0))).await;
            snapshot = self.snapshot(victim);
        }
        let count = self.random.within(1..13);
        self.deliver(count, Duration::from_secs(10)).await;
        if loss == Loss::UnknownRollback {
            // An entry that its witness does not know to be committed looks like a deposed leader's.
            sleep(QUIET_TIME).await;
        }
        if !stay {
            self.take_away(witness);
        }
        world.crash(victim, self.random.chance(400));
        let share = self.random.within(0..100);
        world.with_disks(victim, |disks| match loss {
            Loss::ShortSegment => {
                disks.index = snapshot.index;
                shorten_newest_segment(&disks.disk, Some(share));
            }
            Loss::MissingSegment => shorten_newest_segment(&disks.disk, None),
            _ => *disks = Disks { life: disks.life, ..snapshot },
        });
        world.trace.event(format!("node {victim} has lost data"));
        // Only the witness stays away.
        world.network.heal();
        if world.node(witness).is_some() && !stay {
            self.isolate(witness);
        }
        for id in [victim, absent] {
            sleep(Duration::from_millis(self.random.pick(&[0, 1_500]).unwrap_or(0))).await;
            self.start(id).await;
        }
    }

    /// Forgets the mail after a group's newest snapshot, because its loss is the administrator's decision.
    async fn restore_snapshots(&mut self) {
        let (mut ids, mut snapshots) = (self.world.ids(), BTreeMap::new());
        ids.rotate_left(self.random.within(0..3) as usize);
        let mut included = BTreeMap::new();
        for id in ids {
            self.deliver(4, RECOVERY).await;
            sleep(Duration::from_millis(self.random.pick(&[1_200, 6_000]).unwrap_or(0))).await;
            snapshots.insert(id, self.snapshot(id));
            let held = self.world.node(id).into_iter().flat_map(|node| node.consensus.status());
            included.extend(held.map(|status| (status.group, self.acknowledged.len())));
        }
        let mut numbers = 0..;
        self.acknowledged.retain(|message| numbers.next() < included.get(&message.group).copied());
        self.world.ids().into_iter().for_each(|id| self.world.crash(id, false));
        for (id, snapshot) in snapshots {
            self.world.with_disks(id, |disks| *disks = Disks { life: disks.life, ..snapshot });
            self.start(id).await;
        }
    }

    fn snapshot(&self, id: NodeId) -> Disks {
        self.world.with_disks(id, |disks| disks.snapshot()).expect("the node is not starting")
    }

    fn take_away(&mut self, id: NodeId) {
        match self.random.chance(600) {
            true => self.world.crash(id, self.random.chance(400)),
            false => self.isolate(id),
        }
    }

    fn isolate(&self, id: NodeId) {
        self.world.trace.event(format!("node {id} is cut off"));
        for other in self.world.ids().into_iter().filter(|other| *other != id) {
            self.world.network.cut(id, other);
            self.world.network.cut(other, id);
        }
    }

    /// A node that refuses to start is a violation already.
    async fn start(&self, id: NodeId) {
        if self.world.node(id).is_none() && self.world.start(id).await != Started::Up {
            self.world.trace.violation(format!("node {id} does not start"));
        }
    }

    fn some_node(&mut self) -> Option<Arc<Node>> {
        let running = self.world.running();
        let choice = self.random.any() as usize;
        running.get(choice.checked_rem(running.len())?).cloned()
    }

    /// Appends messages to the partitions in turn. Returns whether all were acknowledged in time.
    async fn deliver(&mut self, count: u64, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        for turn in 0..count {
            let group = GroupId(1 + (turn % u64::from(self.world.shape.partitions)) as u32);
            let (tag, mailbox) = (self.random.any() >> 16, MailboxId(group.0.into()));
            let (flags, internal_date, quota) = (Flags::default(), self.world.clock(), Quota::default());
            let op = Op::Append { mailbox, folder: "INBOX".to_owned(), flags, internal_date, quota };
            let command = self.world.command_with_body(op.into(), body(tag));
            let answer = loop {
                let Some(node) = self.some_node().filter(|_| Instant::now() < deadline) else { return false };
                match node.consensus.propose(group, command.clone(), ATTEMPT_TIMEOUT).await {
                    Ok(answer) => break answer,
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            };
            self.world.answered.fetch_add(1, Ordering::Relaxed);
            match decode_outcome(&answer) {
                Ok(Ok(Applied::Appended { folder, uid, .. })) => {
                    self.acknowledged.push(Message { group, folder, uid, tag });
                }
                other => self.world.trace.violation(format!("an append is answered with {other:?}")),
            }
        }
        true
    }

    async fn cluster_has(&mut self, message: &Message) -> bool {
        loop {
            if let Some(node) = self.some_node()
                && let Ok(reply) = node.consensus.query(message.group, message.query(), ATTEMPT_TIMEOUT).await
                && let Some(is_there) = message.is_in(&reply)
            {
                return is_there;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn judge(&mut self, loss: Loss, victim: NodeId) {
        let (world, nodes) = (self.world, self.world.running());
        let violation = |what: String| world.trace.violation(what);
        let witnesses: Vec<_> =
            nodes.iter().filter(|node| !node.consensus.abandoned_groups().is_empty()).collect();
        let has_problem = |id: NodeId, kind: ProblemKind| {
            world.node(id).is_some_and(|node| node.consensus.problems().iter().any(|one| one.kind == kind))
        };
        if !witnesses.is_empty() {
            world.trace.event("a fork is reported".to_owned());
            if loss != Loss::UnknownRollback {
                violation("the history has forked although the loss could be seen".to_owned());
            }
            if !witnesses.iter().all(|node| has_problem(node.id, ProblemKind::ForkedHistory)) {
                violation("a witness does not list the fork as a problem".to_owned());
            }
        } else if !world.is_whole() || !world.groups().all(|group| world.compare(group)) {
            world.tell();
            violation("the replicas do not become equal, and no fork is reported".to_owned());
        }
        if !matches!(loss, Loss::UnknownRollback | Loss::StaggeredSnapshots) {
            if !has_problem(victim, ProblemKind::LostWrites) {
                violation(format!("node {victim} does not report its loss"));
            }
            if nodes.iter().any(|node| node.consensus.needs_renewal()) {
                violation("identifiers are renewed although one disk alone has lost data".to_owned());
            }
        }
        // A message that is still under its UID also shows that the UID was not used again.
        for message in self.acknowledged.clone() {
            let is_kept =
                |node: &&Arc<Node>| message.is_in(&node.store.query_bytes(message.group.0, message.query()));
            match timeout(RECOVERY, self.cluster_has(&message)).await {
                Ok(true) => {}
                Ok(false) if witnesses.iter().any(|node| is_kept(node) == Some(true)) => {}
                Ok(false) => {
                    return violation(format!(
                        "{message:?} is lost, and no witness has reported and kept it"
                    ));
                }
                Err(_) => return violation(format!("{message:?} cannot be read")),
            }
        }
    }
}

/// Durably cuts the newest segment of the log to a percentage of its length, or removes it.
pub(crate) fn shorten_newest_segment(disk: &dyn Disk, percent: Option<u64>) {
    let shorten = || {
        let Some(name) = disk.list()?.into_iter().filter(|name| name.ends_with(".seg")).max() else {
            return Ok(());
        };
        let Some(percent) = percent else { return disk.remove(&name).and_then(|()| disk.sync_dir()) };
        let file = disk.open(&name)?;
        file.set_len(file.len()? * percent / 100)?;
        file.sync_data()
    };
    // A disk that is about to lose its power may keep the segment, which is no harder for the node.
    let _: std::io::Result<()> = shorten();
}
