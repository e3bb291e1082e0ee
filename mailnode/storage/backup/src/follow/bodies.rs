//! Finds a single body in a repository, to replace a corrupt one.

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_store::{BodyId, Proposal};

use super::runs;
use crate::{BaseReader, Manifest, RepositoryError};

impl BaseReader {
    /// A body from a backup or, if it is newer, from the archive. `None` if neither has it. The caller must check its
    /// hash, because ids repeat after a fork.
    pub fn find_body<'a>(
        &'a self,
        backup: &'a Manifest,
        group: u32,
        id: BodyId,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RepositoryError>> {
        Box::pin(async move {
            if id.0 <= backup.group(group).map_or(0, |copy| copy.log_index) {
                return Ok(self.read(&backup.id, group, &[id]).await?.pop().and_then(Result::ok));
            }
            // A body's id is the log index of the command that brought it.
            let listed = runs::list(self.repository(), &backup.cluster.uid, group, id.0 - 1, id.0).await?;
            let Some(run) = listed.into_iter().find(|run| (run.first..=run.last).contains(&id.0)) else {
                return Ok(None);
            };
            let entry = runs::read(self.repository().clone(), run)
                .await?
                .into_iter()
                .find(|entry| entry.index == id.0);
            Ok(entry.and_then(|entry| Some(Proposal::decode(&entry.command).ok()?.body)))
        })
    }
}
