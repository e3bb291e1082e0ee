//! Reads the body of a message in ranges.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use quorumail_consensus::GroupId;
use quorumail_store::{BodyId, BodyQuery, BodyReply, FolderId, MailboxId, Octets, Rights, Uid, UploadId};

use super::{FolderKey, Mailbox, MailboxError, READ_TIMEOUT, unexpected};
use crate::groups::{Groups, QueryFailure};

/// The body of one message. It stays readable when the message is moved, or is expunged but kept as deleted mail, and
/// also when its mailbox moves to another partition while the message stays in its folder.
pub struct Body(Source);

enum Source {
    Stored(StoredBody),
    /// During an upgrade: the partition is served by a node that can only return whole messages.
    Loaded(Bytes),
}

struct StoredBody {
    groups: Arc<Groups>,
    /// A body's id is valid in one partition only.
    location: Mutex<(GroupId, BodyId)>,
    /// `None` for an upload, which never moves.
    message: Option<MessageAddress>,
}

type MessageAddress = (MailboxId, FolderId, Uid);

impl Mailbox {
    /// The body of a message; `None` if the message is gone.
    pub async fn body(&self, folder: FolderKey, uid: Uid) -> Result<Option<Body>, MailboxError> {
        self.record()?;
        let (place, id) = self.place(folder, Rights::READ).await?;
        let message = (place.mailbox, id, uid);
        match locate(&self.groups, place.group, message).await? {
            (group, Some(BodyReply::Located(id))) => Ok(Some(self.stored_body(group, id, Some(message)))),
            (_, Some(BodyReply::Gone)) => Ok(None),
            (_, Some(_)) => unexpected("Locate"),
            (_, None) => {
                let mut found = self.messages(folder, &[uid], Octets::Whole, Vec::new()).await?;
                Ok(found.pop().flatten().map(|found| Body(Source::Loaded(found.octets))))
            }
        }
    }

    /// The content of an upload in the user's home partition, without a check of its owner.
    pub(super) async fn upload_body(&self, upload: UploadId) -> Result<Option<Body>, MailboxError> {
        let home = self.home()?;
        match query(&self.groups, home, BodyQuery::LocateUpload(upload)).await? {
            Some(BodyReply::Located(id)) => Ok(Some(self.stored_body(home, id, None))),
            Some(BodyReply::Gone) => Ok(None),
            _ => unexpected("LocateUpload"),
        }
    }

    fn stored_body(&self, group: GroupId, id: BodyId, message: Option<MessageAddress>) -> Body {
        let (groups, location) = (Arc::clone(&self.groups), Mutex::new((group, id)));
        Body(Source::Stored(StoredBody { groups, location, message }))
    }
}

impl Body {
    pub(super) fn empty() -> Self {
        Self(Source::Loaded(Bytes::new()))
    }

    /// The bytes of `range`, as far as the body reaches; `None` if the body has been purged. Large bodies are stored in
    /// chunks of [`CHUNK_BYTES`](crate::groups::CHUNK_BYTES), and the first read of a chunk verifies all of it.
    pub async fn read(&self, range: Range<u32>) -> Result<Option<Bytes>, MailboxError> {
        let stored = match &self.0 {
            Source::Loaded(bytes) => {
                let end = bytes.len().min(range.end as usize);
                return Ok(Some(bytes.slice(end.min(range.start as usize)..end)));
            }
            Source::Stored(stored) => stored,
        };
        // Each further round follows a complete move of the mailbox.
        loop {
            let (group, id) = *stored.location.lock();
            match query(&stored.groups, group, BodyQuery::Read(id, range.clone())).await? {
                Some(BodyReply::Range(bytes)) => return Ok(Some(bytes)),
                Some(BodyReply::Gone) => {}
                Some(_) => return unexpected("Read"),
                None => return Err(MailboxError::Unavailable),
            }
            let Some(message) = stored.message else { return Ok(None) };
            match locate(&stored.groups, group, message).boxed().await? {
                (new_group, Some(BodyReply::Located(new_id))) if (new_group, new_id) != (group, id) => {
                    *stored.location.lock() = (new_group, new_id);
                }
                _ => return Ok(None),
            }
        }
    }
}

/// The partition that serves the message's mailbox, and its reply as for [`query`].
async fn locate(
    groups: &Groups,
    known: GroupId,
    (mailbox, folder, uid): MessageAddress,
) -> Result<(GroupId, Option<BodyReply>), MailboxError> {
    let query = BodyQuery::Locate(mailbox, folder, uid).encode();
    let reply = groups.query_mailbox((known, mailbox), query, READ_TIMEOUT).await;
    let (group, reply) = reply.map_err(|error| unavailable(known, &error))?;
    Ok((group, decode(group, &reply)?))
}

/// `None`: the node that replied does not support the query.
async fn query(groups: &Groups, group: GroupId, query: BodyQuery) -> Result<Option<BodyReply>, MailboxError> {
    let reply = groups.query_bytes(group, query.encode(), READ_TIMEOUT).await;
    decode(group, &reply.map_err(|error| unavailable(group, &error))?)
}

fn unavailable(group: GroupId, error: &QueryFailure) -> MailboxError {
    tracing::warn!(group = group.0, %error, "a mailbox read could not be completed");
    MailboxError::Unavailable
}

fn decode(group: GroupId, reply: &Bytes) -> Result<Option<BodyReply>, MailboxError> {
    match BodyReply::decode(reply) {
        Some(BodyReply::Unreadable(reason)) => {
            tracing::warn!(group = group.0, reason, "a message cannot be read");
            Err(MailboxError::Unreadable)
        }
        reply => Ok(reply),
    }
}
