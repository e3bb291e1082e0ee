//! The client's address, and rate limits for each client. Each replica counts by itself.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::{Duration, Instant},
};

use axum::http::{HeaderMap, StatusCode};
use ipnet::IpNet;
use parking_lot::Mutex;

use super::error::PageError;

/// Clients that are counted separately. Any further ones share one allowance.
const MAX_CLIENTS: usize = 10_000;

/// The rightmost address of `X-Forwarded-For` that a trusted proxy added; what is left of it may be forged.
pub(super) fn client_address(peer: IpAddr, headers: &HeaderMap, trusted_proxies: &[IpNet]) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for");
    let mut client = peer.to_canonical();
    for hop in lines.iter().rev().flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
        let hop = str::from_utf8(hop).unwrap_or_default().trim();
        match hop.parse::<IpAddr>().or_else(|_| hop.parse::<SocketAddr>().map(|socket| socket.ip())) {
            Ok(hop) if trusted_proxies.iter().any(|proxy| proxy.contains(&client)) => {
                client = hop.to_canonical()
            }
            _ => break,
        }
    }
    client
}

/// An IPv6 client controls a whole /64.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

/// Allows `burst` attempts at once, and then one for each `interval` (the generic cell rate algorithm).
pub(super) struct Throttle {
    burst: u32,
    interval: Duration,
    /// When each client has its whole allowance again. `None` is the shared allowance.
    refilled: Mutex<HashMap<Option<IpAddr>, Instant>>,
}

impl Throttle {
    pub(super) fn new(burst: u32, interval: Duration) -> Self {
        Self { burst, interval, refilled: Mutex::default() }
    }

    /// Counts an attempt, or refuses it.
    pub(super) fn take(&self, client: IpAddr, now: Instant) -> Result<(), PageError> {
        let mut clients = self.refilled.lock();
        let mut key = Some(network(client));
        if clients.len() >= MAX_CLIENTS && !clients.contains_key(&key) {
            clients.retain(|_, refilled| *refilled > now);
            key = key.filter(|_| clients.len() < MAX_CLIENTS);
        }
        let refilled = clients.entry(key).or_insert(now);
        let next = (*refilled).max(now) + self.interval;
        if next > now + self.interval * self.burst {
            return Err(PageError::new(
                StatusCode::TOO_MANY_REQUESTS,
                "There were too many attempts from your network. Wait a minute and try again.",
            ));
        }
        *refilled = next;
        Ok(())
    }

    /// Takes back an attempt that succeeded. Counting it first keeps parallel attempts within the limit.
    pub(super) fn refund(&self, client: IpAddr) {
        if let Some(refilled) = self.refilled.lock().get_mut(&Some(network(client))) {
            *refilled = refilled.checked_sub(self.interval).unwrap_or(*refilled);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn forwarded_addresses_count_only_from_trusted_proxies() {
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        for (peer, forwarded, client) in [
            ("192.0.2.1", "198.51.100.1", "192.0.2.1"),
            ("10.0.0.1", "198.51.100.1", "198.51.100.1"),
            ("::ffff:10.0.0.1", "198.51.100.1:4711", "198.51.100.1"),
            ("10.0.0.1", "203.0.113.9, 198.51.100.1, 10.0.0.2", "198.51.100.1"),
            ("10.0.0.1", "203.0.113.9, unknown", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", forwarded.parse().unwrap());
            assert_eq!(client_address(ip(peer), &headers, &trusted), ip(client), "{peer} {forwarded}");
        }
    }

    #[test]
    fn a_network_has_a_burst_and_then_a_steady_rate() {
        let (throttle, now) = (Throttle::new(2, Duration::from_secs(10)), Instant::now());
        let take = |client, seconds| throttle.take(ip(client), now + Duration::from_secs(seconds)).is_ok();
        assert!(take("2001:db8::1", 0) && take("2001:db8::2", 0));
        assert!(!take("2001:db8::3", 9));
        assert!(take("2001:db8:0:1::1", 9));
        assert!(take("2001:db8::3", 10) && !take("2001:db8::3", 10));
        throttle.refund(ip("2001:db8::3"));
        assert!(take("2001:db8::3", 10));
    }

    #[test]
    fn many_clients_neither_grow_the_table_nor_escape_the_limit() {
        let (throttle, now) = (Throttle::new(2, Duration::from_secs(10)), Instant::now());
        let clients = (0..MAX_CLIENTS as u32 + 50).map(|n| IpAddr::from(Ipv4Addr::from_bits(n)));
        assert_eq!(clients.filter(|client| throttle.take(*client, now).is_ok()).count(), MAX_CLIENTS + 2);
        assert_eq!(throttle.refilled.lock().len(), MAX_CLIENTS + 1);
    }
}
