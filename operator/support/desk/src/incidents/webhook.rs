//! Calls a notification webhook. Its URL is a secret, so no error contains it.

use std::{net::SocketAddr, time::Duration};

use quorumail_crds::supportdesk::Webhook;
use quorumail_http::is_public;
use reqwest::{StatusCode, header::CONTENT_TYPE};
use url::{Host, Url};

/// For the name lookup, and again for the request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why a call failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// A later call may succeed.
    Temporary(String),
    /// It will not.
    Permanent(String),
}

/// Which addresses a webhook may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Anywhere,
    /// For tenants, who must not reach the operator's networks through it.
    PublicOnly,
}

/// The name of a webhook in the deliveries of a notice.
pub(super) fn name(webhook: &Webhook) -> String {
    format!("{}/{}", webhook.url_secret_ref.name, webhook.url_secret_ref.key)
}

/// Posts JSON once. Follows no redirect and does not read the response body.
pub(super) async fn post(url: &str, json: String, reach: Reach) -> Result<(), Failure> {
    let url = Url::parse(url.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| Failure::Permanent("the Secret holds no http or https URL".to_owned()))?;
    let client = match reach {
        Reach::Anywhere => quorumail_http::builder(),
        Reach::PublicOnly => {
            quorumail_http::pinned(url.host_str().unwrap_or_default(), &public_addresses(&url).await?)
        }
    };
    let client = client.timeout(TIMEOUT).build().map_err(transport)?;
    let request = client.post(url).header(CONTENT_TYPE, "application/json").body(json);
    let status = request.send().await.map_err(transport)?.status();
    let answer = format!("the receiver answered {status}");
    match status {
        _ if status.is_success() => Ok(()),
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Err(Failure::Temporary(answer)),
        _ if status.is_server_error() => Err(Failure::Temporary(answer)),
        _ => Err(Failure::Permanent(answer)),
    }
}

fn transport(error: reqwest::Error) -> Failure {
    let why = if error.is_timeout() {
        "the receiver did not answer in time"
    } else if error.is_connect() {
        "failed to connect; check the host name, the port and the certificate"
    } else {
        "the request failed"
    };
    Failure::Temporary(why.to_owned())
}

async fn public_addresses(url: &Url) -> Result<Vec<SocketAddr>, Failure> {
    let port = url.port_or_known_default().unwrap_or(443);
    let addresses: Vec<SocketAddr> = match url.host() {
        Some(Host::Ipv4(address)) => vec![(address, port).into()],
        Some(Host::Ipv6(address)) => vec![(address, port).into()],
        Some(Host::Domain(name)) => {
            match tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((name, port))).await {
                Ok(Ok(found)) => found.collect(),
                _ => Vec::new(),
            }
        }
        None => Vec::new(),
    };
    if addresses.is_empty() {
        return Err(Failure::Temporary("failed to resolve the host name".to_owned()));
    }
    if !addresses.iter().all(|address| is_public(address.ip())) {
        return Err(Failure::Permanent("a tenant's webhook must have a public address".to_owned()));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// A loopback server that gives one answer to every request. Returns its port and its count of connections.
    async fn receiver(status: &'static str) -> (u16, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, calls) = (listener.local_addr().unwrap().port(), Arc::new(AtomicUsize::new(0)));
        let counter = calls.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::SeqCst);
                let mut request = Vec::new();
                while !request.ends_with(b"{}") {
                    request.push(stream.read_u8().await.unwrap());
                }
                let answer = format!("HTTP/1.1 {status}\r\nlocation: /next\r\nconnection: close\r\n\r\n");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        (port, calls)
    }

    #[tokio::test]
    async fn a_tenant_does_not_reach_a_private_address_in_any_spelling() {
        let (port, calls) = receiver("200 OK").await;
        for host in ["127.0.0.1", "2130706433", "0x7f.1", "[::ffff:127.0.0.1]"] {
            let result = post(&format!("http://{host}:{port}/"), "{}".into(), Reach::PublicOnly).await;
            assert!(matches!(result, Err(Failure::Permanent(_))), "{host}: {result:?}");
        }
        assert_eq!(calls.load(Ordering::SeqCst), 0);
        assert_eq!(post(&format!("http://127.0.0.1:{port}/\n"), "{}".into(), Reach::Anywhere).await, Ok(()));
    }

    #[tokio::test]
    async fn redirects_are_not_followed_and_only_temporary_errors_are_retried() {
        for (status, is_temporary) in [
            ("307 Temporary Redirect", false),
            ("404 Not Found", false),
            ("429 Too Many Requests", true),
            ("503 Service Unavailable", true),
        ] {
            let (port, calls) = receiver(status).await;
            let url = format!("http://127.0.0.1:{port}/token");
            let failure = post(&url, "{}".into(), Reach::Anywhere).await.unwrap_err();
            assert_eq!(matches!(failure, Failure::Temporary(_)), is_temporary, "{status}");
            assert_eq!(calls.load(Ordering::SeqCst), 1);
            assert!(!format!("{failure:?}").contains("token"));
        }
    }
}
