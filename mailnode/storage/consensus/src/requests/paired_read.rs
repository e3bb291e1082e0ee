//! Confirms a read with one question to one other replica: what is the last index of your log? (ADR 58)
//!
//! Every committed entry is in the logs of a majority. If two replicas are a majority, one of them has it. So a replica
//! that has applied as far as both logs reached after the read began has applied everything that was committed before.
//! That holds whoever leads, trusts no clock, and does not involve the engine.
//!
//! The voters are those of the applied position. If they have been replaced since, the entry that began the change was
//! committed by a majority of them, so it is in one of the two logs, and the reader would have had to apply it.
//!
//! When a condition does not hold, as while a write is in progress, the caller falls back to the leader's quorum round.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorumail_journal::mutation::{ReadMutation, is_read};
use quorumail_proto::peer::forward_request::Kind;
use quorumail_proto::peer::{ForwardReply, ForwardRequest, LaneFrame, forward_reply, lane_frame, lane_reply};
use tokio::time::{Instant, timeout};

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::requests::read_point::{split_index, with_index};
use crate::transport::link::Link;

/// A peer that did not answer is not asked again for this long. It is frozen, cut off, or of a version before 0.4.0.
const SILENT_PEER_PAUSE: Duration = Duration::from_secs(1);

/// The applied index of the local replica, if that covers everything that was committed before this call.
pub(crate) async fn confirm(core: &Core, group: &Group) -> Option<u64> {
    let me = core.config.node;
    let own = if is_read(ReadMutation::IgnoreOwnLog) { 0 } else { last_index(group)? };
    // Checked here only to save the question.
    current_at(group, own, |_| true)?;
    if let Some(index) = current_at(group, own, |voters| is_majority(&[me], voters)) {
        return Some(index);
    }
    let leader = group.leader.borrow().node?;
    let is_pair = |peer: NodeId, voters: &[BTreeSet<NodeId>]| {
        is_majority(&[me, peer], voters) || is_read(ReadMutation::AcceptMinority)
    };
    let link = {
        let applied = group.applied.borrow();
        let membership = applied.membership.membership();
        // A follower asks its leader, whose log is never behind its own.
        let peers = membership.voter_ids().filter(|peer| *peer != me && (leader == me || leader == *peer));
        let peers = peers.filter(|peer| is_pair(*peer, membership.get_joint_config()));
        peers
            .filter_map(|peer| core.links.get(peer))
            .find(|link| is_responsive(core, link) && link.is_clear(group.id))?
    };
    let Ok(Some(answer)) = timeout(core.config.heartbeat, ask(&link, group.id)).await else {
        *link.unanswered_question.lock() = Some(Instant::now());
        return None;
    };
    let (_, theirs) = split_index(&answer)?;
    let theirs = if is_read(ReadMutation::IgnorePeerLog) { 0 } else { theirs };
    current_at(group, own.max(theirs), |voters| is_pair(link.peer.id, voters))
}

/// How far the replica's log reaches; `None` if it may have lost entries with its disk.
fn last_index(group: &Group) -> Option<u64> {
    let (last, is_proven) = group.log.reach();
    // A snapshot is applied before the log is purged up to it.
    let last = last.max(group.applied.borrow().last.map(|id| id.index));
    (is_proven || is_read(ReadMutation::AcceptEmptyDisk)).then_some(last.unwrap_or(0))
}

/// The applied index, if it is at least `index` and the sets of voters at it pass the test.
fn current_at(group: &Group, index: u64, test: impl Fn(&[BTreeSet<NodeId>]) -> bool) -> Option<u64> {
    let applied = group.applied.borrow();
    let last = applied.last?.index;
    (last >= index && test(applied.membership.membership().get_joint_config())).then_some(last)
}

/// Whether the nodes are a majority of every set of voters.
fn is_majority(nodes: &[NodeId], configs: &[BTreeSet<NodeId>]) -> bool {
    let among = |voters: &BTreeSet<NodeId>| nodes.iter().filter(|node| voters.contains(node)).count();
    !configs.is_empty() && configs.iter().all(|voters| among(voters) > voters.len() / 2)
}

fn is_responsive(core: &Core, link: &Link) -> bool {
    link.pulse.is_fresh(core.config.lease())
        && link.unanswered_question.lock().is_none_or(|at| at.elapsed() >= SILENT_PEER_PAUSE)
}

/// Sends the question on the heartbeat lane, where it does not wait behind bodies. Returns the bytes of the [`answer`].
async fn ask(link: &Link, group: GroupId) -> Option<Bytes> {
    let mut session = link.heartbeats.session(false).await.ok()?;
    let question = ForwardRequest { group: group.0, kind: Kind::QueryFrom.into(), ..Default::default() };
    let frame = LaneFrame { session: session.id, request: Some(lane_frame::Request::Forward(question)) };
    session.frames().send(frame).await.ok()?;
    match session.replies.recv().await?.ok()? {
        lane_reply::Answer::Forward(ForwardReply {
            outcome: Some(forward_reply::Outcome::Answer(bytes)),
        }) => Some(bytes),
        _ => None,
    }
}

/// Whether a forwarded request is the question. Earlier versions refuse it as a query without a log index.
pub(crate) fn is_question(request: &ForwardRequest) -> bool {
    request.kind() == Kind::QueryFrom && request.payload.is_empty()
}

/// The last index of the local replica. It is empty if there is no replica that can vouch for its log.
pub(crate) fn answer(core: &Core, group: GroupId) -> ForwardReply {
    let last = core.group(group).and_then(|group| last_index(&group));
    let bytes = last.map(|last| with_index(Bytes::new(), last)).unwrap_or_default();
    ForwardReply { outcome: Some(forward_reply::Outcome::Answer(bytes)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_replicas_must_be_a_majority_of_every_set_of_voters() {
        let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<BTreeSet<_>>();
        assert!(is_majority(&[0, 2], &[set(&[0, 1, 2])]));
        assert!(is_majority(&[0], &[set(&[0])]));
        assert!(is_majority(&[1, 2], &[set(&[0, 1, 2]), set(&[1, 2, 3])]));
        assert!(!is_majority(&[0, 1], &[set(&[0, 1, 2]), set(&[1, 2, 3])]), "half of a change");
        assert!(!is_majority(&[0, 3], &[set(&[0, 1, 2])]), "a learner");
        assert!(!is_majority(&[0, 1], &[set(&[0, 1, 2, 3])]));
        assert!(!is_majority(&[0, 1], &[]), "nothing is applied yet");
    }
}
