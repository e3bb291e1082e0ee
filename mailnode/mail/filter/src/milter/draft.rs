//! A message while milters edit it.

use bytes::Bytes;
use quorumail_message::headers;

use super::reply::{Edit, Header};
use crate::{Error, verdict_fields::is_verdict};

/// Most header fields of a message that is shown to milters. Each costs memory and a round trip.
const MAX_FIELDS: usize = 10_000;

pub(crate) struct Draft {
    fields: Vec<Field>,
    /// Whether an empty line ends the header section.
    has_separator: bool,
    body: Bytes,
    original: Bytes,
    is_edited: bool,
}

struct Field {
    /// With its name and line ends.
    raw: Bytes,
    name_length: usize,
    is_from_sender: bool,
}

impl Field {
    /// Folds the value so that it can neither start another field nor end the header section (RFC 5322 2.2.3).
    fn new(header: &Header, has_leading_space: bool) -> Self {
        let mut raw = format!("{}:{}", header.name, if has_leading_space { "" } else { " " }).into_bytes();
        let mut lines = header.value.split(|byte| matches!(byte, b'\r' | b'\n'));
        raw.extend_from_slice(lines.next().unwrap_or_default());
        for line in lines.filter(|line| !line.trim_ascii().is_empty()) {
            let is_indented = matches!(line.first(), Some(b' ' | b'\t'));
            raw.extend_from_slice(if is_indented { b"\r\n" } else { b"\r\n\t" });
            raw.extend_from_slice(line);
        }
        raw.extend_from_slice(b"\r\n");
        Self { raw: raw.into(), name_length: header.name.len(), is_from_sender: false }
    }

    fn name(&self) -> &[u8] {
        &self.raw[..self.name_length]
    }

    /// All that follows the colon, without the last line end.
    fn value(&self) -> &[u8] {
        let value = self.raw.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default();
        value.strip_suffix(b"\r\n").unwrap_or(value)
    }
}

impl Draft {
    pub(crate) fn new(message: &Bytes) -> Result<Self, Error> {
        let field = |field: headers::Field<'_>| Field {
            raw: message.slice_ref(field.raw),
            name_length: field.name.len(),
            is_from_sender: true,
        };
        let fields: Vec<Field> = headers::fields(message).take(MAX_FIELDS + 1).map(field).collect();
        if fields.len() > MAX_FIELDS {
            return Err(Error::TooLarge(format!("more than {MAX_FIELDS} header fields")));
        }
        let rest = message.slice(headers::header_section(message).len()..);
        let has_separator = rest.starts_with(b"\r\n");
        let body = if has_separator { rest.slice(2..) } else { rest };
        Ok(Self { fields, has_separator, body, original: message.clone(), is_edited: false })
    }

    /// The name and value of each header field.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.fields.iter().map(|field| (field.name(), field.value()))
    }

    pub(crate) fn body(&self) -> &[u8] {
        &self.body
    }

    /// Applies all edits of one milter. `has_leading_space`: its values include the space after the colon.
    pub(crate) fn apply(&mut self, edits: Vec<Edit>, has_leading_space: bool) {
        let mut body: Option<Vec<u8>> = None;
        for edit in edits {
            self.is_edited = true;
            match edit {
                Edit::Add(header) => self.fields.push(Field::new(&header, has_leading_space)),
                Edit::Insert(index, header) => {
                    let index = self.fields.len().min(index as usize);
                    self.fields.insert(index, Field::new(&header, has_leading_space));
                }
                Edit::Change(occurrence, header) => self.change(occurrence, &header, has_leading_space),
                Edit::Body(part) => append_with_crlf(body.get_or_insert_default(), &part),
            }
        }
        if let Some(mut body) = body {
            if body.last().is_some_and(|last| *last != b'\n') {
                append_with_crlf(&mut body, b"\n");
            }
            self.body = body.into();
        }
    }

    fn change(&mut self, occurrence: u32, header: &Header, has_leading_space: bool) {
        let has_name =
            |index: &usize| self.fields[*index].name().eq_ignore_ascii_case(header.name.as_bytes());
        let index = (0..self.fields.len()).filter(has_name).nth(occurrence.saturating_sub(1) as usize);
        match (index, header.value.is_empty()) {
            (Some(index), true) => drop(self.fields.remove(index)),
            (Some(index), false) => self.fields[index] = Field::new(header, has_leading_space),
            (None, true) => {}
            (None, false) => self.fields.push(Field::new(header, has_leading_space)),
        }
    }

    /// The edited message, without the verdict fields that came from its sender.
    pub(crate) fn finish(mut self) -> Bytes {
        let count = self.fields.len();
        self.fields.retain(|field| !(field.is_from_sender && is_verdict(field.name())));
        if !self.is_edited && self.fields.len() == count {
            return self.original;
        }
        let mut parts: Vec<&[u8]> = Vec::new();
        for field in &self.fields {
            parts.push(&field.raw);
            if !field.raw.ends_with(b"\n") {
                parts.push(b"\r\n");
            }
        }
        if self.has_separator || !self.body.is_empty() {
            parts.extend([b"\r\n", &self.body[..]]);
        }
        parts.concat().into()
    }
}

/// Milters may end lines with LF alone.
fn append_with_crlf(body: &mut Vec<u8>, part: &[u8]) {
    for &byte in part {
        if byte == b'\n' && body.last() != Some(&b'\r') {
            body.push(b'\r');
        }
        body.push(byte);
    }
}
