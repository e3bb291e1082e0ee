//! The text of the mail that the desk sends about tickets.

use jiff::Timestamp;
use quorumail_locale::{Locale, translate};

use super::{Ticket, edit::Edit};
use crate::{
    Desk,
    outbox::{Kind, Mail},
};

/// Mail to the requester, in the ticket's thread.
fn letter(edit: &Edit<'_>, kind: Kind, text: &str) -> Mail {
    let Edit { desk, ticket, locale, .. } = edit;
    let subject =
        if ticket.unconfirmed { &translate!(locale, "Your support request") } else { &ticket.subject };
    let ids: Vec<String> = ticket.thread.iter().map(|id| format!("<{id}>")).collect();
    let headers = ids.last().map(|parent| {
        vec![("In-Reply-To".to_owned(), parent.clone()), ("References".to_owned(), ids.join(" "))]
    });
    let hint =
        translate!(locale, "Reply to this message to add to request #{number}.", number = ticket.number);
    Mail {
        to: vec![ticket.requester.clone()],
        subject: format!("[#{}] {subject}", ticket.number),
        text: format!("{text}\n\n-- \n{}\n{hint}\n", desk.name()),
        headers: headers.unwrap_or_default(),
        kind,
        ..Mail::default()
    }
}

fn time(locale: &Locale, at: Timestamp) -> String {
    at.to_zoned(locale.zone().clone()).strftime(&(locale.appointment_layout(true) + " %Z")).to_string()
}

/// Repeats nothing of the request's text, because the address may be a stranger's.
pub(super) fn acknowledgement(edit: &Edit<'_>) -> Mail {
    let Edit { ticket, locale, .. } = edit;
    let mut text =
        translate!(locale, "We have received your request. Its number is #{number}.", number = ticket.number);
    if ticket.responded_at.is_none() {
        text += &translate!(
            locale,
            "\n\nYou will hear from us by {time}.",
            time = time(locale, ticket.response_due)
        );
    }
    if ticket.unconfirmed {
        text += &translate!(
            locale,
            "\n\nIf you did not contact us, someone else gave your address, and you can ignore this message."
        );
    }
    letter(edit, Kind::Automatic, locale.marked(&text).trim_end())
}

pub(super) fn reply(edit: &Edit<'_>, text: &str) -> Mail {
    letter(edit, Kind::Reply, text)
}

pub(super) fn closing(edit: &Edit<'_>, message: &str, link: &str) -> Mail {
    let text = translate!(
        edit.locale,
        "{message}\n\nWe have closed your request #{number}. If you still need help, reply and it will be reopened.\n\n\
         How did we do? Please leave a rating and a comment:\n{link}",
        message,
        number = edit.ticket.number,
        link
    );
    letter(edit, Kind::Reply, text.trim_start())
}

pub(super) fn offer(edit: &Edit<'_>, work: &str, link: &str, expires: Timestamp) -> Mail {
    let text = translate!(
        edit.locale,
        "Your request needs work that the agreed support does not cover:\n\n{work}\n\n\
         We will start only after you have accepted. Please accept or decline by {time}:\n{link}",
        work,
        time = time(&edit.locale, expires),
        link
    );
    letter(edit, Kind::Reply, &text)
}

/// The requester's copy of their answer to an offer.
pub(super) fn receipt(edit: &Edit<'_>, work: &str, accepts: bool) -> Mail {
    let time = time(&edit.locale, edit.now);
    let text = if accepts {
        translate!(edit.locale, "On {time} you accepted this work:\n\n{work}", time, work)
    } else {
        translate!(edit.locale, "On {time} you declined this work:\n\n{work}", time, work)
    };
    letter(edit, Kind::Automatic, &text)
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
            time(&Locale::default().in_zone(desk.time_zone()), ticket.due().unwrap_or(ticket.resolution_due)),
            desk.url(&format!("/desk/{}", ticket.number)),
        )
    };
    let text = tickets.iter().map(describe).collect();
    Mail { to: vec![to.to_owned()], subject, text, kind: Kind::Automatic, ..Mail::default() }
}
