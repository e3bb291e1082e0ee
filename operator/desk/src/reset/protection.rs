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
    let mut desks = desk.platform.cluster_desks().await?;
    desks.push(Arc::clone(&desk.resource));
    if desk.scope != Scope::Cluster {
        let of_cluster =
            desks.iter().filter(|desk| desk.metadata.namespace.as_deref() == Some(cluster_namespace));
        let addresses = of_cluster.flat_map(|desk| privileged(desk, Role::Viewer)).collect();
        if reaches(desk, addresses, address).await? {
            return Ok(Some(
                "This mailbox belongs to the mail cluster's own support desk. Only that desk can reset it.",
            ));
        }
    }
    if role < Role::Admin {
        let addresses = desks.iter().flat_map(|desk| privileged(desk, Role::Admin)).collect();
        if reaches(desk, addresses, address).await? {
            return Ok(Some(
                "This mailbox gets the mail of an Admin, an approver or the desk itself. Only an Admin can reset it.",
            ));
        }
    }
    Ok(None)
}

async fn reaches(desk: &Desk, addresses: Vec<String>, mailbox: &str) -> Result<bool, DeskError> {
    Ok(desk.admin.resolve_recipients(addresses).await?.iter().any(|found| found == mailbox))
}

/// A desk's own address, its approvers, and its staff from role `least` up.
fn privileged(desk: &SupportDesk, least: Role) -> Vec<String> {
    let spec = &desk.spec;
    let staff = spec.staff.iter().filter(|member| member.role >= least).map(|member| &member.address);
    let approvers = [&spec.approvers.mailboxes, &spec.approvers.lists, &spec.approvers.permissions];
    staff.chain(approvers.into_iter().flatten()).chain([&spec.address]).cloned().collect()
}
