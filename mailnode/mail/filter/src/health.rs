//! Probes the filters: a virus scanner must find the EICAR test file, a spam filter must flag the GTUBE test message,
//! and a milter must negotiate a session.

use std::{net::Ipv4Addr, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use jiff::Timestamp;
use quorumail_compose::{Message, Part};

use crate::{
    Action, Error, Filters, Finding, OnFailure, Session,
    filter::{Client, Filter},
};

/// Between probes of a working filter, unless a scan fails.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Between probes of a failing filter, and the shortest time between any two.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// The result of a filter's latest probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Health {
    /// `rspamd`, `clamav`, `spamassassin` or `milter/NAME`.
    pub filter: String,
    /// The filter's failure policy.
    pub on_failure: OnFailure,
    /// Why the probe failed; `None` if it passed.
    pub error: Option<String>,
    /// Whether the filter gave a valid reply. If it did and the probe failed, it misses what it should find.
    pub responds: bool,
    /// When a virus scanner's signatures were built, if it has ever said so.
    pub signatures: Option<Timestamp>,
}

impl Filters {
    /// The health of each filter whose first probe has ended.
    pub fn health(&self) -> Vec<Health> {
        self.filters.iter().filter_map(|filter| filter.health.lock().clone()).collect()
    }

    /// Probes each filter periodically. Returns only if there are none.
    pub async fn watch(&self) {
        join_all(self.filters.iter().map(|filter| self.watch_one(filter))).await;
    }

    async fn watch_one(&self, filter: &Filter) {
        loop {
            let scan_failed = filter.scan_failed.notified();
            let passed = self.probe(filter).await;
            tokio::time::sleep(RETRY_INTERVAL).await;
            if passed {
                let _ = tokio::time::timeout(PROBE_INTERVAL - RETRY_INTERVAL, scan_failed).await;
            }
        }
    }

    async fn probe(&self, filter: &Filter) -> bool {
        let before = filter.health.lock().clone();
        let mut signatures = before.as_ref().and_then(|health| health.signatures);
        let result = filter.limited(filter.timeout, missed_sample(&filter.client, &mut signatures)).await;
        let responds = result.is_ok();
        let error = match result {
            Ok(missed) => missed.map(|sample| format!("did not detect {sample}")),
            Err(error) => Some(error.to_string()),
        };
        match (before.and_then(|health| health.error), &error) {
            (None, Some(error)) => tracing::warn!(filter = filter.name, error, "filter probe failed"),
            (Some(_), None) => tracing::info!(filter = filter.name, "filter recovered"),
            _ => {}
        }
        let passed = error.is_none();
        let health = Health {
            filter: filter.name.clone(),
            on_failure: filter.on_failure,
            error,
            responds,
            signatures,
        };
        self.metrics.probed(&health);
        *filter.health.lock() = Some(health);
        passed
    }
}

/// Runs one probe. Returns the name of the test sample if the filter took it for clean.
async fn missed_sample(
    client: &Client,
    signatures: &mut Option<Timestamp>,
) -> Result<Option<&'static str>, Error> {
    let missed = |finding: Finding, sample| (finding.action == Action::Clean).then_some(sample);
    let spam = "the GTUBE test message";
    match client {
        Client::Rspamd(rspamd) => Ok(missed(rspamd.scan(&probe_session(), None, &gtube()).await?, spam)),
        Client::Spamd(spamd) => Ok(missed(spamd.scan(&probe_session(), &gtube()).await?, spam)),
        Client::Clamd(clamd) => {
            let finding = clamd.scan(eicar().as_bytes()).await?;
            // VERSION can be disabled, and scans work without it.
            *signatures = clamd.signature_date().await.ok().flatten().or(*signatures);
            Ok(missed(finding, "the EICAR test file"))
        }
        Client::Milter(milter) => milter.probe().await.map(|()| None),
    }
}

/// Stored reversed, so that scanners flag neither this file nor the program.
fn eicar() -> String {
    let reversed = r"*H+H$!ELIF-TSET-SURIVITNA-DRADNATS-RACIE$}7)CC7)^P(45XZP\4[PA@%P!O5X";
    std::hint::black_box(reversed).chars().rev().collect()
}

fn gtube() -> Bytes {
    let pattern = ["XJS*C4JDBQADN1.NSBN3*2IDNEN", "GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL", "C.34X"].join("*");
    let now = Timestamp::now().as_millisecond();
    Message::default()
        .from("", "filter@probe.invalid")
        .to(["filter@probe.invalid"])
        .subject("Filter probe")
        .message_id(format!("{now}@probe.invalid"))
        .finish(now, Part::text(&pattern))
        .into()
}

/// Names nobody, so that no real sender's reputation suffers (RFC 2606 2).
fn probe_session() -> Session {
    Session {
        queue_id: "probe".to_owned(),
        hostname: String::new(),
        client: Ipv4Addr::LOCALHOST.into(),
        helo: "probe.invalid".to_owned(),
        user: None,
        sender: String::new(),
        recipients: vec!["filter@probe.invalid".to_owned()],
        received: String::new(),
    }
}
