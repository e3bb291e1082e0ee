//! Moves the membership of a group that this node leads towards its planned placement, one step per call.
//!
//! Empty replicas first join as learners. Once every new voter has nearly the whole log and may vote (see
//! [`Group::may_vote_for`]), all voters change at once through a joint membership, so the group never depends on fewer
//! replicas than it should have. Finally, replicas that are not in the plan are removed. A leader whose own replica is
//! to be removed first transfers leadership to one that stays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use quorumail_proto::peer::{Held, Led, ReshapeRequest, SurveyReply};

use crate::cluster::placement::Placement;
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::replica::quiescence;

/// How long to wait for a membership change to be committed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

type Change = ChangeMembers<NodeId, openraft::EmptyNode>;

/// The replicas on this node, with details for the groups that it leads.
pub(crate) fn survey_here(core: &Core, offered_level: u32) -> SurveyReply {
    let held = |group: &Arc<Group>| Held {
        group: group.id.0,
        proven: group.log.is_proven(),
        led: group.leads(core.config.lease()).then(|| led(core, group)),
    };
    SurveyReply {
        node: core.config.node,
        generation: core.topology().generation,
        groups: core.groups().iter().map(held).collect(),
        max_level: offered_level,
    }
}

fn led(core: &Core, group: &Group) -> Led {
    let membership = group.membership();
    let configs = membership.get_joint_config();
    let (old, new) = match configs.as_slice() {
        [] => (BTreeSet::new(), BTreeSet::new()),
        [only] => (BTreeSet::new(), only.clone()),
        [old, .., new] => (old.clone(), new.clone()),
    };
    Led {
        term: group.leader.borrow().term,
        voters: new.into_iter().collect(),
        old_voters: old.into_iter().collect(),
        learners: membership.non_write_voter_ids().collect(),
        in_sync: core.in_sync(group),
        preferred: *group.preferred.lock(),
        level: group.level(),
    }
}

/// Takes the next step for a group that this node leads. Returns a description of it, which is empty if no step is
/// left.
pub(crate) async fn change_here(core: &Core, request: ReshapeRequest) -> Result<String, String> {
    let known = core.topology().generation;
    if request.generation < known {
        return Err(format!(
            "the topology of generation {} has been replaced by {known}",
            request.generation
        ));
    }
    let group = core.group(GroupId(request.group)).ok_or("this node has no replica of the group")?;
    if !group.leads(core.config.lease()) || !core.availability.accepts_leadership() {
        return Err("this node does not lead the group, or is stopping or read-only".into());
    }
    let target = Placement { voters: request.voters, learners: request.learners };
    if target.voters.is_empty() {
        return Err("a group needs voters".into());
    }
    *group.preferred.lock() = Some(request.lead);
    if !is_as_planned(&group, &target) {
        quiescence::wake(core, &group).await;
    }
    let proven: BTreeSet<NodeId> = request.proven.into_iter().collect();
    step(core, &group, &target, request.lead, &proven).await
}

fn is_as_planned(group: &Group, target: &Placement) -> bool {
    let membership = group.membership();
    let members: BTreeSet<NodeId> = membership.nodes().map(|(node, _)| *node).collect();
    membership.get_joint_config().as_slice() == [target.voter_set()] && members == target.members()
}

async fn step(
    core: &Core,
    group: &Arc<Group>,
    target: &Placement,
    lead: NodeId,
    proven: &BTreeSet<NodeId>,
) -> Result<String, String> {
    let membership = group.membership();
    let configs = membership.get_joint_config();
    let voters = configs.last().cloned().unwrap_or_default();
    if configs.len() > 1 {
        // A previous leader failed in the middle of the change.
        change(group, ChangeMembers::ReplaceAllVoters(voters.clone())).await?;
        return Ok(format!("the voters are now {voters:?}"));
    }
    let members: BTreeSet<NodeId> = membership.nodes().map(|(node, _)| *node).collect();
    let new: BTreeSet<NodeId> = target.members().difference(&members).copied().collect();
    if !new.is_empty() {
        let nodes: BTreeMap<NodeId, openraft::EmptyNode> =
            new.iter().map(|node| (*node, openraft::EmptyNode {})).collect();
        change(group, ChangeMembers::AddNodes(nodes)).await?;
        return Ok(format!("the replicas on {new:?} have joined as learners"));
    }
    let wanted = target.voter_set();
    if voters != wanted {
        return change_voters(core, group, &voters, &wanted, lead, proven).await;
    }
    let extra: BTreeSet<NodeId> = members.difference(&target.members()).copied().collect();
    if !extra.is_empty() {
        change(group, ChangeMembers::RemoveNodes(extra.clone())).await?;
        return Ok(format!("the replicas on {extra:?} are no longer members"));
    }
    Ok(String::new())
}

async fn change_voters(
    core: &Core,
    group: &Arc<Group>,
    voters: &BTreeSet<NodeId>,
    wanted: &BTreeSet<NodeId>,
    lead: NodeId,
    proven: &BTreeSet<NodeId>,
) -> Result<String, String> {
    let me = core.config.node;
    let in_sync: BTreeSet<NodeId> = core.in_sync(group).into_iter().collect();
    let lagging: BTreeSet<NodeId> = wanted
        .difference(voters)
        .filter(|node| !in_sync.contains(node) || !proven.contains(node))
        .copied()
        .collect();
    if !lagging.is_empty() {
        return Ok(format!("the replicas on {lagging:?} are catching up"));
    }
    if wanted.intersection(&in_sync).count() <= wanted.len() / 2 {
        return Ok("a majority of the new voters is not in sync yet".into());
    }
    if wanted.contains(&me) {
        change(group, ChangeMembers::ReplaceAllVoters(wanted.clone())).await?;
        return Ok(format!("the voters are now {wanted:?}"));
    }
    // Transfer leadership first: to a voter that stays or, if there is none, to one that is promoted for the purpose.
    let able = |node: &NodeId| voters.contains(node) && in_sync.contains(node);
    let stays = Some(lead).filter(able).or_else(|| wanted.iter().copied().find(able));
    let Some(to) = stays else {
        let all: BTreeSet<NodeId> = voters.union(wanted).copied().collect();
        change(group, ChangeMembers::ReplaceAllVoters(all.clone())).await?;
        return Ok(format!("the voters are now {all:?}"));
    };
    core.counters.transferred();
    group.raft.trigger().transfer_leader(to).await.map_err(|error| error.to_string())?;
    Ok(format!("transferring leadership to node {to}"))
}

/// Changes the membership and waits for the commit. Removed voters stay as learners.
async fn change(group: &Group, change: Change) -> Result<(), String> {
    match tokio::time::timeout(CHANGE_TIMEOUT, group.raft.change_membership(change, true)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("the change is not committed after {CHANGE_TIMEOUT:?}")),
    }
}
