//! The support desk: tickets, approvals, password resets, incidents, routine work and the audit trail.
//!
//! This crate holds the rules and the background work. The console and the CLI present them.

pub mod access;
pub mod accounts;
pub mod approvals;
pub mod assessment;
pub mod audit;
pub mod changes;
mod compat;
pub mod compliance;
pub mod deleted_mail;
pub mod deleted_mailbox;
pub mod deliverability;
mod desk;
pub mod diagnose;
pub mod edits;
pub mod git;
pub mod health;
pub mod history;
pub mod holders;
pub mod incidents;
pub mod kubernetes;
pub mod labelled_staff;
pub mod link;
pub mod list_additions;
pub mod mailbox;
pub mod manifest;
pub mod outbox;
pub mod policies;
pub mod preview;
pub mod production;
pub mod recall;
mod registration;
pub mod reset;
pub mod review;
pub mod routine;
pub mod tenant_view;
pub mod tickets;
pub mod units;
pub mod uptime;
mod webmail;
pub mod worker;

pub use desk::{Desk, Desks};
pub use quorumail_crds::supportdesk::Role;
pub use quorumail_platform::{DeskError, DeskResources, Platform, Resources, Scope, records, syntax};

/// What a desk needs from its environment; see [`quorumail_platform`].
pub mod platform {
    pub use quorumail_platform::{
        Component, DeskResources, Endpoints, MAX_STATE, Platform, ProbeResult, Resources, Service, Version,
        check_state,
    };
}
