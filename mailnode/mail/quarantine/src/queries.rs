//! Typed reads of a partition's quarantines. Each sees everything that was acknowledged before the call.

use bytes::Bytes;
use quorumail_access::groups::{self, Groups};
use quorumail_consensus::GroupId;
use quorumail_store::{
    Applied, CommandId, MAX_QUARANTINE_BATCH, MailboxId, MailboxRecord, Op, QuarantineChange,
    QuarantineQuery, QuarantineReply, QuarantineState, QuarantinedMessage, Query, Reply,
};

use crate::{Quarantine, QuarantineError, TIMEOUT, hold};

impl Quarantine {
    /// A message with the first `prefix` bytes of its body. The caller reserves the memory for them.
    pub async fn message(
        &self,
        mailbox: &MailboxRecord,
        number: u64,
        prefix: u32,
    ) -> Result<(QuarantinedMessage, Bytes), QuarantineError> {
        let query = QuarantineQuery::Message { mailbox: mailbox.id, number, prefix };
        match self.query(Groups::group(mailbox.partition), query).await? {
            QuarantineReply::Message(found) => found.ok_or(QuarantineError::NotFound),
            _ => Err(unexpected()),
        }
    }

    /// One page of a partition's messages, or of one mailbox's; empty after the last.
    pub(crate) async fn page(
        &self,
        group: GroupId,
        mailbox: Option<MailboxId>,
        after: (MailboxId, u64),
        limit: u32,
    ) -> Result<Vec<QuarantinedMessage>, QuarantineError> {
        match self.query(group, QuarantineQuery::Messages { mailbox, after, limit }).await? {
            QuarantineReply::Messages(messages) => Ok(messages),
            _ => Err(unexpected()),
        }
    }

    /// The counters of a mailbox; `None` if nothing was ever held for it.
    pub(crate) async fn state(
        &self,
        mailbox: &MailboxRecord,
    ) -> Result<Option<QuarantineState>, QuarantineError> {
        let query = QuarantineQuery::States { from: mailbox.id, limit: 1 };
        match self.query(Groups::group(mailbox.partition), query).await? {
            QuarantineReply::States(states) => {
                Ok(states.into_iter().find(|state| state.mailbox == mailbox.id))
            }
            _ => Err(unexpected()),
        }
    }

    /// One page of a partition's counters; empty after the last.
    pub(crate) async fn states(
        &self,
        group: GroupId,
        from: MailboxId,
    ) -> Result<Vec<QuarantineState>, QuarantineError> {
        match self.query(group, QuarantineQuery::States { from, limit: MAX_QUARANTINE_BATCH }).await? {
            QuarantineReply::States(states) => Ok(states),
            _ => Err(unexpected()),
        }
    }

    async fn query(
        &self,
        group: GroupId,
        query: QuarantineQuery,
    ) -> Result<QuarantineReply, QuarantineError> {
        self.check_level()?;
        match self.groups.query(group, &Query::Quarantine(query), TIMEOUT).await? {
            Reply::Quarantine(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    /// Proposes a change. Without a command id, it is one that nobody repeats.
    pub(crate) async fn change(
        &self,
        (group, mailbox): (GroupId, MailboxId),
        command: Option<CommandId>,
        change: QuarantineChange,
        body: Bytes,
    ) -> Result<Applied, QuarantineError> {
        self.check_level()?;
        let command = command.unwrap_or_else(groups::random_command);
        Ok(self.groups.propose(group, command, Op::Quarantine { mailbox, change }, body, TIMEOUT).await?)
    }

    fn check_level(&self) -> Result<(), QuarantineError> {
        if hold::is_available(&self.groups) {
            Ok(())
        } else {
            Err(QuarantineError::Unavailable(hold::unavailable()))
        }
    }
}

/// Where the quarantine of a mailbox is.
pub(crate) fn location(mailbox: &MailboxRecord) -> (GroupId, MailboxId) {
    (Groups::group(mailbox.partition), mailbox.id)
}

fn unexpected() -> QuarantineError {
    QuarantineError::Unavailable("the partition returned an unexpected response".to_owned())
}
