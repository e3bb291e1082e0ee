//! Receives a snapshot of a group, chunk by chunk, over one or more streams.
//!
//! When a stream breaks, the chunks written so far are kept for a while, and the next stream of the same snapshot
//! resumes after them. A new stream supersedes the previous one, which may not have noticed yet that its connection is
//! dead, unless the previous one came from a leader with a higher term. Any other snapshot starts from the beginning,
//! but may [skip the bodies](super::offers) that have arrived.

use std::sync::Arc;
use std::time::Duration;

use quorumail_proto::peer::snapshot_reply::What;
use quorumail_proto::peer::{GroupReply, SnapshotChunk, SnapshotReply};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use crate::machine::SnapshotWriter;
use crate::node_core::Core;
use crate::replica::adapter::{Snapshot, SnapshotData};
use crate::replica::group::Group;
use crate::runtime::offload;
use crate::snapshots::received_state::ReceivedState;
use crate::snapshots::refill;
use crate::snapshots::snapshot_slot::{Part, Slot, discard};
use crate::transport::wire::{self, FORMAT, SnapshotHead};

/// A stream on which no chunk has come for this long is abandoned.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the chunks of a broken stream are kept; longer than a sender tries to resume.
const PARTIAL_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// The channel for a stream's replies.
pub(crate) type Replies = mpsc::Sender<Result<SnapshotReply, Status>>;

/// Why a stream stopped delivering chunks.
enum Interruption {
    Superseded,
    Stream(Status),
}

impl Interruption {
    fn status(self) -> Status {
        match self {
            Interruption::Superseded => Status::unavailable("superseded by another snapshot stream"),
            Interruption::Stream(status) => status,
        }
    }
}

/// A stream, after its first message.
pub(crate) struct Stream {
    pub(crate) head: SnapshotHead,
    /// The id of the snapshot.
    pub(crate) snapshot: u64,
    pub(crate) chunks: Streaming<SnapshotChunk>,
    pub(crate) replies: Replies,
}

impl Stream {
    /// Receives the whole stream, and reports progress to the sender.
    pub(crate) async fn receive(mut self, core: Arc<Core>, group: Arc<Group>) {
        if let Err(status) = self.take(&core, &group).await {
            tracing::debug!(group = group.id.0, %status, "snapshot stream failed");
            // This fails only if the peer has disconnected, and then it needs no reply.
            let _ = self.replies.send(Err(status)).await;
        }
    }

    async fn take(&mut self, core: &Arc<Core>, group: &Arc<Group>) -> Result<(), Status> {
        let superseded = group.incoming.begin(self.head.vote.leader_id.term)?;
        let mut slot = group.incoming.slot.lock().await;
        let mut part = match std::mem::take(&mut *slot) {
            Slot::Installed(snapshot, answer) if snapshot == self.snapshot => {
                *slot = Slot::Installed(snapshot, answer.clone());
                return self.reply(What::Installed(answer), &superseded).await.map_err(Interruption::status);
            }
            Slot::Part(part) if part.snapshot == self.snapshot => part,
            other => {
                discard(other).await;
                let (machine, id) = (core.machine.clone(), group.id);
                let writer = offload(move || machine.install(id)).await.map_err(failed)?.map_err(failed)?;
                group.incoming.expect_offers(self.snapshot, writer.as_ref());
                Part { snapshot: self.snapshot, taken: 0, writer }
            }
        };
        let interruption = loop {
            if let Err(interruption) = self.reply(What::Taken(part.taken), &superseded).await {
                break interruption;
            }
            let data = match self.next(part.taken, &superseded).await {
                Ok(data) => data,
                Err(interruption) => break interruption,
            };
            if data.is_empty() {
                let answer = install(group, &self.head, part.writer).await?;
                *slot = Slot::Installed(self.snapshot, answer.clone());
                return self.reply(What::Installed(answer), &superseded).await.map_err(Interruption::status);
            }
            let mut writer = part.writer;
            let written = offload(move || writer.write(data).map(|()| writer)).await;
            part.writer = written.map_err(failed)?.map_err(failed)?;
            part.taken += 1;
        };
        let (snapshot, taken) = (part.snapshot, part.taken);
        *slot = Slot::Part(part);
        drop(slot);
        let waits = group.clone();
        core.run_until(group.stop.clone(), async move {
            tokio::time::sleep(PARTIAL_SNAPSHOT_TIMEOUT).await;
            waits.incoming.forget(snapshot, taken).await;
        });
        Err(interruption.status())
    }

    /// The next chunk's data; empty at the end of the snapshot.
    async fn next(
        &mut self,
        number: u64,
        superseded: &CancellationToken,
    ) -> Result<bytes::Bytes, Interruption> {
        let chunk = tokio::select! {
            biased;
            () = superseded.cancelled() => return Err(Interruption::Superseded),
            chunk = timeout(STALL_TIMEOUT, self.chunks.message()) => chunk,
        };
        match chunk {
            Ok(Ok(Some(chunk))) if chunk.snapshot == self.snapshot && chunk.number == number => {
                Ok(chunk.data)
            }
            Ok(Ok(Some(_))) => {
                Err(Interruption::Stream(Status::invalid_argument("snapshot chunk out of order")))
            }
            Ok(Ok(None)) => {
                Err(Interruption::Stream(Status::unavailable("the snapshot transfer was interrupted")))
            }
            Ok(Err(status)) => Err(Interruption::Stream(status)),
            Err(_) => {
                Err(Interruption::Stream(Status::unavailable(format!("no chunk for {STALL_TIMEOUT:?}"))))
            }
        }
    }

    async fn reply(&self, what: What, superseded: &CancellationToken) -> Result<(), Interruption> {
        let reply = SnapshotReply { what: Some(what) };
        tokio::select! {
            biased;
            () = superseded.cancelled() => Err(Interruption::Superseded),
            sent = self.replies.send(Ok(reply)) => {
                sent.map_err(|_| Interruption::Stream(Status::unavailable("the sender has disconnected")))
            }
        }
    }
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::failed_precondition(error.to_string())
}

/// Passes the received snapshot to the engine, which installs it.
async fn install(
    group: &Group,
    head: &SnapshotHead,
    writer: Box<dyn SnapshotWriter>,
) -> Result<GroupReply, Status> {
    let snapshot = Snapshot {
        meta: head.meta.clone(),
        snapshot: SnapshotData::Received(ReceivedState::new(writer), head.level, head.layout.clone()),
    };
    let response = match head.vote.is_committed() {
        true => group.raft.install_full_snapshot(head.vote, snapshot).await.map_err(failed)?,
        false => refill::install(group, head.vote, snapshot).await.map_err(failed)?,
    };
    Ok(GroupReply { format: FORMAT, payload: wire::encode(&response) })
}
