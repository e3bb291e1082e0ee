//! Fetches remote bodies for readers, in a pool of its own with bounded memory, queue and time.

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use quorumail_backup::{BaseBody, RepositoryError};
use quorumail_store::{BaseSource, BodyId, FetchedBodies, Fetching, WantedBodies};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout, timeout_at},
};

use super::{Bases, Problem, health::Health, total_bytes};

/// Fetches that may wait for the pool.
const MAX_WAITING: usize = 512;
/// The longest wait for the pool. With one [`READ_TIMEOUT`], it is shorter than a client's query may take.
const POOL_TIMEOUT: Duration = Duration::from_secs(3);
/// A read that takes longer starts an outage.
const READ_TIMEOUT: Duration = Duration::from_secs(6);
/// Replaces both during an outage, so that waiting readers do not pile up.
const OUTAGE_TIMEOUT: Duration = Duration::from_millis(500);
/// How much reading ahead may delay the needed bodies.
const AHEAD_TIMEOUT: Duration = Duration::from_millis(700);
/// Bytes that a fetch reserves for its connections and buffers.
const FETCH_OVERHEAD: u64 = 512 << 10;
/// Bodies in one read, in which neighbours share a request.
const BODIES_PER_READ: usize = 6;
/// Concurrent reads of the bodies that are read ahead.
const READS_AHEAD: usize = 6;

pub(super) struct FetchPool<B> {
    bases: B,
    health: Arc<Health>,
    capacity: u32,
    memory: Arc<Semaphore>,
    waiting: Semaphore,
}

impl<B: Bases> FetchPool<B> {
    pub(super) fn new(bases: B, health: Arc<Health>, bytes: usize) -> Self {
        let (capacity, memory) = (u32::try_from(bytes).unwrap_or(u32::MAX), Arc::new(Semaphore::new(bytes)));
        Self { bases, health, capacity, memory, waiting: Semaphore::new(MAX_WAITING) }
    }

    /// A fetch that is larger than the pool takes all of it.
    fn cost(&self, bodies: &[(BodyId, u32)]) -> u32 {
        (total_bytes(bodies) + FETCH_OVERHEAD).min(u64::from(self.capacity)) as u32
    }

    async fn reserve(&self, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let _waiting = self.waiting.try_acquire().ok()?;
        let limit = if self.health.outage().is_some() { OUTAGE_TIMEOUT } else { POOL_TIMEOUT };
        timeout(limit, Arc::clone(&self.memory).acquire_many_owned(bytes)).await.ok()?.ok()
    }

    async fn read_needed(&self, wanted: &WantedBodies) -> Result<Vec<BaseBody>, Problem> {
        let mut found = Vec::new();
        for bodies in wanted.bodies[..wanted.needed].chunks(BODIES_PER_READ) {
            let outage = self.health.outage();
            let limit = if outage.is_some() { OUTAGE_TIMEOUT } else { READ_TIMEOUT };
            let read =
                match (timeout(limit, self.bases.read(&wanted.base, wanted.group, bodies)).await, outage) {
                    (Ok(read), _) => read.map_err(Problem::from),
                    // The short timeout says nothing about the repository; the probe ends the outage.
                    (Err(_), Some(outage)) => return Err(outage),
                    (Err(_), None) => Err(Problem {
                        reason: "Unreachable",
                        message: format!("the repository did not respond within {limit:?}"),
                    }),
                };
            found.extend(read.inspect_err(|problem| self.health.set_outage(Some(problem.clone())))?);
        }
        Ok(found)
    }

    fn read_ahead<'a>(
        &'a self,
        wanted: &'a WantedBodies,
    ) -> BoxStream<'a, Result<Vec<BaseBody>, RepositoryError>> {
        let chunks = wanted.bodies[wanted.needed..].chunks(BODIES_PER_READ);
        let reads: Vec<_> =
            chunks.map(|bodies| self.bases.read(&wanted.base, wanted.group, bodies)).collect();
        stream::iter(reads).buffered(READS_AHEAD).boxed()
    }

    async fn run(&self, wanted: WantedBodies) -> Result<FetchedBodies, String> {
        let (needed, ahead) = wanted.bodies.split_at(wanted.needed);
        let reserved = self.reserve(self.cost(needed)).await.ok_or("too many reads are waiting for it")?;
        let mut found = self.read_needed(&wanted).await.map_err(|problem| problem.message)?;
        // Only with memory that no other reader waits for.
        let spare = Arc::clone(&self.memory).try_acquire_many_owned(self.cost(ahead)).ok();
        if spare.is_some() {
            let (mut reads, deadline) = (self.read_ahead(&wanted), Instant::now() + AHEAD_TIMEOUT);
            while let Ok(Some(Ok(bodies))) = timeout_at(deadline, reads.next()).await {
                found.extend(bodies);
            }
        }
        self.health.record(wanted.group, &wanted.bodies, &found);
        self.health.metrics.fetched_bytes.inc_by(found.iter().flatten().map(|body| body.len() as u64).sum());
        Ok(FetchedBodies::new(&wanted, found, (reserved, spare)))
    }
}

impl<B: Bases> BaseSource for FetchPool<B> {
    fn fetch(&self, wanted: WantedBodies) -> Fetching<'_> {
        Box::pin(
            async move { self.run(wanted).await.inspect_err(|_| self.health.metrics.fetch_failures.inc()) },
        )
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorumail_store::{Base, Timestamp};

    use super::*;
    use crate::{metrics::RemoteMetrics, remote::Reading};

    /// A read takes as many seconds as its first id says.
    struct SlowBases;

    impl Bases for SlowBases {
        fn read<'a>(&'a self, _: &'a Base, _: u32, bodies: &'a [(BodyId, u32)]) -> Reading<'a> {
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(bodies[0].0.0)).await;
                Ok(vec![Ok(Bytes::from_static(b"x")); bodies.len()])
            })
        }
    }

    fn pool(bytes: usize) -> FetchPool<SlowBases> {
        FetchPool::new(SlowBases, Arc::new(Health::new(RemoteMetrics::new(&Default::default()))), bytes)
    }

    fn wanted(id: u64) -> WantedBodies {
        WantedBodies::new(1, Base::new("r", "b", 99, Timestamp(0)), vec![(BodyId(id), 1)])
    }

    #[tokio::test(start_paused = true)]
    async fn readers_fail_fast_during_an_outage_and_the_first_success_ends_it() {
        let pool = pool(8 << 20);
        assert!(pool.fetch(wanted(99)).await.is_err());
        assert_eq!(pool.health.problem().unwrap().reason, "Unreachable");
        assert!(timeout(2 * OUTAGE_TIMEOUT, pool.fetch(wanted(99))).await.unwrap().is_err());
        assert!(pool.fetch(wanted(0)).await.is_ok());
        assert!(pool.fetch(wanted(2)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn slow_read_ahead_is_given_up() {
        let (pool, mut wanted) = (pool(8 << 20), wanted(0));
        wanted.bodies.push((BodyId(99), 1));
        assert!(timeout(2 * AHEAD_TIMEOUT, pool.fetch(wanted)).await.unwrap().is_ok());
        assert_eq!(pool.health.problem(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn fetched_bodies_count_against_the_pool_until_they_are_dropped() {
        let pool = pool(1000);
        let held = pool.fetch(wanted(0)).await.unwrap();
        assert!(pool.fetch(wanted(0)).await.is_err());
        assert_eq!(pool.health.problem(), None);
        drop(held);
        assert!(pool.fetch(wanted(0)).await.is_ok());
    }
}
