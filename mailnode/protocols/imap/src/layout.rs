//! Where the parts of a message lie and how they are encoded. Cached as [`Digest::Parts`](crate::Digest::Parts), so that
//! a section can be read without the rest of its message.

use std::ops::Range;

use crate::{
    binary::Encoding,
    command::{BodySection, SectionText},
    mime::{self, Content, Part},
};

/// A part, or the message itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layout {
    /// With the empty line that ends it.
    pub(crate) header: Range<usize>,
    pub(crate) body: Range<usize>,
    pub(crate) encoding: Encoding,
    /// The Content-Transfer-Encoding field with its line break; empty if there is none.
    pub(crate) encoding_field: Range<usize>,
    shape: Shape,
    /// The parts of a multipart, or the one message in a message/rfc822.
    pub(crate) children: Vec<Layout>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Leaf,
    Multipart,
    Message,
}

impl Layout {
    pub(crate) fn of(message: &[u8]) -> Self {
        Self::of_part(message, &mime::walk(message))
    }

    /// The recursion is bounded by [`mime::MAX_DEPTH`].
    fn of_part(message: &[u8], part: &Part) -> Self {
        let (shape, children) = match &part.content {
            Content::Leaf => (Shape::Leaf, &[][..]),
            Content::Multipart(parts) => (Shape::Multipart, &parts[..]),
            Content::Message(inner) => (Shape::Message, std::slice::from_ref(&**inner)),
        };
        let header = &message[part.header.clone()];
        let field =
            mime::fields(header).find(|(name, _)| name.eq_ignore_ascii_case(b"Content-Transfer-Encoding"));
        let field = field.map_or(&header[..0], |(_, whole)| whole);
        let start = field.as_ptr().addr() - message.as_ptr().addr();
        Self {
            header: part.header.clone(),
            body: part.body.clone(),
            encoding: Encoding::named(&mime::transfer_encoding(field)),
            encoding_field: start..start + field.len(),
            shape,
            children: children.iter().map(|child| Self::of_part(message, child)).collect(),
        }
    }

    /// Appends each part, in preorder, as eight numbers (u32, little endian).
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let Self { header, body, encoding, encoding_field: field, shape, children } = self;
        let (encoding, shape) = (*encoding as usize, *shape as usize);
        for number in
            [header.start, body.start, body.end, field.start, field.end, encoding, shape, children.len()]
        {
            // The size of a message is a u32.
            out.extend_from_slice(&(number as u32).to_le_bytes());
        }
        children.iter().for_each(|child| child.encode(out));
    }

    /// Reads what [`Layout::encode`] wrote.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        Self::take(&mut bytes, 0)
    }

    fn take(bytes: &mut &[u8], depth: usize) -> Option<Self> {
        let mut numbers = [0; 8];
        for number in &mut numbers {
            let (first, rest) = bytes.split_first_chunk()?;
            (*number, *bytes) = (u32::from_le_bytes(*first) as usize, rest);
        }
        let [header, body, end, field, field_end, encoding, shape, children] = numbers;
        (depth <= mime::MAX_DEPTH).then_some(())?;
        Some(Self {
            header: header..body,
            body: body..end,
            encoding: *Encoding::ALL.get(encoding)?,
            encoding_field: field..field_end,
            shape: *[Shape::Leaf, Shape::Multipart, Shape::Message].get(shape)?,
            children: (0..children).map(|_| Self::take(bytes, depth + 1)).collect::<Option<_>>()?,
        })
    }

    /// The message that lies in this part.
    fn enclosed(&self) -> Option<&Self> {
        self.children.first().filter(|_| self.shape == Shape::Message)
    }

    /// RFC 9051 6.4.5.1: part numbers go through the message that lies in a message/rfc822 as if it were the part; the
    /// only part of what is no multipart is 1.
    pub(crate) fn find(&self, path: &[u32]) -> Option<&Self> {
        let (mut part, mut is_message) = (self, true);
        for &number in path {
            if let Some(inner) = part.enclosed().filter(|_| !is_message) {
                (part, is_message) = (inner, true);
            }
            if part.shape == Shape::Multipart {
                part = part.children.get((number as usize).checked_sub(1)?)?;
            } else if !is_message || number != 1 {
                return None;
            }
            is_message = false;
        }
        Some(part)
    }

    /// The octets that a section is taken from, before fields are selected or a partial range is applied. `None`: there
    /// is no such part.
    pub(crate) fn range(&self, section: &BodySection) -> Option<Range<usize>> {
        let part = self.find(&section.path)?;
        // RFC 9051 6.4.5.1: HEADER and TEXT are of the message that lies in the part.
        let message = if section.path.is_empty() { Some(self) } else { part.enclosed() };
        Some(match &section.text {
            SectionText::Whole | SectionText::Mime if section.path.is_empty() => 0..self.body.end,
            SectionText::Whole => part.body.clone(),
            SectionText::Mime => part.header.clone(),
            SectionText::Header | SectionText::Fields { .. } => message?.header.clone(),
            SectionText::Text => message?.body.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layout_comes_back_as_encoded() {
        let message = b"Content-Type: multipart/mixed; boundary=b\n\n--b\nX: 1\nContent-Transfer-Encoding: BASE64\n\neA==\n\
            --b\nContent-Type: message/rfc822\n\nSubject: in\n\ntext\n--b--\n";
        let layout = Layout::of(message);
        let first = layout.find(&[1]).unwrap();
        assert_eq!(first.encoding, Encoding::Base64);
        assert_eq!(&message[first.encoding_field.clone()], b"Content-Transfer-Encoding: BASE64\n");
        let mut bytes = Vec::new();
        layout.encode(&mut bytes);
        assert_eq!(Layout::decode(&bytes), Some(layout));
        assert_eq!(Layout::decode(&bytes[..bytes.len() - 1]), None);
    }

    #[test]
    fn a_message_that_only_encloses_another_has_it_as_part_one() {
        let message = b"Content-Type: message/rfc822\n\nContent-Type: message/rfc822\n\nSubject: in\n\ntext";
        let layout = Layout::of(message);
        let body = |path: &[u32]| layout.find(path).map(|part| &message[part.body.clone()]);
        assert!(body(&[1]).unwrap().starts_with(b"Content-Type"));
        assert_eq!(body(&[1, 1]), Some(&b"Subject: in\n\ntext"[..]));
        assert_eq!(body(&[1, 1, 1]), Some(&b"text"[..]));
        assert_eq!((body(&[2]), body(&[1, 1, 1, 1])), (None, None));
    }
}
