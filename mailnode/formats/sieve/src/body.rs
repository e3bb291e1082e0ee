//! The parts of a message that `body` compares. RFC 5173.

use std::ops::ControlFlow;

use mail_parser::decoders::html::add_html_token;
use quorumail_message::mime::{self, Content, Part};
use quorumail_text::{decode_charset, decode_header, labelled_part_text, part_text, read_pieces, unwrapped};

use crate::{limits::MAX_BODY_BYTES, strings::truncated};

/// No word continues across the start or the end of these HTML elements.
const BLOCKS: [&str; 16] =
    ["blockquote", "dd", "div", "dt", "h1", "h2", "h3", "h4", "h5", "h6", "hr", "li", "p", "pre", "td", "th"];

/// The undecoded body. RFC 5173 4: a message without the empty line has none.
pub(crate) fn raw(message: &[u8]) -> Vec<String> {
    mime::header_end(message).map(|start| text_of(&message[start..])).into_iter().collect()
}

/// The decoded parts of these types. With `as_text`, HTML loses its markup.
pub(crate) fn content(message: &[u8], types: &[String], as_text: bool) -> Vec<String> {
    content_by(|message, part| part_text(message, part).into_owned(), message, types, as_text)
}

type Decoder = fn(&[u8], &Part) -> String;

fn content_by(decode: Decoder, message: &[u8], types: &[String], as_text: bool) -> Vec<String> {
    if mime::header_end(message).is_none() {
        return Vec::new();
    }
    let root = mime::walk(message);
    let (mut texts, mut room, mut open) = (Vec::new(), MAX_BODY_BYTES, vec![&root]);
    while let Some(part) = open.pop().filter(|_| room > 0) {
        match &part.content {
            Content::Multipart(parts) => open.extend(parts.iter().rev()),
            Content::Message(inner) => open.push(inner),
            Content::Leaf => {}
        }
        if !types.iter().any(|wanted| has_type(part, wanted)) {
            continue;
        }
        for text in own_texts(decode, message, part) {
            let text = truncated(&text, room);
            room -= text.len();
            let is_html = as_text && part.content_type.is("text", "html");
            texts.push(if is_html { without_markup(text) } else { text.to_owned() });
        }
    }
    texts
}

/// Each of [`text`] also on one line, so that a phrase is found wherever the sender's client has wrapped it.
pub(crate) fn with_joined_lines(message: &[u8]) -> Vec<String> {
    let mut texts = text(message);
    let wrapped = texts.iter().filter(|text| text.trim().contains('\n'));
    let joined: Vec<String> = wrapped.map(|text| unwrapped(text)).collect();
    texts.extend(joined);
    texts
}

/// The text parts as a person sees them.
fn text(message: &[u8]) -> Vec<String> {
    let (mut texts, mut room) = (Vec::new(), MAX_BODY_BYTES);
    if mime::header_end(message).is_none() {
        return texts;
    }
    read_pieces(message, |piece| {
        // A transfer encoding takes at most three octets for one.
        if let Some(visible) = has_type(piece.part, "text").then(|| piece.visible(4 * room)).flatten() {
            let text = match piece.is_html() {
                true => {
                    unwrapped(&visible.text.replace('\u{a0}', " ").replace('\u{ad}', "")).trim().to_owned()
                }
                false => visible.text,
            };
            let text = truncated(&text, room);
            room -= text.len();
            texts.push(text.to_owned());
        }
        if room > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    texts
}

/// For a mail rule: the [`text`], the source between the tags, which includes what is not displayed, and the subjects
/// of attached messages.
pub(crate) fn with_attached_subjects(message: &[u8]) -> Vec<String> {
    let mut texts = content_by(labelled_part_text, message, &["text".to_owned()], true);
    let visible: Vec<String> = text(message).into_iter().filter(|text| !texts.contains(text)).collect();
    texts.extend(visible);
    for header in content(message, &["message".to_owned()], false) {
        texts.extend(mime::field(header.as_bytes(), "Subject").map(|value| decode_header(&value)));
    }
    texts
}

/// RFC 5173 5.2: an empty type matches all, and one without a subtype all of its subtypes.
fn has_type(part: &Part, wanted: &str) -> bool {
    match wanted.split_once('/') {
        Some((kind, subtype)) => part.content_type.is(kind, subtype),
        None => wanted.is_empty() || part.content_type.kind.eq_ignore_ascii_case(wanted.as_bytes()),
    }
}

/// RFC 5173 5.2: of a multipart its prologue and epilogue, and of an attached message its header.
fn own_texts(decode: Decoder, message: &[u8], part: &Part) -> Vec<String> {
    match &part.content {
        Content::Leaf => vec![decode(message, part)],
        Content::Message(inner) => vec![text_of(&message[inner.header.clone()])],
        Content::Multipart(parts) => {
            let range = |start: usize, end: usize| message.get(start..end).unwrap_or_default();
            let before =
                range(part.body.start, parts.first().map_or(part.body.end, |first| first.header.start));
            let after = range(parts.last().map_or(part.body.end, |last| last.body.end), part.body.end);
            // Both ranges include a delimiter line.
            let is_line_end = |byte: &u8| *byte == b'\n';
            let prologue = before.trim_ascii_end().rsplitn(2, is_line_end).nth(1);
            let epilogue = after.trim_ascii_start().splitn(2, is_line_end).nth(1);
            [prologue, epilogue].into_iter().flatten().map(text_of).collect()
        }
    }
}

fn text_of(octets: &[u8]) -> String {
    decode_charset(None, &octets[..octets.len().min(MAX_BODY_BYTES)]).into_owned()
}

fn without_markup(html: &str) -> String {
    let mut pieces = html.split('<');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    let mut ends_word = false;
    for piece in pieces {
        let (tag, after) = piece.split_once('>').unwrap_or(("", piece));
        let name = tag.split_ascii_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        match name.trim_end_matches('/') {
            "script" | "style" => continue,
            "br" | "p" | "div" | "li" | "td" | "tr" => text.push(' '),
            name => ends_word |= BLOCKS.contains(&name.trim_start_matches('/')),
        }
        if !after.is_empty() && std::mem::take(&mut ends_word) && !text.ends_with(' ') {
            text.push(' ');
        }
        text.push_str(after);
    }
    decode_references(&text).replace('\u{a0}', " ").replace('\u{ad}', "")
}

/// Decodes named and numeric character references, each once. HTML standard 13.1.4.
fn decode_references(text: &str) -> String {
    let (mut decoded, mut done) = (String::with_capacity(text.len()), 0);
    for (start, _) in text.match_indices('&') {
        let after_name =
            text[start + 1..].trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '#');
        if let Some(rest) = after_name.strip_prefix(';') {
            decoded.push_str(&text[done..start]);
            done = text.len() - rest.len();
            add_html_token(&mut decoded, &text.as_bytes()[start..done], false);
        }
    }
    decoded + &text[done..]
}
