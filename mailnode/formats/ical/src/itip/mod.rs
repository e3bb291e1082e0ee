//! Scheduling (RFC 5546, RFC 6638 3.2): the messages that a change of an event causes, and what a message does to the
//! recipient's copy. Who sent a message, and whether it is delivered, is left to the caller.

mod attendee;
mod from_mail;
mod organizer;
mod proposal;
mod receive;

pub use self::{
    attendee::{answer, replies, serve_replies},
    from_mail::{Merged, is_from_mail, is_from_thunderbird, merge_answers},
    organizer::{copy_attendees, hand_over, invitations, is_current, is_news, is_rescheduled, keep_answers},
    proposal::{Proposal, apply_proposal, decline_proposal, proposals, propose},
    receive::{apply_from_organizer, apply_reply, inherit, is_outdated, stamp},
};
use crate::{Component, Property, Series, Zone, time};

/// On an attendee's entry: the SEQUENCE and DTSTAMP that the organizer sent, which clients overwrite. On the
/// organizer's `ATTENDEE`: the DTSTAMP of the last reply.
const REVISION: &str = "X-QUORUMAIL-REVISION";
/// On an attendee's master: the keys that the organizer has excluded. The attendee has deleted the others.
const EXCLUDED: &str = "X-QUORUMAIL-EXCLUDED";
/// On the entries of a message: the milliseconds of its DTSTAMP, which order the changes of one second.
const MILLISECONDS: &str = "X-QUORUMAIL-MILLISECONDS";
/// On the organizer's `ATTENDEE`: why the last message was not delivered.
const REASON: &str = "X-QUORUMAIL-REASON";
const MAX_REASON_CHARS: usize = 200;
/// RFC 6638 3.2.9: sent, without a confirmation of the delivery.
const SENT: &str = "1.1";
/// An attendee who has not answered.
pub const NEEDS_ACTION: &str = "NEEDS-ACTION";
/// An attendee who does not come.
pub const DECLINED: &str = "DECLINED";

/// Gives all addresses of one person the same form, so that aliases compare equal.
#[derive(Clone, Copy)]
pub struct People<'a>(pub &'a dyn Fn(&str) -> String);

impl People<'_> {
    /// The person that an `ORGANIZER` or `ATTENDEE` names.
    pub fn of(self, property: &Property) -> Option<String> {
        property.address().map(|address| self.0(&address))
    }

    /// The organizer of a calendar object.
    pub fn organizer(self, calendar: &Component) -> Option<String> {
        self.of(calendar.entries().find_map(|entry| entry.get("ORGANIZER"))?)
    }

    /// The `ATTENDEE` of an entry that names a person.
    pub fn attendee<'e>(self, entry: &'e Component, person: &str) -> Option<&'e Property> {
        entry.all("ATTENDEE").find(|attendee| self.of(attendee).as_deref() == Some(person))
    }

    fn attendee_mut<'e>(self, entry: &'e mut Component, person: &str) -> Option<&'e mut Property> {
        entry.all_mut("ATTENDEE").find(|attendee| self.of(attendee).as_deref() == Some(person))
    }

    /// The answer of a person; `None` if the person is not invited.
    pub fn status(self, entry: &Component, person: &str) -> Option<String> {
        self.attendee(entry, person).map(status)
    }
}

/// The `PARTSTAT` of an attendee, in upper case.
pub fn status(attendee: &Property) -> String {
    attendee.parameter("PARTSTAT").unwrap_or(NEEDS_ACTION).to_ascii_uppercase()
}

/// Whether an event is an attendee's copy that came by mail.
pub fn is_received(calendar: &Component) -> bool {
    calendar.entries().any(|entry| entry.get(REVISION).is_some())
}

/// The `SCHEDULE-STATUS` of an attendee whom the last message has not reached, and the reason. RFC 6638 3.2.9.
pub fn failure(attendee: &Property) -> Option<(&str, &str)> {
    let status = attendee.parameter("SCHEDULE-STATUS").filter(|status| status.starts_with(['3', '5']))?;
    Some((status, attendee.parameter(REASON).unwrap_or_default()))
}

/// Records in the organizer's copy that a message has not reached `person`, unless that attendee has answered since.
pub fn record_failure(
    calendar: &mut Component,
    person: &str,
    (status, reason): (&str, &str),
    people: People<'_>,
) {
    for attendee in calendar.entries_mut().flat_map(|entry| entry.all_mut("ATTENDEE")) {
        if attendee.has("SCHEDULE-STATUS", SENT) && people.of(attendee).as_deref() == Some(person) {
            set_failure(attendee, Some((status, reason)));
        }
    }
}

/// Undoes [`record_failure`] for `person`, where `is_over` accepts the status and the reason.
pub fn retract_failure(
    calendar: &mut Component,
    person: &str,
    is_over: impl Fn(&str, &str) -> bool,
    people: People<'_>,
) {
    for attendee in calendar.entries_mut().flat_map(|entry| entry.all_mut("ATTENDEE")) {
        if failure(attendee).is_some_and(|(status, reason)| is_over(status, reason))
            && people.of(attendee).as_deref() == Some(person)
        {
            attendee.set_parameter("SCHEDULE-STATUS", Some(SENT));
            attendee.set_parameter(REASON, None);
        }
    }
}

/// Sets or clears the [`failure`] of an attendee or of the organizer.
pub fn set_failure(party: &mut Property, failure: Option<(&str, &str)>) {
    let reason: Option<String> = failure.map(|(_, reason)| reason.chars().take(MAX_REASON_CHARS).collect());
    party.set_parameter("SCHEDULE-STATUS", failure.map(|(status, _)| status));
    party.set_parameter(REASON, reason.as_deref());
}

/// Makes `person` an attendee of the entries that invite the mailing list with the address `list`. RFC 5545 3.2.11.
pub fn add_member(calendar: &mut Component, person: &str, list: &str, people: People<'_>) {
    for entry in calendar.entries_mut() {
        let is_listed = entry.all("ATTENDEE").any(|one| one.address().as_deref() == Some(list));
        if is_listed && people.attendee(entry, person).is_none() {
            let member = Property::new("ATTENDEE", format!("mailto:{person}")).with("PARTSTAT", NEEDS_ACTION);
            entry.properties.push(member.with("MEMBER", &format!("mailto:{list}")));
        }
    }
}

/// Whether a property or parameter is the server's note about one copy.
fn is_internal(name: &str) -> bool {
    name.starts_with("X-QUORUMAIL-")
}

/// The keys that the entries of a message have in a stored event. `None` stands for the whole series.
pub fn keys_in(stored: &Component, message: &Component) -> Vec<Option<i64>> {
    let (series, incoming) = (Series::new(stored), Series::new(message));
    if incoming.master.is_some() {
        return vec![None];
    }
    message
        .entries()
        .map(|entry| incoming.time(entry, "RECURRENCE-ID").map(|time| series.key(&time)))
        .collect()
}

/// A message to be sent.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Message {
    /// With its `METHOD`.
    pub calendar: Component,
    /// Mail addresses.
    pub recipients: Vec<String>,
    /// Whether the recipients were invited before.
    pub is_update: bool,
}

/// RFC 6638 7.1: whether the server, and not the client, sends the messages for this person.
fn is_served(person: &Property) -> bool {
    person.parameter("SCHEDULE-AGENT").is_none_or(|agent| agent.eq_ignore_ascii_case("SERVER"))
}

/// What decides when an entry takes place. A change of it asks for new answers (RFC 6638 3.2.8).
fn timing(series: &Series<'_>, entry: &Component) -> (Option<(i64, i64)>, Vec<String>) {
    let period = series.first_of(entry, &Zone::UTC).map(|first| (first.start, first.end));
    let rules = entry.all("RRULE").chain(entry.all("RDATE")).flat_map(|rule| rule.value.split(';'));
    // Clients reorder a rule's parts and add the defaults. A new end leaves the answers to the other occurrences valid.
    let is_relevant = |part: &&str| {
        *part != "INTERVAL=1" && !["WKST=", "UNTIL=", "COUNT="].iter().any(|p| part.starts_with(p))
    };
    let mut rules: Vec<String> = rules.filter(is_relevant).map(str::to_owned).collect();
    rules.sort();
    (period, rules)
}

/// Asks all attendees but the organizer to answer again.
pub fn reset_answers(entry: &mut Component) {
    let organizer = entry.get("ORGANIZER").and_then(Property::address);
    for attendee in entry.all_mut("ATTENDEE").filter(|one| is_served(one) && one.address() != organizer) {
        attendee.set_parameter("PARTSTAT", Some(NEEDS_ACTION));
        attendee.set_parameter("RSVP", Some("TRUE"));
        attendee.set_parameter(REVISION, None);
    }
}

/// The entry of `series` that describes the same occurrence as `entry` of `other`.
fn counterpart(series: &Series<'_>, other: &Series<'_>, entry: &Component) -> Option<Component> {
    match other.time(entry, "RECURRENCE-ID") {
        Some(time) => series.instance(series.key(&time)),
        None => series.master.cloned(),
    }
}

/// A message with these entries and the time zones of `source`, without what is private to one copy.
fn message(method: &str, source: &Component, mut entries: Vec<Component>, now: i64) -> Component {
    for entry in &mut entries {
        entry.children.retain(|child| child.name != "VALARM");
        entry.remove(&["X-MOZ-LASTACK", "X-MOZ-SNOOZE-TIME"]);
        entry.properties.retain(|property| !is_internal(&property.name));
        entry.set(time::stamp("DTSTAMP", now));
        for property in &mut entry.properties {
            property.parameters.retain(|(name, _)| !name.starts_with("SCHEDULE-") && !is_internal(name));
            if matches!(property.name.as_str(), "ORGANIZER" | "ATTENDEE")
                && let Some(address) = property.address()
            {
                property.value = format!("mailto:{address}");
            }
        }
    }
    let mut calendar = Component::calendar().with(Property::new("METHOD", method));
    calendar.children = source.children.iter().filter(|child| child.name == "VTIMEZONE").cloned().collect();
    calendar.children.append(&mut entries);
    crate::files::add_missing_zones(&mut calendar);
    calendar
}

/// Puts an entry into a calendar, in place of the one with its key.
pub(crate) fn upsert(calendar: &mut Component, entry: Component) {
    let series = Series::new(calendar);
    let key = series.key_of(&entry);
    match calendar.children.iter().position(|known| known.is_entry() && series.key_of(known) == key) {
        Some(at) => calendar.children[at] = entry,
        None => calendar.children.push(entry),
    }
}
