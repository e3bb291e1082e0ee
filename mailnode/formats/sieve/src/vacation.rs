//! Automatic replies: which messages get one, and what it looks like. RFC 5230, RFC 3834.

use quorumail_compose::{Message, Part, with_crlf};
use quorumail_message::{Address, headers, mime};
use quorumail_text::decode_header;

use crate::{
    addresses::{parse_list, parse_one},
    limits::DEFAULT_TRACKING_SECONDS,
    outcome::TrackingKey,
    strings::truncated,
};

/// RFC 5230 4.5.
const RECIPIENT_FIELDS: [&str; 6] = ["To", "Cc", "Bcc", "Resent-To", "Resent-Cc", "Resent-Bcc"];
/// RFC 2369, RFC 2919.
const LIST_FIELDS: [&str; 7] =
    ["List-Id", "List-Help", "List-Subscribe", "List-Unsubscribe", "List-Post", "List-Owner", "List-Archive"];
/// Local parts of programs. RFC 5230 4.6.
const PROGRAMS: [&str; 7] =
    ["mailer-daemon", "listserv", "majordomo", "noreply", "no-reply", "donotreply", "do-not-reply"];
/// Recipients in the header among which the user is looked for.
const MAX_RECIPIENTS: usize = 1000;
/// Of a subject or a display name.
const MAX_PHRASE_BYTES: usize = 900;
/// Ids in the References of a reply.
const MAX_REFERENCES: usize = 20;

/// A `vacation` action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vacation {
    /// A sender gets one reply in this time.
    pub seconds: u64,
    /// `None`: derived from the message's subject.
    pub subject: Option<String>,
    /// The display name and address that the script asks for. The caller decides whether the user may use it.
    pub from: Option<(String, Address)>,
    /// Further addresses of the user.
    pub addresses: Vec<String>,
    /// Whether `text` is a MIME entity.
    pub mime: bool,
    /// Replies with different handles are tracked separately.
    pub handle: String,
    /// The content of the reply.
    pub text: String,
}

/// The header of a reply.
#[derive(Debug, Clone, Copy)]
pub struct ReplyHeader<'a> {
    /// The author's display name; may be empty.
    pub name: &'a str,
    /// The author.
    pub from: &'a Address,
    /// The reverse-path of the message that is answered.
    pub to: &'a Address,
    /// Unique; letters and digits.
    pub id: &'a str,
    /// Unix milliseconds.
    pub now_millis: i64,
}

impl Vacation {
    /// A reply in plain text with the default period. An empty subject is derived from the message's.
    pub fn plain(subject: &str, text: &str, handle: String) -> Self {
        Self {
            seconds: DEFAULT_TRACKING_SECONDS,
            subject: Some(subject.to_owned()).filter(|subject| !subject.is_empty()),
            from: None,
            addresses: Vec::new(),
            mime: false,
            handle,
            text: text.to_owned(),
        }
    }

    /// Names the replies of this action to one sender.
    pub fn tracking_key(&self, sender: &Address) -> TrackingKey {
        TrackingKey::of(&["vacation", &self.handle, &sender.key()])
    }

    /// The user's address among the recipients in the header, if the message may be answered. `is_own` recognizes the
    /// addresses that the server knows for the user.
    ///
    /// # Errors
    /// Why the message gets no reply. RFC 3834 2, RFC 5230 4.5 and 4.6.
    pub fn addressee(
        &self,
        message: &[u8],
        sender: &Address,
        is_own: impl Fn(&Address) -> bool,
    ) -> Result<Address, &'static str> {
        let listed = self.addresses.iter().take(MAX_RECIPIENTS).filter_map(|text| parse_one(text).ok());
        let listed: Vec<Address> = listed.map(|(_, address)| address).collect();
        let is_user = |address: &Address| is_own(address) || listed.contains(address);
        let local = sender.local().to_ascii_lowercase();
        if PROGRAMS.contains(&local.as_str()) || local.starts_with("owner-") || local.ends_with("-request") {
            return Err("the sender is a program");
        }
        if is_user(sender) {
            return Err("the sender is the user");
        }
        if let Some(reason) = headers::fields(message).find_map(|field| forbids_reply(&field)) {
            return Err(reason);
        }
        let fields =
            headers::fields(message).filter(|field| RECIPIENT_FIELDS.iter().any(|name| field.is(name)));
        let recipients = fields.flat_map(|field| parse_list(&value(&field))).take(MAX_RECIPIENTS);
        let mut recipients = recipients.filter_map(|found| Some(parse_one(&found.address).ok()?.1));
        recipients.find(is_user).ok_or("the user is not among the recipients in the header")
    }

    /// The reply to `original`, with CRLF line ends. RFC 5230 5.
    pub fn reply(&self, original: &[u8], header: ReplyHeader<'_>) -> Vec<u8> {
        let ReplyHeader { name, from, to, id, now_millis } = header;
        let field =
            |name: &str| headers::fields(original).find(|field| field.is(name)).map(|field| value(&field));
        let subject = self.subject.clone().unwrap_or_else(|| match field("Subject") {
            Some(subject) if !subject.is_empty() => format!("Auto: {}", decode_header(subject.as_bytes())),
            _ => "Automated reply".to_owned(),
        });
        let mut reply = Message::default()
            .from(truncated(name, MAX_PHRASE_BYTES / 3), from)
            .to([to])
            .subject(truncated(&subject, MAX_PHRASE_BYTES))
            .message_id(format!("{id}@{}", from.domain()));
        if let Some(parent) = message_ids(&field("Message-ID").unwrap_or_default()).first() {
            let earlier = field("References").or_else(|| field("In-Reply-To")).unwrap_or_default();
            let mut references = message_ids(&earlier);
            if references.len() >= MAX_REFERENCES {
                // The first one names the thread.
                references.drain(1..references.len() + 2 - MAX_REFERENCES);
            }
            references.push(parent);
            reply = reply.field("In-Reply-To", parent).field("References", references.join(" "));
        }
        reply
            .field("Auto-Submitted", "auto-replied")
            .field("X-Auto-Response-Suppress", "All")
            .finish(now_millis, self.body())
    }

    fn body(&self) -> Part<'static> {
        let text = with_crlf(&self.text);
        if self.mime {
            // Other fields could forge the author.
            let is_content = |name: &[u8]| name.to_ascii_lowercase().starts_with(b"content-");
            let fields = headers::fields(text.as_bytes()).filter(|field| is_content(field.name));
            let fields: String = fields.map(|field| String::from_utf8_lossy(field.raw)).collect();
            let body = &text[headers::header_section(text.as_bytes()).len()..];
            return Part::entity(format!("{fields}\r\n{}", body.strip_prefix("\r\n").unwrap_or(body)));
        }
        if text.is_ascii() { Part::text(&text) } else { Part::encoded_text("text/plain", &text) }
    }
}

fn value(field: &headers::Field<'_>) -> String {
    String::from_utf8_lossy(&mime::value(field.raw)).into_owned()
}

fn forbids_reply(field: &headers::Field<'_>) -> Option<&'static str> {
    let words = || -> Vec<String> {
        let text = value(field).to_ascii_lowercase();
        text.split([' ', '\t', ',', ';', '(']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
    };
    let has_any = |wanted: &[&str]| words().iter().any(|word| wanted.contains(&word.as_str()));
    if field.is("Auto-Submitted") && words().first().is_some_and(|word| word != "no") {
        Some("the message is automatic")
    } else if LIST_FIELDS.iter().any(|name| field.is(name))
        || (field.is("Precedence") && has_any(&["bulk", "list", "junk"]))
    {
        Some("the message is bulk or list mail")
    } else if field.is("X-Auto-Response-Suppress") && has_any(&["all", "oof"]) {
        Some("the sender wants no automatic reply")
    } else {
        None
    }
}

/// The ids that are safe to repeat in a header, with their brackets.
fn message_ids(value: &str) -> Vec<&str> {
    let ids = value.split_inclusive('>').filter_map(|piece| Some(&piece[piece.rfind('<')?..]));
    let is_safe = |id: &&str| id.len() <= MAX_PHRASE_BYTES && id.bytes().all(|byte| byte.is_ascii_graphic());
    ids.filter(|id| id.ends_with('>')).filter(is_safe).collect()
}
