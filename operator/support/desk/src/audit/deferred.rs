//! Entries of actions that must work without quorum. They wait in a state document outside the mail cluster.

use std::time::Duration;

use jiff::Timestamp;
use tokio::time::timeout;

use super::{Entry, log, record};
use crate::{
    Desk, DeskError,
    platform::Version,
    records::{Batch, retry},
};

const DOCUMENT: &str = "audit-deferred";
/// How long the cluster has to store an entry before it is deferred.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
const DEFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Entries that one commit moves into the trail.
const BATCH: usize = 500;

/// Records an action even if the cluster has no quorum. If the state document is full or cannot be written either, the
/// entry goes to the process's log.
pub async fn log_or_defer(desk: &Desk, entry: Entry) {
    if let Err(error) = try_log_or_defer(desk, &entry).await {
        tracing::error!(desk = desk.address(), ?entry, %error, "failed to store an entry of the audit trail");
    }
}

/// As [`log_or_defer`], but returns the error instead of logging it.
pub async fn try_log_or_defer(desk: &Desk, entry: &Entry) -> Result<(), DeskError> {
    // An entry that was stored after all is written again under the same key, so it is not doubled.
    if let Ok(Ok(())) = timeout(LOG_TIMEOUT, log(desk, entry.clone())).await {
        return Ok(());
    }
    let deferred = timeout(DEFER_TIMEOUT, update(desk, |waiting| waiting.push(entry.clone()))).await;
    deferred.map_err(|elapsed| DeskError::Unavailable(elapsed.to_string()))?
}

/// Moves deferred entries into the trail.
pub async fn tick(desk: &Desk, _now: Timestamp) -> Result<(), DeskError> {
    let (mut moved, _) = load(desk).await?;
    if moved.is_empty() {
        return Ok(());
    }
    moved.truncate(BATCH);
    let mut batch = Batch::new();
    moved.iter().for_each(|entry| record(&mut batch, entry.clone()));
    desk.records().commit(batch).await?;
    update(desk, |waiting| waiting.retain(|entry| !moved.contains(entry))).await
}

async fn load(desk: &Desk) -> Result<(Vec<Entry>, Option<Version>), DeskError> {
    let Some((text, version)) = desk.platform.load_state(DOCUMENT).await? else {
        return Ok((Vec::new(), None));
    };
    let entries = serde_json::from_str(&text).map_err(|error| {
        DeskError::Failed(format!("failed to read the state document {DOCUMENT}: {error}"))
    })?;
    Ok((entries, Some(version)))
}

async fn update(desk: &Desk, change: impl Fn(&mut Vec<Entry>)) -> Result<(), DeskError> {
    retry(|| async {
        let (mut entries, version) = load(desk).await?;
        change(&mut entries);
        let text = serde_json::to_string(&entries).map_err(|error| DeskError::Failed(error.to_string()))?;
        desk.platform.save_state(DOCUMENT, &text, version).await
    })
    .await
}
