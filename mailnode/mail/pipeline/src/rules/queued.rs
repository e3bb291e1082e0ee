//! Applies the rules to mail that has been acknowledged. It cannot be refused any more, and is quarantined or held.

use bytes::Bytes;
use quorumail_access::groups::Groups;
use quorumail_message::{Address, headers};
use quorumail_screening::assessment::FIELD;
use quorumail_store::{MailboxRecord, QueueClass, QueueEntry, QueueId, QueueOrigin};

use super::{
    Ruling,
    acceptance::hold_reason,
    copies,
    ruling::{self, Stop},
    sets::Case,
};
use crate::{metrics::VerdictMetrics, sending_limits::record_hold};

/// Marks a message for which a rule failed at acceptance, so that delivery makes the missing copies.
pub(super) fn pending_mark() -> String {
    format!("{FIELD}: rules=pending\r\n")
}

/// The id under which the cluster accepted a message, and whether its sender had logged in. The first Received field is
/// always ours; generated mail has none.
fn acceptance(message: &[u8]) -> Option<(&str, bool)> {
    let field = headers::fields(message).find(|field| field.is("Received"))?;
    let line = std::str::from_utf8(field.raw).ok()?.lines().nth(1)?;
    let (protocol, id) = line.rsplit_once(" id ")?;
    // RFC 3848.
    Some((id.trim_end_matches(';'), protocol.ends_with('A')))
}

/// Whether the queue entry with this id is the message as it was accepted, and no copy or forward of it.
pub(crate) fn was_accepted_as(message: &[u8], entry: QueueId) -> bool {
    acceptance(message).is_some_and(|(id, _)| id == entry.to_string())
}

/// Runs the incoming rules for a delivery from the queue. After an error the delivery is repeated.
pub(crate) async fn on_delivery(
    groups: &std::sync::Arc<Groups>,
    metrics: &VerdictMetrics,
    (entry, body): (&QueueEntry, &Bytes),
    (to, mailbox): (&Address, &MailboxRecord),
    decision: &crate::decision::Decision,
) -> Result<Option<Ruling>, String> {
    let (directory, sender) = (groups.directory(), entry.reverse_path.as_ref());
    let Some(mut case) =
        Case::incoming(&directory, to, Some(mailbox)).filter(|_| !copies::is_copy_for(body, to))
    else {
        return Ok(None);
    };
    let (id, accepted) = (entry.id.to_string(), acceptance(body));
    let author = quorumail_authentication::author(body).and_then(|author| author.parse::<Address>().ok());
    let is_other_tenant = author.as_ref().or(sender).map(Address::domain).is_some_and(|domain| {
        directory.domain(domain).is_some() && !directory.share_namespace(domain, mailbox.address.domain())
    });
    case.add_sender(&directory, sender);
    case.add_marks(groups, mailbox, body, decision).await?;
    case.is_external =
        is_other_tenant || accepted.is_some_and(|(_, has_login)| !has_login || author.is_none());
    let mut rulings = ruling::evaluate(vec![case], sender, body).await?;
    let failure = failure(&rulings);
    let pending = pending_mark();
    let is_done_at_acceptance = accepted.is_some_and(|(accepted, _)| accepted == id)
        && !headers::fields(body).any(|field| field.raw == pending.as_bytes());
    if !is_done_at_acceptance || failure.is_err() {
        ruling::record(entry.id, &rulings, Some(metrics));
        failure?;
        // All members of a list, and all targets of a forward, share one copy.
        let key = accepted.map_or(id.as_str(), |(accepted, _)| accepted);
        let copies = copies::of(&directory, &rulings);
        let queued = copies::enqueue(groups, copies, (entry.id, key), (sender, &entry.parameters), body);
        queued.await.map_err(|error| error.to_string())?;
    }
    Ok(rulings.pop())
}

/// The targets that a rule refuses for a forward or an automatic reply of this mailbox. The caller asks before it
/// decides whether the mailbox keeps the message. The trace of `id` names the rules.
pub(crate) async fn refused_targets(
    groups: &Groups,
    metrics: Option<&VerdictMetrics>,
    id: Option<QueueId>,
    (mailbox, sender): (&MailboxRecord, Option<&Address>),
    to: &[Address],
    body: &Bytes,
) -> Result<Vec<Address>, String> {
    let cases = Case::outgoing(groups, &groups.directory(), mailbox, None, to).await?;
    let mut rulings = ruling::evaluate(cases, sender, body).await?;
    rulings.retain(|ruling| matches!(ruling.stop(), Some(Stop::Refusal(_))));
    if let Some(id) = id {
        ruling::record(id, &rulings, metrics);
    }
    Ok(to.iter().filter(|to| rulings.iter().any(|ruling| ruling.case.recipient == **to)).cloned().collect())
}

/// Runs the outgoing rules on a forward or an automatic reply before it is queued. These are signed already, so they get
/// no footer. A refusal that [`refused_targets`] has not found, as after a change of the rules, holds the message.
pub(crate) async fn on_forward(
    groups: &Groups,
    metrics: Option<&VerdictMetrics>,
    entry: &mut QueueEntry,
    origin: &mut QueueOrigin,
    body: &mut Bytes,
) -> Result<(), String> {
    let (directory, sender) = (groups.directory(), entry.reverse_path.as_ref());
    let Some(account) = origin.account.and_then(|id| directory.mailbox(id)) else { return Ok(()) };
    let to: Vec<Address> = entry.recipients.iter().map(|to| to.address.clone()).collect();
    let cases = Case::outgoing(groups, &directory, &account, None, &to).await?;
    let rulings = ruling::evaluate(cases, sender, body).await?;
    ruling::record(entry.id, &rulings, metrics);
    failure(&rulings)?;
    *body = ruling::with_fields(&rulings, body.clone());
    entry.size = u32::try_from(body.len()).unwrap_or(u32::MAX);
    let (copies, key) = (copies::of(&directory, &rulings), entry.id.to_string());
    let queued = copies::enqueue(groups, copies, (entry.id, &key), (sender, &entry.parameters), body);
    queued.await.map_err(|error| error.to_string())?;
    origin.relays = ruling::relays(&rulings);
    for recipient in &mut entry.recipients {
        let reason = hold_reason(rulings.iter().filter(|ruling| ruling.case.recipient == recipient.address));
        if let Some(reason) = reason {
            record_hold(entry.id, &reason);
            let mut causes = vec![reason];
            if recipient.class == QueueClass::Held {
                causes.extend_from_slice(recipient.wait_reason().holds());
            }
            recipient.hold(causes);
        }
    }
    Ok(())
}

/// The text may reach the sender in a delay warning, so only the trace names the rule.
fn failure(rulings: &[Ruling]) -> Result<(), String> {
    if rulings.iter().any(Ruling::has_failed) { Err("a mail rule failed".to_owned()) } else { Ok(()) }
}
