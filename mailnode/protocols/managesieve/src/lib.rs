//! The ManageSieve server (RFC 5804): users upload, list and activate their Sieve scripts.
//!
//! A client must use STARTTLS before it logs in with SASL PLAIN. Scripts are compiled and stored by a [`Backend`].
//! Connections, limits and shutdown are left to [`quorumail_listener::session`].

mod backend;
mod request;
mod response;
mod session;

pub use backend::{Backend, Failure, Scripts};
pub use session::{Config, Server};
