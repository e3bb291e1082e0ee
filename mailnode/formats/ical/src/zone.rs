//! Time zones: by their IANA or Windows name, or else as a `VTIMEZONE` defines them.

use std::{cell::RefCell, collections::HashMap, sync::Arc};

use calcard::{common::timezone::Tz, icalendar::ICalendar};
use chrono::{DateTime, Offset as _, TimeZone as _};

use crate::{
    Component,
    rule::Rule,
    time::{self, DAY},
};

/// Observances of a `VTIMEZONE` whose rules are evaluated, and the transitions of each.
const MAX_RULES: usize = 8;
const MAX_TRANSITIONS: usize = 600;
/// Definitions that a thread remembers.
const MAX_CACHED: usize = 32;
/// The end of 2100; later times keep the last offset.
const LAST_TRANSITION: i64 = 4_133_980_800;

/// Converts between Unix seconds and local time, which is counted in seconds as if it were UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Named(Tz),
    /// The times of the transitions in order, each with the offset from then on. Never empty.
    Defined(Arc<[(i64, i64)]>),
}

impl Zone {
    /// Coordinated Universal Time.
    pub const UTC: Self = Self(Kind::Named(Tz::UTC));

    /// By a name such as `Europe/Berlin` or `W. Europe Standard Time`.
    pub fn named(name: &str) -> Option<Self> {
        name.parse().ok().map(|zone| Self(Kind::Named(zone)))
    }

    /// The zone of a `VTIMEZONE`. A known name takes precedence, because definitions become outdated. Outlook's display
    /// names, such as `(UTC+01:00) Amsterdam`, do not: they would read as a fixed offset.
    pub fn of(definition: &Component) -> Option<Self> {
        let name = definition.text("TZID");
        let named = Self::named(&name);
        named.clone().filter(|_| !name.starts_with('(')).or_else(|| Self::defined(definition)).or(named)
    }

    /// Every event brings its own copy of a definition, and evaluating one takes milliseconds.
    fn defined(definition: &Component) -> Option<Self> {
        thread_local!(static KNOWN: RefCell<HashMap<String, Option<Zone>>> = RefCell::default());
        KNOWN.with_borrow_mut(|known| {
            if known.len() >= MAX_CACHED {
                known.clear();
            }
            known
                .entry(crate::fingerprint(&definition.to_string()))
                .or_insert_with(|| Self::evaluate(definition))
                .clone()
        })
    }

    fn evaluate(definition: &Component) -> Option<Self> {
        let (mut transitions, mut rules) = (Vec::new(), 0);
        // The newest rules come last.
        for observance in definition.children.iter().rev().take(MAX_TRANSITIONS) {
            let [from, to] = ["TZOFFSETFROM", "TZOFFSETTO"].map(|name| offset(&observance.text(name)));
            let (from, to, start) = (from?, to?, time::parse(&observance.text("DTSTART"))?.0);
            let dates = observance.all("RDATE").flat_map(|dates| dates.value.split(','));
            let mut onsets: Vec<i64> =
                dates.filter_map(|date| Some(time::parse(date)?.0)).chain([start]).collect();
            if let Some(rule) = observance.get("RRULE").map(Rule::new).filter(Rule::is_yearly)
                && rules < MAX_RULES
            {
                rules += 1;
                let until = rule.until().map_or(LAST_TRANSITION, |(until, _)| until + from);
                onsets.extend(rule.expand(start, start..=until.min(LAST_TRANSITION), MAX_TRANSITIONS));
            }
            transitions.extend(onsets.into_iter().map(|onset| (onset - from, to)));
        }
        transitions.truncate(MAX_RULES * MAX_TRANSITIONS);
        transitions.sort_unstable();
        (!transitions.is_empty()).then(|| Self(Kind::Defined(transitions.into())))
    }

    /// The `VTIMEZONE` of a named zone, from a year before `from` on.
    pub fn definition(name: &str, from: i64) -> Option<Component> {
        let mut calendar = ICalendar::parse(Component::calendar().to_string()).ok()?;
        calendar.add_timezone(name, from - 366 * DAY, from + 10 * 366 * DAY)?;
        crate::parse(&calendar.to_string()).ok()?.children.pop()
    }

    fn offset_at(&self, time: i64) -> i64 {
        match &self.0 {
            Kind::Named(zone) => DateTime::from_timestamp(time, 0).map_or(0, |time| {
                zone.offset_from_utc_datetime(&time.naive_utc()).fix().local_minus_utc().into()
            }),
            Kind::Defined(all) => all[all.partition_point(|(onset, _)| *onset <= time).saturating_sub(1)].1,
        }
    }

    /// The local time at an instant.
    pub fn to_local(&self, time: i64) -> i64 {
        time.saturating_add(self.offset_at(time))
    }

    /// RFC 5545 3.3.5: a time that occurs twice means the first, and one in a gap has the offset from before it.
    pub fn to_utc(&self, local: i64) -> i64 {
        let offsets = [local - DAY, local + DAY].map(|time| self.offset_at(time));
        local
            - offsets
                .into_iter()
                .find(|offset| self.offset_at(local - offset) == *offset)
                .unwrap_or(offsets[0])
    }
}

/// Reads `+0130` or `-013000`.
fn offset(text: &str) -> Option<i64> {
    let text = text.trim();
    let field = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok().map(i64::from);
    let seconds = field(1)? * 3600 + field(3)? * 60 + field(5).unwrap_or(0);
    Some(if text.starts_with('-') { -seconds } else { seconds })
}
