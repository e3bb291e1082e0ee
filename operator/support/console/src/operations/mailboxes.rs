//! The list of mailboxes, and the page of one.

use std::{collections::HashMap, sync::Arc};

use askama::Template;
use axum::extract::Path;
use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_client::admin::AdminError;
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

use super::{PAGE_ROWS, badge::Badge, extra, parameter, read};
use crate::{
    Page, PageResult, Pager, Staff,
    diagnose::tone,
    render,
    shell::table::{Column, NEARLY_FULL_PERCENT, Order, SortKey, UsageBar},
};

/// Those from `FIRST_USAGE_COLUMN` on depend on the usage, which the mailnodes report.
const COLUMNS: [Column; 5] = [
    Column::Text("Mailbox"),
    Column::Text("State"),
    Column::Number("Storage"),
    Column::Number("Messages"),
    Column::Text("Last login"),
];
const FIRST_USAGE_COLUMN: usize = 1;
/// Mailboxes whose usage one call asks for.
const USAGE_BATCH: usize = 5000;

#[derive(Template)]
#[template(path = "operations/mailboxes.html")]
struct List {
    page: Page,
    search: String,
    state: String,
    total: usize,
    order: Order<5>,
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
    /// Bytes and messages; `None` if unknown.
    stored: Option<(u64, u64)>,
    /// In bytes.
    quota: Option<u64>,
    last_login: Option<Timestamp>,
    /// The share of the storage quota in use.
    bar: Option<UsageBar>,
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
    let mut found: Vec<_> = resources.mailboxes.iter().filter(is_wanted).collect();
    let (order, only_full) = (Order::new(&page, COLUMNS), state == "full");
    let mut total = found.len();
    let (rows, pager) = if only_full || order.column() >= Some(FIRST_USAGE_COLUMN) {
        let usage = read(usage(desk, &found)).await?;
        let mut rows: Vec<_> =
            found.into_iter().map(|mailbox| Row::new(&resources, mailbox, &usage)).collect();
        rows.retain(|row| !only_full || row.is_nearly_full());
        total = rows.len();
        order.sort(&mut rows, Row::sort_keys);
        Pager::slice(&page, rows, PAGE_ROWS)
    } else {
        order.sort(&mut found, |mailbox| Row::new(&resources, mailbox, &HashMap::new()).sort_keys());
        let (shown, pager) = Pager::slice(&page, found, PAGE_ROWS);
        let usage = extra(usage(desk, &shown)).await.unwrap_or_default();
        (shown.into_iter().map(|mailbox| Row::new(&resources, mailbox, &usage)).collect(), pager)
    };
    render(List { page, search, state, total, order, rows, pager })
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
        extra(usage(desk, &shown)),
        extra(access::lookup(&desk.admin, Some(desk), &spec.address)),
        extra(list_additions::lookup(&desk.admin, Some(desk), &spec.address)),
        extra(diagnose::policies(&desk.admin, &spec.address, Some(staff.address.as_str()))),
    );
    render(Detail {
        policies,
        list_additions,
        account_access: account_access.filter(|access| desk.covers(&access.address)),
        row: Row::new(&resources, mailbox, &usage.unwrap_or_default()),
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
    let searchable = |text: &str| quorumail_text::without_accents(&quorumail_text::fold(text)).into_owned();
    spec.address.contains(needle)
        || spec.aliases.iter().any(|alias| alias.contains(needle))
        || spec.display_name.as_ref().is_some_and(|name| searchable(name).contains(&searchable(needle)))
}

/// By address.
async fn usage(
    desk: &Desk,
    mailboxes: &[&Arc<Extended<Mailbox>>],
) -> Result<HashMap<String, Usage>, AdminError> {
    let addresses = mailboxes.iter().map(|mailbox| &mailbox.spec.address);
    let addresses: Vec<String> = addresses.filter(|address| desk.covers(address)).cloned().collect();
    let mut found = HashMap::new();
    // No batch is empty, which to the admin API would mean all mailboxes.
    for batch in addresses.chunks(USAGE_BATCH) {
        let (usage, accounts) =
            tokio::try_join!(desk.admin.usage(batch.to_vec()), desk.admin.accounts(batch.to_vec()))?;
        found.extend(usage.into_iter().map(|usage| (usage.address.to_lowercase(), usage)));
        // The usage has only the logins at the node that answered. The account has those at all nodes, to within a day.
        for account in accounts {
            if let Some(usage) = found.get_mut(&account.address) {
                usage.last_login = usage.last_login.max(account.last_login / 1000);
            }
        }
    }
    Ok(found)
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
            None if percent >= Some(NEARLY_FULL_PERCENT) => Badge("warn", "Nearly full"),
            None => Badge::ACTIVE,
        };
        Self {
            mailbox: Arc::clone(mailbox),
            badge,
            stored: usage.map(|usage| (usage.bytes, usage.messages)),
            quota,
            last_login: usage.and_then(|usage| units::instant(usage.last_login.saturating_mul(1000))),
            bar: percent.map(|percent| UsageBar { percent, label: "Share of the quota in use" }),
        }
    }

    /// Empty if unknown.
    fn storage(&self, page: &Page) -> String {
        let limit = self.quota.map(|quota| format!(" of {}", page.bytes(quota))).unwrap_or_default();
        self.stored.map(|(bytes, _)| page.bytes(bytes) + &limit).unwrap_or_default()
    }

    fn is_nearly_full(&self) -> bool {
        self.bar.is_some_and(|bar| bar.percent >= NEARLY_FULL_PERCENT)
    }

    fn sort_keys(&self) -> [SortKey; 5] {
        let (bytes, messages) = self.stored.unzip();
        let address = self.mailbox.spec.address.as_str();
        [address.into(), self.badge.1.into(), bytes.into(), messages.into(), self.last_login.into()]
    }
}
