//! Runs the state machine's queries: as [`ShortWork`] while they are quick, and otherwise on threads of their own.
//!
//! Each thread costs its stack and a cache of freed memory in the allocator. Limiting the queries in progress
//! does not limit the threads of the runtime's shared pool: on a busy machine, the next query arrives before the last
//! one's thread counts as idle, and starts another.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};

use crate::runtime::offload;
use crate::short_work::ShortWork;

const THREADS: usize = 16;
/// A query that has waited this long for a thread runs outside the pool: all may be waiting for the repair of a body.
const THREAD_TIMEOUT: Duration = Duration::from_secs(2);
/// A query that takes longer has probably waited for the disk, and may have kept other tasks waiting meanwhile.
const SLOW_QUERY: Duration = Duration::from_millis(2);
/// After a slow query, all go to the threads for this many times its duration, up to [`MAX_PAUSE`]. Slow ones then
/// occupy the runtime's threads for about a twentieth of the time.
const PAUSE_FACTOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(60);

pub(crate) struct QueryPool {
    short_work: ShortWork,
    /// Until then, no query is short work.
    paused_until: Arc<Mutex<Instant>>,
    free: Arc<Semaphore>,
    /// Only its blocking threads are used.
    threads: OnceLock<Option<Runtime>>,
}

impl QueryPool {
    pub(crate) fn new(short_work: ShortWork) -> Self {
        let paused_until = Arc::new(Mutex::new(Instant::now()));
        Self { short_work, paused_until, free: Arc::new(Semaphore::new(THREADS)), threads: OnceLock::new() }
    }

    /// Like [`offload`].
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, JoinError>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let is_paused = Instant::now() < *self.paused_until.lock();
        if !is_paused && let Some(turn) = self.short_work.try_turn() {
            let paused_until = Arc::clone(&self.paused_until);
            let timed = move || {
                let began = Instant::now();
                let (value, took) = (work(), began.elapsed());
                if took > SLOW_QUERY {
                    *paused_until.lock() = Instant::now() + (took * PAUSE_FACTOR).min(MAX_PAUSE);
                }
                value
            };
            return turn.run(timed).await;
        }
        let permit = timeout(THREAD_TIMEOUT, Arc::clone(&self.free).acquire_owned()).await;
        let caller = Handle::current();
        if let Ok(Ok(permit)) = permit
            && caller.runtime_flavor() != RuntimeFlavor::CurrentThread
            && let Some(threads) = self.threads.get_or_init(build)
        {
            // The permit goes with the work, which continues if the query is cancelled.
            let run = move || {
                let (_permit, _context) = (permit, caller.enter());
                work()
            };
            return threads.spawn_blocking(run).await;
        }
        offload(work).await
    }
}

fn build() -> Option<Runtime> {
    Builder::new_current_thread().max_blocking_threads(THREADS).thread_name("query").build().ok()
}

impl Drop for QueryPool {
    fn drop(&mut self) {
        // A plain drop would wait for the threads, which a task must not do.
        if let Some(threads) = self.threads.take().flatten() {
            threads.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;
    use std::thread;

    use futures::future::join_all;

    use super::*;

    /// One that runs nothing as short work.
    fn paused_pool() -> QueryPool {
        let pool = QueryPool::new(ShortWork::new());
        *pool.paused_until.lock() += Duration::from_hours(1);
        pool
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn queries_go_to_the_threads_for_a_while_after_a_slow_one() {
        let pool = QueryPool::new(ShortWork::new());
        let is_in_pool = || thread::current().name() == Some("query");
        let slow = move || {
            thread::sleep(Duration::from_millis(200));
            is_in_pool()
        };
        assert!(!pool.run(slow).await.unwrap());
        assert!(pool.run(is_in_pool).await.unwrap());

        *pool.paused_until.lock() = Instant::now();
        assert!(!pool.run(is_in_pool).await.unwrap());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn queries_stay_on_few_threads_when_the_shared_pool_has_many() {
        let barrier = Arc::new(Barrier::new(4 * THREADS));
        let wait = |barrier: Arc<Barrier>| offload(move || barrier.wait());
        join_all(vec![barrier; 4 * THREADS].into_iter().map(wait)).await;
        let (pool, mut used) = (paused_pool(), HashSet::new());
        for _ in 0..20 {
            let queries = (0..THREADS).map(|_| pool.run(|| thread::current().id()));
            used.extend(join_all(queries).await.into_iter().map(Result::unwrap));
        }
        assert!(used.len() <= THREADS, "{} threads", used.len());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_query_runs_while_all_threads_wait_for_it() {
        let (pool, barrier) = (paused_pool(), Arc::new(Barrier::new(THREADS + 1)));
        let query = |barrier: Arc<Barrier>| {
            pool.run(move || {
                barrier.wait();
                Handle::current().runtime_flavor()
            })
        };
        for flavor in join_all(vec![barrier; THREADS + 1].into_iter().map(query)).await {
            assert_eq!(flavor.unwrap(), RuntimeFlavor::MultiThread);
        }
    }
}
