//! Records, their positions, and descriptions of segments.

use bytes::Bytes;

/// The owner of a record. The journal only stores it; consensus uses one stream per Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamId(pub u32);

/// Where a record lies on this node's disk. Positions differ from replica to replica and must never be replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Position {
    /// Number of the segment: those of the log from 1 upwards, those of kept records from 2^62 upwards.
    pub segment: u64,
    /// Byte offset of the record's header in its segment file.
    pub offset: u64,
    /// Length of the payload in bytes, without the header.
    pub len: u32,
}

/// One record to append. The payload is given in pieces so that a large body is not copied to join its header;
/// they are written one after the other and read back as one.
#[derive(Debug, Clone)]
pub struct Record {
    /// The record's owner.
    pub stream: StreamId,
    /// The payload's pieces; at most `Options::max_record_bytes` in all.
    pub payload: Vec<Bytes>,
}

/// Leading bytes of a payload that the side index holds, so that they are available without reading the record.
pub const HEAD_BYTES: usize = 64;

/// The kind of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// Appended records, in order.
    Log,
    /// Copies that [`Journal::keep`](crate::Journal::keep) wrote.
    Kept,
}

impl Class {
    /// The class of the segment with this number.
    pub fn of(segment: u64) -> Class {
        crate::segment::class(segment)
    }
}

/// A segment, as [`Journal::segments`](crate::Journal::segments) reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Its number, as in [`Position::segment`].
    pub number: u64,
    /// Whether it is a log segment or a kept segment.
    pub class: Class,
    /// Length of its file in bytes, which recycling frees.
    pub bytes: u64,
    /// The number of records written to it so far; zero if it is damaged and has no side index.
    pub records: u64,
    /// Whether nothing more will be written to it.
    pub sealed: bool,
}

/// A record's entry in the side index of its segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordInfo {
    /// The record's location on disk.
    pub position: Position,
    /// The record's owner.
    pub stream: StreamId,
    /// CRC-32C of the payload.
    pub crc: u32,
    /// The first [`HEAD_BYTES`] bytes of the payload, or all of a shorter one.
    pub head: Bytes,
}
