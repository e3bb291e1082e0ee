//! The kinds of faults that a mailnode reports of itself, and their names in metrics and in the admin API.

/// What is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ProblemKind {
    /// A peer's process runs, but this node cannot exchange data with it.
    Link,
    /// Syncs take far longer than on the peers.
    SlowDisk,
    /// Single syncs have repeatedly taken seconds.
    StutteringDisk,
    /// The volume has too little space for new mail.
    FullDisk,
    /// The process has repeatedly not run for a while.
    Freezes,
    /// Leadership has repeatedly been lost without a planned transfer.
    Elections,
    /// Reads of the disk have repeatedly failed, and were repaired from other replicas.
    Repairs,
    /// This node's clock differs from those of its peers.
    ClockSkew,
    /// The index is damaged or being rebuilt.
    DamagedIndex,
    /// A partition has stopped at a command that cannot be applied.
    StoppedPartition,
    /// Too many replicas have lost their volumes for a group to elect a leader.
    LostVolumes,
    /// This node's disk has lost data that it had synced.
    LostWrites,
    /// This node and another one have committed different entries.
    ForkedHistory,
    /// The node does not use its volume, and serves nothing but this problem and the salvage.
    RefusedVolume,
    /// A kind of a later version.
    Unknown,
}

impl ProblemKind {
    /// Every kind that a node with a usable volume reports, for the metric.
    pub const ALL: &[ProblemKind] = &[
        Self::Link,
        Self::SlowDisk,
        Self::StutteringDisk,
        Self::FullDisk,
        Self::Freezes,
        Self::Elections,
        Self::Repairs,
        Self::ClockSkew,
        Self::DamagedIndex,
        Self::StoppedPartition,
        Self::LostVolumes,
        Self::LostWrites,
        Self::ForkedHistory,
    ];

    /// The name in metrics and in the admin API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::SlowDisk => "slow_disk",
            Self::StutteringDisk => "stuttering_disk",
            Self::FullDisk => "full_disk",
            Self::Freezes => "freezes",
            Self::Elections => "elections",
            Self::Repairs => "repairs",
            Self::ClockSkew => "clock_skew",
            Self::DamagedIndex => "damaged_index",
            Self::StoppedPartition => "stopped_partition",
            Self::LostVolumes => "lost_volumes",
            Self::LostWrites => "lost_writes",
            Self::ForkedHistory => "forked_history",
            Self::RefusedVolume => "refused_volume",
            Self::Unknown => "unknown",
        }
    }

    /// The kind with this [name](Self::name).
    pub fn decode(name: &str) -> Self {
        let mut known = Self::ALL.iter().copied().chain([Self::RefusedVolume]);
        known.find(|kind| kind.name() == name).unwrap_or(Self::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_released_name() {
        let names = "link slow_disk stuttering_disk full_disk freezes elections repairs clock_skew damaged_index \
                     stopped_partition lost_volumes lost_writes forked_history refused_volume";
        let kinds: Vec<_> = names.split(' ').map(ProblemKind::decode).collect();
        assert_eq!(kinds, [ProblemKind::ALL, &[ProblemKind::RefusedVolume]].concat());
        assert!(kinds.iter().map(|kind| kind.name()).eq(names.split(' ')));
        assert_eq!(ProblemKind::decode("of_a_later_version"), ProblemKind::Unknown);
    }
}
