//! Mail that comes in while a lost cluster is restored: nobody is refused for good before the accounts are back, and mail that
//! comes before a folder's turn does not cost the folder its UIDs.

use std::time::Duration;

use quorumail_backup::Cluster;
use quorumail_client::admin::{AdminClient, AdminError};
use tokio::time::Instant;

use super::{
    Scope,
    retry::{RetryBudget, with_retries},
};

/// How long a restore waits until all mailnodes are known to run one version, and how often it looks.
const SAME_VERSION_TIMEOUT: Duration = Duration::from_secs(60);
const SAME_VERSION_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until the mailnodes do all that their version can, and answers the uid of their cluster. One that has just started learns within
/// seconds that none of them is older; in the middle of an update, or while one is away, that takes longer than anybody waits here. Then
/// folders that hold mail already get the old one under new UIDs, what was queued comes back with each restore, and mailboxes that
/// forwarded keep their mail.
pub(super) async fn wait_for_alike(admin: &AdminClient) -> Result<String, AdminError> {
    const WHAT: &str = "the mailnodes";
    let end = Instant::now() + SAME_VERSION_TIMEOUT;
    let mut retries = RetryBudget::new();
    loop {
        let status = with_retries(WHAT, || admin.cluster_status()).await?;
        if status.cluster.is_empty() {
            retries.again(WHAT, "no majority of them responds").await?;
            continue;
        }
        let mut nodes = status.nodes.iter().filter_map(|node| node.status.as_ref());
        if nodes.all(|node| node.level >= node.max_level) || Instant::now() >= end {
            return Ok(status.cluster);
        }
        tokio::time::sleep(SAME_VERSION_INTERVAL).await;
    }
}

/// Whether a restore brings back a cluster that was lost: the one that it goes `into`, by its uid, is not the one that the `backup` was
/// made of. That one has its accounts, and its people meant what they did to their folders. One that was restored stays another, so that
/// a restore that was interrupted goes on as it began.
pub(super) fn was_lost(scope: &Scope, backup: &Cluster, into: &str) -> bool {
    *scope == Scope::Cluster && backup.uid != into
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_founding_than_that_of_the_backup_was_lost() {
        // As in Kubernetes and in `quorumail dev`; 0 is one from before there were foundings.
        for name in ["mail/main", "dev-00000000000000a1"] {
            for founding in [0, 7] {
                let uid = Cluster::uid_of(name, founding);
                let backup = Cluster { name: "main".to_owned(), namespace: String::new(), uid: uid.clone() };
                assert!(!was_lost(&Scope::Cluster, &backup, &uid), "{uid}");
                let anew = Cluster::uid_of(name, 8);
                assert!(was_lost(&Scope::Cluster, &backup, &anew), "{uid} {anew}");
                assert!(!was_lost(&Scope::Domain("example.org".to_owned()), &backup, &anew));
            }
        }
    }
}
