//! Reads the format level and the partition layout from the Raft position that a backup stores with each group.
//!
//! `quorumail-consensus` writes the position, but the operator must not depend on it. A test in `quorumail-server`
//! keeps the two in agreement.

use quorumail_store::{KNOWN_LEVELS, TAGGED_LEVEL};

use crate::{GroupManifest, Manifest};

const POSITION_FORMAT: u8 = 2;

/// Term and index.
type LogId = Option<(u64, u64)>;
/// Its log entry, the sets of voters, and all members.
type Membership = (LogId, Vec<Vec<u64>>, Vec<u64>);

/// The level and, if the cluster has grown, its initial number of partitions.
fn parse(position: &[u8]) -> Option<(u32, Option<u32>)> {
    let fields = position.strip_prefix(&[POSITION_FORMAT])?;
    let ((_, _, level), layout) = postcard::take_from_bytes::<(LogId, Membership, u32)>(fields).ok()?;
    Some((level, postcard::from_bytes(layout).ok()))
}

impl GroupManifest {
    /// A format level that the group had reached before any command that follows the backup.
    pub fn level(&self) -> u32 {
        // A partition that was added after the backup, which is not possible at a lower level.
        if self.position.is_empty() {
            return TAGGED_LEVEL;
        }
        parse(&self.position).map_or(*KNOWN_LEVELS.start(), |(level, _)| level)
    }
}

impl Manifest {
    /// The number of partitions that the cluster was created with. Keys are hashed over these, so a cluster that loads
    /// the state must be configured with the same number.
    pub fn initial_partitions(&self) -> u32 {
        let recorded = self.group(0).and_then(|directory| parse(&directory.position)?.1);
        let copied = self.groups.iter().filter(|group| !group.position.is_empty());
        recorded.or_else(|| copied.map(|group| group.group).max()).unwrap_or(0)
    }
}
