//! A node from start to end: in which order the rooms are opened, and in which they are closed.
//!
//! Start: the data directory is taken and listeners are bound first, so that what is in use is told before anything is
//! written; then the log is read, consensus begins, and mail is served once the directory here is current. End: not
//! ready, leads handed over, sessions finished, consensus and journal closed.

mod admin;
mod disk_pressure;
mod mail;
mod maintenance;
mod sessions;
mod storage;

use std::{
    io,
    net::{Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use futures::future::BoxFuture;
use quorumail_access::groups::Groups;
use quorumail_config::{Config, Port};
use quorumail_maintenance::{archiver::Archiver, demotion, startup};
use quorumail_net::tls::{self, InternalTls, PublicTls};
use quorumail_polling::poll_pause;
use quorumail_replica::LEVELS;
use quorumail_web::discovery::Public;
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

use self::{
    mail::{Mail, MailServices, MailSetup},
    maintenance::Maintenance,
    storage::Storage,
};
pub use crate::recovery::Restart;
use crate::{
    data_dir::{self, DataDir},
    empty_volumes,
    http::{self, Readiness},
    metrics::Metrics,
    old_volume,
    portal::Pages,
    recovery::Recovery,
    services,
    sizing::{Sizing, runtime::Sizer},
    standby::{self, Standby},
    trace::Trace,
};

/// How often it is looked whether the node is ready.
const READY_INTERVAL: Duration = Duration::from_millis(250);
/// For leads to move to other nodes.
const HAND_OVER: Duration = Duration::from_secs(8);
/// For sessions and deliveries under way.
pub(crate) const FINISH: Duration = Duration::from_secs(12);
/// For consensus and journal.
const CLOSE: Duration = Duration::from_secs(5);
/// For the last events of the message trace.
const TRACE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sockets of all listeners.
struct Sockets {
    mail: Vec<(Port, TcpListener)>,
    http: TcpListener,
    web: TcpListener,
    https: TcpListener,
    admin: TcpListener,
    peer: TcpListener,
}

/// A node that was started.
pub struct Node {
    groups: Arc<Groups>,
    ready: watch::Sender<Readiness>,
    unfit: watch::Sender<bool>,
    mail_is_served: Arc<AtomicBool>,
    archiver: Archiver,
    recovery: Arc<Recovery>,
    internal_tls: Arc<InternalTls>,
    /// Ends what serves clients.
    clients: CancellationToken,
    client_tasks: JoinSet<()>,
    /// Ends all else, last.
    rest: CancellationToken,
    trace: Trace,
    /// Kept until the process ends: nobody else may open what is in it.
    _data: Arc<DataDir>,
}

impl Sockets {
    fn bind(config: &Config) -> anyhow::Result<Self> {
        let mut mail = Vec::new();
        for port in [Port::SmtpMx, Port::Submission, Port::SubmissionTls, Port::Imap, Port::ImapTls] {
            mail.push((port, bind(config.address(port))?));
        }
        for port in services::PORTS.into_iter().filter(|port| config.listen.serves(*port)) {
            mail.push((port, bind(config.address(port))?));
        }
        Ok(Self {
            mail,
            http: bind(config.address(Port::Http))?,
            web: bind(config.address(Port::Web))?,
            https: bind(config.address(Port::Https))?,
            admin: bind(config.address(Port::Admin))?,
            peer: bind(config.address(Port::Peer))?,
        })
    }
}

/// `0.0.0.0` includes IPv6. The operator cannot write `::` instead: mailnode 0.1.0 fails with it on hosts without IPv6.
fn bind(mut address: SocketAddr) -> anyhow::Result<TcpListener> {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    quorumail_listener::bind(address).with_context(|| format!("failed to listen on {address}"))
}

/// What the services of a node share.
#[derive(Clone)]
struct Shared {
    /// With the derived values filled in.
    config: Arc<Config>,
    /// As derived at the start.
    sizing: Sizing,
    internal_tls: Arc<InternalTls>,
    public_tls: Arc<PublicTls>,
    standby: Arc<Standby>,
    recovery: Arc<Recovery>,
    metrics: Arc<Metrics>,
    is_ready: watch::Receiver<Readiness>,
    /// Whether clients are left to the other nodes.
    is_unfit: watch::Receiver<bool>,
    /// Stops all that does not serve mail clients.
    rest: CancellationToken,
}

impl Shared {
    /// Serves the probes, the metrics and the public pages, and reloads the certificates when they change.
    fn serve_http(&self, http: TcpListener, web: [TcpListener; 2]) -> (Arc<Public>, Pages) {
        let Self { config, internal_tls, public_tls, metrics, is_ready, is_unfit, rest, .. } = self;
        let public = Public::with_pop3(config.hostname.clone(), config.listen.pop3 == Some(true));
        spawn(
            "http",
            http::serve(http, is_ready.clone(), Arc::clone(metrics), public.routes(), rest.clone()),
        );
        let pages = Pages::listen(config, web, public_tls.server_config(), &public, metrics, is_unfit, rest);
        tokio::spawn(tls::watch(Arc::clone(public_tls), Arc::clone(internal_tls), rest.clone()));
        (public, pages)
    }
}

impl Node {
    /// Starts everything; mail is served as soon as the directory is current. A standby returns only after its
    /// promotion, and a node whose volume is refused never does.
    pub fn start(config: Arc<Config>) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(Self::assemble(config))
    }

    async fn assemble(mut config: Arc<Config>) -> anyhow::Result<Self> {
        tracing::info!(
            node = config.node(),
            cluster = config.cluster,
            version = env!("CARGO_PKG_VERSION"),
            "mailnode starting"
        );
        let internal_tls = InternalTls::load(&config.tls.internal).context("failed to load tls.internal")?;
        let public_tls = PublicTls::load(&config.tls.public).context("failed to load tls.public")?;
        let setup = MailSetup::new(&mut config)?;
        let cluster = data_dir::cluster_name(&config);
        let data = DataDir::open(&config.data_dir, &cluster, config.node(), LEVELS);
        let data = Arc::new(data.context("this data directory cannot be used")?);
        let sizer = Sizer::start(&config);
        let (sizing, config) = (sizer.current(), Arc::new(Config { cluster, ..sizer.complete(&config) }));
        let Sockets { mail: sockets, http, web, https, admin, peer } = Sockets::bind(&config)?;
        let rest = CancellationToken::new();
        let (ready, is_ready) = watch::channel(Err("replaying the log".to_owned()));
        let (unfit, is_unfit) = watch::channel(false);
        let recovery = Recovery::new(&config, &data, &internal_tls, &ready)?;
        if let Some(reason) = recovery.refusal() {
            drop((sockets, web, https, peer));
            tokio::spawn(tls::watch(public_tls, Arc::clone(&internal_tls), rest));
            return Err(old_volume::serve_refused(&config, reason, (http, admin), &internal_tls).await);
        }
        let standby = Standby::new(&config, &data, &ready)?;
        let metrics = Arc::new(Metrics::with_sizing(sizer.subscribe()).with_standby(&standby));
        let shared = Shared {
            config,
            sizing,
            internal_tls,
            public_tls,
            standby,
            recovery,
            metrics,
            is_ready,
            is_unfit,
            rest,
        };
        let limits = setup.limits(&shared)?;
        let filters = mail::start_filters(&shared.config, &shared.metrics, &shared.rest)?;
        let (public, pages) = shared.serve_http(http, [web, https]);

        let ports =
            standby::listen((&shared.standby, &shared.recovery), &admin, &sockets, &shared.internal_tls);
        let (journal, groups) =
            storage::open(&shared, &data, &ready, peer, ports.context("failed to listen")?).await?;
        if shared.recovery.check_history(&groups) {
            let ports =
                standby::listen((&shared.standby, &shared.recovery), &admin, &sockets, &shared.internal_tls);
            let _ports = ports.context("failed to listen")?;
            shared.recovery.confirm_history(&groups, &ready).await?;
        }
        public.open(groups.store.directory());
        let (storage, remote, trace) = Storage::start(&shared, journal, groups)?;
        let maintenance = Maintenance::start(&shared, &storage, sizer);
        let services = MailServices::start(&shared, &setup, &storage, filters, &pages);
        let searches = trace.service(&shared.config, &storage.groups, &shared.internal_tls);
        let watchers = admin::start(&shared, admin, &services, &maintenance, remote, &searches);

        let (Storage { groups, mounted, .. }, archiver) = (storage, maintenance.archiver);
        let (config, rest) = (Arc::clone(&shared.config), shared.rest.clone());
        let is_not_recovered =
            shared.recovery.watch_fence(Arc::clone(&groups), mounted.clone(), rest.clone());
        let is_not_promoted =
            startup::may_serve(config, Arc::clone(&groups), mounted, archiver.clone(), rest.clone());
        let may_serve = Box::pin(async { is_not_promoted.await && is_not_recovered.await });
        let (recovery, internal_tls) = (Arc::clone(&shared.recovery), Arc::clone(&shared.internal_tls));
        let mail = Mail { shared, services, setup, limits, watchers, pages, trace: searches };
        let (mail_is_served, clients) = (Arc::new(AtomicBool::new(false)), CancellationToken::new());
        let client_tasks = if demotion::reason(&groups, &archiver).is_some() {
            clients.cancel();
            JoinSet::new()
        } else {
            mail.start_if(may_serve, sockets, Arc::clone(&mail_is_served), clients.clone())
        };
        Ok(Self {
            groups,
            ready,
            unfit,
            mail_is_served,
            archiver,
            recovery,
            internal_tls,
            clients,
            client_tasks,
            rest,
            trace,
            _data: data,
        })
    }

    /// The cluster's Raft groups, as this node sees them.
    pub fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// Runs until `stop` is cancelled and then shuts down in order, or until an unrecoverable failure. After the
    /// error [`Restart`], the process must start again.
    pub async fn run(mut self, stop: CancellationToken) -> anyhow::Result<()> {
        let (consensus, recovery) = (self.groups.consensus.clone(), Arc::clone(&self.recovery));
        let fatal = tokio::select! {
            () = stop.cancelled() => None,
            reason = consensus.fatal() => Some(reason),
            // As after a crash: a node of a replaced history must not serve for another moment.
            restart = recovery.restart() => {
                let reason = "the cluster has been recovered; the node must restart";
                return Err(anyhow::Error::new(restart).context(reason));
            }
            () = self.serve() => None,
        };
        match fatal {
            None => {
                self.end().await;
                anyhow::ensure!(
                    stop.is_cancelled(),
                    "the demotion was cancelled; restart the node to resume service"
                );
                Ok(())
            }
            Some(reason) => {
                drop(self.ready.send_replace(Err(reason.clone())));
                if reason == crate::rebuild::RESTART_REASON {
                    return Err(anyhow::Error::new(Restart).context(reason));
                }
                Err(anyhow::anyhow!(reason))
            }
        }
    }

    /// Serves clients until the cluster is demoted, and returns if that is cancelled.
    async fn serve(&mut self) {
        if !self.clients.is_cancelled() {
            let reason = tokio::select! {
                reason = demotion::demoted(&self.groups, &self.archiver) => reason,
                () = self.watch_readiness() => unreachable!("readiness is watched while the node serves"),
            };
            tracing::warn!(reason, "no longer serving mail");
            drop(self.ready.send_replace(Err(reason)));
            self.stop_clients().await;
            self.client_tasks.abort_all();
        }
        let report = |reason| drop(self.ready.send_replace(Err(reason)));
        demotion::seal(&self.groups, &self.archiver, &report).await;
    }

    async fn stop_clients(&mut self) {
        self.clients.cancel();
        let finish = async { while self.client_tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(FINISH, finish).await.is_err() {
            tracing::warn!("sessions or deliveries did not finish in time");
        }
    }

    /// Never returns.
    async fn watch_readiness(&self) {
        loop {
            let consensus = &self.groups.consensus;
            let was_ready = self.ready.borrow().is_ok();
            // One reading decides both, so that a node that refuses clients is never ready.
            let unfit = consensus.unfit();
            let now = match unfit.clone() {
                Some(reason) => Err(reason),
                None if was_ready => consensus.still_ready(),
                None => consensus.ready(),
            };
            let now = match now {
                Ok(()) if !self.mail_is_served.load(Relaxed) => {
                    Err(empty_volumes::reason(&self.groups).await)
                }
                now => now.map_err(|reason| self.recovery.loss().unwrap_or(reason)),
            };
            let now = now.map_err(|reason| match self.internal_tls.clock_conflicts().own() {
                Some(conflict) => format!("{reason}; {conflict}"),
                None => reason,
            });
            self.ready.send_if_modified(|before| {
                let changed = *before != now;
                if changed {
                    match &now {
                        Ok(()) => tracing::info!("ready"),
                        Err(reason) => tracing::info!(reason, "not ready"),
                    }
                    *before = now;
                }
                changed
            });
            self.follow_fitness(unfit.as_deref());
            poll_pause(READY_INTERVAL).await;
        }
    }

    /// Pauses the clients' listeners while this node is unfit. Leaving the Service would not end their sessions.
    fn follow_fitness(&self, reason: Option<&str>) {
        let was_unfit = *self.unfit.borrow();
        match reason {
            Some(reason) if !was_unfit => tracing::warn!(%reason, "leaving all clients to the other nodes"),
            None if was_unfit => tracing::info!("accepting clients again"),
            _ => return,
        }
        self.unfit.send_replace(reason.is_some());
    }

    async fn end(mut self) {
        tracing::info!("stopping");
        drop(self.ready.send_replace(Err("stopping".to_owned())));
        let left = self.groups.consensus.hand_over_before_exit(HAND_OVER).await;
        if left > 0 {
            tracing::warn!(left, "some groups have no other node that could take over leadership");
        }
        self.stop_clients().await;
        if tokio::time::timeout(CLOSE, self.groups.consensus.shutdown()).await.is_err() {
            tracing::warn!("consensus did not stop in time; all acknowledged writes are in the log");
        }
        if tokio::time::timeout(TRACE_TIMEOUT, self.trace.flush()).await.is_err() {
            tracing::warn!("the last events of the message trace were not written in time");
        }
        self.rest.cancel();
        tracing::info!("stopped");
    }
}

/// Runs a server; that it ends is only logged, for the node's own end is decided elsewhere.
pub(crate) fn spawn<E: std::fmt::Display>(
    name: &'static str,
    server: impl Future<Output = Result<(), E>> + Send + 'static,
) {
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(name, %error, "a server stopped");
        }
    });
}

/// Cancels `stop` at SIGTERM and SIGINT.
pub fn stop_on_signal(stop: CancellationToken) -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        stop.cancel();
    });
    Ok(())
}

/// Cancels `stop` when standard input ends.
pub fn stop_on_end_of_stdin(stop: CancellationToken) {
    // A thread of its own: reading standard input cannot be cancelled.
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        stop.cancel();
    });
}
