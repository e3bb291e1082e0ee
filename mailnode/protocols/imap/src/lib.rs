//! IMAP: parser, responses, session. RFC 3501 and RFC 9051 with the extensions clients use.
//!
//! The parser and the session are machines without I/O with a thin asynchronous driver. What a session needs of the
//! rest are the traits [`Backend`] and [`Mailbox`]; this crate knows neither Raft nor the store.
//!
//! A command's way: [`codec`] cuts it from the input, [`parse`] reads it into a [`command`], the session asks the
//! backend and its view of the selected folder, and [`response`] encodes the answer. Messages are shown to the byte:
//! [`mime`] finds parts as ranges of octets, [`envelope`] and [`structure`] describe them; their [digests](Digest) are kept.
//!
//! IMAP4rev1 (RFC 3501) and IMAP4rev2 (RFC 9051) are served side by side. `docs/reference/rfcs.md` lists the extensions.

mod backend;
mod binary;
pub mod codec;
pub mod command;
mod compression;
mod config;
mod connection;
mod date;
mod digest;
pub mod envelope;
mod fetch;
mod layout;
mod observer;
mod ordering;
pub mod parse;
pub mod response;
mod search;
pub mod sequence;
mod server;
mod session;
pub mod structure;
mod uid_set;
mod url;
mod view;

pub use backend::{
    ALL_RIGHTS, Acl, CommandFuture, FlagRanges, FlagRun, FlagTable, MAX_UID_RANGES, StoredRanges,
    USERS_NAMESPACE,
};
pub use backend::{
    AppendTransaction, Appending, Metadata, NewMessage, Notifications, QuotaRoot, Quotas, Snapshot, Watch,
    WatchedFolder,
};
pub use backend::{
    Backend, Body, Changes, Failure, FlagChange, Flags, Folder, Found, LoginFailure, Mailbox, Message,
    Millis, Octets, SHARED_NAMESPACE, Selection, Since, SpecialUse, Stored, TextSearch,
};
pub use backend::{DigestRows, FolderCounts, FolderMarks, FolderState, Rows};
pub use config::{Config, Limits, TlsSource};
pub use digest::{DIGEST_VERSION, Digest};
pub use observer::{Closed, Event, Limit, Observer, Status, Unobserved};
pub use quorumail_message::{mime, mutf7};
pub use server::{serve, serve_listener};
pub use uid_set::UidSet;
