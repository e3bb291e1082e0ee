//! What staff do with a ticket.

use std::fmt;

use quorumail_locale::translate;

use super::{
    Attachment, Event, EventKind, State, Ticket,
    changes::{self, Change},
    edit::{self, Edit},
    input::{self, invalid},
    keys, letters, links, opening,
};
use crate::{Desk, DeskError, mailbox::MessageRef, outbox, records::retry};

/// Files in one reply or note.
pub const MAX_FILES: usize = 10;
/// Their bytes together. Encoded, they stay below the 25 MB that many receivers accept.
pub const MAX_FILE_BYTES: usize = 15 << 20;

/// A step in the work on a ticket.
#[derive(Debug, Clone)]
pub enum Action {
    /// Mails the text to the requester, and waits for their answer.
    Reply,
    /// Adds the text as an internal note.
    Note {
        /// Whether the requester was answered in another way, such as by phone.
        answered: bool,
    },
    /// Mails the text to the requester as extra work to accept or decline.
    Offer,
    /// Closes the ticket.
    Close(Closing),
    /// Reopens a closed ticket.
    Reopen,
    /// Changes fields.
    Change(Vec<Change>),
}

/// How a ticket is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Closing {
    /// Mails the text to the requester and asks for a rating.
    Resolved,
    /// Sends no mail. The text is an internal note.
    Silent,
    /// Like `Silent`, for spam and duplicates, which reports do not count.
    Dismissed,
}

/// Who takes an [`Action`], and what they submit with it.
#[derive(Debug, Clone, Default)]
pub struct Submission {
    /// For the history and the audit trail.
    pub actor: String,
    /// What they wrote.
    pub text: String,
    /// What they attached.
    pub files: Vec<File>,
    /// The time that they spent.
    pub minutes: u32,
    /// The [`token`](super::token) of the form. The same submission with the same token is applied once. May be empty.
    pub token: String,
    /// [`Ticket::events`] as the actor saw it. A ticket is not closed over a message that they have not seen, nor
    /// answered over a colleague's answer.
    pub seen: Option<u32>,
}

/// A file to attach.
#[derive(Clone)]
pub struct File {
    /// Its name.
    pub name: String,
    /// Its content.
    pub content: Vec<u8>,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({} bytes)", self.name, self.content.len())
    }
}

/// A message with files, already in the desk's mailbox.
struct StoredMail {
    to: Vec<String>,
    message_id: String,
    message: MessageRef,
    attachments: Vec<Attachment>,
}

/// Applies an action to the current version of a ticket, and returns the result.
pub async fn act(
    desk: &Desk,
    number: u64,
    action: &Action,
    mut submission: Submission,
) -> Result<Ticket, DeskError> {
    submission.text = input::message(&submission.text)?;
    input::minutes(submission.minutes)?;
    check_files(action, &submission.files)?;
    if submission.token.is_empty() {
        submission.token = opening::token();
    }
    let content = format!("{number} {action:?} {:?} {}", submission.files, submission.minutes);
    let once = keys::applied(&[&submission.token, &submission.actor, &submission.text, &content]);
    let stored = if submission.files.is_empty() {
        None
    } else if let Some(ticket) = edit::already_applied(desk, &once).await? {
        return Ok(ticket);
    } else {
        Some(store_files(desk, number, action, &mut submission).await?)
    };
    retry(|| async {
        // In this order, a repetition that sees the effect of the original also sees its marker.
        let mut edit = Edit::load(desk, number).await?;
        if let Some(ticket) = edit::already_applied(desk, &once).await? {
            return Ok(ticket);
        }
        if matches!(action, Action::Reply | Action::Offer | Action::Close(Closing::Resolved))
            && crate::holders::has_changed_since(desk, &edit.ticket.requester, edit.ticket.received_at).await?
        {
            return invalid(
                "The requester's address belongs to another person by now. Change the address, or close the ticket \
                 without mail.",
            );
        }
        check_unanswered(&edit, action, &submission).await?;
        edit.drop_former_participants().await?;
        edit.once(&once);
        if matches!(action, Action::Reply | Action::Offer | Action::Close(_)) {
            edit.read_locale().await;
        }
        apply(&mut edit, action, &submission, stored.as_ref())?;
        edit.commit().await
    })
    .await
}

/// Refuses an answer if a colleague has sent one that the actor has not seen.
async fn check_unanswered(
    edit: &Edit<'_>,
    action: &Action,
    submission: &Submission,
) -> Result<(), DeskError> {
    const MAX_READ: u32 = 50;
    let (desk, ticket) = (edit.desk, &edit.ticket);
    let is_answer = match action {
        Action::Reply | Action::Offer => true,
        Action::Close(Closing::Resolved) => ticket.is_active() && !submission.text.is_empty(),
        _ => false,
    };
    let unseen = submission.seen.map_or(0, |seen| ticket.events.saturating_sub(seen));
    if !is_answer || unseen == 0 {
        return Ok(());
    }
    for event in super::history(desk, ticket.number, ticket.events, unseen.min(MAX_READ)).await? {
        let is_mailed = matches!(event.kind, EventKind::Reply | EventKind::Offer)
            || event.detail == quorumail_types::support::CLOSED_WITH_MAIL;
        if is_mailed && desk.staff_address(&event.actor) != desk.staff_address(&submission.actor) {
            return invalid(format!(
                "Meanwhile, {} has answered this ticket. Read that answer in the console, and send yours there if \
                 it is still needed.",
                event.actor
            ));
        }
    }
    Ok(())
}

fn check_files(action: &Action, files: &[File]) -> Result<(), DeskError> {
    if !files.is_empty() && !matches!(action, Action::Reply | Action::Note { .. }) {
        invalid("Files can be attached only to a reply or a note.")
    } else if files.len() > MAX_FILES
        || files.iter().map(|file| file.content.len()).sum::<usize>() > MAX_FILE_BYTES
    {
        invalid(format!("Attach at most {MAX_FILES} files of {} MiB together.", MAX_FILE_BYTES >> 20))
    } else {
        Ok(())
    }
}

/// Files do not fit into a record, so their message is stored first. It is sent only if the action commits.
async fn store_files(
    desk: &Desk,
    number: u64,
    action: &Action,
    submission: &mut Submission,
) -> Result<StoredMail, DeskError> {
    let mut edit = Edit::load(desk, number).await?;
    edit.drop_former_participants().await?;
    edit.read_locale().await;
    let mut mail = reply(&edit, &submission.text);
    if matches!(action, Action::Reply) {
        check_mailable(&edit.ticket, &submission.text)?;
    } else {
        mail.to = vec![desk.address().to_owned()];
    }
    let mut attachments = Vec::new();
    for File { name, content } in std::mem::take(&mut submission.files) {
        let attachment = Attachment::new(&name, content.len());
        let content_type = content_type(&attachment.name).to_owned();
        mail.attachments.push(outbox::Attachment { name: attachment.name.clone(), content_type, content });
        attachments.push(attachment);
    }
    let (message_id, bytes) = outbox::compose(desk, &mail)?;
    let to = std::mem::take(&mut mail.to);
    drop(mail);
    Ok(StoredMail { to, message_id, message: desk.mailbox().append(bytes).await?, attachments })
}

/// The types that mail clients preview. Text is sent as binary, which keeps its encoding and line ends.
fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase().as_str() {
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "gif" => "image/gif",
        "pdf" => "application/pdf",
        _ => "application/octet-stream",
    }
}

fn check_mailable(ticket: &Ticket, text: &str) -> Result<(), DeskError> {
    if !outbox::is_address(&ticket.requester) {
        invalid("This ticket has no mail address. Add the requester's address, or write a note instead.")
    } else if text.is_empty() {
        invalid("Write the text to send.")
    } else {
        Ok(())
    }
}

fn apply(
    edit: &mut Edit<'_>,
    action: &Action,
    submission: &Submission,
    stored: Option<&StoredMail>,
) -> Result<(), DeskError> {
    let Submission { actor, text, minutes, seen, .. } = submission;
    let event = |kind| Event {
        minutes: *minutes,
        attachments: stored.map(|stored| stored.attachments.clone()).unwrap_or_default(),
        message: stored.map(|stored| stored.message.clone()),
        ..Event::new(kind, actor, text)
    };
    let has_unseen = seen.is_some_and(|seen| edit.ticket.last_inbound > seen);
    match action {
        Action::Reply => {
            check_mailable(&edit.ticket, text)?;
            send_reply(edit, text, stored)?;
            wait_for_requester(edit, actor, has_unseen);
            edit.log(event(EventKind::Reply));
            edit.audit(actor, "reply", "");
        }
        Action::Note { answered } => {
            if text.is_empty() && stored.is_none() && *minutes == 0 {
                return invalid("Write a note, or enter the time spent.");
            }
            if *answered {
                edit.ticket.respond(edit.now);
            }
            let detail = if *answered { "The requester was answered in person." } else { "" };
            edit.log(Event { detail: detail.to_owned(), ..event(EventKind::Note) });
            edit.audit(actor, "note", detail);
        }
        Action::Offer => {
            check_mailable(&edit.ticket, text)?;
            edit.ticket.activate(edit.now);
            wait_for_requester(edit, actor, has_unseen);
            let detail =
                if edit.ticket.pending_offer.is_some() { "Replaces the previous offer." } else { "" };
            let id = edit.log(Event { detail: detail.to_owned(), ..event(EventKind::Offer) });
            links::send_offer(edit, id, text);
            edit.audit(actor, "offer", detail);
        }
        Action::Close(_) if !edit.ticket.is_active() => return invalid("This ticket is already closed."),
        Action::Close(_) if has_unseen => {
            return invalid("Something new arrived while you were working. Read it, then close the ticket.");
        }
        Action::Close(closing) => close(edit, *closing, event(EventKind::Closed)),
        Action::Reopen if edit.ticket.is_active() => return invalid("This ticket is not closed."),
        Action::Reopen => {
            edit.ticket.activate(edit.now);
            edit.ticket.resolved_at = None;
            edit.log(Event { detail: "Reopened.".to_owned(), ..event(EventKind::Change) });
            edit.audit(actor, "reopen", "");
        }
        Action::Change(changes) => {
            let detail = changes::apply(edit.desk, &mut edit.ticket, changes)?;
            if !detail.is_empty() {
                edit.audit(actor, "change", &detail);
                edit.log(Event { detail, ..event(EventKind::Change) });
            }
        }
    }
    Ok(())
}

fn reply(edit: &Edit<'_>, text: &str) -> outbox::Mail {
    outbox::Mail { to: edit.audience(), ..letters::reply(edit, text) }
}

fn send_reply(edit: &mut Edit<'_>, text: &str, stored: Option<&StoredMail>) -> Result<(), DeskError> {
    match stored {
        None => edit.send(reply(edit, text)),
        Some(stored) if stored.to != edit.audience() => {
            return invalid("The recipients have just been changed. Check them and send again.");
        }
        Some(stored) => {
            outbox::enqueue_stored_to(&mut edit.batch, &stored.to, &stored.message, Some(edit.ticket.number));
            edit.sent(stored.message_id.clone());
        }
    }
    Ok(())
}

/// After mail to the requester it is their turn, unless they have just written. The first to answer owns the ticket.
pub(super) fn wait_for_requester(edit: &mut Edit<'_>, actor: &str, has_unseen: bool) {
    let ticket = &mut edit.ticket;
    ticket.respond(edit.now);
    if ticket.is_active() && !has_unseen {
        ticket.state = State::Waiting;
    }
    if ticket.owner.is_empty() {
        ticket.owner = input::owner(edit.desk, actor).unwrap_or_default();
    }
}

fn close(edit: &mut Edit<'_>, closing: Closing, event: Event) {
    let is_mailed = closing == Closing::Resolved && outbox::is_address(&edit.ticket.requester);
    if is_mailed && (!event.text.is_empty() || edit.ticket.responded_at.is_none()) {
        wait_for_requester(edit, &event.actor, false);
    }
    edit.ticket.close(edit.now);
    edit.ticket.dismissed = closing == Closing::Dismissed;
    let detail = match closing {
        Closing::Dismissed => "Dismissed as spam or a duplicate. No mail was sent.",
        _ if is_mailed => quorumail_types::support::CLOSED_WITH_MAIL,
        _ => "No mail was sent.",
    };
    edit.audit(&event.actor, "close", detail);
    let text = event.text.clone();
    let id = edit.log(Event { detail: detail.to_owned(), ..event });
    if is_mailed {
        links::send_closing(edit, id, &text);
        // Only the requester gets the link for the rating.
        if !edit.parties.participants.is_empty() {
            let mut mail = reply(
                edit,
                translate!(edit.locale, "{text}\n\nWe have closed this request.", text).trim_start(),
            );
            mail.to.remove(0);
            edit.send(mail);
        }
    }
}
