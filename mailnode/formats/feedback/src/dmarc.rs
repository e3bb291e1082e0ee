//! Reads the XML of a DMARC aggregate report. RFC 7489 appendix C.
//!
//! Namespaces, the case of names and values, the order of elements and unknown elements are ignored, since reporters
//! differ in all of them. Entities are never expanded, except the predefined ones.

use std::{collections::BTreeMap, mem};

use quick_xml::{Reader, escape::resolve_xml_entity, events::Event};

use crate::{
    AuthResult, Content, Disposition, ParseError, Report, Source,
    limits::{MAX_ROWS, MAX_SIGNATURES, MAX_XML_DEPTH},
    report::{add, keep_top},
    text,
};

/// Bytes of an element's name or text that are looked at.
const MAX_VALUE_BYTES: usize = 1024;

pub(crate) fn parse(xml: &str) -> Result<Report, ParseError> {
    let mut reader = Reader::from_str(xml);
    // As in `<org_name>A&B</org_name>`.
    reader.config_mut().allow_dangling_amp = true;
    find_root(&mut reader)?;
    let mut fields = Fields::default();
    // The path below the root, as in `/record/row/count`.
    let (mut path, mut depth, mut value) = (String::new(), 0, String::new());
    loop {
        match reader.read_event().map_err(ParseError::malformed)? {
            Event::Start(tag) => {
                depth += 1;
                ParseError::check(depth, MAX_XML_DEPTH, "nested elements")?;
                let name = tag.local_name();
                let name = name.as_ref().chars().filter(|c| *c != '/').take(MAX_VALUE_BYTES);
                path.push('/');
                path.extend(name.map(|c| c.to_ascii_lowercase()));
                value.clear();
            }
            Event::End(_) if depth == 0 => return fields.finish(),
            Event::End(_) => {
                fields.end(&path, value.trim())?;
                path.truncate(path.rfind('/').unwrap_or(0));
                depth -= 1;
                value.clear();
            }
            Event::Text(text) => append(&mut value, &text),
            Event::CData(text) => append(&mut value, &text),
            Event::GeneralRef(name) => match name.resolve_char_ref() {
                Ok(Some(c)) => append(&mut value, c.encode_utf8(&mut [0; 4])),
                _ => append(&mut value, resolve_xml_entity(&name).unwrap_or("?")),
            },
            Event::Eof => return Err(ParseError::malformed("the XML ends before </feedback>")),
            _ => {}
        }
    }
}

/// Reads up to `<feedback>`, which some reporters put inside a stray `<xs:schema>`.
fn find_root(reader: &mut Reader<&[u8]>) -> Result<(), ParseError> {
    loop {
        match reader.read_event() {
            Ok(Event::Start(tag)) if tag.local_name().as_ref().eq_ignore_ascii_case("feedback") => {
                return Ok(());
            }
            Ok(Event::Start(tag))
                if tag.local_name().as_ref() == "schema" && reader.buffer_position() < 4096 => {}
            Ok(Event::Start(_) | Event::Eof) | Err(_) => return Err(ParseError::NotAReport),
            Ok(_) => {}
        }
    }
}

fn append(value: &mut String, text: &str) {
    let text = if value.is_empty() { text.trim_start() } else { text };
    value.push_str(&text[..text.floor_char_boundary(MAX_VALUE_BYTES.saturating_sub(value.len()))]);
}

/// What has been read so far.
#[derive(Default)]
struct Fields {
    organization: String,
    id: String,
    period: (i64, i64),
    domain: String,
    rows: usize,
    sources: BTreeMap<Source, u64>,
    /// Of the current record.
    source: Source,
    count: Option<u64>,
    /// Of its current SPF or DKIM result.
    result: AuthResult,
    is_helo: bool,
}

impl Fields {
    /// Takes an element that has ended.
    fn end(&mut self, path: &str, value: &str) -> Result<(), ParseError> {
        match path {
            "/report_metadata/org_name" => self.organization = text::clean(value),
            "/report_metadata/report_id" => self.id = text::clean(value),
            "/report_metadata/date_range/begin" => self.period.0 = value.parse().unwrap_or(0),
            "/report_metadata/date_range/end" => self.period.1 = value.parse().unwrap_or(0),
            "/policy_published/domain" => self.domain = text::name(value),
            "/record" => self.end_record()?,
            "/record/row/count" if !value.is_empty() => {
                let invalid = |_| ParseError::malformed(format!("the count {value:?} is not a number"));
                self.count = Some(value.parse().map_err(invalid)?);
            }
            _ => self.in_record(path.strip_prefix("/record/").unwrap_or_default(), value),
        }
        Ok(())
    }

    fn in_record(&mut self, path: &str, value: &str) {
        let source = &mut self.source;
        let is = |word: &str| value.eq_ignore_ascii_case(word);
        match path {
            "row/source_ip" => source.address = text::ip_address(value),
            "row/policy_evaluated/spf" => source.spf_aligned = is("pass"),
            "row/policy_evaluated/dkim" => source.dkim_aligned = is("pass"),
            "row/policy_evaluated/disposition" => {
                source.disposition =
                    Disposition::ALL.into_iter().find(|known| is(known.as_str())).unwrap_or_default();
            }
            "row/policy_evaluated/reason/type" => source.reason = text::name(value),
            "identifiers/header_from" => source.header_from = text::name(value),
            "auth_results/spf/domain" | "auth_results/dkim/domain" => self.result.domain = text::name(value),
            "auth_results/spf/result" | "auth_results/dkim/result" => self.result.result = text::name(value),
            "auth_results/dkim/selector" => self.result.selector = text::name(value),
            "auth_results/spf/scope" => self.is_helo = is("helo"),
            "auth_results/spf" => {
                let result = mem::take(&mut self.result);
                // RFC 7489 4.1: DMARC uses the result of MAIL FROM.
                if !mem::take(&mut self.is_helo) || source.spf.is_none() {
                    source.spf = Some(result);
                }
            }
            "auth_results/dkim" => {
                let result = mem::take(&mut self.result);
                // Some reporters write an empty result for unsigned mail.
                if !result.domain.is_empty() && result.result != "none" && source.dkim.len() < MAX_SIGNATURES
                {
                    source.dkim.reserve_exact(1);
                    source.dkim.push(result);
                }
            }
            _ => {}
        }
    }

    fn end_record(&mut self) -> Result<(), ParseError> {
        self.rows += 1;
        ParseError::check(self.rows, MAX_ROWS, "rows")?;
        let source = mem::take(&mut self.source);
        match self.count.take() {
            // The schema requires a record, so a report on no mail has an empty one.
            Some(0) => {}
            None if source.address.is_empty() => {}
            None => return Err(ParseError::malformed(format!("record {} has no count", self.rows))),
            Some(count) => add(self.sources.entry(source).or_default(), count),
        }
        Ok(())
    }

    fn finish(self) -> Result<Report, ParseError> {
        if self.domain.is_empty() {
            return Err(ParseError::malformed("policy_published names no domain"));
        }
        Ok(Report {
            domains: vec![self.domain],
            reporter: String::new(),
            organization: self.organization,
            id: self.id,
            period: self.period,
            content: Content::Dmarc(keep_top(self.sources, Source::passes, Source::anonymous)),
        })
    }
}
