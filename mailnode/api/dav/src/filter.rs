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

#[cfg(test)]
mod tests {
    use axum::{http::StatusCode, response::IntoResponse as _};
    use quorumail_calendars::Item;

    use super::*;

    const ONE_HOUR: &str = "DTSTART:20260105T100000Z\nDTEND:20260105T110000Z";

    fn filter(body: &str, kind: Kind) -> Result<Filter, Failure> {
        let document = xml::parse(body.as_bytes()).unwrap().unwrap();
        Filter::parse(document.root_element(), kind)
    }

    /// Whether a query returns an item. Also checks that the entry alone never gives another result than the content.
    fn finds(body: &str, kind: Kind, content: String, zone: &Zone) -> bool {
        let (item, parsed) = Item::new(kind, "a", content).unwrap();
        let query = filter(body, kind).unwrap();
        let is_found = query.matches(&parsed, zone);
        assert_ne!(
            query.decide(&item.entry),
            Some(!is_found),
            "the entry contradicts the content for {body}"
        );
        is_found
    }

    fn calendar(component: &str, lines: &str) -> String {
        format!("BEGIN:VCALENDAR\nBEGIN:{component}\nUID:one\n{lines}\nEND:{component}\nEND:VCALENDAR\n")
    }

    fn calendar_filter(component: &str, tests: &str) -> String {
        let inner = format!("<comp-filter name='{component}'>{tests}</comp-filter>");
        format!("<filter><comp-filter name='VCALENDAR'>{inner}</comp-filter></filter>")
    }

    fn is_in_range(lines: &str, range: &str, zone: &Zone) -> bool {
        let body = calendar_filter("VEVENT", &format!("<time-range {range}/>"));
        finds(&body, Kind::Calendar, calendar("VEVENT", lines), zone)
    }

    // RFC 4791 9.9.
    #[test]
    fn a_time_range_finds_exactly_the_events_with_an_occurrence_in_it() {
        let weekly = format!("{ONE_HOUR}\nRRULE:FREQ=WEEKLY\nEXDATE:20260112T100000Z");
        let twice = format!("{ONE_HOUR}\nRRULE:FREQ=WEEKLY;COUNT=2");
        for (lines, range, expected) in [
            (ONE_HOUR, "start='20260105T103000Z' end='20260105T104500Z'", true),
            (ONE_HOUR, "start='20260105T105959Z'", true),
            (ONE_HOUR, "start='20260105T110000Z'", false),
            (ONE_HOUR, "end='20260105T100001Z'", true),
            (ONE_HOUR, "end='20260105T100000Z'", false),
            ("DTSTART:20260105T100000Z", "start='20260105T100000Z'", true),
            (weekly.as_str(), "start='20260112T000000Z' end='20260119T000000Z'", false),
            (weekly.as_str(), "start='20260119T000000Z' end='20260120T000000Z'", true),
            (weekly.as_str(), "start='20300101T000000Z' end='20300108T000000Z'", true),
            (twice.as_str(), "start='20260112T000000Z' end='20260113T000000Z'", true),
            (twice.as_str(), "start='20260113T000000Z' end='20270101T000000Z'", false),
        ] {
            assert_eq!(is_in_range(lines, range, &Zone::UTC), expected, "{lines} {range}");
        }
    }

    // RFC 4791 7.3.
    #[test]
    fn dates_and_floating_times_are_in_the_zone_of_the_query() {
        let tokyo = Zone::named("Asia/Tokyo").unwrap();
        for (lines, range) in [
            ("DTSTART:20260105T100000\nDURATION:PT1H", "start='20260105T010000Z' end='20260105T020000Z'"),
            ("DTSTART;VALUE=DATE:20260105", "start='20260104T150000Z' end='20260104T160000Z'"),
        ] {
            assert!(is_in_range(lines, range, &tokyo), "{lines}");
            assert!(!is_in_range(lines, range, &Zone::UTC), "{lines}");
        }
    }

    // RFC 4791 7.8.9, 9.9.
    #[test]
    fn a_query_for_pending_tasks_finds_those_without_dates_and_no_event() {
        let tests = "<time-range start='20260101T000000Z' end='20260201T000000Z'/>\
            <prop-filter name='COMPLETED'><is-not-defined/></prop-filter>\
            <prop-filter name='STATUS'><text-match negate-condition='yes'>CANCELLED</text-match></prop-filter>";
        let body = calendar_filter("VTODO", tests);
        for (component, lines, expected) in [
            ("VTODO", "STATUS:NEEDS-ACTION", true),
            ("VTODO", "STATUS:NEEDS-ACTION\nDUE:20260105T100000Z", true),
            ("VTODO", "STATUS:NEEDS-ACTION\nDUE:20260305T100000Z", false),
            ("VTODO", "STATUS:CANCELLED", false),
            ("VTODO", "STATUS:COMPLETED\nCOMPLETED:20260105T100000Z", false),
            ("VEVENT", "STATUS:CONFIRMED\nDTSTART:20260105T100000Z", false),
        ] {
            assert_eq!(
                finds(&body, Kind::Calendar, calendar(component, lines), &Zone::UTC),
                expected,
                "{lines}"
            );
        }
    }

    // RFC 6352 10.5.
    #[test]
    fn a_contact_is_found_by_any_test_unless_the_query_asks_for_all() {
        let card = "BEGIN:VCARD\nVERSION:3.0\nFN:Ann Müller\nEMAIL:ann@example.org\n\
            item1.EMAIL;TYPE=WORK:boss@work.test\nEND:VCARD\n";
        let text = |name: &str, attributes: &str, text: &str| {
            format!("<prop-filter name='{name}'><text-match {attributes}>{text}</text-match></prop-filter>")
        };
        let of_type = |text: &str| {
            let parameter =
                format!("<param-filter name='TYPE'><text-match>{text}</text-match></param-filter>");
            format!("<prop-filter name='EMAIL'>{parameter}</prop-filter>")
        };
        for (attributes, tests, expected) in [
            ("", String::new(), true),
            ("", text("fn", "", "MÜLL"), true),
            ("", text("FN", "collation='i;octet'", "ann"), false),
            ("", text("FN", "match-type='equals'", "Ann"), false),
            ("", text("FN", "match-type='starts-with'", "Ann"), true),
            ("", text("FN", "match-type='ends-with'", "Ann"), false),
            ("", text("EMAIL", "match-type='equals'", "boss@work.test"), true),
            ("", of_type("work"), true),
            ("", of_type("home"), false),
            ("", text("FN", "", "Ann") + &text("EMAIL", "", "ben"), true),
            ("test='allof'", text("FN", "", "Ann") + &text("EMAIL", "", "ben"), false),
        ] {
            let body = format!("<filter {attributes}>{tests}</filter>");
            assert_eq!(finds(&body, Kind::Contacts, card.to_owned(), &Zone::UTC), expected, "{body}");
        }
    }

    #[test]
    fn an_invalid_or_huge_filter_is_refused_instead_of_ignored() {
        for (tests, status) in [
            ("<time-range start='tomorrow'/>".to_owned(), StatusCode::BAD_REQUEST),
            ("<time-range end='20260230T000000Z'/>".to_owned(), StatusCode::BAD_REQUEST),
            ("<prop-filter name='UID'/>".repeat(MAX_TESTS), StatusCode::FORBIDDEN),
        ] {
            let failure = filter(&calendar_filter("VEVENT", &tests), Kind::Calendar).err().unwrap();
            assert_eq!(failure.into_response().status(), status, "{tests:.40}");
        }
    }
}
