//! Reads one replica's old bodies back from its base, and drops the local copies of those that match.

use std::time::Duration;

use quorumail_backup::BackupId;
use quorumail_store::{Base, BodyId};

use super::{Context, Failure, indexing::COLD_PAUSES, throttle::Throttle};

#[derive(Default)]
pub(super) struct Dropping {
    /// Bodies with lower ids have been examined.
    next: u64,
    /// The first body that had to stay, and the base's backup at that time. The next base is a reason to try again.
    first_kept: Option<(BodyId, String)>,
}

impl Dropping {
    /// Drops the bodies up to the log index `horizon`, which are indexed, for as long as the setting is `after`.
    pub(super) async fn run(
        &mut self,
        context: &Context,
        group: u32,
        (after, horizon): (Duration, u64),
        throttle: &mut Throttle,
    ) -> Result<(), Failure> {
        let Some(base) = context.store(move |store| store.base(group)).await? else { return Ok(()) };
        self.rewind(&base.backup);
        if self.next > horizon {
            return Ok(());
        }
        let undelivered = context.store(move |store| store.undelivered_bodies(group)).await?;
        while self.next <= horizon {
            let ids = self.next..=horizon;
            let page = context.store(move |store| store.local_bodies(group, ids)).await?;
            let (mut kept, old): (Vec<BodyId>, Vec<BodyId>) =
                page.bodies.into_iter().partition(|id| undelivered.contains(id));
            kept.extend(drop_page(context, group, &base, after, old).await?);
            // The store has dropped nothing if the base has advanced. The next pass repeats the page.
            if context.store(move |store| store.base(group)).await?.as_ref() != Some(&base) {
                break;
            }
            self.advance(page.next.unwrap_or(horizon + 1), &kept, &base.backup);
            throttle.pause(COLD_PAUSES).await;
        }
        Ok(())
    }

    fn rewind(&mut self, backup: &str) {
        if let Some((body, _)) = self.first_kept.take_if(|(_, tried)| tried.as_str() != backup) {
            self.next = body.0;
        }
    }

    fn advance(&mut self, next: u64, kept: &[BodyId], backup: &str) {
        self.next = next;
        if self.first_kept.is_none() {
            self.first_kept = kept.iter().min().map(|body| (*body, backup.to_owned()));
        }
    }
}

/// Returns the bodies that failed verification. It bypasses the cache, which proves nothing about the repository.
async fn drop_page(
    context: &Context,
    group: u32,
    base: &Base,
    after: Duration,
    ids: Vec<BodyId>,
) -> Result<Vec<BodyId>, Failure> {
    if ids.is_empty() {
        return Ok(ids);
    }
    let (backup, reader) = (base.backup.parse::<BackupId>()?, context.mounted.by_id(&base.repository).await?);
    let copies = reader.read(&backup, group, &ids).await?;
    // After the slow part: once copy-back has reported that all mail is back, nothing more may be dropped.
    if context.mounted.cold_after().await? != Some(after) {
        return Err(Failure("the settings of cold storage have changed".to_owned()));
    }
    let base = base.clone();
    let dropped = context
        .store(move |store| store.drop_verified(group, &base, ids.into_iter().zip(copies).collect()))
        .await?;
    context.metrics.dropped_bytes.inc_by(dropped.bytes);
    context.metrics.verification_failures.inc_by(dropped.failures.len() as u64);
    if let Some((_, reason)) = dropped.failures.first() {
        tracing::warn!(
            group,
            %backup,
            bodies = dropped.failures.len(),
            %reason,
            "old mail failed verification and stays on this node; verify the repository in full, then take a backup"
        );
    }
    Ok(dropped.failures.into_iter().map(|(id, _)| id).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_that_stayed_are_retried_once_for_each_base() {
        let mut dropping = Dropping::default();
        dropping.advance(10, &[BodyId(7), BodyId(4)], "first");
        dropping.advance(20, &[BodyId(15)], "first");
        dropping.rewind("first");
        assert_eq!(dropping.next, 20);
        dropping.rewind("second");
        assert_eq!(dropping.next, 4);
        dropping.advance(30, &[], "second");
        dropping.rewind("third");
        assert_eq!(dropping.next, 30);
    }
}
