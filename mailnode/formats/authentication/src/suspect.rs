//! The header field that marks an accepted message as possibly forged, or a list post as spam, so that it is not
//! sent on in our name.
//!
//! The mark travels with the message through the queue, and shows the recipient why it was not forwarded. A sender who
//! adds the field only keeps their own message from being forwarded.

use bytes::Bytes;
use quorumail_message::headers;

/// The name of the field.
pub const FIELD: &str = "X-Quorumail-Suspect";

/// The reason of a message that is not forged but unwanted.
pub const SPAM: &str = "the message is classified as spam";

/// The whole field. `reason` is one line of text.
pub fn field(reason: &str) -> String {
    format!("{FIELD}: {reason}\r\n")
}

/// Whether the message has the field.
pub fn is_marked(message: &[u8]) -> bool {
    headers::has_field(message, FIELD)
}

/// Why a marked message is not sent on, for its sender and for moderators.
pub fn explanation(message: &[u8]) -> &'static str {
    let spam = field(SPAM);
    let is_spam = headers::fields(message).any(|found| found.raw == spam.as_bytes());
    if is_spam { SPAM } else { "the From address may be forged" }
}

/// The message without the field.
pub fn unmarked(message: &Bytes) -> Bytes {
    headers::without_fields(message, |field| field.is(FIELD))
}
