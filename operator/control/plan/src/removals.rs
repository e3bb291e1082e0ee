//! What becomes of removed accounts, of their stored mail, and of mail for the addresses that they leave.

use std::collections::{HashMap, HashSet};

use quorumail_client::ownership::domain_of;
use quorumail_crds::DeletionPolicy;

use crate::{
    accounts::Recipients,
    admission::Existing,
    changes::{Comparison, of_account},
    report::{Action, Change, Finding, Outcome, Plan, StoppedAddress, cause},
    resource::{DOMAIN, Id, NAMESPACE, Resource, Typed},
    simulation::Simulation,
};

/// A revert within this time must lose nothing.
const REVERT_SECONDS: u64 = 86_400;
const YEAR_SECONDS: u64 = 365 * 86_400;

/// The outcome for each name that the rounds have announced as removed. A deliberate removal is not announced.
fn deferrals(simulation: &Simulation, knows_cluster: bool) -> HashMap<String, Outcome> {
    let announced = simulation.announced();
    let mass: HashSet<&String> =
        announced.iter().filter(|one| one.is_mass).map(|one| &one.namespace).collect();
    let mut all = HashMap::new();
    for request in &announced {
        let outcome = match request.defer_seconds {
            _ if mass.contains(&request.namespace) => Outcome::DeferredUntilConfirmed,
            0 if knows_cluster => Outcome::Refused,
            0 => Outcome::RefusedOrDeferred,
            seconds => Outcome::Deferred { seconds },
        };
        all.extend(request.names.iter().map(|name| (name.clone(), outcome.clone())));
    }
    all
}

/// Reports the accounts that a simulation has removed, and the addresses that stop receiving.
pub(crate) fn report(
    comparison: &Comparison<'_>,
    simulation: &Simulation,
    knows_cluster: bool,
    plan: &mut Plan,
) {
    let Comparison { before, after, existing, survivors } = comparison;
    let deferrals = deferrals(simulation, knows_cluster);
    // Its domain may have been renamed first.
    let deferral = |name: &str| deferrals.get(name).or_else(|| deferrals.get(&after.canonical(name)));
    for (account, keep_seconds) in &simulation.removed {
        let Some(name) = &account.origin else { continue };
        let mut change = of_account(Action::Remove, name, account, existing);
        if account.kind() != DOMAIN {
            let keep_years = account.mailbox().map_or(0, |mailbox| u64::from(mailbox.additional.keep_years));
            let keep_seconds = keep_seconds.saturating_add(keep_years * YEAR_SECONDS);
            change.keep_seconds = Some(keep_seconds).filter(|seconds| *seconds < u64::MAX);
            change.needs_confirmation = deferral(name) == Some(&Outcome::DeferredUntilConfirmed);
            change.irreversible = keep_seconds < REVERT_SECONDS && !change.needs_confirmation;
            change.action = if keep_seconds == 0 { Action::Purge } else { Action::Remove };
        }
        plan.changes.push(change);
    }
    let mut could_be_deferred = false;
    // An account or a domain stands for its aliases too.
    let mut outcome = |name: &str, owner: &str, fallback: Option<Outcome>| match (
        deferral(name).or_else(|| deferral(owner)),
        fallback,
    ) {
        (Some(Outcome::DeferredUntilConfirmed), _) => Outcome::DeferredUntilConfirmed,
        (_, Some(fallback)) => fallback,
        (deferral, None) => {
            could_be_deferred |= deferral == Some(&Outcome::Refused);
            deferral.cloned().unwrap_or(Outcome::Refused)
        }
    };
    let mut stop =
        |address: String, outcome| plan.stopped_addresses.push(StoppedAddress { address, outcome });
    for (own, old) in before.addresses.iter().filter(|(_, owner)| before.accounts[**owner].receives()) {
        // `*@DOMAIN` stands for the addresses in an alias domain that is removed.
        let is_listed = |address: &String| address == own || after.domain(address).is_some();
        for address in before.spellings(own).filter(is_listed) {
            match after.owner(&address) {
                Some(owner) if after.accounts[owner].receives() => {}
                Some(_) => stop(address, Outcome::Refused),
                None => stop(address.clone(), outcome(&address, old, fallback(after, &address))),
            }
        }
    }
    // A new address that does not receive takes mail away from a catch-all.
    let closed = after.addresses.iter().filter(|(_, owner)| !after.accounts[**owner].receives());
    for address in closed.flat_map(|(address, _)| after.spellings(address)) {
        if before.owner(&address).is_none() && fallback(before, &address).is_some() {
            stop(address, Outcome::Refused);
        }
    }
    for (name, (primary, _)) in &before.domains {
        let others = format!("*@{name}");
        if !after.domains.contains_key(name) {
            stop(others, outcome(name, primary, None));
        } else if fallback(before, &others).is_some() && fallback(after, &others).is_none() {
            stop(others, Outcome::Refused);
        }
    }
    if could_be_deferred {
        let note = "With spec.removals.deferFor in the MailCluster, mail for removed addresses would wait for a revert.";
        plan.notes.push(note.to_owned());
    }
    for (name, account) in before.accounts.iter().filter(|(_, account)| account.kind() == DOMAIN) {
        let is_pruned = |id: &&Id| existing.pruned.contains(id);
        let resource = survivors.get(name.as_str()).and_then(|name| after.accounts[*name].resource.as_ref());
        if let Some(id) = resource.filter(is_pruned).filter(|id| Some(*id) == account.resource.as_ref()) {
            let message = format!("is removed, but {name} stays in service for as long as it has addresses");
            plan.findings.push(Finding::warning(cause::STILL_SERVED, message).about(id));
            plan.changes.push(Change::new(Action::Remove, DOMAIN, &id.path()));
        }
    }
}

/// Where the domain of an address sends the mail for unknown recipients.
fn fallback(recipients: &Recipients<'_>, address: &str) -> Option<Outcome> {
    let (_, domain) = recipients.domains.get(domain_of(address))?;
    let route = domain.legacy_route.as_ref().filter(|route| route.unknown_recipients);
    let catch_all = domain.catch_all.as_ref().and_then(|to| recipients.owner(to));
    let catch_all =
        catch_all.filter(|to| recipients.accounts[*to].mailbox().is_some_and(|to| to.settings.may_receive));
    let route = route.map(|route| Outcome::LegacyRoute { to: route.host.clone() });
    route.or(catch_all.map(|to| Outcome::CatchAll { to: to.clone() }))
}

/// Whether a pruned resource is a MailCluster whose volumes go with it.
pub(crate) fn deletes_volumes(resource: &Resource, existing: &Existing) -> bool {
    let Typed::Cluster(cluster) = &resource.typed else { return false };
    let loses_namespace = existing.pruned.contains(&Id::new(NAMESPACE, "", &resource.id.namespace));
    !existing.is_dev && (loses_namespace || cluster.spec.storage.deletion_policy == DeletionPolicy::Delete)
}

/// Reports the accounts of a MailCluster that is pruned. Their own deletion policies do not count.
pub(crate) fn of_cluster(id: &Id, before: &Recipients<'_>, existing: &Existing, plan: &mut Plan) {
    let Some(cluster) = existing.resources.get(id).filter(|_| existing.pruned.contains(id)) else { return };
    let irreversible = deletes_volumes(cluster, existing);
    for (name, account) in before.accounts {
        let is_purged = irreversible && account.kind() != DOMAIN;
        let change =
            of_account(if is_purged { Action::Purge } else { Action::Remove }, name, account, existing);
        plan.changes.push(Change { irreversible: is_purged, keep_seconds: is_purged.then_some(0), ..change });
    }
    let unreachable = |name| StoppedAddress { address: format!("*@{name}"), outcome: Outcome::Unreachable };
    plan.stopped_addresses.extend(before.domains.keys().map(unreachable));
}

/// Warns of the removals that a revert does not undo, and of those that wait for a confirmation.
pub(crate) fn warn(plan: &mut Plan) {
    let irreversible = || plan.changes.iter().filter(|change| change.irreversible);
    let mut messages: Vec<String> = Vec::new();
    for Change { kind, name, .. } in irreversible().filter(|change| change.keep_seconds.is_none()) {
        messages.push(match kind.as_str() {
            NAMESPACE => {
                format!("Namespace {name} is pruned with all its volumes and Secrets; disable pruning for it")
            }
            _ => format!("the volumes of {kind} {name} are deleted with all their mail"),
        });
    }
    if let count @ 1.. = irreversible().filter(|change| change.keep_seconds.is_some()).count() {
        messages.push(format!(
            "accounts whose data is purged at once or within a day, which a revert cannot undo: {count}"
        ));
    }
    plan.findings.extend(messages.into_iter().map(|message| Finding::warning(cause::IRREVERSIBLE, message)));
    if let count @ 1.. = plan.changes.iter().filter(|change| change.needs_confirmation).count() {
        let message = format!(
            "removing {count} accounts is a mass removal: their mail is deferred, and nothing is purged, until you run \
             `quorumail removal confirm`"
        );
        plan.findings.push(Finding::warning(cause::MASS_REMOVAL, message));
    }
}
