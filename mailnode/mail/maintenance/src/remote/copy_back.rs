//! Counts the remote bodies, and copies those that are not cold back to the journal, newest first.
//!
//! It keeps no state on disk: the table of bodies says what is left.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorumail_access::{disk::Disk, groups};
use quorumail_polling::coarse_sleep;
use quorumail_store::{Base, BodyId, RemotePage, Store, Timestamp};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Bases as _, Problem, blocking, health::Health, total_bytes};
use crate::mounted::Mounted;

/// Between checks whether the [`Scope`] has changed, and between retries.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// After a count, the next one waits this many times as long as it took.
const RECOUNT_FACTOR: u32 = 100;
/// Between attempts to copy bodies that the base has lost.
const LOSS_RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// Bytes that are fetched and synced together.
const BATCH_BYTES: u64 = 4 << 20;
/// The same while the node's replicas change: the journal's syncs wait behind that of a batch.
const BUSY_BATCH_BYTES: u64 = 1 << 20;
/// While the node's replicas change, a batch is followed by a pause this many times as long.
const BUSY_PAUSE_FACTOR: u32 = 3;
/// Bounds that pause, because a batch may have waited out an outage.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Space that is left for new mail: this fraction of the volume, up to [`MAX_HEADROOM`] bytes.
const HEADROOM_DIVISOR: u64 = 20;
const MAX_HEADROOM: u64 = 1 << 30;
const NEWEST: BodyId = BodyId(u64::MAX);

/// The inputs of a count. If they change, the work starts again.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Scope {
    pub(super) replaced_states: u64,
    pub(super) repositories: BTreeSet<String>,
    groups: Vec<u32>,
    cold_after: Option<Duration>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) counted: Option<Scope>,
    pub(super) problem: Option<Problem>,
}

pub(super) struct CopyBack {
    pub(super) store: Store,
    pub(super) mounted: Mounted,
    pub(super) disk: Arc<Disk>,
    pub(super) health: Arc<Health>,
    pub(super) progress: Arc<Mutex<Progress>>,
    pub(super) bytes_per_second: u64,
}

impl CopyBack {
    /// Never returns.
    pub(super) async fn run(self) {
        loop {
            if let Err(problem) = self.round().await {
                self.report(Some(problem));
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn report(&self, problem: Option<Problem>) {
        let mut progress = self.progress.lock();
        if let (None, Some(new)) = (&progress.problem, &problem) {
            tracing::warn!(error = %new.message, "remote bodies are not being copied back");
        }
        progress.problem = problem;
    }

    /// Counts and copies, and returns when the next count is due.
    async fn round(&self) -> Result<(), Problem> {
        let scope = self.scope().await?;
        self.progress.lock().counted.take_if(|counted| *counted != scope);
        let began = Instant::now();
        let pending = self.count(&scope).await?;
        let pause = CHECK_INTERVAL.max(began.elapsed() * RECOUNT_FACTOR);
        *self.progress.lock() = Progress { counted: Some(scope.clone()), problem: None };
        let work = async {
            // Without a base, no body can become remote.
            if scope.groups.is_empty() {
                return std::future::pending::<()>().await;
            }
            if pending.is_empty() {
                return coarse_sleep(pause).await;
            }
            let losses = self.health.metrics.damaged_bodies.get();
            self.copy_all(&scope, pending).await;
            if self.health.metrics.damaged_bodies.get() > losses {
                sleep(pause.max(LOSS_RETRY_INTERVAL)).await;
            }
        };
        tokio::select! {
            () = work => Ok(()),
            changed = self.wait_for_change(&scope) => changed,
        }
    }

    async fn scope(&self) -> Result<Scope, Problem> {
        let replaced_states = self.store.replaced_states();
        let bases = blocking(&self.store, Store::bases).await?;
        let cold_after = if bases.is_empty() { None } else { self.mounted.cold_after().await? };
        let (groups, repositories) = bases.into_iter().map(|(group, base)| (group, base.repository)).unzip();
        Ok(Scope { replaced_states, repositories, groups, cold_after })
    }

    async fn wait_for_change(&self, scope: &Scope) -> Result<(), Problem> {
        loop {
            coarse_sleep(CHECK_INTERVAL).await;
            if self.scope().await? != *scope {
                return Ok(());
            }
        }
    }

    /// Precedes the report that all is copied, after which an administrator may remove the repository.
    async fn checkpoint(&self) -> Result<(), Problem> {
        Ok(blocking(&self.store, Store::checkpoint).await?)
    }

    /// `None` if the group has left this node.
    async fn page(
        &self,
        group: u32,
        below: BodyId,
        bytes: u64,
    ) -> Result<Option<(Base, RemotePage)>, Problem> {
        let read = blocking(&self.store, move |store| {
            // In this order, so that the base holds the page's bodies.
            let page = store.remote_bodies(group, below, bytes)?;
            Ok(store.base(group)?.map(|base| (base, page)))
        });
        Ok(read.await?)
    }

    /// Sets the gauges, and returns the groups that have bodies to copy, each with the id below which they are.
    async fn count(&self, scope: &Scope) -> Result<VecDeque<(u32, BodyId)>, Problem> {
        let (mut bodies, mut bytes, mut pending_bytes, mut pending) = (0, 0, 0, VecDeque::new());
        for &group in &scope.groups {
            let (mut next, mut start) = (Some(NEWEST), None);
            while let Some(below) = next
                && let Some((base, mut page)) = self.page(group, below, u64::MAX).await?
            {
                next = page.next;
                bodies += page.bodies.len();
                bytes += total_bytes(&page.bodies);
                remove_cold(&mut page, &base, scope.cold_after, groups::now());
                pending_bytes += total_bytes(&page.bodies);
                start = start.or((!page.bodies.is_empty()).then_some((group, below)));
            }
            pending.extend(start);
        }
        let metrics = &self.health.metrics;
        if metrics.pending_bytes.get() > 0 {
            self.checkpoint().await?;
        }
        metrics.bodies.set(bodies as i64);
        metrics.bytes.set(bytes as i64);
        metrics.pending_bytes.set(pending_bytes as i64);
        Ok(pending)
    }

    /// The groups take turns, so that all users get their recent mail first.
    async fn copy_all(&self, scope: &Scope, mut pending: VecDeque<(u32, BodyId)>) {
        let mut changes = self.store.subscribe();
        while let Some((group, below)) = pending.pop_front() {
            let limit = if changes.is_empty() { BATCH_BYTES } else { BUSY_BATCH_BYTES };
            changes = changes.resubscribe();
            match self.copy_batch(scope, group, below, limit).await {
                Ok(next) => {
                    self.report(None);
                    pending.extend(next.map(|next| (group, next)));
                }
                Err(problem) => {
                    self.report(Some(problem));
                    pending.push_back((group, below));
                    sleep(CHECK_INTERVAL).await;
                }
            }
        }
    }

    /// Returns where the group's next batch starts.
    async fn copy_batch(
        &self,
        scope: &Scope,
        group: u32,
        below: BodyId,
        limit: u64,
    ) -> Result<Option<BodyId>, Problem> {
        let Some((base, mut page)) = self.page(group, below, limit).await? else { return Ok(None) };
        remove_cold(&mut page, &base, scope.cold_after, groups::now());
        if page.bodies.is_empty() {
            return Ok(page.next);
        }
        if self.disk.room_for_mail() <= MAX_HEADROOM.min(self.disk.size() / HEADROOM_DIVISOR) {
            let message = "the volume has no space for the remote mail; enlarge it".to_owned();
            return Err(Problem { reason: "DiskFull", message });
        }
        let (began, changes) = (Instant::now(), self.store.subscribe());
        let found = self.mounted.read(&base, group, &page.bodies).await?;
        self.health.record(group, &page.bodies, &found);
        // Ascending, as backups and exports will read them.
        let intact: Vec<_> = page
            .bodies
            .iter()
            .zip(found)
            .rev()
            .filter_map(|((id, _), body)| Some((*id, body.ok()?)))
            .collect();
        let (bodies, bytes) = (intact.len(), intact.iter().map(|(_, body)| body.len() as u64).sum::<u64>());
        blocking(&self.store, move |store| store.keep_remote(group, intact)).await?;
        let metrics = &self.health.metrics;
        if metrics.pending_bytes.get() <= bytes as i64 {
            self.checkpoint().await?;
        }
        metrics.copied_bytes.inc_by(bytes);
        metrics.bodies.sub(bodies as i64);
        metrics.bytes.sub(bytes as i64);
        metrics.pending_bytes.sub(bytes as i64);
        if !changes.is_empty() {
            sleep(MAX_PAUSE.min(began.elapsed() * BUSY_PAUSE_FACTOR)).await;
        }
        sleep_until(began + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64))
            .await;
        Ok(page.next)
    }
}

/// Removes the bodies that stay remote. They include those that are nearly cold: a base's history is approximate, and
/// a body must not be dropped and copied back in turns.
fn remove_cold(page: &mut RemotePage, base: &Base, cold_after: Option<Duration>, now: Timestamp) {
    let Some(after) = cold_after else { return };
    let age = i64::try_from(after.as_millis() * 4 / 5).unwrap_or(i64::MAX);
    let last_cold = base.index_at(Timestamp(now.0.saturating_sub(age)));
    page.bodies.retain(|(id, _)| id.0 > last_cold);
    page.next = page.next.filter(|next| next.0 > last_cold);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cold_bodies_come_back_when_cold_storage_is_turned_off_or_its_age_is_raised() {
        let base = Base::new("r", "b", 9, Timestamp(0));
        for (after, is_copied) in [(None, true), (Some(200), true), (Some(110), false), (Some(50), false)] {
            let mut page = RemotePage::default();
            page.bodies.push((BodyId(9), 1));
            remove_cold(&mut page, &base, after.map(Duration::from_secs), Timestamp(100_000));
            assert_eq!(!page.bodies.is_empty(), is_copied, "{after:?}");
        }
    }
}
