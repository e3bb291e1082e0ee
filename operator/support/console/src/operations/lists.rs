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
use crate::{
    Page, PageError, PageResult, Pager, Staff, render,
    shell::table::{Column, Order},
};

/// Those from `FIRST_COUNT_COLUMN` on come from the mailnodes.
const COLUMNS: [Column; 6] = [
    Column::Text("Address"),
    Column::Text("Type"),
    Column::Text("State"),
    Column::Text("Who may post"),
    Column::Number("Members"),
    Column::Number("Held"),
];
const FIRST_COUNT_COLUMN: usize = 4;
const MEMBER_COLUMNS: [Column; 4] =
    [Column::Text("Address"), Column::Text("Role"), Column::Text("State"), Column::Text("Origin")];

#[derive(Template)]
#[template(path = "operations/lists.html")]
struct List {
    page: Page,
    search: String,
    order: Order<6>,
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
    order: Order<4>,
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
    let found = resources.lists.iter().filter(|list| list.spec.address.contains(&search));
    let mut rows: Vec<Row> = found.map(|list| Row::new(list, &[])).collect();
    let order = Order::new(&page, COLUMNS);
    let sorts_by_count = order.column() >= Some(FIRST_COUNT_COLUMN);
    if sorts_by_count {
        read(add_counts(&staff.desk, &mut rows)).await?;
    }
    order.sort(&mut rows, |row| {
        let (members, held) = row.counts.map(|(members, held)| (u64::from(members), held as u64)).unzip();
        let address = row.address.as_str();
        [
            address.into(),
            row.list_type.into(),
            row.badge.1.into(),
            row.posting.into(),
            members.into(),
            held.into(),
        ]
    });
    let (mut rows, pager) = Pager::slice(&page, rows, PAGE_ROWS);
    if !sorts_by_count {
        extra(add_counts(&staff.desk, &mut rows)).await;
    }
    render(List { page, search, order, rows, pager })
}

async fn add_counts(desk: &Desk, rows: &mut [Row]) -> Result<(), AdminError> {
    // A state includes the list's held posts, so one call asks only for a page of lists.
    for rows in rows.chunks_mut(PAGE_ROWS) {
        let states = states(desk, rows.iter().map(|row| row.address.clone()).collect(), false).await?;
        for row in rows {
            row.counts = counts(&row.address, &states);
        }
    }
    Ok(())
}

fn counts(address: &str, states: &[ListState]) -> Option<(u32, usize)> {
    let state = states.iter().find(|state| state.address.eq_ignore_ascii_case(address))?;
    Some((state.members, state.held.len() + state.asking.len()))
}

pub(super) async fn show(staff: Staff, Path(address): Path<String>) -> PageResult {
    let list = find(&staff.desk, &address).await?;
    let states = read(states(&staff.desk, vec![list.spec.address.clone()], true)).await?;
    let page = staff.page.titled(list.spec.address.clone());
    let search = parameter(&page, "q").to_lowercase();
    let all = states.iter().flat_map(|state| &state.all);
    let found = all.filter(|member| member.address.to_lowercase().contains(&search));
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
    let mut members: Vec<Member> = found.map(|member| Member::new(member, is_group, &origins)).collect();
    let order = Order::new(&page, MEMBER_COLUMNS);
    order.sort(&mut members, |member| {
        let added_at = member.origin.as_ref().and_then(|origin| origin.added_at);
        [member.address.as_str().into(), member.role.into(), member.badge.1.into(), added_at.into()]
    });
    let (members, pager) = Pager::slice(&page, members, PAGE_ROWS);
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
        order,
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
        return Ok(staff.page.redirect(&path, "They were removed already."));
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
            counts: counts(&list.spec.address, states),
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
