//! Decodes a resource file into JSON documents the way kubectl does: UTF-8 or UTF-16, YAML or a stream of JSON objects,
//! with merge keys resolved and null fields dropped.

use serde::Deserialize as _;
use serde_json::{Map, Value};
use serde_yaml::Value as Yaml;

const BOM: char = '\u{feff}';
/// The merge key of YAML 1.1.
const MERGE: &str = "<<";

/// Why a file or one of its documents cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// With the number of the first such line.
    #[error("line {0} is not valid UTF-8; save the file as UTF-8")]
    InvalidUtf8(usize),
    /// It starts like UTF-16.
    #[error("it is not valid UTF-16; save the file as UTF-8")]
    InvalidUtf16,
    /// The parser's message, and advice on the likely cause.
    #[error("{0}{advice}", advice = .1.map(|hint| format!("; {hint}")).unwrap_or_default())]
    Syntax(String, Option<&'static str>),
    /// The tag is not quoted: it may be a password that starts with `!`.
    #[error("a value starts with `!`, which marks a YAML tag; put it in quotes")]
    Tag,
    /// A key is null, a list or a mapping.
    #[error("a key is not a string; is a template placeholder left in the file?")]
    ComplexKey,
    /// A merge key has another value than mappings.
    #[error("`<<` needs a mapping or a list of mappings, as in `<<: *defaults`")]
    InvalidMerge,
}

/// The byte order of a file in UTF-16. YAML 1.2 section 5.2 gives the rules for detecting the encoding.
fn byte_order(bytes: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Whether [`decode`] reads a file as UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    byte_order(bytes).is_some()
}

/// The text of a file, without byte order marks.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    let text = match byte_order(bytes) {
        Some(unit) => utf16(bytes, unit)?,
        None => String::from_utf8(bytes.to_vec()).map_err(|error| {
            let line = bytes[..error.utf8_error().valid_up_to()].split(|byte| *byte == b'\n').count();
            Error::InvalidUtf8(line)
        })?,
    };
    // Concatenated files have a mark at the start of each part.
    Ok(text.trim_start_matches(BOM).replace("\n\u{feff}", "\n"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.ok_or(Error::InvalidUtf16)
}

/// The documents of a file. They end with the first syntax error, since nothing after it can be delimited.
pub fn documents(text: &str) -> Vec<Result<Value, Error>> {
    let mut documents = Vec::new();
    for_each_document(text, |document| documents.push(document));
    documents
}

/// As [`documents`], without holding all of them in memory.
pub(crate) fn for_each_document(text: &str, mut take: impl FnMut(Result<Value, Error>)) {
    // YAML parsers reject some JSON: escaped surrogate pairs, and several objects without `---` between them.
    let json = || serde_json::Deserializer::from_str(text).into_iter::<Yaml>();
    if json().all(|document| document.is_ok()) {
        return json().flatten().map(to_json).for_each(take);
    }
    for document in serde_yaml::Deserializer::from_str(text) {
        // Unlike a JSON value, a YAML value rejects duplicate keys. Otherwise a forgotten `---` would silently replace
        // one object with the next.
        match Yaml::deserialize(document) {
            Ok(value) => take(to_json(value)),
            Err(error) => return take(Err(Error::Syntax(error.to_string(), hint(&error, text)))),
        }
    }
}

/// The likely cause of a syntax error, where the parser's message does not name it.
fn hint(error: &serde_yaml::Error, text: &str) -> Option<&'static str> {
    // The parser's error has no kind, only this text.
    if let Some((parent, key)) = error.to_string().split_once("duplicate entry with key ") {
        let starts_object = ["\"apiVersion\"", "\"kind\""].iter().any(|first| key.starts_with(first));
        return Some(if parent.is_empty() && starts_object {
            "separate objects with a line `---`"
        } else {
            "write the key once, with all its values"
        });
    }
    // The parser may notice a mistake some lines after it.
    let lines: Vec<&str> = text.lines().take(error.location()?.line()).collect();
    lines.into_iter().rev().filter(|line| !line.trim_start().starts_with('#')).take(3).find_map(|line| {
        let start = line.trim_start_matches(' ');
        match line {
            _ if start.starts_with("```") => Some("remove the Markdown code fence"),
            _ if start.trim_start().starts_with("//") => Some("comments start with `#`, not `//`"),
            _ if start.starts_with('\t') => Some("indent with spaces, not tabs"),
            _ if line.contains('\u{a0}') => Some("replace the no-break space (U+00A0) with a space"),
            _ => None,
        }
    })
}

fn to_json(value: Yaml) -> Result<Value, Error> {
    match value {
        Yaml::Sequence(items) => items.into_iter().map(to_json).collect(),
        Yaml::Mapping(mapping) => {
            let mut fields = fields(mapping)?;
            // A client-side apply treats `aliases:` without a value as an absent field.
            fields.retain(|_, value| !value.is_null());
            Ok(Value::Object(fields))
        }
        Yaml::Tagged(_) => Err(Error::Tag),
        scalar => serde_json::to_value(scalar).map_err(|error| Error::Syntax(error.to_string(), None)),
    }
}

/// A mapping's own keys take precedence over merged ones, and earlier merged mappings over later ones.
fn fields(mut mapping: serde_yaml::Mapping) -> Result<Map<String, Value>, Error> {
    let merged = match mapping.remove(MERGE) {
        Some(Yaml::Sequence(several)) => several,
        one => one.into_iter().collect(),
    };
    let mut all = Map::new();
    for (key, value) in mapping {
        let key = match key {
            Yaml::String(text) => text,
            Yaml::Number(number) => number.to_string(),
            Yaml::Bool(flag) => flag.to_string(),
            _ => return Err(Error::ComplexKey),
        };
        all.insert(key, to_json(value)?);
    }
    for defaults in merged {
        let Yaml::Mapping(defaults) = defaults else {
            return Err(Error::InvalidMerge);
        };
        for (key, value) in fields(defaults)? {
            all.entry(key).or_insert(value);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_encoding_that_kubectl_reads_gives_the_same_text() {
        let (text, marked) = ("name: Jürgen\r\n", "\u{feff}name: Jürgen\r\n");
        for source in [text, marked] {
            let little: Vec<u8> = source.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = source.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [source.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).unwrap(), text);
            }
            assert_eq!(decode(&little[..little.len() - 1]), Err(Error::InvalidUtf16));
        }
        assert_eq!(decode(marked.repeat(2).as_bytes()).unwrap(), text.repeat(2));
        assert_eq!(decode(b"a: b\nname: J\xfcrgen"), Err(Error::InvalidUtf8(2)));
    }

    #[test]
    fn merge_keys_are_resolved_and_null_fields_dropped() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {<<: *a, y: 2}\nc: {<<: [*b, {y: 3, z: 3}], x: , 7: seven}\n";
        let document = documents(text).remove(0).unwrap();
        assert_eq!(document["b"], json!({"x": 1, "y": 2}));
        assert_eq!(document["c"], json!({"y": 2, "z": 3, "7": "seven"}));
    }

    #[test]
    fn a_stream_of_json_objects_is_read() {
        let read = documents("{\"a\": \"\\ud83d\\udce7\"}\n{\n\t\"b\": 1\n}\n");
        assert_eq!(read, [Ok(json!({"a": "📧"})), Ok(json!({"b": 1}))]);
    }

    #[test]
    fn a_syntax_error_names_its_likely_cause() {
        for (text, cause) in [
            ("```yaml\na: b\n```\n", "Markdown"),
            ("a:\n\tb: c\n", "not tabs"),
            ("a:\u{a0}b\nc: d\n", "U+00A0"),
            ("// note\n{\n  \"a\": 1\n}\n", "comments"),
            ("resources: [a]\nresources: [b]\n", "write the key once"),
            ("spec:\n  kind: a\n  kind: b\n", "write the key once"),
        ] {
            let error = documents(text).pop().unwrap().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_forgotten_separator_is_an_error() {
        let error = documents("kind: A\nspec: {}\nkind: B\nspec: {}\n").remove(0).unwrap_err().to_string();
        assert!(error.contains("\"kind\"") && error.contains("`---`"), "{error}");
    }
}
