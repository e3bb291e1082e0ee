//! Assembles the other crates into a mailnode: the data directory, listeners, probes, metrics, start and shutdown.
//!
//! Each mail protocol has a thin adapter here ([`smtp`], [`imap`]), which only converts types and errors. The mail
//! logic is in `quorumail-access`, `quorumail-pipeline` and `quorumail-lists`. The modules that moved to other crates
//! after 0.1.0 are re-exported at their old paths.

pub mod attachments;
mod compat;
pub mod data_dir;
mod empty_volumes;
mod forks;
pub mod http;
pub mod imap;
mod level_limit;
pub mod mail_listeners;
mod memory;
pub mod metrics;
pub mod node;
pub mod old_volume;
mod portal;
mod read_scope;
mod rebuild;
mod recovery;
mod reports;
mod services;
mod sizing;
pub mod smtp;
mod standby;
mod state_file;
mod trace;
pub mod transport;

pub use compat::*;
