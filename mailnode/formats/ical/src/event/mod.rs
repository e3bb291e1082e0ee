//! An event as an editor shows it, and the changes that an editor makes. Properties that it does not know stay.

mod exceptions;

use std::collections::{HashMap, HashSet};

use quorumail_locale::{Locale, translate};
use serde::{Deserialize, Serialize};

pub use self::exceptions::{end_before, exclude, following, predecessor};
use crate::{
    Component, Invalid, Occurrence, Property, Series, Zone, invalid, itip,
    rule::is_rule,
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
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Participant {
    /// The mail address.
    pub email: String,
    /// May be empty.
    pub name: String,
    /// The `PARTSTAT`. An editor cannot change it.
    pub status: String,
    /// Whether the `ROLE` is `OPT-PARTICIPANT`. In a change, `None` leaves the role as it is.
    pub is_optional: Option<bool>,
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
    /// The zone of the start, by its IANA name if it has one; empty for dates and floating times. A change keeps the
    /// instants of `when`.
    pub time_zone: Option<String>,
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
        let is_optional = Some(property.has("ROLE", "OPT-PARTICIPANT"));
        Some(Self { email: property.address()?, name, status: itip::status(property), is_optional })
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

/// A day such as the first Monday of a month.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WeekdayOfMonth {
    /// 1 for the first, and -1 for the last.
    pub position: i32,
    /// `MO` to `SU`.
    pub weekday: &'static str,
}

impl WeekdayOfMonth {
    /// Of a monthly or yearly series that repeats on such a day.
    pub fn of(series: &Series<'_>) -> Option<Self> {
        let (position, weekday) = series.rules().first()?.weekday_of_month()?;
        Some(Self { position, weekday })
    }
}

fn zone_name(series: &Series<'_>, entry: &Component) -> Option<String> {
    let zone = series.start_of(entry)?.zone?;
    zone.iana_name().or_else(|| entry.get("DTSTART")?.parameter("TZID")).map(str::to_owned)
}

/// Drops a value that is no change.
pub(crate) fn changed<T: Clone + PartialEq>(wanted: &Option<T>, current: &Option<T>) -> Option<T> {
    if wanted == current { None } else { wanted.clone() }
}

impl Fields {
    /// All fields of an occurrence.
    pub fn of(series: &Series<'_>, occurrence: &Occurrence<'_>, viewer: &Zone) -> Self {
        let entry = occurrence.entry;
        let organizer = entry.get("ORGANIZER").and_then(Property::address);
        let attendees = entry.all("ATTENDEE").filter_map(Participant::of);
        let rule = series.master.and_then(|master| master.properties.iter().find(|one| is_rule(one)));
        Self {
            title: Some(entry.text("SUMMARY")),
            location: Some(entry.text("LOCATION")),
            description: Some(entry.text("DESCRIPTION")),
            when: Some(When::of(occurrence, viewer)),
            time_zone: Some(zone_name(series, entry).unwrap_or_default()),
            rule: Some(rule.map(Property::text).unwrap_or_default()),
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
        if let Some(key) = key {
            exceptions::detach(calendar, key);
        }
        let before = calendar.clone();
        let series = Series::new(&before);
        let Some(mut entry) = key.map_or_else(|| series.master.cloned(), |key| series.instance(key)) else {
            return invalid("there is no such occurrence");
        };
        let exists = |key: i64| series.generates(key) || series.by_key().contains_key(&Some(key));
        if key.is_some_and(|key| !exists(key) || series.excluded().contains(&key)) {
            return invalid("this occurrence was deleted, or its series has moved");
        }
        let viewer = Zone::named(editor.zone).unwrap_or(Zone::UTC);
        let current = series.first_of(&entry, &viewer).map(|first| Self::of(&series, &first, &viewer));
        let current = current.unwrap_or_default();
        let mut change = self.without(&current);
        // A series in UTC would not follow the user's daylight saving time.
        let is_new_series = key.is_none() && change.rule.is_some() && !series.recurs();
        if is_new_series && self.time_zone.is_none() && current.time_zone.as_deref() == Some("UTC") {
            change.time_zone = Zone::named(editor.zone).map(|_| editor.zone.to_owned());
        }
        change.set_details(&mut entry, &current, editor)?;
        let rezoned = current.when.as_ref().filter(|when| change.time_zone.is_some() && !when.is_all_day);
        let new_times = change.when.as_ref().or(rezoned);
        if let Some(when) = new_times {
            set_times(&series, &mut entry, when, change.time_zone.as_deref(), editor)?;
        }
        if key.is_none() {
            if change.rule.as_deref() == Some("") {
                calendar.children.retain(|child| !child.is_entry());
                entry.remove(&["RRULE", "EXDATE", "RDATE"]);
            } else if let Some(rule) = &change.rule {
                match entry.properties.iter().position(is_rule) {
                    Some(at) => entry.properties[at].set_value(rule),
                    None => entry.set(Property::new("RRULE", rule)),
                }
            }
            if new_times.zip(current.when.as_ref()).is_some_and(|(new, was)| new.is_all_day != was.is_all_day)
            {
                entry.remove(&["RDATE"]);
            }
            calendar.entries_mut().try_for_each(|other| change.set_details(other, &current, editor))?;
        }
        itip::upsert(calendar, entry);
        if key.is_none() && new_times.is_some() && change.rule.as_deref() != Some("") {
            exceptions::move_rules(&series, calendar);
            exceptions::carry_over(&series, calendar, change.rule.is_some())?;
        } else if key.is_none() && change.rule.is_some() {
            let copy = calendar.clone();
            let series = Series::new(&copy);
            calendar.children.retain(|child| series.key_of(child).is_none_or(|key| series.generates(key)));
        }
        crate::files::add_missing_zones(calendar);
        Ok(())
    }

    /// The fields that differ from the current ones.
    fn without(&self, current: &Self) -> Self {
        Self {
            title: changed(&self.title, &current.title),
            location: changed(&self.location, &current.location),
            description: changed(&self.description, &current.description),
            when: changed(&self.when, &current.when),
            time_zone: changed(&self.time_zone, &current.time_zone).filter(|name| !name.is_empty()),
            rule: changed(&self.rule, &current.rule),
            attendees: changed(&self.attendees, &current.attendees),
            reminders: changed(&self.reminders, &current.reminders),
            is_private: changed(&self.is_private, &current.is_private),
            is_free: changed(&self.is_free, &current.is_free),
        }
    }

    /// `shown` has the fields that the user edited, which for an override may be those of its series.
    fn set_details(&self, entry: &mut Component, shown: &Self, editor: &Editor<'_>) -> Result<(), Invalid> {
        // Outlook and Apple's apps prefer these other forms.
        for (text, name, other) in [
            (&self.description, "DESCRIPTION", "X-ALT-DESC"),
            (&self.location, "LOCATION", "X-APPLE-STRUCTURED-LOCATION"),
        ] {
            if text.as_ref().is_some_and(|text| *text != entry.text(name)) {
                entry.remove(&[other]);
            }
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
            text.into_iter().for_each(|text| entry.edit_text(name, text));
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
            set_attendees(entry, attendees, shown.attendees.as_deref().unwrap_or_default(), editor)?;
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
    new_zone: Option<&str>,
    editor: &Editor<'_>,
) -> Result<(), Invalid> {
    if when.start < FIRST || when.end > LAST || when.end < when.start {
        return invalid("the end must not be before the start");
    }
    let name = new_zone.unwrap_or(editor.zone);
    let Some(chosen) = Zone::named(name).or(new_zone.is_none().then_some(Zone::UTC)) else {
        return invalid(format!("{name:.100} is not a time zone"));
    };
    // A time stays in its zone, so that a series follows that zone's daylight saving time.
    let written = |property: &str| {
        let time =
            series.time(entry, property).filter(|time| time.form != Form::Date && new_zone.is_none())?;
        Some((entry.get(property)?.parameter("TZID").map(str::to_owned), time))
    };
    let start = written("DTSTART");
    let end = written("DTEND").filter(|(_, end)| end.zone.is_some()).or_else(|| start.clone());
    entry.remove(&["DURATION"]);
    for (property, time, old) in [("DTSTART", when.start, start), ("DTEND", when.end, end)] {
        let (id, form, zone) = match &old {
            Some((id, old)) => (id.as_deref(), old.form, old.zone.as_ref().unwrap_or(&chosen)),
            None if chosen == Zone::UTC => (None, Form::Utc, &chosen),
            None => (Some(name), Form::Local, &chosen),
        };
        entry.set(match zone.to_local(time) {
            _ if when.is_all_day => {
                Property::new(property, time::format(time, Form::Date)).with("VALUE", "DATE")
            }
            // The second of two equal local times can be written only in UTC.
            local if zone.to_utc(local) == time => {
                let mut new = Property::new(property, time::format(local, form));
                new.set_parameter("TZID", id);
                new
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

/// Applies the difference between two lists, so that an occurrence keeps the attendees that differ from its series.
fn set_attendees(
    entry: &mut Component,
    attendees: &[Participant],
    before: &[Participant],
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
    let before: HashMap<&str, Option<bool>> =
        before.iter().map(|one| (one.email.as_str(), one.is_optional)).collect();
    let wanted: HashSet<String> = attendees.iter().map(|one| one.email.to_lowercase()).collect();
    let stays = |address: String| {
        Some(&address) == organizer.as_ref()
            || wanted.contains(&address)
            || !before.contains_key(address.as_str())
    };
    entry.properties.retain(|property| property.name != "ATTENDEE" || property.address().is_none_or(stays));
    for Participant { email, name, is_optional, .. } in attendees {
        let added = person("ATTENDEE", name, email).with("PARTSTAT", itip::NEEDS_ACTION).with("RSVP", "TRUE");
        let Some(address) = added.address() else {
            return invalid(format!("{email:.100} is not a mail address"));
        };
        let is_this = |known: &Property| known.address().as_ref() == Some(&address);
        let was_optional = before.get(address.as_str()).copied();
        if was_optional.is_none() && !entry.all("ATTENDEE").any(is_this) {
            entry.properties.push(added);
        }
        if is_optional.is_some_and(|is_optional| is_optional != was_optional.flatten().unwrap_or(false)) {
            let role = if *is_optional == Some(true) { "OPT-PARTICIPANT" } else { "REQ-PARTICIPANT" };
            for known in entry.all_mut("ATTENDEE").filter(|known| is_this(known)) {
                known.set_parameter("ROLE", Some(role));
            }
        }
    }
    Ok(())
}

/// The time of an occurrence in English, in the zone that it was written in.
pub fn describe(series: &Series<'_>, entry: &Component) -> Option<String> {
    describe_in(&Locale::default(), series, entry)
}

/// [`describe`] in a user's language and region. The zone stays that of the event.
pub fn describe_in(locale: &Locale, series: &Series<'_>, entry: &Component) -> Option<String> {
    let (first, zone) = (series.first_of(entry, &Zone::UTC)?, series.start_of(entry)?.zone);
    let name = entry.get("DTSTART")?.parameter("TZID").or(zone.as_ref().map(|_| "UTC"));
    let [start, end] = [first.start, first.end - i64::from(first.is_all_day)]
        .map(|time| zone.as_ref().map_or(time, |zone| zone.to_local(time)));
    let is_one_day = start.div_euclid(DAY) == end.div_euclid(DAY);
    let pattern = locale.appointment_layout(!first.is_all_day);
    let start = time::strftime(start, &pattern);
    let end = time::strftime(end, if is_one_day { locale.clock_layout() } else { &pattern });
    let text = if first.is_all_day && is_one_day {
        start
    } else {
        translate!(locale, "{start} to {end}", start, end)
    };
    Some(name.map_or(text.clone(), |name| format!("{text} ({name})")))
}
