//! Rebuilds style attributes and style sheets from allow-lists.
//!
//! The output has no escapes, comments or `<`, and its strings and brackets are balanced. A browser therefore reads it as
//! this module did, and it cannot end its `<style>` element. A declaration or rule that needs anything else is dropped.

use crate::policy::Context;

/// Positioning, transforms, animation and generated content are missing on purpose: they let a message cover or
/// replace what the reader sees.
#[rustfmt::skip]
const PROPERTIES: &[&str] = &[
    "align-content", "align-items", "align-self", "aspect-ratio", "box-shadow", "box-sizing", "caption-side", "clear",
    "color", "column-gap", "direction", "display", "empty-cells", "float", "gap", "height", "hyphens",
    "justify-content", "letter-spacing", "line-height", "max-height", "max-width", "min-height", "min-width",
    "object-fit", "object-position", "opacity", "row-gap", "table-layout", "vertical-align", "visibility",
    "white-space", "width", "word-break", "word-spacing", "word-wrap",
];
/// Allowed with all their longhands.
const FAMILIES: &[&str] = &[
    "background",
    "border",
    "flex",
    "font",
    "grid",
    "list",
    "margin",
    "outline",
    "overflow",
    "padding",
    "text",
];
#[rustfmt::skip]
const FUNCTIONS: &[&str] = &[
    "", "calc", "clamp", "hsl", "hsla", "linear-gradient", "max", "min", "minmax", "radial-gradient", "repeat", "rgb",
    "rgba",
];
/// Units that depend on the frame's height, which in turn follows the content.
const VIEWPORT_UNITS: [&str; 4] = ["vh", "vmin", "vmax", "vb"];
/// Values of colour properties that leave the theme intact.
const NEUTRAL_COLORS: [&str; 6] = ["inherit", "initial", "unset", "transparent", "none", "currentcolor"];

/// Sanitises a list of declarations.
pub(crate) fn declarations(css: &str, context: &Context) -> String {
    let css = without_comments(css);
    let kept: Vec<String> = split(&css, b';').filter_map(|text| declaration(text, context)).collect();
    kept.join(";")
}

/// Sanitises a style sheet and confines it to the message. Of the at-rules only `@media` stays.
pub(crate) fn style_sheet(css: &str, context: &Context) -> String {
    let css = without_comments(css).replace("<!--", " ").replace("-->", " ");
    let mut output = String::new();
    for (prelude, block) in rules(&css) {
        let lowercase = prelude.to_ascii_lowercase();
        match lowercase.strip_prefix("@media") {
            Some(query) if is_safe_query(query) => {
                let inner: String =
                    rules(block).filter_map(|(selectors, block)| rule(selectors, block, context)).collect();
                output.extend(["@media ", query.trim(), "{", &inner, "}\n"]);
            }
            Some(_) => {}
            None => output.extend(rule(prelude, block, context)),
        }
    }
    output
}

/// Rules for a dark theme are dropped, because a message with colours is always shown on white.
fn is_safe_query(query: &str) -> bool {
    is_plain(query, "():,.-/")
        && !["prefers-color-scheme", "height", "aspect", "orientation"]
            .iter()
            .any(|word| query.contains(word))
}

fn rule(selectors: &str, block: &str, context: &Context) -> Option<String> {
    let selectors: Vec<String> = split(selectors, b',').filter_map(selector).collect();
    if selectors.is_empty() {
        return None;
    }
    let block = declarations(block, context);
    (!block.is_empty()).then(|| format!("{}{{{block}}}\n", selectors.join(",")))
}

/// Confines a selector to the elements that stand for the message's `<html>` and `<body>`.
fn selector(text: &str) -> Option<String> {
    let text = text.trim();
    // `:has()` can make matching quadratic.
    if text.is_empty()
        || !is_plain(text, "#.*>+~:,-_[]()=^$|%")
        || text.to_ascii_lowercase().contains(":has(")
    {
        return None;
    }
    let inner = after_element(text, "html").filter(|rest| rest.is_empty() || rest.starts_with(' '));
    let text = inner.map_or(text, str::trim_start);
    match after_element(text, "body") {
        Some(rest) => Some(format!(".qm-mail .qm-body{rest}")),
        None if text.starts_with(['+', '~']) => None,
        None => Some(format!(".qm-mail {text}")),
    }
}

/// The rest of a selector that starts with this element.
fn after_element<'a>(selector: &'a str, name: &str) -> Option<&'a str> {
    let (start, rest) = selector.split_at_checked(name.len())?;
    (start.eq_ignore_ascii_case(name) && !rest.starts_with(is_name_char)).then_some(rest)
}

fn declaration(text: &str, context: &Context) -> Option<String> {
    let (property, value) = text.split_once(':')?;
    let property = property.trim().to_ascii_lowercase();
    let family = property.split('-').next()?;
    let is_allowed = PROPERTIES.contains(&property.as_str()) || FAMILIES.contains(&family);
    if !is_allowed || !property.chars().all(is_name_char) {
        return None;
    }
    let value = self::value(value.trim(), context).filter(|value| !value.trim().is_empty())?;
    let keyword = value.split('!').next()?.trim().to_ascii_lowercase();
    let is_color =
        ["color", "background", "background-color", "background-image"].contains(&property.as_str());
    if is_color && !NEUTRAL_COLORS.contains(&keyword.as_str()) {
        context.note_color();
    }
    Some(format!("{property}:{value}"))
}

/// A URL that may not be loaded becomes `none`, so that the rest of a shorthand such as `background` stays.
fn value(text: &str, context: &Context) -> Option<String> {
    let (mut output, mut rest) = (String::new(), text);
    while let Some(start) = rest.as_bytes().windows(4).position(|word| word.eq_ignore_ascii_case(b"url(")) {
        let (before, argument) = (&rest[..start], rest[start + 4..].trim_start());
        let (source, after) = match argument.chars().next()? {
            quote @ ('"' | '\'') => {
                let (source, after) = argument[1..].split_once(quote)?;
                (source, after.trim_start().strip_prefix(')')?)
            }
            _ => argument.split_once(')')?,
        };
        output.push_str(plain_value(before).filter(|before| !before.ends_with(is_name_char))?);
        match context.images.resolve(source) {
            Some(url) => output.extend(["url(\"", &url, "\")"]),
            None => output.push_str(" none "),
        }
        rest = after;
    }
    output.push_str(plain_value(rest)?);
    Some(output)
}

/// The text, if it has only keywords, numbers, simple strings and allowed functions.
fn plain_value(text: &str) -> Option<&str> {
    let lowercase = text.to_ascii_lowercase();
    let mut functions = lowercase.match_indices('(').map(|(at, _)| {
        let before = &lowercase[..at];
        &before[before.trim_end_matches(is_name_char).len()..]
    });
    let follows_viewport = lowercase.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| {
        word.starts_with(|c: char| c.is_ascii_digit())
            && VIEWPORT_UNITS.iter().any(|unit| word.ends_with(unit))
    });
    let is_safe = is_plain(text, "#%.,+-*/!()_") && functions.all(|name| FUNCTIONS.contains(&name));
    (is_safe && !follows_viewport).then_some(text)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_' || !c.is_ascii()
}

/// Whether the text has only names, white space, `punctuation` and one-line strings, with balanced brackets, and
/// starts no comment or URL.
fn is_plain(text: &str, punctuation: &str) -> bool {
    let (mut quote, mut brackets) = (None, Vec::new());
    for c in text.chars() {
        let is_allowed = match (quote, c) {
            (Some(open), _) if c == open => {
                quote = None;
                true
            }
            (Some(_), _) => !c.is_control() && !"\\<{}".contains(c),
            (None, '"' | '\'') => {
                quote = Some(c);
                true
            }
            (None, _) if !punctuation.contains(c) => is_name_char(c) || c.is_ascii_whitespace(),
            (None, '(' | '[') => {
                brackets.push(c);
                true
            }
            (None, ')') => brackets.pop() == Some('('),
            (None, ']') => brackets.pop() == Some('['),
            (None, _) => true,
        };
        if !is_allowed {
            return false;
        }
    }
    quote.is_none()
        && brackets.is_empty()
        && !text.contains("/*")
        && !text.to_ascii_lowercase().contains("url(")
}

fn without_comments(css: &str) -> String {
    let (mut output, mut rest) = (String::new(), css);
    while let Some((before, comment)) = rest.split_once("/*") {
        output.extend([before, " "]);
        rest = comment.split_once("*/").map_or("", |(_, after)| after);
    }
    output + rest
}

/// The position of the first of `wanted` outside strings and brackets.
fn find_outside(css: &str, wanted: &[u8]) -> Option<usize> {
    let (mut quote, mut depth) = (None, 0_usize);
    css.bytes().position(|byte| {
        match (quote, byte) {
            (Some(open), _) if byte == open || byte == b'\n' => quote = None,
            (Some(_), _) => {}
            (None, _) if depth == 0 && wanted.contains(&byte) => return true,
            (None, b'"' | b'\'') => quote = Some(byte),
            (None, b'(' | b'[' | b'{') => depth += 1,
            (None, b')' | b']' | b'}') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
        false
    })
}

fn split(css: &str, separator: u8) -> impl Iterator<Item = &str> {
    let mut rest = Some(css);
    std::iter::from_fn(move || {
        let text = rest?;
        let end = find_outside(text, &[separator]);
        rest = end.map(|end| &text[end + 1..]);
        Some(&text[..end.unwrap_or(text.len())])
    })
}

/// The prelude and block of each rule. Statements such as `@import` are skipped.
fn rules(css: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = css;
    std::iter::from_fn(move || {
        loop {
            let at = find_outside(rest, b"{;")?;
            let (prelude, is_block, after) = (&rest[..at], rest.as_bytes()[at] == b'{', &rest[at + 1..]);
            if !is_block {
                rest = after;
                continue;
            }
            let end = find_outside(after, b"}").unwrap_or(after.len());
            rest = after.get(end + 1..).unwrap_or_default();
            return Some((prelude.trim(), &after[..end]));
        }
    })
}
