//! Email objects: reading, creating and changing them. RFC 8621 4, 5.

pub(crate) mod create;
mod draft;
pub(crate) mod get;
pub(crate) mod headers;
mod keywords;
mod render;
pub(crate) mod set;
pub(crate) mod snippet;
pub(crate) mod stored;
mod update;
mod versions;

/// `maxMailboxesPerEmail`. IMAP clients may copy a message to more folders.
pub(crate) const MAX_MAILBOXES_PER_EMAIL: usize = 50;
