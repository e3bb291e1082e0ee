//! Plans the placement of all groups and drives the changes. The leader of the directory does this for the whole
//! cluster, so that few groups change at a time, and none starts while another lacks a replica.
//!
//! The plan is not persisted: the next leader of the directory surveys all nodes, plans again from what it finds, and
//! continues. Every request is safe at any time, because each group's leader changes its membership by Raft's rules.
//!
//! The coordinator also takes the steps that add partitions; those are replicated (see `layout`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use quorumail_polling::coarse_sleep;
use quorumail_proto::peer::{Led, ReplicaRequest, ReshapeRequest, SurveyRequest};

use crate::cluster::layout::Layout;
use crate::cluster::level_upgrade::LevelUpgrade;
use crate::cluster::placement::{Placement, extended, placement};
use crate::cluster::survey::Survey;
use crate::cluster::topology::Topology;
use crate::cluster::{growth, growth_plan, membership};
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::replicas::Replicas;

const DIRECTORY: GroupId = GroupId(0);
/// Groups whose membership is changed at a time. Each may send its whole state to a new replica.
const GROUPS_AT_ONCE: usize = 4;
/// The interval between surveys while the cluster changes, and while it does not.
const BUSY_INTERVAL: Duration = Duration::from_millis(300);
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node may take to report its replicas.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout of one step of a group; longer than that of a membership change.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);

/// The cluster's progress towards its topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// Generation of the topology.
    pub generation: u64,
    /// Every group.
    pub groups: Vec<GroupProgress>,
    /// Why no further changes are started for now.
    pub paused: Option<String>,
}

/// A group's progress towards its planned placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupProgress {
    /// The group's id.
    pub group: GroupId,
    /// The current voters; empty while the group has no leader.
    pub voters: Vec<NodeId>,
    /// The planned voters.
    pub target: Vec<NodeId>,
    /// Whether it has reached its planned placement.
    pub done: bool,
    /// A description of the last step, or of what the group waits for.
    pub step: String,
}

/// The plan of the node that leads the directory.
#[derive(Debug, Default)]
struct Planned {
    generation: u64,
    placements: Option<BTreeMap<GroupId, Placement>>,
    progress: Option<Progress>,
    /// The last step towards more partitions, or what it waits for.
    growth_step: Option<String>,
}

fn members_of(led: &Led) -> BTreeSet<NodeId> {
    led.voters.iter().chain(&led.old_voters).chain(&led.learners).copied().collect()
}

/// Whether the group has exactly the planned voters and learners.
fn is_done(led: &Led, target: &Placement) -> bool {
    led.old_voters.is_empty()
        && led.voters.iter().copied().collect::<BTreeSet<_>>() == target.voter_set()
        && led.learners.iter().copied().collect::<BTreeSet<_>>()
            == target.learners.iter().copied().collect::<BTreeSet<_>>()
}

/// Whether a plan has the directory and every partition in use.
fn covers(plan: &BTreeMap<GroupId, Placement>, layout: &Layout) -> bool {
    plan.len() > layout.active as usize
}

/// Whether a change is in progress: the group has a joint membership, or a learner that the plan lacks.
fn is_begun(led: &Led, target: &Placement) -> bool {
    let planned_learners: BTreeSet<NodeId> = target.learners.iter().copied().collect();
    !led.old_voters.is_empty() || led.learners.iter().any(|node| !planned_learners.contains(node))
}

/// Runs on every node, and acts only on the one that leads the directory.
pub(crate) struct Coordinator {
    core: Arc<Core>,
    levels: Arc<LevelUpgrade>,
    replicas: Arc<Replicas>,
    planned: Mutex<Planned>,
}

impl Coordinator {
    pub(crate) fn new(core: Arc<Core>, levels: Arc<LevelUpgrade>, replicas: Arc<Replicas>) -> Coordinator {
        Coordinator { core, levels, replicas, planned: Mutex::default() }
    }

    /// The placements of the current plan; those of a new cluster if there is no plan.
    pub(crate) fn placements(&self) -> BTreeMap<GroupId, Placement> {
        self.planned.lock().placements.clone().unwrap_or_else(|| self.core.founding.clone())
    }

    pub(crate) fn progress(&self) -> Option<Progress> {
        self.planned.lock().progress.clone()
    }

    pub(crate) fn growth_step(&self) -> Option<String> {
        self.planned.lock().growth_step.clone()
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let mut pause = BUSY_INTERVAL;
        let mut changes = self.core.topology.subscribe();
        loop {
            tokio::select! {
                () = coarse_sleep(pause) => {}
                // The sender lives as long as the node.
                _ = changes.changed() => {}
                () = self.core.growth_requested.notified() => {}
            }
            let leads = self.core.group(DIRECTORY).is_some_and(|group| group.leads(self.core.config.lease()));
            if !leads || !self.core.availability.accepts_leadership() {
                *self.planned.lock() = Planned::default();
                pause = IDLE_INTERVAL;
                continue;
            }
            pause = if self.clone().drive().await { IDLE_INTERVAL } else { BUSY_INTERVAL };
        }
    }

    /// Surveys the nodes, plans if this topology has no plan yet, and requests the next steps. Returns whether all
    /// groups exist, are placed as planned, and are at the highest format level that all nodes support.
    async fn drive(self: Arc<Self>) -> bool {
        let topology = self.core.topology();
        let survey = self.survey(&topology).await;
        let mut is_raised = true;
        if let Some(target) = survey.common_level(&topology) {
            let level = |(group, (leader, led)): (&GroupId, &(NodeId, Led))| (*group, *leader, led.level);
            let levels: Vec<_> = survey.led.iter().map(level).collect();
            is_raised = levels.iter().all(|(_, _, level)| *level >= target);
            if !is_raised {
                self.levels.raise(target, &levels, topology.generation).await;
            }
        }
        let layout = self.core.layout();
        let plan = self.plan(&topology, &layout, &survey);
        let is_placed = |(group, target): (&GroupId, &Placement)| {
            survey.led.get(group).is_some_and(|(_, led)| is_done(led, target))
        };
        let settled = plan.as_ref().filter(|plan| covers(plan, &layout) && plan.iter().all(is_placed));
        let growth_step = self.grow(&topology, &layout, &survey, settled).await;
        self.planned.lock().growth_step = growth_step;
        let Some(plan) = plan else { return false };
        self.reconcile_replicas(&topology, &plan, &survey).await;
        let open: Vec<GroupId> = plan
            .iter()
            .filter(|(group, target)| survey.led.get(group).is_none_or(|(_, led)| !is_done(led, target)))
            .map(|(group, _)| *group)
            .collect();
        let begun =
            |group: &GroupId| survey.led.get(group).is_some_and(|(_, led)| is_begun(led, &plan[group]));
        let mut active: Vec<GroupId> = open.iter().copied().filter(begun).take(GROUPS_AT_ONCE).collect();
        let paused = survey.lacking(&topology, plan.keys().copied());
        if paused.is_none() {
            let others: Vec<GroupId> = open.iter().copied().filter(|group| !active.contains(group)).collect();
            active.extend(others.into_iter().take(GROUPS_AT_ONCE - active.len()));
        }
        let steps: BTreeMap<GroupId, String> = join_all(active.iter().map(|group| {
            let (target, survey, node) = (&plan[group], &survey, self.clone());
            async move { (*group, node.advance(*group, target, survey).await) }
        }))
        .await
        .into_iter()
        .collect();
        self.send_preferred_leaders(&plan, &survey, &open).await;
        self.note_progress(&topology, (&plan, &layout), &survey, &open, steps, paused);
        open.is_empty() && is_raised && layout.active >= layout.target
    }

    /// Takes the next step towards the requested number of partitions. Returns it, or what it waits for; `None` if the
    /// cluster is not growing.
    async fn grow(
        &self,
        topology: &Topology,
        layout: &Layout,
        survey: &Survey,
        settled: Option<&BTreeMap<GroupId, Placement>>,
    ) -> Option<String> {
        if layout.active >= layout.target {
            return None;
        }
        let mark = if layout.placed() == layout.active {
            growth_plan::place(layout, topology, survey, settled, self.core.config.replicas)
        } else {
            // New groups begin at the first level. All nodes support the cluster's level, even those that are down.
            let level = self.levels.level();
            let led = |(group, _): (GroupId, &[NodeId])| {
                survey.led.get(&group).map(|(leader, led)| (group, *leader, led.level))
            };
            let levels: Vec<_> = layout.pending().filter_map(led).collect();
            self.levels.raise(level, &levels, topology.generation).await;
            growth_plan::advance(layout, topology, survey, level)
        };
        let mark = match mark {
            Ok(mark) => mark,
            Err(waiting) => return Some(waiting),
        };
        tracing::info!(?mark, partitions = layout.target, "adding partitions");
        let failure = growth::append_mark(&self.core, mark).await.err();
        Some(failure.unwrap_or_else(|| "creating the new partitions".to_owned()))
    }

    async fn survey(&self, topology: &Topology) -> Survey {
        let ask = async |node: NodeId| {
            if node == self.core.config.node {
                return Some(membership::survey_here(&self.core, self.levels.offered()));
            }
            let link = self.core.links.get(node)?;
            let mut client = link.client().ok()?;
            let request =
                SurveyRequest { cluster: self.core.config.cluster.clone(), generation: topology.generation };
            match tokio::time::timeout(SURVEY_TIMEOUT, client.survey(request)).await {
                Ok(Ok(reply)) => Some(reply.into_inner()).filter(|reply| reply.node == node),
                Ok(Err(status)) => {
                    link.failed(&status);
                    None
                }
                Err(_) => None,
            }
        };
        let mut survey = Survey::default();
        for reply in join_all(topology.ids().into_iter().map(ask)).await.into_iter().flatten() {
            survey.take(reply);
        }
        survey
    }

    /// The plan for this topology. It is computed once, so that moving groups keep their targets.
    fn plan(
        &self,
        topology: &Topology,
        layout: &Layout,
        survey: &Survey,
    ) -> Option<BTreeMap<GroupId, Placement>> {
        let mut planned = self.planned.lock();
        if let Some(placements) = &planned.placements
            && planned.generation == topology.generation
            && covers(placements, layout)
        {
            return Some(placements.clone());
        }
        // Nothing moves until the topology has changed; bootstrapping relies on that.
        let placements = if topology.is_original() {
            let added = (layout.initial + 1..=layout.active).map(GroupId);
            // An added partition has learners only after a recovery, which has demoted its voters.
            let voters =
                |group: GroupId| Some((group, Vec::from_iter(members_of(&survey.led.get(&group)?.1))));
            extended(&self.core.founding, added.filter_map(voters))
        } else {
            // Planning needs the members of every group. A group without a leader will soon have one, or else its mail
            // is stalled anyway.
            if !(0..=layout.active).all(|group| survey.led.contains_key(&GroupId(group))) {
                return None;
            }
            placement(topology, layout.active, self.core.config.replicas, &survey.current())
        };
        planned.generation = topology.generation;
        planned.placements = Some(placements.clone());
        Some(placements)
    }

    /// Creates empty replicas for members that have none (their disk was lost), and removes replicas that are not
    /// needed.
    async fn reconcile_replicas(
        self: &Arc<Self>,
        topology: &Topology,
        plan: &BTreeMap<GroupId, Placement>,
        survey: &Survey,
    ) {
        let mut calls = Vec::new();
        for (group, (_, led)) in &survey.led {
            let members = members_of(led);
            let Some(target) = plan.get(group) else { continue };
            for (node, held) in &survey.held {
                match (held.contains_key(group), members.contains(node), target.holds(*node)) {
                    (false, true, _) => {
                        calls.push(self.ask_replica(*node, *group, true, topology.generation))
                    }
                    (true, false, false) => {
                        calls.push(self.ask_replica(*node, *group, false, topology.generation))
                    }
                    _ => {}
                }
            }
        }
        for outcome in join_all(calls).await {
            if let Err(reason) = outcome {
                tracing::debug!(%reason, "failed to create or remove a replica");
            }
        }
    }

    /// Asks a node, possibly this one, to create an empty replica or to remove one.
    async fn ask_replica(
        self: &Arc<Self>,
        node: NodeId,
        group: GroupId,
        create: bool,
        generation: u64,
    ) -> Result<(), String> {
        if node == self.core.config.node {
            return match create {
                true => self.replicas.prepare(group, generation).await,
                false => self.replicas.forget(group, generation).await,
            };
        }
        let link = self.core.links.get(node).ok_or_else(|| format!("node {node} is not configured"))?;
        let mut client = link.client()?;
        let request = ReplicaRequest { group: group.0, generation };
        let asked =
            async { if create { client.prepare(request).await } else { client.forget(request).await } };
        match tokio::time::timeout(STEP_TIMEOUT, asked).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(link.failed(&status)),
            Err(_) => Err(format!("no response from node {node}")),
        }
    }

    /// Takes the next step for a group, and returns a description of it.
    async fn advance(self: Arc<Self>, group: GroupId, target: &Placement, survey: &Survey) -> String {
        let Some((leader, led)) = survey.led.get(&group) else {
            return "the group has no leader".into();
        };
        let members = members_of(led);
        let generation = self.core.topology().generation;
        // Only new members need a replica now. Existing ones get theirs when they respond again: a lost node must not
        // block the change that removes it.
        for node in target.members().difference(&members).copied() {
            let holds = survey.held.get(&node).is_some_and(|held| held.contains_key(&group));
            if holds {
                continue;
            }
            let created = self.ask_replica(node, group, true, generation).await;
            if let Err(reason) = created {
                return format!("failed to create a replica on node {node}: {reason}");
            }
        }
        match self.ask_membership_change(*leader, group, target, survey).await {
            Ok(step) => step,
            Err(reason) => reason,
        }
    }

    async fn ask_membership_change(
        &self,
        leader: NodeId,
        group: GroupId,
        target: &Placement,
        survey: &Survey,
    ) -> Result<String, String> {
        let request = ReshapeRequest {
            group: group.0,
            generation: self.core.topology().generation,
            voters: target.voters.clone(),
            learners: target.learners.clone(),
            lead: target.voters[0],
            proven: survey.proven(group),
        };
        if leader == self.core.config.node {
            return membership::change_here(&self.core, request).await;
        }
        let link = self.core.links.get(leader).ok_or_else(|| format!("node {leader} is not configured"))?;
        let mut client = link.client()?;
        match tokio::time::timeout(STEP_TIMEOUT, client.reshape(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().step),
            Ok(Err(status)) => Err(link.failed(&status)),
            Err(_) => Err(format!("no response from node {leader}")),
        }
    }

    /// Sends the preferred leader to the leaders of the groups that are placed as planned.
    async fn send_preferred_leaders(
        &self,
        plan: &BTreeMap<GroupId, Placement>,
        survey: &Survey,
        open: &[GroupId],
    ) {
        let differs = |(group, (_, led)): &(&GroupId, &(NodeId, Led))| {
            plan.get(*group)
                .is_some_and(|target| !open.contains(*group) && led.preferred != Some(target.voters[0]))
        };
        let outdated = survey.led.iter().filter(differs);
        let requests = outdated
            .map(|(group, (leader, _))| self.ask_membership_change(*leader, *group, &plan[group], survey));
        for outcome in join_all(requests).await {
            if let Err(reason) = outcome {
                tracing::debug!(%reason, "failed to send the preferred leader to a group");
            }
        }
    }

    fn note_progress(
        &self,
        topology: &Topology,
        (plan, layout): (&BTreeMap<GroupId, Placement>, &Layout),
        survey: &Survey,
        open: &[GroupId],
        mut steps: BTreeMap<GroupId, String>,
        paused: Option<String>,
    ) {
        let progress = |(group, target): (&GroupId, &Placement)| {
            let done = !open.contains(group);
            let waits = if done { String::new() } else { "waiting for other groups".into() };
            let mut voters = survey.led.get(group).map(|(_, led)| led.voters.clone()).unwrap_or_default();
            voters.sort_unstable();
            let step = steps.remove(group).unwrap_or(waits);
            GroupProgress { group: *group, voters, target: target.voters.clone(), done, step }
        };
        // Listed as unfinished, so that the operator removes no node that holds one of their replicas.
        let pending = layout.pending().map(|(group, voters)| GroupProgress {
            group,
            voters: Vec::new(),
            target: voters.to_vec(),
            done: false,
            step: "the partition is being created".into(),
        });
        let groups: Vec<GroupProgress> = plan.iter().map(progress).chain(pending).collect();
        let is_busy = groups.iter().any(|group| !group.done);
        let mut planned = self.planned.lock();
        let before = planned.progress.replace(Progress {
            generation: topology.generation,
            groups,
            paused: paused.filter(|_| !open.is_empty()),
        });
        let was_busy = before.is_some_and(|before| before.groups.iter().any(|group| !group.done));
        if was_busy && !is_busy {
            tracing::info!(
                generation = topology.generation,
                "all groups have reached their planned placement"
            );
        }
    }
}
