//! Integration tests of IMAP sessions, over real sockets and with real clients.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod budget;
mod clients;
mod compress;
mod recent;
mod session;
mod store_together;
mod testkit;
mod tls;
