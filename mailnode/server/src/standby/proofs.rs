//! Publishes the digests of a standby's groups, for the verification of its primary. ADR 54.

use std::collections::BTreeMap;

use quorumail_backup::{BackupId, Repository, StandbyDigests, follow::Cut};
use quorumail_maintenance::digests;
use quorumail_store::{MarkWatch, Store};

use super::{Problem, local_bodies::LocalBodies};

pub(super) struct Proofs {
    store: Store,
    marks: MarkWatch,
    digests: StandbyDigests,
    bodies: BTreeMap<u32, LocalBodies>,
    is_published: bool,
    /// The backup that was last digested without an archive.
    backup: Option<BackupId>,
}

impl Proofs {
    pub(super) fn new(store: &Store) -> Self {
        let (store, marks) = (store.clone(), store.watch_marks(None));
        Self {
            store,
            marks,
            digests: StandbyDigests::new(),
            bodies: BTreeMap::new(),
            is_published: true,
            backup: None,
        }
    }

    /// To be called when `groups` have reached `cut`.
    pub(super) async fn publish(
        &mut self,
        (repository, holder): (&Repository, &str),
        cut: &Cut,
        groups: &[u32],
    ) -> Result<(), Problem> {
        let mut captures = self.marks.take();
        // Without an archive no mark arrives, so the standby is compared with the backup that it has loaded.
        let is_backup =
            cut.base.groups.iter().all(|copy| cut.positions.get(&copy.group) == Some(&copy.log_index));
        if is_backup && self.backup.as_ref() != Some(&cut.base.id) {
            self.backup = Some(cut.base.id.clone());
            for group in groups {
                captures.extend(self.store.capture(*group)?.map(|capture| (*group, capture)));
            }
        }
        for (group, capture) in captures {
            let mut report =
                digests::examine(&self.store, group, capture, false).await.map_err(std::io::Error::other)?;
            let bodies = self.bodies.entry(group).or_default();
            bodies.suspect(std::mem::take(&mut report.bad));
            if let Some(owners) = bodies.check(&self.store, group, (repository, &cut.base)).await? {
                report.digest.add_corrupt_bodies(owners);
            }
            self.digests.insert(group, Some(report.digest));
            self.is_published = false;
        }
        if !self.is_published {
            for group in groups {
                self.digests.entry(*group).or_default();
            }
            // Without its pin, a verification overlooks this node, and a prune may delete its mail.
            if repository.pins().await?.iter().all(|pin| pin.holder != holder) {
                repository.share_pin(&cut.base.id, holder).await?;
            }
            repository.put_digests(holder, &self.digests).await?;
            self.is_published = true;
        }
        Ok(())
    }
}
