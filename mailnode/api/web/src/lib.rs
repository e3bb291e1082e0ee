//! The public HTTP and HTTPS endpoints of a mailnode: MTA-STS policies (RFC 8461), autoconfiguration of mail clients,
//! one-click unsubscription from mailing lists (RFC 8058), the release pages of the quarantine, and the account pages.
//!
//! Probes and metrics are internal and are served by `quorumail-server`.

mod autodiscover;
mod devices;
pub mod discovery;
mod form_token;
mod help;
mod locale;
mod origin;
mod password;
pub mod portal;
pub mod quarantine;
mod security;
mod self_service;
mod sign_in;
mod sso;
pub mod unsubscribe;

pub use quorumail_pages::{deferred, metrics, server as listener};
