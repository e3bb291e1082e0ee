//! Rendering of FETCH items: what of a message is needed for them, and their octets. RFC 9051 6.4.5 and 7.5.2.

use std::ops::Range;

use bytes::Bytes;

use crate::{
    Message, Millis,
    binary::{self, Decoding, UnknownEncoding},
    command::{BodySection, FetchItem, SectionText},
    date,
    digest::Digest,
    layout::Layout,
    mime,
    response::{self, Out, nil, put},
};

/// For [`Need::Parts`], a message up to this size is read as a whole; a larger one by ranges.
pub(crate) const SHORT_MESSAGE: u32 = 32 * 1024;

/// How much of a message the items need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// Nothing but what the folder's list tells.
    Nothing,
    /// This many octets from the start.
    Prefix(u32),
    /// The header, however long it is.
    Header,
    /// Some ranges, which may depend on its structure.
    Parts,
    /// All of it.
    Whole,
}

/// What a list of items needs.
pub(crate) fn need(items: &[FetchItem]) -> Need {
    // Decoding in memory is not budgeted, so it is for short messages only.
    if items.iter().any(|item| matches!(item, FetchItem::Binary(_) | FetchItem::BinarySize(_))) {
        return Need::Parts;
    }
    let of = |item: &FetchItem| match item {
        FetchItem::Section(section) if section.path.is_empty() => match (&section.text, section.partial) {
            (SectionText::Header | SectionText::Fields { .. }, _) => Need::Header,
            (SectionText::Whole, Some((offset, length))) if offset < SHORT_MESSAGE => {
                Need::Prefix(offset.saturating_add(length))
            }
            (_, Some(_)) => Need::Parts,
            (_, None) => Need::Whole,
        },
        FetchItem::Section(_) => Need::Parts,
        _ => Need::Nothing,
    };
    items.iter().map(of).fold(Need::Nothing, |sum, one| match (sum, one) {
        // A header is not of a known length, so neither covers the other.
        (Need::Prefix(_), Need::Header) | (Need::Header, Need::Prefix(_)) => Need::Parts,
        (sum, one) => sum.max(one),
    })
}

/// The digests that items need, in their order.
pub(crate) fn digests(items: &[FetchItem], rev2: bool) -> Vec<Digest> {
    let of = |item: &FetchItem| match (item, rev2) {
        (FetchItem::Envelope, _) => Some(Digest::Envelope),
        (FetchItem::Body, false) => Some(Digest::Body),
        (FetchItem::Body, true) => Some(Digest::BodyRev2),
        (FetchItem::BodyStructure, false) => Some(Digest::BodyStructure),
        (FetchItem::BodyStructure, true) => Some(Digest::BodyStructureRev2),
        (FetchItem::Preview, _) => Some(Digest::Preview),
        (FetchItem::EmailId, _) => Some(Digest::ContentHash),
        (FetchItem::ThreadId, _) => Some(Digest::ThreadId),
        _ => None,
    };
    items.iter().filter_map(of).collect()
}

/// The section of an item that has one.
pub(crate) fn section_of(item: &FetchItem) -> Option<&BodySection> {
    match item {
        FetchItem::Section(section) | FetchItem::Binary(section) | FetchItem::BinarySize(section) => {
            Some(section)
        }
        _ => None,
    }
}

/// Whether the items mark a message as seen.
pub(crate) fn sets_seen(items: &[FetchItem]) -> bool {
    items.iter().filter_map(section_of).any(|section| !section.peek)
}

/// A message as far as it is at hand.
pub(crate) struct Source {
    /// Octets from the start.
    octets: Bytes,
    layout: Option<Layout>,
    /// Those of [`digests`] whose items have not been written yet.
    digests: std::vec::IntoIter<Bytes>,
    save_date: Option<Millis>,
}

impl Source {
    pub(crate) fn new(octets: Bytes, digests: Vec<Bytes>, save_date: Option<Millis>) -> Self {
        Self { octets, layout: None, digests: digests.into_iter(), save_date }
    }

    fn next_digest(&mut self) -> Bytes {
        self.digests.next().expect("digests() tells what the items need")
    }

    fn layout(&mut self) -> &Layout {
        self.layout.get_or_insert_with(|| Layout::of(&self.octets))
    }

    fn header_end(&self) -> usize {
        mime::header_end(&self.octets).unwrap_or(self.octets.len())
    }

    /// `None`: there is no such part. Callers have ruled out [`has_unknown_encoding`].
    fn decoded(&mut self, section: &BodySection) -> Option<Bytes> {
        let decoding = Decoding::new(self.layout(), section).ok()??;
        Some(decoding.all(&self.octets))
    }
}

/// Whether the items ask to decode a part of this whole message that cannot be decoded.
pub(crate) fn has_unknown_encoding(items: &[FetchItem], message: &[u8]) -> bool {
    let mut layout = None;
    items.iter().any(|item| match item {
        FetchItem::Binary(section) | FetchItem::BinarySize(section) => {
            matches!(
                Decoding::new(layout.get_or_insert_with(|| Layout::of(message)), section),
                Err(UnknownEncoding)
            )
        }
        _ => false,
    })
}

/// The content of a section.
pub(crate) enum Section {
    /// These octets of the message.
    Range(Range<usize>),
    /// Selected header fields.
    Fields(Bytes),
}

/// Writes `* n FETCH (...)` for items that need nothing of the message's content.
pub(crate) fn write(out: &mut Out, number: u32, message: &Message, items: &[FetchItem], force: Force) {
    begin(out, number);
    for (at, item) in force.with(items).enumerate() {
        if at > 0 {
            out.put(b" ");
        }
        write_item(out, message, item, None);
    }
    out.put(b")\r\n");
}

/// Writes `* n FETCH (`.
pub(crate) fn begin(out: &mut Out, number: u32) {
    out.put(b"* ");
    response::number(out, number.into());
    out.put(b" FETCH (");
}

/// Items that are answered without having been asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Force {
    pub(crate) flags: bool,
    pub(crate) mod_seq: bool,
}

impl Force {
    /// `items`, followed by the forced ones that are not among them.
    pub(crate) fn with(self, items: &[FetchItem]) -> impl Iterator<Item = &FetchItem> {
        let missing =
            |forced: bool, item: &'static FetchItem| (forced && !items.contains(item)).then_some(item);
        items
            .iter()
            .chain(missing(self.flags, &FetchItem::Flags))
            .chain(missing(self.mod_seq, &FetchItem::ModSeq))
    }
}

/// Writes the name and the value of one item.
pub(crate) fn write_item(out: &mut Out, message: &Message, item: &FetchItem, source: Option<&mut Source>) {
    match (item, source) {
        (FetchItem::Flags, _) => {
            out.put(b"FLAGS ");
            response::flags(out, &message.flags);
        }
        (FetchItem::InternalDate, _) => {
            put!(out, "INTERNALDATE \"{}\"", date::internal_date(message.internal_date))
        }
        (FetchItem::Size, _) => {
            out.put(b"RFC822.SIZE ");
            response::number(out, message.size.into());
        }
        (FetchItem::Uid, _) => {
            out.put(b"UID ");
            response::number(out, message.uid.into());
        }
        (FetchItem::ModSeq, _) => put!(out, "MODSEQ ({})", message.mod_seq),
        (FetchItem::Envelope | FetchItem::Body | FetchItem::BodyStructure, Some(source)) => {
            out.text(match item {
                FetchItem::Envelope => "ENVELOPE ",
                FetchItem::Body => "BODY ",
                _ => "BODYSTRUCTURE ",
            });
            out.slice(source.next_digest());
        }
        (FetchItem::Preview, Some(source)) => {
            out.put(b"PREVIEW ");
            response::string(out, &source.next_digest());
        }
        (FetchItem::EmailId, Some(source)) => {
            let hash = source.next_digest().first_chunk().copied().unwrap_or_default();
            put!(out, "EMAILID ({})", quorumail_text::email_id_of(hash, message.internal_date));
        }
        (FetchItem::ThreadId, Some(source)) => {
            put!(out, "THREADID ({})", String::from_utf8_lossy(&source.next_digest()));
        }
        (FetchItem::SaveDate, Some(source)) => {
            let saved = source.save_date.unwrap_or(message.internal_date);
            put!(out, "SAVEDATE \"{}\"", date::internal_date(saved));
        }
        (FetchItem::BinarySize(section), Some(source)) => {
            put!(out, "{} {}", section.label, source.decoded(section).map_or(0, |octets| octets.len()));
        }
        (FetchItem::Binary(section), Some(source)) => {
            put!(out, "{} ", section.label);
            match source.decoded(section) {
                None => nil(out),
                Some(octets) => {
                    binary::announce(out, octets.len(), octets.contains(&0));
                    out.slice(octets);
                }
            }
        }
        (FetchItem::Section(section), Some(source)) => {
            out.text(&section.label);
            out.put(b" ");
            match select(section, source) {
                None => nil(out),
                Some(octets) => response::literal(out, octets),
            }
        }
        (_, None) => unreachable!("need() tells that {item:?} wants the message"),
    }
}

/// Applies `<offset.length>`. RFC 9051 6.4.5.1: beyond the end there is nothing, which is no error.
pub(crate) fn narrow(range: Range<usize>, partial: Option<(u32, u32)>) -> Range<usize> {
    let Some((offset, length)) = partial else { return range };
    let start = range.start.saturating_add(offset as usize).min(range.end);
    start..start.saturating_add(length as usize).min(range.end)
}

/// The octets of a section. None: there is no such part.
fn select(section: &BodySection, source: &mut Source) -> Option<Bytes> {
    Some(match locate(section, source)? {
        Section::Range(range) => source.octets.slice(range),
        Section::Fields(fields) => fields,
    })
}

/// Finds a section in the message. None: there is no such part.
pub(crate) fn locate(section: &BodySection, source: &mut Source) -> Option<Section> {
    let range = if section.path.is_empty() {
        match &section.text {
            SectionText::Whole | SectionText::Mime => 0..source.octets.len(),
            SectionText::Header | SectionText::Fields { .. } => 0..source.header_end(),
            SectionText::Text => source.header_end()..source.octets.len(),
        }
    } else {
        source.layout().range(section)?
    };
    Some(match &section.text {
        SectionText::Fields { names, not } => {
            Section::Fields(select_fields(&source.octets[range], names, *not, section.partial))
        }
        _ => Section::Range(narrow(range, section.partial)),
    })
}

/// The fields of these names (or all others) with the empty line at the end. RFC 9051 6.4.5.1.
pub(crate) fn select_fields(
    header: &[u8],
    names: &[String],
    not: bool,
    partial: Option<(u32, u32)>,
) -> Bytes {
    let mut out = Vec::with_capacity(header.len().min(1024) + 2);
    for (name, whole) in mime::fields(header) {
        if names.iter().any(|wanted| wanted.as_bytes().eq_ignore_ascii_case(name)) != not {
            out.extend_from_slice(whole);
        }
    }
    out.extend_from_slice(b"\r\n");
    // Copied, so that a short range does not keep all fields in memory.
    Bytes::copy_from_slice(&out[narrow(0..out.len(), partial)])
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: &[u8] = b"Subject: out\r\nTo: a@x,\r\n b@x\r\nX-A: 1\r\nContent-Type: multipart/mixed; boundary=o\r\n\r\n\
--o\r\nX-P: 1\r\n\r\none\r\n--o\r\nContent-Type: message/rfc822\r\n\r\nSubject: in\r\nContent-Type: multipart/mixed; boundary=i\r\n\r\n\
--i\r\n\r\nin one\r\n--i\r\n\r\nin two\r\n--i--\r\n--o\r\nContent-Type: message/rfc822\r\n\r\nSubject: flat\r\n\r\nflat body\r\n--o--\r\n";

    fn section(path: &[u32], text: SectionText) -> Option<String> {
        let section =
            BodySection { label: String::new(), peek: true, path: path.to_vec(), text, partial: None };
        let found = select(&section, &mut Source::new(Bytes::from_static(MESSAGE), Vec::new(), None));
        found.map(|octets| String::from_utf8(octets.to_vec()).unwrap())
    }

    #[test]
    fn sections_are_the_octets_of_their_parts() {
        use SectionText::{Header, Mime, Text, Whole};
        let got = |path: &[u32], text| section(path, text).unwrap();
        assert_eq!(got(&[], Whole).as_bytes(), MESSAGE);
        assert_eq!(got(&[], Header) + &got(&[], Text), got(&[], Whole));
        assert_eq!(got(&[1], Whole), "one");
        assert_eq!(got(&[1], Mime), "X-P: 1\r\n\r\n");
        assert_eq!(got(&[2], Mime), "Content-Type: message/rfc822\r\n\r\n");
        assert!(got(&[2], Header).starts_with("Subject: in\r\n"));
        assert_eq!(got(&[2, 2], Whole), "in two");
        assert_eq!(got(&[3, 1], Whole), "flat body");
        assert_eq!(got(&[3], Text), "flat body");
        assert_eq!(got(&[3], Whole), "Subject: flat\r\n\r\nflat body");
        for path in [&[4][..], &[1, 1], &[2, 3], &[3, 2], &[3, 1, 1]] {
            assert_eq!(section(path, Whole), None, "{path:?}");
        }
        assert_eq!(section(&[1], Header), None);
    }

    #[test]
    fn the_only_part_of_a_plain_message_is_one() {
        let mut source = Source::new(Bytes::from_static(b"Subject: x\r\n\r\nbody\r\n"), Vec::new(), None);
        let part = source.layout().find(&[1]).cloned().unwrap();
        assert_eq!(&source.octets[part.body], b"body\r\n");
        assert!(source.layout().find(&[2]).is_none() && source.layout().find(&[1, 1]).is_none());
    }

    #[test]
    fn header_fields_are_filtered_with_their_folded_lines() {
        let names = vec!["TO".to_owned(), "SUBJECT".to_owned()];
        let got = section(&[], SectionText::Fields { names: names.clone(), not: false }).unwrap();
        assert_eq!(got, "Subject: out\r\nTo: a@x,\r\n b@x\r\n\r\n");
        let got = section(&[], SectionText::Fields { names, not: true }).unwrap();
        assert_eq!(got, "X-A: 1\r\nContent-Type: multipart/mixed; boundary=o\r\n\r\n");
    }

    #[test]
    fn partial_ranges_end_where_the_octets_end() {
        assert_eq!(narrow(10..20, Some((8, 100))), 18..20);
        assert_eq!(narrow(10..20, Some((u32::MAX, u32::MAX))), 20..20);
        assert_eq!(narrow(10..20, Some((2, 3))), 12..15);
    }

    #[test]
    fn only_what_is_needed_is_asked_for() {
        let body = |partial| {
            FetchItem::Section(BodySection {
                label: String::new(),
                peek: true,
                path: vec![],
                text: SectionText::Whole,
                partial,
            })
        };
        assert_eq!(need(&[FetchItem::Flags, FetchItem::Uid]), Need::Nothing);
        let envelope = [FetchItem::Flags, FetchItem::Envelope];
        assert_eq!((need(&envelope), digests(&envelope, false)), (Need::Nothing, vec![Digest::Envelope]));
        assert_eq!(need(&[body(Some((5, 10)))]), Need::Prefix(15));
        assert_eq!(need(&[body(Some((1 << 20, 10)))]), Need::Parts);
        assert_eq!(need(&[body(None)]), Need::Whole);
    }
}
