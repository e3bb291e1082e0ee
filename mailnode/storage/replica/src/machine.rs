//! The store as consensus sees it: a state machine of bytes.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_consensus::{
    BodyClaimer, Committed, GroupId, Levels, MachineError, SnapshotReader, SnapshotWriter, StateMachine,
};
use quorumail_store::{
    BodyId, HISTORY_LEVEL, KNOWN_LEVELS, LogCommand, Proposal, Reply, Store, StoreError,
    unwrap_fetching_query,
};

/// The format levels that [`Machine`] supports. Pass them to consensus as
/// [`Config::levels`](quorumail_consensus::Config).
pub const LEVELS: Levels = Levels { min: *KNOWN_LEVELS.start(), max: *KNOWN_LEVELS.end() };

/// Notes, durably, that a format level is in use on this node's disk.
pub type NoteLevel = Box<dyn Fn(u32) -> io::Result<()> + Send + Sync>;

/// The replicas of this node.
pub struct Machine {
    /// Their states.
    pub store: Store,
    /// What else must know of the level.
    pub note_level: NoteLevel,
}

struct Reader(u32, quorumail_store::SnapshotReader);
struct Writer(u32, quorumail_store::SnapshotWriter);
struct Claimer(u32, quorumail_store::BodyClaimer);

fn failed(group: u32) -> impl Fn(StoreError) -> MachineError {
    move |error| MachineError { group, reason: error.to_string() }
}

/// Panics at a command that contains the text of `QUORUMAIL_TEST_PANIC_ON`.
#[cfg(debug_assertions)]
fn panic_for_tests(batch: &[Committed]) {
    static TEXT: std::sync::LazyLock<String> =
        std::sync::LazyLock::new(|| std::env::var("QUORUMAIL_TEST_PANIC_ON").unwrap_or_default());
    let text = TEXT.as_bytes();
    let has_text = |one: &Committed| one.command.windows(text.len()).any(|window| window == text);
    assert!(text.is_empty() || !batch.iter().any(has_text), "QUORUMAIL_TEST_PANIC_ON matches a command");
}

impl StateMachine for Machine {
    fn position(&self, group: GroupId) -> Result<Option<Vec<u8>>, MachineError> {
        self.store.position(group.0).map_err(failed(group.0))
    }

    fn apply(
        &self,
        group: GroupId,
        batch: Vec<Committed>,
        position: &[u8],
    ) -> Result<Vec<Bytes>, MachineError> {
        #[cfg(debug_assertions)]
        panic_for_tests(&batch);
        let batch = batch.into_iter().map(|Committed { index, level, command, record, offset }| {
            (level, LogCommand { index, command, record, offset })
        });
        self.store.apply_at_levels(group.0, batch.collect(), position).map_err(failed(group.0))
    }

    fn describe(&self, command: &Bytes) -> String {
        crate::description::describe(command, &self.store.directory())
    }

    fn query(&self, group: GroupId, query: Bytes) -> Bytes {
        self.store.query_bytes(group.0, query)
    }

    fn slow_query(&self, group: GroupId, query: &Bytes) -> Option<BoxFuture<'static, Bytes>> {
        let (query, store) = (unwrap_fetching_query(query)?, self.store.clone());
        let work = move |store: &Store| store.try_query_bytes(group.0, query.clone());
        Some(Box::pin(async move {
            let answer = crate::with_remote_bodies(&store, work).await;
            answer.unwrap_or_else(|error| Reply::failed(&error).encode())
        }))
    }

    fn failed_reads(&self) -> u64 {
        self.store.failed_reads()
    }

    fn is_damaged(&self) -> bool {
        self.store.is_damaged()
    }

    fn snapshot(&self, group: GroupId) -> Result<Box<dyn SnapshotReader>, MachineError> {
        let reader = self.store.snapshot(group.0).map_err(failed(group.0))?;
        Ok(Box::new(Reader(group.0, reader)))
    }

    fn install(&self, group: GroupId) -> Result<Box<dyn SnapshotWriter>, MachineError> {
        let writer = self.store.install(group.0).map_err(failed(group.0))?;
        Ok(Box::new(Writer(group.0, writer)))
    }

    fn remove(&self, group: GroupId) -> Result<(), MachineError> {
        self.store.remove(group.0).map_err(failed(group.0))
    }

    fn reach_level(&self, level: u32) -> Result<(), MachineError> {
        (self.note_level)(level).map_err(|error| MachineError {
            group: 0,
            reason: format!("failed to record that format level {level} is in use: {error}"),
        })?;
        self.store.reach_level(level);
        Ok(())
    }

    fn body(&self, group: GroupId, index: u64) -> Result<Option<Bytes>, MachineError> {
        self.store.body(group.0, BodyId(index)).map_err(failed(group.0))
    }

    fn unapplied_body(&self, level: u32, command: &Bytes) -> Option<Bytes> {
        let body = Proposal::decode(command).ok()?.body;
        (level >= HISTORY_LEVEL && !body.is_empty()).then_some(body)
    }

    fn checkpoint(&self) -> Result<(), MachineError> {
        self.store.checkpoint().map_err(failed(0))
    }
}

impl SnapshotReader for Reader {
    fn position(&self) -> &[u8] {
        self.1.position()
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, MachineError> {
        self.1.next_chunk().map_err(failed(self.0))
    }

    fn next_offer(&mut self) -> Result<Option<Bytes>, MachineError> {
        self.1.next_offer().map_err(failed(self.0))
    }

    fn accept(&mut self, answer: &[u8]) -> u64 {
        self.1.accept(answer)
    }
}

impl SnapshotWriter for Writer {
    fn write(&mut self, chunk: Bytes) -> Result<(), MachineError> {
        self.1.write(chunk).map_err(failed(self.0))
    }

    fn finish(self: Box<Self>, position: &[u8]) -> Result<(), MachineError> {
        self.1.finish(position).map_err(failed(self.0))
    }

    fn claimer(&self) -> Option<Arc<dyn BodyClaimer>> {
        Some(Arc::new(Claimer(self.0, self.1.claimer())))
    }
}

impl BodyClaimer for Claimer {
    fn claim(&self, offer: &[u8]) -> Result<Bytes, MachineError> {
        self.1.claim(offer).map_err(failed(self.0))
    }
}
