//! Proposes a message that several recipients get, so that each partition stores their common bytes once.
//!
//! Every recipient keeps its own command and command id, so quota, refusals and deduplication work as for any other
//! message. What this node remembers only saves uploads: a partition that lacks the bytes refuses the command without
//! remembering it, and gets them again.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_consensus::GroupId;
use quorumail_message::headers;
use quorumail_store::{
    Applied, CommandId, ContentHash, MAILBOX_DATA_LEVEL, Op, Refusal, ReplyLink, SharedBody, thread_link,
};
use tokio::time::Instant;

use crate::{
    groups::{CHUNK_BYTES, CommandFailure, Groups},
    routing::Route,
};

/// Fewer common bytes are not worth an additional command for each partition and index entry for each recipient.
const MIN_SHARED_BYTES: usize = 4096;
/// More bytes are hashed off the async threads.
const MAX_INLINE_HASH_BYTES: usize = 64 << 10;
/// Pairs of partition and hash that a node remembers.
const MAX_UPLOADS: usize = 1024;

/// How often some shared bytes were uploaded to a partition. Locked during an upload, so that other recipients wait.
type UploadCount = Arc<tokio::sync::Mutex<u64>>;

/// The shared bytes that this node used most recently, oldest first.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<VecDeque<((GroupId, ContentHash), UploadCount)>>);

impl Uploads {
    fn count(&self, key: (GroupId, ContentHash)) -> UploadCount {
        let mut recent = self.0.lock();
        let known = recent.iter().rposition(|(other, _)| *other == key).and_then(|at| recent.remove(at));
        let count = known.map(|(_, count)| count).unwrap_or_default();
        if recent.len() == MAX_UPLOADS {
            recent.pop_front();
        }
        recent.push_back((key, count.clone()));
        count
    }
}

/// The length of the header fields that may differ between recipients. Delivery and mailing lists add theirs above the
/// first Received field. Only the saving depends on that, because the rest is identified by its hash.
fn own_len(message: &[u8]) -> usize {
    headers::fields(message).take_while(|field| !field.is("Received")).map(|field| field.raw.len()).sum()
}

async fn hash(bytes: Bytes) -> Result<ContentHash, CommandFailure> {
    let is_short = bytes.len() <= MAX_INLINE_HASH_BYTES;
    let compute = move || ContentHash(*blake3::hash(&bytes).as_bytes());
    if is_short {
        return Ok(compute());
    }
    tokio::task::spawn_blocking(compute).await.map_err(|error| CommandFailure::Unavailable(error.to_string()))
}

impl Groups {
    /// Like [`Groups::propose`], for an [`Op::Append`] or a quarantine hold of a message that other mailboxes in the
    /// partition probably get too.
    pub async fn propose_shared(
        &self,
        group: GroupId,
        id: CommandId,
        op: Op,
        message: Bytes,
        within: Duration,
    ) -> Result<Applied, CommandFailure> {
        let split = own_len(&message);
        let (own, common) = (message.slice(..split), message.slice(split..));
        let is_worthwhile = common.len() >= MIN_SHARED_BYTES && split <= CHUNK_BYTES;
        let len = match u32::try_from(common.len()) {
            Ok(len) if is_worthwhile && self.consensus.level() >= MAILBOX_DATA_LEVEL => len,
            _ => return self.propose(group, id, op, message, within).await,
        };
        let mut route = Route::new(self, op.mailbox(), group, within);
        let hash = hash(common.clone()).await?;
        let shared = SharedBody { hash, len, upload: None, chunks: 0 };
        let reply = thread_link(&message);
        loop {
            let outcome = self.propose_parts(&route, id, &op, shared, (&own, &common), reply).await;
            if !route.must_repeat(&outcome) {
                return outcome;
            }
            route.follow().await.map_err(CommandFailure::Unavailable)?;
        }
    }

    /// One attempt in the route's partition, which gets the common bytes unless it has them.
    async fn propose_parts(
        &self,
        route: &Route<'_>,
        id: CommandId,
        op: &Op,
        shared: SharedBody,
        (own, common): (&Bytes, &Bytes),
        reply: Option<ReplyLink>,
    ) -> Result<Applied, CommandFailure> {
        let (group, deadline) = (route.group, Instant::now() + route.left());
        let propose = |upload, chunks| {
            let shared = SharedBody { upload, chunks, ..shared };
            let op = Op::WithSharedBody { shared, op: Box::new(op.clone()) };
            let mut command = self.proposal(id, op.into(), own.clone());
            command.replies.extend(reply);
            async move { self.send(group, &command, route.left()).await }
        };
        let count = self.uploads.count((group, shared.hash));
        let mut tried = 0;
        // Each further round follows an upload by another recipient, and the deadline ends them.
        let mut uploads = loop {
            let uploads = tokio::time::timeout_at(deadline, count.lock()).await;
            let uploads = uploads
                .map_err(|_| CommandFailure::Unavailable("timed out waiting for an upload".to_owned()))?;
            if *uploads == tried {
                break uploads;
            }
            tried = *uploads;
            drop(uploads);
            match propose(None, 0).await {
                Err(CommandFailure::Refused(Refusal::Incomplete)) => {}
                outcome => return outcome,
            }
        };
        let (upload, chunks) = self.upload_chunks(group, common, route.left()).await?;
        *uploads += 1;
        match propose(Some(upload), chunks).await {
            Err(CommandFailure::Refused(refusal @ Refusal::Incomplete)) => {
                Err(CommandFailure::Unavailable(refusal.to_string()))
            }
            outcome => {
                if route.must_repeat(&outcome) {
                    self.drop_uploads(group, vec![upload]);
                }
                outcome
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_bytes_start_at_the_first_received_field_or_after_the_header() {
        let own = "Return-Path: <a@x.org>\r\nDKIM-Signature: v=1;\r\n b=abc\r\n";
        for common in
            ["Received: by x\r\nSubject: s\r\nReceived: by y\r\n\r\ntext", "\r\nReceived: in the text", ""]
        {
            assert_eq!(own_len(format!("{own}{common}").as_bytes()), own.len(), "{common:?}");
        }
    }

    #[test]
    fn a_node_remembers_a_bounded_number_of_uploads_and_keeps_those_in_use() {
        let uploads = Uploads::default();
        let key = |group| (GroupId(group), ContentHash([7; 32]));
        let (in_use, unused) = (uploads.count(key(0)), uploads.count(key(1)));
        for group in 2..2 * MAX_UPLOADS as u32 {
            uploads.count(key(group));
            assert!(Arc::ptr_eq(&uploads.count(key(0)), &in_use));
        }
        assert!(!Arc::ptr_eq(&uploads.count(key(1)), &unused));
        assert_eq!(uploads.0.lock().len(), MAX_UPLOADS);
    }
}
