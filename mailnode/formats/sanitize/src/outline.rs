//! Rewrites HTML with balanced tags and bounded size and depth, and takes out its style sheets.
//!
//! An HTML parser needs time quadratic in the depth, and copies open formatting elements into every block that follows
//! (HTML standard 13.2.4.3). This stage bounds both before the parser sees the input. It also keeps the attributes of
//! `<body>`, which a fragment parser drops.

use std::ops::Range;

use crate::{
    Budget, ELEMENT_COST, QUOTE_END, QUOTE_START, escaped_size, policy,
    tokens::{Tag, Token, Tokens},
};

/// Deeper elements are left out; their text stays.
const MAX_DEPTH: usize = 200;
/// More inline elements directly within each other are taken to lack their end tags, and are flattened.
const MAX_INLINE_DEPTH: usize = 32;
/// The same at the end of a paragraph that lacks its own end tag.
const MAX_CARRIED_OVER: usize = 8;
/// Formatting elements that stay in effect after flattening.
const MAX_REOPENED: usize = 6;
/// Most tokens that are read, including those that produce no output.
const MAX_TOKENS: usize = 400_000;
/// After this many rescans in a part, no text is joined to the one before it. The parser joins texts even across tags,
/// when it moves them out of a table.
const MAX_JOINED_RESCANS: usize = 1000;
/// Ends a text node without being visible.
const TEXT_BREAK: &str = "<wbr>";

/// Left out with their content.
pub(crate) const HIDDEN: [&str; 6] = ["svg", "math", "template", "select", "datalist", "xml"];
const VOID: [&str; 5] = ["br", "col", "hr", "img", "wbr"];
const TABLE_PARTS: [&str; 8] = ["caption", "col", "colgroup", "tbody", "td", "tfoot", "th", "thead"];

pub(crate) struct Outline<'a> {
    pub(crate) html: String,
    pub(crate) style_sheets: Vec<&'a str>,
}

pub(crate) fn outline<'a>(html: &'a str, collapse_quotes: bool, budget: &mut Budget) -> Outline<'a> {
    let mut writer =
        Writer { html: String::new(), open: Vec::new(), budget, has_content: false, quote: None, rescans: 0 };
    let (mut style_sheets, mut body) = (Vec::new(), None);
    let mut tokens = Tokens(html);
    let mut count = 0;
    while let Some(token) = tokens.next() {
        count += 1;
        if count > MAX_TOKENS || writer.budget.is_exhausted {
            writer.budget.is_exhausted = true;
            break;
        }
        match token {
            Token::Text(text) => writer.text(text),
            Token::StyleSheet(sheet) => style_sheets.push(sheet),
            Token::Start(tag) if tag.name == "body" && body.is_none() => {
                body = Some(body_tag(&tag)).filter(|tag| writer.budget.spend(size(tag)));
            }
            Token::Start(tag) if HIDDEN.contains(&tag.name.as_str()) && !tag.is_self_closing => {
                tokens.find(|token| matches!(token, Token::End(name) if *name == tag.name));
            }
            Token::Start(tag) => writer.start(&tag),
            Token::End(name) => writer.end(&name),
        }
    }
    writer.close_from(0);
    let mut html = writer.html;
    if let Some(quote) = writer.quote.filter(|_| collapse_quotes) {
        html.insert_str(quote.end, QUOTE_END);
        html.insert_str(quote.start, QUOTE_START);
    }
    html.insert_str(0, body.as_deref().unwrap_or("<div class=\"qm-body\">"));
    Outline { html, style_sheets }
}

/// The start of the element that stands for `<body>`.
fn body_tag(body: &Tag<'_>) -> String {
    let value = |name| body.attribute(name).unwrap_or_default().replace('"', "&quot;");
    let (class, id, dir, style) = (value("class"), value("id"), value("dir"), value("style"));
    let colors = format!("background-color:{};color:{}", value("bgcolor"), value("text"));
    format!("<div class=\"qm-body {class}\" id=\"{id}\" dir=\"{dir}\" style=\"{colors};{style}\">")
}

fn size(markup: &str) -> usize {
    markup.bytes().map(escaped_size).sum::<usize>() + ELEMENT_COST
}

fn is_table_part(name: &str) -> bool {
    name == "tr" || TABLE_PARTS.contains(&name)
}

#[derive(Clone)]
struct OpenElement {
    name: &'static str,
    is_block: bool,
    /// What the parser's copy of it would cost; 0 unless it is a formatting element.
    copy_cost: usize,
    /// Its start tag; empty unless it is a formatting element.
    markup: String,
    /// Where it starts in the output, if it is an outermost quotation that follows other content.
    quote_start: Option<usize>,
}

impl OpenElement {
    /// Whether both have the same name and the same attributes, with any values.
    fn overrides(&self, outer: &Self) -> bool {
        self.markup.split('"').step_by(2).eq(outer.markup.split('"').step_by(2))
    }
}

struct Writer<'a> {
    html: String,
    open: Vec<OpenElement>,
    budget: &'a mut Budget,
    has_content: bool,
    /// The quotation that ends the output so far.
    quote: Option<Range<usize>>,
    /// The characters so far that [cause a rescan](policy::causes_rescan).
    rescans: usize,
}

impl Writer<'_> {
    fn text(&mut self, text: &str) {
        let needs_break = self.rescans > MAX_JOINED_RESCANS && text.contains(policy::causes_rescan);
        if needs_break && self.budget.spend(size(TEXT_BREAK)) {
            self.html.push_str(TEXT_BREAK);
        }
        let text = self.budget.take(text);
        if text.split("&nbsp;").any(|piece| !piece.trim().is_empty()) {
            (self.has_content, self.quote) = (true, None);
        }
        let mut written = 0;
        for (number, (at, _)) in text.match_indices(policy::causes_rescan).enumerate() {
            self.rescans += 1;
            // These breaks are too rare to matter for the budget.
            if number > 0 && number.is_multiple_of(policy::MAX_RESCANS) {
                self.html.push_str(&text[written..at].replace('<', "&lt;"));
                self.html.push_str(TEXT_BREAK);
                written = at;
            }
        }
        self.html.push_str(&text[written..].replace('<', "&lt;"));
    }

    fn start(&mut self, tag: &Tag<'_>) {
        let Some(name) = policy::element(&tag.name) else { return };
        if is_table_part(name) && self.find(&["table"], &[]).is_none() {
            return;
        }
        self.close_implied(name);
        if self.inline_depth() > MAX_INLINE_DEPTH {
            self.flatten();
        }
        if self.open.len() >= MAX_DEPTH {
            return;
        }
        let mut markup = format!("<{name}");
        for (attribute, value) in tag.attributes.iter().filter(|(name, _)| policy::is_attribute(name)) {
            // One byte more than the budget has is enough to be refused.
            let value = &value[..value.ceil_char_boundary(self.budget.left + 1)];
            markup.extend([" ", attribute, "=\"", &value.replace('"', "&quot;"), "\""]);
        }
        markup.push('>');
        let cost = size(&markup);
        let is_formatting = policy::FORMATTING.contains(&name);
        // The parser may close and reopen the formatting elements at this tag, and again at its end tag.
        let copies: usize = self.open.iter().map(|element| element.copy_cost).sum();
        let is_block = policy::BLOCKS.contains(&name);
        let may_copy = is_block || name == "a";
        if !self.budget.spend(cost + if may_copy { 2 * copies } else { 0 }) {
            return;
        }
        let is_quote = name == "blockquote"
            && (tag.attribute("type") == Some("cite") || tag.attribute("class") == Some("gmail_quote"))
            && self.find(&["blockquote"], &[]).is_none();
        let quote_start = (is_quote && self.has_content).then_some(self.html.len());
        if name == "img" {
            (self.has_content, self.quote) = (true, None);
        }
        self.html.push_str(&markup);
        if !VOID.contains(&name) {
            self.open.push(OpenElement {
                name,
                is_block,
                copy_cost: if is_formatting { cost } else { 0 },
                markup: if is_formatting { markup } else { String::new() },
                quote_start,
            });
        }
    }

    fn end(&mut self, name: &str) {
        let boundaries: &[&str] = match name {
            "table" => &[],
            _ if is_table_part(name) => &["table"],
            _ => &["table", "td", "th", "caption"],
        };
        if let Some(position) = self.find(&[name], boundaries) {
            self.close_from(position);
        }
    }

    /// Closes the elements whose end tag may be omitted before `name`. HTML standard 13.1.2.4.
    fn close_implied(&mut self, name: &str) {
        let previous = match name {
            "td" | "th" => self.find(&["td", "th"], &["table"]),
            "tr" => self.find(&["tr"], &["table"]).or_else(|| self.find(&["td", "th"], &["table"])),
            "tbody" | "thead" | "tfoot" => self.find(&["table"], &[]).map(|table| table + 1),
            "li" => self.find(&["li"], &["ul", "ol", "table", "blockquote"]),
            "dd" | "dt" => self.find(&["dd", "dt"], &["dl", "table", "blockquote"]),
            "a" => self.find(&["a"], &["table"]),
            _ => None,
        };
        if let Some(position) = previous {
            self.close_from(position);
        }
        if policy::BLOCKS.contains(&name)
            && !is_table_part(name)
            && let Some(position) = self.find(&["p"], &["table"])
        {
            // The parser closes the paragraph, and carries its formatting over.
            self.open.remove(position);
            if self.inline_depth() > MAX_CARRIED_OVER {
                self.html.push_str("</p>");
                self.flatten();
            }
        }
    }

    /// The open elements within the innermost block.
    fn inline_depth(&self) -> usize {
        self.open.iter().rev().take_while(|element| !element.is_block).count()
    }

    /// Closes those elements, and reopens the innermost formatting that no other overrides. Otherwise each line of a
    /// message that never closes its `<font>` would cost as much as all lines before it.
    fn flatten(&mut self) {
        let first = self.open.len() - self.inline_depth();
        let mut effective: Vec<OpenElement> = Vec::new();
        for element in self.open[first..].iter().rev().filter(|element| element.copy_cost > 0) {
            if effective.len() < MAX_REOPENED && !effective.iter().any(|inner| inner.overrides(element)) {
                effective.push(element.clone());
            }
        }
        self.close_from(first);
        for element in effective.into_iter().rev() {
            if self.budget.spend(element.copy_cost) {
                self.html.push_str(&element.markup);
                self.open.push(element);
            }
        }
    }

    /// The innermost open element of one of the `names`, unless one of the `boundaries` lies inside it.
    fn find(&self, names: &[&str], boundaries: &[&str]) -> Option<usize> {
        let is_candidate = |open: &OpenElement| names.contains(&open.name) || boundaries.contains(&open.name);
        self.open.iter().rposition(is_candidate).filter(|position| names.contains(&self.open[*position].name))
    }

    fn close_from(&mut self, position: usize) {
        for element in self.open.drain(position..).rev() {
            self.html.extend(["</", element.name, ">"]);
            if let Some(start) = element.quote_start {
                self.quote = Some(start..self.html.len());
            }
        }
    }
}
