//! The tables of `quorumail migration`.

use quorumail_onboarding::migration::{Board, Overview, Phase, Report, Row};
use serde::Serialize;

use crate::{
    Failure,
    output::{self, Format, bytes, span, table},
};

pub(super) fn plan(format: Format, overview: &Overview) -> Result<(), Failure> {
    let rows = overview.mailboxes.iter().map(|row @ Row { assignment, progress, .. }| {
        [
            assignment.address.clone(),
            assignment.user.clone(),
            progress.folders.to_string(),
            progress.messages.to_string(),
            bytes(progress.bytes),
            row.problem().unwrap_or_default().to_owned(),
        ]
    });
    let total =
        format!("\n{} messages ({}) at {}", overview.messages, bytes(overview.bytes), overview.source);
    output::print(format, overview, |_| {
        table(["MAILBOX", "USER", "FOLDERS", "MESSAGES", "SIZE", "PROBLEM"], rows) + &total
    })
}

pub(super) fn status(format: Format, overview: &Overview) -> Result<(), Failure> {
    let rows = overview.mailboxes.iter().map(|row @ Row { assignment, progress, phase, .. }| {
        [
            assignment.address.clone(),
            phase.to_string(),
            format!("{}/{}", progress.copied, progress.messages),
            bytes(progress.bytes),
            row.problem().unwrap_or_default().to_owned(),
        ]
    });
    let mut total = format!(
        "\n{} of {} messages copied; {} of {} mailboxes done",
        overview.copied,
        overview.messages,
        overview.count(Phase::Done),
        overview.mailboxes.len()
    );
    total.extend(overview.seconds_left.map(|seconds| format!("; about {} left", span(seconds))));
    total.extend(overview.dry_run.then_some("\nnothing is copied while spec.dryRun is set"));
    total.extend(overview.obstacle.as_ref().map(|why| format!("\nnot running: {why}")));
    output::print(format, overview, |_| {
        table(["MAILBOX", "PHASE", "MESSAGES", "SIZE", "PROBLEM"], rows) + &total
    })
}

#[derive(Serialize)]
struct Details<'a> {
    #[serde(flatten)]
    row: &'a Row,
    report: Report,
}

pub(super) async fn details(format: Format, board: &Board, rows: &[&Row]) -> Result<(), Failure> {
    let mut all = Vec::new();
    for row in rows {
        all.push(Details { row, report: board.report(&row.assignment.user).await? });
    }
    let describe = |Details { row: Row { assignment, progress, phase, .. }, report }: &Details<'_>| {
        let mut text = format!(
            "{}: {phase}, {} of {} messages\n",
            assignment.address, progress.copied, progress.messages
        );
        if !report.folders.is_empty() {
            let rows = report.folders.iter().map(|one| {
                [
                    one.name.clone(),
                    one.source.to_string(),
                    one.here.to_string(),
                    one.moved_or_deleted.to_string(),
                    one.missing.to_string(),
                ]
            });
            text += &table(["FOLDER", "SOURCE", "HERE", "MOVED OR DELETED", "MISSING"], rows);
        }
        text.extend(progress.error.iter().chain(&report.problems).map(|problem| format!("{problem}\n")));
        text + "\n"
    };
    output::print(format, &all, |all| all.iter().map(describe).collect())
}
