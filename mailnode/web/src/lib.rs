//! The public HTTP and HTTPS endpoints of a mailnode: MTA-STS policies (RFC 8461), autoconfiguration of mail clients,
//! and one-click unsubscription from mailing lists (RFC 8058).
//!
//! Probes and metrics are internal and are served by `quorumail-server`.

pub mod discovery;
pub mod listener;
pub mod unsubscribe;
