//! Builds iCalendar objects and vCards from the parts that both providers have.

use mail_parser::decoders::html::html_to_text;
use quorumail_ical::{
    Component, Property, Zone, card, files, fingerprint,
    time::{self, Form},
};
use quorumail_types::LastingLoss;

use super::Content;

pub(super) const WITHOUT_ADDRESS: &str = LastingLoss::WithoutAttendees.text();

/// The start or end of an event, in Unix seconds.
#[derive(Debug, Clone, Copy)]
pub(super) enum When {
    Date(i64),
    Instant(i64),
}

/// A time zone with its IANA or Windows name.
#[derive(Clone)]
pub(super) struct NamedZone {
    name: String,
    pub(super) zone: Zone,
}

impl NamedZone {
    pub(super) fn utc() -> Self {
        Self { name: String::new(), zone: Zone::UTC }
    }

    pub(super) fn find(name: &str) -> Option<Self> {
        match name {
            "" => None,
            "UTC" | "tzone://Microsoft/Utc" => Some(Self::utc()),
            // A display name with an unknown place, such as `(UTC+01:00) Home`, would read as a fixed offset.
            _ if name.starts_with('(') && Zone::named(name.split_once(')')?.1.trim()).is_none() => None,
            _ => Some(Self { name: name.to_owned(), zone: Zone::named(name)? }),
        }
    }

    /// A property with a date, or with a time in this zone. A time that occurs twice there is written in UTC.
    pub(super) fn property(&self, name: &str, when: When) -> Property {
        match when {
            When::Date(date) => Property::new(name, time::format(date, Form::Date)).with("VALUE", "DATE"),
            When::Instant(instant) => {
                let local = self.zone.to_local(instant);
                if self.name.is_empty() || self.zone.to_utc(local) != instant {
                    return time::stamp(name, instant);
                }
                Property::new(name, time::format(local, Form::Local)).with("TZID", &self.name)
            }
        }
    }
}

pub(super) fn plain_text(html: &str) -> String {
    html_to_text(&html.replace("<div", "<br><div")).trim().to_owned()
}

/// An event with its required properties. `modified` is in RFC 3339.
pub(super) fn event(uid: &str, modified: &str, zone: &NamedZone, (start, end): (When, When)) -> Component {
    Component::new("VEVENT")
        .with(Property::of_text("UID", uid))
        .with(time::stamp("DTSTAMP", time::parse(modified).map_or(0, |(stamp, _)| stamp)))
        .with(zone.property("DTSTART", start))
        .with(zone.property("DTEND", end))
}

/// An `ORGANIZER` or `ATTENDEE`; `None` without a mail address.
pub(super) fn person(property: &str, address: &str, name: &str) -> Option<Property> {
    let mut person = Property::new(property, format!("mailto:{address}"));
    person.set_parameter("CN", Some(name).filter(|name| !name.is_empty()));
    person.address().is_some().then_some(person)
}

pub(super) fn attendee(person: Property, status: &str, is_optional: bool, is_resource: bool) -> Property {
    let role = if is_optional { "OPT-PARTICIPANT" } else { "REQ-PARTICIPANT" };
    let attendee = person.with("ROLE", role).with("PARTSTAT", status);
    if is_resource { attendee.with("CUTYPE", "RESOURCE") } else { attendee }
}

pub(super) fn reminder(minutes: u64) -> Component {
    Component::new("VALARM")
        .with(Property::new("ACTION", "DISPLAY"))
        .with(Property::new("DESCRIPTION", "Reminder"))
        .with(Property::new("TRIGGER", format!("-PT{minutes}M")))
}

/// A calendar object with these events, and with the definitions of their time zones.
pub(super) fn calendar(events: Vec<Component>, mut losses: Vec<&str>) -> Content {
    let mut calendar = Component::calendar();
    calendar.children = events;
    files::add_missing_zones(&mut calendar);
    losses.sort_unstable();
    losses.dedup();
    Content { text: calendar.to_string(), loss: losses.join("; ") }
}

/// A vCard that is being filled. Empty values are skipped.
pub(super) struct Card {
    card: Component,
    notes: Vec<String>,
}

impl Card {
    pub(super) fn new(id: &str) -> Self {
        Self { card: card::new(&fingerprint(id)), notes: Vec::new() }
    }

    /// `types` are separated by commas.
    pub(super) fn add(&mut self, name: &str, fields: &[&str], types: &str) {
        if fields.iter().all(|field| field.is_empty()) {
            return;
        }
        let mut property = Property::of_fields(name, fields);
        for kind in types.split(',').filter(|kind| !kind.is_empty()) {
            property.parameters.extend(Property::default().with("TYPE", kind).parameters);
        }
        self.card.properties.push(property);
    }

    /// A value for which vCard 3.0 has no property goes into the note.
    pub(super) fn note(&mut self, label: &str, text: &str) {
        if !text.is_empty() {
            self.notes.push(if label.is_empty() { text.to_owned() } else { format!("{label}: {text}") });
        }
    }

    pub(super) fn finish(mut self) -> Content {
        self.card.set_text("NOTE", &self.notes.join("\n"));
        card::complete(&mut self.card);
        Content { text: self.card.to_string(), loss: String::new() }
    }
}

/// The starts of the first occurrences of a calendar object, in UTC.
#[cfg(test)]
pub(super) fn starts(content: &Content) -> Vec<String> {
    let calendar = quorumail_ical::parse(&content.text).unwrap();
    let series = quorumail_ical::Series::new(&calendar);
    series.check().unwrap();
    // 2026 to 2033.
    let occurrences = series.occurrences(&(1_767_225_600..2_000_000_000), &Zone::UTC);
    occurrences.iter().take(4).map(|one| time::strftime(one.start, "%F %R")).collect()
}
