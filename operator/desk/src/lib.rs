//! The support desk: tickets, approvals, password resets, incidents, routine work and the audit trail.
//!
//! This crate holds the rules and the background work. The console and the CLI present them.

pub mod deleted_mailbox;
pub mod health;
pub mod manifest;
pub mod units;
