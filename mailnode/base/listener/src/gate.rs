//! Counts a listener's connections, in total and by client.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
};

/// The open connections of one listener.
#[derive(Debug)]
pub struct Gate {
    max_total: usize,
    max_per_address: usize,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// Counts as one connection until it is dropped.
#[derive(Debug)]
pub struct Admission {
    gate: Arc<Gate>,
    address: IpAddr,
}

/// The limit that a connection would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionLimit {
    /// Connections of the listener.
    Total,
    /// Connections of one IPv4 address or IPv6 /64.
    PerAddress,
}

impl Gate {
    /// A gate without connections.
    pub fn new(max_total: usize, max_per_address: usize) -> Arc<Self> {
        Arc::new(Self { max_total, max_per_address, counts: Mutex::default() })
    }

    /// Admits a connection from `remote`, unless a limit is reached.
    pub fn enter(self: &Arc<Self>, remote: IpAddr) -> Result<Admission, ConnectionLimit> {
        let address = network(remote);
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        if counts.total >= self.max_total {
            return Err(ConnectionLimit::Total);
        }
        if counts.by_address.get(&address).copied().unwrap_or(0) >= self.max_per_address {
            return Err(ConnectionLimit::PerAddress);
        }
        *counts.by_address.entry(address).or_default() += 1;
        counts.total += 1;
        Ok(Admission { gate: Arc::clone(self), address })
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut counts = self.gate.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.total -= 1;
        if let Some(count) = counts.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

/// One IPv6 client has a /64 to itself.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        v4 @ IpAddr::V4(_) => v4,
        IpAddr::V6(v6) => {
            let [a, b, c, d, ..] = v6.segments();
            IpAddr::V6([a, b, c, d, 0, 0, 0, 0].into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_connection_makes_room_for_another() {
        let gate = Gate::new(2, 1);
        let enter = |address: &str| gate.enter(address.parse().unwrap());
        let first = enter("2001:db8::1").unwrap();
        assert_eq!(enter("2001:db8::2").unwrap_err(), ConnectionLimit::PerAddress);
        let _second = enter("192.0.2.1").unwrap();
        assert_eq!(enter("192.0.2.2").unwrap_err(), ConnectionLimit::Total);
        drop(first);
        assert!(enter("2001:db8::2").is_ok());
    }

    #[test]
    fn connections_are_counted_in_total_and_by_address() {
        let gate = Gate::new(3, 2);
        let a: IpAddr = "2001:db8::1".parse().unwrap();
        let same_net: IpAddr = "2001:db8::2".parse().unwrap();
        let b: IpAddr = "192.0.2.1".parse().unwrap();
        let first = gate.enter(a).unwrap();
        let _second = gate.enter(same_net).unwrap();
        assert_eq!(gate.enter(a).unwrap_err(), ConnectionLimit::PerAddress);
        let _third = gate.enter(b).unwrap();
        assert_eq!(gate.enter(b).unwrap_err(), ConnectionLimit::Total);
        drop(first);
        let _fourth = gate.enter("::ffff:192.0.2.1".parse().unwrap()).unwrap();
        assert_eq!(gate.counts.lock().unwrap().by_address[&b], 2);
    }
}
