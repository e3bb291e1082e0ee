//! A property test: search finds each word that webmail displays, and none that is only markup.

use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
use quorumail_text::{Scope, Searchable, TextKey, read_pieces, unwrap_message};

use super::render::render;

/// A label, the charset that it stands for, and words in it. Without a label the charset must be detected.
const CHARSETS: [(&str, &str, &str); 10] = [
    ("utf-8", "utf-8", "Müller O’Brien R&D 4711 会議 회의 ประชุม"),
    ("iso-8859-1", "windows-1252", "Müller Größe café 4711"),
    ("iso-8859-1", "utf-8", "Müller Größe"),
    ("koi8-r", "koi8-r", "встреча завтра"),
    ("cp932", "shift_jis", "会議 明日 表示"),
    ("iso-2022-jp", "iso-2022-jp", "会議 明日"),
    ("", "iso-2022-jp", "会議 明日"),
    ("cp949", "euc-kr", "회의 내일"),
    ("cp950", "big5", "會議 功能"),
    ("cp874", "windows-874", "ประชุม พรุ่งนี้"),
];
/// What may stand between two words of HTML. Each `zq…` is only markup.
const MARKUP: [&str; 11] = [
    " ",
    "\r\n",
    "&nbsp;",
    "<br class=zqclass>",
    "</p><p align=\"zqalign\" style='color:zqcolor'>",
    "<table><tr><td title='a>zqtitle'></table>",
    " <!--[if mso]><xml>zqoffice</xml><![endif]-->",
    " <style>.zqrule{}</style>",
    " <script>zqscript()</script>",
    " <svg><desc>zqsvg</desc></svg>",
    " <img src=\"https://zqimage.example/\">",
];

/// Writes a word in HTML: as it is, with character references, or across two elements.
fn in_html(word: &str, style: u8) -> String {
    let (first, rest) = word.split_at(word.ceil_char_boundary(1));
    match style {
        0 => word.replace('&', "&amp;"),
        1 => word.chars().map(|c| format!("&#{};", u32::from(c))).collect(),
        2 => word.replace('&', "&amp;").replace('ü', "&uuml;").replace('é', "&eacute"),
        _ => format!("<b>{first}</b><span lang=zqlang>{}</span>", rest.replace('&', "&amp;")),
    }
}

fn encoded(encoding: &str, octets: &[u8]) -> Vec<u8> {
    use base64::Engine as _;
    let lines: Vec<String> = match encoding {
        "base64" => {
            octets.chunks(57).map(|line| base64::prelude::BASE64_STANDARD.encode(line) + "\r\n").collect()
        }
        "quoted-printable" => octets
            .chunks(25)
            .map(|line| line.iter().map(|octet| format!("={octet:02X}")).collect::<String>() + "=\r\n")
            .collect(),
        _ => return octets.to_vec(),
    };
    lines.concat().into_bytes()
}

fn part(content_type: &str, encoding: &str, content: &[u8]) -> Vec<u8> {
    let header = format!("Content-Type: {content_type}\r\nContent-Transfer-Encoding: {encoding}\r\n\r\n");
    [header.into_bytes(), encoded(encoding, content)].concat()
}

/// CMS SignedData with indefinite lengths.
fn signed(content: &[u8]) -> Vec<u8> {
    let start = b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x80\x30\x80\x02\x01\x01\x31\x00\
        \x30\x80\x06\x01\x00\xa0\x80\x04\x84";
    [start, &(content.len() as u32).to_be_bytes()[..], content].concat()
}

/// TNEF with one MAPI property, the HTML body in UTF-8.
fn winmail(html: &str) -> Vec<u8> {
    let number = |value: usize| (value as u32).to_le_bytes();
    let padding = vec![0; html.len().next_multiple_of(4) - html.len()];
    let numbers = [2, 0x3fde_0003, 65001, 0x1013_0102, 1, html.len()].map(number);
    let properties = [numbers.as_flattened(), html.as_bytes(), &padding].concat();
    [&b"\x78\x9f\x3e\x22\0\0\x01"[..], &number(0x9003), &number(properties.len()), &properties, b"\0\0"]
        .concat()
}

/// The text of the documents that webmail displays for a message and for its wrappers, by a reader of its own.
fn displayed(message: &[u8]) -> String {
    let html = render(message, "a", "b", false).0.html;
    let mut text = String::new();
    for piece in html.split_once("<body>").unwrap().1.split('<').skip(1) {
        // A value may have a `>`, but no quotation mark.
        let mut is_quoted = false;
        let end = piece.find(|c| (is_quoted ^= c == '"', c == '>' && !is_quoted).1).unwrap();
        let is_inline =
            ["b", "span"].contains(&piece[..end].trim_start_matches('/').split(' ').next().unwrap());
        text.extend([if is_inline { "" } else { " " }, &piece[end + 1..]]);
    }
    let wrapped = read_pieces(message, |piece| match unwrap_message(&piece.content()) {
        Some(inner) => std::ops::ControlFlow::Break(displayed(&inner)),
        None => std::ops::ControlFlow::Continue(()),
    });
    text.replace("&nbsp;", " ").replace("&amp;", "&") + " " + &wrapped.unwrap_or_default()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, rng_seed: RngSeed::Fixed(106), ..ProptestConfig::default() })]

    #[test]
    fn search_finds_what_is_displayed_and_no_markup(
        (label, charset, vocabulary) in select(&CHARSETS[..]),
        choices in vec((0..7usize, 0..4u8, select(&MARKUP[..])), 1..8),
        is_html: bool,
        encoding in select(&["8bit", "base64", "quoted-printable"][..]),
        wrapper in select(&["none", "mixed", "signed", "winmail"][..]),
    ) {
        let vocabulary: Vec<&str> = vocabulary.split(' ').collect();
        let words: Vec<&str> = choices.iter().map(|(word, ..)| vocabulary[word % vocabulary.len()]).collect();
        let pieces = words.iter().zip(&choices).map(|(word, (_, style, markup))| in_html(word, *style) + markup);
        let html = format!("<html><head><title>zqhead</title></head><body>{}", pieces.collect::<String>());
        let (subtype, source) = if is_html { ("html", html.clone()) } else { ("plain", words.join(" \r\n")) };
        let octets = encoding_rs::Encoding::for_label(charset.as_bytes()).unwrap().encode(&source).0;
        let body = part(&format!("text/{subtype}; charset=\"{label}\""), encoding, &octets);
        let message = match wrapper {
            "mixed" => part("multipart/mixed; boundary=b", "8bit", &[b"--b\r\n", &body[..], b"\r\n--b--"].concat()),
            "signed" => part("application/pkcs7-mime", "base64", &signed(&body)),
            "winmail" => part("application/ms-tnef", "base64", &winmail(&html)),
            _ => body,
        };

        let (shown, text) = (displayed(&message), Searchable::of(&message));
        prop_assert_eq!(&shown.split_whitespace().collect::<Vec<_>>(), &words);
        let finds = |needle: &str| {
            let key = TextKey::new(Scope::Body, needle);
            [key.clone(), key.ignoring_accents()].map(|key| key.matches(b"", Some(&text)) == Some(true))
        };
        for word in &words {
            prop_assert_eq!(finds(word), [true; 2], "{} in {:?}", word, text);
        }
        prop_assert_eq!(finds("zq"), [false; 2], "{:?}", text);
    }
}
