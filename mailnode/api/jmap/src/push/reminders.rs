//! Calendar reminders: `Reminder/get` for an open client, and push messages and mail for a user who is not connected.
//!
//! What was sent is recorded afterwards. A new leader may therefore repeat a mail's command, which applies once, or a
//! push, which replaces the first one on the device.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorumail_access::locale;
use quorumail_access::{
    data::MailboxData,
    groups::{self, CommandFailure, Groups, INBOX},
};
use quorumail_calendars::{
    Account, now,
    upcoming::{Check, MAX_DELAY, Reminder, Scope},
};
use quorumail_compose::{Message, Part};
use quorumail_events::{Generated, Stored};
use quorumail_locale::translate;
use quorumail_store::{
    CommandId, Flags, MailboxId, MailboxRecord, Op, QueueId,
    mailbox_data::{PUSH_KEY, SETTINGS_KEY},
};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{
    ServerKey, sender,
    subscriptions::{Subscription, Subscriptions},
};
use crate::{
    Jmap,
    account::account_id,
    args::{Args, MethodResult},
    call::Call,
    error::MethodError,
    records,
    settings::Get,
};

/// Our type of push message. It is no state, and a subscription must name it.
pub(super) const TYPE: &str = "Reminder";
const SENT_KEY: &str = "state/jmap/reminded";
/// Mails and pushes within the time for which they are remembered.
const MAX_SENT: usize = 200;
const RETRY_SECONDS: i64 = 20;
const TIMEOUT: Duration = Duration::from_secs(10);

/// The times of recent reminders, by their ids and `mail` or the id of a subscription.
type Sent = BTreeMap<String, i64>;

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let Get { account_id } = args.parse()?;
    call.require_own_account(&account_id).await?;
    let account = Account::new(&call.jmap.groups, call.user.account.clone())?;
    let upcoming = account.upcoming(Scope::Display, now()).await?;
    Ok(json!({"accountId": account_id, "list": upcoming.list}))
}

/// In Unix seconds. A jump of the clock would skip the reminders that it passes.
pub(crate) fn due_time() -> i64 {
    groups::due_time().0.div_euclid(1000)
}

/// Sends the user's due reminders, and stores when more are due. `turns` limits the mailboxes that are read at a time.
pub(crate) async fn send(jmap: &Jmap, id: MailboxId, turns: &Semaphore) -> Result<(), MethodError> {
    let turn = turns.acquire().await;
    // Otherwise a suspension or the end of a session could be missed.
    jmap.groups.directory_is_current().await.map_err(|_| MethodError::unavailable())?;
    let user = jmap.groups.directory().mailbox(id).ok_or_else(MethodError::unavailable)?;
    let account = Account::new(&jmap.groups, Arc::clone(&user))?;
    let check = Check::begin(&account).await?;
    if user.suspended {
        return Ok(check.finish(Some(due_time())).await?);
    }
    let data = MailboxData::new(Arc::clone(&jmap.groups), &user);
    let wants_mail = records::read::<Value>(&data, SETTINGS_KEY).await?.0["mailReminders"] == true;
    let (mut devices, _) = records::read::<Subscriptions>(&data, PUSH_KEY).await?;
    devices.retain(|_, one| one.wants_reminders() && one.is_live(jmap, user.id));
    let (scope, now) = (if wants_mail || !devices.is_empty() { Scope::All } else { Scope::Mail }, due_time());
    let mut upcoming = account.upcoming(scope, now).await?;
    let next = upcoming.next(now);
    upcoming.list.retain(|reminder| reminder.at <= now);
    drop(turn);

    let (mut sent, _) = records::read::<Sent>(&data, SENT_KEY).await?;
    // Twice as long as needed, because the next leader's clock may be behind.
    let oldest = now - 2 * MAX_DELAY;
    sent.retain(|_, at| *at > oldest);
    let mut failed: Vec<String> = Vec::new();
    // Before a migration's cut-over, the old server still sends these mails.
    let takes_mail =
        user.permissions.receive && jmap.groups.directory().legacy_route(&user.address).is_none();
    for reminder in &upcoming.list {
        let mut channels: Vec<String> = devices.keys().cloned().collect();
        if (wants_mail || reminder.is_mail) && takes_mail {
            channels.insert(0, "mail".to_owned());
        }
        for channel in channels {
            let key = format!("{} {channel}", reminder.id);
            if sent.contains_key(&key) || failed.contains(&channel) {
                continue;
            } else if sent.len() >= MAX_SENT {
                tracing::info!(mailbox = %user.address, "too many reminders; dropping the others");
                return Ok(check.finish(next).await?);
            }
            let is_done = match devices.get(&channel) {
                Some(device) => push(jmap, &user, &data, device, reminder).await?,
                None => mail(jmap, &user, reminder).await,
            };
            if !is_done {
                tracing::info!(mailbox = %user.address, channel, "failed to send a reminder; will retry");
                failed.push(channel);
                continue;
            }
            sent = records::update(&data, SENT_KEY, |all: &mut Sent| {
                all.retain(|_, at| *at > oldest);
                all.insert(key.clone(), reminder.at);
                all.clone()
            })
            .await?;
        }
    }
    let retry = (!failed.is_empty()).then_some(now + RETRY_SECONDS);
    Ok(check.finish(next.into_iter().chain(retry).min()).await?)
}

/// Returns false if it is worth a retry.
async fn push(
    jmap: &Jmap,
    user: &MailboxRecord,
    data: &MailboxData,
    device: &Subscription,
    reminder: &Reminder,
) -> Result<bool, MethodError> {
    let message = json!({"@type": TYPE, "accountId": account_id(user), "id": reminder.id});
    // RFC 8030 5.2, 5.3: a sleeping device gets it at once, and one that is offline for long does not.
    let (key, ttl) = (ServerKey::of(data).await?, (reminder.at + MAX_DELAY - now()).max(0).to_string());
    let status =
        sender::post(jmap, &key, device, &message, &[("ttl", ttl.as_str()), ("urgency", "high")]).await;
    Ok(status.is_some_and(|status| {
        status.is_success() || matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE)
    }))
}

/// Returns false if it is worth a retry. The message goes straight to the INBOX, so no rule can send it elsewhere.
async fn mail(jmap: &Jmap, user: &MailboxRecord, reminder: &Reminder) -> bool {
    if !jmap.has_room_for(user) {
        return false;
    }
    let hash = quorumail_text::content_hash(format!("reminder {} {}", user.id.0, reminder.id).as_bytes());
    let locale = locale::of_mailbox(&jmap.groups, user).await;
    let (id, now, time) = (QueueId(u128::from_be_bytes(hash)), groups::now(), reminder.start_in(&locale));
    let title =
        if reminder.title.is_empty() { translate!(locale, "(no title)") } else { reminder.title.clone() };
    let mut text = translate!(locale, "{title}\n\nWhen: {time}\n", title, time);
    if !reminder.location.is_empty() {
        text += &translate!(locale, "Where: {place}\n", place = reminder.location);
    }
    let message = Message::notice(&translate!(locale, "Calendar"), &jmap.hostname, &user.address, id)
        .subject(translate!(locale, "Reminder: {title}", title))
        .finish(now.0, Part::encoded_text("text/plain", &text));
    let append = Op::Append {
        mailbox: user.id,
        folder: INBOX.to_owned(),
        flags: Flags::new(),
        internal_date: now,
        quota: user.quota,
    };
    let group = Groups::group(user.partition);
    match jmap.groups.propose(group, CommandId(id.0), append, message.into(), TIMEOUT).await {
        Ok(_) => {
            let (id, mailbox) = (id.to_string(), user.address.to_string());
            Generated { id: id.clone(), parent: None, cause: "reminder", to: vec![mailbox.clone()] }.record();
            Stored { id, mailbox, folder: INBOX.to_owned(), reason: String::new() }.record();
        }
        Err(CommandFailure::Refused(refusal)) => {
            tracing::info!(mailbox = %user.address, %refusal, "a reminder was not stored");
        }
        Err(CommandFailure::Unavailable(_)) => return false,
    }
    true
}
