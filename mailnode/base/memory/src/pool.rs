//! A number of bytes that can be reserved.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{ALLOWANCE, Exhausted, Usage};

/// Longest wait for memory or spool space. An SMTP client waits ten minutes for the reply to its message (RFC 5321
/// 4.5.3.2.6), and storing the message takes time as well.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// A part of the budget, released when dropped. The default is empty.
#[derive(Debug, Default)]
#[must_use = "a reservation is released when it is dropped"]
pub struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    /// Its size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }
}

#[derive(Debug)]
pub(crate) struct Pool {
    capacity: u32,
    pub(crate) free: Arc<Semaphore>,
    pub(crate) demand: Demand,
}

/// Counts the requests that a pool could not serve at once.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    waiting: AtomicU64,
    exhausted: AtomicU64,
}

/// Counts as waiting until it is dropped.
pub(crate) struct Waiting<'a>(&'a Demand);

impl Demand {
    pub(crate) fn wait(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Relaxed);
        Waiting(self)
    }

    pub(crate) fn exhausted(&self) -> Exhausted {
        self.exhausted.fetch_add(1, Relaxed);
        Exhausted
    }

    pub(crate) fn usage(&self, pool: &'static str, capacity: u64, used: u64) -> Usage {
        Usage {
            pool,
            capacity,
            used,
            waiting: self.waiting.load(Relaxed),
            exhausted: self.exhausted.load(Relaxed),
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

impl Pool {
    pub(crate) fn new(capacity: usize) -> Self {
        let capacity = u32::try_from(capacity).unwrap_or(u32::MAX);
        Self { capacity, free: Arc::new(Semaphore::new(capacity as usize)), demand: Demand::default() }
    }

    /// Reserves without waiting. Up to [`ALLOWANCE`] always succeeds.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Result<Reservation, Exhausted> {
        if bytes <= ALLOWANCE {
            return Ok(Reservation::default());
        }
        let permit = u32::try_from(bytes).ok().and_then(|n| self.free.clone().try_acquire_many_owned(n).ok());
        permit.map(|permit| Reservation(Some(permit))).ok_or_else(|| self.demand.exhausted())
    }

    /// Waits in order of arrival. A request that is larger than the pool takes all of it.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Reservation, Exhausted> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.capacity);
        let _waiting = self.demand.wait();
        match tokio::time::timeout(WAIT_TIMEOUT, self.free.clone().acquire_many_owned(permits)).await {
            Ok(Ok(permit)) => Ok(Reservation(Some(permit))),
            _ => Err(self.demand.exhausted()),
        }
    }

    pub(crate) fn usage(&self, name: &'static str) -> Usage {
        let capacity = u64::from(self.capacity);
        self.demand.usage(name, capacity, capacity.saturating_sub(self.free.available_permits() as u64))
    }
}
