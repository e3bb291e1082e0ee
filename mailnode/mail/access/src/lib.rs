//! Protocol-neutral access to mail: login, the operations on a user's [`mailbox`], change notification and DKIM
//! signing.
//!
//! Every change is a command proposed to a Raft group and every read is a query of one; [`groups`] is the only place
//! that encodes them. Protocol adapters in `quorumail-server` convert their types to those of this crate. Accepting and
//! delivering new mail is left to `quorumail-pipeline`.

pub mod auth;
pub mod auto_reply;
pub mod credential;
pub mod data;
pub mod disk;
pub mod empty_volumes;
mod generated;
pub mod groups;
pub mod identities;
pub mod locale;
mod login_cache;
mod login_recorder;
pub mod mail_settings;
pub mod mailbox;
pub mod membership;
pub mod metrics;
pub mod passkeys;
pub mod password;
pub mod password_change;
pub mod precondition;
mod proposer;
pub mod read_scope;
pub mod recent_logins;
mod removal;
mod revocation;
mod routing;
pub mod scripts;
pub mod sealing;
pub mod security;
mod shared_body;
pub mod signer;
mod slow_lane;
pub mod support;
pub mod thread_limit;
pub mod throttle;
pub mod totp;
pub mod watch;

pub use self::mailbox::emails;
