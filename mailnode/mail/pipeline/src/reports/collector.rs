//! Counts, in bounded memory, the DMARC results and TLS sessions that this node will report.

use std::{collections::BTreeMap, mem, net::IpAddr};

use parking_lot::Mutex;
use quorumail_authentication::{Outcome, Policy, Verdict};
use quorumail_delivery::{TlsObserver, TlsSession};
use quorumail_feedback::{
    AuthResult, Disposition, Kind, Source, TlsFailure,
    compose::{DmarcRow, TlsPolicy, TlsRow},
    limits::{MAX_SIGNATURES, MAX_TEXT_CHARS},
    looks_like_report,
};

use super::{ReportMetrics, SendOptions};
use crate::Envelope;

/// Memory for the rows of each kind of report.
const MAX_BYTES: usize = 8 << 20;
/// Rows for one domain, so that one forged domain leaves memory for the others.
const MAX_DOMAIN_ROWS: usize = 2000;
/// The estimated cost of a row besides its texts, and of a domain.
const ROW_OVERHEAD: usize = 512;
const DOMAIN_OVERHEAD: usize = 3072;

/// Counts of equal rows, by domain.
pub(super) struct Counts<R> {
    pub(super) domains: BTreeMap<String, BTreeMap<R, u64>>,
    bytes: usize,
}

impl<R> Default for Counts<R> {
    fn default() -> Self {
        Self { domains: BTreeMap::new(), bytes: 0 }
    }
}

impl<R: Ord> Counts<R> {
    /// False if the row is new and does not fit.
    fn add(&mut self, domain: &str, row: R, text_bytes: usize) -> bool {
        let mut rows = self.domains.get_mut(domain);
        if let Some(count) = rows.as_mut().and_then(|rows| rows.get_mut(&row)) {
            *count += 1;
            return true;
        }
        let cost = text_bytes + ROW_OVERHEAD + if rows.is_none() { DOMAIN_OVERHEAD } else { 0 };
        if self.bytes + cost > MAX_BYTES || rows.is_some_and(|rows| rows.len() >= MAX_DOMAIN_ROWS) {
            return false;
        }
        self.bytes += cost;
        self.domains.entry(domain.to_owned()).or_default().insert(row, 1);
        true
    }
}

/// Collects results until the [`Sender`](super::Sender) takes them.
pub struct Collector {
    pub(super) options: SendOptions,
    pub(super) metrics: ReportMetrics,
    /// By author's domain. Both `aligned` fields hold the DMARC result, until the domain's record is looked up.
    dmarc: Mutex<Counts<DmarcRow>>,
    tls: Mutex<Counts<TlsRow>>,
}

fn truncated(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

impl Collector {
    /// An empty collector.
    pub fn new(options: SendOptions, metrics: ReportMetrics) -> Self {
        Self { options, metrics, dmarc: Mutex::default(), tls: Mutex::default() }
    }

    pub(super) fn take(&self) -> (Counts<DmarcRow>, Counts<TlsRow>) {
        (mem::take(&mut self.dmarc.lock()), mem::take(&mut self.tls.lock()))
    }

    /// Counts a message from another system. `enforced`: whether this cluster applies DMARC policies.
    pub(crate) fn checked(&self, envelope: &Envelope, message: &[u8], verdict: &Verdict, enforced: bool) {
        // Reports, and the bounces of ours and replies to them, must not cause further reports.
        if !self.options.dmarc
            || !matches!(verdict.dmarc.outcome, Outcome::Pass | Outcome::Fail)
            || envelope.recipients.iter().all(|recipient| recipient.key() == self.options.from.key())
            || looks_like_report(message)
        {
            return;
        }
        let row = dmarc_row(envelope.remote, verdict, enforced);
        let results = row.source.spf.iter().chain(&row.source.dkim);
        let bytes = results.map(|result| result.domain.len() + result.selector.len()).sum::<usize>();
        if !self.dmarc.lock().add(&verdict.dmarc.domain, row, bytes + verdict.dmarc.domain.len()) {
            self.metrics.unreported(Kind::Dmarc);
        }
    }
}

fn dmarc_row(remote: IpAddr, verdict: &Verdict, enforced: bool) -> DmarcRow {
    let passed = verdict.dmarc.outcome == Outcome::Pass;
    let requested = match verdict.dmarc.policy {
        Policy::Quarantine if !passed => Disposition::Quarantine,
        Policy::Reject if !passed => Disposition::Reject,
        _ => Disposition::None,
    };
    let disposition = if enforced { requested } else { Disposition::None };
    let result = |domain: &str, selector: &str, outcome: Outcome| AuthResult {
        domain: truncated(domain),
        selector: truncated(selector),
        result: outcome.as_str().to_owned(),
    };
    let mut signatures: Vec<_> = verdict.dkim.iter().filter(|dkim| !dkim.domain.is_empty()).collect();
    // Those that can have made DMARC pass come first.
    let author = &verdict.dmarc.domain;
    let shared_labels = |name: &str| {
        name.rsplit('.')
            .zip(author.rsplit('.'))
            .take_while(|(one, other)| one.eq_ignore_ascii_case(other))
            .count()
    };
    signatures
        .sort_by_key(|dkim| (dkim.outcome != Outcome::Pass, std::cmp::Reverse(shared_labels(&dkim.domain))));
    let signatures = signatures.into_iter().take(MAX_SIGNATURES);
    let source = Source {
        address: remote.to_canonical().to_string(),
        header_from: author.clone(),
        spf_aligned: passed,
        dkim_aligned: passed,
        disposition,
        reason: if disposition == requested { "" } else { "local_policy" }.to_owned(),
        spf: Some(result(&verdict.spf().domain, "", verdict.spf().outcome)),
        dkim: signatures.map(|dkim| result(&dkim.domain, &dkim.selector, dkim.outcome)).collect(),
    };
    DmarcRow { source, spf_of_helo: verdict.mail_from.is_none() }
}

impl TlsObserver for Collector {
    fn session(&self, session: &TlsSession) {
        if !self.options.tls {
            return;
        }
        let policy = TlsPolicy {
            policy_type: session.policy.kind.name(),
            strings: session.policy.strings.clone(),
            mx_patterns: session.policy.mx_patterns.clone(),
        };
        let failure = session.failure.map(|failure| TlsFailure {
            result_type: failure.name().to_owned(),
            policy_type: policy.policy_type.to_owned(),
            host: session.mx_host.clone().unwrap_or_default(),
            address: session.mx_address.map(|address| address.to_string()).unwrap_or_default(),
            detail: truncated(&session.detail),
        });
        let texts = policy.strings.iter().chain(&policy.mx_patterns);
        let texts = texts.chain(failure.iter().flat_map(|failure| [&failure.host, &failure.detail]));
        let bytes = texts.map(|text| text.len() + size_of::<String>()).sum();
        if !self.tls.lock().add(session.domain.as_str(), TlsRow { policy, failure }, bytes) {
            self.metrics.unreported(Kind::Tls);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_counts_take_no_new_rows_but_keep_counting_the_known_ones() {
        let mut counts = Counts::default();
        assert_eq!((0..5000).filter(|row| counts.add("forged.test", *row, 0)).count(), MAX_DOMAIN_ROWS);
        let domains = (0..10_000).filter(|number| counts.add(&format!("{number}.test"), 0, 100)).count();
        assert!((1000..10_000).contains(&domains) && counts.bytes <= MAX_BYTES, "{domains}");
        assert!(counts.add("forged.test", 0, 0));
        assert_eq!(counts.domains["forged.test"][&0], 2);
    }
}
