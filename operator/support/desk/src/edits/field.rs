//! A field of a form: how a value of a resource is shown, and how typed text becomes one.

use std::collections::BTreeMap;

use jiff::{
    Timestamp,
    civil::{Date, DateTime},
    tz::TimeZone,
};
use quorumail_crds::Size;
use serde_json::{Value, json};

use crate::{
    DeskError,
    syntax::{is_address, is_host_name, typed_addresses},
};

/// What a user has typed, by the name of the field.
pub type Typed = BTreeMap<String, String>;

/// The kind of value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input {
    /// One line of at most so many characters.
    Line(usize),
    /// The same, but never shown.
    Secret(usize),
    /// Several lines.
    Text(usize),
    /// The `storage` of a quota.
    Quota,
    /// One address.
    Address,
    /// Several addresses.
    Addresses,
    /// Domains.
    Domains,
    /// Addresses or domains.
    Senders,
    /// The same, with `@` before each domain.
    Authors,
    /// One of these values with their labels. The first is the default.
    Choice(&'static [(&'static str, &'static str)]),
    /// Yes or no.
    Flag,
    /// A time in the desk's zone.
    Time,
    /// A day.
    Date,
}

/// A field.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Field {
    /// Its path within the spec or the entry, such as `identity.phone`.
    pub name: &'static str,
    /// Its name for staff. An error about it starts with this and a colon.
    pub label: &'static str,
    /// The kind of value.
    pub input: Input,
    /// An explanation; may be empty.
    pub hint: &'static str,
}

pub(super) const fn field(
    name: &'static str,
    label: &'static str,
    input: Input,
    hint: &'static str,
) -> Field {
    Field { name, label, input, hint }
}

const UNLIMITED: &str = "unlimited";

impl Field {
    pub(super) fn error(&self, why: impl std::fmt::Display) -> DeskError {
        DeskError::Invalid(format!("{}: {why}", self.label))
    }

    /// Whether an error is about this field. [`DeskError`] is released with a text alone, so the label marks it.
    pub fn is_blamed_by(&self, error: &str) -> bool {
        error.strip_prefix(self.label).is_some_and(|rest| rest.starts_with(": "))
    }

    /// Names this field in an error that other input would avoid.
    pub(super) fn blame(&self, error: DeskError) -> DeskError {
        match error {
            DeskError::Invalid(why) | DeskError::NotFound(why) | DeskError::Forbidden(why) => self.error(why),
            other => other,
        }
    }

    /// Its value in a spec.
    pub fn get<'a>(&self, spec: &'a Value) -> &'a Value {
        self.name.split('.').fold(spec, |value, key| &value[key])
    }

    pub(super) fn set(&self, spec: &mut Value, value: Value) {
        *self.name.split('.').fold(spec, |value, key| &mut value[key]) = value;
    }

    /// What was typed into it, with LF line ends.
    pub fn typed(&self, typed: &Typed) -> String {
        typed.get(self.name).map_or("", |text| text.trim()).replace("\r\n", "\n")
    }

    /// Its value in a spec, as it would be typed.
    pub fn show(&self, spec: &Value, zone: &TimeZone) -> String {
        let text = |value: &Value| {
            value.as_str().map_or_else(|| value.to_string(), |text| text.trim().replace("\r\n", "\n"))
        };
        match (self.input, self.get(spec)) {
            (Input::Choice(choices), Value::Null) => choices[0].0.to_owned(),
            (Input::Secret(_), _) | (_, Value::Null | Value::Bool(false)) => String::new(),
            (Input::Quota, quota) => quota.get("storage").map_or(UNLIMITED.to_owned(), text),
            (Input::Time, at) => text(at)
                .parse::<Timestamp>()
                .map(|at| zone.to_datetime(at).strftime("%FT%R").to_string())
                .unwrap_or_default(),
            (_, Value::Array(all)) => all.iter().map(text).collect::<Vec<_>>().join("\n"),
            (_, value) => text(value),
        }
    }

    /// The value that was typed; null for none. `spec` has the previous one.
    pub(super) fn parse(&self, typed: &Typed, spec: &Value, zone: &TimeZone) -> Result<Value, DeskError> {
        let text = self.typed(typed);
        if text.is_empty() {
            return Ok(Value::Null);
        }
        Ok(match self.input {
            Input::Secret(_) if text == "-" => Value::Null,
            Input::Line(max) | Input::Secret(max) | Input::Text(max) if text.chars().count() > max => {
                return Err(self.error(format!("it may have at most {max} characters")));
            }
            Input::Line(_) | Input::Secret(_) if text.contains(char::is_control) => {
                return Err(self.error("it must be one line"));
            }
            Input::Choice(all) if all.iter().all(|(value, _)| *value != text) => {
                return Err(self.error("choose one of the options"));
            }
            Input::Line(_) | Input::Secret(_) | Input::Text(_) | Input::Choice(_) => text.into(),
            Input::Quota if text.eq_ignore_ascii_case(UNLIMITED) => json!({}),
            Input::Quota => {
                let mut limits = self.get(spec).clone();
                limits["storage"] = quota(&text).map_err(|error| self.blame(error))?.into();
                limits
            }
            Input::Address => match &self.names(typed)?[..] {
                [one] => json!(one),
                _ => return Err(self.error("enter one address")),
            },
            Input::Addresses | Input::Domains | Input::Senders | Input::Authors => self.names(typed)?.into(),
            Input::Flag => true.into(),
            Input::Time => json!(
                text.parse::<DateTime>()
                    .and_then(|time| zone.to_timestamp(time))
                    .map_err(|_| self.error("enter a time such as 2027-01-09 08:00"))?
            ),
            Input::Date => {
                json!(text.parse::<Date>().map_err(|_| self.error("enter a date such as 2027-01-09"))?)
            }
        })
    }

    /// The addresses or domains that were typed.
    pub(super) fn names(&self, typed: &Typed) -> Result<Vec<String>, DeskError> {
        let check = |name: String| {
            let domain =
                name.strip_prefix("*@").or(name.strip_prefix('@')).unwrap_or(&name).trim_end_matches('.');
            match self.input {
                Input::Domains | Input::Senders if is_host_name(domain) && domain.contains('.') => {
                    Ok(domain.to_owned())
                }
                Input::Authors if is_host_name(domain) && domain.contains('.') => Ok(format!("@{domain}")),
                Input::Domains => Err(self.error(format!("{name:?} is not a domain such as example.org"))),
                _ if is_address(&name) => Ok(name),
                _ => Err(self.error(format!("{name:?} is not an address such as alice@example.org"))),
            }
        };
        typed_addresses(&self.typed(typed)).into_iter().map(check).collect()
    }
}

/// A size as people write it: `5 GB`, `1.5 GB`, `500MiB` and `2Gi` are all accepted.
pub fn quota(text: &str) -> Result<String, DeskError> {
    let compact: String = text.split_whitespace().collect::<String>().to_uppercase();
    let size = compact.trim_end_matches('B').replace('I', "i");
    let (number, unit) = size.split_at(size.find(['M', 'G', 'T', 'K']).unwrap_or(0));
    let unit = format!("1{unit}")
        .parse::<Size>()
        .ok()
        .zip(number.parse::<f64>().ok().filter(|number| *number > 0.0));
    match unit {
        Some(_) if !size.contains('.') && size.parse::<Size>().is_ok() => Ok(size),
        Some((unit, number)) => Ok(format!("{}M", (number * unit.bytes() as f64 / 1e6).ceil())),
        None => Err(DeskError::Invalid(format!("{text:?} is not a quota; write it as 500 MB or 5 GB"))),
    }
}
