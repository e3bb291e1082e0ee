//! The monthly reports, and the figures of the current month so far.

use askama::Template;
use axum::extract::Path;
use jiff::{Timestamp, civil::Date};
use quorumail_desk::{
    DeskError,
    routine::{
        document::{self, Document, Target, Tick},
        figures::Month,
        reports::{self, Report},
    },
};

use crate::{Page, PageResult, Pager, Staff, download, render};

const PER_PAGE: usize = 24;

/// The tone and the words of a target's result.
fn verdict(met: &Tick) -> (&'static str, &'static str) {
    match met {
        Tick::Yes => ("ok", "Met"),
        Tick::No => ("bad", "Missed"),
        Tick::Unknown => ("muted", "No data"),
    }
}

struct Row {
    report: Report,
    targets: Vec<Target>,
}

impl Row {
    fn new(report: Report) -> Self {
        Self { targets: document::targets(&report.figures), report }
    }

    fn count(&self, met: Tick) -> usize {
        self.targets.iter().filter(|target| target.met == met).count()
    }
}

#[derive(Template)]
#[template(path = "routine/reports.html")]
struct ListPage {
    page: Page,
    rows: Vec<Row>,
    pager: Pager,
    next_issue: Date,
    recipients: String,
}

pub(super) async fn list(staff: Staff) -> PageResult {
    let (desk, now) = (&staff.desk, Timestamp::now());
    let (current, settings) = (Month::current(desk, now), &desk.spec().monthly_report);
    let before = staff.page.query("after").and_then(|month| month.parse().ok());
    let mut all = reports::history(desk, before, PER_PAGE + 1).await?;
    let next = (all.len() > PER_PAGE).then(|| all[PER_PAGE - 1].figures.month.to_string());
    all.truncate(PER_PAGE);
    let mut next_issue = current.next().day(settings.day);
    for month in [current.previous(), current] {
        if before.is_some() || all.iter().any(|report| report.figures.month == month) {
            continue;
        }
        match reports::get(desk, month, now).await {
            Ok(report) => all.insert(0, report),
            Err(DeskError::NotFound(_)) => continue,
            Err(error) => return Err(error.into()),
        }
        next_issue = next_issue.min(month.next().day(settings.day));
    }
    render(ListPage {
        page: staff.page.titled("Monthly reports"),
        rows: all.into_iter().map(Row::new).collect(),
        pager: Pager::cursor(&staff.page, next),
        next_issue,
        recipients: settings.recipients.join(", "),
    })
}

#[derive(Template)]
#[template(path = "routine/report.html")]
struct ReportPage {
    page: Page,
    row: Row,
    document: Document,
}

pub(super) async fn show(staff: Staff, Path(month): Path<String>) -> PageResult {
    let report = reports::get(&staff.desk, month.parse()?, Timestamp::now()).await?;
    let document = report.full_document(&staff.desk).await?;
    render(ReportPage { page: staff.page.titled(&document.title), row: Row::new(report), document })
}

pub(super) async fn file(staff: Staff, Path(month): Path<String>) -> PageResult {
    let report = reports::get(&staff.desk, month.parse()?, Timestamp::now()).await?;
    let document = report.full_document(&staff.desk).await?;
    Ok(download(&report.file_name(), "text/html", document::html(&document)))
}
