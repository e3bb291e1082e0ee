//! Follows the file beside the configuration that limits the format level, so that an upgrade can be rolled back.
//!
//! A raise cannot be undone, so the node keeps its level whenever the file leaves a doubt. ADR 10.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use quorumail_consensus::Consensus;
use quorumail_polling::coarse_sleep;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

/// Written by the operator and by `quorumail dev`. Older versions would refuse a new key in the configuration.
const FILE: &str = "format-level.json";
/// Where the operator of every version mounts the configuration.
const OPERATOR_CONFIG_DIR: &str = "/etc/quorumail/config";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The limit that keeps the current level.
const KEEP: u32 = 0;

/// The other keys of the file are the operator's.
#[derive(Deserialize)]
struct LimitFile {
    limit: Option<u32>,
}

/// The highest level that the node with this configuration file may raise the cluster to.
pub(crate) fn read(config_file: &Path) -> u32 {
    match std::fs::read(config_file.with_file_name(FILE)) {
        Ok(text) => {
            serde_json::from_slice::<LimitFile>(&text).map_or(KEEP, |file| file.limit.unwrap_or(u32::MAX))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => without_file(config_file),
        Err(_) => KEEP,
    }
}

/// An operator that writes no such file is older than this node. It ignores `spec.update.keepRollback`, and could not
/// restore backups of a higher level.
fn without_file(config_file: &Path) -> u32 {
    if config_file.starts_with(OPERATOR_CONFIG_DIR) { KEEP } else { u32::MAX }
}

/// Passes changes of the limit to consensus, until `stop` is cancelled.
pub(crate) async fn follow(consensus: Consensus, config_file: PathBuf, stop: CancellationToken) {
    let mut was_held = false;
    while stop.run_until_cancelled(coarse_sleep(POLL_INTERVAL)).await.is_some() {
        let file = config_file.clone();
        let limit = tokio::task::spawn_blocking(move || read(&file)).await.unwrap_or(KEEP);
        consensus.set_level_limit(limit);
        let is_held = consensus.is_level_held();
        if is_held != was_held {
            tracing::info!(is_held, file = FILE, "the hold on the format level has changed");
        }
        was_held = is_held;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_is_kept_unless_the_file_allows_a_higher_one() {
        let dir = tempfile::tempdir().unwrap();
        let config = dir.path().join("mailnode.yaml");
        assert_eq!(read(&config), u32::MAX);
        for (text, limit) in [("{}", u32::MAX), (r#"{"limit": 5, "later": 1}"#, 5), ("", KEEP), ("{", KEEP)] {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            assert_eq!(read(&config), limit, "{text}");
        }
        assert_eq!(without_file(Path::new("/etc/quorumail/config/mailnode-0123456789ab.yaml")), KEEP);
    }
}
