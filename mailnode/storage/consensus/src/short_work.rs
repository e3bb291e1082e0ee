//! Runs blocking work that is usually short on the runtime's own threads, which saves three thread wake-ups. ADR 87.
//!
//! Such work may hang on the disk. Heartbeats, pulses and clients must still be served then, so:
//! - at most half of the runtime's threads run it at a time, and none if there is only one;
//! - it runs in a task of its own, because tokio keeps the task that was woken last for the thread that woke it;
//! - a sentinel wakes another thread, because the one that hangs may have been watching the sockets and timers.

use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinError;

use crate::runtime::offload;

/// The longest time for which hanging work can keep a node from its sockets and timers: half a heartbeat.
const SENTINEL_INTERVAL: Duration = Duration::from_millis(50);

/// Clones share the limit.
#[derive(Clone)]
pub(crate) struct ShortWork(Arc<Semaphore>);

/// The right to occupy one of the runtime's threads.
pub(crate) struct Turn(OwnedSemaphorePermit);

impl ShortWork {
    /// For the runtime that this is called on.
    pub(crate) fn new() -> ShortWork {
        let runtime = Handle::current();
        let threads = runtime.metrics().num_workers() / 2;
        let free = Arc::new(Semaphore::new(0));
        let watched = Arc::downgrade(&free);
        let sentinel = move || watch(&watched, threads, &runtime);
        if threads > 0 && thread::Builder::new().name("sentinel".to_owned()).spawn(sentinel).is_ok() {
            free.add_permits(threads);
        }
        ShortWork(free)
    }

    /// `None` if the work must go to a blocking thread.
    pub(crate) fn try_turn(&self) -> Option<Turn> {
        Arc::clone(&self.0).try_acquire_owned().ok().map(Turn)
    }

    /// Runs `work` in a [`Turn`] if it `is_short` and one is free, and otherwise as [`offload`] does.
    pub(crate) async fn run<T, F>(&self, is_short: bool, work: F) -> Result<T, JoinError>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        match is_short.then(|| self.try_turn()).flatten() {
            Some(turn) => turn.run(work).await,
            None => offload(work).await,
        }
    }
}

impl Turn {
    /// Like [`offload`], and usually on the caller's thread.
    pub(crate) async fn run<T, F>(self, work: F) -> Result<T, JoinError>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let Turn(permit) = self;
        let run = async move {
            let _permit = permit;
            work()
        };
        tokio::spawn(run).await
    }
}

/// Spawns an empty task whenever work is in progress. The thread that runs it goes on to watch the sockets and timers.
fn watch(free: &Weak<Semaphore>, threads: usize, runtime: &Handle) {
    loop {
        thread::sleep(SENTINEL_INTERVAL);
        let Some(free) = free.upgrade() else { return };
        if free.available_permits() < threads {
            runtime.spawn(async {});
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn short_work_runs_in_a_task_while_long_work_is_offloaded() {
        let short_work = ShortWork::new();
        let (finish, finished) = channel::<()>();
        let mut long = Box::pin(short_work.run(false, move || finished.recv()));
        assert!(futures::poll!(&mut long).is_pending());

        let observer = short_work.clone();
        let has_taken_the_turn = short_work.run(true, move || observer.try_turn().is_none()).await;

        assert!(has_taken_the_turn.unwrap());
        finish.send(()).unwrap();
        assert_eq!(long.await.unwrap(), Ok(()));
    }

    #[test]
    fn timers_and_woken_tasks_run_while_work_hangs() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_time().build();
        let runtime = runtime.unwrap();
        let short_work = runtime.block_on(async { ShortWork::new() });
        for wakes_a_task in [false, true] {
            let (short_work, (release, released)) = (short_work.clone(), channel());
            let (wake, woken) = tokio::sync::oneshot::channel();
            runtime.spawn(async move {
                match wakes_a_task {
                    true => woken.await.unwrap(),
                    false => tokio::time::sleep(3 * SENTINEL_INTERVAL).await,
                }
                release.send(()).unwrap();
            });
            let hanging = runtime.spawn(async move {
                // All threads fall asleep, and the one that watches the timers continues here.
                tokio::time::sleep(SENTINEL_INTERVAL).await;
                let _ = wakes_a_task.then(|| wake.send(()));
                short_work.try_turn().unwrap().run(move || released.recv_timeout(TIMEOUT)).await.unwrap()
            });
            assert_eq!(runtime.block_on(hanging).unwrap(), Ok(()));
        }
    }
}
