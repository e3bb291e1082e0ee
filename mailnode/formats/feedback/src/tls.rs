//! Reads the JSON of a TLS report. RFC 8460 4.4.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::{
    Content, ParseError, Report, TlsFailure,
    limits::{MAX_REPORTS, MAX_ROWS},
    report::{add, keep_top},
    text,
};

/// JSON values per row, on average. Bounds what the deserializer allocates.
const VALUES_PER_ROW: usize = 10;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    organization_name: Option<String>,
    report_id: Option<Scalar>,
    date_range: Option<DateRange>,
    policies: Vec<PolicyResult>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct DateRange {
    start_datetime: Option<String>,
    end_datetime: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PolicyResult {
    policy: Policy,
    summary: Summary,
    failure_details: Option<Vec<Failure>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Policy {
    policy_type: Option<String>,
    policy_domain: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Summary {
    total_successful_session_count: Option<Scalar>,
    total_failure_session_count: Option<Scalar>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Failure {
    result_type: Option<String>,
    receiving_mx_hostname: Option<String>,
    receiving_ip: Option<String>,
    failed_session_count: Option<Scalar>,
    failure_reason_code: Option<Scalar>,
    additional_information: Option<String>,
}

/// Reporters write numbers as strings or as `5.0`, and strings as numbers.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a number")]
enum Scalar {
    Number(u64),
    Float(f64),
    Text(String),
}

impl Scalar {
    fn text(self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Float(number) => number.to_string(),
            Self::Text(text) => text,
        }
    }
}

fn count(value: Option<Scalar>) -> Result<u64, ParseError> {
    let text = value.map_or_else(|| "0".to_owned(), Scalar::text);
    text.trim()
        .parse()
        .map_err(|_| ParseError::malformed(format!("the count {text:?} is not a whole number")))
}

#[derive(Default)]
struct Totals {
    successful: u64,
    failed: u64,
    failures: BTreeMap<TlsFailure, u64>,
}

/// One report for each policy domain. A policy without a domain gets an empty one.
pub(crate) fn parse(json: &str) -> Result<Vec<Report>, ParseError> {
    if !json.contains("\"policies\"") && !json.contains("\"report-id\"") {
        return Err(ParseError::NotAReport);
    }
    let occurrences = |wanted: u8| json.bytes().filter(|byte| *byte == wanted).count();
    ParseError::check(occurrences(b'{').max(occurrences(b',') / VALUES_PER_ROW), MAX_ROWS, "rows")?;
    // Not `from_str`: what follows the document is ignored.
    let document = Document::deserialize(&mut serde_json::Deserializer::from_str(json));
    let document = document.map_err(ParseError::malformed)?;

    let mut domains: BTreeMap<String, Totals> = BTreeMap::new();
    for PolicyResult { policy, summary, failure_details } in document.policies {
        let totals = domains.entry(text::name(&policy.policy_domain.unwrap_or_default())).or_default();
        add(&mut totals.successful, count(summary.total_successful_session_count)?);
        add(&mut totals.failed, count(summary.total_failure_session_count)?);
        let policy_type = text::name(&policy.policy_type.unwrap_or_default());
        for failure in failure_details.unwrap_or_default() {
            let detail = failure.failure_reason_code.map(Scalar::text).or(failure.additional_information);
            let row = TlsFailure {
                result_type: text::name(&failure.result_type.unwrap_or_default()),
                policy_type: policy_type.clone(),
                host: text::name(&failure.receiving_mx_hostname.unwrap_or_default()),
                address: text::ip_address(&failure.receiving_ip.unwrap_or_default()),
                detail: text::clean(&detail.unwrap_or_default()),
            };
            add(totals.failures.entry(row).or_default(), count(failure.failed_session_count)?);
        }
        ParseError::check(domains.len(), MAX_REPORTS, "reports")?;
    }

    let seconds = |time: Option<String>| {
        time.and_then(|time| time.parse::<jiff::Timestamp>().ok()).map_or(0, |time| time.as_second())
    };
    let period = document
        .date_range
        .map_or((0, 0), |range| (seconds(range.start_datetime), seconds(range.end_datetime)));
    let organization = text::clean(&document.organization_name.unwrap_or_default());
    let id = text::clean(&document.report_id.map(Scalar::text).unwrap_or_default());
    let report = |(domain, Totals { successful, failed, failures })| Report {
        domains: vec![domain],
        reporter: String::new(),
        organization: organization.clone(),
        id: id.clone(),
        period,
        content: Content::Tls {
            successful,
            failed,
            failures: keep_top(failures, |_| false, |_| TlsFailure::default()),
        },
    };
    Ok(domains.into_iter().map(report).collect())
}
