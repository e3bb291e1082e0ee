//! The public paths of version 0.1.0, for items that have since moved to other crates.
//!
//! Everything here re-exports or delegates. The node itself uses none of it, and new code imports from the defining
//! crate.

pub mod imap_backend;
mod metric_methods;
pub mod smtp_backend;

pub use quorumail_access::{auth, disk, groups, password as verify, signer, throttle, watch};
pub use quorumail_admin as admin;
pub use quorumail_config as config;
pub use quorumail_maintenance::{compactor, mail_load, repairer, scrubber};
pub use quorumail_metrics::exposition;
pub use quorumail_net::{channels, hosts, identity, refusal_log as refusals, tls, topology};
pub use quorumail_pipeline::{forwarding, queue as delivery_queue};
pub use quorumail_web::{discovery as public, listener as web};

pub mod janitor {
    //! Moved to [`quorumail_maintenance::janitor`].

    use std::{sync::Arc, time::Duration};

    use quorumail_access::groups::Groups;
    use tokio_util::sync::CancellationToken;

    use crate::metrics::Metrics;

    /// See [`quorumail_maintenance::janitor::run`].
    pub async fn run(groups: Arc<Groups>, keep: Duration, metrics: Arc<Metrics>, stop: CancellationToken) {
        quorumail_maintenance::janitor::run(groups, keep, metrics.deleted_mail.clone(), stop).await;
    }
}

pub mod listeners {
    //! Moved to [`crate::mail_listeners`].

    use super::{imap_backend::ImapBackend, smtp_backend::SmtpBackend};
    use crate::mail_listeners::MailListeners;

    /// [`MailListeners`] with the backends of version 0.1.0.
    pub type Listeners = MailListeners<SmtpBackend, ImapBackend>;
}

pub mod lists {
    //! Moved to [`quorumail_lists`].

    pub use quorumail_lists::{Author, Decision, Incoming, LOOP, ListFailure, Lists, policy, token, worker};

    pub mod link {
        //! Split into [`quorumail_lists::link`] and [`quorumail_web::unsubscribe`].

        pub use quorumail_lists::link::{fields, is_public};
        pub use quorumail_web::unsubscribe::Links;
    }
}
