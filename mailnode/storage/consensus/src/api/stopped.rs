//! Skips a command at which all replicas of a group have stopped, and serves the calls of stopped replicas. ADR 67.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_opaque::async_impl;
use quorumail_proto::message;
use quorumail_proto::peer::peer_stops_server::{PeerStops, PeerStopsServer};
use quorumail_proto::peer::{
    EntryState, ExamineEntryReply, ExamineEntryRequest, RefillStoppedReply, RefillStoppedRequest,
};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use crate::api::node::Consensus;
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::stopped::{EntrySurvey, examine_here};
use crate::snapshots::refill;

/// How long the replicas may take to skip an entry that all of them hold.
const SKIP_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks whether they have.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Why an entry is not skipped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SkipError {
    /// There is nothing to skip.
    #[error("no replica is stopped at this entry")]
    NotStopped,
    /// The command has taken effect.
    #[error("node {0} has applied this entry, so the stopped replicas are refilled from it")]
    Applied(NodeId),
    /// The node may have applied the entry.
    #[error("node {0} does not respond or runs a version before 0.5.0, and may have applied this entry")]
    Silent(NodeId),
    /// The node may still apply the entry.
    #[error("node {0} has not reached this entry yet, and may be able to apply it")]
    NotReached(NodeId),
    /// The decision stands, and the replicas follow it once they reach each other.
    #[error("the skip is decided, but not all replicas have carried it out yet")]
    Unfinished,
}

/// Whether the survey allows an administrator to skip the entry.
fn check(survey: &EntrySurvey) -> Result<(), SkipError> {
    let first = |state| survey.nodes(state).first().copied();
    if !survey.has(EntryState::Stopped) && !survey.has(EntryState::Held) {
        return Err(SkipError::NotStopped);
    }
    let obstacle = first(EntryState::Applied)
        .map(SkipError::Applied)
        .or(first(EntryState::Unknown).map(SkipError::Silent))
        .or(first(EntryState::NotReached).map(SkipError::NotReached));
    obstacle.map_or(Ok(()), Err)
}

impl Consensus {
    /// The log index of the command at which this node's replica of the group has stopped.
    pub fn stopped_at(&self, group: GroupId) -> Option<u64> {
        self.0.core.group(group)?.stopped_at()
    }

    /// Whether this node's replica of the group has stopped or, if it has none, the replica on any other node.
    pub fn is_stopped(&self, group: GroupId) -> bool {
        match self.0.core.group(group) {
            Some(replica) => replica.stopped_at().is_some(),
            None => self.0.core.fitness.cluster().reports().any(|report| report.stopped.contains(&group.0)),
        }
    }

    /// The commands at which this node's replicas have stopped. Usually there is none.
    pub fn stopped_commands(&self) -> BoxFuture<'_, Vec<Bytes>> {
        Box::pin(async move {
            let (groups, mut commands) = (self.0.core.groups(), Vec::new());
            for group in groups {
                let Some(index) = group.stopped_at() else { continue };
                let command = crate::replica::stopped::command_at(&group, index).await;
                commands.extend(command);
            }
            commands
        })
    }

    /// Describes the command that [`Consensus::skip_entry`] would drop, and changes nothing.
    ///
    /// # Errors
    /// When the entry cannot be skipped at the moment.
    pub fn preview_skip(&self, group: GroupId, index: u64) -> BoxFuture<'_, Result<String, SkipError>> {
        Box::pin(async move {
            let request = message!(ExamineEntryRequest { group: group.0, index, describe: true });
            let survey = EntrySurvey::take(&self.0.core, request).await;
            check(&survey)?;
            let description = survey.0.into_values().find_map(|reply| reply.description);
            Ok(description.unwrap_or_else(|| "a command that cannot be decoded".to_owned()))
        })
    }

    /// Drops the command at which all replicas of a group have stopped, permanently, and returns once they are past it.
    /// Any node may be asked, and the call may be repeated.
    ///
    /// # Errors
    /// Unless every node of the topology confirms that it has not applied the entry.
    pub fn skip_entry(&self, group: GroupId, index: u64) -> BoxFuture<'_, Result<(), SkipError>> {
        Box::pin(async move {
            let core: &Core = &self.0.core;
            let request = |hold: bool| message!(ExamineEntryRequest { group: group.0, index, hold });
            // A hold cannot be taken back, so the first round only looks.
            for hold in [false, true] {
                let survey = EntrySurvey::take(core, request(hold)).await;
                if survey.has(EntryState::Skipped) {
                    break;
                }
                check(&survey)?;
            }
            let deadline = Instant::now() + SKIP_TIMEOUT;
            while Instant::now() < deadline {
                let survey = EntrySurvey::take(core, request(false)).await;
                let have_resumed = survey.0.values().all(|reply| reply.stopped_at != Some(index));
                if have_resumed && survey.has(EntryState::Skipped) {
                    return Ok(());
                }
                sleep(POLL_INTERVAL).await;
            }
            Err(SkipError::Unfinished)
        })
    }

    pub(crate) fn stops_service(&self) -> PeerStopsServer<StopsService> {
        PeerStopsServer::new(StopsService(self.0.core.clone()))
    }
}

/// The service of `peer_stops.proto`.
pub(crate) struct StopsService(Arc<Core>);

#[async_impl]
impl PeerStops for StopsService {
    async fn examine_entry(
        &self,
        request: Request<ExamineEntryRequest>,
    ) -> Result<Response<ExamineEntryReply>, Status> {
        Ok(Response::new(examine_here(&self.0, request.into_inner()).await))
    }

    async fn refill_stopped(
        &self,
        request: Request<RefillStoppedRequest>,
    ) -> Result<Response<RefillStoppedReply>, Status> {
        let RefillStoppedRequest { group, to, .. } = request.into_inner();
        let group = self.0.group(GroupId(group));
        let group = group.ok_or_else(|| Status::not_found("this node has no replica of the group"))?;
        let sent = group.stop.run_until_cancelled(refill::send(&self.0, &group, to)).await;
        let sent = sent.unwrap_or_else(|| Err("the replica is being stopped".to_owned()));
        sent.map_err(Status::failed_precondition)?;
        Ok(Response::new(RefillStoppedReply::default()))
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::peer::EntryState::{Applied, Held, NoReplica, NotReached, Stopped, Unknown};

    use super::*;

    #[test]
    fn a_skip_is_refused_while_any_node_may_have_applied_the_entry() {
        for (states, outcome) in [
            ([Stopped, Held, NoReplica], Ok(())),
            ([Stopped, Unknown, Applied], Err(SkipError::Applied(2))),
            ([Stopped, Unknown, Stopped], Err(SkipError::Silent(1))),
            ([NotReached, Stopped, Stopped], Err(SkipError::NotReached(0))),
            ([Applied, Applied, Applied], Err(SkipError::NotStopped)),
            ([NoReplica, NoReplica, NoReplica], Err(SkipError::NotStopped)),
        ] {
            assert_eq!(check(&EntrySurvey::of(&states)), outcome, "{states:?}");
        }
    }
}
