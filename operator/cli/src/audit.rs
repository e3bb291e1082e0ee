//! `quorumail audit`.

use clap::Args;
use jiff::Timestamp;
use quorumail_desk::audit::{self, Entry, Filter};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    deleted::When,
    output::{self, Format},
};

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Only entries whose actor contains this text.
    #[arg(long, value_name = "TEXT")]
    actor: Option<String>,
    /// Only entries whose action contains this text, such as ticket or login.
    #[arg(long, value_name = "TEXT")]
    action: Option<String>,
    /// Only entries whose target or detail contains this text.
    #[arg(long = "target", value_name = "TEXT")]
    object: Option<String>,
    /// Only entries from this time on: a timestamp such as 2026-11-25T17:48:00Z, or an age such as 2h.
    #[arg(long, value_name = "WHEN")]
    since: Option<When>,
    /// Only entries before this time.
    #[arg(long, value_name = "WHEN")]
    until: Option<When>,
    /// Maximum number of entries; the newest are shown.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    /// Print CSV for a spreadsheet.
    #[arg(long, conflicts_with = "output")]
    csv: bool,
}

#[derive(Serialize)]
struct Trail {
    entries: Vec<Entry>,
    /// Whether older entries may match too.
    more: bool,
}

pub(super) async fn run(target: &Target, format: Format, args: &AuditArgs) -> Result<(), Failure> {
    let now = Timestamp::now();
    let time = |when: &When| Timestamp::from_millisecond(when.millis(now)).unwrap_or(Timestamp::UNIX_EPOCH);
    let filter = Filter {
        actor: args.actor.clone().unwrap_or_default(),
        action: args.action.clone().unwrap_or_default(),
        target: args.object.clone().unwrap_or_default(),
        since: args.since.as_ref().map(time),
        until: args.until.as_ref().map(time),
    };
    let (desk, limit) = (target.desk().await?, args.limit as usize);
    let (mut entries, mut after) = (Vec::new(), None);
    loop {
        let results = audit::search(&desk, &filter, after.as_deref(), limit - entries.len()).await?;
        entries.extend(results.entries);
        after = results.stopped_at.map(|entry| entry.id);
        if after.is_none() || entries.len() >= limit {
            break;
        }
    }
    let trail = Trail { entries, more: after.is_some() };
    if trail.more && format == Format::Table {
        eprintln!("older entries may match too; use --limit or --until");
    }
    if args.csv {
        let csv = audit::CSV_HEADER.to_owned() + &String::from_utf8_lossy(&audit::csv_rows(&trail.entries)?);
        return output::line(csv.trim_end_matches('\n'));
    }
    output::print(format, &trail, table)
}

fn table(trail: &Trail) -> String {
    if trail.entries.is_empty() {
        return "no entries found".to_owned();
    }
    let row = |entry: &Entry| {
        let time = format!("{:.0}", entry.at);
        [&time, &entry.actor, &entry.action, &entry.target, &entry.detail]
            .map(|text| text.replace(char::is_control, " "))
    };
    output::table(["TIME", "ACTOR", "ACTION", "TARGET", "DETAIL"], trail.entries.iter().map(row))
}
