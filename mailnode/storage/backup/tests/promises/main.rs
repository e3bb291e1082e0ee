//! The promises of backups, tested from outside on real stores and repositories.

#![allow(missing_docs, unreachable_pub, clippy::unwrap_used, clippy::print_stdout)]

mod ancestry;
mod archive;
mod backups;
mod bases;
mod checkpoints;
mod damage;
mod derived;
mod erasure;
mod follow;
mod gaps;
mod histories;
mod immutable;
mod incomplete;
mod moves;
mod one_mailbox;
mod prune;
mod repositories;
mod restored;
mod s3;
mod samples;
mod stores;
mod unchanged;
mod world;
