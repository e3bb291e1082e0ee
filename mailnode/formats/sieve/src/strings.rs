//! Strings of a script: encoded characters (RFC 5228 2.4.2.4), variable references and modifiers (RFC 5229).

use crate::lexer::{is_identifier, is_identifier_char};

/// A string whose variables are expanded when it is used.
#[derive(Debug, Clone, Default)]
pub(crate) struct Text(pub(crate) Vec<Piece>);

#[derive(Debug, Clone)]
pub(crate) enum Piece {
    Literal(String),
    Variable(Variable),
    Capture(usize),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Variable {
    /// In lower case, without a namespace.
    pub(crate) name: String,
    /// Whether included scripts share it (RFC 6609 3.4).
    pub(crate) global: bool,
}

impl Text {
    pub(crate) fn literal(text: impl Into<String>) -> Self {
        Self(vec![Piece::Literal(text.into())])
    }

    /// Finds the references. `resolve` gets what is between the braces of each.
    pub(crate) fn with_references(
        text: &str,
        mut resolve: impl FnMut(&str) -> Result<Piece, String>,
    ) -> Result<Self, String> {
        let (mut pieces, mut done) = (Vec::new(), 0);
        for (at, _) in text.match_indices("${") {
            let rest = &text[at + 2..];
            let name = &rest[..rest.find(|c| !is_identifier_char(c) && c != '.').unwrap_or(rest.len())];
            // RFC 5229 3: anything else stays as it is.
            if rest[name.len()..].starts_with('}') && is_reference(name) {
                pieces.extend([Piece::Literal(text[done..at].to_owned()), resolve(name)?]);
                done = at + name.len() + 3;
            }
        }
        pieces.push(Piece::Literal(text[done..].to_owned()));
        Ok(Self(pieces))
    }

    /// Its value, if that does not depend on variables.
    pub(crate) fn constant(&self) -> Option<&str> {
        match self.0.as_slice() {
            [Piece::Literal(text)] => Some(text),
            _ => None,
        }
    }
}

pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_reference(name: &str) -> bool {
    is_number(name)
        || (name.starts_with(|c: char| !c.is_ascii_digit())
            && name.split('.').all(|part| is_identifier(part) || is_number(part)))
}

/// Replaces `${hex:...}` and `${unicode:...}`. Malformed sequences stay as they are.
pub(crate) fn decode_characters(text: &str) -> Result<String, String> {
    let (mut decoded, mut done) = (Vec::new(), 0);
    for (at, _) in text.match_indices("${") {
        let rest = &text[at + 2..];
        let is_inside = |c: char| c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || c == ':';
        let inside = &rest[..rest.find(|c| !is_inside(c)).unwrap_or(rest.len())];
        let Some((kind, list)) = inside.split_once(':').filter(|_| rest[inside.len()..].starts_with('}'))
        else {
            continue;
        };
        let numbers: Vec<&str> = list.split_ascii_whitespace().collect();
        let is_hex = kind.eq_ignore_ascii_case("hex") && numbers.iter().all(|number| number.len() <= 2);
        let is_valid = (is_hex || kind.eq_ignore_ascii_case("unicode"))
            && !numbers.is_empty()
            && numbers.iter().all(|number| number.bytes().all(|byte| byte.is_ascii_hexdigit()));
        if !is_valid {
            continue;
        }
        decoded.extend_from_slice(&text.as_bytes()[done..at]);
        done = at + inside.len() + 3;
        for number in numbers {
            let character = u32::from_str_radix(number, 16).ok().and_then(char::from_u32);
            match character.ok_or("${unicode:...} names a number that is not a Unicode character")? {
                octet if is_hex => decoded.push(octet as u8),
                character => decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
    }
    decoded.extend_from_slice(&text.as_bytes()[done..]);
    String::from_utf8(decoded).map_err(|_| "the octets of ${hex:...} are not valid UTF-8".to_owned())
}

/// The longest start of the text that has at most this many bytes.
pub(crate) fn truncated(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// A modifier of `set`. RFC 5229 4.1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Modifier {
    Lower,
    Upper,
    LowerFirst,
    UpperFirst,
    QuoteWildcard,
    QuoteRegex,
    EncodeUrl,
    Length,
}

impl Modifier {
    pub(crate) fn apply(self, mut text: String) -> String {
        let quote = |special: &str| {
            text.chars()
                .flat_map(|c| special.contains(c).then_some('\\').into_iter().chain([c]))
                .collect::<String>()
        };
        match self {
            Self::QuoteWildcard => return quote("*?\\"),
            Self::QuoteRegex => return quote("*?\\+.^$|()[]{}"),
            Self::EncodeUrl => return quorumail_message::percent::encode(&text),
            Self::Length => return text.chars().count().to_string(),
            Self::Lower => text.make_ascii_lowercase(),
            Self::Upper => text.make_ascii_uppercase(),
            Self::LowerFirst => text.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase),
            Self::UpperFirst => text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase),
        }
        text
    }
}
