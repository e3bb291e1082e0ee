//! The progress of MailMigrations.

use askama::Template;
use axum::extract::Path;
use quorumail_desk::{Desk, Role};
use quorumail_onboarding::migration::{Board, Overview, Phase, Report, Row};

use crate::{Access, Page, PageError, PageResult, Pager, Route, Staff, render};

const PAGE_SIZE: usize = 50;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/migrations/", Access::Staff(Role::Viewer), list),
        Route::get("/migrations/{address}", Access::Staff(Role::Viewer), show),
    ]
}

#[derive(Template)]
#[template(path = "migrations/list.html")]
struct ListPage {
    page: Page,
    migrations: Vec<Overview>,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "migrations/show.html")]
struct MailboxPage {
    page: Page,
    row: Row,
    report: Report,
    pager: Pager,
}

fn tone(row: &Row) -> &'static str {
    match row.phase {
        Phase::Done => "ok",
        Phase::Failed | Phase::Incomplete => "bad",
        Phase::Throttled => "warn",
        Phase::Waiting => "muted",
        _ => "info",
    }
}

async fn visible(desk: &Desk) -> Result<Vec<Overview>, PageError> {
    let mut all = Vec::new();
    for board in Board::all(&desk.admin).await? {
        if desk.scope.includes(&board.key.0) {
            all.push(board.overview().await?);
        }
    }
    Ok(all)
}

async fn list(Staff { desk, page, .. }: Staff) -> PageResult {
    let migrations = visible(&desk).await?;
    let mut rows: Vec<Row> = migrations.iter().flat_map(|one| one.mailboxes.clone()).collect();
    rows.sort_by_key(|row| (row.phase == Phase::Done, row.problem().is_none()));
    let (rows, pager) = Pager::slice(&page, rows, PAGE_SIZE);
    render(ListPage { page: page.titled("Migrations"), migrations, rows, pager })
}

async fn show(Staff { desk, page, .. }: Staff, Path(address): Path<String>) -> PageResult {
    let found = visible(&desk).await?.into_iter().filter_map(|one| {
        Some((
            (one.namespace, one.name),
            one.mailboxes.into_iter().find(|row| row.assignment.address == address)?,
        ))
    });
    let (key, row) = found
        .min_by_key(|(_, row)| row.assignment.conflict.is_some())
        .ok_or_else(|| PageError::not_found("No migration selects this mailbox."))?;
    let Report { problems, folders } = Board::new(&desk.admin, key).report(&row.assignment.user).await?;
    let (problems, pager) = Pager::slice(&page, problems, PAGE_SIZE);
    render(MailboxPage {
        page: page.titled(format!("Migration of {address}")),
        row,
        report: Report { problems, folders },
        pager,
    })
}
