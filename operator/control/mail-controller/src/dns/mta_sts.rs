//! Checks that other servers can fetch a domain's MTA-STS policy: over HTTPS from its host, with a trusted certificate
//! (RFC 8461 3.3).
//!
//! The request comes from the operator's pod. Some networks do not route from there to their own public addresses, so
//! an unreachable host is not a problem; a wrong response is.

use std::{net::SocketAddr, time::Duration};

use rustls::{CertificateError, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// For a connection to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// For the TLS handshake and the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most addresses of a host that are tried.
const MAX_ADDRESSES: usize = 4;
/// The most characters of an error that are reported.
const MAX_ERROR_CHARS: usize = 200;
/// The most bytes of a response that are read. RFC 8461 3.3 suggests this limit for the policy.
const MAX_RESPONSE_BYTES: u64 = 64 * 1024;

/// The problem with the policy that `host` serves at one of its `addresses`; `None` if it serves `policy` or is
/// unreachable.
pub async fn problem(
    connector: &TlsConnector,
    host: &str,
    addresses: &[SocketAddr],
    policy: &str,
) -> Option<String> {
    for address in addresses.iter().take(MAX_ADDRESSES) {
        let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await else { continue };
        return match timeout(RESPONSE_TIMEOUT, fetch(connector, host, stream)).await {
            Err(_) => Some("the request timed out".to_owned()),
            Ok(Err(error)) => Some(describe(&error)),
            Ok(Ok(response)) => judge(&response, policy),
        };
    }
    None
}

async fn fetch(connector: &TlsConnector, host: &str, stream: TcpStream) -> std::io::Result<String> {
    let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
    let mut stream = connector.connect(name, stream).await?;
    // With HTTP/1.0 the body is not chunked, and ends with the connection.
    let request = format!("GET /.well-known/mta-sts.txt HTTP/1.0\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    match stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await {
        // Not every server sends close_notify (RFC 8446 6.1).
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(String::from_utf8_lossy(&response).into_owned()),
    }
}

/// The text goes into a status, so it must be the same at every check. The certificate errors of rustls include the
/// current time.
fn describe(error: &std::io::Error) -> String {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let Some(rustls::Error::InvalidCertificate(problem)) = tls else {
        return error.to_string().chars().take(MAX_ERROR_CHARS).collect();
    };
    let problem = match problem {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => "is not valid yet",
        CertificateError::UnknownIssuer => "is signed by an untrusted CA",
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "is for another host"
        }
        _ => "is not valid",
    };
    format!("its certificate {problem}")
}

fn judge(response: &str, policy: &str) -> Option<String> {
    let (head, text) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
    let code = head.split(' ').nth(1).unwrap_or_default();
    if code != "200" {
        // RFC 8461 3.3: redirects are not followed.
        return Some(format!(
            "the server returns {:?} instead of 200",
            code.chars().take(3).collect::<String>()
        ));
    }
    let has = |wanted: &str| text.lines().any(|line| line.trim() == wanted);
    (!policy.lines().all(has)).then(|| "the server returns a different policy".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::{RootCertStore, ServerConfig, pki_types::PrivateKeyDer};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::runtime::observations::dns::trusting;

    const HOST: &str = "mta-sts.example.org";
    const POLICY: &str = "version: STSv1\r\nmode: enforce\r\nmx: mail.example.org\r\nmax_age: 1209600\r\n";

    /// Starts a server for `name` that always sends the same response, and returns a connector that trusts it.
    async fn server(name: &str, response: String) -> (SocketAddr, TlsConnector) {
        server_until(2040, name, response).await
    }

    /// The same, with a certificate that expires on the first day of `year`.
    async fn server_until(year: i32, name: &str, response: String) -> (SocketAddr, TlsConnector) {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut wanted = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
        wanted.distinguished_name.push(rcgen::DnType::CommonName, name);
        wanted.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = wanted.self_signed(&key).unwrap().der().clone();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let provider = quorumail_listener::tls::provider();
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], key)
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        let mut roots = RootCertStore::empty();
        roots.add(certificate).unwrap();
        (address, trusting(roots))
    }

    #[tokio::test]
    async fn a_wrong_or_missing_policy_is_reported() {
        let good = format!("HTTP/1.0 200 OK\r\ncontent-type: text/plain\r\n\r\n{POLICY}");
        let (address, trusting) = server(HOST, good.clone()).await;
        assert_eq!(problem(&trusting, HOST, &[address], POLICY).await, None);
        let other = POLICY.replace("enforce", "testing");
        let reported = problem(&trusting, HOST, &[address], &other).await.unwrap();
        assert!(reported.contains("a different policy"), "{reported}");
        let (gone, connector) = server(HOST, "HTTP/1.0 404 Not Found\r\n\r\n".to_owned()).await;
        assert!(problem(&connector, HOST, &[gone], POLICY).await.unwrap().contains("404"));
    }

    #[tokio::test]
    async fn a_certificate_problem_has_the_same_text_at_every_check() {
        let good = format!("HTTP/1.0 200 OK\r\n\r\n{POLICY}");
        let (unknown, _) = server(HOST, good.clone()).await;
        let (elsewhere, trusts_other) = server("mail.example.org", good.clone()).await;
        let (expired, trusts_expired) = server_until(2020, HOST, good).await;
        let cases = [
            (&trusts_other, unknown, "its certificate is signed by an untrusted CA"),
            (&trusts_other, elsewhere, "its certificate is for another host"),
            (&trusts_expired, expired, "its certificate has expired"),
        ];
        for (connector, address, reported) in cases {
            assert_eq!(problem(connector, HOST, &[address], POLICY).await.as_deref(), Some(reported));
        }
    }

    #[tokio::test]
    async fn an_unreachable_host_is_not_reported() {
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let connector = trusting(RootCertStore::empty());
        assert_eq!(problem(&connector, HOST, &[closed], POLICY).await, None);
        assert_eq!(problem(&connector, HOST, &[], POLICY).await, None);
    }
}
