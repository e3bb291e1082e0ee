//! Recognizes messages that carry reports, and finds the reports among their MIME parts.

use std::borrow::Cow;

use mail_parser::{Message, MessageParser};
use quorumail_message::headers;

use crate::{
    ParseError, Report, ReportedMessage, arf,
    limits::{MAX_LINES, MAX_MESSAGE_BYTES, MAX_PARTS},
    text::{self, contains},
    unpack::Unpacker,
};

/// Bytes of a header field that [`looks_like_report`] looks at.
const MAX_FIELD_BYTES: usize = 1024;
/// In the Content-Type of a complaint (RFC 5965 2), of a TLS report (RFC 8460 5.3), or of a bare archive.
const CONTENT_TYPES: [&str; 5] = ["feedback-report", "tlsrpt", "/zip", "/gzip", "/x-gzip"];
/// Of the message that a complaint returns: RFC 5965 2, RFC 6533 6, and a misspelling that is in use.
const ORIGINAL_SUBTYPES: [&str; 5] =
    ["rfc822", "rfc822-headers", "global", "global-headers", "rfc822-header"];
/// Bytes that [`read_complaint`] examines.
const MAX_COMPLAINT_BYTES: usize = 64 << 10;
/// In the Subject of a report: RFC 7489 7.2.1.1 and RFC 8460 5.3, and what reporters write instead.
const SUBJECTS: [&str; 5] = ["report domain", "report-id", "dmarc", "tls report", "tlsrpt"];

/// Whether the header announces a report. Cheap enough for every message.
pub fn looks_like_report(message: &[u8]) -> bool {
    headers::fields(message).any(|field| {
        let raw = &field.raw[..field.raw.len().min(MAX_FIELD_BYTES)];
        if field.is("Content-Type") {
            CONTENT_TYPES.iter().any(|word| contains(raw, word))
        } else if field.is("Subject") {
            let subject = decoded_subject(raw);
            SUBJECTS.iter().any(|word| contains(&subject, word))
        } else {
            field.is("TLS-Report-Domain")
        }
    })
}

/// Whether the header announces a complaint (RFC 5965 2).
pub fn looks_like_complaint(message: &[u8]) -> bool {
    let content_type = headers::fields(message).find(|field| field.is("Content-Type"));
    content_type
        .is_some_and(|field| contains(&field.raw[..field.raw.len().min(MAX_FIELD_BYTES)], CONTENT_TYPES[0]))
}

/// What a complaint says about the message that it concerns. Only the first 64 KiB are examined.
pub fn read_complaint(message: &[u8]) -> Option<ReportedMessage> {
    let start = &message[..message.len().min(MAX_COMPLAINT_BYTES)];
    let parsed = parse_parts(start).ok()?;
    let feedback = with_subtype(&parsed, &["feedback-report"])?;
    Some(arf::reported_message(&feedback, &with_subtype(&parsed, &ORIGINAL_SUBTYPES).unwrap_or_default()))
}

/// Microsoft encodes even ASCII subjects (RFC 2047).
fn decoded_subject(field: &[u8]) -> Cow<'_, [u8]> {
    if !contains(field, "=?") {
        return Cow::Borrowed(field);
    }
    let header = [field, b"\r\n\r\n"].concat();
    let parsed = MessageParser::new().parse_headers(&header);
    Cow::Owned(parsed.as_ref().and_then(|parsed| parsed.subject()).unwrap_or_default().as_bytes().to_vec())
}

/// Reads the reports in a message: at least one. A pure function, bounded in time and memory for any input.
///
/// # Errors
/// If the message holds no report, only malformed ones, or exceeds the [`limits`](crate::limits).
pub fn parse(message: &[u8]) -> Result<Vec<Report>, ParseError> {
    let start = &message[..message.len().min(MAX_MESSAGE_BYTES)];
    let parsed = parse_parts(start)?;
    let mut reports = if let Some(feedback) = with_subtype(&parsed, &["feedback-report"]) {
        let original = with_subtype(&parsed, &ORIGINAL_SUBTYPES);
        vec![arf::parse(start, &feedback, &original.unwrap_or_default())?]
    } else {
        ParseError::check(message.len(), MAX_MESSAGE_BYTES, "bytes in a message")?;
        let mut unpacker = Unpacker::default();
        let mut parts = parsed.root().parts().filter(|part| !part.is_multipart());
        parts.try_for_each(|part| unpacker.file(&part.decoded()))?;
        unpacker.finish()?
    };

    let reporter = text::domain_of(&text::mail_address(&text::field(start, "From")));
    for report in &mut reports {
        report.reporter.clone_from(&reporter);
        // Some reporters omit `policy-domain` where they found no policy.
        for domain in report.domains.iter_mut().filter(|domain| domain.is_empty()) {
            *domain = text::name(&text::field(start, "TLS-Report-Domain"));
        }
    }
    Ok(reports)
}

fn parse_parts(message: &[u8]) -> Result<Message<'_>, ParseError> {
    check_structure(message)?;
    MessageParser::new().parse(message).ok_or(ParseError::NotAReport)
}

/// The content of the first part that has one of these subtypes.
fn with_subtype<'a>(parsed: &'a Message<'_>, subtypes: &[&str]) -> Option<Cow<'a, [u8]>> {
    let is_wanted = |subtype: &str| subtypes.iter().any(|wanted| wanted.eq_ignore_ascii_case(subtype));
    let mut parts = parsed.root().parts().filter(|part| !part.is_multipart());
    let part = parts.find(|part| part.content_type().and_then(|of| of.subtype()).is_some_and(is_wanted));
    part.map(|part| part.decoded())
}

/// Bounds what the MIME parser allocates and how deep it nests, before it runs.
pub(crate) fn check_structure(message: &[u8]) -> Result<(), ParseError> {
    let (mut lines, mut boundaries, mut types) = (0, 0, 0);
    for line in message.split(|byte| *byte == b'\n') {
        lines += 1;
        boundaries += usize::from(line.starts_with(b"--"));
        types += usize::from(contains(line, "content-type"));
    }
    ParseError::check(lines, MAX_LINES, "lines")?;
    ParseError::check(types.max(boundaries / 2), MAX_PARTS, "MIME parts")
}
