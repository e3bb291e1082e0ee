//! Oversized and damaged reports are refused with a reason, and a reporter's text stays text.

use quorumail_feedback::{
    Overview, ParseError,
    limits::{MAX_KEPT_BYTES, MAX_ROWS, MAX_TEXT_CHARS},
    parse, parse_file,
};

use crate::kit::{COMPLAINT, DMARC, HEADER, TLS, gzip, message, record, with_records, zip};

fn exceeded(message: &[u8]) -> &'static str {
    match parse(message) {
        Err(ParseError::TooLarge { unit, .. }) => unit,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_report_that_exceeds_a_limit_is_refused() {
    let megabytes = |count: usize| vec![b' '; count << 20];
    let nine = megabytes(9);
    let rows = with_records((0..=MAX_ROWS as u32).map(|number| record(number, 1, "pass")));
    for (file, unit) in [
        (gzip(megabytes(17)), "unpacked bytes"),
        (zip(&[&nine, &nine]), "unpacked bytes"),
        (gzip(gzip(gzip(DMARC))), "nested archives"),
        (zip(&[DMARC.as_bytes(); 21]), "files in an archive"),
        (gzip(rows), "rows"),
        (
            gzip(TLS.replace(
                "\"failure-details\": [",
                &format!("\"failure-details\": [{}", "{},".repeat(2 << 20)),
            )),
            "rows",
        ),
        (format!("<feedback>{}", "<a>".repeat(100_000)).into(), "nested elements"),
        (megabytes(2), "bytes in a message"),
    ] {
        assert_eq!(exceeded(&message("application/gzip", &file)), unit);
    }
    let nested = "Content-Type: message/rfc822\r\n\r\n".repeat(20_000);
    assert_eq!(exceeded(format!("{HEADER}{nested}").as_bytes()), "MIME parts");
    assert_eq!(exceeded("a:\r\n".repeat(400_000).as_bytes()), "lines");
}

#[test]
fn a_damaged_report_is_refused_and_not_read_in_part() {
    let packed = gzip(DMARC);
    for (file, reason) in [
        (DMARC.replace("</feedback>", "").into_bytes(), "ends before </feedback>"),
        (DMARC.replace(">120<", ">-1<").into(), "\"-1\" is not a number"),
        (DMARC.replace("<count>7</count>", "").into(), "record 2 has no count"),
        (DMARC.replace("policy_published", "policy").into(), "names no domain"),
        (TLS.replace(": 50", ": 0.5").into(), "not a whole number"),
        (TLS[..TLS.len() - 20].into(), "EOF"),
        (packed[..packed.len() - 20].into(), "failed to decompress"),
    ] {
        let error = parse(&message("application/octet-stream", &file)).unwrap_err();
        assert!(matches!(&error, ParseError::Malformed(text) if text.contains(reason)), "{reason}: {error}");
    }
    for other in [&b"Hello"[..], b"<svg/>", b"{\"a\": 1}", &zip(&[b"notes"])] {
        assert_eq!(parse(&message("application/zip", other)), Err(ParseError::NotAReport));
    }
}

#[test]
fn no_prefix_of_a_message_causes_a_panic_or_a_different_report() {
    for whole in [message("application/zip", &zip(&[DMARC.as_bytes()])), format!("{HEADER}\r\n{TLS}").into()]
    {
        let expected = parse(&whole).unwrap();
        for length in 0..whole.len() {
            assert!(parse(&whole[..length]).ok().is_none_or(|reports| reports == expected), "{length}");
        }
    }
}

#[test]
fn entities_are_not_expanded() {
    let declared = DMARC.replace("<feedback>", "<!DOCTYPE feedback [<!ENTITY a \"expanded\">]><feedback>");
    let reports = parse_file(declared.replace("Example Receiver", "&a;&lt;").as_bytes()).unwrap();
    assert_eq!(reports[0].organization, "?<");
}

#[test]
fn text_is_bounded_and_has_no_control_characters() {
    let hostile = format!("\u{1b}[2J\u{9b}\u{202e}{}", "x".repeat(5000));
    let messages = [
        message(
            "text/xml",
            DMARC.replace("example.net", &hostile).replace("Receiver", "&#27;[2J").as_bytes(),
        ),
        message("text/plain", TLS.replace("expired", "\\u001b[2J\\u009b").as_bytes()),
        COMPLAINT.replace("offer-1", &hostile).replace("fbl@", "fbl@\u{1b}").into(),
    ];
    for message in messages {
        let stored = String::from_utf8(parse(&message).unwrap()[0].encode()).unwrap();
        assert!(stored.contains("?[2") && stored.is_ascii() && !stored.contains("\\u"), "{stored}");
        assert!(!stored.contains(&"x".repeat(MAX_TEXT_CHARS)));
    }
}

#[test]
fn huge_counts_do_not_overflow() {
    let report = with_records([1, 1, 2].into_iter().map(|number| record(number, u64::MAX, "fail")));
    let mut overview = Overview::default();
    overview.add(parse_file(report.as_bytes()).unwrap().remove(0), 0);
    assert_eq!(overview.failed_messages, u64::MAX);
}

#[test]
fn long_rows_do_not_make_a_large_summary() {
    let identifiers =
        format!("</row><identifiers><header_from>{}</header_from></identifiers>", "\u{1f600}".repeat(250));
    let xml = with_records((0..500).map(|number| record(number, 1, "fail").replace("</row>", &identifiers)));
    let report = parse_file(xml.as_bytes()).unwrap().remove(0);
    assert!(report.encode().len() < MAX_KEPT_BYTES + 1024);
    let mut overview = Overview::default();
    overview.add(report, 0);
    assert_eq!(overview.failed_messages, 500);
}
