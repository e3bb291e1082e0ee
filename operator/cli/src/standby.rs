//! `quorumail standby`.

use clap::Subcommand;

use crate::{Failure, connect::Target, demote, output::Format, salvage};

#[derive(Debug, Subcommand)]
pub(super) enum StandbyCommand {
    /// On the primary, before a planned switch: stop serving mail, and wait until everything is archived.
    Demote(demote::DemoteArgs),
    /// On a promoted standby: add the mail that only the old primary has. May be repeated.
    Salvage(Box<salvage::SalvageArgs>),
}

pub(super) async fn run(target: &Target, format: Format, command: &StandbyCommand) -> Result<(), Failure> {
    match command {
        StandbyCommand::Demote(args) => demote::run(target, format, args).await,
        StandbyCommand::Salvage(args) => salvage::run(target, format, args).await,
    }
}
