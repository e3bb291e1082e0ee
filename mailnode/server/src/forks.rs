//! Acts on a loss of acknowledged entries that consensus has found. ADR 74.
//!
//! The cluster takes a new UID, which renews the identifiers that clients know (ADR 53). A node that holds the
//! abandoned history then leaves the cluster, and keeps its volume for `quorumail node salvage`.

use std::{sync::Arc, time::Duration};

use quorumail_access::groups::Groups;
use quorumail_backup::Cluster;
use quorumail_config::Config;
use quorumail_net::{channels, tls::InternalTls};
use quorumail_polling::poll_pause;
use quorumail_proto::{
    admin::{CheckHistoryRequest, verification_client::VerificationClient},
    message,
};
use tokio::time::timeout;

use crate::recovery::Recovery;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For a node to record the fork, also in the backup repository.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns once the volume is refused.
pub(crate) async fn watch(
    groups: Arc<Groups>,
    recovery: Arc<Recovery>,
    tls: Arc<InternalTls>,
    config: Arc<Config>,
) {
    let consensus = &groups.consensus;
    let current_uid =
        || Cluster::uid_of(&config.cluster, groups.directory().founding().map_or(0, |founding| founding.0));
    // The UID from before the loss was found. However many nodes abandon it, the cluster forks once.
    let mut uid = current_uid();
    loop {
        poll_pause(POLL_INTERVAL).await;
        let (latest, abandoned) = (current_uid(), consensus.abandoned_groups());
        if abandoned.is_empty() && !consensus.needs_renewal() {
            uid = latest;
            continue;
        }
        let excluded = (!abandoned.is_empty()).then(|| config.node());
        if !renew(&groups, &tls, &uid, excluded).await {
            continue;
        }
        if let Err(error) = consensus.confirm_renewal().await {
            tracing::warn!(%error, "failed to record that the cluster has a new UID");
        }
        // Until then, the other groups may need this node's replicas.
        if !abandoned.is_empty() && consensus.check_redundancy().await.is_ok() {
            consensus.hand_over_before_exit(HAND_OVER_TIMEOUT).await;
            match recovery.refuse_forked(consensus.abandoned_groups().iter().map(|group| group.0).collect()) {
                Ok(()) => return,
                Err(error) => tracing::error!(%error, "failed to record the fork on this volume; will retry"),
            }
        }
    }
}

/// Returns whether a fork has ended the history `uid`. A node with an abandoned replica needs another one for that.
async fn renew(groups: &Groups, tls: &Arc<InternalTls>, uid: &str, excluded: Option<u64>) -> bool {
    let topology = groups.consensus.watch_topology().borrow().clone();
    for peer in topology.nodes.iter().filter(|peer| Some(peer.id) != excluded) {
        let Ok(channel) = channels::channel(tls, &peer.admin) else { continue };
        let mut client = VerificationClient::new(channel);
        let request = message!(CheckHistoryRequest { abandon: uid.to_owned() });
        match timeout(RENEWAL_TIMEOUT, client.check_history(request)).await {
            Ok(Ok(reply)) => return reply.get_ref().cluster != uid && reply.get_ref().fork.is_some(),
            Ok(Err(status)) => {
                tracing::debug!(node = peer.id, %status, "failed to give the cluster a new UID")
            }
            Err(_) => tracing::debug!(node = peer.id, "timed out giving the cluster a new UID"),
        }
    }
    false
}
