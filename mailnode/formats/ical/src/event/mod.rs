//! An event as an editor shows it, and the changes that an editor makes. Properties that it does not know stay.

mod exceptions;

use serde::{Deserialize, Serialize};

pub use self::exceptions::{end_before, exclude, following, predecessor};
use crate::{
    Component, Invalid, Occurrence, Property, Series, Zone, invalid, itip,
    time::{self, DAY, FIRST, Form, LAST},
};

/// What remains of a private entry for other users: when it takes place.
const PUBLIC: [&str; 14] = [
    "UID",
    "DTSTAMP",
    "DTSTART",
    "DTEND",
    "DUE",
    "DURATION",
    "RRULE",
    "RDATE",
    "EXDATE",
    "RECURRENCE-ID",
    "CLASS",
    "TRANSP",
    "STATUS",
    "SEQUENCE",
];

/// An organizer or an attendee.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Participant {
    /// The mail address.
    pub email: String,
    /// May be empty.
    pub name: String,
    /// The `PARTSTAT`. An editor cannot change it.
    pub status: String,
}

/// When an event takes place. The dates of an all-day event are given as midnight in UTC.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct When {
    /// Its start.
    pub start: i64,
    /// Its end, which it does not include.
    pub end: i64,
    /// Whether it has dates instead of times.
    pub is_all_day: bool,
}

/// The fields of an event. In a change, `None` leaves a field as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Fields {
    /// `SUMMARY`.
    pub title: Option<String>,
    /// `LOCATION`.
    pub location: Option<String>,
    /// `DESCRIPTION`.
    pub description: Option<String>,
    /// `DTSTART` and `DTEND`.
    pub when: Option<When>,
    /// The `RRULE` of the series; empty without one.
    pub rule: Option<String>,
    /// Without the organizer.
    pub attendees: Option<Vec<Participant>>,
    /// Minutes before the start.
    pub reminders: Option<Vec<i64>>,
    /// Whether users that the calendar is shared with see only the time.
    pub is_private: Option<bool>,
    /// Whether it leaves the time free.
    pub is_free: Option<bool>,
}

/// Who edits, and where and when.
pub struct Editor<'a> {
    /// The name and address of the organizer, if the event gets its first attendees.
    pub organizer: (&'a str, &'a str),
    /// The IANA name of the zone for an event that has none yet.
    pub zone: &'a str,
    /// The current time.
    pub now: i64,
}

impl Participant {
    /// `None` without a mail address.
    pub fn of(property: &Property) -> Option<Self> {
        let name = property.parameter("CN").unwrap_or_default().to_owned();
        Some(Self { email: property.address()?, name, status: itip::status(property) })
    }
}

impl When {
    /// Of an occurrence that was expanded for `viewer`.
    pub fn of(occurrence: &Occurrence<'_>, viewer: &Zone) -> Self {
        let shown = |time| {
            if occurrence.is_all_day { (viewer.to_local(time) + DAY / 2).div_euclid(DAY) * DAY } else { time }
        };
        Self { start: shown(occurrence.start), end: shown(occurrence.end), is_all_day: occurrence.is_all_day }
    }
}

/// Whether any entry of a calendar is private or confidential. RFC 5545 3.8.1.3.
pub fn is_private(calendar: &Component) -> bool {
    calendar.entries().any(|entry| entry.has("CLASS", "PRIVATE") || entry.has("CLASS", "CONFIDENTIAL"))
}

/// Removes all but the times from a calendar object.
pub fn conceal(calendar: &mut Component) {
    calendar.properties = Component::calendar().properties;
    calendar.children.retain(|child| child.is_entry() || child.name == "VTIMEZONE");
    for entry in calendar.entries_mut() {
        entry.children.clear();
        entry.properties.retain(|property| PUBLIC.contains(&property.name.as_str()));
        entry.set_text("SUMMARY", "Private");
    }
}

/// The minutes before the start at which an alarm goes off; `None` for an alarm of another kind.
fn reminder(alarm: &Component) -> Option<i64> {
    let trigger =
        alarm.get("TRIGGER").filter(|trigger| alarm.name == "VALARM" && !trigger.has("RELATED", "END"))?;
    time::duration(&trigger.value).map(|(days, seconds)| -(days * DAY + seconds) / 60)
}

/// The minutes before its start at which an entry reminds the user.
pub fn reminders(entry: &Component) -> impl Iterator<Item = i64> {
    entry.children.iter().filter_map(reminder)
}

impl Fields {
    /// All fields of an occurrence.
    pub fn of(series: &Series<'_>, occurrence: &Occurrence<'_>, viewer: &Zone) -> Self {
        let entry = occurrence.entry;
        let organizer = entry.get("ORGANIZER").and_then(Property::address);
        let attendees = entry.all("ATTENDEE").filter_map(Participant::of);
        Self {
            title: Some(entry.text("SUMMARY")),
            location: Some(entry.text("LOCATION")),
            description: Some(entry.text("DESCRIPTION")),
            when: Some(When::of(occurrence, viewer)),
            rule: Some(series.master.map(|master| master.text("RRULE")).unwrap_or_default()),
            attendees: Some(attendees.filter(|one| Some(&one.email) != organizer.as_ref()).collect()),
            reminders: Some(reminders(entry).collect()),
            is_private: Some(entry.has("CLASS", "PRIVATE") || entry.has("CLASS", "CONFIDENTIAL")),
            is_free: Some(entry.has("TRANSP", "TRANSPARENT")),
        }
    }

    /// A new event.
    pub fn create(&self, uid: &str, editor: &Editor<'_>) -> Result<Component, Invalid> {
        let mut calendar = Component::calendar();
        let entry = Component::new("VEVENT").with(Property::of_text("UID", uid));
        calendar.children.push(entry.with(time::stamp("CREATED", editor.now)));
        self.apply(&mut calendar, None, editor)?;
        Ok(calendar)
    }

    /// Changes one occurrence, or the series. Changed and deleted occurrences follow a series that moves.
    pub fn apply(
        &self,
        calendar: &mut Component,
        key: Option<i64>,
        editor: &Editor<'_>,
    ) -> Result<(), Invalid> {
        let before = calendar.clone();
        let series = Series::new(&before);
        let Some(mut entry) = key.map_or_else(|| series.master.cloned(), |key| series.instance(key)) else {
            return invalid("there is no such occurrence");
        };
        self.set_details(&mut entry, editor)?;
        let was = series.first_of(&entry, &Zone::UTC).map(|first| When::of(&first, &Zone::UTC));
        let new_times = self.when.as_ref().filter(|when| Some(*when) != was.as_ref());
        if let Some(when) = &self.when {
            set_times(&series, &mut entry, when, editor)?;
        }
        if key.is_none() {
            if self.rule.as_deref() == Some("") {
                calendar.children.retain(|child| !child.is_entry());
                entry.remove(&["EXDATE", "RDATE"]);
            } else if new_times.zip(was).is_some_and(|(new, was)| new.is_all_day != was.is_all_day) {
                entry.remove(&["RDATE"]);
            }
            match self.rule.as_deref() {
                Some("") => entry.remove(&["RRULE"]),
                Some(rule) => entry.set(Property::new("RRULE", rule)),
                None => {}
            }
            calendar.entries_mut().try_for_each(|other| self.set_details(other, editor))?;
        }
        itip::upsert(calendar, entry);
        if key.is_none() && new_times.is_some() && self.rule.as_deref() != Some("") {
            exceptions::carry_over(&series, calendar);
        } else if key.is_none() && self.rule.is_some() {
            let copy = calendar.clone();
            let series = Series::new(&copy);
            calendar.children.retain(|child| series.key_of(child).is_none_or(|key| series.generates(key)));
        }
        crate::files::add_missing_zones(calendar);
        Ok(())
    }

    fn set_details(&self, entry: &mut Component, editor: &Editor<'_>) -> Result<(), Invalid> {
        if self.description.as_ref().is_some_and(|text| *text != entry.text("DESCRIPTION")) {
            // Outlook prefers this HTML version.
            entry.remove(&["X-ALT-DESC"]);
        }
        let class = self.is_private.map(|is_private| if is_private { "PRIVATE" } else { "" });
        let transparency = self.is_free.map(|is_free| if is_free { "TRANSPARENT" } else { "OPAQUE" });
        for (name, text) in [
            ("SUMMARY", self.title.as_deref()),
            ("LOCATION", self.location.as_deref()),
            ("DESCRIPTION", self.description.as_deref()),
            ("CLASS", class),
            ("TRANSP", transparency),
        ] {
            text.into_iter().for_each(|text| entry.set_text(name, text));
        }
        if let Some(reminders) = &self.reminders {
            entry.children.retain(|alarm| reminder(alarm).is_none_or(|minutes| reminders.contains(&minutes)));
            for minutes in reminders {
                if !entry.children.iter().any(|alarm| reminder(alarm) == Some(*minutes)) {
                    let trigger =
                        format!("{}PT{}M", if *minutes < 0 { "" } else { "-" }, minutes.unsigned_abs());
                    let alarm = Component::new("VALARM").with(Property::new("ACTION", "DISPLAY"));
                    entry.children.push(
                        alarm
                            .with(Property::new("DESCRIPTION", "Reminder"))
                            .with(Property::new("TRIGGER", trigger)),
                    );
                }
            }
        }
        if let Some(attendees) = &self.attendees {
            set_attendees(entry, attendees, editor)?;
        }
        entry.set(time::stamp("DTSTAMP", editor.now));
        entry.set(time::stamp("LAST-MODIFIED", editor.now));
        Ok(())
    }
}

fn set_times(
    series: &Series<'_>,
    entry: &mut Component,
    when: &When,
    editor: &Editor<'_>,
) -> Result<(), Invalid> {
    if when.start < FIRST || when.end > LAST || when.end < when.start {
        return invalid("the end must not be before the start");
    }
    // A series stays in its zone, so that it follows that zone's daylight saving time.
    let name = entry.get("DTSTART").and_then(|start| start.parameter("TZID")).map(str::to_owned);
    let own = name.zip(series.start_of(entry).and_then(|start| start.zone));
    let zone = own.or_else(|| Zone::named(editor.zone).map(|zone| (editor.zone.to_owned(), zone)));
    entry.remove(&["DURATION"]);
    for (property, time) in [("DTSTART", when.start), ("DTEND", when.end)] {
        entry.set(match &zone {
            _ if when.is_all_day => {
                Property::new(property, time::format(time, Form::Date)).with("VALUE", "DATE")
            }
            // The second of two equal local times can be written only in UTC.
            Some((name, zone)) if *zone != Zone::UTC && zone.to_utc(zone.to_local(time)) == time => {
                Property::new(property, time::format(zone.to_local(time), Form::Local)).with("TZID", name)
            }
            _ => time::stamp(property, time),
        });
    }
    Ok(())
}

fn person(property: &str, name: &str, address: &str) -> Property {
    let mut person = Property::new(property, format!("mailto:{address}"));
    person.set_parameter("CN", Some(name).filter(|name| !name.is_empty()));
    person
}

fn set_attendees(
    entry: &mut Component,
    attendees: &[Participant],
    editor: &Editor<'_>,
) -> Result<(), Invalid> {
    if entry.get("ORGANIZER").is_none() && !attendees.is_empty() {
        let (name, address) = editor.organizer;
        entry.set(person("ORGANIZER", name, address));
        entry
            .properties
            .push(person("ATTENDEE", name, address).with("ROLE", "CHAIR").with("PARTSTAT", "ACCEPTED"));
    }
    let organizer = entry.get("ORGANIZER").and_then(Property::address);
    let stays = |address: String| {
        Some(&address) == organizer.as_ref()
            || attendees.iter().any(|one| one.email.to_lowercase() == address)
    };
    entry.properties.retain(|property| property.name != "ATTENDEE" || property.address().is_none_or(stays));
    for Participant { email, name, .. } in attendees {
        let added = person("ATTENDEE", name, email).with("PARTSTAT", itip::NEEDS_ACTION).with("RSVP", "TRUE");
        if added.address().is_none() {
            return invalid(format!("{email:.100} is not a mail address"));
        }
        if !entry.all("ATTENDEE").any(|known| known.address() == added.address()) {
            entry.properties.push(added);
        }
    }
    Ok(())
}

/// The time of an occurrence in English, in the zone that it was written in.
pub fn describe(series: &Series<'_>, entry: &Component) -> Option<String> {
    let (first, zone) = (series.first_of(entry, &Zone::UTC)?, series.start_of(entry)?.zone);
    let name = entry.get("DTSTART")?.parameter("TZID").or(zone.as_ref().map(|_| "UTC"));
    let [start, end] = [first.start, first.end - i64::from(first.is_all_day)]
        .map(|time| zone.as_ref().map_or(time, |zone| zone.to_local(time)));
    let is_one_day = start.div_euclid(DAY) == end.div_euclid(DAY);
    let pattern = if first.is_all_day { "%a %-d %b %Y" } else { "%a %-d %b %Y, %H:%M" };
    let text = time::strftime(start, pattern);
    let text = match (first.is_all_day, is_one_day) {
        (true, true) => text,
        (false, true) => format!("{text} to {}", time::strftime(end, "%H:%M")),
        (_, false) => format!("{text} to {}", time::strftime(end, pattern)),
    };
    Some(name.map_or(text.clone(), |name| format!("{text} ({name})")))
}
