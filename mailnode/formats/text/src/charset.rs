//! Conversion from a MIME charset to UTF-8. A label is believed unless the octets contradict it.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, ISO_2022_JP, REPLACEMENT, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use mail_parser::decoders::charsets::charset_decoder;

use crate::legacy_charsets;

/// Octets from which a charset is detected.
const DETECTED_BYTES: usize = 16 << 10;
/// With fewer octets beyond ASCII, a guess is less often right than Windows-1252.
const MIN_DETECTED: usize = 3;
/// Octets at the start of HTML in which `<meta>` is looked for.
const META_BYTES: usize = 4096;
/// Text in a Latin script has at most this many letters beyond ASCII in a row.
const MAX_LATIN_RUN: usize = 3;
/// A label is given up if more than one in so many characters beyond ASCII are invalid.
const TOLERATED: usize = 8;

/// Decodes text. The charset is detected if the label is missing, unknown or impossible for these octets.
pub fn decode_charset<'a>(charset: Option<&str>, octets: &'a [u8]) -> Cow<'a, str> {
    declared(charset.unwrap_or_default(), octets).unwrap_or_else(|| undeclared(octets))
}

/// Like [`decode_charset`] for the content of a part. HTML may name its charset itself. Also returns whether the label
/// was right.
pub fn decode_content<'a>(charset: Option<&str>, is_html: bool, octets: &'a [u8]) -> (Cow<'a, str>, bool) {
    let label = charset.unwrap_or_default();
    if let Some(text) = declared(label, octets) {
        let is_right = !text.contains(char::REPLACEMENT_CHARACTER) || text.as_bytes() == octets;
        return (text, is_right);
    }
    let by_meta = is_html.then(|| declared(meta_charset(octets)?, octets)).flatten();
    let is_right = is_unlabelled(&canonical(label)) && str::from_utf8(octets).is_ok();
    (by_meta.unwrap_or_else(|| undeclared(octets)), is_right)
}

fn is_unlabelled(name: &str) -> bool {
    matches!(name, "" | "us-ascii" | "ascii" | "ansi_x3.4-1968")
}

/// Labels that mail programs write and the Encoding Standard lacks become ones that it has.
fn canonical(label: &str) -> String {
    let label = label.trim_matches(|c: char| c.is_whitespace() || "\"';,".contains(c)).to_ascii_lowercase();
    let label = label.strip_prefix("3d").unwrap_or(&label).trim_matches('"');
    let prefixes =
        ["x-windows-", "windows-", "windows", "win-", "x-cp", "cp-", "cp", "ms-", "ms", "ibm-", "ibm"];
    let code_page = prefixes.iter().find_map(|prefix| label.strip_prefix(prefix)?.parse::<u32>().ok());
    match (code_page, label) {
        (Some(932 | 943), _) => "shift_jis".into(),
        (Some(936 | 54936), _) | (_, "euc-cn") => "gb18030".into(),
        (Some(949), _) | (_, "uhc" | "ks_c_5601") => "euc-kr".into(),
        (Some(950), _) => "big5".into(),
        (Some(51932), _) | (_, "eucjp" | "eucjp-ms" | "eucjp-win") => "euc-jp".into(),
        (Some(50220..=50222), _) => "iso-2022-jp".into(),
        (Some(50225), _) => "iso-2022-kr".into(),
        (Some(20866), _) => "koi8-r".into(),
        (Some(65000), _) | (_, "unicode-1-1-utf-7") => "utf-7".into(),
        (Some(65001), _) => "utf-8".into(),
        (Some(page @ (850 | 852 | 866)), _) => format!("ibm{page}"),
        (Some(page @ 28591..=28605), _) => format!("iso-8859-{}", page - 28590),
        (Some(page @ (874 | 1250..=1258)), _) => format!("windows-{page}"),
        _ => label.into(),
    }
}

/// `None` if the label says nothing, or cannot be true.
fn declared<'a>(label: &str, octets: &'a [u8]) -> Option<Cow<'a, str>> {
    let name = canonical(label);
    if is_unlabelled(&name) {
        return None;
    }
    if let Some(text) = legacy_charsets::decode(&name, octets) {
        return Some(text.into());
    }
    let name = if name.starts_with("iso-2022-jp") { "iso-2022-jp" } else { &name };
    let Some(encoding) = Encoding::for_label(name.as_bytes()).filter(|found| *found != REPLACEMENT) else {
        return charset_decoder(name.as_bytes()).map(|decode| decode(octets).into());
    };
    if [UTF_16BE, UTF_16LE].contains(&encoding) {
        return utf16(name, encoding, octets);
    }
    // Text in another charset is hardly ever valid UTF-8 as well.
    if encoding != UTF_8 && !octets.is_ascii() && str::from_utf8(octets).is_ok_and(|text| text.len() > 4) {
        return None;
    }
    if encoding != ISO_2022_JP && is_japanese(octets) {
        return None;
    }
    let (text, _, has_errors) = encoding.decode(octets);
    (!has_errors || is_mostly_valid(&text)).then_some(text)
}

fn utf16<'a>(name: &str, labelled: &'static Encoding, octets: &'a [u8]) -> Option<Cow<'a, str>> {
    let start = &octets[..octets.len().min(DETECTED_BYTES)];
    // In UTF-16, a space and a line end have a zero octet.
    if Encoding::for_bom(start).is_none() && start.ends_with(b"\n") && !start.contains(&0) {
        return None;
    }
    let zeros = |parity: usize| start.iter().skip(parity).step_by(2).filter(|octet| **octet == 0).count();
    let encoding = if name == "utf-16" && zeros(0) > zeros(1) { UTF_16BE } else { labelled };
    Some(encoding.decode(octets).0)
}

/// A last character that is cut short does not count.
fn is_mostly_valid(text: &str) -> bool {
    let text = text.strip_suffix(char::REPLACEMENT_CHARACTER).unwrap_or(text);
    let invalid = text.matches(char::REPLACEMENT_CHARACTER).count();
    invalid * TOLERATED <= text.chars().filter(|c| !c.is_ascii()).count()
}

/// Whether it has the escape sequences of ISO-2022-JP.
pub(crate) fn is_japanese(octets: &[u8]) -> bool {
    let mut escapes = memchr::memchr_iter(0x1b, octets);
    escapes.any(|at| matches!(octets[at + 1..], [b'$', b'B' | b'@', ..])) && octets.is_ascii()
}

fn undeclared(octets: &[u8]) -> Cow<'_, str> {
    if let Some((encoding, _)) = Encoding::for_bom(octets) {
        return encoding.decode(octets).0;
    }
    if is_japanese(octets) {
        return ISO_2022_JP.decode(octets).0;
    }
    if let Ok(text) = str::from_utf8(octets) {
        return text.into();
    }
    // A list or a gateway may have added text in another charset, so what is UTF-8 stays UTF-8.
    let runs = || octets.split(u8::is_ascii).filter(|run| !run.is_empty());
    let is_utf8 = |octets: &[u8]| str::from_utf8(octets).is_ok();
    if runs().any(is_utf8)
        && runs().all(|run| run.len() <= MAX_LATIN_RUN || is_mostly_valid(&String::from_utf8_lossy(run)))
    {
        return with_stray_latin(octets).into();
    }
    let lines = || octets.split_inclusive(|octet| *octet == b'\n');
    let foreign: Vec<u8> =
        lines().filter(|line| !is_utf8(line)).flatten().copied().take(8 * DETECTED_BYTES).collect();
    let (encoding, mut out) = (detect(&foreign), String::with_capacity(octets.len()));
    for line in lines() {
        out.push_str(
            &str::from_utf8(line).map_or_else(|_| encoding.decode_without_bom_handling(line).0, Cow::from),
        );
    }
    out.into()
}

/// Decodes text strictly by its label, as many mail programs do. A sender must not be able to hide from a rule what
/// those display.
pub(crate) fn as_labelled<'a>(charset: Option<&str>, octets: &'a [u8]) -> Cow<'a, str> {
    let name = charset.unwrap_or_default().trim().to_ascii_lowercase();
    match charset_decoder(name.as_bytes()).filter(|_| !is_unlabelled(&name)) {
        _ if matches!(&*name, "utf-8" | "utf8") => String::from_utf8_lossy(octets),
        Some(decode) => decode(octets).into(),
        None => with_stray_latin(octets).into(),
    }
}

/// UTF-8 in which the invalid octets are Windows-1252.
fn with_stray_latin(octets: &[u8]) -> String {
    let mut out = String::with_capacity(octets.len());
    for chunk in octets.utf8_chunks() {
        out.extend([chunk.valid(), &WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0]);
    }
    out
}

/// Whether text in the charset of this label can be decoded.
pub fn is_known_charset(label: &str) -> bool {
    is_unlabelled(&canonical(label)) || declared(label, b"").is_some()
}

/// The likeliest charset of octets that are not UTF-8.
pub(crate) fn detect(octets: &[u8]) -> &'static Encoding {
    let first = Encoding::ascii_valid_up_to(octets);
    let sample = &octets[first.saturating_sub(64)..octets.len().min(first + DETECTED_BYTES)];
    if sample.iter().filter(|octet| !octet.is_ascii()).count() < MIN_DETECTED {
        return WINDOWS_1252;
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    // The sample may end within a character.
    detector.feed(sample, false);
    detector.guess(None, Utf8Detection::Deny)
}

/// The charset of `<meta charset=…>`, or of the Content-Type in a `<meta>`.
fn meta_charset(html: &[u8]) -> Option<&str> {
    let start = html[..html.len().min(META_BYTES)].to_ascii_lowercase();
    memchr::memmem::find_iter(&start, b"<meta").find_map(|from| {
        let end = from + memchr::memchr(b'>', &start[from..])?;
        let value = &html[from + memchr::memmem::find(&start[from..end], b"charset")? + "charset".len()..end];
        let mut words = value.split(|octet| b"=\"'/; \t\r\n".contains(octet));
        let label = str::from_utf8(words.find(|word| !word.is_empty())?).ok()?;
        // HTML standard 13.2.3.2: a tag that could be read is not in UTF-16.
        Some(label).filter(|label| !label.to_ascii_lowercase().starts_with("utf-16") && *label != "unicode")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(charset: &str, text: &str) -> Vec<u8> {
        Encoding::for_label(charset.as_bytes()).unwrap().encode(text).0.into_owned()
    }

    #[test]
    fn declared_and_undeclared_charsets_are_decoded() {
        assert_eq!(decode_charset(Some("ISO-8859-1"), b"K\xf6ln"), "Köln");
        assert_eq!(decode_charset(Some("koi8-r"), b"\xcd\xc9\xd2"), "мир");
        assert_eq!(decode_charset(Some("iso-2022-jp"), b"\x1b$BF|K\\\x1b(B"), "日本");
        assert_eq!(decode_charset(Some("us-ascii"), "Köln".as_bytes()), "Köln");
        assert_eq!(decode_charset(Some("x-unknown"), b"K\xf6ln \xe2\x82\xac"), "Köln €");
        assert_eq!(decode_charset(None, b"\x80"), "€");
    }

    #[test]
    fn the_labels_of_real_mail_programs_are_known() {
        for (label, charset, text) in [
            ("cp932", "shift_jis", "①会議"),
            ("CP949", "euc-kr", "회의"),
            ("ks_c_5601-1987", "euc-kr", "회의"),
            ("cp950", "big5", "會議"),
            ("cp874", "windows-874", "ประชุม"),
            ("iso-2022-jp-2", "iso-2022-jp", "会議"),
            ("\"Windows1251\"", "windows-1251", "да"),
        ] {
            assert_eq!(decode_content(Some(label), false, &encoded(charset, text)), (text.into(), true));
        }
    }

    #[test]
    fn a_missing_or_impossible_label_is_detected() {
        for (charset, text) in [
            ("shift_jis", "明日の会議は午後三時からです。"),
            ("iso-2022-jp", "明日の会議"),
            ("euc-kr", "내일 회의는 오후 세 시입니다."),
            ("gbk", "明天的会议在下午三点开始。"),
            ("windows-1251", "Встреча завтра в три часа."),
            ("windows-1252", "Grüße aus Köln, schöne Woche"),
            ("utf-8", "Grüße aus Köln"),
        ] {
            for label in [None, Some("us-ascii"), Some("utf-8"), Some("unknown-8bit")] {
                assert_eq!(decode_charset(label, &encoded(charset, text)), text, "{label:?}");
            }
        }
        assert_eq!(decode_charset(Some("iso-8859-1"), "Köln".as_bytes()), "Köln");
        assert_eq!(decode_charset(Some("utf-16"), b"plain\r\n"), "plain\r\n");
        assert_eq!(decode_charset(Some("utf-16"), b"\0a\0b"), "ab");
        assert_eq!(decode_charset(Some("utf-8"), &"Köln €".as_bytes()[..8]), "Köln \u{fffd}");
    }

    #[test]
    fn text_in_another_charset_that_was_added_to_utf8_spoils_nothing() {
        for (charset, footer) in
            [("windows-1252", "© ACME® Größe"), ("windows-1251", "\nВстреча завтра в три часа.")]
        {
            let mixed = ["Danke schön ".as_bytes(), &encoded(charset, footer)].concat();
            assert_eq!(decode_charset(Some("utf-8"), &mixed), format!("Danke schön {footer}"));
        }
    }

    #[test]
    fn html_may_name_its_own_charset() {
        for meta in [
            "<META charset='koi8-r'>",
            "<meta http-equiv=Content-Type content=\"text/html; charset=koi8-r\">",
        ] {
            let html = [meta.as_bytes(), b"\xc4\xc1"].concat();
            assert!(decode_content(None, true, &html).0.ends_with("да"));
            assert!(decode_content(Some("iso-8859-1"), true, &html).0.ends_with("ÄÁ"));
        }
    }
}
