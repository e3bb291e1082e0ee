//! The text of attached files, for searching: plain text, HTML, RTF, PDF, Office Open XML and OpenDocument.
//!
//! The readers of these formats take much time and memory for a hostile file, and may panic. Call [`extract`] only in a
//! process with limits.

mod cell_formats;
mod office;
mod pdf;
mod pdf_font;

use quorumail_text::{Visible, decode_content, rtf_text, unwrapped};

/// Most bytes that are unpacked of one entry of an archive, or of one stream of a PDF.
const MAX_UNPACKED: usize = 32 << 20;
/// Files with these extensions are text, whatever their media type.
const TEXT_EXTENSIONS: [&str; 9] = ["txt", "text", "csv", "tsv", "log", "md", "json", "xml", "srt"];
/// The same for the archives that are documents.
#[rustfmt::skip]
const OFFICE_EXTENSIONS: [&str; 17] = [
    "docx", "docm", "dotx", "xlsx", "xlsm", "xltx", "pptx", "pptm", "ppsx", "potx", "odt", "ott", "ods", "ots", "odp",
    "otp", "odg",
];

/// A kind of file that has text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Plain text.
    Text,
    /// HTML.
    Html,
    /// Rich Text Format.
    Rtf,
    /// PDF.
    Pdf,
    /// Office Open XML or OpenDocument.
    Office,
}

impl Format {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Text, Self::Html, Self::Rtf, Self::Pdf, Self::Office];

    /// Decides by the media type, in lower case, or else by the file name: senders label many files
    /// `application/octet-stream`.
    pub fn of(media_type: &str, name: &str) -> Option<Self> {
        let extension =
            name.trim().rsplit_once('.').map(|(_, last)| last.to_ascii_lowercase()).unwrap_or_default();
        let is_office =
            ["openxmlformats", "opendocument", "macroenabled"].iter().any(|mark| media_type.contains(mark));
        Some(match (media_type, extension.as_str()) {
            ("application/pdf" | "application/x-pdf", _) | (_, "pdf") => Self::Pdf,
            (_, extension) if is_office || OFFICE_EXTENSIONS.contains(&extension) => Self::Office,
            ("application/rtf" | "text/rtf", _) | (_, "rtf") => Self::Rtf,
            ("text/html", _) | (_, "html" | "htm") => Self::Html,
            (_, extension) if media_type.starts_with("text/") || TEXT_EXTENSIONS.contains(&extension) => {
                Self::Text
            }
            _ => return None,
        })
    }

    /// Decides by the content, for a file whose type and name say nothing or are wrong.
    pub fn of_content(content: &[u8]) -> Option<Self> {
        let start = &content[..content.len().min(1024)];
        let has = |mark: &[u8]| start.windows(mark.len()).any(|window| window == mark);
        let marks = [&b"[Content_Types].xml"[..], b"_rels/.rels", b"application/vnd.oasis.opendocument"];
        match start {
            [b'%', b'P', b'D', b'F', b'-', ..] => Some(Self::Pdf),
            [b'{', b'\\', b'r', b't', b'f', ..] => Some(Self::Rtf),
            [b'P', b'K', ..] if marks.into_iter().any(has) => Some(Self::Office),
            _ => None,
        }
    }

    /// Its name, for a command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Html => "html",
            Self::Rtf => "rtf",
            Self::Pdf => "pdf",
            Self::Office => "office",
        }
    }
}

/// At most `limit` bytes of a file's text, on one line. `None` if the file is corrupt or needs a password.
pub fn extract(format: Format, charset: Option<&str>, content: &[u8], limit: usize) -> Option<String> {
    let decoded =
        |is_html, most: usize| decode_content(charset, is_html, &content[..content.len().min(most)]).0;
    let text = match format {
        Format::Text => decoded(false, 2 * limit).into_owned(),
        Format::Html => Visible::of(&decoded(true, 8 * limit)).text,
        Format::Rtf => rtf_text(content),
        Format::Pdf => pdf::text(content, limit)?,
        Format::Office => office::text(content, limit)?,
    };
    let text = unwrapped(&text.replace(|c: char| c.is_control() && !c.is_ascii_whitespace(), " "));
    let text = text.trim();
    Some(text[..text.floor_char_boundary(limit)].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_is_known_by_its_type_or_its_name() {
        for (media_type, name, expected) in [
            ("application/octet-stream", "Price list.PDF", Some(Format::Pdf)),
            ("application/vnd.oasis.opendocument.text", "", Some(Format::Office)),
            ("application/vnd.ms-excel", "export.csv", Some(Format::Text)),
            ("application/zip", "photos.zip", None),
        ] {
            assert_eq!(Format::of(media_type, name), expected, "{name}");
        }
        assert_eq!([&b"{\\rtf1"[..], b"PK\x03\x04"].map(Format::of_content), [Some(Format::Rtf), None]);
    }

    #[test]
    fn text_is_decoded_and_cut_and_a_corrupt_file_has_none() {
        assert_eq!(extract(Format::Text, None, b"\xff\xfeK\0\xf6\0\r\0\n\0x\0", 99).unwrap(), "Kö x");
        assert_eq!(extract(Format::Html, None, b"<p a=b>K&ouml;ln", 4).unwrap(), "Köl");
        for format in [Format::Pdf, Format::Office] {
            assert_eq!(extract(format, None, b"PK\x03\x04%PDF-1.4", 99), None);
        }
    }
}
