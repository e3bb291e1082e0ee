//! The components of a node and how they depend on each other. Each owns its state and borrows the shared [`Core`].

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::cluster::coordinator::Coordinator;
use crate::cluster::growth::Growth;
use crate::cluster::level_upgrade::LevelUpgrade;
use crate::node_core::Core;
use crate::replica::replicas::Replicas;
use crate::requests::propose::Proposer;
use crate::storage::checkpoint::Checkpointer;
use crate::transport::handshake::Handshake;

/// Concurrent body reads for peers. Each body can be as large as a command, and they must not delay other reads.
const BODIES_AT_ONCE: usize = 4;

/// An assembled node. Only the public interface, the peer service and `background` see all of it.
pub(crate) struct Components {
    pub(crate) core: Arc<Core>,
    pub(crate) levels: Arc<LevelUpgrade>,
    pub(crate) handshake: Arc<Handshake>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) checkpointer: Arc<Checkpointer>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) growth: Arc<Growth>,
    /// Limits the body reads of the peer service.
    pub(crate) body_reads: Semaphore,
}

impl Components {
    pub(crate) fn new(core: Core, engine: Arc<openraft::Config>) -> Components {
        let core = Arc::new(core);
        let levels = Arc::new(LevelUpgrade::new(core.clone()));
        let handshake = Arc::new(Handshake::new(core.clone(), levels.clone()));
        let proposer = Arc::new(Proposer::new(core.clone()));
        let replicas = Arc::new(Replicas::new(core.clone(), handshake.clone(), proposer.clone(), engine));
        let checkpointer = Arc::new(Checkpointer::new(core.clone(), replicas.clone()));
        let coordinator = Arc::new(Coordinator::new(core.clone(), levels.clone(), replicas.clone()));
        let growth = Arc::new(Growth::new(core.clone(), proposer.clone(), replicas.clone()));
        let body_reads = Semaphore::new(BODIES_AT_ONCE);
        Components {
            core,
            levels,
            handshake,
            proposer,
            replicas,
            checkpointer,
            coordinator,
            growth,
            body_reads,
        }
    }
}
