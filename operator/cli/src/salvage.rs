//! `quorumail standby salvage`.

use std::path::PathBuf;

use clap::Args;
use quorumail_restore::{
    Place,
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
    #[arg(long, value_name = "REPOSITORY")]
    final_backup: Option<Place>,
    /// Scratch directory for the backup index [default: the system's temporary directory].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

pub(super) async fn run(target: &Target, format: Format, args: &SalvageArgs) -> Result<(), Failure> {
    let config = args.from.config()?;
    let other = args.final_backup.as_ref().map(|place| args.from.config_at(place)).transpose()?;
    let (admin, bar) = (target.connect().await?, Bar::new());
    let show = |now: RestoreProgress| {
        bar.set(now.bytes, now.total_bytes, format!("{}/{} messages", now.messages, now.total_messages));
    };
    let salvaged = salvage(&admin, (&config, other.as_ref()), args.scratch.as_deref(), &show).await;
    bar.clear();
    let salvaged = salvaged?;
    output::print(format, &salvaged, text)?;
    match salvaged.restored.problem_count {
        0 => Ok(()),
        count => Err(Failure::Failed(format!("{count} items could not be salvaged; see above"))),
    }
}

fn text(salvaged: &Salvaged) -> String {
    let outlook = match salvaged.complete {
        true => "the old primary has stopped, and has no further mail\n",
        false => "the old primary may have more mail; if it returns, let it archive and run this again\n",
    };
    crate::restore::text(&salvaged.restored) + outlook
}
