//! Rate limits in the memory of one node: token buckets that start full and refill evenly.

use std::{net::IpAddr, num::NonZeroU32, time::Duration};

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use ipnet::IpNet;
use parking_lot::Mutex;

use crate::{network::client_network, recent::RecentMap};

/// Networks that one limit tracks, in about 5 MiB. One that is forgotten starts again with a full bucket.
const MAX_NETWORKS: usize = 50_000;

/// Allows `count` events at once, and `count` per `period` in the long run.
#[derive(Debug)]
pub struct RateLimit(DefaultDirectRateLimiter);

impl RateLimit {
    /// A full bucket.
    pub fn new(count: NonZeroU32, period: Duration) -> Self {
        let interval = (period / count.get()).max(Duration::from_nanos(1));
        let quota = Quota::with_period(interval).expect("the interval is not zero").allow_burst(count);
        Self(RateLimiter::direct(quota))
    }

    /// Counts an event if it is within the limit.
    pub fn allows(&self) -> bool {
        self.0.check().is_ok()
    }
}

/// A [`RateLimit`] for each client network.
#[derive(Debug)]
pub struct NetworkRateLimit {
    count: NonZeroU32,
    period: Duration,
    networks: Mutex<RecentMap<IpNet, RateLimit>>,
}

impl NetworkRateLimit {
    /// Allows each network `count` events per `period`.
    pub fn new(count: NonZeroU32, period: Duration) -> Self {
        Self { count, period, networks: Mutex::new(RecentMap::new(MAX_NETWORKS)) }
    }

    /// Counts an event of the client's network if it is within the limit.
    pub fn allows(&self, client: IpAddr) -> bool {
        let create = || RateLimit::new(self.count, self.period);
        self.networks.lock().get_or_insert_with(client_network(client), create).allows()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: NonZeroU32 = NonZeroU32::new(3).unwrap();

    #[test]
    fn the_hosts_of_a_network_share_a_limit_and_other_networks_have_their_own() {
        let limit = NetworkRateLimit::new(THREE, Duration::from_secs(3600));
        let allows = |address: &str| limit.allows(address.parse().unwrap());
        assert_eq!(
            ["192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"].map(allows),
            [true, true, true, false]
        );
        let hosts = ["2001:db8::1", "2001:db8::2", "2001:db8::1:0:0:3", "2001:db8::4"];
        assert_eq!(hosts.map(allows), [true, true, true, false]);
        assert!(allows("198.51.100.1") && allows("2001:db8:0:1::1"));
    }

    #[test]
    fn a_limit_refills() {
        let limit = RateLimit::new(THREE, Duration::from_millis(30));
        while limit.allows() {}
        std::thread::sleep(Duration::from_millis(30));
        assert!(limit.allows() && limit.allows());
    }
}
