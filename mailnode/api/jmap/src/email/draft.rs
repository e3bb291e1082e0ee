//! Turns the properties of a new Email into a MIME message. RFC 8621 4.6.
//!
//! The result is a list of segments with gaps for blobs, so that all input is validated before any blob is read.

use std::collections::HashSet;

use mail_builder::{
    headers::{Header as _, content_type::ContentType},
    mime::{BodyPart, MimePart, make_boundary},
};
use quorumail_message::{headers::has_field, mime, rfc5322_date, transfer::transfer_form};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::headers::HeaderProperty;

/// Levels of multiparts.
const MAX_DEPTH: usize = 16;
/// Parts of one message.
const MAX_PARTS: usize = 500;
/// Bytes of a file name.
const MAX_NAME_BYTES: usize = 1000;
/// Properties that are not part of the message.
const METADATA: [&str; 3] = ["mailboxIds", "keywords", "receivedAt"];
const BODY: [&str; 5] = ["bodyStructure", "bodyValues", "textBody", "htmlBody", "attachments"];

/// A property that cannot be used, and the reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Invalid {
    pub(super) property: String,
    pub(super) reason: String,
}

/// A piece of the message.
#[derive(Debug)]
pub(super) enum Segment {
    Literal(Vec<u8>),
    /// The transfer encoding field and the body of a part; see [`append_blob`].
    Blob {
        id: String,
        is_message: bool,
    },
}

/// An EmailBodyPart as a client gives it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PartSpec {
    part_id: Option<String>,
    blob_id: Option<String>,
    #[serde(rename = "size")]
    _size: Option<u64>,
    name: Option<String>,
    #[serde(rename = "type")]
    media_type: Option<String>,
    charset: Option<String>,
    disposition: Option<String>,
    cid: Option<String>,
    language: Option<Vec<String>>,
    location: Option<String>,
    sub_parts: Option<Vec<PartSpec>>,
    #[serde(flatten)]
    headers: Map<String, Value>,
}

struct Writer<'a> {
    values: Option<&'a Map<String, Value>>,
    segments: Vec<Segment>,
    out: Vec<u8>,
    parts: usize,
    /// Bytes of text that may still be written. One value may be used by many parts.
    room: usize,
}

/// The message for a new Email, or `None` if its text alone exceeds `max_bytes`. `domain` goes into a missing Message-ID.
pub(super) fn build(
    email: &Map<String, Value>,
    domain: &str,
    now_millis: i64,
    max_bytes: usize,
) -> Result<Option<Vec<Segment>>, Invalid> {
    let values = email.get("bodyValues").and_then(Value::as_object);
    let mut writer = Writer { values, segments: Vec::new(), out: Vec::new(), parts: 0, room: max_bytes };
    let mut fields = HashSet::new();
    for (name, value) in email.iter().filter(|(_, value)| !value.is_null()) {
        if METADATA.contains(&name.as_str()) || BODY.contains(&name.as_str()) {
            continue;
        }
        write_property(name, value, &mut fields, &mut writer.out)?;
    }
    let (name, root) = body(email)?;
    let is_on_root = |field: &str| {
        root.headers
            .keys()
            .filter_map(|name| HeaderProperty::of_part(name))
            .any(|own| own.field.eq_ignore_ascii_case(field))
    };
    let id = format!("<{}@{domain}>", make_boundary("."));
    for (field, value) in
        [("Date", rfc5322_date(now_millis)), ("Message-ID", id), ("MIME-Version", "1.0".to_owned())]
    {
        if !has_field(&writer.out, field) && !is_on_root(field) {
            fields.remove(&field.to_ascii_lowercase());
            writer.line(field, &value);
        }
    }
    writer.part(&root, fields, 0).map_err(|reason| invalid(name, &reason))?;
    writer.flush();
    Ok((writer.room > 0).then_some(writer.segments))
}

fn write_property(
    name: &str,
    value: &Value,
    fields: &mut HashSet<String>,
    out: &mut Vec<u8>,
) -> Result<(), Invalid> {
    let property = HeaderProperty::of_email(name).ok_or_else(|| invalid(name, "cannot be set"))?;
    if property.field.to_ascii_lowercase().starts_with("content-") {
        return Err(invalid(name, "belongs to a body part"));
    }
    write_once(&property, value, fields, out).map_err(|reason| invalid(name, &reason))
}

/// The errors of all header properties and of the body's outline. [`build`] stops at the first.
pub(super) fn errors(email: &Map<String, Value>) -> Vec<Invalid> {
    let mut fields = HashSet::new();
    let given = email.iter().filter(|(name, value)| {
        !value.is_null() && !METADATA.contains(&name.as_str()) && !BODY.contains(&name.as_str())
    });
    given
        .filter_map(|(name, value)| write_property(name, value, &mut fields, &mut Vec::new()).err())
        .chain(body(email).err())
        .collect()
}

/// Fills a [`Segment::Blob`]. Base64 keeps every byte, but an attached message must not be encoded (RFC 2046 5.2.1).
pub(super) fn append_blob(out: &mut Vec<u8>, content: &[u8], is_message: bool) {
    if is_message {
        let encoding = if content.is_ascii() { "7bit" } else { "8bit" };
        out.extend(format!("Content-Transfer-Encoding: {encoding}\r\n\r\n").bytes());
        out.extend_from_slice(&transfer_form(content));
    } else {
        out.extend_from_slice(b"Content-Transfer-Encoding: base64\r\n\r\n");
        encodify::base64::MIME.encode_append(content, out);
    }
}

fn invalid(property: &str, reason: &str) -> Invalid {
    Invalid { property: property.to_owned(), reason: format!("{property}: {reason}") }
}

fn write_once(
    property: &HeaderProperty,
    value: &Value,
    fields: &mut HashSet<String>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    if !fields.insert(property.field.to_ascii_lowercase()) {
        return Err(format!("the field {} is set twice", property.field));
    }
    property.write(value, out)
}

/// The root part, and the property to blame for its errors.
fn body(email: &Map<String, Value>) -> Result<(&'static str, PartSpec), Invalid> {
    let given = |name: &str| email.get(name).filter(|value| !value.is_null());
    let list = |name: &str| match given(name) {
        Some(value) => Vec::<PartSpec>::deserialize(value).map_err(|error| invalid(name, &error.to_string())),
        None => Ok(Vec::new()),
    };
    let single = |name: &str, media_type: &str| -> Result<Option<PartSpec>, Invalid> {
        let mut parts = list(name)?;
        let Some(part) = parts.pop() else { return Ok(None) };
        if !parts.is_empty()
            || part.media_type.as_ref().is_some_and(|own| !own.eq_ignore_ascii_case(media_type))
        {
            return Err(invalid(name, &format!("must be one part of type {media_type}")));
        }
        Ok(Some(PartSpec { media_type: Some(media_type.to_owned()), ..part }))
    };
    let (text, mut html) = (single("textBody", "text/plain")?, single("htmlBody", "text/html")?);
    let attachments = list("attachments")?;
    if let Some(structure) = given("bodyStructure") {
        if text.is_some() || html.is_some() || !attachments.is_empty() {
            return Err(invalid("bodyStructure", "excludes textBody, htmlBody and attachments"));
        }
        let root =
            PartSpec::deserialize(structure).map_err(|error| invalid("bodyStructure", &error.to_string()));
        return Ok(("bodyStructure", root?));
    }
    let blamed = match (attachments.is_empty(), &html) {
        (false, _) => "attachments",
        (true, Some(_)) => "htmlBody",
        (true, None) => "textBody",
    };
    let (embedded, mut files): (Vec<_>, Vec<_>) = attachments.into_iter().partition(|part| {
        html.is_some() && part.cid.is_some() && part.disposition.as_deref().is_none_or(|own| own == "inline")
    });
    for file in &mut files {
        file.disposition.get_or_insert_with(|| "attachment".to_owned());
    }
    if !embedded.is_empty() {
        html = Some(multipart("related", html.into_iter().chain(embedded).collect()));
    }
    let content = match (text, html) {
        (Some(text), Some(html)) => Some(multipart("alternative", vec![text, html])),
        (text, html) => text.or(html),
    };
    if files.is_empty() {
        return Ok((blamed, content.unwrap_or_default()));
    }
    Ok((blamed, multipart("mixed", content.into_iter().chain(files).collect())))
}

fn multipart(subtype: &str, parts: Vec<PartSpec>) -> PartSpec {
    PartSpec {
        media_type: Some(format!("multipart/{subtype}")),
        sub_parts: Some(parts),
        ..PartSpec::default()
    }
}

/// RFC 2045 5.1.
fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"()<>@,;:\\\"/[]?=".contains(&byte);
    (1..=127).contains(&text.len()) && text.bytes().all(is_allowed)
}

fn token<'a>(text: &'a str, what: &str) -> Result<&'a str, String> {
    if is_token(text) { Ok(text) } else { Err(format!("the {what} of a part is invalid")) }
}

impl PartSpec {
    /// In lower case and without parameters.
    fn checked_type(&self) -> Result<String, String> {
        let default = match (&self.sub_parts, &self.blob_id) {
            (Some(_), _) => "multipart/mixed",
            (None, Some(_)) => "application/octet-stream",
            (None, None) => "text/plain",
        };
        let given = self.media_type.as_deref().and_then(|text| text.split(';').next()).map(str::trim);
        let media_type = given.filter(|text| !text.is_empty()).unwrap_or(default).to_ascii_lowercase();
        match media_type.split_once('/') {
            Some((kind, subtype)) if is_token(kind) && is_token(subtype) => Ok(media_type),
            _ => Err("the type of a part is invalid".to_owned()),
        }
    }

    /// The parameter of `type` that makes a calendar an invitation or an answer. RFC 6047 2.4.
    fn calendar_method(&self) -> Option<String> {
        let given = mime::parse_content_type(self.media_type.as_deref()?.as_bytes())?;
        let method = str::from_utf8(given.parameter("method")?).ok()?;
        (given.subtype.eq_ignore_ascii_case(b"calendar") && is_token(method)).then(|| method.to_owned())
    }

    fn checked_name(&self) -> Result<Option<String>, String> {
        match &self.name {
            Some(name) if name.len() > MAX_NAME_BYTES => {
                Err(format!("a name has at most {MAX_NAME_BYTES} bytes"))
            }
            name => Ok(name.as_deref().map(quorumail_compose::one_line)),
        }
    }
}

impl<'a> Writer<'a> {
    fn line(&mut self, field: &str, value: &str) {
        self.out.extend(format!("{field}: {value}\r\n").bytes());
    }

    fn parameterised(&mut self, field: &str, value: &ContentType<'_>) {
        self.out.extend(format!("{field}: ").bytes());
        value.write_header(&mut self.out, field.len() + 2);
    }

    fn flush(&mut self) {
        self.segments.push(Segment::Literal(std::mem::take(&mut self.out)));
    }

    /// Writes a part. `fields` are those that its header has already, in lower case.
    fn part(&mut self, part: &PartSpec, fields: HashSet<String>, depth: usize) -> Result<(), String> {
        self.parts += 1;
        if depth > MAX_DEPTH || self.parts > MAX_PARTS {
            return Err(format!("a message has at most {MAX_PARTS} parts in {MAX_DEPTH} levels"));
        }
        self.part_header(part, fields)?;
        let media_type = part.checked_type()?;
        let (is_multipart, is_message) =
            (media_type.starts_with("multipart/"), media_type == "message/rfc822");
        let mut content_type = ContentType::new(media_type);
        if let Some(method) = part.calendar_method() {
            content_type = content_type.attribute("method", method);
        }
        if let Some(name) = part.checked_name()? {
            content_type = content_type.attribute("name", name);
        }
        let children = part.sub_parts.as_deref().unwrap_or_default();
        match (&part.part_id, &part.blob_id) {
            (None, None) if is_multipart && !children.is_empty() => {
                self.multipart(content_type, children, depth)
            }
            _ if is_multipart || !children.is_empty() => {
                Err("a multipart, and no other part, has subParts instead of content".to_owned())
            }
            (Some(_), Some(_)) => Err("a part has either a partId or a blobId".to_owned()),
            (None, Some(id)) => {
                if let Some(charset) = &part.charset {
                    content_type = content_type.attribute("charset", token(charset, "charset")?);
                }
                self.parameterised("Content-Type", &content_type);
                self.flush();
                self.segments.push(Segment::Blob { id: id.clone(), is_message });
                Ok(())
            }
            (None, None) if depth > 0 => Err("a part needs a partId or a blobId".to_owned()),
            (id, None) => {
                let text = id.as_deref().map_or(Ok(""), |id| self.value(id))?;
                self.text(content_type, text);
                Ok(())
            }
        }
    }

    /// All fields but Content-Type and Content-Transfer-Encoding.
    fn part_header(&mut self, part: &PartSpec, mut fields: HashSet<String>) -> Result<(), String> {
        fields.extend(["content-type", "content-transfer-encoding"].map(str::to_owned));
        if let Some(disposition) = &part.disposition {
            let mut value = ContentType::new(token(disposition, "disposition")?);
            if let Some(name) = part.checked_name()? {
                value = value.attribute("filename", name);
            }
            fields.insert("content-disposition".to_owned());
            self.parameterised("Content-Disposition", &value);
        }
        let language = part.language.as_ref().filter(|tags| !tags.is_empty());
        language.into_iter().flatten().try_for_each(|tag| token(tag, "language").map(drop))?;
        let derived = [
            ("header:Content-ID:asMessageIds", json!(part.cid.as_ref().map(|cid| [cid]))),
            ("header:Content-Language:asText", json!(language.map(|tags| tags.join(", ")))),
            ("header:Content-Location:asText", json!(part.location)),
        ];
        let derived = derived.iter().map(|(name, value)| (*name, value));
        let given = part.headers.iter().map(|(name, value)| (name.as_str(), value));
        for (name, value) in derived.chain(given).filter(|(_, value)| !value.is_null()) {
            let property =
                HeaderProperty::of_part(name).ok_or_else(|| format!("{name} cannot be set on a part"))?;
            write_once(&property, value, &mut fields, &mut self.out)?;
        }
        Ok(())
    }

    fn multipart(
        &mut self,
        content_type: ContentType<'_>,
        parts: &[PartSpec],
        depth: usize,
    ) -> Result<(), String> {
        let boundary = make_boundary("_");
        let mut content_type = content_type.attribute("boundary", boundary.clone());
        if content_type.c_type == "multipart/related" {
            // RFC 2387 3.1.
            content_type = content_type.attribute("type", parts[0].checked_type()?);
        }
        self.parameterised("Content-Type", &content_type);
        for part in parts {
            self.out.extend(format!("\r\n--{boundary}\r\n").bytes());
            self.part(part, HashSet::new(), depth + 1)?;
        }
        self.out.extend(format!("\r\n--{boundary}--\r\n").bytes());
        Ok(())
    }

    fn value(&self, id: &str) -> Result<&'a str, String> {
        let value = self.values.and_then(|values| values.get(id)).ok_or("a partId is not in bodyValues")?;
        if value["isTruncated"] == true || value["isEncodingProblem"] == true {
            return Err("a body value must not be truncated or have an encoding problem".to_owned());
        }
        value["value"].as_str().ok_or_else(|| "a body value needs a string as its value".to_owned())
    }

    fn text(&mut self, content_type: ContentType<'_>, text: &str) {
        self.room = self.room.saturating_sub(text.len());
        if self.room == 0 {
            return;
        }
        // RFC 2046 4.1.1: lines end with CRLF under every transfer encoding.
        let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\n', "\r\n");
        MimePart::new(content_type.attribute("charset", "utf-8"), BodyPart::Text(text.into()))
            .write_part(&mut self.out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::Structure;

    fn built(email: &Value) -> Result<Vec<u8>, Invalid> {
        let mut out = Vec::new();
        for segment in build(email.as_object().unwrap(), "example.org", 0, 1 << 20)?.unwrap() {
            match segment {
                Segment::Literal(bytes) => out.extend(bytes),
                Segment::Blob { id, is_message } => append_blob(&mut out, id.as_bytes(), is_message),
            }
        }
        Ok(out)
    }

    #[test]
    fn bodies_embedded_images_and_files_are_nested_as_clients_expect() {
        let raw = built(&json!({
            "bodyValues": {"t": {"value": "Grüße\nbye"}, "h": {"value": "<img src=\"cid:logo\">"}},
            "textBody": [{"partId": "t"}],
            "htmlBody": [{"partId": "h"}],
            "attachments": [
                {"blobId": "pixels", "type": "image/png", "cid": "logo", "disposition": "inline"},
                {"blobId": "a\nb\r", "type": "text/csv", "name": "März\r\n.csv"},
            ],
        }))
        .unwrap();
        let structure = Structure::of(&raw);
        let bodies = structure.bodies();
        assert_eq!(bodies.text[0].text(&raw), "Grüße\nbye");
        assert_eq!(structure.root.parts[0].parts[1].media_type, "multipart/related");
        let [image, file] = bodies.attachments[..] else { panic!("two attachments") };
        assert_eq!((image.cid.as_deref(), &*image.content(&raw)), (Some("logo"), &b"pixels"[..]));
        assert_eq!((file.name.as_deref(), &*file.content(&raw)), (Some("März  .csv"), &b"a\nb\r"[..]));
        assert!(raw.is_ascii() && has_field(&raw, "Date") && has_field(&raw, "Message-ID"));
    }

    #[test]
    fn only_a_calendar_keeps_its_method() {
        for (media_type, expected) in [
            ("Text/Calendar; x=y; METHOD=REQUEST", Some(&b"REQUEST"[..])),
            ("text/calendar; method=\"a: b\"", None),
            ("text/plain; method=REQUEST", None),
        ] {
            let raw = built(&json!({"bodyStructure": {"blobId": "b", "type": media_type}})).unwrap();
            assert_eq!(mime::walk(&raw).content_type.parameter("method"), expected, "{media_type}");
        }
    }

    #[test]
    fn contradictions_and_injections_are_refused() {
        let blob = |name: &str, value: &str| json!({"attachments": [{"blobId": "b", name: value}]});
        for (email, property) in [
            (json!({"subject": "a", "header:Subject": " b"}), None),
            (json!({"header:Content-Type": " text/html"}), Some("header:Content-Type")),
            (json!({"headers": []}), Some("headers")),
            (json!({"textBody": [{"partId": "absent"}]}), Some("textBody")),
            (json!({"bodyStructure": {"type": "multipart/mixed"}}), Some("bodyStructure")),
            (blob("type", "a/b\r\nX: y"), Some("attachments")),
            (blob("cid", "a\r\nX: y"), Some("attachments")),
            (blob("charset", "a\r\nX: y"), Some("attachments")),
            (blob("disposition", "a\r\nX: y"), Some("attachments")),
            (blob("header:Content-Transfer-Encoding", " 8bit"), Some("attachments")),
        ] {
            let error = built(&email).unwrap_err();
            assert!(property.is_none_or(|property| error.property == property), "{email}: {error:?}");
        }
    }
}
