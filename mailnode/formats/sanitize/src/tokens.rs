//! Splits HTML into tags and text in linear time, close to the tokenizer of the HTML standard (13.2.5).
//!
//! Safety does not depend on agreeing with a browser: what is built from these tokens is parsed again by ammonia.

/// Most attributes of a tag that are kept. html5ever compares each with all before it.
const MAX_ATTRIBUTES: usize = 32;
/// Elements whose content is not markup.
const RAW_TEXT: [&str; 8] = ["script", "style", "title", "textarea", "xmp", "iframe", "noembed", "noframes"];

/// Character references are not decoded. Names are in lower case.
pub(crate) enum Token<'a> {
    Text(&'a str),
    Start(Tag<'a>),
    End(String),
    /// The content of a `<style>` element. That of other raw text elements is skipped.
    StyleSheet(&'a str),
}

pub(crate) struct Tag<'a> {
    pub(crate) name: String,
    pub(crate) attributes: Vec<(String, &'a str)>,
    pub(crate) is_self_closing: bool,
}

impl<'a> Tag<'a> {
    pub(crate) fn attribute(&self, name: &str) -> Option<&'a str> {
        self.attributes.iter().find(|(known, _)| known == name).map(|(_, value)| *value)
    }
}

/// An iterator over the tokens of the remaining HTML. Comments and declarations are skipped.
pub(crate) struct Tokens<'a>(pub(crate) &'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        loop {
            match self.0.as_bytes() {
                [] => return None,
                [b'<', b'!', b'-', b'-', ..] => self.skip_past("-->"),
                [b'<', b'/', letter, ..] if letter.is_ascii_alphabetic() => {
                    self.advance(2);
                    return Some(Token::End(self.tag()?.name));
                }
                [b'<', b'!' | b'?' | b'/', ..] => self.skip_past(">"),
                [b'<', letter, ..] if letter.is_ascii_alphabetic() => {
                    self.advance(1);
                    let tag = self.tag()?;
                    if !RAW_TEXT.contains(&tag.name.as_str()) {
                        return Some(Token::Start(tag));
                    }
                    // XHTML templates have `<title/>`, which would swallow the message.
                    let content = if tag.is_self_closing { "" } else { self.raw_text(&tag.name) };
                    if tag.name == "style" {
                        return Some(Token::StyleSheet(content));
                    }
                }
                [_, rest @ ..] => {
                    let length = rest.iter().position(|byte| *byte == b'<').unwrap_or(rest.len());
                    return Some(Token::Text(self.advance(1 + length)));
                }
            }
        }
    }
}

impl<'a> Tokens<'a> {
    fn advance(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }

    fn until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.advance(self.0.find(is_end).unwrap_or(self.0.len()))
    }

    fn skip_past(&mut self, end: &str) {
        self.0 = self.0.split_once(end).map_or("", |(_, rest)| rest);
    }

    fn skip(&mut self, expected: char) -> bool {
        self.0.strip_prefix(expected).map(|rest| self.0 = rest).is_some()
    }

    /// Reads from a tag's name to its end. `None`: the input ends first.
    fn tag(&mut self) -> Option<Tag<'a>> {
        let ends_name = |c: char| c.is_ascii_whitespace() || c == '/' || c == '>';
        let name = self.until(ends_name).to_ascii_lowercase();
        let mut attributes = Vec::new();
        loop {
            let is_self_closing = self.until(|c| !c.is_ascii_whitespace() && c != '/').ends_with('/');
            if self.skip('>') {
                return Some(Tag { name, attributes, is_self_closing });
            }
            if self.0.is_empty() {
                return None;
            }
            let attribute = self.until(|c| ends_name(c) || c == '=');
            self.0 = self.0.trim_ascii_start();
            let value = if self.skip('=') { self.value() } else { "" };
            if attributes.len() < MAX_ATTRIBUTES {
                attributes.push((attribute.to_ascii_lowercase(), value));
            }
        }
    }

    fn value(&mut self) -> &'a str {
        self.0 = self.0.trim_ascii_start();
        for quote in ['"', '\''] {
            if self.skip(quote) {
                let value = self.until(|c| c == quote);
                self.skip(quote);
                return value;
            }
        }
        self.until(|c| c.is_ascii_whitespace() || c == '>')
    }

    /// Reads up to the end tag of `name`.
    fn raw_text(&mut self, name: &str) -> &'a str {
        let rest = self.0;
        let is_end = |at: &usize| {
            let candidate = rest.as_bytes().get(at + 2..at + 2 + name.len());
            candidate.is_some_and(|candidate| candidate.eq_ignore_ascii_case(name.as_bytes()))
        };
        self.advance(rest.match_indices("</").map(|(at, _)| at).find(is_end).unwrap_or(rest.len()))
    }
}
