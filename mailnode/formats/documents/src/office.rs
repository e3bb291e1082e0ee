//! The text of Office Open XML (ECMA-376) and OpenDocument files, which are zip archives of XML.

use std::io::{BufReader, Cursor, Read};

use quick_xml::{
    Reader,
    escape::resolve_predefined_entity,
    events::{BytesStart, Event},
};
use zip::ZipArchive;

use crate::{MAX_UNPACKED, cell_formats::CellFormats};

/// Most entries that are read, such as slides or sheets.
const MAX_ENTRIES: usize = 1000;
/// How the names of the entries with text begin. Shared strings come first, because a sheet has only their numbers.
#[rustfmt::skip]
const ENTRIES: [&str; 14] = [
    "content.xml", "styles.xml",
    "word/document", "word/header", "word/footer", "word/footnotes", "word/endnotes", "word/comments",
    "xl/sharedStrings", "xl/worksheets/sheet", "xl/comments", "xl/drawings/drawing",
    "ppt/slides/slide", "ppt/notesSlides/notesSlide",
];
/// Elements at which a word ends. A word may continue over several runs and spans.
const SEPARATORS: [&str; 10] = ["p", "h", "si", "c", "comment", "br", "cr", "tab", "s", "line-break"];
/// Elements whose text is not displayed: deleted text, phonetic hints, and the copy of a text box for old programs.
const HIDDEN: [&str; 4] = ["tracked-changes", "rPh", "Fallback", "binary-data"];
/// Elements of OpenDocument that stand within a word, but are displayed apart from it.
const ASIDES: [&str; 2] = ["annotation", "note"];

pub(crate) fn text(content: &[u8], limit: usize) -> Option<String> {
    let mut archive = ZipArchive::new(Cursor::new(content)).ok()?;
    let rank =
        |name: &str| ENTRIES.iter().position(|start| name.starts_with(start) && name.ends_with(".xml"));
    // The shorter name first, so that slide 2 precedes slide 10.
    let mut names: Vec<_> = archive
        .file_names()
        .flatten()
        .filter_map(|name| Some((rank(&name)?, name.len(), name.into_owned())))
        .collect();
    names.sort();
    let styles = archive.by_name("xl/styles.xml").map(|xml| BufReader::new(xml.take(MAX_UNPACKED as u64)));
    let formats = styles.map(CellFormats::read).unwrap_or_default();
    let (mut text, mut room) = (String::new(), 4 * MAX_UNPACKED as u64);
    for (_, _, name) in names.iter().take(MAX_ENTRIES) {
        let allowed = room.min(MAX_UNPACKED as u64);
        let mut entry = archive.by_name(name).ok()?.take(allowed);
        let mut part = Part { is_open_document: !name.contains('/'), ..Part::default() };
        let is_whole = part.read(&mut entry, &formats, limit - text.len()).is_some();
        text.extend(part.texts);
        room -= allowed - entry.limit();
        if !is_whole && text.trim().is_empty() {
            return None;
        }
        if text.len() >= limit || room == 0 {
            break;
        }
    }
    (!names.is_empty()).then_some(text)
}

pub(crate) fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    Some(quick_xml::escape::unescape(&tag.try_get_attribute(name).ok()??.value).ok()?.into_owned())
}

/// One entry of the archive.
#[derive(Default)]
struct Part {
    is_open_document: bool,
    /// The running text, and that of the [`ASIDES`].
    texts: [String; 2],
    /// The open elements that hold text, that hide it, and that set it aside.
    in_text: usize,
    hidden: usize,
    aside: usize,
    /// The type and the style of a sheet's current cell.
    cell: (Option<String>, Option<usize>),
}

impl Part {
    /// `None` if the XML is malformed. The text up to there is kept.
    fn read(&mut self, xml: impl Read, formats: &CellFormats, limit: usize) -> Option<()> {
        let (mut reader, mut buffer) = (Reader::from_reader(BufReader::new(xml)), Vec::new());
        while self.texts.iter().map(String::len).sum::<usize>() < limit {
            buffer.clear();
            let out = &mut self.texts[usize::from(self.aside > 0)];
            match reader.read_event_into(&mut buffer).ok()? {
                Event::Start(tag) => {
                    if tag.local_name().as_ref() == "c" {
                        self.cell =
                            (attribute(&tag, "t"), attribute(&tag, "s").and_then(|style| style.parse().ok()));
                    }
                    self.pass(tag.name().as_ref(), 1);
                }
                Event::End(tag) => self.pass(tag.name().as_ref(), -1),
                Event::Empty(tag) => self.pass(tag.name().as_ref(), 0),
                Event::Eof => break,
                _ if self.in_text == 0 || self.hidden > 0 => {}
                Event::Text(text) => {
                    let style = self.cell.1.filter(|_| matches!(self.cell.0.as_deref(), None | Some("n")));
                    out.push_str(
                        style.and_then(|style| formats.show(style, &text)).as_deref().unwrap_or(&text),
                    );
                }
                Event::GeneralRef(reference) => {
                    out.extend(reference.resolve_char_ref().ok().flatten());
                    out.extend(resolve_predefined_entity(&reference));
                }
                _ => {}
            }
        }
        Some(())
    }

    /// `step` is 1 for a start tag, -1 for an end tag, and 0 for an empty element.
    fn pass(&mut self, full_name: &str, step: isize) {
        let name = full_name.rsplit(':').next().unwrap_or_default();
        let holds_text = match self.is_open_document {
            true => matches!(name, "p" | "h"),
            false => name == "t" || (name == "v" && self.cell.0.as_deref() != Some("s")),
        };
        let count = |open: &mut usize, applies: bool| {
            *open = open.saturating_add_signed(if applies { step } else { 0 })
        };
        count(&mut self.in_text, holds_text);
        count(&mut self.hidden, HIDDEN.contains(&name) || full_name.starts_with("dc:"));
        count(&mut self.aside, self.is_open_document && ASIDES.contains(&name));
        let out = &mut self.texts[usize::from(self.aside > 0)];
        if name == "noBreakHyphen" {
            out.push('-');
        } else if SEPARATORS.contains(&name) && !out.ends_with(' ') {
            out.push(' ');
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Write as _};

    use zip::{ZipWriter, write::SimpleFileOptions};

    fn of(entries: &[(&str, &str)]) -> Option<String> {
        let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, xml) in entries {
            archive.start_file(*name, SimpleFileOptions::default()).unwrap();
            archive.write_all(xml.as_bytes()).unwrap();
        }
        crate::extract(crate::Format::Office, None, &archive.finish().unwrap().into_inner(), 1000)
    }

    #[test]
    fn only_the_displayed_text_is_read() {
        let word = "<w:p><w:r><w:t>R&amp;D bud</w:t></w:r><w:delText>old</w:delText><w:r><w:t>get</w:t></w:r></w:p>\
            <w:p><w:instrText>PAGE</w:instrText><w:t>&#252;</w:t></w:p>";
        assert_eq!(
            of(&[("word/styles.xml", "<t>no</t>"), ("word/document.xml", word)]).unwrap(),
            "R&D budget ü"
        );
        let sheet = "<row><c t=\"s\"><v>0</v></c><c><f>A1+1</f><v>4711</v></c></row>";
        let book = [("xl/worksheets/sheet1.xml", sheet), ("xl/sharedStrings.xml", "<si><t>Total</t></si>")];
        assert_eq!(of(&book).unwrap(), "Total 4711");
        let open = "<text:p>a<text:span>b</text:span><text:s/>c</text:p><number:text>-</number:text>";
        assert_eq!(of(&[("content.xml", open)]).unwrap(), "ab c");
        let noted = "<p>dead<annotation><dc:date>1</dc:date><p>soon</p></annotation>line</p>";
        assert_eq!(of(&[("content.xml", noted)]).unwrap(), "deadline soon");
    }

    #[test]
    fn an_archive_that_is_no_document_has_no_text() {
        assert_eq!(of(&[("photo.jpg", "x")]), None);
        assert_eq!(of(&[("content.xml", "<a></b>")]), None);
    }
}
