//! Runs the openspf.org test suite for RFC 7208, by Stuart D. Gathman, Julian Mehnle, Scott Kitterman and others.
//! `tests/rfc7208/` has the unchanged file from pyspf 2.0.14, and its licence. Explanations (`exp=`) are not compared.

use std::collections::HashMap;

use proptest::prelude::*;
use serde::Deserialize as _;
use serde_yaml::Value;

use super::*;

const SUITE: &str = include_str!("../../tests/rfc7208/rfc7208-tests.yml");

/// The `zonedata` of a scenario.
struct Zone(HashMap<String, Vec<Value>>);

impl Zone {
    fn new(data: &Value) -> Self {
        let names = data.as_mapping().unwrap().iter();
        Self(
            names
                .map(|(name, list)| (text(name).to_lowercase(), list.as_sequence().unwrap().clone()))
                .collect(),
        )
    }

    fn find(&self, name: &str, query: Query, aliases_left: u32) -> Result<Vec<String>, LookupError> {
        let name = name.trim_end_matches('.').to_lowercase();
        let entries = self.0.get(&name).filter(|_| is_dns_name(&name)).ok_or(LookupError::NoSuchName)?;
        let of_type = |kind: &'static str| entries.iter().filter_map(move |entry| entry.get(kind));
        if let Some(target) = of_type("CNAME").next() {
            return self.find(
                &text(target),
                query,
                aliases_left.checked_sub(1).ok_or(LookupError::Temporary)?,
            );
        }
        let kind = match query {
            Query::A => "A",
            Query::Aaaa => "AAAA",
            Query::Mx => "MX",
            Query::Ptr => "PTR",
            // The suite expects its driver to serve type SPF as TXT, unless the name has TXT entries.
            Query::Txt if of_type("TXT").next().is_none() => "SPF",
            Query::Txt => "TXT",
        };
        let record = |value: &Value| match query {
            Query::Mx => text(&value[1]),
            Query::Ptr => text(value).trim_end_matches('.').to_owned(),
            _ => text(value),
        };
        let records: Vec<String> = of_type(kind).map(record).filter(|record| record != "NONE").collect();
        match records.is_empty() {
            true if entries.iter().any(|entry| entry == "TIMEOUT") => Err(LookupError::Temporary),
            true => Err(LookupError::NoRecords),
            false => Ok(records),
        }
    }
}

impl Lookup for Zone {
    async fn lookup(&self, name: &str, query: Query) -> Result<Vec<String>, LookupError> {
        self.find(name, query, 8)
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::Sequence(strings) => strings.iter().map(text).collect(),
        other => other.as_str().unwrap_or_else(|| panic!("{other:?} is no text")).to_owned(),
    }
}

#[tokio::test]
async fn every_case_of_the_rfc_7208_test_suite_passes() {
    let (mut cases, mut failures) = (0, Vec::new());
    for document in serde_yaml::Deserializer::from_str(SUITE) {
        let scenario = Value::deserialize(document).unwrap();
        let zone = Zone::new(&scenario["zonedata"]);
        for (name, case) in scenario["tests"].as_mapping().unwrap() {
            let sender = Some(text(&case["mailfrom"])).filter(|sender| !sender.is_empty());
            let ip = text(&case["host"]).parse().unwrap();
            let found = check(&zone, ip, &text(&case["helo"]), sender.as_deref()).await;
            let allowed =
                case["result"].as_sequence().map_or(std::slice::from_ref(&case["result"]), Vec::as_slice);
            cases += 1;
            if !allowed.iter().any(|result| result == found.as_str()) {
                failures.push(format!("{}: {found:?} instead of {allowed:?}", text(name)));
            }
        }
    }
    assert_eq!((cases, failures), (203, Vec::new()));
}

/// The examples of RFC 7208 7.4. The suite checks most macros only in explanations.
#[test]
fn macros_expand_as_in_the_rfc() {
    let expand = |ip: &str, spec: &str| {
        let domain = "email.example.com";
        let (ip, helo, local, client_name) = (ip.parse().unwrap(), "a b", "strong-bad", "mx.example.org");
        DomainSpec::parse(spec).unwrap().expand(&Values {
            ip,
            helo,
            local,
            sender_domain: domain,
            domain,
            client_name,
        })
    };
    for (spec, name) in [
        ("%{s}", "strong-bad@email.example.com"),
        ("%{d4}", "email.example.com"),
        ("%{d2r}", "example.email"),
        ("%{l1r-}", "strong"),
        ("%{H}.%{p}", "a%20b.mx.example.org"),
        ("%{ir}.%{v}.%{l1r-}.lp._spf.%{d2}", "3.2.0.192.in-addr.strong.lp._spf.example.com"),
    ] {
        assert_eq!(expand("192.0.2.3", spec), name);
    }
    assert_eq!(
        expand("2001:db8::cb01", "%{ir}.%{v}._spf.%{d2}"),
        "1.0.b.c.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6._spf.example.com"
    );
    let long = expand("192.0.2.3", &format!("{}test", "%{o}.".repeat(100)));
    assert_eq!(long, format!("example.com.{}test", "email.example.com.".repeat(13)));
}

proptest! {
    #[test]
    fn no_record_causes_a_panic(terms in "(a|mx|ip4|exists|exp|[-:/=. %{}rd0-9é])*") {
        let zone = Zone([("x.test".to_owned(), vec![serde_yaml::to_value(
            HashMap::from([("TXT", format!("v=spf1 {terms}"))])).unwrap()])].into());
        let found = check(&zone, [192, 0, 2, 1].into(), "é", Some("é@x.test")).now_or_never();
        prop_assert!(matches!(found, Some(outcome) if outcome != Outcome::None));
    }
}
