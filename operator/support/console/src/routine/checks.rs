//! The weekly check: the prefilled form, and the checks that were signed off.

use askama::Template;
use axum::extract::{Form, Path};
use jiff::Timestamp;
use quorumail_desk::{
    DeskError,
    routine::{
        checks::{self, Check, MAX_NOTES, Schedule},
        log::{self, Line},
        observations::{self, Item, State},
    },
};
use serde::Deserialize;

use crate::{Page, PageError, PageResult, Pager, Staff, refused, render};

const PER_PAGE: usize = 50;

/// The tone and the word of a state.
fn badge(state: &State) -> (&'static str, &'static str) {
    match state {
        State::Fine => ("ok", "Fine"),
        State::Problem => ("bad", "Problem"),
        State::Unknown => ("warn", "Unknown"),
        State::Unused => ("muted", "Not used"),
    }
}

#[derive(Template)]
#[template(path = "routine/check_form.html")]
struct FormPage {
    page: Page,
    schedule: Schedule,
    items: Vec<Item>,
    notes: String,
    error: Option<String>,
}

impl FormPage {
    async fn load(staff: &Staff) -> Result<Self, PageError> {
        let now = Timestamp::now();
        let schedule = checks::schedule(&staff.desk, now).await?;
        let items = observations::observe(&staff.desk, schedule.since, now).await;
        Ok(Self {
            page: staff.page.titled("Weekly check"),
            schedule,
            items,
            notes: String::new(),
            error: None,
        })
    }
}

pub(super) async fn current(staff: Staff) -> PageResult {
    render(FormPage::load(&staff).await?)
}

#[derive(Deserialize)]
pub(super) struct SignOff {
    number: u64,
    #[serde(default)]
    notes: String,
}

pub(super) async fn sign_off(staff: Staff, Form(form): Form<SignOff>) -> PageResult {
    let now = Timestamp::now();
    let error = match checks::sign_off(&staff.desk, &staff.address, form.number, &form.notes, now).await {
        Ok(check) => {
            return Ok(staff
                .page
                .redirect(format!("/checks/{}", check.number), "The check is signed off. Thank you."));
        }
        Err(error) => error,
    };
    // The notes are kept even if nothing can be read.
    let page = match error {
        DeskError::Invalid(_) | DeskError::Conflict(_) => FormPage::load(&staff).await.ok(),
        _ => None,
    };
    let page = page.unwrap_or_else(|| {
        let today = staff.desk.time_zone().to_datetime(now).date();
        let schedule = Schedule { number: form.number, due: today, today, since: now };
        let page = staff.page.titled("Weekly check");
        FormPage { page, schedule, items: Vec::new(), notes: String::new(), error: None }
    });
    refused(FormPage { notes: form.notes, error: Some(error.to_string()), ..page })
}

#[derive(Template)]
#[template(path = "routine/check_history.html")]
struct HistoryPage {
    page: Page,
    checks: Vec<Check>,
    pager: Pager,
}

pub(super) async fn history(staff: Staff) -> PageResult {
    let before = staff.page.query("after").and_then(|number| number.parse().ok());
    let mut checks = checks::history(&staff.desk, before, PER_PAGE + 1).await?;
    let next = (checks.len() > PER_PAGE).then(|| checks[PER_PAGE - 1].number.to_string());
    checks.truncate(PER_PAGE);
    let pager = Pager::cursor(&staff.page, next);
    render(HistoryPage { page: staff.page.titled("Earlier checks"), checks, pager })
}

#[derive(Template)]
#[template(path = "routine/check.html")]
struct CheckPage {
    page: Page,
    check: Check,
}

pub(super) async fn show(staff: Staff, Path(number): Path<String>) -> PageResult {
    let number = number.parse().map_err(|_| PageError::not_found("There is no such weekly check."))?;
    let check = checks::get(&staff.desk, number).await?;
    render(CheckPage { page: staff.page.titled(format!("Weekly check {number}")), check })
}

#[derive(Template)]
#[template(path = "routine/log.html")]
struct LogPage {
    page: Page,
    since: Option<Timestamp>,
    lines: Vec<Line>,
    gaps: Vec<String>,
    pager: Pager,
}

pub(super) async fn node_log(staff: Staff) -> PageResult {
    let schedule = crate::operations::extra(checks::schedule(&staff.desk, Timestamp::now())).await;
    let since = schedule.map(|schedule| schedule.since).filter(|_| staff.page.query("all").is_none());
    let log = log::read(&staff.desk, since.unwrap_or_default()).await;
    let (lines, pager) = Pager::slice(&staff.page, log.lines, PER_PAGE);
    render(LogPage { page: staff.page.titled("Warnings of all nodes"), since, lines, gaps: log.gaps, pager })
}
