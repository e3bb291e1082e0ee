//! The Sieve filtering language (RFC 5228): compiler and interpreter, without I/O.
//!
//! [`compile()`] checks a script, and [`run()`] evaluates it for one message. The result is an [`Outcome`], which the
//! caller carries out; [`vacation`] helps with the replies. `docs/reference/sieve.md` lists the extensions with their
//! RFCs, and the limits.

mod addresses;
mod body;
mod compile;
mod date;
mod editheader;
mod error;
mod flags;
mod levels;
mod lexer;
mod limits;
mod matching;
mod notify;
mod outcome;
mod posix_regex;
mod reason;
mod redirects;
mod rename;
mod run;
mod script;
mod strings;
mod syntax;
mod upload;
pub mod vacation;

pub use compile::{compile, compile_rule};
pub use editheader::HeaderEdits;
pub use error::{CompileError, RunError};
pub use levels::check_level;
pub use limits::{
    MAX_COPIES, MAX_DUPLICATE_TESTS, MAX_INCLUDED_SCRIPTS, MAX_NESTING, MAX_REDIRECTS, MAX_SCRIPT_BYTES,
};
pub use notify::Notification;
pub use outcome::{DuplicateCheck, Effects, FileInto, Outcome, TrackingKey};
pub use reason::ascii_reason;
pub use rename::rename_folders;
pub use run::{Folder, Input, RuleAction, RuleRunner, run, run_with_effects};
pub use script::Script;
pub use upload::compile_upload;

/// The capabilities that `require` accepts.
pub const EXTENSIONS: &[&str] = &[
    "body",
    "comparator-i;ascii-casemap",
    "comparator-i;ascii-numeric",
    "comparator-i;octet",
    "comparator-i;unicode-casemap",
    "copy",
    "date",
    "duplicate",
    "editheader",
    "encoded-character",
    "enotify",
    "envelope",
    "environment",
    "ereject",
    "extracttext",
    "fileinto",
    "foreverypart",
    "ihave",
    "imap4flags",
    "include",
    "index",
    "mailbox",
    "mime",
    "regex",
    "reject",
    "relational",
    "spamtest",
    "spamtestplus",
    "special-use",
    "subaddress",
    "vacation",
    "vacation-seconds",
    "variables",
];
