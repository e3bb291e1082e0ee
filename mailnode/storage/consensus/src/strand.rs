//! Runs the tasks of replication one after another, in one tokio task. ADR 87.
//!
//! A write passes through a dozen small tasks on each node. As tokio tasks, each that wakes two others would also wake
//! another thread, which costs more than their work. Within a strand, a wake only appends to its queue.
//!
//! A task on a strand delays all others while it is polled, so it must neither block nor compute for long.

use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::coop::unconstrained;

/// After this many polls, which take a few milliseconds, the thread's other tokio tasks get their turn.
const POLLS_IN_A_TURN: usize = 512;

tokio::task_local! {
    static CURRENT: Strand;
}

/// A set of tasks that are polled in the order in which they were woken. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Strand(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    /// Each task is in here at most once.
    ready: VecDeque<Ready>,
    host: Host,
}

enum Ready {
    New(BoxFuture<'static, ()>),
    Woken(u64),
}

/// The tokio task that owns and polls the strand's tasks. It exists while there are any.
#[derive(Default)]
enum Host {
    #[default]
    Absent,
    /// It will look at the queue again without a wake.
    Busy,
    Waiting(Waker),
}

/// The waker of one task.
struct Ticket {
    number: u64,
    is_queued: AtomicBool,
    strand: Strand,
}

impl Wake for Ticket {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, SeqCst) {
            self.strand.push(Ready::Woken(self.number));
        }
    }
}

/// Why a task has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TaskError {
    #[error("the task panicked")]
    Panicked,
    #[error("the runtime has shut down")]
    Dropped,
}

/// The result of a task. Dropping it does not end the task.
pub(crate) struct Task<T>(oneshot::Receiver<Result<T, TaskError>>);

impl<T> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|result| result.unwrap_or(Err(TaskError::Dropped)))
    }
}

impl Strand {
    /// The strand of the running task or [scope](Strand::scope), and otherwise a new one.
    pub(crate) fn current() -> Strand {
        CURRENT.try_with(Clone::clone).unwrap_or_default()
    }

    /// Makes this the [current](Strand::current) strand for a future, which still runs in the caller's task.
    pub(crate) fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(&self, future: F) -> Task<F::Output> {
        let (sender, receiver) = oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
            // Most callers have dropped the receiver.
            let _ = sender.send(result.map_err(|_| TaskError::Panicked));
        });
        self.push(Ready::New(Box::pin(task)));
        Task(receiver)
    }

    fn push(&self, ready: Ready) {
        let mut queue = self.0.lock();
        if matches!((&queue.host, &ready), (Host::Absent, Ready::Woken(_))) {
            return;
        }
        queue.ready.push_back(ready);
        let host = std::mem::replace(&mut queue.host, Host::Busy);
        drop(queue);
        match host {
            Host::Absent => {
                let mut tasks = Tasks { strand: self.clone(), all: BTreeMap::new(), next_number: 0 };
                // The tasks would share one budget of tokio's, so that a busy stream could starve the heartbeats.
                tokio::spawn(self.scope(unconstrained(poll_fn(move |context| tasks.poll(context)))));
            }
            Host::Busy => {}
            Host::Waiting(waker) => waker.wake(),
        }
    }
}

/// The state of a host. It is dropped with the runtime, like tokio's own tasks.
struct Tasks {
    strand: Strand,
    all: BTreeMap<u64, (BoxFuture<'static, ()>, Arc<Ticket>)>,
    next_number: u64,
}

impl Tasks {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        for _ in 0..POLLS_IN_A_TURN {
            let mut queue = self.strand.0.lock();
            let Some(ready) = queue.ready.pop_front() else {
                if self.all.is_empty() {
                    queue.host = Host::Absent;
                    return Poll::Ready(());
                }
                queue.host = Host::Waiting(context.waker().clone());
                return Poll::Pending;
            };
            drop(queue);
            let number = match ready {
                Ready::New(future) => self.add(future),
                Ready::Woken(number) => number,
            };
            self.poll_task(number);
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn add(&mut self, future: BoxFuture<'static, ()>) -> u64 {
        let (number, strand) = (self.next_number, self.strand.clone());
        self.next_number += 1;
        self.all
            .insert(number, (future, Arc::new(Ticket { number, is_queued: AtomicBool::new(true), strand })));
        number
    }

    /// A task may be woken after its end, which does nothing or polls another one needlessly.
    fn poll_task(&mut self, number: u64) {
        let Some((future, ticket)) = self.all.get_mut(&number) else { return };
        ticket.is_queued.store(false, SeqCst);
        let waker = Waker::from(Arc::clone(ticket));
        if future.poll_unpin(&mut Context::from_waker(&waker)).is_ready() {
            self.all.remove(&number);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::{join_all, pending};
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn tasks_and_those_that_they_spawn_share_one_tokio_task() {
        let strand = Strand::default();
        strand.spawn(pending::<()>());
        let nested = || async { Strand::current().spawn(async { tokio::task::id() }).await.unwrap() };

        let mut ids = join_all((0..100).map(|_| strand.spawn(nested()))).await;
        ids.push(Ok(strand.scope(nested()).await));

        ids.dedup();
        assert_eq!(ids.len(), 1);
        assert_ne!(Ok(nested().await), ids[0], "outside the scope");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_wake_from_another_thread_is_lost_while_the_host_comes_and_goes() {
        let strand = Strand::default();
        let clients = (0..4).map(|_| {
            let strand = strand.clone();
            tokio::spawn(async move {
                for round in 0..2000 {
                    let (sender, mut receiver) = mpsc::channel(1);
                    let task = strand.spawn(async move { receiver.recv().await });
                    tokio::spawn(async move { sender.send(round).await });
                    assert_eq!(task.await, Ok(Some(round)));
                }
            })
        });
        let ended = tokio::time::timeout(Duration::from_secs(60), join_all(clients)).await;
        ended.expect("a wake was lost").into_iter().for_each(Result::unwrap);
    }

    #[tokio::test]
    async fn a_task_that_is_always_ready_starves_neither_the_strand_nor_the_runtime() {
        let strand = Strand::default();
        strand.spawn(poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
        let sleep = async { tokio::time::sleep(Duration::from_millis(1)).await };
        assert_eq!(strand.spawn(sleep).await, Ok(()));
    }

    #[tokio::test]
    async fn a_panic_ends_only_its_task() {
        let (strand, (sender, receiver)) = (Strand::default(), oneshot::channel());
        let other = strand.spawn(receiver);
        assert_eq!(strand.spawn(async { panic!("on purpose") }).await, Err::<(), _>(TaskError::Panicked));
        sender.send(7).unwrap();
        assert_eq!(other.await, Ok(Ok(7)));
    }

    #[test]
    fn the_end_of_the_runtime_drops_the_tasks() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let strand = Strand::default();
        let mut waiting = None;
        runtime.block_on(async {
            waiting = Some(strand.spawn(pending::<()>()));
            strand.spawn(async {}).await.unwrap();
        });
        drop(runtime);
        assert_eq!(waiting.unwrap().now_or_never(), Some(Err(TaskError::Dropped)));
    }
}
