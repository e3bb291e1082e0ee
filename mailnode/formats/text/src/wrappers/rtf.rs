//! The text of an RTF body, or the HTML that it encapsulates. MS-OXRTFCP, MS-OXRTFEX 2.2.3.

/// Bytes of compressed RTF. It expands at most eight times.
const MAX_BYTES: usize = 2 << 20;
const MAX_DEPTH: usize = 256;

/// Text in a Windows code page.
pub(super) fn decode(code_page: usize, text: &[u8]) -> String {
    crate::decode_charset(Some(&format!("cp{code_page}")), text).into_owned()
}

pub(super) fn decompress(data: &[u8]) -> Option<Vec<u8>> {
    // The library trusts the sizes in this header.
    let (header, content) = data.split_first_chunk::<16>().filter(|_| data.len() <= MAX_BYTES)?;
    if &header[8..12] == b"MELA" {
        return Some(content.to_vec());
    }
    if u32::from_le_bytes(header[4..8].try_into().ok()?) as usize > 8 * data.len() {
        return None;
    }
    Some(compressed_rtf::decompress_rtf(data).ok()?.chars().map(|c| c as u8).collect())
}

pub(super) fn wraps_html(rtf: &[u8]) -> bool {
    rtf.windows(10).take(200).any(|word| word == b"\\fromhtml1")
}

#[derive(Clone, Copy, Default)]
struct Group {
    /// Whether it is a table of fonts, a picture or the like.
    is_skipped: bool,
    /// Whether its text is only for readers that do not restore the HTML.
    is_rtf_only: bool,
    /// The characters that follow each `\u` for old readers.
    substitutes: i32,
}

/// The text of an RTF document, or the HTML that it encapsulates.
pub fn text(mut rtf: &[u8]) -> String {
    let (mut out, mut bytes, mut outer) = (Vec::<u16>::new(), Vec::new(), Vec::new());
    let (mut group, mut code_page, mut to_skip) = (Group { substitutes: 1, ..Group::default() }, 1252, 0);
    while let Some(&next) = rtf.split_off_first()
        && outer.len() < MAX_DEPTH
    {
        let (mut byte, mut unit) = (None, None);
        match next {
            b'{' => outer.push(group),
            b'}' => (group, to_skip) = (outer.pop().unwrap_or(group), 0),
            b'\r' | b'\n' | 0 => {}
            b'\\' => match control(&mut rtf) {
                (b"'", _) => {
                    byte = rtf
                        .split_off(..2)
                        .and_then(|hex| u8::from_str_radix(str::from_utf8(hex).ok()?, 16).ok())
                }
                (&[literal @ (b'\\' | b'{' | b'}')], _) => byte = Some(literal),
                (b"*" | b"fonttbl" | b"colortbl" | b"stylesheet" | b"info" | b"pict", _) => {
                    group.is_skipped = true
                }
                // These are displayed, although they are marked as optional.
                (b"footnote" | b"annotation" | b"shptxt", _) => {
                    (group.is_skipped, unit) = (false, Some(b' '.into()))
                }
                (b"htmltag", _) => (group.is_skipped, group.is_rtf_only) = (false, false),
                (b"htmlrtf", value) => group.is_rtf_only = value != Some(0),
                (b"ansicpg", Some(value)) => code_page = value as usize,
                (b"bin", Some(length)) => _ = rtf.split_off(..length as usize),
                (b"uc", Some(count)) => group.substitutes = count,
                (b"u", Some(value)) => (unit, to_skip) = (Some(value as u16), group.substitutes),
                (word, _) => unit = character(word).map(|c| c as u16),
            },
            other => byte = Some(other),
        }
        if byte.is_some() && to_skip > 0 {
            to_skip -= 1;
        } else if !group.is_skipped && !group.is_rtf_only {
            bytes.extend(byte);
            if unit.is_some() {
                out.extend(decode(code_page, &std::mem::take(&mut bytes)).encode_utf16().chain(unit));
            }
        }
    }
    String::from_utf16_lossy(&out) + &decode(code_page, &bytes)
}

/// Reads the control word or symbol after a backslash, with its parameter.
fn control<'a>(rtf: &mut &'a [u8]) -> (&'a [u8], Option<i32>) {
    let letters = rtf.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
    let word = rtf.split_off(..letters.max(1)).unwrap_or_default();
    if letters == 0 {
        return (word, None);
    }
    let digits = rtf
        .iter()
        .enumerate()
        .take_while(|&(at, byte)| byte.is_ascii_digit() || (at == 0 && *byte == b'-'))
        .count();
    let value = rtf.split_off(..digits).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    *rtf = rtf.strip_prefix(b" ").unwrap_or(rtf);
    (word, value)
}

fn character(word: &[u8]) -> Option<char> {
    Some(match word {
        b"par" | b"line" | b"row" | b"\n" | b"\r" => '\n',
        b"tab" | b"cell" => '\t',
        b"~" => '\u{a0}',
        b"_" => '-',
        b"bullet" => '•',
        b"endash" => '–',
        b"emdash" => '—',
        b"lquote" => '‘',
        b"rquote" => '’',
        b"ldblquote" => '“',
        b"rdblquote" => '”',
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_encapsulated_html_are_restored() {
        let rtf = r"{\rtf1\ansicpg1251{\fonttbl{\f0 Arial;}}\b \'c4\'e0\b0\par 5\u8364?\{{\*\x y}}";
        assert_eq!(text(&decompress(&compressed_rtf::compress_rtf(rtf).unwrap()).unwrap()), "Да\n5€{");
        let html = br"{\rtf1\fromhtml1{\*\htmltag8 <b>}\htmlrtf x\htmlrtf0 Hi{\*\htmltag8 </b>}}";
        assert!(wraps_html(html));
        assert_eq!(text(html), "<b>Hi</b>");
    }
}
