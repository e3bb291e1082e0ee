//! The state that all parts of a node share: settings, storage, the replicas, the links to peers, and the task tracker.
//!
//! State that only one component needs belongs to that component, which borrows the [`Core`]. The core knows no
//! component.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use parking_lot::RwLock;
use quorumail_journal::Journal;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::cluster::layout::Layout;
use crate::cluster::placement::{Placement, founding};
use crate::cluster::topology::{Peer, Topology, TopologyError};
use crate::config::{CAUGHT_UP_LAG, Config, Connector};
use crate::health::availability::Availability;
use crate::health::clock::Clocks;
use crate::health::disk_health::DiskHealth;
use crate::health::fatal::Fatal;
use crate::health::fitness_state::Fitness;
use crate::health::problems::Problems;
use crate::machine::{GroupId, NodeId, StateMachine};
use crate::metrics::Counters;
use crate::replica::group::Group;
use crate::short_work::ShortWork;
use crate::snapshots::snapshot_senders::SnapshotSenders;
use crate::transport::link::Links;
use crate::witness::memory::Memory;

/// The shared state of a node.
pub(crate) struct Core {
    pub(crate) config: Config,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) journal: Journal,
    /// The initial placement of the groups in a new cluster.
    pub(crate) founding: BTreeMap<GroupId, Placement>,
    /// The layout until the directory has another one.
    initial_layout: Arc<Layout>,
    pub(crate) topology: watch::Sender<Arc<Topology>>,
    pub(crate) groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    pub(crate) links: Arc<Links>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) fatal: Fatal,
    pub(crate) disk: DiskHealth,
    pub(crate) fitness: Fitness,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) problems: Problems,
    pub(crate) memory: Memory,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) short_work: ShortWork,
    pub(crate) availability: Availability,
    /// When the node started; the periodic heartbeats of all groups count from it.
    pub(crate) started: Instant,
    /// The groups that this node leads, sorted.
    pub(crate) leads: watch::Sender<Vec<GroupId>>,
    /// Wakes the coordinator when this node has recorded a request for more partitions.
    pub(crate) growth_requested: Notify,
}

impl Core {
    pub(crate) fn new(
        config: Config,
        journal: Journal,
        machine: Arc<dyn StateMachine>,
        connector: Arc<dyn Connector>,
    ) -> Core {
        let topology = config.topology.clone();
        let clocks = Arc::new(Clocks::new(config.node, &topology));
        let counters = Arc::new(Counters::default());
        let stop = CancellationToken::new();
        let links = Links::new(
            config.node,
            &topology.nodes,
            connector,
            machine.clone(),
            counters.clone(),
            SnapshotSenders::new(config.snapshots_at_once, config.snapshot_bytes_per_second),
            stop.clone(),
        );
        Core {
            started: Instant::now(),
            founding: founders_placement(&config),
            initial_layout: Arc::new(Layout::new(config.partitions)),
            topology: watch::Sender::new(Arc::new(topology)),
            config,
            machine,
            journal,
            groups: RwLock::default(),
            links: Arc::new(links),
            counters,
            fatal: Fatal::new(),
            disk: DiskHealth::default(),
            fitness: Fitness::default(),
            clocks,
            problems: Problems::default(),
            memory: Memory::default(),
            stop,
            tasks: TaskTracker::new(),
            short_work: ShortWork::new(),
            availability: Availability::new(),
            leads: watch::Sender::new(Vec::new()),
            growth_requested: Notify::new(),
        }
    }

    pub(crate) fn group(&self, group: GroupId) -> Option<Arc<Group>> {
        self.groups.read().get(&group).cloned()
    }

    /// All groups held here, in order.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.read().values().cloned().collect()
    }

    /// The groups held here without those that are still being founded, in order.
    pub(crate) fn active_groups(&self) -> Vec<Arc<Group>> {
        let (mut groups, active) = (self.groups(), self.layout().active);
        groups.retain(|group| group.id.0 <= active);
        groups
    }

    /// Whether the group is the directory or a partition in use.
    pub(crate) fn is_active(&self, group: GroupId) -> bool {
        group.0 <= self.config.partitions || group.0 <= self.layout().active
    }

    /// The partitions, as of this node's directory replica.
    pub(crate) fn layout(&self) -> Arc<Layout> {
        let Some(directory) = self.group(GroupId(0)) else { return self.initial_layout.clone() };
        let grown = directory.applied.borrow().layout.clone();
        grown.unwrap_or_else(|| self.initial_layout.clone())
    }

    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.topology.borrow().clone()
    }

    /// Adopts a topology if it is newer, and returns whether it was.
    pub(crate) fn adopt(&self, mut topology: Topology) -> Result<bool, TopologyError> {
        topology.check()?;
        let mut outcome = Ok(true);
        self.topology.send_if_modified(|known| {
            if topology.founders.is_empty() {
                topology.founders.clone_from(&known.founders);
            }
            if topology.generation <= known.generation {
                let differs = topology.generation == known.generation && !known.is_equivalent(&topology);
                outcome = match differs {
                    true => Err(known.refuse_other(&topology)),
                    false => Ok(false),
                };
                return false;
            }
            tracing::info!(generation = topology.generation, nodes = ?topology.ids(), "adopted a new topology");
            self.links.set(self.config.node, &topology.nodes);
            *known = Arc::new(topology.clone());
            true
        });
        outcome
    }

    pub(crate) fn refuse_older(&self, generation: u64) -> Result<(), String> {
        let known = self.topology().generation;
        match generation < known {
            true => Err(format!("the topology of generation {generation} has been replaced by {known}")),
            false => Ok(()),
        }
    }

    /// The replicas that have answered within the lease and are nearly caught up; for the leader.
    pub(crate) fn in_sync(&self, group: &Group) -> Vec<NodeId> {
        let metrics = group.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        // A new leader's log may be shorter than what this node had as a follower.
        let due = group.due_index.load(Ordering::Relaxed).min(last).max(last.saturating_sub(CAUGHT_UP_LAG));
        let lease = self.config.lease();
        let vouched = group.quiet.vouches(lease);
        let answers = |node: &NodeId| {
            if vouched {
                return self.links.get(*node).is_some_and(|link| link.pulse.is_fresh(lease));
            }
            let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(node).copied().flatten());
            heard.is_some_and(|heard| heard.into_inner().elapsed() < lease)
        };
        let has_log = |node: &NodeId| {
            let matched =
                metrics.replication.as_ref().and_then(|matched| matched.get(node).copied().flatten());
            matched.is_some_and(|matched| matched.index >= due)
        };
        let membership = metrics.membership_config.membership();
        let nodes = membership.nodes().map(|(node, _)| *node);
        nodes.filter(|node| *node == self.config.node || (answers(node) && has_log(node))).collect()
    }

    /// Whether a node, possibly this one, gives up leadership because of its disk.
    pub(crate) fn has_slow_disk(&self, node: NodeId) -> bool {
        if node == self.config.node {
            return self.disk.is_slow();
        }
        let lease = self.config.lease();
        let figure = self.links.get(node).and_then(|link| link.pulse.disk(lease));
        figure.is_some_and(|disk| disk.slow)
    }

    /// Lets the replica ask for votes, unless it may not vote or the node is leaving.
    pub(crate) fn let_elect(&self, group: &Group) {
        let may_elect = || group.log.is_proven() && !self.availability.is_leaving();
        group.elections.allow(&group.raft, may_elect());
        // Checked again: a concurrent hand-over or doubt disables elections either here or after this point.
        if !may_elect() {
            group.elections.allow(&group.raft, false);
        }
    }

    /// Runs a task until the node stops.
    pub(crate) fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.run_until(self.stop.clone(), task);
    }

    pub(crate) fn run_until(&self, stop: CancellationToken, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    pub(crate) fn publish_leadership(&self) {
        let mine = |group: &Arc<Group>| group.leader.borrow().node == Some(self.config.node);
        self.leads.send_if_modified(|known| {
            // Under the channel's lock. When several groups elect at once, an older list could otherwise overwrite a
            // newer one, and the queues of the missing partitions would not be delivered.
            let led: Vec<GroupId> =
                self.active_groups().into_iter().filter(mine).map(|group| group.id).collect();
            let changed = *known != led;
            *known = led;
            changed
        });
    }
}

/// The placement of a new cluster. It depends on nothing that can change later, such as zones, so that all nodes always
/// agree on which of them initialises each group.
pub(crate) fn founders_placement(config: &Config) -> BTreeMap<GroupId, Placement> {
    let founders = config.topology.founders.iter().map(|id| Peer::new(*id, "")).collect::<Vec<_>>();
    founding(&Topology::from(founders), config.partitions, config.replicas)
}
