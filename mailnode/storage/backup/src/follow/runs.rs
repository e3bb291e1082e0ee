//! Lists and reads the runs near the end of a group's archive, which may have a million earlier ones.

use bytes::Bytes;
use quorumail_store::Timestamp;

use crate::{
    Repository, RepositoryError,
    archive::{self, Point, RunInfo, chain, runs_below},
    background::blocking,
    objects::Listed,
    seal::Kind,
};

/// How many entries before the wanted one successive listings start. The last exceeds the entries of any run.
const LOOKBACKS: [u64; 3] = [0, 1 << 12, 1 << 20];

/// A command of a run.
pub(super) struct Entry {
    pub(super) index: u64,
    pub(super) at: Timestamp,
    pub(super) command: Bytes,
}

/// The runs with entries that continue a log after `index` without a gap.
pub(super) fn after(index: u64, runs: &[RunInfo]) -> Vec<&RunInfo> {
    chain(Point { log_index: index, at: Timestamp(i64::MAX) }, runs)
}

/// The last log index that the runs reach from `index`.
pub(super) fn end(index: u64, runs: &[RunInfo]) -> u64 {
    after(index, runs).last().map_or(index, |run| run.last)
}

/// Lists the runs after log index `index`, and possibly some earlier ones. Entries up to `expected` should exist.
///
/// Names sort by the first index. The listing starts earlier if entries are missing, because a run may span `index`,
/// and the runs of two leaders may overlap.
pub(super) async fn list(
    repository: &Repository,
    cluster_uid: &str,
    group: u32,
    index: u64,
    expected: u64,
) -> Result<Vec<RunInfo>, RepositoryError> {
    let (prefix, mut runs) = (runs_below(cluster_uid, group), Vec::<RunInfo>::new());
    for lookback in LOOKBACKS {
        runs.clear();
        let first = (index + 1).saturating_sub(lookback);
        let add = |found: Listed| runs.extend(RunInfo::from_object(&found.name, found.bytes));
        repository.0.objects.gather(&prefix, Some(&format!("{prefix}{first:020}")), add).await?;
        let last = runs.iter().map(|run| run.last).max();
        if first == 0 || last.is_some_and(|last| end(index, &runs) >= last.max(expected)) {
            break;
        }
    }
    Ok(runs)
}

/// All commands of a run, or an error if any of it is damaged.
pub(super) async fn read(repository: Repository, run: RunInfo) -> Result<Vec<Entry>, RepositoryError> {
    let name = run.object();
    let sealed = repository.0.objects.get(&name).await?;
    blocking(move || -> Result<Vec<Entry>, RepositoryError> {
        let plain = repository.0.keys.open_object(&name, Kind::Archive, &sealed)?;
        let mut entries = Vec::new();
        for found in archive::commands(&run, &plain) {
            let found = found?;
            entries.push(Entry { index: found.index, at: found.at, command: plain.slice_ref(found.command) });
        }
        Ok(entries)
    })
    .await
}
