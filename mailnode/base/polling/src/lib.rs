//! Pauses for tasks that poll. Waking a thread costs far more than a poll that finds nothing, so all such tasks of a
//! process wake at the same instants.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Instant, sleep_until};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// An idle node wakes at every multiple of this anyway, to send its pulses.
const TICK: Duration = Duration::from_millis(250);
/// A shorter sleep is exact.
const MIN_COARSE_SLEEP: Duration = Duration::from_secs(1);

/// Waits between two polls that are `interval` apart on average: at least half of it, and at most one and a half.
/// The interval should be a multiple of 250 ms.
pub async fn poll_pause(interval: Duration) {
    sleep_until(next_poll(interval)).await;
}

/// The end of a [`poll_pause`] that begins now.
pub fn next_poll(interval: Duration) -> Instant {
    let now = Instant::now();
    match Handle::current().runtime_flavor() {
        // The simulation has a clock of its own, and must repeat exactly.
        RuntimeFlavor::CurrentThread => now + interval,
        _ => now + pause(now.duration_since(*ORIGIN), interval),
    }
}

/// Sleeps for at most `duration`. From one second on, it ends up to 250 ms early, at an instant when other tasks wake.
/// Unlike [`poll_pause`], it suits any duration, and one that must not be exceeded.
pub async fn coarse_sleep(duration: Duration) {
    let now = Instant::now();
    let duration = match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => duration,
        _ => shortened(now.duration_since(*ORIGIN), duration),
    };
    sleep_until(now + duration).await;
}

/// The time from `elapsed` to the last tick within `duration`.
fn shortened(elapsed: Duration, duration: Duration) -> Duration {
    if duration < MIN_COARSE_SLEEP {
        return duration;
    }
    let past = (elapsed + duration).as_nanos() % TICK.as_nanos();
    duration - Duration::from_nanos(u64::try_from(past).unwrap_or(0))
}

/// The time from `elapsed` to the first multiple of `interval` that is at least half an interval away.
fn pause(elapsed: Duration, interval: Duration) -> Duration {
    let past = (elapsed + interval / 2).as_nanos() % interval.as_nanos().max(1);
    interval + interval / 2 - Duration::from_nanos(u64::try_from(past).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_at_a_multiple_of_its_interval_and_is_never_short() {
        let ms = Duration::from_millis;
        for (elapsed, end) in [(0, 250), (3, 250), (124, 250), (125, 500), (249, 500), (1001, 1250)] {
            assert_eq!(ms(elapsed) + pause(ms(elapsed), ms(250)), ms(end), "{elapsed}");
        }
    }

    #[test]
    fn a_coarse_sleep_ends_at_a_tick_and_is_never_long() {
        let ms = Duration::from_millis;
        for (elapsed, duration, end) in
            [(0, 2000, 2000), (3, 2000, 2000), (249, 1000, 1000), (100, 2403, 2500)]
        {
            assert_eq!(ms(elapsed) + shortened(ms(elapsed), ms(duration)), ms(end), "{elapsed}");
        }
        assert_eq!(shortened(ms(7), ms(300)), ms(300));
    }
}
