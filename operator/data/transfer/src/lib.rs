//! Moves mail into and out of a running cluster as a client.
//!
//! [`import`] and [`export`] copy mailboxes from and to Maildirs, mboxes (RFC 4155) and other IMAP servers (RFC 9051).

pub mod export;
pub mod import;
pub mod migration;

pub use quorumail_probe as probe;
