//! Removes transfer encodings for FETCH BINARY, piece by piece, so that a large part need not be in memory. RFC 3516,
//! RFC 2045 6.7 and 6.8. Malformed input is decoded as far as it makes sense.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;

use crate::{
    command::BodySection,
    layout::Layout,
    response::{Out, put},
};

/// Replaces the field of a part that is returned decoded together with its header.
const BINARY_FIELD: &[u8] = b"Content-Transfer-Encoding: binary\r\n";
/// More white space in a row than a line may hold (RFC 5322 2.1.1) is content, not transport padding.
const MAX_PADDING: usize = 1000;

/// A Content-Transfer-Encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Base64,
    QuotedPrintable,
    Unknown,
}

impl Encoding {
    /// In the order of their numbers.
    pub(crate) const ALL: [Self; 4] = [Self::Identity, Self::Base64, Self::QuotedPrintable, Self::Unknown];

    /// By its name in lower case.
    pub(crate) fn named(name: &[u8]) -> Self {
        match name {
            b"7bit" | b"8bit" | b"binary" => Self::Identity,
            b"base64" => Self::Base64,
            b"quoted-printable" => Self::QuotedPrintable,
            _ => Self::Unknown,
        }
    }
}

/// What is done with a range of the message, and the state between two pieces of it.
#[derive(Debug, Clone)]
enum Decoder {
    Copy,
    /// Replaced by [`BINARY_FIELD`].
    Field,
    Base64(Base64),
    /// Holds the octets whose meaning depends on what follows: white space, `=` or `=4`.
    QuotedPrintable(Vec<u8>),
}

impl Decoder {
    /// `None` if the part is returned as it is.
    fn of(part: &Layout) -> Option<Self> {
        match part.encoding {
            // RFC 2045 6.4: a composite part has no encoding, whatever its header says.
            _ if !part.children.is_empty() => None,
            Encoding::Base64 => Some(Self::Base64(Base64::default())),
            Encoding::QuotedPrintable => Some(Self::QuotedPrintable(Vec::new())),
            Encoding::Identity | Encoding::Unknown => None,
        }
    }

    fn decode(&mut self, input: &[u8], is_last: bool, out: &mut Vec<u8>) {
        match self {
            Self::Copy => out.extend_from_slice(input),
            Self::Field if is_last => out.extend_from_slice(BINARY_FIELD),
            Self::Field => {}
            Self::Base64(state) => state.decode(input, out),
            Self::QuotedPrintable(pending) => {
                input.iter().for_each(|&octet| quoted_printable(pending, octet, out));
                if is_last && !is_line_end(pending) {
                    out.append(pending);
                }
            }
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Base64 {
    bits: u32,
    count: u32,
    in_line: bool,
    ended: bool,
}

/// The value of each character of RFC 2045's table 1; 255 for other octets.
const SEXTETS: [u8; 256] = {
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut table, mut value) = ([u8::MAX; 256], 0);
    while value < alphabet.len() {
        table[alphabet[value] as usize] = value as u8;
        value += 1;
    }
    table
};

impl Base64 {
    fn decode(&mut self, input: &[u8], out: &mut Vec<u8>) {
        for &octet in input {
            match (SEXTETS[usize::from(octet)], octet) {
                _ if self.ended => return,
                (value @ 0..64, _) => {
                    (self.bits, self.count) = ((self.bits << 6) | u32::from(value), self.count + 6);
                    if self.count >= 8 {
                        self.count -= 8;
                        out.push((self.bits >> self.count) as u8);
                    }
                }
                // Some senders pad every line.
                (_, b'=') => self.count = 0,
                // The footer of a mailing list that does not know MIME.
                (_, b'-' | b'_') if !self.in_line => self.ended = true,
                _ => {}
            }
            self.in_line = octet != b'\n';
        }
    }
}

/// Whether pending octets disappear at the end of a line: padding, or a soft line break.
fn is_line_end(pending: &[u8]) -> bool {
    pending.strip_prefix(b"=").unwrap_or(pending).iter().all(u8::is_ascii_whitespace)
}

fn quoted_printable(pending: &mut Vec<u8>, octet: u8, out: &mut Vec<u8>) {
    let digit = |octet: u8| char::from(octet).to_digit(16).map(|digit| digit as u8);
    if let [b'=', high] = pending[..]
        && let Some(high) = digit(high)
    {
        match digit(octet) {
            Some(low) => {
                pending.clear();
                return out.push((high << 4) | low);
            }
            None => out.append(pending),
        }
    }
    match octet {
        b'\n' => {
            if !pending.starts_with(b"=") {
                out.extend_from_slice(if pending.ends_with(b"\r") { b"\r\n" } else { b"\n" });
            }
            pending.clear();
        }
        b' ' | b'\t' | b'\r' | b'=' => {
            if octet == b'=' || pending.len() >= MAX_PADDING {
                out.append(pending);
            }
            pending.push(octet);
        }
        _ if pending[..] == *b"=" && digit(octet).is_some() => pending.push(octet),
        _ => {
            out.append(pending);
            out.push(octet);
        }
    }
}

/// The transfer encoding of a requested part is not known. RFC 3516 4.3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UnknownEncoding;

/// The decoding of one section: it names the ranges of the message that it needs, and is fed their octets.
#[derive(Debug, Clone, Default)]
pub(crate) struct Decoding {
    /// None is empty.
    pieces: VecDeque<(Range<usize>, Decoder)>,
    /// Decoded octets before the partial range.
    skip: usize,
    /// Decoded octets that are still wanted.
    left: usize,
}

impl Decoding {
    /// `None`: there is no such part. Of a composite part or a whole message, each leaf with a known encoding is decoded
    /// and relabelled as binary.
    pub(crate) fn new(message: &Layout, section: &BodySection) -> Result<Option<Self>, UnknownEncoding> {
        let Some(part) = message.find(&section.path) else { return Ok(None) };
        let (skip, left) =
            section.partial.map_or((0, usize::MAX), |(skip, left)| (skip as usize, left as usize));
        let mut decoding = Self { pieces: VecDeque::new(), skip, left };
        if section.path.is_empty() || !part.children.is_empty() {
            let mut copied = 0;
            if section.path.is_empty() {
                decoding.push_leaves(part, &mut copied);
            } else {
                copied = part.body.start;
                part.children.iter().for_each(|child| decoding.push_leaves(child, &mut copied));
            }
            decoding.push(copied..part.body.end, Decoder::Copy);
        } else if part.encoding == Encoding::Unknown {
            return Err(UnknownEncoding);
        } else {
            decoding.push(part.body.clone(), Decoder::of(part).unwrap_or(Decoder::Copy));
        }
        Ok(Some(decoding))
    }

    /// Adds everything from `copied` up to the end of the last encoded leaf in `part`.
    fn push_leaves(&mut self, part: &Layout, copied: &mut usize) {
        part.children.iter().for_each(|child| self.push_leaves(child, copied));
        if let Some(decoder) = Decoder::of(part) {
            self.push(*copied..part.encoding_field.start, Decoder::Copy);
            self.push(part.encoding_field.clone(), Decoder::Field);
            self.push(part.encoding_field.end..part.body.start, Decoder::Copy);
            self.push(part.body.clone(), decoder);
            *copied = part.body.end;
        }
    }

    fn push(&mut self, range: Range<usize>, decoder: Decoder) {
        if !range.is_empty() {
            self.pieces.push_back((range, decoder));
        }
    }

    /// The next range of the message to read, of at most `most` octets; `None` at the end.
    pub(crate) fn next_range(&self, most: usize) -> Option<Range<usize>> {
        let (range, _) = self.pieces.front().filter(|_| self.left > 0)?;
        Some(range.start..range.start + range.len().min(most))
    }

    /// Decodes the octets of [`Decoding::next_range`].
    pub(crate) fn feed(&mut self, input: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(input.len());
        if let Some((range, decoder)) = self.pieces.front_mut() {
            range.start += input.len();
            let is_last = range.start >= range.end;
            decoder.decode(input, is_last, &mut out);
            if is_last {
                self.pieces.pop_front();
            }
        }
        let skipped = self.skip.min(out.len());
        let taken = self.left.min(out.len() - skipped);
        (self.skip, self.left) = (self.skip - skipped, self.left - taken);
        Bytes::from(out).slice(skipped..skipped + taken)
    }

    /// Decodes the section of a message that is in memory.
    pub(crate) fn all(mut self, message: &[u8]) -> Bytes {
        let mut out = Vec::new();
        while let Some(range) = self.next_range(usize::MAX) {
            out.extend_from_slice(&self.feed(&message[range]));
        }
        out.into()
    }
}

/// Announces decoded octets. RFC 3516 4.2: only those with a NUL need a literal8.
pub(crate) fn announce(out: &mut Out, len: usize, has_nul: bool) {
    put!(out, "{}{{{len}}}\r\n", if has_nul { "~" } else { "" });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::SectionText;

    /// Decodes in pieces of several sizes, which must agree.
    fn decoded(
        message: &str,
        path: &[u32],
        partial: Option<(u32, u32)>,
    ) -> Result<Option<String>, UnknownEncoding> {
        let section = BodySection {
            label: String::new(),
            peek: true,
            path: path.to_vec(),
            text: SectionText::Whole,
            partial,
        };
        let Some(decoding) = Decoding::new(&Layout::of(message.as_bytes()), &section)? else {
            return Ok(None);
        };
        let whole = decoding.clone().all(message.as_bytes());
        for most in 1..6 {
            let (mut decoding, mut out) = (decoding.clone(), Vec::new());
            while let Some(range) = decoding.next_range(most) {
                out.extend_from_slice(&decoding.feed(&message.as_bytes()[range]));
            }
            assert_eq!(out, whole, "pieces of {most}");
        }
        Ok(Some(String::from_utf8(whole.to_vec()).unwrap()))
    }

    fn leaf(encoding: &str, body: &str) -> String {
        decoded(&format!("Content-Transfer-Encoding: {encoding}\r\n\r\n{body}"), &[1], None).unwrap().unwrap()
    }

    #[test]
    fn base64_may_be_padded_anywhere_and_followed_by_a_footer() {
        assert_eq!(leaf("base64", "aGVs\r\nbG8=\r\nIHdv cmxk\r\n-- \r\nThe list\r\n"), "hello world");
        assert_eq!(leaf("Base64 (comment)", "AGE"), "\0a");
    }

    #[test]
    fn quoted_printable_keeps_what_is_no_escape() {
        assert_eq!(leaf("quoted-printable", "a=C3=a4 =\r\nb= \t\r\nc \r\nd\n"), "aä bc\r\nd\n");
        assert_eq!(leaf("quoted-printable", "1 = 2 ==41 =4x =4\r\n=4"), "1 = 2 =A =4x =4\r\n=4");
        assert_eq!(leaf("quoted-printable", "end="), "end");
    }

    #[test]
    fn the_leaves_of_a_composite_section_are_decoded_and_relabelled() {
        let with = |encoding: &str, body: &str| {
            format!(
                "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Transfer-Encoding: {encoding}\r\nX: 1\r\n\
                 \r\n{body}\r\n--b\r\nContent-Transfer-Encoding: x-uuencode\r\n\r\nbegin\r\n--b--\r\n"
            )
        };
        let message = with("base64", "aGVsbG8=");
        assert_eq!(decoded(&message, &[], None), Ok(Some(with("binary", "hello"))));
        assert_eq!(decoded(&message, &[1], Some((1, 3))), Ok(Some("ell".to_owned())));
        assert_eq!(decoded(&message, &[1], Some((9, 3))), Ok(Some(String::new())));
        assert_eq!(decoded(&message, &[2], None), Err(UnknownEncoding));
        assert_eq!(decoded(&message, &[3], None), Ok(None));
    }
}
