//! Compiles the tests of a script.

use std::cmp::Ordering::{Equal, Greater, Less};

use jiff::{Timestamp, tz::Offset};

use super::{Compiler, arguments::Arguments, commands::check_special_use, rules};
use crate::{
    addresses::AddressPart,
    date,
    error::{CompileError, quoted},
    limits::{DEFAULT_TRACKING_SECONDS, MAX_TRACKING_SECONDS},
    matching::{Comparator, MatchType, Relation},
    posix_regex,
    script::{BodyTransform, Comparison, DuplicateId, Fields, Scope, Source, Test},
    strings::Text,
    syntax::{Argument, Node},
};

const ADDRESS_PARTS: &[(&str, AddressPart)] = &[
    ("all", AddressPart::All),
    ("localpart", AddressPart::LocalPart),
    ("domain", AddressPart::Domain),
    ("user", AddressPart::User),
    ("detail", AddressPart::Detail),
];
const MATCH_TYPES: &[(&str, MatchType)] = &[
    ("is", MatchType::Is),
    ("contains", MatchType::Contains),
    ("matches", MatchType::Matches),
    ("regex", MatchType::Regex),
];

impl Compiler {
    pub(super) fn test(&mut self, node: Node) -> Result<Test, CompileError> {
        let Node { name, line, arguments, tests: operands, has_test_list, .. } = node;
        let mut tests = Vec::new();
        for operand in operands {
            let test = self.test(operand)?;
            // RFC 5463 4: the tests after the one that decides may belong to a missing extension.
            let decides = self.is_always(name == "anyof", &test);
            tests.push(test);
            if decides {
                break;
            }
        }
        let test = match name.as_str() {
            "allof" if has_test_list && arguments.is_empty() => Ok(Test::AllOf(tests)),
            "anyof" if has_test_list && arguments.is_empty() => Ok(Test::AnyOf(tests)),
            "allof" | "anyof" => Err(format!("{name} takes a list of tests in parentheses")),
            "not" => match tests.pop().filter(|_| !has_test_list && arguments.is_empty()) {
                Some(test) => Ok(Test::Not(Box::new(test))),
                None => Err("not takes one test without parentheses".to_owned()),
            },
            _ => self.simple_test(&name, arguments).and_then(|test| {
                if tests.is_empty() {
                    Ok(test)
                } else {
                    Err(format!("expected '{{', ',' or ')' after {name}"))
                }
            }),
        };
        test.map_err(|message| CompileError::new(line, message))
    }

    fn simple_test(&mut self, name: &str, arguments: Vec<Argument>) -> Result<Test, String> {
        let mut arguments = self.arguments(name, arguments)?;
        let test = match name {
            "true" | "false" => Test::Constant(name == "true"),
            "size" => match (arguments.tagged_number("over")?, arguments.tagged_number("under")?) {
                (Some(limit), None) => Test::SizeOver(limit),
                (None, Some(limit)) => Test::SizeUnder(limit),
                _ => return Err("size takes either :over or :under".to_owned()),
            },
            "exists" => Test::Exists(self.fields(&mut arguments)?),
            "ihave" => self.ihave(&mut arguments)?,
            "mailboxexists" => Test::MailboxExists(self.texts(arguments.list("folders")?)?),
            "valid_notify_method" => Test::ValidNotifyMethod(self.texts(arguments.list("URIs")?)?),
            "specialuse_exists" => {
                let folder = (arguments.remaining() > 1).then(|| arguments.string("a folder")).transpose()?;
                let folder = folder.map(|folder| self.text(folder)).transpose()?;
                let uses = arguments.list("special-use attributes")?.into_iter();
                let uses = uses.map(|attribute| self.checked(attribute, check_special_use));
                Test::SpecialUseExists { folder, uses: uses.collect::<Result<_, _>>()? }
            }
            "external" | "attachment" if self.is_rule => self.rule_test(name, &mut arguments)?,
            "duplicate" => self.duplicate(&mut arguments)?,
            _ => {
                let source = self.source(name, &mut arguments)?;
                Test::Compare(Box::new(self.comparison(source, &mut arguments)?))
            }
        };
        self.script.tests_folders |= matches!(test, Test::MailboxExists(_) | Test::SpecialUseExists { .. });
        arguments.finish().map(|()| test)
    }

    fn duplicate(&mut self, arguments: &mut Arguments) -> Result<Test, String> {
        arguments.one_of(&["header", "uniqueid"])?;
        let id = match (arguments.tagged_string("uniqueid")?, arguments.tagged_string("header")?) {
            (Some(value), _) => DuplicateId::Value(self.text(value)?),
            (None, name) => DuplicateId::Header(self.text(name.unwrap_or_else(|| "Message-ID".to_owned()))?),
        };
        let seconds = arguments.tagged_number("seconds")?.unwrap_or(DEFAULT_TRACKING_SECONDS);
        let handle = self.text(arguments.tagged_string("handle")?.unwrap_or_default())?;
        Ok(Test::Duplicate {
            handle,
            id,
            seconds: seconds.min(MAX_TRACKING_SECONDS),
            last: arguments.flag("last"),
        })
    }

    /// Without `:index`, which not every test takes.
    fn fields(&mut self, arguments: &mut Arguments) -> Result<Fields, String> {
        let names = self.texts(arguments.list("header names")?)?;
        Ok(Fields { names, index: None, scope: self.scope(arguments)? })
    }

    fn source(&mut self, name: &str, arguments: &mut Arguments) -> Result<Source, String> {
        Ok(match name {
            "header" | "address" => {
                let fields = Fields { index: index(arguments)?, ..self.fields(arguments)? };
                if name == "address" {
                    Source::Address(fields, part(arguments)?)
                } else if let Some(option) = self.mime_option(fields.scope, arguments)? {
                    Source::MimeOption(fields, option)
                } else {
                    Source::Header(fields)
                }
            }
            "envelope" => {
                let names = arguments.list("envelope parts")?.into_iter();
                let names =
                    names.map(|name| self.checked(name, check_envelope_part)).collect::<Result<_, _>>()?;
                Source::Envelope(names, part(arguments)?)
            }
            "body" => {
                arguments.one_of(&["raw", "text", "content"])?;
                let is_raw = arguments.choice(&[("raw", true), ("text", false)])?.unwrap_or(false);
                Source::Body(match arguments.tagged_list("content")? {
                    Some(types) => BodyTransform::Content(self.texts(types)?),
                    None if is_raw => BodyTransform::Raw,
                    None => BodyTransform::Text,
                })
            }
            "string" => Source::Strings(self.texts(arguments.list("the values")?)?),
            "environment" => Source::Environment(self.text(arguments.string("a name")?)?),
            "spamtest" => Source::Spam { percent: arguments.flag("percent") },
            "notify_method_capability" => Source::NotifyCapability {
                method: self.text(arguments.string("a URI")?)?,
                name: self.text(arguments.string("a capability")?)?,
            },
            "hasflag" => {
                let names =
                    if arguments.remaining() > 1 { arguments.list("variable names")? } else { Vec::new() };
                Source::Flags(names.iter().map(|name| self.variable(name)).collect::<Result<_, _>>()?)
            }
            "date" | "currentdate" => self.date(name == "date", arguments)?,
            _ => return Err(format!("unknown test '{name}'")),
        })
    }

    fn date(&mut self, has_field: bool, arguments: &mut Arguments) -> Result<Source, String> {
        arguments.one_of(&["zone", "originalzone"])?;
        let zone = match arguments.tagged_string("zone")? {
            Some(zone) => Some(self.checked(zone, date::parse_zone)?),
            None if has_field && arguments.flag("originalzone") => None,
            // The server's local time zone is UTC.
            None => Some(Text::literal("+0000")),
        };
        let field = if has_field {
            let names = vec![self.text(arguments.string("a header name")?)?];
            Some(Fields { names, index: index(arguments)?.or(Some((1, false))), scope: Scope::Message })
        } else {
            None
        };
        let check = |name: &str| date::part(name, Timestamp::UNIX_EPOCH, Offset::UTC);
        Ok(Source::Date { field, zone, part: self.checked(arguments.string("a date part")?, check)? })
    }

    pub(super) fn matching(&self, arguments: &mut Arguments) -> Result<(Comparator, MatchType), String> {
        let comparator = self.comparator(arguments.tagged_string("comparator")?)?;
        let tag = arguments.one_of(&["is", "contains", "words", "matches", "regex", "value", "count"])?;
        let match_type = match (arguments.tagged_string("value")?, arguments.tagged_string("count")?) {
            (Some(operator), _) => MatchType::Value(relation(&operator)?),
            (_, Some(operator)) => MatchType::Count(relation(&operator)?),
            (None, None) if self.is_rule && arguments.flag("words") => {
                self.needs(rules::EXTENSION, ":words").map(|()| MatchType::Words)?
            }
            (None, None) => arguments.choice(MATCH_TYPES)?.unwrap_or(MatchType::Is),
        };
        if let (Comparator::AsciiNumeric, Some(tag @ ("contains" | "words" | "matches" | "regex"))) =
            (comparator, tag)
        {
            return Err(format!("the comparator i;ascii-numeric does not support :{tag}"));
        }
        Ok((comparator, match_type))
    }

    fn comparison(&mut self, source: Source, arguments: &mut Arguments) -> Result<Comparison, String> {
        let (comparator, match_type) = self.matching(arguments)?;
        let keys = self.texts(arguments.list("the keys")?)?;
        if match_type == MatchType::Regex {
            for pattern in keys.iter().filter_map(Text::constant) {
                posix_regex::build(pattern, comparator.ignores_case(), &mut self.budget)?;
            }
        }
        Ok(Comparison { source, comparator, match_type, keys })
    }

    /// RFC 5228 2.7.3: all but two must be required.
    fn comparator(&self, name: Option<String>) -> Result<Comparator, String> {
        let name = name.map(|name| name.to_ascii_lowercase());
        let (name, comparator) = match name.as_deref() {
            None | Some("i;ascii-casemap") => return Ok(Comparator::AsciiCasemap),
            Some("i;octet") => return Ok(Comparator::Octet),
            Some(name @ "i;ascii-numeric") => (name, Comparator::AsciiNumeric),
            Some(name @ "i;unicode-casemap") => (name, Comparator::UnicodeCasemap),
            Some(name) => return Err(format!("unknown comparator {}", quoted(name))),
        };
        self.needs(&format!("comparator-{name}"), name).map(|()| comparator)
    }
}

fn part(arguments: &mut Arguments) -> Result<AddressPart, String> {
    Ok(arguments.choice(ADDRESS_PARTS)?.unwrap_or(AddressPart::All))
}

pub(super) fn index(arguments: &mut Arguments) -> Result<Option<(usize, bool)>, String> {
    match (arguments.tagged_number("index")?, arguments.flag("last")) {
        (None, false) => Ok(None),
        (None, true) => Err(":last needs :index".to_owned()),
        (Some(0), _) => Err(":index counts from 1".to_owned()),
        (Some(index), last) => Ok(Some((usize::try_from(index).unwrap_or(usize::MAX), last))),
    }
}

fn check_envelope_part(name: &str) -> Result<(), String> {
    if name.eq_ignore_ascii_case("from") || name.eq_ignore_ascii_case("to") {
        return Ok(());
    }
    Err(format!("unknown envelope part {}; use \"from\" or \"to\"", quoted(name)))
}

fn relation(operator: &str) -> Result<Relation, String> {
    match operator.to_ascii_lowercase().as_str() {
        "gt" => Ok(&[Greater]),
        "ge" => Ok(&[Greater, Equal]),
        "lt" => Ok(&[Less]),
        "le" => Ok(&[Less, Equal]),
        "eq" => Ok(&[Equal]),
        "ne" => Ok(&[Less, Greater]),
        _ => Err(format!("unknown relational operator {}; use gt, ge, lt, le, eq or ne", quoted(operator))),
    }
}
