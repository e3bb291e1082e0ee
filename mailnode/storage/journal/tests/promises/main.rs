//! Integration tests of the journal: durability, recovery and corruption, on real and simulated disks.

#![allow(clippy::unwrap_used)]

mod journal;
mod kill;
mod loss;
mod pacing;
mod recovery;
mod simulated;
