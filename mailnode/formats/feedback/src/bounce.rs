//! Recognises bounces, and reads who was not reached and why.
//!
//! A DSN (RFC 3464, RFC 6533) states that in fields. qmail, older Exim and Exchange versions and many gateways send plain
//! text. Auto-replies and delay warnings arrive at the same address, and are no bounces. Anybody can send a bounce: the
//! caller decides whether to believe it.

use std::borrow::Cow;

use mail_parser::{Message, MessageParser, MessagePart};
use quorumail_message::{EnhancedStatus, headers, list};

use crate::{
    Cause, Classification, Hop,
    classifier::{classify, classify_remote},
    message,
    text::{self, contains},
};

/// Bytes of a message that are examined.
const MAX_EXAMINED: usize = 64 * 1024;
const MAX_FAILURES: usize = 100;
const MAX_DIAGNOSTIC_CHARS: usize = 1000;
/// The type of the diagnostics in our own DSNs that are no replies.
const OWN_DIAGNOSTIC: &str = "x-quorumail;";
const DAEMONS: [&str; 5] = ["mailer-daemon", "mailer_daemon", "mail-daemon", "mdaemon", "postmaster"];
/// RFC 3464 2, RFC 6533 6, and a misspelling that is in use.
const RETURNED_TYPES: [&str; 5] = ["rfc822", "rfc822-headers", "global", "global-headers", "rfc822-header"];
/// A line that starts with one of these belongs to the returned message.
const RETURNED: [&str; 7] = [
    "received:",
    "x-received:",
    "return-path:",
    "dkim-signature:",
    "arc-seal:",
    "authentication-results:",
    "list-id:",
];
/// RFC 3464 2.3.3 has "failed"; the others are in use.
const FAILED_ACTIONS: [&str; 3] = ["fail", "error", "expired"];
const FAILED: [&str; 10] = [
    "mail failed",
    "permanent error",
    "permanent fatal",
    "failed permanently",
    "not be delivered",
    "unable to deliver",
    "undeliverable",
    "delivery failed",
    "delivery failure",
    "delivery has failed",
];
const TEMPORARY: [&str; 10] = [
    "warning only",
    "only a warning",
    "warning message",
    "not yet been delivered",
    "be retried",
    "will retry",
    "been delayed",
    "is delayed",
    "will continue",
    "will keep trying",
];
/// In the subjects of auto-replies that have no field to say what they are.
const AWAY: [&str; 5] = ["out of office", "out of the office", "automatic reply", "auto-reply", "autoreply"];

/// A report that a delivery has failed permanently.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounce {
    /// From 1 to 100.
    pub failures: Vec<BouncedRecipient>,
    /// The header section of the returned message; empty if there is none.
    pub original_header: Vec<u8>,
}

/// One recipient that was not reached.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BouncedRecipient {
    /// The Final-Recipient, in lower case; empty if the bounce names none.
    pub recipient: String,
    /// The Original-Recipient, in lower case; often empty.
    pub original_recipient: String,
    /// The reporter's explanation: one line of at most 1,000 characters, safe for terminals and logs.
    pub diagnostic: String,
    /// The cause, and whose fault it is.
    pub classification: Classification,
}

/// Whether the envelope and the header suggest a bounce. Cheap enough for every message.
pub fn looks_like_bounce(message: &[u8], has_null_sender: bool) -> bool {
    has_null_sender
        || headers::fields(&message[..message.len().min(MAX_EXAMINED)]).any(|field| {
            field.is("X-Failed-Recipients")
                || (field.is("Content-Type") && contains(field.raw, "delivery-status"))
                || (field.is("From") && contains_any(field.raw, &DAEMONS))
        })
}

/// Reads a report of a final failure; `None` for delay warnings, success reports, auto-replies and all other mail. A
/// pure function, bounded in time and memory for any input.
pub fn read_bounce(message: &[u8], has_null_sender: bool) -> Option<Bounce> {
    read(message, &FAILED_ACTIONS, |message, parsed, own| {
        is_final_failure(message, parsed, own, has_null_sender)
    })
}

/// Reads a DSN that warns of a delay (RFC 3464 2.3.3), with the delayed recipients as its failures.
pub fn read_delay(message: &[u8]) -> Option<Bounce> {
    read(message, &["delayed"], |_, _, _| false)
}

/// `is_plain_report` decides on a message without status fields.
fn read(
    message: &[u8],
    actions: &[&str],
    is_plain_report: impl Fn(&[u8], &Message<'_>, &str) -> bool,
) -> Option<Bounce> {
    let message = &message[..message.len().min(MAX_EXAMINED)];
    message::check_structure(message).ok()?;
    let parsed = MessageParser::default().parse(message)?;
    // Some gateways put the status into a multipart/mixed. These parts exclude those of a returned message.
    let part = |subtypes: &[&str]| {
        let is_wanted = |part: &MessagePart<'_>| {
            let subtype = part.content_type().and_then(|content_type| content_type.subtype());
            subtype.is_some_and(|subtype| subtypes.iter().any(|wanted| wanted.eq_ignore_ascii_case(subtype)))
        };
        parsed.root().parts().find(is_wanted).map(|part| part.decoded())
    };
    let body = parsed.body_text(0).unwrap_or_default();
    let (own, quoted) = split_returned(&body);
    let report_type = parsed.content_type().and_then(|content_type| content_type.attribute("report-type"));
    let status = match (part(&["delivery-status", "global-delivery-status"]), report_type) {
        (Some(status), _) => String::from_utf8_lossy(&status).into_owned(),
        (None, Some(other)) if !contains(other.as_bytes(), "delivery-status") => return None,
        // The parts of the report are damaged.
        (None, Some(_)) => split_returned(&raw_body(message)).0.to_owned(),
        (None, None) => String::new(),
    };
    let groups = recipient_fields(&status);
    let failures: Vec<_> = if !groups.is_empty() {
        // The text of a report does not overrule its fields.
        let failed =
            groups.iter().filter(|group| actions.iter().any(|action| starts_with(&group.action, action)));
        failed.take(MAX_FAILURES).map(|group| group.failure(own, groups.len() == 1)).collect()
    } else if is_plain_report(message, &parsed, own) {
        plain_failures(message, own)
    } else {
        return None;
    };
    let returned = part(&RETURNED_TYPES).unwrap_or(Cow::Borrowed(quoted.as_bytes()));
    let original_header = headers::header_section(returned.trim_ascii_start()).to_vec();
    (!failures.is_empty()).then_some(Bounce { failures, original_header })
}

fn raw_body(message: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(message.get(headers::header_section(message).len()..).unwrap_or_default())
}

/// The reporter's own text, and the returned message that follows it.
fn split_returned(text: &str) -> (&str, &str) {
    let is_own = |line: &&str| !RETURNED.iter().any(|name| starts_with(line, name));
    text.split_at(text.split_inclusive('\n').take_while(is_own).map(str::len).sum())
}

/// The fields about one recipient. RFC 3464 2.3.
#[derive(Default)]
struct RecipientFields {
    original: String,
    recipient: String,
    action: String,
    status: String,
    diagnostic: String,
}

impl RecipientFields {
    fn field(&mut self, name: &str) -> Option<&mut String> {
        match name.to_ascii_lowercase().as_str() {
            "original-recipient" => Some(&mut self.original),
            "final-recipient" => Some(&mut self.recipient),
            "action" => Some(&mut self.action),
            "status" => Some(&mut self.status),
            "diagnostic-code" => Some(&mut self.diagnostic),
            _ => None,
        }
    }

    fn failure(&self, own_text: &str, is_only: bool) -> BouncedRecipient {
        let recipient = address(without_type(&self.recipient));
        // The text beside a diagnostic lists possible causes, so it is read only in place of one.
        let texts = match without_type(&self.diagnostic) {
            "" => {
                let about = explanation(own_text, &recipient);
                let all = if is_only { own_text } else { about };
                vec![from_reply(about), about, from_reply(all), all]
            }
            diagnostic => vec![diagnostic],
        };
        let classifier =
            if starts_with(&self.diagnostic, OWN_DIAGNOSTIC) { classify } else { classify_remote };
        let mut read = texts.iter().map(|text| (*text, classifier(text, Hop::Receiver)));
        let (diagnostic, classification) =
            read.find(|(_, found)| found.cause != Cause::Unknown).unwrap_or_else(|| {
                let status = self.status.split_whitespace().next().unwrap_or_default();
                let diagnostic = texts.iter().copied().find(|text| !text.trim().is_empty());
                (diagnostic.unwrap_or(status), classify_remote(status, Hop::Receiver))
            });
        let diagnostic = text::clean_to(diagnostic, MAX_DIAGNOSTIC_CHARS);
        BouncedRecipient {
            recipient,
            original_recipient: address(without_type(&self.original)),
            diagnostic,
            classification,
        }
    }
}

/// The groups that have an action. Reporters omit the empty line between groups, and the indentation of further lines.
fn recipient_fields(status: &str) -> Vec<RecipientFields> {
    let (mut groups, mut group, mut last) = (Vec::new(), RecipientFields::default(), "");
    for line in status.lines() {
        let is_name = |name: &str| {
            name.starts_with(char::is_alphabetic) && name.chars().all(|c| c.is_alphanumeric() || c == '-')
        };
        let field = line.split_once(':').filter(|(name, _)| is_name(name));
        let repeats = field.and_then(|(name, _)| group.field(name)).is_some_and(|value| !value.is_empty());
        let is_end = line.trim().is_empty();
        if (is_end || repeats) && !group.action.is_empty() {
            groups.push(std::mem::take(&mut group));
        }
        let value;
        (last, value) = field.unwrap_or((if is_end { "" } else { last }, line));
        if let Some(text) = group.field(last) {
            text.extend([if text.is_empty() { "" } else { " " }, value.trim()]);
        }
    }
    groups.extend(Some(group).filter(|group| !group.action.is_empty()));
    groups
}

/// A value without its type, such as `rfc822;` or `smtp;`. RFC 3464 2.1.2.
fn without_type(value: &str) -> &str {
    value
        .split_once(';')
        .filter(|(kind, _)| !kind.trim().contains(' '))
        .map_or(value, |(_, rest)| rest)
        .trim()
}

fn address(text: &str) -> String {
    text::mail_address(text).trim_matches(|c: char| "<>()[]:;,'".contains(c)).to_lowercase()
}

/// Whether a message without status fields reports a final failure.
fn is_final_failure(message: &[u8], parsed: &Message<'_>, own: &str, has_null_sender: bool) -> bool {
    if headers::has_field(message, "X-Failed-Recipients") {
        return true;
    }
    // Mail systems mark their bounces as auto-replied too.
    let is_daemon = contains_any(text::field(message, "From").as_bytes(), &DAEMONS);
    let subject = parsed.subject().unwrap_or_default();
    if contains_any(subject.as_bytes(), &AWAY)
        || (!is_daemon && (!has_null_sender || list::is_automatic_answer(message)))
    {
        return false;
    }
    let words: Vec<&str> = own.split_whitespace().collect();
    let text = words.join(" ");
    let signs = [
        is_daemon,
        words.iter().any(|word| is_code(word)),
        words.iter().any(|word| is_status(word)),
        contains_any(text.as_bytes(), &FAILED) || contains_any(subject.as_bytes(), &FAILED),
        classify_remote(&text, Hop::Receiver).cause == Cause::UnknownAddress,
    ];
    !contains_any(text.as_bytes(), &TEMPORARY) && signs.into_iter().filter(|sign| *sign).count() >= 2
}

/// The recipients of X-Failed-Recipients, or else those that begin a line; at least one, which may lack an address.
fn plain_failures(message: &[u8], own: &str) -> Vec<BouncedRecipient> {
    let listed: String = text::fields(message, "X-Failed-Recipients").map(|value| value + ",").collect();
    let named: Vec<&str> = match listed.as_str() {
        "" => own.lines().filter_map(|line| line.split_whitespace().next()).collect(),
        listed => listed.split(',').collect(),
    };
    let mut recipients = Vec::new();
    for recipient in named.into_iter().map(address).filter(|recipient| !recipient.is_empty()) {
        if recipients.len() < MAX_FAILURES && !recipients.contains(&recipient) {
            recipients.push(recipient);
        }
    }
    recipients.resize(recipients.len().max(1), String::new());
    let is_only = recipients.len() == 1;
    let failure =
        |recipient| RecipientFields { recipient, ..RecipientFields::default() }.failure(own, is_only);
    recipients.into_iter().map(failure).collect()
}

/// What a text says about one recipient: from the line that begins with its address to the next line with another one.
fn explanation<'a>(text: &'a str, recipient: &str) -> &'a str {
    let (mut start, mut end) = (None, 0);
    for line in text.split_inclusive('\n') {
        let named = line.split_whitespace().next().filter(|word| word.contains('@')).map(address);
        match (start, named) {
            (None, Some(named)) if named == recipient => start = Some(end),
            (Some(_), Some(named)) if named != recipient => break,
            _ => {}
        }
        end += line.len();
    }
    &text[start.unwrap_or(0)..end]
}

/// The paragraph from the first reply code on, which leaves out the reporter's advice; empty if there is none.
fn from_reply(text: &str) -> &str {
    let before = text.split_inclusive(char::is_whitespace).take_while(|word| !is_code(word.trim()));
    let reply = &text[before.map(str::len).sum()..];
    &reply[..reply.split_inclusive('\n').take_while(|line| !line.trim().is_empty()).map(str::len).sum()]
}

fn starts_with(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn contains_any(text: &[u8], phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| contains(text, phrase))
}

/// A reply code from 550 to 554. RFC 5321 4.2.3.
fn is_code(word: &str) -> bool {
    matches!(
        unquoted(word).as_bytes(),
        [b'5', b'5', b'0'..=b'4'] | [b'5', b'5', b'0'..=b'4', b'-', b'5', b'.', ..]
    )
}

fn is_status(word: &str) -> bool {
    EnhancedStatus::find(unquoted(word)).is_some_and(|status| status.class == 5)
}

fn unquoted(word: &str) -> &str {
    word.trim_matches(|c: char| c.is_ascii_punctuation())
}
