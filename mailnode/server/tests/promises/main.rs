//! What a mailnode promises, tested from outside on real processes.

#![allow(missing_docs, unreachable_pub, clippy::unwrap_used)]

mod authentication;
mod bad_index;
mod bad_input;
mod cluster;
mod corruption;
mod delivery_cost;
mod demotion;
#[cfg(target_os = "linux")] // Fills /dev/shm.
mod disk;
mod empty_volumes;
mod extensions;
mod fetch;
mod forgery;
mod imap_model;
mod imap_protocol;
mod kit;
mod list_members;
mod logins;
mod mail;
mod memory;
mod move_driver;
mod move_requests;
mod moves;
mod node_recovery;
mod passwords;
mod pipelining;
mod public_paths;
mod rebuild;
mod reports;
mod search;
mod sharing;
mod standby;
mod stopped;
mod unfit;
mod verdicts;
