//! How much of the volume the journal may take beyond the mail: retained Raft log, and spare segments.

use super::MIB;

/// The log gets this fraction of the volume.
const LOG_DIVISOR: u64 = 32;
/// Two segments, so that starting a new one does not purge everything that a restarting follower lacks.
const MIN_LOG_BYTES: u64 = 128 * MIB;
/// The retained log is read at startup.
const MAX_LOG_BYTES: u64 = 1024 * MIB;
/// One spare segment is kept for each of these bytes of the volume.
const VOLUME_PER_SPARE_SEGMENT: u64 = 8192 * MIB;
const MAX_SPARE_SEGMENTS: u64 = 8;

/// Derived when the node starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JournalSpace {
    /// Bytes of applied log that are retained for lagging followers.
    pub(crate) log_bytes: u64,
    /// Files of retired segments that are kept for reuse.
    pub(crate) spare_segments: usize,
}

impl JournalSpace {
    /// For a volume of this many bytes. An unknown size, 0, counts as large.
    pub(crate) fn new(volume: u64) -> Self {
        let volume = if volume == 0 { u64::MAX } else { volume };
        Self {
            log_bytes: (volume / LOG_DIVISOR).clamp(MIN_LOG_BYTES, MAX_LOG_BYTES),
            spare_segments: (volume / VOLUME_PER_SPARE_SEGMENT).clamp(1, MAX_SPARE_SEGMENTS) as usize,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_and_the_spare_segments_follow_the_volume_within_their_bounds() {
        for (gib, log_mib, spare_segments) in
            [(1, 128, 1), (10, 320, 1), (32, 1024, 4), (64, 1024, 8), (4096, 1024, 8), (0, 1024, 8)]
        {
            let expected = JournalSpace { log_bytes: log_mib * MIB, spare_segments };
            assert_eq!(JournalSpace::new(gib << 30), expected, "{gib}");
        }
    }
}
