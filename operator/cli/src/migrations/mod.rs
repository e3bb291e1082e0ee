//! `quorumail migration`.

mod view;

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use clap::{Args, Subcommand};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use quorumail_crds::{Mailbox, mailmigration::CUTOVER_ANNOTATION};
use quorumail_dev::overlay;
use quorumail_onboarding::migration::{Board, JobConfig, Overview, Phase, Row, WAITING_FOR_JOB};
use serde_json::json;

use crate::{Failure, connect::Target, output::Format, progress::Bar};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// For a Job to start, and for the reconciler to see a change.
const START_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Subcommand)]
pub(super) enum MigrationCommand {
    /// Show the size of each mailbox at the source, once it is measured. Exits with 1 if one has a problem.
    Plan(Which),
    /// Show progress, time left and problems.
    Status {
        /// Show all problems of these mailboxes, and the comparison of their folders.
        addresses: Vec<String>,
        #[command(flatten)]
        which: Which,
    },
    /// Deliver here from now on, run a last pass, and compare both sides. Exits with 1 if a message did not come.
    Cutover {
        /// The mailboxes.
        #[arg(required_unless_present = "all")]
        addresses: Vec<String>,
        /// All mailboxes of the migration that are not done.
        #[arg(long, conflicts_with = "addresses")]
        all: bool,
        #[command(flatten)]
        which: Which,
    },
    /// The program of a MailMigration's Job.
    #[command(hide = true)]
    Run { config: PathBuf },
}

#[derive(Debug, Args)]
pub(super) struct Which {
    /// The MailMigration; optional if the cluster has only one.
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    migration: Option<String>,
}

impl Which {
    async fn board(&self, target: &Target) -> Result<Board, Failure> {
        let name = |board: &Board| format!("{}/{}", board.key.0, board.key.1);
        let mut all = Board::all(&Arc::new(target.connect().await?)).await?;
        all.retain(|board| {
            self.migration.as_ref().is_none_or(|wanted| *wanted == board.key.1 || *wanted == name(board))
        });
        match &all[..] {
            [one] => Ok(one.clone()),
            [] => Err(Failure::Failed(
                "the cluster knows no such MailMigration; create it, or see its status".to_owned(),
            )),
            _ => Err(Failure::Usage(format!(
                "use --migration with one of {}",
                all.iter().map(name).collect::<Vec<_>>().join(", ")
            ))),
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, command: &MigrationCommand) -> Result<(), Failure> {
    match command {
        MigrationCommand::Run { config } => run_job(target, config).await,
        MigrationCommand::Plan(which) => {
            let is_measured = |row: &Row| Some(row.progress.folders > 0 || row.problem().is_some());
            let overview = wait(&which.board(target).await?, None, is_measured).await?;
            view::plan(format, &overview)?;
            fail_if_any(
                overview.mailboxes.iter().filter(|row| row.problem().is_some()).count(),
                "with a problem",
            )
        }
        MigrationCommand::Status { addresses, which } => {
            let board = which.board(target).await?;
            let overview = board.overview().await?;
            if addresses.is_empty() {
                view::status(format, &overview)
            } else {
                view::details(format, &board, &named(&overview, addresses)?).await
            }
        }
        MigrationCommand::Cutover { addresses, which, .. } => {
            cut_over(target, format, &which.board(target).await?, addresses).await
        }
    }
}

/// Runs the Job of a MailMigration. With `-`, the configuration is the first line of standard input, and the Job ends
/// when that is closed.
async fn run_job(target: &Target, file: &Path) -> Result<(), Failure> {
    let is_piped = file.as_os_str() == "-";
    quorumail_logging::start(if is_piped { "warn" } else { "info" });
    let text = if is_piped {
        io::stdin().lines().next().transpose().map(Option::unwrap_or_default)
    } else {
        std::fs::read_to_string(file)
    };
    let config: JobConfig = text
        .ok()
        .and_then(|text| serde_json::from_str(&text).ok())
        .ok_or_else(|| Failure::Usage(format!("{} is not the configuration of a Job", file.display())))?;
    let admin = Arc::new(target.connect().await?);
    let closed = async { tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await };
    tokio::select! {
        error = quorumail_migration::run(admin, config) => Err(Failure::Failed(error.to_string())),
        _ = closed, if is_piped => Ok(()),
    }
}

fn fail_if_any(count: usize, what: &str) -> Result<(), Failure> {
    if count == 0 { Ok(()) } else { Err(Failure::Failed(format!("mailboxes {what}: {count}"))) }
}

fn named<'a>(overview: &'a Overview, addresses: &[String]) -> Result<Vec<&'a Row>, Failure> {
    let find = |address: &String| {
        let row = overview.mailboxes.iter().find(|row| row.assignment.address.eq_ignore_ascii_case(address));
        row.ok_or_else(|| {
            Failure::Failed(format!("MailMigration {} does not select {address}", overview.name))
        })
    };
    addresses.iter().map(find).collect()
}

async fn cut_over(
    target: &Target,
    format: Format,
    board: &Board,
    addresses: &[String],
) -> Result<(), Failure> {
    let overview = board.overview().await?;
    let rows = match addresses {
        [] => overview
            .mailboxes
            .iter()
            .filter(|row| row.phase != Phase::Done && row.assignment.conflict.is_none())
            .collect(),
        _ => named(&overview, addresses)?,
    };
    let uncopied = rows
        .iter()
        .find(|row| row.progress.passes == 0)
        .map(|row| format!("the first pass of {} has not ended", row.assignment.address));
    if let Some(why) = overview
        .obstacle
        .clone()
        .or(overview.dry_run.then(|| "the migration is a dryRun".to_owned()))
        .or(uncopied)
    {
        return Err(Failure::Failed(format!("nothing was changed: {why}")));
    }
    let names: BTreeSet<&String> = rows.iter().map(|row| &row.assignment.resource).collect();
    let id = Some(jiff::Timestamp::now().to_string());
    let patch = json!({"metadata": {"annotations": {CUTOVER_ANNOTATION: id}}, "spec": {"delivery": "Local"}});
    if let Some(dir) = &target.dev {
        let edits =
            names.iter().map(|name| (format!("Mailbox/{}/{name}", board.key.0), false, patch.clone()));
        overlay::write_all(dir, edits.collect())?.into_iter().collect::<Result<(), _>>()?;
    } else if target.tls_dir.is_some() {
        return Err(Failure::Usage("a cut-over changes Mailboxes: omit --admin, or use --dev".to_owned()));
    } else {
        let api = Api::<Mailbox>::namespaced(target.api_server().await?.0, &board.key.0);
        for name in &names {
            api.patch(name, &PatchParams::default(), &Patch::Merge(&patch)).await?;
        }
    }
    let overview = wait(board, Some(names.len()), |row| {
        (row.assignment.cutover == id).then_some(row.progress.attempted_cutover == id)
    })
    .await?;
    let rows: Vec<&Row> = overview.mailboxes.iter().filter(|row| row.assignment.cutover == id).collect();
    view::details(format, board, &rows).await?;
    fail_if_any(
        rows.iter().filter(|row| row.phase != Phase::Done).count(),
        "that are not complete, and that the Job tries again",
    )
}

/// Waits until `is_done` is `Some(false)` for no mailbox, and `Some(true)` for as many as `expected`.
async fn wait(
    board: &Board,
    expected: Option<usize>,
    is_done: impl Fn(&Row) -> Option<bool>,
) -> Result<Overview, Failure> {
    let (bar, mut healthy) = (Bar::counting(), Instant::now());
    loop {
        let overview = board.overview().await?;
        let states: Vec<bool> = overview.mailboxes.iter().filter_map(&is_done).collect();
        let (done, total) = (states.iter().filter(|done| **done).count(), expected.unwrap_or(states.len()));
        bar.set(done as u64, total as u64, "mailboxes".to_owned());
        let reverted = (states.len() < total)
            .then_some("a Mailbox was changed back; if Git manages it, cut it over there");
        let result = match overview.obstacle.as_deref().or(reverted) {
            None if done >= total => Ok(overview),
            Some(why)
                if why != WAITING_FOR_JOB && overview.obstacle.is_some()
                    || healthy.elapsed() > START_TIMEOUT =>
            {
                Err(Failure::Failed(why.to_owned()))
            }
            obstacle => {
                healthy = if obstacle.is_none() { Instant::now() } else { healthy };
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        bar.clear();
        return result;
    }
}
