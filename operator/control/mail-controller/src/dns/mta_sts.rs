//! Whether others get the MTA-STS policy of a domain: over HTTPS at its host, under a certificate that is trusted (RFC 8461 3.3).
//!
//! Asked from where the operator is. Some networks do not lead from there to their own public addresses, so a host that is not
//! reached says nothing; one that answers wrongly does.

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
/// For the answer, with TLS.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Addresses of a host that are tried.
const MAX_ADDRESSES: usize = 4;
/// Characters of an error that are told.
const MAX_WORDS: usize = 200;
/// Bytes of an answer that are read. RFC 8461 3.3 suggests no more for the policy.
const MAX_ANSWER: u64 = 64 * 1024;

/// What is wrong with the policy that `host` gives out at one of its `addresses`; none: it is `policy`, or the host is not reached.
pub async fn problem(
    connector: &TlsConnector,
    host: &str,
    addresses: &[SocketAddr],
    policy: &str,
) -> Option<String> {
    for address in addresses.iter().take(MAX_ADDRESSES) {
        let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await else { continue };
        return match timeout(ANSWER_TIMEOUT, fetch(connector, host, stream)).await {
            Err(_) => Some("the request timed out".to_owned()),
            Ok(Err(error)) => Some(words(&error)),
            Ok(Ok(answer)) => judge(&answer, policy),
        };
    }
    None
}

async fn fetch(connector: &TlsConnector, host: &str, stream: TcpStream) -> std::io::Result<String> {
    let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
    let mut stream = connector.connect(name, stream).await?;
    // HTTP/1.0: the text comes in one piece, and its end is that of the connection.
    let request = format!("GET /.well-known/mta-sts.txt HTTP/1.0\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    match stream.take(MAX_ANSWER).read_to_end(&mut answer).await {
        // Not every server says good-bye (RFC 8446 6.1).
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

/// The same at every look: it stands in a status. What rustls says of a certificate names the time.
fn words(error: &std::io::Error) -> String {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    let Some(rustls::Error::InvalidCertificate(problem)) = tls else {
        return error.to_string().chars().take(MAX_WORDS).collect();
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

fn judge(answer: &str, policy: &str) -> Option<String> {
    let (head, text) = answer.split_once("\r\n\r\n").unwrap_or((answer, ""));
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

    /// Gives one answer to everybody who comes, for `name`; and who trusts its certificate.
    async fn server(name: &str, answer: String) -> (SocketAddr, TlsConnector) {
        server_until(2040, name, answer).await
    }

    /// The same with a certificate that is valid up to the first day of a year.
    async fn server_until(year: i32, name: &str, answer: String) -> (SocketAddr, TlsConnector) {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut wanted = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
        wanted.distinguished_name.push(rcgen::DnType::CommonName, name);
        wanted.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = wanted.self_signed(&key).unwrap().der().clone();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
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
                let _ = stream.write_all(answer.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        let mut roots = RootCertStore::empty();
        roots.add(certificate).unwrap();
        (address, trusting(roots))
    }

    #[tokio::test]
    async fn a_policy_that_others_do_not_get_is_told() {
        let good = format!("HTTP/1.0 200 OK\r\ncontent-type: text/plain\r\n\r\n{POLICY}");
        let (address, trusting) = server(HOST, good.clone()).await;
        assert_eq!(problem(&trusting, HOST, &[address], POLICY).await, None);
        let other = POLICY.replace("enforce", "testing");
        let told = problem(&trusting, HOST, &[address], &other).await.unwrap();
        assert!(told.contains("a different policy"), "{told}");
        let (gone, knows) = server(HOST, "HTTP/1.0 404 Not Found\r\n\r\n".to_owned()).await;
        assert!(problem(&knows, HOST, &[gone], POLICY).await.unwrap().contains("404"));
    }

    #[tokio::test]
    async fn what_is_wrong_with_a_certificate_is_told_in_the_same_words_at_every_look() {
        let good = format!("HTTP/1.0 200 OK\r\n\r\n{POLICY}");
        let (unknown, _) = server(HOST, good.clone()).await;
        let (elsewhere, knows) = server("mail.example.org", good.clone()).await;
        let (expired, knew) = server_until(2020, HOST, good).await;
        let looks = [
            (&knows, unknown, "its certificate is signed by an untrusted CA"),
            (&knows, elsewhere, "its certificate is for another host"),
            (&knew, expired, "its certificate has expired"),
        ];
        for (connector, address, told) in looks {
            assert_eq!(problem(connector, HOST, &[address], POLICY).await.as_deref(), Some(told));
        }
    }

    #[tokio::test]
    async fn a_host_that_is_not_reached_says_nothing() {
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let connector = trusting(RootCertStore::empty());
        assert_eq!(problem(&connector, HOST, &[closed], POLICY).await, None);
        assert_eq!(problem(&connector, HOST, &[], POLICY).await, None);
    }
}
