//! The mailing lists and their members.

use std::{collections::HashMap, sync::Arc};

use askama::Template;
use axum::{Form, extract::Path};
use quorumail_client::admin::AdminError;
use quorumail_crds::{
    MailingList,
    extension::Extended,
    mailinglist::{PostingPolicy, Subscription},
};
use quorumail_desk::{
    Desk, audit,
    list_additions::{self, Addition},
};
use quorumail_proto::admin::{
    ActOnListRequest, ListMemberState, ListState, MailingListEntry, act_on_list_request::Action,
    list_member::Role,
};

use super::{
    PAGE_ROWS,
    badge::Badge,
    confirm::{Confirm, Fields, is_confirmed, selected_ids},
    counted, entry, extra, parameter, read,
};
use crate::{Page, PageError, PageResult, Pager, Staff, render};

#[derive(Template)]
#[template(path = "operations/lists.html")]
struct List {
    page: Page,
    search: String,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "operations/list.html")]
struct Detail {
    page: Page,
    row: Row,
    is_group: bool,
    /// Whether the user can act on a member of this page.
    has_actions: bool,
    problem: Option<String>,
    subscription: &'static str,
    allowed_senders: String,
    banned_senders: String,
    /// Those that owners have allowed or banned.
    senders: Vec<Addition>,
    search: String,
    members: Vec<Member>,
    pager: Pager,
}

struct Row {
    address: String,
    list_type: &'static str,
    badge: Badge,
    posting: &'static str,
    /// Members, and what waits for a moderator; `None` while unknown.
    counts: Option<(u32, usize)>,
}

struct Member {
    address: String,
    role: &'static str,
    badge: Badge,
    /// Those whom a group's resource declares are removed there.
    is_removable: bool,
    /// `None` for a member whom only the resource declares.
    origin: Option<Addition>,
}

pub(super) async fn list(staff: Staff) -> PageResult {
    let resources = staff.desk.platform.desk_resources().await?;
    let page = staff.page.titled("Mailing lists");
    let search = parameter(&page, "q").to_lowercase();
    let found = resources.lists.iter().filter(|list| list.spec.address.contains(&search)).collect();
    let (shown, pager): (Vec<&Arc<Extended<MailingList>>>, _) = Pager::slice(&page, found, PAGE_ROWS);
    let addresses = shown.iter().map(|list| list.spec.address.clone()).collect();
    let states = extra(states(&staff.desk, addresses, false)).await.unwrap_or_default();
    render(List { page, search, rows: shown.iter().map(|list| Row::new(list, &states)).collect(), pager })
}

pub(super) async fn show(staff: Staff, Path(address): Path<String>) -> PageResult {
    let list = find(&staff.desk, &address).await?;
    let states = read(states(&staff.desk, vec![list.spec.address.clone()], true)).await?;
    let page = staff.page.titled(list.spec.address.clone());
    let search = parameter(&page, "q").to_lowercase();
    let all = states.iter().flat_map(|state| &state.all);
    let found = all.filter(|member| member.address.to_lowercase().contains(&search)).collect();
    let (shown, pager) = Pager::slice(&page, found, PAGE_ROWS);
    let subscription = match list.spec.subscription {
        Subscription::Open => "Anyone, by mail",
        Subscription::Confirm => "Anyone, by mail and after confirming",
        Subscription::Approve => "Anyone whom a moderator approves",
        Subscription::Closed => "Only those whom an administrator or an owner adds",
    };
    let is_group = list.is_group();
    let is_served = !states.is_empty();
    let entries =
        if is_served { read(staff.desk.admin.list_entries(&list.spec.address)).await? } else { Vec::new() };
    let (senders, origins): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|entry| entry.kind().is_sender());
    let origins: HashMap<String, MailingListEntry> =
        origins.into_iter().map(|entry| (entry.address.clone(), entry)).collect();
    let members: Vec<Member> =
        shown.into_iter().map(|member| Member::new(member, is_group, &origins)).collect();
    render(Detail {
        is_group,
        has_actions: page.is_agent() && members.iter().any(|member| member.is_removable),
        row: Row::new(&list, &states),
        problem: unready(&list).map(|(_, message)| message.to_owned()),
        subscription,
        allowed_senders: list.spec_extension.allowed_senders.join(", "),
        banned_senders: list.spec_extension.banned_senders.join(", "),
        senders: senders.into_iter().map(Addition::from).collect(),
        search,
        members,
        pager,
        page,
    })
}

pub(super) async fn act(staff: Staff, Path(address): Path<String>, Form(fields): Form<Fields>) -> PageResult {
    let (list, members) = (covered(&staff.desk, &address).await?, selected_ids(&fields)?);
    let path = format!("/lists/{}", staff.page.encode(&list));
    let (action, name, done) = match fields.get("action") {
        "reinstate" => (Action::Resume, "list.reinstate", "reinstated"),
        "remove" => (Action::Remove, "list.remove", "removed"),
        _ => return Err(PageError::invalid("Choose Reinstate or Remove.")),
    };
    if action == Action::Resume {
        quorumail_desk::access::require_unprotected(&staff.desk, staff.role, &list).await?;
    }
    if action == Action::Remove && !is_confirmed(&fields) {
        let confirm = Confirm {
            title: format!("Remove {} from {list}?", counted(members.len(), "member")),
            text: "They get no more posts, as if they had unsubscribed. Nobody is notified.".to_owned(),
            items: members,
            button: "Remove",
            action: format!("{path}/members"),
            cancel: path,
            retype: None,
        };
        return confirm.ask(staff.page, &fields);
    }
    audit::log(&staff.desk, entry(&staff, name, &list).detail(members.join(", "))).await?;
    let request = ActOnListRequest { list, action: action.into(), subjects: members };
    let changed = staff.desk.admin.act_on_list(request).await?;
    Ok(staff.page.redirect(&path, format!("{} {done}.", counted(changed as usize, "member"))))
}

pub(super) async fn remove_senders(
    staff: Staff,
    Path(address): Path<String>,
    Form(fields): Form<Fields>,
) -> PageResult {
    let list = covered(&staff.desk, &address).await?;
    let entries = read(staff.desk.admin.list_entries(&list)).await?;
    let senders = entries.into_iter().filter(|entry| entry.kind().is_sender()).map(Addition::from).collect();
    let path = format!("/lists/{}", staff.page.encode(&list));
    undo(staff, senders, &fields, path, "senders").await
}

/// Removes the selected ones of `additions`, after a confirmation. The form goes to `action` below the page `path`.
pub(super) async fn undo(
    staff: Staff,
    mut additions: Vec<Addition>,
    fields: &Fields,
    path: String,
    action: &str,
) -> PageResult {
    let ids = selected_ids(fields)?;
    additions.retain(|addition| ids.contains(&addition.id()));
    if additions.is_empty() {
        return Ok(staff.page.redirect(&path, "They were removed already.".to_owned()));
    }
    if !is_confirmed(fields) {
        let confirm = Confirm {
            title: format!("Undo {}?", counted(additions.len(), "addition")),
            text: "Members get no more posts, and senders are treated like any other. Nobody is notified."
                .to_owned(),
            items: additions
                .iter()
                .map(|one| format!("{} {} of {}", one.role(), one.address, one.list))
                .collect(),
            button: "Undo",
            action: format!("{path}/{action}"),
            cancel: path,
            retype: None,
        };
        return confirm.ask(staff.page, fields);
    }
    let removed =
        list_additions::undo(&staff.desk.admin, Some(&staff.desk), &staff.address, &additions).await?;
    Ok(staff.page.redirect(&path, format!("{} undone.", counted(removed as usize, "addition"))))
}

/// The states of those lists that are within the desk's scope, in one call.
pub(super) async fn states(
    desk: &Desk,
    mut addresses: Vec<String>,
    members: bool,
) -> Result<Vec<ListState>, AdminError> {
    addresses.retain(|address| desk.covers(address));
    addresses.dedup();
    // To the admin API, no addresses mean all.
    if addresses.is_empty() { Ok(Vec::new()) } else { desk.admin.lists(addresses, members).await }
}

/// The address of a list that the desk may act on. A MailingList may claim an address of another tenant.
pub(super) async fn covered(desk: &Desk, address: &str) -> Result<String, PageError> {
    let address = find(desk, address).await?.spec.address.clone();
    if desk.covers(&address) { Ok(address) } else { Err(not_found(&address)) }
}

async fn find(desk: &Desk, address: &str) -> Result<Arc<Extended<MailingList>>, PageError> {
    let resources = desk.platform.desk_resources().await?;
    let claims = resources.lists.iter().filter(|list| list.spec.address.eq_ignore_ascii_case(address));
    claims.min_by_key(|list| unready(list).is_some()).cloned().ok_or_else(|| not_found(address))
}

fn not_found(address: &str) -> PageError {
    PageError::not_found(format!("There is no mailing list {address}."))
}

fn unready(list: &MailingList) -> Option<(Badge, &str)> {
    Badge::unready(list.status.as_ref().map(|status| &status.conditions))
}

impl Row {
    fn new(list: &Extended<MailingList>, states: &[ListState]) -> Self {
        let state = states.iter().find(|state| state.address.eq_ignore_ascii_case(&list.spec.address));
        Self {
            address: list.spec.address.clone(),
            list_type: if list.is_group() { "Group" } else { "List" },
            badge: unready(list).map_or(Badge::ACTIVE, |(badge, _)| badge),
            posting: match list.posting() {
                PostingPolicy::Organisation => "The organisation",
                PostingPolicy::Members => "Members",
                PostingPolicy::Moderated => "After moderation",
                PostingPolicy::Anyone => "Anyone",
                PostingPolicy::Owners => "Owners",
                _ => "Other",
            },
            counts: state.map(|state| (state.members, state.held.len() + state.asking.len())),
        }
    }
}

impl Member {
    fn new(member: &ListMemberState, is_group: bool, origins: &HashMap<String, MailingListEntry>) -> Self {
        let role = match member.role() {
            Role::Owner => "Owner",
            Role::Moderator => "Moderator",
            Role::Member | Role::Unspecified => "Member",
        };
        let badge = match member {
            _ if is_group => Badge::ACTIVE,
            ListMemberState { left: true, .. } => Badge("muted", "Unsubscribed"),
            ListMemberState { suspended: true, .. } => Badge("bad", "Suspended: mail bounces"),
            ListMemberState { bounces: 1.., .. } => Badge("warn", "Mail has bounced"),
            _ => Badge::ACTIVE,
        };
        let origin =
            || Addition::from(origins.get(&member.address.to_lowercase()).cloned().unwrap_or_default());
        let (is_removable, origin) = (!is_group || member.joined, member.joined.then(origin));
        Self { address: member.address.clone(), role, badge, is_removable, origin }
    }
}
