//! TLS policies with the production transport and HTTPS client, against servers on loopback.

use std::{net::IpAddr, sync::Arc};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorumail_delivery::{
    Config, HttpsPolicySource, LookupFailure, MxRecord, PolicyFailure, PolicyKind, PolicySource, Resolver,
    SmtpTransport, TlsFailure, TlsObserver, TlsSession, Unobserved, Worker,
};
use quorumail_message::{Domain, TlsOption};
use quorumail_smtp::client;
use rustls::{RootCertStore, ServerConfig, pki_types::PrivateKeyDer};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpListener,
    sync::watch,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::world::{Node, P1, World, now, quick, until};

const POLICY: &str = "version: STSv1\nmode: enforce\nmx: mx.shared.test\nmax_age: 3600\n";

/// A server's side of TLS with a certificate for `name`, and a client's that trusts it.
fn certificate(name: &str) -> (TlsAcceptor, Arc<client::Tls>) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let server = ServerConfig::builder_with_provider(quorumail_listener::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![made.cert.der().clone()],
            PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into()),
        );
    (Arc::new(server.unwrap()).into(), Arc::new(client::Tls::with_roots(roots)))
}

/// All domains share one MX host on loopback. Only sts.test has a policy.
struct Internet;

#[async_trait]
impl Resolver for Internet {
    async fn mx(&self, _: &Domain) -> Result<Vec<MxRecord>, LookupFailure> {
        Ok(vec![MxRecord { preference: 1, host: "mx.shared.test".into() }])
    }

    async fn addresses(&self, _: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        Ok(vec![IpAddr::from([127, 0, 0, 1])])
    }

    async fn txt(&self, name: &str) -> Result<Vec<String>, LookupFailure> {
        match name {
            "_mta-sts.sts.test" => Ok(vec!["v=STSv1; id=1".into()]),
            "_mta-sts.servfail.test" => Err(LookupFailure::Temporary("SERVFAIL".into())),
            _ => Err(LookupFailure::NoSuchName),
        }
    }
}

#[async_trait]
impl PolicySource for Internet {
    async fn fetch(&self, _: &Domain, _: &dyn Resolver) -> Result<String, PolicyFailure> {
        Ok(POLICY.into())
    }
}

/// Accepts every message. Returns the stream after STARTTLS.
async fn dialogue<S: AsyncRead + AsyncWrite + Unpin>(stream: S) -> Option<S> {
    let (mut lines, mut in_data) = (BufReader::new(stream).lines(), false);
    while let Some(line) = lines.next_line().await.ok()? {
        let reply = match line.split(' ').next()? {
            "." => "250 accepted",
            _ if in_data => continue,
            "EHLO" => "250-mx\r\n250-STARTTLS\r\n250 REQUIRETLS",
            "STARTTLS" => "220 go ahead",
            "DATA" => "354 go ahead",
            _ => "250 ok",
        };
        in_data = line == "DATA";
        lines.get_mut().write_all(format!("{reply}\r\n").as_bytes()).await.ok()?;
        if line == "STARTTLS" {
            return Some(lines.into_inner().into_inner());
        }
    }
    None
}

#[derive(Default)]
struct Sessions(Mutex<Vec<(PolicyKind, Option<TlsFailure>)>>);

impl TlsObserver for Sessions {
    fn session(&self, session: &TlsSession) {
        self.0.lock().push((session.policy.kind, session.failure));
    }
}

/// A worker, and an MX host whose certificate is for `name`.
async fn start(name: &str) -> (Arc<World>, Arc<Sessions>) {
    let ((acceptor, tls), listener) = (certificate(name), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let config = Config { mx_port: listener.local_addr().unwrap().port(), ..quick() };
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                stream.write_all(b"220 mx\r\n").await.ok()?;
                dialogue(acceptor.accept(dialogue(stream).await?).await.ok()?).await
            });
        }
    });
    let (world, sessions) = (Arc::new(World::default()), Arc::new(Sessions::default()));
    world.local.lock().entry("alice@here.org".into()).or_default();
    let node = Arc::new(Node { world: world.clone(), led: watch::channel(vec![P1]).0 });
    let transport = Arc::new(SmtpTransport::new(&config.hostname, tls));
    let worker = Worker::new(config, node, Arc::new(Internet), transport, Arc::new(Unobserved))
        .with_mta_sts(Arc::new(Internet))
        .with_tls_observer(sessions.clone());
    tokio::spawn(async move { worker.run(CancellationToken::new()).await });
    (world, sessions)
}

/// Returns `delivered`, the bounce, or the error of the deferral.
async fn send(world: &World, recipient: &str, tls: TlsOption) -> String {
    let id = world.enqueue(Some("alice@here.org"), &[recipient], now());
    world.edit(id, |entry| entry.parameters.tls = tls);
    until("an attempt", || world.entry(id).is_none_or(|entry| entry.recipients[0].attempts > 0)).await;
    match (world.entries.lock().remove(&(P1, id)), world.reports.lock().pop()) {
        (Some((entry, _)), _) => entry.recipients[0].wait_reason().to_string(),
        (None, Some((_, bounce))) => bounce,
        (None, None) => "delivered".into(),
    }
}

#[tokio::test]
async fn an_unverified_connection_in_the_pool_is_not_used_under_a_policy() {
    let (world, sessions) = start("other.test").await;
    assert_eq!(send(&world, "bob@plain.test", TlsOption::Unspecified).await, "delivered");
    let error = send(&world, "bob@sts.test", TlsOption::Unspecified).await;
    assert!(error.starts_with("4.7.5 mx.shared.test") && error.contains("MTA-STS"), "{error}");
    let expected =
        [(PolicyKind::NoPolicy, None), (PolicyKind::Sts, Some(TlsFailure::CertificateHostMismatch))];
    assert_eq!(sessions.0.lock()[..2], expected);
    assert_eq!(send(&world, "bob@sts.test", TlsOption::Optional).await, "delivered");
}

#[tokio::test]
async fn requiretls_needs_an_authenticated_mx_host_and_a_valid_certificate() {
    let (world, _) = start("mx.shared.test").await;
    assert_eq!(send(&world, "bob@sts.test", TlsOption::Required).await, "delivered");
    assert!(send(&world, "bob@plain.test", TlsOption::Required).await.contains("Status: 5.7.10"));
    assert!(send(&world, "bob@servfail.test", TlsOption::Required).await.starts_with("4.4.3"));
    assert_eq!(send(&world, "bob@servfail.test", TlsOption::Unspecified).await, "delivered");

    let (world, _) = start("other.test").await;
    assert!(send(&world, "bob@sts.test", TlsOption::Required).await.contains("Status: 5.7.10"));
}

/// Fetches from a web server that has a certificate for `name` and gives this response.
async fn fetch(name: &str, head: &str, body: &str, allows_loopback: bool) -> Result<String, PolicyFailure> {
    let ((acceptor, tls), listener) = (certificate(name), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let source = HttpsPolicySource::new(tls).with_port(listener.local_addr().unwrap().port());
    let response = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    tokio::spawn(async move {
        let mut lines = BufReader::new(acceptor.accept(listener.accept().await?.0).await?).lines();
        assert_eq!(lines.next_line().await?.unwrap(), "GET /.well-known/mta-sts.txt HTTP/1.1");
        while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
        lines.get_mut().write_all(response.as_bytes()).await?;
        lines.get_mut().shutdown().await
    });
    let source = if allows_loopback { source.with_private_addresses(true) } else { source };
    source.fetch(&"sts.test".parse().unwrap(), &Internet).await
}

#[tokio::test]
async fn a_policy_is_taken_only_as_small_plain_text_from_its_own_verified_host() {
    const HOST: &str = "mta-sts.sts.test";
    const OK: &str = "200 OK\r\nContent-Type: text/plain; charset=utf-8";
    assert_eq!(fetch(HOST, OK, POLICY, true).await.unwrap(), POLICY);
    let large = "x".repeat(65 * 1024);
    for (name, head, body, allows_loopback, kind, detail) in [
        (HOST, OK, POLICY, false, TlsFailure::StsPolicyFetchError, "no public address"),
        ("sts.test", OK, POLICY, true, TlsFailure::StsWebpkiInvalid, "not valid for name"),
        (HOST, "301 Moved\r\nLocation: /other", POLICY, true, TlsFailure::StsPolicyFetchError, "301"),
        (HOST, "200 OK\r\nContent-Type: text/html", POLICY, true, TlsFailure::StsPolicyInvalid, "media type"),
        (HOST, OK, &large, true, TlsFailure::StsPolicyInvalid, "64 KiB"),
    ] {
        let failure = fetch(name, head, body, allows_loopback).await.unwrap_err();
        assert!(failure.kind == kind && failure.detail.contains(detail), "{failure:?}");
    }
}
