//! The coloured labels for the states of resources.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorumail_crds::{
    backup::Phase,
    condition::{find, kind, reason},
};

/// A tone of the stylesheet and a label. Both are constants, so the markup needs no escaping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Badge(pub(super) &'static str, pub(super) &'static str);

impl Badge {
    pub(super) const ACTIVE: Self = Self("ok", "Active");

    /// The state of a resource that is not simply ready, with the explanation. `quorumail dev` may set no conditions.
    pub(super) fn unready(conditions: Option<&Vec<Condition>>) -> Option<(Self, &str)> {
        let ready = find(conditions?, kind::READY).filter(|ready| ready.status != "True")?;
        let badge = match ready.reason.as_str() {
            reason::AWAITING_APPROVAL => Self("info", "Awaiting approval"),
            reason::PENDING => Self("info", "Being set up"),
            reason::DELETING => Self("muted", "Being deleted"),
            _ => Self("bad", "Not ready"),
        };
        Some((badge, &ready.message))
    }

    pub(super) fn is_bad(self) -> bool {
        self.0 == "bad"
    }
}

impl From<Phase> for Badge {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Pending => Self("muted", "Waiting"),
            Phase::Running => Self("info", "Running"),
            Phase::Succeeded => Self("ok", "Succeeded"),
            Phase::Failed => Self("bad", "Failed"),
        }
    }
}

impl fmt::Display for Badge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, r#"<span class="badge {}">{}</span>"#, self.0, self.1)
    }
}
