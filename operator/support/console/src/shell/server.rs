//! The console's HTTPS server, bounded in connections and in time.

use std::sync::Arc;

use ipnet::IpNet;
use quorumail_desk::Desks;
use quorumail_onboarding::{Host, scim};
use quorumail_pages::{
    metrics::HttpMetrics,
    server::{Limits, Server},
};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::router;

/// Options of the console.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Proxies whose `X-Forwarded-For` header names the client.
    pub trusted_proxies: Vec<IpNet>,
}

/// Serves the console of `desks` until `stop` is cancelled. Without `tls`, a proxy must provide HTTPS: browsers send the
/// console's cookies only over HTTPS.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    desks: Arc<dyn Desks>,
    settings: Settings,
    stop: CancellationToken,
) -> std::io::Result<()> {
    serve_with_scim(listener, tls, desks, None, settings, stop).await
}

/// As [`serve`], with the SCIM service of a host's MailDirectories, which needs no desk.
pub async fn serve_with_scim(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    desks: Arc<dyn Desks>,
    host: Option<Arc<dyn Host>>,
    settings: Settings,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let router = router::build(crate::routes::all(), desks, settings.clone())
        .merge(host.map(scim::router).unwrap_or_default());
    let server = Server::new(tls, router, Limits::CONSOLE, HttpMetrics::unexported());
    server.with_proxies(settings.trusted_proxies).serve(listener.into(), stop).await
}

#[cfg(test)]
mod tests {
    use quorumail_desk::Desk;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;

    struct NoDesks;

    #[async_trait::async_trait]
    impl Desks for NoDesks {
        async fn all(&self) -> Vec<Desk> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn without_a_desk_the_pages_say_how_to_create_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        let server =
            tokio::spawn(serve(listener, None, Arc::new(NoDesks), Settings::default(), stop.clone()));
        for (path, status, text) in [
            ("/", "503", "kind: SupportDesk"),
            ("/login", "503", "kind: SupportDesk"),
            ("/status/", "503", "kind: SupportDesk"),
            ("/assets/console.css", "200", "text/css"),
            ("/runbooks/OperatorDown.md", "200", "Diagnosis"),
            ("/runbooks/Unknown.md", "404", "no such runbook"),
            ("/audit?actor=a", "303", "location: /audit/?actor=a"),
            ("/nothing", "404", "content-security-policy"),
        ] {
            let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
            let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.read_to_string(&mut response).await.unwrap();
            assert!(response[9..].starts_with(status) && response.contains(text), "{path}: {response}");
        }
        stop.cancel();
        server.await.unwrap().unwrap();
    }
}
