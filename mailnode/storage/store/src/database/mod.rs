//! The ordered key-value index below the state machine: its engines, caches, transactions and value encodings. The
//! layout of the keys is in [`crate::keys`].

pub(crate) mod columns;
pub(crate) mod counts;
pub(crate) mod faults;
pub(crate) mod index;
pub(crate) mod index_cache;
mod keyspaces;
#[cfg(feature = "simulation")]
pub(crate) mod memory;
pub(crate) mod range_stamps;
pub(crate) mod records;
pub(crate) mod recovery;
pub(crate) mod txn;
pub(crate) mod usage;
pub(crate) mod write_back;
