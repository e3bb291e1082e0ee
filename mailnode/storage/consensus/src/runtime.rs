//! The runtime of consensus: tokio, with a seedable source of random numbers, and blocking work that stays in order on
//! a single thread.
//!
//! In production, random numbers come from the operating system, and blocking work runs on tokio's blocking threads.
//! The simulation runs on one thread with a seed, so that the same code produces the same history every time.

use std::cell::Cell;
use std::future::Future;
use std::time::{Duration, UNIX_EPOCH};

use futures::FutureExt;
use openraft::impls::TokioRuntime;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{AsyncRuntime, OptionalSend};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use crate::strand::{Strand, Task, TaskError};

thread_local! {
    /// The state of the seeded generator; `None` uses the operating system's randomness.
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
    /// With a seed, the zero of the wall clock of all simulated nodes.
    static SIMULATED_EPOCH: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// From now on the random numbers that consensus draws on this thread follow from `seed`.
#[cfg(feature = "simulation")]
pub fn seed_random_numbers(seed: u64) {
    SEED.set(Some(seed));
    SIMULATED_EPOCH.set(None);
}

/// The wall clock, in Unix microseconds. With a seed it follows the simulated time.
pub(crate) fn wall_clock() -> i64 {
    let elapsed = if SEED.get().is_some() {
        let epoch = SIMULATED_EPOCH.get().unwrap_or_else(Instant::now);
        SIMULATED_EPOCH.set(Some(epoch));
        epoch.elapsed()
    } else {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    };
    i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX)
}

/// A different number for every call. With a seed it is a Weyl sequence with the golden ratio, which the receiving
/// generator mixes.
pub(crate) fn random_number() -> u64 {
    match SEED.get() {
        None => rand::random(),
        Some(seed) => {
            SEED.set(Some(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)));
            seed
        }
    }
}

/// Runs blocking work without blocking this thread's other tasks. On a single-threaded runtime it runs inline, so that
/// the order of events does not depend on another thread.
///
/// # Errors
/// When the work panicked or the runtime is being shut down.
pub async fn offload<T, F>(work: F) -> Result<T, tokio::task::JoinError>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => Ok(work()),
        _ => tokio::task::spawn_blocking(work).await,
    }
}

type Seeded = DeterministicRng<TokioRuntime>;

/// The engine's runtime: tokio, except for the random numbers, and for tasks, which run on the current strand.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = TaskError;
    type JoinHandle<T: OptionalSend + 'static> = Task<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        Strand::current().spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        *join_error == TaskError::Panicked
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let seeded = Seeded::scope(random_number(), async { Seeded::thread_rng() });
        seeded.now_or_never().expect("nothing is waited for")
    }

    fn new(threads: usize) -> Self {
        Runtime(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    async fn spawn_blocking<F, T>(work: F) -> Result<T, std::io::Error>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        offload(work).await.map_err(std::io::Error::other)
    }
}
