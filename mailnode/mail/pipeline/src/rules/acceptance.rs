//! Applies the rules to a message that is being accepted.

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_message::Address;
use quorumail_quarantine::review::is_review_notice;
use quorumail_sieve::RuleAction;
use quorumail_store::{Directory, HoldCause, QueueId, Resolution};

use super::{
    Ruling, copies,
    queued::pending_mark,
    ruling::{self, SkippedFooters, Stop},
    sets::Case,
};
use crate::{
    AcceptRequest, Pipeline, Rejection, rejection::unavailable, sending_limits::record_hold,
    submission::Handling,
};

/// The rulings on one message.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    pub(super) outgoing: Vec<Ruling>,
    /// The incoming rules of mailboxes.
    pub(super) mailboxes: Vec<Ruling>,
    /// Those of lists and of addresses at a legacy server, which have no quarantine.
    pub(super) others: Vec<Ruling>,
    pub(super) skipped: SkippedFooters,
    /// Why outgoing rules hold the message for all recipients.
    hold: Option<HoldCause>,
    /// Whether the message must not be delivered directly.
    pub(crate) needs_queue: bool,
}

/// Why these rulings hold a message. The cluster's rules come first, because a tenant may override its own.
pub(super) fn hold_reason<'a>(rulings: impl Iterator<Item = &'a Ruling>) -> Option<HoldCause> {
    rulings
        .filter(|ruling| ruling.stop().is_some())
        .min_by_key(|ruling| !is_stopped_by_cluster(ruling))?
        .reason()
}

fn is_stopped_by_cluster(ruling: &Ruling) -> bool {
    ruling.actions().any(|(rule, action)| {
        rule.is_cluster && matches!(action, RuleAction::Quarantine | RuleAction::Refuse(_))
    })
}

impl Applied {
    pub(super) fn all(&self) -> impl Iterator<Item = &Ruling> {
        self.outgoing.iter().chain(&self.mailboxes).chain(&self.others)
    }

    /// SMTP has one reply. Any outgoing rule decides it, but incoming rules only if no recipient takes the message.
    pub(super) fn rejection(&self, recipients: usize) -> Option<Rejection> {
        self.outgoing.iter().filter_map(Ruling::stop).max().and_then(Stop::rejection).or_else(|| {
            let stops: Vec<_> = self.mailboxes.iter().chain(&self.others).filter_map(Ruling::stop).collect();
            stops.iter().min().filter(|_| stops.len() == recipients)?.rejection()
        })
    }

    /// Why the message waits in the queue for this recipient.
    pub(crate) fn holds(&self, to: &Address) -> Vec<HoldCause> {
        let incoming = self.others.iter().find(|ruling| ruling.case.recipient == *to);
        self.hold.iter().cloned().chain(incoming.and_then(Ruling::reason)).collect()
    }

    pub(crate) fn record_holds(&self, id: QueueId) {
        for reason in self.hold.iter().cloned().chain(self.others.iter().filter_map(Ruling::reason)) {
            record_hold(id, &reason);
        }
    }

    pub(crate) fn relays(&self) -> Vec<String> {
        ruling::relays(&self.outgoing)
    }

    /// The ruling for a direct delivery. If several recipients lead to the mailbox, the strictest.
    pub(crate) fn direct(&self) -> Option<&Ruling> {
        self.mailboxes.iter().max_by_key(|&ruling| (ruling.stop(), ruling.actions().count()))
    }
}

impl Pipeline {
    /// Refuses the message, or edits it and makes its copies durable. `results` are the header fields of the checks.
    /// With `must_keep`, the quarantine takes what would be refused.
    pub(crate) async fn apply_rules(
        &self,
        request: &mut AcceptRequest,
        results: &mut String,
        must_keep: bool,
    ) -> Result<(), Rejection> {
        let (id, envelope, directory) = (request.id, &request.envelope, self.groups.directory());
        let (user, sender) = (envelope.user.as_ref(), envelope.reverse_path.as_ref());
        let failed = |error: String| {
            tracing::warn!(queue_id = %id, error, "failed to apply the mail rules");
            unavailable()
        };
        let top =
            || format!("{results}{}", envelope.received(&self.hostname, "0", 0).to_header_from(None, false));
        let mut applied = self
            .run_rules(&directory, user, sender, &envelope.recipients, &mut request.body, &top)
            .await
            .map_err(failed)?;
        // Reviewers must hear of held mail even if a rule stops all mail. No user can submit in this way.
        if matches!(request.handling, Handling::Once(_))
            && is_review_notice(&request.body)
            && envelope.recipients.iter().all(|to| directory.owner(to).is_some())
        {
            applied.outgoing.retain(|ruling| ruling.stop().is_none());
            applied.hold = None;
        }
        let metrics = &self.verdicts.metrics;
        for rulings in [&applied.outgoing, &applied.mailboxes, &applied.others] {
            ruling::record(id, rulings, Some(metrics));
        }
        if let Some(rejection) = applied.rejection(envelope.recipients.len()).filter(|_| !must_keep) {
            return Err(rejection);
        }
        ruling::record_skipped(id, std::mem::take(&mut applied.skipped), metrics);
        let copies = copies::of(&directory, applied.all());
        let is_pending = applied.mailboxes.iter().any(Ruling::has_failed);
        // A full mailbox must not make the client repeat a message that has been copied.
        applied.needs_queue = !copies.is_empty() || is_pending || applied.hold.is_some();
        if !copies.is_empty() {
            let (message, key) = (self.complete(request, results, groups::now()).await, id.to_string());
            let queued =
                copies::enqueue(&self.groups, copies, (id, &key), (sender, &request.parameters), &message);
            queued.await.map_err(|error| failed(error.to_string()))?;
        }
        if is_pending {
            results.push_str(&pending_mark());
        }
        request.rules = applied;
        Ok(())
    }

    /// Runs the outgoing rules of `user`, and the incoming rules on the edited message. It has no other effect.
    /// `top` returns the results of the checks and a Received field, on which the marks for outside mail depend.
    pub(super) async fn run_rules(
        &self,
        directory: &Directory,
        user: Option<&Address>,
        sender: Option<&Address>,
        recipients: &[Address],
        body: &mut Bytes,
        top: &(dyn Fn() -> String + Sync),
    ) -> Result<Applied, String> {
        let mut applied = Applied::default();
        // The account may have been renamed since the login.
        if let Some(account) = user.and_then(|user| directory.owner(user)) {
            let author =
                quorumail_authentication::author(body).and_then(|author| author.parse::<Address>().ok());
            let is_redirected = quorumail_screening::marks::is_redirected(body);
            // The rules of a redirected message's author, who may be in another tenant, do not apply.
            let author = author.filter(|_| !is_redirected);
            let cases =
                Case::outgoing(&self.groups, directory, &account, author.as_ref(), recipients).await?;
            applied.outgoing = ruling::evaluate(cases, sender, body).await?;
            applied.hold = hold_reason(applied.outgoing.iter());
            *body = ruling::with_fields(&applied.outgoing, body.clone());
            if is_redirected {
                applied.skipped =
                    ruling::skip_footers(&applied.outgoing, "it would break the author's signature");
            } else {
                (*body, applied.skipped) = ruling::with_footers(&applied.outgoing, body.clone());
            }
        }
        let (mut mailboxes, mut others) = (Vec::new(), Vec::new());
        for to in recipients.iter().filter(|to| user.is_none_or(|user| !directory.is_hidden_from(to, user))) {
            let postmaster = self.postmaster(directory, to);
            let to = postmaster.as_ref().unwrap_or(to);
            let mailbox = match directory.resolve(to) {
                Resolution::Mailbox(mailbox) => Some(mailbox),
                _ => None,
            };
            let Some(mut case) = Case::incoming(directory, to, mailbox.as_deref()) else { continue };
            case.add_sender(directory, sender);
            if let Some(mailbox) = mailbox.as_deref()
                && case.tests_marks()
            {
                Box::pin(self.predict_marks(&mut case, (sender, mailbox), top(), &body[..])).await?;
            }
            case.is_external =
                user.is_none_or(|user| !directory.share_namespace(user.domain(), case.owner.domain()));
            if mailbox.is_some() && directory.legacy_route(to).is_none() {
                mailboxes.push(case);
            } else {
                others.push(case);
            }
        }
        applied.mailboxes = ruling::evaluate(mailboxes, sender, body).await?;
        applied.others = ruling::evaluate(others, sender, body).await?;
        Ok(applied)
    }
}
