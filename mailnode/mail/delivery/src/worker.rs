//! The tasks: for each partition that this node leads, one for each [`Lane`].

use std::{
    collections::{HashMap, HashSet},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use quorumail_message::Address;
use quorumail_model::{PartitionId, Timestamp};
use quorumail_polling::poll_pause;
use tokio::{
    sync::{futures::Notified, watch},
    task::{AbortHandle, JoinError, JoinSet},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Config, DomainRelay, Lane, Observer, PolicySource, Queue, Resolver, TlsObserver, Transport, Unavailable,
    attempt::{Context, attempt},
    claims::Claims,
    clock::MisdatedSearch,
    destination::Destinations,
    limits::Limit,
    mta_sts::MtaSts,
    policies::{DaneProbe, Policies},
};

/// Entries taken from the queue at once, beyond those that are worked on already.
const BATCH: usize = 256;
/// Between two looks at the queue, however often it changes.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// The same for retries: a change of the queue makes one due only when an administrator asks for it.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Before the queue is asked again after it could not answer.
const UNAVAILABLE_PAUSE: Duration = Duration::from_secs(1);

/// Delivers what is queued in the partitions that this node leads.
pub struct Worker {
    context: Arc<Context>,
    claims: Claims,
    is_local_only: bool,
    takeover_pause: Duration,
}

impl Worker {
    /// A worker that has not begun.
    pub fn new(
        config: Config,
        queue: Arc<dyn Queue>,
        resolver: Arc<dyn Resolver>,
        transport: Arc<dyn Transport>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        let destinations = Destinations::new(&config.limits);
        let context = Context {
            config,
            queue,
            resolver,
            legacy_transport: Arc::clone(&transport),
            transport,
            observer,
            destinations,
            policies: Policies::default(),
            relays: Vec::new(),
            relay_bounce_sender: None,
            relay_provider: None,
            delay_warning: None,
            limits: Vec::new(),
        };
        Self {
            context: Arc::new(context),
            claims: Claims::default(),
            is_local_only: false,
            takeover_pause: Duration::ZERO,
        }
    }

    /// Leaves remote recipients in the queue.
    pub fn with_local_only(mut self, is_local_only: bool) -> Self {
        self.is_local_only = is_local_only;
        self
    }

    /// After a change of leader, the old one still finishes its transactions. For this long, the new one therefore
    /// leaves remote mail alone that was queued before the change. The default is zero.
    pub fn with_takeover_pause(mut self, pause: Duration) -> Self {
        self.takeover_pause = pause;
        self
    }

    /// Warns the sender of a message that is still undelivered after `delay`. Zero, the default, sends no warnings.
    pub fn with_delay_warning(mut self, delay: Duration) -> Self {
        self.context_mut().delay_warning = Some(delay).filter(|delay| !delay.is_zero());
        self
    }

    /// Also reports the TLS result of each session with an MX host to `observer`.
    pub fn with_tls_observer(mut self, observer: Arc<dyn TlsObserver>) -> Self {
        self.context_mut().policies.observers.push(observer);
        self
    }

    /// Honours the MTA-STS policies of recipient domains (RFC 8461), which `source` fetches.
    pub fn with_mta_sts(mut self, source: Arc<dyn PolicySource>) -> Self {
        self.context_mut().policies.mta_sts = Some(MtaSts::new(source));
        self
    }

    /// Like [`Worker::with_mta_sts`], and keeps the cached policies in `file` across restarts.
    pub fn with_persistent_mta_sts(
        mut self,
        source: Arc<dyn PolicySource>,
        file: std::path::PathBuf,
    ) -> Self {
        self.context_mut().policies.mta_sts = Some(MtaSts::new(source).with_file(file));
        self
    }

    /// Honours TLSA records (RFC 7672) while the resolver validates DNSSEC.
    pub fn with_dane(mut self) -> Self {
        self.context_mut().policies.dane = Some(DaneProbe::default());
        self
    }

    /// Sends the mail for some domains through these relays.
    pub fn with_domain_relays(mut self, relays: Vec<DomainRelay>) -> Self {
        self.context_mut().relays = relays;
        self
    }

    /// Reaches legacy servers with this transport instead of the general one.
    pub fn with_legacy_transport(mut self, transport: Arc<dyn Transport>) -> Self {
        self.context_mut().legacy_transport = transport;
        self
    }

    /// Gives relays this reverse-path instead of the null one. A failure of such mail still causes no DSN here.
    pub fn with_relay_bounce_sender(mut self, sender: Option<Address>) -> Self {
        self.context_mut().relay_bounce_sender = sender;
        self
    }

    /// Follows the rules of `provider` at the general relay, whatever its host name is.
    pub fn with_relay_provider(mut self, provider: Option<crate::Provider>) -> Self {
        self.context_mut().relay_provider = provider;
        self
    }

    /// Keeps these limits together with the workers of the other nodes.
    pub fn with_outbound_limits(mut self, limits: Vec<quorumail_config::OutboundLimit>) -> Self {
        self.context_mut().limits = limits.into_iter().map(Limit::new).collect();
        self
    }

    fn context_mut(&mut self) -> &mut Context {
        Arc::get_mut(&mut self.context).expect("a worker is configured before it runs")
    }

    /// Works until `stop`; then lets deliveries in progress end within the configured time.
    pub async fn run(&self, stop: CancellationToken) {
        self.context.check_limits();
        let (mut leases, delivered) = (JoinSet::new(), CancellationToken::new());
        for limit in &self.context.limits {
            limit.start(&self.context.queue, &mut leases, &delivered);
        }
        self.run_lanes(stop).await;
        delivered.cancel();
        while leases.join_next().await.is_some() {}
    }

    async fn run_lanes(&self, stop: CancellationToken) {
        let mut led = self.context.queue.led();
        let mut lanes: HashMap<(PartitionId, Lane), (CancellationToken, AbortHandle)> = HashMap::new();
        let mut tasks = JoinSet::new();
        while !stop.is_cancelled() {
            let all = |partition: &PartitionId| {
                [Lane::Local, Lane::FirstAttempts, Lane::Retries].map(|lane| (*partition, lane))
            };
            let mut wanted: HashSet<_> = led.borrow_and_update().iter().flat_map(all).collect();
            wanted.retain(|(_, lane)| !self.is_local_only || *lane == Lane::Local);
            lanes.retain(|lane, (lost, task)| {
                if !wanted.contains(lane) {
                    lost.cancel();
                }
                !lost.is_cancelled() && !task.is_finished()
            });
            for (partition, lane) in wanted {
                lanes.entry((partition, lane)).or_insert_with(|| {
                    let lost = CancellationToken::new();
                    let task = LaneTask {
                        partition,
                        lane,
                        context: self.context.clone(),
                        claims: self.claims.clone(),
                        stop: lost.clone(),
                        attempts: JoinSet::new(),
                        misdated: MisdatedSearch::new(),
                        began: self.context.now(),
                        // A local delivery is stored once, however often it is attempted.
                        pause_end: (lane != Lane::Local).then(|| Instant::now() + self.takeover_pause),
                    };
                    (lost, tasks.spawn(task.run()))
                });
            }
            tokio::select! {
                () = stop.cancelled() => {}
                () = next(&mut led) => {}
                Some(ended) = tasks.join_next(), if !tasks.is_empty() => {
                    if let Err(error) = ended {
                        tracing::error!(%error, "the delivery worker of a partition failed; restarting it");
                    }
                }
            }
        }
        for (lost, _) in lanes.values() {
            lost.cancel();
        }
        while tasks.join_next().await.is_some() {}
    }
}

/// The next change; never, when there can be none any more.
async fn next(led: &mut watch::Receiver<Vec<PartitionId>>) {
    if led.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// The work on one lane of one partition, with its own window of entries.
struct LaneTask {
    partition: PartitionId,
    lane: Lane,
    context: Arc<Context>,
    claims: Claims,
    stop: CancellationToken,
    attempts: JoinSet<()>,
    misdated: MisdatedSearch,
    began: Timestamp,
    /// See [`Worker::with_takeover_pause`].
    pause_end: Option<Instant>,
}

impl LaneTask {
    async fn run(mut self) {
        tracing::debug!(partition = %self.partition, "delivery started");
        let changed = self.context.queue.changed();
        loop {
            let mut notified = std::pin::pin!(changed.notified());
            // From here on a notification counts, also one that comes while the queue is read.
            notified.as_mut().enable();
            let look = self.look().await;
            if !self.wait(look, notified).await {
                break;
            }
        }
        let grace = self.context.config.limits.stop_grace;
        let ended = async { while self.attempts.join_next().await.is_some() {} };
        if tokio::time::timeout(grace, ended).await.is_err() {
            tracing::warn!(partition = %self.partition, left = self.attempts.len(), "aborting deliveries in progress");
            self.attempts.shutdown().await;
        }
        tracing::debug!(partition = %self.partition, "delivery stopped");
    }

    /// Starts attempts for due entries. Returns when to look again, and whether entries were left in the queue.
    async fn look(&mut self) -> (Duration, bool) {
        while let Some(ended) = self.attempts.try_join_next() {
            self.log_abort(ended);
        }
        let limits = &self.context.config.limits;
        let free = limits.entries.max(1).saturating_sub(self.attempts.len());
        let limit = free.min(BATCH);
        if limit == 0 {
            return (limits.poll, true);
        }
        let (partition, class) = (self.partition, self.lane.class());
        let mut window = self.claims.window(partition, self.lane, free, limits.per_destination);
        let (context, lane, misdated) = (&self.context, self.lane, &mut self.misdated);
        let asked = async {
            let mut due =
                context.queue.due_in_turns(partition, lane, context.now(), &mut window, limit).await?;
            let room = limit.saturating_sub(due.len());
            due.extend(misdated.find(context, (partition, lane), window.ids(), room).await?);
            Ok::<_, Unavailable>(due)
        };
        let due = tokio::select! {
            () = self.stop.cancelled() => return (limits.poll, false),
            due = asked => due,
        };
        let due = match due {
            Ok(due) => due,
            Err(error) => {
                tracing::debug!(partition = %self.partition, %error, "the queue cannot be read");
                return (limits.poll.max(UNAVAILABLE_PAUSE), false);
            }
        };
        if let Some(end) = self.pause_end.filter(|end| Instant::now() < *end)
            && due.iter().any(|entry| entry.arrived <= self.began)
        {
            self.stop.run_until_cancelled(sleep_until(end)).await;
            return (MIN_PAUSE, false);
        }
        let is_full = due.len() >= limit;
        for entry in due {
            let Some(claim) = self.claims.take(partition, lane, &entry) else { continue };
            let (context, stop) = (self.context.clone(), self.stop.clone());
            self.attempts.spawn(async move {
                let _claim = claim;
                attempt(context, partition, class, entry, stop).await;
            });
        }
        (if is_full { MIN_PAUSE } else { limits.poll }, is_full || window.has_refused())
    }

    fn log_abort(&self, ended: Result<(), JoinError>) {
        if let Err(error) = ended {
            tracing::error!(partition = %self.partition, %error, "a delivery attempt was aborted");
        }
    }

    /// Waits for a reason to look again; false when it is time to stop.
    async fn wait(&mut self, (pause, more): (Duration, bool), mut notified: Pin<&mut Notified<'_>>) -> bool {
        let mut timer = std::pin::pin!(poll_pause(pause));
        let earliest = Instant::now() + if self.lane == Lane::Retries { RETRY_PAUSE } else { MIN_PAUSE };
        // Not after each single attempt: entries are read in batches.
        let enough = self.attempts.len() / 2;
        loop {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return false,
                Some(ended) = self.attempts.join_next(), if !self.attempts.is_empty() => {
                    self.log_abort(ended);
                    if more && self.attempts.len() <= enough {
                        return true;
                    }
                }
                () = &mut notified => {
                    sleep_until(earliest).await;
                    return true;
                }
                () = &mut timer => return true,
            }
        }
    }
}
