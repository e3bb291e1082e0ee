//! Keeps volumes closed that a recovery may have replaced while they were away. ADR 66.
//!
//! Their UID differs from the recorded one, or has a fence. So it is with snapshots after a deliberate rollback, but
//! then all nodes answer, and none of them has a later history.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures::future::BoxFuture;
use quorumail_access::{empty_volumes::RecordedUid, groups::Groups};
use quorumail_backup::Cluster;
use tokio::sync::watch;

use super::{
    Recovery, State,
    survey::{self, Answer, Survey},
};
use crate::http::Readiness;

const SURVEY_INTERVAL: Duration = Duration::from_millis(250);

impl Recovery {
    /// Whether the node must call [`Self::confirm_history`] before it serves.
    pub(crate) fn check_history(&self, groups: &Groups) -> bool {
        let is_in_doubt = self.other_uid(groups).is_some();
        self.is_in_doubt.store(is_in_doubt, Relaxed);
        is_in_doubt
    }

    /// The result of [`Self::check_history`].
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Relaxed)
    }

    /// Returns once the node has the recorded UID, or no node can have a later history. Fails if one has.
    pub(crate) fn confirm_history<'a>(
        &'a self,
        groups: &'a Groups,
        ready: &'a watch::Sender<Readiness>,
    ) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            tokio::select! {
                reason = groups.consensus.fatal() => Err(anyhow::anyhow!(reason)),
                restart = self.restart() => Err(anyhow::Error::new(restart)),
                () = self.wait_for_all_nodes(groups, ready) => Ok(()),
            }
        })
    }

    async fn wait_for_all_nodes(&self, groups: &Groups, ready: &watch::Sender<Readiness>) {
        while let Some(uid) = self.other_uid(groups) {
            if let Err(error) = self.update(|state| state.other_uid = Some(uid.clone())) {
                tracing::error!(%error, "failed to record the UID of another history");
            }
            let (survey, is_fenced) = (self.survey(groups).await, self.state().fenced_by.is_some());
            let unconfirmed = self.first_unconfirmed(&survey);
            let is_void = survey.0.values().any(
                |answer| matches!(answer, Answer::Report(report) if report.void_fence.as_ref() == Some(&uid)),
            );
            if (is_void || unconfirmed.is_none())
                && let Err(error) = self.update(State::dismiss_fence)
            {
                tracing::error!(%error, "failed to record that a fence is void");
            }
            let Some(node) = unconfirmed else { break };
            let reason = if is_fenced {
                format!(
                    "`quorumail node recover` has continued the cluster as {uid} without this volume, and mailnode \
                     {node} may have its data. Once that mailnode answers, run `quorumail node salvage`; see \
                     docs/how-to/lost-volumes.md"
                )
            } else {
                format!(
                    "this volume does not have the data of cluster {uid}, and mailnode {node} may have it. Start that \
                     mailnode, with an empty volume if its own is lost; see docs/how-to/lost-volumes.md"
                )
            };
            if ready.send_replace(Err(reason.clone())).err().as_ref() != Some(&reason) {
                tracing::warn!(reason, "not serving mail");
            }
            tokio::time::sleep(SURVEY_INTERVAL).await;
        }
        if self.restart.is_cancelled() {
            std::future::pending::<()>().await;
        }
    }

    /// The first node that is silent, or has a later history.
    pub(super) fn first_unconfirmed(&self, survey: &Survey) -> Option<u64> {
        let rank = self.state().plan.map(|plan| plan.rank);
        let may_be_later = |answer: &Answer| match answer {
            Answer::Report(report) => report.plan.as_ref().map(|plan| plan.rank) > rank,
            Answer::OtherVersion => false,
            Answer::Silent => true,
        };
        survey.0.iter().find(|(_, answer)| may_be_later(answer)).map(|(node, _)| *node)
    }

    /// The successor in a fence. Else the recorded UID, unless it is this node's, or one that this node's history is
    /// known to replace.
    fn other_uid(&self, groups: &Groups) -> Option<String> {
        if let Some(successor) = self.state().fenced_by {
            return Some(successor);
        }
        let recorded = RecordedUid::beside(&self.config.file).read().filter(|uid| !uid.is_empty())?;
        let is_abandoned = self.state().plan.is_some_and(|plan| plan.abandoned.contains(&recorded));
        (!is_abandoned && !self.known_uids(groups).contains(&recorded)).then_some(recorded)
    }

    /// The UID of another history that has continued this volume's, if one is known.
    pub(super) fn superseded_by(&self, groups: &Groups) -> Option<String> {
        self.state().other_uid.filter(|uid| !self.known_uids(groups).contains(uid))
    }

    fn known_uids(&self, groups: &Groups) -> Vec<String> {
        let forked_from = groups.directory().fork().map(|fork| fork.predecessor.0);
        let foundings = survey::founding(groups).into_iter().chain(forked_from);
        let mut known: Vec<String> =
            foundings.map(|founding| Cluster::uid_of(&self.config.cluster, founding)).collect();
        if let Some(plan) = self.state().plan {
            known.extend([plan.successor(), plan.predecessor]);
        }
        known
    }
}
