//! The support desk: tickets, approvals, password resets, incidents, routine work and the audit trail.
//!
//! This crate holds the rules and the background work. The console and the CLI present them.

pub mod access;
pub mod accounts;
pub mod approvals;
pub mod assessment;
pub mod audit;
pub mod changes;
pub mod deleted_mail;
pub mod deleted_mailbox;
mod desk;
pub mod diagnose;
pub mod edits;
mod error;
pub mod health;
pub mod history;
pub mod holders;
pub mod incidents;
pub mod kubernetes;
pub mod labelled_staff;
pub mod link;
pub mod mailbox;
pub mod manifest;
pub mod outbox;
pub mod platform;
pub mod preview;
pub mod records;
mod registration;
mod renames;
pub mod reset;
pub mod routine;
pub mod syntax;
pub mod tenant_view;
pub mod tickets;
pub mod units;
pub mod uptime;
mod webmail;
pub mod worker;

pub use desk::{Desk, Desks, Scope};
pub use error::DeskError;
pub use platform::{Platform, Resources};
pub use quorumail_crds::supportdesk::Role;
