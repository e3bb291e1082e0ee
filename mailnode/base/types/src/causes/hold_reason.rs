//! Why a message is in the quarantine.
//!
//! Records and the admin API have a reason that cannot gain values, and a text for administrators. The start of that text
//! marks mail that a rule holds or a recall has taken. [`HoldCause`](crate::HoldCause) uses the same marks.

/// Starts the text of a message that a rule holds. Its stored reason is that of a blocked attachment, which older
/// versions too let only an administrator release.
pub(super) const RULE_MARK: &str = "rule ";
/// Precedes the id of a recall. A semicolon and the earlier text follow if filters held the message too.
pub(super) const RECALL_MARK: &str = "recalled: ";

/// Why a message is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum HoldReason<'a> {
    /// Its spam score reached a threshold.
    Spam,
    /// A filter or a deny list demanded it regardless of the score.
    Policy,
    /// A virus scanner found malware.
    Malware,
    /// It has an attachment of a blocked type.
    BlockedAttachment,
    /// A rule of a MailPolicy holds it.
    Rule,
    /// A recall has taken it, or blocks it.
    Recalled(Recall<'a>),
}

/// The recall that holds a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recall<'a> {
    /// Its id.
    pub id: &'a str,
    /// The text with which filters held the message, or would have.
    pub earlier: Option<&'a str>,
}

impl<'a> Recall<'a> {
    /// A recall from its parts.
    pub fn new(id: &'a str, earlier: Option<&'a str>) -> Self {
        Self { id, earlier }
    }

    /// The text to store with the message.
    pub fn encode(self) -> String {
        let Self { id, earlier } = self;
        earlier
            .map_or_else(|| format!("{RECALL_MARK}{id}"), |earlier| format!("{RECALL_MARK}{id}; {earlier}"))
    }

    fn decode(text: &'a str) -> Option<Self> {
        let rest = text.strip_prefix(RECALL_MARK)?;
        let (id, earlier) = rest.split_once(';').map_or((rest, None), |(id, earlier)| (id, Some(earlier)));
        Some(Self { id, earlier: earlier.map(str::trim_start) })
    }
}

impl<'a> HoldReason<'a> {
    /// For `QuarantinedMessage::RULE_PREFIX`; use [`HoldCause::Rule`](crate::HoldCause::Rule).
    #[doc(hidden)]
    pub const RULE_MARK: &'static str = RULE_MARK;

    /// The header field that marks a desk's notice to those who review held mail.
    pub const REVIEW_NOTICE_FIELD: &'static str = "X-Quorumail-Review";

    /// The reason of a quarantined message, from its stored reason and its text.
    pub fn decode(stored: Self, text: &'a str) -> Self {
        match Self::of_queued(text) {
            Some(Self::Rule) if stored != Self::BlockedAttachment => stored,
            marked => marked.unwrap_or(stored),
        }
    }

    /// The first cause in this text, if it is a rule or a recall. [`WaitReason`](crate::WaitReason) has all causes.
    pub fn of_queued(text: &'a str) -> Option<Self> {
        Recall::decode(text).map(Self::Recalled).or(text.starts_with(RULE_MARK).then_some(Self::Rule))
    }

    /// The start of the text of a message that this rule holds.
    pub fn rule_text(name: &str) -> String {
        format!("{RULE_MARK}{name}")
    }

    /// The recall, if one holds the message.
    pub fn recall(self) -> Option<Recall<'a>> {
        if let Self::Recalled(recall) = self { Some(recall) } else { None }
    }

    /// Whether the recipient may not release the message. An administrator must confirm its release.
    pub fn needs_administrator(self) -> bool {
        match self {
            Self::Spam | Self::Policy => false,
            Self::Malware | Self::BlockedAttachment | Self::Rule | Self::Recalled(_) => true,
        }
    }

    /// The name in the output of commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Spam => "spam",
            Self::Policy => "policy",
            Self::Malware => "malware",
            Self::BlockedAttachment => "blocked-attachment",
            Self::Rule => "rule",
            Self::Recalled(_) => "recalled",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{HoldReason::*, *};

    #[test]
    fn the_stored_texts_of_rules_and_recalls_give_their_own_reasons() {
        let recalled = |earlier| Recalled(Recall::new("r1", earlier));
        for (stored, text, reason, needs_administrator) in [
            (Spam, "spam score 12 >= 10", Spam, false),
            (Policy, "rule of a milter", Policy, false),
            (Malware, "malware: Eicar", Malware, true),
            (BlockedAttachment, "blocked attachment: rule a.exe", BlockedAttachment, true),
            (BlockedAttachment, "rule mail/all/programs", Rule, true),
            (Policy, "recalled: r1", recalled(None), true),
            (Spam, "recalled: r1; ", recalled(Some("")), true),
            (BlockedAttachment, "recalled: r1; rule a; b", recalled(Some("rule a; b")), true),
        ] {
            assert_eq!(HoldReason::decode(stored, text), reason, "{text}");
            assert_eq!(reason.needs_administrator(), needs_administrator, "{text}");
            assert!(reason.recall().is_none_or(|recall| recall.encode() == text));
        }
        assert_eq!(HoldReason::of_queued(&HoldReason::rule_text("a")), Some(Rule));
        assert_eq!(HoldReason::of_queued("the sending limit is reached"), None);
    }
}
