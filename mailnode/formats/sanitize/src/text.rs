//! Plain text as HTML, with links and quotations. RFC 3676 (format=flowed).

use url::Url;

use crate::{Budget, ELEMENT_COST, QUOTE_END, QUOTE_START, escape};

/// Deeper quotations are shown at this depth.
const MAX_QUOTE_DEPTH: usize = 10;
/// Most lines of a part that are shown.
const MAX_LINES: usize = 100_000;
/// Longer words are not made links.
const MAX_LINK: usize = 2048;
/// RFC 3676 4.3.
const SIGNATURE_SEPARATOR: &str = "-- ";

/// The `format` and `delsp` parameters of a text/plain part.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TextFormat {
    /// Every line break is meant.
    #[default]
    Fixed,
    /// A line that ends in a space continues on the next.
    Flowed,
    /// Like `Flowed`, and that space is removed.
    FlowedDeleteSpace,
}

struct Line<'a> {
    depth: usize,
    text: &'a str,
    /// Whether the next line continues it.
    is_flowed: bool,
}

impl<'a> Line<'a> {
    fn parse(line: &'a str, format: TextFormat) -> Self {
        let (mut depth, mut text) = (0, line);
        while let Some(rest) = text.strip_prefix('>') {
            depth += 1;
            // Only fixed text has spaces between the marks.
            text = rest.strip_prefix(' ').filter(|_| format == TextFormat::Fixed).unwrap_or(rest);
        }
        if format != TextFormat::Fixed {
            // RFC 3676 4.4: space-stuffing.
            text = text.strip_prefix(' ').unwrap_or(text);
        }
        let is_flowed = format != TextFormat::Fixed && text.ends_with(' ') && text != SIGNATURE_SEPARATOR;
        if is_flowed && format == TextFormat::FlowedDeleteSpace {
            text = &text[..text.len() - 1];
        }
        Self { depth: depth.min(MAX_QUOTE_DEPTH), text, is_flowed }
    }

    fn is_blank(&self) -> bool {
        self.depth == 0 && self.text.trim().is_empty()
    }
}

/// Joins the lines of [`TextFormat::FlowedDeleteSpace`], which may end within a word.
pub fn join_split_words(text: &str) -> String {
    let (mut joined, mut open_depth) = (String::with_capacity(text.len()), None);
    for line in text.lines().map(|line| Line::parse(line, TextFormat::FlowedDeleteSpace)) {
        if open_depth != Some(line.depth) {
            joined.extend(open_depth.map(|_| '\n'));
            joined.extend(std::iter::repeat_n('>', line.depth).chain((line.depth > 0).then_some(' ')));
        }
        joined.extend([line.text, if line.is_flowed { "" } else { "\n" }]);
        open_depth = line.is_flowed.then_some(line.depth);
    }
    joined
}

pub(crate) fn to_html(text: &str, format: TextFormat, collapse_quotes: bool, budget: &mut Budget) -> String {
    let mut source = text.trim_end().lines();
    let lines: Vec<Line<'_>> =
        source.by_ref().take(MAX_LINES).map(|line| Line::parse(line, format)).collect();
    let collapsed = final_quote(&lines).filter(|_| collapse_quotes);
    let mut html = String::from("<div class=\"qm-text\" dir=\"auto\">");
    let (mut depth, mut is_collapsing) = (0, false);
    for (number, line) in lines.iter().enumerate() {
        if !budget.spend(1 + line.depth.saturating_sub(depth) * ELEMENT_COST) {
            break;
        }
        html.push_str(&"</blockquote>".repeat(depth.saturating_sub(line.depth)));
        if collapsed.is_some_and(|(first, last)| number == first || number == last + 1) {
            html.push_str(if is_collapsing { QUOTE_END } else { QUOTE_START });
            is_collapsing = !is_collapsing;
        }
        html.push_str(&"<blockquote type=\"cite\">".repeat(line.depth.saturating_sub(depth)));
        depth = line.depth;
        let text = budget.take(line.text);
        push_linked(&mut html, text, budget);
        if !line.is_flowed {
            html.push('\n');
        }
    }
    budget.is_exhausted |= source.next().is_some();
    html.push_str(&"</blockquote>".repeat(depth));
    html.extend([if is_collapsing { QUOTE_END } else { "" }, "</div>"]);
    html
}

/// The first and last line of a quotation that follows the author's text, and that at most a signature follows.
fn final_quote(lines: &[Line<'_>]) -> Option<(usize, usize)> {
    let last = lines.iter().rposition(|line| line.depth > 0)?;
    let next = lines[last + 1..].iter().find(|line| !line.is_blank());
    if next.is_some_and(|line| line.text.trim_end() != SIGNATURE_SEPARATOR.trim_end()) {
        return None;
    }
    let own = lines[..last].iter().rposition(|line| line.depth == 0 && !line.is_blank())?;
    let first = own + lines[own..].iter().position(|line| line.depth > 0)?;
    Some((first, last))
}

fn push_linked(html: &mut String, text: &str, budget: &mut Budget) {
    let mut written = 0;
    let mut start = 0;
    for piece in text.split_inclusive(|c: char| c.is_whitespace() || "<>\"".contains(c)) {
        let opened = piece.trim_start_matches(['(', '[', '\'', '*']);
        let word = without_punctuation(opened);
        if let Some(target) = link_target(word).map(|target| escape(&target))
            && budget.spend(target.len() + ELEMENT_COST)
        {
            let at = start + piece.len() - opened.len();
            html.push_str(&escape(&text[written..at]));
            html.extend(["<a href=\"", &target, "\" target=\"_blank\" rel=\"noopener noreferrer\">"]);
            html.extend([&escape(word), "</a>"]);
            written = at + word.len();
        }
        start += piece.len();
    }
    html.push_str(&escape(&text[written..]));
}

/// Removes what ends the sentence rather than the URL. A closing bracket stays if the word opens one.
fn without_punctuation(word: &str) -> &str {
    let is_trailing = |c: char| c.is_whitespace() || "<>\"'.,;:!?*]".contains(c);
    let word = word.trim_end_matches(is_trailing);
    match word.strip_suffix(')') {
        Some(inner) if word.matches(')').count() > word.matches('(').count() => {
            inner.trim_end_matches(is_trailing)
        }
        _ => word,
    }
}

fn link_target(word: &str) -> Option<String> {
    if word.len() > MAX_LINK {
        return None;
    }
    let starts_with = |prefix: &str| {
        word.len() > prefix.len() && word.as_bytes()[..prefix.len()].eq_ignore_ascii_case(prefix.as_bytes())
    };
    let target = if starts_with("https://") || starts_with("http://") || starts_with("mailto:") {
        word.to_owned()
    } else if starts_with("www.") {
        format!("https://{word}")
    } else {
        let (local, domain) = word.split_once('@')?;
        let is_made_of = |text: &str, others: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || others.contains(c))
        };
        let is_address = is_made_of(local, ".-_+") && is_made_of(domain, ".-") && domain.contains('.');
        is_address.then(|| format!("mailto:{word}"))?
    };
    Url::parse(&target).ok().map(String::from)
}
