//! Outside members that owners add to their lists on the account pages.
//!
//! The mailnodes leave each request among the desk's records. It is deleted in the batch that files its approval.

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_client::admin::AdminError;
use quorumail_core::accounts::change::ChangeProposal;
use quorumail_proto::{
    admin::{
        ActOnListRequest, AddApprovedMemberRequest, RememberedAddress, RestoreListMembersRequest,
        act_on_list_request::Action as ListAction,
    },
    message,
};
use quorumail_types::support::{MEMBER_REQUESTS, MemberRequest, PENDING_MEMBERS};
use tonic::Code;

use super::{
    Action, Approval, Event, Origin, ProposedChange,
    draft::{self, MAX_UNDER_WAY},
    store::{self, Stored},
};
use crate::{
    Desk, DeskError,
    records::{Batch, Scan},
};

/// The owners' share of the requests that may be under way. Further ones wait, so that staff can still make theirs.
const MAX_OF_OWNERS: usize = MAX_UNDER_WAY / 2;

/// Files an approval for each waiting request, as far as there is room.
pub(crate) async fn tick(desk: &Desk, _now: Timestamp) -> Result<(), DeskError> {
    let scan = Scan::prefix(MEMBER_REQUESTS).limit(MAX_OF_OWNERS);
    let waiting = desk.records().scan::<MemberRequest>(scan).await?;
    if waiting.is_empty() {
        return Ok(());
    }
    let room = MAX_OF_OWNERS.saturating_sub(under_way(desk).await?);
    let mut result = Ok(());
    for (key, record) in waiting.into_iter().take(room) {
        result = result.and(file(desk, key, record.value).await);
    }
    result
}

/// How many of the owners' requests are under way. Deletes the index entries that are out of date.
pub(super) async fn under_way(desk: &Desk) -> Result<usize, DeskError> {
    Ok(store::repair_indexed(desk, Scan::prefix(PENDING_MEMBERS)).await?.requests.len())
}

async fn file(desk: &Desk, key: String, request: MemberRequest) -> Result<(), DeskError> {
    let MemberRequest { requester, list, member, .. } = request;
    let resources = desk.platform.desk_resources().await?;
    let namespace = resources.list(&list).and_then(|one| one.namespace());
    let tenant = namespace.and_then(|namespace| draft::tenant(&resources, &namespace));
    let (proposal, now) =
        (ChangeProposal::new(tenant, list, ProposedChange::ListMember { member }), Timestamp::now());
    let approval = Approval::new(proposal, Origin::Console, now, 0);
    let same_change = Scan::prefix(format!("{}{}", store::OPEN, approval.digest));
    let mut batch = Batch::new();
    batch.delete(key);
    if desk.covers(approval.address()) && store::repair_indexed(desk, same_change).await?.requests.is_empty()
    {
        let event = Event::new(now, &requester, Action::Requested, "An owner added it on the account page.");
        Stored::new(approval).record(&mut batch, event);
    }
    desk.records().commit(batch).await
}

/// Adds an approved member, and fails unless the list then has it.
pub(super) async fn add(desk: &Desk, approval: &Approval, member: &str) -> Result<(), DeskError> {
    let list = approval.address();
    if !desk.covers(list) {
        return Err(DeskError::NotFound(format!("the desk no longer serves {list}")));
    }
    if is_member(desk, list, member).await? {
        return Ok(());
    }
    let request = message!(AddApprovedMemberRequest {
        list: list.to_owned(),
        member: member.to_owned(),
        requester: approval.requester().to_owned(),
        approver: approval.last(Action::Approved).map(|event| event.actor.clone()).unwrap_or_default(),
    });
    match desk.admin.add_approved_member(request).await {
        Err(AdminError::Refused { code: Code::Unimplemented, .. }) => {
            add_without_origin(desk, list, member).await
        }
        Err(AdminError::Refused { code: Code::FailedPrecondition, message, .. }) => {
            Err(DeskError::Invalid(message))
        }
        result => Ok(result?),
    }
}

/// During an update from 0.5.0.
async fn add_without_origin(desk: &Desk, list: &str, member: &str) -> Result<(), DeskError> {
    // The last call skips an address that the list has a record of: one that has asked to join, or was once declared.
    for action in [ListAction::Approve, ListAction::Resume] {
        let (list, subjects) = (list.to_owned(), vec![member.to_owned()]);
        desk.admin.act_on_list(ActOnListRequest { list, action: action.into(), subjects }).await?;
    }
    let addresses =
        vec![RememberedAddress { address: member.to_owned(), joined: true, ..Default::default() }];
    desk.admin.restore_list_members(RestoreListMembersRequest { list: list.to_owned(), addresses }).await?;
    match is_member(desk, list, member).await? {
        true => Ok(()),
        false => Err(DeskError::Failed(format!("{member} could not be added to {list}"))),
    }
}

async fn is_member(desk: &Desk, list: &str, member: &str) -> Result<bool, DeskError> {
    let states = desk.admin.lists(vec![list.to_owned()], true).await?;
    Ok(states.iter().flat_map(|state| &state.all).any(|one| one.address.to_lowercase() == member))
}
