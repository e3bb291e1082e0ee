//! The result of a plan. Its JSON is the output of the command.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{files::Place, resource::Id};

/// What a change will do to mail.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    pub(crate) compared_with: Baseline,
    /// The number of Quorumail resources in the files.
    pub(crate) resources: usize,
    /// The number of other objects, by kind.
    pub(crate) skipped: BTreeMap<String, usize>,
    /// Why the plan sees only a part of the resources; empty if it sees all.
    pub(crate) partial: Vec<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) changes: Vec<Change>,
    pub(crate) stopped_addresses: Vec<StoppedAddress>,
    pub(crate) access: Vec<Access>,
}

impl Plan {
    /// The number of errors.
    pub fn errors(&self) -> usize {
        self.findings.iter().filter(|finding| finding.severity == Severity::Error).count()
    }

    /// Whether anything is or may be removed or purged, or an address stops receiving.
    pub fn has_removals(&self) -> bool {
        self.changes.iter().any(|change| change.action <= Action::Orphan)
            || !self.stopped_addresses.is_empty()
    }
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Baseline {
    #[default]
    Nothing,
    Base,
    Cluster,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Severity {
    Error,
    Warning,
}

/// The reasons of findings that no condition of a resource has.
pub(crate) mod cause {
    pub(crate) const UNREADABLE: &str = "Unreadable";
    pub(crate) const NOT_APPLIED: &str = "NotApplied";
    pub(crate) const LOOP: &str = "Loop";
    pub(crate) const IRREVERSIBLE: &str = "Irreversible";
    pub(crate) const MASS_REMOVAL: &str = "MassRemoval";
    pub(crate) const STILL_SERVED: &str = "StillServed";
    pub(crate) const UNPROTECTED: &str = "Unprotected";
    pub(crate) const TAKEOVER: &str = "Takeover";
    pub(crate) const NEW_HOLDER: &str = "NewHolder";
    pub(crate) const STARTS_EMPTY: &str = "StartsEmpty";
    pub(crate) const STORAGE_CLASS: &str = "StorageClassChange";
}

/// A mistake, or something that may be one.
#[derive(Debug, Serialize)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) reason: &'static str,
    pub(crate) file: Option<String>,
    pub(crate) line: Option<usize>,
    pub(crate) resource: Option<String>,
    pub(crate) message: String,
    /// The existing name that is nearest to a missing one.
    pub(crate) suggestion: Option<String>,
    /// Becomes `line`.
    #[serde(skip)]
    pub(crate) place: Option<Place>,
}

impl Finding {
    pub(crate) fn error(reason: &'static str, message: impl Into<String>) -> Self {
        let (severity, message) = (Severity::Error, message.into());
        Self {
            severity,
            reason,
            message,
            file: None,
            line: None,
            resource: None,
            suggestion: None,
            place: None,
        }
    }

    pub(crate) fn warning(reason: &'static str, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, ..Self::error(reason, message) }
    }

    /// At a field of an object; an empty `field` means the whole object.
    pub(crate) fn at(self, place: Option<&Place>, field: &str) -> Self {
        let file = place.map(|place| place.file.name.clone());
        Self { file, place: place.map(|place| place.below(field)), ..self }
    }

    pub(crate) fn about(self, id: &Id) -> Self {
        Self { resource: Some(id.to_string()), ..self }
    }

    pub(crate) fn suggesting(self, suggestion: Option<String>) -> Self {
        Self { suggestion, ..self }
    }
}

/// The gravest comes first.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Action {
    Purge,
    Remove,
    /// It leaves the files, and stays only if the tool is one for which it disables pruning.
    Orphan,
    Suspend,
    Rename,
    Resume,
    Create,
    #[default]
    Update,
}

/// What happens to an account or to another resource.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Change {
    pub(crate) action: Action,
    pub(crate) kind: String,
    /// An address, a domain, or `namespace/name`.
    pub(crate) name: String,
    pub(crate) previous_name: Option<String>,
    /// The fields of the spec, the annotations or the keys of a Secret that an update changes.
    pub(crate) fields: Vec<String>,
    /// The stored mail, if it is known.
    pub(crate) messages: Option<u64>,
    pub(crate) bytes: Option<u64>,
    /// For how long the data of a removed account is kept; `None` under a legal hold.
    pub(crate) keep_seconds: Option<u64>,
    /// Whether a revert within a day may come too late for the stored mail.
    pub(crate) irreversible: bool,
    /// Whether it is part of a mass removal, which purges nothing until it is confirmed.
    pub(crate) needs_confirmation: bool,
}

impl Change {
    pub(crate) fn new(action: Action, kind: &str, name: &str) -> Self {
        Self { action, kind: kind.to_owned(), name: name.to_owned(), ..Self::default() }
    }
}

/// An address that no longer reaches its account. `*@DOMAIN` stands for all others in a domain.
#[derive(Debug, Serialize)]
pub(crate) struct StoppedAddress {
    pub(crate) address: String,
    #[serde(flatten)]
    pub(crate) outcome: Outcome,
}

/// What becomes of mail for such an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "outcome", rename_all = "camelCase")]
pub(crate) enum Outcome {
    Refused,
    /// It depends on `deferFor` in a MailCluster that the plan does not see.
    RefusedOrDeferred,
    Deferred {
        seconds: u64,
    },
    DeferredUntilConfirmed,
    CatchAll {
        to: String,
    },
    LegacyRoute {
        to: String,
    },
    /// Its MailCluster is removed.
    Unreachable,
}

/// A new way for `who` to get or use the mail of `whose`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Access {
    pub(crate) whose: String,
    pub(crate) who: String,
    pub(crate) by: Way,
    pub(crate) detail: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Way {
    Share,
    Forwarding,
    Sieve,
    SendAs,
    Membership,
    CatchAll,
    /// It gets an address that another account had.
    Address,
    Policy,
}
