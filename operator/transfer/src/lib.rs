//! Moves mail into and out of a running cluster as a client.
//!
//! [`import`] and [`export`] copy mailboxes from and to Maildirs, mboxes (RFC 4155) and other IMAP servers (RFC 9051).
//! [`probe`] sends a message by SMTP and reads it back by IMAP. All three share a minimal IMAP client.

pub mod export;
pub(crate) mod imap;
pub mod import;
pub mod migration;
pub mod probe;
