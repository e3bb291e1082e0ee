//! Applies the invitations, answers and cancellations in mail to the recipient's calendars. RFC 6047, RFC 6638 4.
//!
//! Only the organizer, or who may act for the organizer, changes or cancels an event. Only an attendee changes that
//! attendee's answer.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use mail_parser::MessageParser;
use quorumail_ical::{
    Component, Property, Series, event, fingerprint,
    itip::{self, People},
};
use quorumail_proto::MailboxSettings;
use quorumail_store::{ListRecord, Rights};

use crate::{
    Account, Audience, Collection, Error, Item, Kind, MAX_ITEM_BYTES,
    batch::{Attempts, Batch},
    blocking,
    departures::Departures,
    free_busy,
    invitation::Invitation,
    now,
    organizer::Standing,
    outbox,
    scheduling::{MAX_ATTENDEES, is_invited, is_marked},
};

const METHODS: [&str; 5] = ["REQUEST", "CANCEL", "REPLY", "COUNTER", "DECLINECOUNTER"];
/// Bytes of a message that is searched for an invitation. In a larger one, the user answers it in webmail.
pub const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// Scheduling messages in an inbox. Most clients never read or delete them.
const MAX_INBOX_ITEMS: usize = 50;
const MAX_INBOX_ITEM_BYTES: usize = 64 << 10;
/// Nobody joins a meeting of more colleagues by answering a forwarded invitation.
const MAX_EXAMINED_COPIES: usize = 200;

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
pub(crate) fn extract(message: &[u8]) -> Option<Component> {
    let parsed = MessageParser::default().parse(message)?;
    let calendars = parsed.root().parts().filter(|part| part.is_content_type("text", "calendar"));
    let mut calendars =
        calendars.take(2).filter_map(|part| parse(&quorumail_ical::decode(part.text()?.as_bytes())));
    calendars.find(|calendar| METHODS.iter().any(|method| calendar.has("METHOD", method)))
}

/// Applies a message that was delivered outside of Junk, and whose `author` is authenticated. A repetition changes
/// nothing. Only [`Error::Unavailable`] is worth one.
pub fn receive<'a>(
    account: &'a Account,
    author: &'a str,
    message: bytes::Bytes,
) -> BoxFuture<'a, Result<(), Error>> {
    receive_through(account, author, None, message)
}

/// Like [`receive`], for a message that the user may have got as a member of a mailing list.
pub fn receive_through<'a>(
    account: &'a Account,
    author: &'a str,
    list: Option<Arc<ListRecord>>,
    message: bytes::Bytes,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let Some(message) = blocking(move || Ok(extract(&message))).await? else { return Ok(()) };
        let (message, author) = (Arc::new(message), account.canonical(author));
        // A successor cancels a meeting in their own calendar too.
        if author == account.person() && !message.has("METHOD", "CANCEL") {
            return Ok(());
        }
        let mut attempts = Attempts::default();
        let is_applied = loop {
            let result = if message.has("METHOD", "REPLY") || message.has("METHOD", "COUNTER") {
                from_attendee(account, author.clone(), Arc::clone(&message)).await
            } else {
                from_organizer(account, author.clone(), list.clone(), Arc::clone(&message)).await
            };
            match result {
                // The event has moved to another calendar, or was deleted.
                Err(Error::Modified) => attempts.pause().await?,
                result => break result?,
            }
        };
        // RFC 6638 has no proposals.
        let is_listed = is_applied && !message.text("METHOD").to_ascii_uppercase().ends_with("COUNTER");
        if is_listed { add_to_inbox(account, message.to_string()).await } else { Ok(()) }
    })
}

pub(crate) fn is_room(account: &Account) -> bool {
    MailboxSettings::from_extension(&account.groups.directory().extension(account.user.id)).room
}

/// Whether the user is a room that cannot answer, and therefore takes no new booking.
pub(crate) fn is_closed_room(account: &Account) -> bool {
    (account.user.suspended || !account.user.permissions.send) && is_room(account)
}

pub(crate) fn attendees(event: &Component) -> BTreeSet<String> {
    event.entries().flat_map(|entry| entry.all("ATTENDEE")).filter_map(Property::address).collect()
}

/// The mailing lists among the attendees, with the addresses that name them.
pub(crate) fn invited_lists(account: &Account, event: &Component) -> Vec<(String, Arc<ListRecord>)> {
    attendees(event)
        .into_iter()
        .filter_map(|address| account.mailing_list(&address).map(|list| (address, list)))
        .collect()
}

pub(crate) fn is_member(list: &ListRecord, person: &str, people: People<'_>) -> bool {
    list.members.iter().any(|member| people.0(&member.address.to_string()) == person)
}

async fn from_organizer(
    account: &Account,
    author: String,
    list: Option<Arc<ListRecord>>,
    message: Arc<Component>,
) -> Result<bool, Error> {
    if is_room(account) && account.colleague(&author).is_none() {
        return Ok(false);
    }
    let (mut place, account, mut earlier) = (place_of(account, &message).await?, account.clone(), None);
    if !place.is_stored && is_closed_room(&account) {
        return Ok(false);
    }
    // The later part of a split series joins the earlier one, whose calendar may be shared with fewer users.
    if let Some(uid) = event::predecessor(&message).filter(|_| !place.is_stored)
        && let Some((calendar, item)) = account.find_event(&uid).await?
    {
        let copy = blocking(move || item.parse()).await?;
        if itip::is_received(&copy) {
            (place.calendar, earlier) = (calendar, Some(copy));
        }
    }
    let apply = move |stored: Option<&Component>, person: &str, people: People<'_>| {
        let standing = |organizer: &str| account.standing_of(&author, organizer, stored);
        if !is_authorized(stored, &message, person, people, standing) {
            return None;
        } else if stored.is_some_and(is_marked) {
            // It is the organizer's copy, and has the change. A room has yet to answer.
            return stored.cloned();
        }
        let mut message = Component::clone(&message);
        if let Some(list) = &list {
            // That a list is no longer invited says nothing about those who are invited by name.
            let mut own = stored
                .into_iter()
                .flat_map(Component::entries)
                .filter_map(|one| people.attendee(one, person));
            if message.has("METHOD", "CANCEL") && own.any(|attendee| attendee.parameter("MEMBER").is_none()) {
                return None;
            }
            for (address, _) in invited_lists(&account, &message).iter().filter(|(_, one)| one.id == list.id)
            {
                itip::add_member(&mut message, person, address, people);
            }
        }
        if message.has("METHOD", "DECLINECOUNTER") {
            return itip::apply_proposal(stored?, &message, person, people);
        }
        // What is forwarded, or was declined and deleted, is added only when the user answers it.
        let is_wanted = stored.is_some()
            || message
                .entries()
                .filter_map(|entry| people.status(entry, person))
                .any(|answer| answer != itip::DECLINED);
        // A cancellation may overtake its invitation, which must then find the meeting cancelled.
        let is_early = stored.is_none() && message.has("METHOD", "CANCEL") && author != person;
        if is_early {
            message.set(Property::new("METHOD", "REQUEST"));
            message.entries_mut().for_each(|entry| entry.set_text("STATUS", "CANCELLED"));
        }
        let mut copy = itip::apply_from_organizer(stored, &message, person, people).filter(|_| is_wanted)?;
        if let Some(earlier) = earlier.as_ref().filter(|_| stored.is_none()) {
            itip::inherit(&mut copy, earlier);
        }
        Some(copy)
    };
    update(&place, Cause::Organizer, Arc::new(apply)).await
}

/// Whether the author of a message, who has this `standing` with each organizer, may change the copy of `person`.
pub(crate) fn is_authorized(
    stored: Option<&Component>,
    message: &Component,
    person: &str,
    people: People<'_>,
    standing: impl Fn(&str) -> Option<Standing>,
) -> bool {
    let allows = |event: &Component, needs_name: bool| {
        let named = event.entries().filter_map(|entry| entry.get("ORGANIZER"));
        let organizers: BTreeSet<String> = named.map(|one| people.of(one).unwrap_or_default()).collect();
        !organizers.is_empty()
            && organizers.iter().all(|organizer| match standing(organizer) {
                _ if organizer == person => false,
                Some(Standing::Organizer | Standing::Delegate) => true,
                Some(Standing::FormerName | Standing::Successor) => !needs_name,
                None => false,
            })
    };
    stored.is_none_or(|stored| allows(stored, false)) && allows(message, message.has("METHOD", "REQUEST"))
}

/// Where the user has an event, or would get it.
pub(crate) struct Place {
    pub(crate) calendar: Collection,
    pub(crate) name: String,
    is_stored: bool,
}

impl Place {
    pub(crate) fn of((calendar, item): (Collection, Item)) -> Self {
        Self { calendar, name: item.entry.name, is_stored: true }
    }
}

pub(crate) async fn place_of(account: &Account, event: &Component) -> Result<Place, Error> {
    Ok(match account.find_event(&event.uid()).await? {
        Some(found) => Place::of(found),
        None => Place {
            calendar: account.default_collection(Kind::Calendar).await?,
            name: format!("{}.ics", fingerprint(&event.uid())),
            is_stored: false,
        },
    })
}

/// Where the user's copy of a meeting is that they organize, which may be in the calendar of a team or a colleague.
pub(crate) async fn organized(account: &Account, uid: &str) -> Result<Option<Place>, Error> {
    if let Some(place) = organized_in(account, account.collections_of(&account.user).await?, uid).await? {
        return Ok(Some(place));
    }
    let mut shared = account.collections().await?;
    shared.retain(|calendar| !calendar.is_own() && calendar.rights.contains(Rights::INSERT));
    // The server records an answer, so it also does that for a Contributor.
    shared.iter_mut().for_each(|calendar| calendar.rights = Rights::ALL);
    let by_owner: Vec<Vec<Collection>> =
        shared.chunk_by(|one, next| one.owner.id == next.owner.id).map(<[Collection]>::to_vec).collect();
    for calendars in by_owner {
        if let Some(place) = organized_in(account, calendars, uid).await? {
            return Ok(Some(place));
        }
    }
    Ok(None)
}

async fn organized_in(
    account: &Account,
    calendars: Vec<Collection>,
    uid: &str,
) -> Result<Option<Place>, Error> {
    let Some((calendar, item)) = Account::find_in(calendars, uid).await? else { return Ok(None) };
    let account = account.clone();
    blocking(move || {
        let (mut event, canonical) = (item.parse()?, |address: &str| account.canonical(address));
        Departures::of(&account, &item.entry, &event).apply(&mut event);
        let is_users = People(&canonical).organizer(&event) == Some(account.person());
        Ok((is_users && (calendar.is_own() || !itip::is_received(&event)))
            .then(|| Place::of((calendar, item))))
    })
    .await
}

async fn from_attendee(account: &Account, author: String, message: Arc<Component>) -> Result<bool, Error> {
    let Some(place) = organized(account, &message.uid()).await? else { return Ok(false) };
    let is_open = is_open_to(account, &place, &author).await?;
    let account = account.clone();
    let apply = move |stored: Option<&Component>, person: &str, people: People<'_>| {
        let mut stored = stored.filter(|stored| people.organizer(stored).as_deref() == Some(person))?.clone();
        let has_space = stored.entries().all(|entry| entry.all("ATTENDEE").count() < MAX_ATTENDEES);
        let is_colleague = has_space && account.colleague(&author).is_some();
        for (address, list) in invited_lists(&account, &stored) {
            if is_colleague && is_member(&list, &author, people) {
                itip::add_member(&mut stored, &author, &address, people);
            }
        }
        if message.has("METHOD", "COUNTER") {
            return itip::apply_proposal(&stored, &message, &author, people);
        }
        let may_join = is_colleague && is_open && has_read(&stored, &message, &author, people);
        itip::apply_reply(&stored, &message, (&author, may_join), people)
    };
    update(&place, Cause::Reply, Arc::new(apply)).await
}

/// Whether a colleague who is no attendee yet is in an invited list, or else cannot know the meeting from a stand-in,
/// because no colleague's copy is private. Knowing the title does not show that, since a title can be guessed.
async fn is_open_to(account: &Account, place: &Place, author: &str) -> Result<bool, Error> {
    let Some(author) = account.colleague(author) else { return Ok(false) };
    let item = place.calendar.stored(&place.name).await?.ok_or(Error::Modified)?;
    let event = blocking(move || item.parse()).await?;
    let mut invited: Vec<_> = attendees(&event).iter().filter_map(|one| account.colleague(one)).collect();
    if invited.iter().any(|user| user.id == author.id) {
        return Ok(false);
    }
    for (_, list) in invited_lists(account, &event) {
        let members = Audience::List(list).users(&account.groups.directory(), &account.user);
        if members.iter().any(|user| user.id == author.id) {
            return Ok(true);
        }
        invited.extend(members);
    }
    if invited.len() > MAX_EXAMINED_COPIES {
        return Ok(false);
    }
    for user in invited {
        if account.of(&user).find_event(&event.uid()).await?.is_some_and(|(_, copy)| copy.entry.is_private) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a reply shows that its author has read the meeting, for example in a forwarded invitation. The UID and the
/// times do not show that: the stand-in of a private copy has them too.
fn has_read(stored: &Component, reply: &Component, author: &str, people: People<'_>) -> bool {
    let series = Series::new(stored);
    let Some(main) = series.master.or(stored.entries().next()) else { return false };
    let is_guest = is_invited(stored, author, people) && people.attendee(main, author).is_none();
    let knows_title = |answer: &Component| {
        let said = answer.text("SUMMARY");
        let mut titles =
            stored.entries().map(|entry| entry.text("SUMMARY")).filter(|title| !title.is_empty());
        // Outlook puts the answer before the title.
        titles.any(|title| said == title || said.ends_with(&format!(": {title}")))
    };
    !event::is_private(stored) && !is_guest && reply.entries().all(knows_title)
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
            let (parsed, canonical) =
                (old.as_ref().map(Item::parse).transpose()?, |address: &str| account.canonical(address));
            let (mut current, mut departures) = (parsed.clone(), Departures::default());
            if let Some((old, current)) = old.as_ref().zip(current.as_mut()) {
                departures = Departures::of(&account, &old.entry, current);
                departures.apply(current);
            }
            Ok((parsed, departures, apply(current.as_ref(), &account.person(), People(&canonical))))
        });
        let (old, departures, Some(mut event)) = changed.await? else { return Ok(false) };
        let account = &calendar.account;
        if cause == Cause::Organizer && is_room(account) {
            // The batch has begun, so no other booking of this calendar comes between the test and the commit.
            let (answered, clashes) = free_busy::answer_as_room(account, old.clone(), event.clone()).await?;
            let canonical = |address: &str| account.canonical(address);
            let mut replies =
                itip::replies(Some(&event), Some(&answered), &account.person(), People(&canonical), now());
            for reply in replies.iter_mut().flat_map(|reply| reply.calendar.entries_mut()) {
                if reply.all("ATTENDEE").any(|room| itip::status(room) == itip::DECLINED) {
                    reply.set_text("COMMENT", &format!("The room is taken on:\n{}", clashes.join("\n")));
                }
            }
            batch.writes.extend(outbox::records(account, &account.user, &mut replies));
            event = answered;
        }
        if old.as_ref() == Some(&event) {
            return Ok(false);
        }
        // A client that has not seen a new attendee would remove them with its next change.
        let has_joined =
            cause == Cause::Reply && old.as_ref().is_some_and(|old| attendees(old) != attendees(&event));
        let name = name.clone();
        let (mut item, _) = blocking(move || Item::new(Kind::Calendar, &name, event.to_string())).await?;
        batch.collection.admit(&item.entry, old_entry.as_ref()).await?;
        if cause != Cause::Organizer && !has_joined {
            item.entry.schedule_tag = old_entry.as_ref().and_then(|old| old.schedule_tag.clone());
        }
        departures.record(&mut item.entry);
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
    Invitation::open(account, &account.user, invitation).await?.answer(status).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{PEOPLE, event, meeting};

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
    fn only_a_valid_scheduling_message_is_applied() {
        for method in METHODS {
            assert!(may_schedule(calendar_part(method).as_bytes()));
            assert_eq!(method_found(&calendar_part(method)).as_deref(), Some(method));
        }
        for part in [
            calendar_part("PUBLISH"),
            calendar_part("REFRESH"),
            calendar_part("REQUEST").replace("text/calendar", "text/plain"),
            calendar_part("CANCEL").replace("UID:one\n", ""),
            format!("Content-Type: text/calendar\n\n{}", event("")),
        ] {
            assert_eq!(method_found(&part), None, "{part}");
        }
    }

    #[test]
    fn a_successor_cancels_a_meeting_or_takes_it_over_but_does_not_invite_in_the_leavers_name() {
        let standing = |organizer: &str| match organizer {
            "author@x" => Some(Standing::Organizer),
            "boss@x" | "a@x" => Some(Standing::Delegate),
            "leaver@x" => Some(Standing::Successor),
            _ => None,
        };
        let of = |organizer: &str| meeting(&format!("ORGANIZER:mailto:{organizer}@x"));
        for (stored, method, named, expected) in [
            (None, "REQUEST", "author", true),
            (None, "REQUEST", "boss", true),
            (None, "REQUEST", "leaver", false),
            (Some("leaver"), "REQUEST", "author", true),
            (Some("leaver"), "CANCEL", "leaver", true),
            (Some("other"), "REQUEST", "author", false),
            (Some("other"), "CANCEL", "other", false),
            // Mail never creates or changes the organizer's own copy.
            (None, "REQUEST", "a", false),
            (Some("a"), "CANCEL", "a", false),
        ] {
            let message = of(named).with(Property::new("METHOD", method));
            let is_allowed = is_authorized(stored.map(of).as_ref(), &message, "a@x", PEOPLE, standing);
            assert_eq!(is_allowed, expected, "{stored:?} {method} {named}");
        }
        assert!(!is_authorized(Some(&meeting("")), &of("author"), "a@x", PEOPLE, standing));
    }

    #[test]
    fn neither_a_stand_in_nor_a_forwarded_private_invitation_lets_a_colleague_join() {
        let (public, private) = (meeting("SUMMARY:Merger"), meeting("SUMMARY:Merger\nCLASS:PRIVATE"));
        let mut stand_in = private.clone();
        quorumail_ical::event::conceal(&mut stand_in);
        for (stored, reply, expected) in [
            (&public, &public, true),
            (&public, &meeting("SUMMARY:Accepted: Merger"), true),
            (&public, &stand_in, false),
            (&private, &stand_in, false),
            (&private, &private, false),
            (&meeting(""), &meeting(""), false),
        ] {
            assert_eq!(has_read(stored, reply, "b@x", PEOPLE), expected, "{stored} {reply}");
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

    #[test]
    fn an_invitation_is_read_in_the_charset_of_its_label() {
        let message = b"Content-Type: text/calendar; charset=iso-8859-2\r\n\r\nBEGIN:VCALENDAR\r\nVERSION:2.0\r\n\
            METHOD:REQUEST\r\nX-WR-CALNAME:\xa3\xf3d\xbc\r\nBEGIN:VEVENT\r\nUID:1\r\nDTSTART:20270101T100000Z\r\n\
            END:VEVENT\r\nEND:VCALENDAR\r\n";
        assert!(extract(message).unwrap().has("X-WR-CALNAME", "Łódź"));
    }
}
