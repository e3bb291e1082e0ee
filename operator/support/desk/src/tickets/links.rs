//! What requesters do through mailed links: rate a closed ticket, and accept or decline extra work.
//!
//! A link names a ticket and an entry of its history. It works while the ticket has that entry as pending.

use std::net::IpAddr;

use jiff::{SignedDuration, Timestamp};

use super::{
    Event, EventKind, MAX_NAME_CHARS, Rating, Ticket,
    edit::Edit,
    input::{self, invalid},
    letters,
};
use crate::{Desk, DeskError, link, records::retry};

const VALIDITY: SignedDuration = SignedDuration::from_hours(30 * 24);
const RATE: &str = "ticket.rate";
const ACCEPT: &str = "ticket.accept";

/// The scores of a rating with their meaning, best first.
pub const SCORES: [(u8, &str); 5] = [
    (5, "Very satisfied"),
    (4, "Satisfied"),
    (3, "Neither satisfied nor dissatisfied"),
    (2, "Dissatisfied"),
    (1, "Very dissatisfied"),
];

/// What a valid link refers to.
#[derive(Debug)]
pub struct Linked {
    /// The ticket.
    pub ticket: Ticket,
    /// The closing or the offer.
    pub event: Event,
}

fn sign(edit: &Edit<'_>, purpose: &str, id: u32) -> String {
    // A number could be given twice after a restore; together with the time of receipt it is unique.
    let payload = format!("{}.{id}.{}", edit.ticket.number, edit.ticket.received_at.as_second());
    link::sign(edit.desk, purpose, &payload, edit.now + VALIDITY)
}

/// The ticket of a link that has not been used, and the ID of its history entry.
async fn load<'a>(desk: &'a Desk, purpose: &str, token: &str) -> Result<(Edit<'a>, u32), DeskError> {
    let payload = link::verify(desk, purpose, token, Timestamp::now())?;
    let gone = || DeskError::NotFound("This link has already been used, or is no longer valid.".to_owned());
    let parts: Vec<u64> = payload.split('.').filter_map(|part| part.parse().ok()).collect();
    let [number, id, received] = parts[..] else { return Err(gone()) };
    let edit = Edit::load(desk, number).await?;
    let pending = if purpose == RATE { edit.ticket.pending_rating } else { edit.ticket.pending_offer };
    let is_same = u64::try_from(edit.ticket.received_at.as_second()) == Ok(received);
    let id = pending.filter(|pending| is_same && u64::from(*pending) == id).ok_or_else(gone)?;
    Ok((edit, id))
}

async fn linked(desk: &Desk, purpose: &str, token: &str) -> Result<Linked, DeskError> {
    let (edit, id) = load(desk, purpose, token).await?;
    Ok(Linked { event: super::event(desk, edit.ticket.number, id).await?, ticket: edit.ticket })
}

pub(super) fn send_closing(edit: &mut Edit<'_>, id: u32, text: &str) {
    edit.ticket.pending_rating = Some(id);
    let link = edit.desk.url(&format!("/rate/{}", sign(edit, RATE, id)));
    edit.send(letters::closing(edit, text, &link));
}

pub(super) fn send_offer(edit: &mut Edit<'_>, id: u32, work: &str) {
    edit.ticket.pending_offer = Some(id);
    let link = edit.desk.url(&format!("/accept/{}", sign(edit, ACCEPT, id)));
    edit.send(letters::offer(edit, work, &link, edit.now + VALIDITY));
}

/// The closing that a rating link asks about. Changes nothing.
pub async fn rating_request(desk: &Desk, token: &str) -> Result<Linked, DeskError> {
    linked(desk, RATE, token).await
}

/// Records a rating and uses up the link.
pub async fn rate(desk: &Desk, token: &str, score: u8, comment: &str) -> Result<(), DeskError> {
    let Some((_, meaning)) = SCORES.iter().find(|(known, _)| *known == score) else {
        return invalid("Choose a rating.");
    };
    let (comment, detail) = (input::message(comment)?, format!("{score} of 5: {meaning}."));
    retry(|| async {
        let (mut edit, _) = load(desk, RATE, token).await?;
        let requester = edit.ticket.requester.clone();
        (edit.ticket.rating, edit.ticket.pending_rating) = (Some(Rating { score, at: edit.now }), None);
        edit.log(Event { detail: detail.clone(), ..Event::new(EventKind::Rating, &requester, &comment) });
        edit.audit(&requester, "rate", &detail);
        edit.commit().await.map(drop)
    })
    .await
}

/// The offer that an acceptance link asks about. Changes nothing.
pub async fn offer(desk: &Desk, token: &str) -> Result<Linked, DeskError> {
    linked(desk, ACCEPT, token).await
}

/// Records the answer to an offer together with its text, mails the requester a copy, and uses up the link.
pub async fn answer_offer(
    desk: &Desk,
    token: &str,
    accepts: bool,
    name: &str,
    client: IpAddr,
) -> Result<(), DeskError> {
    let name = input::required(input::line("name", name, MAX_NAME_CHARS)?, "Enter your name.")?;
    let (kind, action) =
        if accepts { (EventKind::Accepted, "accept") } else { (EventKind::Declined, "decline") };
    let detail = format!("Signed \"{name}\", from {client}.");
    retry(|| async {
        let (mut edit, id) = load(desk, ACCEPT, token).await?;
        let work = super::event(desk, edit.ticket.number, id).await?.text;
        let requester = edit.ticket.requester.clone();
        edit.ticket.pending_offer = None;
        edit.ticket.activate(edit.now);
        edit.ticket.last_inbound =
            edit.log(Event { detail: detail.clone(), ..Event::new(kind, &requester, &work) });
        edit.read_locale().await;
        edit.send(letters::receipt(&edit, &work, accepts));
        edit.audit(&requester, action, &detail);
        edit.commit().await.map(drop)
    })
    .await
}
