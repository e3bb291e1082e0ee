//! The POP3 server: RFC 1939 with TOP and UIDL, CAPA, response codes and pipelining (RFC 2449, RFC 3206), and SASL
//! PLAIN (RFC 5034). It speaks only over implicit TLS (RFC 8314 3.1).
//!
//! The mail comes from a [`Backend`]. Connections, limits and shutdown are left to [`quorumail_listener::session`].
//! A maildrop is not locked: each session works on the list of messages at its login, and a message that another client
//! has removed since cannot be retrieved.

mod backend;
mod command;
mod retrieve;
mod session;
mod stuffing;

pub use backend::{Backend, Body, Maildrop, Message, Unavailable};
pub use session::Server;
