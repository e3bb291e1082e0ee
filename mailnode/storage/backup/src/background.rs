//! Runs work at a low priority, so that mail comes first.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    thread,
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use tokio::sync::oneshot;

/// Starts `work` immediately on its own low-priority thread. The work continues if the future is dropped.
///
/// Do not use it for work that others wait on, such as writing files: a journal sync may wait for any write to its
/// disk. The work must not poll a runtime's I/O either: blocking threads that it spawns would inherit the low priority,
/// and serve mail later.
///
/// # Panics
/// If no thread can be spawned, as the runtime does, or if the work panics.
pub(crate) fn background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send {
    let (sender, done) = oneshot::channel::<Result<T, Box<dyn Any + Send>>>();
    let run = move || {
        yield_to_others();
        // The receiver may have been dropped.
        let _ = sender.send(catch_unwind(AssertUnwindSafe(work)));
    };
    thread::Builder::new().name("backup".to_owned()).spawn(run).expect("a thread can be made");
    async {
        match done.await.expect("the thread answers however it ends") {
            Ok(done) => done,
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// Runs blocking work on the runtime's blocking pool, at normal priority.
///
/// # Panics
/// If the work panics.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => resume_unwind(error.into_panic()),
    }
}

fn yield_to_others() {
    if let Err(error) = quorumail_os::lower_thread_priority() {
        tracing::debug!(%error, "failed to lower the priority of a backup thread; it runs at the same priority as mail");
    }
}

/// The CPU time that the calling thread has used.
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
        const LOWEST_PRIORITY: i32 = 19;
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(background(nice).await, LOWEST_PRIORITY);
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
