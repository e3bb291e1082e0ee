//! Probes webmail as a browser without a session meets it.

use reqwest::StatusCode;

use crate::platform::Service;

/// The application must be served, and JMAP must be ready to ask for a login.
const EXPECTED: [(&str, StatusCode); 2] =
    [("/mail/", StatusCode::OK), ("/.well-known/jmap", StatusCode::UNAUTHORIZED)];

/// The error names no host. The caller limits the time.
pub(crate) async fn probe(service: &Service, tls: rustls::ClientConfig) -> Result<(), String> {
    fn cause(error: impl std::error::Error) -> String {
        let cause = std::iter::successors(error.source(), |cause| cause.source()).last();
        cause.map_or_else(|| error.to_string(), ToString::to_string)
    }
    let addresses: Vec<_> =
        tokio::net::lookup_host((service.host.as_str(), service.port)).await.map_err(cause)?.collect();
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .resolve_to_addrs(&service.name, &addresses)
        .build()
        .map_err(cause)?;
    for (path, expected) in EXPECTED {
        let request = client.head(format!("https://{}:{}{path}", service.name, service.port));
        let status = request.send().await.map_err(|error| cause(error.without_url()))?.status();
        if status != expected {
            return Err(format!("{path} returns {status}"));
        }
    }
    Ok(())
}
