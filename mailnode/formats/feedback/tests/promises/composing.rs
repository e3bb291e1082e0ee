//! The reports that are sent can be read, by this crate and by `mail-auth`.

use mail_auth::report::{self, tlsrpt::TlsReport};
use quorumail_feedback::{
    AuthResult, Content, Disposition, Source, TlsFailure,
    compose::{DmarcRow, Metadata, Outgoing, PublishedPolicy, TlsPolicy, TlsRow},
    looks_like_report, parse,
};
use quorumail_message::Address;

const PERIOD: (i64, i64) = (1_797_897_600, 1_797_983_999);

fn message(compose: impl FnOnce(Metadata<'_>) -> Outgoing<'_>) -> Vec<u8> {
    let from: Address = "reports@example.net".parse().unwrap();
    let report = compose(Metadata { from: &from, domain: "example.org", id: "1a", period: PERIOD });
    let message = report.message(&["rua@example.org".parse().unwrap()], 0);
    assert!(looks_like_report(&message) && message.is_ascii());
    message
}

#[test]
fn a_dmarc_report_is_read_back() {
    let result = |domain: &str, selector: &str| AuthResult {
        domain: domain.into(),
        selector: selector.into(),
        result: "pass".into(),
    };
    let source = Source {
        address: "192.0.2.1".into(),
        header_from: "news.example.org".into(),
        dkim_aligned: true,
        disposition: Disposition::Quarantine,
        reason: "local_policy".into(),
        spf: Some(result("</domain>&", "")),
        dkim: vec![result("example.org", "s1")],
        ..Source::default()
    };
    let policy =
        PublishedPolicy { policy: "reject", subdomain_policy: "none", strict_spf: true, strict_dkim: false };
    let rows = [(DmarcRow { source: source.clone(), spf_of_helo: true }, 3)];
    let message = message(|metadata| Outgoing::dmarc(metadata, policy, &rows));

    let read = parse(&message).unwrap().remove(0);
    assert_eq!((&read.domains[0][..], &read.id[..], read.period), ("example.org", "1a@example.net", PERIOD));
    assert_eq!(read.content, Content::Dmarc(vec![(source, 3)]));
    let other = report::Report::parse_rfc5322(&message, 1 << 20).unwrap();
    assert_eq!(
        (other.domain(), other.p(), other.aspf()),
        ("example.org", report::Disposition::Reject, report::Alignment::Strict)
    );
    assert_eq!(
        (other.records()[0].count(), other.records()[0].dmarc_dkim_result()),
        (3, report::DmarcResult::Pass)
    );
}

#[test]
fn a_tls_report_is_read_back() {
    let policy = TlsPolicy {
        policy_type: "sts",
        strings: vec!["version: STSv1".into()],
        mx_patterns: vec!["mx.example.org".into()],
    };
    let none = TlsPolicy { policy_type: "no-policy-found", strings: Vec::new(), mx_patterns: Vec::new() };
    let failure = TlsFailure {
        result_type: "sts-policy-fetch-error".into(),
        policy_type: "sts".into(),
        detail: "status 404".into(),
        ..TlsFailure::default()
    };
    let rows = [
        (TlsRow { policy: policy.clone(), failure: None }, 5),
        (TlsRow { policy, failure: Some(failure.clone()) }, 2),
        (TlsRow { policy: none, failure: None }, 1),
    ];
    let message = message(|metadata| Outgoing::tls(metadata, &rows));

    let read = parse(&message).unwrap().remove(0);
    assert_eq!((&read.domains[0][..], read.period), ("example.org", PERIOD));
    assert_eq!(read.content, Content::Tls { successful: 6, failed: 2, failures: vec![(failure, 2)] });
    let other = TlsReport::parse_rfc5322(&message, 1 << 20).unwrap();
    let totals: Vec<_> =
        other.policies.iter().map(|one| (one.summary.total_success, one.summary.total_failure)).collect();
    assert_eq!(totals, [(1, 0), (5, 2)]);
}
