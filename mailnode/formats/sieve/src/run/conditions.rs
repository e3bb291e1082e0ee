//! Evaluates tests.

use std::{borrow::Cow, collections::HashMap, rc::Rc};

use jiff::{Timestamp, tz::Offset};
use quorumail_message::headers;
use quorumail_text::{decode_charset, decode_header};

use super::{Folder, Run};
use crate::{
    addresses::{self, AddressPart},
    body, date,
    limits::MAX_DUPLICATE_TESTS,
    matching::{Comparator, MatchType, find_match},
    notify,
    outcome::{DuplicateCheck, TrackingKey},
    script::{BodyTransform, Comparison, DuplicateId, Fields, Scope, Source, Test},
    strings::Text,
};

/// Header fields that a script sees, of the message or of one part.
pub(super) const MAX_FIELDS: usize = 10_000;
/// Decoded bodies that a run keeps for later tests.
const MAX_CACHED_BODIES: usize = 6;
/// The work of decoding, for each byte of a header field.
const DECODING_WORK: usize = 4;

/// The whole header fields, by their names in lower case.
pub(super) type FieldIndex<'a> = HashMap<Vec<u8>, Vec<Cow<'a, [u8]>>>;
/// By the transform's name and content types, and the comparator that has folded the text.
pub(super) type BodyCache = HashMap<(&'static str, Vec<String>, Comparator), Rc<[String]>>;

pub(super) fn index_fields(message: &[u8]) -> FieldIndex<'_> {
    let mut index = FieldIndex::new();
    for field in headers::fields(message).take(MAX_FIELDS) {
        index.entry(field.name.to_ascii_lowercase()).or_default().push(field.raw.into());
    }
    index
}

pub(super) fn value_of(field: &[u8]) -> &[u8] {
    field.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default()
}

/// A structured value on one line. Encoded words stay, because they may hide commas and brackets.
fn unfolded(value: &[u8]) -> String {
    decode_charset(None, value).replace(['\r', '\n'], "")
}

/// The text on one line, without the marks of quoted lines.
fn single_spaced(text: &str) -> String {
    let mut spaced = String::with_capacity(text.len() + 1);
    let mut start = 0;
    for end in memchr::memchr_iter(b'\n', text.as_bytes()).chain([text.len()]) {
        let line = text[start..end].trim_start_matches(['>', ' ', '\t']).trim_ascii_end();
        if !line.is_empty() {
            spaced.push_str(line);
            spaced.push(' ');
        }
        start = end + 1;
    }
    spaced.pop();
    let has_runs = spaced.contains("  ") || memchr::memchr(b'\t', spaced.as_bytes()).is_some();
    if has_runs { quorumail_text::squeeze(&spaced).into_owned() } else { spaced }
}

impl Run<'_> {
    pub(super) fn test(&mut self, test: &Test) -> Result<bool, String> {
        self.budget.step()?;
        let folders = self.input.folders;
        Ok(match test {
            Test::Constant(result) => *result,
            Test::Not(test) => !self.test(test)?,
            Test::AllOf(tests) => !self.any_is(false, tests)?,
            Test::AnyOf(tests) => self.any_is(true, tests)?,
            Test::SizeOver(limit) => self.input.message.len() as u64 > *limit,
            Test::SizeUnder(limit) => (self.input.message.len() as u64) < *limit,
            Test::Exists(fields) => self.exists(fields)?,
            Test::MailboxExists(names) => {
                self.budget.spend(names.len() * folders.len())?;
                self.expand_all(names)?.iter().all(|name| Folder::find(folders, name).is_some())
            }
            Test::ValidNotifyMethod(uris) => {
                self.expand_all(uris)?.iter().all(|uri| notify::parse_method(uri).is_ok())
            }
            Test::SpecialUseExists { folder, uses } => {
                self.budget.spend(uses.len() * folders.len())?;
                let name = self.expand_optional(folder.as_ref())?;
                let named = match name {
                    Some(name) => Folder::find(folders, &name).map(std::slice::from_ref).unwrap_or_default(),
                    None => folders,
                };
                self.expand_all(uses)?.iter().all(|wanted| named.iter().any(|folder| folder.has_use(wanted)))
            }
            Test::Duplicate { handle, id, seconds, last } => self.duplicate(handle, id, *seconds, *last)?,
            Test::External => self.rule.is_external,
            Test::Attachment(types) => {
                self.budget.spend(self.input.message.len() / 4)?;
                self.rule.has_attachment(types)
            }
            Test::Compare(comparison) => self.compare_once(comparison)?,
        })
    }

    /// Stops at the first test with this result, because later ones could change the match variables.
    fn any_is(&mut self, result: bool, tests: &[Test]) -> Result<bool, String> {
        for test in tests {
            if self.test(test)? == result {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn duplicate(
        &mut self,
        handle: &Text,
        id: &DuplicateId,
        seconds: u64,
        last: bool,
    ) -> Result<bool, String> {
        let id = match id {
            DuplicateId::Value(value) => Some(self.expand(value)?),
            DuplicateId::Header(name) => {
                let first =
                    Fields { names: vec![name.clone()], index: Some((1, false)), scope: Scope::Message };
                self.field_values(&first)?
                    .pop()
                    .map(|value| decode_header(&value))
                    .filter(|id| !id.is_empty())
            }
        };
        // RFC 7352 3.1 and 3.3: false without the field, and with a period of zero.
        let Some(id) = id.filter(|_| seconds > 0) else { return Ok(false) };
        let key = TrackingKey::of(&["duplicate", &self.expand(handle)?, &id]);
        let checks = &mut self.outcome.duplicate_checks;
        let check = DuplicateCheck { key, seconds, last };
        match checks.iter_mut().find(|earlier| earlier.key == key) {
            Some(earlier) => *earlier = check,
            None => checks.push(check),
        }
        if checks.len() > MAX_DUPLICATE_TESTS {
            return Err(format!("duplicate may check at most {MAX_DUPLICATE_TESTS} ids for a message"));
        }
        Ok(self.input.duplicates.contains(&key))
    }

    /// Rules run for each recipient, but search the text of a message only once for the same keys.
    fn compare_once(&mut self, comparison: &Comparison) -> Result<bool, String> {
        let Comparison { source, comparator, match_type, keys } = comparison;
        if self.rule.find_attachment.is_none()
            || !matches!(source, Source::Body(BodyTransform::Text))
            || keys.iter().any(|key| key.constant().is_none())
        {
            return self.compare(comparison);
        }
        let search = (*comparator, *match_type, self.expand_all(keys)?);
        if let Some(result) = self.rule.searches.get(&search) {
            return Ok(*result);
        }
        let result = self.compare(comparison)?;
        self.rule.searches.insert(search, result);
        Ok(result)
    }

    fn compare(&mut self, comparison: &Comparison) -> Result<bool, String> {
        let Comparison { source, comparator, match_type, keys } = comparison;
        if let Source::Body(transform) = source
            && matches!(comparator, Comparator::AsciiCasemap | Comparator::UnicodeCasemap)
            && *match_type != MatchType::Regex
        {
            // Folding costs far more than searching, so all tests share the folded text.
            let values = self.body(transform, *comparator)?;
            let keys = self.expand_all(keys)?;
            let keys = comparator.fold_all(&keys, &mut self.budget)?;
            return Ok(find_match(
                (Comparator::Octet, *match_type),
                &values,
                &keys,
                &mut self.regexes,
                &mut self.budget,
            )?
            .is_some());
        }
        let values = self.values(source, matches!(match_type, MatchType::Count(_)))?;
        let mut keys = self.expand_all(keys)?;
        if matches!(source, Source::Flags(_)) {
            // RFC 5232 2: a string may hold several flags.
            self.budget.spend(keys.iter().map(|key| 32 * key.len()).sum())?;
            keys = keys.iter().flat_map(|key| key.split_ascii_whitespace()).map(str::to_owned).collect();
        }
        let Some(captures) =
            find_match((*comparator, *match_type), &values, &keys, &mut self.regexes, &mut self.budget)?
        else {
            return Ok(false);
        };
        // RFC 5173 6: body sets no match variables.
        if self.frame.has_variables && !captures.is_empty() && !matches!(source, Source::Body(_)) {
            self.budget.spend(captures.iter().map(String::len).sum())?;
            self.frame.captures = captures;
        }
        Ok(true)
    }

    fn values(&mut self, source: &Source, for_count: bool) -> Result<Rc<[String]>, String> {
        let values: Vec<String> = match source {
            Source::Body(transform) => return self.body(transform, Comparator::Octet),
            Source::Header(fields) if self.rule.find_attachment.is_some() => {
                let values = self.field_values(fields)?;
                values
                    .iter()
                    .map(|value| quorumail_text::squeeze(&decode_header(value)).into_owned())
                    .collect()
            }
            Source::Header(fields) => {
                self.field_values(fields)?.into_iter().map(|value| decode_header(&value)).collect()
            }
            Source::MimeOption(fields, option) => self.option_values(fields, option)?,
            Source::Address(fields, part) => {
                let values = self.field_values(fields)?;
                self.budget.spend(values.iter().map(|value| 16 * value.len()).sum())?;
                let all = values.into_iter().flat_map(|value| addresses::parse_list(&unfolded(&value)));
                all.filter_map(|found| part.of(&found.address).map(str::to_owned)).collect()
            }
            Source::Envelope(names, part) => {
                let names = self.expand_all(names)?;
                let has =
                    |wanted: &str| !for_count && names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
                let others = self.rule.other_recipients.iter().filter(|_| has("to"));
                let others = others.chain(self.rule.other_senders.iter().filter(|_| has("from")));
                let others = others.filter_map(|address| part.of(address).map(str::to_owned));
                names.iter().filter_map(|name| self.envelope(name, *part, for_count)).chain(others).collect()
            }
            // RFC 5183 4.1.
            Source::Environment(name) => Vec::from_iter(
                match self.expand(name)?.as_str() {
                    "name" => Some("Quorumail"),
                    "version" => Some(env!("CARGO_PKG_VERSION")),
                    "location" => Some("MDA"),
                    "phase" => Some("during"),
                    "domain" => AddressPart::Domain.of(self.input.recipient),
                    _ => None,
                }
                .map(str::to_owned),
            ),
            // RFC 5235 3.
            Source::Spam { percent } => match self.spam_percent.map(u32::from) {
                None if for_count => Vec::new(),
                None => vec!["0".to_owned()],
                Some(value) => vec![if *percent { value } else { 1 + value * 9 / 100 }.to_string()],
            },
            // RFC 5436 2.2.
            Source::NotifyCapability { method, name } => {
                let is_known = self.expand(name)?.eq_ignore_ascii_case("online")
                    && notify::parse_method(&self.expand(method)?).is_ok();
                Vec::from_iter(is_known.then(|| "maybe".to_owned()))
            }
            // RFC 5229 5: an empty string counts as none.
            Source::Strings(texts) => {
                self.expand_all(texts)?.into_iter().filter(|text| !(for_count && text.is_empty())).collect()
            }
            Source::Flags(variables) if variables.is_empty() => {
                let flags = [self.flags.to_owned()];
                self.parse_flags(&flags)?
            }
            Source::Flags(variables) => {
                let mut flags = Vec::new();
                for variable in variables {
                    let list = self.value(variable).to_owned();
                    flags.extend(self.parse_flags(&[list])?);
                }
                flags
            }
            Source::Date { field, zone, part } => {
                self.date(field.as_ref(), zone.as_ref(), part)?.into_iter().collect()
            }
        };
        Ok(values.into())
    }

    fn field_values(&mut self, fields: &Fields) -> Result<Vec<Vec<u8>>, String> {
        Ok(self.whole_fields(fields)?.into_iter().map(|field| value_of(&field).to_vec()).collect())
    }

    pub(super) fn whole_fields(&mut self, fields: &Fields) -> Result<Vec<Vec<u8>>, String> {
        let (names, mut values) = (self.expand_all(&fields.names)?, Vec::new());
        for part in self.parts_in(fields.scope)? {
            for name in &names {
                let found: Vec<_> = self.part_fields(part, name)?.into_iter().map(<[u8]>::to_vec).collect();
                self.budget.spend(found.iter().map(|field| 64 + DECODING_WORK * field.len()).sum())?;
                values.extend(found);
            }
        }
        Ok(match fields.index {
            None => values,
            Some((index, false)) => values.into_iter().skip(index - 1).take(1).collect(),
            Some((index, true)) => values.into_iter().rev().skip(index - 1).take(1).collect(),
        })
    }

    fn envelope(&self, name: &str, part: AddressPart, for_count: bool) -> Option<String> {
        match name.to_ascii_lowercase().as_str() {
            // RFC 5228 5.4: the null reverse-path is the empty string in each part. RFC 5231 4.2: it counts as none.
            "from" if self.input.sender.is_empty() => (!for_count).then(String::new),
            "from" => part.of(self.input.sender).map(str::to_owned),
            "to" => part.of(self.input.recipient).map(str::to_owned),
            _ => None,
        }
    }

    fn date(
        &mut self,
        field: Option<&Fields>,
        zone: Option<&Text>,
        part: &Text,
    ) -> Result<Option<String>, String> {
        let found = match field {
            Some(field) => {
                self.field_values(field)?.pop().and_then(|value| date::parse_field(&unfolded(&value)))
            }
            None => Timestamp::from_millisecond(self.input.now_millis).ok().map(|now| (now, Offset::UTC)),
        };
        let Some((instant, original)) = found else { return Ok(None) };
        let zone = self.expand_optional(zone)?.map_or(Ok(original), |zone| date::parse_zone(&zone))?;
        date::part(&self.expand(part)?, instant, zone).map(Some)
    }

    fn body(&mut self, transform: &BodyTransform, comparator: Comparator) -> Result<Rc<[String]>, String> {
        let key = match transform {
            BodyTransform::Raw => ("raw", Vec::new(), comparator),
            BodyTransform::Text => ("text", vec!["text".to_owned()], comparator),
            BodyTransform::Content(types) => ("content", self.expand_all(types)?, comparator),
        };
        if let Some(parts) = self.bodies.get(&key) {
            return Ok(Rc::clone(parts));
        }
        let message = self.input.message;
        self.budget.spend(message.len() / 4 + 1000 * key.1.len())?;
        let parts = match key.0 {
            "raw" => body::raw(message),
            // A rule must find a phrase wherever the sender's client has wrapped the line.
            "text" if self.rule.find_attachment.is_some() => {
                body::with_attached_subjects(message).iter().map(|text| single_spaced(text)).collect()
            }
            "text" => body::with_joined_lines(message),
            _ => body::content(message, &key.1, false),
        };
        let parts: Rc<[String]> = comparator.fold_all(&parts, &mut self.budget)?.into();
        if self.bodies.len() < MAX_CACHED_BODIES {
            self.bodies.insert(key, Rc::clone(&parts));
        }
        Ok(parts)
    }
}
