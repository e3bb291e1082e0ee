//! Verifies that everything that backups refer to exists and is intact.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::{
    ArchiveEnd, BackupId, GroupManifest, Manifest, PackId, Repository, RepositoryError,
    archive::{RunInfo, runs_below, shipped_below},
    format::{BlobRef, BodyRun, GroupRoot, Hash, Place, RunEntry, decode},
    objects::Listed,
    pack,
    seal::Kind,
};

/// Packs and runs of the archive that are read at once; each pack is 16 MiB.
const PACKS_AT_ONCE: usize = 3;

/// What is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Which {
    /// All backups and the archive.
    All,
    /// One backup.
    Backup(BackupId),
}

/// How much is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Manifests, roots, state and tables of bodies. Packs of bodies are checked only for their existence and length.
    Structure,
    /// The structure, and a random sample of the packs in full.
    Sample {
        /// The share of the packs, from 0 to 100.
        percent: u8,
    },
    /// The structure, and every byte of every pack and of the archive.
    Full,
}

/// The progress of a verification.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct VerifyProgress {
    /// Packs and runs that were read in full.
    pub objects: u64,
    /// The final value of `objects`.
    pub total_objects: u64,
    /// Bytes of the objects that were read.
    pub bytes: u64,
    /// The final value of `bytes`.
    pub total_bytes: u64,
}

/// A damaged or missing object, and its impact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Damage {
    /// The object's name, below the prefix.
    pub object: String,
    /// What is wrong with it.
    pub what: String,
    /// The affected backups; empty if none depends on it.
    pub touches: Vec<Touched>,
}

/// The impact of a damaged object on one backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Touched {
    /// The affected backup.
    pub backup: BackupId,
    /// The affected group.
    pub group: u32,
    /// Messages, bodies or parts of large messages that cannot be restored as a result.
    pub messages: u64,
}

/// What a verification found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// Backups that were verified.
    pub backups: u64,
    /// Packs that they refer to.
    pub packs: u64,
    /// Packs and runs of the archive that were read in full.
    pub read_objects: u64,
    /// Bytes of these.
    pub read_bytes: u64,
    /// Damaged and missing objects, by name.
    pub damage: Vec<Damage>,
}

impl Findings {
    /// Whether nothing is damaged.
    pub fn is_good(&self) -> bool {
        self.damage.is_empty()
    }
}

impl Repository {
    /// Verifies backups. Damaged packs are marked, so that the next backup uploads their live data again. The header
    /// and the key slots are repaired from their copies.
    ///
    /// # Errors
    /// When the repository cannot be read at all. Damage is a finding, not an error.
    pub async fn verify(
        &self,
        which: Which,
        depth: Depth,
        progress: impl Fn(VerifyProgress) + Send + Sync,
    ) -> Result<Findings, RepositoryError> {
        self.within_deadline(async {
            let _kept = self.keep("a verification").await;
            let mut verifying = Verifying {
                repository: self,
                bad: BTreeMap::new(),
                missing: HashSet::new(),
                read: HashSet::new(),
                good: HashSet::new(),
            };
            let (manifests, packs) = verifying.manifests(&which).await?;
            let there = self.pack_sizes(|pack| packs.contains_key(&pack)).await?;
            for (pack, bytes) in &packs {
                match there.get(pack) {
                    Some(found) if found == bytes => {}
                    Some(found) => {
                        verifying.bad_pack(*pack, format!("it has {found} bytes instead of {bytes}"))
                    }
                    None => {
                        verifying.missing.insert(*pack);
                        verifying.bad_pack(*pack, "it is missing".to_owned());
                    }
                }
            }
            let is_chosen = |(pack, _): &(PackId, u64)| !verifying.is_bad(*pack) && depth.reads();
            let chosen: Vec<_> =
                packs.iter().map(|(pack, bytes)| (*pack, *bytes)).filter(is_chosen).collect();
            let archives = match depth {
                Depth::Full if which == Which::All => self.archives().await?,
                _ => Archives::new(),
            };
            let reporter = Reporter::new(&progress, &chosen, &archives);
            verifying.packs(chosen, &reporter).await?;
            for (cluster, group) in archives.keys() {
                verifying.runs(self.runs_from(cluster, *group, 0).await?, &reporter).await?;
            }
            verifying.shipped(&manifests, &archives).await?;
            if which == Which::All {
                verifying.gaps(&manifests).await?;
            }
            for (object, what) in self.repair().await? {
                verifying.bad.entry(object).or_default().whole = Some(what);
            }
            for manifest in &manifests {
                for group in &manifest.groups {
                    verifying.group(manifest, group).await?;
                }
                verifying.resources(manifest).await?;
                verifying.moved_mailboxes(manifest).await?;
            }
            verifying.mark().await?;
            let now = reporter.now();
            Ok(Findings {
                backups: manifests.len() as u64,
                packs: packs.len() as u64,
                read_objects: now.objects,
                read_bytes: now.bytes,
                damage: verifying.damage(),
            })
        })
        .await
    }

    async fn archives(&self) -> Result<Archives, RepositoryError> {
        let mut archives = Archives::new();
        let add = |found: Listed| {
            let Some(run) = RunInfo::from_object(&found.name, found.bytes) else { return };
            let (runs, bytes) = archives.entry((run.cluster_uid, run.group)).or_default();
            *runs += 1;
            *bytes += run.bytes;
        };
        self.0.objects.gather("archive/", None, add).await?;
        Ok(archives)
    }
}

/// Number and bytes of the runs that are archived, by cluster and group.
type Archives = BTreeMap<(String, u32), (u64, u64)>;

impl Depth {
    /// Whether the next pack is read in full.
    fn reads(self) -> bool {
        match self {
            Self::Structure => false,
            Self::Sample { percent } => rand::random_range(0..100) < percent,
            Self::Full => true,
        }
    }
}

struct Reporter<'a, P> {
    report: &'a P,
    objects: AtomicU64,
    bytes: AtomicU64,
    total: (u64, u64),
}

impl<'a, P: Fn(VerifyProgress)> Reporter<'a, P> {
    fn new(report: &'a P, packs: &[(PackId, u64)], archives: &Archives) -> Self {
        let packs = packs.iter().map(|(_, bytes)| (1, *bytes));
        let total =
            packs.chain(archives.values().copied()).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        Self { report, objects: AtomicU64::new(0), bytes: AtomicU64::new(0), total }
    }

    fn now(&self) -> VerifyProgress {
        let (total_objects, total_bytes) = self.total;
        let (objects, bytes) = (self.objects.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed));
        VerifyProgress { objects, total_objects, bytes, total_bytes }
    }

    fn add(&self, bytes: u64) {
        self.objects.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        (self.report)(self.now());
    }
}

/// A damaged object: the problem with all of it or with blobs by offset, and the impact.
#[derive(Default)]
struct Bad {
    whole: Option<String>,
    blobs: BTreeMap<u32, String>,
    touches: BTreeMap<(BackupId, u32), u64>,
}

struct Verifying<'a> {
    repository: &'a Repository,
    bad: BTreeMap<String, Bad>,
    /// Packs that are not there.
    missing: HashSet<PackId>,
    /// Packs that were read in full.
    read: HashSet<PackId>,
    /// Roots, chunks and runs that were read, or whose copies were.
    good: HashSet<BlobRef>,
}

impl Verifying<'_> {
    /// The manifests without their pack lists, and the length of each pack that they refer to.
    async fn manifests(
        &mut self,
        which: &Which,
    ) -> Result<(Vec<Manifest>, BTreeMap<PackId, u64>), RepositoryError> {
        let mut packs = BTreeMap::new();
        let mut split = |manifest: Manifest| {
            packs.extend(manifest.packs().map(|used| (used.pack, used.bytes)));
            manifest.without_packs()
        };
        let manifests = match which {
            Which::Backup(id) => match self.repository.any_manifest(id).await {
                Ok((manifest, _)) => vec![split(manifest)],
                Err(error) if error.is_damage() => {
                    self.bad.entry(id.object()).or_default().whole = Some(error.to_string());
                    Vec::new()
                }
                Err(error) => return Err(error),
            },
            Which::All => {
                let (mut manifests, unreadable) = self.repository.manifests(&mut split).await?;
                let (incomplete, damaged) =
                    self.repository.incomplete_manifests(|manifest, _| split(manifest)).await?;
                manifests.extend(incomplete);
                for bad in unreadable.into_iter().chain(damaged) {
                    self.bad.entry(format!("backups/{}", bad.id)).or_default().whole = Some(bad.reason);
                }
                manifests
            }
        };
        Ok((manifests, packs))
    }

    fn bad_pack(&mut self, pack: PackId, what: String) {
        self.bad.entry(pack.object()).or_default().whole = Some(what);
    }

    /// Whether the whole pack is bad.
    fn is_bad(&self, pack: PackId) -> bool {
        self.bad.get(&pack.object()).is_some_and(|bad| bad.whole.is_some())
    }

    async fn packs<P: Fn(VerifyProgress)>(
        &mut self,
        packs: Vec<(PackId, u64)>,
        reporter: &Reporter<'_, P>,
    ) -> Result<(), RepositoryError> {
        let repository = self.repository;
        let read = |(pack, bytes): (PackId, u64)| async move {
            let object = match repository.0.objects.get(&pack.object()).await {
                Ok(object) => object,
                Err(error) if error.is_damage() => return Ok((pack, bytes, Err(error))),
                Err(error) => return Err(error),
            };
            let checking = repository.clone();
            let checked =
                tokio::task::spawn_blocking(move || pack::check(&checking.0.keys, pack, &object)).await;
            match checked {
                Ok(checked) => Ok((pack, bytes, checked)),
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            }
        };
        let mut reads = stream::iter(packs).map(read).buffer_unordered(PACKS_AT_ONCE);
        while let Some((pack, bytes, checked)) = reads.try_next().await? {
            reporter.add(bytes);
            match checked {
                Ok(checked) if checked.bad.is_empty() => {}
                Ok(checked) => self.bad.entry(pack.object()).or_default().blobs.extend(checked.bad),
                Err(error) => self.bad_pack(pack, error.to_string()),
            }
            self.read.insert(pack);
        }
        Ok(())
    }

    async fn runs<P: Fn(VerifyProgress)>(
        &mut self,
        runs: Vec<RunInfo>,
        reporter: &Reporter<'_, P>,
    ) -> Result<(), RepositoryError> {
        let repository = self.repository;
        let read = |run: RunInfo| async move {
            let read = repository.read_archive_run(&run).await;
            (run, read)
        };
        let mut reads = stream::iter(runs).map(read).buffer_unordered(PACKS_AT_ONCE);
        while let Some((run, read)) = reads.next().await {
            reporter.add(run.bytes);
            let read = read.and_then(|plain| {
                crate::archive::commands(&run, &plain).try_for_each(|command| command.map(drop))
            });
            match read {
                Ok(()) => {}
                Err(error) if error.is_damage() => {
                    self.bad.entry(run.object()).or_default().whole = Some(error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Checks the progress reports of the clusters that have backups or runs.
    async fn shipped(&mut self, manifests: &[Manifest], archives: &Archives) -> Result<(), RepositoryError> {
        let archived = archives.keys().map(|(cluster, _)| cluster);
        let clusters: BTreeSet<&String> =
            manifests.iter().map(|manifest| &manifest.cluster.uid).chain(archived).collect();
        for cluster in clusters {
            for Listed { name, .. } in self.repository.0.objects.list(&shipped_below(cluster)).await? {
                match self.repository.read_shipped(&name).await {
                    Ok(_) => {}
                    Err(error) if error.is_damage() => {
                        self.bad.entry(name).or_default().whole = Some(error.to_string());
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// The gaps that keep the latest state of a cluster from being restored.
    async fn gaps(&mut self, manifests: &[Manifest]) -> Result<(), RepositoryError> {
        let clusters: BTreeSet<&String> = manifests.iter().map(|manifest| &manifest.cluster.uid).collect();
        for cluster in clusters {
            let Some(end) = self.repository.inventory(cluster).await?.latest() else { continue };
            for gap in &end.gaps {
                let objects = format!("{}{:020}-*", runs_below(cluster, gap.group), gap.first);
                self.bad.entry(objects).or_default().whole =
                    ArchiveEnd { gaps: vec![*gap], ..end.clone() }.problem();
            }
        }
        Ok(())
    }

    async fn group(&mut self, manifest: &Manifest, group: &GroupManifest) -> Result<(), RepositoryError> {
        let Some(blob) = group.root else { return Ok(()) };
        let touched = (manifest.id.clone(), group.group);
        let root = match self.check(Kind::Root, &blob).await? {
            Err(what) => Err(what),
            Ok(()) => self.read(Kind::Root, &blob).await?.and_then(|plain| {
                decode::<GroupRoot>(&blob.pack.object(), &plain).map_err(|error| error.to_string())
            }),
        };
        let root = match root {
            Ok(root) => root,
            Err(what) => {
                self.touch(&blob, what, &touched, group.counts.messages);
                return Ok(());
            }
        };
        for chunk in &root.chunks {
            let blob = self.blob(&root, chunk.hash, chunk.at, manifest)?;
            if let Err(what) = self.check(Kind::Chunk, &blob).await? {
                self.touch(&blob, what, &touched, chunk.messages.into());
            }
        }
        for run in &root.runs {
            self.run(manifest, &root, run, &touched).await?;
        }
        Ok(())
    }

    async fn run(
        &mut self,
        manifest: &Manifest,
        root: &GroupRoot,
        entry: &RunEntry,
        touched: &(BackupId, u32),
    ) -> Result<(), RepositoryError> {
        let blob = self.blob(root, entry.hash, entry.at, manifest)?;
        let uses_bad = entry.uses.iter().any(|(pack, _)| {
            root.packs.get(*pack as usize).is_none_or(|pack| self.bad.contains_key(&pack.id.object()))
        });
        if !uses_bad && !entry.is_incomplete() {
            if let Err(what) = self.check(Kind::Run, &blob).await? {
                self.touch(&blob, what, touched, entry.bodies.into());
            }
            return Ok(());
        }
        let run = self.read(Kind::Run, &blob).await?.and_then(|plain| {
            BodyRun::decode(&blob.pack.object(), &plain).map_err(|error| error.to_string())
        });
        match run {
            Ok(run) => {
                if entry.is_incomplete() {
                    let bad = self.bad.entry(manifest.id.object()).or_default();
                    bad.whole = Some("it lacks message bodies that were unreadable in its base".to_owned());
                    let omitted = u64::from(entry.bodies).saturating_sub(run.bodies.len() as u64);
                    *bad.touches.entry(touched.clone()).or_default() += omitted;
                }
                for blob in run.bodies.iter().filter_map(|body| run.blob(body)) {
                    if let Some(bad) = self.bad.get_mut(&blob.pack.object())
                        && (bad.whole.is_some() || bad.blobs.contains_key(&blob.offset))
                    {
                        *bad.touches.entry(touched.clone()).or_default() += 1;
                    }
                }
            }
            Err(what) => self.touch(&blob, what, touched, entry.bodies.into()),
        }
        Ok(())
    }

    async fn resources(&mut self, manifest: &Manifest) -> Result<(), RepositoryError> {
        let Some(resources) = &manifest.resources else { return Ok(()) };
        if let Err(what) = self.check(Kind::Resources, &resources.blob).await? {
            self.touch(&resources.blob, what, &(manifest.id.clone(), 0), 0);
        }
        Ok(())
    }

    async fn moved_mailboxes(&mut self, manifest: &Manifest) -> Result<(), RepositoryError> {
        let missing = match self.repository.missing_mailboxes(manifest).await {
            Ok(missing) if missing.is_empty() => return Ok(()),
            Ok(missing) => missing,
            // The check of the groups has reported it.
            Err(error) if error.is_damage() => return Ok(()),
            Err(error) => return Err(error),
        };
        let bad = self.bad.entry(manifest.id.object()).or_default();
        bad.whole = Some(format!(
            "it lacks mailboxes that were moved while it was taken ({}); take a new backup with this version",
            missing.len()
        ));
        for gap in missing {
            bad.touches.entry((manifest.id.clone(), gap.group)).or_default();
        }
        Ok(())
    }

    fn blob(
        &self,
        root: &GroupRoot,
        hash: Hash,
        at: Place,
        manifest: &Manifest,
    ) -> Result<BlobRef, RepositoryError> {
        root.blob(hash, at).ok_or_else(|| {
            RepositoryError::damaged(manifest.id.object(), "a root refers to a pack that is not in its table")
        })
    }

    /// Checks that a blob can be read. One in a pack that was read in full is not read again.
    async fn check(&mut self, kind: Kind, blob: &BlobRef) -> Result<Result<(), String>, RepositoryError> {
        let bad = self.bad.get(&blob.pack.object());
        if let Some(what) = bad.and_then(|bad| bad.whole.as_ref()) {
            return Ok(Err(what.clone()));
        }
        let is_bad = bad.is_some_and(|bad| bad.blobs.contains_key(&blob.offset));
        if self.good.contains(blob) || (!is_bad && self.read.contains(&blob.pack)) {
            return Ok(Ok(()));
        }
        Ok(self.read(kind, blob).await?.map(drop))
    }

    /// Reads a blob. If it is damaged, records that and reads its copy.
    async fn read(&mut self, kind: Kind, blob: &BlobRef) -> Result<Result<Bytes, String>, RepositoryError> {
        let what = match self.read_at(kind, blob).await? {
            Err(what) if kind.has_copy() => what,
            read => return Ok(read),
        };
        let copy = self.read_at(kind, &blob.copy()).await?;
        if copy.is_err() {
            return Ok(Err(what));
        }
        self.note(blob, what);
        self.good.insert(*blob);
        Ok(copy)
    }

    async fn read_at(
        &mut self,
        kind: Kind,
        blob: &BlobRef,
    ) -> Result<Result<Bytes, String>, RepositoryError> {
        match self.repository.read_at(kind, blob).await {
            Ok(plain) => {
                self.good.insert(*blob);
                Ok(Ok(plain))
            }
            Err(error) if error.is_damage() => Ok(Err(error.to_string())),
            Err(error) => Err(error),
        }
    }

    fn note(&mut self, blob: &BlobRef, what: String) -> &mut Bad {
        let bad = self.bad.entry(blob.pack.object()).or_default();
        if bad.whole.is_none() {
            bad.blobs.entry(blob.offset).or_insert(what);
        }
        bad
    }

    fn touch(&mut self, blob: &BlobRef, what: String, touched: &(BackupId, u32), messages: u64) {
        let bad = self.note(blob, what);
        *bad.touches.entry(touched.clone()).or_default() += messages;
    }

    /// Marks the damaged packs that exist, and unmarks those that turned out to be intact.
    async fn mark(&self) -> Result<(), RepositoryError> {
        for pack in self.repository.damaged_packs().await? {
            if self.read.contains(&pack) && !self.bad.contains_key(&pack.object()) {
                self.repository.0.objects.discard(&format!("damaged/{pack}")).await?;
            }
        }
        let bad = self.bad.keys().filter_map(|object| PackId::from_object(object));
        for pack in bad.filter(|pack| !self.missing.contains(pack)) {
            self.repository.0.objects.put(&format!("damaged/{pack}"), Bytes::new()).await?;
        }
        Ok(())
    }

    fn damage(self) -> Vec<Damage> {
        let damage = |(object, bad): (String, Bad)| {
            let Bad { whole, blobs, touches } = bad;
            let what = whole.unwrap_or_else(|| blobs.into_values().collect::<Vec<_>>().join("; "));
            let touched = |((backup, group), messages)| Touched { backup, group, messages };
            Damage { object, what, touches: touches.into_iter().map(touched).collect() }
        };
        self.bad.into_iter().map(damage).collect()
    }
}
