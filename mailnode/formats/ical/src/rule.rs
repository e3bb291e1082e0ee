//! Recurrence rules in local time, with bounds on the work. RFC 5545 3.3.10.

use std::ops::RangeInclusive;

use calcard::{common::timezone::Tz, icalendar::ICalendar};
use chrono::{DateTime, Datelike as _};
use quorumail_types::LastingLoss;

use crate::{
    Component, Invalid, Property, invalid,
    time::{self, DAY, Form},
};

/// Occurrences that one expansion returns. A higher `COUNT` means that there is no end.
pub(crate) const MAX_OCCURRENCES: usize = 10_000;
/// Combinations of `BYHOUR`, `BYMINUTE` and `BYSECOND`, and values of any other part.
const MAX_VALUES: usize = 62;
/// Rules of one event that are expanded.
const MAX_RULES: usize = 4;
const MAX_RULE_BYTES: usize = 1024;
const PARTS: [&str; 14] = [
    "FREQ",
    "UNTIL",
    "COUNT",
    "INTERVAL",
    "BYSECOND",
    "BYMINUTE",
    "BYHOUR",
    "BYDAY",
    "BYMONTHDAY",
    "BYYEARDAY",
    "BYWEEKNO",
    "BYMONTH",
    "BYSETPOS",
    "WKST",
];

const WEEKDAYS: [&str; 7] = ["MO", "TU", "WE", "TH", "FR", "SA", "SU"];

/// A date in the terms of a rule.
pub(crate) struct Day {
    pub(crate) month: u32,
    /// In its month, from 1.
    pub(crate) number: u32,
    pub(crate) weekday: &'static str,
    /// 2 for the second such weekday of its month.
    pub(crate) week: u32,
    pub(crate) is_in_last_week: bool,
}

impl Day {
    pub(crate) fn of(local: i64) -> Self {
        let [date, later] =
            [local, local + 7 * DAY].map(|time| DateTime::from_timestamp(time, 0).unwrap_or_default());
        Self {
            month: date.month(),
            number: date.day(),
            weekday: WEEKDAYS[date.weekday().num_days_from_monday() as usize],
            week: date.day().div_ceil(7),
            is_in_last_week: later.month() != date.month(),
        }
    }
}

/// Some programs write an empty `RRULE` for an event that does not repeat.
pub(crate) fn is_rule(property: &Property) -> bool {
    property.name == "RRULE" && !property.value.trim().is_empty()
}

/// The parts of an `RRULE`, in upper case.
pub(crate) struct Rule(Vec<(&'static str, String)>);

impl Rule {
    pub(crate) fn new(property: &Property) -> Self {
        let value = property.value.to_ascii_uppercase().replace([' ', '\\'], "");
        let part = |name| value.split(';').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
        Self(PARTS.into_iter().filter_map(|name| Some((name, part(name)?.to_owned()))).collect())
    }

    /// The rules of an entry. RFC 2445 allowed several.
    pub(crate) fn all(entry: &Component) -> impl Iterator<Item = Self> {
        entry.properties.iter().filter(|property| is_rule(property)).take(MAX_RULES).map(Self::new)
    }

    pub(crate) fn part(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn is_yearly(&self) -> bool {
        self.part("FREQ") == Some("YEARLY")
    }

    /// The position in the month and the weekday of a rule such as `BYDAY=1MO`, or Outlook's `BYDAY=MO;BYSETPOS=1`.
    pub(crate) fn weekday_of_month(&self) -> Option<(i32, &'static str)> {
        let is_by_month =
            self.part("FREQ") == Some("MONTHLY") || (self.is_yearly() && self.part("BYMONTH").is_some());
        let days = self.part("BYDAY").filter(|_| is_by_month && self.part("BYMONTHDAY").is_none())?;
        let weekday = WEEKDAYS.into_iter().find(|weekday| days.ends_with(weekday))?;
        match (days.strip_suffix(weekday)?, self.part("BYSETPOS")) {
            ("", Some(position)) | (position, None) => Some((position.parse().ok()?, weekday)),
            _ => None,
        }
    }

    /// The parts that name the day of the start, with their values for another start.
    pub(crate) fn moved(&self, old: &Day, new: &Day) -> Vec<(&'static str, String)> {
        let mut parts = Vec::new();
        if (old.month, old.number, old.weekday) == (new.month, new.number, new.weekday) {
            return parts;
        }
        let days: Vec<&str> = self.part("BYDAY").into_iter().flat_map(|days| days.split(',')).collect();
        if let Some((position, _)) = self.weekday_of_month() {
            let is_last = new.is_in_last_week && (position < 0 || new.week == 5);
            let position = if is_last { "-1".to_owned() } else { new.week.to_string() };
            match self.part("BYSETPOS") {
                Some(_) => parts.extend([("BYDAY", new.weekday.to_owned()), ("BYSETPOS", position)]),
                None => parts.push(("BYDAY", position + new.weekday)),
            }
        } else if days.contains(&old.weekday)
            && !days.contains(&new.weekday)
            && self.part("BYSETPOS").is_none()
        {
            parts.push(("BYDAY", days.join(",").replace(old.weekday, new.weekday)));
        }
        for (name, old, new) in [("BYMONTHDAY", old.number, new.number), ("BYMONTH", old.month, new.month)] {
            if self.part(name).and_then(|value| value.parse::<u32>().ok()) == Some(old) {
                parts.push((name, new.to_string()));
            }
        }
        parts
    }

    /// Whether both repeat equally often, if perhaps on other days.
    pub(crate) fn has_pace_of(&self, other: &Self) -> bool {
        let days = |rule: &Self| rule.part("BYDAY").map_or(1, |days| days.split(',').count());
        self.part("FREQ") == other.part("FREQ")
            && self.part("INTERVAL").unwrap_or("1") == other.part("INTERVAL").unwrap_or("1")
            && days(self) == days(other)
    }

    /// The first local times of a series. Its start counts even if the rule does not yield it.
    pub(crate) fn first_times(&self, start: i64, last: i64, limit: usize) -> Vec<i64> {
        let later = self.expand(start, start..=last, limit).into_iter().filter(|time| *time > start);
        [start].into_iter().chain(later).take(limit).collect()
    }

    pub(crate) fn until(&self) -> Option<(i64, Form)> {
        time::parse(self.part("UNTIL")?)
    }

    pub(crate) fn count(&self) -> Option<usize> {
        self.part("COUNT")?.parse().ok().filter(|count| (1..=MAX_OCCURRENCES).contains(count))
    }

    /// Refuses a rule that would take too long to expand.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let values = |name| self.part(name).map_or(1, |values| values.split(',').count());
        match self.part("FREQ") {
            Some("HOURLY" | "DAILY" | "WEEKLY" | "MONTHLY" | "YEARLY") => {}
            Some("SECONDLY" | "MINUTELY") => return invalid("an event may repeat at most hourly"),
            _ => return invalid(LastingLoss::NoFrequency.text()),
        }
        if self.0.iter().any(|(name, value)| value.len() > MAX_RULE_BYTES || values(name) > MAX_VALUES)
            || ["BYHOUR", "BYMINUTE", "BYSECOND"].map(values).iter().product::<usize>() > MAX_VALUES
        {
            return invalid(LastingLoss::LongRecurrence.text());
        }
        Ok(())
    }

    /// Up to `limit` local times within `range`, of a series that begins at `start`. The caller applies `UNTIL`.
    pub(crate) fn expand(&self, mut start: i64, range: RangeInclusive<i64>, limit: usize) -> Vec<i64> {
        if self.check().is_err() || *range.end() < start {
            return Vec::new();
        }
        let interval =
            self.part("INTERVAL").and_then(|number| number.parse::<u16>().ok()).unwrap_or(1).max(1);
        let unit = match self.part("FREQ") {
            Some("HOURLY") => 3600,
            Some("DAILY") => DAY,
            Some("WEEKLY") => 7 * DAY,
            _ => 0,
        };
        // Skips whole periods, so that the cost does not grow with the age of a series.
        if unit > 0 && self.count().is_none() {
            let period = unit * i64::from(interval);
            start += ((range.start() - start) / period - 1).max(0) * period;
        }
        let mut rule = String::new();
        for (name, value) in self.0.iter().filter(|(name, _)| !["UNTIL", "COUNT", "INTERVAL"].contains(name))
        {
            rule += &format!("{name}={value};");
        }
        let [start, until] = [start, *range.end()].map(|local| time::format(local, Form::Local));
        let text = format!(
            "BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART:{start}\r\nRRULE:{rule}INTERVAL={interval};UNTIL={until}\r\n\
             END:VEVENT\r\nEND:VCALENDAR\r\n"
        );
        let Ok(calendar) = ICalendar::parse(text) else { return Vec::new() };
        let expanded = calendar.expand_dates(Tz::Floating, self.count().unwrap_or(limit));
        let times = expanded.events.iter().map(|event| event.start.naive_local().and_utc().timestamp());
        times.filter(|local| range.contains(local)).collect()
    }
}
