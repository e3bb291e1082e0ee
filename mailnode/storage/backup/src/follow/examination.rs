//! Reads a backup and its archive back, so that they can be compared with the running cluster. ADR 54.
//!
//! Each group is loaded and replayed as a standby would do it, into a temporary store that keeps no bodies.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_journal::Position;
use quorumail_store::{Bodies, BodyHash, BodyId, BodyRef, Store, Timestamp, hash_body};

use super::{Cut, Follower, Reload, runs};
use crate::{
    BaseReader, Lease, Manifest, PackId, Repository, RepositoryError,
    background::blocking,
    format::{BodyRun, GroupRoot, RUN_BODIES, decode},
    objects::Listed,
    seal::Kind,
    take_remote::BATCH_BYTES,
};

/// For the index of a temporary store.
const CACHE_BYTES: u64 = 16 << 20;

/// A backup that is being examined. Nothing of it is pruned meanwhile.
pub struct Examination {
    repository: Repository,
    reader: BaseReader,
    /// With an empty group for each partition that was added later.
    backup: Manifest,
    /// When each pack of the backup was written, by the store's clock. Missing and truncated packs are absent.
    packs: HashMap<PackId, Timestamp>,
    damaged: HashSet<PackId>,
    _kept: Option<Lease>,
}

/// Whether the archive of a group leads from the backup to a log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shipment {
    /// It does.
    Complete,
    /// It ends earlier.
    Pending,
    /// It continues only after missing entries, of which this is the first.
    Gap(u64),
}

/// The result of [`Examination::check_bodies`], summed over its calls.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BodyFindings {
    /// The bodies that the backup lacks, cannot read, or holds with other bytes.
    pub bad: BTreeSet<BodyId>,
    /// What is wrong with the first of them.
    pub reason: Option<String>,
    /// The bodies that have no hash to be compared with.
    pub unproven: u64,
    /// The bytes that were read.
    pub read_bytes: u64,
}

impl BodyFindings {
    fn fail(&mut self, id: BodyId, reason: impl FnOnce() -> String) {
        self.bad.insert(id);
        self.reason.get_or_insert_with(reason);
    }
}

/// The commands of the archive are hashed when they are applied, so their bytes need not be kept.
struct NoBodies;

impl Bodies for NoBodies {
    fn read(&self, _: BodyRef, _: Option<u32>) -> Result<Bytes, String> {
        Err("a verification keeps no bodies".to_owned())
    }

    fn keep(&self, _: u32, bodies: Vec<(BodyId, Bytes)>) -> Result<Vec<BodyRef>, String> {
        let place = |(_, bytes): (BodyId, Bytes)| {
            let len = u32::try_from(bytes.len()).map_err(|error| error.to_string())?;
            Ok(BodyRef { record: Position { segment: 0, offset: 0, len }, offset: 0, len })
        };
        bodies.into_iter().map(place).collect()
    }
}

impl Repository {
    /// Starts to examine a backup. Partitions that it lacks, up to `partitions`, count as empty.
    pub fn examine(
        &self,
        backup: Manifest,
        partitions: u32,
    ) -> BoxFuture<'_, Result<Examination, RepositoryError>> {
        Box::pin(async move {
            let kept = self.keep("a verification").await;
            let sizes: HashMap<PackId, u64> = backup.packs().map(|used| (used.pack, used.bytes)).collect();
            let mut packs = HashMap::new();
            let add = |found: Listed| {
                let pack =
                    PackId::from_object(&found.name).filter(|pack| sizes.get(pack) == Some(&found.bytes));
                packs.extend(pack.map(|pack| (pack, found.modified)));
            };
            self.0.objects.gather("packs/", None, add).await?;
            Ok(Examination {
                repository: self.clone(),
                reader: BaseReader::new(self.clone()),
                backup: Cut::with_partitions(backup, partitions),
                packs,
                damaged: self.damaged_packs().await?,
                _kept: kept,
            })
        })
    }
}

impl Examination {
    /// The backup, without its list of packs.
    pub fn backup(&self) -> &Manifest {
        &self.backup
    }

    /// When its newest pack was written. A later examination need not read the older ones again.
    pub fn newest_pack(&self) -> Timestamp {
        self.packs.values().copied().max().unwrap_or(Timestamp(0))
    }

    /// Loads a group into a new store in `dir`.
    pub async fn load(&self, group: u32, dir: PathBuf) -> Result<Store, RepositoryError> {
        let store = blocking(move || Store::open_with_cache(&dir, Arc::new(NoBodies), CACHE_BYTES)).await?;
        self.advance(&store, group, Cut::of_backup(&self.backup)).await?;
        Ok(store)
    }

    /// How far the archive of a group is from this log index.
    pub async fn shipment(&self, group: u32, index: u64) -> Result<Shipment, RepositoryError> {
        let from = self.backup.group(group).map_or(0, |copy| copy.log_index);
        let listed = runs::list(&self.repository, &self.backup.cluster.uid, group, from, index).await?;
        Ok(match runs::end(from, &listed) {
            end if end >= index => Shipment::Complete,
            end if listed.iter().any(|run| run.last > end) => Shipment::Gap(end + 1),
            _ => Shipment::Pending,
        })
    }

    /// Replays the archive onto a loaded group, up to this log index.
    pub async fn replay(&self, store: &Store, group: u32, index: u64) -> Result<(), RepositoryError> {
        let cut = Cut { positions: BTreeMap::from([(group, index)]), ..Cut::of_backup(&self.backup) };
        self.advance(store, group, cut).await
    }

    async fn advance(&self, store: &Store, group: u32, cut: Cut) -> Result<(), RepositoryError> {
        let follower = Follower::new(self.repository.clone(), store.clone(), Arc::default());
        follower.advance(&cut, &[group], Reload::IfNeeded).await
    }

    /// Checks that the backup holds these bodies, given by ascending id with their length and the hash that they must
    /// have.
    ///
    /// A body is read if its pack was written at `read_from` or later, or if the backup did not check it when it was
    /// written. For the others, the hash that was checked then and the length of the pack decide.
    pub async fn check_bodies(
        &self,
        group: u32,
        bodies: &[(BodyId, u32, Option<BodyHash>)],
        read_from: Timestamp,
        findings: &mut BodyFindings,
    ) -> Result<(), RepositoryError> {
        let ranges: Vec<_> =
            bodies.chunk_by(|some, other| some.0.0 / RUN_BODIES == other.0.0 / RUN_BODIES).collect();
        for bodies in ranges {
            let run = self.run(group, bodies[0].0.0 / RUN_BODIES).await?;
            let (mut unread, mut bytes) = (Vec::new(), 0);
            for &(id, len, hash) in bodies {
                let found = run.find(id.0).and_then(|body| Some((body.checked, run.blob(body)?.pack)));
                let Some((checked, pack)) = found else {
                    findings.fail(id, || "the backup does not list it".to_owned());
                    continue;
                };
                let Some(written) = self.packs.get(&pack) else {
                    findings.fail(id, || format!("{} is missing or truncated", pack.object()));
                    continue;
                };
                findings.unproven += u64::from(hash.is_none());
                if checked != hash || *written >= read_from || self.damaged.contains(&pack) {
                    unread.push((id, pack, hash));
                    bytes += u64::from(len);
                }
                if bytes >= BATCH_BYTES {
                    self.read_bodies(group, std::mem::take(&mut unread), findings).await?;
                    bytes = 0;
                }
            }
            self.read_bodies(group, unread, findings).await?;
        }
        Ok(())
    }

    /// Reads the records of a group without their redundant copies, which hide damage from [`Examination::load`].
    /// Returns the damaged packs, and marks them so that the next backup uploads their content again.
    pub async fn check_records(&self, group: u32) -> Result<BTreeSet<PackId>, RepositoryError> {
        let mut damaged = BTreeSet::new();
        let Some(root) = self.backup.group(group).and_then(|copy| copy.root) else { return Ok(damaged) };
        let plain = self.repository.read_blob(Kind::Root, &root).await?;
        let table: GroupRoot = decode(&root.pack.object(), &plain)?;
        let chunks = table.chunks.iter().map(|chunk| (Kind::Chunk, chunk.hash, chunk.at));
        let runs = table.runs.iter().map(|run| (Kind::Run, run.hash, run.at));
        let blobs = chunks.chain(runs).filter_map(|(kind, hash, at)| Some((kind, table.blob(hash, at)?)));
        for (kind, blob) in blobs.chain([(Kind::Root, root)]).collect::<Vec<_>>() {
            match self.repository.read_at(kind, &blob).await {
                Err(error) if error.is_damage() => damaged.extend([blob.pack]),
                read => drop(read?),
            }
        }
        self.mark(&damaged).await?;
        Ok(damaged)
    }

    /// See [`BaseReader::find_body`].
    pub async fn body(&self, group: u32, id: BodyId) -> Result<Option<Bytes>, RepositoryError> {
        self.reader.find_body(&self.backup, group, id).await
    }

    /// Empty if the group has no bodies in the range.
    async fn run(&self, group: u32, range: u64) -> Result<BodyRun, RepositoryError> {
        let Some(root) = self.backup.group(group).and_then(|copy| copy.root) else {
            return Ok(BodyRun::default());
        };
        let blob = self.reader.runs(root).await?.iter().find(|run| run.0 == range).map(|run| run.1);
        let Some(blob) = blob else { return Ok(BodyRun::default()) };
        BodyRun::decode(&blob.pack.object(), &self.repository.read_blob(Kind::Run, &blob).await?)
    }

    /// Marks the packs with unreadable bodies, so that the next backup uploads those again.
    async fn read_bodies(
        &self,
        group: u32,
        wanted: Vec<(BodyId, PackId, Option<BodyHash>)>,
        findings: &mut BodyFindings,
    ) -> Result<(), RepositoryError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let ids: Vec<BodyId> = wanted.iter().map(|body| body.0).collect();
        let mut damaged = BTreeSet::new();
        for ((id, pack, hash), read) in
            wanted.into_iter().zip(self.reader.read(&self.backup.id, group, &ids).await?)
        {
            match read {
                Ok(bytes) if hash.is_some_and(|hash| hash != hash_body(&bytes)) => {
                    findings.fail(id, || "the backup holds the bytes of another message".to_owned());
                }
                Ok(bytes) => findings.read_bytes += bytes.len() as u64,
                Err(reason) => {
                    findings.fail(id, || reason);
                    damaged.insert(pack);
                }
            }
        }
        self.mark(&damaged).await
    }

    async fn mark(&self, damaged: &BTreeSet<PackId>) -> Result<(), RepositoryError> {
        for pack in damaged.iter().filter(|pack| !self.damaged.contains(pack)).collect::<Vec<_>>() {
            self.repository.0.objects.put(&format!("damaged/{pack}"), Bytes::new()).await?;
        }
        Ok(())
    }
}
