//! A standby that is promoted from a random instant of a finished history. Its nodes load the last backups before that
//! instant without bodies, replay the commands since, start Raft from that state, and take over under faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorumail_consensus::{Config, Consensus, FIRST_LEVEL, GroupId, RecoveredLog, Seed};
use quorumail_journal::Journal;
use quorumail_mover::takeover::{self, Successor};
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, Directory, Founding, Operation, PairKind, Store, StoreError, decode_outcome,
};
use tokio::time::sleep;

use crate::bucket::Backup;
use crate::random::Random;
use crate::world::World;

const SUCCESSOR: Founding = Founding(45);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One group up to the cut.
#[derive(Default)]
pub(crate) struct Archived {
    pub(crate) base: Option<Arc<Backup>>,
    /// From the beginning of the log.
    pub(crate) commands: Vec<(u64, Bytes)>,
}

impl Archived {
    fn last_index(&self) -> u64 {
        self.commands.last().map_or(0, |(index, _)| *index)
    }

    fn load(&self, store: &Store, group: u32, position: &[u8]) -> Result<(), StoreError> {
        let mut loader = store.load(group);
        for pair in self.base.iter().flat_map(|base| &base.pairs) {
            match pair.kind {
                PairKind::Body(..) => loader.put_remote(&pair.key, &pair.value)?,
                _ => loader.put(&pair.key, &pair.value)?,
            }
        }
        loader.finish(position)?;
        let loaded = self.base.as_ref().map_or(0, |base| base.index);
        for command in self.commands.iter().filter(|(index, _)| *index > loaded) {
            store.replay(group, FIRST_LEVEL, vec![command.clone()], position)?;
        }
        if let Some(backup) = &self.base {
            store.adopt_base(group, backup.base())?;
        }
        store.checkpoint()
    }
}

/// What the standby gets from its primary, by group.
pub(crate) struct Inheritance(pub(crate) BTreeMap<u32, Archived>);

impl Inheritance {
    pub(crate) fn of(primary: &World) -> Inheritance {
        let mut commands = primary.checker.archive();
        let all = commands.len() as u64;
        commands.truncate(Random::of(primary.seed, 62).within(all / 4..all + 1) as usize);
        primary.trace.event(format!("a standby has {} of {all} commands", commands.len()));
        let mut groups: BTreeMap<u32, Archived> =
            primary.groups().map(|group| (group.0, Archived::default())).collect();
        for (group, index, command) in commands {
            groups.entry(group.0).or_default().commands.push((index, command));
        }
        for (group, archived) in &mut groups {
            archived.base = primary.bucket.newest(*group, archived.last_index());
        }
        Inheritance(groups)
    }

    pub(crate) fn partitions(&self) -> u32 {
        self.0.keys().next_back().copied().unwrap_or(0)
    }

    /// Fills the disks of a node before its first start.
    pub(crate) async fn seed(
        &self,
        config: &Config,
        store: &Store,
        journal: &Journal,
        recovered: &mut RecoveredLog,
    ) -> Result<(), String> {
        let seed = Seed::new(config, self.partitions(), ACCOUNTS_LEVEL);
        for group in seed.groups() {
            let archived = &self.0[&group.0];
            let position = seed.position(group, archived.last_index());
            archived.load(store, group.0, &position).map_err(|error| error.to_string())?;
        }
        let indexes = self.0.iter().map(|(group, archived)| (*group, archived.last_index())).collect();
        seed.start_logs(journal, recovered, &indexes).await.map_err(|error| error.to_string())
    }
}

/// Runs the production driver for one life of a node.
pub(crate) async fn take_over(world: Arc<World>, random: Random, consensus: Consensus, store: Store) {
    takeover::run(&PromotedNode { world, consensus, store, random: Mutex::new(random) }, SUCCESSOR, false)
        .await;
}

/// Waits until some node may serve clients.
pub(crate) async fn opened(world: &World) {
    while !world.running().iter().any(|node| node.store.directory().founding() == Some(SUCCESSOR)) {
        sleep(POLL_INTERVAL).await;
    }
}

struct PromotedNode {
    world: Arc<World>,
    consensus: Consensus,
    store: Store,
    random: Mutex<Random>,
}

impl Successor for PromotedNode {
    fn execute(&self, group: u32, operation: Operation) -> BoxFuture<'_, Result<Applied, String>> {
        // Lets faults and other drivers get between any two steps.
        let delay = Duration::from_millis(self.random.lock().within(1..400));
        Box::pin(async move {
            sleep(delay).await;
            let answer =
                self.consensus.propose(GroupId(group), self.world.command(operation), CALL_TIMEOUT).await;
            let outcome = decode_outcome(&answer.map_err(|error| error.to_string())?);
            Ok(outcome.expect("all nodes run the same version").expect("no step of a takeover is refused"))
        })
    }

    fn read(&self, group: u32, query: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        let reply = self.consensus.query(GroupId(group), query, CALL_TIMEOUT);
        Box::pin(async move { reply.await.map_err(|error| error.to_string()) })
    }

    fn current_directory(&self) -> BoxFuture<'_, Result<(Directory, u32), String>> {
        Box::pin(async move {
            self.consensus.catch_up(GroupId(0), CALL_TIMEOUT).await.map_err(|error| error.to_string())?;
            Ok((self.store.directory(), self.consensus.partitions()))
        })
    }
}
