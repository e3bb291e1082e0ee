//! The Kubernetes controllers of mail service, with one module per resource kind.
//!
//! [`runtime`] is the crate that all controllers share. [`mailcluster`] reconciles the mailnodes, and
//! [`accounts`] MailDomains, Mailboxes and MailingLists. [`dns`], [`probes`] and [`resource_metrics`] are background
//! loops. The `operator` program starts them all once it holds the Lease. [`desks`] reconciles SupportDesks and serves
//! the console, the latter also in a standby, like [`lost_pods`].
//! Backups and restores are in `quorumail-backup-controller`.

pub mod accounts;
pub mod desks;
pub mod dns;
pub mod lost_pods;
pub mod mailcluster;
pub mod onboarding;
pub mod probes;
pub mod resource_metrics;

pub use quorumail_runtime as runtime;
