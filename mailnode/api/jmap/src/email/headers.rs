//! Header fields as properties of an Email or a body part: their parsed forms in both directions. RFC 8621 4.1.2, 4.1.3.
//!
//! Writing validates or encodes every value, so that no value can start another field.

use icu_normalizer::ComposingNormalizerBorrowed;
use mail_builder::headers::{Header as _, address, message_id::MessageId, text::Text, url::URL};
use mail_parser::HeaderForm;
use quorumail_compose::one_line;
use quorumail_message::mime;
use quorumail_text::{People, decode_header, header_in_utf8, people};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::reference::memory_of;

/// Bytes of a field name, an address, a message id or a URL, so that it fits on a line (RFC 5322 2.1.1).
const MAX_ATOM_BYTES: usize = 900;
/// Bytes of a field that are parsed as a list. An address of two bytes takes about 800 as a JSON value.
const MAX_LIST_BYTES: usize = 128 << 10;
/// Memory at which a list is cut: about 2,500 addresses or fields.
const MAX_LIST_MEMORY: usize = 2 << 20;

/// The properties that stand for a header field. RFC 8621 4.1.3.
const SHORTHANDS: [(&str, &str, Form); 11] = [
    ("messageId", "Message-ID", Form::MessageIds),
    ("inReplyTo", "In-Reply-To", Form::MessageIds),
    ("references", "References", Form::MessageIds),
    ("sender", "Sender", Form::Addresses),
    ("from", "From", Form::Addresses),
    ("to", "To", Form::Addresses),
    ("cc", "Cc", Form::Addresses),
    ("bcc", "Bcc", Form::Addresses),
    ("replyTo", "Reply-To", Form::Addresses),
    ("subject", "Subject", Form::Text),
    ("sentAt", "Date", Form::Date),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Raw,
    Text,
    Addresses,
    GroupedAddresses,
    MessageIds,
    Date,
    Urls,
}

/// An EmailAddress. RFC 8621 4.1.2.3.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NamedAddress {
    #[serde(default)]
    pub(crate) name: Option<String>,
    /// Need not be valid.
    pub(crate) email: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Group {
    #[serde(default)]
    name: Option<String>,
    addresses: Vec<NamedAddress>,
}

/// A property of the form `header:{name}[:as{form}][:all]`, or a shorthand for one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeaderProperty {
    /// The field's name as the client wrote it.
    pub(crate) field: String,
    form: Form,
    all: bool,
    /// Whether it is a shorthand, which has the addresses of all fields of its name.
    is_shorthand: bool,
}

impl HeaderProperty {
    /// `None` unless it is a header property of an Email in a form that its field may have.
    pub(crate) fn of_email(property: &str) -> Option<Self> {
        match SHORTHANDS.iter().find(|(name, ..)| *name == property) {
            Some(&(_, field, form)) => {
                Some(Self { field: field.to_owned(), form, all: false, is_shorthand: true })
            }
            None => Self::of_part(property),
        }
    }

    /// Like [`HeaderProperty::of_email`], without the shorthands.
    pub(crate) fn of_part(property: &str) -> Option<Self> {
        let rest = property.strip_prefix("header:")?;
        let (field, suffix) = rest.split_at(rest.find(':').unwrap_or(rest.len()));
        let (suffix, all) = suffix.strip_suffix(":all").map_or((suffix, false), |suffix| (suffix, true));
        let form = match suffix {
            "" | ":asRaw" => Form::Raw,
            ":asText" => Form::Text,
            ":asAddresses" => Form::Addresses,
            ":asGroupedAddresses" => Form::GroupedAddresses,
            ":asMessageIds" => Form::MessageIds,
            ":asDate" => Form::Date,
            ":asURLs" => Form::Urls,
            _ => return None,
        };
        let is_name =
            (1..=MAX_ATOM_BYTES).contains(&field.len()) && field.bytes().all(|byte| byte.is_ascii_graphic());
        (is_name && form.suits(field)).then(|| Self {
            field: field.to_owned(),
            form,
            all,
            is_shorthand: false,
        })
    }

    /// The value in a header: of the last such field, or of all.
    pub(crate) fn read(&self, header: &[u8]) -> Value {
        let header = if self.form == Form::Raw { header.into() } else { header_in_utf8(header) };
        let mut values = raw_values(&header, &self.field).peekable();
        if self.is_shorthand && self.form == Form::Addresses {
            values.peek().map_or(Value::Null, |_| bounded(addresses(&header, &self.field)))
        } else if self.all {
            bounded(values.map(|raw| self.form.read(raw)))
        } else {
            values.last().map_or(Value::Null, |raw| self.form.read(raw))
        }
    }

    /// Appends the fields for a value. The error says what is wrong with it.
    pub(crate) fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        let values = match value {
            Value::Null => return Ok(()),
            Value::Array(values) if self.all => values.as_slice(),
            _ if self.all => return Err("must be a list".to_owned()),
            single => std::slice::from_ref(single),
        };
        for value in values.iter().filter(|value| value.as_array().is_none_or(|list| !list.is_empty())) {
            out.extend_from_slice(self.field.as_bytes());
            out.extend_from_slice(if self.form == Form::Raw { &b":"[..] } else { &b": "[..] });
            self.form.write(value, self.field.len() + 2, out)?;
        }
        Ok(())
    }
}

impl Form {
    /// RFC 8621 4.1.2: a field of RFC 5322 or RFC 2369 has its own form besides the raw one; others may have any.
    fn suits(self, field: &str) -> bool {
        let field = field.to_ascii_lowercase();
        let own = match field.strip_prefix("resent-").unwrap_or(&field) {
            "subject" | "comments" | "keywords" => Self::Text,
            "from" | "sender" | "reply-to" | "to" | "cc" | "bcc" => Self::Addresses,
            "message-id" | "in-reply-to" | "references" => Self::MessageIds,
            "date" => Self::Date,
            "list-help" | "list-unsubscribe" | "list-subscribe" | "list-post" | "list-owner"
            | "list-archive" => Self::Urls,
            "received" | "return-path" => Self::Raw,
            _ => return true,
        };
        self == Self::Raw || self == own || (self, own) == (Self::GroupedAddresses, Self::Addresses)
    }

    fn read(self, raw: &[u8]) -> Value {
        let list = |items: Vec<String>| if items.is_empty() { Value::Null } else { bounded(items) };
        match self {
            Self::Raw => String::from_utf8_lossy(raw).replace('\0', "").into(),
            Self::Text => clean(&decode_header(raw)).into(),
            Self::Addresses => bounded(groups(list_start(raw)).into_iter().flat_map(|group| group.addresses)),
            Self::GroupedAddresses => {
                let group = |group: Group| json!({"name": group.name, "addresses": bounded(group.addresses)});
                bounded(groups(list_start(raw)).into_iter().map(group))
            }
            Self::MessageIds => list(message_ids(list_start(raw))),
            Self::Date => date(raw).map_or(Value::Null, |date| date.to_rfc3339().into()),
            Self::Urls => list(bracketed(list_start(raw))),
        }
    }

    /// Appends the value and its CRLF.
    fn write(self, value: &Value, column: usize, out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::Raw => out.extend([checked_raw(&typed::<String>(value)?)?, "\r\n"].concat().bytes()),
            Self::Text => Text::new(one_line(&typed::<String>(value)?)).write_header(out, column),
            Self::Addresses => address::Address::List(mailboxes(typed(value)?)?).write_header(out, column),
            Self::GroupedAddresses => {
                let mut list = Vec::new();
                for Group { name, addresses } in typed::<Vec<Group>>(value)? {
                    list.push(address::Address::new_group(phrase(name), mailboxes(addresses)?));
                }
                address::Address::List(list).write_header(out, column);
            }
            Self::MessageIds => MessageId::new_list(atoms(value)?.into_iter()).write_header(out, column),
            Self::Urls => URL::new_list(atoms(value)?.into_iter()).write_header(out, column),
            Self::Date => {
                let date = rfc5322_date(&typed::<String>(value)?).ok_or("must be a date as in RFC 3339")?;
                out.extend(date.bytes().chain(*b"\r\n"));
            }
        }
        Ok(())
    }
}

/// The property `headers`: all fields in their order, raw.
pub(crate) fn all(header: &[u8]) -> Value {
    let field = |(name, whole): (&[u8], &[u8])| json!({"name": String::from_utf8_lossy(name), "value": Form::Raw.read(raw_value(whole))});
    bounded(mime::fields(header).map(field))
}

/// The items as a JSON array, cut at [`MAX_LIST_MEMORY`].
fn bounded<T: Serialize>(items: impl IntoIterator<Item = T>) -> Value {
    let (mut list, mut memory) = (Vec::new(), 0);
    for item in items {
        let value = json!(item);
        memory += memory_of(&value);
        list.push(value);
        if memory >= MAX_LIST_MEMORY {
            break;
        }
    }
    Value::Array(list)
}

/// The whole items within the first [`MAX_LIST_BYTES`] of a field.
fn list_start(raw: &[u8]) -> &[u8] {
    if raw.len() <= MAX_LIST_BYTES {
        return raw;
    }
    let end = raw[..MAX_LIST_BYTES].iter().rposition(|byte| matches!(byte, b',' | b'>'));
    &raw[..end.map_or(0, |at| at + 1)]
}

/// The addresses in all fields of this name.
pub(crate) fn addresses(header: &[u8], field: &str) -> Vec<NamedAddress> {
    people(header, field).into_iter().flat_map(|people| group(people).addresses).collect()
}

/// The subject, or an empty string.
pub(crate) fn subject(header: &[u8]) -> String {
    raw_values(&header_in_utf8(header), "Subject")
        .last()
        .map(|raw| clean(&decode_header(raw)))
        .unwrap_or_default()
}

/// The time of the most recent Received field, in Unix seconds.
pub(crate) fn received_at(header: &[u8]) -> Option<i64> {
    let raw = raw_values(header, "Received").next()?;
    date(raw.rsplit(|byte| *byte == b';').next()?).map(|date| date.to_timestamp())
}

/// Checks text that is written between angle brackets.
pub(crate) fn check_atom(text: &str) -> Result<(), String> {
    if text.len() > MAX_ATOM_BYTES || text.contains(|c: char| c.is_control() || c == '<' || c == '>') {
        return Err(format!(
            "must have at most {MAX_ATOM_BYTES} bytes, and no angle brackets or control characters"
        ));
    }
    Ok(())
}

fn raw_values<'a>(header: &'a [u8], field: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let fields = mime::fields(header).filter(move |(name, _)| name.eq_ignore_ascii_case(field.as_bytes()));
    fields.map(|(_, whole)| raw_value(whole))
}

/// What follows the colon, without the last line end.
fn raw_value(whole: &[u8]) -> &[u8] {
    let value = &whole[whole.iter().position(|byte| *byte == b':').map_or(0, |colon| colon + 1)..];
    let value = value.strip_suffix(b"\n").unwrap_or(value);
    value.strip_suffix(b"\r").unwrap_or(value)
}

/// RFC 8621 4.1.2.2: without control characters, in NFC.
pub(super) fn clean(text: &str) -> String {
    let text = text.replace(|c: char| c.is_control() && c != '\t', "");
    if text.is_ascii() { text } else { ComposingNormalizerBorrowed::new_nfc().normalize(&text).into_owned() }
}

fn groups(raw: &[u8]) -> Vec<Group> {
    People::of_fields([&[b"To:", raw].concat()[..]]).into_iter().map(group).collect()
}

fn group(people: People) -> Group {
    let name = |name: &str| Some(clean(name.trim())).filter(|name| !name.is_empty());
    let members = people.members.into_iter();
    let addresses = members.map(|person| NamedAddress { name: name(&person.name), email: person.address });
    Group { name: people.group.as_deref().and_then(name), addresses: addresses.collect() }
}

fn date(raw: &[u8]) -> Option<mail_parser::DateTime> {
    let line = [raw, b"\n"].concat();
    let parsed = HeaderForm::Date.parse(&line);
    parsed.value().as_datetime().filter(mail_parser::DateTime::is_valid).or_else(|| {
        // mail-parser misses a named zone after a time without seconds.
        let time = jiff::fmt::rfc2822::parse(std::str::from_utf8(raw).ok()?.trim()).ok()?;
        mail_parser::DateTime::parse_rfc3339(&time.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string())
    })
}

/// The texts between angle brackets, without white space.
fn bracketed(raw: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(raw);
    let items = text.split('<').skip(1).filter_map(|rest| rest.split_once('>'));
    let items = items.map(|(item, _)| item.replace(|c: char| c.is_whitespace() || c.is_control(), ""));
    items.filter(|item| !item.is_empty()).collect()
}

/// Some programs write a single id without brackets.
fn message_ids(raw: &[u8]) -> Vec<String> {
    let bare = raw.trim_ascii();
    if bare.contains(&b'@') && bare.iter().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(byte)) {
        return vec![String::from_utf8_lossy(bare).into_owned()];
    }
    bracketed(raw)
}

fn typed<T: DeserializeOwned>(value: &Value) -> Result<T, String> {
    T::deserialize(value).map_err(|error| error.to_string())
}

/// A raw value may have line breaks only to fold it (RFC 5322 2.2.3).
fn checked_raw(raw: &str) -> Result<&str, String> {
    let is_continuation = |line: &str| line.starts_with([' ', '\t']) && !line.trim().is_empty();
    let is_valid = raw.split("\r\n").all(|line| !line.contains(['\r', '\n', '\0']))
        && raw.split("\r\n").skip(1).all(is_continuation);
    if is_valid { Ok(raw) } else { Err("may break lines only with CRLF and white space".to_owned()) }
}

fn phrase(name: Option<String>) -> Option<String> {
    name.map(|name| one_line(&name)).filter(|name| !name.trim().is_empty())
}

/// RFC 8621 4.6: a draft may hold addresses that are not valid yet.
fn mailboxes(list: Vec<NamedAddress>) -> Result<Vec<address::Address<'static>>, String> {
    let one = |NamedAddress { name, email }: NamedAddress| {
        check_atom(&email).map(|()| address::Address::new_address(phrase(name), email))
    };
    list.into_iter().map(one).collect()
}

fn atoms(value: &Value) -> Result<Vec<String>, String> {
    let atoms: Vec<String> = typed(value)?;
    atoms.iter().try_for_each(|atom| check_atom(atom))?;
    Ok(atoms)
}

/// Keeps the offset that the client gave.
fn rfc5322_date(rfc3339: &str) -> Option<String> {
    let instant: jiff::Timestamp = rfc3339.parse().ok()?;
    let offset = jiff::fmt::temporal::Pieces::parse(rfc3339).ok()?.to_numeric_offset()?;
    jiff::fmt::rfc2822::to_string(&instant.to_zoned(jiff::tz::TimeZone::fixed(offset))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn property(name: &str) -> HeaderProperty {
        HeaderProperty::of_email(name).unwrap()
    }

    fn written(name: &str, value: &Value) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        property(name).write(value, &mut out).map(|()| out)
    }

    #[test]
    fn every_form_survives_writing_and_reading() {
        let people = json!([{"name": "Jürgen \"J\" Müller, Dr.", "email": "j@x.org"}, {"name": null, "email": "b@x.org"}]);
        for (name, value) in [
            ("subject", json!("Grüße aus Köln ".repeat(9).trim())),
            ("to", people.clone()),
            ("header:Cc:asGroupedAddresses", json!([{"name": "Team", "addresses": people}])),
            ("references", json!(["1@x", "2@x"])),
            ("sentAt", json!("2024-02-29T10:00:00+05:30")),
            ("header:List-Post:asURLs", json!(["mailto:a@x", "https://x/?a=b"])),
            ("header:X-Tag:all", json!([" a", " b\r\n c"])),
        ] {
            assert_eq!(property(name).read(&written(name, &value).unwrap()), value, "{name}");
        }
    }

    #[test]
    fn no_value_starts_another_field() {
        for evil in ["a\r\nBcc: x@y", "a\nBcc: x@y", "a\rBcc: x@y", "a\r\n\r\nbody", "a\r\n \r\n b"] {
            for (name, value) in [
                ("subject", json!(evil)),
                ("to", json!([{"name": evil, "email": "a@x"}])),
                ("header:To:asGroupedAddresses", json!([{"name": evil, "addresses": []}])),
            ] {
                let header = written(name, &value).unwrap();
                assert_eq!((mime::fields(&header).count(), mime::header_end(&header)), (1, None), "{name}");
            }
            for (name, value) in
                [("header:X", json!(evil)), ("to", json!([{"email": evil}])), ("messageId", json!([evil]))]
            {
                assert!(written(name, &value).is_err(), "{name}");
            }
        }
    }

    #[test]
    fn a_field_has_only_the_forms_that_suit_it() {
        for name in
            ["header:From:asDate", "header:Subject:asURLs", "header:", "header:a b", "header:X:all:asText"]
        {
            assert_eq!(HeaderProperty::of_email(name), None, "{name}");
        }
        assert_eq!(property("header:x-a:asText").read(b"X-A: 1\r\nX-A: =?utf-8?q?e=CC=81=0A?=\r\n"), "é");
        assert_eq!(property("sentAt").read(b"Date: yesterday\r\n"), Value::Null);
    }
}
