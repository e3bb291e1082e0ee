//! Commands and queries of the store, sent through consensus: typed on this side, bytes on the other.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use parking_lot::RwLock;
use quorumail_consensus::{ClusterClock, Consensus, GroupId, ProposeError, offload};
use quorumail_memory::Budget;
use quorumail_opaque::boxed;
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, COMPRESSION_LEVEL, Command, CommandId, Directory, Founding, Op, Operation,
    PLACEMENT_LEVEL, PartitionId, Proposal, Query, QueueClass, QueueId, RESTORING_LEVEL, Refusal, Reply,
    Store, TAGGED_LEVEL, Timestamp, UploadId, compression, decode_outcome, fetching_query,
};

use crate::{disk::Disk, empty_volumes::RecordedUid, read_scope};

/// The group that holds the directory.
pub const DIRECTORY: GroupId = GroupId(0);
/// Where mail that arrives is put; the one folder that is always there (RFC 9051 5.1).
pub const INBOX: &str = "INBOX";
/// The longest body in one command, in bytes. A longer one is cut into chunks of this size, so that no single entry of
/// a log holds up the others for long.
pub const CHUNK_BYTES: usize = 1024 * 1024;
/// Copies of a body that a query for all of it takes: as read, in the encoded reply, and decoded.
pub const WHOLE_READ_COPIES: usize = 3;
/// Chunks of one body that are proposed at a time.
const CHUNKS_UNDER_WAY: usize = 4;
/// For a read of the current directory before something is refused because of it.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);
/// The share of one mailbox in the shortest pause between two periodic scans of all of them.
const SCAN_PAUSE_PER_MAILBOX: Duration = Duration::from_millis(4);

/// The clock behind [`now`]: that of the node that this process has started last.
static CLOCK: RwLock<Option<ClusterClock>> = RwLock::new(None);

/// Why a command had no effect that is known.
#[derive(Debug, thiserror::Error)]
pub enum CommandFailure {
    /// Nothing was changed, and trying again will not help.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// No majority answered in time, or the node is stopping or too busy; the command may have been applied or not.
    #[error("the partition cannot be reached: {0}")]
    Unavailable(String),
}

/// A query that got no answer.
#[derive(Debug, thiserror::Error)]
pub enum QueryFailure {
    /// No majority answered in time, or the node is stopping or too busy, or a remote body cannot be fetched.
    #[error("the partition cannot be read: {0}")]
    Unavailable(String),
    /// The partition is there, but a body that was asked for cannot be read, here and from the other replicas, just now.
    #[error("a message cannot be read: {0}")]
    Unreadable(String),
}

/// All groups of the cluster, as seen from this node.
pub struct Groups {
    /// Tells who leads and holds what.
    pub consensus: Consensus,
    /// The replicas that this node holds.
    pub store: Store,
    /// The number of partitions that the cluster was created with. Keys are hashed over these, so that they keep their
    /// partition when the cluster grows. For the current number, see [`Groups::partition_count`].
    pub partitions: u32,
    memory: Arc<Budget>,
    /// The keys that second factors are encrypted with.
    pub keyring: Arc<crate::sealing::Keyring>,
    recorded_uid: Arc<RecordedUid>,
    barrier: Barrier,
    spread: AtomicU64,
    pub(crate) uploads: crate::shared_body::Uploads,
    pub(crate) proposer: crate::proposer::Proposer,
}

/// What recipients in a queue are counted as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Waits {
    /// For what their class says.
    In(QueueClass),
    /// Of class Local, for room in their mailbox, which is full: they are in no other count.
    ForRoom,
}

/// Joins requests for a current directory: one read serves all who asked before it began.
#[derive(Default)]
struct Barrier {
    asked: AtomicU64,
    /// All askers below this number are served.
    served: tokio::sync::Mutex<u64>,
}

impl Groups {
    /// Wraps what the node started. From then on [`now`] follows its clock.
    pub fn new(consensus: Consensus, store: Store, partitions: u32) -> Self {
        *CLOCK.write() = Some(consensus.clock());
        Self {
            consensus,
            store,
            partitions,
            memory: Arc::default(),
            keyring: Arc::default(),
            recorded_uid: Arc::default(),
            barrier: Barrier::default(),
            spread: AtomicU64::new(rand::random()),
            uploads: Default::default(),
            proposer: Default::default(),
        }
    }

    /// Sets the node's memory budget; the default is that of a node without a limit and without a spool.
    #[must_use]
    pub fn with_memory(self, memory: Arc<Budget>) -> Self {
        Self { memory, ..self }
    }

    /// Sets the file that says whether the cluster has existed before.
    #[must_use]
    pub fn with_recorded_uid(self, recorded_uid: RecordedUid) -> Self {
        Self { recorded_uid: Arc::new(recorded_uid), ..self }
    }

    /// Why the cluster must stay closed, if it had mail and the local directory replica was never founded. Call
    /// [`Groups::directory_is_current`] first.
    pub async fn empty_volumes(&self) -> Option<String> {
        let directory = self.directory();
        if directory.founding().is_some() || !directory.domains().is_empty() {
            return None;
        }
        let recorded = Arc::clone(&self.recorded_uid);
        let refusal = tokio::task::spawn_blocking(move || recorded.refusal_to_found()).await;
        refusal.unwrap_or_else(|error| Some(error.to_string()))
    }

    /// The node's memory budget. Callers reserve from it before they load or propose a body.
    pub fn memory(&self) -> &Arc<Budget> {
        &self.memory
    }

    /// Recipients that wait in the queues that this node leads, by class, and the arrival of the oldest entry of each. Told by
    /// leaders only, so that the sum over all nodes counts each entry once.
    pub fn queue_totals(&self) -> BTreeMap<Waits, (u64, Option<Timestamp>)> {
        let all = [QueueClass::Local, QueueClass::Remote, QueueClass::Bad, QueueClass::Held].map(Waits::In);
        let all = all.into_iter().chain([Waits::ForRoom]);
        let mut totals: BTreeMap<_, (u64, Option<Timestamp>)> = all.map(|waits| (waits, (0, None))).collect();
        for group in self.consensus.led_groups().into_iter().filter(|group| *group != DIRECTORY) {
            let Reply::QueueCounts(counts) = self.store.query(group.0, &Query::QueueCounts) else { continue };
            let counts = counts.into_iter().map(|(class, count, oldest)| (Waits::In(class), (count, oldest)));
            for (waits, (count, oldest)) in counts.chain([(Waits::ForRoom, self.store.over_quota(group.0))]) {
                let total = totals.entry(waits).or_default();
                total.0 += count;
                total.1 = [total.1, oldest].into_iter().flatten().min();
            }
        }
        totals
    }

    /// Messages to mailing lists in the partitions that this node leads: those that wait for a moderator, and those on their way
    /// to the members. Told by leaders only, as [`Groups::queue_totals`].
    pub fn list_totals(&self) -> (u64, u64) {
        let led = self.consensus.led_groups().into_iter().filter(|group| *group != DIRECTORY);
        let counts = led.filter_map(|group| self.store.list_posts(group.0).ok());
        counts.fold((0, 0), |sum, (held, expanding)| (sum.0 + held, sum.1 + expanding))
    }

    /// The time by which data may expire, or `None` while the clocks are in doubt and expiry pauses. Use it instead of
    /// [`now`] for everything that cannot be undone.
    pub fn expiry_time(&self) -> Option<Timestamp> {
        let time = self.consensus.clock().read();
        time.is_trusted.then(|| timestamp(time.now))
    }

    /// The time by which digests are due: [`due_time`], except that a single node follows its clock at once. It would
    /// otherwise wait for an hour after each suspend, and an early digest loses nothing.
    pub fn digest_time(&self) -> Timestamp {
        let time = self.consensus.clock().read();
        let is_alone = self.consensus.watch_topology().borrow().ids().len() == 1;
        timestamp(if is_alone { time.now } else { time.due })
    }

    /// The directory as this node's replica has it.
    pub fn directory(&self) -> Directory {
        self.store.directory()
    }

    /// What tells this cluster from others that had its name. One that is new is founded by this: nothing is put into the
    /// directory before.
    #[boxed]
    pub async fn founding(&self, within: Duration) -> Result<Founding, CommandFailure> {
        if let Some(founding) = self.known_founding().await? {
            return Ok(founding);
        }
        if let Some(reason) = self.empty_volumes().await {
            return Err(CommandFailure::Unavailable(reason));
        }
        let op = Op::Found(Founding(rand::random_range(1..=u64::MAX)));
        self.propose(DIRECTORY, random_command(), op, Bytes::new(), within).await?;
        let missing =
            || CommandFailure::Unavailable("this node does not know the cluster identity yet".to_owned());
        self.known_founding().await?.ok_or_else(missing)
    }

    /// Where there are domains and no founding, the cluster is from before there were any. Nothing is proposed there: it may
    /// have nodes that do not know the command.
    async fn known_founding(&self) -> Result<Option<Founding>, CommandFailure> {
        let directory = self.directory();
        if let Some(founding) = directory.founding() {
            return Ok(Some(founding));
        }
        let current = self.directory_is_current().await;
        current.map_err(|error| CommandFailure::Unavailable(error.to_string()))?;
        let before = || (!directory.domains().is_empty()).then_some(Founding(0));
        Ok(directory.founding().or_else(before))
    }

    /// Returns once this node's replica of the directory has everything that was acknowledged before the call. What
    /// is refused because the directory does not know it is looked up again after this: the replica may lag a little
    /// behind a change that its maker already knows to be made.
    #[boxed]
    pub async fn directory_is_current(&self) -> Result<(), QueryFailure> {
        let asked = self.barrier.asked.fetch_add(1, Ordering::SeqCst);
        let wait = async {
            let mut served = self.barrier.served.lock().await;
            if *served > asked {
                return Ok(());
            }
            let serves = self.barrier.asked.load(Ordering::SeqCst);
            let current = self.consensus.catch_up(DIRECTORY, DIRECTORY_TIMEOUT).await;
            current.map_err(|error| QueryFailure::Unavailable(error.to_string()))?;
            *served = serves;
            Ok(())
        };
        tokio::time::timeout(DIRECTORY_TIMEOUT, wait).await.unwrap_or_else(|_| {
            Err(QueryFailure::Unavailable("the directory did not respond in time".to_owned()))
        })
    }

    /// Like [`Groups::directory_is_current`], but within a [`read_scope`] only for what was acknowledged before the
    /// scope began, and for its own writes. That suffices to check a request, but not to resolve a reference that was
    /// read from a partition, which may be newer.
    pub async fn confirm_directory(&self) -> Result<(), QueryFailure> {
        let before = read_scope::confirmation(DIRECTORY).unwrap_or_default();
        if !before.is_caught_up {
            self.directory_is_current().await?;
            read_scope::caught_up(DIRECTORY, before);
        }
        Ok(())
    }

    /// Whether a starting node need not wait for the directory: its replica is current, or has stopped at a command. A
    /// node that waited for a stopped one would never be ready, and block the update that fixes it.
    pub async fn directory_is_current_or_stopped(&self) -> bool {
        self.consensus.stopped_at(DIRECTORY).is_some() || self.directory_is_current().await.is_ok()
    }

    /// Uploads a body of any length for a later command, and returns the upload and the number of its chunks.
    pub(crate) async fn upload_chunks(
        &self,
        group: GroupId,
        body: &Bytes,
        within: Duration,
    ) -> Result<(UploadId, u32), CommandFailure> {
        let deadline = Instant::now() + within;
        let left = || deadline.saturating_duration_since(Instant::now());
        let upload = UploadId(rand::random());
        let count = body.len().div_ceil(CHUNK_BYTES);
        let chunks = (0u32..).zip((0..count).map(|n| {
            let start = n * CHUNK_BYTES;
            body.slice(start..(start + CHUNK_BYTES).min(body.len()))
        }));
        let send = |(number, chunk)| {
            let op = Op::Chunk { upload, number };
            self.propose_in(group, random_command(), op, chunk, left())
        };
        futures::stream::iter(chunks)
            .map(send)
            .buffer_unordered(CHUNKS_UNDER_WAY)
            .try_for_each(|_| std::future::ready(Ok(())))
            .await
            .map_err(|error| CommandFailure::Unavailable(error.to_string()))?;
        let chunks = u32::try_from(count).expect("a body has fewer than 2^32 chunks");
        Ok((upload, chunks))
    }

    /// Brings a body of at most [`CHUNK_BYTES`] to a group, for a command that takes it by its name.
    pub async fn upload(
        &self,
        group: GroupId,
        body: Bytes,
        within: Duration,
    ) -> Result<UploadId, CommandFailure> {
        let upload = UploadId(rand::random());
        let sent = self.propose_in(group, random_command(), Op::Chunk { upload, number: 0 }, body, within);
        // Refused while too many wait; some will have gone when it is tried again.
        sent.await.map_err(|error| CommandFailure::Unavailable(error.to_string()))?;
        Ok(upload)
    }

    /// Like [`Groups::propose`], but only in this group, which may refuse the command because its mailbox moves, and
    /// for a body of at most [`CHUNK_BYTES`].
    pub async fn propose_in(
        &self,
        group: GroupId,
        id: CommandId,
        op: Op,
        body: Bytes,
        within: Duration,
    ) -> Result<Applied, CommandFailure> {
        self.send(group, &self.proposal(id, op.into(), body), within).await
    }

    pub(crate) fn command(&self, id: CommandId, op: Op, body: Bytes) -> Command {
        Command { id, at: now(), op: at_level(op, self.consensus.level()), body }
    }

    pub(crate) fn proposal(&self, id: CommandId, operation: Operation, body: Bytes) -> Proposal {
        let operation = match operation {
            Operation::Base(op) => at_level(op, self.consensus.level()).into(),
            other => other,
        };
        let mut proposal = Proposal::new(id, now(), operation, body);
        proposal.proposer = self.proposer.id();
        proposal
    }

    pub(crate) async fn send(
        &self,
        group: GroupId,
        command: &Proposal,
        within: Duration,
    ) -> Result<Applied, CommandFailure> {
        let level = self.consensus.level();
        if level < TAGGED_LEVEL
            && matches!(&command.operation, Operation::Base(op) if has_foreign_address(op))
        {
            let reason = format!("an envelope address needs format level {TAGGED_LEVEL}; finish the upgrade");
            return Err(CommandFailure::Unavailable(reason));
        }
        if level < TAGGED_LEVEL && matches!(&command.operation, Operation::Base(op) if has_parameters(op)) {
            let reason = format!("SMTP parameters need format level {TAGGED_LEVEL}; finish the upgrade");
            return Err(CommandFailure::Unavailable(reason));
        }
        // One frame takes a fraction of a millisecond. More would hold up the other tasks of this thread.
        let encoded = if level >= COMPRESSION_LEVEL && command.body.len() > compression::FRAME_BYTES {
            let command = Box::new(command.clone());
            let encoded = offload(move || command.encode_compressed(level)).await;
            encoded.map_err(|error| CommandFailure::Unavailable(error.to_string()))?
        } else {
            command.encode_compressed(level)
        };
        let Some(encoded) = encoded else {
            let needed = ACCOUNTS_LEVEL.max(level + 1);
            let reason = format!("this change needs format level {needed}; finish the upgrade");
            return Err(CommandFailure::Unavailable(reason));
        };
        self.send_encoded(group, encoded, within).await
    }

    /// Proposes a change of the directory, with the [extension](Command::encode_extended) of the mailbox that it puts.
    pub async fn propose_extended(
        &self,
        op: Op,
        extension: &[u8],
        within: Duration,
    ) -> Result<Applied, CommandFailure> {
        let command = self.command(random_command(), op, Bytes::new());
        let encoded = command.encode_extended(self.consensus.level(), extension);
        self.send_encoded(DIRECTORY, Proposal::with_proposer(encoded, self.proposer.id()), within).await
    }

    async fn send_encoded(
        &self,
        group: GroupId,
        command: Bytes,
        within: Duration,
    ) -> Result<Applied, CommandFailure> {
        let before = read_scope::confirmation(group).unwrap_or_default();
        let answer = self.consensus.propose_confirming(group, command, within).await;
        read_scope::wrote(group, before, answer.as_ref().ok().and_then(|(_, point)| *point));
        let (answer, _) = answer.map_err(unavailable)?;
        let outcome =
            decode_outcome(&answer).map_err(|error| CommandFailure::Unavailable(error.to_string()))?;
        match outcome {
            Err(refusal) if refusal.is_sealed() => Err(CommandFailure::Unavailable(refusal.to_string())),
            outcome => Ok(outcome?),
        }
    }

    /// Like [`Groups::query`], but only in this group, which may answer [`Reply::Moved`].
    pub async fn query_in(
        &self,
        group: GroupId,
        query: &Query,
        within: Duration,
    ) -> Result<Reply, QueryFailure> {
        let deadline = Instant::now() + within;
        let mut local = None;
        if read_scope::confirmation(group).is_some() && self.consensus.holds(group) {
            let query = query.clone();
            local = self.read_local(group, within, move |store| store.query(group.0, &query)).await?;
        }
        let mut reply = match local {
            Some(reply) => reply,
            None => {
                let within = deadline.saturating_duration_since(Instant::now());
                let answer = self.query_encoded(group, query.encode(), within).await?;
                Reply::decode(&answer).map_err(|error| QueryFailure::Unavailable(error.to_string()))?
            }
        };
        if reply.is_remote_miss() {
            let answer = self.query_fetching(group, &query.encode(), deadline).await?;
            reply = Reply::decode(&answer).map_err(|error| QueryFailure::Unavailable(error.to_string()))?;
        }
        match reply {
            Reply::Unreadable(reason) => Err(QueryFailure::Unreadable(reason)),
            reply => Ok(reply),
        }
    }

    /// Like [`Groups::query_in`], for whatever [`Store::query_bytes`] answers.
    pub async fn query_bytes(
        &self,
        group: GroupId,
        query: Bytes,
        within: Duration,
    ) -> Result<Bytes, QueryFailure> {
        let (deadline, mut local) = (Instant::now() + within, None);
        if read_scope::confirmation(group).is_some() {
            let query = query.clone();
            local = self.read_local(group, within, move |store| store.query_bytes(group.0, query)).await?;
        }
        let answer = match local {
            Some(answer) => answer,
            None => self.query_encoded(group, query.clone(), within).await?,
        };
        if quorumail_store::RemoteMiss::in_encoded(&answer).is_none() {
            return Ok(answer);
        }
        self.query_fetching(group, &query, deadline).await
    }

    /// Repeats a query that missed a remote body, and lets the replica fetch it. A failure is never
    /// [`QueryFailure::Unreadable`], after which callers would leave the message out.
    fn query_fetching(
        &self,
        group: GroupId,
        query: &[u8],
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, QueryFailure>> {
        let query = fetching_query(query);
        Box::pin(async move {
            let _loan = self.memory.lend_read();
            let within = deadline.saturating_duration_since(Instant::now());
            let answer = self.query_encoded(group, query, within).await?;
            match quorumail_store::RemoteMiss::in_encoded(&answer) {
                Some(miss) => Err(QueryFailure::Unavailable(miss.to_string())),
                None => Ok(answer),
            }
        })
    }

    /// Runs blocking work on this node's replica, which is as current as for [`Groups::query`]. `None`: this node has no
    /// usable replica of the group.
    pub async fn read_local<T: Send + 'static>(
        &self,
        group: GroupId,
        within: Duration,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<Option<T>, QueryFailure> {
        let (before, store) = (read_scope::confirmation(group).unwrap_or_default(), self.store.clone());
        match self.consensus.read_local(group, before.point, within, move || work(&store)).boxed().await {
            Ok((value, point)) => {
                read_scope::confirm(group, before, Some(point));
                Ok(Some(value))
            }
            Err(ProposeError::NoReplica) => Ok(None),
            Err(error) => Err(QueryFailure::Unavailable(error.to_string())),
        }
    }

    /// Asks whichever replica consensus chooses.
    async fn query_encoded(
        &self,
        group: GroupId,
        query: Bytes,
        within: Duration,
    ) -> Result<Bytes, QueryFailure> {
        let answer = match read_scope::confirmation(group).filter(|_| self.consensus.level() >= TAGGED_LEVEL)
        {
            None => self.consensus.query(group, query, within).await,
            Some(before) => {
                let answer = self.consensus.query_from(group, query, before.point, within).await;
                answer.map(|(answer, point)| {
                    read_scope::confirm(group, before, point);
                    answer
                })
            }
        };
        answer.map_err(|error| QueryFailure::Unavailable(error.to_string()))
    }

    /// The group of a partition.
    pub fn group(partition: PartitionId) -> GroupId {
        GroupId(partition.0)
    }

    /// The number of partitions in use, as of this node's directory replica. It only grows.
    pub fn partition_count(&self) -> u32 {
        self.consensus.partitions()
    }

    /// The partition that holds the reports about a domain, so that each counts once.
    pub fn report_partition(&self, domain: &quorumail_message::Domain) -> GroupId {
        let [a, b, c, d, ..] = *blake3::hash(domain.as_str().as_bytes()).as_bytes();
        GroupId(1 + u32::from_be_bytes([a, b, c, d]) % self.partitions)
    }

    /// All partitions in use at the time of the call.
    pub fn partitions(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.partition_count()).map(GroupId)
    }

    /// The pause between two scans of all mailboxes: `interval`, or longer in a large cluster, so that scanning takes a
    /// bounded share of the CPU.
    pub fn scan_pause(&self, interval: Duration) -> Duration {
        let mailboxes = u32::try_from(self.directory().mailbox_count()).unwrap_or(u32::MAX);
        interval.max(SCAN_PAUSE_PER_MAILBOX * mailboxes)
    }

    /// The partitions that this node leads, for a [`MailboxFeed`](quorumail_store::MailboxFeed).
    pub fn led_partitions(&self) -> HashSet<PartitionId> {
        self.partitions()
            .filter(|group| self.consensus.leads(*group))
            .map(|group| PartitionId(group.0))
            .collect()
    }

    /// Where a message is queued: in turn over the partitions that this node leads, because then it is written by the
    /// node that will deliver it; over all when it leads none. Those that are stopped or lack room are left out.
    pub fn queue_partition(&self) -> GroupId {
        let turn = self.spread.fetch_add(1, Ordering::Relaxed);
        let takes_mail = |group: &GroupId| *group != DIRECTORY && self.takes_mail(*group);
        let mut led: Vec<GroupId> = self.consensus.led_groups().into_iter().filter(takes_mail).collect();
        if led.is_empty() {
            led = self.partitions().filter(takes_mail).collect();
        }
        let count = if led.is_empty() { u64::from(self.partition_count()) } else { led.len() as u64 };
        let chosen = u32::try_from(turn % count).expect("there are fewer than 2^32 partitions");
        led.get(chosen as usize).copied().unwrap_or(GroupId(chosen + 1))
    }

    /// The `partition` for the record of a mailbox or list that may be new. While some partitions are stopped or lack
    /// room, it is one of the others, in turn. Otherwise it is 0, which leaves the choice to the store.
    pub fn new_account_partition(&self) -> PartitionId {
        let (serving, avoided): (Vec<_>, Vec<_>) =
            self.partitions().partition(|group| self.takes_mail(*group));
        if avoided.is_empty() || serving.is_empty() || self.consensus.level() < PLACEMENT_LEVEL {
            return PartitionId(0);
        }
        let turn = self.spread.fetch_add(1, Ordering::Relaxed) % serving.len() as u64;
        PartitionId(serving[turn as usize].0)
    }

    fn takes_mail(&self, group: GroupId) -> bool {
        !self.consensus.is_stopped(group) && !self.consensus.lacks_room(group)
    }

    /// Whether new mail for a partition is admitted: both this node's `disk` and a majority of the partition's voters
    /// have space for it.
    pub fn has_room(&self, disk: &Disk, group: GroupId) -> bool {
        !disk.is_nearly_full() && !self.consensus.lacks_room(group)
    }
}

/// What comes nearest to a command of a restore while nodes of the version before may be there, which would end when they met it.
fn at_level(op: Op, level: u32) -> Op {
    match op {
        Op::WithUpload { upload, chunks, op } => {
            Op::WithUpload { upload, chunks, op: Box::new(at_level(*op, level)) }
        }
        Op::BringBack(op) if level < RESTORING_LEVEL => *op,
        Op::ReclaimFolder { mailbox, folder, special_use, subscribed, source } if level < RESTORING_LEVEL => {
            Op::RestoreFolder { mailbox, folder, special_use, subscribed, source: Some(source) }
        }
        op => op,
    }
}

/// Whether the operation has an address that nodes below format level 3 cannot decode. Such addresses enter the store
/// only in new queue entries.
fn has_foreign_address(op: &Op) -> bool {
    match op {
        Op::WithUpload { op, .. } | Op::BringBack(op) => has_foreign_address(op),
        Op::Enqueue(entry) => {
            let recipients = entry.recipients.iter().map(|recipient| &recipient.address);
            recipients.chain(&entry.reverse_path).any(|address| address.needs_foreign_syntax())
        }
        _ => false,
    }
}

/// Whether the operation has parameters of a queue entry, which the positional encoding would lose.
fn has_parameters(op: &Op) -> bool {
    match op {
        Op::WithUpload { op, .. } | Op::BringBack(op) => has_parameters(op),
        Op::Enqueue(entry) => !entry.parameters.is_empty(),
        Op::WarnOfDelay { .. } => true,
        _ => false,
    }
}

fn unavailable(error: ProposeError) -> CommandFailure {
    CommandFailure::Unavailable(error.to_string())
}

/// The cluster's time, which goes into commands: this node's clock, corrected by those of its peers. It may be wrong
/// while they disagree; see [`Groups::expiry_time`].
pub fn now() -> Timestamp {
    timestamp(CLOCK.read().as_ref().map_or_else(SystemTime::now, |clock| clock.read().now))
}

/// The time by which scheduled work is due. Unlike [`now`], it follows no jump ahead that is still unconfirmed, and
/// unlike [`Groups::expiry_time`], it keeps running meanwhile.
pub fn due_time() -> Timestamp {
    timestamp(CLOCK.read().as_ref().map_or_else(SystemTime::now, |clock| clock.read().due))
}

fn timestamp(time: SystemTime) -> Timestamp {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

/// A command that nobody will propose again.
pub fn random_command() -> CommandId {
    CommandId(rand::random())
}

/// A new queue entry's name.
pub fn random_queue_id() -> QueueId {
    QueueId(rand::random())
}

#[cfg(test)]
mod tests {
    use quorumail_consensus::FIRST_LEVEL;
    use quorumail_store::{FolderSource, MailboxId, ModSeq, QueueEntry, Uid, UidValidity};

    use super::*;

    #[test]
    fn a_foreign_address_is_detected_and_survives_both_encodings() {
        for (sender, is_foreign) in [("a@x.org", false), ("\"a b\"@[192.0.2.1]", true)] {
            let entry = QueueEntry {
                id: QueueId(1),
                reverse_path: Some(quorumail_message::Address::parse_foreign(sender).unwrap()),
                recipients: Vec::new(),
                arrived: Timestamp(0),
                size: 0,
                eight_bit: false,
                parameters: Default::default(),
            };
            let op = Op::WithUpload { upload: UploadId(1), chunks: 1, op: Box::new(Op::Enqueue(entry)) };
            assert_eq!(has_foreign_address(&op), is_foreign);
            let command = Command { id: CommandId(1), at: Timestamp(0), op, body: Bytes::new() };
            for level in [FIRST_LEVEL, TAGGED_LEVEL] {
                assert_eq!(Command::decode(&command.encode_at(level)).unwrap(), command);
            }
        }
    }

    #[test]
    fn a_restore_asks_nodes_of_the_version_before_only_for_what_they_know() {
        let queued = Op::Enqueue(QueueEntry {
            id: QueueId(1),
            reverse_path: None,
            recipients: Vec::new(),
            arrived: Timestamp(1),
            size: 2,
            eight_bit: false,
            parameters: Default::default(),
        });
        let in_chunks = |op| Op::WithUpload { upload: UploadId(1), chunks: 2, op: Box::new(op) };
        let back = Op::BringBack(Box::new(queued.clone()));
        let source = FolderSource {
            uid_validity: UidValidity(1),
            uid_next: Uid(2),
            highest_mod_seq: ModSeq(3),
            keep: true,
        };
        let (mailbox, special_use, subscribed) = (MailboxId(1), None, true);
        let folder = || INBOX.to_owned();
        let reclaimed = Op::ReclaimFolder { mailbox, folder: folder(), special_use, subscribed, source };
        let restored =
            Op::RestoreFolder { mailbox, folder: folder(), special_use, subscribed, source: Some(source) };
        for (op, known) in
            [(back.clone(), queued.clone()), (in_chunks(back), in_chunks(queued)), (reclaimed, restored)]
        {
            assert_eq!(at_level(op.clone(), FIRST_LEVEL), known);
            assert_eq!(at_level(op.clone(), RESTORING_LEVEL), op);
        }
    }
}
