//! Reports are read in the forms that reporters send.

use quorumail_feedback::{
    AuthResult, Complaint, Content, Disposition, Overview, Report, Source, TlsFailure, limits::MAX_KEPT_ROWS,
    looks_like_report, parse, parse_file,
};

use crate::kit::{COMPLAINT, DMARC, HEADER, TLS, gzip, message, part, record, with_records, zip};

fn file(bytes: impl AsRef<[u8]>) -> Report {
    let [report] = parse_file(bytes.as_ref()).unwrap().try_into().unwrap();
    report
}

fn mail(bytes: impl AsRef<[u8]>) -> Report {
    assert!(looks_like_report(bytes.as_ref()));
    let [report] = parse(bytes.as_ref()).unwrap().try_into().unwrap();
    report
}

#[test]
fn a_dmarc_report_lists_failing_sources_first() {
    let pass = |domain: &str, selector: &str| AuthResult {
        domain: domain.into(),
        selector: selector.into(),
        result: "pass".into(),
    };
    let failing = Source {
        address: "2001:db8::7".into(),
        header_from: "example.org".into(),
        disposition: Disposition::Reject,
        spf: Some(pass("bulk.example.net", "")),
        ..Source::default()
    };
    let passing = Source {
        address: "192.0.2.1".into(),
        header_from: "example.org".into(),
        spf_aligned: true,
        dkim_aligned: true,
        spf: Some(pass("example.org", "")),
        dkim: vec![pass("example.org", "s1")],
        ..Source::default()
    };
    let expected = Report {
        domains: vec!["example.org".into()],
        reporter: "receiver.example".into(),
        organization: "Example Receiver".into(),
        id: "4711".into(),
        period: (1_797_897_600, 1_797_983_999),
        content: Content::Dmarc(vec![(failing, 7), (passing, 120)]),
    };
    assert_eq!(mail(message("application/gzip", &gzip(DMARC))), expected);
    assert_eq!(Report::decode(&expected.encode()), Some(expected));
}

#[test]
fn packing_and_content_type_make_no_difference() {
    for document in [DMARC, TLS] {
        let expected = Report { reporter: "receiver.example".into(), ..file(document) };
        let files = [
            document.as_bytes().to_vec(),
            gzip(document),
            gzip(gzip(document)),
            [gzip(document), b"\r\n".to_vec()].concat(),
            zip(&[document.as_bytes()]),
            zip(&[b"Read me", &gzip(document)]),
        ];
        let types =
            ["application/gzip", "application/x-zip-compressed", "application/octet-stream", "text/plain"];
        for (number, file) in files.iter().enumerate() {
            for content_type in types {
                assert_eq!(mail(message(content_type, file)), expected, "{number} {content_type}");
                let single_part = format!("{HEADER}{}", part(content_type, file));
                assert_eq!(mail(single_part), expected, "{number} {content_type}");
            }
        }
        assert_eq!(mail(format!("{HEADER}\r\n{document}")), expected);
        let quoted = document.replace('=', "=3D").replace("example", "ex=\r\nample");
        assert_eq!(
            mail(format!("{HEADER}Content-Transfer-Encoding: quoted-printable\r\n\r\n{quoted}")),
            expected
        );
    }
}

#[test]
fn dialects_of_xml_give_the_same_report() {
    let body = DMARC.split_once('\n').unwrap().1;
    let variants = [
        format!("\u{feff}{DMARC}"),
        format!("\r\n {}\0\0", DMARC.replace('\n', "\r\n")),
        DMARC.replace(
            "<feedback>",
            "<feedback xmlns=\"urn:ietf:params:xml:ns:dmarc-2.0\"><version>2.0</version>",
        ),
        body.replace('<', "<d:").replace("<d:/", "</d:"),
        format!("<xs:schema xmlns:xs=\"http://www.w3.org/2001/XMLSchema\">{body}"),
        DMARC.replace(">pass<", ">\n Pass\n<").replace(">reject<", ">REJECT<").replace(">none<", ">pass<"),
        DMARC.replace("example.org", "Example.ORG.").replace("2001:db8::7", "2001:0DB8:0:0:0:0:0:7"),
        DMARC.replace("Example Receiver", "<![CDATA[Example]]>&#32;<!-- x -->Receiver"),
        DMARC.replace("<row>", "<extension><count>9</count></extension><row><empty/>"),
        DMARC.replace("<auth_results>", "<auth_results><dkim><domain/><result>none</result></dkim>"),
        DMARC.replace(
            "</auth_results>",
            "<spf><domain>h.test</domain><scope>helo</scope></spf></auth_results>",
        ),
        DMARC.replace("</feedback>", "<record><row><source_ip/><count></count></row></record></feedback>"),
    ];
    for variant in variants {
        assert_eq!(file(&variant), file(DMARC), "{variant}");
    }
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let utf16: Vec<u8> = format!("\u{feff}{DMARC}").encode_utf16().flat_map(unit).collect();
        assert_eq!(file(utf16), file(DMARC));
    }
    let (before, after) = DMARC.split_once("Example Receiver").unwrap();
    let latin1 = [before.as_bytes(), b"M\xfcller & S\xf6hne &amp; Co", after.as_bytes()].concat();
    assert_eq!(file(latin1).organization, "Müller & Söhne & Co");
}

#[test]
fn a_tls_report_gives_failures_by_type_and_host() {
    let failure = TlsFailure {
        result_type: "certificate-expired".into(),
        policy_type: "sts".into(),
        host: "mail.example.org".into(),
        address: "192.0.2.1".into(),
        detail: String::new(),
    };
    let report = file(TLS);
    assert_eq!(report.content, Content::Tls { successful: 50, failed: 3, failures: vec![(failure, 3)] });
    assert_eq!((&report.domains[0][..], report.period), ("example.org", (1_797_897_600, 1_797_983_999)));
    for variant in [
        TLS.replace(": 50", ": \"50\""),
        TLS.replace(": 50", ": 50.0"),
        TLS.replace("[\"mail.example.org\"]", "\"mail.example.org\""),
    ] {
        assert_eq!(file(variant), report);
    }
}

#[test]
fn a_tls_report_without_a_policy_domain_is_about_the_domain_in_its_header() {
    let json = r#"{"policies": [{"policy": {"policy-type": "no-policy-found"}, "failure-details": null,
        "summary": {"total-successful-session-count": 4}}]}"#;
    let report = mail(format!("TLS-Report-Domain: Example.org\r\n\r\n{json}"));
    assert_eq!(report.domains, ["example.org"]);
    assert_eq!(report.content, Content::Tls { successful: 4, failed: 0, failures: Vec::new() });
}

#[test]
fn a_complaint_names_the_message_however_large_that_is() {
    let expected = Content::Complaint(Complaint {
        feedback_type: "abuse".into(),
        sender: "alice@example.org".into(),
        recipient: "user@receiver.example".into(),
        source_address: "192.0.2.1".into(),
        message_id: "<offer-1@example.org>".into(),
    });
    for variant in [
        COMPLAINT.replace('\n', "\r\n"),
        COMPLAINT.replace("message/rfc822", "text/rfc822-headers"),
        COMPLAINT.replace("Buy now.\n", &format!("{}\n", "x".repeat(76)).repeat(40_000)),
    ] {
        let report = mail(variant);
        assert_eq!(report.content, expected);
        assert_eq!(report.domains, ["example.org", "mail.example.org"]);
    }
}

#[test]
fn reports_are_recognized_by_their_header() {
    for (header, expected) in [
        ("Subject: =?utf-8?B?UmVwb3J0IERvbWFpbjogZXhhbXBsZS5vcmc=?=", true),
        ("Subject: Dmarc Aggregate Report Domain: {example.org}", true),
        ("Content-Type: multipart/report;\r\n report-type=\"tlsrpt\"", true),
        ("Content-Type: multipart/report; report-type=delivery-status", false),
        ("Subject: =?utf-8?Q?Annual_report?=", false),
    ] {
        assert_eq!(looks_like_report(format!("{header}\r\n\r\nDMARC\r\n").as_bytes()), expected, "{header}");
    }
}

#[test]
fn only_a_report_that_is_sent_again_has_the_same_fingerprint() {
    let first = mail(message("application/gzip", &gzip(DMARC)));
    assert_eq!(
        first.fingerprint(),
        mail(message("application/zip", &zip(&[DMARC.as_bytes()]))).fingerprint()
    );
    assert_ne!(first.fingerprint(), Report { id: "4712".into(), ..first.clone() }.fingerprint());
    assert_ne!(first.fingerprint(), Report { reporter: "other.example".into(), ..first }.fingerprint());
    let complaint = mail(COMPLAINT).fingerprint();
    assert_eq!(complaint, mail(format!("Received: again\n{COMPLAINT}")).fingerprint());
    assert_ne!(complaint, mail(COMPLAINT.replace("complaint-1", "complaint-2")).fingerprint());
}

#[test]
fn totals_stay_exact_when_rows_are_left_out() {
    let records = (0..2000).map(|number| record(number, 2, "pass")).chain([record(5000, 1, "fail")]);
    let report = file(with_records(records));
    let mut overview = Overview::default();
    overview.add(Report { reporter: "a.example".into(), ..report.clone() }, 2);
    overview.add(Report { reporter: "b.example".into(), ..report }, 1);
    assert_eq!((overview.passed_messages, overview.failed_messages), (8000, 2));
    let sources = overview.sources();
    assert_eq!(sources.len(), MAX_KEPT_ROWS + 1);
    let (source, row) = sources[0];
    assert_eq!(
        (&source.address[..], row.count, row.reporters.len(), row.last_received),
        ("2001:db8::1388", 2, 2, 2)
    );
    assert_eq!(sources.iter().map(|(_, row)| row.count).sum::<u64>(), 8002);
}

#[test]
fn the_stored_form_stays_readable() {
    let stored = br#"{"domains":["example.org"],"reporter":"r.example","organization":"R","id":"1","period":[1,2],
        "content":{"dmarc":[[{"address":"192.0.2.1","dkim_aligned":true,"disposition":"reject","later":1},3]]}}"#;
    let source = Source {
        address: "192.0.2.1".into(),
        dkim_aligned: true,
        disposition: Disposition::Reject,
        ..Source::default()
    };
    assert_eq!(Report::decode(stored).unwrap().content, Content::Dmarc(vec![(source, 3)]));
}
