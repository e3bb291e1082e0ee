//! Changes of a message's header. RFC 5293.

use std::sync::Arc;

use quorumail_compose::Message;
use quorumail_message::headers;

use crate::{error::quoted, limits::MAX_HEADER_EDITS};

/// RFC 5293 6. These end loops, or prove where a message comes from. A name that ends with `-` is a prefix.
const PROTECTED: [&str; 13] = [
    "arc-",
    "authentication-results",
    "auto-submitted",
    "delivered-to",
    "dkim-signature",
    "from",
    "received",
    "received-spf",
    "resent-",
    "return-path",
    "sender",
    "x-original-to",
    "x-quorumail-",
];
const MAX_NAME_BYTES: usize = 76;

/// The changes that a script has made up to one of its actions.
#[derive(Debug, Clone, Default)]
pub struct HeaderEdits(Vec<(Change, Arc<[u8]>)>);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    Prepend,
    Append,
    /// Deletes the field that has this many identical ones before it.
    Delete(usize),
}

impl HeaderEdits {
    pub(crate) fn push(&mut self, change: Change, field: &[u8]) -> Result<(), String> {
        if self.0.len() == MAX_HEADER_EDITS {
            return Err(format!("at most {MAX_HEADER_EDITS} header fields may be added or deleted"));
        }
        self.0.push((change, field.into()));
        Ok(())
    }

    /// The changed message, or `None` without changes. The trace fields at its top stay there.
    pub fn apply(&self, message: &[u8]) -> Option<Vec<u8>> {
        if self.0.is_empty() {
            return None;
        }
        let mut fields: Vec<&[u8]> = headers::fields(message).map(|field| field.raw).collect();
        let body = &message[fields.iter().map(|field| field.len()).sum()..];
        let top = headers::fields(message)
            .take_while(|field| is_protected(&String::from_utf8_lossy(field.name)))
            .count();
        for (change, field) in &self.0 {
            match *change {
                Change::Prepend => fields.insert(top, field),
                Change::Append => fields.push(field),
                Change::Delete(nth) => {
                    if let Some(at) = (0..fields.len()).filter(|at| fields[*at] == &**field).nth(nth) {
                        fields.remove(at);
                    }
                }
            }
        }
        fields.push(body);
        Some(fields.concat())
    }
}

pub(crate) fn is_protected(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    PROTECTED.iter().any(|known| name == *known || (known.ends_with('-') && name.starts_with(known)))
}

pub(crate) fn check_name(name: &str) -> Result<(), String> {
    if (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
    {
        return Ok(());
    }
    Err(format!("{} is not the name of a header field", quoted(name)))
}

/// A whole field, encoded and folded.
pub(crate) fn field(name: &str, value: &str) -> Vec<u8> {
    Message::default().text_field(name, value).into_fields()
}
