//! Delays the mail listeners while the directory cannot answer for the cluster's users.

use std::time::{Duration, Instant};

use quorumail_access::groups::{self, DIRECTORY, Groups};

/// Between two reads of the directory.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a cluster that starts afresh waits for its first accounts. The operator retries within 30 s.
const ACCOUNTS_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a recovered cluster waits for its resources to be applied again. The operator does that every minute.
const RESOURCES_TIMEOUT_MILLIS: i64 = 120_000;

/// Returns once the local directory replica is current, unless the cluster has lost all its volumes. Before that, every
/// recipient would be rejected as unknown.
pub(crate) async fn wait_for_directory(groups: &Groups) {
    let mut last_closed: Option<Instant> = None;
    loop {
        if groups.directory_is_current_or_stopped().await {
            let has_accounts = || {
                let directory = groups.directory();
                directory.expected().is_some() || directory.mailbox_count() > 0
            };
            if let Some(reason) = groups.empty_volumes().await {
                if last_closed.replace(Instant::now()).is_none() {
                    tracing::error!(reason, "not serving mail");
                }
            } else if !awaits_resources(groups)
                && last_closed.is_none_or(|at| at.elapsed() >= ACCOUNTS_TIMEOUT || has_accounts())
            {
                return;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a recovery has just undone changes to accounts, so that old passwords and suspended users could log in.
fn awaits_resources(groups: &Groups) -> bool {
    let now = groups::now();
    groups.directory().expected().is_some_and(|until| now < until)
        && matches!(
            groups.store.succession(DIRECTORY.0),
            Ok(Some(takeover)) if now < takeover.at.plus_millis(RESOURCES_TIMEOUT_MILLIS)
        )
}

/// Why [`wait_for_directory`] has not returned.
pub(crate) async fn reason(groups: &Groups) -> String {
    if awaits_resources(groups) {
        return "recovered; waiting up to two minutes for the accounts to be applied again".to_owned();
    }
    // A node that merely waits to be refilled is empty too.
    let is_current = groups.directory_is_current().await.is_ok();
    let closed = groups.empty_volumes().await.filter(|_| is_current);
    closed.unwrap_or_else(|| "the local directory replica is not up to date yet".to_owned())
}
