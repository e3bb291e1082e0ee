//! The node's single append-only log, which also stores the message bodies.
//!
//! All Raft groups of a node share it: one writer collects the pending records, writes them, calls `fdatasync` once and
//! completes all their appends (group commit). It knows nothing of Raft or mail: a record is a stream number and bytes.
//! Records are stored in segments and have checksums. Recovery truncates a torn tail. It rejects or reports any
//! other loss.
//!
//! Bodies stay where they were appended, so a segment outlives the logs that needed it. It then lies below the floor
//! and is not read when the journal is opened. Its live records can be copied to kept segments ([`Journal::keep`]), and
//! its file reused ([`Journal::recycle`]).
//!
//! # Modules
//!
//! - `journal` is the public handle; `queue` holds pending appends, and `pump` writes them.
//! - `format` defines the bytes on disk, and `index` the side index that lists a segment's records.
//! - `catalog` tracks and creates segments; `tail` writes to one, `segment` reads records, and `kept` writes copies.
//! - `recovery` opens an existing journal with `scan`; `loss` keeps the evidence of lost records in `notes`.
//! - `verify` finds corruption, and `failure` handles a failed disk.
//! - `disk` is the I/O interface; `fs_disk` implements it on a file system, and `sim_disk` for simulations.
//!
//! All I/O is blocking and runs on plain threads. Asynchronous callers use the `done` callback as their signal.
//!
//! A failed write or sync ends the process: after a failed `fsync` the kernel may have dropped the dirty pages and
//! marked them clean, so that trying again would report success for data that is not on disk.

mod block_checksums;
mod catalog;
mod disk;
mod error;
mod failure;
mod format;
mod fs_disk;
mod index;
mod journal;
mod kept;
mod loss;
pub mod mutation;
mod notes;
mod pump;
mod queue;
mod record;
mod recovery;
mod scan;
mod segment;
#[cfg(feature = "simulation")]
mod sim_disk;
mod tail;
mod verify;

pub use disk::{DirLock, Disk, DiskFile};
pub use error::{OpenError, ReadError, RecycleError};
pub use failure::Failure;
pub use fs_disk::FsDisk;
pub use journal::{Journal, Options, Stats};
pub use kept::KeepError;
pub use loss::{Loss, LossKind, OnDamage};
pub use notes::NoteWrite;
pub use pump::Pump;
pub use record::{Class, HEAD_BYTES, Position, Record, RecordInfo, SegmentInfo, StreamId};
pub use segment::ReadCaches;
#[cfg(feature = "simulation")]
pub use sim_disk::{Faults, SimDisk, Timing};
pub use verify::ScanReport;
