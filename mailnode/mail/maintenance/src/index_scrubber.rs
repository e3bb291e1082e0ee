//! Reads the whole index at a bounded rate, so that damage is found while the other replicas are still intact. The
//! store records what a read meets. ADR 65.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use quorumail_store::Store;
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    scrub_progress::{Cursor, ScrubProgress, unix_seconds},
    scrubber::Totals,
};

/// Before a failed step is repeated, and between checks whether a pass is due.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The position is saved whenever a pass has read this many more bytes.
const SAVE_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct IndexCursor {
    key: Vec<u8>,
    /// Bytes of keys and values that the pass has read.
    bytes: u64,
}

impl Cursor for IndexCursor {
    const FILE: &'static str = "index-scrub.yaml";
}

type Progress = ScrubProgress<IndexCursor>;

/// Begins a pass at most `every` so often, until the index is damaged. The position is kept in `dir`. A rate of zero
/// pauses it.
pub async fn run(
    store: Store,
    dir: PathBuf,
    totals: Arc<Totals>,
    every: Duration,
    bytes_per_second: impl Fn() -> u64,
) {
    let mut progress = Progress::load(&dir);
    while !store.is_damaged() {
        totals.index_bytes.store(progress.next.bytes, Relaxed);
        totals.index_finished.store(progress.finished, Relaxed);
        let rate = bytes_per_second();
        if rate == 0 || !progress.is_due(every, unix_seconds()) {
            sleep(every.min(RETRY_INTERVAL)).await;
            continue;
        }
        let (reader, dir, mut next) = (store.clone(), dir.clone(), progress.clone());
        let step = spawn_blocking(move || {
            let read = reader.scrub_index(next.next.key.clone());
            read.map(|read| (advance(&mut next, read, &dir), next))
        });
        match step.await {
            Ok(Ok((bytes, next))) => {
                progress = next;
                sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to scrub the index");
                sleep(RETRY_INTERVAL).await;
            }
            Err(_) => return,
        }
    }
    // The index that replaces this one, or this one if an administrator keeps it, is read at once.
    Progress::new().save(&dir);
}

/// Records the result of a step, and returns the bytes that it has read.
fn advance(progress: &mut Progress, read: Option<(u64, Vec<u8>)>, dir: &Path) -> u64 {
    let before = progress.next.bytes;
    if before == 0 {
        progress.begun = unix_seconds();
    }
    let Some((bytes, key)) = read else {
        (progress.next, progress.finished) = (IndexCursor::default(), unix_seconds());
        progress.save(dir);
        return 0;
    };
    progress.next = IndexCursor { key, bytes: before + bytes };
    if progress.next.bytes / SAVE_BYTES > before / SAVE_BYTES {
        progress.save(dir);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_continues_a_pass_and_does_not_begin_one() {
        let (dir, hour) = (tempfile::tempdir().unwrap(), Duration::from_secs(3600));
        let mut progress = Progress::load(dir.path());
        assert!(progress.is_due(hour, unix_seconds()));
        advance(&mut progress, Some((SAVE_BYTES, vec![1, 2])), dir.path());

        let mut progress = Progress::load(dir.path());
        assert_eq!(progress.next, IndexCursor { key: vec![1, 2], bytes: SAVE_BYTES });
        assert!(progress.is_due(hour, unix_seconds()));
        advance(&mut progress, None, dir.path());

        let progress = Progress::load(dir.path());
        assert!(!progress.is_due(hour, unix_seconds()) && progress.is_due(hour, unix_seconds() + 3600));
    }
}
