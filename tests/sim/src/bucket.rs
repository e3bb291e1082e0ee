//! A backup repository in memory that is slow and fails, and replicas that leave bodies to it and copy them back.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_consensus::{GroupId, applied_index};
use quorumail_store::{
    ACCOUNTS_LEVEL, Base, BaseSource, BodyId, FetchedBodies, Fetching, Operation, StatePair, Store,
    StoreError, Timestamp, WantedBodies, fetching_query,
};
use tokio::time::sleep;

use crate::node::Node;
use crate::random::Random;
use crate::world::World;

/// Smaller than the largest bodies.
pub(crate) const CACHE_BYTES: usize = 16 << 10;
const COPY_BACK_BYTES: u64 = 4 << 10;
const SET_BASE_TIMEOUT: Duration = Duration::from_secs(1);

/// One group at one log index.
pub(crate) struct Backup {
    pub(crate) index: u64,
    pub(crate) pairs: Vec<StatePair>,
    pub(crate) bodies: BTreeMap<BodyId, Bytes>,
}

impl Backup {
    pub(crate) fn base(&self) -> Base {
        Base::new("simulated", &self.index.to_string(), self.index, Timestamp(0))
    }

    /// Equal for equal replicas, wherever their bodies are.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.pairs.iter().for_each(|pair| (&pair.key, &pair.value).hash(&mut hasher));
        self.bodies.hash(&mut hasher);
        hasher.finish()
    }
}

/// The repository of one cluster.
pub(crate) struct Bucket {
    pub(crate) is_enabled: bool,
    /// Fetches that returned the needed bodies, and those that did not.
    pub(crate) served: AtomicU64,
    pub(crate) failed: AtomicU64,
    is_failing: AtomicBool,
    /// By group and log index.
    backups: Mutex<BTreeMap<(u32, u64), Arc<Backup>>>,
    random: Mutex<Random>,
}

impl Bucket {
    pub(crate) fn new(seed: u64, is_enabled: bool) -> Bucket {
        let (served, failed, is_failing, backups) = Default::default();
        Bucket { is_enabled, served, failed, is_failing, backups, random: Mutex::new(Random::of(seed, 60)) }
    }

    /// The query as a mailnode sends it after a miss.
    pub(crate) fn query(&self, query: Bytes) -> Bytes {
        if self.is_enabled { fetching_query(&query) } else { query }
    }

    pub(crate) fn add(&self, group: u32, backup: Arc<Backup>) {
        self.backups.lock().insert((group, backup.index), backup);
    }

    /// The newest backup of a group up to a log index.
    pub(crate) fn newest(&self, group: u32, index: u64) -> Option<Arc<Backup>> {
        self.backups.lock().range((group, 0)..=(group, index)).next_back().map(|(_, backup)| backup.clone())
    }

    /// # Panics
    /// If a replica lacks a body that its base does not have either.
    fn body(&self, group: u32, base: &Base, id: BodyId) -> Bytes {
        self.find(group, base, id).unwrap_or_else(|| panic!("body {id} of group {group} is not in {base:?}"))
    }

    fn find(&self, group: u32, base: &Base, id: BodyId) -> Option<Bytes> {
        self.backups.lock().get(&(group, base.index))?.bodies.get(&id).cloned()
    }

    /// Reads all of a replica, with its remote bodies.
    pub(crate) fn read_replica(&self, store: &Store, group: u32) -> Result<Backup, StoreError> {
        let mut reader = store.backup(group)?;
        let (index, mut pairs, mut bodies) =
            (applied_index(reader.position()).unwrap_or(0), Vec::new(), BTreeMap::new());
        while let Some(pair) = reader.next_pair()? {
            pairs.push(pair);
        }
        while let Some(body) = reader.next_body()? {
            let bytes = match reader.base() {
                Some(base) if body.is_remote() => self.body(group, base, body.id),
                _ => reader.read(&body)?,
            };
            bodies.insert(body.id, bytes);
        }
        Ok(Backup { index, pairs, bodies })
    }
}

impl BaseSource for Bucket {
    fn fetch(&self, wanted: WantedBodies) -> Fetching<'_> {
        let (delay, is_unreachable) = {
            let mut random = self.random.lock();
            (random.within(1..40), random.chance(700))
        };
        Box::pin(async move {
            let is_failing = self.is_failing.load(Relaxed);
            sleep(Duration::from_millis(if is_failing { delay * 10 } else { delay })).await;
            let count = if is_failing { &self.failed } else { &self.served };
            count.fetch_add(1, Relaxed);
            if is_failing && is_unreachable {
                return Err("the bucket is down".to_owned());
            }
            let bodies = wanted.bodies.iter().map(|(id, _)| {
                let body = self.find(wanted.group, &wanted.base, *id).filter(|_| !is_failing);
                body.ok_or_else(|| "the pack is missing".to_owned())
            });
            Ok(FetchedBodies::new(&wanted, bodies.collect(), ()))
        })
    }
}

/// Whether the cluster is at the format level that the run's remote bodies need.
pub(crate) fn is_ready(world: &World) -> bool {
    !world.bucket.is_enabled || world.running().iter().all(|node| node.consensus.level() >= ACCOUNTS_LEVEL)
}

/// Takes backups, drops and copies back bodies, and starts and ends outages, until the run closes.
pub(crate) async fn administer(world: Arc<World>) {
    let (mut random, bucket) = (Random::of(world.seed, 61), &world.bucket);
    while bucket.is_enabled && !world.closing.load(Relaxed) {
        let group = random.pick(&Vec::from_iter(world.groups())).unwrap_or(GroupId(0));
        let node = random.pick(&world.ids()).and_then(|id| world.node(id));
        if random.chance(100) {
            let is_failing = random.chance(350);
            bucket.is_failing.store(is_failing, Relaxed);
            world.trace.event(format!("the bucket {}", if is_failing { "fails" } else { "works" }));
        } else if let Some(node) = node.filter(|node| node.consensus.holds(group)) {
            let done = match random.within(0..10) {
                0..3 => back_up(&world, &node, group),
                3..8 => drop_bodies(bucket, &node.store, group.0, &mut random),
                _ => copy_back(bucket, &node.store, group.0),
            };
            if let Err(error) = done
                && !world.may_fail_to_write(node.id)
            {
                world
                    .trace
                    .violation(format!("node {} cannot use the bucket on a good disk: {error}", node.id));
            }
        }
        sleep(Duration::from_millis(random.within(5..80))).await;
    }
    bucket.is_failing.store(false, Relaxed);
}

/// The command that advances the base may be lost, or overtaken by a later one.
fn back_up(world: &World, node: &Node, group: GroupId) -> Result<(), StoreError> {
    let taken = world.bucket.read_replica(&node.store, group.0)?;
    let Base { repository, backup, index, at, .. } = taken.base();
    world.bucket.add(group.0, Arc::new(taken));
    let command = world.command(Operation::SetBase { repository, backup, index, at });
    let consensus = node.consensus.clone();
    let propose = async move { consensus.propose(group, command, SET_BASE_TIMEOUT).await };
    tokio::spawn(node.down.clone().run_until_cancelled_owned(propose));
    Ok(())
}

fn drop_bodies(bucket: &Bucket, store: &Store, group: u32, random: &mut Random) -> Result<(), StoreError> {
    let Some(base) = store.base(group)? else { return Ok(()) };
    let backup = bucket.newest(group, base.index).expect("a base is in the bucket");
    let ids: Vec<BodyId> = backup.bodies.keys().copied().filter(|_| random.chance(800)).collect();
    store.forget_places(group, &base, &ids).map(drop)
}

fn copy_back(bucket: &Bucket, store: &Store, group: u32) -> Result<(), StoreError> {
    let Some(base) = store.base(group)? else { return Ok(()) };
    let page = store.remote_bodies(group, BodyId(u64::MAX), COPY_BACK_BYTES)?;
    store.keep_remote(
        group,
        page.bodies.into_iter().map(|(id, _)| (id, bucket.body(group, &base, id))).collect(),
    )
}
