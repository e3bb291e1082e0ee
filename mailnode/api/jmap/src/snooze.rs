//! `Snooze/get` and `Snooze/set`: the times at which emails return from the folder `Snoozed` to the INBOX.
//!
//! The client moves them there. An email that has left that folder by its time stays where it is.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use quorumail_access::{
    emails::{Email, keyword_flag},
    groups::{self, INBOX},
    mailbox::{Edit, FolderKey, MailboxError},
};
use quorumail_store::{Timestamp, Uid, mailbox_data::SNOOZED_KEY};
use serde::Deserialize;
use serde_json::json;

use crate::{
    account::Account,
    args::{Args, MethodResult},
    call::Call,
    dates,
    email::stored,
    error::MethodError,
    limits::MAX_OBJECTS_IN_SET,
    records,
    settings::Get,
};

const FOLDER: &str = "Snoozed";
const MAX_SNOOZED: usize = 2000;

/// By email id.
type Times = BTreeMap<String, Timestamp>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Set {
    account_id: String,
    email_ids: Vec<String>,
    until: String,
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Get { account_id } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let (times, _) = records::read::<Times>(&call.mailbox.data(), SNOOZED_KEY).await?;
    let until: BTreeMap<_, _> = times.into_iter().map(|(id, at)| (id, dates::format(at))).collect();
    Ok(json!({"accountId": account_id, "until": until}))
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Set { account_id, email_ids, until } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let until =
        dates::parse(&until).ok_or_else(|| MethodError::invalid_arguments("until must be a UTCDate"))?;
    if email_ids.len() > MAX_OBJECTS_IN_SET {
        return Err(MethodError::too_large(format!(
            "at most {MAX_OBJECTS_IN_SET} messages can be snoozed at once"
        )));
    }
    let (_, emails) = stored::locate(&call.account(&account_id).await?, &email_ids).await?;
    let add = |times: &mut Times| {
        if times.len() + emails.len() > MAX_SNOOZED {
            return Err(MethodError::too_large(format!("at most {MAX_SNOOZED} messages can be snoozed")));
        }
        times.extend(emails.iter().flatten().map(|email| (email.id.clone(), until)));
        Ok(json!({"accountId": account_id}))
    };
    records::update(&call.mailbox.data(), SNOOZED_KEY, add).await?
}

/// Returns the emails that are due to the INBOX. The result is the time until the next one is.
pub(crate) async fn wake(account: &Account) -> Result<Option<Duration>, MailboxError> {
    let (data, now) = (account.mailbox.data(), groups::now());
    let (times, _) = records::read::<Times>(&data, SNOOZED_KEY).await?;
    let due: Vec<String> = times
        .iter()
        .filter(|(_, at)| **at <= now)
        .map(|(id, _)| id.clone())
        .take(MAX_OBJECTS_IN_SET)
        .collect();
    if due.is_empty() {
        return Ok(times.values().min().map(|next| Duration::from_millis(next.0.abs_diff(now.0))));
    }
    let folder = account.folders.iter().find(|folder| folder.path == FOLDER).map(|folder| folder.folder.id);
    let mut emails: Vec<Email> = stored::locate(account, &due).await?.1.into_iter().flatten().collect();
    emails.sort_by_key(|email| std::cmp::Reverse(email.received));
    let mut threads = HashSet::new();
    for email in &emails {
        for place in email.places.iter().filter(|place| Some(place.folder) == folder) {
            let is_done = threads.insert(&email.thread_id)
                && match arrive_again(account, email, place.folder, place.uid).await {
                    Err(MailboxError::Unreadable | MailboxError::OverQuota) => false,
                    result => result.map(|()| true)?,
                };
            if !is_done {
                account.mailbox.copy(place.folder, &[place.uid], INBOX, true).await?;
            }
        }
    }
    records::update(&data, SNOOZED_KEY, |times: &mut Times| {
        times.retain(|id, at| *at > now || !due.contains(id))
    })
    .await?;
    Ok(Some(Duration::ZERO))
}

/// Replaces a message by an unread one with the current time, so that clients list it first.
async fn arrive_again(
    account: &Account,
    email: &Email,
    folder: FolderKey,
    uid: Uid,
) -> Result<(), MailboxError> {
    let (inbox, size) =
        (account.folder_by_role("inbox").ok_or(MailboxError::NonExistent)?, email.size as usize);
    let _memory = account.jmap.memory().replicate(size, 2).await.map_err(|_| MailboxError::Unavailable)?;
    let raw = stored::read(account, email, 0..size).await?.ok_or(MailboxError::NonExistent)?;
    let mut flags = stored::flags(email);
    flags.remove(&keyword_flag("$seen"));
    account
        .mailbox
        .append_replacing(
            vec![(folder, uid, Edit::Supersede)],
            [inbox.folder.id].into(),
            flags,
            groups::now(),
            raw,
        )
        .await
}
