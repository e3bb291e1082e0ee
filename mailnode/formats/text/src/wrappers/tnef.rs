//! The body and the files of Outlook's `winmail.dat`. MS-OXTNEF 2.1.3.
//!
//! The `tnef` crate does not read MAPI properties, which hold the body and the long file names.

use std::collections::HashMap;

use mail_builder::mime::MimePart;

use super::rtf::{self, decode};

const SIGNATURE: &[u8] = b"\x78\x9f\x3e\x22";
const MAX_FILES: usize = 500;
/// The type of a property in UTF-16.
const UNICODE: u16 = 0x1f;
/// The type of an embedded object, whose value starts with a GUID.
const OBJECT: u16 = 0x0d;

// The ids of properties. MS-OXPROPS.
const BODY: u16 = 0x1000;
const RTF: u16 = 0x1009;
const HTML: u16 = 0x1013;
const NAME: u16 = 0x3001;
const DATA: u16 = 0x3701;
const LONG_NAME: u16 = 0x3707;
const MEDIA_TYPE: u16 = 0x370e;
const CONTENT_ID: u16 = 0x3712;
const HTML_CODE_PAGE: u16 = 0x3fde;
const KNOWN: [u16; 9] = [BODY, RTF, HTML, NAME, DATA, LONG_NAME, MEDIA_TYPE, CONTENT_ID, HTML_CODE_PAGE];

/// The type and the value of each known property of the message, or of one file.
#[derive(Default)]
struct Properties<'a>(HashMap<u16, (u16, &'a [u8])>);

pub(super) fn to_mime(content: &[u8]) -> Option<Vec<u8>> {
    let input = &mut content.strip_prefix(SIGNATURE)?.get(2..)?;
    let (mut message, mut files, mut code_page) = (Properties::default(), Vec::<Properties<'_>>::new(), 1252);
    // Some gateways append a line end.
    while input.len() > 2 {
        input.split_off_first()?;
        let (attribute, length) = (number(input)? as u16, number(input)?);
        let mut value = input.split_off(..length)?;
        input.split_off(..2)?;
        match attribute {
            0x9007 => code_page = number(&mut value)?,
            0x800c => _ = message.0.insert(BODY, (0, value)),
            0x9003 => message.read(&mut value)?,
            0x9002 if files.len() == MAX_FILES => return None,
            0x9002 => files.push(Properties::default()),
            0x8010 => _ = files.last_mut()?.0.insert(NAME, (0, value)),
            0x800f => _ = files.last_mut()?.0.insert(DATA, (0, value)),
            0x9005 => files.last_mut()?.read(&mut value)?,
            _ => {}
        }
    }
    let mut parts = message.body(code_page);
    parts.extend(files.iter().map(|file| file.file(code_page)));
    let mut mime = Vec::new();
    MimePart::new("multipart/mixed", parts).write_part(&mut mime);
    Some(mime)
}

fn number(input: &mut &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(input.split_off(..4)?.try_into().ok()?) as usize)
}

/// A value with its length before it, padded to four bytes.
fn sized<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(input)?;
    input.split_off(..length.next_multiple_of(4))?.get(..length)
}

impl<'a> Properties<'a> {
    /// MS-OXTNEF 2.1.3.4.
    fn read(&mut self, input: &mut &'a [u8]) -> Option<()> {
        for _ in 0..number(input)? {
            let tag = number(input)?;
            let (id, kind, is_list) = ((tag >> 16) as u16, (tag & 0xfff) as u16, tag & 0x1000 != 0);
            if id >= 0x8000 {
                // A named property: a GUID, and a number or a text.
                input.split_off(..16)?;
                if number(input)? == 0 {
                    number(input)?;
                } else {
                    sized(input)?;
                }
            }
            let size = match kind {
                1..=4 | 0x0a | 0x0b => Some(4),
                5..=7 | 0x14 | 0x40 => Some(8),
                0x48 => Some(16),
                OBJECT | 0x1e | UNICODE | 0x102 => None,
                _ => return None,
            };
            let count = if is_list || size.is_none() { number(input)? } else { 1 };
            for _ in 0..count {
                let value = match size {
                    Some(size) => input.split_off(..size)?,
                    None => sized(input)?,
                };
                if KNOWN.contains(&id) {
                    self.0.insert(id, (kind, if kind == OBJECT { value.get(16..)? } else { value }));
                }
            }
        }
        Some(())
    }

    fn text(&self, id: u16, code_page: usize) -> Option<String> {
        let &(kind, value) = self.0.get(&id)?;
        let text = match kind {
            UNICODE => String::from_utf16_lossy(&Vec::from_iter(
                value.as_chunks().0.iter().copied().map(u16::from_le_bytes),
            )),
            _ => decode(code_page, value),
        };
        Some(text.trim_end_matches('\0').to_owned()).filter(|text| !text.is_empty())
    }

    fn body(&self, code_page: usize) -> Vec<MimePart<'a>> {
        let of_html = self.0.get(&HTML_CODE_PAGE).and_then(|&(_, mut value)| number(&mut value));
        if let Some(html) = self.text(HTML, of_html.unwrap_or(code_page)) {
            return vec![MimePart::new("text/html", html)];
        }
        match self.0.get(&RTF).and_then(|(_, value)| rtf::decompress(value)) {
            Some(rtf) if rtf::wraps_html(&rtf) => vec![MimePart::new("text/html", rtf::text(&rtf))],
            Some(rtf) => vec![
                MimePart::new("text/plain", rtf::text(&rtf)),
                MimePart::new("application/rtf", rtf).attachment("message.rtf"),
            ],
            None => vec![MimePart::new("text/plain", self.text(BODY, code_page).unwrap_or_default())],
        }
    }

    fn file(&self, code_page: usize) -> MimePart<'a> {
        let line = |id| self.text(id, code_page).map(|text| text.replace(char::is_control, " "));
        let data = self.0.get(&DATA).map_or(&[][..], |(_, data)| data);
        // Text would have its line ends changed, and a multipart would have no boundary.
        let is_binary = |name: &String| {
            ["image/", "application/", "audio/", "video/"].iter().any(|kind| name.starts_with(kind))
        };
        let media_type = if data.starts_with(SIGNATURE) {
            "application/ms-tnef".to_owned()
        } else {
            line(MEDIA_TYPE).filter(is_binary).unwrap_or_else(|| "application/octet-stream".to_owned())
        };
        let part = MimePart::new(media_type, data)
            .attachment(line(LONG_NAME).or_else(|| line(NAME)).unwrap_or_default());
        match line(CONTENT_ID) {
            Some(id) => part.cid(id),
            None => part,
        }
    }
}
