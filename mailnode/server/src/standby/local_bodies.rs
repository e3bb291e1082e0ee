//! Reads the bodies that a standby has from the archive, and replaces corrupt ones from the repository.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use quorumail_backup::{BaseReader, Manifest, Repository};
use quorumail_store::{BodyCheck, BodyId, MailboxId, Store, StoreError};

use super::Problem;

/// How long a group is read for each verification. The standby does not follow its source meanwhile.
const SLICE: Duration = Duration::from_secs(2);
/// With more, the volume must be replaced.
const MAX_CORRUPT: usize = 100;

/// How far the bodies of a group have been read.
#[derive(Debug, Default)]
pub(super) struct LocalBodies {
    /// The id at which the next slice starts.
    next: u64,
    corrupt: BTreeSet<BodyId>,
}

impl LocalBodies {
    /// Adds bodies whose segment is missing, short or unreadable to the next [`Self::check`].
    pub(super) fn suspect(&mut self, bodies: BTreeSet<BodyId>) {
        let room = MAX_CORRUPT.saturating_sub(self.corrupt.len());
        self.corrupt.extend(bodies.into_iter().take(room));
    }

    /// Reads the next slice. Returns the owners of the bodies that stay corrupt, if there are any.
    pub(super) async fn check(
        &mut self,
        store: &Store,
        group: u32,
        (repository, base): (&Repository, &Manifest),
    ) -> Result<Option<BTreeSet<MailboxId>>, Problem> {
        let (from, known) = (BodyId(self.next), self.corrupt.clone());
        (self.next, self.corrupt) =
            blocking(store, move |store| read_slice(store, group, from, known)).await?;
        let reader = BaseReader::new(repository.clone());
        for id in self.corrupt.clone() {
            let bytes = match reader.find_body(base, group, id).await {
                Err(error) if error.is_damage() => None,
                found => found?,
            };
            if let Some(bytes) = bytes
                && blocking(store, move |store| store.replace_body(group, id, bytes)).await?
            {
                tracing::error!(group, body = id.0, "a corrupt message body was repaired; check the disk");
                self.corrupt.remove(&id);
            }
        }
        if self.corrupt.is_empty() {
            return Ok(None);
        }
        let corrupt = self.corrupt.clone();
        Ok(Some(blocking(store, move |store| store.body_owners(group, &corrupt)).await?))
    }
}

/// Returns the id to continue at, and the corrupt bodies in the slice and among the `known` ones.
fn read_slice(
    store: &Store,
    group: u32,
    from: BodyId,
    known: BTreeSet<BodyId>,
) -> Result<(u64, BTreeSet<BodyId>), StoreError> {
    let (began, mut corrupt, mut next) = (Instant::now(), BTreeSet::new(), Some(from));
    let mut check = |id| -> Result<(), StoreError> {
        if corrupt.len() < MAX_CORRUPT && store.check_body(group, id)? == BodyCheck::Bad {
            corrupt.insert(id);
        }
        Ok(())
    };
    known.into_iter().try_for_each(&mut check)?;
    while let Some(from) = next {
        let page = store.body_hashes(group, from)?;
        next = page.next;
        for (id, ..) in page.bodies {
            check(id)?;
            if began.elapsed() >= SLICE {
                return Ok((id.0 + 1, corrupt));
            }
        }
    }
    Ok((0, corrupt))
}

async fn blocking<T: Send + 'static>(
    store: &Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Problem> {
    let store = store.clone();
    Ok(tokio::task::spawn_blocking(move || work(&store)).await.map_err(std::io::Error::other)??)
}
