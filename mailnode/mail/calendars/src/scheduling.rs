//! Decides in whose name a change of a meeting is announced, and whether the user may do that. RFC 6638 3.2.

use std::sync::Arc;

use quorumail_ical::{
    Component, Series,
    itip::{self, People},
    time::DAY,
};
use quorumail_store::{MailboxRecord, RecordWrite, Rights};

use crate::{Account, Change, Collection, Error, Item, now, outbox, sharing};

/// Attendees of one entry.
const MAX_ATTENDEES: usize = 1000;

/// The account whose copy of a meeting is changed.
enum Party {
    Organizer(Arc<MailboxRecord>),
    /// The owner of the calendar.
    Attendee,
}

pub(crate) fn is_invited(event: &Component, person: &str, people: People<'_>) -> bool {
    event.entries().any(|entry| people.attendee(entry, person).is_some())
}

fn party(collection: &Collection, event: &Component, organizer: &str, people: People<'_>) -> Party {
    let Collection { account, owner, .. } = collection;
    let Some(user) = account.colleague(organizer) else { return Party::Attendee };
    // In a team's calendar, whoever may add events organizes them.
    let as_organizer = Account { user: Arc::clone(&user), ..account.clone() };
    let is_teams = sharing::rights(&as_organizer, owner, &collection.path()).contains(Rights::INSERT)
        && !is_invited(event, &account.canonical(&owner.address.to_string()), people)
        && !itip::is_received(event);
    if user.id == owner.id || is_teams { Party::Organizer(user) } else { Party::Attendee }
}

/// Returns the item to store, and the records for the outbox.
pub(crate) fn plan(
    collection: &Collection,
    change: &Change,
    old: Option<&Component>,
    new: Option<(Item, Component)>,
) -> Result<(Option<Item>, Vec<RecordWrite>), Error> {
    let Collection { account, owner, .. } = collection;
    let (canonical, now) = (|address: &str| account.canonical(address), now());
    let people = People(&canonical);
    let (item, given) = new.unzip();
    let Some((event, organizer)) =
        given.iter().chain(old).find_map(|event| Some((event, people.organizer(event)?)))
    else {
        return Ok((item, Vec::new()));
    };
    if event.entries().any(|entry| entry.all("ATTENDEE").count() > MAX_ATTENDEES) {
        return Err(Error::Invalid(format!("an event can have at most {MAX_ATTENDEES} attendees")));
    }
    let (party, mut new) = (party(collection, event, &organizer, people), given.clone());
    let old = old.filter(|old| people.organizer(old).as_ref() == Some(&organizer));
    let sender = if let Party::Organizer(user) = &party { user } else { owner };
    let person = canonical(&sender.address.to_string());
    if let (Change::Merge(_), Some(old), Some(new)) = (change, old, &mut new) {
        itip::keep_answers(old, new, &person, people);
    }
    let mut messages = match party {
        Party::Organizer(_) => itip::invitations(old, new.as_mut(), &person, people, now)?,
        Party::Attendee if matches!(change, Change::DeleteWithoutReply) || !sender.permissions.send => {
            Vec::new()
        }
        Party::Attendee => itip::replies(old, new.as_ref(), &person, people, now),
    };
    // A client that uploads years of history must not invite anybody to it.
    if given.iter().chain(old).all(|event| Series::new(event).span().end < now - DAY) {
        return Ok((item, Vec::new()));
    }
    let may_send_as =
        sender.id == account.user.id || account.groups.directory().grants(sender, &account.user).send_as();
    if !messages.is_empty() && !may_send_as {
        return Err(Error::Forbidden(
            "this would notify others in the name of a mailbox that you may not send as",
        ));
    } else if !messages.is_empty()
        && (!sender.permissions.send || sender.suspended || !account.user.permissions.send)
    {
        return Err(Error::Forbidden("this would send an invitation, but the mailbox may not send mail"));
    }
    let mut records = outbox::records(account, sender, &mut messages);
    let Some(mut item) = item else { return Ok((None, records)) };
    if let Some(new) = new.filter(|new| Some(new) != given.as_ref()) {
        item = Item::new(collection.kind, &item.entry.name, new.to_string())?.0;
    }
    if matches!(party, Party::Organizer(_)) && old.is_some() && may_send_as {
        records.push(outbox::refresh_record(collection, &item.entry, sender));
    }
    Ok((Some(item), records))
}
