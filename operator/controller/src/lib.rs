//! The Kubernetes controllers, with one module per resource kind.
//!
//! [`runtime`] holds what all controllers share and imports none of them. [`mailcluster`] reconciles the mailnodes, and
//! [`accounts`] MailDomains, Mailboxes and MailingLists. [`backuppolicy`], [`mailbackup`] and [`mailrestore`] hold the
//! decisions and jobs of their kinds, which [`runs`] schedules. [`dns`], [`probes`] and [`resource_metrics`] are
//! background loops. The `operator` program starts them all once it holds the Lease. [`desks`] reconciles SupportDesks
//! and serves the console, the latter also in a standby.

pub mod accounts;
pub mod backuppolicy;
pub mod desks;
pub mod dns;
pub mod mailbackup;
pub mod mailcluster;
pub mod mailrestore;
pub mod probes;
pub mod resource_metrics;
pub mod runs;
pub mod runtime;
