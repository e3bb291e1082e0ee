//! Opens the index at the start, and replaces a damaged one by an empty one if that is safe.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use quorumail_consensus::{Config, Connector, RecoveredLog, applied_index, command_index};
use quorumail_journal::Journal;
use quorumail_store::{JournalBodies, Store, StoreError};
use tokio::{sync::watch, task::spawn_blocking};

use super::record::{Record, Stage, unix_seconds};
use crate::http::Readiness;

/// The fewest replicas that leave a majority when one is missing.
const MIN_REPLICAS: usize = 3;
/// Between two questions to the peers.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a damaged index that can be opened waits for the peers. After that, they may need this node's vote.
const PEERS_TIMEOUT: Duration = Duration::from_secs(5);

/// What opening the index needs.
pub(crate) struct IndexOpener<'a> {
    pub(crate) data_dir: &'a Path,
    /// The index's directory in it.
    pub(crate) index: PathBuf,
    pub(crate) cache_bytes: u64,
    pub(crate) journal: &'a Journal,
    pub(crate) settings: &'a Config,
    pub(crate) connector: &'a dyn Connector,
    pub(crate) ready: &'a watch::Sender<Readiness>,
}

impl IndexOpener<'_> {
    /// Returns a store that fits the logs. It is damaged only if it can be opened and must not be discarded yet.
    pub(crate) async fn open(&self, recovered: &mut RecoveredLog) -> anyhow::Result<Store> {
        let mut record = Record::load(self.data_dir);
        if record.stage != Stage::Discarding {
            let opened = self.open_store(recovered).await?;
            let is_damaged = opened.as_ref().map_or_else(StoreError::is_damage, Store::is_damaged);
            if !is_damaged || !self.may_discard(recovered, &record, opened.is_ok()).await {
                recovered.restore_log_ends(&record.logs);
                return opened.map_err(|error| with_advice(&self.index, error));
            }
            let error = opened.as_ref().err().map(ToString::to_string);
            tracing::warn!(error, "discarding the damaged index; it is rebuilt from the replicas");
            spawn_blocking(move || drop(opened)).await?;
            (record.stage, record.logs) = (Stage::Discarding, recovered.purged_logs());
            record.rebuilds.add(unix_seconds());
            record.save(self.data_dir).await?;
        }
        self.discard_index().await?;
        recovered.empty_logs(self.journal, &record.logs).await.context("failed to empty the purged logs")?;
        record.stage = Stage::Refilling;
        record.save(self.data_dir).await?;
        recovered.restore_log_ends(&record.logs);
        self.open_store(recovered).await?.map_err(|error| with_advice(&self.index, error))
    }

    /// An index that lacks entries which the logs have purged is damaged too.
    async fn open_store(&self, recovered: &RecoveredLog) -> anyhow::Result<Result<Store, StoreError>> {
        let (index, cache_bytes, purged) = (self.index.clone(), self.cache_bytes, recovered.purged_indexes());
        fs::create_dir_all(&index).with_context(|| format!("failed to create {}", index.display()))?;
        let bodies = Arc::new(JournalBodies::new(self.journal.clone(), command_index));
        let level = self.settings.level;
        let open = move || -> Result<Store, StoreError> {
            let store = Store::open_with_cache(&index, bodies, cache_bytes)?;
            for (group, purged) in purged {
                // Consensus refuses a position that cannot be decoded, which may be that of a later version.
                let is_behind = |position: Vec<u8>| applied_index(&position).is_some_and(|at| at < purged);
                if store.position(group.0)?.is_none_or(is_behind) {
                    return Err(StoreError::Damaged("the index lost state that was safe on this disk"));
                }
            }
            store.reach_level(level);
            Ok(store)
        };
        spawn_blocking(open).await.context("failed to open the index")
    }

    /// Waits for an intact majority of every group on other nodes; without a deadline if the node cannot start anyway.
    async fn may_discard(&self, recovered: &RecoveredLog, record: &Record, can_start: bool) -> bool {
        let replicas = self.settings.replicas.min(self.settings.topology.nodes.len());
        // A standby has no logs.
        if replicas < MIN_REPLICAS || recovered.is_empty() {
            return false;
        }
        if !record.rebuilds.allows_another(unix_seconds()) {
            tracing::error!("the index is damaged again after several rebuilds; replace this node's disk");
            return false;
        }
        let (begun, mut logged) = (Instant::now(), None);
        while let Err(obstacle) = recovered.check_redundancy(self.settings, self.connector).await {
            if logged.replace(obstacle) != Some(obstacle) {
                let reason = format!("the index is damaged, and cannot be rebuilt while {obstacle}");
                tracing::error!("{reason}");
                drop(self.ready.send_replace(Err(reason)));
            }
            if can_start && begun.elapsed() >= PEERS_TIMEOUT {
                return false;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        true
    }

    async fn discard_index(&self) -> anyhow::Result<()> {
        let (index, data_dir) = (self.index.clone(), self.data_dir.to_owned());
        let remove = move || -> io::Result<()> {
            if index.exists() {
                fs::remove_dir_all(&index)?;
            }
            File::open(&data_dir)?.sync_all()
        };
        spawn_blocking(remove).await?.context("failed to remove the damaged index")
    }
}

/// What to do about an index that cannot be opened.
fn with_advice(index: &Path, error: StoreError) -> anyhow::Error {
    let advice = if error.is_damage() {
        "; if other replicas have this node's mail, remove this node's whole data directory and restart it to \
         rebuild it from them; otherwise restore a backup"
    } else {
        ""
    };
    anyhow::Error::new(error).context(format!("failed to open the index in {}{advice}", index.display()))
}
