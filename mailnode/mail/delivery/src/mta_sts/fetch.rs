//! Fetches a policy file over HTTPS (RFC 8461 3.3).

use std::{error::Error, io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorumail_http::is_public;
use quorumail_message::Domain;
use quorumail_opaque::async_impl;
use reqwest::{StatusCode, header::CONTENT_TYPE};

use crate::{Resolver, TlsFailure};

/// RFC 8461 3.3 suggests this size, in bytes.
const MAX_SIZE: usize = 64 * 1024;
/// For the whole request, and for connecting.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Addresses of the policy host that are tried.
const MAX_ADDRESSES: usize = 4;

/// Why a domain's policy could not be obtained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyFailure {
    /// The result type for TLS reports.
    pub kind: TlsFailure,
    /// The cause in one line.
    pub detail: String,
}

impl PolicyFailure {
    fn fetch(detail: impl Into<String>) -> Self {
        Self { kind: TlsFailure::StsPolicyFetchError, detail: detail.into() }
    }

    pub(super) fn invalid(detail: &str) -> Self {
        Self { kind: TlsFailure::StsPolicyInvalid, detail: format!("the policy is malformed: {detail}") }
    }
}

/// Obtains MTA-STS policy files. Implementations bound time and size.
#[async_trait]
pub trait PolicySource: Send + Sync + 'static {
    /// The text of the domain's policy file. Names are resolved with `resolver`.
    async fn fetch(&self, domain: &Domain, resolver: &dyn Resolver) -> Result<String, PolicyFailure>;
}

/// Fetches `https://mta-sts.DOMAIN/.well-known/mta-sts.txt`.
#[derive(Debug)]
pub struct HttpsPolicySource {
    tls: Arc<quorumail_smtp_client::Tls>,
    port: u16,
    allows_private_addresses: bool,
}

impl HttpsPolicySource {
    /// Trusts the authorities of `tls`, and connects to public addresses only: anyone who can make the cluster send a
    /// message chooses the address.
    pub fn new(tls: Arc<quorumail_smtp_client::Tls>) -> Self {
        Self { tls, port: 443, allows_private_addresses: false }
    }

    /// Connects to another port than 443, for tests.
    pub fn with_port(self, port: u16) -> Self {
        Self { port, ..self }
    }

    /// Whether to connect to loopback and private addresses too, for tests.
    pub fn with_private_addresses(self, allows_private_addresses: bool) -> Self {
        Self { allows_private_addresses, ..self }
    }

    async fn addresses(&self, host: &str, resolver: &dyn Resolver) -> Result<Vec<SocketAddr>, PolicyFailure> {
        let found = resolver.addresses(host).await;
        let found = found.map_err(|error| PolicyFailure::fetch(format!("{host}: {error}")))?;
        let allowed = found.into_iter().filter(|ip| self.allows_private_addresses || is_public(*ip));
        let addresses: Vec<_> =
            allowed.take(MAX_ADDRESSES).map(|ip| SocketAddr::new(ip, self.port)).collect();
        if addresses.is_empty() {
            return Err(PolicyFailure::fetch(format!("{host} has no public address")));
        }
        Ok(addresses)
    }
}

#[async_impl]
impl PolicySource for HttpsPolicySource {
    async fn fetch(&self, domain: &Domain, resolver: &dyn Resolver) -> Result<String, PolicyFailure> {
        let host = format!("mta-sts.{domain}");
        let addresses = self.addresses(&host, resolver).await?;
        let url = reqwest::Url::parse(&format!("https://{host}:{}/.well-known/mta-sts.txt", self.port));
        // If the URL named another host, the client would look it up by itself.
        let url = url.ok().filter(|url| url.domain() == Some(&host));
        let url = url.ok_or_else(|| PolicyFailure::fetch(format!("{host} is not a valid host name")))?;
        let client = quorumail_http::pinned(&host, &addresses)
            .tls_backend_preconfigured(self.tls.verifying_config())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(FETCH_TIMEOUT)
            .build()?;
        let mut response = client.get(url).send().await?;
        if response.status() != StatusCode::OK {
            return Err(PolicyFailure::fetch(format!("{host} returned HTTP status {}", response.status())));
        }
        // RFC 8461 3.2: users of a web server may be able to upload files of other types.
        let media_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type = media_type.and_then(|value| value.split(';').next()).unwrap_or_default();
        if !media_type.trim().eq_ignore_ascii_case("text/plain") {
            return Err(PolicyFailure::invalid("its media type is not text/plain"));
        }
        let body = quorumail_http::read_body(&mut response, MAX_SIZE).await?;
        let body = body.ok_or_else(|| PolicyFailure::invalid("it is larger than 64 KiB"))?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }
}

impl From<reqwest::Error> for PolicyFailure {
    fn from(error: reqwest::Error) -> Self {
        let mut cause: &(dyn Error + 'static) = &error;
        // `source` of an I/O error skips the error that it wraps.
        while let Some(inner) = match cause.downcast_ref::<io::Error>() {
            Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
            None => cause.source(),
        } {
            cause = inner;
        }
        let kind = match cause.downcast_ref() {
            Some(rustls::Error::InvalidCertificate(_)) => TlsFailure::StsWebpkiInvalid,
            _ => TlsFailure::StsPolicyFetchError,
        };
        let detail = cause.to_string().chars().filter(|c| !c.is_control()).take(300).collect();
        Self { kind, detail }
    }
}
