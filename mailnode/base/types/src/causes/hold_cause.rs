//! One cause for which a recipient of a queue entry is held.

use std::fmt;

use super::hold_reason::{RECALL_MARK, RULE_MARK};

const LIMIT_MARK: &str = "sending limit exceeded by ";
const LIMIT_UNIT: &str = " recipients per hour)";
const REFUSED_MARK: &str = "refused, and not bounced to an unproven sender: ";
/// Characters of a refusal that are kept. A Sieve script chooses its own text.
const MAX_REFUSAL: usize = 500;
const ACCOUNT_MARK: &str = "the account ";
const SECURED: &str = "the account was secured";
const BY_ADMINISTRATOR: &str = "held by an administrator";

const RULE_FAILED: &str = " failed: ";
const RULE_REFUSES: &str = " refuses it: ";
const COPIES_OUTSIDE: &str = " copies to an address outside its namespace";
const COPIES_DANGEROUS: &str = " copies a message with malware or a blocked attachment";

const DELETED: &str = " was deleted";
const SUSPENDED: &str = " is suspended";
const MAY_NOT_SEND: &str = " may not send mail";
const MAY_NOT_SEND_AS: &str = " may no longer send as ";

/// Why a recipient waits for an administrator. `Display` writes the stored text.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HoldCause {
    /// A rule of a MailPolicy, named `NAMESPACE/POLICY/RULE`.
    Rule(String, RuleHold),
    /// The block of the recall with this id.
    Recall(String),
    /// The account has exceeded its sending limit.
    SendingLimit {
        /// Its address at that time.
        account: String,
        /// The limit.
        recipients_per_hour: u32,
    },
    /// A list or a group's member has refused the copy with this text, and the sender is not proven.
    RefusedCopy(String),
    /// The account with this address may not send the message.
    Account(String, AccountHold),
    /// An administrator has secured the account.
    Secured,
    /// An administrator holds it. This is stored only beside a cause that somebody else can end.
    Administrator,
    /// The previous cluster may have sent it.
    Takeover,
    /// A text that is ambiguous, or from a later version.
    Unknown(String),
}

/// How a rule holds a message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RuleHold {
    /// By its action `quarantine`.
    Quarantine,
    /// It failed with this error.
    Failure(String),
    /// It refuses, with this text, a message that can no longer be refused.
    Refusal(String),
    /// A tenant's rule copies the message to an address outside its namespace.
    CopyOutsideNamespace,
    /// It copies malware or a blocked attachment to another system.
    DangerousCopy,
    /// The text after the rule's name is ambiguous, or from a later version.
    Unknown(String),
}

/// Why an account may not send a message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccountHold {
    /// It was deleted.
    Deleted,
    /// It is suspended.
    Suspended,
    /// It lacks the permission to send.
    MayNotSend,
    /// It has lost the right to send as this address.
    MayNotSendAs(String),
}

impl HoldCause {
    /// The text of [`HoldCause::Takeover`], which list posts store too.
    pub const TAKEOVER_TEXT: &'static str = "held after a failover: the previous cluster may have sent it";

    /// [`HoldCause::RefusedCopy`] with a short text on one line.
    pub fn refused_copy(refusal: &str) -> Self {
        let text = refusal.chars().take(MAX_REFUSAL).map(|c| if c.is_control() { ' ' } else { c });
        Self::RefusedCopy(text.collect())
    }

    /// Whether somebody must look at the message itself before it is released.
    pub fn needs_review(&self) -> bool {
        matches!(self, Self::Rule(..) | Self::Recall(_) | Self::RefusedCopy(_))
    }

    /// Whether the account may be in the hands of an intruder.
    pub fn suspects_sender(&self) -> bool {
        matches!(self, Self::SendingLimit { .. } | Self::Secured)
    }

    /// Reads the whole text as one cause; `None` if it does not begin like any.
    pub(super) fn decode(text: &str) -> Option<Self> {
        let unknown = || Self::Unknown(text.to_owned());
        Some(if let Some(rest) = text.strip_prefix(RULE_MARK) {
            let (name, rest) = rest.split_at(rest.find([' ', ';']).unwrap_or(rest.len()));
            Self::Rule(name.to_owned(), RuleHold::decode(rest))
        } else if let Some(id) = text.strip_prefix(RECALL_MARK) {
            Self::Recall(id.to_owned())
        } else if let Some(refusal) = text.strip_prefix(REFUSED_MARK) {
            Self::RefusedCopy(refusal.to_owned())
        } else if let Some(rest) = text.strip_prefix(LIMIT_MARK) {
            sending_limit(rest).unwrap_or_else(unknown)
        } else if text == SECURED {
            Self::Secured
        } else if text == BY_ADMINISTRATOR {
            Self::Administrator
        } else if text == Self::TAKEOVER_TEXT {
            Self::Takeover
        } else {
            account(text.strip_prefix(ACCOUNT_MARK)?).unwrap_or_else(unknown)
        })
    }

    /// Whether another cause can be read after it. A user's text or a quoted address may contain the separator.
    pub(super) fn has_fixed_end(&self) -> bool {
        use RuleHold::{CopyOutsideNamespace, DangerousCopy, Quarantine};
        let is_plain = |word: &str| !word.contains(['"', ' ']);
        match self {
            Self::Rule(_, hold) => matches!(hold, Quarantine | CopyOutsideNamespace | DangerousCopy),
            Self::Account(account, AccountHold::MayNotSendAs(sender)) => {
                is_plain(account) && is_plain(sender)
            }
            Self::Recall(word) | Self::SendingLimit { account: word, .. } | Self::Account(word, _) => {
                is_plain(word)
            }
            Self::Secured | Self::Administrator | Self::Takeover => true,
            Self::RefusedCopy(_) | Self::Unknown(_) => false,
        }
    }
}

impl RuleHold {
    fn decode(text: &str) -> Self {
        match (text, text.strip_prefix(RULE_FAILED), text.strip_prefix(RULE_REFUSES)) {
            ("", ..) => Self::Quarantine,
            (COPIES_OUTSIDE, ..) => Self::CopyOutsideNamespace,
            (COPIES_DANGEROUS, ..) => Self::DangerousCopy,
            (_, Some(error), _) => Self::Failure(error.to_owned()),
            (_, _, Some(refusal)) => Self::Refusal(refusal.to_owned()),
            _ => Self::Unknown(text.to_owned()),
        }
    }
}

fn sending_limit(text: &str) -> Option<HoldCause> {
    let (account, limit) = text.strip_suffix(LIMIT_UNIT)?.rsplit_once(" (")?;
    let recipients_per_hour = limit.parse().ok().filter(|number: &u32| number.to_string() == limit)?;
    Some(HoldCause::SendingLimit { account: account.to_owned(), recipients_per_hour })
}

fn account(text: &str) -> Option<HoldCause> {
    // A quoted local part may contain spaces, but a domain cannot, so no address ends like one of these.
    let ends = [
        (DELETED, AccountHold::Deleted),
        (SUSPENDED, AccountHold::Suspended),
        (MAY_NOT_SEND, AccountHold::MayNotSend),
    ];
    let found = ends.into_iter().find_map(|(end, hold)| Some((text.strip_suffix(end)?, hold)));
    let (address, hold) = found.or_else(|| {
        let (address, sender) = text.split_once(MAY_NOT_SEND_AS)?;
        Some((address, AccountHold::MayNotSendAs(sender.to_owned())))
    })?;
    Some(HoldCause::Account(address.to_owned(), hold))
}

impl fmt::Display for HoldCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(name, hold) => {
                let (words, detail) = match hold {
                    RuleHold::Quarantine => ("", ""),
                    RuleHold::Failure(error) => (RULE_FAILED, error.as_str()),
                    RuleHold::Refusal(text) => (RULE_REFUSES, text.as_str()),
                    RuleHold::CopyOutsideNamespace => (COPIES_OUTSIDE, ""),
                    RuleHold::DangerousCopy => (COPIES_DANGEROUS, ""),
                    RuleHold::Unknown(text) => ("", text.as_str()),
                };
                write!(f, "{RULE_MARK}{name}{words}{detail}")
            }
            Self::Recall(id) => write!(f, "{RECALL_MARK}{id}"),
            Self::SendingLimit { account, recipients_per_hour } => {
                write!(f, "{LIMIT_MARK}{account} ({recipients_per_hour}{LIMIT_UNIT}")
            }
            Self::RefusedCopy(refusal) => write!(f, "{REFUSED_MARK}{refusal}"),
            Self::Account(address, hold) => {
                let (words, sender) = match hold {
                    AccountHold::Deleted => (DELETED, ""),
                    AccountHold::Suspended => (SUSPENDED, ""),
                    AccountHold::MayNotSend => (MAY_NOT_SEND, ""),
                    AccountHold::MayNotSendAs(sender) => (MAY_NOT_SEND_AS, sender.as_str()),
                };
                write!(f, "{ACCOUNT_MARK}{address}{words}{sender}")
            }
            Self::Secured => f.write_str(SECURED),
            Self::Administrator => f.write_str(BY_ADMINISTRATOR),
            Self::Takeover => f.write_str(Self::TAKEOVER_TEXT),
            Self::Unknown(text) => f.write_str(text),
        }
    }
}
