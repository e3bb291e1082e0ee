//! A bar on standard error for what takes longer than two seconds, where somebody sees it.

use std::{
    io::{self, IsTerminal as _},
    pin::pin,
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;

use crate::output::Format;

/// What is done sooner shows none.
const AFTER: Duration = Duration::from_secs(2);
/// How often it is asked how far something is that does not tell by itself.
const LOOK: Duration = Duration::from_millis(500);
/// Size, share, rate and time left.
const BYTES: &str = "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta} left";
/// Share and time since the beginning: what is counted does not go on evenly.
const COUNT: &str = "{msg} {wide_bar} {pos}/{len} {elapsed}";

/// How far something is.
pub(super) struct Bar {
    bar: ProgressBar,
    begun: Instant,
    is_shown: Mutex<bool>,
}

impl Bar {
    /// In bytes.
    pub(super) fn new() -> Self {
        Self::with(BYTES)
    }

    /// For things other than bytes.
    pub(super) fn counting() -> Self {
        Self::with(COUNT)
    }

    fn with(template: &str) -> Self {
        let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::hidden());
        let style = ProgressStyle::with_template(template).expect("the template is right");
        bar.set_style(style);
        Self { bar, begun: Instant::now(), is_shown: Mutex::new(false) }
    }

    /// Shows how far it is.
    pub(super) fn set(&self, done: u64, total: u64, message: String) {
        let mut is_shown = self.is_shown.lock();
        if !*is_shown && self.begun.elapsed() >= AFTER && io::stderr().is_terminal() {
            *is_shown = true;
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
            // The clock goes on during a long step.
            self.bar.enable_steady_tick(LOOK);
        }
        self.bar.set_length(total.max(done));
        self.bar.set_position(done);
        self.bar.set_message(message);
    }

    /// Takes the bar away.
    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
    }

    /// Reuses a cleared bar for the next step.
    pub(super) fn restart(&self) {
        self.bar.reset();
    }

    /// Since it was made.
    pub(super) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Shows how far some work is until it is done, and takes the bar away.
    async fn follow<T>(
        &self,
        work: impl Future<Output = T>,
        mut look: impl AsyncFnMut() -> (u64, u64, String),
    ) -> T {
        let mut work = pin!(work);
        loop {
            let next = async {
                tokio::time::sleep(LOOK).await;
                look().await
            };
            tokio::select! {
                biased;
                done = &mut work => {
                    self.clear();
                    return done;
                }
                (done, total, message) = next => self.set(done, total, message),
            }
        }
    }
}

/// Does some work, and shows how far it is where a person sees it: on a terminal, and not beside what is for programs. `look` tells how
/// many things are done, of how many, and what they are.
pub(super) async fn follow<T>(
    format: Format,
    work: impl Future<Output = T>,
    look: impl AsyncFnMut() -> (u64, u64, String),
) -> T {
    if format != Format::Table || !io::stderr().is_terminal() {
        return work.await;
    }
    Bar::with(COUNT).follow(work, look).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_is_looked_at_until_it_is_done() {
        let bar = Bar::with(COUNT);
        let (tell, mut told) = tokio::sync::mpsc::unbounded_channel::<u64>();
        let mut looks = 0;
        let work = async {
            // Ends only because somebody looked twice.
            while told.recv().await != Some(2) {}
            "done"
        };
        let look = async || {
            looks += 1;
            tell.send(looks).expect("the work goes on");
            (looks, 3, format!("look {looks}"))
        };
        assert_eq!(bar.follow(work, look).await, "done");
        assert_eq!((looks, bar.bar.length(), bar.bar.message().as_str()), (2, Some(3), "look 2"));
    }
}
