//! Starts what serves mail: logins, lists, the quarantine, delivery, the pipeline, and the clients' listeners.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use futures::future::BoxFuture;
use quorumail_access::{
    auth::Authenticator, disk::Disk, groups::Groups, mailbox::Mailboxes, password_change::Passwords,
    signer::Signer, watch::Watchers,
};
use quorumail_admin::trace::TraceService;
use quorumail_authentication::Checker;
use quorumail_config::{Config, Port};
use quorumail_delivery::{Dns, Resolver, Worker};
use quorumail_filter::Filters;
use quorumail_lists::Lists;
use quorumail_maintenance::{enrolment_reminders, janitor, quota, retention, welcome};
use quorumail_outcomes::Outcomes;
use quorumail_pipeline::{
    Checks, Limits, Pipeline, SieveRedirects, Verdicts, queue::DeliveryQueue, reports::Reports,
    training::Trainer,
};
use quorumail_quarantine::Quarantine;
use tokio::{net::TcpListener, task::JoinSet};
use tokio_util::sync::CancellationToken;

use super::{Shared, sessions::Sessions, storage::Storage};
use crate::{
    empty_volumes,
    imap::ImapAdapter,
    mail_listeners::MailListeners,
    metrics::Metrics,
    portal::{Pages, PortalParts, UserRoutes},
    reports::Reporting,
    services::Services,
    smtp::SmtpAdapter,
    transport::{Outgoing, Routing, delivery_config, ses_relay},
};

/// Most hosts answer a message within this time.
const TAKEOVER_PAUSE: Duration = Duration::from_secs(3);

/// For the lookup of the DMARC policy of a post's author, while the sender waits.
const LIST_DMARC_TIMEOUT: Duration = Duration::from_secs(6);
/// resolv.conf(5): without a `nameserver` entry, the name server on the local machine is asked.
const LOCAL_NAME_SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 53);

/// What is built from the configuration alone, so that an error in it is reported before any data is opened.
pub(super) struct MailSetup {
    delivery: quorumail_delivery::Config,
    routing: Routing,
    dns: Dns,
    /// Whether `smtp.dnsServers` was set in the file.
    has_own_name_servers: bool,
    checks: Option<Checks>,
    /// Mailing lists look up DMARC policies even if inbound mail is not checked.
    list_checker: Checker,
    reporting: Reporting,
}

impl MailSetup {
    /// If the system has no usable name server, as when it is offline, `config` gets the local one. Lookups then fail
    /// temporarily, and local mail flows.
    pub(super) fn new(config: &mut Arc<Config>) -> anyhow::Result<Self> {
        let has_own_name_servers = !config.smtp.dns_servers.is_empty();
        if !has_own_name_servers && let Err(error) = Dns::new(&[]) {
            tracing::warn!(
                ?error,
                "the system has no usable name server; asking localhost until the next start"
            );
            Arc::make_mut(config).smtp.dns_servers.push(LOCAL_NAME_SERVER);
        }
        let config: &Config = config;
        crate::transport::remember_credentials(config);
        Ok(Self {
            delivery: delivery_config(config)?,
            routing: Routing::new(config)?,
            dns: Dns::new(&config.smtp.dns_servers).context("failed to set up DNS")?,
            has_own_name_servers,
            checks: checks(config)?,
            list_checker: Checker::new(
                &config.smtp.dns_servers,
                config.hostname.as_str(),
                LIST_DMARC_TIMEOUT,
            )
            .context("failed to set up DNS for mailing lists")?,
            reporting: Reporting::new(config)?,
        })
    }

    pub(super) fn limits(&self, shared: &Shared) -> anyhow::Result<Limits> {
        let limits = Limits::new(&shared.config, shared.metrics.limits.clone());
        self.routing.inbound(&shared.config, limits.context("failed to set up limits on mail")?)
    }

    /// Starts the reports and the delivery of the `queue`. Returns the rest of what the pipeline needs.
    fn start_delivery(
        self,
        shared: &Shared,
        services: &MailServices,
        queue: DeliveryQueue,
        trace: TraceService,
        tasks: &mut JoinSet<()>,
        stop: &CancellationToken,
    ) -> (Option<Checks>, Reports) {
        let Self { mut delivery, routing, dns, has_own_name_servers, checks, reporting, .. } = self;
        let Shared { config, metrics, .. } = shared;
        let transport = Arc::new(Outgoing::new(config));
        let observer = Arc::clone(&metrics.delivery);
        let bytes = services.groups.memory().plan().delivery;
        (delivery.limits.bytes_in_flight, delivery.limits.local_bytes_in_flight) = (bytes / 4 * 3, bytes / 4);
        let dns: Arc<dyn Resolver> = Arc::new(dns);
        // A node that neither authenticates mail nor has name servers of its own may have no working DNS.
        let resolver = (checks.is_some() || has_own_name_servers).then(|| Arc::clone(&dns));
        let host = resolver.clone().map(|resolver| (config.hostname.clone(), resolver));
        let mut reports =
            reporting.start(&services.groups, &services.signer, &metrics.reports, host, tasks, stop);
        let lists = Arc::clone(&services.lists);
        let mut outcomes =
            Outcomes::new(lists, config.node(), config.hostname.clone(), metrics.outcomes.clone());
        (outcomes.resolver, outcomes.ses_relay) = (resolver, ses_relay(config));
        let (recorder, feedback) = outcomes.start(Box::new(move || trace.nodes()), tasks, stop);
        reports.inbox = reports.inbox.with_feedback(feedback);
        let mut worker =
            Worker::new(delivery, Arc::new(queue.with_recorder(recorder)), dns, transport, observer)
                .with_delay_warning(config.smtp.delay_warning)
                .with_takeover_pause(TAKEOVER_PAUSE);
        if let Some(collector) = reports.collector.clone() {
            worker = worker.with_tls_observer(collector);
        }
        let worker = routing.apply(worker).with_tls_observer(metrics.outbound_tls.clone());
        let (worker, until) = (worker.with_local_only(services.is_rehearsal), stop.clone());
        tasks.spawn(async move { worker.run(until).await });
        (checks, reports)
    }
}

/// The services that the admin API shares with the mail protocols. They run even if no mail is served.
pub(super) struct MailServices {
    pub(super) groups: Arc<Groups>,
    pub(super) disk: Arc<Disk>,
    pub(super) filters: Arc<Filters>,
    pub(super) auth: Arc<Authenticator>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) signer: Arc<Signer>,
    pub(super) lists: Arc<Lists>,
    pub(super) quarantine: Arc<Quarantine>,
    /// Set by [`Mail::start`].
    pub(super) pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    /// The queues are a copy of those that the source delivers.
    is_rehearsal: bool,
}

impl MailServices {
    pub(super) fn start(
        shared: &Shared,
        setup: &MailSetup,
        storage: &Storage,
        filters: Arc<Filters>,
        pages: &Pages,
    ) -> Self {
        let Shared { config, sizing, public_tls, standby, metrics, rest, .. } = shared;
        let (groups, disk) = (Arc::clone(&storage.groups), Arc::clone(&storage.disk));
        let is_rehearsal = standby.is_rehearsal();
        let auth = Authenticator::new(Arc::clone(&groups)).with_cached_logins(sizing.cached_logins);
        let auth = Arc::new(auth.with_sso(config.sso.as_ref()).with_rehearsal(is_rehearsal));
        tokio::spawn(Arc::clone(&auth).run(rest.clone()));
        let passwords =
            Arc::new(Passwords::new(Arc::clone(&groups), Arc::clone(&auth), config.hostname.clone()));
        let signer = Arc::<Signer>::default();
        let lists = Lists::new(
            Arc::clone(&groups),
            Arc::clone(&signer),
            config.hostname.clone(),
            Arc::clone(public_tls),
            Arc::clone(metrics),
        );
        let lists = Arc::new(lists.with_checker(setup.list_checker.clone()));
        pages.links.open(Arc::clone(&lists));
        let quarantine = Quarantine::new(Arc::clone(&groups), config, metrics.quarantine.clone());
        let training = Trainer::for_releases(&filters, metrics.verdicts.clone(), rest.clone());
        let redirects =
            SieveRedirects::new(Arc::clone(&groups), config.smtp.sending_limits.recipients_per_hour);
        let quarantine = Arc::new(quarantine.with_training(training).with_redirects(redirects));
        pages.releases.open(Arc::clone(&quarantine));
        tokio::spawn(quorumail_quarantine::worker::run(Arc::clone(&quarantine), rest.clone()));
        let pipeline = Arc::default();
        Self { groups, disk, filters, auth, passwords, signer, lists, quarantine, pipeline, is_rehearsal }
    }

    /// Starts the periodic work on mailboxes.
    fn start_mailbox_care(&self, shared: &Shared, tasks: &mut JoinSet<()>, stop: &CancellationToken) {
        let Shared { config, metrics, .. } = shared;
        let (groups, care) = (|| Arc::clone(&self.groups), &metrics.mailbox_care);
        tasks.spawn(janitor::run(
            groups(),
            config.deleted_mail.keep,
            metrics.deleted_mail.clone(),
            stop.clone(),
        ));
        // A rehearsal's mail is compared with the backup.
        if !self.is_rehearsal {
            tasks.spawn(retention::run(groups(), care.clone(), stop.clone()));
            tasks.spawn(quorumail_maintenance::drafts::run(groups(), stop.clone()));
            let auth = Arc::clone(&self.auth);
            tasks.spawn(enrolment_reminders::run(groups(), auth, Arc::clone(config), stop.clone()));
        }
        tasks.spawn(welcome::run(groups(), Arc::clone(config), stop.clone()));
        tasks.spawn(quota::run(groups(), config.hostname.clone(), care.clone(), stop.clone()));
    }

    fn queue(&self, config: &Config, watchers: &Arc<Watchers>) -> DeliveryQueue {
        let queue = DeliveryQueue::new(
            Arc::clone(&self.groups),
            Arc::clone(&self.lists),
            Arc::clone(&self.signer),
            config.hostname.clone(),
            Arc::clone(watchers),
        );
        queue.with_sending_limit(config.smtp.sending_limits.recipients_per_hour)
    }

    /// The listeners of the mail protocols.
    fn sessions(&self, shared: &Shared, mailboxes: Mailboxes, pipeline: Arc<Pipeline>) -> Sessions {
        let services = Services {
            config: Arc::clone(&shared.config),
            tls: shared.public_tls.server_config(),
            auth: Arc::clone(&self.auth),
            mailboxes: mailboxes.clone(),
            metrics: shared.metrics.services.clone(),
        };
        let listeners = MailListeners {
            config: Arc::clone(&shared.config),
            tls: shared.public_tls.server_config(),
            smtp: Arc::new(SmtpAdapter { auth: Arc::clone(&self.auth), pipeline }),
            imap: Arc::new(ImapAdapter { auth: Arc::clone(&self.auth), mailboxes }),
            metrics: Arc::clone(&shared.metrics),
        };
        Sessions { listeners, services, is_unfit: shared.is_unfit.clone() }
    }
}

/// What mail is served with.
pub(super) struct Mail {
    pub(super) shared: Shared,
    pub(super) services: MailServices,
    pub(super) setup: MailSetup,
    pub(super) limits: Limits,
    pub(super) watchers: Arc<Watchers>,
    pub(super) pages: Pages,
    pub(super) trace: TraceService,
}

impl Mail {
    /// Calls [`Mail::start`] if the check at start-up permits it. Aborting the returned task aborts all of them.
    pub(super) fn start_if(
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
        let Self { shared, services, setup, limits, watchers, pages, trace } = self;
        let Shared { config, metrics, .. } = &shared;
        let MailServices { groups, disk, filters, auth, lists, is_rehearsal, .. } = &services;
        let mut tasks = JoinSet::new();
        services.start_mailbox_care(&shared, &mut tasks, stop);
        let verdicts = Arc::new(Verdicts::new(&config.filters, metrics.verdicts.clone()));
        let queue = services.queue(config, &watchers).with_verdicts(Arc::clone(&verdicts));
        let (checks, reports) = setup.start_delivery(&shared, &services, queue, trace, &mut tasks, stop);
        tasks.spawn(quorumail_lists::worker::run(Arc::clone(lists), watchers.queue(), stop.clone()));
        let pipeline = Pipeline {
            groups: Arc::clone(groups),
            hostname: config.hostname.clone(),
            disk: Arc::clone(disk),
            checks,
            limits: Arc::new(limits),
            filters: Arc::clone(filters),
            signer: Arc::clone(&services.signer),
            lists: Arc::clone(lists),
            reports,
            verdicts,
            metrics: metrics.authentication.clone(),
        };
        let pipeline = Arc::clone(services.pipeline.get_or_init(|| Arc::new(pipeline)));
        if !is_rehearsal {
            tasks.spawn(quorumail_pipeline::invitations::run(Arc::clone(&pipeline), stop.clone()));
        }
        let copy_observer = Trainer::start(groups, filters, metrics.verdicts.clone(), stop.clone());
        let mailboxes =
            Mailboxes { groups: Arc::clone(groups), watchers, disk: Arc::clone(disk), copy_observer };
        let (passwords, quarantine) = (Arc::clone(&services.passwords), Arc::clone(&services.quarantine));
        let portal = PortalParts { pages, passwords, quarantine };
        let routes = portal.assemble(config, auth, &mailboxes, &pipeline, metrics, stop, *is_rehearsal);
        let sessions = services.sessions(&shared, mailboxes, pipeline);
        if !is_rehearsal {
            tasks.spawn(quorumail_jmap::refresh_feeds(Arc::clone(&routes.jmap)));
        }
        tasks.spawn(serve_mail(Arc::clone(groups), sessions, routes, sockets, served, stop.clone()));
        tasks
    }
}

/// Serves mail once the directory here is current: before that every recipient would be unknown.
async fn serve_mail(
    groups: Arc<Groups>,
    sessions: Sessions,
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
    tokio::join!(sessions.serve(sockets, stop), requests);
}

/// Sets up the content filters, and probes them until `stop` is cancelled.
pub(super) fn start_filters(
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
