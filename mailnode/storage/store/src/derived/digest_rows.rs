//! One stored digest of many messages in a single buffer, for sorting, threading and header searches.
//!
//! The query travels between nodes under a format byte of its own. It computes nothing: the rows end before the first
//! message that is gone or lacks the digest, and the caller continues with [`Query::Messages`](crate::Query::Messages).

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    FolderId, MailboxId, ModSeq, Store, StoreError, Timestamp, Uid, body_store::body_table::Body,
    database::records, derived::digests, keys, mailboxes::message_reader::lookup, query_kind::QueryKind,
};

/// First byte of the query and of its reply.
const FORMAT: u8 = QueryKind::DigestRows as u8;
/// A reply ends with the row that reaches this size.
const MAX_REPLY_BYTES: usize = 512 << 10;

/// Asks for [`DigestRows`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestRowsQuery {
    /// The mailbox that holds the folder.
    pub mailbox: MailboxId,
    /// The folder.
    pub folder: FolderId,
    /// Ascending.
    pub uids: Vec<Uid>,
    /// Without one, the rows have empty digests. THREADIDs are not corrected for joined threads.
    pub kind: Option<u8>,
}

impl DigestRowsQuery {
    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}

/// A row for each of the first messages of a query.
#[derive(Debug, Clone, Default)]
pub struct DigestRows(Bytes);

impl DigestRows {
    /// There are none if the query failed, or if the node does not support it.
    pub fn from_reply(reply: &Bytes) -> Self {
        if reply.starts_with(&[FORMAT]) { Self(reply.slice(1..)) } else { Self::default() }
    }

    /// The internal date, the size and the digest of each message.
    pub fn iter(&self) -> impl Iterator<Item = (Timestamp, u32, &[u8])> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (date, after) = rest.split_first_chunk()?;
            let (size, after) = after.split_first_chunk()?;
            let (len, after) = after.split_first_chunk()?;
            let (digest, after) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
            rest = after;
            Some((Timestamp(i64::from_le_bytes(*date)), u32::from_le_bytes(*size), digest))
        })
    }
}

impl Store {
    pub(crate) fn digest_rows(&self, group: u32, query: &DigestRowsQuery) -> Result<Bytes, StoreError> {
        let DigestRowsQuery { mailbox, folder, ref uids, kind } = *query;
        let mut reply = vec![FORMAT];
        let (Some(view), Some(kinds)) = (self.view(group)?, self.0.digests.get()) else {
            return Ok(reply.into());
        };
        // Digests first, so that no record is read for a row that does not fit. The records then fill the gaps.
        let mut starts = Vec::with_capacity(uids.len());
        let mut add = |digest: &[u8]| {
            starts.push(reply.len());
            reply.extend_from_slice(&[0; 12]);
            reply.extend_from_slice(&(digest.len() as u32).to_le_bytes());
            reply.extend_from_slice(digest);
            if reply.len() < MAX_REPLY_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        if let Some(kind) = kind {
            let versions = digests::usable(&**kinds);
            lookup(&view, &digests::prefix(mailbox, folder, kinds.family(kind)), uids, |_, value| {
                let found = digests::entries(value.unwrap_or_default(), versions.clone())
                    .find(|entry| entry.0 == kind);
                Ok(found.map_or(ControlFlow::Break(()), |(_, digest)| add(digest)))
            })?;
        } else {
            let _ = uids.iter().try_for_each(|_| add(&[]));
        }
        let mut filled = 0;
        lookup(&view, &keys::folder(keys::MESSAGE, mailbox, folder), &uids[..starts.len()], |_, value| {
            let Some(value) = value else { return Ok(ControlFlow::Break(())) };
            // The start of a `Message`.
            let (body, _, date): (Body, ModSeq, Timestamp) = records::decode(value)?;
            let row = &mut reply[starts[filled]..];
            row[..8].copy_from_slice(&date.0.to_le_bytes());
            row[8..12].copy_from_slice(&body.len.to_le_bytes());
            filled += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        reply.truncate(starts.get(filled).copied().unwrap_or(reply.len()));
        Ok(reply.into())
    }
}
