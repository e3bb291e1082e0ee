//! The text of a PDF. ISO 32000-1 9.4, 14.9.4.
//!
//! lopdf reads the file and decodes the strings. Its own extraction puts a space after each piece of text, which cuts
//! the words of many programs apart, and none between lines. Here the positions of the glyphs decide.

use std::collections::BTreeMap;

use lopdf::{Document, LoadOptions, Object, ObjectId, content::Content, decode_text_string};

use crate::{MAX_UNPACKED, pdf_font::Font};

/// A gap from which two glyphs are in different words, in font sizes.
const SPACE_GAP: f32 = 0.17;

pub(crate) fn text(content: &[u8], limit: usize) -> Option<String> {
    let options = LoadOptions { max_decompressed_size: Some(MAX_UNPACKED), ..LoadOptions::default() };
    let document = Document::load_mem_with_options(content, options).ok()?;
    let (mut text, mut has_read) = (String::new(), false);
    for page in document.page_iter() {
        has_read |= push_page(&document, page, &mut text).is_some();
        if text.len() >= limit {
            break;
        }
    }
    has_read.then_some(text)
}

/// Follows where glyphs are shown. Rotation is ignored.
#[derive(Default)]
struct Cursor {
    /// The start of the line and the scale of the text matrix, and the distance from that start.
    line: (f32, f32, f32),
    advance: f32,
    /// The translation of the page, and those that `q` has saved.
    shift: (f32, f32),
    saved: Vec<(f32, f32)>,
    font_size: f32,
    /// After each character, and after a space.
    spacing: (f32, f32),
    /// Where the last glyph ended, and by how much that may be wrong.
    last: (f32, f32, f32),
    /// For each open marked sequence: whether it has a text that replaces its glyphs.
    marks: Vec<bool>,
    /// That text, until its first glyph is shown.
    replacement: Option<String>,
    /// The texts of the glyphs of the line, from left to right.
    glyphs: Vec<String>,
}

impl Cursor {
    fn show(&mut self, font: &Font<'_>, code: &[u8], out: &mut String) {
        let (scale, size) = (self.line.2, (self.font_size * self.line.2).abs());
        let (x, y) = (self.line.0 + self.advance * scale + self.shift.0, self.line.1 + self.shift.1);
        let text = if self.marks.contains(&true) { self.replacement.take() } else { Some(font.text(code)) };
        let ((last_x, last_y, mut doubt), width) = (self.last, font.width(code));
        if let Some(text) = text {
            // A combining mark has no width, and stands anywhere above its letter.
            if (y - last_y).abs() > size * 0.7 {
                self.end_line(out);
            } else if width != Some(0.0)
                && !(-2.0 * size - doubt..=SPACE_GAP * size + doubt).contains(&(x - last_x))
            {
                self.glyphs.push(" ".to_owned());
            }
            self.glyphs.push(text);
        }
        doubt =
            if self.advance == 0.0 { 0.0 } else { doubt } + if width.is_none() { size / 4.0 } else { 0.0 };
        let step = width.unwrap_or(0.5) * self.font_size
            + self.spacing.0
            + if code == b" " { self.spacing.1 } else { 0.0 };
        self.advance += step;
        if width != Some(0.0) {
            self.last = (x + step * scale, y, doubt);
        }
    }

    /// Hebrew and Arabic are shown from left to right too, so each run of them is reversed.
    fn end_line(&mut self, out: &mut String) {
        let is_reversed = |glyph: &String| {
            glyph.starts_with(
                |c| matches!(c, '\u{591}'..='\u{65f}' | '\u{66e}'..='\u{6ef}' | '\u{fb1d}'..='\u{fefc}'),
            )
        };
        let is_forward = |glyph: &String| !is_reversed(glyph) && glyph.contains(char::is_alphanumeric);
        for run in self.glyphs.split_mut(is_forward) {
            if let Some((first, last)) =
                run.iter().position(is_reversed).zip(run.iter().rposition(is_reversed))
            {
                run[first..=last].reverse();
            }
        }
        out.extend(self.glyphs.drain(..));
        out.push('\n');
    }
}

fn push_page(document: &Document, page: ObjectId, out: &mut String) -> Option<()> {
    let fonts = document.get_page_fonts(page).ok()?.into_iter();
    let fonts: BTreeMap<_, _> =
        fonts.filter_map(|(name, font)| Some((name, Font::of(document, font)?))).collect();
    let content = document.get_page_content_with_limit(page, MAX_UNPACKED).ok()?;
    let (mut cursor, mut font) = (Cursor::default(), None);
    for operation in Content::decode_iter(&content).map_while(Result::ok) {
        let operands = operation.operands.as_slice();
        let number = |at: usize| operands.get(at).and_then(|operand| operand.as_float().ok()).unwrap_or(0.0);
        let (x, y, scale) = cursor.line;
        let line = match operation.operator.as_str() {
            "BT" => Some((0.0, 0.0, 1.0)),
            "Tm" => Some((number(4), number(5), number(0).hypot(number(1)))),
            "Td" | "TD" => Some((x + number(0) * scale, y + number(1) * scale, scale)),
            // The distance to the next line does not matter.
            "T*" | "'" | "\"" => Some((x, y - cursor.font_size * scale, scale)),
            _ => None,
        };
        if let Some(line) = line {
            (cursor.line, cursor.advance) = (line, 0.0);
        }
        match (operation.operator.as_str(), operands) {
            ("q", _) => cursor.saved.push(cursor.shift),
            ("Q", _) => cursor.shift = cursor.saved.pop().unwrap_or_default(),
            ("cm", _) => cursor.shift = (cursor.shift.0 + number(4), cursor.shift.1 + number(5)),
            ("Tc", _) => cursor.spacing.0 = number(0),
            ("Tw", _) => cursor.spacing.1 = number(0),
            ("Tf", [Object::Name(name), _]) => (font, cursor.font_size) = (fonts.get(name), number(1)),
            ("BMC" | "BDC", _) => {
                let actual =
                    || decode_text_string(operands.get(1)?.as_dict().ok()?.get(b"ActualText").ok()?).ok();
                let actual = actual().filter(|_| !cursor.marks.contains(&true));
                cursor.marks.push(actual.is_some());
                cursor.replacement = actual.or(cursor.replacement);
            }
            ("EMC", _) => drop(cursor.marks.pop()),
            ("Tj" | "TJ" | "'" | "\"", [.., last]) => {
                for item in last.as_array().map_or(std::slice::from_ref(last), Vec::as_slice) {
                    match (item, font) {
                        (Object::String(codes, _), Some(font)) => {
                            codes.chunks(font.code_len).for_each(|code| cursor.show(font, code, out));
                        }
                        _ => {
                            cursor.advance -= item.as_float().unwrap_or(0.0) / 1000.0 * cursor.font_size;
                            // The gap is exact, also where the widths are not.
                            cursor.last.2 = 0.0;
                        }
                    }
                }
            }
            _ => {}
        }
    }
    cursor.end_line(out);
    Some(())
}

#[cfg(test)]
mod tests {
    use lopdf::{Stream, dictionary};

    use super::*;

    /// Each glyph is half as wide as the font's size.
    fn read(content: &str) -> String {
        let mut document = Document::with_version("1.5");
        let pages = document.new_object_id();
        let font = dictionary! {
            "Type" => "Font", "Subtype" => "Type1", "Encoding" => "WinAnsiEncoding",
            "FirstChar" => 0, "Widths" => vec![Object::from(500); 256],
        };
        let contents = document.add_object(Stream::new(dictionary! {}, content.into()));
        let resources = dictionary! { "Font" => dictionary! { "F" => font } };
        let page = document.add_object(
            dictionary! { "Type" => "Page", "Parent" => pages, "Contents" => contents, "Resources" => resources },
        );
        document
            .set_object(pages, dictionary! { "Type" => "Pages", "Kids" => vec![page.into()], "Count" => 1 });
        let catalog = document.add_object(dictionary! { "Type" => "Catalog", "Pages" => pages });
        document.trailer.set("Root", catalog);
        let mut file = Vec::new();
        document.save_to(&mut file).unwrap();
        text(&file, 1000).unwrap().trim().to_owned()
    }

    #[test]
    fn words_end_where_the_page_has_a_gap() {
        let content = "BT /F 10 Tf 50 700 Td [(in) 20 (v)] TJ ET BT 65 700 Td [(oice) -300 (no)] TJ \
            36 0 Td (4711) Tj -51 -12 Td (due) Tj ET";
        assert_eq!(read(content), "invoice no 4711\ndue");
    }

    #[test]
    fn replacement_text_counts_and_hebrew_is_read_from_the_right() {
        let letter = |code: &str| format!("/Span << /ActualText <FEFF{code}> >> BDC (xy) Tj EMC ");
        let letters: String = ["05E1", "05DE", "0020", "05D0"].map(letter).concat();
        assert_eq!(read(&format!("BT /F 10 Tf (a ) Tj {letters} ( b) Tj ET")), "a \u{5d0} \u{5de}\u{5e1} b");
    }
}
