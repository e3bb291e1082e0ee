//! Limits the rate of blocking background I/O.

use std::{
    ops::ControlFlow,
    thread,
    time::{Duration, Instant},
};

use tokio_util::sync::CancellationToken;

/// Time that was not used is saved up to this much.
const BURST: Duration = Duration::from_millis(100);
/// Shorter delays add up first, so that small records do not cost a wake-up each.
const MIN_SLEEP: Duration = Duration::from_millis(5);
/// The longest sleep between two checks for shutdown.
const MAX_SLEEP: Duration = Duration::from_millis(100);

/// Paces one thread. The time that the I/O itself takes counts, so a rate that the disk can deliver is reached.
pub(crate) struct Pacer {
    /// When all bytes so far have had their time.
    due: Instant,
}

impl Pacer {
    pub(crate) fn start() -> Self {
        Self { due: Instant::now() }
    }

    /// Accounts for `bytes` and sleeps if the thread is ahead of the rate. Breaks when the node stops.
    pub(crate) fn pace(
        &mut self,
        bytes: u64,
        bytes_per_second: u64,
        stop: &CancellationToken,
    ) -> ControlFlow<()> {
        let mut left = self.delay(bytes, bytes_per_second, Instant::now());
        while left >= MIN_SLEEP && !stop.is_cancelled() {
            thread::sleep(left.min(MAX_SLEEP));
            left = self.due.saturating_duration_since(Instant::now());
        }
        if stop.is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn delay(&mut self, bytes: u64, bytes_per_second: u64, now: Instant) -> Duration {
        let start = self.due.max(now.checked_sub(BURST).unwrap_or(now));
        self.due = start + Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        self.due.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_time_of_the_reads_counts_towards_the_rate() {
        let mut pacer = Pacer::start();
        let start = pacer.due;
        assert_eq!(pacer.delay(1000, 1000, start + SECOND / 20), SECOND - SECOND / 20);
        assert_eq!(pacer.delay(500, 1000, start + SECOND + SECOND / 20), SECOND / 2 - SECOND / 20);
    }

    #[test]
    fn a_long_stall_is_not_made_up_for() {
        let mut pacer = Pacer::start();
        let later = pacer.due + 60 * SECOND;
        assert_eq!(pacer.delay(1000, 1000, later), SECOND - BURST);
    }

    #[test]
    fn shutdown_ends_the_wait() {
        let stop = CancellationToken::new();
        stop.cancel();
        assert!(Pacer::start().pace(1 << 20, 1, &stop).is_break());
    }
}
