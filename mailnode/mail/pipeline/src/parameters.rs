//! The SMTP parameters of a message at its acceptance: who gets DSNs (RFC 3461), international headers (RFC 6531) and
//! `TLS-Required` (RFC 8689).

use std::time::Duration;

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_access::locale;
use quorumail_authentication::{Outcome, Verdict, suspect};
use quorumail_events::Generated;
use quorumail_message::{
    Action, Address, EnhancedStatus, FailedRecipient, MailParameters, Report, TlsOption, international,
    parameters,
};
use quorumail_screening::Verdict::Deliver;
use quorumail_store::{CommandId, Directory, Op, QueueEntry, QueueId, Resolution, TAGGED_LEVEL};

use crate::{Envelope, Pipeline, forgery, verdicts::Assessed};

/// For queueing the success report of a list post, which delays the reply to the client.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

impl Pipeline {
    /// Whether queue entries can store parameters. Until then the extensions that need them must not be offered.
    pub fn keeps_parameters(&self) -> bool {
        self.groups.consensus.level() >= TAGGED_LEVEL
    }

    /// Converts the U-labels in the header of a submitted message if that lets it reach servers without SMTPUTF8 (RFC 6531
    /// 3.2). Later, the conversion would invalidate its signatures.
    pub(crate) fn with_a_labels(
        &self,
        envelope: &Envelope,
        parameters: &MailParameters,
        body: Bytes,
    ) -> Bytes {
        let Some(user) = envelope.user.as_ref().filter(|_| parameters.smtputf8) else { return body };
        let directory = self.groups.directory();
        let is_remote = |address| directory.resolve_from(address, Some(user)) == Resolution::NotLocal;
        if !envelope.recipients.iter().any(is_remote) {
            return body;
        }
        international::with_ascii_header(&body).unwrap_or(body)
    }

    /// Adds what the checks and the header say. On entry `verified_sender` is the result of [`proves_reverse_path`], and
    /// `results` are the header fields of the checks.
    pub(crate) fn complete_parameters(
        &self,
        parameters: &mut MailParameters,
        envelope: &Envelope,
        (results, assessed): (&str, &Assessed<'_>),
        body: &[u8],
    ) {
        if !self.keeps_parameters() {
            parameters.verified_sender = false;
            return;
        }
        // Without checks, a gateway is responsible for the sender. Only explicit requests are honoured then.
        let is_requested =
            self.checks.is_none() && parameters.recipients.iter().any(|given| given.notify.is_some());
        let is_unwanted =
            self.verdicts.for_cluster(assessed).verdict != Deliver || suspect::is_marked(results.as_bytes());
        parameters.verified_sender = envelope.reverse_path.is_some()
            && (envelope.user.is_some() || ((parameters.verified_sender || is_requested) && !is_unwanted));
        // RFC 8689 4.1: REQUIRETLS overrides the header field.
        if parameters.tls == TlsOption::Unspecified && parameters::waives_tls(body) {
            parameters.tls = TlsOption::Optional;
        }
        let directory = self.groups.directory();
        for given in &mut parameters.recipients {
            if let Some(postmaster) = self.postmaster(&directory, &given.address) {
                given.address = postmaster;
            }
            // The recipient's own thresholds and deny list can make it spam, too.
            if let Some(notify) =
                given.notify.as_mut().filter(|notify| notify.success && envelope.user.is_none())
            {
                let decision = match directory.resolve(&given.address) {
                    Resolution::Mailbox(mailbox) => self.verdicts.for_mailbox(&directory, &mailbox, assessed),
                    _ => self.verdicts.for_domain(&directory, given.address.domain(), assessed),
                };
                notify.success = decision.verdict == Deliver;
            }
        }
    }

    /// Reports success for the recipients that lists have taken out of the envelope under the id `post`. A list is a final
    /// recipient (RFC 3461 5.2.7.1). The post is durable, so a failure here only loses the report.
    pub(crate) async fn report_listed(
        &self,
        directory: &Directory,
        post: QueueId,
        envelope: &Envelope,
        parameters: &MailParameters,
        body: &[u8],
    ) {
        let listed = parameters.recipients.iter().map(|given| &given.address);
        let listed: Vec<_> = listed
            .filter(|address| parameters.reports(address).success && !envelope.recipients.contains(address))
            .filter(|address| matches!(directory.resolve(address), Resolution::List(..)))
            .collect();
        let Some(sender) = envelope.reverse_path.as_ref().filter(|_| !listed.is_empty()) else { return };
        let result = |address: &&Address| FailedRecipient {
            address: (*address).clone(),
            status: EnhancedStatus::new(2, 0, 0),
            remote_mta: None,
            diagnostic: "accepted by the mailing list".to_owned(),
            is_reply: false,
        };
        let (id, now) = (groups::random_queue_id(), groups::now());
        let locale = locale::of_sender(&self.groups, sender).await;
        let report = Report {
            reporting_mta: &self.hostname,
            id: &id.to_string(),
            to: sender,
            arrived_millis: now.0,
            now_millis: now.0,
            recipients: &listed.iter().map(result).collect::<Vec<_>>(),
            original: body,
        }
        .to_message_in(&locale, Action::Delivered, parameters);
        let report = self.signer.signed_report(directory, &self.hostname, report, now).await;
        // The list's view decides whether an unverified domain is local.
        let recipient =
            self.lists.queued_from(Some(envelope.user.as_ref().unwrap_or(listed[0])), sender, now);
        let entry = QueueEntry {
            id,
            reverse_path: None,
            recipients: vec![recipient],
            arrived: now,
            size: u32::try_from(report.len()).unwrap_or(u32::MAX),
            eight_bit: !report.is_ascii(),
            parameters: parameters.of_report(),
        };
        let group = self.groups.queue_partition();
        match self.groups.propose(group, CommandId(id.0), Op::Enqueue(entry), report, REPORT_TIMEOUT).await {
            Ok(_) => {
                let (parent, to) = (Some(post.to_string()), vec![sender.to_string()]);
                Generated { id: id.to_string(), parent, cause: "dsn", to }.record();
            }
            Err(error) => tracing::warn!(%post, %error, "failed to queue the success report for a list post"),
        }
    }
}

/// Whether the owner of the reverse-path's domain sent the message, as SPF or a DKIM signature shows.
pub(crate) fn proves_reverse_path(verdict: &Verdict, reverse_path: Option<&Address>) -> bool {
    let Some(domain) = reverse_path.map(|path| path.domain().as_str()) else { return false };
    let is_signed = verdict.dkim.iter().any(|dkim| {
        dkim.outcome == Outcome::Pass
            && forgery::ancestors(domain).any(|name| dkim.domain.eq_ignore_ascii_case(name))
    });
    let is_permitted = verdict.mail_from.as_ref().is_some_and(|spf| spf.outcome == Outcome::Pass);
    (is_signed || is_permitted) && !forgery::doubts_author(verdict)
}

/// Whether a success report is due for a recipient. Such a message goes through the queue, which makes the report as
/// durable as the delivery.
pub(crate) fn wants_success_report(envelope: &Envelope, parameters: &MailParameters) -> bool {
    envelope.recipients.iter().any(|recipient| parameters.reports(recipient).success)
}
