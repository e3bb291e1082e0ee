//! Turns the mail in the desk's INBOX into tickets.
//!
//! A message is marked as processed in the batch that holds its effects, so a crash neither loses nor repeats one.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    Channel, Event, EventKind, IgnoreReason, Ticket, addressing,
    edit::{self, Edit},
    incoming::{self, Incoming},
    keys, opening,
    parties::MAX_PARTICIPANTS,
    quotation, staff_mail,
};
use crate::{
    Desk, DeskError,
    mailbox::{self, MessageRef},
    outbox,
    records::{Batch, Scan, retry},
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

/// An entry of the list of ignored mail.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IgnoredEntry {
    /// Its description.
    #[serde(flatten)]
    pub mail: IgnoredMail,
    /// The original; version 0.2.0 did not record it.
    #[serde(default)]
    pub message: Option<MessageRef>,
}

/// As [`ignored`], with the originals.
pub async fn ignored_entries(desk: &Desk) -> Result<Vec<IgnoredEntry>, DeskError> {
    Ok(desk.records().get(keys::IGNORED).await?.map(|stored| stored.value).unwrap_or_default())
}

/// Opens a ticket for the ignored message with this [id](MessageRef::id), without an acknowledgement.
pub async fn open_ignored(desk: &Desk, actor: &str, id: &str) -> Result<Ticket, DeskError> {
    let listed =
        ignored_entries(desk).await?.into_iter().filter_map(|entry| entry.message).find(|one| one.id() == id);
    let message =
        listed.ok_or_else(|| DeskError::NotFound("This message is no longer listed.".to_owned()))?;
    let mut mail = read(desk, desk.mailbox().fetch(&message).await?).await?;
    mail.ignore.get_or_insert(IgnoreReason::Automatic);
    let once = keys::applied(&[&mail.fingerprint]);
    retry(|| async {
        if let Some(ticket) = edit::already_applied(desk, &once).await? {
            return Ok(ticket);
        }
        let mut edit = open(desk, &message, &mail).await?;
        edit.once(&once);
        edit.audit(actor, "change", "Opened from ignored mail.");
        edit.commit().await
    })
    .await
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
    errors.extend(note_unsent(desk).await.err());
    errors.pop().map_or(Ok(()), Err)
}

/// Treats mail that the outbox has given up like mail that has bounced.
async fn note_unsent(desk: &Desk) -> Result<(), DeskError> {
    for (key, stored) in
        desk.records().scan::<(u64, String)>(Scan::prefix(outbox::UNSENT_REPLIES).limit(MAX_MESSAGES)).await?
    {
        let (number, detail) = stored.value;
        let mut edit = Edit::load_merged(desk, number).await?;
        edit.batch.expect(&key, Some(stored.version)).delete(key);
        log_failure(&mut edit, Event { detail, ..Event::new(EventKind::Bounce, desk.address(), "") }, true);
        edit.commit().await?;
    }
    Ok(())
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
    let mail = read(desk, raw).await?;
    retry(|| file(desk, message, &mail)).await
}

async fn read(desk: &Desk, raw: Vec<u8>) -> Result<Incoming, DeskError> {
    let address = desk.address().to_owned();
    let mail = tokio::task::spawn_blocking(move || incoming::read(&raw, &address)).await;
    let mut mail = mail.map_err(|error| DeskError::Failed(format!("failed to read a message: {error}")))?;
    addressing::resolve(desk, &mut mail).await?;
    // A group may return the desk's own mail under another From.
    let own = mail.message_id.iter().map(|id| keys::sent(id)).collect();
    if mail.ignore.is_none() && !numbers_at(desk, own).await?.is_empty() {
        mail.ignore = Some(IgnoreReason::OwnMail);
    }
    Ok(mail)
}

async fn file(desk: &Desk, message: &MessageRef, mail: &Incoming) -> Result<(), DeskError> {
    let once = keys::applied(&[&mail.fingerprint]);
    if desk.records().get::<u64>(&once).await?.is_some() {
        return finish(desk, message, Batch::new()).await;
    }
    let mut edit = match (mail.ignore, &mail.failure) {
        (None, _) => {
            // Only a direct answer counts: later mail of the thread may be among colleagues, or the requester's.
            let parent = mail.references.iter().take(1).map(|id| keys::notice(id)).collect();
            let notice = numbers_at(desk, parent).await?.pop();
            if staff_mail::apply(desk, message, mail, notice).await? {
                return finish(desk, message, Batch::new()).await;
            }
            if notice.is_some() {
                return ignore(desk, message, mail, IgnoreReason::Automatic).await;
            }
            match find_ticket(desk, mail).await? {
                Some((number, is_cited)) => {
                    add_answer(Edit::load_merged(desk, number).await?, message, mail, is_cited)
                }
                None => open(desk, message, mail).await?,
            }
        }
        (Some(reason), Some(failure)) => match answered_ticket(desk, mail).await? {
            Some(ticket) => add_bounce(Edit::load_merged(desk, ticket.number).await?, message, mail, failure),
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
    let stored = desk.records().get::<Vec<IgnoredEntry>>(keys::IGNORED).await?;
    let mut batch = Batch::new();
    batch.expect(keys::IGNORED, stored.as_ref().map(|stored| stored.version));
    let mut list = stored.map(|stored| stored.value).unwrap_or_default();
    let (sender, subject) = (mail.sender.clone(), mail.subject.clone());
    let mail = IgnoredMail { received_at: message.received(), sender, subject, reason };
    list.insert(0, IgnoredEntry { mail, message: Some(message.clone()) });
    list.truncate(MAX_IGNORED);
    batch.put(keys::IGNORED, &list);
    finish(desk, message, batch).await
}

/// The tickets with these numbers, in order.
pub(super) async fn tickets(desk: &Desk, numbers: Vec<u64>) -> Result<Vec<Ticket>, DeskError> {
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

pub(super) async fn numbers_at(desk: &Desk, keys: Vec<String>) -> Result<Vec<u64>, DeskError> {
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

/// The ticket that a message belongs to, and whether it cites the desk's mail. Anybody can guess a number, so that
/// counts only in the mail of the requester and the participants.
async fn find_ticket(desk: &Desk, mail: &Incoming) -> Result<Option<(u64, bool)>, DeskError> {
    if let Some(ticket) = answered_ticket(desk, mail).await? {
        return Ok(Some((ticket.number, true)));
    }
    if mail.is_suspect {
        return Ok(None);
    }
    let cited = [mail.sender.as_str(), keys::ANY_SENDER]
        .map(|sender| mail.references.iter().map(|id| keys::received(sender, id)).collect::<Vec<_>>());
    let mut numbers = numbers_at(desk, cited.concat()).await?;
    numbers.extend(incoming::split_subject(&mail.subject).0.into_iter().take(MAX_NUMBERS));
    for Ticket { number, requester, .. } in tickets(desk, numbers).await? {
        if requester == mail.sender
            || super::parties(desk, number).await?.participants.contains_key(&mail.sender)
        {
            return Ok(Some((number, false)));
        }
    }
    Ok(None)
}

/// Makes the other recipients participants, and returns a remark for the history.
fn add_participants(edit: &mut Edit<'_>, mail: &Incoming) -> String {
    let known = edit.audience();
    let new = mail.addressing.others.iter().filter(|address| !mail.is_suspect && !known.contains(address));
    let new: Vec<_> =
        new.take(MAX_PARTICIPANTS.saturating_sub(edit.parties.participants.len())).cloned().collect();
    edit.parties.participants.extend(new.iter().map(|address| (address.clone(), edit.now)));
    if new.is_empty() { String::new() } else { format!(" New participants: {}.", new.join(", ")) }
}

/// The name and the address of the user whose request an agent forwards.
async fn forwarded_user<'a>(
    desk: &Desk,
    mail: &'a Incoming,
) -> Result<Option<&'a (String, String)>, DeskError> {
    let is_other =
        |address: &str| outbox::is_address(address) && address != desk.address() && address != mail.sender;
    let Some(user) = mail.forwarded.as_ref().filter(|(_, address)| is_other(address)) else {
        return Ok(None);
    };
    Ok(staff_mail::is_from_agent(desk, mail).await?.then_some(user))
}

async fn open<'a>(desk: &'a Desk, message: &MessageRef, mail: &Incoming) -> Result<Edit<'a>, DeskError> {
    let user = forwarded_user(desk, mail).await?;
    let subject = user.and_then(|_| quotation::forwarded_subject(&mail.subject));
    let (_, subject) = incoming::split_subject(subject.unwrap_or(&mail.subject));
    let reply_to = mail.addressing.reply_to.as_ref().filter(|_| user.is_none());
    let (name, requester) = match (user, reply_to) {
        (Some((name, address)), _) => (name.clone(), address),
        (None, Some(address)) => (String::new(), address),
        (None, None) => (mail.name.clone(), &mail.sender),
    };
    let requester = super::input::requester(desk, requester).unwrap_or_default();
    // Staff also forward spam and phishing, whose authors must get no mail.
    let is_stranger =
        user.is_some() && desk.platform.desk_resources().await?.mailbox_named(&requester).is_none();
    let ticket = Ticket {
        subject: if subject.is_empty() { "(no subject)".to_owned() } else { subject },
        name,
        // Nothing authenticates Reply-To.
        unconfirmed: mail.is_suspect || reply_to.is_some(),
        ..opening::blank(desk, requester, Channel::Mail, message.received().min(edit::now()))
    };
    let mut edit = Edit::create(desk, ticket).await?;
    join_thread(&mut edit, mail);
    if user.is_none() {
        edit.parties.requester_languages.clone_from(&mail.languages);
    }
    let is_acknowledged = mail.ignore.is_none() && !is_stranger;
    let mut detail = if is_acknowledged { opening::acknowledge(&mut edit).await? } else { "" }.to_owned();
    detail.extend(reply_to.map(|address| format!(" The sender asks for replies to {address}.")));
    detail.extend(user.map(|(_, address)| format!(" Forwarded on behalf of {address}.")));
    detail += &add_participants(&mut edit, mail);
    log_message(&mut edit, message, mail, detail);
    edit.audit(&mail.sender, "open", Channel::Mail.label());
    Ok(edit)
}

fn add_answer<'a>(mut edit: Edit<'a>, message: &MessageRef, mail: &Incoming, is_cited: bool) -> Edit<'a> {
    let is_party = edit.audience().contains(&mail.sender);
    let is_requester = mail.sender == edit.ticket.requester;
    let remarks = [
        (!edit.ticket.is_active(), "This reopened the ticket."),
        (!is_party, "Not from the requester's address. Replies still go to the requester."),
    ];
    let mut detail =
        remarks.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect::<Vec<_>>().join(" ");
    // A forged From and a guessed number must not be enough to get the replies.
    if is_party && is_cited {
        detail += &add_participants(&mut edit, mail);
    }
    edit.ticket.unconfirmed &= !is_requester;
    edit.ticket.activate(message.received());
    join_thread(&mut edit, mail);
    edit.audit(&mail.sender, "answer", &detail);
    log_message(&mut edit, message, mail, detail);
    edit
}

pub(super) fn join_thread(edit: &mut Edit<'_>, mail: &Incoming) {
    if let Some(id) = &mail.message_id {
        edit.batch.put(keys::received(&mail.sender, id), &edit.ticket.number);
        edit.batch.put(keys::received(keys::ANY_SENDER, id), &edit.ticket.number);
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

fn add_bounce<'a>(mut edit: Edit<'a>, message: &MessageRef, mail: &Incoming, failure: &str) -> Edit<'a> {
    let is_for_others = !mail.failed.is_empty()
        && mail.failed.iter().all(|address| edit.parties.participants.contains_key(address));
    let detail = if is_for_others { format!("{}: {failure}", mail.failed[0]) } else { failure.to_owned() };
    let bounce =
        Event { detail, message: Some(message.clone()), ..Event::new(EventKind::Bounce, &mail.sender, "") };
    log_failure(&mut edit, bounce, !is_for_others);
    edit
}

/// If the requester was not reached, it is the staff's turn again, also on a closed ticket.
fn log_failure(edit: &mut Edit<'_>, event: Event, is_for_requester: bool) {
    if is_for_requester && !edit.ticket.dismissed {
        edit.ticket.activate(edit.now);
        edit.ticket.resolved_at = None;
    }
    edit.audit(&event.actor, "bounce", &event.detail);
    edit.ticket.last_inbound = edit.log(event);
}
