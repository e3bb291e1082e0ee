//! Adds footers to the text that a reader sees. All other parts keep their octets. RFC 2045, RFC 2046.

use mail_parser::decoders::charsets::charset_decoder;
use quorumail_compose::with_crlf;
use quorumail_message::{
    headers,
    mime::{self, Content, ContentType, Part},
};

use crate::{
    decode_charset, decode_transfer,
    footer_copies::{VisibleText, without_copies},
};

const PROTECTED: &str = "the message is signed or encrypted";
const UNREADABLE: &str = "the text is malformed, or has an unknown charset or encoding";
/// RFC 1847 and RFC 8551 3.2.
const PROTECTED_TYPES: [(&str, &str); 4] = [
    ("multipart", "signed"),
    ("multipart", "encrypted"),
    ("application", "pkcs7-mime"),
    ("application", "x-pkcs7-mime"),
];
/// Inline OpenPGP. RFC 9580 6.2 and 7.
const ARMOR: [&[u8]; 2] = [b"-----BEGIN PGP MESSAGE", b"-----BEGIN PGP SIGNED MESSAGE"];
/// Of quoted-printable text before a soft line break. RFC 2045 6.7.
const MAX_LINE: usize = 75;

/// The footers of one message.
#[derive(Debug, Default)]
pub struct Footers {
    text: String,
    /// In ASCII, so that it fits the charset of the document.
    html: String,
    /// The visible characters of each footer, in both forms.
    visible: Vec<String>,
}

impl Footers {
    /// Appends a footer. Without `html`, HTML parts get `text`, escaped.
    pub fn push(&mut self, text: &str, html: Option<&str>) {
        let text = with_crlf(text);
        self.visible.push(VisibleText::of(text.as_bytes(), false).characters);
        self.visible.extend(html.map(|html| VisibleText::of(html.as_bytes(), true).characters));
        let escaped = || text.trim_end().replace('&', "&amp;").replace('<', "&lt;").replace("\r\n", "<br>");
        for c in html.map_or_else(|| format!("<p>{}</p>", escaped()), str::to_owned).chars() {
            if c.is_ascii() { self.html.push(c) } else { self.html += &format!("&#{};", u32::from(c)) }
        }
        self.text += &format!("\r\n{text}");
    }

    /// The message with the footers at its end and without their earlier copies, or the reason why it gets none.
    pub fn add_to(&self, message: &[u8]) -> Result<Vec<u8>, &'static str> {
        let root = mime::walk(message);
        if is_protected(&root) {
            return Err(PROTECTED);
        }
        let parts = shown_parts(message, &root);
        if parts.is_empty() {
            return Err("the message has no text part");
        }
        let (mut out, mut copied) = (Vec::with_capacity(message.len() + message.len() / 8), 0);
        for part in parts {
            out.extend_from_slice(message.get(copied..part.header.start).ok_or(UNREADABLE)?);
            self.write_part(&mut out, message, part)?;
            copied = part.body.end;
        }
        out.extend_from_slice(&message[copied..]);
        Ok(out)
    }

    fn write_part(&self, out: &mut Vec<u8>, message: &[u8], part: &Part) -> Result<(), &'static str> {
        let (header, is_html) = (&message[part.header.clone()], part.content_type.is("text", "html"));
        if !header[headers::header_section(header).len()..].trim_ascii().is_empty() {
            return Err(UNREADABLE);
        }
        let encoding = String::from_utf8_lossy(&mime::transfer_encoding(header)).into_owned();
        // The text could not be written in that encoding again.
        let decoded =
            decode_transfer(&encoding, &message[part.body.clone()]).filter(|_| !encoding.contains("uue"));
        let mut text = decoded.ok_or(UNREADABLE)?.into_owned();
        let charset = String::from_utf8_lossy(part.content_type.parameter("charset").unwrap_or(b"us-ascii"))
            .to_lowercase();
        let extends_ascii = !["utf", "ucs", "unicode"].iter().any(|name| charset.contains(name));
        let fits =
            matches!(&*charset, "utf-8" | "utf8") || (extends_ascii && (is_html || self.text.is_ascii()));
        if !fits {
            let decoded = decode_charset(Some(&charset), &text).into_owned();
            // Only the reader's client can guess an undeclared charset.
            if decoded.contains('\u{fffd}')
                || (charset.ends_with("ascii") && str::from_utf8(&text).is_err())
                || !(charset.ends_with("ascii") || charset_decoder(charset.as_bytes()).is_some())
            {
                return Err(UNREADABLE);
            }
            text = decoded.into_bytes();
        }
        if text.split(|octet| *octet == b'\n').any(|line| ARMOR.iter().any(|armor| line.starts_with(armor))) {
            return Err(PROTECTED);
        }
        text = without_copies(text, is_html, &self.visible);
        if is_html {
            let last =
                |tag: &[u8]| text.windows(tag.len()).rposition(|found| found.eq_ignore_ascii_case(tag));
            let (before, after) =
                text.split_at(last(b"</body").or_else(|| last(b"</html")).unwrap_or(text.len()));
            text = [before, self.html.as_bytes(), after].concat();
        } else {
            if !text.ends_with(b"\n") {
                text.extend_from_slice(b"\r\n");
            }
            text.extend_from_slice(self.text.as_bytes());
        }
        let outdated = ["Content-Transfer-Encoding", "Content-Length", "Content-MD5"];
        for field in headers::fields(header).filter(|field| !outdated.iter().any(|name| field.is(name))) {
            if fits || !field.is("Content-Type") {
                out.extend_from_slice(field.raw);
            }
        }
        if part.header.start == 0 && !headers::has_field(header, "MIME-Version") {
            out.extend_from_slice(b"MIME-Version: 1.0\r\n");
        }
        if !fits {
            write_utf8_type(out, &part.content_type);
        }
        out.extend_from_slice(b"Content-Transfer-Encoding: quoted-printable\r\n\r\n");
        write_quoted_printable(out, &text);
        Ok(())
    }
}

/// An attached message does not count: it is never changed.
fn is_protected(part: &Part) -> bool {
    PROTECTED_TYPES.iter().any(|(kind, subtype)| part.content_type.is(kind, subtype))
        || matches!(&part.content, Content::Multipart(parts) if parts.iter().any(is_protected))
}

/// The last text that is no attachment, in each of its alternatives.
fn shown_parts<'a>(message: &[u8], part: &'a Part) -> Vec<&'a Part> {
    let disposition = mime::field(&message[part.header.clone()], "Content-Disposition")
        .and_then(|value| mime::parse_disposition(&value));
    let is_file = disposition.is_some_and(|found| {
        found.kind.eq_ignore_ascii_case(b"attachment") || found.parameter("filename").is_some()
    });
    match &part.content {
        _ if is_file || part.content_type.parameter("name").is_some() => Vec::new(),
        Content::Multipart(parts) => {
            let mut each = parts.iter().map(|part| shown_parts(message, part));
            if part.content_type.is("multipart", "alternative") {
                each.flatten().collect()
            } else if part.content_type.is("multipart", "mixed") {
                each.rfind(|shown| !shown.is_empty()).unwrap_or_default()
            } else {
                // In multipart/related and multipart/report, the other parts only serve the first.
                each.find(|shown| !shown.is_empty()).unwrap_or_default()
            }
        }
        _ if part.content_type.is("text", "plain") || part.content_type.is("text", "html") => vec![part],
        _ => Vec::new(),
    }
}

/// Keeps the parameters of flowed text (RFC 3676 4).
fn write_utf8_type(out: &mut Vec<u8>, old: &ContentType) {
    let mut field = format!("Content-Type: text/{}; charset=utf-8", String::from_utf8_lossy(&old.subtype));
    for (name, value) in [("format", "flowed"), ("delsp", "yes")] {
        if old.parameter(name).is_some_and(|found| found.eq_ignore_ascii_case(value.as_bytes())) {
            field += &format!("; {name}={value}");
        }
    }
    out.extend_from_slice((field + "\r\n").as_bytes());
}

/// RFC 2045 6.7. No line starts with a hyphen, so none can be taken for a boundary.
fn write_quoted_printable(out: &mut Vec<u8>, text: &[u8]) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    for line in text.strip_suffix(b"\n").unwrap_or(text).split(|octet| *octet == b'\n') {
        let (line, mut start) = (line.strip_suffix(b"\r").unwrap_or(line), out.len());
        for (at, &octet) in line.iter().enumerate() {
            if out.len() - start + 3 > MAX_LINE {
                out.extend_from_slice(b"=\r\n");
                start = out.len();
            }
            let is_literal = match octet {
                b'-' => out.len() > start,
                b' ' | b'\t' => at + 1 < line.len(),
                _ => octet.is_ascii_graphic() && octet != b'=',
            };
            if is_literal {
                out.push(octet);
            } else {
                out.extend([b'=', HEX[usize::from(octet >> 4)], HEX[usize::from(octet & 15)]]);
            }
        }
        out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(footer: &str, message: &str) -> Result<String, &'static str> {
        let mut footers = Footers::default();
        footers.push(footer, None);
        footers.add_to(message.as_bytes()).map(|edited| String::from_utf8(edited).unwrap())
    }

    #[test]
    fn a_footer_changes_neither_the_structure_nor_an_attachment() {
        let rest = "\r\n--b\r\nContent-Disposition: attachment\r\n\r\nfile\r\n--b--\r\n";
        let message =
            format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\n{} {rest}", "-=".repeat(99));
        let edited = added("--b--", &message).unwrap();
        assert!(edited.ends_with(rest) && edited.lines().all(|line| line.len() <= 76));
        let Content::Multipart(parts) = mime::walk(edited.as_bytes()).content else { panic!("{edited}") };
        assert_eq!(parts.len(), 2);
        assert_eq!(crate::part_text(edited.as_bytes(), &parts[0]), "-=".repeat(99) + " \r\n\r\n--b--\r\n");
    }

    #[test]
    fn a_footer_follows_the_last_text_of_a_message() {
        let start = "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nLook:\r\n\
                     --b\r\nContent-Type: image/png\r\n\r\nphoto\r\n--b\r\n";
        let edited = added("Imprint", &format!("{start}\r\nBye\r\n--b--\r\n")).unwrap();
        assert!(edited.starts_with(start) && edited.contains("Bye\r\n\r\nImprint\r\n"), "{edited}");
    }

    #[test]
    fn a_reply_has_one_footer_and_keeps_the_words_of_its_authors() {
        let long = "Müller & Co, registered in England";
        for (footer, subtype, text, expected) in [
            (
                long,
                "plain",
                "> b\r\n> > a\r\n> > Müller & Co, registered\r\n> > in England\r\n\
                 Müller & Co, registered in England\r\nc",
                "> b\r\n> > a\r\nc\r\n\r\nMüller & Co, registered in England",
            ),
            (
                long,
                "html",
                "c<div>a<p class=x>M&uuml;ller &amp; Co,\r\n <b>registered</b> in&nbsp;England</p></div>",
                "c<div>a<p class=x><b></b></p></div><p>M&#252;ller &amp; Co, registered in England</p>",
            ),
            ("Club", "plain", "Club\r\n> The Club\r\n> Club\r\n", "Club\r\n> The Club\r\n\r\nClub"),
        ] {
            let message = format!("Content-Type: text/{subtype}; charset=utf-8\r\n\r\n{text}");
            let edited = added(footer, &message).unwrap();
            assert_eq!(
                crate::part_text(edited.as_bytes(), &mime::walk(edited.as_bytes())).trim_end(),
                expected
            );
        }
    }

    #[test]
    fn text_in_an_undeclared_charset_is_not_converted() {
        let mut footers = Footers::default();
        footers.push("€", None);
        assert_eq!(footers.add_to(b"To: a\r\n\r\n\xf0\xd2\xc9\r\n"), Err(UNREADABLE));
        assert!(added("€", "To: a\r\n\r\nGrüße\r\n").is_ok());
    }

    #[test]
    fn protected_and_unreadable_text_is_left_alone() {
        for (message, reason) in [
            ("Content-Type: Application/PKCS7-MIME\r\n\r\nx\r\n", PROTECTED),
            ("Content-Type: multipart/encrypted; boundary=b\r\n\r\n--b\r\n\r\nx\r\n--b--\r\n", PROTECTED),
            ("To: a\r\n\r\n-----BEGIN PGP SIGNED MESSAGE-----\r\n", PROTECTED),
            ("Content-Type: text/plain; charset=unknown\r\n\r\nx\r\n", UNREADABLE),
            ("Content-Transfer-Encoding: x-uuencode\r\n\r\nx\r\n", UNREADABLE),
            ("no header\r\n", UNREADABLE),
        ] {
            assert_eq!(added("€", message), Err(reason), "{message}");
        }
    }
}
