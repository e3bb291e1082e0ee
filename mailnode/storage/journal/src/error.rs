//! Errors of opening, reading and recycling. Appending has no errors: it succeeds or ends the process.

use std::{io, path::PathBuf};

/// Why a journal could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process, or another `Journal` of this one, has locked the directory.
    #[error(
        "journal {} is in use by another process; stop that process first, or give this node its own directory",
        dir.display()
    )]
    Locked {
        /// The journal's directory.
        dir: PathBuf,
    },
    /// Data that had been synced is corrupt. Nothing was changed on disk.
    #[error(
        "journal segment {segment} is damaged at offset {offset}: {reason}; if the other replicas are healthy, \
         remove the node's whole data directory so that it is rebuilt from them"
    )]
    Damaged {
        /// File name of the segment.
        segment: String,
        /// Offset of the first damaged record, zero for the segment's own header.
        offset: u64,
        /// The check that failed.
        reason: &'static str,
    },
    /// There is a gap in the sequence of segments.
    #[error(
        "journal segment {segment} is missing in {}; put the file back or, if the other replicas are healthy, \
         remove the node's whole data directory so that it is rebuilt from them",
        dir.display()
    )]
    Missing {
        /// File name of the segment.
        segment: String,
        /// The journal's directory.
        dir: PathBuf,
    },
    /// The segment has an unknown format version.
    #[error(
        "journal file {segment} has format version {found}, this program reads {expected}; run the version of the \
         program that wrote it"
    )]
    Version {
        /// File name of the segment.
        segment: String,
        /// The version in the segment's header.
        found: u32,
        /// The version that this program reads and writes.
        expected: u32,
    },
    /// A file is named like a journal file, but has other content.
    #[error(
        "{file} is not a Quorumail journal file; check that the data directory belongs to this node (nothing in it \
         was changed)"
    )]
    Foreign {
        /// Its name.
        file: String,
    },
    /// The disk failed when the journal was last used, and it has not been verified since.
    #[error(
        "the disk under journal {} failed ({reason}); open it with verification, or replace the disk and let the \
         node be rebuilt from other replicas",
        dir.display()
    )]
    Failed {
        /// The journal's directory.
        dir: PathBuf,
        /// The failure that the marker file recorded.
        reason: String,
    },
    /// The disk failed when the journal was last used, and verification found damage. Nothing was changed on disk.
    #[error(
        "journal {} failed verification after a disk failure: {damages}; replace the disk, or remove the node's \
         whole data directory so that it is rebuilt from other replicas",
        dir.display()
    )]
    Unproven {
        /// The journal's directory.
        dir: PathBuf,
        /// A description of the damage.
        damages: String,
    },
    /// An I/O operation failed.
    #[error("failed to {action} {}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory of that operation.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
}

/// Why a record could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// No record of this length was written at this position.
    #[error("journal segment {segment} has no record of that length at offset {offset}")]
    NotFound {
        /// File name of the segment.
        segment: String,
        /// The requested offset.
        offset: u64,
    },
    /// The record exists but is corrupt.
    #[error("journal segment {segment} is damaged at offset {offset}")]
    Damaged {
        /// File name of the segment.
        segment: String,
        /// Offset of the record.
        offset: u64,
    },
    /// The range reaches beyond the end of the payload.
    #[error("range {offset}+{len} is outside a payload of {payload} bytes")]
    OutOfRange {
        /// Start of the range.
        offset: u32,
        /// Length of the range.
        len: u32,
        /// Length of the payload.
        payload: u32,
    },
    /// An I/O operation failed.
    #[error("failed to read journal segment {segment}")]
    Io {
        /// File name of the segment.
        segment: String,
        /// The error from the operating system.
        source: io::Error,
    },
}

/// Why a segment was not recycled.
#[derive(Debug, thiserror::Error)]
pub enum RecycleError {
    /// There is no such segment.
    #[error("there is no journal segment {0}")]
    NotFound(String),
    /// It is still written to, or the logs still need it.
    #[error("journal segment {0} is still needed")]
    Needed(String),
    /// An I/O operation failed.
    #[error("failed to recycle journal segment {segment}")]
    Io {
        /// File name of the segment.
        segment: String,
        /// The error from the operating system.
        source: io::Error,
    },
}
