//! Clients of content filters: rspamd, clamd, spamd and milters.
//!
//! [`Filters`] passes a message through the configured filters, trains them, and probes them. Each call has a time
//! limit, each reply a size limit, and each filter a limit on simultaneous connections. What a [`Finding`] or an
//! [`Error`] means for the message is left to `quorumail-pipeline`.

mod chain;
mod clamd;
mod connection;
mod filter;
mod finding;
mod health;
mod learn;
pub mod metrics;
pub mod milter;
mod rspamd;
mod spamd;
mod verdict_fields;

pub use quorumail_config::content_filters::OnFailure;

pub use crate::{
    chain::{Filters, Outcome, Report, Selection},
    finding::{Action, Error, Finding, Session, SmtpReply},
    health::Health,
    learn::LearnError,
    verdict_fields::spam_fields,
};
