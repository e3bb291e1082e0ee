//! DNS as delivery needs it, and its production form with hickory.

use std::net::{IpAddr, SocketAddr};

use async_trait::async_trait;
use hickory_resolver::{
    TokioResolver,
    config::{ConnectionConfig, LookupIpStrategy, NameServerConfig, ResolverConfig, ResolverOpts},
    net::{DnsError, NetError, runtime::TokioRuntimeProvider},
    proto::{op::ResponseCode, rr::RData, rr::RecordType},
    system_conf::read_system_conf,
};
use quorumail_message::Domain;
use quorumail_opaque::async_impl;
use quorumail_smtp_client::Tlsa;

use crate::dnssec::Dnssec;

/// More MX records of a domain than this are not looked at.
pub(crate) const MAX_MX: usize = 32;

/// One MX record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MxRecord {
    /// Lower is tried first.
    pub preference: u16,
    /// The host, without a trailing dot. Empty: the root, which means no mail (RFC 7505).
    pub host: String,
}

/// The DNSSEC-validated TLSA records of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsaRecords {
    /// The name under which they were found: the host, or the target of its alias (RFC 7672 2.2.3).
    pub base_domain: String,
    /// At least one; not necessarily usable.
    pub records: Vec<Tlsa>,
}

/// Why DNS had no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LookupFailure {
    /// The name does not exist.
    #[error("the name does not exist")]
    NoSuchName,
    /// The name exists, but has no such records.
    #[error("the name has no records of this type")]
    NoRecords,
    /// The answer may be another one later.
    #[error("DNS lookup failed: {0}")]
    Temporary(String),
}

/// Finds hosts and addresses.
#[async_trait]
pub trait Resolver: Send + Sync + 'static {
    /// The MX records of the domain, at least one.
    async fn mx(&self, domain: &Domain) -> Result<Vec<MxRecord>, LookupFailure>;

    /// The addresses of the host, at least one, in the order in which they are to be tried.
    async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupFailure>;

    /// As [`Resolver::addresses`], for the configured relay, whose name may be relative to the DNS search list.
    async fn relay_addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        self.addresses(host).await
    }

    /// The TXT records of a name, each with its strings joined.
    async fn txt(&self, _name: &str) -> Result<Vec<String>, LookupFailure> {
        Err(LookupFailure::NoRecords)
    }

    /// Whether answers are validated with DNSSEC. The next two methods are called only if they are.
    async fn validates(&self) -> Result<bool, LookupFailure> {
        Ok(false)
    }

    /// As [`Resolver::mx`], and whether the records are validated.
    async fn validated_mx(&self, domain: &Domain) -> Result<(Vec<MxRecord>, bool), LookupFailure> {
        Ok((self.mx(domain).await?, false))
    }

    /// The validated TLSA records of an MX host. After an error the host must not be used (RFC 7672 2.1.2).
    async fn tlsa(&self, _host: &str, _port: u16) -> Result<Option<TlsaRecords>, LookupFailure> {
        Ok(None)
    }
}

/// The resolver of the real world.
pub struct Dns {
    resolver: TokioResolver,
    dnssec: Dnssec,
}

impl Dns {
    /// Asks `servers`, or those of /etc/resolv.conf when there are none.
    pub fn new(servers: &[SocketAddr]) -> Result<Self, LookupFailure> {
        let (config, options) = if servers.is_empty() {
            read_system_conf().map_err(|error| LookupFailure::Temporary(error.to_string()))?
        } else {
            (
                ResolverConfig::from_name_servers(servers.iter().map(name_server).collect()),
                ResolverOpts::default(),
            )
        };
        Self::with_config(config, options).map_err(|error| LookupFailure::Temporary(error.to_string()))
    }

    fn with_config(config: ResolverConfig, mut options: ResolverOpts) -> Result<Self, NetError> {
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        let dnssec = Dnssec::new(config.name_servers().to_vec(), options.clone())?;
        let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
        *builder.options_mut() = options;
        Ok(Self { resolver: builder.build()?, dnssec })
    }

    /// Applies the search list unless `name` ends with a dot.
    async fn lookup_ip(&self, name: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        let mut addresses: Vec<IpAddr> =
            self.resolver.lookup_ip(name).await.map_err(failure)?.iter().collect();
        // Many clusters have no route for IPv6, few have none for IPv4.
        addresses.sort_by_key(IpAddr::is_ipv6);
        if addresses.is_empty() { Err(LookupFailure::NoRecords) } else { Ok(addresses) }
    }
}

fn name_server(addr: &SocketAddr) -> NameServerConfig {
    let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()].map(|mut connection| {
        connection.port = addr.port();
        connection
    });
    NameServerConfig::new(addr.ip(), true, connections.into())
}

#[async_impl]
impl Resolver for Dns {
    async fn mx(&self, domain: &Domain) -> Result<Vec<MxRecord>, LookupFailure> {
        // With the final dot the search list of resolv.conf, which Kubernetes fills, plays no part.
        let lookup = self.resolver.lookup(format!("{domain}."), RecordType::MX).await.map_err(failure)?;
        mx_records(lookup.answers().iter().map(|record| &record.data))
    }

    async fn txt(&self, name: &str) -> Result<Vec<String>, LookupFailure> {
        let lookup = self.resolver.lookup(format!("{name}."), RecordType::TXT).await.map_err(failure)?;
        let texts = lookup.answers().iter().filter_map(|record| match &record.data {
            RData::TXT(txt) => Some(String::from_utf8_lossy(&txt.txt_data.concat()).into_owned()),
            _ => None,
        });
        Ok(texts.collect())
    }

    async fn validates(&self) -> Result<bool, LookupFailure> {
        self.dnssec.validates().await
    }

    async fn validated_mx(&self, domain: &Domain) -> Result<(Vec<MxRecord>, bool), LookupFailure> {
        self.dnssec.mx(domain).await
    }

    async fn tlsa(&self, host: &str, port: u16) -> Result<Option<TlsaRecords>, LookupFailure> {
        self.dnssec.tlsa(host, port).await
    }

    async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        // A name with one label, such as that of a Service in the same namespace, needs the search list.
        let name =
            if host.contains('.') { format!("{}.", host.trim_end_matches('.')) } else { host.to_owned() };
        self.lookup_ip(&name).await
    }

    async fn relay_addresses(&self, host: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        if host.to_ascii_lowercase().ends_with(".svc") {
            return self.lookup_ip(host).await;
        }
        // The absolute name comes first, whatever `ndots` says. Otherwise a Service `relay` in a namespace `net` would
        // get the mail for relay.net.
        match self.addresses(host).await {
            Err(error) if host.contains('.') => self.lookup_ip(host).await.map_err(|_| error),
            found => found,
        }
    }
}

pub(crate) fn mx_records<'a>(data: impl Iterator<Item = &'a RData>) -> Result<Vec<MxRecord>, LookupFailure> {
    let records = data.filter_map(|data| match data {
        RData::MX(mx) => {
            Some(MxRecord { preference: mx.preference, host: host_name(&mx.exchange.to_ascii()) })
        }
        _ => None,
    });
    let records: Vec<_> = records.take(MAX_MX).collect();
    if records.is_empty() { Err(LookupFailure::NoRecords) } else { Ok(records) }
}

pub(crate) fn host_name(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

pub(crate) fn failure(error: NetError) -> LookupFailure {
    match &error {
        NetError::Dns(DnsError::NoRecordsFound(none)) => match none.response_code {
            ResponseCode::NXDomain => LookupFailure::NoSuchName,
            ResponseCode::NoError => LookupFailure::NoRecords,
            code => LookupFailure::Temporary(code.to_string()),
        },
        _ => LookupFailure::Temporary(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::{
        op::{Message, MessageType, OpCode},
        rr::{Record, rdata::A},
    };
    use tokio::net::UdpSocket;

    use super::*;

    /// Names, and the last octet of their addresses.
    const ZONE: [(&str, u8); 3] =
        [("postfix.mail.svc.cluster.local.", 1), ("relay.test.svc.cluster.local.", 2), ("relay.test.", 3)];

    async fn serve(socket: UdpSocket) {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            let query = Message::from_vec(&buffer[..length]).unwrap();
            let question = query.queries[0].clone();
            let mut response = Message::new(query.metadata.id, MessageType::Response, OpCode::Query);
            match ZONE.iter().find(|(name, _)| *name == question.name().to_ascii()) {
                Some((_, octet)) if question.query_type() == RecordType::A => {
                    let address = RData::A(A::new(192, 0, 2, *octet));
                    response.add_answer(Record::from_rdata(question.name().clone(), 60, address));
                }
                Some(_) => {}
                None => response.metadata.response_code = ResponseCode::NXDomain,
            }
            response.add_query(question);
            socket.send_to(&response.to_vec().unwrap(), from).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_relay_inside_the_cluster_is_found_through_the_search_list() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let servers = vec![name_server(&socket.local_addr().unwrap())];
        tokio::spawn(serve(socket));
        // As Kubernetes writes resolv.conf for a pod in the namespace `mail`.
        let search = ["mail.svc.cluster.local.", "svc.cluster.local.", "cluster.local."];
        let config =
            ResolverConfig::from_parts(None, search.map(|name| name.parse().unwrap()).into(), servers);
        let mut options = ResolverOpts::default();
        options.ndots = 5;
        let dns = Dns::with_config(config, options).unwrap();

        for host in ["postfix", "postfix.mail", "postfix.mail.svc", "postfix.mail.svc.cluster.local"] {
            assert_eq!(dns.relay_addresses(host).await, Ok(vec![[192, 0, 2, 1].into()]), "{host}");
        }
        assert_eq!(dns.relay_addresses("relay.test").await, Ok(vec![[192, 0, 2, 3].into()]));
        assert_eq!(dns.addresses("postfix.mail.svc").await, Err(LookupFailure::NoSuchName), "an MX host");
    }
}
