//! What backups that were not finished have left: packs that no manifest names. Bodies in them need not be uploaded again.
//! The first backup of a group looks into the packs of all others too: a cluster that was restored has the mail of the one
//! that was lost.
//!
//! A prune removes packs that no backup of any cluster refers to, and none runs while a backup is made: so a backup may refer
//! to whatever is there.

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

/// Packs that are looked into, the newest; 32 GiB.
const PACKS: usize = 2048;
/// The last bits of what is kept of a body: the number of its pack.
const NUMBER: u64 = PACKS as u64 - 1;
/// Bodies that are found again, of 8 bytes each: as many as so many packs hold of mail of 24 KB.
const BODIES: usize = 1 << 21;
/// The same with packs of finished backups: as many as are remembered. A restore has put them into another order, and tables of
/// contents would be read again and again.
const FINISHED_BODIES: usize = KNOWN_BODIES;

/// Bodies in packs that came after the newest backup, or in all. Mail by the million would take too much memory with all that
/// is known of it: where a body lies in its pack is read again when it is wanted.
#[derive(Default)]
pub(crate) struct Leftovers {
    /// With their lengths.
    packs: Vec<(PackId, u64)>,
    /// The start of each body's hash and, in the last bits, the number of its pack; ascending.
    bodies: Vec<u64>,
}

/// A pack that may be looked into.
struct Found {
    pack: PackId,
    bytes: u64,
    /// By the clock of the store.
    modified: Timestamp,
}

fn keep_newest(packs: &mut Vec<Found>) {
    packs.sort_unstable_by_key(|found| Reverse(found.modified));
    packs.truncate(PACKS);
}

impl Leftovers {
    /// `all`: also packs that finished backups may refer to.
    pub(crate) async fn list(repository: &Repository, all: bool) -> Result<Self, RepositoryError> {
        let objects = &repository.0.objects;
        let newest = repository.manifest_objects().await?.into_iter().map(|backup| backup.modified).max();
        let unusable = repository.unusable_packs().await?;
        let is_left = |modified: Timestamp| newest.is_none_or(|newest| modified > newest);
        let mut packs = Vec::new();
        let add = |Listed { name, bytes, modified }: Listed| {
            let pack = PackId::from_object(&name).filter(|pack| !unusable.contains(pack));
            if let Some(pack) = pack.filter(|_| all || is_left(modified)) {
                packs.push(Found { pack, bytes, modified });
            }
            if packs.len() >= 4 * PACKS {
                keep_newest(&mut packs);
            }
        };
        objects.gather("packs/", None, add).await?;
        keep_newest(&mut packs);
        let read = |Found { pack, bytes, modified }: Found| {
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

    /// Length of a pack with bodies that are found.
    pub(crate) fn pack_bytes(&self, pack: PackId) -> Option<u64> {
        self.packs.iter().find(|(left, _)| *left == pack).map(|(_, bytes)| *bytes)
    }

    /// Whether it is worth while to look for a body.
    pub(crate) fn may_have(&self, hash: &Hash) -> bool {
        let start = start(hash);
        let from = self.bodies.partition_point(|body| *body < start);
        self.bodies.get(from).is_some_and(|body| body & !NUMBER == start)
    }

    /// Where a body lies. The others of its pack are remembered: they are wanted next.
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

/// The start of a hash, with room for the number of a pack.
fn start(hash: &Hash) -> u64 {
    let start = hash.first_chunk::<8>().expect("a hash has 32 bytes");
    u64::from_be_bytes(*start) & !NUMBER
}

/// The bodies in a pack; none when it cannot be used.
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
