//! Turns the mail in the desk's INBOX into tickets.
//!
//! A message is marked as processed in the batch that holds its effects, so a crash neither loses nor repeats one.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    Channel, Event, EventKind, IgnoreReason, State, Ticket,
    edit::{self, Edit},
    incoming::{self, Incoming},
    keys, opening,
};
use crate::{
    Desk, DeskError,
    mailbox::{self, MessageRef},
    records::{Batch, retry},
};

/// Messages in one tick.
const MAX_MESSAGES: usize = 100;
/// Failures that end a tick, because the cluster is probably down.
const MAX_FAILURES: usize = 5;
/// After this time, a message that cannot be fetched opens a ticket without text, so that staff learn of it.
const FETCH_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// Ignored messages that are listed. All of them stay in the mailbox.
const MAX_IGNORED: usize = 100;
/// Ticket numbers in one subject that are looked up.
const MAX_NUMBERS: usize = 3;

/// A message that opened no ticket.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IgnoredMail {
    /// When it arrived.
    pub received_at: Timestamp,
    /// Its author's address; may be empty.
    pub sender: String,
    /// Its subject.
    pub subject: String,
    /// Why it was ignored.
    pub reason: IgnoreReason,
}

/// The latest mail that opened no ticket, newest first.
pub async fn ignored(desk: &Desk) -> Result<Vec<IgnoredMail>, DeskError> {
    Ok(desk.records().get(keys::IGNORED).await?.map(|stored| stored.value).unwrap_or_default())
}

/// Processes the new mail. A message that fails is tried again at the next tick, and does not hold up the others.
pub async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let mut errors = Vec::new();
    for message in desk.mailbox().list_new(MAX_MESSAGES).await? {
        errors.extend(process(desk, &message, now).await.err());
        if errors.len() == MAX_FAILURES {
            break;
        }
    }
    errors.pop().map_or(Ok(()), Err)
}

async fn process(desk: &Desk, message: &MessageRef, now: Timestamp) -> Result<(), DeskError> {
    let raw = match desk.mailbox().fetch(message).await {
        Ok(raw) => raw,
        // A user has deleted it.
        Err(DeskError::NotFound(_)) => return finish(desk, message, Batch::new()).await,
        Err(error @ (DeskError::Failed(_) | DeskError::Invalid(_)))
            if now.duration_since(message.received()) > FETCH_TIMEOUT =>
        {
            tracing::warn!(desk = desk.address(), %error, "failed to fetch a message; its ticket has no text");
            let mail = incoming::unavailable(message.id());
            return retry(|| file(desk, message, &mail)).await;
        }
        Err(error) => return Err(error),
    };
    let address = desk.address().to_owned();
    let mail = tokio::task::spawn_blocking(move || incoming::read(&raw, &address)).await;
    let mail = mail.map_err(|error| DeskError::Failed(format!("failed to read a message: {error}")))?;
    retry(|| file(desk, message, &mail)).await
}

async fn file(desk: &Desk, message: &MessageRef, mail: &Incoming) -> Result<(), DeskError> {
    let once = keys::applied(&[&mail.fingerprint]);
    if desk.records().get::<u64>(&once).await?.is_some() {
        return finish(desk, message, Batch::new()).await;
    }
    let mut edit = match (mail.ignore, &mail.failure) {
        (None, _) => match find_ticket(desk, mail).await? {
            Some(number) => add_answer(Edit::load(desk, number).await?, message, mail),
            None => open(desk, message, mail).await?,
        },
        (Some(reason), Some(failure)) => match answered_ticket(desk, mail).await? {
            Some(ticket) => add_bounce(Edit::load(desk, ticket.number).await?, message, mail, failure),
            None => return ignore(desk, message, mail, reason).await,
        },
        (Some(reason), None) => return ignore(desk, message, mail, reason).await,
    };
    edit.once(&once);
    mailbox::mark_processed(&mut edit.batch, message);
    edit.commit().await.map(drop)
}

async fn finish(desk: &Desk, message: &MessageRef, mut batch: Batch) -> Result<(), DeskError> {
    mailbox::mark_processed(&mut batch, message);
    desk.records().commit(batch).await
}

async fn ignore(
    desk: &Desk,
    message: &MessageRef,
    mail: &Incoming,
    reason: IgnoreReason,
) -> Result<(), DeskError> {
    let stored = desk.records().get::<Vec<IgnoredMail>>(keys::IGNORED).await?;
    let mut batch = Batch::new();
    batch.expect(keys::IGNORED, stored.as_ref().map(|stored| stored.version));
    let mut list = stored.map(|stored| stored.value).unwrap_or_default();
    let (sender, subject) = (mail.sender.clone(), mail.subject.clone());
    list.insert(0, IgnoredMail { received_at: message.received(), sender, subject, reason });
    list.truncate(MAX_IGNORED);
    batch.put(keys::IGNORED, &list);
    finish(desk, message, batch).await
}

/// The tickets with these numbers, in order.
async fn tickets(desk: &Desk, numbers: Vec<u64>) -> Result<Vec<Ticket>, DeskError> {
    let keys: Vec<String> = numbers.into_iter().map(keys::ticket).collect();
    Ok(desk
        .records()
        .get_many::<Ticket>(&keys)
        .await?
        .into_iter()
        .flatten()
        .map(|stored| stored.value)
        .collect())
}

async fn numbers_at(desk: &Desk, keys: Vec<String>) -> Result<Vec<u64>, DeskError> {
    Ok(desk
        .records()
        .get_many::<u64>(&keys)
        .await?
        .into_iter()
        .flatten()
        .map(|stored| stored.value)
        .collect())
}

/// The ticket of a message from the desk that this mail cites. Those Message-IDs cannot be guessed, so whoever cites one
/// has received that message, even if they write from another address.
async fn answered_ticket(desk: &Desk, mail: &Incoming) -> Result<Option<Ticket>, DeskError> {
    let numbers = numbers_at(desk, mail.references.iter().map(|id| keys::sent(id)).collect()).await?;
    Ok(tickets(desk, numbers).await?.into_iter().next())
}

/// The ticket that a message belongs to. Anybody can guess a number, so that counts only in the requester's own mail.
async fn find_ticket(desk: &Desk, mail: &Incoming) -> Result<Option<u64>, DeskError> {
    if let Some(ticket) = answered_ticket(desk, mail).await? {
        return Ok(Some(ticket.number));
    }
    if mail.is_suspect {
        return Ok(None);
    }
    let own_messages = mail.references.iter().map(|id| keys::received(&mail.sender, id)).collect();
    let mut numbers = numbers_at(desk, own_messages).await?;
    numbers.extend(incoming::split_subject(&mail.subject).0.into_iter().take(MAX_NUMBERS));
    let tickets = tickets(desk, numbers).await?;
    Ok(tickets.iter().find(|ticket| ticket.requester == mail.sender).map(|ticket| ticket.number))
}

async fn open<'a>(desk: &'a Desk, message: &MessageRef, mail: &Incoming) -> Result<Edit<'a>, DeskError> {
    let (_, subject) = incoming::split_subject(&mail.subject);
    let ticket = Ticket {
        subject: if subject.is_empty() { "(no subject)".to_owned() } else { subject },
        name: mail.name.clone(),
        unconfirmed: mail.is_suspect,
        ..opening::blank(desk, mail.sender.clone(), Channel::Mail, message.received().min(edit::now()))
    };
    let mut edit = Edit::create(desk, ticket).await?;
    join_thread(&mut edit, mail);
    let detail = opening::acknowledge(&mut edit).await?;
    log_message(&mut edit, message, mail, detail.to_owned());
    edit.audit(&mail.sender, "open", Channel::Mail.label());
    Ok(edit)
}

fn add_answer<'a>(mut edit: Edit<'a>, message: &MessageRef, mail: &Incoming) -> Edit<'a> {
    let is_requester = mail.sender == edit.ticket.requester;
    let remarks = [
        (!edit.ticket.is_active(), "This reopened the ticket."),
        (!is_requester, "Not from the requester's address. Replies still go to the requester."),
    ];
    let detail =
        remarks.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect::<Vec<_>>().join(" ");
    edit.ticket.unconfirmed &= !is_requester;
    edit.ticket.activate(message.received());
    join_thread(&mut edit, mail);
    edit.audit(&mail.sender, "answer", &detail);
    log_message(&mut edit, message, mail, detail);
    edit
}

fn join_thread(edit: &mut Edit<'_>, mail: &Incoming) {
    if let Some(id) = &mail.message_id {
        edit.batch.put(keys::received(&mail.sender, id), &edit.ticket.number);
        edit.ticket.extend_thread(id.clone());
    }
}

fn log_message(edit: &mut Edit<'_>, message: &MessageRef, mail: &Incoming, mut detail: String) {
    if mail.is_suspect {
        detail = format!("The sender's address may be forged. {detail}").trim_end().to_owned();
    }
    let event = Event {
        detail,
        attachments: mail.attachments.clone(),
        message: Some(message.clone()),
        ..Event::new(EventKind::Message, &mail.sender, &mail.text)
    };
    edit.ticket.last_inbound = edit.log_at(message.received(), event);
}

/// No answer will come, so it is the staff's turn again. A closed ticket stays closed.
fn add_bounce<'a>(mut edit: Edit<'a>, message: &MessageRef, mail: &Incoming, failure: &str) -> Edit<'a> {
    if edit.ticket.state == State::Waiting {
        edit.ticket.state = State::Open;
    }
    let bounce = Event::new(EventKind::Bounce, &mail.sender, "");
    let bounce = Event { detail: failure.to_owned(), message: Some(message.clone()), ..bounce };
    edit.ticket.last_inbound = edit.log_at(message.received(), bounce);
    edit.audit(&mail.sender, "bounce", failure);
    edit
}
