//! Reads content lines as programs really write them: any line end, any common encoding, and the quoted-printable and
//! unfolded values of vCard 2.1.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use crate::{
    Component, Invalid, Property,
    component::{escape, is_forbidden},
    invalid,
};

/// Levels of components. A calendar with an event, an alarm and its location has four.
const MAX_DEPTH: usize = 8;
/// Properties, parameters and components of one event or contact. Bounds the memory of its tree.
const MAX_NODES: usize = 100_000;

/// The text of a file, without a byte order mark and control characters. What is not UTF-8 or UTF-16 is read as
/// Windows-1252.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let text = match (Encoding::for_bom(bytes), str::from_utf8(bytes)) {
        (Some((encoding, length)), _) if encoding != UTF_8 => {
            encoding.decode_without_bom_handling(&bytes[length..]).0
        }
        (_, Ok(text)) => text.trim_start_matches('\u{feff}').into(),
        // RFC 5545 3.1: a line may have been folded within a character.
        (_, Err(_)) => match String::from_utf8(unfolded(bytes)) {
            Ok(text) => text.trim_start_matches('\u{feff}').to_owned().into(),
            Err(_) => WINDOWS_1252.decode(bytes).0,
        },
    };
    if text.contains(is_forbidden) { text.replace(is_forbidden, "").into() } else { text }
}

fn unfolded(mut bytes: &[u8]) -> Vec<u8> {
    let mut joined = Vec::with_capacity(bytes.len());
    loop {
        bytes = match bytes {
            [b'\r', b'\n', b' ' | b'\t', rest @ ..] | [b'\n', b' ' | b'\t', rest @ ..] => rest,
            [first, rest @ ..] => {
                joined.push(*first);
                rest
            }
            [] => return joined,
        };
    }
}

/// Reads one event, task or contact.
pub fn parse(text: &str) -> Result<Component, Invalid> {
    let mut all = parse_all(text, MAX_NODES)?;
    match (all.pop(), all.is_empty()) {
        (Some(only), true) => Ok(only),
        _ => invalid("it must hold exactly one calendar or contact"),
    }
}

/// Reads the components at the top of a file. Text outside of them is ignored.
pub(crate) fn parse_all(text: &str, max_nodes: usize) -> Result<Vec<Component>, Invalid> {
    let (mut done, mut open, mut nodes) = (Vec::new(), Vec::<Component>::new(), 0);
    let mut lines = text.split(['\n', '\r']).filter(|line| !line.is_empty()).peekable();
    while let Some(first) = lines.next() {
        let mut line = first.trim_start_matches('\u{feff}').to_owned();
        let head = line.split(':').next().unwrap_or_default();
        let is_quoted_printable = head.to_ascii_uppercase().contains("QUOTED-PRINTABLE");
        loop {
            if is_quoted_printable
                && line.ends_with('=')
                && let Some(next) = lines.next_if(|next| !next.eq_ignore_ascii_case("END:VCARD"))
            {
                line.pop();
                line.push_str(next);
            } else if let Some(next) = lines.next_if(|next| next.starts_with([' ', '\t'])) {
                line.push_str(&next[1..]);
            } else {
                break;
            }
        }
        let Some(mut property) = property(&line, max_nodes - nodes) else {
            // A value whose writer did not fold it, or did not escape its line breaks.
            if let Some(last) = open.last_mut().and_then(|component| component.properties.last_mut()) {
                last.value.push_str(if is_base64(last) { "" } else { "\\n" });
                last.value.push_str(&line);
            }
            continue;
        };
        nodes += 1 + property.parameters.len();
        if nodes > max_nodes {
            return invalid(format!("it has more than {max_nodes} properties and parameters"));
        }
        match property.name.as_str() {
            "BEGIN" if open.len() == MAX_DEPTH => return invalid("its components are nested too deeply"),
            "BEGIN" => open.push(Component::new(&property.value.trim().to_ascii_uppercase())),
            "END" => {
                let Some(ended) = open.pop() else { continue };
                if !property.value.trim().eq_ignore_ascii_case(&ended.name) {
                    return invalid(format!("BEGIN:{:.40} has no END", ended.name));
                }
                open.last_mut().map_or(&mut done, |parent| &mut parent.children).push(ended);
            }
            _ => {
                decode_quoted_printable(&mut property);
                open.last_mut()
                    .into_iter()
                    .for_each(|parent| parent.properties.push(std::mem::take(&mut property)));
            }
        }
    }
    match open.last() {
        Some(unfinished) => {
            invalid(format!("BEGIN:{:.40} has no END; the file may be cut off", unfinished.name))
        }
        None => Ok(done),
    }
}

/// `None` if the line is no property. Keeps at most one parameter more than `max_parameters`.
fn property(line: &str, max_parameters: usize) -> Option<Property> {
    let (name, mut rest) = line.split_at(line.find([';', ':'])?);
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return None;
    }
    let (group, name) = name.split_at(name.rfind('.').map_or(0, |dot| dot + 1));
    let mut parameters = Vec::new();
    while let Some(tail) = rest.strip_prefix(';') {
        let mut is_quoted = false;
        let ends = |character: char| {
            is_quoted ^= character == '"';
            !is_quoted && matches!(character, ';' | ':')
        };
        let parameter;
        (parameter, rest) = tail.split_at(tail.find(ends)?);
        let (name, value) = parameter.split_once('=').unwrap_or(("", parameter));
        if parameters.len() <= max_parameters {
            parameters.push((name.to_ascii_uppercase(), value.to_owned()));
        }
    }
    Some(Property {
        name: name.to_ascii_uppercase(),
        group: group.to_owned(),
        parameters,
        value: rest[1..].to_owned(),
    })
}

pub(crate) fn is_base64(property: &Property) -> bool {
    property.parameters.iter().any(|(name, value)| {
        matches!(name.as_str(), "" | "ENCODING")
            && matches!(value.to_ascii_uppercase().as_str(), "B" | "BASE64")
    })
}

fn decode_quoted_printable(property: &mut Property) {
    let is_mark = |(_, value): &(String, String)| value.eq_ignore_ascii_case("QUOTED-PRINTABLE");
    if !property.parameters.iter().any(is_mark) {
        return;
    }
    let (mut bytes, mut rest) = (Vec::new(), property.value.trim_end_matches('=').as_bytes());
    while let [first, tail @ ..] = rest {
        let digits = tail.get(..2).filter(|_| *first == b'=').and_then(|digits| str::from_utf8(digits).ok());
        let encoded = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(encoded.unwrap_or(*first));
        rest = &tail[if encoded.is_some() { 2 } else { 0 }..];
    }
    let text = match property.parameter("CHARSET").and_then(|label| Encoding::for_label(label.as_bytes())) {
        Some(encoding) if property.value.is_ascii() => encoding.decode(&bytes).0,
        _ => decode(&bytes),
    };
    // Semicolons still separate fields.
    property.value = escape(&text.replace(is_forbidden, "")).replace("\\;", ";").replace("\\\\;", "\\;");
    property.parameters.retain(|parameter| !is_mark(parameter) && parameter.0 != "CHARSET");
}
