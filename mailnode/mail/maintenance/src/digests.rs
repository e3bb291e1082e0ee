//! Computes the digest of a replica for a verification, at a pace that leaves the processor and the disk to mail. ADR 54.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use quorumail_store::{BodyCheck, BodyId, Capture, Change, PresenceCheck, StateDigest, Store, StoreError};
use tokio::sync::broadcast::Receiver;
use tokio_util::sync::CancellationToken;

use crate::missing_bodies;

/// The time that is worked at once while mail changes.
const STRETCH: Duration = Duration::from_millis(1);
/// The pause after it, as a multiple of the work.
const BUSY_PAUSE_FACTOR: u32 = 9;
/// How long a node counts as busy after a change. Most stretches see no change even when mail arrives steadily.
const BUSY_FOR: Duration = Duration::from_millis(100);
/// A step that took longer has waited for the disk or another replica.
const MAX_WORK: Duration = Duration::from_millis(50);
/// Bad bodies that are reported by id.
const MAX_BAD_BODIES: usize = 10_000;

/// What a replica has found.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ReplicaReport {
    /// Of its records.
    pub digest: StateDigest,
    /// Local bodies that were bad and have been replaced from another replica.
    pub repaired: u64,
    /// Local bodies that stay bad.
    pub bad: BTreeSet<BodyId>,
    /// Whether the time limit ended the [`BodyScan`].
    pub has_unread_bodies: bool,
    /// How long it took; zero if it found no body.
    pub read_time: Duration,
}

impl ReplicaReport {
    fn add(&mut self, id: BodyId, result: BodyCheck) {
        match result {
            BodyCheck::Repaired => self.repaired += 1,
            BodyCheck::Bad if self.bad.len() < MAX_BAD_BODIES => drop(self.bad.insert(id)),
            _ => {}
        }
    }
}

struct Pace {
    changes: Receiver<Change>,
    /// When a change was last seen, or else when the work began.
    changed_at: Instant,
    since: Instant,
    cancel: CancellationToken,
}

impl Pace {
    /// Returns whether the work is still wanted.
    fn step(&mut self) -> bool {
        let worked = self.since.elapsed();
        if worked >= STRETCH {
            if !self.changes.is_empty() {
                (self.changes, self.changed_at) = (self.changes.resubscribe(), Instant::now());
            }
            if self.changed_at.elapsed() < BUSY_FOR {
                std::thread::sleep(worked.min(MAX_WORK) * BUSY_PAUSE_FACTOR);
            }
            self.since = Instant::now();
        }
        !self.cancel.is_cancelled()
    }
}

/// A comparison of a replica's local bodies with their hashes, in ascending order of ids.
#[derive(Debug)]
pub struct BodyScan {
    intact_below: AtomicU64,
    limit: Option<Duration>,
}

impl BodyScan {
    /// Begins at the id `from`, and reads no further body once it has taken longer than `limit`.
    pub fn new(from: BodyId, limit: Option<Duration>) -> Self {
        Self { intact_below: AtomicU64::new(from.0), limit }
    }

    /// Where a later scan may begin. It never passes a body that is bad or has no hash.
    pub fn intact_below(&self) -> BodyId {
        BodyId(self.intact_below.load(Relaxed))
    }

    /// Returns whether the work is still wanted.
    fn run(
        &self,
        store: &Store,
        group: u32,
        pace: &mut Pace,
        report: &mut ReplicaReport,
    ) -> Result<bool, StoreError> {
        let (began, mut next, mut is_intact) = (Instant::now(), Some(self.intact_below()), true);
        while let Some(from) = next {
            let page = store.body_hashes(group, from)?;
            next = page.next;
            for (id, _, hash) in page.bodies {
                if self.limit.is_some_and(|limit| report.read_time > limit) {
                    report.has_unread_bodies = true;
                    return Ok(true);
                }
                let result = store.check_body(group, id)?;
                report.add(id, result);
                is_intact &= hash.is_some() && result != BodyCheck::Bad;
                if is_intact {
                    self.intact_below.store(id.0 + 1, Relaxed);
                }
                if !pace.step() {
                    return Ok(false);
                }
                report.read_time = began.elapsed();
            }
        }
        Ok(true)
    }
}

/// Digests a captured state, and checks that the segments of the group's local bodies exist. With `reads_bodies`, it
/// also compares the bodies with their hashes. The work ends when the future is dropped.
pub async fn examine(
    store: &Store,
    group: u32,
    capture: Capture,
    reads_bodies: bool,
) -> Result<ReplicaReport, String> {
    let scan = reads_bodies.then(|| Arc::new(BodyScan::new(BodyId(0), None)));
    examine_with(store, group, capture, scan).await
}

/// [`examine`], with a scan of the bodies that the caller can observe.
pub async fn examine_with(
    store: &Store,
    group: u32,
    capture: Capture,
    scan: Option<Arc<BodyScan>>,
) -> Result<ReplicaReport, String> {
    let (store, cancel) = (store.clone(), CancellationToken::new());
    let _guard = cancel.clone().drop_guard();
    let work = tokio::task::spawn_blocking(move || -> Result<_, StoreError> {
        let now = Instant::now();
        let mut pace = Pace { changes: store.subscribe(), changed_at: now, since: now, cancel };
        let Some(digest) = capture.digest(&mut || pace.step())? else { return Ok(None) };
        drop(capture);
        let mut report = ReplicaReport { digest, ..Default::default() };
        let (add, mut check) = (|id, result| report.add(id, result), PresenceCheck::default());
        if !missing_bodies::check_group(&store, group, &mut check, add, || pace.step())? {
            return Ok(None);
        }
        let is_wanted = match scan {
            Some(scan) => {
                // A full verification also makes the next backup read all records. ADR 72.
                store.forget_backup_notes(group)?;
                scan.run(&store, group, &mut pace, &mut report)?
            }
            None => true,
        };
        Ok(is_wanted.then_some(report))
    });
    let report = work.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    report.ok_or_else(|| "the verification was cancelled".to_owned())
}
