//! DNS block lists and allow lists (RFC 5782): query names, the meaning of answers, and bounded lookups.
//!
//! A zone can contain an access key. Resolver errors quote the query name, so nothing here returns or logs them.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use hickory_resolver::{
    TokioResolver,
    net::{DnsError, NetError},
    proto::{
        op::ResponseCode,
        rr::{RData, RecordType},
    },
};
use ipnet::Ipv4Net;
use parking_lot::Mutex;

/// RFC 5782 5: a working list never lists this address. Abandoned lists have listed everyone before.
pub const NEVER_LISTED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// After this many timeouts in a row, a list is skipped for [`PAUSE`].
const MAX_TIMEOUTS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(30);
/// A label of this length may be an access key.
const KEY_LENGTH: usize = 12;

/// The name to query for an address (RFC 5782 2.1, 2.4).
pub fn query_name(address: IpAddr, zone: &str) -> String {
    let reversed: Vec<String> = match address.to_canonical() {
        IpAddr::V4(address) => address.octets().iter().rev().map(u8::to_string).collect(),
        IpAddr::V6(address) => {
            address.octets().iter().rev().map(|octet| format!("{:x}.{:x}", octet & 15, octet >> 4)).collect()
        }
    };
    format!("{}.{zone}", reversed.join("."))
}

/// What the A records of a query name mean.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// There are none.
    NotListed,
    /// The return codes; at least one.
    Listed(Vec<Ipv4Addr>),
    /// An error code in 127.255.255.0/24: the list refuses this resolver, key or query rate.
    Refused,
    /// Only addresses outside 127.0.0.0/8, as from an expired domain or a resolver that rewrites NXDOMAIN.
    Invalid,
}

impl Response {
    /// Interprets A records (RFC 5782 2.1, 2.3).
    pub fn of(records: &[Ipv4Addr]) -> Self {
        let codes: Vec<Ipv4Addr> = records.iter().copied().filter(Ipv4Addr::is_loopback).collect();
        if records.is_empty() {
            Self::NotListed
        } else if codes.iter().any(|code| code.octets()[1..3] == [255, 255]) {
            Self::Refused
        } else if codes.is_empty() {
            Self::Invalid
        } else {
            Self::Listed(codes)
        }
    }
}

/// Whether public lists can know the address. 127.0.0.2, their test entry (RFC 5782 5), is among those.
pub fn is_listable(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => !(v4.is_private() || v4.is_link_local() || v4 == Ipv4Addr::LOCALHOST),
        IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local()),
    }
}

/// The zone without the labels that may be an access key: the first of four or more, and long ones before the last two.
pub fn public_name(zone: &str) -> String {
    let labels: Vec<&str> = zone.split('.').collect();
    let may_be_key = |at: usize| {
        (at == 0 && labels.len() > 3)
            || (labels[at].len() >= KEY_LENGTH && (at == 0 || at + 2 < labels.len()))
    };
    let kept: Vec<&str> = (0..labels.len()).filter(|at| !may_be_key(*at)).map(|at| labels[at]).collect();
    if kept.is_empty() { "list".to_owned() } else { kept.join(".") }
}

/// The result of looking up a client in one list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup {
    /// Not listed, or only with other return codes.
    NotListed,
    /// Listed with this return code.
    Listed(Ipv4Addr),
    /// See [`Response::Refused`].
    Refused,
    /// See [`Response::Invalid`]; or the list contains [`NEVER_LISTED`].
    Invalid,
    /// The resolver reported a failure.
    Failed,
    /// No answer in time.
    TimedOut,
    /// Not queried, because the last lookups timed out.
    Skipped,
}

impl Lookup {
    /// For metrics and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotListed => "not_listed",
            Self::Listed(_) => "listed",
            Self::Refused => "refused",
            Self::Invalid => "invalid",
            Self::Failed => "failed",
            Self::TimedOut => "timeout",
            Self::Skipped => "skipped",
        }
    }
}

/// One list. It has no `Debug`, which would print the zone.
pub struct List {
    zone: String,
    return_codes: Vec<Ipv4Net>,
    /// Timeouts in a row, and the time of the last.
    timeouts: Mutex<(u32, Instant)>,
}

impl List {
    /// Without `return_codes`, every code counts as a listing.
    pub fn new(zone: String, return_codes: Vec<Ipv4Net>) -> Self {
        Self { zone, return_codes, timeouts: Mutex::new((0, Instant::now())) }
    }

    /// Looks up a client, taking at most `timeout`. The resolver caches the answers.
    pub async fn look_up(&self, resolver: &TokioResolver, client: IpAddr, timeout: Duration) -> Lookup {
        let (timeouts, last) = *self.timeouts.lock();
        if timeouts >= MAX_TIMEOUTS && last.elapsed() < PAUSE {
            return Lookup::Skipped;
        }
        let lookup = tokio::time::timeout(timeout, self.verified(resolver, client)).await;
        let lookup = lookup.unwrap_or(Err(Lookup::TimedOut)).unwrap_or_else(|failure| failure);
        let mut timeouts = self.timeouts.lock();
        *timeouts =
            (if lookup == Lookup::TimedOut { timeouts.0.saturating_add(1) } else { 0 }, Instant::now());
        lookup
    }

    async fn verified(&self, resolver: &TokioResolver, client: IpAddr) -> Result<Lookup, Lookup> {
        let counts = |code: &Ipv4Addr| {
            self.return_codes.is_empty() || self.return_codes.iter().any(|codes| codes.contains(code))
        };
        let code = match self.query(resolver, client).await? {
            Response::NotListed => None,
            Response::Listed(codes) => codes.into_iter().find(counts),
            Response::Refused => return Err(Lookup::Refused),
            Response::Invalid => return Err(Lookup::Invalid),
        };
        let Some(code) = code else { return Ok(Lookup::NotListed) };
        match self.query(resolver, NEVER_LISTED).await? {
            Response::NotListed => Ok(Lookup::Listed(code)),
            _ => Err(Lookup::Invalid),
        }
    }

    async fn query(&self, resolver: &TokioResolver, address: IpAddr) -> Result<Response, Lookup> {
        // The final dot keeps the search list of resolv.conf out.
        match resolver.lookup(query_name(address, &self.zone) + ".", RecordType::A).await {
            Ok(found) => {
                let records = found.answers().iter().filter_map(|record| match &record.data {
                    RData::A(a) => Some(a.0),
                    _ => None,
                });
                Ok(Response::of(&records.collect::<Vec<_>>()))
            }
            Err(NetError::Dns(DnsError::NoRecordsFound(none)))
                if matches!(none.response_code, ResponseCode::NXDomain | ResponseCode::NoError) =>
            {
                Ok(Response::NotListed)
            }
            Err(NetError::Timeout) => Err(Lookup::TimedOut),
            Err(_) => Err(Lookup::Failed),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_authentication::{dns, testkit::Dns};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 99));

    fn code(last: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, 0, 0, last)
    }

    #[test]
    fn addresses_are_queried_in_reverse() {
        let name = |address: &str| query_name(address.parse().unwrap(), "list.example");
        assert_eq!(name("192.0.2.99"), "99.2.0.192.list.example");
        assert_eq!(name("::ffff:192.0.2.99"), "99.2.0.192.list.example");
        // RFC 5782 2.4.
        assert_eq!(
            name("2001:db8:1:2:3:4:567:89ab"),
            "b.a.9.8.7.6.5.0.4.0.0.0.3.0.0.0.2.0.0.0.1.0.0.0.8.b.d.0.1.0.0.2.list.example"
        );
    }

    #[test]
    fn a_public_name_has_no_access_key() {
        for (zone, name) in [
            ("zen.spamhaus.org", "zen.spamhaus.org"),
            ("b.barracudacentral.org", "b.barracudacentral.org"),
            ("abcdefghij0123456789klmnop.zen.dq.spamhaus.net", "zen.dq.spamhaus.net"),
            ("k3y.combined.mail.abusix.zone", "combined.mail.abusix.zone"),
            ("0123456789abcdef.list.example", "list.example"),
            ("bl.0123456789abcdef.list.example", "list.example"),
        ] {
            assert_eq!(public_name(zone), name);
        }
    }

    #[test]
    fn private_addresses_are_not_sent_to_lists() {
        let listable = |address: &str| is_listable(address.parse().unwrap());
        assert_eq!(
            ["10.1.2.3", "::ffff:192.168.0.1", "127.0.0.1", "::1", "fd00::1"].map(listable),
            [false; 5]
        );
        assert_eq!(["192.0.2.1", "2001:db8::1", "127.0.0.2"].map(listable), [true; 3]);
    }

    #[tokio::test]
    async fn only_a_wanted_code_of_a_working_list_is_a_listing() {
        let server = Dns::start().await;
        server.a("99.2.0.192.codes.test", code(10)).a("99.2.0.192.codes.test", code(5));
        server.a("99.2.0.192.refusing.test", Ipv4Addr::new(127, 255, 255, 254));
        server.a("99.2.0.192.parked.test", Ipv4Addr::new(198, 51, 100, 1));
        server.a("99.2.0.192.everyone.test", code(2)).a("1.0.0.127.everyone.test", code(2));
        let resolver = dns::resolver(&[server.address], true).unwrap();
        for (zone, codes, expected) in [
            ("codes.test", None, Lookup::Listed(code(10))),
            ("codes.test", Some("127.0.0.4/30"), Lookup::Listed(code(5))),
            ("codes.test", Some("127.0.0.2/32"), Lookup::NotListed),
            ("empty.test", None, Lookup::NotListed),
            ("refusing.test", Some("127.0.0.0/8"), Lookup::Refused),
            ("parked.test", None, Lookup::Invalid),
            ("everyone.test", None, Lookup::Invalid),
            ("broken.test", None, Lookup::Failed),
        ] {
            let list = List::new(zone.to_owned(), codes.iter().map(|codes| codes.parse().unwrap()).collect());
            assert_eq!(list.look_up(&resolver, CLIENT, TIMEOUT).await, expected, "{zone} {codes:?}");
        }

        server.clear("99.2.0.192.codes.test");
        let cached = List::new("codes.test".to_owned(), Vec::new()).look_up(&resolver, CLIENT, TIMEOUT).await;
        assert_eq!(cached, Lookup::Listed(code(10)));
    }

    #[tokio::test]
    async fn a_dead_list_times_out_and_is_then_skipped() {
        let server = Dns::start().await;
        let resolver = dns::resolver(&[server.address], true).unwrap();
        let list = List::new("silent.test".to_owned(), Vec::new());
        for _ in 0..MAX_TIMEOUTS {
            assert_eq!(list.look_up(&resolver, CLIENT, Duration::from_millis(20)).await, Lookup::TimedOut);
        }
        assert_eq!(list.look_up(&resolver, CLIENT, TIMEOUT).await, Lookup::Skipped);
    }
}
