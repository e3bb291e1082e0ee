//! Adds several messages in one command, optionally in place of an old one. RFC 3502, RFC 8508.

use std::ops::ControlFlow;

use crate::{
    Applied, FolderId, MAX_APPENDED, MailboxId, Quota, Refusal, StagedMessage, StoreError, Uid, Usage,
    body_store::chunks,
    database::{
        records::{self, Message},
        txn::View,
    },
    error::Stop,
    keys,
    mailboxes::{folders::Mailbox, messages::Fate},
};

impl Mailbox<'_, '_> {
    /// Applies [`Op::AppendMessages`](crate::Op::AppendMessages).
    pub(crate) fn append_messages(
        &mut self,
        folder: &str,
        messages: Vec<StagedMessage>,
        replaced: Option<(FolderId, Uid)>,
        quota: Quota,
    ) -> Result<Applied, Stop> {
        let invalid = || Refusal::Invalid(format!("one command appends 1 to {MAX_APPENDED} messages"));
        if messages.len() > MAX_APPENDED {
            return Err(invalid().into());
        }
        let before = self.head.usage();
        let mut first = None;
        for StagedMessage { upload, flags, internal_date } in messages {
            let arrived = chunks::take_first(self.txn, upload)?;
            let appended = self.append(folder, &flags, internal_date, Quota::default(), arrived)?;
            first.get_or_insert(appended);
        }
        if let Some((folder, uid)) = replaced {
            let gone = || Refusal::Conflict("the message to replace no longer exists".to_owned());
            let message = self.message(folder, uid)?.ok_or_else(gone)?;
            let folder = self.folder(folder)?;
            self.take_out(folder, &[(uid, message)], Fate::Deleted)?;
        }
        // RFC 8508 3.4: only the net growth counts. A refusal rolls the whole command back.
        self.check_growth(quota, before)?;
        Ok(first.ok_or_else(invalid)?)
    }
}

/// The answer to [`Query::MarkedDeleted`](crate::Query::MarkedDeleted).
pub(crate) fn marked_deleted(
    view: &impl View,
    mailbox: MailboxId,
    folder: FolderId,
) -> Result<Usage, StoreError> {
    let prefix = keys::folder(keys::MARKED, mailbox, folder);
    let mut usage = Usage::default();
    view.scan(&prefix, &prefix, &mut |key, _| {
        let damaged = || StoreError::Damaged("a mark points to no message");
        let uid = keys::last_uid(key).ok_or_else(damaged)?;
        let value = view.get(&keys::message(mailbox, folder, uid))?.ok_or_else(damaged)?;
        usage.bytes += u64::from(records::decode::<Message>(&value)?.body.len);
        usage.messages += 1;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(usage)
}
