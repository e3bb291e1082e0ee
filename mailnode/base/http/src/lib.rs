//! Outgoing HTTP: the set-up of reqwest clients, bounded reading of responses, error texts, and OAuth tokens.
//!
//! Each caller adds its own timeouts and trusted authorities.

pub mod oauth;

use std::{
    error::Error,
    net::{IpAddr, SocketAddr},
};

use reqwest::{Client, ClientBuilder, Response, redirect};

/// The User-Agent for servers that the administrator has chosen. The default one does not reveal the version.
pub const VERSIONED_USER_AGENT: &str = concat!("quorumail/", env!("CARGO_PKG_VERSION"));

/// A client that follows no redirects, trusts the system's authorities and uses the environment's proxy.
pub fn builder() -> ClientBuilder {
    // reqwest needs a TLS provider even for plain HTTP.
    quorumail_listener::tls::install_provider();
    Client::builder().user_agent("Quorumail").redirect(redirect::Policy::none())
}

/// As [`builder`], but reaches `host` only at `addresses`: neither the client nor a proxy resolves the name again.
pub fn pinned(host: &str, addresses: &[SocketAddr]) -> ClientBuilder {
    builder().no_proxy().resolve_to_addrs(host, addresses)
}

/// Reads the body of a response. Returns `None` as soon as it exceeds `limit` bytes.
pub async fn read_body(response: &mut Response, limit: usize) -> reqwest::Result<Option<Vec<u8>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}

/// The text of the innermost cause of an error. reqwest's own text is only "error sending request".
pub fn root_cause(error: impl Error) -> String {
    let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
    cause.map_or_else(|| error.to_string(), ToString::to_string)
}

/// Whether the address lies outside this host, the cluster and private networks (RFC 6890).
pub fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => !matches!(
            address.octets(),
            [0 | 10 | 127 | 224.., ..]
                | [100, 64..=127, ..]
                | [169, 254, ..]
                | [172, 16..=31, ..]
                | [192, 0, 0, _]
                | [192, 168, ..]
                | [198, 18..=19, ..]
        ),
        // Global unicast, without Teredo and 6to4, which embed an IPv4 address.
        IpAddr::V6(address) => match address.segments() {
            [0x2001, 0, ..] | [0x2002, ..] => false,
            [first, ..] => (0x2000..=0x3fff).contains(&first),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_global_addresses_are_public() {
        let private = "127.0.0.1 0.0.0.0 10.96.0.1 172.31.0.1 192.168.1.1 169.254.0.1 100.64.0.1 224.0.0.1 \
                       :: ::1 fe80::1 fd00::1 ::ffff:10.0.0.1 64:ff9b::a00:1 2002:a00:1::";
        for address in private.split(' ') {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
        for address in ["203.0.113.7", "172.32.0.1", "2001:db8::1", "::ffff:203.0.113.7"] {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
    }
}
