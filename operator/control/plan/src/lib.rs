//! `quorumail plan`: what a change of resource files will do to mail, before it is merged.
//!
//! It plays each party in turn: the GitOps tool that prunes (`scope`), the API server that validates (`admission`), and
//! the operator, whose reconcile round runs on a directory in memory (`simulation`), first with the existing resources
//! and then with the new ones. The difference between the two directories is the plan. Nothing is written anywhere.

mod access;
mod accounts;
mod admission;
mod changes;
mod clusters;
mod files;
mod findings;
mod generators;
mod lines;
mod live;
mod loops;
mod metadata;
mod nearest;
mod passwords;
mod removals;
mod render;
mod report;
mod resource;
mod scalars;
mod scope;
mod simulation;
#[cfg(test)]
mod tests;
mod volumes;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorumail_crds::condition::reason;

use self::{
    accounts::{Accounts, Recipients},
    admission::Existing,
    changes::Comparison,
    clusters::Clusters,
    findings::Review,
    report::{Baseline, Finding},
    resource::Id,
    simulation::{Conditions, Members, Role, Simulation},
};
pub use self::{
    files::{Files, STANDARD_INPUT},
    live::Live,
    report::Plan,
};

/// Checks `files`, and compares them with a cluster or, without one, with the files of the `base` branch.
pub async fn plan(mut files: Files, mut base: Option<Files>, live: Option<Live>) -> Plan {
    let mut plan = Plan::default();
    admission::report_reading(&mut files, base.as_mut(), live.as_ref(), &mut plan);
    let (has_base, base_secrets) =
        (base.is_some(), base.as_ref().map(passwords::Secrets::new).unwrap_or_default());
    let mut secrets = passwords::Secrets::new(&files);
    let existing = Existing::new(&files, base, live, &mut plan);

    let old_clusters = Clusters::new(&existing.resources, &existing);
    let mut old_members = BTreeMap::new();
    for resource in
        existing.resources.values().filter(|resource| !resource.is_unserved()).chain(&existing.outlived)
    {
        // One without a cluster has no account. It is reported below, if the files have it.
        let _ = old_clusters.add(&mut old_members, resource, Role::Existing);
    }
    let (mut simulations, mut old_conditions) = (BTreeMap::new(), Conditions::new());
    let (mut former, mut handovers) = (HashMap::new(), HashMap::new());
    let unusable = if existing.is_live { HashMap::new() } else { base_secrets.unusable(&existing.resources) };
    for (id, members) in old_members {
        let (mut simulation, policies) = (Simulation::default(), members.policies.clone());
        old_conditions.extend(run(&mut simulation, members, &unusable, &mut plan).await);
        former.extend(
            simulation
                .accounts
                .0
                .keys()
                .filter(|name| !name.contains('@'))
                .map(|name| (name.clone(), id.clone())),
        );
        simulations.insert(id, (simulation, policies));
    }

    let is_incomplete = files.is_incomplete;
    let (desired, refused) = admission::apply(files, &existing, &old_conditions, &mut plan);
    secrets.report((!is_incomplete).then_some(&base_secrets), &desired, &mut plan);
    let unusable = secrets.unusable(&desired);
    let clusters = Clusters::new(&desired, &existing);
    let mut members = clusters.members(&desired, &old_clusters, &refused, &mut plan);
    let review = Review::new(&existing, &desired, &old_conditions, &refused, is_incomplete);

    let ids: BTreeSet<Id> = members.keys().chain(simulations.keys()).cloned().collect();
    for id in ids {
        let (mut simulation, old_policies) = simulations.remove(&id).unwrap_or_default();
        let before: Accounts = simulation.accounts.clone();
        let (before, members) = (Recipients::new(&before), members.remove(&id));
        let Some(members) = members else {
            removals::of_cluster(&id, &before, &existing, &mut plan);
            continue;
        };
        let (policies, approvals) = (members.policies.clone(), changes::approvals(&members));
        let knows_cluster = members.cluster.is_some() || existing.is_dev;
        let conditions = run(&mut simulation, members, &unusable, &mut plan).await;
        let after = Recipients::new(&simulation.accounts);
        review.report(&conditions, &after, &mut plan);
        loops::report(&after, &desired, &mut plan);
        if plan.compared_with != Baseline::Nothing {
            let comparison = Comparison::new(&before, &after, &existing);
            let count = plan.changes.len() + plan.access.len();
            comparison.report_accounts(&mut plan);
            handovers.extend(comparison.handovers());
            plan.findings.extend(volumes::replacement(&id, &after, &former, &existing, &desired));
            removals::report(&comparison, &simulation, knows_cluster, &mut plan);
            access::report(&comparison, &old_policies, &policies, &desired, &mut plan);
            plan.notes.extend(approvals.filter(|_| plan.changes.len() + plan.access.len() > count));
        }
    }
    if plan.compared_with != Baseline::Nothing {
        changes::report_resources(&existing, &desired, &handovers, &mut plan);
        secrets.report_changes(has_base.then_some(&base_secrets), &desired, &mut plan);
        removals::warn(&mut plan);
    }
    lines::resolve(&mut plan.findings);
    plan.findings.sort_by(|one, other| {
        (one.severity, &one.file, one.line).cmp(&(other.severity, &other.file, other.line))
    });
    plan.changes.sort_by_key(|change| (change.action, !change.irreversible));
    plan.access.sort();
    plan
}

async fn run(
    simulation: &mut Simulation,
    members: Members,
    unusable_secrets: &passwords::Unusable,
    plan: &mut Plan,
) -> Conditions {
    simulation.run(members, unusable_secrets).await.unwrap_or_else(|error| {
        plan.findings.push(Finding::error(reason::PENDING, error));
        Conditions::new()
    })
}
