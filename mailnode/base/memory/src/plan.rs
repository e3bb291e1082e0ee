//! Divides a node's memory limit among its buffers.

const MIB: u64 = 1024 * 1024;
/// The limit that is assumed for a node that has none, in bytes.
pub const DEFAULT_LIMIT: u64 = 2048 * MIB;
/// What a node needs whatever its limit: the program, the directory, and the index with its default cache.
const BASE: u64 = 128 * MIB;
/// The rest is divided into this many shares. Nine are left for connections, larger caches and the allocator.
const SHARES: u64 = 32;
/// No share is smaller, however low the limit is.
const MIN_SHARE: u64 = 2 * MIB;

/// The size of each buffer, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// The limit that the sizes are derived from.
    pub limit: u64,
    /// Messages being received.
    pub receive: usize,
    /// Responses being sent.
    pub send: usize,
    /// Reads from the store in progress.
    pub reads: usize,
    /// Small messages being replicated or parsed.
    pub small: usize,
    /// Large messages being replicated or parsed.
    pub large: usize,
    /// Password verification.
    pub passwords: usize,
    /// Recent log entries that consensus caches.
    pub log_cache: usize,
    /// Commands being proposed.
    pub proposals: usize,
    /// Messages being delivered from the queue.
    pub delivery: usize,
}

impl Plan {
    /// The sizes for a node that may use `limit` bytes.
    pub fn new(limit: u64) -> Self {
        let share = (limit.saturating_sub(BASE) / SHARES).max(MIN_SHARE);
        // Beyond the caps, more concurrent work would only lengthen the queue at the disk and delay heartbeats.
        let size = |shares: u64, cap_mib: u64| (shares * share).min(cap_mib * MIB) as usize;
        Self {
            limit,
            receive: size(1, 256),
            send: size(1, 64),
            reads: size(2, 48),
            small: size(2, 128),
            large: size(7, 256),
            passwords: size(2, 512),
            log_cache: size(2, 128),
            proposals: size(2, 128),
            delivery: size(4, 256),
        }
    }

    /// The size of the cache of remote bodies, and of the pool for fetching them. Only a node that reads such bodies
    /// uses them, out of the [unassigned](Plan::unassigned) bytes.
    pub fn remote(&self) -> usize {
        self.send.max(8 * MIB as usize)
    }

    /// Bytes of the limit that neither the base nor a buffer takes.
    pub fn unassigned(&self) -> u64 {
        let Self { limit, receive, send, reads, small, large, passwords, log_cache, proposals, delivery } =
            *self;
        let buffers = receive + send + reads + small + large + passwords + log_cache + proposals + delivery;
        limit.saturating_sub(BASE + buffers as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_buffers_together_fit_the_limit_with_room_for_connections() {
        for limit in [256 * MIB, 512 * MIB, DEFAULT_LIMIT, u64::MAX] {
            let Plan {
                receive, send, reads, small, large, passwords, log_cache, proposals, delivery, ..
            } = Plan::new(limit);
            let sum = receive + send + reads + small + large + passwords + log_cache + proposals + delivery;
            assert!(sum as u64 <= (limit - BASE) / 4 * 3, "{limit}: {sum}");
        }
    }
}
