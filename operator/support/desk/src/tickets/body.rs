//! The text and the files of a message (RFC 2045, RFC 2046, RFC 2183).
//!
//! mail-parser decodes only header fields and single parts here. It limits neither the nesting nor the number of parts,
//! so one message could overflow the stack; `mime::walk` limits both.

use std::borrow::Cow;

use mail_parser::{
    MessageParser, MimeHeaders as _,
    decoders::{
        base64::base64_decode, charsets::map::charset_decoder, quoted_printable::quoted_printable_decode,
    },
};
use quorumail_message::mime::{self, Content, Part};

use super::{Attachment, MAX_TEXT_CHARS, text};

/// Files listed for one message. The original message has all of them.
const MAX_FILES: usize = 50;
/// Bytes of a part that are converted to text, and of a header that are parsed.
pub(super) const MAX_READ: usize = 1 << 20;
pub(super) const SHORTENED: &str = "\n\n[Shortened. Download the original to see the rest.]";

/// The content of a message.
pub(super) struct Body<'a> {
    raw: &'a [u8],
    /// Clean text of limited length.
    pub(super) text: String,
    files: Vec<(String, Part)>,
}

impl<'a> Body<'a> {
    pub(super) fn of(raw: &'a [u8]) -> Self {
        let mut body = Self { raw, text: String::new(), files: Vec::new() };
        body.text = body.visit(mime::walk(raw));
        if let Some((end, _)) = body.text.char_indices().nth(MAX_TEXT_CHARS) {
            body.text.replace_range(end.., SHORTENED);
        }
        body
    }

    pub(super) fn attachments(&self) -> Vec<Attachment> {
        self.files.iter().map(|(name, part)| Attachment::new(name, self.decode(part).len())).collect()
    }

    /// The bytes of the file that [`Self::attachments`] lists at `index`.
    pub(super) fn file(&self, index: usize) -> Option<Vec<u8>> {
        self.files.get(index).map(|(_, part)| self.decode(part).into_owned())
    }

    /// Returns the text of a part, and collects its files.
    fn visit(&mut self, mut part: Part) -> String {
        match std::mem::replace(&mut part.content, Content::Leaf) {
            Content::Multipart(children) if !children.is_empty() => {
                let texts: Vec<String> = children.into_iter().map(|child| self.visit(child)).collect();
                // RFC 2046 5.1.4: the plainest alternative comes first.
                let wanted = if part.content_type.is("multipart", "alternative") { 1 } else { usize::MAX };
                texts
                    .into_iter()
                    .filter(|text| !text.is_empty())
                    .take(wanted)
                    .collect::<Vec<_>>()
                    .join("\n\n")
            }
            _ => self.visit_leaf(part),
        }
    }

    fn visit_leaf(&mut self, part: Part) -> String {
        let (header, kind) = (self.header(&part), &part.content_type);
        let fields = MessageParser::new().parse_headers(header);
        let name = fields.as_ref().and_then(|fields| fields.attachment_name());
        let is_attached = fields.as_ref().and_then(|fields| fields.content_disposition());
        let is_attached =
            name.is_some() || is_attached.is_some_and(|disposition| disposition.is_attachment());
        // A multipart without parts is malformed, but its content is usually readable.
        let is_text = kind.is("text", "plain")
            || kind.is("text", "html")
            || kind.kind.eq_ignore_ascii_case(b"multipart");
        if is_text && !is_attached {
            return self.text_of(&part);
        }
        if self.files.len() < MAX_FILES {
            let unnamed = if kind.is("message", "rfc822") { "message.eml" } else { "" };
            self.files.push((name.unwrap_or(unnamed).to_owned(), part));
        }
        String::new()
    }

    fn text_of(&self, part: &Part) -> String {
        let bytes = self.decode(part);
        let bytes = &bytes[..bytes.len().min(MAX_READ)];
        // Much mail that claims to be ASCII is UTF-8.
        let charset =
            part.content_type.parameter("charset").filter(|name| !name.eq_ignore_ascii_case(b"us-ascii"));
        let decoded = match charset.and_then(charset_decoder) {
            Some(decode) => decode(bytes),
            None => String::from_utf8_lossy(bytes).into_owned(),
        };
        text::paragraphs(&if part.content_type.is("text", "html") {
            text::from_html(&decoded)
        } else {
            decoded
        })
    }

    fn header(&self, part: &Part) -> &'a [u8] {
        let header = &self.raw[part.header.clone()];
        &header[..header.len().min(MAX_READ)]
    }

    /// Content that is not in its declared encoding is returned as it is.
    fn decode(&self, part: &Part) -> Cow<'a, [u8]> {
        let encoded = &self.raw[part.body.clone()];
        let encoding = mime::field(self.header(part), "Content-Transfer-Encoding").unwrap_or_default();
        let decoded = match encoding.to_ascii_lowercase().as_slice() {
            b"base64" => base64_decode(encoded),
            b"quoted-printable" => quoted_printable_decode(encoded),
            _ => None,
        };
        decoded.map_or(Cow::Borrowed(encoded), Cow::Owned)
    }
}
