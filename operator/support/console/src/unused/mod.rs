//! The mailboxes that nobody has logged in to for some time.

use askama::Template;
use jiff::{SignedDuration, Timestamp};
use quorumail_desk::{
    Role,
    accounts::{self, UNUSED_DAYS, UnusedMailbox},
};

use crate::{
    Access, Page, PageError, PageResult, Pager, Route, Staff, render,
    shell::table::{Column, Order},
};

/// Those from `FIRST_USAGE_COLUMN` on need the usage of all listed mailboxes.
const COLUMNS: [Column; 4] =
    [Column::Text("Mailbox"), Column::Text("Last login"), Column::Number("Messages"), Column::Number("Size")];
const FIRST_USAGE_COLUMN: usize = 2;
const PAGE_SIZE: usize = 50;
const MAX_DAYS: u16 = 3650;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/unused/", Access::Staff(Role::Viewer), list)]
}

#[derive(Template)]
#[template(path = "unused/list.html")]
struct ListPage {
    page: Page,
    days: u16,
    recorded_since: Option<Timestamp>,
    too_recent: usize,
    total: usize,
    search: String,
    order: Order<4>,
    mailboxes: Vec<UnusedMailbox>,
    pager: Pager,
}

async fn list(Staff { desk, page, .. }: Staff) -> PageResult {
    let days = match page.query("days").filter(|days| !days.is_empty()) {
        None => UNUSED_DAYS,
        Some(days) => days.trim().parse().ok().filter(|days| *days <= MAX_DAYS).ok_or_else(|| {
            PageError::invalid(format!("The number of days must be a whole number from 0 to {MAX_DAYS}."))
        })?,
    };
    let mut unused =
        accounts::unused(&desk.admin, Some(&desk), SignedDuration::from_hours(24 * i64::from(days))).await?;
    let search = page.query("q").unwrap_or_default().trim().to_lowercase();
    unused.mailboxes.retain(|mailbox| mailbox.account.address.contains(&search));
    let total = unused.mailboxes.len();
    let order = Order::new(&page, COLUMNS);
    let sorts_by_usage = order.column() >= Some(FIRST_USAGE_COLUMN);
    if sorts_by_usage {
        accounts::add_usage(&desk.admin, &mut unused.mailboxes).await?;
    }
    order.sort(&mut unused.mailboxes, |UnusedMailbox { account, messages, bytes, .. }| {
        let idle_since = account.last_login.or(account.recorded_since);
        [account.address.as_str().into(), idle_since.into(), (*messages).into(), (*bytes).into()]
    });
    let (mut mailboxes, pager) = Pager::slice(&page, unused.mailboxes, PAGE_SIZE);
    if !sorts_by_usage {
        accounts::add_usage(&desk.admin, &mut mailboxes).await?;
    }
    render(ListPage {
        page: page.titled("Unused mailboxes"),
        days,
        recorded_since: unused.recorded_since,
        too_recent: unused.too_recent,
        total,
        search,
        order,
        mailboxes,
        pager,
    })
}
