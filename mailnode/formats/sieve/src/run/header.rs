//! Executes `addheader` and `deleteheader`. Later tests see their result. RFC 5293 7.

use quorumail_text::decode_header;

use super::{Run, conditions::value_of};
use crate::{
    editheader::{self, Change},
    limits::MAX_VARIABLE_BYTES,
    matching::find_match,
    script::DeleteHeader,
    strings::{Text, truncated},
};

impl Run<'_> {
    /// `None` for a protected field, whose changes are ignored (RFC 5293 6).
    fn editable(&mut self, name: &Text) -> Result<Option<String>, String> {
        let name = self.expand(name)?;
        editheader::check_name(&name)?;
        Ok(Some(name).filter(|name| !editheader::is_protected(name)))
    }

    pub(super) fn add_header(&mut self, name: &Text, value: &Text, last: bool) -> Result<(), String> {
        let Some(name) = self.editable(name)? else { return Ok(()) };
        let field = editheader::field(&name, truncated(&self.expand(value)?, MAX_VARIABLE_BYTES));
        self.edits.push(if last { Change::Append } else { Change::Prepend }, &field)?;
        let fields = self.fields.entry(name.to_ascii_lowercase().into_bytes()).or_default();
        fields.insert(if last { fields.len() } else { 0 }, field.into());
        Ok(())
    }

    pub(super) fn delete_header(&mut self, command: &DeleteHeader) -> Result<(), String> {
        let Some(name) = self.editable(&command.name)? else { return Ok(()) };
        let (name, patterns) = (name.to_ascii_lowercase().into_bytes(), self.expand_all(&command.patterns)?);
        let (fields, mut kept) = (self.fields.remove(&name).unwrap_or_default(), Vec::new());
        let count = fields.len();
        for (at, field) in fields.into_iter().enumerate() {
            self.budget.spend(64 + 4 * field.len())?;
            let is_meant =
                command.index.is_none_or(|(index, last)| index == if last { count - at } else { at + 1 });
            let value = [decode_header(value_of(&field))];
            if is_meant
                && (patterns.is_empty()
                    || find_match(command.matching, &value, &patterns, &mut self.regexes, &mut self.budget)?
                        .is_some())
            {
                self.edits
                    .push(Change::Delete(kept.iter().filter(|other| **other == field).count()), &field)?;
            } else {
                kept.push(field);
            }
        }
        if !kept.is_empty() {
            self.fields.insert(name, kept);
        }
        Ok(())
    }
}
