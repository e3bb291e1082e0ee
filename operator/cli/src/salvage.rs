//! `quorumail standby salvage`.

use std::path::PathBuf;

use clap::Args;
use quorumail_restore::{
    location::RepositoryUrl,
    restore::{RestoreProgress, Salvaged, salvage},
};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress::Bar,
    repository::FromArgs,
};

#[derive(Debug, Args)]
pub(super) struct SalvageArgs {
    #[command(flatten)]
    from: FromArgs,
    /// If the archive has a gap: another repository, with the same key and credentials, that holds a later backup of
    /// the old primary.
    #[arg(long, value_name = "REPOSITORY", value_parser = crate::repository::repository_url, requires = "place")]
    final_backup: Option<RepositoryUrl>,
    /// Scratch directory for the backup index [default: the system's temporary directory].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

pub(super) async fn run(target: &Target, format: Format, args: &SalvageArgs) -> Result<(), Failure> {
    let config = args.from.config(target).await?;
    let other = args.final_backup.as_ref().map(|place| args.from.config_at(place)).transpose()?;
    let (admin, bar) = (target.connect().await?, Bar::new());
    let show = |now: RestoreProgress| {
        bar.set(now.bytes, now.total_bytes, format!("{}/{} messages", now.messages, now.total_messages));
    };
    let salvaged = salvage(&admin, (&config, other.as_ref()), args.scratch.as_deref(), &show).await;
    bar.clear();
    let salvaged = salvaged?;
    output::print(format, &salvaged, text)?;
    match (salvaged.restored.problem_count, salvaged.left_behind_count) {
        (0, 0) => Ok(()),
        (0, count) => Err(Failure::Failed(format!(
            "{count} changes on the old primary were left behind; repeat them by hand, or accept their loss"
        ))),
        (count, _) => Err(Failure::Failed(format!("{count} items could not be salvaged; see above"))),
    }
}

fn text(salvaged: &Salvaged) -> String {
    let mut text = crate::restore::text(&salvaged.restored);
    for left in &salvaged.left_behind {
        let examples = match left.examples.join(", ") {
            none if none.is_empty() => none,
            examples => format!(" ({examples})"),
        };
        text += &format!("left behind: {}: {}: {}{examples}\n", left.owner, left.kind, left.count);
    }
    let listed: u64 = salvaged.left_behind.iter().map(|left| left.count).sum();
    if salvaged.left_behind_count > listed {
        text += &format!("left behind: {} more changes\n", salvaged.left_behind_count - listed);
    }
    text + match (salvaged.stopped, salvaged.complete) {
        (true, true) => "the old primary has stopped, and has no further mail or other changes\n",
        (true, false) => "the old primary has stopped; only what is listed above remains on it\n",
        (false, _) if salvaged.forked => {
            "mail that the abandoned history had not backed up or archived is lost\n"
        }
        (false, _) => {
            "the old primary may have more mail; if it returns, let it archive and run this again\n"
        }
    }
}
