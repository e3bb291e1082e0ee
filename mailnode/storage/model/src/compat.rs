//! Signatures of earlier releases.

use crate::{
    Address, HoldCause, HoldReason, QuarantineReason, QuarantinedMessage, Recall, RemoteMiss, Reply,
};

/// The text of [`NotReady::Demoted`](crate::NotReady::Demoted) starts with this.
pub const DEMOTED_REASON: &str = "demoted:";
/// The same for [`NotReady::Fenced`](crate::NotReady::Fenced).
pub const FENCED_REASON: &str = "fenced:";

/// The text of a [`HoldCause::SendingLimit`].
pub fn sending_limit_reason(account: &Address, recipients_per_hour: u32) -> String {
    HoldCause::SendingLimit { account: account.to_string(), recipients_per_hour }.to_string()
}

/// The text of a [`HoldCause::refused_copy`].
pub fn refused_copy_reason(refusal: &str) -> String {
    HoldCause::refused_copy(refusal).to_string()
}

impl QuarantineReason {
    /// [`HoldReason::needs_administrator`] for a message that no recall holds.
    pub fn needs_administrator(self) -> bool {
        HoldReason::from(self).needs_administrator()
    }
}

impl QuarantinedMessage {
    /// Starts the detail of a message that a rule of a MailPolicy holds.
    pub const RULE_PREFIX: &'static str = HoldReason::RULE_MARK;

    /// Whether its reason is [`HoldReason::Rule`].
    pub fn is_held_by_rule(&self) -> bool {
        self.hold_reason() == HoldReason::Rule
    }

    /// The fields of [`HoldReason::recall`].
    pub fn recall(&self) -> Option<(&str, Option<&str>)> {
        self.hold_reason().recall().map(|recall| (recall.id, recall.earlier))
    }

    /// See [`HoldReason::needs_administrator`].
    pub fn needs_administrator(&self) -> bool {
        self.hold_reason().needs_administrator()
    }
}

/// See [`Recall::encode`].
pub fn marked_detail(recall: &str, earlier: Option<&str>) -> String {
    Recall::new(recall, earlier).encode()
}

impl Reply {
    /// The text of [`RemoteMiss::in_encoded`].
    pub fn remote_miss_in(bytes: &[u8]) -> Option<String> {
        RemoteMiss::in_encoded(bytes).map(|miss| miss.to_string())
    }
}
