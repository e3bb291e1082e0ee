//! Requests to the provider, bounded in time and size.

use std::{error::Error, path::Path, time::Duration};

use reqwest::{Certificate, Client, RequestBuilder, StatusCode, header::ACCEPT};
use serde::de::DeserializeOwned;
use url::{Host, Url};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Largest response, in bytes. Key sets of large providers have about 30 KiB.
const MAX_RESPONSE: usize = 512 * 1024;

pub(crate) fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

/// Reads certificates from disk, so it blocks.
pub(crate) fn client(issuer: &Url, ca_file: Option<&Path>) -> Result<Client, String> {
    let mut builder = quorumail_http::builder()
        .user_agent(quorumail_http::VERSIONED_USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT);
    if is_loopback(issuer) {
        builder = builder.no_proxy();
    }
    if let Some(path) = ca_file {
        let pem =
            std::fs::read(path).map_err(|error| format!("failed to read {}: {error}", path.display()))?;
        let certificates = Certificate::from_pem_bundle(&pem).unwrap_or_default();
        if certificates.is_empty() {
            return Err(format!("{} contains no certificate in PEM format", path.display()));
        }
        builder = builder.tls_certs_only(certificates);
    }
    builder.build().map_err(|error| describe(&error))
}

/// The status and body of the response.
pub(crate) async fn send(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let mut response = request.header(ACCEPT, "application/json").send().await.map_err(|e| describe(&e))?;
    let body = quorumail_http::read_body(&mut response, MAX_RESPONSE).await.map_err(|e| describe(&e))?;
    let Some(body) = body else {
        return Err(format!("the response of {} is larger than {MAX_RESPONSE} bytes", response.url()));
    };
    Ok((response.status(), body))
}

/// Fetches a public JSON document.
pub(crate) async fn get<T: DeserializeOwned>(client: &Client, url: Url) -> Result<T, String> {
    let (status, body) = send(client.get(url.clone())).await?;
    if status != StatusCode::OK {
        return Err(format!("{url} returned {status}"));
    }
    serde_json::from_slice(&body).map_err(|error| format!("{url} returned an unexpected document: {error}"))
}

/// An error with its causes; reqwest's own text does not say what went wrong.
fn describe(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
