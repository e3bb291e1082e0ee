//! An event, task or contact: its content, and the entry that lists it.

use quorumail_ical::{Component, Series, Span, card, event, fingerprint};
use quorumail_store::{MAX_RECORD_BYTES, StoredRecord};
use serde::{Deserialize, Serialize};

use crate::{Error, Kind, keys, now};

/// Bytes of one item. It is written with one command, which takes 8 MiB.
pub const MAX_ITEM_BYTES: usize = 4 << 20;
const MAX_NAME_BYTES: usize = 320;
/// Of a contact's entry: its addresses, and the bytes of each and of the name.
const MAX_LISTED_EMAILS: usize = 5;
const MAX_LISTED_BYTES: usize = 128;

/// What lists and queries need of an item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Entry {
    /// The last segment of its URL.
    #[serde(skip)]
    pub name: String,
    /// A hash of the content, without quotes.
    pub etag: String,
    /// Bytes of the content.
    pub size: usize,
    /// The time of the last change.
    pub modified: i64,
    /// A hash of its UID.
    pub(crate) uid: String,
    /// Such as `VEVENT` or `VCARD`.
    pub component: String,
    /// Of an event or task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
    /// Whether others see only its times.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
    /// Of an event with an organizer. Unlike the ETag, it stays when an attendee replies. RFC 6638 3.2.10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule_tag: Option<String>,
    /// The start of a contact's name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub display_name: String,
    /// A contact's first mail addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub emails: Vec<String>,
}

/// An item with its content.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// Describes the stored content.
    pub entry: Entry,
    /// iCalendar or vCard.
    pub content: String,
}

/// Checks the name of an item.
pub fn check_name(name: &str) -> Result<(), Error> {
    let is_forbidden = |character: char| character == '/' || character.is_control();
    if matches!(name, "" | "." | "..") || name.len() > MAX_NAME_BYTES || name.contains(is_forbidden) {
        return Err(Error::Invalid(format!(
            "a name has 1 to {MAX_NAME_BYTES} bytes, and no / or control character"
        )));
    }
    Ok(())
}

impl Entry {
    /// Changes with every edit, but not with an attendee's answer.
    pub fn revision(&self) -> &str {
        self.schedule_tag.as_ref().unwrap_or(&self.etag)
    }

    pub(crate) fn read(record: &StoredRecord, prefix: &str) -> Result<Self, Error> {
        Ok(Self { name: record.key[prefix.len()..].to_owned(), ..keys::json(record)? })
    }

    pub(crate) fn part_keys<'a>(&'a self, collection: &'a str) -> impl Iterator<Item = String> + 'a {
        (0..self.size.div_ceil(MAX_RECORD_BYTES))
            .map(move |number| keys::part(collection, &self.name, number))
    }
}

impl Item {
    /// Checks content for a collection of this kind. An empty name is replaced by one that follows from the UID.
    pub fn new(kind: Kind, name: &str, content: String) -> Result<(Self, Component), Error> {
        if content.len() > MAX_ITEM_BYTES {
            return Err(Error::TooLarge);
        }
        let (parsed, etag) = (quorumail_ical::parse(&content)?, fingerprint(&content));
        // A vCard before version 4.0 needs no UID.
        let uid = [parsed.uid(), name.to_owned(), etag.clone()]
            .into_iter()
            .find(|uid| !uid.is_empty())
            .unwrap_or_default();
        let uid = fingerprint(&uid);
        let name = if name.is_empty() { format!("{uid}{}", kind.extension()) } else { name.to_owned() };
        check_name(&name)?;
        let mut entry = Entry { name, etag, size: content.len(), modified: now(), uid, ..Entry::default() };
        match kind {
            Kind::Contacts if parsed.name == "VCARD" => {
                entry.display_name = card::display_name(&parsed);
                entry.display_name.truncate(entry.display_name.floor_char_boundary(MAX_LISTED_BYTES));
                let emails = card::list(&parsed, "EMAIL").into_iter();
                entry.emails =
                    emails.filter(|email| email.len() <= MAX_LISTED_BYTES).take(MAX_LISTED_EMAILS).collect();
            }
            Kind::Contacts => return Err(Error::Invalid("an address book takes only vCards".to_owned())),
            Kind::Calendar => {
                let series = Series::new(&parsed);
                series.check()?;
                (entry.span, entry.is_private) = (Some(series.span()), event::is_private(&parsed));
                entry.schedule_tag =
                    parsed.entries().any(|one| one.get("ORGANIZER").is_some()).then(|| entry.etag.clone());
            }
        }
        entry.component = parsed.entries().next().unwrap_or(&parsed).name.clone();
        Ok((Self { entry, content }, parsed))
    }

    /// The content as a tree.
    pub fn parse(&self) -> Result<Component, Error> {
        Ok(quorumail_ical::parse(&self.content)?)
    }
}
