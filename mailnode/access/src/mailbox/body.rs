//! Reads the body of a message in ranges.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_store::{BodyId, BodyQuery, BodyReply, Octets, Rights, Uid, UploadId};

use super::{FolderKey, Mailbox, MailboxError, READ_TIMEOUT, unexpected};
use crate::groups::Groups;

/// The body of one message. It stays readable when the message is moved, or is expunged but kept as deleted mail.
pub struct Body(Source);

enum Source {
    Stored {
        groups: Arc<Groups>,
        group: GroupId,
        id: BodyId,
    },
    /// During an upgrade: the partition is served by a node that can only return whole messages.
    Loaded(Bytes),
}

impl Mailbox {
    /// The body of a message; `None` if the message is gone.
    pub async fn body(&self, folder: FolderKey, uid: Uid) -> Result<Option<Body>, MailboxError> {
        self.record()?;
        let (place, id) = self.place(folder, Rights::READ).await?;
        let source = match query(&self.groups, place.group, BodyQuery::Locate(place.mailbox, id, uid)).await?
        {
            Some(BodyReply::Located(id)) => {
                Some(Source::Stored { groups: Arc::clone(&self.groups), group: place.group, id })
            }
            Some(BodyReply::Gone) => None,
            Some(_) => return unexpected("Locate"),
            None => {
                let mut found = self.messages(folder, &[uid], Octets::Whole, Vec::new()).await?;
                found.pop().flatten().map(|found| Source::Loaded(found.octets))
            }
        };
        Ok(source.map(Body))
    }

    /// The content of an upload in the user's partition, without a check of its owner.
    pub(super) async fn upload_body(&self, upload: UploadId) -> Result<Option<Body>, MailboxError> {
        match query(&self.groups, self.group, BodyQuery::LocateUpload(upload)).await? {
            Some(BodyReply::Located(id)) => {
                Ok(Some(Body(Source::Stored { groups: Arc::clone(&self.groups), group: self.group, id })))
            }
            Some(BodyReply::Gone) => Ok(None),
            _ => unexpected("LocateUpload"),
        }
    }
}

impl Body {
    pub(super) fn empty() -> Self {
        Self(Source::Loaded(Bytes::new()))
    }

    /// The bytes of `range`, as far as the body reaches; `None` if the body has been purged. Large bodies are stored in
    /// chunks of [`CHUNK_BYTES`](crate::groups::CHUNK_BYTES), and the first read of a chunk verifies all of it.
    pub async fn read(&self, range: Range<u32>) -> Result<Option<Bytes>, MailboxError> {
        match &self.0 {
            Source::Loaded(bytes) => {
                let end = bytes.len().min(range.end as usize);
                Ok(Some(bytes.slice(end.min(range.start as usize)..end)))
            }
            Source::Stored { groups, group, id } => {
                match query(groups, *group, BodyQuery::Read(*id, range)).await? {
                    Some(BodyReply::Range(bytes)) => Ok(Some(bytes)),
                    Some(BodyReply::Gone) => Ok(None),
                    Some(_) => unexpected("Read"),
                    None => Err(MailboxError::Unavailable),
                }
            }
        }
    }
}

/// `None`: the node that replied does not support the query.
async fn query(groups: &Groups, group: GroupId, query: BodyQuery) -> Result<Option<BodyReply>, MailboxError> {
    let reply = groups.query_bytes(group, query.encode(), READ_TIMEOUT).await.map_err(|error| {
        tracing::warn!(group = group.0, %error, "a mailbox read could not be completed");
        MailboxError::Unavailable
    })?;
    match BodyReply::decode(&reply) {
        Some(BodyReply::Unreadable(reason)) => {
            tracing::warn!(group = group.0, reason, "a message cannot be read");
            Err(MailboxError::Unreadable)
        }
        reply => Ok(reply),
    }
}
