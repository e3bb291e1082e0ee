//! Finds the bodies that a volume has lost while its node was down, and has them repaired. ADR 12.
//!
//! An ordinary start costs nothing: the tables are searched only if the journal has reported a loss, or if the count
//! with which compaction begins has met a segment that is missing or short.

use std::{
    collections::BTreeSet,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::Duration,
};

use quorumail_consensus::Consensus;
use quorumail_journal::Journal;
use quorumail_polling::poll_pause;
use quorumail_store::{BodyCheck, BodyHash, BodyId, LostBody, PresenceCheck, Store, StoreError};
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::scrub_progress::{Cursor, ScrubProgress};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// After a search that has left bodies unrepaired. It doubles up to the largest. The repairer retries them as well, but
/// remembers only some thousands.
const RETRY_INTERVALS: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(6 * 3600);

/// The log segments whose bodies must all be read. They are saved, because the next start may report no loss.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct DoubtedSegments(Option<RangeInclusive<u64>>);

impl Cursor for DoubtedSegments {
    const FILE: &'static str = "doubted-segments.yaml";
}

impl DoubtedSegments {
    /// Those that an earlier start has left, joined with `found`.
    fn load_with(dir: &Path, found: Option<RangeInclusive<u64>>) -> Self {
        let saved = ScrubProgress::<Self>::load(dir).next;
        let Some(found) = found else { return saved };
        let saved = saved.0.unwrap_or_else(|| found.clone());
        let joined = Self(Some(*saved.start().min(found.start())..=*saved.end().max(found.end())));
        joined.save(dir);
        joined
    }

    fn save(&self, dir: &Path) {
        ScrubProgress { next: self.clone(), ..ScrubProgress::new() }.save(dir);
    }
}

/// The result of a search.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) repaired: u64,
    unrepaired: u64,
}

/// Runs until cancelled. Every body in the log from the segment `lost_from` on is read.
pub async fn run(
    store: Store,
    journal: Journal,
    consensus: Consensus,
    dir: PathBuf,
    lost_from: Option<u64>,
    stop: CancellationToken,
) {
    let mut doubted = DoubtedSegments::load_with(&dir, lost_from.map(|first| first..=journal.last_of_log(0)));
    while !stop.is_cancelled() {
        let lacks_bodies = store.lacks_bodies();
        if doubted.0.is_none() && lacks_bodies != Some(true) {
            // A snapshot may bring a state whose bodies its sender lacks.
            poll_pause(if lacks_bodies.is_none() { POLL_INTERVAL } else { IDLE_INTERVAL }).await;
        } else if consensus.is_in_doubt() {
            // A search that fails for an absent replica would be repeated ever more rarely.
            poll_pause(POLL_INTERVAL).await;
        } else if search_until_found(&store, &doubted, &stop).await {
            store.note_bodies_found();
            doubted = DoubtedSegments::default();
            doubted.save(&dir);
        } else {
            return;
        }
    }
}

/// Returns `false` if the node stops first.
async fn search_until_found(store: &Store, doubted: &DoubtedSegments, stop: &CancellationToken) -> bool {
    let mut pause = *RETRY_INTERVALS.start();
    loop {
        let (store, check, stop) = (store.clone(), PresenceCheck::doubting(doubted.0.clone()), stop.clone());
        match spawn_blocking(move || search(&store, check, || !stop.is_cancelled())).await {
            Ok(Ok(Some(Counts { repaired, unrepaired: 0 }))) => {
                tracing::warn!(repaired, "the volume holds every message body that the index refers to");
                return true;
            }
            Ok(Ok(Some(Counts { repaired, unrepaired }))) => {
                tracing::error!(
                    repaired,
                    unrepaired,
                    "message bodies are missing from the volume; will retry"
                );
            }
            Ok(Err(error)) => tracing::warn!(%error, "failed to search for missing bodies; will retry"),
            Ok(Ok(None)) | Err(_) => return false,
        }
        sleep(pause).await;
        pause = (pause * 2).min(*RETRY_INTERVALS.end());
    }
}

/// Up to `limit` bodies that this node cannot read, with their groups and hashes. `unrepaired` are the known ones.
///
/// # Errors
/// When the index fails.
pub fn list(
    store: &Store,
    unrepaired: &[LostBody],
    limit: usize,
) -> Result<Vec<(u32, BodyId, BodyHash)>, StoreError> {
    let mut suspects: BTreeSet<_> = unrepaired.iter().map(|lost| (lost.group, lost.body)).collect();
    if suspects.is_empty() && store.lacks_bodies() == Some(false) {
        return Ok(Vec::new());
    }
    let mut check = PresenceCheck::default();
    for group in store.group_numbers() {
        let mut next = Some(BodyId(0));
        while let Some(from) = next.filter(|_| suspects.len() < limit + unrepaired.len()) {
            let page;
            (page, next) = store.suspect_bodies(group, from, &mut check)?;
            suspects.extend(page.into_iter().map(|id| (group, id)));
        }
    }
    let hash =
        |(group, id)| store.unreadable_hash(group, id).map(|hash| Some((group, id, hash?))).transpose();
    suspects.into_iter().filter_map(hash).take(limit).collect()
}

/// Checks all groups. `None` if `step` ends it; see [`check_group`].
pub(crate) fn search(
    store: &Store,
    mut check: PresenceCheck,
    mut step: impl FnMut() -> bool,
) -> Result<Option<Counts>, StoreError> {
    let mut counts = Counts::default();
    for group in store.group_numbers() {
        let count = |_, result| {
            counts.repaired += u64::from(result == BodyCheck::Repaired);
            counts.unrepaired += u64::from(result == BodyCheck::Bad);
        };
        if !check_group(store, group, &mut check, count, &mut step)? {
            return Ok(None);
        }
    }
    if counts.repaired > 0 {
        // A crash must not bring the lost locations back.
        store.checkpoint()?;
    }
    Ok(Some(counts))
}

/// Reads the suspect bodies of a group, and has the lost ones repaired. Returns `false` as soon as `step` does, which
/// is called after each body and each page of the table.
pub(crate) fn check_group(
    store: &Store,
    group: u32,
    check: &mut PresenceCheck,
    mut report: impl FnMut(BodyId, BodyCheck),
    mut step: impl FnMut() -> bool,
) -> Result<bool, StoreError> {
    let mut next = Some(BodyId(0));
    while let Some(from) = next {
        let suspects;
        (suspects, next) = store.suspect_bodies(group, from, check)?;
        for id in suspects {
            report(id, store.check_body(group, id)?);
            if !step() {
                return Ok(false);
            }
        }
        if !step() {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubted_segments_survive_a_restart_until_they_have_been_read() {
        let dir = tempfile::tempdir().unwrap();
        let load = |found| DoubtedSegments::load_with(dir.path(), found).0;
        assert_eq!(load(None), None);
        assert_eq!(load(Some(3..=5)), Some(3..=5));
        assert_eq!(load(None), Some(3..=5));
        assert_eq!(load(Some(5..=6)), Some(3..=6));

        DoubtedSegments::default().save(dir.path());

        assert_eq!(load(None), None);
    }
}
