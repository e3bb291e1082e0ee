//! The writer: writes one batch after another, on its own thread or step by step.
//!
//! It takes all queued records, writes them with as few calls as the system allows, syncs once and runs the callbacks.
//!
//! The next batch accumulates during the sync. On a fast disk such batches are small, and syncs then cost more CPU time
//! than anything else. So after a batch of several awaited records, the next one waits until it has as many, for a few
//! milliseconds at most from the start of the previous one. Bursts raise that target and timeouts lower it. A lone
//! append never waits, and neither does anything on a disk whose syncs take that long.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::mutation::{self, Mutation};
use crate::{
    catalog::Catalog,
    disk::DirLock,
    failure::Failure,
    format::Kind,
    queue::{Batch, Done, Queue, Queued},
    recovery::Recovered,
    segment,
    tail::{Outgoing, Tail},
};

/// The most records that a batch waits for.
const MAX_TARGET: usize = 32;
/// A batch waits for its target until this long after the start of the previous one, plus [`DELAY_PER_RECORD`] for each
/// record of the target: under 11 ms.
const BASE_DELAY: Duration = Duration::from_millis(1);
const DELAY_PER_RECORD: Duration = Duration::from_micros(300);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) appended_records: u64,
    pub(crate) appended_bytes: u64,
    pub(crate) syncs: u64,
    pub(crate) sync_time: Duration,
    pub(crate) last_sync: Duration,
}

/// A batch that was written and not yet synced.
struct Written {
    records: Vec<Queued>,
    done: Vec<Done>,
}

/// Writes the records appended to its journal. [`Journal::open_on`](crate::Journal::open_on) returns it for the caller
/// to drive step by step; [`Journal::open`](crate::Journal::open) drives it on a thread.
pub struct Pump {
    catalog: Arc<Catalog>,
    queue: Arc<Queue>,
    counters: Arc<Mutex<Counters>>,
    tail: Tail,
    written: Option<Written>,
    /// The number of awaited records that the next batch waits for.
    target: usize,
    /// The directory's lock, held for as long as the pump can write.
    lock: Option<DirLock>,
}

impl Pump {
    pub(crate) fn new(queue: Arc<Queue>, counters: Arc<Mutex<Counters>>, recovered: Recovered) -> Pump {
        let Recovered { catalog, tail, .. } = recovered;
        Pump { catalog, queue, counters, tail, written: None, target: 0, lock: None }
    }

    /// Keeps the directory's lock until the pump is dropped.
    pub(crate) fn hold(&mut self, lock: DirLock) {
        self.lock = Some(lock);
    }

    /// Writes at most one batch, syncs it and runs its callbacks. Returns false if nothing was queued.
    ///
    /// # Errors
    /// When the disk fails, and on every later call.
    pub fn step(&mut self) -> Result<bool, Failure> {
        let wrote = self.write()?;
        self.sync()?;
        Ok(wrote)
    }

    /// The first half of [`Pump::step`]: writes at most one batch and leaves it unsynced; false when nothing was
    /// queued. A batch that was written before is synced first.
    ///
    /// # Errors
    /// When the disk fails, and on every later call.
    pub fn write(&mut self) -> Result<bool, Failure> {
        self.sync()?;
        let Some(Batch { records, done, awaited }) = self.queue.take() else {
            self.run("write a mark to journal segment", Self::mark_when_idle)?;
            return Ok(false);
        };
        self.target = awaited.min(MAX_TARGET);
        let mut rest = &records[..];
        while let Some(first) = rest.first() {
            if first.position.segment != self.tail.header.number {
                self.run("create the successor of journal segment", Self::next_segment)?;
            }
            let same =
                rest.iter().take_while(|queued| queued.position.segment == first.position.segment).count();
            let (now, later) = rest.split_at(same);
            assert!(!now.is_empty(), "positions skip a segment");
            self.run("write to journal segment", |pump| pump.write_records(now))?;
            rest = later;
        }
        self.written = Some(Written { records, done });
        Ok(true)
    }

    /// The second half of [`Pump::step`]: syncs the written batch and runs its callbacks.
    ///
    /// # Errors
    /// When the disk fails, and on every later call.
    pub fn sync(&mut self) -> Result<(), Failure> {
        if let Some(failure) = self.catalog.failure() {
            return Err(failure);
        }
        let Some(Written { records, done }) = self.written.take() else { return Ok(()) };
        if !mutation::is(Mutation::AcknowledgeBeforeSync) {
            self.run("sync journal segment", Self::sync_file)?;
        }
        self.queue.written(&records);
        drop(records);
        done.into_iter().for_each(|done| done());
        Ok(())
    }

    /// Whether a queued append has a callback, unlike those of [`append_unsynced`].
    ///
    /// [`append_unsynced`]: crate::Journal::append_unsynced
    pub fn is_waited_for(&self) -> bool {
        self.queue.is_waited_for()
    }

    /// How long after the start of the previous write the next one should wait for more records. Zero after a lone
    /// record, and once enough are queued.
    pub fn batch_delay(&self) -> Duration {
        if self.target <= 1 || self.queue.awaited() >= self.target {
            return Duration::ZERO;
        }
        BASE_DELAY + DELAY_PER_RECORD * self.target as u32
    }

    /// Registers `waker` to be called after each append, as the signal to run a step.
    pub fn wake_with(&self, waker: impl Fn() + Send + Sync + 'static) {
        self.queue.wake_with(Arc::new(waker));
    }

    /// Writes until the queue is closed.
    pub(crate) fn run_until_closed(&mut self) -> Result<(), Failure> {
        loop {
            self.run("write a mark to journal segment", Self::mark_when_idle)?;
            if !self.queue.wait() {
                return Ok(());
            }
            let started = Instant::now();
            self.step()?;
            self.queue.gather(self.target, started + self.batch_delay());
        }
    }

    /// Runs a step and records its failure. Earlier acknowledgements must remain valid after that, and no more may be
    /// given.
    fn run(
        &mut self,
        action: &'static str,
        step: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> Result<(), Failure> {
        step(self).map_err(|error| {
            let path = self.catalog.disk.path(&segment::name(self.tail.header.number));
            let failure = Failure::new(action, path, &error);
            self.catalog.fail(&failure);
            failure
        })
    }

    fn write_records(&mut self, records: &[Queued]) -> io::Result<()> {
        self.tail.write(records.iter().map(|queued| Outgoing {
            position: queued.position,
            stream: queued.stream,
            payload: &queued.payload,
            payload_crc: queued.payload_crc,
        }))?;
        let mut counters = self.counters.lock();
        counters.appended_records += records.len() as u64;
        counters.appended_bytes += records.iter().map(|queued| u64::from(queued.position.len)).sum::<u64>();
        Ok(())
    }

    fn sync_file(&mut self) -> io::Result<()> {
        let begin = self.catalog.disk.now();
        if self.tail.sync()? {
            let took = self.catalog.disk.now().saturating_sub(begin);
            let mut counters = self.counters.lock();
            counters.syncs += 1;
            counters.sync_time += took;
            counters.last_sync = took;
        }
        Ok(())
    }

    /// Seals this segment and starts the next. The old one is durable before the new one exists.
    fn next_segment(&mut self) -> io::Result<()> {
        let end = self.tail.seal(&self.catalog)?;
        self.tail = Tail::create(&self.catalog, self.tail.header.number + 1, end)?;
        Ok(())
    }

    /// Writes a mark, which records that everything is durable, if nothing is queued. The mark is not synced.
    fn mark_when_idle(&mut self) -> io::Result<()> {
        if self.tail.marked {
            return Ok(());
        }
        assert_eq!(self.tail.synced, self.tail.end, "idle with unsynced records");
        let Some(offset) = self.queue.place_mark(self.tail.header.number) else { return Ok(()) };
        assert_eq!(offset, self.tail.end, "the mark's position leaves a gap");
        self.tail.note(Kind::Mark)
    }
}

impl std::fmt::Debug for Pump {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (segment, end) = (self.tail.header.number, self.tail.end);
        f.debug_struct("Pump").field("segment", &segment).field("end", &end).finish_non_exhaustive()
    }
}
