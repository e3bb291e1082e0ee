//! The SMTP server: MX and submission sessions. The client is in `quorumail-smtp-client`.
//!
//! The protocol is a machine without I/O (bytes in, replies and calls out) with a thin asynchronous driver around it.
//! What a session needs of the rest is the trait [`Backend`]; this crate knows neither Raft nor the store.
//! RFC 5321 (SMTP), RFC 6409 (submission), RFC 3207 (STARTTLS), RFC 4954 (AUTH), RFC 1870 (SIZE), RFC 2920
//! (PIPELINING), RFC 6152 (8BITMIME), RFC 2034 and 3463 (enhanced status codes), RFC 3030 (CHUNKING), RFC 9422
//! (LIMITS), RFC 3461 (DSN), RFC 6531 (SMTPUTF8), RFC 8689 (REQUIRETLS).

mod backend;
mod command;
mod config;
mod connection;
mod data;
mod machine;
mod observer;
mod parameters;
mod reply;
mod server;

pub use backend::{AuthFailure, Backend, Client, Envelope, Identity, Refusal, Reject, Service};
pub use config::{Config, Limits, TlsSource};
pub use observer::{Closed, Event, Limit, Observer, ProtocolError, Unobserved};
pub use quorumail_memory::Budget;
pub use quorumail_smtp_client as client;
pub use server::{serve, serve_listener};
