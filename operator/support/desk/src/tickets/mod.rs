//! Tickets: requests that arrive by mail, through the web form or by phone, and the work on them.
//!
//! Every change is one batch of records, which also holds its mail and its audit entry. Original messages and
//! attachments stay in the desk's mailbox.

mod actions;
mod addressing;
mod body;
mod changes;
mod clock;
mod edit;
mod import;
mod incoming;
mod index;
mod input;
pub mod intake;
mod keys;
mod letters;
mod links;
mod merge;
mod model;
pub(crate) mod notices;
mod opening;
pub(crate) mod owners;
mod parties;
mod quotation;
mod redact;
pub mod requests;
pub mod saved_replies;
pub(crate) mod search;
mod staff_mail;
mod text;
mod totals;
pub mod warnings;

pub use self::{
    actions::{Action, Closing, File, MAX_FILE_BYTES, MAX_FILES, Submission, act},
    changes::{Change, Field},
    clock::tiers,
    import::{IMPORT_BATCH, Imported, import},
    incoming::IgnoreReason,
    index::{Filter, Listing, States, list},
    input::agents,
    links::{Linked, SCORES, answer_offer, offer, rate, rating_request},
    merge::merge,
    model::{
        Attachment, Channel, Event, EventKind, MAX_NAME_CHARS, MAX_SUBJECT_CHARS, MAX_TEXT_CHARS, Priority,
        Rating, State, Ticket,
    },
    opening::{NewTicket, open, open_from_browser, token},
    parties::{Parties, parties, set_participants},
    quotation::split_quotation,
    search::search_text,
    totals::{Counts, Figures, MAX_OVERDUE, counts, figures},
};
use crate::{Desk, DeskError, records::Scan};

/// Downloads that are prepared at the same time. Each holds a whole message in memory.
static DOWNLOADS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);

/// The ticket with this number.
pub async fn get(desk: &Desk, number: u64) -> Result<Ticket, DeskError> {
    let stored = desk.records().get(&keys::ticket(number)).await?;
    stored.map(|stored| stored.value).ok_or_else(|| edit::not_found(number))
}

/// Up to `limit` entries of a ticket's history that end with the entry `last`, oldest first.
pub async fn history(desk: &Desk, number: u64, last: u32, limit: u32) -> Result<Vec<Event>, DeskError> {
    let scan = Scan::prefix(keys::events(number)).after(keys::event(number, last.saturating_sub(limit)));
    let events = desk.records().scan::<Event>(scan.limit(limit.min(last).max(1) as usize)).await?;
    Ok(events.into_iter().map(|(_, stored)| stored.value).collect())
}

async fn event(desk: &Desk, number: u64, id: u32) -> Result<Event, DeskError> {
    let stored = desk.records().get(&keys::event(number, id)).await?;
    stored
        .map(|stored| stored.value)
        .ok_or_else(|| DeskError::NotFound(format!("Ticket #{number} has no entry {id}.")))
}

/// An attachment of a history entry, counted from 1, or with `None` its original message. Signed links in
/// it are made unusable.
pub async fn download(
    desk: &Desk,
    number: u64,
    id: u32,
    attachment: Option<usize>,
) -> Result<File, DeskError> {
    let missing = || DeskError::NotFound(format!("Entry {id} of ticket #{number} has no such file."));
    let event = event(desk, number, id).await?;
    let message = event.message.as_ref().ok_or_else(missing)?;
    let name = match attachment {
        Some(position) => event.attachments.get(position.wrapping_sub(1)).ok_or_else(missing)?.name.clone(),
        None => format!("ticket-{number}-{id}.eml"),
    };
    let _permit = DOWNLOADS.acquire().await;
    let raw = desk.mailbox().fetch(message).await?;
    let content = tokio::task::spawn_blocking(move || match attachment {
        Some(position) => incoming::attachment(&raw, position - 1).map(redact::file),
        None => Some(redact::file(raw)),
    });
    Ok(File { name, content: content.await.ok().flatten().ok_or_else(missing)? })
}
