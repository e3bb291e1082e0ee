//! Finds bodies in the packs that unfinished backups left behind, so that they need not be uploaded again. A group's
//! first backup also searches all other packs, because a restored cluster has the same mail as the lost one.
//!
//! A prune deletes only packs that no backup of any cluster refers to, and never runs during a backup. A backup may
//! therefore refer to any existing pack.

use std::cmp::Reverse;

use futures::{StreamExt, TryStreamExt, stream};
use quorumail_store::Timestamp;

use crate::{
    BlobRef, PackId, Repository, RepositoryError,
    format::Hash,
    known::{KNOWN_BODIES, KnownBodies},
    objects::Listed,
    pack,
    repository::READS_AT_ONCE,
};

/// How many of the newest packs are searched: 32 GiB.
const PACKS: usize = 2048;
/// The low bits of an index entry, which hold the number of its pack.
const NUMBER: u64 = PACKS as u64 - 1;
/// The most index entries, of 8 bytes each: enough for that many packs with messages of 24 KB.
const BODIES: usize = 1 << 21;
/// The limit for packs of finished backups, which must fit into the deduplication cache. A restore reorders bodies, so
/// tables of contents would otherwise be read repeatedly.
const FINISHED_BODIES: usize = KNOWN_BODIES;

/// An index of the bodies in packs that are newer than the newest backup, or in all packs. Full locations for millions
/// of bodies would take too much memory, so a pack's table of contents is read again on a match.
#[derive(Default)]
pub(crate) struct Leftovers {
    /// With their lengths.
    packs: Vec<(PackId, u64)>,
    /// The prefix of each body's hash, with the number of its pack in the low bits; ascending.
    bodies: Vec<u64>,
}

/// A candidate for the index.
struct ListedPack {
    pack: PackId,
    bytes: u64,
    /// By the clock of the store.
    modified: Timestamp,
}

fn keep_newest(packs: &mut Vec<ListedPack>) {
    packs.sort_unstable_by_key(|found| Reverse(found.modified));
    packs.truncate(PACKS);
}

impl Leftovers {
    /// `all` includes the packs that finished backups may refer to.
    pub(crate) async fn list(repository: &Repository, all: bool) -> Result<Self, RepositoryError> {
        let objects = &repository.0.objects;
        let newest = repository.manifest_objects().await?.into_iter().map(|backup| backup.modified).max();
        let unusable = repository.unusable_packs().await?;
        let is_left = |modified: Timestamp| newest.is_none_or(|newest| modified > newest);
        let mut packs = Vec::new();
        let add = |Listed { name, bytes, modified }: Listed| {
            let pack = PackId::from_object(&name).filter(|pack| !unusable.contains(pack));
            if let Some(pack) = pack.filter(|_| all || is_left(modified)) {
                packs.push(ListedPack { pack, bytes, modified });
            }
            if packs.len() >= 4 * PACKS {
                keep_newest(&mut packs);
            }
        };
        objects.gather("packs/", None, add).await?;
        keep_newest(&mut packs);
        let read = |ListedPack { pack, bytes, modified }: ListedPack| {
            let most = if is_left(modified) { BODIES } else { FINISHED_BODIES };
            async move {
                let bodies = bodies(repository, pack, bytes).await?;
                Ok::<_, RepositoryError>((pack, bytes, bodies, most))
            }
        };
        let mut left = Self::default();
        let mut found =
            stream::iter(packs.into_iter().map(read).collect::<Vec<_>>()).buffer_unordered(READS_AT_ONCE);
        while let Some((pack, bytes, bodies, most)) = found.try_next().await? {
            left.add(pack, bytes, &bodies, most);
        }
        left.bodies.sort_unstable();
        Ok(left)
    }

    /// Adds a pack, unless there would be more than `most` bodies.
    fn add(&mut self, pack: PackId, bytes: u64, bodies: &[BlobRef], most: usize) {
        if bodies.is_empty() || self.bodies.len() + bodies.len() > most {
            return;
        }
        let number = self.packs.len() as u64;
        self.packs.push((pack, bytes));
        self.bodies.extend(bodies.iter().map(|blob| start(&blob.hash) | number));
    }

    /// The length of an indexed pack.
    pub(crate) fn pack_bytes(&self, pack: PackId) -> Option<u64> {
        self.packs.iter().find(|(left, _)| *left == pack).map(|(_, bytes)| *bytes)
    }

    /// Whether a body may be in an indexed pack. False positives are possible.
    pub(crate) fn may_have(&self, hash: &Hash) -> bool {
        let start = start(hash);
        let from = self.bodies.partition_point(|body| *body < start);
        self.bodies.get(from).is_some_and(|body| body & !NUMBER == start)
    }

    /// Locates a body, and caches the others in its pack, which are likely to be needed next.
    pub(crate) async fn find(
        &self,
        repository: &Repository,
        hash: &Hash,
        known: &mut KnownBodies,
    ) -> Result<Option<BlobRef>, RepositoryError> {
        let start = start(hash);
        let from = self.bodies.partition_point(|body| *body < start);
        for body in self.bodies[from..].iter().take_while(|body| **body & !NUMBER == start) {
            let (pack, bytes) = self.packs[(body & NUMBER) as usize];
            let bodies = bodies(repository, pack, bytes).await?;
            let found = bodies.iter().find(|blob| blob.hash == *hash).copied();
            for blob in bodies {
                if known.get(&blob.hash).is_none() {
                    known.remember(blob);
                }
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// The prefix of a hash, with the bits for the pack number cleared.
fn start(hash: &Hash) -> u64 {
    let start = hash.first_chunk::<8>().expect("a hash has 32 bytes");
    u64::from_be_bytes(*start) & !NUMBER
}

/// The bodies in a pack; empty if the pack is damaged.
async fn bodies(repository: &Repository, pack: PackId, bytes: u64) -> Result<Vec<BlobRef>, RepositoryError> {
    match pack::bodies(repository, pack, bytes).await {
        Err(error) if error.is_damage() => {
            tracing::debug!(%error, "a leftover pack will not be reused");
            Ok(Vec::new())
        }
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BackupKey, Limits, Location, RepositoryConfig, pack::PackWriter, seal::Kind};

    #[tokio::test]
    async fn every_body_that_is_left_is_found_however_little_is_remembered() {
        let dir = tempfile::tempdir().unwrap();
        let location = Location::Directory(dir.path().join("repository"));
        let key = BackupKey::parse(&[0xf0; 32]).unwrap();
        let config = RepositoryConfig { location, key, limits: Limits::default() };
        let repository = Repository::create_or_open(config).await.unwrap();
        let keys = &repository.0.keys;
        let mut left = Vec::new();
        for pack in 0..20u8 {
            let mut writer = PackWriter::new(keys);
            for number in 0..5u8 {
                let plain = [pack, number];
                left.push(writer.add(Kind::Body, keys.hash(&plain), &plain));
            }
            writer.add(Kind::Chunk, keys.hash(b"state"), b"state");
            let (id, bytes) = writer.finish();
            repository.0.objects.put(&id.object(), bytes).await.unwrap();
        }
        let leftovers = Leftovers::list(&repository, false).await.unwrap();
        for blob in &left {
            let found = leftovers.find(&repository, &blob.hash, &mut KnownBodies::default()).await.unwrap();
            assert_eq!(found, Some(*blob));
            assert!(leftovers.pack_bytes(blob.pack).is_some());
        }
        let mut known = KnownBodies::default();
        let state = keys.hash(b"state");
        assert_eq!(leftovers.find(&repository, &state, &mut known).await.unwrap(), None);
        assert!(leftovers.find(&repository, &left[0].hash, &mut known).await.unwrap().is_some());
        assert!(left[..5].iter().all(|blob| known.get(&blob.hash) == Some(*blob)), "the whole pack is known");
    }
}
