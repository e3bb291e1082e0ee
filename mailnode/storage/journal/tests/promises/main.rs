//! Integration tests of the journal: durability, recovery and corruption, on real and simulated disks.

#![allow(clippy::unwrap_used)]

mod journal;
mod kill;
mod pacing;
mod recovery;
mod simulated;
