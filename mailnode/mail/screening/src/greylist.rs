//! The keys under which greylisting (RFC 6647) remembers clients and their attempts.
//!
//! Keys are hashes, so the replicated state has a fixed size per entry and holds no addresses.

use std::net::IpAddr;

use quorumail_message::Address;

use crate::network::client_network;

/// What is expected to retry: a network, or all hosts that a domain's SPF record authorises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source(u128);

impl Source {
    /// The client's /24 or /64.
    pub fn network(client: IpAddr) -> Self {
        Self(hash(&[b"network", client_network(client).to_string().as_bytes()]))
    }

    /// The hosts that pass SPF for the domain. Large senders retry from other networks (RFC 6647 4.2).
    pub fn spf_domain(domain: &str) -> Self {
        Self(hash(&[b"domain", domain.to_ascii_lowercase().as_bytes()]))
    }

    /// The key of the source itself.
    pub fn key(self) -> u128 {
        self.0
    }

    /// The key of the source's attempts to send from `sender` to `recipient`.
    pub fn triplet(self, sender: Option<&Address>, recipient: &Address) -> u128 {
        let sender = sender.map(Address::key).unwrap_or_default();
        hash(&[&self.0.to_be_bytes(), sender.as_bytes(), recipient.key().as_bytes()])
    }

    /// The partition, from 1 to `partitions`, that holds all keys of the source.
    pub fn partition(self, partitions: u32) -> u32 {
        // The store spreads keys by their low bits.
        let high = u32::try_from(self.0 >> 96).expect("32 bits are left");
        high % partitions.max(1) + 1
    }
}

fn hash(parts: &[&[u8]]) -> u128 {
    let mut hasher = blake3::Hasher::new_derive_key("quorumail greylist v1");
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
    }
    let mut key = [0; 16];
    hasher.finalize_xof().fill(&mut key);
    u128::from_be_bytes(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_has_the_same_network_sender_and_recipient() {
        let triplet = |client: &str, sender: &str, recipient: &str| {
            let sender = sender.parse::<Address>().ok();
            Source::network(client.parse().unwrap()).triplet(sender.as_ref(), &recipient.parse().unwrap())
        };
        let first = triplet("192.0.2.1", "a@x.test", "b@y.test");
        assert_eq!(first, triplet("192.0.2.200", "A@X.test", "B@y.test"));
        for other in [
            triplet("198.51.100.1", "a@x.test", "b@y.test"),
            triplet("192.0.2.1", "", "b@y.test"),
            triplet("192.0.2.1", "a@x.test", "c@y.test"),
        ] {
            assert_ne!(first, other);
        }
    }

    #[test]
    fn sources_are_spread_over_all_partitions() {
        let of = |third| Source::network(IpAddr::from([10, 0, third, 1])).partition(4);
        let used: std::collections::BTreeSet<u32> = (0..=255).map(of).collect();
        assert_eq!(Vec::from_iter(used), [1, 2, 3, 4]);
    }
}
