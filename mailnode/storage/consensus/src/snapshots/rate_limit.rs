//! A limit on bytes per second that all senders share.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Unused capacity accumulates for at most this long.
const BURST: Duration = Duration::from_millis(100);

/// Schedules bytes so that they do not exceed the rate.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    bytes_per_second: AtomicU64,
    /// When all scheduled bytes will have been sent.
    busy_until: Mutex<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> RateLimiter {
        RateLimiter {
            bytes_per_second: AtomicU64::new(bytes_per_second.max(1)),
            busy_until: Mutex::new(Instant::now()),
        }
    }

    /// Changes the rate for bytes that are scheduled from now on.
    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Relaxed);
    }

    /// Schedules this many bytes, in the order of the calls, and returns when they may be sent.
    pub(crate) fn turn(&self, bytes: usize) -> Instant {
        let mut busy_until = self.busy_until.lock();
        let now = Instant::now();
        let turn = (*busy_until).max(now.checked_sub(BURST).unwrap_or(now));
        *busy_until =
            turn + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.load(Relaxed) as f64);
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_together_keep_to_the_rate() {
        let limiter = RateLimiter::new(10 << 20);
        let begun = Instant::now();
        let last = (0..48).map(|_| limiter.turn(64 << 10)).last().expect("there were turns");
        // 3 MiB minus the last call's bytes, less the burst allowance.
        let needed = Duration::from_secs_f64(47.0 * 64.0 / 10_240.0) - BURST;
        assert!(last >= begun + needed, "the last turn comes {:?} after the first", last - begun);
        assert!(last <= Instant::now() + needed + BURST);
    }
}
