//! All Kubernetes controllers: re-exports [`quorumail_mail_controller`] and [`quorumail_backup_controller`].

pub use quorumail_backup_controller::{backuppolicy, mailbackup, mailrestore, runs};
pub use quorumail_mail_controller::{
    accounts, desks, dns, lost_pods, mailcluster, onboarding, probes, resource_metrics,
};

/// What all controllers share.
pub mod runtime {
    pub use quorumail_backup_controller::job;
    pub use quorumail_mail_controller::runtime::*;
}
