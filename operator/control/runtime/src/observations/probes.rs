//! The recent probe outcomes of each MailDomain.

use std::collections::HashMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use parking_lot::Mutex;
use quorumail_crds::condition::{Observed, find, kind, reason};
pub use quorumail_probe::Outcome;
use quorumail_probe::Way;

/// Consecutive failures after which a domain's condition reports them. A single one may be due to a node that just
/// failed.
const FAILURE_THRESHOLD: u32 = 3;

/// The consecutive failures of one domain.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct FailureStreak {
    failures: u32,
    /// The ways that failed last, and how many consecutive probes failed in exactly these ways.
    ways: Vec<Way>,
    alike: u32,
    /// The message and the ways of the reported failure. Updating them with each probe would write the status every
    /// minute.
    words: String,
    reported_ways: Vec<Way>,
}

/// The input of the condition `Probed`, by the uid of the MailDomain.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Probing(pub Mutex<HashMap<String, FailureStreak>>);

impl Probing {
    /// The condition `Probed` of a domain, unchanged until this process has probed it. `incoming`: port 25 is probed as
    /// well.
    pub fn observed(&self, uid: &str, old: &[Condition], incoming: bool) -> Observed {
        let kind = kind::PROBED;
        let failed = |words: &str| {
            let text = format!("{words}; run `quorumail probe` to retry now");
            Observed::no(kind, reason::PROBE_FAILED, text)
        };
        match (self.0.lock().get(uid), find(old, kind)) {
            (Some(row), _) if row.failures >= FAILURE_THRESHOLD => failed(&row.words),
            (Some(FailureStreak { failures: 0, .. }), _) => passed(incoming),
            (_, Some(old)) if old.status == "True" => passed(incoming),
            (_, Some(old)) if old.status == "False" => {
                Observed::no(kind, reason::PROBE_FAILED, old.message.clone())
            }
            _ => Observed::unknown(kind, reason::NOT_YET, "no probe has completed yet"),
        }
    }

    /// Records an outcome, and returns whether the condition may have changed.
    pub fn take(&self, uid: &str, outcome: &Outcome) -> bool {
        let mut rows = self.0.lock();
        let known = rows.contains_key(uid);
        let words = match outcome {
            Outcome::Unknown(_) => return false,
            Outcome::Passed(_) => {
                let row = rows.entry(uid.to_owned()).or_default();
                let was_reported = row.failures >= FAILURE_THRESHOLD;
                *row = FailureStreak::default();
                return was_reported || !known;
            }
            Outcome::NotSetUp(words) | Outcome::NotSent(_, words) | Outcome::NotRead(_, words) => words,
        };
        let row = rows.entry(uid.to_owned()).or_default();
        row.failures = row.failures.saturating_add(1);
        if row.ways == outcome.ways() {
            row.alike = row.alike.saturating_add(1);
        } else {
            (row.ways, row.alike) = (outcome.ways().to_vec(), 1);
        }
        // One way may recover while another goes on failing.
        let is_other = row.alike >= FAILURE_THRESHOLD && row.ways != row.reported_ways;
        let is_reported = row.failures == FAILURE_THRESHOLD || is_other;
        if is_reported {
            row.words.clone_from(words);
            row.reported_ways.clone_from(&row.ways);
        }
        is_reported
    }
}

/// The condition `Probed` of a domain whose probes pass. `incoming`: port 25 is probed as well.
pub fn passed(incoming: bool) -> Observed {
    let text = if incoming {
        "probe messages by submission and by port 25 are sent and read back every minute"
    } else {
        "a probe message by submission is sent and read back every minute; port 25 is not probed"
    };
    Observed::yes(kind::PROBED, reason::SUCCEEDED, text)
}
