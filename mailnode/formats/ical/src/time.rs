//! Dates, times and durations as text. RFC 5545 3.3.4 to 3.3.6.

use chrono::{DateTime, NaiveDate};

use crate::{Property, Zone};

/// Seconds of a day.
pub const DAY: i64 = 86_400;
/// The last second of the year 9999.
pub const LAST: i64 = 253_402_300_799;
/// The first second of the year 1.
pub const FIRST: i64 = -62_135_596_800;

/// How a time is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `20260102`
    Date,
    /// `20260102T030405`
    Local,
    /// `20260102T030405Z`
    Utc,
}

/// The seconds of a date or time as if it were in UTC. Also reads it with dashes and colons.
pub fn parse(text: &str) -> Option<(i64, Form)> {
    let text = text.trim().replace(['-', ':'], "");
    let field = |at: usize, digits: usize| text.get(at..at + digits)?.parse::<u32>().ok();
    let date = NaiveDate::from_ymd_opt(field(0, 4)?.try_into().ok()?, field(4, 2)?, field(6, 2)?)?;
    let (time, form) = match text.len() {
        8 => (date.and_hms_opt(0, 0, 0)?, Form::Date),
        _ => (
            date.and_hms_opt(field(9, 2)?, field(11, 2)?, field(13, 2).unwrap_or(0).min(59))?,
            if text.ends_with(['Z', 'z']) { Form::Utc } else { Form::Local },
        ),
    };
    Some((time.and_utc().timestamp(), form))
}

/// Formats seconds with a pattern of `strftime`.
pub fn strftime(seconds: i64, pattern: &str) -> String {
    DateTime::from_timestamp(seconds.clamp(FIRST, LAST), 0).unwrap_or_default().format(pattern).to_string()
}

/// The inverse of [`parse`].
pub fn format(seconds: i64, form: Form) -> String {
    let pattern = match form {
        Form::Date => "%Y%m%d",
        Form::Local => "%Y%m%dT%H%M%S",
        Form::Utc => "%Y%m%dT%H%M%SZ",
    };
    strftime(seconds, pattern)
}

/// A property with a time in UTC, such as `DTSTAMP`.
pub fn stamp(name: &str, time: i64) -> Property {
    Property::new(name, format(time, Form::Utc))
}

/// Reads a duration such as `-P1DT15M`, as days and seconds. Days are nominal: one may have 23 or 25 hours.
pub fn duration(text: &str) -> Option<(i64, i64)> {
    let text = text.trim();
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let (mut days, mut seconds) = (0, 0);
    let parts = text.trim_start_matches(['+', '-']).strip_prefix('P')?.replace('T', "");
    for part in parts.split_inclusive(|c: char| c.is_ascii_alphabetic()).take(5) {
        let (number, unit) = part.split_at_checked(part.len() - 1)?;
        let number = i64::from(number.parse::<u32>().ok()?) * sign;
        match unit {
            "W" => days += number * 7,
            "D" => days += number,
            "H" => seconds += number * 3600,
            "M" => seconds += number * 60,
            "S" => seconds += number,
            _ => return None,
        }
    }
    Some((days, seconds))
}

/// A time with its zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Time {
    pub(crate) local: i64,
    pub(crate) form: Form,
    /// `None` for a date and a floating time, which are in the zone of whoever looks at them.
    pub(crate) zone: Option<Zone>,
}

impl Time {
    pub(crate) fn instant(&self, viewer: &Zone) -> i64 {
        self.zone.as_ref().unwrap_or(viewer).to_utc(self.local)
    }

    pub(crate) fn at(&self, local: i64) -> Self {
        Self { local, ..self.clone() }
    }
}
