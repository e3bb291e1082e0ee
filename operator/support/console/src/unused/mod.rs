//! The mailboxes that nobody has logged in to for some time.

use askama::Template;
use jiff::{SignedDuration, Timestamp};
use quorumail_desk::{
    Role,
    accounts::{self, UNUSED_DAYS, UnusedMailbox},
};

use crate::{Access, Page, PageError, PageResult, Pager, Route, Staff, render};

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
    let unused =
        accounts::unused(&desk.admin, Some(&desk), SignedDuration::from_hours(24 * i64::from(days))).await?;
    let total = unused.mailboxes.len();
    let (mut mailboxes, pager) = Pager::slice(&page, unused.mailboxes, PAGE_SIZE);
    accounts::add_usage(&desk.admin, &mut mailboxes).await?;
    render(ListPage {
        page: page.titled("Unused mailboxes"),
        days,
        recorded_since: unused.recorded_since,
        too_recent: unused.too_recent,
        total,
        mailboxes,
        pager,
    })
}
