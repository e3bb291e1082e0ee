//! The `operator` and `quorumail` programs, and the public paths of release 0.1.0.
//!
//! The code lives in the crates in the subdirectories of `operator/`. This library only re-exports their items under
//! the paths they had in 0.1.0, so that existing users keep compiling. New code should import from those crates.
//! The modules that re-export a controller need the default feature `controllers`.

pub use quorumail_cli as cli;
pub use quorumail_client::{admin, pki};
#[cfg(feature = "controllers")]
pub use quorumail_controller::{
    dns::endpoint as dns_endpoint,
    runtime::{events, http, metrics, status},
};
pub use quorumail_core::{
    dkim, dns, mailbox, maildomain, mailinglist, mailnode_config, scaling as shape, schedule,
};
pub use quorumail_dev as dev;
pub use quorumail_report as report;
pub use quorumail_transfer::{export, migration as moving, probe};

/// Re-exports [`quorumail_controller::accounts`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod accounts {
    pub use quorumail_controller::{accounts::*, runtime::clients};
    pub use quorumail_core::accounts::plan;

    /// Re-exports the name of the Secret that holds the DKIM keys of a domain.
    pub mod dkim_secrets {
        pub use quorumail_core::names::dkim_secret_name;
    }
}

/// Re-exports [`quorumail_controller::backuppolicy::archiving`] with its former type names.
#[cfg(feature = "controllers")]
pub mod archiving {
    pub use quorumail_controller::backuppolicy::archiving::{
        ArchiveState as Found, ObservedArchive as Seen, *,
    };
}

/// Re-exports [`quorumail_restore`] and the items that moved out of it.
pub mod backup {
    pub use quorumail_restore::*;

    /// Re-exports [`quorumail_core::backup_resources`] with its former type names.
    pub mod resources {
        pub use quorumail_core::backup_resources::{StoredResources as Found, *};
    }
}

/// Re-exports [`quorumail_controller::backuppolicy`] with its former type names.
#[cfg(feature = "controllers")]
pub mod backuppolicy {
    pub use quorumail_controller::backuppolicy::{ObservedPolicy as Seen, *};
}

/// Re-exports [`quorumail_controller::dns::block_lists`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod block_lists {
    pub use quorumail_controller::{
        dns::block_lists::*,
        runtime::observations::block_lists::{Figures, Listings, Verdict, asked},
    };
}

/// Re-exports [`quorumail_core::directory`] and the items that moved out of it.
pub mod directory {
    pub use quorumail_client::ownership::domain_of;
    pub use quorumail_core::directory::*;
}

/// Re-exports [`quorumail_controller::dns::watch`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod dns_watch {
    pub use quorumail_controller::{dns::watch::*, runtime::observations::dns::Lookups};
}

/// Re-exports [`quorumail_transfer::import`] with its former type names.
pub mod import {
    pub use quorumail_transfer::import::{SourceFolder as Found, *};
}

/// Re-exports [`quorumail_controller::runtime::lease`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod lease {
    pub use quorumail_controller::runtime::lease::*;
    pub use quorumail_core::lease::{LEASE_DURATION, lease_name as name};
}

/// Re-exports [`quorumail_controller::mailbackup`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod mailbackup {
    pub use quorumail_controller::{
        mailbackup::{StatusUpdate as Told, *},
        runtime::run_state::left_out,
    };
}

/// Re-exports [`quorumail_controller::mailcluster`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod mailcluster {
    pub use quorumail_controller::{
        mailcluster::{anti_affinity as apart, *},
        runtime::{applied, context::Context},
    };

    /// Re-exports [`quorumail_controller::mailcluster::certificates`] and the items that moved out of it.
    pub mod certificates {
        pub use quorumail_controller::mailcluster::certificates::*;
        pub use quorumail_core::secret_keys::{CA_KEY, CERT_KEY, KEY_KEY, text};
    }

    /// Re-exports [`quorumail_controller::mailcluster::issuance`] and the items that moved out of it.
    pub mod issuance {
        pub use quorumail_controller::{mailcluster::issuance::*, runtime::applied::is_as_wanted};
    }

    /// Re-exports [`quorumail_controller::mailcluster::objects`] and the items that moved out of it.
    pub mod objects {
        pub use quorumail_controller::mailcluster::objects::*;
        pub use quorumail_core::names::{
            CLUSTER_LABEL, Names, addresses, hostname, mailnodes, public_secret, service_host,
        };
    }

    /// Re-exports [`quorumail_controller::mailcluster::update`] with its former type names.
    pub mod update {
        pub use quorumail_controller::mailcluster::update::{ObservedRollout as Seen, *};
    }

    /// Re-exports [`quorumail_controller::mailcluster::zones`] and the items that moved out of it.
    pub mod zones {
        pub use quorumail_controller::mailcluster::zones::*;
        pub use quorumail_core::names::zone_label as label;
    }
}

/// Re-exports [`quorumail_controller::mailrestore`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod mailrestore {
    pub use quorumail_controller::{
        mailrestore::{StatusUpdate as Told, *},
        runtime::run_state::{MAX_PROBLEMS, problems},
    };
}

/// Re-exports [`quorumail_controller::probes`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod probing {
    pub use quorumail_controller::{
        probes::{PROBE_INTERVAL as EVERY, *},
        runtime::{
            metrics::probes as metrics,
            observations::probes::{Outcome, Probing},
        },
    };
    pub use quorumail_transfer::probe::trusted;

    /// Re-exports [`quorumail_core::probe_account`] and the items that moved out of it.
    pub mod account {
        pub use quorumail_client::probe_mailbox::is_probe;
        pub use quorumail_core::probe_account::*;
        pub use quorumail_restore::restore::was_probe;
    }
}

/// Re-exports [`quorumail_controller::backuppolicy::rehearsal`] with its former type names.
#[cfg(feature = "controllers")]
pub mod rehearsal {
    pub use quorumail_controller::backuppolicy::rehearsal::{ObservedRehearsals as Seen, *};
}

/// Re-exports [`quorumail_controller::resource_metrics`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod resource_metrics {
    pub use quorumail_controller::{resource_metrics::*, runtime::metrics::resources::ResourceMetrics};
}

/// Re-exports [`quorumail_controller::backuppolicy::retention`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod retention {
    pub use quorumail_controller::backuppolicy::retention::{ObservedRetention as Seen, *};
    pub use quorumail_restore::retention::grace;
}

/// Re-exports [`quorumail_controller::runtime::run_state`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod run {
    pub use quorumail_controller::runtime::run_state::{StatusUpdate as Told, *};
}

/// Re-exports [`quorumail_controller::runs`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod runs {
    pub use quorumail_controller::{runs::*, runtime::metrics::backups as metrics};

    /// Re-exports [`quorumail_controller::mailrestore::job`] and the items that moved out of it.
    pub mod jobs {
        pub use quorumail_controller::{
            mailbackup::job::{Backup, Made, back_up},
            mailrestore::job::*,
            runtime::job::Progress,
        };
    }

    /// Re-exports [`quorumail_controller::backuppolicy::target`] and the items that moved out of it.
    pub mod target {
        pub use quorumail_controller::backuppolicy::target::*;
        pub use quorumail_core::secret_keys::{ACCESS_KEY, CA, SECRET_KEY};
    }
}

/// Re-exports [`quorumail_controller::runtime::settings`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod settings {
    pub use quorumail_controller::runtime::settings::*;
    pub use quorumail_core::names::FIELD_MANAGER;
}

/// Re-exports [`quorumail_controller::runtime::stores`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod stores {
    pub use quorumail_controller::runtime::stores::*;
    pub use quorumail_core::names::{Key, key};
}

/// Re-exports [`quorumail_controller::dns::mta_sts`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod sts {
    pub use quorumail_controller::{dns::mta_sts::*, runtime::observations::dns::connector};
}

/// Re-exports [`quorumail_core::tenancy`] and the items that moved out of it.
pub mod tenancy {
    pub use quorumail_client::ownership::Owner;
    pub use quorumail_core::tenancy::*;
}

/// Re-exports [`quorumail_controller::runtime::unreadable`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod unreadable {
    pub use quorumail_controller::runtime::unreadable::{DecodeFilter as Sieve, *};
}

/// Re-exports [`quorumail_controller::backuppolicy::volume`] and the items that moved out of it.
#[cfg(feature = "controllers")]
pub mod volume {
    pub use quorumail_controller::backuppolicy::volume::*;
    pub use quorumail_core::names::{VOLUME_APP as APP, VOLUME_PORT as PORT};
}
