//! Limits the threads that one kind of blocking work occupies.
//!
//! The runtime starts a thread for each piece of work that finds none idle, up to 512. A queue with thousands of
//! entries in flight would start all of them, and each keeps a stack and a cache of freed memory in the allocator.

use std::sync::Arc;

use tokio::{sync::Semaphore, task::JoinError};

/// Work waits for its turn in the order of its arrival. It must not wait for other work under the same limit.
pub struct ThreadLimit(Arc<Semaphore>);

impl ThreadLimit {
    /// For at most this many threads.
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Like [`tokio::task::spawn_blocking`]. Work that has begun keeps its turn if the caller gives up.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        // The semaphore is never closed.
        let turn = Arc::clone(&self.0).acquire_owned().await;
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc::channel, time::Duration};

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn work_waits_until_a_thread_is_free_even_if_its_caller_has_given_up() {
        let (limit, moment) = (ThreadLimit::new(1), Duration::from_millis(50));
        let (finish, finished) = channel::<()>();
        assert!(timeout(moment, limit.run(move || finished.recv())).await.is_err());

        assert!(timeout(moment, limit.run(|| ())).await.is_err());

        finish.send(()).unwrap();
        assert_eq!(limit.run(|| 7).await.unwrap(), 7);
    }
}
