//! Keeps staff from diverting mail that would raise their own rights: approval links, and an Admin's mail. The rule is
//! that of a [password reset](crate::reset).

use std::collections::BTreeSet;

use quorumail_core::accounts::change::Proposal;

use super::Change;
use crate::{
    Desk, DeskError, Role,
    platform::Resources,
    reset::protection::{Protected, protected},
};

/// Refuses a change of a mailbox that gets protected mail, and an account or alias that would get it. `is_reviewed`:
/// an approver of this desk decides on the change, which suffices except towards the cluster's desk.
pub(super) async fn check(
    desk: &Desk,
    actor: &str,
    resources: &Resources,
    proposal: &Proposal,
    is_reviewed: bool,
) -> Result<(), DeskError> {
    let mut claimed = match &proposal.change {
        Change::Posting { .. } => return Ok(()),
        Change::NewList { .. } => BTreeSet::new(),
        Change::NewMailbox { rights, .. } => rights.aliases.clone(),
        Change::Rights { before, after } => &after.aliases - &before.aliases,
    };
    claimed.insert(proposal.address.clone());
    let role = if is_reviewed { Role::Admin } else { desk.role_of(actor).unwrap_or(Role::Viewer) };
    let home = resources.cluster.metadata.namespace.as_deref().unwrap_or_default();
    let Protected { of_cluster, of_admins } = protected(desk, role, home).await?;
    for (addresses, whose, who) in [
        (of_cluster, "the mail cluster's own support desk", "that desk"),
        (of_admins, "an Admin, an approver or the desk itself", "an Admin"),
    ] {
        if addresses.is_empty() {
            continue;
        }
        let mut reached = destinations(resources, &addresses);
        reached.extend(desk.admin.resolve_recipients(addresses).await?);
        if let Some(address) = claimed.intersection(&reached).next() {
            return Err(DeskError::Forbidden(format!(
                "{address} gets the mail of {whose}; only {who} can do this"
            )));
        }
    }
    Ok(())
}

/// Every address whose holder would get the mail for `addresses`, also those that nobody has yet: by subaddress, domain
/// alias, forwarding or list membership.
fn destinations(resources: &Resources, addresses: &[String]) -> BTreeSet<String> {
    let (mut reached, mut queue) = (BTreeSet::new(), addresses.to_vec());
    while let Some(address) = queue.pop() {
        let Some((local, domain)) = address.rsplit_once('@').filter(|_| !reached.contains(&address)) else {
            continue;
        };
        queue.extend(local.rsplit_once('+').map(|(base, _)| format!("{base}@{domain}")));
        let aliased =
            resources.domains.iter().filter(|one| one.spec.aliases.iter().any(|alias| alias == domain));
        queue.extend(aliased.map(|one| format!("{local}@{}", one.spec.domain)));
        let forwarding = resources.mailbox(&address).and_then(|mailbox| mailbox.spec.forwarding.as_ref());
        queue.extend(forwarding.into_iter().flat_map(|forwarding| forwarding.to.iter().cloned()));
        let members = resources.list(&address).into_iter().flat_map(|list| &list.spec.members);
        queue.extend(members.map(|member| member.address.clone()));
        reached.insert(address);
    }
    reached
}
