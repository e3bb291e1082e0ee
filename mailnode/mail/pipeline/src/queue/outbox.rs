//! Queues the mail that Sieve scripts and automatic replies send, once for each delivery.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::{
    auto_reply,
    data::MailboxData,
    groups::{self, CommandFailure},
};
use quorumail_events::Generated;
use quorumail_message::{Address, headers};
use quorumail_sieve::{HeaderEdits, Notification, vacation::ReplyHeader};
use quorumail_store::{
    CommandId, Forwarding, HoldCause, MailboxRecord, OriginKind, QueueEntry, QueueId, QueueOrigin,
};

use super::{DeliveryQueue, Restriction};
use crate::{
    forwarding::{self, Route},
    kept_copies,
    local::LocalDelivery,
    sending_limits,
    sieve::{
        Plan, Reply, Report, derive,
        tracking::{Tracking, unavailable},
    },
};

const REFUSED_BY_RULE: &str = "a mail rule refuses it";

/// Sends mail because of one delivery from the queue.
#[derive(Clone, Copy)]
pub(crate) struct Outbox<'a> {
    pub(super) queue: &'a DeliveryQueue,
    pub(super) mailbox: &'a MailboxRecord,
    pub(super) entry: &'a QueueEntry,
    /// The message as it was queued, without the fields of final delivery.
    pub(super) body: &'a Bytes,
    /// Of the delivery.
    pub(super) command: CommandId,
    /// Of the mailbox's incoming rules.
    pub(super) ruling: Option<&'a crate::rules::Ruling>,
}

impl Outbox<'_> {
    /// Where the plan's redirects go, by the rules of forwarding. The plan keeps a message that would not reach them all.
    pub(crate) async fn route(&self, plan: &mut Plan) -> Result<Option<Route>, CommandFailure> {
        if plan.redirects.is_empty() {
            return Ok(None);
        }
        if headers::was_delivered_to(self.body, &self.mailbox.address) {
            plan.report.skipped("redirect", "the message has passed through this mailbox before");
            plan.keep();
            return Ok(None);
        }
        let forwarding = Forwarding { to: plan.redirects.clone(), keep_copy: false };
        let route = self.queue.follow(self.mailbox, &forwarding, self.entry.reverse_path.as_ref(), self.body);
        let mut route = route.await.map_err(unavailable)?;
        if route.misses {
            plan.report.failed("redirect", "a local address does not exist or receives no mail");
        } else if route.to.is_empty() {
            plan.report.skipped("redirect", "it leads back to this mailbox");
        }
        let message = plan.redirect_edits.apply(self.body).map_or_else(|| self.body.clone(), Bytes::from);
        let refused = self.remove_refused(&mut route.to, self.forward_path(), &message).await?;
        if !refused.is_empty() {
            plan.report.skipped("redirect", REFUSED_BY_RULE);
            if plan.copies.is_empty() {
                plan.restricted = Some((refused, Restriction::Rule));
                plan.keep();
            }
        }
        if route.misses || route.keeps || plan.redirects.contains(&self.mailbox.address) {
            plan.keep();
        }
        Ok(Some(route).filter(|route| !route.to.is_empty()))
    }

    /// Queues the redirected message; as held if it `is_limited` and exceeds the mailbox's sending limit.
    pub(crate) async fn redirect(
        &self,
        route: &Route,
        edits: &HeaderEdits,
        is_limited: bool,
        report: &mut Report,
    ) -> Result<(), CommandFailure> {
        let Self { queue, mailbox, entry, body, command, .. } = *self;
        let hold = if is_limited { self.count(route.to.len(), command).await? } else { None };
        let body = &edits.apply(body).map_or_else(|| body.clone(), Bytes::from);
        let to = route.to.iter().map(Address::to_string).collect::<Vec<_>>().join(", ");
        report.done("redirect", &format!("to {to}{}", if hold.is_some() { " (held)" } else { "" }));
        queue
            .send_on(mailbox, entry, route, body, derive(command, "redirect"), hold)
            .await
            .map_err(unavailable)
    }

    /// Counts recipients against the mailbox's sending limit. Returns a reason if they exceed it.
    async fn count(
        &self,
        recipients: usize,
        command: CommandId,
    ) -> Result<Option<HoldCause>, CommandFailure> {
        let Self { queue, mailbox, .. } = *self;
        let Some(limit) = sending_limits::limit_of(&queue.groups, mailbox, queue.recipients_per_hour) else {
            return Ok(None);
        };
        sending_limits::count(&queue.groups, mailbox, recipients, limit, derive(command, "count"), true).await
    }

    /// Queues a notification, unless it exceeds the sending limit.
    pub(crate) async fn send_notification(
        &self,
        notification: &Notification,
        report: &mut Report,
    ) -> Result<(), CommandFailure> {
        let (owner, to, now) = (&self.mailbox.address, &notification.to, groups::now());
        let command = derive(self.command, &format!("notify {to}"));
        if forwarding::taker_from(&self.queue.groups.directory(), owner, self.body, to, now).is_none() {
            report.failed("notify", "a local address does not exist or receives no mail");
        } else if let Some(reason) = self.count(1, command).await? {
            report.skipped("notify", &reason.to_string());
        } else {
            let message = notification.compose(self.body, owner, &QueueId(command.0).to_string(), now.0);
            let from = notification.from.as_ref().map_or(owner, |(_, from)| from);
            match self.send_automatic("notify", command, from, to, message.into()).await? {
                true => report.done("notify", &to.to_string()),
                false => report.skipped("notify", REFUSED_BY_RULE),
            }
        }
        Ok(())
    }

    /// Sends the automatic reply of a mailbox that keeps no copy.
    pub(super) async fn reply_only(&self, delivery: &LocalDelivery<'_>) -> Result<(), CommandFailure> {
        let mut report = Report::default();
        let data = MailboxData::new(Arc::clone(&self.queue.groups), self.mailbox);
        let setting = auto_reply::get(&data, self.mailbox).await.map_err(unavailable)?;
        let directory = self.queue.groups.directory();
        if let Some(reply) = Reply::of_setting(&directory, delivery, &setting, &mut report) {
            self.reply(&reply, &mut report).await?;
        }
        report.record(&self.queue.verdicts.metrics.sieve, delivery.id, self.mailbox);
        Ok(())
    }

    /// Queues the reply, unless another delivery has recently sent it to the same sender.
    pub(crate) async fn reply(&self, reply: &Reply, report: &mut Report) -> Result<(), CommandFailure> {
        let Self { queue, mailbox, body, command, .. } = *self;
        let Reply { vacation, name, from, to } = reply;
        let (data, now) = (MailboxData::new(Arc::clone(&queue.groups), mailbox), groups::now());
        let directory = queue.groups.directory();
        // The reply would end up in the bad queue, which alerts the administrator.
        if forwarding::taker_from(&directory, &mailbox.address, body, to, now).is_none() {
            report.skipped("vacation", "the sender is a local address that receives no mail");
            return Ok(());
        }
        let tracking = Tracking { data: &data, table: "vacation", delivery: command, now };
        if vacation.seconds > 0
            && !tracking.insert(vacation.tracking_key(to), vacation.seconds, false).await?
        {
            report.skipped("vacation", "the sender has had a reply recently");
            return Ok(());
        }
        let command = derive(command, "vacation");
        let id = QueueId(command.0);
        let header = ReplyHeader { name, from, to, id: &id.to_string(), now_millis: now.0 };
        match self.send_automatic("vacation", command, from, to, vacation.reply(body, header).into()).await? {
            true => report.done("vacation", &format!("reply to {to}")),
            false => report.skipped("vacation", REFUSED_BY_RULE),
        }
        Ok(())
    }

    /// Returns `false` if a mail rule refuses the message.
    async fn send_automatic(
        &self,
        cause: &'static str,
        command: CommandId,
        from: &Address,
        to: &Address,
        message: Bytes,
    ) -> Result<bool, CommandFailure> {
        let mut allowed = vec![to.clone()];
        self.remove_refused(&mut allowed, None, &message).await?;
        if allowed.is_empty() {
            return Ok(false);
        }
        let Self { queue, mailbox, entry: parent, .. } = *self;
        let (id, directory, now) = (QueueId(command.0), queue.groups.directory(), groups::now());
        let signatures =
            queue.signer.sign_as(&directory, from.domain(), &message, now.0.div_euclid(1000)).await;
        let message = headers::prepend(&signatures, &message);
        let top = || kept_copies::envelope_fields(&mailbox.address, None, std::slice::from_ref(to));
        kept_copies::keep(&queue.groups, mailbox, (kept_copies::SENT, command), top, &message).await?;
        let mut parameters = parent.parameters.of_report();
        parameters.smtputf8 = !headers::header_section(&message).is_ascii();
        let entry = QueueEntry {
            id,
            // RFC 5230 5.1: nothing answers it then.
            reverse_path: None,
            recipients: vec![queue.lists.queued_from(Some(&mailbox.address), to, now)],
            arrived: now,
            size: u32::try_from(message.len()).unwrap_or(u32::MAX),
            eight_bit: !message.is_ascii(),
            parameters,
        };
        let origin = Some(QueueOrigin::of(OriginKind::Automatic, mailbox));
        queue.enqueue(directory.home(mailbox), entry, origin, message, command).await.map_err(unavailable)?;

        let parent = Some(parent.id.to_string());
        Generated { id: id.to_string(), parent, cause, to: vec![to.to_string()] }.record();
        Ok(true)
    }
}
