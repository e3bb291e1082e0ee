//! The classification of a probe's result, for metrics, conditions and uptime.

use crate::{Failed, Passed, ProbeError, Way};

/// How a probe ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The messages came back.
    Passed(Passed),
    /// The mailnodes did not create the probe mailbox.
    NotSetUp(String),
    /// A message was not accepted: the ways that failed, and why.
    NotSent(Vec<Way>, String),
    /// All messages were accepted, but not all could be read: the ways that failed (none if unknown), and why.
    NotRead(Vec<Way>, String),
    /// The probe was not attempted, for a reason that says nothing about mail.
    Unknown(String),
}

impl Outcome {
    /// Classifies a failed probe.
    pub fn of(failed: &Failed) -> Self {
        let (ways, message) = (failed.ways(), failed.to_string());
        let mut errors = failed.0.iter().map(|(_, error)| error);
        if errors.clone().all(|error| matches!(error, ProbeError::Setup(_))) {
            Self::Unknown(message)
        } else if errors.any(|error| matches!(error, ProbeError::Resolve { .. } | ProbeError::NotSent { .. }))
        {
            Self::NotSent(ways, message)
        } else {
            Self::NotRead(ways, message)
        }
    }

    /// The ways that are known to have failed.
    pub fn ways(&self) -> &[Way] {
        match self {
            Self::NotSent(ways, _) | Self::NotRead(ways, _) => ways,
            Self::Passed(_) | Self::NotSetUp(_) | Self::Unknown(_) => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_names_the_ways_that_failed() {
        let not_sent = || ProbeError::NotSent { host: "mc".into(), reason: "451".into() };
        let of = |errors| Outcome::of(&Failed(errors));
        let outside = of(vec![(Way::Incoming, not_sent())]);
        assert!(matches!(outside, Outcome::NotSent(..)) && outside.ways() == [Way::Incoming], "{outside:?}");
        let both = of(vec![(Way::Submission, ProbeError::NotFound(30)), (Way::Incoming, not_sent())]);
        assert!(matches!(both, Outcome::NotSent(..)) && both.ways() == Way::ALL, "{both:?}");
        let unread = of(vec![(Way::Submission, ProbeError::NotFound(30))]);
        assert!(matches!(unread, Outcome::NotRead(..)) && unread.ways() == [Way::Submission], "{unread:?}");
        let unknown = of(vec![(Way::Submission, ProbeError::Setup("no name".into()))]);
        assert!(matches!(unknown, Outcome::Unknown(_)), "{unknown:?}");
    }
}
