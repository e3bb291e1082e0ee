//! The random number with which this process signs its commands, so that the store can tell histories apart. ADR 53.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

/// A larger step of the wall clock may mean that a virtual machine was resumed from a snapshot of its memory.
const CLOCK_STEP: Duration = Duration::from_secs(5);

/// The number, and both clocks when it was chosen.
#[derive(Default)]
pub(crate) struct Proposer(Mutex<Option<(u64, Instant, Duration)>>);

impl Proposer {
    /// Never 0.
    pub(crate) fn id(&self) -> u64 {
        self.id_at(Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    fn id_at(&self, now: Instant, wall: Duration) -> u64 {
        let mut known = self.0.lock();
        match *known {
            Some((id, since, then))
                if (then + now.saturating_duration_since(since)).abs_diff(wall) < CLOCK_STEP =>
            {
                id
            }
            // A snapshot also repeats the state of the random number generator.
            _ => known.insert(((rand::random::<u64>() ^ wall.as_nanos() as u64).max(1), now, wall)).0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_keeps_its_number_until_its_clock_steps() {
        let (proposer, start, hour) = (Proposer::default(), Instant::now(), Duration::from_secs(3600));
        let first = proposer.id_at(start, hour);
        assert_eq!(proposer.id_at(start + hour, hour * 2), first);
        assert_ne!(proposer.id_at(start + hour, hour * 3), first);
    }
}
