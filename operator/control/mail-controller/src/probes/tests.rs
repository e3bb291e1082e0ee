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

fn failed(message: &str) -> Outcome {
    Outcome::NotSent(vec![Way::Incoming], message.to_owned())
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
    let reported = probing.observed("u", &old, true);
    assert!(reported.status == Some(false) && reported.message.starts_with("c;"), "{reported:?}");
    assert!(!probing.take("u", &failed("d")) && !probing.take("u", &Outcome::Unknown("e".to_owned())));
    assert_eq!(probing.observed("u", &old, true), reported, "each new message would be a status write");
    assert!(probing.take("u", &ok()));
    assert_eq!(probing.observed("u", &old, true).status, Some(true));
}

#[test]
fn a_condition_names_other_ways_once_they_failed_as_often_as_the_first() {
    let probing = Probing::default();
    let fails =
        |ways: &[Way], message: &str| probing.take("u", &Outcome::NotSent(ways.to_vec(), message.to_owned()));
    let reported = || probing.observed("u", &[], true).message;
    assert!(!fails(&Way::ALL, "both") && !fails(&Way::ALL, "both") && fails(&Way::ALL, "both"));
    let one = [Way::Incoming];
    assert!(!fails(&one, "one") && !fails(&one, "one") && !fails(&Way::ALL, "both"), "the ways alternate");
    assert!(!fails(&one, "one") && !fails(&one, "one"));
    assert!(reported().starts_with("both;"), "{}", reported());
    assert!(fails(&one, "one"));
    assert!(reported().starts_with("one;"), "{}", reported());
    assert!(!fails(&one, "again"), "each new message would be a status write");
    assert!(reported().starts_with("one;"), "{}", reported());
}

#[test]
fn a_condition_says_when_port_25_is_not_probed() {
    let probing = Probing::default();
    probing.take("u", &ok());
    let reported = |incoming| probing.observed("u", &[], incoming);
    assert_eq!((reported(true).status, reported(false).status), (Some(true), Some(true)));
    assert!(reported(false).message.contains("port 25 is not probed"), "{:?}", reported(false));
    assert!(!reported(true).message.contains("not probed"), "{:?}", reported(true));
}

#[test]
fn a_new_operator_keeps_the_reported_condition() {
    let probing = Probing::default();
    let no = Observed::no(kind::PROBED, reason::PROBE_FAILED, "it was not taken");
    let old = merge(&[], std::slice::from_ref(&no), None, Timestamp::UNIX_EPOCH);
    assert_eq!(probing.observed("u", &old, true), no);
    assert!(!probing.take("u", &failed("x")));
    assert_eq!(probing.observed("u", &old, true), no);
}

/// The domain with these conditions merged into its status.
fn with_conditions(domain: &MailDomain, observed: Vec<Observed>) -> MailDomain {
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
    assert!(!is_expected(&new, false) && !is_expected(&with_conditions(&new, ready(reason::PENDING)), false));
    let mut synced = vec![Observed::yes(kind::READY, reason::SYNCED, "confirmed")];
    let unprobed = with_conditions(&new, synced.clone());
    assert!(is_expected(&unprobed, false), "its first probe");
    assert!(is_expected(&with_conditions(&unprobed, ready(reason::PENDING)), true));
    synced.push(passed(true));
    let served = with_conditions(&new, synced);
    let edited = with_conditions(&served, ready(reason::PENDING));
    assert!(is_expected(&edited, true));
    assert!(is_expected(&edited, false), "an operator that takes over continues");
    for refused in [reason::REFUSED, reason::CONFLICT, reason::NOT_ALLOWED, reason::CLUSTER_NOT_FOUND] {
        assert!(!is_expected(&with_conditions(&edited, ready(refused)), true), "{refused}");
    }
    let mut paused = edited.clone();
    paused.annotations_mut().insert(quorumail_crds::PAUSED_ANNOTATION.to_owned(), "true".to_owned());
    assert!(!is_expected(&paused, true));
    let mut deleted = edited;
    deleted.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    assert!(!is_expected(&deleted, true));
}

#[test]
fn unknown_outcomes_are_not_counted_and_a_deleted_domain_is_forgotten() {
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
    assert_eq!(choose_fairly(all(), HashMap::from([(of("down"), 7)]), 1), ["d"]);
    assert_eq!(choose_fairly(all(), HashMap::new(), 3), ["a", "d", "b"]);
    assert_eq!(
        (choose_fairly(all(), HashMap::new(), 0).len(), choose_fairly(all(), HashMap::new(), 9).len()),
        (0, 4)
    );
}

#[test]
fn each_of_thousands_of_domains_is_probed_before_an_alert_fires() {
    let seconds_between = |domains: usize| domains * 2 / concurrency(domains);
    for domains in [1, 480, 4_000, 9_600] {
        assert!(seconds_between(domains) <= 300, "{domains}");
    }
    assert_eq!((concurrency(0), concurrency(1_000_000)), (8, 64));
}
