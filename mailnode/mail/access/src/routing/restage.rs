//! Copies the bodies that were staged for a command to the partition that its mailbox has moved to.
//!
//! The proposer no longer has them in memory, so they are read back, one chunk at a time.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use quorumail_consensus::GroupId;
use quorumail_store::{BodyQuery, BodyReply, Op, UploadId};

use super::Route;
use crate::groups::{self, CHUNK_BYTES, CommandFailure, Groups};

/// Bodies that are copied at a time, each with one chunk in memory.
const COPIES_AT_ONCE: usize = 8;
const CHUNK_LEN: u32 = CHUNK_BYTES as u32;
/// For dropping uploads that are no longer needed.
const DROP_TIMEOUT: Duration = Duration::from_secs(20);

impl Route<'_> {
    /// Stages the uploads of the group `from` in this route's group, under the same ids.
    ///
    /// One that is missing is skipped. Either an earlier attempt of the command has taken it, and the target remembers
    /// the outcome, or the target refuses the command as incomplete.
    pub(super) fn restage(
        &self,
        from: GroupId,
        uploads: Vec<UploadId>,
    ) -> BoxFuture<'_, Result<(), CommandFailure>> {
        async move {
            let copies: Vec<_> = uploads.iter().map(|upload| self.copy_upload(from, *upload)).collect();
            let copied = futures::stream::iter(copies).buffer_unordered(COPIES_AT_ONCE);
            copied.try_collect::<Vec<()>>().await.map_err(CommandFailure::Unavailable)?;
            self.groups.drop_uploads(from, uploads);
            Ok(())
        }
        .boxed()
    }

    async fn copy_upload(&self, from: GroupId, upload: UploadId) -> Result<(), String> {
        let BodyReply::Located(body) = self.read(from, BodyQuery::LocateStaged(upload)).await? else {
            return Ok(());
        };
        let staged = Op::Chunk { upload, number: 0 };
        let (parts, mut chunks) = (UploadId(rand::random()), 0);
        loop {
            let range = chunks * CHUNK_LEN..(chunks + 1) * CHUNK_LEN;
            let BodyReply::Range(bytes) = self.read(from, BodyQuery::Read(body, range)).await? else {
                return Ok(());
            };
            let is_last = bytes.len() < CHUNK_BYTES;
            if is_last && chunks == 0 {
                return self.write(staged, bytes).await;
            }
            if !bytes.is_empty() {
                self.write(Op::Chunk { upload: parts, number: chunks }, bytes).await?;
                chunks += 1;
            }
            if is_last {
                let op = Op::WithUpload { upload: parts, chunks, op: Box::new(staged) };
                return self.write(op, Bytes::new()).await;
            }
        }
    }

    async fn read(&self, from: GroupId, query: BodyQuery) -> Result<BodyReply, String> {
        let reply = self.groups.query_bytes(from, query.encode(), self.left()).await;
        match BodyReply::decode(&reply.map_err(|error| error.to_string())?) {
            Some(BodyReply::Unreadable(reason)) => Err(reason),
            Some(reply) => Ok(reply),
            None => Err("the partition returned an unexpected response type".to_owned()),
        }
    }

    async fn write(&self, op: Op, body: Bytes) -> Result<(), String> {
        let written = self.groups.propose_in(self.group, groups::random_command(), op, body, self.left());
        written.await.map(drop).map_err(|failure| failure.to_string())
    }
}

impl Groups {
    /// Drops uploads that no command will take, in the background. If that fails, the janitor drops them after an hour.
    pub(crate) fn drop_uploads(&self, group: GroupId, uploads: Vec<UploadId>) {
        if let (false, Ok(runtime)) = (uploads.is_empty(), tokio::runtime::Handle::try_current()) {
            let command = self.command(groups::random_command(), Op::DropUploads(uploads), Bytes::new());
            let (command, consensus) = (command.encode_at(self.consensus.level()), self.consensus.clone());
            let command = quorumail_store::Proposal::with_proposer(command, self.proposer.id());
            runtime.spawn(async move { drop(consensus.propose(group, command, DROP_TIMEOUT).await) });
        }
    }
}
