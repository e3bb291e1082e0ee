//! Finds the message bodies that a backup refers to but cannot provide, without reading its intact packs.

use std::collections::{BTreeSet, HashSet};

use futures::future::BoxFuture;
use quorumail_store::BodyId;

use crate::{
    BaseReader, GroupManifest, Manifest, PackId, Repository, RepositoryError,
    format::{BodyRun, GroupRoot, decode},
    seal::Kind,
};

/// Packs that a message names; more are counted.
const MAX_NAMED: usize = 3;

/// The packs of a backup that are missing or truncated, or in which damage was found.
#[derive(Debug, Default)]
pub struct BadPacks {
    missing: BTreeSet<PackId>,
    /// They may also hold intact bodies.
    damaged: BTreeSet<PackId>,
}

impl BadPacks {
    /// Whether a group's backup refers to any of them.
    pub fn affect(&self, group: &GroupManifest) -> bool {
        group.packs.iter().any(|used| self.contains(used.pack))
    }

    fn contains(&self, pack: PackId) -> bool {
        self.missing.contains(&pack) || self.damaged.contains(&pack)
    }

    /// The names of the first few objects.
    pub fn names(&self) -> String {
        let all = || self.missing.union(&self.damaged);
        let more = all().count().saturating_sub(MAX_NAMED);
        let named = all().take(MAX_NAMED).map(|pack| pack.object());
        named.chain((more > 0).then(|| format!("{more} more"))).collect::<Vec<_>>().join(", ")
    }
}

impl Repository {
    /// Compares a backup's packs with a listing of the repository, and with the marks of damage.
    pub async fn bad_packs(&self, manifest: &Manifest) -> Result<BadPacks, RepositoryError> {
        let wanted: HashSet<PackId> = manifest.packs().map(|used| used.pack).collect();
        let sizes = self.pack_sizes(|pack| wanted.contains(&pack)).await?;
        let missing = manifest.packs().filter(|used| sizes.get(&used.pack) != Some(&used.bytes));
        let missing = missing.map(|used| used.pack).collect();
        let damaged = self.damaged_packs().await?.intersection(&wanted).copied().collect();
        Ok(BadPacks { missing, damaged })
    }

    /// Checks that a backup which was just taken has every body. It refers to a bad pack, or omits a body, only if no
    /// replica could provide that body.
    ///
    /// # Errors
    /// [`RepositoryError::Damaged`] with the number of bodies that it lacks, and all errors of the repository.
    pub fn check_bodies<'a>(&'a self, manifest: &'a Manifest) -> BoxFuture<'a, Result<(), RepositoryError>> {
        Box::pin(async move {
            let (bad, mut lost) = (self.bad_packs(manifest).await?, 0);
            for group in &manifest.groups {
                lost += self.lacking_bodies(group, &bad).await?;
            }
            if lost == 0 {
                return Ok(());
            }
            let place = match bad.names() {
                names if names.is_empty() => "the volumes or the previous repository".to_owned(),
                names => names,
            };
            let what = format!(
                "it was written and holds all other mail, but lacks {lost} message bodies whose only copy is missing \
                 or unreadable in {place}. `quorumail verify --full` names their mailboxes. Put the objects back \
                 from an earlier version of the bucket, and back up again. If you delete those messages instead, this \
                 ends when they are purged from the deleted mail"
            );
            Err(RepositoryError::damaged(format!("backup {}", manifest.id), what))
        })
    }

    async fn lacking_bodies(&self, group: &GroupManifest, bad: &BadPacks) -> Result<u64, RepositoryError> {
        let Some(blob) = &group.root else { return Ok(0) };
        let root: GroupRoot = decode(&blob.pack.object(), &self.read_blob(Kind::Root, blob).await?)?;
        let is_bad = |number: u32| root.packs.get(number as usize).is_none_or(|pack| bad.contains(pack.id));
        let mut lost = 0;
        for entry in &root.runs {
            if !entry.is_incomplete() && !entry.uses.iter().any(|(pack, _)| is_bad(*pack)) {
                continue;
            }
            let mut intact = 0;
            if let Some(table) = root.blob(entry.hash, entry.at) {
                let run = BodyRun::decode(&table.pack.object(), &self.read_blob(Kind::Run, &table).await?)?;
                let places = run.bodies.iter().filter_map(|body| run.blob(body));
                intact = places.filter(|place| !bad.contains(place.pack)).count() as u64;
            }
            lost += u64::from(entry.bodies).saturating_sub(intact);
        }
        Ok(lost)
    }
}

impl BaseReader {
    /// Counts those of `ids` that are lost with the `bad` packs of `base`. Reads only bodies in damaged packs.
    ///
    /// # Errors
    /// When the repository is unavailable.
    pub fn count_lost<'a>(
        &'a self,
        base: &'a Manifest,
        group: u32,
        ids: &'a [BodyId],
        bad: &'a BadPacks,
    ) -> BoxFuture<'a, Result<u64, RepositoryError>> {
        Box::pin(async move {
            let places = match self.locate(&base.id, group, ids).await {
                // A body cannot be read without the table that locates it.
                Err(error) if error.is_damage() => return Ok(ids.len() as u64),
                located => located?,
            };
            let mut lost = 0;
            for (id, place) in ids.iter().zip(places) {
                let is_lost = match place {
                    Some(place) if bad.missing.contains(&place.pack) => true,
                    Some(place) if bad.damaged.contains(&place.pack) => {
                        self.read(&base.id, group, std::slice::from_ref(id)).await?.iter().any(Result::is_err)
                    }
                    Some(_) => false,
                    None => true,
                };
                lost += u64::from(is_lost);
            }
            Ok(lost)
        })
    }
}
