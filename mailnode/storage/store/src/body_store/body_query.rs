//! Reads a body in ranges, so that a large message need not be in memory as a whole.
//!
//! These queries travel between nodes like a [`Query`](crate::Query), under a format byte of their own. A node that
//! does not know the format replies with [`Reply::Unreadable`](crate::Reply::Unreadable), which [`BodyReply::decode`]
//! reports as unsupported.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    BodyId, FolderId, MailboxId, Store, StoreError, Uid, UploadId,
    body_store::{body_table, chunks},
    database::{
        records::{self, Message},
        txn::View,
    },
    keys,
    query_kind::QueryKind,
};

/// First byte of these queries and their replies; far above the formats of `Query` and `Reply`.
const FORMAT: u8 = QueryKind::Body as u8;
/// Follows a query whose read checks hashes.
const CHECKED: &[u8] = &[1];
const LOCATED: u8 = 0;
const RANGE: u8 = 1;
const GONE: u8 = 2;
const UNREADABLE: u8 = 3;

/// A query about one body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BodyQuery {
    /// The body of a message. Its id is the same on all replicas, and stays valid when the message is moved, or is
    /// expunged but kept as deleted mail.
    Locate(MailboxId, FolderId, Uid),
    /// A range of bytes. Only the records that overlap it are read, or only blocks of them, and checksums are verified.
    Read(BodyId, Range<u32>),
    /// The body of an upload that [`Op::KeepUpload`](crate::Op::KeepUpload) keeps.
    LocateUpload(UploadId),
    /// The body that was staged as the one [`Op::Chunk`](crate::Op::Chunk) of an upload, until a command takes it.
    LocateStaged(UploadId),
}

/// The reply to a [`BodyQuery`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyReply {
    /// The message's body.
    Located(BodyId),
    /// The bytes of the range, as far as the body reaches.
    Range(Bytes),
    /// The message or the body does not exist any more.
    Gone,
    /// Why it cannot be read.
    Unreadable(String),
}

impl BodyQuery {
    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::append(vec![FORMAT], self).into()
    }

    /// Like [`BodyQuery::encode`], for a read that must check the body's hash. Older versions ignore the request.
    pub fn encode_checked(&self) -> Bytes {
        [&self.encode()[..], CHECKED].concat().into()
    }

    /// The query, and whether it checks hashes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, bool)> {
        let (query, rest) = postcard::take_from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        Some((query, rest == CHECKED))
    }
}

impl BodyReply {
    /// Reads a reply without copying it. `None`: the node that replied does not support these queries.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        match &bytes[..] {
            [FORMAT, LOCATED, id @ ..] => {
                Some(Self::Located(BodyId(u64::from_le_bytes(id.try_into().ok()?))))
            }
            [FORMAT, RANGE, range @ ..] => Some(Self::Range(bytes.slice_ref(range))),
            [FORMAT, GONE] => Some(Self::Gone),
            [FORMAT, UNREADABLE, reason @ ..] => {
                Some(Self::Unreadable(String::from_utf8_lossy(reason).into()))
            }
            _ => None,
        }
    }
}

fn reply(kind: u8, content: &[u8]) -> Vec<u8> {
    [&[FORMAT, kind], content].concat()
}

impl Store {
    /// The encoded reply, or a remote miss. Blocks on disk.
    pub(crate) fn query_body(
        &self,
        group: u32,
        query: &BodyQuery,
        is_checked: bool,
    ) -> Result<Bytes, StoreError> {
        let _reading = self.0.readers.enter();
        let answer = || {
            let Some(view) = self.view(group)? else { return Ok(None) };
            match query {
                BodyQuery::Locate(mailbox, folder, uid) => {
                    let Some(value) = view.get(&keys::message(*mailbox, *folder, *uid))? else {
                        return Ok(None);
                    };
                    Ok(Some(reply(LOCATED, &records::decode::<Message>(&value)?.body.id.0.to_le_bytes())))
                }
                BodyQuery::LocateUpload(upload) => {
                    Ok(chunks::kept_body(&view, *upload)?.map(|body| reply(LOCATED, &body.0.to_le_bytes())))
                }
                BodyQuery::LocateStaged(upload) => {
                    Ok(chunks::staged_body(&view, *upload)?.map(|body| reply(LOCATED, &body.0.to_le_bytes())))
                }
                BodyQuery::Read(body, range) => self.read_range(&view, group, *body, range, is_checked),
            }
        };
        match answer() {
            Ok(Some(encoded)) => Ok(encoded.into()),
            Ok(None) => Ok(reply(GONE, &[]).into()),
            Err(error) if error.is_remote_miss() => Err(error),
            Err(error) => {
                tracing::error!(group, %error, "failed to read a body");
                Ok(reply(UNREADABLE, error.to_string().as_bytes()).into())
            }
        }
    }

    fn read_range(
        &self,
        view: &impl View,
        group: u32,
        body: BodyId,
        range: &Range<u32>,
        is_checked: bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let Some(entry) = body_table::find(view, body)? else { return Ok(None) };
        let end = range.end.min(entry.state.len);
        let mut encoded = reply(RANGE, &[]);
        encoded.reserve_exact(end.saturating_sub(range.start) as usize);
        let (reads, pieces) = (self.reads(group), body_table::pieces(view, body, entry, range.start..end)?);
        for piece in &pieces {
            let read = match piece.place {
                Some(place) if is_checked => self
                    .checked_reads(group)
                    .read_hashed(piece.id, place, piece.hash, Some(piece.range.end))
                    .map(|prefix| prefix.slice(prefix.len().min(piece.range.start as usize)..)),
                Some(place) => reads.read_range(piece.id, place, piece.range.clone()),
                None => reads.read_remote(view, piece, &pieces)?,
            };
            encoded.extend_from_slice(&read.map_err(StoreError::Bodies)?);
        }
        Ok(Some(encoded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Query, Reply};

    #[test]
    fn a_node_without_body_queries_is_recognised_by_its_reply() {
        let query = BodyQuery::Read(BodyId(7), 1..2);
        assert_eq!(BodyQuery::decode(&query.encode()), Some((query.clone(), false)));
        assert_eq!(BodyQuery::decode(&query.encode_checked()), Some((query.clone(), true)));
        let refusal = Reply::Unreadable(Query::decode(&query.encode()).unwrap_err().to_string());
        assert_eq!(BodyReply::decode(&refusal.encode()), None);
        assert_eq!(BodyQuery::decode(&Query::QueueCounts.encode()), None);
    }
}
