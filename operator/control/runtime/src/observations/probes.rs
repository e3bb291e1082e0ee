//! The recent probe outcomes of each MailDomain.

use std::collections::HashMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use parking_lot::Mutex;
use quorumail_crds::condition::{Observed, find, kind, reason};
use quorumail_probe::{Failed, Passed, ProbeError, Way};

/// Failures in a row from which a domain's condition tells of them: one may be a node that was just lost.
const TOLD_FROM: u32 = 3;

/// What came of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The messages came back.
    Passed(Passed),
    /// The mailnodes took no mailbox to send to.
    NotSetUp(String),
    /// A message was not taken: the ways that failed, and why.
    NotSent(Vec<Way>, String),
    /// All were taken, and one could not be read: its way, or both, or none where that is not known.
    NotRead(Vec<Way>, String),
    /// It was not tried, for a reason that says nothing about mail.
    Unknown(String),
}

impl Outcome {
    /// Of one that failed.
    pub fn of(failed: &Failed) -> Self {
        let (ways, words) = (failed.ways(), failed.to_string());
        let mut errors = failed.0.iter().map(|(_, error)| error);
        if errors.clone().all(|error| matches!(error, ProbeError::Setup(_))) {
            Self::Unknown(words)
        } else if errors.any(|error| matches!(error, ProbeError::Resolve { .. } | ProbeError::NotSent { .. }))
        {
            Self::NotSent(ways, words)
        } else {
            Self::NotRead(ways, words)
        }
    }

    /// The ways that failed, as far as that is known.
    pub fn ways(&self) -> &[Way] {
        match self {
            Self::NotSent(ways, _) | Self::NotRead(ways, _) => ways,
            Self::Passed(_) | Self::NotSetUp(_) | Self::Unknown(_) => &[],
        }
    }
}

/// Failures in a row.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Row {
    failures: u32,
    /// The ways of the last one, and how many up to it had just these.
    ways: Vec<Way>,
    alike: u32,
    /// Of the one that is told, and its ways: told anew each minute it would be a write each minute.
    words: String,
    told: Vec<Way>,
}

/// What is known, for conditions, by the uid of the MailDomain.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Probing(pub Mutex<HashMap<String, Row>>);

impl Probing {
    /// The condition `Probed` of a domain. Before its first probe here it stays as it was. `incoming`: port 25 is probed as well.
    pub fn observed(&self, uid: &str, old: &[Condition], incoming: bool) -> Observed {
        let kind = kind::PROBED;
        let failed = |words: &str| {
            let text = format!("{words}; run `quorumail probe` to retry now");
            Observed::no(kind, reason::PROBE_FAILED, text)
        };
        match (self.0.lock().get(uid), find(old, kind)) {
            (Some(row), _) if row.failures >= TOLD_FROM => failed(&row.words),
            (Some(Row { failures: 0, .. }), _) => passed(incoming),
            (_, Some(old)) if old.status == "True" => passed(incoming),
            (_, Some(old)) if old.status == "False" => {
                Observed::no(kind, reason::PROBE_FAILED, old.message.clone())
            }
            _ => Observed::unknown(kind, reason::NOT_YET, "no probe has completed yet"),
        }
    }

    /// Takes in an outcome; whether the condition may be another now.
    pub fn take(&self, uid: &str, outcome: &Outcome) -> bool {
        let mut rows = self.0.lock();
        let known = rows.contains_key(uid);
        let words = match outcome {
            Outcome::Unknown(_) => return false,
            Outcome::Passed(_) => {
                let row = rows.entry(uid.to_owned()).or_default();
                let was_told = row.failures >= TOLD_FROM;
                *row = Row::default();
                return was_told || !known;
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
        let is_other = row.alike >= TOLD_FROM && row.ways != row.told;
        let tells = row.failures == TOLD_FROM || is_other;
        if tells {
            row.words.clone_from(words);
            row.told.clone_from(&row.ways);
        }
        tells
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
