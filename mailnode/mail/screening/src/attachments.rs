//! Finds attachments of blocked types, by file name extension and content type.
//!
//! Names come from Content-Type and Content-Disposition (RFC 2183, RFC 2231, and RFC 2047 as clients misuse it), from
//! attached messages, and from zip archives. Whatever exceeds a limit counts as blocked, or a sender could hide a file
//! behind it.

use std::{
    borrow::Cow,
    io::{Cursor, Read as _},
    ops::ControlFlow::{self, Break, Continue},
};

use mail_parser::{Encoding, MessageParser};
use quorumail_message::mime::{self, Content, Part};

use crate::assessment::bounded_line;

/// Most archives and encoded messages inside each other.
const MAX_NESTING: usize = 4;
/// Most octets that are unpacked from archives inside archives, for one message.
const MAX_UNPACKED: usize = 16 << 20;
/// Most entries of all archives of one message. Each file has two.
const MAX_ENTRIES: usize = 200_000;
/// Octets at the end of a name in an archive that are looked at.
const MAX_NAME: usize = 1024;
/// The records of a zip archive that name a file (APPNOTE 4.3.7, 4.3.12): signature, and the offsets of the name's
/// length and of the name. Programs differ in which of the two they trust.
const ZIP_RECORDS: [(&[u8], usize, usize); 2] = [(b"PK\x03\x04", 26, 30), (b"PK\x01\x02", 28, 46)];
const ZIP_TYPES: [&str; 3] = ["application/zip", "application/x-zip", "application/x-zip-compressed"];

/// The types that are blocked.
#[derive(Debug, Clone, Default)]
pub struct BlockedTypes {
    /// Each with its leading dot.
    suffixes: Vec<String>,
    content_types: Vec<String>,
}

impl BlockedTypes {
    /// `extensions` have no leading dot; a content type is `type/subtype` or `type/*`.
    pub fn new(extensions: &[String], content_types: &[String]) -> Self {
        Self {
            suffixes: extensions.iter().map(|extension| format!(".{}", extension.to_lowercase())).collect(),
            content_types: content_types.iter().map(|name| name.to_lowercase()).collect(),
        }
    }

    /// Whether nothing is blocked.
    pub fn is_empty(&self) -> bool {
        self.suffixes.is_empty() && self.content_types.is_empty()
    }

    /// The name or type of the first blocked attachment, or the limit that the message exceeds. Takes time in
    /// proportion to the message's size: call it off the async threads.
    pub fn find(&self, message: &[u8]) -> Option<String> {
        let mut search = Search { blocked: self, parts: 0, entries: 0, unpacked: 0 };
        search.message(message, 0).break_value().map(|found| bounded_line(&found))
    }
}

/// One search through a message. It breaks with what it found.
struct Search<'a> {
    blocked: &'a BlockedTypes,
    parts: usize,
    entries: usize,
    unpacked: usize,
}

impl Search<'_> {
    fn message(&mut self, message: &[u8], nesting: usize) -> ControlFlow<String> {
        within(nesting <= MAX_NESTING, "attached messages nested too deeply to inspect")?;
        self.part(message, &mime::walk(message), 0, nesting)
    }

    fn part(&mut self, message: &[u8], part: &Part, depth: usize, nesting: usize) -> ControlFlow<String> {
        self.parts += 1;
        within(self.parts < mime::MAX_PARTS && depth < mime::MAX_DEPTH, "too many MIME parts to inspect")?;
        let header = &message[part.header.clone()];
        let [kind, subtype] = [&part.content_type.kind, &part.content_type.subtype]
            .map(|word| String::from_utf8_lossy(word).to_lowercase());
        let content_type = format!("{kind}/{subtype}");
        let is_blocked =
            |blocked: &String| *blocked == content_type || blocked.strip_suffix("/*") == Some(&kind);
        if self.blocked.content_types.iter().any(is_blocked) {
            return Break(content_type);
        }
        let names = file_names(header);
        names.iter().try_for_each(|name| self.name(name))?;

        let is_named = |suffix: &str| names.iter().any(|name| as_saved(name).ends_with(suffix));
        let encoding =
            mime::field(header, "Content-Transfer-Encoding").unwrap_or_default().to_ascii_lowercase();
        let is_encoded = encoding.starts_with(b"base64") || encoding.starts_with(b"quoted-printable");
        let body = || decode(&message[part.body.clone()], &encoding);
        match &part.content {
            Content::Multipart(parts) => {
                parts.iter().try_for_each(|part| self.part(message, part, depth + 1, nesting))
            }
            Content::Message(inner) if !is_encoded => self.part(message, inner, depth + 1, nesting),
            _ if self.blocked.suffixes.is_empty() && kind != "message" && !is_named(".eml") => Continue(()),
            // Office documents are zip archives too, but nobody unpacks them.
            _ if is_named(".zip") || ZIP_TYPES.contains(&content_type.as_str()) => {
                self.zip(&body(), nesting + 1)
            }
            _ if kind == "message" || is_named(".eml") => self.message(&body(), nesting + 1),
            _ => Continue(()),
        }
    }

    fn name(&self, name: &str) -> ControlFlow<String> {
        let saved = as_saved(name);
        if !self.blocked.suffixes.iter().any(|suffix| saved.ends_with(suffix)) {
            return Continue(());
        }
        // The end, which has the extension.
        let start = name.char_indices().rev().nth(99).map_or(0, |(at, _)| at);
        Break(name[start..].to_owned())
    }

    /// Reads the names from the raw records, which also works for encrypted, damaged and concatenated archives.
    fn zip(&mut self, archive: &[u8], nesting: usize) -> ControlFlow<String> {
        within(nesting <= MAX_NESTING, "zip archives nested too deeply to inspect")?;
        let mut has_archives = false;
        for at in (0..archive.len()).filter(|at| archive[*at] == b'P') {
            let Some(name) = zip_name(&archive[at..]) else { continue };
            self.entries += 1;
            within(self.entries <= MAX_ENTRIES, "zip archive with too many files to inspect")?;
            let name = String::from_utf8_lossy(&name[name.len().saturating_sub(MAX_NAME)..]);
            self.name(&name)?;
            has_archives |= as_saved(&name).ends_with(".zip");
        }
        if has_archives { self.inner_zips(archive, nesting) } else { Continue(()) }
    }

    fn inner_zips(&mut self, archive: &[u8], nesting: usize) -> ControlFlow<String> {
        let unreadable = || Break("nested zip archive that is encrypted or damaged".to_owned());
        let Ok(mut archive) = zip::ZipArchive::new(Cursor::new(archive)) else { return unreadable() };
        for index in 0..archive.len() {
            let Some(Ok(name)) = archive.name_for_index(index) else { return unreadable() };
            if !as_saved(&name).ends_with(".zip") {
                continue;
            }
            let Ok(file) = archive.by_index(index) else { return unreadable() };
            let mut inner = Vec::new();
            if file.take((MAX_UNPACKED - self.unpacked) as u64 + 1).read_to_end(&mut inner).is_err() {
                return unreadable();
            }
            self.unpacked += inner.len();
            within(self.unpacked <= MAX_UNPACKED, "nested zip archive too large to inspect")?;
            self.zip(&inner, nesting + 1)?;
        }
        Continue(())
    }
}

fn within(holds: bool, otherwise: &str) -> ControlFlow<String> {
    if holds { Continue(()) } else { Break(otherwise.to_owned()) }
}

/// The name in the zip record that `bytes` begins with.
fn zip_name(bytes: &[u8]) -> Option<&[u8]> {
    let (_, length_at, name_at) =
        ZIP_RECORDS.into_iter().find(|(signature, ..)| bytes.starts_with(signature))?;
    let length = u16::from_le_bytes(*bytes.get(length_at..)?.first_chunk()?);
    bytes.get(name_at..name_at + usize::from(length))
}

/// A name in lower case, without the trailing dots and spaces that Windows drops when it saves a file.
fn as_saved(name: &str) -> String {
    name.trim_end_matches(|c: char| c == '.' || c.is_whitespace() || c.is_control()).to_lowercase()
}

/// Every name that some client could show for a part. Each parameter is read on its own as well as joined with the
/// others (RFC 2231 3), because clients disagree on which of several counts.
fn file_names(header: &[u8]) -> Vec<String> {
    let mut names = Vec::new();
    for (name, field) in mime::fields(header) {
        let value = || mime::value(field);
        let (value, parsed) = if name.eq_ignore_ascii_case(b"Content-Type") {
            (value(), mime::parse_content_type(&value()))
        } else if name.eq_ignore_ascii_case(b"Content-Disposition") {
            (value(), mime::parse_disposition(&value()))
        } else {
            continue;
        };
        names.extend(decoded_names(&value));
        for (key, text) in parsed.into_iter().flat_map(|parsed| parsed.parameters) {
            let key = key.to_ascii_lowercase();
            if matches!(key.strip_suffix(b"*").unwrap_or(&key), b"name" | b"filename") {
                names.extend(decoded_text(&text));
                names.extend(decoded_names(&[b"attachment; ", &key[..], b"=\"", &text, b"\""].concat()));
            }
        }
    }
    names
}

/// The `name` and `filename` parameters of a field's value, decoded.
fn decoded_names(value: &[u8]) -> Vec<String> {
    let header = [b"Content-Disposition: ", value, b"\r\n\r\n"].concat();
    let parsed = MessageParser::default().parse_headers(header.as_slice());
    let parameters =
        parsed.iter().filter_map(|parsed| parsed.content_disposition()).flat_map(|field| field.attributes());
    parameters
        .filter(|(key, _)| matches!(*key, "name" | "filename"))
        .map(|(_, name)| name.to_owned())
        .collect()
}

/// A value decoded as unstructured text, in which adjacent encoded words are joined (RFC 2047 6.2).
fn decoded_text(value: &[u8]) -> Option<String> {
    let header = [b"Subject: ", value, b"\r\n\r\n"].concat();
    MessageParser::default().parse_headers(header.as_slice())?.subject().map(str::to_owned)
}

/// Undoes a Content-Transfer-Encoding. RFC 2045 6.8: characters outside the base64 alphabet are ignored.
fn decode<'a>(body: &'a [u8], encoding: &[u8]) -> Cow<'a, [u8]> {
    if encoding.starts_with(b"base64") {
        Encoding::Base64.decode(body)
    } else if encoding.starts_with(b"quoted-printable") {
        Encoding::QuotedPrintable.decode(body)
    } else {
        Cow::Borrowed(body)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

    use super::*;

    fn find(message: &str) -> Option<String> {
        let list = |texts: [&str; 2]| texts.map(str::to_owned);
        BlockedTypes::new(&list(["exe", "js"]), &list(["application/x-msdownload", "video/*"]))
            .find(message.as_bytes())
    }

    /// A message with a text and a part that has these header fields.
    fn with_part(fields: &str, content: &[u8]) -> String {
        format!(
            "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nsee setup.exe\r\n--b\r\n{fields}\r\n\
             Content-Transfer-Encoding: base64\r\n\r\n{}\r\n--b--\r\n",
            BASE64_STANDARD.encode(content)
        )
    }

    fn zip(name: &str, content: &[u8]) -> Vec<u8> {
        let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
        writer
            .start_file(name, SimpleFileOptions::default().compression_method(CompressionMethod::Deflated))
            .unwrap();
        writer.write_all(content).unwrap();
        writer.finish().unwrap().into_inner()
    }

    fn find_in_zip(archive: &[u8]) -> Option<String> {
        find(&with_part("Content-Type: application/octet-stream; name=files.ZIP", archive))
    }

    #[test]
    fn a_blocked_name_is_found_in_any_encoding() {
        for (parameters, name) in [
            ("filename=Setup.EXE", "Setup.EXE"),
            ("FILENAME=\"a.pdf.exe. \"", "a.pdf.exe."),
            ("filename*=utf-8''%C3%BC%2Eex%65", "ü.exe"),
            ("filename*0=\"a.e\";\r\n filename*1=\"xe\"", "a.exe"),
            ("filename*1*=%78e; filename*0*=utf-8''a.e", "a.exe"),
            ("filename=\"=?utf-8?B?w7wuZXhl?=\"", "ü.exe"),
            ("filename=\"=?iso-8859-1?Q?a=2Ee?= =?iso-8859-1?Q?xe?=\"", "a.exe"),
            ("filename=a.txt; filename=b.js", "b.js"),
        ] {
            let message = with_part(&format!("Content-Disposition: attachment; {parameters}"), b"x");
            assert_eq!(find(&message).as_deref(), Some(name), "{parameters}");
        }
        for parameters in ["filename=a.exe; filename*=utf-8''a.txt", "filename*=utf-8''a.exe; filename=a.txt"]
        {
            assert!(find(&with_part(&format!("Content-Disposition: inline; {parameters}"), b"x")).is_some());
        }
        let both = "Content-Type: text/plain; name=a.exe\r\nContent-Disposition: attachment; filename=a.txt";
        assert_eq!(find(&with_part(both, b"x")).as_deref(), Some("a.exe"));
    }

    #[test]
    fn other_names_and_types_pass() {
        for name in ["a.exe.txt", "exe", "a.json", "annexe"] {
            assert_eq!(find(&with_part(&format!("Content-Type: text/plain; name={name}"), b"x")), None);
        }
        assert_eq!(find_in_zip(&zip("a.txt", b"run a.exe")), None);
        assert_eq!(find_in_zip(b"PK\x03\x04 cut off"), None);
        assert_eq!(
            find(&with_part("Content-Type: application/epub+zip; name=a.epub", &zip("a.js", b""))),
            None
        );
        assert_eq!(find(""), None);
    }

    #[test]
    fn a_blocked_content_type_is_found() {
        for name in ["Application/X-MSDownload", "video/mp4"] {
            assert_eq!(find(&with_part(&format!("Content-Type: {name}"), b"x")), Some(name.to_lowercase()));
        }
    }

    #[test]
    fn attached_messages_are_searched() {
        let inner = with_part("Content-Type: text/plain; name=a.exe", b"x");
        for message in [
            format!("Content-Type: message/rfc822\r\n\r\n{inner}"),
            with_part("Content-Type: message/rfc822", inner.as_bytes()),
            with_part("Content-Type: application/octet-stream; name=mail.eml", inner.as_bytes()),
        ] {
            assert_eq!(find(&message).as_deref(), Some("a.exe"), "{message}");
        }
    }

    #[test]
    fn zip_archives_are_searched_also_when_nested_or_cut_off() {
        let archive = zip("docs/a.exe", &[0; 500]);
        for archive in [&archive, &archive[..60].to_vec(), &zip("inner.zip", &archive)] {
            assert_eq!(find_in_zip(archive).as_deref(), Some("docs/a.exe"));
        }
        assert_eq!(find_in_zip(&zip("inner.zip", &zip("a.txt", b"x"))), None);
    }

    #[test]
    fn whatever_exceeds_a_limit_is_blocked() {
        let bomb = zip("inner.zip", &vec![0; MAX_UNPACKED + 1]);
        assert!(find_in_zip(&bomb).unwrap().contains("too large"));
        let deep = (0..2 * MAX_NESTING).fold(zip("a.txt", &[0; 500]), |inner, _| zip("inner.zip", &inner));
        assert!(find_in_zip(&deep).unwrap().contains("too deeply"));
        let many =
            format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{}", "--b\r\n\r\nx\r\n".repeat(2000));
        let nested = "Content-Type: message/rfc822\r\n\r\n".repeat(100);
        assert!([many, nested].iter().all(|message| find(message).unwrap().contains("too many MIME parts")));
    }
}
