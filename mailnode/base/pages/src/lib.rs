//! The web stack of the console and of the mailnodes: the HTTP server, cookies, CSRF tokens, forms, security headers,
//! assets and the page layout. A crate that uses the layout lists `templates/` in its `askama.toml`.
//!
//! Sessions are left to the callers. Users' sessions are in the replicated store, while the console's are signed
//! cookies, because the console must work without a quorum.

pub mod asset;
pub mod cookie;
pub mod csrf;
pub mod deferred;
pub mod form;
pub mod localisation;
pub mod menu;
pub mod metrics;
pub mod response;
pub mod server;
mod slow_client;
