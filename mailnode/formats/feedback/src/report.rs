//! A report as it is kept.
//!
//! These types are stored as JSON, in the replicated store and in backups: never rename a field, and give a new one a
//! default.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_KEPT_BYTES, MAX_KEPT_ROWS};

/// The kinds of reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// RFC 7489 7.2.
    Dmarc = 0,
    /// RFC 8460.
    Tls = 1,
    /// RFC 5965.
    Complaint = 2,
}

impl Kind {
    /// As a label of metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Dmarc => "dmarc",
            Self::Tls => "tls",
            Self::Complaint => "complaint",
        }
    }
}

/// One report about one domain. All texts are bounded and free of control characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The domain that it is about. A complaint may name several, the most reliable first.
    pub domains: Vec<String>,
    /// The domain in the From field of the message that carried it, which DMARC can authenticate. Empty for a file.
    pub reporter: String,
    /// The name that the reporter gives itself.
    pub organization: String,
    /// Identifies it among the reporter's reports.
    pub id: String,
    /// Start and end of the period that it covers, in Unix seconds; zero if unknown.
    pub period: (i64, i64),
    /// The findings.
    pub content: Content,
}

/// The findings of a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// Sources of mail in the domain's name, with their numbers of messages.
    Dmarc(Vec<(Source, u64)>),
    /// TLS sessions to the domain's mail servers.
    Tls {
        /// Sessions that succeeded.
        successful: u64,
        /// Sessions that failed.
        failed: u64,
        /// The failures, with their numbers of sessions.
        failures: Vec<(TlsFailure, u64)>,
    },
    /// Feedback on one message.
    Complaint(Complaint),
}

/// A source of mail and its results. RFC 7489 appendix C, `RecordType`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// IP address; empty for the sum of the rows that were not kept.
    pub address: String,
    /// Domain of the From field.
    pub header_from: String,
    /// Whether SPF passed for an aligned domain.
    pub spf_aligned: bool,
    /// Whether a signature of an aligned domain was valid.
    pub dkim_aligned: bool,
    /// What the receiver did.
    pub disposition: Disposition,
    /// Why the receiver did not apply the policy, as in `forwarded`; usually empty.
    pub reason: String,
    /// The SPF result, regardless of alignment.
    pub spf: Option<AuthResult>,
    /// The DKIM results, regardless of alignment.
    pub dkim: Vec<AuthResult>,
}

/// The result of SPF or of one DKIM signature.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthResult {
    /// The domain that was checked.
    pub domain: String,
    /// DKIM only.
    pub selector: String,
    /// RFC 8601 2.7, as in `pass`.
    pub result: String,
}

/// What a receiver did with mail because of DMARC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Disposition {
    /// Nothing.
    #[default]
    None,
    /// Treated it as suspicious.
    Quarantine,
    /// Rejected it.
    Reject,
}

impl Disposition {
    /// All dispositions.
    pub const ALL: [Self; 3] = [Self::None, Self::Quarantine, Self::Reject];

    /// As it is written in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Quarantine => "quarantine",
            Self::Reject => "reject",
        }
    }
}

/// A kind of failed TLS session. RFC 8460 4.4, `failure-details`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsFailure {
    /// RFC 8460 4.3, as in `certificate-expired`; empty for the sum of the rows that were not kept.
    pub result_type: String,
    /// `sts`, `tlsa` or `no-policy-found`.
    pub policy_type: String,
    /// The receiving MX host.
    pub host: String,
    /// Its IP address.
    pub address: String,
    /// The reporter's error code or explanation.
    pub detail: String,
}

/// Feedback on one message. RFC 5965 3.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Complaint {
    /// RFC 5965 7.3, as in `abuse`.
    pub feedback_type: String,
    /// The message's author, or else its reverse-path.
    pub sender: String,
    /// Its recipient, unless the reporter withheld it.
    pub recipient: String,
    /// The IP address that it came from.
    pub source_address: String,
    /// Its Message-ID.
    pub message_id: String,
}

impl Source {
    /// RFC 7489 4.2: one aligned identifier is enough.
    pub fn passes(&self) -> bool {
        self.spf_aligned || self.dkim_aligned
    }

    /// Only the results, under which rows that are not kept are added up.
    pub(crate) fn anonymous(&self) -> Self {
        let Self { spf_aligned, dkim_aligned, disposition, .. } = *self;
        Self { spf_aligned, dkim_aligned, disposition, ..Self::default() }
    }
}

impl Report {
    /// Its kind.
    pub fn kind(&self) -> Kind {
        match self.content {
            Content::Dmarc(_) => Kind::Dmarc,
            Content::Tls { .. } => Kind::Tls,
            Content::Complaint(_) => Kind::Complaint,
        }
    }

    /// Equal for a report that is sent again (RFC 7489 7.2.1.1, RFC 8460 5.3). It includes the reporter, so that nobody
    /// can suppress another's report by using its ID first.
    pub fn fingerprint(&self) -> u128 {
        let Self { domains, reporter, organization, id, period, content } = self;
        let content = id.is_empty().then_some(content);
        let hash = blake3::hash(&json(&(domains, reporter, organization, id, period, content)));
        hash.as_bytes()[..16].iter().fold(0, |number, byte| number << 8 | u128::from(*byte))
    }

    /// The bytes that are stored.
    pub fn encode(&self) -> Vec<u8> {
        json(self)
    }

    /// Reads what [`Report::encode`] wrote; `None` for other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("reports hold no type that JSON cannot represent")
}

/// Adds to a counter without overflowing: reporters choose the numbers.
pub(crate) fn add(counter: &mut u64, count: u64) {
    *counter = counter.saturating_add(count);
}

/// Keeps as many rows as the limits allow, failures and large counts first, and adds the others up under `fold`.
pub(crate) fn keep_top<T: Ord + Serialize>(
    rows: BTreeMap<T, u64>,
    passes: impl Fn(&T) -> bool,
    fold: impl Fn(&T) -> T,
) -> Vec<(T, u64)> {
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by_key(|(row, count)| (passes(row), Reverse(*count)));
    let mut bytes = 0;
    let fits = |row: &&(T, u64)| {
        bytes += json(row).len();
        bytes <= MAX_KEPT_BYTES
    };
    let kept = rows.iter().take(MAX_KEPT_ROWS).take_while(fits).count();
    let mut folded = BTreeMap::new();
    for (row, count) in rows.drain(kept..) {
        add(folded.entry(fold(&row)).or_default(), count);
    }
    rows.extend(folded);
    rows.shrink_to_fit();
    rows
}
