//! The list of mailboxes, and the page of one.

use std::{collections::HashMap, sync::Arc};

use askama::Template;
use axum::extract::Path;
use kube::ResourceExt as _;
use quorumail_crds::{Mailbox, Size, extension::Extended};
use quorumail_desk::{
    Desk, DeskError,
    access::{self, AccountAccess},
    diagnose::{self, Finding},
    git,
    list_additions::{self, ListAdditions},
    platform::DeskResources,
    units,
};
use quorumail_proto::admin::Usage;

use super::{PAGE_ROWS, badge::Badge, extra, parameter};
use crate::{Page, PageResult, Pager, Staff, diagnose::tone, render};

#[derive(Template)]
#[template(path = "operations/mailboxes.html")]
struct List {
    page: Page,
    search: String,
    state: String,
    total: usize,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "operations/mailbox.html")]
struct Detail {
    page: Page,
    row: Row,
    /// Why the mailbox is not ready.
    problem: Option<String>,
    /// Whether its domain is within the desk's scope, so that its mail may be looked at.
    is_covered: bool,
    resource: String,
    rights: String,
    lists: Vec<String>,
    managed_by_git: bool,
    /// `None` if it cannot be read.
    account_access: Option<AccountAccess>,
    /// `None` if they cannot be read.
    list_additions: Option<ListAdditions>,
    /// What applies to it; `None` if that cannot be read.
    policies: Option<Vec<Finding>>,
}

struct Row {
    mailbox: Arc<Extended<Mailbox>>,
    badge: Badge,
    /// Empty if unknown, like the next two.
    storage: String,
    messages: String,
    last_login: String,
    /// The share of the storage quota in use.
    percent: Option<u64>,
}

pub(super) async fn list(staff: Staff) -> PageResult {
    let (desk, page) = (&staff.desk, staff.page.titled("Mailboxes"));
    let resources = desk.platform.desk_resources().await?;
    let (search, state) = (parameter(&page, "q"), parameter(&page, "state"));
    let needle = search.to_lowercase();
    let is_wanted = |mailbox: &&Arc<Extended<Mailbox>>| {
        let is_in_state = match state.as_str() {
            "suspended" => mailbox.spec.suspended,
            "unready" => unready(mailbox).is_some(),
            _ => true,
        };
        is_in_state && (needle.is_empty() || matches(mailbox, &needle))
    };
    let found: Vec<_> = resources.mailboxes.iter().filter(is_wanted).collect();
    let total = found.len();
    let (shown, pager) = Pager::slice(&page, found, PAGE_ROWS);
    let usage = usage(desk, &shown).await;
    let rows = shown.into_iter().map(|mailbox| Row::new(&page, &resources, mailbox, &usage)).collect();
    render(List { page, search, state, total, rows, pager })
}

pub(super) async fn show(staff: Staff, Path(address): Path<String>) -> PageResult {
    let desk = &staff.desk;
    let resources = desk.platform.desk_resources().await?;
    let mailbox = find(&resources, &address)?;
    let (spec, page) = (&mailbox.spec, staff.page.titled(mailbox.spec.address.clone()));
    let rights = [
        (spec.permissions.login, "log in"),
        (spec.permissions.send, "send"),
        (spec.permissions.receive, "receive"),
    ];
    let rights =
        rights.map(|(granted, right)| format!("{} {right}", if granted { "may" } else { "may not" }));
    let lists = resources.lists.iter().filter(|list| {
        list.spec.members.iter().any(|one| one.address == spec.address || spec.aliases.contains(&one.address))
    });
    let shown = [mailbox];
    let (usage, account_access, list_additions, policies) = tokio::join!(
        usage(desk, &shown),
        extra(access::lookup(&desk.admin, Some(desk), &spec.address)),
        extra(list_additions::lookup(&desk.admin, Some(desk), &spec.address)),
        extra(diagnose::policies(&desk.admin, &spec.address, Some(staff.address.as_str()))),
    );
    render(Detail {
        policies,
        list_additions,
        account_access: account_access.filter(|access| desk.covers(&access.address)),
        row: Row::new(&page, &resources, mailbox, &usage),
        problem: unready(mailbox).map(|(_, message)| message.to_owned()),
        is_covered: desk.covers(&spec.address),
        resource: format!("{}/{}", mailbox.namespace().unwrap_or_default(), mailbox.name_any()),
        rights: rights.join(", "),
        lists: lists.take(PAGE_ROWS).map(|list| list.spec.address.clone()).collect(),
        managed_by_git: git::manages(desk),
        page,
    })
}

/// The Mailbox with this address or alias. Of several that claim an address, the one that is served.
pub(super) fn find<'a>(
    resources: &'a DeskResources,
    address: &str,
) -> Result<&'a Arc<Extended<Mailbox>>, DeskError> {
    let address = address.trim().to_lowercase();
    let all = &resources.mailboxes;
    let from = &all[all.partition_point(|mailbox| mailbox.spec.address < address)..];
    let claims = from.iter().take_while(|mailbox| mailbox.spec.address == address);
    let found = claims.min_by_key(|mailbox| unready(mailbox).is_some());
    found
        .or_else(|| all.iter().find(|mailbox| mailbox.spec.aliases.contains(&address)))
        .ok_or_else(|| DeskError::NotFound(format!("There is no mailbox {address}.")))
}

/// The primary address of a mailbox whose mail the desk may see. A Mailbox may claim an address of another tenant.
pub(super) async fn covered(desk: &Desk, address: &str) -> Result<String, DeskError> {
    let resources = desk.platform.desk_resources().await?;
    let address = &find(&resources, address)?.spec.address;
    match desk.covers(address) {
        true => Ok(address.clone()),
        false => Err(DeskError::NotFound(format!("There is no mailbox {address}."))),
    }
}

fn unready(mailbox: &Mailbox) -> Option<(Badge, &str)> {
    Badge::unready(mailbox.status.as_ref().map(|status| &status.conditions))
}

/// `needle` is in lower case, as addresses are.
fn matches(mailbox: &Mailbox, needle: &str) -> bool {
    let spec = &mailbox.spec;
    spec.address.contains(needle)
        || spec.aliases.iter().any(|alias| alias.contains(needle))
        || spec.display_name.as_ref().is_some_and(|name| name.to_lowercase().contains(needle))
}

/// By address, in two calls; empty while the cluster does not answer.
async fn usage(desk: &Desk, mailboxes: &[&Arc<Extended<Mailbox>>]) -> HashMap<String, Usage> {
    let addresses = mailboxes.iter().map(|mailbox| &mailbox.spec.address);
    let addresses: Vec<String> = addresses.filter(|address| desk.covers(address)).cloned().collect();
    // To the admin API, no addresses mean all.
    if addresses.is_empty() {
        return HashMap::new();
    }
    let (found, accounts) =
        tokio::join!(extra(desk.admin.usage(addresses.clone())), extra(desk.admin.accounts(addresses)));
    let mut found: HashMap<_, _> =
        found.into_iter().flatten().map(|usage| (usage.address.to_lowercase(), usage)).collect();
    // The usage has only the logins at the node that answered. The account has those at all nodes, to within a day.
    for account in accounts.into_iter().flatten() {
        if let Some(usage) = found.get_mut(&account.address) {
            usage.last_login = usage.last_login.max(account.last_login / 1000);
        }
    }
    found
}

/// In bytes: the mailbox's own, or else its domain's default.
fn storage_quota(resources: &DeskResources, mailbox: &Mailbox) -> Option<u64> {
    let name = mailbox.spec.address.rsplit('@').next()?;
    let inherited = || {
        let mut domains = resources.domains.iter().filter(|domain| domain.spec.domain == name);
        domains
            .find(|domain| domain.metadata.namespace == mailbox.metadata.namespace)?
            .spec
            .default_quota
            .as_ref()
    };
    mailbox.spec.quota.as_ref().or_else(inherited)?.storage.as_ref().map(Size::bytes)
}

impl Row {
    fn new(
        page: &Page,
        resources: &DeskResources,
        mailbox: &Arc<Extended<Mailbox>>,
        usage: &HashMap<String, Usage>,
    ) -> Self {
        let (usage, quota) = (usage.get(&mailbox.spec.address), storage_quota(resources, mailbox));
        let percent =
            usage.zip(quota).and_then(|(usage, quota)| usage.bytes.saturating_mul(100).checked_div(quota));
        let badge = match unready(mailbox) {
            _ if mailbox.metadata.deletion_timestamp.is_some() => Badge("muted", "Being deleted"),
            _ if mailbox.spec.suspended => Badge("warn", "Suspended"),
            Some((badge, _)) => badge,
            None if percent >= Some(90) => Badge("warn", "Nearly full"),
            None => Badge::ACTIVE,
        };
        let limit = quota.map(|quota| format!(" of {}", page.bytes(quota))).unwrap_or_default();
        Self {
            mailbox: Arc::clone(mailbox),
            badge,
            storage: usage.map(|usage| page.bytes(usage.bytes) + &limit).unwrap_or_default(),
            messages: usage.map(|usage| page.count(usage.messages)).unwrap_or_default(),
            last_login: usage
                .and_then(|usage| units::instant(usage.last_login.saturating_mul(1000)))
                .map(|at| page.date(at))
                .unwrap_or_default(),
            percent,
        }
    }
}
