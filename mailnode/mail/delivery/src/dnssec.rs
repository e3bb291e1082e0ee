//! Lookups whose answers the name server vouches for with the AD flag (RFC 4035 3.2.3, RFC 7672 2.1).
//!
//! Signatures are not validated here. A cluster DNS that strips them would make every signed zone look bogus and stop
//! its mail, whereas a missing AD flag only turns DANE off.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use hickory_resolver::{
    NameServerPool, PoolContext, TlsConfig,
    config::{NameServerConfig, ResolverOpts},
    net::{DnsError, DnsHandle, NetError, RetryDnsHandle, runtime::TokioRuntimeProvider},
    proto::{
        op::{DnsRequest, DnsRequestOptions, Query, ResponseCode},
        rr::{Name, RData, Record, RecordType},
    },
};
use parking_lot::Mutex;
use quorumail_message::Domain;
use quorumail_smtp_client::Tlsa;
use tokio::time::Instant;

use crate::{
    LookupFailure, MxRecord, TlsaRecords,
    expiring::Expiring,
    resolver::{failure, host_name, mx_records},
};

/// Approximate memory of the cache, and of one record in it.
const CACHE_BYTES: usize = 4 * 1024 * 1024;
const RECORD_BYTES: usize = 512;
/// The longest time for which an answer is cached, in seconds.
const MAX_TTL: u32 = 300;
/// Aliases that are followed within one answer.
const MAX_ALIASES: usize = 10;
/// TLSA records of one host that are considered.
const MAX_TLSA: usize = 32;

/// The answer to one question.
#[derive(Debug)]
struct Answer {
    /// The name at the end of the CNAME chain.
    name: Name,
    /// Its records of the wanted type.
    records: Vec<RData>,
    /// False after NXDOMAIN.
    exists: bool,
    /// The AD flag. The resolver library drops it from empty answers, where DANE does not need it.
    is_secure: bool,
}

/// Asks the node's name servers with the AD flag set.
pub(crate) struct Dnssec {
    servers: RetryDnsHandle<NameServerPool<TokioRuntimeProvider>>,
    cache: Mutex<Expiring<(Name, RecordType), Arc<Answer>>>,
}

impl Dnssec {
    pub(crate) fn new(servers: Vec<NameServerConfig>, mut options: ResolverOpts) -> Result<Self, NetError> {
        // One server at a time: in a race, a server that does not validate would answer first.
        options.num_concurrent_reqs = 1;
        let attempts = options.attempts;
        let context = Arc::new(PoolContext::new(options, TlsConfig::new()?));
        let pool = NameServerPool::from_config(servers, context, TokioRuntimeProvider::default());
        Ok(Self {
            servers: RetryDnsHandle::new(pool, attempts),
            cache: Mutex::new(Expiring::new(CACHE_BYTES)),
        })
    }

    /// The root zone is signed, so a validating resolver vouches for its records.
    pub(crate) async fn validates(&self) -> Result<bool, LookupFailure> {
        match self.ask(&Name::root(), RecordType::NS).await {
            Ok((answer, _)) => Ok(answer.is_secure),
            // A server that serves only some zones.
            Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::Refused | ResponseCode::NotImp))) => {
                Ok(false)
            }
            Err(error) => Err(failure(error)),
        }
    }

    pub(crate) async fn mx(&self, domain: &Domain) -> Result<(Vec<MxRecord>, bool), LookupFailure> {
        let answer = self.lookup(&absolute(domain.as_str())?, RecordType::MX).await?;
        if !answer.exists {
            return Err(LookupFailure::NoSuchName);
        }
        Ok((mx_records(answer.records.iter())?, answer.is_secure))
    }

    /// RFC 7672 2.2.2 and 2.2.3.
    pub(crate) async fn tlsa(&self, host: &str, port: u16) -> Result<Option<TlsaRecords>, LookupFailure> {
        for base in self.base_domains(absolute(host)?).await? {
            let base = host_name(&base.to_ascii());
            // A name that is too long for the prefix has no records.
            let Ok(name) = absolute(&format!("_{port}._tcp.{base}")) else { continue };
            let answer = self.lookup(&name, RecordType::TLSA).await?;
            let records: Vec<_> = answer.records.iter().filter_map(tlsa).take(MAX_TLSA).collect();
            if answer.is_secure && !records.is_empty() {
                return Ok(Some(TlsaRecords { base_domain: base, records }));
            }
        }
        Ok(None)
    }

    /// The names under which TLSA records are looked for. None for a host in an unsigned zone: some of their name
    /// servers fail TLSA queries, which would defer the mail.
    async fn base_domains(&self, host: Name) -> Result<Vec<Name>, LookupFailure> {
        let mut addresses = self.lookup(&host, RecordType::A).await?;
        if addresses.records.is_empty() {
            addresses = self.lookup(&host, RecordType::AAAA).await?;
        }
        Ok(match (addresses.is_secure, addresses.name != host) {
            (true, true) => vec![addresses.name.clone(), host],
            (true, false) => vec![host],
            (false, true) if self.lookup(&host, RecordType::CNAME).await?.is_secure => vec![host],
            (false, _) => Vec::new(),
        })
    }

    async fn lookup(&self, name: &Name, kind: RecordType) -> Result<Arc<Answer>, LookupFailure> {
        let key = (name.clone(), kind);
        if let Some(answer) = self.cache.lock().get(&key) {
            return Ok(answer.clone());
        }
        let (answer, ttl) = self.ask(name, kind).await.map_err(failure)?;
        let data: usize = answer.records.iter().filter_map(tlsa).map(|record| record.data.len()).sum();
        let weight = RECORD_BYTES * (1 + answer.records.len()) + data;
        let expires = Instant::now() + Duration::from_secs(ttl.min(MAX_TTL).into());
        let answer = Arc::new(answer);
        self.cache.lock().insert(key, answer.clone(), weight, expires);
        Ok(answer)
    }

    /// Returns the answer and its time to live in seconds.
    async fn ask(&self, name: &Name, kind: RecordType) -> Result<(Answer, u32), NetError> {
        let mut options = DnsRequestOptions::default();
        options.use_edns = true;
        let mut request = DnsRequest::from_query(Query::query(name.clone(), kind), options);
        // RFC 6840 5.7: asks for the AD flag without the signatures.
        request.metadata.authentic_data = true;
        let mut responses = self.servers.send(request);
        let response = match responses.next().await.unwrap_or(Err(NetError::Timeout)) {
            Ok(response) => response,
            Err(NetError::Dns(DnsError::NoRecordsFound(none))) => {
                let exists = none.response_code != ResponseCode::NXDomain;
                let answer = Answer { name: name.clone(), records: Vec::new(), exists, is_secure: false };
                return Ok((answer, none.negative_ttl.unwrap_or(0)));
            }
            Err(error) => return Err(error),
        };
        let exists = match response.metadata.response_code {
            ResponseCode::NoError => true,
            ResponseCode::NXDomain => false,
            code => return Err(NetError::Dns(DnsError::ResponseCode(code))),
        };
        let name = if kind == RecordType::CNAME { name } else { canonical(name, &response.answers) };
        let wanted =
            response.answers.iter().filter(|record| record.name == *name && record.record_type() == kind);
        let records = wanted.map(|record| record.data.clone()).collect();
        let ttl = response.answers.iter().map(|record| record.ttl).min().unwrap_or(0);
        Ok((Answer { name: name.clone(), records, exists, is_secure: response.metadata.authentic_data }, ttl))
    }
}

fn absolute(name: &str) -> Result<Name, LookupFailure> {
    Name::from_ascii(format!("{name}.")).map_err(|error| LookupFailure::Temporary(error.to_string()))
}

/// The end of the CNAME chain that starts at `name`.
fn canonical<'a>(mut name: &'a Name, answers: &'a [Record]) -> &'a Name {
    for _ in 0..MAX_ALIASES {
        let target = answers.iter().find_map(|record| match &record.data {
            RData::CNAME(target) if record.name == *name => Some(&target.0),
            _ => None,
        });
        let Some(target) = target else { break };
        name = target;
    }
    name
}

fn tlsa(data: &RData) -> Option<Tlsa> {
    let RData::TLSA(record) = data else { return None };
    Some(Tlsa {
        usage: record.cert_usage.into(),
        selector: record.selector.into(),
        matching: record.matching.into(),
        data: record.cert_data.clone(),
    })
}
