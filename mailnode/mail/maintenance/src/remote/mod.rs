//! Bodies that only a base backup holds: fetches them for readers, copies them back, and reports on both. ADR 43.

mod copy_back;
mod fetch;
mod health;
mod losses;

use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorumail_access::{disk::Disk, groups::Groups};
use quorumail_backup::{BackupId, BaseBody, RepositoryError};
use quorumail_store::{Base, BodyId, Store};
use tokio_util::sync::CancellationToken;

pub use self::health::Problem;
use self::{
    copy_back::{CopyBack, Progress},
    fetch::FetchPool,
    health::Health,
};
use crate::{metrics::RemoteMetrics, mounted::Mounted};

/// The remote bodies of a node.
pub struct RemoteBodies {
    store: Store,
    health: Arc<Health>,
    progress: Arc<Mutex<Progress>>,
}

/// The message `RemoteStatus` of `remote.proto`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RemoteStatus {
    /// Whether the figures are valid.
    pub counted: bool,
    /// Bodies that are not on this node.
    pub bodies: u64,
    /// Their size.
    pub bytes: u64,
    /// Bytes that are still to be copied back.
    pub pending_bytes: u64,
    /// Bytes copied back since the node started.
    pub copied_bytes: u64,
    /// The ids of the repositories that hold the bases.
    pub repositories: Vec<String>,
    /// Why bodies cannot be fetched or copied back.
    pub problem: Option<Problem>,
}

impl RemoteBodies {
    /// Lets the store fetch remote bodies, and copies them back at up to `bytes_per_second` until `stop` is cancelled.
    pub fn start(
        groups: &Groups,
        mounted: Mounted,
        disk: Arc<Disk>,
        metrics: RemoteMetrics,
        bytes_per_second: u64,
        stop: &CancellationToken,
    ) -> Self {
        let (store, memory) = (groups.store.clone(), groups.memory().plan().remote());
        let (health, progress) = (Arc::new(Health::new(metrics)), Arc::<Mutex<Progress>>::default());
        store.fetch_with(Arc::new(FetchPool::new(mounted.clone(), Arc::clone(&health), memory)), memory);
        let probe = Arc::clone(&health).probe(store.clone(), mounted.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(probe));
        let losses = losses::watch(Arc::clone(&health), store.clone(), mounted.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(losses));
        let copy_back = CopyBack {
            store: store.clone(),
            mounted,
            disk,
            health: Arc::clone(&health),
            progress: Arc::clone(&progress),
            bytes_per_second,
        };
        tokio::spawn(stop.clone().run_until_cancelled_owned(copy_back.run()));
        Self { store, health, progress }
    }

    /// The state at the last count, less what was copied back since.
    pub fn status(&self) -> RemoteStatus {
        let (progress, metrics) = (self.progress.lock(), &self.health.metrics);
        let [bodies, bytes, pending_bytes] = [&metrics.bodies, &metrics.bytes, &metrics.pending_bytes]
            .map(|gauge| u64::try_from(gauge.get()).unwrap_or(0));
        let counted = progress.counted.as_ref();
        RemoteStatus {
            counted: counted.is_some_and(|scope| scope.replaced_states == self.store.replaced_states()),
            bodies,
            bytes,
            pending_bytes,
            copied_bytes: metrics.copied_bytes.get(),
            repositories: counted.iter().flat_map(|scope| scope.repositories.iter().cloned()).collect(),
            problem: self.health.problem().or_else(|| progress.problem.clone()),
        }
    }
}

type Reading<'a> = BoxFuture<'a, Result<Vec<BaseBody>, RepositoryError>>;

/// Reads bases.
trait Bases: Send + Sync {
    /// The bodies in order. One is only reported as lost if the repository itself is available.
    fn read<'a>(&'a self, base: &'a Base, group: u32, bodies: &'a [(BodyId, u32)]) -> Reading<'a>;
}

impl Bases for Mounted {
    fn read<'a>(&'a self, base: &'a Base, group: u32, bodies: &'a [(BodyId, u32)]) -> Reading<'a> {
        let ids: Vec<BodyId> = bodies.iter().map(|(id, _)| *id).collect();
        Box::pin(async move {
            let backup: BackupId = base.backup.parse()?;
            let reader = self.by_id(&base.repository).await?;
            let (mut found, mut at_once) = (Vec::<BaseBody>::new(), ids.len());
            while found.len() < ids.len() {
                let next = &ids[found.len()..][..at_once];
                match reader.read(&backup, group, next).await {
                    // A damaged table of locations may concern only some of the bodies.
                    Err(error) if error.is_damage() && at_once > 1 => at_once = 1,
                    Err(error) if error.is_damage() => found.push(Err(error.to_string())),
                    read => found.extend(read?),
                }
            }
            if found.iter().any(Result::is_err) {
                // In a directory that is not mounted, every object is missing.
                reader.repository().base_manifest(&backup).await?;
            }
            Ok(found)
        })
    }
}

/// Runs a call of the store on a blocking thread.
async fn blocking<T: Send + 'static>(
    store: &Store,
    work: impl FnOnce(&Store) -> Result<T, quorumail_store::StoreError> + Send + 'static,
) -> Result<T, RepositoryError> {
    let store = store.clone();
    let done = tokio::task::spawn_blocking(move || work(&store)).await;
    done.map_err(|_| RepositoryError::Cancelled)?.map_err(RepositoryError::StoreFailed)
}

fn total_bytes(bodies: &[(BodyId, u32)]) -> u64 {
    bodies.iter().map(|(_, len)| u64::from(*len)).sum()
}
