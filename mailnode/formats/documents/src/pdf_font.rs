//! The characters and the widths of a PDF font's glyphs. ISO 32000-1 9.6.2, 9.7.4.3.

use std::collections::BTreeMap;

use lopdf::{Dictionary, Document, Encoding, Object};

use crate::MAX_UNPACKED;

pub(crate) struct Font<'a> {
    encoding: Encoding<'a>,
    /// Bytes of the code of one glyph.
    pub(crate) code_len: usize,
    /// By the first code of a range: its last code, and the width in thousandths of the font size.
    widths: BTreeMap<i64, (i64, f32)>,
    default_width: Option<f32>,
}

impl<'a> Font<'a> {
    pub(crate) fn of(document: &'a Document, font: &'a Dictionary) -> Option<Self> {
        let encoding = font.get_font_encoding_with_limit(document, MAX_UNPACKED).ok()?;
        let resolved = |object: &'a Object| document.dereference(object).map_or(object, |(_, found)| found);
        let entry = |font: &'a Dictionary, name: &str| font.get(name.as_bytes()).ok().map(resolved);
        let array = |font, name| {
            entry(font, name).and_then(|found| found.as_array().ok()).map_or(&[][..], Vec::as_slice)
        };
        let number = |object: &'a Object| resolved(object).as_float().ok();
        let listed = |first: i64, widths: &'a [Object]| {
            (first..i64::MAX)
                .zip(widths)
                .filter_map(move |(code, width)| Some((code, (code, number(width)?))))
        };
        let Some(inner) =
            array(font, "DescendantFonts").first().and_then(|inner| resolved(inner).as_dict().ok())
        else {
            // A Type 3 font has units of its own.
            let unit = array(font, "FontMatrix").first().and_then(number).map_or(1.0, |unit| unit * 1000.0);
            let first = entry(font, "FirstChar").and_then(number).unwrap_or(0.0) as i64;
            let widths = listed(first, array(font, "Widths"))
                .map(|(code, (last, width))| (code, (last, width * unit)));
            return Some(Self { encoding, code_len: 1, widths: widths.collect(), default_width: None });
        };
        let (mut widths, mut items) = (BTreeMap::new(), array(inner, "W").iter());
        while let Some((first, second)) = items.next().and_then(number).zip(items.next()) {
            match resolved(second) {
                Object::Array(each) => widths.extend(listed(first as i64, each)),
                last => {
                    let range = number(last).zip(items.next().and_then(number));
                    widths.extend(range.map(|(last, width)| (first as i64, (last as i64, width))));
                }
            }
        }
        let default_width = entry(inner, "DW").and_then(number).or(Some(1000.0));
        Some(Self { encoding, code_len: 2, widths, default_width })
    }

    pub(crate) fn text(&self, code: &[u8]) -> String {
        Document::decode_text(&self.encoding, code).unwrap_or_default()
    }

    /// In font sizes. The 14 standard fonts have none in the file.
    pub(crate) fn width(&self, code: &[u8]) -> Option<f32> {
        let code = code.iter().fold(0, |sum, byte| (sum << 8) | i64::from(*byte));
        let listed = self.widths.range(..=code).next_back().filter(|(_, (last, _))| code <= *last);
        listed.map(|(_, (_, width))| *width).or(self.default_width).map(|width| width / 1000.0)
    }
}
