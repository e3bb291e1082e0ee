//! Connects calendars to mail: applies the invitations that are delivered, and sends those that wait in an outbox.
//!
//! The leader of a mailbox's partition sends them. Each has a fixed queue id, so the next leader repeats none. It
//! also deletes what has expired in the trash.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, stream};
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX};
use quorumail_access::locale;
use quorumail_authentication::from;
use quorumail_calendars::{
    Account, Error, failures, incoming,
    outbox::{self, Mail},
    trash,
};
use quorumail_compose::{Message, Part};
use quorumail_consensus::GroupId;
use quorumail_lists::{
    author::{logged_in, proven_organizer},
    token,
};
use quorumail_locale::{Locale, translate};
use quorumail_message::Address;
use quorumail_polling::poll_pause;
use quorumail_quarantine::review::is_held_by_rule;
use quorumail_screening::{Assessment, assessment, marks};
use quorumail_store::{
    Change, CommandId, Flags, ListRecord, MailboxFeed, MailboxId, MailboxRecord, Op, Query, QueueClass,
    QueueId, QueueRecipient, Quota, RecordQuery, Reply,
    mailbox_data::{self, INVITATION_OUTBOX_PREFIX},
};
use tokio::{sync::broadcast::error::TryRecvError, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{Pipeline, local::LocalDelivery};

/// How often changes are collected. Polling spares each delivery the wake-up of a task.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest time between two searches of all mailboxes that make up for missed notifications.
const RESCAN_INTERVAL: Duration = Duration::from_secs(15);
/// Between two such searches that nothing else has caused. They find the expired items of a trash.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// For all messages of one page of an outbox, because the other mailboxes wait meanwhile.
const FIRST_ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(5);
const FIRST_ATTEMPT_INTERVAL: Duration = Duration::from_millis(25);
const MAILBOXES_AT_ONCE: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A quick test for whether [`receive`] may have something to do.
pub(crate) fn may_apply(delivery: &LocalDelivery<'_>) -> bool {
    is_bounce(delivery) || incoming::may_schedule(&delivery.message)
}

fn is_bounce(delivery: &LocalDelivery<'_>) -> bool {
    delivery.reverse_path.is_none() && failures::may_be_bounce(&delivery.message)
}

/// The list whose copy for this member a message is.
fn posted_to(groups: &Groups, delivery: &LocalDelivery<'_>) -> Option<Arc<ListRecord>> {
    let directory = groups.directory();
    directory
        .sending_list(delivery.reverse_path?, |list| token::is_copy(list, delivery.id, delivery.recipient))
        .or_else(|| crate::list_mail::copying_group(&directory, delivery))
        .map(|list| crate::list_mail::outermost(&directory, &delivery.message).unwrap_or(list))
}

/// Whether a list's copy carries the proof that its author, one of our mailboxes, logged in to post it.
fn proves_login(groups: &Groups, mailbox: &MailboxRecord, message: &[u8]) -> bool {
    let directory = groups.directory();
    logged_in(message).is_some_and(|author| {
        directory.owner(&author).or_else(|| directory.subaddress_owner(&author)).is_some()
            && !directory.is_hidden_from(&author, &mailbox.address)
    })
}

/// The author of a scheduling message in a mailbox, if the cluster authenticated them when it accepted the message.
pub fn proven_author(groups: &Groups, mailbox: &MailboxRecord, message: &[u8]) -> Option<String> {
    if let Some(organizer) = proven_organizer(message) {
        return Some(organizer.key());
    }
    // Imported mail keeps the fields that its sender wrote, below the Received field of the other server.
    let is_assessed = marks::own_values(message, assessment::FIELD).next().is_some();
    let is_proven = (is_assessed && Assessment::of_message(message).author_authenticated)
        || proves_login(groups, mailbox, message);
    let mut authors = from::authors(message).ok()?;
    authors.pop().filter(|_| is_proven && authors.is_empty())
}

/// Applies a delivered message to the mailbox's calendars, if it is a scheduling message from an authenticated author
/// or the bounce of one.
pub(crate) async fn receive(
    groups: &Arc<Groups>,
    delivery: &LocalDelivery<'_>,
) -> Result<(), CommandFailure> {
    let LocalDelivery { mailbox, message, .. } = delivery;
    let Ok(account) = Account::new(groups, Arc::new(MailboxRecord::clone(mailbox))) else { return Ok(()) };
    let result = if is_bounce(delivery) {
        failures::bounced(&account, message.clone()).await
    } else {
        let authors = from::authors(message).unwrap_or_default();
        let [author] = &authors[..] else { return Ok(()) };
        let list = posted_to(groups, delivery);
        let organizer =
            list.as_ref().and_then(|_| proven_organizer(message)).map(|organizer| organizer.key());
        let is_proven = organizer.is_some()
            || Assessment::of_message(message).author_authenticated
            || (list.is_some() && proves_login(groups, mailbox, message));
        if !is_proven {
            return Ok(());
        }
        incoming::receive_through(&account, organizer.as_ref().unwrap_or(author), list, message.clone()).await
    };
    match result {
        Err(Error::Unavailable) => return Err(CommandFailure::Unavailable(Error::Unavailable.to_string())),
        Err(error) => {
            tracing::info!(mailbox = %mailbox.address, %error, "an invitation was not applied to the calendar")
        }
        Ok(()) => {}
    }
    Ok(())
}

/// Sends the invitations of the mailboxes that this node leads, until it is cancelled.
pub async fn run(pipeline: Arc<Pipeline>, stop: CancellationToken) {
    let groups = &pipeline.groups;
    let rounds = async {
        let (mut changes, mut is_behind, mut next_rescan) = (groups.store.subscribe(), false, Instant::now());
        let mut feed = MailboxFeed::new(groups.directory());
        let mut due: HashMap<MailboxId, Instant> = HashMap::new();
        loop {
            poll_pause(CHECK_INTERVAL).await;
            let (now, mut changed) = (Instant::now(), HashSet::new());
            for _ in 0..changes.len() {
                match changes.try_recv() {
                    Ok(Change::FolderList { mailbox, .. }) => drop(changed.insert(mailbox)),
                    Ok(Change::Group { .. }) | Err(TryRecvError::Lagged(_)) => is_behind = true,
                    Ok(_) => {}
                    Err(_) => break,
                }
            }
            if (is_behind && now >= next_rescan) || now >= next_rescan + EXPIRY_INTERVAL {
                (is_behind, next_rescan) = (false, now + RESCAN_INTERVAL);
                feed = MailboxFeed::new(groups.directory());
            }
            // With the mailboxes that were moved or revived, and those of a partition that this node has begun to lead.
            changed.extend(feed.advance(groups.led_partitions()));
            changed.extend(due.extract_if(|_, at| *at <= now).map(|(id, _)| id));
            let sends: Vec<_> = with_work(groups, changed)
                .await
                .into_iter()
                .map(|mailbox| send_page(&pipeline, mailbox))
                .collect();
            due.extend(stream::iter(sends).buffer_unordered(MAILBOXES_AT_ONCE).collect::<Vec<_>>().await);
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Those of the mailboxes that this node leads, and whose outbox or trash has work in its replica.
async fn with_work(groups: &Arc<Groups>, mailboxes: HashSet<MailboxId>) -> Vec<Arc<MailboxRecord>> {
    if mailboxes.is_empty() {
        return Vec::new();
    }
    let (groups, directory) = (Arc::clone(groups), groups.directory());
    let query = RecordQuery::Scan {
        prefix: INVITATION_OUTBOX_PREFIX.to_owned(),
        after: None,
        limit: 1,
        reverse: false,
    };
    let has_work = move |mailbox: &Arc<MailboxRecord>| {
        groups.consensus.leads(Groups::group(mailbox.partition))
            && (groups
                .store
                .read_records(mailbox.partition.0, &mailbox_data::space(mailbox.id), &query)
                .is_ok_and(|page| !page.records.is_empty())
                || trash::has_expired(&groups, mailbox))
    };
    let find =
        move || mailboxes.into_iter().filter_map(|id| directory.mailbox(id)).filter(has_work).collect();
    tokio::task::spawn_blocking(find).await.unwrap_or_default()
}

/// Returns when to look at the mailbox again.
async fn send_page(pipeline: &Pipeline, mailbox: Arc<MailboxRecord>) -> (MailboxId, Instant) {
    let id = mailbox.id;
    match Box::pin(try_send_page(pipeline, mailbox)).await {
        Ok(()) => (id, Instant::now()),
        Err(error) => {
            tracing::warn!(mailbox = id.0, error, "failed to send an invitation; will retry");
            (id, Instant::now() + RETRY_INTERVAL)
        }
    }
}

async fn try_send_page(pipeline: &Pipeline, mailbox: Arc<MailboxRecord>) -> Result<(), String> {
    let account = Account::new(&pipeline.groups, mailbox).map_err(|error| error.to_string())?;
    let home = pipeline.groups.home_of(&account.user);
    let deadline = Instant::now() + FIRST_ATTEMPTS_TIMEOUT;
    for pending in outbox::pending(&account).await.map_err(|error| error.to_string())? {
        let locale = locale::of_mailbox(&pipeline.groups, &account.user).await;
        if let Some(mut mail) = pending.mail_in(&locale, pipeline.hostname.as_str()) {
            let (sender, content) = (mail.sender.address.clone(), std::mem::take(&mut mail.content));
            match pipeline.submit_once((home, mail.id), sender, mail.recipients.clone(), content.into()).await
            {
                Ok(_) => {
                    let waiting = delayed(&pipeline.groups, (home, mail.id), deadline).await;
                    if pending.delayed(&mail, &waiting).await == Err(Error::Unavailable) {
                        return Err(Error::Unavailable.to_string());
                    }
                    if let Some((_, reason)) = waiting.first() {
                        mail.recipients = waiting.iter().map(|(address, _)| address.clone()).collect();
                        report(pipeline, &mail, Setback::Delayed, reason)
                            .await
                            .map_err(|error| error.to_string())?;
                    }
                }
                Err(rejection) if rejection.code < 500 => return Err(rejection.to_string()),
                Err(rejection) => {
                    if pending.refused(&mail, &rejection.text).await == Err(Error::Unavailable) {
                        return Err(Error::Unavailable.to_string());
                    }
                    report(pipeline, &mail, Setback::Refused, &rejection.to_string())
                        .await
                        .map_err(|error| error.to_string())?
                }
            }
        }
        pending.finish().await.map_err(|error| error.to_string())?;
    }
    if trash::has_expired(&pipeline.groups, &account.user) {
        account.expire_trash().await.map_err(|error| format!("trash: {error}"))?;
    }
    Ok(())
}

/// Waits for the first attempt at each local recipient, so that the next message does not overtake this one. Returns
/// those that it has not reached and the held recipients, with the reasons. A rule's hold is left out: it has a notice
/// of its own, and ends in a delivery or a bounce.
async fn delayed(
    groups: &Groups,
    (group, id): (GroupId, QueueId),
    deadline: Instant,
) -> Vec<(Address, String)> {
    while let Ok(Reply::QueueEntry(Some((entry, _)))) =
        groups.query(group, &Query::QueueEntry(id), TIMEOUT).await
    {
        let is_untried = |to: &QueueRecipient| to.class == QueueClass::Local && to.wait_reason().is_empty();
        if !entry.recipients.iter().any(is_untried) || Instant::now() > deadline {
            let waiting = entry
                .recipients
                .into_iter()
                .filter(|to| to.class != QueueClass::Remote && !is_untried(to) && !is_held_by_rule(to));
            return waiting.map(|to| (to.address.clone(), to.wait_reason().to_string())).collect();
        }
        tokio::time::sleep(FIRST_ATTEMPT_INTERVAL).await;
    }
    Vec::new()
}

#[derive(Clone, Copy)]
enum Setback {
    Refused,
    Delayed,
}

/// The subject and the text of a notice about `mail`.
fn wording(locale: &Locale, mail: &Mail, setback: Setback, reason: &str) -> (String, String) {
    let subject = &mail.subject;
    let recipients = mail.recipients.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match setback {
        Setback::Refused => (
            translate!(locale, "Not sent: {subject}", subject),
            translate!(
                locale,
                "Your calendar has the change, but the message to {recipients} was not sent:\n\n{reason}\n",
                recipients,
                reason
            ),
        ),
        Setback::Delayed => (
            translate!(locale, "Not sent yet: {subject}", subject),
            translate!(
                locale,
                "Your calendar has the change, but the message to {recipients} was not sent yet:\n\n{reason}\n",
                recipients,
                reason
            ),
        ),
    }
}

/// Notifies the sender that a message was refused, for example by a filter, or is delayed.
async fn report(
    pipeline: &Pipeline,
    mail: &Mail,
    setback: Setback,
    reason: &str,
) -> Result<(), CommandFailure> {
    let (Mail { id, sender, .. }, now) = (mail, groups::now());
    let locale = locale::of_mailbox(&pipeline.groups, sender).await;
    let (subject, text) = wording(&locale, mail, setback, reason);
    let header = Message::notice("Mail Delivery System", &pipeline.hostname, &sender.address, id);
    let message = header.subject(subject).finish(now.0, Part::text(&locale.marked(&text)));
    let append = Op::Append {
        mailbox: sender.id,
        folder: INBOX.to_owned(),
        flags: Flags::new(),
        internal_date: now,
        quota: Quota::default(),
    };
    match pipeline
        .groups
        .propose(Groups::group(sender.partition), CommandId(id.0), append, message.into(), TIMEOUT)
        .await
    {
        Err(CommandFailure::Refused(_)) | Ok(_) => Ok(()),
        Err(failure) => Err(failure),
    }
}
