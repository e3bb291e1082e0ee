//! Runs the loops over MIME parts, and reads the parts for tests. RFC 5703.

use std::{ops::Range, rc::Rc};

use quorumail_message::mime::{self, Content, Part};
use quorumail_text::decode_parameter;

use super::{
    Flow, Run,
    conditions::{MAX_FIELDS, value_of},
};
use crate::{
    RunError, body,
    limits::MAX_VARIABLE_BYTES,
    script::{Command, Fields, MimeOption, Scope},
    strings::{Modifier, Variable, truncated},
};

/// The message itself, among its parts.
const ROOT: usize = 0;
/// Bytes that are split into lines, or decoded, for one unit of work. The same as for `body`.
const SCANNED_BYTES_PER_WORK: usize = 4;
/// The work of looking at a part, besides that for its bytes.
const PART_WORK: usize = 64;

/// An entry in the depth-first list of a message's parts. An attached message is the child of its message/rfc822 part.
pub(super) struct ListedPart {
    header: Range<usize>,
    body: Range<usize>,
    is_leaf: bool,
    /// The position after its last descendant.
    end: usize,
}

fn list(part: &Part, parts: &mut Vec<ListedPart>) {
    let (at, is_leaf) = (parts.len(), part.content == Content::Leaf);
    parts.push(ListedPart { header: part.header.clone(), body: part.body.clone(), is_leaf, end: 0 });
    match &part.content {
        Content::Multipart(children) => children.iter().for_each(|child| list(child, parts)),
        Content::Message(inner) => list(inner, parts),
        Content::Leaf => {}
    }
    parts[at].end = parts.len();
}

/// RFC 5703 4.1: the type of a Content-Disposition is its disposition. Other fields have an empty type.
fn type_of(field: &[u8], option: &MimeOption) -> String {
    let name = field.split(|byte| *byte == b':').next().unwrap_or_default().trim_ascii();
    let parsed = match name.to_ascii_lowercase().as_slice() {
        b"content-type" => mime::parse_content_type(value_of(field)),
        b"content-disposition" => mime::parse_disposition(value_of(field)),
        _ => None,
    };
    let octets = parsed.map(|parsed| match option {
        MimeOption::Subtype => parsed.subtype,
        MimeOption::ContentType if !parsed.subtype.is_empty() => [parsed.kind, parsed.subtype].join(&b'/'),
        _ => parsed.kind,
    });
    String::from_utf8_lossy(&octets.unwrap_or_default()).into_owned()
}

impl<'a> Run<'a> {
    fn parts(&mut self) -> Result<Rc<[ListedPart]>, String> {
        if self.parts.is_empty() {
            let (message, mut parts) = (self.input.message, Vec::new());
            self.budget
                .search(message.len() / SCANNED_BYTES_PER_WORK, || list(&mime::walk(message), &mut parts))?;
            self.parts = parts.into();
        }
        Ok(Rc::clone(&self.parts))
    }

    /// RFC 5703 3: the outermost loop starts with the message itself, an inner one with the current part's first child.
    pub(super) fn for_every_part(&mut self, line: u32, block: &'a [Command]) -> Result<Flow, RunError> {
        let parts =
            self.budget.step().and_then(|()| self.parts()).map_err(|message| self.error(line, message))?;
        let outer = self.current_part;
        for part in outer.map_or(ROOT..parts.len(), |outer| outer + 1..parts[outer].end) {
            self.budget.step().map_err(|message| self.error(line, message))?;
            self.current_part = Some(part);
            let flow = self.block(block);
            self.current_part = outer;
            match flow? {
                Flow::Next => {}
                Flow::Break { inner_loops: 0 } => break,
                Flow::Break { inner_loops } => return Ok(Flow::Break { inner_loops: inner_loops - 1 }),
                flow => return Ok(flow),
            }
        }
        Ok(Flow::Next)
    }

    /// The positions of the parts whose header fields a test examines.
    pub(super) fn parts_in(&mut self, scope: Scope) -> Result<Range<usize>, String> {
        let current = self.current_part.unwrap_or(ROOT);
        Ok(match scope {
            Scope::Message => ROOT..ROOT + 1,
            Scope::Part => current..current + 1,
            Scope::PartAndDescendants => current..self.parts()?[current].end,
        })
    }

    /// The whole fields of this name in one of [`Run::parts_in`]. Those of the message include the script's edits.
    pub(super) fn part_fields(&mut self, part: usize, name: &str) -> Result<Vec<&[u8]>, String> {
        if part == ROOT {
            let found = self.fields.get(name.to_ascii_lowercase().as_bytes());
            return Ok(found.into_iter().flatten().map(AsRef::as_ref).collect());
        }
        let header = &self.input.message[self.parts[part].header.clone()];
        self.budget.search(PART_WORK + header.len() / SCANNED_BYTES_PER_WORK, || {
            let fields = mime::fields(header).take(MAX_FIELDS);
            fields
                .filter(|(other, _)| other.eq_ignore_ascii_case(name.as_bytes()))
                .map(|(_, field)| field)
                .collect()
        })
    }

    /// Whether each field exists in some part of the scope.
    pub(super) fn exists(&mut self, fields: &Fields) -> Result<bool, String> {
        'names: for name in self.expand_all(&fields.names)? {
            for part in self.parts_in(fields.scope)? {
                if self.has_field(part, &name)? {
                    continue 'names;
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    fn has_field(&mut self, part: usize, name: &str) -> Result<bool, String> {
        Ok(match part {
            ROOT => self.fields.contains_key(name.to_ascii_lowercase().as_bytes()),
            _ => !self.part_fields(part, name)?.is_empty(),
        })
    }

    /// The values that `header :mime` compares with an option.
    pub(super) fn option_values(
        &mut self,
        fields: &Fields,
        option: &MimeOption,
    ) -> Result<Vec<String>, String> {
        let fields = self.whole_fields(fields)?;
        let MimeOption::Parameters(names) = option else {
            return Ok(fields.iter().map(|field| type_of(field, option)).collect());
        };
        let (names, mut values) = (self.expand_all(names)?, Vec::new());
        for field in fields {
            self.budget.spend(names.len() * field.len())?;
            // This reads the parameters of a Content-Type as well.
            let Some(parsed) = mime::parse_disposition(&mime::value(&field)) else { continue };
            values.extend(names.iter().filter_map(|name| decode_parameter(&parsed, name)));
        }
        Ok(values)
    }

    /// RFC 5703 7. As in Dovecot, HTML loses its markup, and a part that has children has no text.
    pub(super) fn extract_text(
        &mut self,
        variable: &Variable,
        modifiers: &[Modifier],
        max_chars: usize,
    ) -> Result<(), String> {
        let part = self.current_part.map(|part| &self.parts[part]).filter(|part| part.is_leaf);
        let octets = &self.input.message[part.map_or(0..0, |part| part.header.start..part.body.end)];
        let decode = || body::content(octets, &[String::new()], true).concat();
        let text = self.budget.search(octets.len() / SCANNED_BYTES_PER_WORK, decode)?;
        let text: String = truncated(&text, MAX_VARIABLE_BYTES).chars().take(max_chars).collect();
        self.budget.spend(4 * text.len())?;
        self.assign(variable, &modifiers.iter().fold(text, |text, modifier| modifier.apply(text)));
        Ok(())
    }
}
