//! The rate limit that all moves of a driver share.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// What a command costs besides its bytes, so that small messages do not flood a partition's log.
pub(crate) const COMMAND_COST: u64 = 4096;
/// What writing or removing a key costs.
pub(crate) const KEY_COST: u64 = 256;

pub(crate) struct Pace {
    bytes_per_second: u64,
    /// When everything admitted so far has had its time.
    free_at: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), free_at: Mutex::new(Instant::now()) }
    }

    /// Waits for the turn of this many bytes.
    pub(crate) async fn admit(&self, bytes: u64) {
        let turn = {
            let mut free_at = self.free_at.lock();
            let turn = (*free_at).max(Instant::now());
            *free_at =
                turn + Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / self.bytes_per_second);
            turn
        };
        sleep_until(turn).await;
    }
}
