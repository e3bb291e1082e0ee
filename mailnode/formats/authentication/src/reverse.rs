//! Forward-confirmed reverse DNS: the name of an IP address, if that name resolves back to it. RFC 8601 3.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures::future::join_all;
use hickory_resolver::TokioResolver;
use quorumail_opaque::Opaque;

use crate::{
    dns::{self, SetUpError},
    lookup::{Lookup as _, LookupError, Query, TimedResolver},
    spf::reverse_name,
};

/// For both directions together.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// PTR records of one address that are followed.
const MAX_NAMES: usize = 4;
/// Outbound addresses that are checked.
const MAX_ADDRESSES: usize = 16;

/// Looks up the names of IP addresses.
pub struct ReverseDns {
    resolver: Opaque<TokioResolver>,
    /// Whether private addresses are looked up. A cluster's DNS would return the name of a proxy's pod or node.
    includes_private: bool,
}

/// The reverse DNS of a mail system's own addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutboundNames {
    /// There is no address to check.
    NoAddress,
    /// Each address has a confirmed name.
    Confirmed,
    /// Some have none; the text names them and says what to do.
    Missing(String),
    /// DNS did not answer.
    Unknown,
}

impl ReverseDns {
    /// Queries `servers`, or those of /etc/resolv.conf when there are none. Answers are cached.
    pub fn new(servers: &[SocketAddr]) -> Result<Self, SetUpError> {
        Ok(Self {
            resolver: Opaque::new(dns::resolver(servers, true)?),
            includes_private: !servers.is_empty(),
        })
    }

    /// The confirmed name of a client, in lower case. It has only letters, digits, `-`, `_` and `.`.
    pub async fn name(&self, client: IpAddr) -> Option<String> {
        let client = client.to_canonical();
        if client.is_loopback() || (is_private(client) && !self.includes_private) {
            return None;
        }
        self.confirm(client).await.ok()
    }

    /// Checks the public addresses among `declared`, or those of `host` if none is declared.
    pub async fn check_outbound(&self, host: &str, declared: &[String]) -> OutboundNames {
        let mut texts = declared.to_vec();
        if texts.is_empty() {
            let dns = TimedResolver::new(&self.resolver, LOOKUP_TIMEOUT);
            for query in [Query::A, Query::Aaaa] {
                match dns.lookup(host, query).await {
                    Err(LookupError::Temporary) => return OutboundNames::Unknown,
                    found => texts.extend(found.unwrap_or_default()),
                }
            }
        }
        let mut addresses: Vec<IpAddr> = texts.iter().filter_map(|text| text.parse().ok()).collect();
        addresses.retain(|address| !address.is_loopback() && !is_private(*address));
        addresses.sort();
        addresses.truncate(MAX_ADDRESSES);
        let mut result =
            if addresses.is_empty() { OutboundNames::NoAddress } else { OutboundNames::Confirmed };
        let mut missing = Vec::new();
        for address in addresses {
            match self.confirm(address).await {
                Ok(_) => {}
                Err(LookupError::Temporary) => result = OutboundNames::Unknown,
                Err(_) => missing.push(address.to_string()),
            }
        }
        if missing.is_empty() {
            return result;
        }
        OutboundNames::Missing(format!(
            "no forward-confirmed reverse DNS for {}: many receivers refuse mail from there; ask the owner of the \
             address for a PTR record whose name resolves back to it",
            missing.join(", ")
        ))
    }

    async fn confirm(&self, address: IpAddr) -> Result<String, LookupError> {
        let dns = TimedResolver::new(&self.resolver, LOOKUP_TIMEOUT);
        let mut names = dns.lookup(&reverse_name(address), Query::Ptr).await?;
        names.retain(|name| is_host_name(name));
        names.sort();
        names.truncate(MAX_NAMES);
        let query = if address.is_ipv4() { Query::A } else { Query::Aaaa };
        let lookups: Vec<_> = names.iter().map(|name| dns.lookup(name, query)).collect();
        let answers = join_all(lookups).await;
        let mut error = LookupError::NoRecords;
        for (name, answer) in names.iter().zip(answers) {
            match answer {
                Ok(found) if found.contains(&address.to_string()) => return Ok(name.to_ascii_lowercase()),
                Err(LookupError::Temporary) => error = LookupError::Temporary,
                _ => {}
            }
        }
        Err(error)
    }
}

fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_private() || v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local(),
    }
}

/// The client chooses the name, which ends up in header fields and in the protocols of filters.
fn is_host_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && name.parse::<IpAddr>().is_err()
}
