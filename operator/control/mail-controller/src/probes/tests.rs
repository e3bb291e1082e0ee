use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use prometheus::{Encoder as _, Registry, TextEncoder};
use quorumail_core::maildomain;
use quorumail_crds::condition::{Observed, merge};
use quorumail_probe::{Passed, Way};

use super::*;
use crate::runtime::{
    metrics::probes::ProbeMetrics,
    observations::probes::{Probing, passed},
};

fn failed(words: &str) -> Outcome {
    Outcome::NotSent(vec![Way::Incoming], words.to_owned())
}

fn ok() -> Outcome {
    Outcome::Passed(Passed { sent: Duration::from_millis(40), read: Duration::from_millis(20) })
}

#[test]
fn a_condition_changes_with_failures_in_a_row_and_not_with_each() {
    let probing = Probing::default();
    assert_eq!(probing.observed("u", &[], true).status, None);
    assert!(probing.take("u", &ok()), "the first time");
    assert!(!probing.take("u", &ok()));
    let first = probing.observed("u", &[], true);
    assert_eq!(first.status, Some(true));
    assert!(!probing.take("u", &failed("a")) && !probing.take("u", &failed("b")));
    let old = merge(&[], &[first], None, Timestamp::UNIX_EPOCH);
    assert_eq!(probing.observed("u", &old, true).status, Some(true), "it may be a node that was just lost");
    assert!(probing.take("u", &failed("c")));
    let told = probing.observed("u", &old, true);
    assert!(told.status == Some(false) && told.message.starts_with("c;"), "{told:?}");
    assert!(!probing.take("u", &failed("d")) && !probing.take("u", &Outcome::Unknown("e".to_owned())));
    assert_eq!(probing.observed("u", &old, true), told, "each word of it would be a write");
    assert!(probing.take("u", &ok()));
    assert_eq!(probing.observed("u", &old, true).status, Some(true));
}

#[test]
fn a_condition_names_other_ways_once_they_failed_as_often_as_the_first() {
    let probing = Probing::default();
    let fails =
        |ways: &[Way], words: &str| probing.take("u", &Outcome::NotSent(ways.to_vec(), words.to_owned()));
    let told = || probing.observed("u", &[], true).message;
    assert!(!fails(&Way::ALL, "both") && !fails(&Way::ALL, "both") && fails(&Way::ALL, "both"));
    let one = [Way::Incoming];
    assert!(!fails(&one, "one") && !fails(&one, "one") && !fails(&Way::ALL, "both"), "it goes to and fro");
    assert!(!fails(&one, "one") && !fails(&one, "one"));
    assert!(told().starts_with("both;"), "{}", told());
    assert!(fails(&one, "one"));
    assert!(told().starts_with("one;"), "{}", told());
    assert!(!fails(&one, "again"), "each word of it would be a write");
    assert!(told().starts_with("one;"), "{}", told());
}

#[test]
fn a_condition_says_when_port_25_is_not_probed() {
    let probing = Probing::default();
    probing.take("u", &ok());
    let told = |incoming| probing.observed("u", &[], incoming);
    assert_eq!((told(true).status, told(false).status), (Some(true), Some(true)));
    assert!(told(false).message.contains("port 25 is not probed"), "{:?}", told(false));
    assert!(!told(true).message.contains("not probed"), "{:?}", told(true));
}

#[test]
fn an_operator_that_takes_over_tells_what_was_told() {
    let probing = Probing::default();
    let no = Observed::no(kind::PROBED, reason::PROBE_FAILED, "it was not taken");
    let old = merge(&[], std::slice::from_ref(&no), None, Timestamp::UNIX_EPOCH);
    assert_eq!(probing.observed("u", &old, true), no);
    assert!(!probing.take("u", &failed("x")));
    assert_eq!(probing.observed("u", &old, true), no);
}

/// A domain whose status says this, besides what was said before.
fn told(domain: &MailDomain, observed: Vec<Observed>) -> MailDomain {
    let status = maildomain::waiting(domain, &observed, Timestamp::UNIX_EPOCH);
    MailDomain { status: Some(status), ..domain.clone() }
}

#[test]
fn a_domain_that_was_served_is_probed_through_an_outage_in_which_it_is_edited() {
    let new: MailDomain = serde_yaml::from_str(
        "{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: x, uid: u}, spec: {domain: x.org}}",
    )
    .unwrap();
    let ready = |reason| vec![Observed::no(kind::READY, reason, "so it is")];
    assert!(!is_expected(&new, false) && !is_expected(&told(&new, ready(reason::PENDING)), false));
    let mut synced = vec![Observed::yes(kind::READY, reason::SYNCED, "confirmed")];
    let unprobed = told(&new, synced.clone());
    assert!(is_expected(&unprobed, false), "its first probe");
    assert!(is_expected(&told(&unprobed, ready(reason::PENDING)), true));
    synced.push(passed(true));
    let served = told(&new, synced);
    let edited = told(&served, ready(reason::PENDING));
    assert!(is_expected(&edited, true));
    assert!(is_expected(&edited, false), "an operator that takes over goes on");
    for refused in [reason::REFUSED, reason::CONFLICT, reason::NOT_ALLOWED, reason::CLUSTER_NOT_FOUND] {
        assert!(!is_expected(&told(&edited, ready(refused)), true), "{refused}");
    }
    let mut paused = edited.clone();
    paused.annotations_mut().insert(quorumail_crds::PAUSED_ANNOTATION.to_owned(), "true".to_owned());
    assert!(!is_expected(&paused, true));
    let mut deleted = edited;
    deleted.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    assert!(!is_expected(&deleted, true));
}

#[test]
fn what_is_not_known_is_not_counted_and_a_domain_that_is_gone_is_forgotten() {
    let registry = Registry::new();
    let metrics = ProbeMetrics::register(&registry).unwrap();
    let labels = Labels { namespace: "mail".into(), mailcluster: "mc".into(), domain: "example.org".into() };
    metrics.expect(&labels);
    metrics.ended(&labels, &ok(), 1000.0);
    metrics.ended(&labels, &failed("no"), 1060.0);
    metrics.ended(&labels, &Outcome::Unknown("no Secret".into()), 1120.0);
    let rendered = || {
        let mut out = Vec::new();
        TextEncoder::new().encode(&registry.gather(), &mut out).unwrap();
        String::from_utf8(out).unwrap()
    };
    let text = rendered();
    for (result, count) in [("ok", 1), ("not_sent", 1), ("not_read", 0), ("not_set_up", 0)] {
        let line = format!(
            r#"quorumail_probe_results_total{{domain="example.org",mailcluster="mc",namespace="mail",result="{result}"}} {count}"#
        );
        assert!(text.contains(&line), "{line} is not in {text}");
    }
    for (way, count) in [("submission", 0), ("incoming", 1)] {
        let line = format!(
            r#"quorumail_probe_failures_total{{domain="example.org",mailcluster="mc",namespace="mail",way="{way}"}} {count}"#
        );
        assert!(text.contains(&line), "{line} is not in {text}");
    }
    assert!(text.contains(r#"quorumail_probe_last_success_timestamp_seconds{domain="example.org",mailcluster="mc",namespace="mail"} 1000"#), "{text}");
    assert!(text.contains(r#"quorumail_probe_seconds_count{mailcluster="mc",namespace="mail"} 1"#), "{text}");
    metrics.forget(&labels);
    assert!(!rendered().contains("example.org"));
}

#[test]
fn domains_of_a_mail_service_that_is_down_do_not_keep_others_waiting() {
    let (now, of) = (Instant::now(), |cluster: &str| ("mail".to_owned(), cluster.to_owned()));
    let due = |cluster, seconds, domain| (of(cluster), now + Duration::from_secs(seconds), domain);
    let all = || vec![due("down", 0, "a"), due("down", 1, "b"), due("up", 9, "c"), due("up", 8, "d")];
    assert_eq!(in_turn(all(), HashMap::from([(of("down"), 7)]), 1), ["d"]);
    assert_eq!(in_turn(all(), HashMap::new(), 3), ["a", "d", "b"]);
    assert_eq!((in_turn(all(), HashMap::new(), 0).len(), in_turn(all(), HashMap::new(), 9).len()), (0, 4));
}

#[test]
fn with_thousands_of_domains_each_has_its_turn_before_an_alert_misses_it() {
    let seconds_between = |domains: usize| domains * 2 / at_once(domains);
    for domains in [1, 480, 4_000, 9_600] {
        assert!(seconds_between(domains) <= 300, "{domains}");
    }
    assert_eq!((at_once(0), at_once(1_000_000)), (8, 64));
}
