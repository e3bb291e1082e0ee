//! The QRESYNC parameter of SELECT and EXAMINE. RFC 7162 3.2.5.

/// What a client remembers of a folder. Sets are ascending, disjoint, inclusive ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Qresync {
    /// The rest is ignored unless the folder still has this UIDVALIDITY.
    pub uid_validity: u32,
    /// Changes after this MODSEQ are reported.
    pub mod_seq: u64,
    /// Only these UIDs are reported; `None`: all.
    pub known_uids: Option<Vec<(u32, u32)>>,
    /// Sequence numbers as the client knew them.
    pub sample_numbers: Vec<(u32, u32)>,
    /// The UIDs that those numbers had.
    pub sample_uids: Vec<(u32, u32)>,
}
