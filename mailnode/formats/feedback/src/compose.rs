//! Writes DMARC aggregate reports (RFC 7489 7.2) and TLS reports (RFC 8460 4, 5.3) as messages.

use std::{collections::BTreeMap, io::Write as _};

use flate2::{Compression, write::GzEncoder};
use quorumail_compose::{Message, Part};
use quorumail_message::Address;
use serde_json::{Value, json};

use crate::{AuthResult, Source, TlsFailure, text};

/// RFC 2045 6.8: the bytes that fill a line of base64.
const LINE_BYTES: usize = 57;

/// Who reports what period about which domain.
#[derive(Debug, Clone, Copy)]
pub struct Metadata<'a> {
    /// The author. Its domain names the reporting organization.
    pub from: &'a Address,
    /// The domain that the report is about.
    pub domain: &'a str,
    /// Unique; letters and digits.
    pub id: &'a str,
    /// In Unix seconds, both ends included.
    pub period: (i64, i64),
}

/// The DMARC record of a domain. RFC 7489 appendix C, `PolicyPublishedType`.
#[derive(Debug, Clone, Copy)]
pub struct PublishedPolicy<'a> {
    /// `p`.
    pub policy: &'a str,
    /// `sp`.
    pub subdomain_policy: &'a str,
    /// `aspf=s`.
    pub strict_spf: bool,
    /// `adkim=s`.
    pub strict_dkim: bool,
}

/// Messages with the same results.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DmarcRow {
    /// The results.
    pub source: Source,
    /// Whether SPF checked the HELO name, because the reverse-path was null.
    pub spf_of_helo: bool,
}

/// The policy of a TLS session. RFC 8460 4.4.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TlsPolicy {
    /// `sts`, `tlsa` or `no-policy-found`.
    pub policy_type: &'static str,
    /// The lines of the MTA-STS policy, or the TLSA records.
    pub strings: Vec<String>,
    /// The MX patterns of the MTA-STS policy.
    pub mx_patterns: Vec<String>,
}

/// TLS sessions with the same result.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TlsRow {
    /// The policy that applied.
    pub policy: TlsPolicy,
    /// `None` for a success.
    pub failure: Option<TlsFailure>,
}

/// A compressed report that is ready to be addressed.
#[derive(Debug, Clone)]
pub struct Outgoing<'a> {
    metadata: Metadata<'a>,
    is_tls: bool,
    compressed: Vec<u8>,
}

/// An element with text.
fn leaf(name: &str, value: &str) -> String {
    // XML 1.0 2.2 forbids control characters even when they are escaped.
    format!("<{name}>{}</{name}>", quick_xml::escape::escape(text::clean(value)))
}

/// An element with other elements.
fn node(name: &str, children: impl IntoIterator<Item = String>) -> String {
    format!("<{name}>{}</{name}>", children.into_iter().collect::<String>())
}

fn record(DmarcRow { source, spf_of_helo }: &DmarcRow, count: u64) -> String {
    let outcome = |aligned| if aligned { "pass" } else { "fail" };
    let reason = (!source.reason.is_empty()).then(|| node("reason", [leaf("type", &source.reason)]));
    let evaluated = [
        leaf("disposition", source.disposition.as_str()),
        leaf("dkim", outcome(source.dkim_aligned)),
        leaf("spf", outcome(source.spf_aligned)),
        reason.unwrap_or_default(),
    ];
    let row = [
        leaf("source_ip", &source.address),
        leaf("count", &count.to_string()),
        node("policy_evaluated", evaluated),
    ];
    let envelope_from = source.spf.as_ref().filter(|_| !spf_of_helo).map_or("", |spf| &spf.domain);
    let dkim = source.dkim.iter().map(|AuthResult { domain, selector, result }| {
        node("dkim", [leaf("domain", domain), leaf("selector", selector), leaf("result", result)])
    });
    let spf = source.spf.iter().map(|AuthResult { domain, result, .. }| {
        let scope = if *spf_of_helo { "helo" } else { "mfrom" };
        node("spf", [leaf("domain", domain), leaf("scope", scope), leaf("result", result)])
    });
    let identifiers = [leaf("envelope_from", envelope_from), leaf("header_from", &source.header_from)];
    node(
        "record",
        [node("row", row), node("identifiers", identifiers), node("auth_results", dkim.chain(spf))],
    ) + "\n"
}

fn tls_policy(domain: &str, policy: &TlsPolicy, rows: &[(Option<&TlsFailure>, u64)]) -> Value {
    let total =
        |failed: bool| rows.iter().filter(|row| row.0.is_some() == failed).map(|row| row.1).sum::<u64>();
    let details = rows.iter().filter_map(|(failure, count)| {
        let TlsFailure { result_type, host, address, detail, .. } = (*failure)?;
        Some(without_empty(json!({
            "result-type": result_type,
            "receiving-mx-hostname": host,
            "receiving-ip": address,
            "failed-session-count": count,
            "failure-reason-code": detail,
        })))
    });
    without_empty(json!({
        "policy": without_empty(json!({
            "policy-type": policy.policy_type,
            "policy-string": policy.strings,
            "policy-domain": domain,
            "mx-host": policy.mx_patterns,
        })),
        "summary": {"total-successful-session-count": total(false), "total-failure-session-count": total(true)},
        "failure-details": details.collect::<Vec<_>>(),
    }))
}

/// The object without its empty strings and arrays.
fn without_empty(mut value: Value) -> Value {
    if let Some(object) = value.as_object_mut() {
        object.retain(|_, value| value.as_str() != Some("") && !value.as_array().is_some_and(Vec::is_empty));
    }
    value
}

impl<'a> Outgoing<'a> {
    /// A DMARC aggregate report, in the schema of RFC 7489 appendix C.
    pub fn dmarc(metadata: Metadata<'a>, policy: PublishedPolicy<'_>, rows: &[(DmarcRow, u64)]) -> Self {
        let Metadata { from, domain, id, period: (begin, end) } = metadata;
        let alignment = |is_strict| if is_strict { "s" } else { "r" };
        let about = [
            leaf("org_name", from.domain().as_str()),
            leaf("email", &from.to_string()),
            leaf("report_id", &format!("{id}@{}", from.domain())),
            node("date_range", [leaf("begin", &begin.to_string()), leaf("end", &end.to_string())]),
        ];
        let published = [
            leaf("domain", domain),
            leaf("adkim", alignment(policy.strict_dkim)),
            leaf("aspf", alignment(policy.strict_spf)),
            leaf("p", policy.policy),
            leaf("sp", policy.subdomain_policy),
            // RFC 9989 has no sampling, and no failure reports are sent.
            leaf("pct", "100"),
            leaf("fo", "0"),
        ];
        let head = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<feedback>\n<version>1.0</version>\n{}\n{}\n",
            node("report_metadata", about),
            node("policy_published", published)
        );
        let records = rows.iter().map(|(row, count)| record(row, *count));
        Self::new(metadata, false, [head].into_iter().chain(records).chain(["</feedback>\n".to_owned()]))
    }

    /// A TLS report. RFC 8460 4.4.
    pub fn tls(metadata: Metadata<'a>, rows: &[(TlsRow, u64)]) -> Self {
        let Metadata { from, domain, id, period: (begin, end) } = metadata;
        let mut policies: BTreeMap<&TlsPolicy, Vec<_>> = BTreeMap::new();
        for (row, count) in rows {
            policies.entry(&row.policy).or_default().push((row.failure.as_ref(), *count));
        }
        let time = |seconds| jiff::Timestamp::from_second(seconds).unwrap_or_default().to_string();
        let report = json!({
            "organization-name": from.domain().as_str(),
            "date-range": {"start-datetime": time(begin), "end-datetime": time(end)},
            "contact-info": from.to_string(),
            "report-id": format!("{id}@{}", from.domain()),
            "policies": policies.iter().map(|(policy, rows)| tls_policy(domain, policy, rows)).collect::<Vec<_>>(),
        });
        Self::new(metadata, true, [report.to_string()])
    }

    fn new(metadata: Metadata<'a>, is_tls: bool, pieces: impl IntoIterator<Item = String>) -> Self {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let written = pieces.into_iter().try_for_each(|piece| encoder.write_all(piece.as_bytes()));
        let compressed = written.and_then(|()| encoder.finish()).expect("writing to a Vec cannot fail");
        Self { metadata, is_tls, compressed }
    }

    /// Whether it is a TLS report.
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Its size after compression and encoding, which a destination's limit applies to. RFC 7489 7.2.1.
    pub fn size(&self) -> u64 {
        let bytes = self.compressed.len();
        (bytes.div_ceil(3) * 4 + bytes.div_ceil(LINE_BYTES) * 2) as u64
    }

    /// The message, unsigned, dated `now` (Unix milliseconds). RFC 7489 7.2.1.1, RFC 8460 5.3.
    pub fn message(&self, to: &[Address], now: i64) -> Vec<u8> {
        let Metadata { from, domain, id, period: (begin, end) } = self.metadata;
        let (submitter, domain) = (from.domain(), text::name(domain));
        let mut header = Message::default()
            .from("", from)
            .to(to)
            .message_id(format!("{id}@{submitter}"))
            .subject(format!("Report Domain: {domain} Submitter: {submitter} Report-ID: <{id}@{submitter}>"))
            .auto_generated();
        let (name, subtype, media_type, extension) = if self.is_tls {
            header = header.field("TLS-Report-Domain", &domain).field("TLS-Report-Submitter", submitter);
            // RFC 8460 3, RFC 8689 3: a report on a TLS failure must not be held up by that failure.
            header = header.field("TLS-Required", "No");
            ("TLS", "report; report-type=tlsrpt", "application/tlsrpt+gzip", "json.gz")
        } else {
            ("DMARC", "mixed", "application/gzip", "xml.gz")
        };
        let text = Part::text(&format!("This is an aggregate {name} report from {submitter} for {domain}."));
        let file = Part::binary(media_type, &self.compressed)
            .attached_as(format!("{submitter}!{domain}!{begin}!{end}!{id}.{extension}"));
        header.finish(now, Part::multipart(subtype, [text, file]))
    }
}
