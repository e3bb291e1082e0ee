//! Turns what signed-in users wrote on their account page into tickets and answers.
//!
//! The mailnodes leave each request among the desk's records. It is deleted in the batch that holds its effects.

use jiff::Timestamp;
use quorumail_types::support::{TICKET_REQUESTS, TicketRequest};

use super::{
    Channel, Event, EventKind, MAX_NAME_CHARS, MAX_SUBJECT_CHARS, MAX_TEXT_CHARS, Ticket,
    edit::{self, Edit},
    keys, opening, text,
};
use crate::{
    Desk, DeskError,
    records::{Batch, Scan, retry},
};

/// Requests in one tick.
const MAX_REQUESTS: usize = 100;

/// Processes the waiting requests. One that fails is tried again at the next tick, and does not hold up the others.
pub async fn tick(desk: &Desk, _now: Timestamp) -> Result<(), DeskError> {
    let scan = Scan::prefix(TICKET_REQUESTS).limit(MAX_REQUESTS);
    let mut waiting = desk.records().scan::<TicketRequest>(scan).await?;
    waiting.sort_by_key(|(_, stored)| stored.version);
    let mut result = Ok(());
    for (key, stored) in waiting {
        match retry(|| process(desk, &key, &stored.value)).await {
            Err(error @ DeskError::Unavailable(_)) => return Err(error),
            processed => result = result.and(processed),
        }
    }
    result
}

async fn process(desk: &Desk, key: &str, request: &TicketRequest) -> Result<(), DeskError> {
    // A form that was sent twice leaves the same key again.
    let once = keys::applied(&[key]);
    if desk.records().get::<u64>(&once).await?.is_some() {
        let mut batch = Batch::new();
        batch.delete(key);
        return desk.records().commit(batch).await;
    }
    let received = Timestamp::from_second(request.at / 1000).unwrap_or_default().min(edit::now());
    let (mut edit, detail) = match own_ticket(desk, request).await? {
        Some(mut edit) => {
            let detail = if edit.ticket.is_active() { "" } else { "This reopened the ticket." };
            edit.ticket.unconfirmed = false;
            edit.ticket.activate(received);
            edit.audit(&request.requester, "answer", detail);
            (edit, detail)
        }
        None => {
            let ticket = Ticket {
                subject: text::line(&request.subject, MAX_SUBJECT_CHARS),
                name: text::line(&request.name, MAX_NAME_CHARS),
                ..opening::blank(desk, request.requester.clone(), Channel::Web, received)
            };
            let mut edit = Edit::create(desk, ticket).await?;
            let detail = opening::acknowledge(&mut edit).await?;
            edit.audit(&request.requester, "open", Channel::Web.label());
            (edit, detail)
        }
    };
    let message: String = text::paragraphs(&request.text).chars().take(MAX_TEXT_CHARS).collect();
    let detail = format!("Written on the account page. {detail}").trim_end().to_owned();
    let event = Event { detail, ..Event::new(EventKind::Message, &request.requester, &message) };
    edit.ticket.last_inbound = edit.log_at(received, event);
    edit.once(&once);
    edit.batch.delete(key);
    edit.commit().await.map(drop)
}

/// The ticket that a request answers. If staff have given it another requester since, the request opens a new one.
async fn own_ticket<'a>(desk: &'a Desk, request: &TicketRequest) -> Result<Option<Edit<'a>>, DeskError> {
    let Some(number) = request.ticket else { return Ok(None) };
    match Edit::load_merged(desk, number).await {
        Ok(edit) if edit.ticket.requester == request.requester => Ok(Some(edit)),
        // The account page shows only the user's own tickets, so the merged one is reopened.
        Ok(_) => {
            Ok(Some(Edit::load(desk, number).await?).filter(|own| own.ticket.requester == request.requester))
        }
        Err(DeskError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
