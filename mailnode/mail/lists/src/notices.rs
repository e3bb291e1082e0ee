//! Mail that a list itself sends, and how it is queued.

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_compose::{Message, Part};
use quorumail_events::Generated;
use quorumail_message::{Address, headers, list};
use quorumail_store::{CommandId, ListRecord, Op, QueueEntry, QueueId, QueueRecipient, Refusal, Timestamp};

use crate::{ListFailure, Lists, TIMEOUT, derive, failed};

/// The mail log's event for an entry that a list queues.
pub(crate) fn generated(entry: &QueueEntry, parent: Option<QueueId>) -> Generated {
    Generated {
        id: entry.id.to_string(),
        parent: parent.map(|id| id.to_string()),
        cause: "list",
        to: entry.recipients.iter().map(|recipient| recipient.address.to_string()).collect(),
    }
}

impl Lists {
    /// A mail of the list itself. It says that a program wrote it, and reports on it come back to the list, which takes no notice of them:
    /// nothing comes of it but what a person answers. With the null reverse-path it would stay in mailboxes that forward, and what is for
    /// nobody, since anybody may be named as the author of mail from elsewhere, would wait in the queue for a person to look.
    pub(crate) async fn send_notice(
        &self,
        record: &ListRecord,
        id: QueueId,
        to: &[&Address],
        subject: &str,
        text: &str,
        reply_to: Option<&Address>,
    ) -> Result<(), ListFailure> {
        let now = groups::now();
        let body: Bytes = Message::default()
            .from(record.address.local(), list::part(&record.address, "owner", ""))
            .to(to)
            .addresses("Reply-To", reply_to)
            .subject(subject)
            .message_id(format!("{id}@{}", self.hostname))
            .auto_generated()
            .field("X-Loop", record.address.key())
            .finish(now.0, Part::text(text))
            .into();
        let directory = self.groups.directory();
        let signed =
            self.signer.sign_as(&directory, record.address.domain(), &body, now.0.div_euclid(1000)).await;
        let reports = list::part(&record.address, "bounces", "");
        self.enqueue(record, id, None, Some(&reports), to, headers::prepend(&signed, &body)).await
    }

    pub(crate) async fn enqueue(
        &self,
        record: &ListRecord,
        id: QueueId,
        parent: Option<QueueId>,
        reverse_path: Option<&Address>,
        to: &[&Address],
        body: Bytes,
    ) -> Result<(), ListFailure> {
        let now = groups::now();
        let recipients =
            to.iter().map(|address| self.queued_from(Some(&record.address), address, now)).collect();
        let entry = QueueEntry {
            id,
            reverse_path: reverse_path.cloned(),
            recipients,
            arrived: now,
            size: u32::try_from(body.len()).unwrap_or(u32::MAX),
            eight_bit: !body.is_ascii(),
            parameters: Default::default(),
        };
        let event = generated(&entry, parent);
        let command = CommandId(derive("enqueue", id, ""));
        let group = Groups::group(record.partition);
        match self.groups.propose(group, command, Op::Enqueue(entry), body, TIMEOUT).await {
            Ok(_) => {
                event.record();
                Ok(())
            }
            Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// A recipient that was never tried.
    pub fn queued(&self, address: &Address, now: Timestamp) -> QueueRecipient {
        self.queued_from(None, address, now)
    }

    /// The same, of mail that `account`, a list or a mailbox, sends.
    pub fn queued_from(
        &self,
        account: Option<&Address>,
        address: &Address,
        now: Timestamp,
    ) -> QueueRecipient {
        let class = self.groups.directory().queue_class(address, account);
        QueueRecipient {
            address: address.clone(),
            class,
            attempts: 0,
            next_attempt: now,
            last_error: String::new(),
        }
    }
}
