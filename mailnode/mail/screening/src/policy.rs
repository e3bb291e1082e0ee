//! Decides what happens to an assessed message for one recipient.

use crate::{Assessment, Score, Verdict, senders::Listed};

/// Scores from which a message gets each verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Thresholds {
    /// [`Verdict::Junk`].
    pub junk: Score,
    /// [`Verdict::Quarantine`].
    pub quarantine: Score,
    /// [`Verdict::Reject`].
    pub reject: Score,
}

/// The settings that apply to one recipient.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    /// `None`: the score does not matter.
    pub thresholds: Option<Thresholds>,
    /// The verdict for malware.
    pub on_malware: Verdict,
    /// The verdict for a blocked attachment.
    pub on_attachment: Verdict,
    /// Added to the score of a message that borrows a user's display name.
    pub impersonation_score: Option<Score>,
}

/// Why a message gets its verdict.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cause {
    /// Nothing speaks against it.
    #[default]
    Clean,
    /// The sender is on an allow list.
    Allowed,
    /// Its score reached a threshold.
    Score,
    /// Its domain asks for `p=quarantine`.
    Dmarc,
    /// A filter asked for the verdict.
    Filter,
    /// The sender is on a deny list.
    Denied,
    /// It has a blocked attachment.
    Attachment,
    /// It has malware.
    Malware,
}

impl Cause {
    /// The name in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Allowed => "allow_list",
            Self::Score => "score",
            Self::Dmarc => "dmarc",
            Self::Filter => "filter",
            Self::Denied => "deny_list",
            Self::Attachment => "attachment",
            Self::Malware => "malware",
        }
    }

    /// Whether the content itself may do harm, so that no recipient's setting or click may let it through.
    pub fn is_dangerous(self) -> bool {
        matches!(self, Self::Attachment | Self::Malware)
    }
}

/// What happens to a message for one recipient, and why.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// What happens.
    pub verdict: Verdict,
    /// Why.
    pub cause: Cause,
    /// The cause in one line, for administrators; empty for [`Cause::Clean`].
    pub reason: String,
    /// The score for this recipient; `None` if nothing scored the message.
    pub score: Option<Score>,
    /// Whether the message is to be marked for borrowing a user's display name.
    pub impersonation: bool,
}

impl Policy {
    /// The most severe verdict that anything about the message calls for. `listed` is the recipient's matching sender
    /// list, and `borrows_name` says whether an outside sender displays the name of one of the recipient's colleagues.
    pub fn decide(
        &self,
        assessment: &Assessment,
        listed: Option<Listed<'_>>,
        borrows_name: bool,
    ) -> Decision {
        let is_allowed = matches!(listed, Some(Listed::Allowed(_)));
        let impersonation = borrows_name && !is_allowed;
        let scores = assessment.score().into_iter().chain(self.impersonation_score.filter(|_| impersonation));
        let score = scores.reduce(|sum, score| Score(sum.0.saturating_add(score.0)));

        // Of equal verdicts the last one gives the cause.
        let mut findings = Vec::new();
        if let (Some(score), Some(thresholds), false) = (score, self.thresholds, is_allowed) {
            let Thresholds { junk, quarantine, reject } = thresholds;
            let steps = [(Verdict::Junk, junk), (Verdict::Quarantine, quarantine), (Verdict::Reject, reject)];
            findings.extend(steps.into_iter().filter(|(_, threshold)| score >= *threshold).map(
                |(verdict, threshold)| (verdict, Cause::Score, format!("spam score {score} >= {threshold}")),
            ));
        }
        if assessment.dmarc_quarantine {
            findings.push((Verdict::Junk, Cause::Dmarc, "fails DMARC with p=quarantine".to_owned()));
        }
        findings.extend(
            assessment.demand.iter().map(|demand| (demand.verdict, Cause::Filter, demand.reason.clone())),
        );
        findings.extend(listed.map(|listed| match listed {
            Listed::Allowed(entry) => (Verdict::Deliver, Cause::Allowed, format!("allow list: {entry}")),
            Listed::Denied(entry) => (Verdict::Reject, Cause::Denied, format!("deny list: {entry}")),
        }));
        // These are final, so that a message that its recipient could release never hides them.
        let attachment = assessment.blocked_attachment.iter();
        let attachment = attachment
            .map(|name| (self.on_attachment, Cause::Attachment, format!("blocked attachment: {name}")));
        let malware = assessment.malware.iter();
        let malware = malware.map(|name| (self.on_malware, Cause::Malware, format!("malware: {name}")));
        let dangerous: Vec<_> = attachment.chain(malware).collect();

        let verdict =
            findings.iter().chain(&dangerous).map(|(verdict, ..)| *verdict).max().unwrap_or_default();
        let finding =
            dangerous.into_iter().next_back().or_else(|| findings.into_iter().max_by_key(|found| found.0));
        let (_, cause, reason) = finding.unwrap_or_default();
        Decision { verdict, cause, reason, score, impersonation }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy = Policy {
        thresholds: Some(Thresholds { junk: Score(500), quarantine: Score(1000), reject: Score(1500) }),
        on_malware: Verdict::Quarantine,
        on_attachment: Verdict::Reject,
        impersonation_score: Some(Score(300)),
    };
    const ALLOWED: Option<Listed<'static>> = Some(Listed::Allowed("good.test"));

    fn scored(points: f64) -> Assessment {
        let mut assessment = Assessment::default();
        assessment.add_filter_score("rspamd", points);
        assessment
    }

    #[test]
    fn the_most_severe_threshold_that_is_reached_applies() {
        let verdicts =
            [4.99, 5.0, 10.0, 15.0].map(|points| POLICY.decide(&scored(points), None, false).verdict);
        assert_eq!(verdicts, Verdict::ALL);
        assert_eq!(POLICY.decide(&scored(7.1), None, false).reason, "spam score 7.1 >= 5");
        assert_eq!(POLICY.decide(&Assessment::default(), None, false), Decision::default());
        let thresholds = POLICY.thresholds.map(|thresholds| Thresholds { junk: Score(2000), ..thresholds });
        assert_eq!(
            Policy { thresholds, ..POLICY }.decide(&scored(25.0), None, false).verdict,
            Verdict::Reject
        );
    }

    #[test]
    fn an_allow_list_overrides_the_score_but_not_malware_attachments_or_a_demand() {
        assert_eq!(POLICY.decide(&scored(99.0), ALLOWED, false).verdict, Verdict::Deliver);
        let mut demanded = scored(0.0);
        demanded.add_demand("milter", Verdict::Quarantine, "");
        let malware = Assessment { malware: Some("Eicar".to_owned()), ..scored(0.0) };
        let blocked = Assessment { blocked_attachment: Some("a.exe".to_owned()), ..scored(0.0) };
        let decisions = [demanded, malware, blocked].map(|found| POLICY.decide(&found, ALLOWED, false));
        let expected = [
            (Verdict::Quarantine, Cause::Filter),
            (Verdict::Quarantine, Cause::Malware),
            (Verdict::Reject, Cause::Attachment),
        ];
        assert_eq!(decisions.map(|decision| (decision.verdict, decision.cause)), expected);
    }

    #[test]
    fn malware_stays_the_cause_when_something_else_is_more_severe() {
        let both = Assessment { malware: Some("Eicar".to_owned()), ..scored(99.0) };
        let decision = POLICY.decide(&both, Some(Listed::Denied("bad.test")), false);
        assert_eq!((decision.verdict, decision.cause), (Verdict::Reject, Cause::Malware));
    }

    #[test]
    fn a_borrowed_name_adds_to_the_score_unless_the_sender_is_allowed() {
        let decision = POLICY.decide(&scored(2.0), None, true);
        assert_eq!(
            (decision.verdict, decision.score, decision.impersonation),
            (Verdict::Junk, Some(Score(500)), true)
        );
        assert!(!POLICY.decide(&scored(2.0), ALLOWED, true).impersonation);
    }
}
