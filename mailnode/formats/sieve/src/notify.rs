//! Notifications by mail. RFC 5435, RFC 5436.

use quorumail_compose::{Message, Part};
use quorumail_message::{Address, headers, mime, percent};
use quorumail_text::decode_header;

use crate::{addresses, error::quoted, strings::truncated};

const MAX_SUBJECT_BYTES: usize = 900;

/// A notification for one recipient.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Notification {
    /// The recipient.
    pub to: Address,
    /// The name and address that the script asks for. The caller checks that the user may use it.
    pub from: Option<(String, Address)>,
    pub(crate) importance: &'static str,
    pub(crate) subject: Option<String>,
    pub(crate) body: Option<String>,
}

impl Notification {
    /// RFC 5436 2.7: automatic mail causes no notification, which ends loops.
    pub fn is_due_for(message: &[u8]) -> bool {
        headers::fields(message).filter(|field| field.is("Auto-Submitted")).all(|field| {
            let value = mime::value(field.raw);
            value
                .split(|byte| b" ;(".contains(byte))
                .next()
                .is_some_and(|word| word.eq_ignore_ascii_case(b"no"))
        })
    }

    /// The mail that announces the `original`, which arrived for `owner`. `id` is unique.
    pub fn compose(&self, original: &[u8], owner: &Address, id: &str, now_millis: i64) -> Vec<u8> {
        let field = |name: &str| {
            decode_header(&mime::field(headers::header_section(original), name).unwrap_or_default())
        };
        let (name, from) = self.from.as_ref().map_or(("", owner), |(name, from)| (name, from));
        let subject = self.subject.clone().unwrap_or_else(|| field("Subject"));
        let body = self.body.clone().unwrap_or_else(|| format!("{owner} has a new message."));
        Message::default()
            .field("Auto-Submitted", format!("auto-notified; owner-email=\"{owner}\""))
            .from(name, from)
            .to([&self.to])
            .subject(truncated(&subject, MAX_SUBJECT_BYTES))
            .field("Importance", self.importance)
            .message_id(format!("{id}@{}", from.domain()))
            .finish(now_millis, Part::encoded_text("text/plain", &body))
    }
}

/// What a `mailto:` URI says (RFC 6068). Its other fields are ignored.
#[derive(Default)]
pub(crate) struct Mailto {
    pub(crate) to: Vec<Address>,
    pub(crate) subject: Option<String>,
    pub(crate) body: Option<String>,
}

pub(crate) fn parse_method(uri: &str) -> Result<Mailto, String> {
    let invalid = || format!("{} is not a mailto: URI with a recipient", quoted(uri));
    let (_, rest) = uri
        .split_once(':')
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("mailto"))
        .ok_or_else(invalid)?;
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut mailto = Mailto::default();
    for (name, value) in
        [("to", path)].into_iter().chain(query.split('&').filter_map(|pair| pair.split_once('=')))
    {
        let value = percent::decode(value).ok_or_else(invalid)?;
        match name.to_ascii_lowercase().as_str() {
            "to" | "cc" => {
                for address in value.split(',').filter(|address| !address.is_empty()) {
                    mailto.to.push(addresses::parse_one(address)?.1);
                }
            }
            "subject" => mailto.subject = Some(value),
            "body" => mailto.body = Some(value),
            _ => {}
        }
    }
    if mailto.to.is_empty() { Err(invalid()) } else { Ok(mailto) }
}

/// The value of the field Importance.
pub(crate) fn parse_importance(level: &str) -> Result<&'static str, String> {
    match level {
        "1" => Ok("high"),
        "2" => Ok("normal"),
        "3" => Ok("low"),
        _ => Err(":importance is \"1\", \"2\" or \"3\"".to_owned()),
    }
}
