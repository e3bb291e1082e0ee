//! Adapts a group's state machine to the engine. A batch of committed entries becomes one blocking call, a position
//! becomes bytes, and a snapshot is a manifest whose data is streamed only on demand.
//!
//! If a command panics, the adapter stops before it, and lets the following entries pass without applying them. The
//! engine does not notice: it goes on electing, replicating and changing members. Those entries stay in the log, from
//! which the adapter applies them when it resumes. ADR 67.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use quorumail_journal::mutation::{self, Mutation};
use tokio::sync::watch;

use crate::cluster::layout::{self, Layout};
use crate::cluster::level::{FIRST_LEVEL, LevelError, Levels};
use crate::health::fatal::Fatal;
use crate::health::unreadable::Unreadable;
use crate::machine::{Committed, GroupId, MachineError, StateMachine};
use crate::metrics::Counters;
use crate::runtime::offload;
use crate::short_work::ShortWork;
use crate::snapshots::received_state::ReceivedState;
use crate::storage::log::{BATCH_BYTES, GroupLog};
use crate::storage::record::COMMAND_OFFSET;
use crate::types::{
    Command, Entry, LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig, command_bytes,
};

pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;
pub(crate) type Raft = openraft::Raft<TypeConfig, Adapter>;

/// Commands applied in one call.
const MAX_APPLY_ENTRIES: usize = 512;
/// A batch of at most this many commands may be applied as short work: each usually takes tens of microseconds.
const FEW_ENTRIES: usize = 16;
/// Version of the position's encoding.
const POSITION_FORMAT: u8 = 2;

/// The position of a state machine, as openraft needs it. The state machine stores its encoding.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Applied {
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// The format level in force at this position.
    pub(crate) level: u32,
    /// Only for the directory of a cluster that has grown. It follows the other fields.
    #[serde(skip)]
    pub(crate) layout: Option<Arc<Layout>>,
}

impl Default for Applied {
    fn default() -> Applied {
        Applied { last: None, membership: StoredMembership::default(), level: FIRST_LEVEL, layout: None }
    }
}

impl Applied {
    pub(crate) fn encode(&self) -> Vec<u8> {
        layout::encode_with(vec![POSITION_FORMAT], self, self.layout.as_deref())
    }

    pub(crate) fn decode(group: GroupId, bytes: &[u8]) -> Result<Applied, MachineError> {
        let wrong = |reason: String| MachineError { group: group.0, reason };
        match bytes.split_first() {
            Some((&POSITION_FORMAT, rest)) => layout::decode_with::<Applied>(rest)
                .map(|(applied, layout)| Applied { layout, ..applied })
                .map_err(|error| wrong(format!("position cannot be decoded: {error}"))),
            Some((format, _)) => Err(wrong(format!(
                "position has format {format}, but this version supports format {POSITION_FORMAT}"
            ))),
            None => Err(wrong("position is empty".into())),
        }
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// Decodes the index of the last applied log entry from a state machine's position. `None` if the bytes are not a
/// position, or nothing has been applied.
pub fn applied_index(position: &[u8]) -> Option<u64> {
    // The group is only for the text of an error.
    Applied::decode(GroupId(0), position).ok()?.last.map(|last| last.index)
}

/// Where a replica has stopped applying.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stopped {
    /// The log index of the command that is not applied.
    pub(crate) index: u64,
    /// The last entry that the engine takes for applied. It is committed, and on this node's disk.
    pub(crate) passed: LogId,
}

/// The snapshot data that the engine passes around.
pub(crate) enum SnapshotData {
    /// The sender opens and streams it.
    OnDemand,
    /// Received in full, not yet installed; with the format level and the layout at its position.
    Received(ReceivedState, u32, Option<Arc<Layout>>),
}

/// The state machine of one group as the engine sees it.
pub(crate) struct Adapter {
    group: GroupId,
    machine: Arc<dyn StateMachine>,
    log: GroupLog,
    levels: Levels,
    applied: Applied,
    progress: watch::Sender<Applied>,
    stopped: watch::Sender<Option<Stopped>>,
    fatal: Fatal,
    counters: Arc<Counters>,
    short_work: ShortWork,
    unreadable: Arc<Unreadable>,
}

impl Adapter {
    /// Reads the position from the state machine; blocking.
    pub(crate) fn open(
        group: GroupId,
        machine: Arc<dyn StateMachine>,
        log: GroupLog,
        levels: Levels,
        fatal: Fatal,
        counters: Arc<Counters>,
        short_work: ShortWork,
        unreadable: Arc<Unreadable>,
    ) -> Result<Adapter, MachineError> {
        let applied = match machine.position(group)? {
            Some(position) => Applied::decode(group, &position)?,
            None => Applied::default(),
        };
        let progress = watch::Sender::new(applied.clone());
        Ok(Adapter {
            group,
            machine,
            log,
            levels,
            applied,
            progress,
            stopped: watch::Sender::new(None),
            fatal,
            counters,
            short_work,
            unreadable,
        })
    }

    /// Subscribes to the applied position.
    pub(crate) fn progress(&self) -> watch::Receiver<Applied> {
        self.progress.subscribe()
    }

    /// Subscribes to where the replica has stopped applying.
    pub(crate) fn stopped(&self) -> watch::Receiver<Option<Stopped>> {
        self.stopped.subscribe()
    }

    fn stop(&self, error: MachineError) -> io::Error {
        self.fatal.report(format!("{error}"));
        io::Error::other(error)
    }

    async fn apply_batch(&mut self, batch: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let (entries, responders): (Vec<Entry>, Vec<_>) = batch.into_iter().unzip();
        let Some(passed) = entries.last().map(|entry| entry.log_id) else { return Ok(()) };
        // The state machine will refer to records in this node's journal, so they must survive a crash.
        if !mutation::is(Mutation::ApplyBeforeDurable) {
            self.log.wait_durable(passed.index).await;
        }
        let is_stopped = self.stopped.borrow().is_some();
        let answers = if is_stopped { Vec::new() } else { self.apply_entries(&entries).await? };
        if answers.len() < entries.len() {
            self.stopped.send_replace(Some(Stopped { index: self.applied.next_index(), passed }));
        }
        let mut answers = answers.into_iter();
        for responder in responders {
            let answer = answers.next();
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    /// Applies entries up to the first that cannot be applied, and returns a response for each that was.
    async fn apply_entries(&mut self, entries: &[Entry]) -> io::Result<Vec<Bytes>> {
        if let Some(answers) = self.apply_all_or_none(entries).await? {
            return Ok(answers);
        }
        let mut answers = Vec::new();
        for entry in entries.chunks(1) {
            let Some(answer) = self.apply_all_or_none(entry).await? else {
                let (group, index) = (self.group.0, self.applied.next_index());
                tracing::error!(group, index, "the replica has stopped at a command that it cannot apply");
                break;
            };
            answers.extend(answer);
        }
        Ok(answers)
    }

    /// Returns a response for each entry, or `None` if a command panics or is held for a skip.
    async fn apply_all_or_none(&mut self, entries: &[Entry]) -> io::Result<Option<Vec<Bytes>>> {
        let mut next = self.applied.clone();
        let mut commands = Vec::with_capacity(entries.len());
        for entry in entries {
            let index = entry.log_id.index;
            assert_eq!(index, next.next_index(), "entries are applied in order, each once");
            assert!(next.last <= Some(entry.log_id), "terms never go back");
            next.last = Some(entry.log_id);
            match &entry.payload {
                Payload::Blank => {}
                Payload::Membership(membership) => {
                    next.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                }
                Payload::Normal(Command::Level(level)) => {
                    next.level = next.level.max(*level);
                    self.check_level(next.level)?;
                }
                Payload::Normal(Command::Growth(mark)) => {
                    next.layout = Layout::after(next.layout.as_deref(), mark.clone()).map(Arc::new);
                }
                Payload::Normal(Command::Normal(_)) if self.log.skip_mark(index).is_some() => {
                    return Ok(None);
                }
                Payload::Normal(Command::Normal(command)) => {
                    self.check_level(next.level)?;
                    let record = self.log.position(index).ok_or_else(|| {
                        io::Error::other(format!("log entry {} is applied but not in the log", entry.log_id))
                    })?;
                    let (level, command, offset) = (next.level, command.clone(), COMMAND_OFFSET);
                    commands.push(Committed { index, level, command, record, offset });
                }
            }
        }
        let Some(answers) = self.call_apply(commands, next.encode()).await? else {
            self.check_unchanged().await?;
            return Ok(None);
        };
        if next.level > self.applied.level {
            tracing::info!(group = self.group.0, level = next.level, "the group is at a higher format level");
        }
        self.applied = next;
        self.progress.send_replace(self.applied.clone());
        let mut answers = answers.into_iter();
        let answer = |entry: &Entry| match entry.payload {
            Payload::Normal(Command::Normal(_)) => answers.next().unwrap_or_default(),
            _ => Bytes::new(),
        };
        Ok(Some(entries.iter().map(answer).collect()))
    }

    /// Stops rather than apply an unsupported level: skipping it would make the replicas diverge.
    fn check_level(&self, level: u32) -> io::Result<()> {
        let wrong = |error: LevelError| MachineError { group: self.group.0, reason: error.to_string() };
        self.levels.check(level).map_err(|error| self.stop(wrong(error)))
    }

    /// Returns `None` if the state machine panics. The panic's message is dropped, because it may quote mail.
    async fn call_apply(
        &self,
        commands: Vec<Committed>,
        position: Vec<u8>,
    ) -> io::Result<Option<Vec<Bytes>>> {
        let (machine, group) = (self.machine.clone(), self.group);
        let count = commands.len();
        let started = tokio::time::Instant::now();
        let apply = AssertUnwindSafe(move || machine.apply(group, commands, &position));
        let answers = self
            .short_work
            .run(count <= FEW_ENTRIES, move || catch_unwind(apply).ok().transpose())
            .await
            .map_err(|error| MachineError {
                group: group.0,
                reason: format!("apply did not finish: {error}"),
            })
            .flatten()
            .map_err(|error| self.stop(error))?;
        let Some(answers) = answers else { return Ok(None) };
        self.counters.applied(count, started.elapsed());
        if answers.len() != count {
            let reason = format!("{} responses to {count} commands", answers.len());
            return Err(self.stop(MachineError { group: group.0, reason }));
        }
        Ok(Some(answers))
    }

    /// After a panic, stops the node unless the batch has left no trace and the state machine can still write.
    async fn check_unchanged(&self) -> io::Result<()> {
        let (machine, group, before) = (self.machine.clone(), self.group, self.applied.clone());
        let failed = move |reason: String| MachineError { group: group.0, reason };
        let check = move || -> Result<(), MachineError> {
            let stored = machine.position(group)?.map(|bytes| Applied::decode(group, &bytes)).transpose()?;
            if stored.and_then(|stored| stored.last) == before.last {
                return machine.apply(group, Vec::new(), &before.encode()).map(drop);
            }
            // The next start rebuilds the memory from the stored state, and must not apply the batch again.
            machine.checkpoint()?;
            Err(failed("it panicked after it had stored a batch".to_owned()))
        };
        offload(check)
            .await
            .map_err(|error| failed(format!("it fails without any command: {error}")))
            .flatten()
            .map_err(|error| self.stop(error))
    }

    /// Applies the entries that a stopped replica has let pass. It stays stopped if one of them cannot be applied.
    pub(crate) async fn resume(&mut self) -> io::Result<()> {
        let stopped = *self.stopped.borrow();
        let Some(Stopped { passed, .. }) = stopped else { return Ok(()) };
        while self.applied.last < Some(passed) {
            let from = self.applied.next_index();
            let entries =
                self.log.read(from, passed.index + 1, MAX_APPLY_ENTRIES as u64, BATCH_BYTES).await?;
            assert!(!entries.is_empty(), "committed entries stay in the log until they are applied");
            if self.apply_entries(&entries).await?.len() < entries.len() {
                self.stopped.send_replace(Some(Stopped { index: self.applied.next_index(), passed }));
                return Ok(());
            }
        }
        self.stopped.send_replace(None);
        tracing::info!(group = self.group.0, "the replica applies commands again");
        Ok(())
    }

    /// Replaces the state of a stopped replica by a snapshot that ends among the entries that it has let pass, and
    /// resumes. Returns false, and changes nothing, for any other snapshot.
    pub(crate) async fn refill(&mut self, snapshot: Snapshot) -> io::Result<bool> {
        let (stopped, last) = (*self.stopped.borrow(), snapshot.meta.last_log_id);
        let is_needed = self.applied.last < last && last <= stopped.map(|stopped| stopped.passed);
        if !is_needed {
            return Ok(false);
        }
        self.install(&snapshot.meta, snapshot.snapshot).await?;
        self.resume().await?;
        Ok(true)
    }

    async fn install(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let SnapshotData::Received(writer, level, layout) = snapshot else {
            return Err(io::Error::other("only a received snapshot can be installed"));
        };
        let installed =
            Applied { last: meta.last_log_id, membership: meta.last_membership.clone(), level, layout };
        assert!(self.applied.last <= installed.last, "a snapshot never takes the state back");
        assert!(self.applied.level <= level, "nor the format level");
        let (group, position) = (self.group, installed.encode());
        offload(move || writer.finish(&position))
            .await
            .map_err(|error| MachineError {
                group: group.0,
                reason: format!("install did not finish: {error}"),
            })
            .flatten()
            .map_err(|error| self.stop(error))?;
        tracing::info!(group = group.0, last = ?meta.last_log_id, "installed a snapshot");
        self.counters.snapshot_installed();
        self.unreadable.clear(group);
        self.applied = installed;
        self.progress.send_replace(self.applied.clone());
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for Adapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = ManifestBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied.last, self.applied.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        loop {
            let Some(first) = entries.next().await else { return Ok(()) };
            let first =
                first.inspect_err(|error| self.fatal.report(format!("group {}: {error}", self.group.0)))?;
            let mut bytes = command_bytes(&first.0);
            let mut batch = vec![first];
            // Entries that are ready without waiting go into the same call.
            while batch.len() < MAX_APPLY_ENTRIES && bytes < BATCH_BYTES as usize {
                let Some(Some(entry)) = entries.next().now_or_never() else { break };
                let entry = entry
                    .inspect_err(|error| self.fatal.report(format!("group {}: {error}", self.group.0)))?;
                bytes += command_bytes(&entry.0);
                batch.push(entry);
            }
            self.apply_batch(batch).await?;
        }
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<ManifestBuilder> {
        Some(ManifestBuilder(self.applied.meta()))
    }

    async fn get_snapshot_builder(&mut self) -> ManifestBuilder {
        ManifestBuilder(self.applied.meta())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        self.install(meta, snapshot).await?;
        // The engine installs only snapshots beyond all entries that it has passed.
        self.stopped.send_replace(None);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        // The state machine is its own snapshot at all times; it is opened when it is sent.
        Ok(self
            .applied
            .last
            .map(|_| Snapshot { meta: self.applied.meta(), snapshot: SnapshotData::OnDemand }))
    }
}

/// "Builds" a snapshot by reporting the applied position to the engine, which lets it purge the log before that.
pub(crate) struct ManifestBuilder(SnapshotMeta);

impl RaftSnapshotBuilder<TypeConfig> for ManifestBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        Ok(Snapshot { meta: self.0.clone(), snapshot: SnapshotData::OnDemand })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_position_keeps_its_level_and_one_of_the_next_version_is_refused_with_both() {
        let position = Applied { last: Some(log_id(3, 7)), level: 5, ..Applied::default() };
        let mut bytes = position.encode();
        assert_eq!((applied_index(&bytes), applied_index(b"other")), (Some(7), None));
        let read = Applied::decode(GroupId(1), &bytes).unwrap();
        assert_eq!((read.last, read.level), (position.last, 5));
        bytes[0] += 1;
        let error = Applied::decode(GroupId(1), &bytes).unwrap_err().to_string();
        for format in [POSITION_FORMAT + 1, POSITION_FORMAT] {
            assert!(error.contains(&format!("format {format}")), "{error}");
        }
    }
}
