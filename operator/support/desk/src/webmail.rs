//! Probes webmail as a browser without a session meets it.

use quorumail_http::root_cause;
use reqwest::StatusCode;

use crate::platform::Service;

/// The application must be served, and JMAP must be ready to ask for a login.
const EXPECTED: [(&str, StatusCode); 2] =
    [("/mail/", StatusCode::OK), ("/.well-known/jmap", StatusCode::UNAUTHORIZED)];

/// The error names no host. The caller limits the time.
pub(crate) async fn probe(service: &Service, tls: rustls::ClientConfig) -> Result<(), String> {
    let addresses: Vec<_> =
        tokio::net::lookup_host((service.host.as_str(), service.port)).await.map_err(root_cause)?.collect();
    let client = quorumail_http::pinned(&service.name, &addresses)
        .tls_backend_preconfigured(tls)
        .build()
        .map_err(root_cause)?;
    for (path, expected) in EXPECTED {
        let request = client.head(format!("https://{}:{}{path}", service.name, service.port));
        let status = request.send().await.map_err(|error| root_cause(error.without_url()))?.status();
        if status != expected {
            return Err(format!("{path} returns {status}"));
        }
    }
    Ok(())
}
