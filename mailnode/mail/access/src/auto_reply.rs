//! The out-of-office reply that a user sets, and its precedence over the one of the Mailbox resource.
//!
//! The user's reply wins while it is on. Once it is off or over, it hides only the resource's reply that existed when
//! the user saved it, so an administrator can still set one for a user who is ill or has left.

use bytes::Bytes;
use quorumail_store::{
    AutoReply, MailboxRecord, RecordCondition, RecordWrite, Timestamp,
    mailbox_data::{AUTO_REPLY_ENABLED_KEY, AUTO_REPLY_KEY},
};
use serde::{Deserialize, Serialize};

use crate::{data::MailboxData, groups, mailbox::MailboxError};

/// Characters of the subject.
pub const MAX_SUBJECT_CHARS: usize = 256;
/// Characters of the text, and of the HTML.
pub const MAX_BODY_CHARS: usize = 8192;

/// An out-of-office setting. RFC 8621 8.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OutOfOffice {
    /// Whether replies are sent between `start` and `end`.
    pub enabled: bool,
    /// Mail that arrives earlier gets no reply.
    pub start: Option<Timestamp>,
    /// Mail that arrives then or later gets no reply.
    pub end: Option<Timestamp>,
    /// Empty: derived from the subject of the incoming message.
    pub subject: String,
    /// Plain text. Empty: derived from `html`, or else a default sentence.
    pub text: String,
    /// An HTML alternative; may be empty. An editor of `text` alone should clear it.
    pub html: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    reply: OutOfOffice,
    /// The fingerprint of the resource's reply when this was saved.
    replaces: String,
}

impl OutOfOffice {
    /// Whether mail that arrives at this time gets a reply.
    pub fn applies_at(&self, time: Timestamp) -> bool {
        !self.is_over(time) && self.start.is_none_or(|start| start <= time)
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// A sentence for the user.
    pub fn check(&self) -> Result<(), String> {
        if self.subject.chars().count() > MAX_SUBJECT_CHARS {
            Err(format!("the subject may have at most {MAX_SUBJECT_CHARS} characters"))
        } else if self.text.chars().count().max(self.html.chars().count()) > MAX_BODY_CHARS {
            Err(format!("the text may have at most {MAX_BODY_CHARS} characters"))
        } else if self.start.zip(self.end).is_some_and(|(start, end)| end <= start) {
            Err("the end must be after the start".to_owned())
        } else {
            Ok(())
        }
    }

    fn is_over(&self, time: Timestamp) -> bool {
        !self.enabled || self.end.is_some_and(|end| end <= time)
    }
}

impl From<&AutoReply> for OutOfOffice {
    fn from(resource: &AutoReply) -> Self {
        let AutoReply { subject, text, start, end } = resource.clone();
        Self { enabled: true, start, end, subject, text, html: String::new() }
    }
}

/// The setting that is in force for a mailbox: the user's, the resource's, or the disabled default.
pub async fn get(data: &MailboxData, mailbox: &MailboxRecord) -> Result<OutOfOffice, MailboxError> {
    let record = data.get(&[AUTO_REPLY_KEY]).await?.pop();
    let saved = record.and_then(|record| serde_json::from_slice(&record.value).ok());
    Ok(in_force(saved, mailbox.auto_reply.as_ref(), groups::now()))
}

/// Saves the user's setting. It applies to all mail that arrives after the call.
///
/// Fails with [`MailboxError::Cannot`] if [`OutOfOffice::check`] does.
pub async fn set(
    data: &MailboxData,
    mailbox: &MailboxRecord,
    reply: OutOfOffice,
) -> Result<(), MailboxError> {
    set_if(data, mailbox, reply, Vec::new()).await.map(drop)
}

/// Like [`set`], if the conditions hold. Returns whether they did.
pub async fn set_if(
    data: &MailboxData,
    mailbox: &MailboxRecord,
    reply: OutOfOffice,
    conditions: Vec<RecordCondition>,
) -> Result<bool, MailboxError> {
    reply.check().map_err(MailboxError::Cannot)?;
    let marker = reply.enabled.then(Bytes::new);
    let saved = Saved { reply, replaces: mailbox.auto_reply.as_ref().map(fingerprint).unwrap_or_default() };
    let value = serde_json::to_vec(&saved).map_err(|error| MailboxError::Cannot(error.to_string()))?;
    let write = |key: &str, value| RecordWrite { key: key.to_owned(), value, version: 0 };
    let writes = vec![write(AUTO_REPLY_KEY, Some(value.into())), write(AUTO_REPLY_ENABLED_KEY, marker)];
    data.commit(conditions, writes).await
}

fn in_force(saved: Option<Saved>, resource: Option<&AutoReply>, now: Timestamp) -> OutOfOffice {
    let Saved { reply, replaces } = saved.unwrap_or_default();
    match resource {
        Some(resource) if reply.is_over(now) && fingerprint(resource) != replaces => resource.into(),
        _ => reply,
    }
}

fn fingerprint(reply: &AutoReply) -> String {
    let millis = |time: Option<Timestamp>| time.map(|time| time.0.to_string()).unwrap_or_default();
    let text = [millis(reply.start), millis(reply.end), reply.subject.clone(), reply.text.clone()].join("\0");
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_overrides_the_resource_but_cannot_hide_a_later_reply() {
        let resource = |text: &str| AutoReply { text: text.to_owned(), ..AutoReply::default() };
        let saved = |enabled| {
            let reply = OutOfOffice { enabled, text: "own".to_owned(), ..OutOfOffice::default() };
            Some(Saved { reply, replaces: fingerprint(&resource("old")) })
        };
        for (saved, current, expected) in [
            (None, "old", (true, "old")),
            (saved(true), "old", (true, "own")),
            (saved(true), "new", (true, "own")),
            (saved(false), "old", (false, "own")),
            (saved(false), "new", (true, "new")),
        ] {
            let reply = in_force(saved, Some(&resource(current)), Timestamp(0));
            assert_eq!((reply.enabled, reply.text.as_str()), expected);
        }
    }
}
