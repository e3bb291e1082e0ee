//! `quorumail mailbox access` and `quorumail mailbox secure`.

use std::sync::Arc;

use clap::Args;
use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_desk::{
    access::{self, AccessEntry, AccountAccess},
    accounts,
};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Args)]
pub(super) struct AccessArgs {
    /// Address or alias of the mailbox.
    address: String,
}

#[derive(Debug, Args)]
pub(super) struct SecureArgs {
    /// Address of the mailbox.
    address: String,
    /// Also turn off two-step verification, if the intruder may have set it up.
    #[arg(long)]
    turn_off_totp: bool,
}

#[derive(Serialize)]
struct SecureReport<'a> {
    address: &'a str,
    password: &'a str,
    expires: Timestamp,
    notified: bool,
    stopped: &'a [String],
    held: u32,
    failures: &'a [String],
    remaining: Option<&'a [AccessEntry]>,
}

pub(super) async fn show(target: &Target, format: Format, args: &AccessArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let access = access::lookup(&admin, None, args.address.trim()).await?;
    accounts::lookup(&admin, &access.address).await?;
    output::print(format, &access, table)
}

fn table(access: &AccountAccess) -> String {
    if access.entries.is_empty() {
        return format!("only its own login can read the mail of {} or send as it", access.address);
    }
    let rows = access.entries.iter().map(|entry| {
        [
            format!("{}{}", entry.holder(), if entry.outside { " (external)" } else { "" }),
            entry.ability().to_owned(),
            entry.detail.clone(),
            if entry.set_by_user { "user" } else { "resource" }.to_owned(),
            entry.through.clone().unwrap_or_default(),
        ]
    });
    let rest = if access.complete { "" } else { "(more have access than can be listed)" };
    output::table(["WHO", "CAN", "HOW", "SET BY", "THROUGH"], rows) + rest
}

/// Warns after a password reset of the access that it did not end.
pub(super) async fn warn_of_remaining(admin: &AdminClient, address: &str) {
    if let Some(access) =
        access::lookup(admin, None, address).await.ok().filter(AccountAccess::outlasts_reset)
    {
        eprintln!(
            "warning: others keep access; if the account was stolen, run `quorumail mailbox secure {address}`"
        );
        eprintln!("{}", table(&access));
    }
}

pub(super) async fn secure(target: &Target, format: Format, args: &SecureArgs) -> Result<(), Failure> {
    let desk = target.find_desk().await?;
    let (account, admin) = match &desk {
        Some(desk) => (accounts::find(desk, &args.address).await?, Arc::clone(&desk.admin)),
        None => {
            let admin = target.connect().await?;
            (accounts::lookup(&admin, &args.address).await?, Arc::new(admin))
        }
    };
    let (address, turn_off_totp) = (account.address.as_str(), args.turn_off_totp && account.has_totp);
    eprintln!("securing {address}");
    let secured = access::secure(&admin, desk.as_ref(), &crate::actor(), address, turn_off_totp).await?;
    let report = SecureReport {
        address,
        password: &secured.issued.password,
        expires: secured.issued.expires,
        notified: secured.issued.notified,
        stopped: &secured.stopped,
        held: secured.held,
        failures: &secured.failures,
        remaining: secured.remaining.as_ref().map(|access| access.entries.as_slice()),
    };
    output::print(format, &report, |report| summary(report, secured.remaining.as_ref()))?;
    if account.has_totp && !turn_off_totp {
        eprintln!(
            "note: two-step verification stays on; if the user did not set it up, repeat with --turn-off-totp"
        );
    }
    if secured.failures.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!("{}; repeat the command", secured.failures.join("; "))))
}

fn summary(report: &SecureReport<'_>, remaining: Option<&AccountAccess>) -> String {
    let SecureReport { address, password, expires, held, .. } = report;
    let mut text = format!("One-time password: {password} (for /account/, until {expires:.0})\n");
    text += "Ended: all sessions and app passwords\n";
    text.extend(report.stopped.iter().map(|setting| format!("Switched off: {setting}\n")));
    text += &format!("Messages held: {held}\n");
    if *held > 0 {
        text += &format!("  Review them, then run `quorumail queue release|delete --sender {address}`.\n");
    }
    match remaining {
        Some(access) if access.entries.is_empty() => text + "Remaining access: none",
        Some(access) => format!("{text}Remaining access:\n{}", table(access)),
        None => format!("{text}Remaining access: unknown; run `quorumail mailbox access {address}`"),
    }
}
