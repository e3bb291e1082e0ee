//! The filters of queries. RFC 4791 9.7, RFC 6352 10.5.

use std::ops::Range;

use quorumail_calendars::{Entry, Kind};
use quorumail_ical::{Component, Property, Series, Zone, time};
use roxmltree::Node;

use crate::{Failure, xml};

/// Elements of one filter.
const MAX_TESTS: usize = 200;

/// A `comp-filter`, a `prop-filter`, a `param-filter`, or the `filter` of an address book.
pub(crate) struct Filter {
    name: String,
    is_negated: bool,
    /// Whether one of its tests suffices.
    is_any: bool,
    range: Option<Range<i64>>,
    texts: Vec<TextMatch>,
    /// The filters on properties, or within a `prop-filter` those on parameters.
    fields: Vec<Filter>,
    components: Vec<Filter>,
}

struct TextMatch {
    text: String,
    kind: String,
    is_exact_case: bool,
    is_negated: bool,
}

/// The attributes `start` and `end`. Either may be missing.
pub(crate) fn range(node: Node<'_, '_>) -> Result<Range<i64>, Failure> {
    let bound = |name: &str, default: i64| match node.attribute(name) {
        Some(text) => time::parse(text)
            .map(|(time, _)| time)
            .ok_or_else(|| Failure::bad_request(format!("{name} is not a time"))),
        None => Ok(default),
    };
    Ok(bound("start", time::FIRST)?..bound("end", time::LAST)?)
}

impl TextMatch {
    fn new(node: Node<'_, '_>) -> Self {
        let (text, is_exact_case) = (xml::text(node), node.attribute("collation") == Some("i;octet"));
        Self {
            text: if is_exact_case { text } else { text.to_lowercase() },
            kind: node.attribute("match-type").unwrap_or_default().to_owned(),
            is_exact_case,
            is_negated: node.attribute("negate-condition") == Some("yes"),
        }
    }

    fn matches(&self, value: &str) -> bool {
        let value = if self.is_exact_case { value.to_owned() } else { value.to_lowercase() };
        self.is_negated
            != match self.kind.as_str() {
                "equals" => value == self.text,
                "starts-with" => value.starts_with(&self.text),
                "ends-with" => value.ends_with(&self.text),
                _ => value.contains(&self.text),
            }
    }
}

impl Filter {
    /// The filter on a whole item, from a `filter` element.
    pub(crate) fn parse(filter: Node<'_, '_>, kind: Kind) -> Result<Self, Failure> {
        if filter.descendants().filter(Node::is_element).count() > MAX_TESTS {
            return Err(Failure::forbidden(
                "<c:supported-filter/>",
                format!("a filter has at most {MAX_TESTS} elements"),
            ));
        }
        Self::new(xml::child(filter, "comp-filter").unwrap_or(filter), kind)
    }

    fn new(node: Node<'_, '_>, kind: Kind) -> Result<Self, Failure> {
        let all = |name| xml::children(node, name).map(|child| Self::new(child, kind));
        Ok(Self {
            name: node.attribute("name").unwrap_or_default().to_ascii_uppercase(),
            is_negated: xml::child(node, "is-not-defined").is_some(),
            is_any: node.attribute("test").map_or(kind == Kind::Contacts, |test| test == "anyof"),
            range: xml::child(node, "time-range").map(range).transpose()?,
            texts: xml::children(node, "text-match").map(TextMatch::new).collect(),
            fields: all("prop-filter").chain(all("param-filter")).collect::<Result<_, _>>()?,
            components: all("comp-filter").collect::<Result<_, _>>()?,
        })
    }

    /// The result, if the entry decides it without the content.
    pub(crate) fn decide(&self, entry: &Entry) -> Option<bool> {
        let only = match &self.components[..] {
            [] => return self.fields.is_empty().then_some(true),
            [only]
                if !self.is_any
                    && !only.is_negated
                    && crate::collections::COMPONENTS.contains(&only.name.as_str()) =>
            {
                only
            }
            _ => return None,
        };
        let timed = only.range.as_ref().zip(entry.span);
        if only.name != entry.component || timed.is_some_and(|(range, span)| !span.overlaps(range)) {
            return Some(false);
        }
        // A series without an end always has an occurrence in a range without one.
        let is_in_range =
            timed.is_none_or(|(range, span)| span.exact || range.end.min(span.end) == time::LAST);
        (is_in_range && self.fields.is_empty() && only.fields.is_empty() && only.components.is_empty())
            .then_some(true)
    }

    pub(crate) fn matches(&self, item: &Component, zone: &Zone) -> bool {
        self.contents_match(item, &Series::new(item), zone)
    }

    fn combine(&self, results: impl Iterator<Item = bool>) -> bool {
        let mut results = results.peekable();
        if self.is_any && results.peek().is_some() {
            results.any(|result| result)
        } else {
            results.all(|result| result)
        }
    }

    fn contents_match(&self, component: &Component, series: &Series<'_>, zone: &Zone) -> bool {
        let fields = self.fields.iter().map(|filter| {
            let mut named = component.all(&filter.name);
            if filter.is_negated {
                named.next().is_none()
            } else {
                named.any(|property| filter.property_matches(property))
            }
        });
        let components = self.components.iter().map(|filter| {
            let mut named = component.children.iter().filter(|child| child.name == filter.name);
            if filter.is_negated {
                return named.next().is_none();
            }
            let occurrences = filter.range.as_ref().map(|range| series.occurrences(range, zone));
            // Alarms and tasks without dates are in every range.
            let is_in_range = |child: &Component| {
                occurrences.as_ref().is_none_or(|all| {
                    all.iter().any(|one| std::ptr::eq(one.entry, child))
                        || !child.is_entry()
                        || series.first_of(child, zone).is_none()
                })
            };
            named.any(|child| is_in_range(child) && filter.contents_match(child, series, zone))
        });
        self.combine(fields.chain(components))
    }

    fn property_matches(&self, property: &Property) -> bool {
        let range = self
            .range
            .iter()
            .map(|range| time::parse(&property.value).is_some_and(|(time, _)| range.contains(&time)));
        let texts = self.texts.iter().map(|text| text.matches(&property.text()));
        let parameters = self.fields.iter().map(|filter| {
            let mut values = property.parameters.iter().filter(|(name, _)| *name == filter.name);
            let matches = |(_, value): &(String, String)| {
                filter.texts.iter().all(|text| text.matches(value.trim_matches('"')))
            };
            if filter.is_negated { values.next().is_none() } else { values.any(matches) }
        });
        self.combine(range.chain(texts).chain(parameters))
    }
}
