//! The text of an HTML document as a reader sees it, from the same tokens as the displayed document.
//!
//! Text that only a style sheet hides counts as visible: lists of messages show it as the preview.

use crate::{
    outline::HIDDEN,
    policy::BLOCKS,
    references::push_resolved,
    tokens::{Tag, Token, Tokens},
};

/// Elements with an empty line before and after.
const PARAGRAPHS: [&str; 11] = ["p", "h1", "h2", "h3", "h4", "h5", "h6", "pre", "table", "ul", "ol"];

/// The words of a document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Visible {
    /// Its text, with the white space of the source. Each block and table cell adds white space too.
    pub text: String,
    /// The addresses of its links and the descriptions of its images, one on each line.
    pub extras: String,
}

/// The tokens without the elements that are not displayed.
fn displayed(html: &str) -> impl Iterator<Item = Token<'_>> {
    let mut tokens = Tokens(html);
    std::iter::from_fn(move || {
        loop {
            match tokens.next()? {
                Token::Start(tag) if HIDDEN.contains(&tag.name.as_str()) && !tag.is_self_closing => {
                    tokens.find(|token| matches!(token, Token::End(name) if *name == tag.name));
                }
                token => return Some(token),
            }
        }
    })
}

impl Visible {
    /// Reads a document in linear time.
    pub fn of(html: &str) -> Self {
        let (mut text, mut extras) = (String::new(), String::new());
        for token in displayed(html) {
            let name = match &token {
                Token::Text(source) => {
                    push_resolved(&mut text, source, false);
                    continue;
                }
                Token::StyleSheet(_) => continue,
                Token::Start(tag) => {
                    if let Some(value) = extra(tag).filter(|value| !value.is_empty()) {
                        push_resolved(&mut extras, value, true);
                        extras.push('\n');
                    }
                    &tag.name
                }
                Token::End(name) => name,
            };
            match name.as_str() {
                "br" => text.push('\n'),
                name if BLOCKS.contains(&name) && !text.ends_with(" \n") => text.push_str(" \n"),
                _ => {}
            }
        }
        Self { text, extras }
    }
}

fn extra<'a>(tag: &Tag<'a>) -> Option<&'a str> {
    match tag.name.as_str() {
        "a" => tag.attribute("href").filter(|address| !address.starts_with('#')),
        "img" => tag.attribute("alt"),
        _ => None,
    }
}

/// A document as plain text for people: with paragraphs, `-` before the items of a list, `>` before quoted lines, and
/// the address of a web link after its text.
pub fn plain_text(html: &str) -> String {
    let mut layout = Layout::default();
    for token in displayed(html) {
        match token {
            Token::Text(source) => layout.push_text(source),
            Token::Start(tag) if tag.name == "a" => layout.start_link(&tag),
            Token::Start(tag) => layout.boundary(&tag.name, true),
            Token::End(name) => layout.boundary(&name, false),
            Token::StyleSheet(_) => {}
        }
    }
    layout.mark_quotation();
    layout.text
}

#[derive(Default)]
struct Layout {
    text: String,
    is_preformatted: bool,
    /// The address of the open link, and where its text starts.
    link: Option<(String, usize)>,
    /// The number of open quotations, and where the text of the outermost starts.
    quotations: (usize, usize),
}

impl Layout {
    fn push_text(&mut self, source: &str) {
        if self.is_preformatted {
            return push_resolved(&mut self.text, source, false);
        }
        for (position, word) in source.split(|c: char| c.is_ascii_whitespace()).enumerate() {
            if position > 0 && !(self.text.is_empty() || self.text.ends_with([' ', '\n'])) {
                self.text.push(' ');
            }
            push_resolved(&mut self.text, word, false);
        }
    }

    fn start_link(&mut self, tag: &Tag<'_>) {
        let mut address = String::new();
        push_resolved(&mut address, tag.attribute("href").unwrap_or_default().trim(), true);
        let is_web = address.starts_with("https://") || address.starts_with("http://");
        self.link = is_web.then_some((address, self.text.len()));
    }

    fn boundary(&mut self, name: &str, is_start: bool) {
        match name {
            "br" => self.text.push('\n'),
            "td" | "th" => self.push_text(" "),
            "a" => {
                let link = self.link.take().filter(|(address, from)| !self.text[*from..].contains(address));
                self.text.extend(link.map(|(address, _)| format!(" <{address}>")));
            }
            "blockquote" => {
                let (open, from) = self.quotations;
                if !is_start && open == 1 {
                    self.mark_quotation();
                }
                self.text.push_str("\n\n");
                let from = if open == 0 { self.text.len() } else { from };
                self.quotations = (if is_start { open + 1 } else { open.saturating_sub(1) }, from);
            }
            name if PARAGRAPHS.contains(&name) => {
                self.text.push_str("\n\n");
                self.is_preformatted = name == "pre" && is_start;
            }
            name if BLOCKS.contains(&name) => {
                self.text.extend((!self.text.ends_with('\n')).then_some('\n'));
                self.text.push_str(if name == "li" && is_start { "- " } else { "" });
            }
            _ => {}
        }
    }

    /// Puts `>` before each line of the outermost open quotation.
    fn mark_quotation(&mut self) {
        let (1.., from) = self.quotations else { return };
        let (quoted, mut follows_text) = (self.text.split_off(from), false);
        for line in quoted.trim_end().lines().map(str::trim_end) {
            if std::mem::replace(&mut follows_text, !line.is_empty()) || follows_text {
                self.text.extend(["> ", line, "\n"]);
            }
        }
        self.link = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_displayed_is_visible() {
        for (html, words) in [
            ("<td align=\"center\" style='color:red'>a</td><td>b</td>", "a b"),
            ("<b>Note:</b> the office", "Note: the office"),
            ("Stock < 5, please or<span>der</span>", "Stock < 5, please order"),
            ("<head><meta charset=utf-8><title>t</title><body>text", "text"),
            ("<!--[if mso]><xml><o:OfficeDocumentSettings/></xml><![endif]-->a<o:p></o:p>", "a"),
            ("<style>p{color:red}</style><xml>96</xml><script>x</script>a<br>b", "a b"),
        ] {
            let text = Visible::of(html).text;
            assert_eq!(text.split_whitespace().collect::<Vec<_>>().join(" "), words);
        }
    }

    #[test]
    fn addresses_of_links_and_descriptions_of_images_are_kept_apart() {
        let visible = Visible::of("<a href='https://x.example/?a&amp;b'>pay</a> <img src=y.png alt=Logo>now");
        assert_eq!((&*visible.text, &*visible.extras), ("pay now", "https://x.example/?a&b\nLogo\n"));
    }
}
