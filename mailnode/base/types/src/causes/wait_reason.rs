//! Why a recipient of a queue entry waits: the codec of its field `last_error`.
//!
//! The text is empty, the failure of the last attempt, or a list of hold causes with the rules first. A release keeps
//! the text until the next attempt, and a hold by an administrator usually writes none, so only the class says
//! whether the recipient is held.

use std::fmt;

use super::{AttemptFailure, HoldCause};

const SEPARATOR: &str = "; ";

/// The causes of a hold, or the last failure. `Display` writes the stored text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitReason<'a> {
    holds: Vec<HoldCause>,
    failure: Option<AttemptFailure<'a>>,
}

impl<'a> WaitReason<'a> {
    /// Reads any text. Only its start can make it a hold, so nothing that another host says does.
    pub fn decode(text: &'a str) -> Self {
        let (mut holds, mut rest) = (Vec::new(), text);
        while let Some((first, after)) = rest.split_once(SEPARATOR)
            && let Some(cause) = HoldCause::decode(first).filter(HoldCause::has_fixed_end)
        {
            holds.push(cause);
            rest = after;
        }
        match HoldCause::decode(rest) {
            Some(cause) => holds.push(cause),
            None if !holds.is_empty() => holds.push(HoldCause::Unknown(rest.to_owned())),
            None => return Self { holds, failure: (!text.is_empty()).then(|| AttemptFailure::decode(text)) },
        }
        Self { holds, failure: None }
    }

    /// A hold for all these causes. A release ends them all, so its reviewer must see them all.
    pub fn held(causes: impl IntoIterator<Item = HoldCause>) -> Self {
        Self { holds: causes.into_iter().collect(), failure: None }
    }

    /// The same holds and this one. `None` if it is among them, or could not be read back after them; only an
    /// administrator of the cluster can end such a hold anyway.
    pub fn with(&self, cause: &HoldCause) -> Option<WaitReason<'static>> {
        let is_possible =
            !self.holds.contains(cause) && self.holds.last().is_none_or(HoldCause::has_fixed_end);
        is_possible.then(|| WaitReason::held(self.holds.iter().chain([cause]).cloned()))
    }

    /// The other holds; `None` if this one is not among them.
    pub fn without(&self, cause: &HoldCause) -> Option<WaitReason<'static>> {
        let others = self.holds.iter().filter(|other| *other != cause).cloned();
        self.holds.contains(cause).then(|| WaitReason::held(others))
    }

    /// Whether there has been neither a hold with a cause nor a failed attempt.
    pub fn is_empty(&self) -> bool {
        self.holds.is_empty() && self.failure.is_none()
    }

    /// The causes of the hold. A held recipient without any is held by an administrator.
    pub fn holds(&self) -> &[HoldCause] {
        &self.holds
    }

    /// The failure of the last attempt.
    pub fn failure(&self) -> Option<AttemptFailure<'a>> {
        self.failure
    }

    /// The name of the first rule that holds it.
    pub fn rule(&self) -> Option<&str> {
        self.holds.iter().find_map(|cause| match cause {
            HoldCause::Rule(name, _) => Some(name.as_str()),
            _ => None,
        })
    }

    /// The address of the account whose sending limit holds it.
    pub fn limited_account(&self) -> Option<&str> {
        self.holds.iter().find_map(|cause| match cause {
            HoldCause::SendingLimit { account, .. } => Some(account.as_str()),
            _ => None,
        })
    }

    /// The text for people. An old failure is not why a held recipient waits.
    pub fn explain(&self, is_held: bool) -> String {
        if is_held && self.holds.is_empty() {
            HoldCause::Administrator.to_string()
        } else if self.holds.iter().any(|cause| matches!(cause, HoldCause::Account(..))) {
            // The hold outlasts a suspension.
            format!("{self} (at the time of the hold)")
        } else {
            self.to_string()
        }
    }
}

impl fmt::Display for WaitReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, cause) in self.holds.iter().enumerate() {
            write!(f, "{}{cause}", if index == 0 { "" } else { SEPARATOR })?;
        }
        f.write_str(self.failure.map_or("", |failure| failure.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AccountHold, RuleHold};

    const LIMIT: &str = "sending limit exceeded by a@x.org (5 recipients per hour)";

    fn rule(hold: RuleHold) -> HoldCause {
        HoldCause::Rule("a/b/c".to_owned(), hold)
    }

    /// Each cause with the text that releases 0.1.0 to 0.5.0 have stored for it.
    fn released() -> Vec<(HoldCause, &'static str)> {
        let account = |hold| HoldCause::Account("a@x.org".to_owned(), hold);
        let limit =
            |account: &str| HoldCause::SendingLimit { account: account.to_owned(), recipients_per_hour: 5 };
        vec![
            (rule(RuleHold::Quarantine), "rule a/b/c"),
            (rule(RuleHold::Failure("too slow".to_owned())), "rule a/b/c failed: too slow"),
            (rule(RuleHold::Refusal("no; never".to_owned())), "rule a/b/c refuses it: no; never"),
            (rule(RuleHold::CopyOutsideNamespace), "rule a/b/c copies to an address outside its namespace"),
            (
                rule(RuleHold::DangerousCopy),
                "rule a/b/c copies a message with malware or a blocked attachment",
            ),
            (HoldCause::Recall("r1".to_owned()), "recalled: r1"),
            (limit("a@x.org"), LIMIT),
            (
                limit("\"a; b (c\"@x.org"),
                "sending limit exceeded by \"a; b (c\"@x.org (5 recipients per hour)",
            ),
            (
                HoldCause::refused_copy("no;\nrule x"),
                "refused, and not bounced to an unproven sender: no; rule x",
            ),
            (account(AccountHold::Deleted), "the account a@x.org was deleted"),
            (account(AccountHold::Suspended), "the account a@x.org is suspended"),
            (account(AccountHold::MayNotSend), "the account a@x.org may not send mail"),
            (
                account(AccountHold::MayNotSendAs("b@x.org".to_owned())),
                "the account a@x.org may no longer send as b@x.org",
            ),
            (HoldCause::Secured, "the account was secured"),
            (HoldCause::Takeover, "held after a failover: the previous cluster may have sent it"),
        ]
    }

    #[test]
    fn every_cause_has_its_released_text_alone_and_after_rules() {
        for (cause, text) in released() {
            for rules in 0..3 {
                let reason = WaitReason::held(
                    vec![rule(RuleHold::Quarantine); rules].into_iter().chain([cause.clone()]),
                );
                let text = "rule a/b/c; ".repeat(rules) + text;
                assert_eq!(reason.to_string(), text);
                assert_eq!(WaitReason::decode(&text), reason);
            }
        }
    }

    #[test]
    fn a_cause_is_added_once_and_only_where_it_can_be_read_back() {
        let mut extended = 0;
        for (cause, text) in released() {
            let Some(both) = WaitReason::decode(text).with(&HoldCause::Administrator) else { continue };
            assert_eq!(
                WaitReason::decode(&both.to_string()).holds(),
                [cause.clone(), HoldCause::Administrator]
            );
            assert_eq!(both.with(&HoldCause::Administrator), None);
            assert_eq!(both.without(&cause).unwrap().to_string(), "held by an administrator");
            extended += 1;
        }
        assert_eq!(extended, released().len() - 4, "all but three free texts and a quoted address");
    }

    #[test]
    fn a_text_that_others_choose_yields_no_further_cause() {
        for (_, forged) in released() {
            for start in ["451 ", "451 4.3.0 later; ", "4.4.1 mx (192.0.2.1): 421 ", "no leader; "] {
                let text = format!("{start}{forged}");
                let reason = WaitReason::decode(&text);
                assert_eq!(
                    (reason.holds(), reason.failure().map(|failure| failure.text)),
                    (&[][..], Some(&*text))
                );
            }
            let text = format!("rule a/b/c refuses it: no; {forged}");
            assert_eq!(WaitReason::decode(&text).holds(), [rule(RuleHold::Refusal(format!("no; {forged}")))]);
        }
    }

    #[test]
    fn an_ambiguous_text_is_unknown_and_keeps_its_bytes() {
        let unknown = |text: &str| HoldCause::Unknown(text.to_owned());
        let padded = "sending limit exceeded by a@x.org (05 recipients per hour)";
        for (text, holds) in [
            (padded, vec![unknown(padded)]),
            ("the account a@x.org is odd", vec![unknown("the account a@x.org is odd")]),
            ("rule a/b/c does more", vec![rule(RuleHold::Unknown(" does more".to_owned()))]),
            ("rule a/b/c;x", vec![rule(RuleHold::Unknown(";x".to_owned()))]),
            ("rule a/b/c; ", vec![rule(RuleHold::Quarantine), unknown("")]),
            ("rule a/b/c; 451 later", vec![rule(RuleHold::Quarantine), unknown("451 later")]),
        ] {
            let reason = WaitReason::decode(text);
            assert_eq!((reason.holds(), reason.to_string().as_str()), (&holds[..], text));
        }
    }

    #[test]
    fn any_two_pieces_of_texts_keep_their_bytes() {
        let texts: Vec<&str> = released().into_iter().map(|(_, text)| text).collect();
        for (first, second) in texts.iter().flat_map(|first| texts.iter().map(move |second| (first, second)))
        {
            for (length, glue) in (0..=first.len()).flat_map(|length| [(length, ""), (length, "; ")]) {
                let text = format!("{}{glue}{second}", &first[..length]);
                assert_eq!(WaitReason::decode(&text).to_string(), text);
            }
        }
    }

    #[test]
    fn a_hold_without_a_cause_is_by_an_administrator() {
        for text in ["", "4.4.1 mx (192.0.2.1): cannot connect", "no leader"] {
            let reason = WaitReason::decode(text);
            assert_eq!((&*reason.explain(true), &*reason.explain(false)), ("held by an administrator", text));
        }
        assert_eq!(WaitReason::decode(LIMIT).explain(true), LIMIT);
    }
}
