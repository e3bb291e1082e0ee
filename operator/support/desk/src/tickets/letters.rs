//! The text of the mail that the desk sends about tickets.

use jiff::Timestamp;

use super::Ticket;
use crate::{
    Desk,
    outbox::{Kind, Mail},
};

/// Mail to the requester, in the ticket's thread.
fn letter(desk: &Desk, ticket: &Ticket, kind: Kind, text: &str) -> Mail {
    let subject = if ticket.unconfirmed { "Your support request" } else { &ticket.subject };
    let ids: Vec<String> = ticket.thread.iter().map(|id| format!("<{id}>")).collect();
    let headers = ids.last().map(|parent| {
        vec![("In-Reply-To".to_owned(), parent.clone()), ("References".to_owned(), ids.join(" "))]
    });
    Mail {
        to: vec![ticket.requester.clone()],
        subject: format!("[#{}] {subject}", ticket.number),
        text: format!(
            "{text}\n\n-- \n{}\nReply to this message to add to request #{}.\n",
            desk.name(),
            ticket.number
        ),
        headers: headers.unwrap_or_default(),
        kind,
        ..Mail::default()
    }
}

fn time(desk: &Desk, at: Timestamp) -> String {
    at.to_zoned(desk.time_zone()).strftime("%a %-d %b %Y, %H:%M %Z").to_string()
}

/// Repeats nothing of the request's text, because the address may be a stranger's.
pub(super) fn acknowledgement(desk: &Desk, ticket: &Ticket) -> Mail {
    let mut text = format!("We have received your request. Its number is #{}.", ticket.number);
    if ticket.responded_at.is_none() {
        text += &format!("\n\nYou will hear from us by {}.", time(desk, ticket.response_due));
    }
    if ticket.unconfirmed {
        text +=
            "\n\nIf you did not contact us, someone else gave your address, and you can ignore this message.";
    }
    letter(desk, ticket, Kind::Automatic, &text)
}

pub(super) fn reply(desk: &Desk, ticket: &Ticket, text: &str) -> Mail {
    letter(desk, ticket, Kind::Reply, text)
}

pub(super) fn closing(desk: &Desk, ticket: &Ticket, message: &str, link: &str) -> Mail {
    let text = format!(
        "{message}\n\nWe have closed your request #{}. If you still need help, reply and it will be reopened.\n\n\
         How did we do? Please leave a rating and a comment:\n{link}",
        ticket.number
    );
    letter(desk, ticket, Kind::Reply, text.trim_start())
}

pub(super) fn offer(desk: &Desk, ticket: &Ticket, work: &str, link: &str, expires: Timestamp) -> Mail {
    let text = format!(
        "Your request needs work that the agreed support does not cover:\n\n{work}\n\n\
         We will start only after you have accepted. Please accept or decline by {}:\n{link}",
        time(desk, expires)
    );
    letter(desk, ticket, Kind::Reply, &text)
}

/// The requester's copy of their answer to an offer.
pub(super) fn receipt(desk: &Desk, ticket: &Ticket, work: &str, answer: &str, at: Timestamp) -> Mail {
    let text = format!("On {} you {answer} this work:\n\n{work}", time(desk, at));
    letter(desk, ticket, Kind::Automatic, &text)
}

/// Warns a staff member of the deadlines of some tickets.
pub(super) fn warning(desk: &Desk, to: &str, tickets: &[&Ticket]) -> Mail {
    let subject = match tickets {
        [ticket] => format!("Ticket #{} is due soon: {}", ticket.number, ticket.subject),
        _ => format!("{} tickets are due soon", tickets.len()),
    };
    let describe = |ticket: &&Ticket| {
        format!(
            "#{} {}\n{} is due by {}.\n{}\n\n",
            ticket.number,
            ticket.subject,
            if ticket.awaits_response() { "The first response" } else { "The resolution" },
            time(desk, ticket.due().unwrap_or(ticket.resolution_due)),
            desk.url(&format!("/desk/{}", ticket.number)),
        )
    };
    let text = tickets.iter().map(describe).collect();
    Mail { to: vec![to.to_owned()], subject, text, kind: Kind::Automatic, ..Mail::default() }
}
