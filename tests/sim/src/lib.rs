//! Deterministic simulation of a whole cluster's storage: journal, consensus and store of three or five nodes.
//!
//! The code of production runs on one thread, on a clock that jumps to the next event, over a network and disks in
//! memory that do whatever the seed says. A run is a function of its seed: [`run`] twice with the same seed makes the
//! same history, so whatever is found can be looked at as often as needed.
//!
//! Modules: `world` is the cluster and `node` one of its nodes; `network` and `calls` connect the nodes; `faults`
//! injects failures; `membership` adds and removes nodes; `compaction` reclaims space; `corruption` corrupts disks and
//! repairs them; `client` and `mailbox` generate load and track the expected contents; `moves` moves their mailboxes
//! between partitions; `growth` adds partitions; `check` and `placement` hold the cluster-wide invariants; `trace`
//! records the run; `reads` checks that reads are linearizable; `bucket` holds remote bodies; `promotion` starts a
//! standby from a history, and `inherited` checks its mail; `service` checks that users are served during one fault;
//! `forgetting` lets disks lose synced data.
//!
//! What is not simulated: threads (all blocking work is done in place), TLS, and the index's own files (the index in
//! memory keeps fjall's promises, and has no bugs of fjall's).

mod bucket;
mod calls;
mod check;
mod client;
mod compaction;
mod corruption;
mod deposed_leader;
mod election_crash;
mod faults;
mod forgetting;
mod growth;
mod inherited;
mod machine;
mod mailbox;
mod membership;
mod moves;
mod network;
mod node;
mod placement;
mod promotion;
mod random;
mod reads;
mod service;
mod trace;
mod world;

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::Once;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumail_consensus::GroupId;
pub use quorumail_journal::mutation::Mutation;
use quorumail_store::StoreError;
use tokio::time::{sleep, timeout};

use crate::client::Client;
pub use crate::forgetting::{FIRST_FORGETTING_SEED, LOSSES};
use crate::inherited::Mail;
use crate::promotion::Inheritance;
pub use crate::service::{FIRST_SERVICE_SEED, SERVICE_FAULTS};
pub use crate::world::Reached;
use crate::world::World;

/// After the faults are over, clients must be served and replicas equal within this simulated time.
const RECOVERY: Duration = Duration::from_secs(90);
/// The clients' first work waits for this long at most, as a new cluster needs a moment.
const START: Duration = Duration::from_secs(30);
/// Every so many seeds have remote bodies, and every so many also end with a promotion.
const BUCKET_PERIOD: u64 = 3;
const PROMOTION_PERIOD: u64 = 6;
/// The clients of a promoted standby are numbered from here, above those of its primary.
const FIRST_STANDBY_CLIENT: u64 = 100;

/// What came of a run.
#[derive(Debug, Clone)]
pub struct Report {
    /// Which run.
    pub seed: u64,
    /// Over everything that happened, with its time. Equal for equal seeds.
    pub hash: u64,
    /// Number of events in it.
    pub events: u64,
    /// Commands and queries that were answered.
    pub answered: u64,
    /// Terms that had a leader, over all groups.
    pub terms: usize,
    /// How much time was simulated.
    pub simulated: Duration,
    /// How often it came to what is rare.
    pub reached: Reached,
    /// What was wrong; empty for a good run.
    pub violations: Vec<String>,
    /// The last events in words.
    pub events_in_words: Vec<String>,
}

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static RUNNING: RefCell<bool> = const { RefCell::new(false) };
}

/// A broken invariant inside a node panics in one of its tasks; it must not be overlooked.
fn collect_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if RUNNING.with_borrow(|running| *running) {
                PANICS.with_borrow_mut(|panics| panics.push(info.to_string()));
            } else {
                usual(info);
            }
        }));
    });
}

/// Runs the history of a seed, with a deliberate fault in the code or without.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report {
    collect_panics();
    PANICS.with_borrow_mut(Vec::clear);
    RUNNING.set(true);
    quorumail_journal::mutation::switch(mutation);
    quorumail_consensus::seed_random_numbers(seed);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder.build().expect("a runtime without I/O can be built");
    let (world, simulated) = runtime.block_on(async {
        let world = match seed {
            ..FIRST_SERVICE_SEED => random_faults(seed).await,
            FIRST_SERVICE_SEED..FIRST_FORGETTING_SEED => lasting_fault(seed).await,
            _ => forgetting::run(seed).await,
        };
        let simulated = world.trace.elapsed();
        (world, simulated)
    });
    drop(runtime);
    quorumail_journal::mutation::switch(None);
    RUNNING.set(false);
    let (hash, events, mut violations, events_in_words) = world.trace.finish();
    violations.extend(PANICS.with_borrow_mut(std::mem::take));
    let (answered, reached) = (world.answered.load(Ordering::Relaxed), world.reached());
    let terms = world.checker.terms_led();
    Report { seed, hash, events, answered, terms, simulated, reached, violations, events_in_words }
}

async fn random_faults(seed: u64) -> Arc<World> {
    let world = World::new(seed, seed.is_multiple_of(BUCKET_PERIOD));
    history(&world).await;
    if seed.is_multiple_of(PROMOTION_PERIOD)
        && !world.trace.is_bad()
        && let Err(error) = promote(&world).await
    {
        world.trace.violation(format!("the mail of a promotion cannot be read: {error}"));
    }
    world
}

async fn lasting_fault(seed: u64) -> Arc<World> {
    let world = World::for_service(seed);
    if found(&world).await {
        service::check(&world).await;
    }
    world
}

/// Destroys a cluster whose history has ended, and runs that of its standby.
async fn promote(primary: &World) -> Result<(), StoreError> {
    let inheritance = Inheritance::of(primary);
    let (at_cut, last) = (Mail::at_cut(primary, &inheritance)?, Mail::of(primary)?);
    primary.ids().into_iter().for_each(|id| primary.remove(id));
    let standby = primary.standby(inheritance);
    history(&standby).await;
    if !standby.trace.is_bad() {
        match Mail::of(&standby)?.difference(&at_cut, &last) {
            Some(difference) => standby.trace.violation(format!("after the promotion, {difference}")),
            None => standby.trace.event("the promoted standby has all mail up to the cut".to_owned()),
        }
    }
    Ok(())
}

async fn run_client(world: Arc<World>, number: u64) {
    if world.inheritance.is_none() {
        return Client::new(world, number).run().await;
    }
    promotion::opened(&world).await;
    let group = GroupId(1 + number as u32 % (world.shape.partitions + world.growth.added()));
    Client::of_partition(world, FIRST_STANDBY_CLIENT + number, group).run().await;
}

/// Starts all nodes. Returns whether they have formed a cluster.
async fn found(world: &Arc<World>) -> bool {
    for id in world.ids() {
        world.start(id).await;
    }
    tokio::spawn(world.clone().watch());
    let founded = async {
        while !world.is_whole()
            || !moves::is_ready(world)
            || !growth::is_ready(world)
            || !bucket::is_ready(world)
        {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let is_founded = timeout(START, founded).await.is_ok();
    if !is_founded {
        world.trace.violation("the cluster was not founded".to_owned());
    }
    is_founded
}

async fn history(world: &Arc<World>) {
    if !found(world).await {
        return;
    }
    for id in world.ids() {
        tokio::spawn(faults::keep_running(world.clone(), id));
    }
    election_crash::check(world).await;
    deposed_leader::check(world).await;
    let mut clients: Vec<_> =
        (0..world.shape.clients).map(|number| tokio::spawn(run_client(world.clone(), number))).collect();
    if reads::is_enabled(world.seed) && world.inheritance.is_none() {
        let partitions = (1..=world.shape.partitions).map(GroupId);
        clients.extend(partitions.map(|group| tokio::spawn(reads::check(world.clone(), group))));
    }
    let changing = tokio::spawn(membership::change(world.clone()));
    let moving = tokio::spawn(moves::administer(world.clone()));
    let growing = tokio::spawn(growth::administer(world.clone()));
    tokio::spawn(bucket::administer(world.clone()));
    faults::nemesis(world.clone()).await;
    world.closing.store(true, Ordering::Relaxed);
    if timeout(RECOVERY, moving).await.is_err() {
        world.tell();
        return world.trace.violation("a move neither finishes nor is undone after the faults".to_owned());
    }
    for (number, client) in clients.into_iter().enumerate() {
        if timeout(RECOVERY, client).await.is_err() {
            world.tell();
            return world.trace.violation(format!("client {number} is not served after the faults are over"));
        }
    }
    if world.trace.is_bad() {
        return;
    }
    if timeout(RECOVERY, changing).await.is_err() {
        world.tell();
        return world
            .trace
            .violation("a change of members does not end after the faults are over".to_owned());
    }
    if timeout(RECOVERY, growing).await.is_err() {
        world.tell();
        return world.trace.violation("new partitions are not served after the faults are over".to_owned());
    }
    let settled = async {
        while !world.is_settled() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    if timeout(RECOVERY, settled).await.is_err() {
        world.tell();
        return world.trace.violation(
            "the replicas do not become equal and free of rot after the faults are over".to_owned(),
        );
    }
    world.groups().for_each(|group| world.read_all(group));
    moves::check_ended(world);
    if world.reached().rots > 0 && !start_again(world).await {
        return;
    }
    for node in world.running() {
        for group in world.groups() {
            if let Err(reason) = node.store.audit(group.0) {
                world.trace.violation(format!("node {}, group {}: {reason}", node.id, group.0));
            }
        }
    }
    let [served, failed] =
        [&world.bucket.served, &world.bucket.failed].map(|count| count.load(Ordering::Relaxed));
    if served > 0 {
        world.trace.event(format!("remote bodies were fetched {served} times; {failed} fetches failed"));
    }
    world.trace.event("all is well".to_owned());
}

/// No start may meet what a scrubber has called well: all nodes lose their power, and must come back on their disks. Whether
/// they do.
async fn start_again(world: &Arc<World>) -> bool {
    world.trace.event("all nodes are started again".to_owned());
    world.ids().into_iter().for_each(|id| world.crash(id, false));
    let settled = async {
        while !(world.trace.is_bad() || world.is_settled()) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    if timeout(RECOVERY, settled).await.is_err() {
        world.tell();
        world.trace.violation("the nodes do not come back after they were free of rot".to_owned());
    }
    world.groups().for_each(|group| world.read_all(group));
    !world.trace.is_bad()
}
