//! The origin at which a browser reaches the pages, for URLs that must be absolute.

use axum::http::{HeaderMap, header};
use quorumail_message::Domain;

/// The longest host name, and a port.
const MAX_HOST: usize = 260;

/// `https://HOST[:PORT]` from the `Host` header, or else from the cluster's host name.
pub(crate) fn origin(headers: &HeaderMap, hostname: &Domain) -> String {
    let is_host = |host: &&str| {
        (1..=MAX_HOST).contains(&host.len())
            && host.chars().all(|c| c.is_ascii_alphanumeric() || "-.:[]".contains(c))
    };
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).filter(is_host);
    format!("https://{}", host.unwrap_or(hostname.as_str()))
}
