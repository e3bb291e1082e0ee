//! Reads a message in the desk's mailbox and decides whether a person wrote it (RFC 3834 2).

use std::panic::catch_unwind;

use mail_parser::{Message, MessageParser, TextList};
use quorumail_message::{Address, headers, list, mime};
use serde::{Deserialize, Serialize};

use super::{
    addressing::Addressing,
    body::{Body, MAX_READ},
    model::{Attachment, MAX_NAME_CHARS, MAX_SUBJECT_CHARS},
    quotation, text,
};

/// Message-IDs of one message that are looked up, newest first.
const MAX_REFERENCES: usize = 20;
/// Bytes of a Message-ID that is repeated in a reply.
const MAX_MESSAGE_ID: usize = 250;
/// The mailnodes add this field to mail whose From address may be forged.
const SUSPECT_FIELD: &str = "X-Quorumail-Suspect";
/// Names the tag that the mailnodes have put before the subject. They remove the field from the mail that they accept.
const SUBJECT_TAG_FIELD: &str = "X-Quorumail-Subject-Tag";

const UNREADABLE: &str = "[This message could not be read. Download the original to see it.]";

/// Why a message opens no ticket and gets no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum IgnoreReason {
    /// The desk sent it.
    OwnMail,
    /// A delivery status notification, or other mail with a null reverse-path.
    Bounce,
    /// An auto-reply, a read receipt or other generated mail.
    Automatic,
    /// It came through a mailing list.
    List,
    /// It names no valid sender.
    NoSender,
}

impl IgnoreReason {
    /// The reason in plain words.
    pub fn label(self) -> &'static str {
        match self {
            Self::OwnMail => "Sent by this desk",
            Self::Bounce => "Delivery report",
            Self::Automatic => "Automatic message",
            Self::List => "Mailing list",
            Self::NoSender => "No sender",
        }
    }
}

/// The parts of a message that tickets use.
#[derive(Debug, Default)]
pub(super) struct Incoming {
    /// The author's address in lower case; empty if there is none.
    pub(super) sender: String,
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) attachments: Vec<Attachment>,
    /// Without angle brackets, like `references`.
    pub(super) message_id: Option<String>,
    /// The messages that this one answers or reports on, nearest first.
    pub(super) references: Vec<String>,
    pub(super) ignore: Option<IgnoreReason>,
    /// The explanation in a report of a failed delivery.
    pub(super) failure: Option<String>,
    /// Whether the From address failed authentication.
    pub(super) is_suspect: bool,
    /// The same for every delivery of one message, whatever trace fields were added.
    pub(super) fingerprint: String,
    pub(super) addressing: Addressing,
    /// The recipients that a delivery report is about.
    pub(super) failed: Vec<String>,
    /// The name and the address of the author of the message that this one forwards.
    pub(super) forwarded: Option<(String, String)>,
    /// The language tags of its author (RFC 3282).
    pub(super) languages: String,
}

/// Never fails. `desk` is the desk's address.
pub(super) fn read(raw: &[u8], desk: &str) -> Incoming {
    let header = headers::header_section(raw);
    // mail-parser's decoders have debug assertions that malformed input can reach.
    let start = &raw[..raw.len().min(MAX_READ)];
    let fields = catch_unwind(|| {
        MessageParser::new()
            .parse_headers(start)
            .map(|fields| Incoming { addressing: Addressing::read(&fields, header), ..from_header(&fields) })
    });
    let content = catch_unwind(|| {
        let body = Body::of(raw);
        (body.attachments(), body.text)
    });
    let (attachments, text) = content.unwrap_or_else(|_| (Vec::new(), UNREADABLE.to_owned()));
    let mut incoming = Incoming { text, attachments, ..fields.ok().flatten().unwrap_or_default() };
    let languages = field(header, "Content-Language").or_else(|| field(header, "Accept-Language"));
    incoming.languages =
        quorumail_locale::Preferences::of_browser(&languages.unwrap_or_default()).browser_languages;
    if let Some(tag) = mime::field(header, SUBJECT_TAG_FIELD)
        && let Some(subject) = incoming.subject.strip_prefix(String::from_utf8_lossy(&tag).trim())
    {
        incoming.subject = subject.trim_start().to_owned();
    }
    incoming.ignore = classify(header, &incoming.sender, desk);
    incoming.is_suspect = headers::has_field(header, SUSPECT_FIELD) || failed_dmarc(header);
    if incoming.ignore != Some(IgnoreReason::Bounce) {
        incoming.failure = None;
    } else {
        let start = String::from_utf8_lossy(&raw[header.len()..raw.len().min(header.len() + MAX_READ)]);
        incoming.references.extend(values(&start, "Message-ID").filter_map(message_id).take(MAX_REFERENCES));
        let failed = values(&start, "Final-Recipient").filter_map(|value| value.rsplit(';').next());
        incoming.failed = failed.map(|address| address.trim().to_lowercase()).collect();
        incoming.failure = failure(header, &start, &incoming.subject);
    }
    incoming.forwarded = forwarded(raw, &incoming);
    // Some programs reuse a Message-ID or send none, so the content counts too.
    let mut hasher = blake3::Hasher::new();
    for name in ["Message-ID", "From", "Date", "Subject"] {
        hasher.update(&mime::field(header, name).unwrap_or_default()).update(b"\n");
    }
    incoming.fingerprint =
        hasher.update(raw[header.len()..].trim_ascii()).finalize().to_hex()[..32].to_owned();
    incoming
}

/// The content of the attachment that [`read`] lists at `index`.
pub(super) fn attachment(raw: &[u8], index: usize) -> Option<Vec<u8>> {
    catch_unwind(|| Body::of(raw).file(index)).ok().flatten()
}

/// The author of a message that is forwarded in the text or as an attachment.
fn forwarded(raw: &[u8], mail: &Incoming) -> Option<(String, String)> {
    quotation::forwarded_subject(&mail.subject)?;
    if let Some((name, address)) = quotation::forwarded_author(&mail.text) {
        return Some((text::line(name, MAX_NAME_CHARS), Address::parse_foreign(address).ok()?.key()));
    }
    let original = attachment(raw, mail.attachments.iter().position(|file| file.name.ends_with(".eml"))?)?;
    let start = &original[..original.len().min(MAX_READ)];
    let fields =
        catch_unwind(|| MessageParser::new().parse_headers(start).map(|fields| from_header(&fields)));
    fields.ok().flatten().map(|fields| (fields.name, fields.sender))
}

/// Stands in for a message that the mailnodes cannot deliver to the desk. `id` identifies it.
pub(super) fn unavailable(id: &str) -> Incoming {
    let (subject, text) = ("Unreadable message".to_owned(), UNREADABLE.to_owned());
    Incoming { subject, text, fingerprint: id.to_owned(), ..Incoming::default() }
}

fn from_header(message: &Message<'_>) -> Incoming {
    let author = message.from().and_then(|from| from.first());
    let addresses =
        [author.and_then(|author| author.address()), message.return_path().and_then(|path| path.first())];
    let sender = addresses.into_iter().flatten().find_map(|text| Address::parse_foreign(text).ok());
    let ids = |list: Option<TextList<'_>>| -> Vec<String> {
        list.into_iter()
            .flat_map(|list| list.iter())
            .rev()
            .filter_map(message_id)
            .take(MAX_REFERENCES)
            .collect()
    };
    Incoming {
        sender: sender.map(|address| address.key()).unwrap_or_default(),
        name: text::line(author.and_then(|author| author.name()).unwrap_or_default(), MAX_NAME_CHARS),
        subject: text::line(message.subject().unwrap_or_default(), MAX_SUBJECT_CHARS),
        message_id: message.message_id().and_then(message_id),
        references: [ids(message.in_reply_to()), ids(message.references())].concat(),
        ..Incoming::default()
    }
}

/// A Message-ID without its angle brackets, if it is safe to repeat in a header field.
fn message_id(text: &str) -> Option<String> {
    let id = text.trim().trim_start_matches('<').trim_end_matches('>');
    let is_safe = id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte));
    (is_safe && (1..=MAX_MESSAGE_ID).contains(&id.len())).then(|| id.to_owned())
}

/// The first field of this name, in lower case.
pub(super) fn field(header: &[u8], name: &str) -> Option<String> {
    mime::field(header, name).map(|value| String::from_utf8_lossy(&value).trim().to_lowercase())
}

fn classify(header: &[u8], sender: &str, desk: &str) -> Option<IgnoreReason> {
    let has = |names: &[&str]| names.iter().any(|name| headers::has_field(header, name));
    let local = sender.rsplit_once('@').map_or("", |(local, _)| local);
    let content_type = field(header, "Content-Type").unwrap_or_default();
    let is_report = content_type.starts_with("multipart/report");
    let is_null_path = field(header, "Return-Path").is_some_and(|path| path == "<>");
    let is_list = has(&["List-Id", "List-Post", "List-Unsubscribe", "Mailing-List"])
        || field(header, "Precedence").is_some_and(|word| word == "list");
    if sender.eq_ignore_ascii_case(desk) {
        Some(IgnoreReason::OwnMail)
    } else if (is_report && content_type.contains("delivery-status"))
        || local == "mailer-daemon"
        || has(&["X-Failed-Recipients"])
    {
        Some(IgnoreReason::Bounce)
    } else if is_list {
        Some(IgnoreReason::List)
    } else if is_report || is_null_path || list::is_automatic(header) {
        Some(IgnoreReason::Automatic)
    } else {
        sender.is_empty().then_some(IgnoreReason::NoSender)
    }
}

/// Only the topmost Authentication-Results field is the cluster's own (RFC 8601 5). A sender gains nothing by adding a
/// failure.
fn failed_dmarc(header: &[u8]) -> bool {
    field(header, "Authentication-Results")
        .is_some_and(|results| results.split(';').any(|result| result.trim_start().starts_with("dmarc=fail")))
}

/// The values of the lines `name: value` in the body of a report.
fn values<'a>(body: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let fields = body.lines().filter_map(|line| line.split_once(':'));
    fields.filter(move |(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// Why a delivery failed; `None` for a report of a delay or a success (RFC 3464 2.3.3).
fn failure(header: &[u8], body: &str, subject: &str) -> Option<String> {
    let actions: Vec<String> = values(body, "Action").map(str::to_lowercase).collect();
    let has_failed = if actions.is_empty() {
        headers::has_field(header, "X-Failed-Recipients") || !subject.to_lowercase().contains("delay")
    } else {
        actions.iter().any(|action| action.starts_with("failed"))
    };
    let detail = values(body, "Diagnostic-Code").chain(values(body, "Status")).next().unwrap_or(subject);
    has_failed.then(|| text::line(detail.trim_start_matches("smtp;"), MAX_SUBJECT_CHARS))
}

/// The ticket numbers in a subject, written as `[#12]`, and the subject without them.
pub(super) fn split_subject(subject: &str) -> (Vec<u64>, String) {
    let mut pieces = subject.split("[#");
    let (mut numbers, mut rest) = (Vec::new(), pieces.next().unwrap_or_default().to_owned());
    for piece in pieces {
        match piece.split_once(']').and_then(|(digits, after)| Some((digits.parse().ok()?, after))) {
            Some((number, after)) => {
                numbers.push(number);
                rest.push_str(after);
            }
            None => rest.extend(["[#", piece]),
        }
    }
    (numbers, text::line(&rest, MAX_SUBJECT_CHARS))
}

#[cfg(test)]
#[path = "incoming_tests.rs"]
mod tests;
