//! Which accounts comply with the sign-in rules of the MailPolicies.

use askama::Template;
use axum::http::StatusCode;
use quorumail_desk::{
    Role,
    compliance::{self, Account, Total, Verdict},
};

use crate::{
    Access, Page, PageError, PageResult, Pager, Route, Staff, render,
    shell::table::{Column, Order},
};

const COLUMNS: [Column; 4] =
    [Column::Text("Mailbox"), Column::Text("State"), Column::Text("Protection"), Column::Text("Deadline")];
const PAGE_SIZE: usize = 50;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/compliance/", Access::Staff(Role::Viewer), list)]
}

#[derive(Template)]
#[template(path = "compliance/list.html")]
struct ListPage {
    page: Page,
    search: String,
    order: Order<4>,
    totals: Vec<Total>,
    accounts: Vec<Account>,
    pager: Pager,
}

/// The CSS class of a verdict, and its explanation.
fn describe(verdict: &Verdict) -> (&'static str, &'static str) {
    match verdict {
        Verdict::Overdue => ("bad", "The password opens only the pages for enrolling"),
        Verdict::NotEnforced => ("bad", "Passwords stay on until single sign-on is set up"),
        Verdict::Enrolling => ("warn", "The password alone works until the deadline"),
        Verdict::NoSecondFactor => ("bad", "The last single sign-on had only a password"),
        Verdict::Unknown => ("warn", "The identity provider has not reported a second factor"),
        Verdict::Complies => ("ok", "The sign-in rules are met"),
        _ => ("", "No MailPolicy sets sign-in rules"),
    }
}

async fn list(Staff { desk, page, .. }: Staff) -> PageResult {
    let mut accounts = compliance::accounts(&desk).await?.ok_or_else(|| {
        PageError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "This page works once every mail server runs this version.",
        )
    })?;
    let totals = compliance::totals(&accounts);
    let search = page.query("q").unwrap_or_default().trim().to_lowercase();
    accounts.retain(|account| account.address.contains(&search));
    let order = Order::new(&page, COLUMNS);
    order.sort(&mut accounts, |Account { address, verdict, protection, deadline, .. }| {
        [address.as_str().into(), verdict.label().into(), (*protection).into(), (*deadline).into()]
    });
    let (accounts, pager) = Pager::slice(&page, accounts, PAGE_SIZE);
    render(ListPage { page: page.titled("Sign-in compliance"), search, order, totals, accounts, pager })
}
