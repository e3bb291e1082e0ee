//! The network that a client's address stands for.

use std::net::IpAddr;

use ipnet::IpNet;

/// The /24 of an IPv4 address, or the /64 of an IPv6 address. Mail servers in a pool usually share it (RFC 6647 5), and
/// one IPv6 host can use all of it.
pub fn client_network(address: IpAddr) -> IpNet {
    let address = address.to_canonical();
    IpNet::new_assert(address, if address.is_ipv4() { 24 } else { 64 }).trunc()
}

/// Whether one of the networks contains the address.
pub fn is_within(networks: &[IpNet], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&address.to_canonical()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stands_for_its_24_or_its_64() {
        for (address, network) in [
            ("192.0.2.77", "192.0.2.0/24"),
            ("::ffff:192.0.2.77", "192.0.2.0/24"),
            ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(client_network(address).to_string(), network);
            assert!(is_within(&[network.parse().unwrap()], address));
            assert!(!is_within(&["198.51.100.0/24".parse().unwrap()], address));
        }
    }
}
