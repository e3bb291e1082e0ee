//! The public HTTP and HTTPS endpoints of a mailnode: MTA-STS policies (RFC 8461), autoconfiguration of mail clients,
//! one-click unsubscription from mailing lists (RFC 8058), the release pages of the quarantine, and the account page.
//!
//! Probes and metrics are internal and are served by `quorumail-server`.

pub mod account;
mod autodiscover;
mod devices;
pub mod discovery;
mod help;
pub mod listener;
mod origin;
mod page;
pub mod portal;
pub mod quarantine;
mod sso;
pub mod unsubscribe;
