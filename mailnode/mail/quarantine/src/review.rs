//! Announces mail that a rule holds: to its sender by a notice, and to the desks by a counter.
//!
//! A desk lists the held mail only when a node's counter has changed, because a listing reads every partition.

use std::sync::{
    LazyLock,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use quorumail_access::groups::{self, Groups};
use quorumail_access::locale;
use quorumail_compose::{Message, Part};
use quorumail_events::Generated;
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, Domain, MailParameters, headers};
use quorumail_store::{
    CommandId, HoldReason, MailboxId, Op, OriginKind, QueueClass, QueueEntry, QueueId, QueueOrigin,
    QueueRecipient,
};

use crate::{
    TIMEOUT,
    hold::{MAX_TEXT_CHARS, sender_and_subject},
    text::{defanged, one_line},
};

/// Recipients that a notice names.
const NAMED_RECIPIENTS: usize = 10;

/// It starts at random, so that a restart changes it too, and no hold goes unnoticed.
static HOLDS: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random()));

/// A number that changes whenever this node has held a message for a rule.
pub fn hold_counter() -> u64 {
    HOLDS.load(Ordering::Relaxed)
}

/// Call it once a rule's hold of this message is durable.
pub fn count_hold(message: &[u8]) {
    if !is_review_notice(message) {
        HOLDS.fetch_add(1, Ordering::Relaxed);
    }
}

/// Whether the message claims to be a desk's notice to reviewers. Announcing its hold would cause another notice.
pub fn is_review_notice(message: &[u8]) -> bool {
    headers::has_field(message, HoldReason::REVIEW_NOTICE_FIELD)
}

/// Whether a rule holds this recipient of a queue entry.
pub fn is_held_by_rule(recipient: &QueueRecipient) -> bool {
    recipient.class == QueueClass::Held && recipient.wait_reason().rule().is_some()
}

/// The decoded subject of a message, as one short line.
pub fn subject(message: &[u8]) -> String {
    one_line(&sender_and_subject(message).1, MAX_TEXT_CHARS)
}

/// A queue entry that a rule holds, to be announced once it is durable.
#[derive(Debug)]
pub struct QueuedHold {
    id: QueueId,
    /// The account to notify, and how it has caused the entry.
    sender: Option<(MailboxId, OriginKind)>,
    recipients: Vec<Address>,
    message: Bytes,
}

impl QueuedHold {
    /// `None` unless a rule holds a recipient.
    pub fn of(entry: &QueueEntry, origin: Option<&QueueOrigin>, message: &Bytes) -> Option<Self> {
        let recipients: Vec<Address> =
            entry.recipients.iter().filter(|to| is_held_by_rule(to)).map(|to| to.address.clone()).collect();
        // RFC 5321 4.5.5. This also keeps the forward of a notice from causing another one.
        let sender = origin
            .filter(|origin| entry.reverse_path.is_some() && origin.kind != OriginKind::Automatic)
            .and_then(|origin| Some((origin.account?, origin.kind)));
        (!recipients.is_empty()).then(|| Self { id: entry.id, sender, recipients, message: message.clone() })
    }

    /// Counts the hold, and queues one notice for the sender. A failure is only logged, because the entry is accepted.
    pub async fn announce(self, groups: &Groups, hostname: &Domain) {
        count_hold(&self.message);
        let directory = groups.directory();
        let Some((account, kind)) = self.sender.and_then(|(id, kind)| Some((directory.mailbox(id)?, kind)))
        else {
            return;
        };
        let (id, now, to) = (QueueId(self.id.0.rotate_left(32)), groups::now(), &account.address);
        let subject = defanged(&subject(&self.message));
        let locale = locale::of_mailbox(groups, &account).await;
        let notice: Bytes = Message::default()
            .from(&locale::system_name(&locale), format!("postmaster@{hostname}"))
            .to([to])
            .message_id(format!("{id}@{hostname}"))
            .auto_generated()
            .subject(translate!(locale, "Held for review: {subject}", subject))
            .finish(now.0, Part::text(&self.text(&locale, kind, &subject)))
            .into();
        let entry = QueueEntry {
            id,
            reverse_path: None,
            recipients: vec![QueueRecipient {
                address: to.clone(),
                class: directory.queue_class(to, Some(to)),
                attempts: 0,
                next_attempt: now,
                last_error: String::new(),
            }],
            arrived: now,
            size: u32::try_from(notice.len()).unwrap_or(u32::MAX),
            eight_bit: !notice.is_ascii(),
            parameters: MailParameters::default(),
        };
        let group = Groups::group(directory.home(&account));
        match groups.propose(group, CommandId(id.0), Op::Enqueue(entry), notice, TIMEOUT).await {
            Ok(_) => {
                let parent = Some(self.id.to_string());
                Generated { id: id.to_string(), parent, cause: "notice", to: vec![to.to_string()] }.record();
            }
            Err(error) => {
                tracing::warn!(queue_id = %self.id, %error, "failed to notify the sender of a hold")
            }
        }
    }

    fn text(&self, locale: &Locale, kind: OriginKind, subject: &str) -> String {
        let what = match kind {
            OriginKind::Forwarded | OriginKind::ForwardedCopy => translate!(
                locale,
                "A message that your mailbox forwards is held by a mail rule until an administrator has reviewed it."
            ),
            _ => translate!(
                locale,
                "Your message is held by a mail rule until an administrator has reviewed it."
            ),
        };
        let if_refused = match kind {
            OriginKind::Forwarded => {
                translate!(locale, "If the administrator refuses it, it goes to your inbox instead.")
            }
            OriginKind::ForwardedCopy => {
                translate!(locale, "If the administrator refuses it, only your own copy stays.")
            }
            _ => translate!(locale, "If the administrator refuses it, you get a failure notice."),
        };
        let named = self.recipients.iter().take(NAMED_RECIPIENTS);
        let mut to: String = named.map(|to| translate!(locale, "To: {to}\n", to)).collect();
        if self.recipients.len() > NAMED_RECIPIENTS {
            to += &translate!(locale, "and {count} more\n", count = self.recipients.len() - NAMED_RECIPIENTS);
        }
        locale.marked(&translate!(
            locale,
            "{what}\n\nSubject: {subject}\n{to}Queue ID: {id}\n\n\
             You do not need to send it again. If the administrator releases it, it is delivered.\n{if_refused}\n",
            what, subject, to, id = self.id, if_refused
        ))
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::Timestamp;

    use super::*;

    fn held(reverse_path: Option<&str>, kind: OriginKind, reasons: &[&str]) -> Option<QueuedHold> {
        let recipient = |(number, reason): (usize, &&str)| QueueRecipient {
            address: format!("to{number}@example.net").parse().unwrap(),
            class: QueueClass::Held,
            attempts: 0,
            next_attempt: Timestamp(0),
            last_error: (*reason).to_owned(),
        };
        let entry = QueueEntry {
            id: QueueId(7),
            reverse_path: reverse_path.map(|address| address.parse().unwrap()),
            recipients: reasons.iter().enumerate().map(recipient).collect(),
            arrived: Timestamp(0),
            size: 0,
            eight_bit: false,
            parameters: MailParameters::default(),
        };
        let origin = QueueOrigin::new(kind, Some(MailboxId(1)), "a@example.org".parse().unwrap());
        QueuedHold::of(&entry, Some(&origin), &Bytes::new())
    }

    #[test]
    fn a_notice_names_only_the_recipients_that_a_rule_holds_and_not_the_rule() {
        let (sender, limit) = (Some("a@example.org"), "sending limit exceeded by a@example.org");
        assert!(held(sender, OriginKind::Submitted, &[limit]).is_none());
        let hold = held(sender, OriginKind::Submitted, &[limit, "rule mail/all/secrets"]).unwrap();
        let text = hold.text(&Locale::default(), OriginKind::Submitted, "Offer");
        assert!(text.contains("Subject: Offer\nTo: to1@example.net\nQueue ID"), "{text}");
        assert!(!text.contains("secrets"), "{text}");
    }

    #[test]
    fn automatic_mail_causes_no_notice() {
        let notifies = |sender, kind| held(sender, kind, &["rule a"]).unwrap().sender.is_some();
        assert!(notifies(Some("a@example.org"), OriginKind::Forwarded));
        assert!(!notifies(None, OriginKind::Forwarded));
        assert!(!notifies(Some("a@example.org"), OriginKind::Automatic));
    }
}
