//! The listeners of POP3 and ManageSieve, and their adapters to the mailbox API of `quorumail-access`.

mod managesieve;
mod pop3;

use std::{net::IpAddr, sync::Arc};

use quorumail_access::{
    auth::{Authenticator, Failure, Reader},
    mailbox::Mailboxes,
};
use quorumail_config::{Config, Port};
use quorumail_listener::{
    Listener,
    session::{self, Limits, LoginFailure, Protocol},
};
use quorumail_store::MailboxRecord;
use rustls::ServerConfig;
use tokio::{net::TcpListener, task::JoinSet};
use tokio_util::sync::CancellationToken;

use crate::{metrics::ServiceMetrics, node::FINISH};

/// The ports that [`Services`] serves.
pub(crate) const PORTS: [Port; 2] = [Port::ManageSieve, Port::Pop3Tls];

/// What both listeners share.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) config: Arc<Config>,
    pub(crate) tls: Arc<ServerConfig>,
    pub(crate) auth: Arc<Authenticator>,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) metrics: ServiceMetrics,
}

impl Services {
    /// Serves the sockets until cancelled and their sessions have ended.
    pub(crate) async fn serve(self, sockets: Vec<(Port, TcpListener)>, stop: CancellationToken) {
        let services = Arc::new(self);
        let mut running = JoinSet::new();
        for (port, socket) in sockets {
            let (name, protocol): (_, Arc<dyn Protocol>) = match port {
                Port::Pop3Tls => ("pop3", Arc::new(pop3::server(Arc::clone(&services)))),
                _ => ("managesieve", Arc::new(managesieve::server(Arc::clone(&services)))),
            };
            let listener = Listener::new(socket, &services.config.proxy_protocol.trusted_networks);
            let config = session::Config {
                tls: Arc::clone(&services.tls),
                limits: services.limits(),
                observer: Arc::new(services.metrics.observer(name)),
            };
            running.spawn(session::serve(listener, config, protocol, stop.clone()));
        }
        while running.join_next().await.is_some() {}
    }

    fn limits(&self) -> Limits {
        let (configured, default) = (&self.config.limits, Limits::default());
        Limits {
            shutdown: FINISH,
            connections: configured.imap_connections.unwrap_or(default.connections),
            connections_per_address: configured
                .imap_connections_per_address
                .unwrap_or(default.connections_per_address),
            ..default
        }
    }

    /// Logs in as IMAP does. The token is cancelled when the password is replaced.
    async fn log_in(
        &self,
        reader: Reader,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Arc<MailboxRecord>, CancellationToken), LoginFailure> {
        let login = self.auth.open_reader_session(user, password, remote, reader).await;
        login.map_err(|failure| match failure {
            Failure::Denied => LoginFailure::Denied,
            Failure::Throttled => LoginFailure::Throttled,
            Failure::Unavailable => LoginFailure::Unavailable,
        })
    }
}
