//! A node from start to end: in which order the rooms are opened, and in which they are closed.
//!
//! Start: the data directory is taken and listeners are bound first, so that what is in use is told before anything is
//! written; then the log is read, consensus begins, and mail is served once the directory here is current. End: not
//! ready, leads handed over, sessions finished, consensus and journal closed.

use std::{
    io,
    net::{Ipv6Addr, SocketAddr},
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use futures::future::BoxFuture;
use quorumail_access::{
    auth::Authenticator,
    disk::{Disk, Room},
    empty_volumes::RecordedUid,
    groups::Groups,
    mailbox::Mailboxes,
    password_change::Passwords,
    signer::Signer,
    watch::Watchers,
};
use quorumail_admin::{
    AdminService,
    access::AccessService,
    accounts::AccountService,
    backup::Backups,
    changes::{self, ChangeService},
    collections::CollectionService,
    desk::DeskService,
    extension::ExtensionService,
    growth::GrowthService,
    inspect::InspectService,
    keep::KeepService,
    mailbox_data::MailboxDataService,
    migration::{MigrationService, UserSettingsService},
    moves::MoveService,
    passkeys::PasskeyService,
    quarantine::QuarantineService,
    references::ReferenceService,
    remote::RemoteService,
    renames::RenameService,
    reports::ReportService,
    retained::RetainedMailService,
    rules::RulesService,
    sharing::SharingService,
    sign_in::SignInService,
    sso::SignOnService,
    takeover::TakeoverService,
    trace::TraceService,
    verification::VerificationService,
};
use quorumail_authentication::Checker;
use quorumail_config::{Config, Port};
use quorumail_consensus::{Consensus, Topology, Writes, command_index, open_log};
use quorumail_delivery::Worker;
use quorumail_filter::Filters;
use quorumail_journal::{Journal, Options};
use quorumail_lists::Lists;
use quorumail_maintenance::{
    archiver::Archiver, cold, compactor::Compaction, demotion, enrolment_reminders, janitor,
    mail_load::MailLoad, mounted::Mounted, quota, remote::RemoteBodies, repairer::Repairer, retention,
    scrubber::Scrubbing, startup, welcome,
};
use quorumail_memory::Plan;
use quorumail_net::{
    channels::{self, PeerConnector},
    identity::Role,
    tls::{self, InternalTls, PublicTls},
    topology,
};
use quorumail_pipeline::{
    Checks, Limits, Pipeline, SieveRedirects, Verdicts, queue::DeliveryQueue, training::Trainer,
};
use quorumail_polling::poll_pause;
use quorumail_quarantine::Quarantine;
use quorumail_replica::{LEVELS, Machine, Mender};
use quorumail_store::{JournalBodies, Store, StoreError};
use quorumail_web::discovery::Public;
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

use crate::{
    data_dir::DataDir,
    empty_volumes,
    http::{self, Readiness},
    imap::{ImapAdapter, ImapDigests},
    mail_listeners::MailListeners,
    memory,
    metrics::{Metrics, sampled::Sources},
    portal::{Pages, PortalParts, UserRoutes},
    reports::Reporting,
    services::{self, Services},
    sizing::{
        Sizing,
        journal_space::JournalSpace,
        runtime::{Sizer, volume_size},
    },
    smtp::SmtpAdapter,
    standby::{self, Standby, StandbyService},
    trace::Trace,
    transport::{Outgoing, delivery_config},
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
    mail_is_served: Arc<AtomicBool>,
    archiver: Archiver,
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

/// Opens what the node has on disk.
fn open_data(
    data: &DataDir,
    sizing: Sizing,
    space: JournalSpace,
) -> anyhow::Result<(Journal, quorumail_consensus::RecoveredLog, Store)> {
    let index = data.index();
    std::fs::create_dir_all(&index).with_context(|| format!("failed to create {}", index.display()))?;
    // After a failure of the disk all of it is read back first, and the node is not ready before.
    let options = Options { verify_after_failure: true, ..Options::new(data.journal()) };
    let (journal, recovered) = open_log(options).context("failed to open the journal")?;
    journal.set_read_caches(quorumail_journal::ReadCaches {
        open_segments: sizing.open_segments,
        checksummed_bytes: sizing.checksummed_bytes,
    });
    let bodies = Arc::new(JournalBodies::new(journal.clone(), command_index));
    let store = Store::open_with_cache(&index, bodies, sizing.index_cache)
        .map_err(|error| damaged_index(&index, error))?;
    journal.limit_spare_segments(space.spare_segments).context("failed to delete a spare journal segment")?;
    store.digest_with(Arc::new(ImapDigests));
    Ok((journal, recovered, store))
}

/// What to do about an index that cannot be opened.
fn damaged_index(index: &Path, error: StoreError) -> anyhow::Error {
    let advice = if error.is_damage() {
        "; if other replicas have this node's mail, remove this node's whole data directory and restart it to \
         rebuild it from them; otherwise restore a backup"
    } else {
        ""
    };
    anyhow::Error::new(error).context(format!("failed to open the index in {}{advice}", index.display()))
}

impl Node {
    /// Starts everything; mail is served as soon as the directory is current. A standby returns only after its
    /// promotion.
    pub fn start(config: Arc<Config>) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(Self::assemble(config))
    }

    async fn assemble(config: Arc<Config>) -> anyhow::Result<Self> {
        tracing::info!(
            node = config.node(),
            cluster = config.cluster,
            version = env!("CARGO_PKG_VERSION"),
            "mailnode starting"
        );
        let internal_tls = InternalTls::load(&config.tls.internal).context("failed to load tls.internal")?;
        let public_tls = PublicTls::load(&config.tls.public).context("failed to load tls.public")?;
        let delivery = delivery_config(&config)?;
        let routing = crate::transport::Routing::new(&config)?;
        let dns = quorumail_delivery::Dns::new(&config.smtp.dns_servers).context("failed to set up DNS")?;
        let checks = checks(&config)?;
        let reporting = Reporting::new(&config)?;
        let data = DataDir::open(&config.data_dir, &config.cluster, config.node(), LEVELS);
        let data = Arc::new(data.context("this data directory cannot be used")?);
        let sizer = Sizer::start(&config);
        let (sizing, config) = (sizer.current(), Arc::new(sizer.complete(&config)));
        let Sockets { mail, http, web, https, admin, peer } = Sockets::bind(&config)?;
        let rest = CancellationToken::new();
        let (ready, is_ready) = watch::channel(Err("replaying the log".to_owned()));
        let standby = Standby::new(&config, &data, &ready)?;
        let metrics = Arc::new(Metrics::with_sizing(sizer.subscribe()).with_standby(&standby));
        let limits =
            Limits::new(&config, metrics.limits.clone()).context("failed to set up limits on mail")?;
        let limits = routing.inbound(&config, limits)?;
        let filters = start_filters(&config, &metrics, &rest)?;
        let public = Public::with_pop3(config.hostname.clone(), config.listen.pop3 == Some(true));
        spawn(
            "http",
            http::serve(http, is_ready.clone(), Arc::clone(&metrics), public.routes(), rest.clone()),
        );
        let pages =
            Pages::listen(&config, [web, https], public_tls.server_config(), &public, &metrics, &rest);
        tokio::spawn(tls::watch(Arc::clone(&public_tls), Arc::clone(&internal_tls), rest.clone()));

        let ports = standby::listen(&standby, &admin, &mail, &internal_tls).context("failed to listen")?;
        let (journal, groups) =
            start_groups(&config, sizing, &data, &standby, &internal_tls, peer, &rest).await?;
        quorumail_access::sealing::start(Arc::clone(&groups), config.tls.internal.key.clone(), rest.clone())
            .await;
        standby::open(&standby, &groups, ports).await?;
        public.open(groups.store.directory());
        let disk = Disk::watch(&config.data_dir, config.disk, rest.clone());
        let mounted = Mounted::new(&config.file);
        let remote = RemoteBodies::start(
            &groups,
            mounted.clone(),
            Arc::clone(&disk),
            metrics.remote.clone(),
            sizing.refill_rate,
            &rest,
        );
        cold::start(&groups, &config.cluster, &mounted, &disk, metrics.cold.clone(), &rest);
        let trace = Trace::start(&config, Arc::clone(&disk), metrics.trace.clone())?;
        memory::size_spool(Arc::clone(groups.memory()), Arc::clone(&disk), config.disk, rest.clone());
        tokio::spawn(follow_room(Arc::clone(&groups), Arc::clone(&disk), rest.clone()));
        let compaction = Compaction {
            store: groups.store.clone(),
            bodies: JournalBodies::new(journal.clone(), command_index),
            journal: journal.clone(),
            disk: Arc::clone(&disk),
            options: config.compaction,
            totals: Arc::default(),
        };
        let mender = Mender {
            store: groups.store.clone(),
            consensus: groups.consensus.clone(),
            bodies: compaction.bodies.clone(),
        };
        let (repairer, repairs) = Repairer::new(mender);
        groups.store.repair_with(Arc::clone(&repairer) as Arc<dyn quorumail_store::Repair>);
        let scrubbing = Scrubbing {
            store: groups.store.clone(),
            consensus: groups.consensus.clone(),
            bodies: compaction.bodies.clone(),
            journal: journal.clone(),
            repairer: Arc::clone(&repairer),
            options: config.scrub,
            dir: config.data_dir.clone(),
            totals: Arc::default(),
        };
        let scrub = Arc::clone(&scrubbing.totals);
        let backups = Arc::new(Backups::new(MailLoad::new(journal.clone())).with_mounted(mounted.clone()));
        let archiver =
            Archiver::with_keyring(groups.consensus.clone(), config.node(), Arc::clone(&groups.keyring));
        archiver.follow_history(Arc::clone(&groups));
        metrics.sample(Sources {
            groups: Arc::clone(&groups),
            journal,
            scrub: Arc::clone(&scrubbing.totals),
            repairer: Arc::clone(&repairer),
            compaction: Arc::clone(&compaction.totals),
            disk: Arc::clone(&disk),
            archiver: archiver.clone(),
            backups: Arc::clone(&backups),
            public_tls: Arc::clone(&public_tls),
            internal_tls: Arc::clone(&internal_tls),
            ready: is_ready.clone(),
        });
        tokio::spawn(compaction.run_at(sizer.rate(|sizing| sizing.compaction_rate), rest.clone()));
        tokio::spawn(quorumail_maintenance::indexer::run(
            groups.store.clone(),
            Arc::clone(&disk),
            rest.clone(),
        ));
        // Outlives the listeners: a mailbox may be frozen for as long as this node leads the directory.
        tokio::spawn(quorumail_maintenance::mover::run(
            Arc::clone(&groups),
            Arc::clone(&disk),
            metrics.moves.clone(),
            rest.clone(),
        ));
        tokio::spawn(quorumail_maintenance::history::run(Arc::clone(&groups), rest.clone()));
        tokio::spawn(repairs.run(rest.clone()));
        tokio::spawn(scrubbing.run_at(sizer.rate(|sizing| sizing.scrub_rate), rest.clone()));
        tokio::spawn(sizer.follow_volume(Arc::clone(&disk), groups.consensus.clone(), rest.clone()));
        tokio::spawn(archiver.clone().run(rest.clone()));
        let auth = Authenticator::new(Arc::clone(&groups)).with_cached_logins(sizing.cached_logins);
        let auth = Arc::new(auth.with_sso(config.sso.as_ref()).with_rehearsal(standby.is_rehearsal()));
        tokio::spawn(Arc::clone(&auth).run(rest.clone()));
        let passwords =
            Arc::new(Passwords::new(Arc::clone(&groups), Arc::clone(&auth), config.hostname.clone()));
        let signer = Arc::<Signer>::default();
        let lists = Arc::new(Lists::new(
            Arc::clone(&groups),
            Arc::clone(&signer),
            config.hostname.clone(),
            Arc::clone(&public_tls),
            Arc::clone(&metrics),
        ));
        pages.links.open(Arc::clone(&lists));
        let quarantine = Quarantine::new(Arc::clone(&groups), &config, metrics.quarantine.clone());
        let training = Trainer::for_releases(&filters, metrics.verdicts.clone(), rest.clone());
        let redirects =
            SieveRedirects::new(Arc::clone(&groups), config.smtp.sending_limits.recipients_per_hour);
        let quarantine = Arc::new(quarantine.with_training(training).with_redirects(redirects));
        pages.releases.open(Arc::clone(&quarantine));
        let portal =
            PortalParts { pages, passwords: Arc::clone(&passwords), quarantine: Arc::clone(&quarantine) };
        tokio::spawn(quorumail_quarantine::worker::run(Arc::clone(&quarantine), rest.clone()));
        let service = AdminService {
            lists: Arc::clone(&lists),
            groups: Arc::clone(&groups),
            auth: Arc::clone(&auth),
            ready: is_ready,
            node: config.node(),
            tls: Arc::clone(&internal_tls),
            disk: Arc::clone(&disk),
            hostname: config.hostname.clone(),
            signer: Arc::clone(&signer),
            cluster: config.cluster.clone(),
            archiver: archiver.clone(),
            backups,
            public_tls: Arc::clone(&public_tls),
            repairer,
            scrub,
            metrics: Arc::clone(&metrics.delivery),
            verdicts: metrics.verdicts.clone(),
            filters: Arc::clone(&filters),
            stop: rest.clone(),
        };
        let traces = TraceService::server(
            config.node(),
            Arc::clone(&trace.store),
            Arc::clone(&groups),
            Arc::clone(&internal_tls),
        );
        let admins =
            channels::incoming(admin, Arc::clone(&internal_tls), &[Role::Node, Role::Operator], rest.clone());
        let access = AccessService::server(&service, Arc::clone(&passwords));
        let takeover = TakeoverService::server(&service);
        let moves = MoveService::server(&service);
        let verification = VerificationService::server(&service);
        let service =
            channels::server().add_service(service.into_server()).add_service(traces).add_service(moves);
        let passkeys = PasskeyService::server(Arc::clone(&groups), Arc::clone(&auth), Arc::clone(&passwords));
        let service = service.add_service(passkeys);
        let service =
            service.add_service(AccountService::server(Arc::clone(&groups), Arc::clone(&auth), passwords));
        let service =
            service.add_service(access).add_service(RemoteService::server(remote)).add_service(takeover);
        let service = service.add_service(StandbyService::server(&standby)).add_service(verification);
        let service = service.add_service(InspectService::server(Arc::clone(&groups), Arc::clone(&auth)));
        let recalls =
            quorumail_admin::recall::RecallService::server(Arc::clone(&groups), Arc::clone(&quarantine));
        let service = service.add_service(recalls);
        let service = service.add_service(QuarantineService::server(Arc::clone(&groups), quarantine));
        let service = service.add_service(MailboxDataService::server(Arc::clone(&groups)));
        let service = service.add_service(CollectionService::server(Arc::clone(&groups)));
        let service = service.add_service(MigrationService::server(Arc::clone(&groups)));
        let service = service.add_service(SharingService::server(Arc::clone(&groups)));
        let service = service.add_service(SignInService::server(Arc::clone(&groups), Arc::clone(&auth)));
        let service = service.add_service(SignOnService::server(Arc::clone(&groups), Arc::clone(&auth)));
        let service = service.add_service(ReferenceService::server(Arc::clone(&groups)));
        let service =
            service.add_service(RetainedMailService::server(Arc::clone(&groups), Arc::clone(&disk)));
        let service = service.add_service(KeepService::server(Arc::clone(&groups)));
        let service = service.add_service(GrowthService::server(Arc::clone(&groups)));
        let service = service.add_service(RenameService::server(Arc::clone(&groups)));
        let service = service.add_service(ExtensionService::server(Arc::clone(&groups)));
        let service = service.add_service(ReportService::server(Arc::clone(&groups)));
        let service = service.add_service(ChangeService::server(Arc::clone(&groups), rest.clone()));
        let watchers = Watchers::start(&groups.store, rest.clone());
        tokio::spawn(changes::receive(
            Arc::clone(&groups),
            Arc::clone(&watchers),
            internal_tls,
            rest.clone(),
        ));
        let desk_pipeline = Arc::default();
        let service =
            service.add_service(DeskService::server(Arc::clone(&groups), Arc::clone(&desk_pipeline)));
        let service =
            service.add_service(UserSettingsService::server(Arc::clone(&groups), Arc::clone(&desk_pipeline)));
        let service = service.add_service(RulesService::server(Arc::clone(&desk_pipeline)));
        spawn("admin", service.serve_with_incoming_shutdown(admins, rest.clone().cancelled_owned()));

        let mail_is_served = Arc::new(AtomicBool::new(false));
        let may_serve = startup::may_serve(
            Arc::clone(&config),
            Arc::clone(&groups),
            mounted,
            archiver.clone(),
            rest.clone(),
        );
        let parts = Mail {
            config,
            groups: Arc::clone(&groups),
            auth,
            disk,
            metrics,
            public_tls,
            delivery,
            routing,
            dns,
            reporting,
            checks,
            limits: Arc::new(limits),
            filters,
            signer,
            lists,
            watchers,
            desk_pipeline,
            portal,
            is_rehearsal: standby.is_rehearsal(),
        };
        let clients = CancellationToken::new();
        let client_tasks = if demotion::reason(&groups, &archiver).is_some() {
            clients.cancel();
            JoinSet::new()
        } else {
            parts.start_if(may_serve, mail, Arc::clone(&mail_is_served), clients.clone())
        };
        Ok(Self { groups, ready, mail_is_served, archiver, clients, client_tasks, rest, trace, _data: data })
    }

    /// The cluster's Raft groups, as this node sees them.
    pub fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// Runs until `stop` is cancelled, then ends in order; or until something that cannot be mended fails.
    pub async fn run(mut self, stop: CancellationToken) -> anyhow::Result<()> {
        let consensus = self.groups.consensus.clone();
        let fatal = tokio::select! {
            () = stop.cancelled() => None,
            reason = consensus.fatal() => Some(reason),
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
            let now = if was_ready { consensus.still_ready() } else { consensus.ready() };
            let now = match now {
                Ok(()) if !self.mail_is_served.load(Relaxed) => {
                    Err(empty_volumes::reason(&self.groups).await)
                }
                now => now,
            };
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
            poll_pause(READY_INTERVAL).await;
        }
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

/// Opens the data, starts consensus and the service that peers call.
async fn start_groups(
    config: &Config,
    sizing: Sizing,
    data: &Arc<DataDir>,
    standby: &Standby,
    tls: &Arc<InternalTls>,
    peer: TcpListener,
    rest: &CancellationToken,
) -> anyhow::Result<(Journal, Arc<Groups>)> {
    // Before anything is opened: what it refuses must be left as it is.
    let topology = topology::at_start(config, tls).await?;
    let (opening, space) = (Arc::clone(data), JournalSpace::new(volume_size(&config.data_dir)));
    let opened = tokio::task::spawn_blocking(move || open_data(&opening, sizing, space))
        .await
        .context("failed to open the data directory")?;
    let (journal, mut recovered, store) = opened?;
    let connector = Arc::new(PeerConnector(Arc::clone(tls)));
    let identity = Arc::clone(data);
    let note_level = Box::new(move |level| identity.reach_level(level));
    let machine = Arc::new(Machine { store: store.clone(), note_level });
    let budget = memory::budget(config);
    let settings = consensus_config(config, topology, data.level(), budget.plan(), space);
    standby::load(standby, (&journal, &mut recovered, &store), &settings, tls).await?;
    let limit = crate::level_limit::read(&config.file);
    let consensus =
        Consensus::start_with_level_limit(settings, journal.clone(), recovered, machine, connector, limit)
            .await
            .context("failed to start consensus")?;
    tokio::spawn(crate::level_limit::follow(consensus.clone(), config.file.clone(), rest.clone()));
    let acceptor = consensus.clone();
    let peers = channels::incoming_peers(peer, Arc::clone(tls), rest.clone(), move |connection| {
        acceptor.accept_stream(connection);
    });
    let service = channels::server().add_service(consensus.peer_service());
    spawn("peer", service.serve_with_incoming_shutdown(peers, rest.clone().cancelled_owned()));
    tokio::spawn(topology::keep(consensus.clone(), config.data_dir.clone(), rest.clone()));
    let watched = topology::watch_file(consensus.clone(), config.file.clone(), config.node(), rest.clone());
    tokio::spawn(watched);
    let groups = Groups::new(consensus, store, config.partitions).with_memory(budget);
    Ok((journal, Arc::new(groups.with_recorded_uid(RecordedUid::beside(&config.file)))))
}

/// What mail is served with.
struct Mail {
    config: Arc<Config>,
    groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    disk: Arc<Disk>,
    metrics: Arc<Metrics>,
    public_tls: Arc<PublicTls>,
    delivery: quorumail_delivery::Config,
    routing: crate::transport::Routing,
    dns: quorumail_delivery::Dns,
    reporting: Reporting,
    checks: Option<Checks>,
    limits: Arc<Limits>,
    filters: Arc<Filters>,
    signer: Arc<Signer>,
    lists: Arc<Lists>,
    watchers: Arc<Watchers>,
    /// Set by [`Mail::start`].
    desk_pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    portal: PortalParts,
    /// The queues are a copy of those that the source delivers.
    is_rehearsal: bool,
}

impl Mail {
    /// Calls [`Mail::start`] if the check at start-up permits it. Aborting the returned task aborts all of them.
    fn start_if(
        self,
        may_serve: BoxFuture<'static, bool>,
        sockets: Vec<(Port, TcpListener)>,
        served: Arc<AtomicBool>,
        stop: CancellationToken,
    ) -> JoinSet<()> {
        let mut task = JoinSet::new();
        task.spawn(async move {
            if stop.run_until_cancelled(may_serve).await == Some(true) {
                let mut tasks = self.start(sockets, served, &stop);
                while tasks.join_next().await.is_some() {}
            }
        });
        task
    }

    /// Starts delivery, the janitor, and the listeners once the directory is current.
    fn start(
        self,
        sockets: Vec<(Port, TcpListener)>,
        served: Arc<AtomicBool>,
        stop: &CancellationToken,
    ) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let (groups, metrics) = (Arc::clone(&self.groups), self.metrics.deleted_mail.clone());
        tasks.spawn(janitor::run(groups, self.config.deleted_mail.keep, metrics, stop.clone()));
        let (groups, care) = (Arc::clone(&self.groups), self.metrics.mailbox_care.clone());
        // A rehearsal's mail is compared with the backup.
        if !self.is_rehearsal {
            tasks.spawn(retention::run(Arc::clone(&groups), care.clone(), stop.clone()));
            let (auth, config) = (Arc::clone(&self.auth), Arc::clone(&self.config));
            tasks.spawn(enrolment_reminders::run(Arc::clone(&groups), auth, config, stop.clone()));
        }
        tasks.spawn(welcome::run(Arc::clone(&groups), Arc::clone(&self.config), stop.clone()));
        tasks.spawn(quota::run(groups, self.config.hostname.clone(), care, stop.clone()));
        let watchers = Arc::clone(&self.watchers);
        let verdicts = Arc::new(Verdicts::new(&self.config.filters, self.metrics.verdicts.clone()));
        let queue = DeliveryQueue::new(
            Arc::clone(&self.groups),
            Arc::clone(&self.lists),
            Arc::clone(&self.signer),
            self.config.hostname.clone(),
            Arc::clone(&watchers),
        );
        let queue = queue.with_sending_limit(self.config.smtp.sending_limits.recipients_per_hour);
        let queue = Arc::new(queue.with_verdicts(Arc::clone(&verdicts)));
        let transport = Arc::new(Outgoing::new(&self.config));
        let observer = Arc::clone(&self.metrics.delivery);
        let mut delivery = self.delivery;
        let bytes = self.groups.memory().plan().delivery;
        (delivery.limits.bytes_in_flight, delivery.limits.local_bytes_in_flight) = (bytes / 4 * 3, bytes / 4);
        let reports =
            self.reporting.start(&self.groups, &self.signer, &self.metrics.reports, &mut tasks, stop);
        let mut worker = Worker::new(delivery, queue, Arc::new(self.dns), transport, observer)
            .with_delay_warning(self.config.smtp.delay_warning);
        if let Some(collector) = reports.collector.clone() {
            worker = worker.with_tls_observer(collector);
        }
        let worker = self.routing.apply(worker).with_tls_observer(self.metrics.outbound_tls.clone());
        let until = stop.clone();
        let worker = worker.with_local_only(self.is_rehearsal);
        tasks.spawn(async move { worker.run(until).await });
        tasks.spawn(quorumail_lists::worker::run(Arc::clone(&self.lists), watchers.queue(), stop.clone()));
        let pipeline = Pipeline {
            groups: Arc::clone(&self.groups),
            hostname: self.config.hostname.clone(),
            disk: Arc::clone(&self.disk),
            checks: self.checks,
            limits: self.limits,
            filters: Arc::clone(&self.filters),
            signer: self.signer,
            lists: self.lists,
            reports,
            verdicts,
            metrics: self.metrics.authentication.clone(),
        };
        let pipeline = Arc::clone(self.desk_pipeline.get_or_init(|| Arc::new(pipeline)));
        if !self.is_rehearsal {
            tasks.spawn(quorumail_pipeline::invitations::run(Arc::clone(&pipeline), stop.clone()));
        }
        let smtp = SmtpAdapter { auth: Arc::clone(&self.auth), pipeline: Arc::clone(&pipeline) };
        let copy_observer =
            Trainer::start(&self.groups, &self.filters, self.metrics.verdicts.clone(), stop.clone());
        let mailboxes =
            Mailboxes { groups: Arc::clone(&self.groups), watchers, disk: self.disk, copy_observer };
        let routes = self.portal.assemble(
            &self.config,
            &self.auth,
            &mailboxes,
            &pipeline,
            &self.metrics,
            stop,
            self.is_rehearsal,
        );
        let services = Services {
            config: Arc::clone(&self.config),
            tls: self.public_tls.server_config(),
            auth: Arc::clone(&self.auth),
            mailboxes: mailboxes.clone(),
            metrics: self.metrics.services.clone(),
        };
        let imap = ImapAdapter { auth: self.auth, mailboxes };
        let listeners = MailListeners {
            config: self.config,
            tls: self.public_tls.server_config(),
            smtp: Arc::new(smtp),
            imap: Arc::new(imap),
            metrics: self.metrics,
        };
        if !self.is_rehearsal {
            tasks.spawn(quorumail_jmap::refresh_feeds(Arc::clone(&routes.jmap)));
        }
        tasks.spawn(serve_mail(self.groups, listeners, services, routes, sockets, served, stop.clone()));
        tasks
    }
}

/// Sets up the content filters, and probes them until `stop` is cancelled.
fn start_filters(
    config: &Config,
    metrics: &Metrics,
    stop: &CancellationToken,
) -> anyhow::Result<Arc<Filters>> {
    let filters = Filters::new(&config.filters, metrics.filters.clone());
    let filters = Arc::new(filters.context("failed to set up the content filters")?);
    let watched = Arc::clone(&filters);
    tokio::spawn(stop.clone().run_until_cancelled_owned(async move { watched.watch().await }));
    Ok(filters)
}

/// How mail from other systems is checked.
fn checks(config: &Config) -> anyhow::Result<Option<Checks>> {
    let Some(authentication) = config.smtp.authentication else { return Ok(None) };
    let checker = Checker::new(&config.smtp.dns_servers, config.hostname.as_str(), authentication.within)
        .context("failed to set up checks of incoming mail")?;
    Ok(Some(Checks { checker, enforce_dmarc: authentication.enforce_dmarc }))
}

/// Tells consensus when the log here may not grow any more, and when it may again.
async fn follow_room(groups: Arc<Groups>, disk: Arc<Disk>, stop: CancellationToken) {
    let mut room = disk.changes();
    loop {
        let writes = match *room.borrow_and_update() {
            Room::Enough | Room::NoNewMail => Writes::All,
            Room::ReadOnly => Writes::OfOtherLeaders,
            Room::Full => Writes::Nothing,
        };
        groups.consensus.set_writes(writes);
        tokio::select! {
            () = stop.cancelled() => return,
            changed = room.changed() => if changed.is_err() { return },
        }
    }
}

/// Serves mail once the directory here is current: before that every recipient would be unknown.
async fn serve_mail(
    groups: Arc<Groups>,
    listeners: MailListeners<SmtpAdapter, ImapAdapter>,
    services: Services,
    routes: UserRoutes,
    sockets: Vec<(Port, TcpListener)>,
    served: Arc<AtomicBool>,
    stop: CancellationToken,
) {
    if stop.run_until_cancelled(empty_volumes::wait_for_directory(&groups)).await.is_none() {
        return;
    }
    let requests = routes.open();
    served.store(true, Relaxed);
    tracing::info!("serving mail");
    let (of_services, of_mail) = sockets.into_iter().partition(|(port, _)| services::PORTS.contains(port));
    tokio::join!(services.serve(of_services, stop.clone()), listeners.serve(of_mail, stop), requests);
}

fn consensus_config(
    config: &Config,
    topology: Topology,
    level: u32,
    plan: Plan,
    space: JournalSpace,
) -> quorumail_consensus::Config {
    let defaults = quorumail_consensus::Config::new(
        config.node(),
        config.cluster.clone(),
        topology,
        config.partitions,
        config.replicas,
    );
    quorumail_consensus::Config {
        snapshots_at_once: config.snapshots.at_once,
        snapshot_bytes_per_second: config.snapshots.bytes_per_second,
        cache_bytes: plan.log_cache as u64,
        proposal_bytes: plan.proposals,
        log_retention: quorumail_consensus::LogRetention { bytes: space.log_bytes, ..defaults.log_retention },
        levels: LEVELS,
        level,
        ..defaults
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
