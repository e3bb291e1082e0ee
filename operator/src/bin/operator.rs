//! The operator: waits for the Lease, then reconciles until it is told to stop or loses the Lease.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::Context as _;
use clap::Parser as _;
use quorumail_controller::{
    accounts, desks,
    dns::{block_lists, hostname, relays, reverse, watch},
    lost_pods, mailcluster, onboarding, probes, resource_metrics, runs,
    runtime::{
        applied::Applied,
        clients::Clients,
        context::Context,
        events::Events,
        http::{self, Probes},
        lease::Election,
        metrics::Metrics,
        namespaces,
        observations::{block_lists::Listings, dns::Lookups, probes::Probing},
        own_image,
        settings::Settings,
        stores::Stores,
    },
};
use quorumail_core::lease::lease_name;
use tokio::signal::unix::{SignalKind, signal};

/// For locks in buckets to be given back at the end.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an operator that restarts by itself may take to stop.
const RESTART_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut settings = Settings::parse();
    quorumail_logging::start("info");
    quorumail_listener::tls::install_provider();
    let metrics = Metrics::new().context("failed to register metrics")?;
    let probes = Probes { ready: Arc::new(AtomicBool::new(false)), metrics: metrics.clone() };
    let listener = quorumail_listener::bind(settings.listen)
        .with_context(|| format!("failed to listen on {}", settings.listen))?;
    let ready = probes.ready.clone();
    tokio::spawn(http::serve(listener, probes));

    let client = kube::Client::try_default().await.context("failed to set up the API client")?;
    let wanted = settings.watch_namespace.clone();
    if let Ok(accessible) = namespaces::accessible(&client, &wanted).await {
        settings.watch_namespace = accessible;
    }
    let restart =
        namespaces::access_changed(client.clone(), wanted.clone(), settings.watch_namespace.clone());
    let mut stop = stop_signal(restart)?;
    tokio::select! {
        () = own_image::follow(&client, &mut settings) => {}
        _ = stop.wait_for(|stop| *stop) => return Ok(()),
    }
    let identity = settings.identity.clone().unwrap_or_else(|| format!("operator-{}", std::process::id()));
    let lease = lease_name(&wanted);
    let mut election = Election::new(client.clone(), &settings.namespace, lease.clone(), &identity);
    let stores = Stores::watch(&client, &settings.watch_namespace, metrics.unreadable.clone());
    let start = async {
        stores.wait_until_ready().await;
        desks::follow(&client, &stores, &settings).await;
        desks::console::start_with_scim(&client, &stores, &settings).await
    };
    tokio::select! {
        started = start => {
            started.map_err(|error| anyhow::anyhow!("failed to start the console: {error}"))?;
            ready.store(true, Ordering::Relaxed);
        }
        _ = stop.wait_for(|stop| *stop) => return Ok(()),
    }
    tokio::spawn(lost_pods::run(client.clone(), stores.clone(), settings.watch_namespace.clone()));
    if !settings.no_leader_election {
        tracing::info!(identity, lease, "waiting for the Lease");
        tokio::select! {
            () = election.acquire() => {}
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        }
    }
    tracing::info!(identity, namespace = settings.watch_namespace, "reconciling");
    if settings.no_zones {
        tracing::info!(
            "reading Kubernetes nodes is disabled: replicas are spread across nodes, not across zones"
        );
    }
    metrics.leader.set(1);
    let elected = !settings.no_leader_election;
    let context = Arc::new(Context {
        clients: Clients::new(client.clone(), stores.clone()),
        dns: Lookups::new(&settings.dns_servers),
        listings: Listings::default(),
        probing: Probing::default(),
        applied: Applied::default(),
        events: Events::new(client.clone(), &identity),
        client,
        settings,
        stores,
        metrics,
        failures: Default::default(),
    });
    work(context, &mut election, elected, stop).await
}

/// Reconciles until the end.
async fn work(
    context: Arc<Context>,
    election: &mut Election,
    elected: bool,
    mut stop: tokio::sync::watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let mut ending = stop.clone();
    let controller = mailcluster::run(context.clone(), async move {
        let _ = ending.wait_for(|stop| *stop).await;
    });
    let lost = async {
        match elected {
            true => election.hold().await,
            false => std::future::pending().await,
        }
    };
    let is_lost = tokio::select! {
        // Ends once it is told to stop and what it was doing is done.
        () = controller => false,
        () = accounts::run(context.clone()) => false,
        () = desks::run(context.clone()) => false,
        () = onboarding::run(context.clone()) => false,
        () = watch::run(context.clone()) => false,
        () = block_lists::run(context.clone()) => false,
        () = reverse::run(context.clone()) => false,
        () = relays::run(context.clone()) => false,
        () = hostname::run(context.clone()) => false,
        () = probes::run(context.clone()) => false,
        () = resource_metrics::run(context.clone()) => false,
        () = runs::run(context) => false,
        () = lost => true,
    };
    // Runs have ended with it; their locks would keep the next ones away from the bucket for a quarter of an hour.
    tokio::task::yield_now().await;
    quorumail_backup::settle(SETTLE_TIMEOUT).await;
    anyhow::ensure!(!is_lost, "lost the Lease; another operator is now the leader");
    let _ = stop.wait_for(|stop| *stop).await;
    if elected {
        election.release().await.context("failed to release the Lease")?;
    }
    tracing::info!("stopped");
    Ok(())
}

/// Becomes true at SIGTERM or SIGINT, or when `restart` completes.
fn stop_signal(
    restart: impl Future<Output = ()> + Send + 'static,
) -> anyhow::Result<tokio::sync::watch::Receiver<bool>> {
    let mut terminate = signal(SignalKind::terminate()).context("failed to listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("failed to listen for SIGINT")?;
    let (sender, receiver) = tokio::sync::watch::channel(false);
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = restart => {
                sender.send_replace(true);
                // A controller that never listed its namespace may not stop, and no kubelet is waiting to kill it.
                tokio::time::sleep(RESTART_TIMEOUT).await;
                std::process::exit(1);
            }
        }
        sender.send_replace(true);
        // Held: a closed channel would end waits that have not been told.
        std::future::pending::<()>().await;
    });
    Ok(receiver)
}
