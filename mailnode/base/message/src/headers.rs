//! The header section of a message as bytes, field by field, without understanding the fields. RFC 5322 2.2.
//!
//! Lenient: lines may end with LF alone, and names may be followed by white space (RFC 5322 4.5). The section ends
//! at the first line that is empty or no field.

use bytes::Bytes;

use crate::{Address, Domain, date::rfc5322_date};

/// A message with more Received fields than this goes in circles. RFC 5321 6.3 wants a limit of at least 100.
pub const MAX_RECEIVED: usize = 100;
/// Put before the name of a field that a relay would refuse.
pub const RENAMED: &str = "X-Original-";

/// One field of a header section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Field<'a> {
    /// The name without the colon, in the case it was written in.
    pub name: &'a [u8],
    /// The whole field with its folded lines and line ends.
    pub raw: &'a [u8],
}

impl Field<'_> {
    /// Whether it has this name; names are compared without case.
    pub fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name.as_bytes())
    }
}

/// Walks the fields of a message.
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

/// The fields of the message, in their order.
pub fn fields(message: &[u8]) -> Fields<'_> {
    Fields { rest: message }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let mut end = line_len(self.rest);
        let name = field_name(&self.rest[..end])?;
        while matches!(self.rest.get(end), Some(b' ' | b'\t')) {
            end += line_len(&self.rest[end..]);
        }
        let (raw, rest) = self.rest.split_at(end);
        self.rest = rest;
        Some(Field { name, raw })
    }
}

/// The value of a field on one line. What is not UTF-8 becomes a question mark in a box.
pub(crate) fn value(field: &Field<'_>) -> String {
    let after = field.raw.iter().position(|byte| *byte == b':').map_or(field.raw.len(), |at| at + 1);
    let text = String::from_utf8_lossy(&field.raw[after..]);
    text.chars().filter(|c| !matches!(c, '\r' | '\n')).collect::<String>().trim().to_owned()
}

/// Length of the first line with its end; 0 only for nothing.
fn line_len(bytes: &[u8]) -> usize {
    memchr::memchr(b'\n', bytes).map_or(bytes.len(), |at| at + 1)
}

fn field_name(line: &[u8]) -> Option<&[u8]> {
    let colon = line.iter().position(|b| *b == b':')?;
    let name = line[..colon].trim_ascii_end();
    let printable = !name.is_empty() && name.iter().all(|b| (33..=126).contains(b));
    printable.then_some(name)
}

/// The header section with the line ends of its fields, without the empty line after it.
pub fn header_section(message: &[u8]) -> &[u8] {
    let length: usize = fields(message).map(|field| field.raw.len()).sum();
    &message[..length]
}

/// How many Received fields the message has. More than [`MAX_RECEIVED`]: refuse it with 554 5.4.6.
pub fn count_received(message: &[u8]) -> usize {
    fields(message).filter(|field| field.is("Received")).count()
}

/// Whether the message has a field of this name.
pub fn has_field(message: &[u8], name: &str) -> bool {
    fields(message).any(|field| field.is(name))
}

/// Whether the message has passed so many servers that it must run in a circle: refuse it with 554 5.4.6 (RFC 5321
/// 6.3).
pub fn loops(message: &[u8]) -> bool {
    count_received(message) > MAX_RECEIVED
}

/// The field that records delivery to a mailbox, or forwarding by it. RFC 9228.
pub fn delivered_to(mailbox: &Address) -> String {
    format!("Delivered-To: {mailbox}\r\n")
}

/// Whether the message has been to this mailbox and was sent on from there, by this system or one that marks it in the same way.
pub fn was_delivered_to(message: &[u8], mailbox: &Address) -> bool {
    fields(message).any(|field| {
        let name = field.name.strip_prefix(RENAMED.as_bytes()).unwrap_or(field.name);
        name.eq_ignore_ascii_case(b"Delivered-To")
            && value(&field).parse().is_ok_and(|to: Address| to == *mailbox)
    })
}

/// The fields that a submitted message lacks and is given, to stand at its top: Date, From and Message-ID (RFC 6409
/// 8). Empty when nothing lacks. `id` is unique and made of letters and digits; `now_millis` is in milliseconds since
/// 1970.
pub fn missing_from_submission(
    message: &[u8],
    sender: &Address,
    now_millis: i64,
    id: &str,
    domain: &Domain,
) -> String {
    let mut added = String::new();
    if !has_field(message, "Date") {
        added.push_str(&format!("Date: {}\r\n", rfc5322_date(now_millis)));
    }
    if !has_field(message, "From") {
        added.push_str(&format!("From: <{sender}>\r\n"));
    }
    if !has_field(message, "Message-ID") {
        added.push_str(&format!("Message-ID: <{id}@{domain}>\r\n"));
    }
    added
}

/// The message with whole fields before it. A message that begins with its text has no header section at all: the new
/// one is closed by an empty line, or the text would become part of it.
pub fn prepend(top: &str, message: &[u8]) -> Bytes {
    prepend_octets(top.as_bytes(), message)
}

/// [`prepend`] for fields that need not be UTF-8.
pub(crate) fn prepend_octets(top: &[u8], message: &[u8]) -> Bytes {
    let begins_with_header =
        message.is_empty() || message.starts_with(b"\r\n") || fields(message).next().is_some();
    let gap: &[u8] = if top.is_empty() || begins_with_header { b"" } else { b"\r\n" };
    [top, gap, message].concat().into()
}

/// The message with whole fields inserted at `offset`, which is the start or the end of a field. Its buffer is reused
/// if nothing else refers to it.
pub fn insert(message: Bytes, offset: usize, fields: &str) -> Bytes {
    if fields.is_empty() {
        return message;
    }
    if !message.is_unique() {
        return [&message[..offset], fields.as_bytes(), &message[offset..]].concat().into();
    }
    let (len, end) = (message.len(), offset + fields.len());
    let mut buffer = Vec::from(message);
    buffer.reserve_exact(fields.len());
    buffer.resize(len + fields.len(), 0);
    buffer.copy_within(offset..len, end);
    buffer[offset..end].copy_from_slice(fields.as_bytes());
    buffer.into()
}

/// The message without its Bcc and Resent-Bcc fields (RFC 5322 3.6.3). All other octets are unchanged.
pub fn without_bcc(message: &Bytes) -> Bytes {
    without_fields(message, |field| field.is("Bcc") || field.is("Resent-Bcc"))
}

/// The message without the fields that `is_removed` selects. All other octets are unchanged, and are copied only if
/// there is such a field.
pub fn without_fields(message: &Bytes, is_removed: impl Fn(&Field<'_>) -> bool) -> Bytes {
    let (mut kept, mut start, mut at) = (Vec::new(), 0, 0);
    for field in fields(message) {
        if is_removed(&field) {
            kept.push(&message[start..at]);
            start = at + field.raw.len();
        }
        at += field.raw.len();
    }
    if kept.is_empty() {
        return message.clone();
    }
    kept.push(&message[start..]);
    kept.concat().into()
}

/// Turns a leading mbox separator (RFC 4155), which would hide the header section behind it, into an X-Mailbox-Line
/// field. Text that merely begins with "From " is unchanged.
pub fn with_mbox_line_as_field(message: &Bytes) -> Bytes {
    let is_separator = (message.starts_with(b"From ") || message.starts_with(b">From "))
        && fields(message).next().is_none()
        && fields(&message[line_len(message)..]).next().is_some();
    if is_separator { [b"X-Mailbox-Line: ", &message[..]].concat().into() } else { message.clone() }
}

/// The message's Message-ID, unfolded.
pub fn message_id(message: &[u8]) -> Option<String> {
    fields(message).find(|field| field.is("Message-ID")).map(|field| value(&field))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MESSAGE: &[u8] =
        b"Received: from a\r\n\tby b\r\nreceived: x\r\nSubject : hi\r\n folded\r\n\r\nReceived: body\r\n";

    fn complete(body: &[u8]) -> String {
        let domain = "example.org".parse().unwrap();
        let sender = "a@example.org".parse().unwrap();
        let done = prepend(&missing_from_submission(body, &sender, 0, "id1", &domain), body);
        String::from_utf8(done.to_vec()).unwrap()
    }

    #[test]
    fn fields_are_found_up_to_the_empty_line() {
        let names: Vec<_> = fields(MESSAGE).map(|f| String::from_utf8_lossy(f.name).into_owned()).collect();
        assert_eq!(names, ["Received", "received", "Subject"]);
        assert_eq!(count_received(MESSAGE), 2);
        assert!(has_field(MESSAGE, "SUBJECT") && !has_field(MESSAGE, "Date"));
        assert!(header_section(MESSAGE).ends_with(b" folded\r\n"));
    }

    #[test]
    fn a_submission_gets_the_date_and_message_id_it_lacks() {
        assert_eq!(
            complete(b"From: a@b\r\n\r\nx"),
            "Date: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <id1@example.org>\r\nFrom: a@b\r\n\r\nx"
        );
        assert_eq!(
            complete(b"date: d\r\n\r\nx"),
            "From: <a@example.org>\r\nMessage-ID: <id1@example.org>\r\ndate: d\r\n\r\nx"
        );
        let whole = b"Date: d\r\nfrom: x\r\nMESSAGE-ID: <m>\r\n\r\nx";
        assert_eq!(complete(whole).as_bytes(), whole);
    }

    #[test]
    fn a_submission_without_a_header_section_keeps_its_text() {
        assert!(complete(b"just text\r\n").ends_with("<id1@example.org>\r\n\r\njust text\r\n"));
        assert!(complete(b"\r\ntext\r\n").ends_with("<id1@example.org>\r\n\r\ntext\r\n"));
        assert!(complete(b"").ends_with("<id1@example.org>\r\n"));
    }

    #[test]
    fn a_message_tells_which_mailboxes_sent_it_on() {
        let [alice, bob]: [Address; 2] = ["Alice@example.org", "bob@example.org"].map(|a| a.parse().unwrap());
        let sent_on = prepend(&delivered_to(&alice), b"Subject: hi\r\n\r\nDelivered-To: bob@example.org\r\n");
        assert!(was_delivered_to(&sent_on, &"alice@Example.org".parse().unwrap()));
        assert!(!was_delivered_to(&sent_on, &bob));
    }

    #[test]
    fn inserted_fields_do_not_change_the_message_for_its_other_holders() {
        let message = Bytes::from(b"A: 1\r\nC: 3\r\n\r\ntext".to_vec());
        let expected = "A: 1\r\nB: 2\r\nC: 3\r\n\r\ntext";
        assert_eq!(insert(message.clone(), 6, "B: 2\r\n"), expected);
        assert_eq!(message, "A: 1\r\nC: 3\r\n\r\ntext");
        assert_eq!(insert(message, 6, "B: 2\r\n"), expected);
    }

    #[test]
    fn only_blind_copy_fields_are_removed() {
        let message = b"To: a\r\nBCC: b,\r\n c\r\nX: \xff\r\nResent-Bcc : d\r\n\r\nBcc: text\r\n";
        assert_eq!(without_bcc(&Bytes::from_static(message)), &b"To: a\r\nX: \xff\r\n\r\nBcc: text\r\n"[..]);
    }

    #[test]
    fn an_mbox_separator_does_not_hide_the_header() {
        let repaired = |text: &'static str| with_mbox_line_as_field(&Bytes::from(text));
        let message = "From a@b.test Mon Feb  2 10:00:00 2026\r\nSubject: hi\r\n\r\nx\r\n";
        assert_eq!(repaired(message), format!("X-Mailbox-Line: {message}"));
        assert!(has_field(&repaired(message), "Subject"));
        for unchanged in ["From : a@b.test\r\nSubject: hi\r\n", "From here on\r\nit is text\r\n", "From "] {
            assert_eq!(repaired(unchanged), unchanged);
        }
    }

    proptest! {
        #[test]
        fn fields_never_overlap_and_never_pass_the_end(message in proptest::collection::vec(
            prop_oneof![Just(b'\r'), Just(b'\n'), Just(b':'), Just(b' '), Just(b'a'), any::<u8>()], 0..400)) {
            let walked: Vec<u8> = fields(&message).flat_map(|field| field.raw.to_vec()).collect();
            prop_assert!(message.starts_with(&walked));
            prop_assert_eq!(walked.as_slice(), header_section(&message));
        }

        #[test]
        fn a_completed_submission_ends_with_what_was_submitted(body in proptest::collection::vec(any::<u8>(), 0..400)) {
            let domain = "example.org".parse().unwrap();
            let sender = "a@example.org".parse().unwrap();
            let done = prepend(&missing_from_submission(&body, &sender, 0, "id1", &domain), &body);
            prop_assert!(done.ends_with(&body));
            prop_assert!(has_field(&done, "Date") && has_field(&done, "Message-ID"));
        }
    }
}
