//! Files that hold one message each: those of a Maildir, `.eml` files, and Apple Mail's `.emlx` files.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _},
    path::Path,
    time::UNIX_EPOCH,
};

use super::{
    compression::Compression,
    header::{Header, Resemblance, resemblance},
    too_large,
};
use crate::migration::MAX_MESSAGE;

/// The UTF-8 byte order mark.
pub(super) const BOM: &[u8] = b"\xef\xbb\xbf";
/// Bits of `flags` in the property list of an `.emlx` file.
const EMLX_FLAGS: [(u32, &str); 6] =
    [(0, "\\Seen"), (1, "\\Deleted"), (2, "\\Answered"), (4, "\\Flagged"), (6, "\\Draft"), (8, "$Forwarded")];

/// The content of a message file.
pub(super) struct MessageFile {
    /// With CRLF line ends.
    pub(super) message: Vec<u8>,
    /// The property list of an `.emlx` file.
    properties: Option<String>,
}

impl MessageFile {
    /// The error is the reason why the file cannot be imported.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let content = decompressed(path)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // Exports hold exactly the stored message, whatever it looks like.
        if name
            .split(':')
            .next()
            .is_some_and(|unique| unique.ends_with(".quorumail") && unique.contains(".V"))
        {
            return Ok(Self { message: with_crlf(&content), properties: None });
        }
        if let Some(reason) = unsupported(&content) {
            return Err(reason.to_owned());
        }
        if name.ends_with(".partial.emlx") {
            let reason = "Apple Mail stores its attachments elsewhere; use Mailbox > Export Mailbox instead";
            return Err(reason.to_owned());
        }
        if name.ends_with(".emlx") {
            let (message, properties) = split_emlx(&content).ok_or("it is not a complete .emlx file")?;
            let properties = Some(String::from_utf8_lossy(properties).into_owned());
            return Ok(Self { message: with_crlf(message), properties });
        }
        match without_preamble(&content) {
            [] => Err("it is empty".to_owned()),
            message => Ok(Self { message: with_crlf(message), properties: None }),
        }
    }

    /// The flags that the file itself records.
    pub(super) fn flags(&self) -> Vec<String> {
        let Some(bits) = self.property("flags") else { return Header::parse(&self.message).flags };
        let set = EMLX_FLAGS.iter().filter(|(bit, _)| (bits >> bit) & 1 == 1);
        set.map(|(_, flag)| (*flag).to_owned()).collect()
    }

    /// The date that the file itself records, in Unix milliseconds.
    pub(super) fn date(&self) -> Option<i64> {
        let received = self.property("date-received").and_then(|seconds| seconds.checked_mul(1000));
        received.or_else(|| Header::parse(&self.message).date())
    }

    /// The integer part of a number in the property list.
    fn property(&self, key: &str) -> Option<i64> {
        let (_, rest) = self.properties.as_ref()?.split_once(&format!("<key>{key}</key>"))?;
        rest.split_once('>')?.1.split(['<', '.']).next()?.trim().parse().ok()
    }
}

fn decompressed(path: &Path) -> Result<Vec<u8>, String> {
    let mut content = read_start(path, MAX_MESSAGE + 1).map_err(|error| match error.kind() {
        // Mail programs rename files when flags change.
        io::ErrorKind::NotFound => "it was moved during the import; run the import again".to_owned(),
        _ => format!("it cannot be read: {error}"),
    })?;
    if content.len() as u64 <= MAX_MESSAGE
        && let Some(format) = Compression::detect(&content)
    {
        content = format
            .decompress(&content, MAX_MESSAGE + 1)
            .map_err(|error| format!("its {} data is damaged: {error}", format.name()))?;
    }
    if content.len() as u64 > MAX_MESSAGE { Err(too_large()) } else { Ok(content) }
}

/// At most the first `limit` bytes of a file.
pub(super) fn read_start(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path)?.take(limit).read_to_end(&mut start)?;
    Ok(start)
}

/// Why a file that begins like this cannot be imported, if it is in a known but unsupported format.
pub(super) fn unsupported(start: &[u8]) -> Option<&'static str> {
    let first_line = start.split(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii_end();
    Some(match start {
        _ if start.starts_with(b"CRYPTED") => {
            "it is encrypted by Dovecot's mail_crypt plugin (CRYPTED); decrypt it, or use --from-imap"
        }
        _ if start.starts_with(b"2 M1e C") => "it is in Dovecot's dbox format; use --from-imap",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "it is encoded in UTF-16; convert it to UTF-8",
        [b'!', b'B', b'D', b'N', ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            "it is an Outlook or Office file; convert its mail to mbox or .eml"
        }
        [b'P', b'K', 3, 4, ..] | [0x04, 0x22, 0x4d, 0x18, ..] => {
            "it is a zip or lz4 archive; unpack it first"
        }
        _ if Compression::detect(start).is_some() => "it is compressed; decompress it first",
        _ if first_line.windows(2).any(|pair| pair == b"\r\r") && !first_line.contains(&0) => {
            "its lines end with CR alone; convert them to LF"
        }
        _ if start[first_line.len()..].starts_with(b"\r\r\n")
            && start.windows(4).any(|bytes| bytes == b"\n\r\r\n") =>
        {
            "its lines end with CR CR LF; convert them to LF"
        }
        _ => return None,
    })
}

/// Skips a byte order mark and blank lines.
pub(super) fn skip_blank_lines(text: &[u8]) -> &[u8] {
    let text = text.strip_prefix(BOM).unwrap_or(text);
    let blank = text.split_inclusive(|byte| *byte == b'\n').take_while(|line| line.trim_ascii().is_empty());
    &text[blank.map(<[u8]>::len).sum()..]
}

/// Removes what would turn the header into body text: a byte order mark, blank lines, and the mbox `From ` line that
/// procmail and Thunderbird leave in message files.
fn without_preamble(content: &[u8]) -> &[u8] {
    let text = skip_blank_lines(content);
    if resemblance(text) >= Resemblance::Likely {
        return text;
    }
    match text.iter().position(|byte| *byte == b'\n') {
        Some(end) if text.starts_with(b"From ") && resemblance(&text[end + 1..]) >= Resemblance::Fields => {
            &text[end + 1..]
        }
        _ => content.strip_prefix(BOM).unwrap_or(content),
    }
}

/// An `.emlx` file is a line with the length of the message, the message, and a property list.
fn split_emlx(content: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = content.iter().position(|byte| *byte == b'\n')?;
    let length = std::str::from_utf8(&content[..end]).ok()?.trim().parse().ok()?;
    content[end + 1..].split_at_checked(length)
}

/// Converts LF line ends to CRLF (RFC 5322 2.3).
pub(super) fn with_crlf(message: &[u8]) -> Vec<u8> {
    let bare = message.iter().filter(|byte| **byte == b'\n').count();
    let mut out = Vec::with_capacity(message.len() + bare);
    for line in message.split_inclusive(|byte| *byte == b'\n') {
        match line.strip_suffix(b"\n") {
            Some(text) => {
                out.extend_from_slice(text.strip_suffix(b"\r").unwrap_or(text));
                out.extend_from_slice(b"\r\n");
            }
            None => out.extend_from_slice(line),
        }
    }
    out
}

/// The modification time in Unix milliseconds.
pub(super) fn modified(metadata: &Metadata) -> i64 {
    let since_epoch = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    i64::try_from(since_epoch.unwrap_or_default().as_millis()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_as_in_mail() {
        for (given, expected) in
            [("a\nb\r\nc", "a\r\nb\r\nc"), ("\n\r\n", "\r\n\r\n"), ("", ""), ("a\rb\n", "a\rb\r\n")]
        {
            assert_eq!(with_crlf(given.as_bytes()), expected.as_bytes());
        }
    }

    #[test]
    fn a_preamble_is_removed_only_before_a_header() {
        for preamble in ["", "\u{feff}", "\r\n", "From a@b Thu Jan  1 00:00:01 2026\n", "\u{feff}\nFrom \n"] {
            assert_eq!(without_preamble(format!("{preamble}Subject: x\n").as_bytes()), b"Subject: x\n");
        }
        for text in ["\nbody\n", "From here on\nit is text\n", "From : a@b\nSubject: x\n"] {
            assert_eq!(without_preamble(text.as_bytes()), text.as_bytes());
        }
    }
}
