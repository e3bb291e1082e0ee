//! Listing, releasing, deleting and restoring quarantined messages.

use std::{fmt, str::FromStr, sync::Arc};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX};
use quorumail_events::{Action, Stored};
use quorumail_store::{
    CommandId, MAX_QUARANTINE_BATCH, MailboxId, MailboxRecord, Op, QuarantineChange, QuarantineReason,
    QuarantinedMessage, Refusal,
};

use crate::{Quarantine, QuarantineError, TIMEOUT, hold, mail_log, queries::location};

/// Names a quarantined message within the cluster. Written as `12-7`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageId {
    /// Its mailbox.
    pub mailbox: MailboxId,
    /// Its number there.
    pub number: u64,
}

impl MessageId {
    /// The id of a message.
    pub fn of(message: &QuarantinedMessage) -> Self {
        Self { mailbox: message.mailbox, number: message.number }
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.mailbox, self.number)
    }
}

impl FromStr for MessageId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |(mailbox, number): (&str, &str)| {
            Some(Self { mailbox: MailboxId(mailbox.parse().ok()?), number: number.parse().ok()? })
        };
        let id = text.split_once('-').and_then(parse);
        id.ok_or_else(|| format!("{text:?} is not the ID of a quarantined message; an ID looks like 12-7"))
    }
}

/// Who releases a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Releaser {
    /// Its recipient, with a link or on the account page.
    User,
    /// An administrator.
    Administrator {
        /// Also if it has malware or a blocked attachment.
        force: bool,
    },
}

impl Quarantine {
    /// Up to `limit` messages after the given one, by partition, mailbox and arrival. Those of deleted mailboxes are left
    /// out.
    pub async fn list(
        &self,
        mailbox: Option<&MailboxRecord>,
        reason: Option<QuarantineReason>,
        after: Option<(&MailboxRecord, u64)>,
        limit: usize,
    ) -> Result<Vec<(Arc<MailboxRecord>, QuarantinedMessage)>, QuarantineError> {
        let directory = self.groups.directory();
        let start = after.map(|(record, number)| (Groups::group(record.partition), (record.id, number)));
        let mut found = Vec::new();
        for group in self.groups.partitions() {
            let mut cursor = match start {
                _ if mailbox.is_some_and(|record| Groups::group(record.partition) != group) => continue,
                Some((first, _)) if group.0 < first.0 => continue,
                Some((first, cursor)) if group == first => cursor,
                _ => (MailboxId(0), 0),
            };
            loop {
                let page =
                    self.page(group, mailbox.map(|record| record.id), cursor, MAX_QUARANTINE_BATCH).await?;
                let is_last = page.len() < MAX_QUARANTINE_BATCH as usize;
                cursor = page.last().map_or(cursor, |last| (last.mailbox, last.number));
                let wanted =
                    page.into_iter().filter(|message| reason.is_none_or(|reason| message.reason == reason));
                found.extend(
                    wanted.filter_map(|message| Some((directory.mailbox(message.mailbox)?, message))),
                );
                if found.len() >= limit {
                    found.truncate(limit);
                    return Ok(found);
                }
                if is_last {
                    break;
                }
            }
        }
        Ok(found)
    }

    /// Moves a message into the INBOX, or forwards it as the mailbox does.
    /// Repeated with the same `command`, it reports the result of the first attempt.
    pub async fn release(
        &self,
        mailbox: &MailboxRecord,
        number: u64,
        by: Releaser,
        command: Option<CommandId>,
    ) -> Result<(), QuarantineError> {
        let reason = if by == Releaser::User { "by link" } else { "by an administrator" };
        self.release_because(mailbox, number, by, command, reason).await
    }

    /// `reason` is for the mail log.
    pub(crate) async fn release_because(
        &self,
        mailbox: &MailboxRecord,
        number: u64,
        by: Releaser,
        command: Option<CommandId>,
        reason: &'static str,
    ) -> Result<(), QuarantineError> {
        let lesson = self.lesson(mailbox, number).await;
        let force = by == Releaser::Administrator { force: true };
        let (applied, is_stored) = match self.deliver_released(mailbox, number, force, command).await {
            Err(QuarantineError::Refused(Refusal::Conflict(_))) => return Err(QuarantineError::Dangerous),
            delivered => delivered?,
        };
        let released = mail_log::departed(applied);
        self.metrics.count_release(by);
        lesson.teach();
        let address = mailbox.address.to_string();
        mail_log::record(&released, &address, Action::Released, reason);
        for id in released.into_iter().filter_map(|(_, id)| id.filter(|_| is_stored)) {
            let (id, folder) = (id.to_string(), INBOX.to_owned());
            Stored { id, mailbox: address.clone(), folder, reason: String::new() }.record();
        }
        Ok(())
    }

    /// Deletes up to [`MAX_QUARANTINE_BATCH`] messages permanently, and returns the numbers of those that were held.
    pub async fn delete(
        &self,
        mailbox: &MailboxRecord,
        numbers: Vec<u64>,
        command: Option<CommandId>,
    ) -> Result<Vec<u64>, QuarantineError> {
        self.delete_by(mailbox, numbers, command, false).await
    }

    pub(crate) async fn delete_by(
        &self,
        mailbox: &MailboxRecord,
        numbers: Vec<u64>,
        command: Option<CommandId>,
        by_user: bool,
    ) -> Result<Vec<u64>, QuarantineError> {
        let change = QuarantineChange::Delete { numbers };
        let deleted = match self.change(location(mailbox), command, change, Bytes::new()).await {
            Err(QuarantineError::NotFound) => Vec::new(),
            applied => mail_log::departed(applied?),
        };
        self.metrics.count_deleted(by_user, deleted.len());
        let reason = if by_user { crate::own::BY_USER } else { "by an administrator" };
        mail_log::record(&deleted, &mailbox.address.to_string(), Action::Deleted, reason);
        Ok(deleted.into_iter().map(|(number, _)| number).collect())
    }

    /// Holds a message out of a backup. Returns `false` if it is held already or was restored before.
    pub async fn restore(
        &self,
        mailbox: &MailboxRecord,
        message: QuarantinedMessage,
        body: Bytes,
    ) -> Result<bool, QuarantineError> {
        let op = Op::BringBack(Box::new(hold::hold_op(mailbox, message)));
        match hold::propose(&self.groups, mailbox, groups::random_command(), op, body, false, 3 * TIMEOUT)
            .await
        {
            Ok(()) => Ok(true),
            Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => Ok(false),
            Err(failure) => Err(failure.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_written_and_nothing_else_is_one() {
        let id = MessageId { mailbox: MailboxId(12), number: 7 };
        assert_eq!(id.to_string().parse(), Ok(id));
        for text in ["", "12", "12-", "-7", "12-7-1", "a-b", "99999999999999999999-1"] {
            assert!(text.parse::<MessageId>().is_err(), "{text}");
        }
    }
}
