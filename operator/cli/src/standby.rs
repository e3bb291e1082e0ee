//! `quorumail standby`.

use clap::Subcommand;

use crate::{
    Failure,
    connect::Target,
    demote,
    output::{self, Format},
    recovery_status, rolled_back, salvage,
};

#[derive(Debug, Subcommand)]
pub(super) enum StandbyCommand {
    /// Show the lag of a standby, or the progress of a recovery, a promotion or the copy-back.
    Status(recovery_status::StatusArgs),
    /// Promote mailnodes that are run by hand (--admin). Otherwise, set spec.standby.promote in the MailCluster.
    Promote {
        /// Give every folder a new UIDVALIDITY, so that IMAP clients download all mail again.
        #[arg(long)]
        new_uid_validity: bool,
    },
    /// On the primary, before a planned switch: stop serving mail, and wait until everything is archived.
    Demote(demote::DemoteArgs),
    /// On a promoted standby: add the mail that only the old primary has. May be repeated.
    Salvage(Box<salvage::SalvageArgs>),
    /// After all volumes returned to a snapshot: begin a new history, so that clients do not mistake new mail for lost mail.
    RolledBack(Box<rolled_back::RolledBackArgs>),
}

pub(super) async fn run(target: &Target, format: Format, command: &StandbyCommand) -> Result<(), Failure> {
    match command {
        StandbyCommand::Status(args) => recovery_status::run(target, format, args).await,
        StandbyCommand::Promote { new_uid_validity } => promote(target, format, *new_uid_validity).await,
        StandbyCommand::Demote(args) => demote::run(target, format, args).await,
        StandbyCommand::Salvage(args) => salvage::run(target, format, args).await,
        StandbyCommand::RolledBack(args) => rolled_back::run(target, format, args).await,
    }
}

async fn promote(target: &Target, format: Format, new_uid_validity: bool) -> Result<(), Failure> {
    if target.admin.is_empty() {
        // Otherwise the MailCluster would still describe a standby.
        let advice =
            "set spec.standby.promote: true in the MailCluster instead; this command is for --admin only";
        return Err(Failure::Usage(advice.to_owned()));
    }
    let responses = target.connect().await?.promote_standby(new_uid_validity).await;
    // One node is enough: the others learn of the request from it.
    responses.into_iter().reduce(Result::or).transpose()?;
    output::print(format, &serde_json::json!({ "requested": true }), |_| {
        "requested the promotion; `quorumail standby status --wait active` shows the progress".to_owned()
    })
}
