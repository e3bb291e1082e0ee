//! Builds the desk's messages (RFC 5322, RFC 2045). No text that a user supplies can add a header field.

use jiff::Timestamp;
use quorumail_compose::{Message, Part};
use quorumail_message::Address;

use crate::{Desk, DeskError};

/// Recipients of one message (RFC 5321 4.5.3.1.8).
const MAX_RECIPIENTS: usize = 100;
/// Characters that are kept of a subject, a name or a file name.
const MAX_LINE_CHARS: usize = 250;
/// A longer word cannot be folded into lines of 998 octets (RFC 5322 2.1.1), and is left out.
const MAX_WORD_BYTES: usize = 900;
/// Fields that only this module writes.
const RESERVED: [&str; 8] = ["from", "sender", "to", "cc", "bcc", "subject", "date", "mime-version"];

/// A message from the desk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mail {
    /// Addresses without display names.
    pub to: Vec<String>,
    /// Line breaks become spaces.
    pub subject: String,
    /// The plain-text body.
    pub text: String,
    /// Further fields, such as References. A Message-ID replaces the generated one.
    pub headers: Vec<(String, String)>,
    /// Files.
    pub attachments: Vec<Attachment>,
    /// Who wrote it.
    pub kind: Kind,
}

/// Who wrote a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Kind {
    /// The desk itself. The message asks other programs not to answer it (RFC 3834 5).
    #[default]
    Automatic,
    /// A member of staff.
    Reply,
}

/// A file in a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The file name.
    pub name: String,
    /// Such as `image/png`. Anything invalid becomes `application/octet-stream`.
    pub content_type: String,
    /// The file's bytes.
    pub content: Vec<u8>,
}

impl Mail {
    /// An automatic message to one recipient.
    pub fn automatic(to: impl Into<String>, subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self { to: vec![to.into()], subject: subject.into(), text: text.into(), ..Self::default() }
    }
}

/// Whether mail can be addressed to this text.
pub fn is_address(text: &str) -> bool {
    parse_address(text).is_ok()
}

fn parse_address(text: &str) -> Result<Address, DeskError> {
    let parsed = Address::parse_foreign(text).ok().filter(|_| !text.contains(char::is_control));
    parsed.ok_or_else(|| DeskError::Invalid(format!("{:?} is not a valid mail address", line_words(text))))
}

/// The recipients in their canonical form, each once.
pub(super) fn recipients(to: &[String]) -> Result<Vec<String>, DeskError> {
    if !(1..=MAX_RECIPIENTS).contains(&to.len()) {
        return Err(DeskError::Invalid(format!("a message needs 1 to {MAX_RECIPIENTS} recipients")));
    }
    let mut addresses = to.iter().map(|text| parse_address(text)).collect::<Result<Vec<_>, _>>()?;
    let mut seen = std::collections::HashSet::new();
    addresses.retain(|address| seen.insert(address.key()));
    Ok(addresses.iter().map(Address::to_string).collect())
}

/// Builds a message from the desk. Returns its Message-ID, without angle brackets, and its bytes.
pub fn compose(desk: &Desk, mail: &Mail) -> Result<(String, Vec<u8>), DeskError> {
    build((desk.name(), desk.address()), mail, Timestamp::now())
}

fn build((name, from): (&str, &str), mail: &Mail, now: Timestamp) -> Result<(String, Vec<u8>), DeskError> {
    let mut builder = Message::default()
        .from(&line_words(name), from)
        .to(recipients(&mail.to)?)
        .subject(line_words(&mail.subject));
    let domain = from.rsplit('@').next().unwrap_or_default();
    let mut id = format!("{:032x}@{domain}", rand::random::<u128>());
    for (name, value) in &mail.headers {
        let (lower, value) = (name.to_ascii_lowercase(), words(value));
        let is_name =
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_name || RESERVED.contains(&lower.as_str()) || lower.starts_with("content-") {
            return Err(DeskError::Invalid(format!("a message cannot be given the header field {name:?}")));
        }
        if lower == "message-id" {
            id = value.trim_matches(['<', '>']).to_owned();
        } else if !value.is_empty() {
            builder = builder.text_field(name, value);
        }
    }
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte)) {
        return Err(DeskError::Invalid("the Message-ID is invalid".to_owned()));
    }
    builder = builder.message_id(&id);
    if mail.kind == Kind::Automatic {
        // The second is the form that Exchange honours.
        for (name, value) in [("Auto-Submitted", "auto-generated"), ("X-Auto-Response-Suppress", "All")] {
            if !mail.headers.iter().any(|(given, _)| given.eq_ignore_ascii_case(name)) {
                builder = builder.field(name, value);
            }
        }
    }
    let mut body = Part::encoded_text("text/plain", &mail.text);
    if !mail.attachments.is_empty() {
        let files = mail.attachments.iter().map(|Attachment { name, content_type, content }| {
            Part::binary(&media_type(content_type), content).attached_as(line_words(name))
        });
        body = Part::multipart("mixed", std::iter::once(body).chain(files));
    }
    Ok((id, builder.finish(now.as_millisecond(), body)))
}

/// The words of a text, separated by single spaces.
fn words(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    words.filter(|word| (1..=MAX_WORD_BYTES).contains(&word.len())).collect::<Vec<_>>().join(" ")
}

pub(super) fn line_words(text: &str) -> String {
    words(&text.chars().take(MAX_LINE_CHARS).collect::<String>())
}

/// Composite types must not be encoded (RFC 2045 6.4), so they are sent as plain data.
fn media_type(given: &str) -> String {
    let given = given.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_token = |part: &str| {
        (1..128).contains(&part.len())
            && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"+-._".contains(&b))
    };
    match given.split_once('/') {
        Some((top, sub)) if is_token(top) && is_token(sub) && !["multipart", "message"].contains(&top) => {
            given
        }
        _ => "application/octet-stream".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use mail_parser::MessageParser;

    use super::*;

    const DESK: (&str, &str) = ("Help\r\nBcc: eve@example.net", "support@example.org");

    #[test]
    fn no_text_adds_a_header_field() {
        let hostile = "Grüße\r\nBcc: eve@example.net\n\nbody\u{85}\0";
        let content = b"line\r\n\0\xff\nend".to_vec();
        let mail = Mail {
            headers: vec![
                ("References".into(), "<a@b>\r\nBcc: eve@example.net".into()),
                ("X-Note".into(), hostile.into()),
            ],
            attachments: vec![
                Attachment {
                    name: hostile.into(),
                    content_type: format!("image/png{hostile}"),
                    content: content.clone(),
                },
                Attachment {
                    name: "a\".txt".into(),
                    content_type: "text/plain".into(),
                    content: b"a\nb".to_vec(),
                },
            ],
            ..Mail::automatic("alice@example.org", hostile, format!("a\rb\n{}", "x".repeat(2000)))
        };
        let (id, bytes) = build(DESK, &mail, Timestamp::UNIX_EPOCH).unwrap();
        let text = String::from_utf8(bytes.clone()).unwrap();
        let is_clean =
            |line: &str| line.len() <= 998 && !line.contains(['\r', '\n']) && !line.starts_with("Bcc");
        assert!(text.is_ascii() && text.split("\r\n").all(is_clean), "{text}");
        let message = MessageParser::new().parse(&bytes).unwrap();
        assert_eq!(message.message_id(), Some(id.as_str()));
        assert_eq!(message.subject(), Some("Grüße Bcc: eve@example.net body"));
        assert_eq!(
            message.headers().get("Auto-Submitted").unwrap().raw_value().trim_ascii(),
            b"auto-generated"
        );
        assert!(message.body_text(0).unwrap().starts_with("a\r\nb\r\nxxx"));
        assert_eq!(message.attachments().next().unwrap().decoded(), content);
        assert_eq!(message.attachments().nth(1).unwrap().attachment_name(), Some("a\".txt"));
    }

    #[test]
    fn bad_recipients_and_reserved_fields_are_refused() {
        let good = Mail { kind: Kind::Reply, ..Mail::automatic("alice@example.org", "s", "t") };
        let header = |name: &str| Mail { headers: vec![(name.into(), "x y".into())], ..good.clone() };
        let to = |address: &str| Mail { to: vec![address.into()], ..good.clone() };
        let nobody = Mail { to: Vec::new(), ..good.clone() };
        let addresses =
            ["a@example.org\r\nBcc: e@example.net", "a@example.org, b@example.org", "alice"].map(to);
        let headers = ["Bcc", "X: y", "Content-Type", "Message-ID"].map(header);
        for bad in addresses.into_iter().chain(headers).chain([nobody]) {
            assert!(
                matches!(build(DESK, &bad, Timestamp::UNIX_EPOCH), Err(DeskError::Invalid(_))),
                "{bad:?}"
            );
        }
        let (_, bytes) = build(DESK, &good, Timestamp::UNIX_EPOCH).unwrap();
        assert!(!String::from_utf8(bytes).unwrap().contains("Auto-Submitted"));
    }
}
