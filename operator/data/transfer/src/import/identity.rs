//! Recognizes a message under another UID, in another folder, or from another source.
//!
//! A fingerprint of the header finds the messages that may be the same. It does not prove that they are: a draft and
//! the mail that was sent can share it. Nor does another size disprove it, because Exchange estimates sizes. Where there
//! is doubt, a digest of the content decides.

use std::{borrow::Cow, collections::BTreeSet, ops::RangeInclusive};

use mail_parser::MessageParser;
use quorumail_client::admin::source_of;

/// The header fields that identify a message.
pub(crate) const IDENTIFYING: [&str; 4] = ["Message-ID", "Date", "From", "Subject"];
/// The header fields that Google Takeout adds.
const TAKEOUT_FIELDS: [&str; 2] = ["X-GM-THRID:", "X-Gmail-Labels:"];
/// The bits of a fingerprint that come from the size.
const SIZE_BITS: u64 = 0xfff;
/// Bytes of a message that are searched for the end of its header, as by the mailnodes.
const MAX_HEADER: usize = 64 << 10;

pub(super) fn hash(parts: &[&[u8]]) -> u64 {
    u128::from_be_bytes(source_of("migration", parts)) as u64
}

pub(crate) fn header_of(message: &[u8]) -> String {
    let start = &message[..message.len().min(MAX_HEADER)];
    let end = start.windows(3).position(|bytes| bytes == b"\n\r\n").unwrap_or(start.len());
    String::from_utf8_lossy(&start[..end]).trim_end_matches('\r').to_owned()
}

/// The first value of a header field, without white space.
pub(super) fn field(header: &str, name: &str) -> String {
    let mut lines = header.lines().take_while(|line| !line.is_empty());
    let first = lines.find_map(|line| {
        line.split_once(':').filter(|(known, _)| known.trim_end().eq_ignore_ascii_case(name))
    });
    let folded = lines.take_while(|line| line.starts_with([' ', '\t']));
    first.map(|(_, value)| value).into_iter().chain(folded).flat_map(str::split_ascii_whitespace).collect()
}

/// The bytes of the [`TAKEOUT_FIELDS`] in a header, with CRLF line ends.
fn takeout_bytes(header: &str) -> u64 {
    let (mut bytes, mut is_added) = (0, false);
    for line in header.lines() {
        if !line.starts_with([' ', '\t']) {
            is_added = TAKEOUT_FIELDS.iter().any(|name| line.starts_with(name));
        }
        if is_added {
            bytes += line.len() as u64 + 2;
        }
    }
    bytes
}

/// A hash of what a message says.
pub(crate) type Digest = [u8; 32];

/// Covers the recipients and the decoded parts. It omits what servers and file formats change: other header fields,
/// boundaries, transfer encodings, line ends, and the quoting of `From ` lines.
pub(crate) fn digest(message: &[u8]) -> Digest {
    let Some(parsed) = MessageParser::new().parse(message) else { return *blake3::hash(message).as_bytes() };
    let mut hasher = blake3::Hasher::new();
    for recipients in [parsed.to(), parsed.cc(), parsed.bcc()] {
        for recipient in recipients.into_iter().flat_map(|list| list.mailboxes()) {
            hasher.update(recipient.address().unwrap_or_default().to_lowercase().as_bytes()).update(b",");
        }
        hasher.update(b"\n");
    }
    for part in parsed.root().parts() {
        hasher.update(b"\0").update(part.attachment_name().unwrap_or_default().as_bytes()).update(b"\0");
        // Text is compared in UTF-8. A multipart counts by its parts, or by its content if it has none.
        let text = part.text();
        let octets =
            if text.is_some() || part.children().next().is_some() { Cow::default() } else { part.decoded() };
        let content = text.as_deref().map_or(&*octets, str::as_bytes);
        for line in content.trim_ascii_end().split(|byte| *byte == b'\n') {
            let unquoted = &line[line.iter().take_while(|byte| **byte == b'>').count()..];
            let line = if unquoted.starts_with(b"From ") { unquoted } else { line };
            hasher.update(line.strip_suffix(b"\r").unwrap_or(line)).update(b"\n");
        }
    }
    *hasher.finalize().as_bytes()
}

pub(crate) fn is_draft(flags: &[String]) -> bool {
    flags.iter().any(|flag| flag.eq_ignore_ascii_case("\\Draft"))
}

/// How closely two fingerprints must agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Match {
    Exact,
    AnySize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    /// What the ledger stores.
    pub(super) value: u64,
    /// What version 0.3.0 stored, in which the size cannot be ignored.
    former: u64,
    /// In bytes, without the fields that Takeout adds.
    pub(super) size: u64,
    pub(crate) has_message_id: bool,
}

impl Fingerprint {
    /// The time of arrival counts only without a Message-ID and a Date, because restoring a Maildir can change it.
    pub(crate) fn new(header: &str, size: u64, arrived_millis: i64) -> Self {
        let fields = IDENTIFYING.map(|name| field(header, name));
        let arrived = if fields[..2].iter().all(String::is_empty) { arrived_millis / 1000 } else { 0 };
        let has_message_id = !fields[0].is_empty();
        let (fields, arrived) = (fields.join("\n"), arrived.to_be_bytes());
        let with_size = |size: u64| hash(&[fields.as_bytes(), &size.to_be_bytes(), &arrived]);
        let (former, size) = (with_size(size), size.saturating_sub(takeout_bytes(header)));
        let value = without_size(hash(&[fields.as_bytes(), &arrived])) | (with_size(size) & SIZE_BITS);
        Self { value, former, size, has_message_id }
    }

    pub(crate) fn without_size(self) -> u64 {
        without_size(self.value)
    }

    pub(super) fn is_match(self, value: u64, how: Match) -> bool {
        self.matches(how).iter().any(|values| values.contains(&value))
    }

    /// The stored values that match.
    pub(super) fn matches(self, how: Match) -> [RangeInclusive<u64>; 2] {
        let current = match how {
            Match::Exact => self.value..=self.value,
            Match::AnySize => self.without_size()..=(self.value | SIZE_BITS),
        };
        [current, self.former..=self.former]
    }
}

pub(super) fn without_size(value: u64) -> u64 {
    value & !SIZE_BITS
}

/// The fingerprints and numbers of messages, each of which can be the copy of one other message.
#[derive(Debug, Default)]
pub(super) struct Pool(pub(super) BTreeSet<(u64, u32)>);

impl Pool {
    fn find(&self, print: Fingerprint, how: Match) -> Option<(u64, u32)> {
        let first = |values: RangeInclusive<u64>| {
            self.0.range((*values.start(), 0)..=(*values.end(), u32::MAX)).next().copied()
        };
        print.matches(how).into_iter().find_map(first)
    }

    /// The messages that may be the same.
    pub(super) fn alike(&self, print: Fingerprint) -> Vec<(u64, u32)> {
        let mut alike = Vec::new();
        for values in print.matches(Match::AnySize) {
            alike.extend(self.0.range((*values.start(), 0)..=(*values.end(), u32::MAX)).copied());
        }
        alike
    }

    pub(super) fn has(&self, print: Fingerprint) -> bool {
        self.find(print, Match::AnySize).is_some()
    }

    /// Removes a message that matches, and returns its number.
    pub(super) fn take(&mut self, print: Fingerprint, how: Match) -> Option<u32> {
        let found = self.find(print, how)?;
        self.0.remove(&found);
        Some(found.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SELECTED: &str = "Subject: a b\r\nMessage-ID: <1@a>\r\n\r\n";

    #[test]
    fn only_the_identifying_fields_count() {
        let whole =
            b"Received: x\r\n Subject: no\r\nmessage-id:\r\n <1@a>\r\nSubject: a\r\n\tb\r\n\r\nFrom: body";
        let print = Fingerprint::new;
        assert_eq!(print(SELECTED, 9, 1000), print(&header_of(whole), 9, 2000));
        assert_ne!(
            print(SELECTED, 9, 0).without_size(),
            print(&SELECTED.replace('1', "2"), 9, 0).without_size()
        );
        assert_ne!(
            print("Subject: a\r\n", 9, 1000).without_size(),
            print("Subject: a\r\n", 9, 2000).without_size()
        );
    }

    #[test]
    fn the_size_only_chooses_among_twins_and_each_copy_counts_once() {
        let print = |size: u64| Fingerprint::new(SELECTED, size, 0);
        let mut pool = Pool(BTreeSet::from([(print(9).value, 1), (print(900).value, 2)]));
        assert_eq!(pool.take(print(900), Match::Exact), Some(2));
        assert_eq!(pool.take(print(77), Match::Exact), None);
        assert_eq!(pool.take(print(77), Match::AnySize), Some(1));
        assert!(!pool.has(print(9)));
    }

    #[test]
    fn the_fields_of_takeout_do_not_count_towards_the_size() {
        let added = "X-GM-THRID: 1\r\nX-Gmail-Labels: Inbox,\r\n Work\r\n";
        let takeout = Fingerprint::new(&format!("{added}{SELECTED}"), 900 + added.len() as u64, 0);
        assert!(takeout.is_match(Fingerprint::new(SELECTED, 900, 0).value, Match::Exact));
        assert_eq!(takeout.size, 900);
    }

    #[test]
    fn the_digest_covers_the_content_and_not_its_form() {
        let plain = digest(b"To: b@c\r\n\r\nhost A\r\nFrom here\r\n");
        assert_eq!(plain, digest(b"X-GM-THRID: 1\nTo: B <b@c>\n\nhost A\n>From here\n\n"));
        assert_eq!(
            plain,
            digest(
                b"To: b@c\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\nhost=20A\r\nFrom here\r\n"
            )
        );
        assert_ne!(plain, digest(b"To: b@c\r\n\r\nhost B\r\nFrom here\r\n"));
        assert_ne!(plain, digest(b"To: d@c\r\n\r\nhost A\r\nFrom here\r\n"));
        let broken = |text| format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{text}\r\n--b--\r\n");
        assert_ne!(digest(broken("host A").as_bytes()), digest(broken("host B").as_bytes()));
    }

    #[test]
    fn a_fingerprint_of_version_0_3_0_is_recognized() {
        let mut pool = Pool(BTreeSet::from([(3_448_836_823_495_485_746, 1)]));
        assert_eq!(pool.take(Fingerprint::new(SELECTED, 9, 1000), Match::Exact), Some(1));
    }
}
