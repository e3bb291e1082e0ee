//! Switches off the settings that an intruder may have left in an account. Each step may be repeated.

use std::{collections::BTreeSet, error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::try_join_all;
use quorumail_access::locale;
use quorumail_access::{
    auto_reply::{self, OutOfOffice},
    data::MailboxData,
    groups::{self, DIRECTORY, Groups},
    mail_settings,
    password_change::Passwords,
    scripts::Scripts,
};
use quorumail_calendars::Audience;
use quorumail_lists::Lists;
use quorumail_locale::{Locale, translate};
use quorumail_proto::admin::SecureAccountResponse;
use quorumail_store::{
    AclChange, HoldCause, MailboxRecord, Op, Rights, mailbox_data::AUTO_REPLY_ENABLED_KEY,
};

use crate::{TIMEOUT, lists::not_done, queue};

/// The time within which a reset ends the sessions on all nodes.
const SESSION_END_DELAY: Duration = Duration::from_secs(2);
/// ACL entries that are revoked at a time.
const CONCURRENT_REVOCATIONS: usize = 32;

/// The settings that a step switched off, in words.
type StepResult = Result<Vec<String>, Box<dyn Error + Send + Sync>>;

/// Runs all steps at once, and again when the last session has ended, since that could still undo them.
pub(super) async fn secure(
    lists: &Lists,
    passwords: &Passwords,
    account: &MailboxRecord,
) -> SecureAccountResponse {
    let (mut report, locale) =
        (SecureAccountResponse::default(), locale::of_mailbox(lists.groups(), account).await);
    tokio::join!(run_steps(lists, account, &mut report), tokio::time::sleep(SESSION_END_DELAY));
    report.failures.clear();
    run_steps(lists, account, &mut report).await;
    report.stopped.sort();
    report.stopped.dedup();
    let (stopped, failures) = (report.stopped.len(), report.failures.len());
    tracing::info!(mailbox = %account.address, stopped, held = report.held, failures, "account secured");
    if stopped > 0 || report.held > 0 {
        let (subject, text) =
            (translate!(locale, "Your account was secured"), notice(&locale, account, &report));
        passwords.notify_in(&locale, account, rand::random(), (&subject, &text), None).await;
    }
    report
}

/// A step that fails does not stop the others.
async fn run_steps(lists: &Lists, account: &MailboxRecord, report: &mut SecureAccountResponse) {
    let groups = lists.groups();
    let data = MailboxData::new(Arc::clone(groups), account);
    let (forwarding, script, reply, acl, requests) = tokio::join!(
        remove_forwarding(groups, account),
        deactivate_script(&data),
        disable_auto_reply(&data, account),
        revoke_acl(groups, account),
        void_member_requests(lists, account),
    );
    for (step, result) in [
        ("remove the forwarding", forwarding),
        ("deactivate the filter script", script),
        ("turn off the out-of-office reply", reply),
        ("end the sharing of folders", acl),
        ("cancel the requests for list members", requests),
    ] {
        match result {
            Ok(stopped) => report.stopped.extend(stopped),
            Err(error) => report.failures.push(format!("failed to {step}: {error}")),
        }
    }
    match queue::hold_outgoing(groups, account, &HoldCause::Secured).await {
        Ok(held) => report.held += held,
        Err(status) => {
            report.failures.push(format!("failed to hold the outgoing mail: {}", status.message()))
        }
    }
}

async fn remove_forwarding(groups: &Groups, account: &MailboxRecord) -> StepResult {
    let Some(forwarding) = mail_settings::get(groups, account.id).await?.forwarding else {
        return Ok(Vec::new());
    };
    mail_settings::change(groups, account.id, |settings| settings.forwarding = None).await?;
    Ok(forwarding.to.iter().map(|to| format!("Forwarding to {to}")).collect())
}

/// Also a script without `redirect`: intruders use rules to hide replies and warnings from the user.
async fn deactivate_script(data: &MailboxData) -> StepResult {
    let scripts = Scripts::new(data.clone());
    let active = scripts.list().await?.into_iter().find(|(_, is_active)| *is_active);
    let Some((name, _)) = active else { return Ok(Vec::new()) };
    scripts.activate(None).await?;
    Ok(vec![format!("Filter script {name:?} (kept, but no longer active)")])
}

async fn disable_auto_reply(data: &MailboxData, account: &MailboxRecord) -> StepResult {
    if data.get(&[AUTO_REPLY_ENABLED_KEY]).await?.is_empty() {
        return Ok(Vec::new());
    }
    // Without the resource's reply, so that this neither reads nor hides it.
    let account = MailboxRecord { auto_reply: None, ..account.clone() };
    let reply = auto_reply::get(data, &account).await?;
    auto_reply::set(data, &account, OutOfOffice { enabled: false, ..reply }).await?;
    Ok(vec!["Out-of-office reply (its text is kept)".to_owned()])
}

/// Entry by entry, because a revoked entry keeps a restore from granting the rights again.
async fn revoke_acl(groups: &Groups, account: &MailboxRecord) -> StepResult {
    groups.directory_is_current().await?;
    let directory = groups.directory();
    let acl = directory.acl(account.id);
    for entries in acl.chunks(CONCURRENT_REVOCATIONS) {
        let mut proposals = Vec::new();
        for entry in entries {
            let (folder, grantee) = (entry.folder, entry.grantee);
            let change = AclChange::Set { folder, grantee, remove: Rights::ALL, add: Rights::NONE };
            let op = Op::ChangeAcl { mailbox: account.id, change };
            proposals.push(groups.propose(DIRECTORY, groups::random_command(), op, Bytes::new(), TIMEOUT));
        }
        try_join_all(proposals).await?;
    }
    let grantees: BTreeSet<_> = acl.iter().map(|entry| entry.grantee).collect();
    let stopped = grantees.into_iter().filter_map(|id| match Audience::of(&directory, account, id) {
        Some(Audience::Organization) => {
            Some("Sharing of calendars or contacts with the organization".to_owned())
        }
        Some(list) => Some(format!("Sharing of calendars or contacts with {list}")),
        None => directory.mailbox(id).map(|user| format!("Sharing of folders with {}", user.address)),
    });
    Ok(stopped.collect())
}

/// An approver who decides later would take them for the user's.
async fn void_member_requests(lists: &Lists, account: &MailboxRecord) -> StepResult {
    let voided =
        lists.void_requests(account).await.map_err(|failure| not_done(failure).message().to_owned())?;
    Ok(voided.iter().map(|entry| format!("Request to add {} to {}", entry.address, entry.list)).collect())
}

fn notice(locale: &Locale, account: &MailboxRecord, report: &SecureAccountResponse) -> String {
    let mut text = translate!(
        locale,
        "Your mailbox {address} was secured, because another person may have used it.\n",
        address = account.address
    );
    if !report.stopped.is_empty() {
        text += &translate!(
            locale,
            "\nThese settings were switched off:\n\n  {settings}\n\n\
             Check each on your account page before you turn it on again.\n\
             Delete any filter rule that you did not create.\n",
            settings = Vec::from_iter(report.stopped.iter().map(|one| locale.phrase(one))).join("\n  ")
        );
    }
    if report.held > 0 {
        text += &translate!(
            locale,
            "\nMail that was waiting to be sent is held. Your mail administrator can release it.\n"
        );
    }
    text
}
