//! Adds several messages atomically, or one in place of another. RFC 3502, RFC 8508.
//!
//! Each body is replicated ahead as an upload, which no folder shows. One command then turns all uploads into messages.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_store::{
    Applied, Flags, MAILBOX_DATA_LEVEL, MAX_APPENDED, MessageKey, Op, ReplyLink, Rights, StagedMessage,
    Timestamp, Uid, UidValidity, UploadId, thread_link,
};

use super::{FolderKey, Mailbox, MailboxError, WRITE_TIMEOUT, command_error, place::Place, unexpected};
use crate::groups;

/// Bodies that are replicated at a time.
const STAGED_AT_ONCE: usize = 32;

/// A message to add.
#[derive(Debug, Clone)]
pub struct NewMessage {
    /// Initial flags. Those that the user may not set are left out.
    pub flags: Flags,
    /// The internal date; `None` for the current time.
    pub date: Option<Timestamp>,
    /// The message.
    pub body: Bytes,
}

/// Messages that appear in their folder together. Dropping it without a commit discards them.
pub struct AppendTransaction<'a> {
    mailbox: &'a Mailbox,
    /// As the user named it.
    folder: String,
    /// The bodies are staged in its partition, even if the mailbox leaves that before the commit.
    place: Place,
    staged: Vec<StagedMessage>,
    replies: Vec<ReplyLink>,
}

impl Mailbox {
    /// Starts to add messages to a folder. Unavailable below [`MAILBOX_DATA_LEVEL`].
    pub async fn begin_append(&self, folder: &str) -> Result<AppendTransaction<'_>, MailboxError> {
        let (place, name) = self.named(folder, Rights::INSERT).await?;
        self.folder_info(place.group, place.mailbox, name).await?;
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(MailboxError::Unavailable);
        }
        Ok(AppendTransaction::new(self, folder, place))
    }

    /// Adds a message to the folder `to` and expunges the message `uid` of `folder`. Returns UIDVALIDITY and UID.
    ///
    /// Within one mailbox this is atomic, and only the difference counts against the quota. Between two mailboxes, and
    /// below [`MAILBOX_DATA_LEVEL`], the new message is stored first, so a failure may leave both but never neither.
    pub async fn replace(
        &self,
        folder: FolderKey,
        uid: Uid,
        to: &str,
        message: NewMessage,
    ) -> Result<(UidValidity, Uid), MailboxError> {
        // RFC 8508 4.1.
        let (source, folder) =
            self.place(folder, Rights::READ | Rights::DELETE_MESSAGES | Rights::EXPUNGE).await?;
        let (place, name) = self.named(to, Rights::INSERT).await?;
        if source.mailbox != place.mailbox || self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            let uid_validity = self.folder_by_id(&source, folder).await?.uid_validity;
            let appended = self.append_in(&place, name, message.flags, message.date, message.body).await?;
            self.discard(&source, (folder, uid_validity), &[uid]).await?;
            return Ok(appended);
        }
        let mut transaction = AppendTransaction::new(self, to, place);
        transaction.stage(vec![message]).await?;
        transaction.commit_replacing(Some(MessageKey { folder, uid })).await
    }
}

impl<'a> AppendTransaction<'a> {
    fn new(mailbox: &'a Mailbox, folder: &str, mut place: Place) -> Self {
        place.group = mailbox.groups.partition_of(place.mailbox, place.group);
        Self { mailbox, folder: folder.to_owned(), place, staged: Vec::new(), replies: Vec::new() }
    }

    /// Replicates the bodies of further messages, up to [`MAX_APPENDED`] in all. After a failure, drop the transaction.
    pub async fn stage(&mut self, messages: Vec<NewMessage>) -> Result<(), MailboxError> {
        if self.staged.len() + messages.len() > MAX_APPENDED {
            return Err(MailboxError::Cannot(format!(
                "at most {MAX_APPENDED} messages can be added at once"
            )));
        }
        let (mailbox, group) = (self.mailbox, self.place.group);
        mailbox.room_for_mail(group)?;
        let mut uploads = Vec::with_capacity(messages.len());
        for NewMessage { flags, date, body } in messages {
            let (upload, internal_date) = (UploadId(rand::random()), date.unwrap_or_else(groups::now));
            self.staged.push(StagedMessage {
                upload,
                flags: self.place.rights.permitted(flags),
                internal_date,
            });
            self.replies.extend(thread_link(&body));
            uploads.push(mailbox.propose_in(group, Op::Chunk { upload, number: 0 }, body));
        }
        let uploaded =
            futures::stream::iter(uploads).buffer_unordered(STAGED_AT_ONCE).try_collect::<Vec<_>>();
        // A chunk is refused only while too many others wait.
        uploaded.await.map(drop).map_err(|_| MailboxError::Unavailable)
    }

    /// Adds all staged messages or none. Returns UIDVALIDITY and the first of their consecutive UIDs.
    pub async fn commit(&mut self) -> Result<(UidValidity, Uid), MailboxError> {
        self.commit_replacing(None).await
    }

    async fn commit_replacing(
        &mut self,
        replaces: Option<MessageKey>,
    ) -> Result<(UidValidity, Uid), MailboxError> {
        // Rights may have been revoked since the transaction began.
        let (place, folder) = self.mailbox.named(&self.folder, Rights::INSERT).await?;
        if place.mailbox != self.place.mailbox {
            return Err(MailboxError::NonExistent);
        }
        let op = Op::AppendMessages {
            mailbox: place.mailbox,
            folder: folder.to_owned(),
            messages: self.staged.clone(),
            replaces,
            quota: self.mailbox.quota_of(&place)?,
        };
        self.mailbox.record()?;
        let (group, id, replies) = (self.place.group, groups::random_command(), self.replies.clone());
        let applied = self
            .mailbox
            .groups
            .execute_with_replies(group, id, op.into(), Bytes::new(), replies, WRITE_TIMEOUT)
            .await;
        let Applied::Appended { uid_validity, uid, .. } =
            applied.map_err(|failure| command_error(group, failure))?
        else {
            return unexpected("AppendMessages");
        };
        self.staged.clear();
        self.replies.clear();
        Ok((uid_validity, uid))
    }
}

impl Drop for AppendTransaction<'_> {
    fn drop(&mut self) {
        let uploads = self.staged.iter().map(|message| message.upload).collect();
        self.mailbox.groups.drop_uploads(self.place.group, uploads);
    }
}
