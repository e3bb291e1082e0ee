//! Applies the invitations, answers and cancellations in mail to the recipient's calendars. RFC 6047, RFC 6638 4.
//!
//! Only the organizer changes or cancels an event, and only an attendee changes that attendee's answer.

use std::sync::Arc;

use futures::future::BoxFuture;
use mail_parser::{MessageParser, MimeHeaders as _};
use quorumail_ical::{
    Component, Series, fingerprint,
    itip::{self, People},
};
use quorumail_proto::MailboxSettings;

use crate::{
    Account, Change, Collection, Error, Item, Kind, MAX_ITEM_BYTES,
    batch::{Attempts, Batch},
    blocking, free_busy, now, outbox,
    scheduling::is_invited,
};

/// Bytes of a message that is searched for an invitation. In a larger one, the user answers it in webmail.
const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// Scheduling messages in an inbox. Most clients never read or delete them.
const MAX_INBOX_ITEMS: usize = 50;
const MAX_INBOX_ITEM_BYTES: usize = 64 << 10;

/// Why the server changes an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Organizer,
    Reply,
    Refresh,
}

/// Gets the stored event and the user, and returns the new event; `None` leaves it.
pub(crate) type Apply = Arc<dyn Fn(Option<&Component>, &str, People<'_>) -> Option<Component> + Send + Sync>;

/// A quick test for whether [`receive`] may have something to do.
pub fn may_schedule(message: &[u8]) -> bool {
    // RFC 2045 5.1: media types are case-insensitive.
    let is_calendar = |slash: usize| {
        let name = message.get(slash.saturating_sub("text".len())..slash + "/calendar".len());
        name.is_some_and(|name| name.eq_ignore_ascii_case(b"text/calendar"))
    };
    message.len() <= MAX_MESSAGE_BYTES && memchr::memchr_iter(b'/', message).any(is_calendar)
}

/// Reads a scheduling message about one event or task.
pub fn parse(text: &str) -> Option<Component> {
    let calendar = quorumail_ical::parse(Some(text).filter(|text| text.len() <= MAX_ITEM_BYTES)?).ok()?;
    Series::new(&calendar).check().is_ok().then_some(calendar)
}

/// The first calendar with a method. One in an attached message was sent to somebody else.
fn extract(message: &[u8]) -> Option<Component> {
    let parsed = MessageParser::default().parse(message)?;
    let calendars = parsed.parts.iter().filter(|part| part.is_content_type("text", "calendar"));
    let mut calendars = calendars.take(2).filter_map(|part| parse(&quorumail_ical::decode(part.contents())));
    calendars
        .find(|calendar| ["REQUEST", "CANCEL", "REPLY"].iter().any(|method| calendar.has("METHOD", method)))
}

/// Applies a message that was delivered outside of Junk, and whose `author` is authenticated. A repetition changes
/// nothing. Only [`Error::Unavailable`] is worth one.
pub fn receive<'a>(
    account: &'a Account,
    author: &'a str,
    message: bytes::Bytes,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let Some(message) = blocking(move || Ok(extract(&message))).await? else { return Ok(()) };
        let (message, author) = (Arc::new(message), account.canonical(author));
        if author == account.canonical(&account.user.address.to_string()) {
            return Ok(());
        }
        let mut attempts = Attempts::default();
        let is_applied = loop {
            let result = if message.has("METHOD", "REPLY") {
                from_attendee(account, author.clone(), Arc::clone(&message)).await
            } else {
                from_organizer(account, author.clone(), Arc::clone(&message)).await
            };
            match result {
                // The event has moved to another calendar, or was deleted.
                Err(Error::Modified) => attempts.pause().await?,
                result => break result?,
            }
        };
        if is_applied { add_to_inbox(account, message.to_string()).await } else { Ok(()) }
    })
}

fn is_room(account: &Account) -> bool {
    MailboxSettings::from_extension(&account.groups.directory().extension(account.user.id)).room
}

async fn from_organizer(account: &Account, author: String, message: Arc<Component>) -> Result<bool, Error> {
    if is_room(account) && account.colleague(&author).is_none() {
        return Ok(false);
    }
    let place = place_of(account, &message).await?;
    let apply = move |stored: Option<&Component>, person: &str, people: People<'_>| {
        let is_authors = |event: &Component| {
            event.entries().all(|entry| {
                entry.get("ORGANIZER").is_none_or(|one| people.of(one).as_ref() == Some(&author))
            })
        };
        let is_allowed = stored
            .into_iter()
            .chain([&*message])
            .all(|event| is_authors(event) && people.organizer(event).is_some());
        // What arrives through a list, or is forwarded, is added only when the user answers it.
        let is_wanted = stored.is_some() || is_invited(&message, person, people);
        itip::apply_from_organizer(stored, &message, person, people).filter(|_| is_allowed && is_wanted)
    };
    update(&place, Cause::Organizer, Arc::new(apply)).await
}

/// Where the user has an event, or would get it.
pub(crate) struct Place {
    calendar: Collection,
    name: String,
    is_stored: bool,
}

impl Place {
    pub(crate) fn of((calendar, item): (Collection, Item)) -> Self {
        Self { calendar, name: item.entry.name, is_stored: true }
    }
}

async fn place_of(account: &Account, event: &Component) -> Result<Place, Error> {
    Ok(match account.find_event(&event.uid()).await? {
        Some(found) => Place::of(found),
        None => Place {
            calendar: account.default_collection(Kind::Calendar).await?,
            name: format!("{}.ics", fingerprint(&event.uid())),
            is_stored: false,
        },
    })
}

async fn from_attendee(account: &Account, author: String, message: Arc<Component>) -> Result<bool, Error> {
    let found = match account.find_event(&message.uid()).await? {
        // The user may have organized it in the calendar of a team.
        None => Account::find_in(account.collections().await?, &message.uid()).await?,
        found => found,
    };
    let Some(place) = found.map(Place::of) else { return Ok(false) };
    // A colleague may have been invited through a list.
    let may_join = account.colleague(&author).is_some();
    let apply = move |stored: Option<&Component>, person: &str, people: People<'_>| {
        let stored = stored.filter(|stored| people.organizer(stored).as_deref() == Some(person))?;
        itip::apply_reply(stored, &message, (&author, may_join), people)
    };
    update(&place, Cause::Reply, Arc::new(apply)).await
}

/// Changes an event without announcing that, unless a room answers. Returns whether it has changed, or
/// [`Error::Modified`] if it is no longer in its place.
pub(crate) async fn update(place: &Place, cause: Cause, apply: Apply) -> Result<bool, Error> {
    let Place { calendar, name, is_stored } = place;
    let mut attempts = Attempts::default();
    loop {
        let mut batch = Batch::begin(calendar).await?;
        let old = calendar.stored(name).await?;
        if *is_stored && old.is_none() {
            return Err(Error::Modified);
        }
        let (old_entry, account, apply) =
            (old.as_ref().map(|old| old.entry.clone()), calendar.account.clone(), Arc::clone(&apply));
        let changed = blocking(move || {
            let (old, canonical) =
                (old.as_ref().map(Item::parse).transpose()?, |address: &str| account.canonical(address));
            Ok(apply(old.as_ref(), &canonical(&account.user.address.to_string()), People(&canonical))
                .filter(|new| Some(new) != old.as_ref()))
        });
        let Some(mut event) = changed.await? else { return Ok(false) };
        let account = &calendar.account;
        if cause == Cause::Organizer && is_room(account) {
            // The batch has begun, so no other booking of this calendar comes between the test and the commit.
            let answered = free_busy::answer_as_room(account, event.clone()).await?;
            let canonical = |address: &str| account.canonical(address);
            let person = canonical(&account.user.address.to_string());
            let mut replies =
                itip::replies(Some(&event), Some(&answered), &person, People(&canonical), now());
            batch.writes.extend(outbox::records(account, &account.user, &mut replies));
            event = answered;
        }
        let name = name.clone();
        let (mut item, _) = blocking(move || Item::new(Kind::Calendar, &name, event.to_string())).await?;
        batch.collection.admit(&item.entry, old_entry.as_ref()).await?;
        if cause != Cause::Organizer {
            item.entry.schedule_tag = old_entry.as_ref().and_then(|old| old.schedule_tag.clone());
        }
        batch.put(old_entry.as_ref(), &item);
        batch.writes.extend(
            (cause == Cause::Reply).then(|| outbox::refresh_record(calendar, &item.entry, &account.user)),
        );
        if batch.commit().await? {
            return Ok(true);
        }
        attempts.pause().await?;
    }
}

async fn add_to_inbox(account: &Account, content: String) -> Result<(), Error> {
    if content.len() > MAX_INBOX_ITEM_BYTES {
        return Ok(());
    }
    let name = format!("{}.ics", fingerprint(&content));
    let (item, _) = blocking(move || Item::new(Kind::Calendar, &name, content)).await?;
    let (inbox, mut attempts) = (account.inbox().await?, Attempts::default());
    loop {
        let mut batch = Batch::begin(&inbox).await?;
        let mut entries = inbox.entries_where(|_| true).await?;
        if entries.iter().any(|entry| entry.name == item.entry.name) {
            return Ok(());
        }
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.modified));
        entries.iter().skip(MAX_INBOX_ITEMS - 1).for_each(|oldest| batch.delete(oldest));
        batch.put(None, &item);
        if batch.commit().await? {
            return Ok(());
        }
        attempts.pause().await?;
    }
}

/// The user's answer to an invitation that they are reading. The event is added if no calendar has it. Otherwise only
/// the answer changes, because the sender of the invitation may be forged.
pub async fn answer(account: &Account, invitation: Component, status: &'static str) -> Result<(), Error> {
    let Place { calendar, name, .. } = place_of(account, &invitation).await?;
    let account = account.clone();
    let decide = move |stored: Option<&Item>| {
        let canonical = |address: &str| account.canonical(address);
        let (people, person) = (People(&canonical), canonical(&account.user.address.to_string()));
        let mut event = match stored {
            Some(stored) => stored.parse()?,
            None => itip::apply_from_organizer(None, &invitation, &person, people).ok_or(Error::NotFound)?,
        };
        let organizer = people.organizer(&event);
        // Storing it would invite its attendees in the user's name.
        if organizer.as_ref().is_none_or(|organizer| *organizer == person)
            || organizer != people.organizer(&invitation)
        {
            return Err(Error::Forbidden("this invitation cannot be answered"));
        }
        for key in itip::keys_in(&event, &invitation) {
            itip::answer(&mut event, key, (&person, status), people)?;
        }
        Ok(Change::Put(event.to_string()))
    };
    calendar.change(&name, decide).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::event;

    /// A MIME entity with an event and this method.
    fn calendar_part(method: &str) -> String {
        let calendar = event("").replace("VERSION:2.0", &format!("VERSION:2.0\nMETHOD:{method}"));
        format!("Content-Type: text/calendar; method={method}\n\n{calendar}")
    }

    /// The method of the scheduling message that is found in a mail with a text and this part.
    fn method_found(part: &str) -> Option<String> {
        let message = format!(
            "From: ann@example.org\nContent-Type: multipart/mixed; boundary=part\n\n\
             --part\nContent-Type: text/plain\n\nHello\n--part\n{part}\n--part--\n"
        );
        let message = message.replace('\n', "\r\n");
        extract(message.as_bytes()).map(|calendar| calendar.text("METHOD"))
    }

    #[test]
    fn only_a_valid_invitation_cancellation_or_reply_is_applied() {
        for method in ["REQUEST", "CANCEL", "REPLY"] {
            assert!(may_schedule(calendar_part(method).as_bytes()));
            assert_eq!(method_found(&calendar_part(method)).as_deref(), Some(method));
        }
        for part in [
            calendar_part("PUBLISH"),
            calendar_part("COUNTER"),
            calendar_part("REQUEST").replace("text/calendar", "text/plain"),
            calendar_part("CANCEL").replace("UID:one\n", ""),
            format!("Content-Type: text/calendar\n\n{}", event("")),
        ] {
            assert_eq!(method_found(&part), None, "{part}");
        }
    }

    #[test]
    fn the_case_of_the_media_type_does_not_matter() {
        let part = calendar_part("CANCEL").replace("text/calendar", "Text/CALENDAR");
        assert!(may_schedule(part.as_bytes()));
        assert_eq!(method_found(&part).as_deref(), Some("CANCEL"));
        assert!(!may_schedule(b"/calendar text/calenda"));
    }

    #[test]
    fn a_cancellation_in_an_attached_message_is_not_applied() {
        let attached =
            format!("Content-Type: message/rfc822\n\nFrom: ben@example.org\n{}", calendar_part("CANCEL"));
        assert_eq!(method_found(&attached), None);
    }
}
