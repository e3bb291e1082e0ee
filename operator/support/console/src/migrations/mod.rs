//! The progress of MailMigrations.

mod losses;

use askama::Template;
use axum::extract::Path;
use quorumail_desk::{Desk, Role, audit::csv_lines};
use quorumail_onboarding::migration::{Board, Details, Overview, Phase, Report, Row};

use crate::{
    Access, Page, PageError, PageResult, Pager, Route, Staff, download, render,
    shell::table::{Column, Order},
};

const COLUMNS: [Column; 5] = [
    Column::Text("Mailbox"),
    Column::Text("State"),
    Column::Number("Messages"),
    Column::Number("Size"),
    Column::Text("Problem"),
];
const PAGE_SIZE: usize = 50;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/migrations/", Access::Staff(Role::Viewer), list),
        Route::get(losses::PATH, Access::Staff(Role::Viewer), losses::list),
        Route::post(losses::PATH, Access::Staff(Role::Admin), losses::decide),
        Route::get("/migrations/{address}", Access::Staff(Role::Viewer), show),
        Route::get("/migrations/{address}/csv", Access::Staff(Role::Viewer), as_csv),
        Route::get("/migrations/{address}/json", Access::Staff(Role::Viewer), as_json),
    ]
}

#[derive(Template)]
#[template(path = "migrations/list.html")]
struct ListPage {
    page: Page,
    migrations: Vec<Overview>,
    search: String,
    order: Order<5>,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "migrations/show.html")]
struct MailboxPage {
    page: Page,
    row: Row,
    report: Report,
    totals: Vec<[String; 4]>,
    findings: Vec<[String; 7]>,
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

async fn boards(desk: &Desk) -> Result<Vec<Board>, PageError> {
    let mut all = Board::all(&desk.admin).await?;
    all.retain(|board| desk.scope.includes(&board.key.0));
    Ok(all)
}

async fn visible(desk: &Desk) -> Result<Vec<Overview>, PageError> {
    let mut all = Vec::new();
    for board in boards(desk).await? {
        all.push(board.overview().await?);
    }
    Ok(all)
}

async fn list(Staff { desk, page, .. }: Staff) -> PageResult {
    let migrations = visible(&desk).await?;
    let mut rows: Vec<Row> = migrations.iter().flat_map(|one| one.mailboxes.clone()).collect();
    rows.sort_by_key(|row| (row.phase == Phase::Done, row.problem().is_none()));
    let search = page.query("q").unwrap_or_default().trim().to_lowercase();
    rows.retain(|row| row.assignment.address.to_lowercase().contains(&search));
    let order = Order::new(&page, COLUMNS);
    order.sort(&mut rows, |row| {
        [
            row.assignment.address.as_str().into(),
            row.phase.to_string().as_str().into(),
            row.progress.messages.into(),
            row.progress.bytes.into(),
            row.problem().into(),
        ]
    });
    let (rows, pager) = Pager::slice(&page, rows, PAGE_SIZE);
    render(ListPage { page: page.titled("Migrations"), migrations, search, order, rows, pager })
}

async fn details(desk: &Desk, address: &str) -> Result<Details, PageError> {
    let found = visible(desk).await?.into_iter().filter_map(|one| {
        Some((
            (one.namespace, one.name),
            one.mailboxes.into_iter().find(|row| row.assignment.address == address)?,
        ))
    });
    let (key, row) = found
        .min_by_key(|(_, row)| row.assignment.conflict.is_some())
        .ok_or_else(|| PageError::not_found("No migration selects this mailbox."))?;
    Ok(Board::new(&desk.admin, key).details(row).await?)
}

async fn show(Staff { desk, page, .. }: Staff, Path(address): Path<String>) -> PageResult {
    let details = details(&desk, &address).await?;
    let (totals, mut findings) = (details.totals(), details.findings());
    for problem in details.problems() {
        findings.push(["problem", "", "", "", "", problem.as_str(), ""].map(str::to_owned));
    }
    let Details { row, report, .. } = details;
    let (findings, pager) = Pager::slice(&page, findings, PAGE_SIZE);
    render(MailboxPage {
        page: page.titled(format!("Migration of {address}")),
        row,
        report,
        totals,
        findings,
        pager,
    })
}

async fn as_csv(Staff { desk, .. }: Staff, Path(address): Path<String>) -> PageResult {
    let mut lines = details(&desk, &address).await?.export();
    lines.insert(0, Details::COLUMNS.map(str::to_owned));
    // With a byte order mark, Excel reads it as UTF-8.
    let mut content = "\u{feff}".as_bytes().to_vec();
    content.extend(csv_lines(lines)?);
    Ok(download(&format!("migration-{address}.csv"), "text/csv; charset=utf-8", content))
}

async fn as_json(Staff { desk, .. }: Staff, Path(address): Path<String>) -> PageResult {
    let details = details(&desk, &address).await?;
    Ok(download(
        &format!("migration-{address}.json"),
        "application/json",
        format!("{:#}", serde_json::json!(details)),
    ))
}
