//! Dead and busy destinations do not delay others, and a busy one gets less mail.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use quorumail_delivery::{Config, Limits, LookupFailure, MxRecord, Resolver, Retry, Unobserved, Worker};
use quorumail_message::Domain;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::world::{Node, P1, Remote, Scene, now, quick, several_rounds, until};

const HOUR: Duration = Duration::from_secs(3600);

/// Nothing is retried during a test.
fn with(limits: Limits) -> Config {
    Config { limits, retry: Retry { initial: HOUR, max: HOUR, give_up_after: 100 * HOUR }, ..quick() }
}

/// Never answers for names under dead.org.
struct DeadNames;

#[async_trait]
impl Resolver for DeadNames {
    async fn mx(&self, domain: &Domain) -> Result<Vec<MxRecord>, LookupFailure> {
        if domain.as_str().ends_with(".dead.org") {
            std::future::pending::<()>().await;
        }
        Ok(vec![MxRecord { preference: 1, host: format!("mx.{domain}") }])
    }

    async fn addresses(&self, _: &str) -> Result<Vec<IpAddr>, LookupFailure> {
        Ok(vec![IpAddr::from([127, 0, 0, 1])])
    }
}

#[tokio::test(start_paused = true)]
async fn live_mail_passes_more_dead_domains_than_slots_and_more_of_their_mail_than_the_window() {
    let Scene { world, systems, node, .. } = Scene::new();
    node.stop.cancel();
    for n in 0..400 {
        world.enqueue(Some("alice@z.org"), &[&format!("bob@d{}.dead.org", n % 6)], now() - 1000);
    }
    let live = world.enqueue(Some("alice@z.org"), &["bob@live.org"], now());
    let config = with(Limits { total: 2, entries: 40, ..quick().limits });
    let node = Arc::new(Node { world: world.clone(), led: watch::channel(vec![P1]).0 });
    let worker = Worker::new(config, node, Arc::new(DeadNames), systems.clone(), Arc::new(Unobserved));
    tokio::spawn(async move { worker.run(CancellationToken::new()).await });

    until("the live delivery", || world.entry(live).is_none()).await;
    assert_eq!((systems.taken.lock().len(), world.entries.lock().len()), (1, 400));
}

#[tokio::test]
async fn new_mail_passes_a_full_window_of_retries() {
    let scene = Scene::with(with(Limits { entries: 20, ..quick().limits }));
    scene.systems.gated.lock().insert("mx.slow.org".into());
    for _ in 0..100 {
        let id = scene.world.enqueue(Some("alice@z.org"), &["bob@slow.org"], now() - 1000);
        scene.world.edit(id, |entry| entry.recipients[0].attempts = 3);
    }
    until("the retries to begin", || scene.systems.at_once.load(Ordering::SeqCst) == 10).await;
    let live = scene.world.enqueue(Some("alice@z.org"), &["bob@live.org"], now());
    until("the live delivery", || scene.world.entry(live).is_none()).await;
}

#[tokio::test]
async fn a_receiver_that_says_421_gets_a_pause_and_half_the_connections() {
    // The first pause is a thirtieth of `rest`.
    let scene = Scene::with(with(Limits { rest: Duration::from_secs(9), ..quick().limits }));
    let (at_once, start) = (|| scene.systems.at_once.load(Ordering::SeqCst), Instant::now());
    scene.systems.script("mx.x.org", [Remote::Says(421, "4.7.0 too much mail")]);
    let first = scene.world.enqueue(Some("alice@z.org"), &["bob@x.org"], now());
    until("the deferral", || scene.world.entry(first).unwrap().recipients[0].attempts == 1).await;
    scene.systems.gated.lock().insert("mx.x.org".into());
    for _ in 0..40 {
        scene.world.enqueue(Some("alice@z.org"), &["bob@x.org"], now());
    }
    until("five transactions", || at_once() == 5).await;
    assert!(start.elapsed() >= Duration::from_millis(300));
    several_rounds().await;
    assert_eq!(at_once(), 5);
    scene.systems.gate.add_permits(5);
    until("full concurrency after five successes", || at_once() == 10).await;
}
