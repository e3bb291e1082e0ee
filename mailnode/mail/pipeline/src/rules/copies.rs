//! Queues the copies that rules ask for.
//!
//! A copy has the null reverse-path, so nothing bounces or answers it, and two marks. One is an assessment field, which
//! never enters or leaves the cluster, and exempts the copy from rules. The other is visible and therefore forgeable: a
//! message that arrives with it is refused as a loop, and is never delivered without its copy.

use std::time::Duration;

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_consensus::GroupId;
use quorumail_events::Generated;
use quorumail_message::{Address, MailParameters, headers};
use quorumail_screening::{
    Assessment,
    assessment::{FIELD, without_assessment},
};
use quorumail_sieve::RuleAction;
use quorumail_store::{
    CommandId, Directory, HoldCause, Op, QueueClass, QueueEntry, QueueId, QueueRecipient, Refusal, RuleHold,
};

use super::Ruling;
use crate::{sending_limits::record_hold, sieve::derive};

const LOOP_FIELD: &str = "X-Quorumail-Copy";
const ENQUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// One copy of a message.
pub(super) struct RuleCopy {
    pub(super) to: Address,
    class: QueueClass,
    /// The first rule that asks for it.
    rule: String,
    /// Why it waits for an administrator.
    pub(super) hold: Option<HoldCause>,
    /// The envelope recipients for which a rule asked for it.
    recipients: Vec<Address>,
}

/// Stands for the target in a header, in ASCII.
fn token(to: &Address) -> String {
    blake3::hash(to.key().as_bytes()).to_hex()[..32].to_owned()
}

fn mark(to: &Address) -> String {
    format!("{FIELD}: copy={}\r\n", token(to))
}

/// Whether a queued message is a rule's copy.
pub(crate) fn is_copy(message: &[u8]) -> bool {
    let start = format!("{FIELD}: copy=");
    headers::fields(message).any(|field| field.raw.starts_with(start.as_bytes()))
}

/// Whether an accepted message is the copy for this address.
pub(super) fn is_copy_for(message: &[u8], to: &Address) -> bool {
    headers::fields(message).any(|field| field.is(FIELD) && field.raw == mark(to).as_bytes())
}

/// Drops the copy of a copy that is forwarded within the cluster, and refuses one that has come back from outside.
pub(super) fn without_loops(mut actions: Vec<RuleAction>, message: &[u8]) -> Vec<RuleAction> {
    actions.retain(|action| !matches!(action, RuleAction::Copy(to) if is_copy_for(message, to)));
    let has_returned = |to: &Address| {
        headers::fields(message)
            .any(|field| field.is(LOOP_FIELD) && field.raw.trim_ascii_end().ends_with(token(to).as_bytes()))
    };
    if actions.iter().any(|action| matches!(action, RuleAction::Copy(to) if has_returned(to))) {
        return vec![RuleAction::Refuse(
            "routing loop: this message is a copy that has come back".to_owned(),
        )];
    }
    actions
}

/// Each target once.
pub(super) fn of<'a>(directory: &Directory, rulings: impl IntoIterator<Item = &'a Ruling>) -> Vec<RuleCopy> {
    let mut copies: Vec<RuleCopy> = Vec::new();
    for ruling in rulings {
        for (rule, action) in ruling.actions() {
            let RuleAction::Copy(to) = action else { continue };
            // It would get around the cluster's outgoing rules and sending limits.
            let hold = (!rule.is_cluster
                && !directory.share_namespace(to.domain(), ruling.case.owner.domain()))
            .then(|| HoldCause::Rule(rule.name.clone(), RuleHold::CopyOutsideNamespace));
            // A tenant must not get the cluster's copies by claiming the domain of their target.
            let is_claimed = rule.is_cluster && directory.is_unverified(to.domain());
            let class = if is_claimed { QueueClass::Remote } else { directory.queue_class(to, None) };
            let recipient = ruling.case.recipient.clone();
            match copies.iter_mut().find(|copy| copy.to == *to && copy.class == class && copy.hold == hold) {
                Some(copy) if copy.recipients.contains(&recipient) => {}
                Some(copy) => copy.recipients.push(recipient),
                None => copies.push(RuleCopy {
                    to: to.clone(),
                    class,
                    rule: rule.name.clone(),
                    hold,
                    recipients: vec![recipient],
                }),
            }
        }
    }
    copies
}

/// Makes the copies of the message `parent` durable, each once for one `key`.
pub(super) async fn enqueue(
    groups: &Groups,
    copies: Vec<RuleCopy>,
    (parent, key): (QueueId, &str),
    (sender, parameters): (Option<&Address>, &MailParameters),
    message: &Bytes,
) -> Result<(), CommandFailure> {
    for RuleCopy { to, class, rule, mut hold, recipients } in copies {
        // Nodes of older versions must derive the same id.
        let text = hold.as_ref().map(HoldCause::to_string);
        let command = derive(CommandId(0), &format!("rule copy {key} {} {class:?} {text:?}", to.key()));
        let (id, now, assessment) = (QueueId(command.0), groups::now(), Assessment::of_message(message));
        if class == QueueClass::Remote
            && (assessment.malware.is_some() || assessment.blocked_attachment.is_some())
        {
            hold = Some(HoldCause::Rule(rule.clone(), RuleHold::DangerousCopy));
        }
        let sender = sender.map(Address::to_string).unwrap_or_default();
        let mut top = assessment.to_header() + &mark(&to);
        top += &format!("{LOOP_FIELD}: {}\r\nX-Envelope-From: <{sender}>\r\n", token(&to));
        top.extend(recipients.iter().map(|recipient| format!("X-Envelope-To: <{recipient}>\r\n")));
        let body = headers::prepend(&top, &without_assessment(message));
        let mut recipient = QueueRecipient {
            address: to.clone(),
            class,
            attempts: 0,
            next_attempt: now,
            last_error: String::new(),
        };
        recipient.hold(hold.clone());
        let entry = QueueEntry {
            id,
            reverse_path: None,
            recipients: vec![recipient],
            arrived: now,
            size: u32::try_from(body.len()).unwrap_or(u32::MAX),
            eight_bit: !body.is_ascii(),
            parameters: parameters.of_forward(),
        };
        // Always the same partition, which recognises a repetition.
        let group = GroupId(1 + command.0 as u32 % groups.partition_count());
        match groups.execute(group, command, Op::Enqueue(entry).into(), body, ENQUEUE_TIMEOUT).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {}
            Err(failure) => return Err(failure),
        }
        Generated {
            id: id.to_string(),
            parent: Some(parent.to_string()),
            cause: "copy",
            to: vec![to.to_string()],
        }
        .record();
        if let Some(reason) = hold {
            record_hold(id, &reason);
            quorumail_quarantine::review::count_hold(message);
        }
    }
    Ok(())
}
