//! The header of a message in a file, with the fields in which mail programs keep their own state.

use jiff::Timestamp;
use mail_parser::{DateTime, MessageParser};

/// Bits of `X-Mozilla-Status`.
const MOZILLA_FLAGS: [(u32, &str); 4] =
    [(0x1, "\\Seen"), (0x2, "\\Answered"), (0x4, "\\Flagged"), (0x1000, "$Forwarded")];
/// Thunderbird deleted the message and has not compacted the file yet.
const MOZILLA_EXPUNGED: u32 = 0x8;
/// The bit of `X-Mozilla-Status2` for `\Deleted`.
const MOZILLA_IMAP_DELETED: u32 = 0x20_0000;
const STATUS_FLAGS: [(char, &str); 4] =
    [('A', "\\Answered"), ('F', "\\Flagged"), ('T', "\\Draft"), ('D', "\\Deleted")];

/// The purpose of a header field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Part of the message itself.
    Content,
    /// `Status`, `X-Status`, `X-Keywords` and Thunderbird's equivalents.
    Flags,
    /// `X-UID` and `X-IMAPbase`, which Dovecot and UW IMAP rewrite in place.
    Uids,
    /// `Content-Length`.
    Length,
    /// `X-Gmail-Labels`.
    Labels,
}

/// A message with CRLF line ends, split into header fields and the rest.
pub(super) struct Header<'a> {
    /// Each with its continuation lines.
    fields: Vec<(Role, &'a [u8])>,
    rest: &'a [u8],
    pub(super) flags: Vec<String>,
    pub(super) is_expunged: bool,
}

impl<'a> Header<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Self {
        let mut header = Self { fields: Vec::new(), rest: message, flags: Vec::new(), is_expunged: false };
        while let Some(field) = first_field(header.rest) {
            let role = header.read_field(field).unwrap_or(Role::Content);
            header.fields.push((role, field));
            header.rest = &header.rest[field.len()..];
        }
        header
    }

    /// Collects the flags in a field. Returns its role, unless it is content.
    fn read_field(&mut self, field: &[u8]) -> Option<Role> {
        let (name, value) = std::str::from_utf8(field).ok()?.split_once(':')?;
        let first_line = value.lines().next().unwrap_or_default().trim();
        let consists_of = |letters: &str| first_line.chars().all(|c| letters.contains(c));
        let flags: Vec<&str> = match name.to_ascii_lowercase().as_str() {
            "status" if consists_of("RONU") => Vec::from_iter(first_line.contains('R').then_some("\\Seen")),
            "x-status" if consists_of("AFTDR") => {
                let set = STATUS_FLAGS.iter().filter(|(letter, _)| first_line.contains(*letter));
                set.map(|(_, flag)| *flag).collect()
            }
            // mutt and OfflineIMAP put a comma after each keyword.
            "x-keywords" | "x-mozilla-keys" => {
                value.split_ascii_whitespace().map(|word| word.trim_end_matches(',')).collect()
            }
            "x-mozilla-status" => {
                let bits = u32::from_str_radix(first_line, 16).ok()?;
                self.is_expunged |= bits & MOZILLA_EXPUNGED != 0;
                MOZILLA_FLAGS.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, flag)| *flag).collect()
            }
            "x-mozilla-status2" => {
                let bits = u32::from_str_radix(first_line, 16).unwrap_or(0);
                Vec::from_iter((bits & MOZILLA_IMAP_DELETED != 0).then_some("\\Deleted"))
            }
            "x-uid" | "x-imapbase" => return Some(Role::Uids),
            "content-length" => return Some(Role::Length),
            // getmail writes this name in capitals, and its value in another syntax.
            _ if name == "X-Gmail-Labels" => return Some(Role::Labels),
            _ => return None,
        };
        self.flags.extend(flags.into_iter().filter(|flag| !flag.is_empty()).map(str::to_owned));
        Some(Role::Flags)
    }

    /// The message in pieces, without the fields of the `omitted` roles.
    fn pieces(&self, omitted: &[Role]) -> impl Iterator<Item = &'a [u8]> {
        let kept = self.fields.iter().filter(|(role, _)| !omitted.contains(role));
        kept.map(|(_, field)| *field).chain([self.rest])
    }

    pub(super) fn message_without(&self, omitted: &[Role]) -> Vec<u8> {
        self.pieces(omitted).collect::<Vec<_>>().concat()
    }

    pub(super) fn hash_without(&self, omitted: &[Role]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for piece in self.pieces(omitted) {
            hasher.update(piece);
        }
        *hasher.finalize().as_bytes()
    }

    /// A hash that stays the same when a mail program changes the state of the message.
    pub(super) fn content_hash(&self) -> [u8; 32] {
        self.hash_without(&[Role::Flags, Role::Uids, Role::Length, Role::Labels])
    }

    pub(super) fn has(&self, wanted: Role) -> bool {
        self.fields.iter().any(|(role, _)| *role == wanted)
    }

    /// The value of the first field of this name.
    fn value(&self, name: &str) -> Option<&'a [u8]> {
        self.fields.iter().find_map(|(_, field)| {
            let (start, rest) = field.split_at_checked(name.len())?;
            rest.strip_prefix(b":").filter(|_| start.eq_ignore_ascii_case(name.as_bytes()))
        })
    }

    /// The same, unfolded and with encoded words (RFC 2047) decoded.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        let field = [b"Subject:", self.value(name)?, b"\r\n"].concat();
        let parsed = MessageParser::new().parse_headers(&field[..]);
        Some(parsed.as_ref().and_then(|message| message.subject()).unwrap_or_default().to_owned())
    }

    /// From `Date`, or else from the latest `Received`; in Unix milliseconds.
    pub(super) fn date(&self) -> Option<i64> {
        let parse = |value: &[u8]| {
            let date = DateTime::parse_rfc822(&String::from_utf8_lossy(value)).filter(DateTime::is_valid)?;
            Some(Timestamp::from_second(date.to_timestamp()).ok()?.as_millisecond())
        };
        // RFC 5322 3.6.7: the date follows the last semicolon.
        let received = || parse(self.value("Received")?.rsplit(|byte| *byte == b';').next()?);
        self.value("Date").and_then(parse).or_else(received)
    }

    /// Whether this is the pseudo message in which UW IMAP and Dovecot keep the UIDs of an mbox.
    pub(super) fn is_folder_data(&self) -> bool {
        self.value("X-IMAP").is_some()
            && self.text("Subject").is_some_and(|subject| subject.contains("FOLDER INTERNAL DATA"))
    }
}

/// The first line with its continuation lines; none at the end of the header.
fn first_field(text: &[u8]) -> Option<&[u8]> {
    let mut lines = text.split_inclusive(|byte| *byte == b'\n').take_while(|line| line.ends_with(b"\n"));
    let first = lines.next().filter(|line| *line != b"\r\n")?;
    let continued: usize = lines.take_while(|line| matches!(line[0], b' ' | b'\t')).map(<[u8]>::len).sum();
    Some(&text[..first.len() + continued])
}

/// How much a text looks like the start of a message, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resemblance {
    /// It begins with a line that is not a header field.
    Text,
    /// It is empty or begins with an empty line.
    Blank,
    /// It begins with header fields (RFC 5322 2.2).
    Fields,
    /// One of them is common in mail, but could also be prose, such as `Subject:`.
    Likely,
    /// One of them occurs only in mail.
    Certain,
}

/// Accepts both LF and CRLF line ends.
pub(super) fn resemblance(text: &[u8]) -> Resemblance {
    let mut best = None;
    for line in text.split(|byte| *byte == b'\n') {
        if matches!(line, b"" | b"\r") {
            return best.unwrap_or(Resemblance::Blank);
        }
        // Delivery agents quote an envelope line that arrives with the message.
        if line.starts_with(b">From ") || (best.is_some() && matches!(line[0], b' ' | b'\t')) {
            continue;
        }
        let name = line.iter().position(|byte| *byte == b':').map(|end| line[..end].trim_ascii_end());
        let Some(name) = name.filter(|name| !name.is_empty() && name.iter().all(u8::is_ascii_graphic)) else {
            break;
        };
        best = best.max(Some(match name.to_ascii_lowercase().as_slice() {
            b"received" | b"return-path" | b"message-id" | b"delivered-to" | b"mime-version"
            | b"x-mozilla-status" => Resemblance::Certain,
            b"from" if line.contains(&b'@') => Resemblance::Certain,
            b"from" | b"subject" | b"date" | b"status" | b"content-type" => Resemblance::Likely,
            _ => Resemblance::Fields,
        }));
    }
    best.unwrap_or(Resemblance::Text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_read_from_their_fields() {
        let header = Header::parse(
            b"Status: RO\r\nX-Status: AF\r\nX-Keywords: work,\r\n  more\r\nStatus: a story\r\n\
              X-Mozilla-Status: 1000\r\nX-Mozilla-Status2: 00200000\r\nX-Mozilla-Keys: $label1\r\n\
              Subject: x\r\n\r\nStatus: R\r\n",
        );
        let flags =
            ["\\Seen", "\\Answered", "\\Flagged", "work", "more", "$Forwarded", "\\Deleted", "$label1"];
        assert_eq!(header.flags, flags);
        assert_eq!(
            header.message_without(&[Role::Flags]),
            b"Status: a story\r\nSubject: x\r\n\r\nStatus: R\r\n"
        );
    }

    #[test]
    fn the_date_comes_from_date_or_received() {
        for (text, date) in [
            ("Date: Fri, 13 Feb 2009 23:31:30 +0000\r\n", Some(1_234_567_890_000)),
            ("date:13 Feb 2009\r\n 18:31:30 EST\r\n", Some(1_234_567_890_000)),
            (
                "Received: by a;\r\n\tSat, 14 Feb 2009 00:31:30 +0100 (CET)\r\nDate: x\r\n",
                Some(1_234_567_890_000),
            ),
            ("Subject: x\r\n\r\nDate: Fri, 13 Feb 2009 23:31:30 +0000\r\n", None),
        ] {
            assert_eq!(Header::parse(text.as_bytes()).date(), date, "{text}");
        }
    }
}
