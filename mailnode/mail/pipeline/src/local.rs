//! Delivery into a local mailbox.
//!
//! [`deliver`] is the only function that does it, both for mail that is delivered while it is accepted and for mail
//! from the queue. Whatever has to happen at each delivery belongs there.

mod actions;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX};
use quorumail_events::{QUARANTINE, Stored};
use quorumail_filter::spam_fields;
use quorumail_message::{Address, headers, return_path};
use quorumail_quarantine::{self as quarantine, Hold};
use quorumail_screening::{Assessment, Score, Verdict, marks};
use quorumail_store::{
    Applied, CommandId, Flag, MAILBOX_DATA_LEVEL, MailboxRecord, Op, Query, QueueId, Refusal, Reply,
    SpecialUse, Timestamp, Uid, mailbox_data,
};

use crate::{
    decision::Decision,
    impersonation::{self, Marks},
    metrics::VerdictMetrics,
    probe,
    queue::Outbox,
    redirect, sieve,
};

/// Marks a message whose outside sender displays the name of a user.
const IMPERSONATION_FIELD: &str = "X-Quorumail-Impersonation: the sender is outside your organisation but uses the name of one of its users\r\n";
/// The IMAP keyword of such a message.
const IMPERSONATION_KEYWORD: &str = "Impersonation";
const JUNK_LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// One message for one mailbox.
#[derive(Clone)]
pub(crate) struct LocalDelivery<'a> {
    /// The message's id in the mail log.
    pub(crate) id: QueueId,
    pub(crate) mailbox: &'a MailboxRecord,
    /// `None` is the null reverse-path `<>`.
    pub(crate) reverse_path: Option<&'a Address>,
    /// The envelope recipient that led to the mailbox.
    pub(crate) recipient: &'a Address,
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

/// The result of a delivery.
pub(crate) enum Delivered {
    /// With the UID of the first copy, if it has one and the partition reports it.
    Stored(Option<Uid>),
    /// A script discarded or redirected the message.
    NotStored,
    /// A script refuses the message, with this line of text.
    Rejected(String),
    /// Nothing was done: the actions of a script need an [`Outbox`] and the queue's retries.
    NeedsQueue,
}

/// How one copy is stored.
#[derive(Clone, Copy)]
struct Placement<'a> {
    flags: &'a [String],
    command: CommandId,
    /// Whether the partition must confirm that the user has no active script.
    unfiltered: bool,
}

/// Where one copy is.
struct StoredCopy {
    /// The verdict that was applied.
    verdict: Verdict,
    folder: String,
    uid: Option<Uid>,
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

/// Stores a message where its verdict and the mailbox's Sieve scripts say: in folders, within the mailbox's quota, or in
/// the quarantine. Waits until a majority has every effect on disk. `outbox` is `None` during the SMTP dialogue.
pub(crate) async fn deliver(
    groups: &Arc<Groups>,
    metrics: &VerdictMetrics,
    mut delivery: LocalDelivery<'_>,
    outbox: Option<Outbox<'_>>,
    timeout: Duration,
) -> Result<Delivered, CommandFailure> {
    let Marks { mut fields, sender } = marks_of(groups, &delivery).await?;
    // Before scripts can edit the message.
    let proof = redirect::delivery_proof(groups, delivery.mailbox.id, &delivery.message).await;
    fields.push_str(&proof);
    delivery.message =
        with_verdict_fields(std::mem::take(&mut delivery.message), &delivery.decision, &fields);
    let delivered = deliver_marked(groups, metrics, delivery, outbox, timeout).await?;
    if let (Delivered::Stored(_), Some(sender)) = (&delivered, sender) {
        Box::pin(sender.remember()).await;
    }
    Ok(delivered)
}

/// The marks of mail from outside. It changes nothing.
pub(crate) async fn marks_of(
    groups: &Arc<Groups>,
    delivery: &LocalDelivery<'_>,
) -> Result<Marks, CommandFailure> {
    let mut marks = match impersonation::settings(&groups.directory(), delivery.mailbox) {
        Some(settings) => Box::pin(Marks::new(groups, delivery, settings)).await?,
        None => Marks::default(),
    };
    if delivery.decision.impersonation {
        marks.fields.insert_str(0, IMPERSONATION_FIELD);
    }
    Ok(marks)
}

/// Scripts see the marks, but not the subject tag, which each copy gets when it is stored.
async fn deliver_marked(
    groups: &Arc<Groups>,
    metrics: &VerdictMetrics,
    delivery: LocalDelivery<'_>,
    outbox: Option<Outbox<'_>>,
    timeout: Duration,
) -> Result<Delivered, CommandFailure> {
    let mailbox = delivery.mailbox;
    // Scripts never see quarantined mail.
    let may_filter = matches!(delivery.decision.verdict, Verdict::Deliver | Verdict::Junk)
        && groups.consensus.level() >= MAILBOX_DATA_LEVEL;
    let has_script = may_filter
        && (!mailbox.sieve.is_empty()
            || groups.directory().user_forwarding(mailbox).is_some()
            || mailbox.auto_reply.as_ref().is_some_and(|reply| reply.applies_at(delivery.received))
            || sieve::is_known_to_filter(groups, mailbox));
    if !has_script {
        let placement = Placement { flags: &[], command: delivery.command, unfiltered: may_filter };
        match keep(groups, &delivery, placement, timeout).await {
            // The local replica is behind, or there is none.
            Err(CommandFailure::Refused(refusal)) if refusal == mailbox_data::has_active_script() => {}
            kept => return complete(groups, metrics, &delivery, vec![kept?]).await,
        }
    }
    // Boxed, so that other deliveries do not carry the state of this future.
    Box::pin(actions::deliver_filtered(groups, metrics, delivery, outbox, timeout)).await
}

/// Applies the invitation in a stored message, unless that is spam. If this fails, the delivery is repeated.
async fn complete(
    groups: &Arc<Groups>,
    metrics: &VerdictMetrics,
    delivery: &LocalDelivery<'_>,
    copies: Vec<StoredCopy>,
) -> Result<Delivered, CommandFailure> {
    if delivery.decision.verdict == Verdict::Deliver && crate::invitations::may_apply(delivery) {
        Box::pin(schedule(groups, delivery, &copies)).await?;
    }
    Ok(record(groups, metrics, delivery, copies))
}

async fn schedule(
    groups: &Arc<Groups>,
    delivery: &LocalDelivery<'_>,
    copies: &[StoredCopy],
) -> Result<(), CommandFailure> {
    // A script may have filed it as spam.
    if copies.iter().all(|copy| copy.folder != INBOX) {
        let junk = junk_folder(groups, delivery.mailbox, JUNK_LOOKUP_TIMEOUT).await?;
        if copies.iter().all(|copy| copy.folder == junk) {
            return Ok(());
        }
    }
    crate::invitations::receive(groups, delivery).await
}

/// Counts and logs a message that has at least one copy.
fn record(
    groups: &Groups,
    metrics: &VerdictMetrics,
    delivery: &LocalDelivery<'_>,
    copies: Vec<StoredCopy>,
) -> Delivered {
    let LocalDelivery { id, mailbox, decision, .. } = delivery;
    let first = copies.first();
    let uid = first.and_then(|copy| copy.uid);
    metrics.count(first.map_or(decision.verdict, |copy| copy.verdict), decision.cause, 1);
    if !probe::is_mailbox(&groups.directory(), &mailbox.address) {
        metrics.count_stored();
    }
    let mut reason = decision.text();
    if decision.impersonation {
        metrics.count_impersonation();
        reason += if reason.is_empty() { "" } else { "; " };
        reason += "marked as impersonation";
    }
    for StoredCopy { folder, .. } in copies {
        Stored { id: id.to_string(), mailbox: mailbox.address.to_string(), folder, reason: reason.clone() }
            .record();
    }
    Delivered::Stored(uid)
}

/// Adds this recipient's results below the [`delivery_fields`]. Unlike a changed subject, they break no DKIM signature.
fn with_verdict_fields(message: Bytes, decision: &Decision, marks: &str) -> Bytes {
    let score = decision.score.filter(|_| !Assessment::of_message(&message).filter_scores.is_empty());
    let is_spam = decision.verdict != Verdict::Deliver;
    let mut fields = score.map(|score| spam_fields(score.points(), is_spam)).unwrap_or_default();
    fields.push_str(marks);
    let last = headers::fields(&message).position(|field| field.is("Delivered-To")).unwrap_or_default();
    let offset = headers::fields(&message).take(last + 1).map(|field| field.raw.len()).sum();
    headers::insert(message, offset, &fields)
}

/// Stores a copy where the verdict says.
async fn keep(
    groups: &Groups,
    delivery: &LocalDelivery<'_>,
    placement: Placement<'_>,
    timeout: Duration,
) -> Result<StoredCopy, CommandFailure> {
    match store(groups, delivery, placement, timeout).await {
        // An earlier attempt used the id for a copy that could not be filed, and the script has changed since.
        Err(CommandFailure::Refused(Refusal::NotFound(_) | Refusal::Invalid(_))) => {
            let command = sieve::derive(placement.command, "keep");
            store(groups, delivery, Placement { flags: &[], command, ..placement }, timeout).await
        }
        stored => stored,
    }
}

async fn store(
    groups: &Groups,
    delivery: &LocalDelivery<'_>,
    placement: Placement<'_>,
    timeout: Duration,
) -> Result<StoredCopy, CommandFailure> {
    let Decision { verdict, cause, .. } = delivery.decision;
    if verdict == Verdict::Deliver {
        let uid = append(groups, delivery, INBOX, placement, timeout).await?;
        return Ok(StoredCopy { verdict, folder: INBOX.to_owned(), uid });
    }
    let mut command = placement.command;
    // Without a quarantine, during an upgrade, spam goes to Junk and dangerous mail waits.
    let has_quarantine = quarantine::is_available(groups);
    if verdict == Verdict::Junk || !(has_quarantine || cause.is_dangerous()) {
        let folder = junk_folder(groups, delivery.mailbox, timeout).await?;
        match append(groups, delivery, &folder, placement, timeout).await {
            // It would end in a DSN to a forged sender. The partition remembers the refusal under the command's id.
            Err(CommandFailure::Refused(Refusal::OverQuota))
                if has_quarantine && !quarantine::is_released(&delivery.message) =>
            {
                command.0 = command.0.wrapping_add(1)
            }
            appended => return Ok(StoredCopy { verdict: Verdict::Junk, folder, uid: appended? }),
        }
    }
    let hold = Hold {
        mailbox: delivery.mailbox,
        message: marks::with_tag(&delivery.message),
        received: delivery.received,
        command,
        id: Some(delivery.id),
        reason: cause.stored(),
        detail: delivery.decision.text(),
        score: delivery.decision.score.map(Score::points),
    };
    quarantine::hold_copy(groups, hold, delivery.is_shared, timeout).await?;
    Ok(StoredCopy { verdict: Verdict::Quarantine, folder: QUARANTINE.to_owned(), uid: None })
}

async fn append(
    groups: &Groups,
    delivery: &LocalDelivery<'_>,
    folder: &str,
    placement: Placement<'_>,
    timeout: Duration,
) -> Result<Option<Uid>, CommandFailure> {
    let LocalDelivery { mailbox, message, decision, received, .. } = delivery;
    let Placement { flags, command, unfiltered } = placement;
    let flags = flags.iter().cloned().chain(decision.impersonation.then(|| IMPERSONATION_KEYWORD.to_owned()));
    let mut op = Op::Append {
        mailbox: mailbox.id,
        folder: folder.to_owned(),
        flags: flags.map(Flag).collect(),
        internal_date: *received,
        quota: mailbox.quota,
    };
    if unfiltered {
        op = Op::Unfiltered { mailbox: mailbox.id, op: Box::new(op) };
    }
    let group = Groups::group(mailbox.partition);
    let message = marks::with_tag(message);
    let applied = if delivery.is_shared {
        groups.propose_shared(group, command, op, message, timeout).await?
    } else {
        groups.propose(group, command, op, message, timeout).await?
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
