//! Lets the node that ships a group check that the archive still leads from a backup to the last entry it shipped.

use futures::future::BoxFuture;

use super::runs;
use crate::{
    ArchiveGap, Manifest, Repository, RepositoryError,
    archive::{Point, RunInfo},
    gaps::first_gap,
};

/// Names in one response of S3.
const RUNS_PER_PAGE: usize = 1000;

/// Checks the archive of one group repeatedly.
#[derive(Debug, Default)]
pub struct ArchiveProbe {
    /// The run that was last read back.
    readable: Option<RunInfo>,
    listed: usize,
}

impl ArchiveProbe {
    /// Returns the first gap between `base` and log index `next`. Lists the runs in that range, and reads the first of
    /// them once, which shows whether the repository's key opens them.
    ///
    /// # Errors
    /// Damage if that run cannot be read, and all errors of the repository.
    pub fn check<'a>(
        &'a mut self,
        repository: &'a Repository,
        base: &'a Manifest,
        group: u32,
        next: u64,
    ) -> BoxFuture<'a, Result<Option<ArchiveGap>, RepositoryError>> {
        Box::pin(async move {
            let uid = &base.cluster.uid;
            let from = match base.group(group) {
                Some(copy) => Point { log_index: copy.log_index, at: copy.applied_at },
                None => {
                    // Replaces an announcement that was lost.
                    repository.announce_partition(uid, group, base.started).await?;
                    Point { log_index: 0, at: base.started }
                }
            };
            let last = next.saturating_sub(1);
            if last <= from.log_index {
                self.listed = 0;
                return Ok(None);
            }
            let listed = runs::list(repository, uid, group, from.log_index, last).await?;
            self.listed = listed.len();
            let first = runs::after(from.log_index, &listed).first().copied().cloned();
            if let Some(run) = first.filter(|run| self.readable.as_ref() != Some(run)) {
                repository.read_archive_run(&run).await?;
                self.readable = Some(run);
            }
            Ok(first_gap(group, from, &listed, next))
        })
    }

    /// The pages that the last check listed, at least 1. Callers space their checks in proportion.
    pub fn pages(&self) -> u32 {
        u32::try_from(self.listed / RUNS_PER_PAGE + 1).unwrap_or(u32::MAX)
    }
}
