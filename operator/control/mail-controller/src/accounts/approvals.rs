//! Passes the plan of a MailCluster through the approvals of its SupportDesks.

use kube::ResourceExt as _;
use quorumail_client::admin::Listing;
use quorumail_core::accounts::{
    Members,
    gate::{Gate, Policy},
    plan::Plan,
};
use quorumail_crds::{
    MailCluster, Mailbox, MailingList, SupportDesk, awaits_restore, supportdesk::Approvers,
};
use quorumail_desk::{
    Desks as _,
    approvals::{Gatekeeper, Review},
};

use crate::runtime::{clients::Connection, stores::Stores};

/// What a round has read before it plans.
pub(super) struct Inputs<'a> {
    pub(super) cluster: &'a MailCluster,
    pub(super) members: &'a Members,
    pub(super) connection: &'a Connection,
    pub(super) listing: &'a Listing,
}

/// Takes out of `plan` what awaits approval. The approvers come from the watch, which is complete before any worker
/// starts, and not from the desks in service: a desk that is not in service yet holds changes too.
pub(super) async fn hold_unapproved(
    gatekeeper: &mut Gatekeeper,
    stores: &Stores,
    plan: &mut Plan,
    inputs: Inputs<'_>,
) {
    let Inputs { cluster, members, connection, listing } = inputs;
    let is_member = |namespace: &str| members.tenancy.allows_namespace(namespace);
    let resources = stores.desks_of(cluster);
    let mut desks = stores.registry.all().await;
    desks.retain(|desk| resources.iter().any(|resource| resource.uid() == desk.resource.uid()));
    let mut unreadable = stores.unreadable.within::<SupportDesk>(is_member);
    // A desk loses its cluster by a wrong clusterRef, or without one when a second cluster is created. That must not
    // lift its approvers.
    for desk in stores.desks.state_filter(|desk| desk.spec.approvers != Approvers::default()) {
        let namespace = desk.namespace().unwrap_or_default();
        if is_member(&namespace) && stores.cluster_of(&namespace, desk.spec.cluster_ref.as_ref()).is_err() {
            unreadable.push((namespace, desk.name_any()));
        }
    }
    let policy =
        Policy::new(resources, unreadable.iter().map(|(namespace, _)| namespace.as_str()), &members.tenancy);
    let (mailboxes, lists) = (&members.mailboxes, &members.lists);
    let review = Review {
        gate: Gate { policy: &policy, mailboxes, lists, listing, key: &connection.fingerprints },
        admin: &connection.admin,
        desks: &desks,
        awaits_restore: awaits_restore(cluster),
        sees_all: stores.unreadable.within::<Mailbox>(is_member).is_empty()
            && stores.unreadable.within::<MailingList>(is_member).is_empty(),
    };
    gatekeeper.review(plan, review).await;
}
