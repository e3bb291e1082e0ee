//! Reads message bodies by id from a base: a pinned backup that holds bodies which replicas may lack.
//!
//! Only the tables that locate bodies are cached. Callers cache bodies, and bound their concurrency and time.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use quorumail_store::BodyId;

use crate::{
    BackupId, BlobRef, PackId, Repository, RepositoryError, SPAN_BYTES,
    ahead::{GAP_BYTES, SPANS_AT_ONCE},
    background::blocking,
    format::{BodyRun, GroupRoot, RUN_BODIES, decode},
    pack,
    seal::Kind,
};

/// Memory for the locations of roots, of runs and of bodies, in bytes.
const ROOTS_BYTES: usize = 1 << 20;
const RUNS_BYTES: usize = 3 << 20;
const BODIES_BYTES: usize = 12 << 20;
/// The least that a cached table counts for. It bounds the number of tables, which are searched linearly.
const MIN_TABLE_BYTES: usize = 4 << 10;

/// A body, or the reason why the base cannot provide it.
pub type BaseBody = Result<Bytes, String>;

/// Blobs by group, range or body id, in ascending order.
type Table = Arc<[(u64, BlobRef)]>;

fn find(table: &[(u64, BlobRef)], key: u64) -> Option<BlobRef> {
    table.binary_search_by_key(&key, |entry| entry.0).ok().map(|found| table[found].1)
}

/// Reads bodies from the backups of one repository. Clones share their caches.
#[derive(Clone)]
pub struct BaseReader {
    repository: Repository,
    caches: Arc<Mutex<Caches>>,
}

struct Caches {
    roots: TableCache<BackupId>,
    runs: TableCache<BlobRef>,
    bodies: TableCache<BlobRef>,
}

impl std::fmt::Debug for BaseReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BaseReader").field("repository", &self.repository.id()).finish_non_exhaustive()
    }
}

impl BaseReader {
    /// A reader with empty caches.
    pub fn new(repository: Repository) -> Self {
        let caches = Caches {
            roots: TableCache::new(ROOTS_BYTES),
            runs: TableCache::new(RUNS_BYTES),
            bodies: TableCache::new(BODIES_BYTES),
        };
        Self { repository, caches: Arc::new(Mutex::new(caches)) }
    }

    /// The repository that it reads.
    pub fn repository(&self) -> &Repository {
        &self.repository
    }

    /// Returns bodies of a group in the order of `ids`, each checked against its hash. Neighbours in a pack share a
    /// request. A body that is absent or damaged does not affect the others, and the failure is not cached.
    ///
    /// # Errors
    /// When the repository is unavailable, or the tables that locate the bodies cannot be read.
    pub fn read<'a>(
        &'a self,
        backup: &'a BackupId,
        group: u32,
        ids: &'a [BodyId],
    ) -> BoxFuture<'a, Result<Vec<BaseBody>, RepositoryError>> {
        Box::pin(async move {
            let blobs = self.locate(backup, group, ids).await?;
            let mut fetches = Vec::new();
            for span in spans(&blobs) {
                fetches.push(span.fetch(self.repository.clone()));
            }
            let mut fetches = stream::iter(fetches).buffer_unordered(SPANS_AT_ONCE);
            let mut found = BTreeMap::new();
            while let Some(bodies) = fetches.next().await {
                found.extend(bodies?);
            }
            let unreadable = found.iter().filter(|(_, body)| body.is_err());
            let packs = unreadable.filter_map(|(number, _)| Some(blobs[*number]?.pack)).collect();
            // Otherwise the next backup would refer to these bodies as if they were intact.
            if let Err(error) = self.repository.mark_damaged(packs).await {
                tracing::warn!(%error, "failed to mark a damaged pack");
            }
            let bodies = ids.iter().enumerate().map(|(number, id)| {
                let absent = || Err(format!("body {id} of group {group} is not in the backup {backup}"));
                found.remove(&number).unwrap_or_else(absent)
            });
            Ok(bodies.collect())
        })
    }

    /// Returns the location of each body, or `None` if the backup does not hold it.
    pub(crate) async fn locate(
        &self,
        backup: &BackupId,
        group: u32,
        ids: &[BodyId],
    ) -> Result<Vec<Option<BlobRef>>, RepositoryError> {
        let mut blobs = vec![None; ids.len()];
        let Some(root) = find(&self.roots(backup).await?, group.into()) else { return Ok(blobs) };
        let runs = self.runs(root).await?;
        let mut by_range = BTreeMap::<u64, Vec<usize>>::new();
        for (number, id) in ids.iter().enumerate() {
            by_range.entry(id.0 / RUN_BODIES).or_default().push(number);
        }
        for (range, numbers) in by_range {
            let Some(run) = find(&runs, range) else { continue };
            let bodies = self.bodies(run).await?;
            for number in numbers {
                blobs[number] = find(&bodies, ids[number].0);
            }
        }
        Ok(blobs)
    }

    async fn roots(&self, backup: &BackupId) -> Result<Table, RepositoryError> {
        if let Some(table) = self.caches.lock().roots.get(backup) {
            return Ok(table);
        }
        let manifest = self.repository.base_manifest(backup).await?;
        let roots = manifest.groups.iter().filter_map(|group| Some((u64::from(group.group), group.root?)));
        Ok(self.caches.lock().roots.put(backup.clone(), roots.collect()))
    }

    /// The runs that a root lists, by range.
    pub(crate) async fn runs(&self, blob: BlobRef) -> Result<Table, RepositoryError> {
        if let Some(table) = self.caches.lock().runs.get(&blob) {
            return Ok(table);
        }
        let plain = self.repository.read_blob(Kind::Root, &blob).await?;
        let root: GroupRoot = decode(&blob.pack.object(), &plain)?;
        let runs = root.runs.iter().map(|run| Some((run.range, root.blob(run.hash, run.at)?)));
        let runs = runs.collect::<Option<Table>>().ok_or_else(|| unknown_pack(&blob))?;
        Ok(self.caches.lock().runs.put(blob, runs))
    }

    /// The bodies that a run lists, by id.
    pub(crate) async fn bodies(&self, blob: BlobRef) -> Result<Table, RepositoryError> {
        if let Some(table) = self.caches.lock().bodies.get(&blob) {
            return Ok(table);
        }
        let plain = self.repository.read_blob(Kind::Run, &blob).await?;
        let run = BodyRun::decode(&blob.pack.object(), &plain)?;
        let bodies = run.bodies.iter().map(|body| Some((body.id, run.blob(body)?)));
        let bodies = bodies.collect::<Option<Table>>().ok_or_else(|| unknown_pack(&blob))?;
        Ok(self.caches.lock().bodies.put(blob, bodies))
    }
}

fn unknown_pack(blob: &BlobRef) -> RepositoryError {
    RepositoryError::damaged(blob.pack.object(), "it refers to a pack that is not in its table")
}

/// Tables within a memory limit, least recently used first.
struct TableCache<K> {
    tables: VecDeque<(K, Table)>,
    bytes: usize,
    max_bytes: usize,
}

impl<K: PartialEq> TableCache<K> {
    fn new(max_bytes: usize) -> Self {
        Self { tables: VecDeque::new(), bytes: 0, max_bytes }
    }

    fn get(&mut self, key: &K) -> Option<Table> {
        let position = self.tables.iter().rposition(|entry| entry.0 == *key)?;
        let (key, table) = self.tables.remove(position)?;
        self.tables.push_back((key, Arc::clone(&table)));
        Some(table)
    }

    fn put(&mut self, key: K, table: Table) -> Table {
        if let Some(cached) = self.get(&key) {
            return cached;
        }
        self.bytes += cost(&table);
        while self.bytes > self.max_bytes
            && let Some((_, oldest)) = self.tables.pop_front()
        {
            self.bytes -= cost(&oldest);
        }
        self.tables.push_back((key, Arc::clone(&table)));
        table
    }
}

fn cost(table: &[(u64, BlobRef)]) -> usize {
    size_of_val(table).max(MIN_TABLE_BYTES)
}

/// A part of a pack that one request fetches.
struct Span {
    pack: PackId,
    range: Range<u64>,
    /// The bodies in it, each with its position in the caller's list.
    blobs: Vec<(usize, BlobRef)>,
}

fn spans(blobs: &[Option<BlobRef>]) -> Vec<Span> {
    let mut sorted: Vec<(usize, BlobRef)> =
        blobs.iter().enumerate().filter_map(|(number, blob)| Some((number, (*blob)?))).collect();
    sorted.sort_unstable_by_key(|(_, blob)| (blob.pack, blob.offset));
    let mut spans: Vec<Span> = Vec::new();
    for (number, blob) in sorted {
        let start = u64::from(blob.offset);
        let end = start + u64::from(blob.len);
        if let Some(span) = spans.last_mut()
            && span.pack == blob.pack
            && start <= span.range.end + GAP_BYTES
            && end - span.range.start <= SPAN_BYTES
        {
            span.range.end = span.range.end.max(end);
            span.blobs.push((number, blob));
        } else {
            spans.push(Span { pack: blob.pack, range: start..end, blobs: vec![(number, blob)] });
        }
    }
    spans
}

impl Span {
    async fn fetch(self, repository: Repository) -> Result<Vec<(usize, BaseBody)>, RepositoryError> {
        let part = match repository.0.objects.get_range(&self.pack.object(), self.range.clone()).await {
            Ok(part) => part,
            Err(error) if error.is_damage() => {
                return Ok(self.blobs.iter().map(|(number, _)| (*number, Err(error.to_string()))).collect());
            }
            Err(error) => return Err(error),
        };
        Ok(blocking(move || self.open(&repository, &part)).await)
    }

    fn open(&self, repository: &Repository, part: &[u8]) -> Vec<(usize, BaseBody)> {
        let open = |blob: &BlobRef| {
            let start = (u64::from(blob.offset) - self.range.start) as usize;
            match part.get(start..start + blob.len as usize) {
                Some(sealed) => pack::open(&repository.0.keys, Kind::Body, blob, sealed),
                None => Err(RepositoryError::damaged(self.pack.object(), "it is truncated")),
            }
        };
        self.blobs
            .iter()
            .map(|(number, blob)| (*number, open(blob).map_err(|error| error.to_string())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_share_a_request_in_any_order() {
        let blob = |pack: u8, offset| BlobRef { hash: [0; 32], pack: PackId([pack; 16]), offset, len: 100 };
        let wanted = [blob(1, 500), blob(2, 24), blob(1, 24), blob(1, 900_000), blob(1, 24)].map(Some);
        let found: Vec<_> = spans(&wanted).into_iter().map(|span| (span.range, span.blobs.len())).collect();
        assert_eq!(found, [(24..600, 3), (900_000..900_100, 1), (24..124, 1)]);
    }

    #[test]
    fn the_cache_evicts_the_least_recently_used_table() {
        let mut cache = TableCache::new(2 * MIN_TABLE_BYTES);
        for key in [1, 2, 1, 3] {
            cache.put(key, Vec::new().into());
        }
        assert_eq!([1, 2, 3].map(|key| cache.get(&key).is_some()), [true, false, true]);
    }
}
