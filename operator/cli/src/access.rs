//! `quorumail mailbox access` and `quorumail mailbox secure`.

use std::sync::Arc;

use clap::Args;
use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_desk::{
    Desk, DeskError,
    access::{self, AccessEntry, AccountAccess},
    accounts,
    list_additions::{self, Addition, ListAdditions},
};
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    deleted::When,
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
    /// Also remove the members and sender rules that the account has added to mailing lists from this time on: a
    /// timestamp such as 2026-11-25T17:48:00Z, or an age such as 3d.
    #[arg(long, value_name = "WHEN")]
    undo_lists_since: Option<When>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AccessReport {
    #[serde(flatten)]
    access: AccountAccess,
    /// `None` if they cannot be read.
    list_additions: Option<ListAdditions>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SecureReport<'a> {
    address: &'a str,
    password: &'a str,
    expires: Timestamp,
    notified: bool,
    stopped: &'a [String],
    held: u32,
    failures: &'a [String],
    remaining: Option<&'a [AccessEntry]>,
    undone: &'a [Addition],
    list_additions: Option<&'a ListAdditions>,
}

pub(super) async fn show(target: &Target, format: Format, args: &AccessArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let access = access::lookup(&admin, None, args.address.trim()).await?;
    accounts::lookup(&admin, &access.address).await?;
    let list_additions = list_additions::lookup(&admin, None, &access.address).await.ok();
    output::print(format, &AccessReport { access, list_additions }, |report| {
        let lists = additions_text(report.list_additions.as_ref(), &report.access.address);
        let own = table(&report.access);
        if lists.is_empty() { own } else { format!("{}\n\n{}", own.trim_end(), lists.trim_end()) }
    })
}

/// Whole lines; empty if there is nothing to check.
fn additions_text(additions: Option<&ListAdditions>, address: &str) -> String {
    let Some(additions) = additions else { return "Added to mailing lists: unknown\n".to_owned() };
    let mut text = String::new();
    if !additions.entries.is_empty() {
        let rows = additions.entries.iter().map(|one| {
            [
                format!("{}{}", one.address, if one.outside { " (external)" } else { "" }),
                one.role().to_owned(),
                one.list.clone(),
                one.added_at.map(|at| format!("{at:.0}")).unwrap_or_default(),
            ]
        });
        text += &format!(
            "Added to mailing lists by this account, and still in force:\n{}\n  To remove them, run `quorumail \
             mailbox secure {address} --undo-lists-since WHEN`.\n",
            output::table(["WHO", "AS", "LIST", "ADDED"], rows).trim_end()
        );
    }
    for (list, count) in additions.unattributed_counts() {
        text += &format!(
            "Members of {list} whom this account may have added: {count}; see `quorumail list members {list}`.\n"
        );
    }
    if !additions.complete {
        text += "(more were added than can be listed)\n";
    }
    text
}

/// Removes what the account has added to lists from `since` on, in Unix milliseconds, and returns it.
async fn undo_additions(
    admin: &AdminClient,
    desk: Option<&Desk>,
    address: &str,
    since: i64,
) -> Result<Vec<Addition>, DeskError> {
    let mut recent = list_additions::lookup(admin, desk, address).await?.entries;
    recent.retain(|one| one.added_at.is_some_and(|at| at.as_millisecond() >= since));
    list_additions::undo(admin, desk, &crate::actor(), &recent).await?;
    Ok(recent)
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
    let since = args.undo_lists_since.as_ref().map(|when| when.millis(Timestamp::now()));
    let mut secured = access::secure(&admin, desk.as_ref(), &crate::actor(), address, turn_off_totp).await?;
    let mut undone = Vec::new();
    if let Some(since) = since {
        match undo_additions(&admin, desk.as_ref(), address, since).await {
            Ok(removed) => undone = removed,
            Err(error) => secured.failures.push(format!("failed to undo the additions to lists: {error}")),
        }
        secured.remaining = access::lookup(&admin, desk.as_ref(), address).await.ok();
        secured.list_additions = list_additions::lookup(&admin, desk.as_ref(), address).await.ok();
    }
    let report = SecureReport {
        address,
        password: &secured.issued.password,
        expires: secured.issued.expires,
        notified: secured.issued.notified,
        stopped: &secured.stopped,
        held: secured.held,
        failures: &secured.failures,
        remaining: secured.remaining.as_ref().map(|access| access.entries.as_slice()),
        undone: &undone,
        list_additions: secured.list_additions.as_ref(),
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
    text.extend(
        report
            .undone
            .iter()
            .map(|one| format!("Removed from {}: {} {}\n", one.list, one.role(), one.address)),
    );
    text += &format!("Messages held: {held}\n");
    if *held > 0 {
        text += &format!("  Review them, then run `quorumail queue release|delete --sender {address}`.\n");
    }
    let lists = additions_text(report.list_additions, address);
    text += &lists;
    match remaining {
        Some(access) if access.entries.is_empty() && !lists.is_empty() => {
            text + "Other remaining access: none"
        }
        Some(access) if access.entries.is_empty() => text + "Remaining access: none",
        Some(access) => format!("{text}Remaining access:\n{}", table(access)),
        None => format!("{text}Remaining access: unknown; run `quorumail mailbox access {address}`"),
    }
}
