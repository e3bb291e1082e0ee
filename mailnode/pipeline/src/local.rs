//! Delivery into a local mailbox.
//!
//! [`deliver`] is the only function that does it, both for mail that is delivered while it is accepted and for mail
//! from the queue. Whatever has to happen at each delivery belongs there.

use std::time::Duration;

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX};
use quorumail_events::{QUARANTINE, Stored};
use quorumail_filter::spam_fields;
use quorumail_message::{Address, headers, return_path};
use quorumail_quarantine::{self as quarantine, Hold};
use quorumail_screening::{
    Assessment, Score, Verdict,
    policy::{Cause, Decision},
};
use quorumail_store::{
    Applied, CommandId, Flag, MailboxRecord, Op, QuarantineReason, Query, QueueId, Refusal, Reply,
    SpecialUse, Timestamp, Uid,
};

use crate::{metrics::VerdictMetrics, probe};

/// Marks a message whose outside sender displays the name of a user.
const IMPERSONATION_FIELD: &str = "X-Quorumail-Impersonation: the sender is outside your organisation but uses the name of one of its users\r\n";
/// The IMAP keyword of such a message.
const IMPERSONATION_KEYWORD: &str = "Impersonation";

/// One message for one mailbox.
pub(crate) struct LocalDelivery<'a> {
    /// The message's id in the mail log.
    pub(crate) id: QueueId,
    pub(crate) mailbox: &'a MailboxRecord,
    /// As it is stored, beginning with [`delivery_fields`].
    pub(crate) message: Bytes,
    /// From `Verdicts::for_mailbox`.
    pub(crate) decision: Decision,
    /// Becomes the message's internal date.
    pub(crate) received: Timestamp,
    /// Deduplicates the delivery: repeated with the same id, it stores the message once.
    pub(crate) command: CommandId,
    /// Whether other mailboxes in the partition probably get the message too, so that it is stored once for all.
    pub(crate) is_shared: bool,
}

/// The fields that final delivery puts first: Return-Path (RFC 5321 4.4), X-Original-To for each envelope recipient
/// that led to the mailbox, and Delivered-To (RFC 9228).
pub(crate) fn delivery_fields(
    reverse_path: Option<&Address>,
    recipients: &[Address],
    mailbox: &MailboxRecord,
) -> String {
    let mut fields = return_path(reverse_path);
    fields.extend(recipients.iter().map(|recipient| format!("X-Original-To: {recipient}\r\n")));
    fields + &headers::delivered_to(&mailbox.address)
}

/// Stores a message where its verdict says: in the INBOX or the Junk folder, within the mailbox's quota, or in the
/// quarantine. Waits until a majority has it on disk, and returns its UID if it has one and the partition reports it.
pub(crate) async fn deliver(
    groups: &Groups,
    metrics: &VerdictMetrics,
    mut delivery: LocalDelivery<'_>,
    timeout: Duration,
) -> Result<Option<Uid>, CommandFailure> {
    delivery.message = with_verdict_fields(&delivery.message, &delivery.decision);
    let (verdict, folder, uid) = store(groups, &delivery, timeout).await?;
    let LocalDelivery { id, mailbox, decision, .. } = delivery;
    metrics.count(verdict, decision.cause, 1);
    if !probe::is_mailbox(&groups.directory(), &mailbox.address) {
        metrics.count_stored();
    }
    let mut reason = decision.reason;
    if decision.impersonation {
        metrics.count_impersonation();
        reason += if reason.is_empty() { "" } else { "; " };
        reason += "marked as impersonation";
    }
    Stored { id: id.to_string(), mailbox: mailbox.address.to_string(), folder, reason }.record();
    Ok(uid)
}

/// Adds this recipient's results below the [`delivery_fields`]. Unlike a changed subject, they break no DKIM signature.
fn with_verdict_fields(message: &Bytes, decision: &Decision) -> Bytes {
    let score = decision.score.filter(|_| !Assessment::of_message(message).filter_scores.is_empty());
    let is_spam = decision.verdict != Verdict::Deliver;
    let mut fields = score.map(|score| spam_fields(score.points(), is_spam)).unwrap_or_default();
    if decision.impersonation {
        fields.push_str(IMPERSONATION_FIELD);
    }
    if fields.is_empty() {
        return message.clone();
    }
    let last = headers::fields(message).position(|field| field.is("Delivered-To")).unwrap_or_default();
    let (top, rest) =
        message.split_at(headers::fields(message).take(last + 1).map(|field| field.raw.len()).sum());
    [top, fields.as_bytes(), rest].concat().into()
}

/// Returns the verdict that was applied, the folder and the UID.
async fn store(
    groups: &Groups,
    delivery: &LocalDelivery<'_>,
    timeout: Duration,
) -> Result<(Verdict, String, Option<Uid>), CommandFailure> {
    let Decision { verdict, cause, .. } = delivery.decision;
    if verdict == Verdict::Deliver {
        return Ok((verdict, INBOX.to_owned(), append(groups, delivery, INBOX, timeout).await?));
    }
    let mut command = delivery.command;
    // Without a quarantine, during an upgrade, spam goes to Junk and dangerous mail waits.
    let has_quarantine = quarantine::is_available(groups);
    if verdict == Verdict::Junk || !(has_quarantine || cause.is_dangerous()) {
        let folder = junk_folder(groups, delivery.mailbox, timeout).await?;
        match append(groups, delivery, &folder, timeout).await {
            // It would end in a DSN to a forged sender. The partition remembers the refusal under the command's id.
            Err(CommandFailure::Refused(Refusal::OverQuota)) if has_quarantine => {
                command.0 = command.0.wrapping_add(1)
            }
            appended => return Ok((Verdict::Junk, folder, appended?)),
        }
    }
    let hold = Hold {
        mailbox: delivery.mailbox,
        message: delivery.message.clone(),
        received: delivery.received,
        command,
        id: Some(delivery.id),
        reason: match cause {
            Cause::Malware => QuarantineReason::Malware,
            Cause::Attachment => QuarantineReason::BlockedAttachment,
            Cause::Score => QuarantineReason::Spam,
            Cause::Clean | Cause::Allowed | Cause::Dmarc | Cause::Filter | Cause::Denied => {
                QuarantineReason::Policy
            }
        },
        detail: delivery.decision.reason.clone(),
        score: delivery.decision.score.map(Score::points),
    };
    quarantine::hold_copy(groups, hold, delivery.is_shared, timeout).await?;
    Ok((Verdict::Quarantine, QUARANTINE.to_owned(), None))
}

async fn append(
    groups: &Groups,
    delivery: &LocalDelivery<'_>,
    folder: &str,
    timeout: Duration,
) -> Result<Option<Uid>, CommandFailure> {
    let LocalDelivery { mailbox, message, decision, received, command, .. } = delivery;
    let op = Op::Append {
        mailbox: mailbox.id,
        folder: folder.to_owned(),
        flags: decision.impersonation.then(|| Flag(IMPERSONATION_KEYWORD.to_owned())).into_iter().collect(),
        internal_date: *received,
        quota: mailbox.quota,
    };
    let group = Groups::group(mailbox.partition);
    let applied = if delivery.is_shared {
        groups.propose_shared(group, *command, op, message.clone(), timeout).await?
    } else {
        groups.propose(group, *command, op, message.clone(), timeout).await?
    };
    match applied {
        Applied::Appended { uid, .. } => Ok(Some(uid)),
        _ => Ok(None),
    }
}

/// The name of the folder with the special use `\Junk` (RFC 6154), which is recreated if the user deleted it.
async fn junk_folder(
    groups: &Groups,
    mailbox: &MailboxRecord,
    timeout: Duration,
) -> Result<String, CommandFailure> {
    let group = Groups::group(mailbox.partition);
    let (special_use, name) = (Some(SpecialUse::Junk), "Spam".to_owned());
    // Opening a mailbox restores its special folders, unless one with another use now has the name Junk.
    let mut repairs =
        [Op::OpenMailbox(mailbox.id), Op::CreateFolder { mailbox: mailbox.id, folder: name, special_use }]
            .into_iter();
    loop {
        let reply = groups.query(group, &Query::Folders(mailbox.id), timeout).await;
        if let Reply::Folders(folders) =
            reply.map_err(|error| CommandFailure::Unavailable(error.to_string()))?
            && let Some(junk) = folders.into_iter().find(|folder| folder.special_use == special_use)
        {
            return Ok(junk.name);
        }
        // The user has left no room for a Junk folder, and must not lose mail for it.
        let Some(repair) = repairs.next() else { return Ok(INBOX.to_owned()) };
        match groups.propose(group, groups::random_command(), repair, Bytes::new(), timeout).await {
            Ok(_) | Err(CommandFailure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
}
