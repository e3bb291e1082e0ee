//! Runs the content filters during the SMTP dialogue, and turns their results into an assessment or a reply.

use std::sync::LazyLock;

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_events::Filtered;
use quorumail_filter::{Action, Error, OnFailure, Outcome, Selection, Session, SmtpReply};
use quorumail_message::{Address, headers};
use quorumail_screening::{Assessment, Verdict, assessment::without_assessment};
use quorumail_store::QueueId;

use crate::{Envelope, Origin, Pipeline, Rejection, probe, rejection::reject};

/// A larger message is not an uptime probe, whatever its recipient is called.
const MAX_PROBE_SIZE: usize = 1024;
/// Subjects and details of the enhanced status codes that a filter may choose. IANA's registry fits well within them.
const STATUS_SUBJECTS: u16 = 8;
const STATUS_DETAILS: u16 = 64;

/// What the filters leave of a message that they do not refuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposition {
    Keep,
    /// Acknowledge it and store nothing.
    Discard,
}

impl Pipeline {
    /// Adds the filters' findings to `assessment`. Milters may change `body`.
    pub(crate) async fn filter(
        &self,
        id: QueueId,
        envelope: &mut Envelope,
        client_name: Option<&str>,
        body: &mut Bytes,
        assessment: &mut Assessment,
    ) -> Result<Disposition, Rejection> {
        if self.filters.is_empty() {
            return Ok(Disposition::Keep);
        }
        let is_probe = body.len() <= MAX_PROBE_SIZE
            && matches!(envelope.recipients.as_slice(), [only] if probe::is_mailbox(&self.groups.directory(), only));
        let now = groups::now().0;
        if let (Origin::Submission, Some(user)) = (envelope.origin, &envelope.user) {
            // Already here, so that filters neither penalise their absence nor sign without them.
            let missing = headers::missing_from_submission(body, user, now, &id.to_string(), &self.hostname);
            if !missing.is_empty() {
                *body = headers::prepend(&missing, body);
            }
        }
        let selection = if is_probe { Selection::Required } else { Selection::All };
        let session = self.session(id, envelope, client_name, now);
        let mut report = self.filters.run_from(&session, client_name, body, selection).await;
        report.outcomes.iter().for_each(|outcome| record(id, outcome));
        if is_probe {
            // A probe fails when filters keep real mail out, but it looks like spam and must arrive unchanged.
            report.outcomes.retain(|outcome| {
                outcome.result.as_ref().map_or(true, |finding| finding.action == Action::Malware)
            });
        } else if report.message.as_ptr_range() != body.as_ptr_range() {
            envelope.eight_bit |= !report.message.is_ascii();
            // A filter may have added the field.
            *body = without_assessment(&report.message);
        }
        judge(&report.outcomes, assessment)
    }

    fn session(
        &self,
        id: QueueId,
        envelope: &Envelope,
        client_name: Option<&str>,
        at_millis: i64,
    ) -> Session {
        let queue_id = id.to_string();
        let received = envelope.received(&self.hostname, &queue_id, at_millis);
        Session {
            received: received.to_header_from(client_name, false),
            queue_id,
            hostname: self.hostname.to_string(),
            client: envelope.remote,
            helo: envelope.helo.clone(),
            user: envelope.user.as_ref().map(Address::to_string),
            sender: envelope.reverse_path.as_ref().map(Address::to_string).unwrap_or_default(),
            recipients: envelope.recipients.iter().map(Address::to_string).collect(),
        }
    }
}

fn record(id: QueueId, outcome: &Outcome) {
    let (score, detail) = match &outcome.result {
        Ok(finding) => (finding.score, finding.detail.clone()),
        Err(error) => (None, error.to_string()),
    };
    let (filter, verdict) = (outcome.filter.clone(), outcome.verdict().to_owned());
    Filtered { id: id.to_string(), filter, verdict, score, detail }.record();
}

/// The first refusal wins, and any refusal wins over a discard.
fn judge(outcomes: &[Outcome], assessment: &mut Assessment) -> Result<Disposition, Rejection> {
    let mut disposition = Disposition::Keep;
    for Outcome { filter, on_failure, result } in outcomes {
        let finding = match (result, on_failure) {
            (Ok(finding), _) => finding,
            (Err(_), OnFailure::Accept) => continue,
            // Deferring would only delay the sender's bounce by days. RFC 3463 3.4: message too big for system.
            (Err(Error::TooLarge(_)), OnFailure::Defer) => {
                return Err(reject(552, "5.3.4", "the message is too large or too complex to be scanned"));
            }
            (Err(_), OnFailure::Defer) => {
                return Err(reject(451, "4.3.0", "a content filter is unavailable, try again later"));
            }
        };
        if let Some(score) = finding.score {
            assessment.add_filter_score(filter, score);
        }
        // Such rules also match the click tracking of newsletters, so they count only if the filter objects.
        if let Some(rule) = phishing_rule(&finding.detail).filter(|_| finding.action != Action::Clean) {
            assessment.add_phishing(rule);
        }
        match &finding.action {
            Action::Clean | Action::Spam => {}
            Action::Malware => assessment.add_malware(&finding.detail),
            Action::Junk => assessment.add_demand(filter, Verdict::Junk, &finding.detail),
            Action::Quarantine => assessment.add_demand(filter, Verdict::Quarantine, &finding.detail),
            Action::Reject => assessment.add_demand(filter, Verdict::Reject, &finding.detail),
            Action::Reply(reply) => return Err(rejection(reply)),
            Action::Discard => disposition = Disposition::Discard,
        }
    }
    Ok(disposition)
}

/// The first rule that speaks of phishing and raises the score, in a list such as `A(1.0),PHISHING(4.0)`.
fn phishing_rule(rules: &str) -> Option<&str> {
    rules.split(',').find_map(|rule| {
        let (name, score) = rule.split_once('(').unwrap_or((rule, ""));
        let counts = !score.starts_with('-') && score != "0.0)";
        (counts && name.to_ascii_lowercase().contains("phish")).then(|| name.trim())
    })
}

fn rejection(reply: &SmtpReply) -> Rejection {
    let is_permanent = reply.code >= 500;
    let text = match reply.text.as_str() {
        "" if is_permanent => "rejected by a content filter",
        "" => "deferred by a content filter, try again later",
        text => text,
    };
    // RFC 5321 4.2.2: 421 announces that the connection closes, which it does not.
    let code = if reply.code == 421 { 451 } else { reply.code };
    reject(code, enhanced_status(is_permanent, reply.status), text)
}

/// The text of an enhanced status code, from a table because replies hold it as a static string.
fn enhanced_status(is_permanent: bool, status: (u16, u16)) -> &'static str {
    static TABLE: LazyLock<Vec<[String; 2]>> = LazyLock::new(|| {
        let texts = |n| [4, 5].map(|class| format!("{class}.{}.{}", n / STATUS_DETAILS, n % STATUS_DETAILS));
        (0..STATUS_SUBJECTS * STATUS_DETAILS).map(texts).collect()
    });
    let (subject, detail) =
        if status.0 < STATUS_SUBJECTS && status.1 < STATUS_DETAILS { status } else { (7, 1) };
    &TABLE[usize::from(subject * STATUS_DETAILS + detail)][usize::from(is_permanent)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phishing_is_recognised_in_the_rules_of_each_filter() {
        assert_eq!(phishing_rule("R_SPF_NA(1.0),PHISHED_OPENPHISH(7.0)"), Some("PHISHED_OPENPHISH"));
        assert_eq!(phishing_rule("HTML_MESSAGE,URI_PHISH"), Some("URI_PHISH"));
        assert_eq!(phishing_rule("Heuristics.Phishing.Email"), Some("Heuristics.Phishing.Email"));
        assert_eq!(phishing_rule("PHISHED_WHITELISTED(0.0),PHISH_OK(-1.0),BAYES_SPAM(5.1)"), None);
    }

    #[test]
    fn a_filter_chooses_the_reply_within_what_smtp_allows() {
        let reply = |code, status, text: &str| {
            rejection(&SmtpReply { code, status, text: text.to_owned() }).to_string()
        };
        assert_eq!(reply(550, (7, 20), "no signature"), "550 5.7.20 no signature");
        assert_eq!(reply(421, (3, 2), "busy"), "451 4.3.2 busy");
        assert_eq!(reply(554, (999, 999), ""), "554 5.7.1 rejected by a content filter");
    }
}
