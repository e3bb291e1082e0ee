//! The UTCDate type. RFC 8620 1.4.

use quorumail_store::Timestamp;
use serde_json::Value;

use crate::error::SetError;

/// In whole seconds, as IMAP shows dates.
pub(crate) fn format(time: Timestamp) -> String {
    jiff::Timestamp::from_second(time.0.div_euclid(1000)).unwrap_or(jiff::Timestamp::UNIX_EPOCH).to_string()
}

/// Accepts any offset, and the years from 1 on.
pub(crate) fn parse(text: &str) -> Option<Timestamp> {
    let time = text
        .parse::<jiff::Timestamp>()
        .ok()
        .filter(|_| !text.starts_with('-') && !text.starts_with("0000"))?;
    Some(Timestamp(time.as_millisecond()))
}

/// An optional date among the properties of an object.
pub(crate) fn property(name: &str, value: Option<&Value>) -> Result<Option<Timestamp>, SetError> {
    let invalid = || SetError::invalid(name, format!("{name} must be a date such as 2030-01-31T09:00:00Z"));
    value
        .filter(|value| !value.is_null())
        .map(|value| value.as_str().and_then(parse).ok_or_else(invalid))
        .transpose()
}
