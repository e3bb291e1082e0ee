//! `quorumail node salvage`.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use clap::Args;
use quorumail_client::admin::AdminClient;
use quorumail_message::Address;
use quorumail_restore::restore::{LeftBehind, OldVolume, RestoreProgress, VolumeChoices, VolumeReport};
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};
use tonic::transport::{Channel, Endpoint};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    partition::confirm,
    progress::Bar,
};

/// For the mailnode that reads a retired volume to listen.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const START_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
pub(super) struct NodeSalvageArgs {
    /// The mailnode whose volume is refused, as shown by `status`.
    #[arg(required_unless_present = "volume")]
    node: Option<usize>,
    /// Read this data directory instead, which no mailnode uses any more. Needs the program `mailnode`.
    #[arg(long, value_name = "DIR", conflicts_with = "node")]
    volume: Option<PathBuf>,
    /// Give the mail of an account that cannot be matched to this account of the cluster; repeatable.
    #[arg(long, value_name = "OLD=NEW", value_parser = addresses)]
    account: Vec<(String, String)>,
    /// Also add mail of which it is no longer known whether it was lost or has been deleted since.
    #[arg(long)]
    include_uncertain: bool,
    /// Carry out the plan without asking.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Scratch directory for a copy of the volume's index [default: the system's temporary directory].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

fn addresses(text: &str) -> Result<(String, String), String> {
    let key = |address: &str| Some(address.parse::<Address>().ok()?.key());
    let pair = text.split_once('=').and_then(|(old, new)| key(old).zip(key(new)));
    pair.ok_or_else(|| "expected two addresses, such as old@example.org=new@example.org".to_owned())
}

pub(super) async fn run(target: &Target, format: Format, args: &NodeSalvageArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let (channel, _reader) = match (&args.volume, args.node) {
        (Some(dir), _) => read_retired(dir).await.map(|(channel, reader)| (channel, Some(reader)))?,
        (None, node) => {
            let (node, nodes) = (node.unwrap_or_default(), admin.nodes());
            let missing =
                || Failure::Usage(format!("mailnode {node} does not exist; there are {nodes} mailnodes"));
            (admin.node_channel(node).ok_or_else(missing)?, None)
        }
    };
    let mut choices = VolumeChoices::default();
    (choices.include_uncertain, choices.scratch) = (args.include_uncertain, args.scratch.clone());
    choices.accounts = args.account.iter().cloned().collect();
    let bar = Bar::new();
    let copied = |bytes| bar.set(bytes, 0, "copying the volume's index".to_owned());
    let volume = OldVolume::open(&admin, channel, choices, &copied).await;
    bar.clear();
    let volume = volume?;
    if format == Format::Table || !args.yes {
        let plan = pass(&volume, &admin, false).await?;
        output::print(format, &plan, |plan| text(plan, "To add"))?;
        if args.dry_run {
            return Ok(());
        }
        if !args.yes && plan.mail_count == 0 {
            return verdict(&plan);
        }
        let may_ask = format == Format::Table && io::stdin().is_terminal();
        if !(args.yes || (may_ask && confirm("Add this mail to the cluster?")?)) {
            return Err(Failure::Failed("nothing was changed: use --yes to carry out the plan".to_owned()));
        }
    }
    let result = pass(&volume, &admin, true).await?;
    output::print(format, &result, |result| format!("\n{}", text(result, "Added")))?;
    verdict(&result)
}

async fn pass(volume: &OldVolume, admin: &AdminClient, adds: bool) -> Result<VolumeReport, Failure> {
    let (bar, step) = (Bar::counting(), if adds { "salvaging mailboxes" } else { "comparing mailboxes" });
    let show = |now: RestoreProgress| bar.set(now.mailboxes_done, now.mailboxes, step.to_owned());
    let report = volume.salvage(admin, adds, &show).await;
    bar.clear();
    Ok(report?)
}

/// Starts a mailnode that serves only this directory, and that ends when the returned guard is dropped.
async fn read_retired(dir: &Path) -> Result<(Channel, (Child, tempfile::TempDir)), Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::Failed(format!("failed to read {}: {error}", dir.display()));
    let private =
        tempfile::Builder::new().permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700)).tempdir();
    let private = private.map_err(|error| failed(&error))?;
    let socket = private.path().join("socket");
    let mut command = Command::new(
        quorumail_dev::find_mailnode(None).map_err(|_| failed(&"no program `mailnode` was found"))?,
    );
    command.arg("--exit-with-stdin").arg("--read-volume").args([dir, &socket]).kill_on_drop(true);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().map_err(|error| failed(&error))?;
    let endpoint =
        Endpoint::from_shared(format!("unix://{}", socket.display())).map_err(|error| failed(&error))?;
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match endpoint.connect().await {
            Ok(channel) => return Ok((channel, (child, private))),
            Err(error) if Instant::now() >= deadline => return Err(failed(&error)),
            Err(_) if !matches!(child.try_wait(), Ok(None)) => return Err(failed(&"see the error above")),
            Err(_) => sleep(START_INTERVAL).await,
        }
    }
}

fn verdict(report: &VolumeReport) -> Result<(), Failure> {
    if report.complete {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{} messages were left behind, and there were {} problems; keep the volume, and see docs/how-to/salvage.md",
        report.left_behind_count, report.problem_count
    )))
}

fn text(report: &VolumeReport, action: &str) -> String {
    let section = |title: &str, count: u64, entries: &[LeftBehind]| {
        let line = |entry: &LeftBehind| match entry.examples.join(", ") {
            none if none.is_empty() => format!("  {}: {}: {}\n", entry.owner, entry.kind, entry.count),
            examples => format!("  {}: {}: {} ({examples})\n", entry.owner, entry.kind, entry.count),
        };
        format!("{title}: {count}\n{}", entries.iter().map(line).collect::<String>())
    };
    let mut text = section(action, report.mail_count, &report.mail);
    text += &section("Already in the cluster", report.already_there, &[]);
    text += &section("Deleted or sent since", report.deleted_since_count, &report.deleted_since);
    text += &section("Left behind", report.left_behind_count, &report.left_behind);
    text += &section(
        "Other changes, which are not brought over",
        report.other_changes_count,
        &report.other_changes,
    );
    text.extend(report.problems.iter().map(|problem| format!("Problem: {problem}\n")));
    if report.complete {
        text += "The volume has no further mail that the cluster lacks. Review `quorumail queue list --class held`.\n";
    }
    text
}
