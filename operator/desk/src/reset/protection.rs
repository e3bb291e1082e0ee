//! Whose password a staff member may not reset.
//!
//! Whoever resets a password can take over the mailbox, and with it its console role and the approval links that it
//! receives. So mailboxes that get such mail by an alias, forwarding or a list are protected too.

use std::sync::Arc;

use quorumail_crds::SupportDesk;

use crate::{Desk, DeskError, Role, Scope};

/// Why `role` at this desk may not reset the mailbox `address`; `None` if it may.
pub(super) async fn refusal(
    desk: &Desk,
    role: Role,
    address: &str,
    cluster_namespace: &str,
) -> Result<Option<&'static str>, DeskError> {
    let Protected { of_cluster, of_admins } = protected(desk, role, cluster_namespace).await?;
    if reaches(desk, of_cluster, address).await? {
        return Ok(Some(
            "This mailbox belongs to the mail cluster's own support desk. Only that desk can reset it.",
        ));
    }
    if reaches(desk, of_admins, address).await? {
        return Ok(Some(
            "This mailbox gets the mail of an Admin, an approver or the desk itself. Only an Admin can reset it.",
        ));
    }
    Ok(None)
}

/// The addresses whose mail a staff member must not get hold of.
pub(crate) struct Protected {
    /// Those that the cluster's desk names; empty for its own staff.
    pub(crate) of_cluster: Vec<String>,
    /// Those of Admins, approvers and desks; empty for an Admin.
    pub(crate) of_admins: Vec<String>,
}

pub(crate) async fn protected(
    desk: &Desk,
    role: Role,
    cluster_namespace: &str,
) -> Result<Protected, DeskError> {
    let mut desks = desk.platform.cluster_desks().await?;
    desks.push(Arc::clone(&desk.resource));
    let mut found = Protected { of_cluster: Vec::new(), of_admins: Vec::new() };
    for other in &desks {
        if desk.scope != Scope::Cluster && other.metadata.namespace.as_deref() == Some(cluster_namespace) {
            found.of_cluster.extend(privileged(other, Role::Viewer));
        }
        if role < Role::Admin {
            found.of_admins.extend(privileged(other, Role::Admin));
        }
    }
    Ok(found)
}

async fn reaches(desk: &Desk, addresses: Vec<String>, mailbox: &str) -> Result<bool, DeskError> {
    Ok(!addresses.is_empty()
        && desk.admin.resolve_recipients(addresses).await?.iter().any(|found| found == mailbox))
}

/// A desk's own address, its approvers, and its staff from role `least` up.
fn privileged(desk: &SupportDesk, least: Role) -> Vec<String> {
    let spec = &desk.spec;
    let staff = spec.staff.iter().filter(|member| member.role >= least).map(|member| &member.address);
    let approvers = [&spec.approvers.mailboxes, &spec.approvers.lists, &spec.approvers.permissions];
    staff.chain(approvers.into_iter().flatten()).chain([&spec.address]).cloned().collect()
}
