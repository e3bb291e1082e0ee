//! The body parts of a message, and which of them are its text, its HTML and its attachments. RFC 8621 4.1.4.
//!
//! A [`Structure`] holds offsets but no content. It is cached as a digest, so a part can be read without the rest of
//! its message. Clients keep part ids inside blob ids: the numbering must never change.

use std::{borrow::Cow, ops::Range};

use quorumail_message::mime::{self, Content};
use quorumail_text::{decode_content, decode_header, decode_parameter, decode_transfer, unwrap_message};
use serde::{Deserialize, Serialize};

/// The digest kind of a [`Structure`] in JSON.
pub const STRUCTURE_DIGEST: u8 = 20;
/// Levels of attached messages that a part id can reach into.
const MAX_NESTING: usize = 8;
/// Characters of a file name, content id or other attribute of a part.
const MAX_ATTRIBUTE_CHARS: usize = 1000;

/// The parts of one message. An attached message is a single part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Structure {
    /// The message itself.
    pub root: Part,
}

/// An EmailBodyPart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// The number among the leaves, from 1 in the order of the message; `None` for a multipart.
    pub id: Option<String>,
    /// The offsets of its header in the message.
    pub header: Range<usize>,
    /// The offsets of its encoded body in the message.
    pub body: Range<usize>,
    /// Content-Transfer-Encoding in lower case.
    pub encoding: String,
    /// Bytes after decoding; 0 for a multipart.
    pub size: usize,
    /// `type/subtype` in lower case.
    pub media_type: String,
    /// The declared charset, or `us-ascii` for text without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub charset: Option<String>,
    /// The decoded file name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Content-Disposition in lower case, without parameters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disposition: Option<String>,
    /// Content-ID without its angle brackets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cid: Option<String>,
    /// Content-Language.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub language: Option<Vec<String>>,
    /// Content-Location.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The children of a multipart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Part>,
}

/// The leaves of a message by their role.
#[derive(Debug, Default)]
pub struct Bodies<'a> {
    /// The parts to show in sequence, preferring plain text.
    pub text: Vec<&'a Part>,
    /// The parts to show in sequence, preferring HTML. May hold plain text and images too.
    pub html: Vec<&'a Part>,
    /// The other parts, including the images that HTML refers to.
    pub attachments: Vec<&'a Part>,
}

/// The decoded content of a part, or `None` if there is no such part. `2-1` is part 1 of the message in part 2.
/// `2-0` is the message that part 2 wraps, if it is TNEF or an opaque signature.
pub fn extract(raw: &[u8], part_id: &str) -> Option<Vec<u8>> {
    if part_id.split('-').count() > MAX_NESTING {
        return None;
    }
    let mut content = Cow::Borrowed(raw);
    for id in part_id.split('-') {
        if id == "0" {
            content = Cow::Owned(unwrap_message(&content)?);
            continue;
        }
        let root = convert(&content, &mime::walk(&content), &mut 0, false);
        let part = Structure { root }.part(id)?.content(&content).into_owned();
        content = Cow::Owned(part);
    }
    Some(content.into_owned())
}

/// Computes the digest [`STRUCTURE_DIGEST`] of a whole message.
pub fn structure_digest(raw: &[u8]) -> Vec<u8> {
    serde_json::to_vec(&Structure::of(raw)).unwrap_or_default()
}

impl Structure {
    /// Parses a message. Never fails; the time is linear in its size.
    pub fn of(raw: &[u8]) -> Self {
        Self { root: convert(raw, &mime::walk(raw), &mut 0, true) }
    }

    /// All parts with content, in the order of the message.
    pub fn leaves(&self) -> Vec<&Part> {
        let (mut leaves, mut open) = (Vec::new(), vec![&self.root]);
        while let Some(part) = open.pop() {
            open.extend(part.parts.iter().rev());
            leaves.extend(part.id.is_some().then_some(part));
        }
        leaves
    }

    /// The leaf with this id.
    pub fn part(&self, id: &str) -> Option<&Part> {
        self.leaves().into_iter().find(|part| part.id.as_deref() == Some(id))
    }

    /// `textBody`, `htmlBody` and `attachments`.
    pub fn bodies(&self) -> Bodies<'_> {
        let mut bodies = Bodies::default();
        let context = Context { multipart: "multipart/mixed", in_alternative: false, text: true, html: true };
        bodies.collect(std::slice::from_ref(&self.root), context);
        bodies
    }
}

impl Part {
    /// The decoded content; `raw` is the whole message.
    pub fn content<'a>(&self, raw: &'a [u8]) -> Cow<'a, [u8]> {
        self.decode(raw.get(self.body.clone()).unwrap_or_default())
    }

    /// The content as text with LF line ends; `raw` is the whole message.
    pub fn text(&self, raw: &[u8]) -> String {
        self.decode_text(raw.get(self.body.clone()).unwrap_or_default()).0
    }

    /// Decodes the bytes at [`Part::body`]. RFC 8621 4.1.4: with an unknown encoding they stay as they are.
    pub fn decode<'a>(&self, body: &'a [u8]) -> Cow<'a, [u8]> {
        decode_transfer(&self.encoding, body).unwrap_or(Cow::Borrowed(body))
    }

    /// Decodes the bytes at [`Part::body`] to text with LF line ends, and returns whether an encoding or charset is
    /// unknown or violated.
    pub fn decode_text(&self, body: &[u8]) -> (String, bool) {
        let decoded = decode_transfer(&self.encoding, body);
        let octets = decoded.as_deref().unwrap_or(body);
        let (text, is_valid) =
            decode_content(self.charset.as_deref(), self.media_type == "text/html", octets);
        (text.replace("\r\n", "\n"), decoded.is_none() || !is_valid)
    }

    fn is_inline_media(&self) -> bool {
        ["image/", "audio/", "video/"].iter().any(|prefix| self.media_type.starts_with(prefix))
    }
}

/// Where a list of sibling parts lies, and which bodies it still contributes to.
#[derive(Clone, Copy)]
struct Context<'a> {
    multipart: &'a str,
    in_alternative: bool,
    text: bool,
    html: bool,
}

impl<'a> Bodies<'a> {
    /// The algorithm of RFC 8621 4.1.4. The depth is bounded by [`mime::MAX_DEPTH`].
    fn collect(&mut self, parts: &'a [Part], mut context: Context<'_>) {
        let (text_before, html_before) = (self.text.len(), self.html.len());
        let is_alternative = context.multipart == "multipart/alternative";
        for (position, part) in parts.iter().enumerate() {
            let media_type = part.media_type.as_str();
            let (is_text, is_html) = (media_type == "text/plain", media_type == "text/html");
            let is_inline = part.disposition.as_deref() != Some("attachment")
                && (is_text || is_html || part.is_inline_media())
                && (position == 0
                    || (context.multipart != "multipart/related"
                        && (part.is_inline_media() || part.name.is_none())));
            if part.id.is_none() {
                let in_alternative = context.in_alternative || media_type == "multipart/alternative";
                self.collect(&part.parts, Context { multipart: media_type, in_alternative, ..context });
            } else if !is_inline {
                self.attachments.push(part);
            } else if is_alternative {
                match (is_text && context.text, is_html && context.html) {
                    (true, _) => self.text.push(part),
                    (_, true) => self.html.push(part),
                    _ if is_text || is_html => {}
                    _ => self.attachments.push(part),
                }
            } else {
                context.html &= !(context.in_alternative && is_text);
                context.text &= !(context.in_alternative && is_html);
                self.text.extend(context.text.then_some(part));
                self.html.extend(context.html.then_some(part));
                let is_hidden = !(context.text || context.html);
                if is_hidden || (!(context.text && context.html) && part.is_inline_media()) {
                    self.attachments.push(part);
                }
            }
        }
        if is_alternative && context.text && context.html {
            if self.text.len() == text_before {
                self.text.extend_from_slice(&self.html[html_before..]);
            } else if self.html.len() == html_before {
                self.html.extend_from_slice(&self.text[text_before..]);
            }
        }
    }
}

/// The depth is bounded by [`mime::MAX_DEPTH`]. Sizes need every body decoded, so they are computed only if `measure`.
fn convert(raw: &[u8], source: &mime::Part, leaves: &mut usize, measure: bool) -> Part {
    let header = &raw[source.header.clone()];
    let content_type = &source.content_type;
    let short = |text: &str| -> String { text.chars().take(MAX_ATTRIBUTE_CHARS).collect() };
    let text = |octets: &[u8]| short(&String::from_utf8_lossy(octets));
    let disposition =
        mime::field(header, "Content-Disposition").and_then(|value| mime::parse_disposition(&value));
    let name = disposition.as_ref().and_then(|field| decode_parameter(field, "filename"));
    let name = name.or_else(|| decode_parameter(content_type, "name"));
    let mut part = Part {
        header: source.header.clone(),
        body: source.body.clone(),
        encoding: text(&mime::transfer_encoding(header)),
        media_type: format!("{}/{}", text(&content_type.kind), text(&content_type.subtype))
            .to_ascii_lowercase(),
        charset: content_type.parameter("charset").map(text),
        name: name.filter(|name| !name.is_empty()).as_deref().map(short),
        disposition: disposition.map(|field| text(&field.kind).to_ascii_lowercase()),
        cid: mime::field(header, "Content-ID").map(|value| content_id(&text(&value))),
        language: mime::field(header, "Content-Language")
            .map(|value| mime::parse_languages(&value).iter().map(|tag| text(tag)).collect()),
        location: mime::field(header, "Content-Location").map(|value| short(&decode_header(&value))),
        ..Part::default()
    };
    if let Content::Multipart(children) = &source.content
        && !children.is_empty()
    {
        part.parts = children.iter().map(|child| convert(raw, child, leaves, measure)).collect();
        return part;
    }
    if part.media_type.starts_with("multipart/") {
        // Its boundary is missing or never occurs. As a multipart without parts, its content would be unreachable.
        part.media_type = "text/plain".to_owned();
    }
    if part.charset.is_none() && part.media_type.starts_with("text/") {
        part.charset = Some("us-ascii".to_owned());
    }
    *leaves += 1;
    part.id = Some(leaves.to_string());
    if measure {
        part.size = part.content(raw).len();
    }
    part
}

fn content_id(value: &str) -> String {
    let inner = value.split_once('<').and_then(|(_, rest)| rest.split_once('>'));
    inner.map_or(value, |(id, _)| id).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaf(name: &str, media_type: &str, disposition: &str) -> String {
        format!(
            "Content-Type: {media_type}\r\nContent-Disposition: {disposition}\r\nContent-ID: <{name}>\r\n\r\n{name}"
        )
    }

    fn multipart(subtype: &str, boundary: &str, parts: &[String]) -> String {
        let parts: String = parts.iter().map(|part| format!("--{boundary}\r\n{part}\r\n")).collect();
        format!("Content-Type: multipart/{subtype}; boundary={boundary}\r\n\r\n{parts}--{boundary}--")
    }

    fn names(parts: &[&Part]) -> String {
        parts.iter().filter_map(|part| part.cid.as_deref()).collect()
    }

    #[test]
    fn the_example_of_rfc_8621_is_divided_as_the_rfc_says() {
        let inline = |name, media_type| leaf(name, media_type, "inline");
        let plain = [inline("B", "text/plain"), inline("C", "image/jpeg"), inline("D", "text/plain")];
        let related = [inline("E", "text/html"), inline("F", "image/jpeg")];
        let alternatives = [multipart("mixed", "p", &plain), multipart("related", "r", &related)];
        let inner = [
            multipart("alternative", "a", &alternatives),
            leaf("G", "image/jpeg", "attachment"),
            inline("H", "application/x-excel"),
            inline("J", "message/rfc822"),
        ];
        let outer = [inline("A", "text/plain"), multipart("mixed", "i", &inner), inline("K", "text/plain")];
        let structure = Structure::of(multipart("mixed", "o", &outer).as_bytes());
        let bodies = structure.bodies();
        assert_eq!(
            [&bodies.text, &bodies.html, &bodies.attachments].map(|parts| names(parts)),
            ["ABCDK", "AEK", "CFGHJ"]
        );
    }

    #[test]
    fn a_part_id_reaches_into_attached_messages() {
        let attached = "Content-Type: message/rfc822\r\n\r\nContent-Transfer-Encoding: base64\r\n\r\naGk=";
        let message = multipart("mixed", "b", &[leaf("A", "text/plain", "inline"), attached.to_owned()]);
        assert_eq!(extract(message.as_bytes(), "1").unwrap(), b"A");
        assert_eq!(extract(message.as_bytes(), "2-1").unwrap(), b"hi");
        for absent in ["", "0", "3", "01", "2-2", "1-1-1-1-1-1-1-1-1"] {
            assert_eq!(extract(message.as_bytes(), absent), None, "{absent}");
        }
    }

    #[test]
    fn a_multipart_without_its_boundary_is_shown_as_text() {
        let raw = b"Content-Type: multipart/mixed; boundary=x\r\n\r\nhello\r\n";
        let structure = Structure::of(raw);
        assert_eq!(structure.bodies().html[0].text(raw), "hello\n");
        assert_eq!(serde_json::from_slice::<Structure>(&structure_digest(raw)).unwrap(), structure);
    }

    #[test]
    fn encoding_problems_are_reported() {
        for (encoding, charset, body, expected) in [
            ("8bit", "ISO-8859-1", &b"K\xf6ln"[..], ("Köln", false)),
            ("8bit", "utf-8", b"K\xf6ln", ("Köln", true)),
            ("8bit", "x-unknown", b"a", ("a", true)),
            ("x-binhex", "utf-8", b"a", ("a", true)),
        ] {
            let part = Part { encoding: encoding.into(), charset: Some(charset.into()), ..Part::default() };
            let (text, has_problem) = part.decode_text(body);
            assert_eq!((text.as_str(), has_problem), expected);
        }
    }
}
