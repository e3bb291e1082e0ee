//! Observes the node's resources at startup, and derives the rates again when the volume is expanded.

use std::{path::Path, sync::Arc, time::Duration};

use quorumail_access::disk::Disk;
use quorumail_config::{Config, ConfiguredRates, Limits};
use quorumail_consensus::Consensus;
use rustix::process::{Resource, getrlimit};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Resources, Sizing};
use crate::memory;

/// How often the size of the volume is compared with the one that the rates were derived from.
const VOLUME_INTERVAL: Duration = Duration::from_secs(10);

/// Holds the [`Sizing`] in effect and what it was derived from.
pub(crate) struct Sizer {
    resources: Resources,
    limits: Limits,
    rates: ConfiguredRates,
    sizing: watch::Sender<Sizing>,
}

impl Sizer {
    /// Raises the limit on open files, and derives and logs the sizing. The data directory must exist.
    pub(crate) fn start(config: &Config) -> Self {
        let resources = Resources {
            memory: memory::limit(config).0,
            volume: volume_size(&config.data_dir),
            open_files: raise_open_files(),
        };
        let (limits, rates) = (config.limits, config.configured_rates());
        let sizing = Sizing::new(resources, &limits, rates);
        log(resources, &sizing);
        if let Some(configured) = limits.index_cache.filter(|bytes| *bytes > sizing.index_cache) {
            tracing::warn!(
                configured,
                used = sizing.index_cache,
                "the index cache was reduced to fit the memory limit; raise the limit or configure a smaller cache"
            );
        }
        if resources.open_files < sizing.min_open_files() {
            tracing::warn!(
                limit = resources.open_files,
                needed = sizing.min_open_files(),
                "the limit on open files is too low for the connection limits; raise the hard RLIMIT_NOFILE"
            );
        }
        Self { resources, limits, rates, sizing: watch::Sender::new(sizing) }
    }

    pub(crate) fn current(&self) -> Sizing {
        *self.sizing.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Sizing> {
        self.sizing.subscribe()
    }

    /// A function that returns the current value of one rate.
    pub(crate) fn rate(&self, of: fn(&Sizing) -> u64) -> impl Fn() -> u64 + Send + Sync + use<> {
        let sizing = self.subscribe();
        move || of(&sizing.borrow())
    }

    /// A copy of the configuration with the derived values filled in.
    pub(crate) fn complete(&self, config: &Config) -> Config {
        let (sizing, mut config) = (self.current(), config.clone());
        config.limits = Limits {
            smtp_connections: Some(sizing.smtp.total),
            smtp_connections_per_address: Some(sizing.smtp.per_address),
            imap_connections: Some(sizing.imap.total),
            imap_connections_per_address: Some(sizing.imap.per_address),
            https_connections: Some(sizing.https.total),
            https_connections_per_address: Some(sizing.https.per_address),
            index_cache: Some(sizing.index_cache),
            ..config.limits
        };
        config.scrub.bytes_per_second = sizing.scrub_rate;
        config.compaction.bytes_per_second = sizing.compaction_rate;
        config.snapshots.bytes_per_second = sizing.refill_rate;
        config.snapshots.at_once = sizing.snapshots_at_once;
        config
    }

    /// Keeps the rates in step with the volume until `stop`. Volumes are expanded without a restart.
    pub(crate) async fn follow_volume(self, disk: Arc<Disk>, consensus: Consensus, stop: CancellationToken) {
        while tokio::time::timeout(VOLUME_INTERVAL, stop.cancelled()).await.is_err() {
            let resources = Resources { volume: disk.size(), ..self.resources };
            let sizing = Sizing::new(resources, &self.limits, self.rates);
            if self.sizing.send_replace(sizing) != sizing {
                consensus.set_snapshot_limits(sizing.snapshots_at_once, sizing.refill_rate);
                log(resources, &sizing);
            }
        }
    }
}

fn log(resources: Resources, sizing: &Sizing) {
    tracing::info!(
        memory = resources.memory,
        volume = resources.volume,
        open_files = resources.open_files,
        index_cache = sizing.index_cache,
        cached_logins = sizing.cached_logins,
        smtp_connections = sizing.smtp.total,
        imap_connections = sizing.imap.total,
        https_connections = sizing.https.total,
        scrub_rate = sizing.scrub_rate,
        compaction_rate = sizing.compaction_rate,
        refill_rate = sizing.refill_rate,
        snapshots_at_once = sizing.snapshots_at_once,
        "sized caches, connection limits and background rates"
    );
}

/// 0 if it cannot be determined, which [`Disk`] logs.
pub(crate) fn volume_size(dir: &Path) -> u64 {
    quorumail_os::disk_space(dir).map_or(0, |space| space.size)
}

/// Raises the soft limit on open files to the hard one, and returns the limit in effect. Container runtimes may start a
/// process with a soft limit of 1,024, for the sake of select(2), which is not used here.
fn raise_open_files() -> u64 {
    if let Err(error) = quorumail_os::raise_open_file_limit() {
        tracing::warn!(%error, "failed to raise the limit on open files");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
