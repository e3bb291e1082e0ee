//! The properties of an Email that follow from its message, for `Email/get` and `Email/parse`. RFC 8621 4.1, 4.2.

use std::{cell::Cell, io};

use serde::Deserialize;
use serde_json::{Value, json};

use super::headers::{self, HeaderProperty};
use crate::{
    args::{Object, or_default},
    error::MethodError,
    parts::{Bodies, Part, Structure},
    reference::memory_of,
};

/// The properties that do not depend on the message's content.
pub(super) const METADATA: [&str; 7] =
    ["id", "blobId", "threadId", "mailboxIds", "keywords", "size", "receivedAt"];
/// With [`METADATA`], the default of `Email/get`.
pub(super) const CONTENT: [&str; 17] = [
    "messageId",
    "inReplyTo",
    "references",
    "sender",
    "from",
    "to",
    "cc",
    "bcc",
    "replyTo",
    "subject",
    "sentAt",
    "hasAttachment",
    "preview",
    "bodyValues",
    "textBody",
    "htmlBody",
    "attachments",
];
const PART_DEFAULTS: [&str; 10] =
    ["partId", "blobId", "size", "name", "type", "charset", "disposition", "cid", "language", "location"];
/// Entries of `properties`, and of `bodyProperties`.
const MAX_PROPERTIES: usize = 100;
/// Bytes of header that one email's properties may scan, since each header property can return all of it.
const MAX_HEADER_WORK: usize = 16 << 20;
/// Memory that the header properties of one email may take. The default ones stay below it with any header.
const MAX_HEADER_MEMORY: usize = 32 << 20;
/// How many times its length in JSON an email may take in memory, before it counts as longer.
const MEMORY_PER_BYTE: usize = 16;

/// The arguments that `Email/get` and `Email/parse` share.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct BodyArgs {
    body_properties: Option<Vec<String>>,
    #[serde(deserialize_with = "or_default")]
    fetch_text_body_values: bool,
    #[serde(rename = "fetchHTMLBodyValues", deserialize_with = "or_default")]
    fetch_html_body_values: bool,
    #[serde(deserialize_with = "or_default")]
    fetch_all_body_values: bool,
    /// 0: no limit.
    #[serde(deserialize_with = "or_default")]
    max_body_value_bytes: u64,
}

/// What a client has asked for. The names are valid.
#[derive(Debug)]
pub(super) struct Selection {
    properties: Vec<(String, Option<HeaderProperty>)>,
    part_properties: Vec<(String, Option<HeaderProperty>)>,
    body: BodyArgs,
}

/// As much of a message as a [`Selection`] needs; the rest may be empty.
pub(super) struct Source<'a> {
    pub(super) blob_id: &'a str,
    pub(super) header: &'a [u8],
    pub(super) preview: &'a str,
    pub(super) structure: &'a Structure,
    /// The first [`Selection::bytes_needed`] of the message.
    pub(super) raw: &'a [u8],
}

/// The remainder of [`MAX_HEADER_MEMORY`].
struct HeaderBudget(Cell<usize>);

impl HeaderBudget {
    /// The value, or null once the budget is spent.
    fn spend(&self, read: impl FnOnce() -> Value) -> Value {
        if self.is_spent() {
            return Value::Null;
        }
        let value = read();
        self.0.set(self.0.get().saturating_sub(memory_of(&value)));
        value
    }

    fn is_spent(&self) -> bool {
        self.0.get() == 0
    }
}

impl Selection {
    pub(super) fn new(properties: Vec<String>, mut body: BodyArgs) -> Result<Self, MethodError> {
        let part_properties =
            body.body_properties.take().unwrap_or_else(|| PART_DEFAULTS.map(str::to_owned).into());
        let of_email = |name: &str| {
            METADATA.contains(&name) || CONTENT.contains(&name) || matches!(name, "headers" | "bodyStructure")
        };
        let of_part = |name: &str| PART_DEFAULTS.contains(&name) || matches!(name, "headers" | "subParts");
        Ok(Self {
            properties: checked(properties, HeaderProperty::of_email, of_email)?,
            part_properties: checked(part_properties, HeaderProperty::of_part, of_part)?,
            body,
        })
    }

    pub(super) fn wants(&self, property: &str) -> bool {
        self.properties.iter().any(|(name, _)| name == property)
    }

    pub(super) fn needs_header(&self) -> bool {
        header_readers(&self.properties) > 0
    }

    pub(super) fn needs_structure(&self) -> bool {
        self.lists_parts() || self.wants("bodyValues")
    }

    /// How many bytes from the start of the message are needed. Text usually comes before the attachments.
    pub(super) fn bytes_needed(&self, structure: &Structure) -> usize {
        let mut end = self.value_parts(structure).iter().map(|part| part.body.end).max();
        if self.lists_parts() && header_readers(&self.part_properties) > 0 {
            end = end.max(structure.leaves().iter().map(|part| part.header.end).max());
        }
        end.unwrap_or(0)
    }

    /// The requested properties. Those in [`METADATA`], and `hasAttachment`, are taken from `metadata`, or are null.
    pub(super) fn render(&self, mut metadata: Object, source: &Source<'_>) -> Result<Object, MethodError> {
        let mut work = source.header.len() * header_readers(&self.properties);
        if self.lists_parts() {
            work += header_bytes(&source.structure.root) * header_readers(&self.part_properties);
        }
        let too_large =
            || MethodError::too_large("a message has too large a header for so many header properties");
        if work > MAX_HEADER_WORK {
            return Err(too_large());
        }
        let (bodies, budget) = (source.structure.bodies(), HeaderBudget(Cell::new(MAX_HEADER_MEMORY)));
        let mut object = Object::new();
        for (name, field) in &self.properties {
            let value = match field {
                Some(field) => budget.spend(|| field.read(source.header)),
                None => metadata.remove(name).unwrap_or_else(|| self.content(name, source, &bodies, &budget)),
            };
            object.insert(name.clone(), value);
        }
        if budget.is_spent() { Err(too_large()) } else { Ok(object) }
    }

    fn lists_parts(&self) -> bool {
        ["bodyStructure", "textBody", "htmlBody", "attachments"].iter().any(|name| self.wants(name))
    }

    fn content(&self, name: &str, source: &Source<'_>, bodies: &Bodies<'_>, budget: &HeaderBudget) -> Value {
        let list =
            |parts: &[&Part]| parts.iter().map(|part| self.part(part, source, budget)).collect::<Value>();
        match name {
            "headers" => budget.spend(|| headers::all(source.header)),
            "preview" => source.preview.into(),
            "bodyStructure" => self.part(&source.structure.root, source, budget),
            "textBody" => list(&bodies.text),
            "htmlBody" => list(&bodies.html),
            "attachments" => list(&bodies.attachments),
            "bodyValues" => {
                let parts = self.value_parts(source.structure).into_iter();
                Value::Object(
                    parts.filter_map(|part| Some((part.id.clone()?, self.value(part, source.raw)))).collect(),
                )
            }
            _ => Value::Null,
        }
    }

    /// The depth is bounded by that of a [`Structure`].
    fn part(&self, part: &Part, source: &Source<'_>, budget: &HeaderBudget) -> Value {
        let header = source.raw.get(part.header.clone()).unwrap_or_default();
        let mut object = Object::new();
        for (name, field) in &self.part_properties {
            let value = match (field, name.as_str()) {
                (Some(field), _) => budget.spend(|| field.read(header)),
                (_, "partId") => json!(part.id),
                (_, "blobId") => json!(part.id.as_ref().map(|id| format!("{}-{id}", source.blob_id))),
                (_, "size") => part.size.into(),
                (_, "name") => json!(part.name),
                (_, "type") => json!(part.media_type),
                (_, "charset") => json!(part.charset),
                (_, "disposition") => json!(part.disposition),
                (_, "cid") => json!(part.cid),
                (_, "language") => json!(part.language),
                (_, "location") => json!(part.location),
                (_, "headers") => budget.spend(|| headers::all(header)),
                _ => Value::Null,
            };
            object.insert(name.clone(), value);
        }
        // Even if they are not requested: a structure would be useless without them.
        if part.id.is_none() {
            object.insert(
                "subParts".to_owned(),
                part.parts.iter().map(|part| self.part(part, source, budget)).collect(),
            );
        }
        Value::Object(object)
    }

    fn value_parts<'a>(&self, structure: &'a Structure) -> Vec<&'a Part> {
        let BodyArgs { fetch_text_body_values, fetch_html_body_values, fetch_all_body_values, .. } =
            self.body;
        if !self.wants("bodyValues") {
            return Vec::new();
        }
        let (bodies, mut parts) = (structure.bodies(), structure.leaves());
        let is_in = |list: &[&Part], part: &Part| list.iter().any(|listed| listed.id == part.id);
        parts.retain(|part| {
            part.media_type.starts_with("text/")
                && (fetch_all_body_values
                    || (fetch_text_body_values && is_in(&bodies.text, part))
                    || (fetch_html_body_values && is_in(&bodies.html, part)))
        });
        parts
    }

    fn value(&self, part: &Part, raw: &[u8]) -> Value {
        let (mut text, has_problem) = part.decode_text(raw.get(part.body.clone()).unwrap_or_default());
        let limit = usize::try_from(self.body.max_body_value_bytes).unwrap_or(usize::MAX);
        let is_truncated = limit > 0 && text.len() > limit;
        if is_truncated {
            text.truncate(text.floor_char_boundary(limit));
            // RFC 8621 4.2: not inside a tag.
            if let Some(open) =
                text.rfind('<').filter(|at| part.media_type == "text/html" && !text[*at..].contains('>'))
            {
                text.truncate(open);
            }
            text.shrink_to_fit();
        }
        let mut value = json!({"isEncodingProblem": has_problem, "isTruncated": is_truncated});
        value["value"] = Value::String(text);
        value
    }
}

/// What an email counts against the size of the response.
pub(super) fn response_bytes(object: &Object) -> usize {
    json_len(object).max(object.values().map(memory_of).sum::<usize>() / MEMORY_PER_BYTE)
}

/// The length of an object in JSON.
fn json_len(object: &Object) -> usize {
    struct Counter(usize);
    impl io::Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut counter = Counter(0);
    serde_json::to_writer(&mut counter, object).map_or(0, |()| counter.0)
}

fn checked(
    mut names: Vec<String>,
    header: fn(&str) -> Option<HeaderProperty>,
    is_known: impl Fn(&str) -> bool,
) -> Result<Vec<(String, Option<HeaderProperty>)>, MethodError> {
    if names.len() > MAX_PROPERTIES {
        return Err(MethodError::too_large(format!("at most {MAX_PROPERTIES} properties can be requested")));
    }
    names.sort();
    names.dedup();
    let check = |name: String| match header(&name) {
        None if !is_known(&name) => Err(MethodError::invalid_arguments(format!("invalid property {name:?}"))),
        field => Ok((name, field)),
    };
    names.into_iter().map(check).collect()
}

fn header_readers(properties: &[(String, Option<HeaderProperty>)]) -> usize {
    properties.iter().filter(|(name, field)| field.is_some() || name == "headers").count()
}

fn header_bytes(part: &Part) -> usize {
    part.header.len() + part.parts.iter().map(header_bytes).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: &[u8] = "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
        Content-Type: text/html; charset=utf-8\r\n\r\nä<a href=x>b</a>\r\n--b\r\nContent-Type: image/png\r\n\r\npixels\r\n--b--"
        .as_bytes();

    /// The result from only the bytes that are said to be needed, and their number.
    fn rendered(property: &str, arguments: Value) -> (Value, usize) {
        let selection =
            Selection::new(vec![property.to_owned()], serde_json::from_value(arguments).unwrap()).unwrap();
        let structure = Structure::of(MESSAGE);
        let raw = &MESSAGE[..selection.bytes_needed(&structure)];
        let source = Source { blob_id: "M1", header: b"", preview: "", structure: &structure, raw };
        (selection.render(Object::new(), &source).unwrap()[property].clone(), raw.len())
    }

    #[test]
    fn a_value_is_not_cut_inside_a_character_or_a_tag() {
        for (limit, text, is_truncated) in
            [(1, "", true), (6, "ä", true), (13, "ä<a href=x>b", true), (0, "ä<a href=x>b</a>", false)]
        {
            let (values, _) =
                rendered("bodyValues", json!({"fetchHTMLBodyValues": true, "maxBodyValueBytes": limit}));
            assert_eq!(
                values,
                json!({"1": {"value": text, "isTruncated": is_truncated, "isEncodingProblem": false}})
            );
        }
    }

    #[test]
    fn only_values_and_part_headers_need_the_message() {
        let (structure, needed) = rendered("bodyStructure", json!({"bodyProperties": ["blobId"]}));
        assert_eq!(structure, json!({"blobId": null, "subParts": [{"blobId": "M1-1"}, {"blobId": "M1-2"}]}));
        assert_eq!(needed, 0);
        let (parts, _) = rendered("htmlBody", json!({"bodyProperties": ["header:content-type"]}));
        assert_eq!(parts[1], json!({"header:content-type": " image/png"}));
    }

    #[test]
    fn a_huge_header_takes_bounded_memory() {
        let header = format!("To: {0}\r\nCc: {0}\r\n{1}", "a@b,".repeat(10_000), "a:\r\n".repeat(10_000));
        let structure = Structure::of(MESSAGE);
        let source =
            Source { blob_id: "M1", header: header.as_bytes(), preview: "", structure: &structure, raw: b"" };
        let render = |properties: Vec<String>| {
            Selection::new(properties, BodyArgs::default()).unwrap().render(Object::new(), &source)
        };
        for name in ["to", "headers", "header:a:asGroupedAddresses:all"] {
            let object = render(vec![name.to_owned()]).unwrap();
            assert!(object[name].as_array().unwrap().len() >= 1000, "{name}");
            assert!(memory_of(&object[name]) < 3 << 20, "{name}");
        }
        let forms = ["asAddresses", "asAddresses:all", "asGroupedAddresses", "asGroupedAddresses:all"];
        let spellings = ["to", "To", "tO", "TO", "cc", "Cc"]
            .map(|field| forms.map(|form| format!("header:{field}:{form}")));
        let mut many: Vec<String> = spellings.concat();
        many.push("headers".to_owned());
        assert_eq!(render(many).unwrap_err().kind, "requestTooLarge");
    }
}
