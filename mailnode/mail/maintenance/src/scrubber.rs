//! Reads the journal's segments from the disk, one after the other at a bounded rate, and has repaired what has rotted.
//!
//! A body that is referred to comes back from another replica ([`crate::repairer`]). A segment that the logs need is left
//! behind by them ([`Consensus::retire_log`]). What nobody needs is counted. How far a pass has come is kept over a
//! restart, so that a node which is restarted every day gets to the end as well, and the age of the last pass is true.

use std::{
    collections::{BTreeSet, HashSet},
    iter,
    ops::ControlFlow,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use quorumail_config as config;
use quorumail_consensus::Consensus;
use quorumail_journal::{Journal, Position};
use quorumail_polling::poll_pause;
use quorumail_replica::{Looked, Rot, leave_behind, look};
use quorumail_store::{Findings, JournalBodies, PresenceCheck, Repair as _, Store};
use tokio_util::sync::CancellationToken;

use crate::{
    missing_bodies,
    pacer::Pacer,
    repairer::Repairer,
    scrub_progress::{Cursor, ScrubProgress, unix_seconds},
};

/// Between looks while no pass is under way.
const LOOK: Duration = Duration::from_secs(1);
/// What could not be repaired is tried again after so long.
const RETRY: Duration = Duration::from_secs(30);
/// While mail waits for the disk, a pass goes on at this part of its rate.
const YIELD: u64 = 4;
/// Rotten records that are remembered, so that each is counted and told once.
const REMEMBERED: usize = 65_536;
/// What a page of a body table, or a suspect body, counts towards the rate.
const PRESENCE_STEP_BYTES: u64 = 64 << 10;
/// Name of the file that tells how far a pass has come.
const FILE: &str = "scrub.yaml";

/// What scrubbing did since the start.
#[derive(Debug, Default)]
pub struct Totals {
    /// Bytes read.
    pub bytes: AtomicU64,
    /// Rotten records with a body that is referred to.
    pub bodies: AtomicU64,
    /// Rotten records that a log needed.
    pub log: AtomicU64,
    /// Rotten records that nobody needed.
    pub dead: AtomicU64,
    /// Segments that the logs have left behind because something in them had rotted.
    pub retired: AtomicU64,
    /// Tries to do so that failed.
    pub not_retired: AtomicU64,
    /// Segments that the logs have yet to leave behind.
    pub open: AtomicU64,
    /// Segments that could not be opened, or whose records could not all be listed.
    pub(crate) unreadable: AtomicU64,
    /// When the last full pass ended, in Unix seconds; zero: none has.
    finished: AtomicU64,
    /// The sealed segments when the pass began or was resumed; zero while none is under way.
    segments: AtomicU64,
    /// Those of them that the pass has read.
    read_segments: AtomicU64,
    /// Bytes of the index that the current pass has read.
    pub(crate) index_bytes: AtomicU64,
    /// Like `finished`, for the index.
    pub(crate) index_finished: AtomicU64,
}

impl Totals {
    /// Seconds since the last full pass; none when there was none.
    pub fn last_pass_age(&self) -> Option<u64> {
        age(&self.finished)
    }

    /// The same for the index.
    pub(crate) fn last_index_pass_age(&self) -> Option<u64> {
        age(&self.index_finished)
    }

    /// The share of the segments that the current pass has read; none between passes.
    pub(crate) fn pass_ratio(&self) -> Option<f64> {
        let (read, all) = (self.read_segments.load(Relaxed), self.segments.load(Relaxed));
        (all > 0).then(|| read.min(all) as f64 / all as f64)
    }
}

fn age(finished: &AtomicU64) -> Option<u64> {
    match finished.load(Relaxed) {
        0 => None,
        finished => Some(unix_seconds().saturating_sub(finished)),
    }
}

/// What scrubbing works with.
pub struct Scrubbing {
    /// Who refers to what.
    pub store: Store,
    /// Whose logs they are.
    pub consensus: Consensus,
    /// Where bodies lie.
    pub bodies: JournalBodies,
    /// The same, to see whether mail waits for the disk.
    pub journal: Journal,
    /// Gets bodies back.
    pub repairer: Arc<Repairer>,
    /// How fast and how often.
    pub options: config::Scrub,
    /// The node's data directory.
    pub dir: PathBuf,
    /// For the metrics.
    pub totals: Arc<Totals>,
}

/// The number of the segment to continue with.
impl Cursor for u64 {
    const FILE: &'static str = FILE;
}

type Progress = ScrubProgress<u64>;

impl Scrubbing {
    /// Runs until cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let rate = self.options.bytes_per_second;
        self.run_at(move || rate, stop).await;
    }

    /// Like [`Scrubbing::run`], but asks `bytes_per_second` for the rate before each segment.
    pub async fn run_at(self, bytes_per_second: impl Fn() -> u64, stop: CancellationToken) {
        let scrub = Arc::new(self);
        let mut progress = Progress::load(&scrub.dir);
        scrub.totals.finished.store(progress.finished, Relaxed);
        let (mut seen, mut rotten_log) = (HashSet::new(), BTreeSet::new());
        let mut retried = Instant::now();
        while !stop.is_cancelled() {
            if retried.elapsed() >= RETRY {
                scrub.retry(&mut rotten_log).await;
                retried = Instant::now();
            }
            let met = scrub.repairer.take_rotten_log();
            if !met.is_empty() {
                rotten_log.extend(met);
                scrub.retire(&mut rotten_log).await;
            }
            let rate = bytes_per_second();
            if rate == 0 || !progress.is_due(scrub.options.every, unix_seconds()) {
                stop.run_until_cancelled(poll_pause(LOOK)).await;
                continue;
            }
            let (on, until) = (Arc::clone(&scrub), stop.clone());
            let step = tokio::task::spawn_blocking(move || {
                let rotten = on.step(&mut progress, &mut seen, rate, &until);
                (progress, seen, rotten)
            });
            // Fails only when the step panicked: an invariant is broken.
            let Ok((progress_, seen_, rotten)) = step.await else {
                tracing::error!("scrubbing stopped: a step panicked");
                return;
            };
            (progress, seen) = (progress_, seen_);
            match rotten {
                Ok(None) => {}
                Ok(Some(segment)) => {
                    rotten_log.insert(segment);
                    scrub.retire(&mut rotten_log).await;
                }
                Err(reason) => {
                    tracing::error!(reason, "failed to scrub a segment; will retry");
                    stop.run_until_cancelled(poll_pause(RETRY)).await;
                }
            }
        }
    }

    /// Reads one segment, or ends the pass. Answers the segment when the logs must leave it behind. After an error
    /// the pass stays where it is.
    fn step(
        &self,
        progress: &mut Progress,
        seen: &mut HashSet<Position>,
        rate: u64,
        stop: &CancellationToken,
    ) -> Result<Option<u64>, String> {
        let now = unix_seconds();
        if progress.next == 0 || self.totals.segments.load(Relaxed) == 0 {
            self.count_segments(progress.next);
        }
        let mut pacer = Pacer::start();
        let mut next = |bytes: u64| -> ControlFlow<()> {
            self.totals.bytes.fetch_add(bytes, Relaxed);
            let is_busy = self.journal.pending_bytes() > 0;
            pacer.pace(bytes, if is_busy { rate / YIELD } else { rate }, stop)
        };
        let looked = look(&self.store, &self.bodies, progress.next, &mut next)?;
        if looked == Looked::End && !self.check_presence(rate, stop)? {
            return Ok(None);
        }
        if progress.next == 0 {
            progress.begun = now;
        }
        let rotten = match looked {
            Looked::End => {
                progress.next = 0;
                progress.finished = unix_seconds();
                self.totals.finished.store(progress.finished, Relaxed);
                self.totals.segments.store(0, Relaxed);
                tracing::info!(
                    seconds = progress.finished.saturating_sub(progress.begun),
                    "journal scrub completed"
                );
                None
            }
            Looked::Segment(segment, rot) => {
                let rotten = rot.and_then(|rot| self.repair_segment(segment, rot, seen, stop));
                if stop.is_cancelled() {
                    return Ok(None);
                }
                progress.next = segment + 1;
                self.totals.read_segments.fetch_add(1, Relaxed);
                rotten
            }
        };
        progress.save(&self.dir);
        Ok(rotten)
    }

    /// Finds the bodies that no segment lists, and has them repaired. Returns `false` if the node stops meanwhile.
    fn check_presence(&self, rate: u64, stop: &CancellationToken) -> Result<bool, String> {
        let mut pacer = Pacer::start();
        let step = || pacer.pace(PRESENCE_STEP_BYTES, rate, stop).is_continue();
        let counts = missing_bodies::search(&self.store, PresenceCheck::default(), step);
        let Some(counts) = counts.map_err(|error| error.to_string())? else { return Ok(false) };
        self.totals.bodies.fetch_add(counts.repaired, Relaxed);
        Ok(true)
    }

    /// Counts the sealed segments, and those before `next` as read.
    fn count_segments(&self, next: u64) {
        let sealed = iter::successors(self.journal.next_sealed(0), |last| self.journal.next_sealed(last + 1));
        let (read, all) =
            sealed.fold((0, 0), |(read, all), number| (read + u64::from(number < next), all + 1));
        self.totals.read_segments.store(read, Relaxed);
        self.totals.segments.store(all, Relaxed);
    }

    /// Has what is lost in a segment repaired.
    fn repair_segment(
        &self,
        segment: u64,
        rot: Rot,
        seen: &mut HashSet<Position>,
        stop: &CancellationToken,
    ) -> Option<u64> {
        self.count(segment, &rot.findings, rot.lost_from, seen);
        for lost in rot.findings.bodies {
            if stop.is_cancelled() {
                return None;
            }
            // How it ended is told and counted there.
            let _ = self.repairer.body(lost);
        }
        rot.is_log.then_some(segment)
    }

    fn count(&self, segment: u64, findings: &Findings, lost_from: Option<u64>, seen: &mut HashSet<Position>) {
        if seen.len() >= REMEMBERED {
            seen.clear();
        }
        let mut new = |positions: &mut dyn Iterator<Item = Position>| {
            positions.filter(|at| seen.insert(*at)).count() as u64
        };
        let bodies = new(&mut findings.bodies.iter().map(|lost| lost.place.record));
        let (log, dead) = (new(&mut findings.log.iter().copied()), new(&mut findings.dead.iter().copied()));
        let unreadable = new(&mut lost_from.into_iter().map(|offset| Position { segment, offset, len: 0 }));
        self.totals.unreadable.fetch_add(unreadable, Relaxed);
        self.totals.bodies.fetch_add(bodies, Relaxed);
        self.totals.log.fetch_add(log, Relaxed);
        self.totals.dead.fetch_add(dead, Relaxed);
        if bodies + log + dead > 0 || lost_from.is_some() {
            let lost_from = lost_from.map(|offset| format!("unreadable from offset {offset}"));
            tracing::error!(segment, bodies, log, dead, lost_from, "corrupt records found on the local disk");
        }
    }

    /// Has the logs leave behind what has rotted.
    async fn retire(&self, segments: &mut BTreeSet<u64>) {
        let left = leave_behind(&self.consensus, &self.journal, segments).await;
        self.totals.retired.fetch_add(left.retired, Relaxed);
        self.totals.not_retired.fetch_add(left.failed, Relaxed);
        self.totals.open.store(segments.len() as u64, Relaxed);
    }

    /// Tries again what could not be repaired.
    async fn retry(self: &Arc<Self>, segments: &mut BTreeSet<u64>) {
        self.retire(segments).await;
        let repairer = Arc::clone(&self.repairer);
        // It ends early when the node does.
        let _ = tokio::task::spawn_blocking(move || {
            for lost in repairer.open() {
                let _ = repairer.body(lost);
            }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_pass_goes_on_after_a_restart_and_the_next_one_begins_when_it_is_due() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Progress::load(dir.path()), Progress::new());
        let progress = Progress { next: (1 << 62) + 3, begun: 1000, finished: 900, ..Progress::new() };
        progress.save(dir.path());
        assert_eq!(Progress::load(dir.path()), progress);
        let hour = Duration::from_secs(3600);
        assert!(progress.is_due(hour, 1001), "it is under way");
        let ended = Progress { next: 0, ..progress };
        assert!(!ended.is_due(hour, 4599) && ended.is_due(hour, 4600));
        assert!(ended.is_due(hour, 10), "the clock was set back");
    }

    #[test]
    fn a_file_that_is_not_understood_costs_a_pass_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "next: 3", "version: 2\nnext: 3\nbegun: 1\nfinished: 1\n", "\u{0}"] {
            fs::write(dir.path().join(FILE), text).unwrap();
            assert_eq!(Progress::load(dir.path()), Progress::new(), "{text:?}");
        }
    }
}
