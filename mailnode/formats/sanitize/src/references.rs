//! Character references, resolved as a browser does. HTML standard 13.2.5.72.

use web_atoms::{C1_REPLACEMENTS, NAMED_ENTITIES};

/// Appends `html` with its references resolved. In an attribute, `&copy=1` is part of an address and stays.
pub(crate) fn push_resolved(out: &mut String, mut html: &str, is_attribute: bool) {
    while let Some((before, rest)) = html.split_once('&') {
        out.push_str(before);
        let found = match rest.strip_prefix('#') {
            Some(number) => numeric(number).map(|(character, after)| ([character, 0], after)),
            None => named(rest, is_attribute),
        };
        let (characters, after) = found.unwrap_or((['&'.into(), 0], rest));
        out.extend(characters.into_iter().filter(|code| *code != 0).filter_map(char::from_u32));
        html = after;
    }
    out.push_str(html);
}

fn numeric(text: &str) -> Option<(u32, &str)> {
    let (radix, text) = text.strip_prefix(['x', 'X']).map_or((10, text), |rest| (16, rest));
    let after = text.trim_start_matches(|c: char| c.is_digit(radix));
    let digits = Some(&text[..text.len() - after.len()]).filter(|digits| !digits.is_empty())?;
    let character = match u32::from_str_radix(digits, radix).unwrap_or(0) {
        code @ 0x80..=0x9f => C1_REPLACEMENTS[code as usize - 0x80].or(char::from_u32(code)),
        code => char::from_u32(code).filter(|_| code != 0),
    };
    Some((character.unwrap_or(char::REPLACEMENT_CHARACTER).into(), after.strip_prefix(';').unwrap_or(after)))
}

/// The longest name at the start of `text`. The table also holds each prefix of a name, without characters.
fn named(text: &str, is_attribute: bool) -> Option<([u32; 2], &str)> {
    let prefixes = (1..).map_while(|end| Some((end, *NAMED_ENTITIES.get(text.get(..end)?)?)));
    let (end, (first, second)) = prefixes.filter(|(_, (first, _))| *first != 0).last()?;
    let (name, after) = text.split_at(end);
    let continues =
        !name.ends_with(';') && after.starts_with(|c: char| c == '=' || c.is_ascii_alphanumeric());
    (!(is_attribute && continues)).then_some(([first, second], after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_resolved_once_and_others_stay() {
        for (html, is_attribute, expected) in [
            ("M&uuml;ller R&amp;D &amp;lt; &uuml &notin; &notit;", false, "Müller R&D &lt; ü ∉ ¬it;"),
            ("&#x41;&#66 &#150; &#0; &#99999999999; &#; &", false, "AB – \u{fffd} \u{fffd} &#; &"),
            ("R&D; &ü", false, "R&D; &ü"),
            ("?a&copy=1&amp;b", true, "?a&copy=1&b"),
        ] {
            let mut text = String::new();
            push_resolved(&mut text, html, is_attribute);
            assert_eq!(text, expected);
        }
    }
}
