//! Work that is less urgent than all else here: mail comes first.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    thread,
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use tokio::sync::oneshot;

/// The least urgent that there is of what is not idle. nice(2).
#[cfg(target_os = "linux")]
const LEAST: i32 = 19;

/// Begins at once, in a thread of its own; what is answered is what it comes to. It goes on when that is dropped.
///
/// Not for what others wait for, as the writing of files: a sync of the journal may wait for what anybody writes to its disk. Nor must it
/// poll what a runtime reads and sends for it: threads that are started for files on the way are as little urgent, and serve mail later.
///
/// # Panics
/// When no thread can be made, as the runtime does for its own, and with what the work panicked with.
pub(crate) fn background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send {
    let (tell, done) = oneshot::channel::<Result<T, Box<dyn Any + Send>>>();
    let run = move || {
        yield_to_others();
        // Nobody may wait for it any more.
        let _ = tell.send(catch_unwind(AssertUnwindSafe(work)));
    };
    thread::Builder::new().name("backup".to_owned()).spawn(run).expect("a thread can be made");
    async {
        match done.await.expect("the thread answers however it ends") {
            Ok(done) => done,
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// Runs work that blocks on a thread of the runtime for such, with the priority of everybody.
///
/// # Panics
/// With what the work panicked with.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => resume_unwind(error.into_panic()),
    }
}

/// On Linux, alone, each thread has a nice value of its own (setpriority(2)); it never gets back what it gave up. Not the policy for idle
/// threads (sched(7)): their reads are idle as well, wait on a busy disk for ten seconds each, and whoever needs the same page waits with them.
#[cfg(target_os = "linux")]
fn yield_to_others() {
    if let Err(error) = rustix::process::setpriority_process(None, LEAST) {
        tracing::debug!(%error, "failed to lower the priority of a backup thread; it runs at the same priority as mail");
    }
}

#[cfg(not(target_os = "linux"))]
fn yield_to_others() {}

/// Processor time that the calling thread has taken so far.
pub(crate) fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("no thread has taken less than nothing")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn it_begins_at_once_and_answers() {
        let (begun, seen) = oneshot::channel();
        let answer = background(move || {
            begun.send(()).unwrap();
            7
        });
        seen.await.unwrap();
        assert_eq!(answer.await, 7);
    }

    #[tokio::test]
    #[should_panic(expected = "this went wrong")]
    async fn its_panic_is_told() {
        background(|| panic!("this went wrong")).await;
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_its_own_thread_gives_way() {
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(background(nice).await, LEAST);
        assert_eq!(nice(), before);
    }

    #[test]
    fn only_work_takes_processor_time() {
        let before = processor_time();
        thread::sleep(Duration::from_millis(50));
        assert!(processor_time() - before < Duration::from_millis(25));
        while processor_time() - before < Duration::from_millis(25) {}
    }
}
