//! Dates and their parts. RFC 5260.

use jiff::{Timestamp, civil, fmt::rfc2822::DateTimeParser, tz::Offset};

use crate::{error::quoted, strings::is_number};

/// The Modified Julian Day of 1970-01-01.
const UNIX_EPOCH_JULIAN_DAY: i64 = 40_587;

/// The date of a field such as Date or Received, and its zone.
pub(crate) fn parse_field(value: &str) -> Option<(Timestamp, Offset)> {
    let parser = DateTimeParser::new().relaxed_weekday(true);
    let after_semicolon = value.rsplit(';').next().unwrap_or(value);
    let date = [after_semicolon, value].into_iter().find_map(|text| parser.parse_zoned(text.trim()).ok())?;
    Some((date.timestamp(), date.offset()))
}

pub(crate) fn parse_zone(zone: &str) -> Result<Offset, String> {
    let offset = || {
        let digits = zone.strip_prefix(['+', '-']).filter(|digits| digits.len() == 4 && is_number(digits))?;
        let number: i32 = digits.parse().ok()?;
        let seconds = number / 100 * 3600 + number % 100 * 60;
        Offset::from_seconds(if zone.starts_with('-') { -seconds } else { seconds }).ok()
    };
    offset().ok_or_else(|| format!("{} is not a time zone such as \"+0100\"", quoted(zone)))
}

/// RFC 5260 4.2.
pub(crate) fn part(name: &str, instant: Timestamp, zone: Offset) -> Result<String, String> {
    let local = zone.to_datetime(instant);
    let format = |pattern: &str| local.strftime(pattern).to_string();
    let minutes = zone.seconds().abs() / 60;
    let sign = if zone.is_negative() { '-' } else { '+' };
    let offset = |separator: &str| format!("{sign}{:02}{separator}{:02}", minutes / 60, minutes % 60);
    Ok(match name.to_ascii_lowercase().as_str() {
        "year" => format("%Y"),
        "month" => format("%m"),
        "day" => format("%d"),
        "date" => format("%Y-%m-%d"),
        "julian" => {
            let days = local.date().duration_since(civil::date(1970, 1, 1)).as_hours() / 24;
            (UNIX_EPOCH_JULIAN_DAY + days).to_string()
        }
        "hour" => format("%H"),
        "minute" => format("%M"),
        "second" => format("%S"),
        "time" => format("%H:%M:%S"),
        "iso8601" if minutes == 0 => format("%Y-%m-%dT%H:%M:%SZ"),
        "iso8601" => format!("{}{}", format("%Y-%m-%dT%H:%M:%S"), offset(":")),
        "std11" => format!("{} {}", format("%a, %d %b %Y %H:%M:%S"), offset("")),
        "zone" => offset(""),
        "weekday" => local.weekday().to_sunday_zero_offset().to_string(),
        _ => return Err(format!("unknown date part {}", quoted(name))),
    })
}
