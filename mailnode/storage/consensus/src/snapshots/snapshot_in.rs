//! Receives a snapshot of a group, chunk by chunk, over one or more streams.
//!
//! When a stream breaks, the chunks written so far are kept for a while, and the next stream of the same snapshot
//! resumes after them. A new stream supersedes the previous one, which may not have noticed yet that its connection is
//! dead, unless the previous one came from a leader with a higher term. Any other snapshot starts from the beginning.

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
use crate::snapshots::snapshot_slot::{Part, Slot, discard};
use crate::transport::wire::{self, FORMAT, SnapshotHead};

/// A stream on which no chunk has come for so long is given up.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long what a broken stream has brought is kept; longer than a sender tries to go on.
const PARTIAL_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// Where the answers to a stream go.
pub(crate) type Replies = mpsc::Sender<Result<SnapshotReply, Status>>;

/// Why a part does not grow any more for now.
enum Cut {
    Superseded,
    Stream(Status),
}

impl Cut {
    fn status(self) -> Status {
        match self {
            Cut::Superseded => Status::unavailable("superseded by another snapshot stream"),
            Cut::Stream(status) => status,
        }
    }
}

/// A stream, after its first message.
pub(crate) struct Stream {
    pub(crate) head: SnapshotHead,
    /// Of which snapshot.
    pub(crate) snapshot: u64,
    pub(crate) chunks: Streaming<SnapshotChunk>,
    pub(crate) replies: Replies,
}

impl Stream {
    /// Takes the stream to its end, and tells the sender how far it has come.
    pub(crate) async fn receive(mut self, core: Arc<Core>, group: Arc<Group>) {
        if let Err(status) = self.take(&core, &group).await {
            tracing::debug!(group = group.id.0, %status, "snapshot stream failed");
            // The sender has gone if this fails, and nobody waits for the answer.
            let _ = self.replies.send(Err(status)).await;
        }
    }

    async fn take(&mut self, core: &Arc<Core>, group: &Arc<Group>) -> Result<(), Status> {
        let superseded = group.incoming.begin(self.head.vote.leader_id.term)?;
        let mut slot = group.incoming.slot.lock().await;
        let mut part = match std::mem::take(&mut *slot) {
            Slot::Installed(snapshot, answer) if snapshot == self.snapshot => {
                *slot = Slot::Installed(snapshot, answer.clone());
                return self.reply(What::Installed(answer), &superseded).await.map_err(Cut::status);
            }
            Slot::Part(part) if part.snapshot == self.snapshot => part,
            other => {
                discard(other).await;
                let (machine, id) = (core.machine.clone(), group.id);
                let writer = offload(move || machine.install(id)).await.map_err(failed)?.map_err(failed)?;
                Part { snapshot: self.snapshot, taken: 0, writer }
            }
        };
        let cut = loop {
            if let Err(cut) = self.reply(What::Taken(part.taken), &superseded).await {
                break cut;
            }
            let data = match self.next(part.taken, &superseded).await {
                Ok(data) => data,
                Err(cut) => break cut,
            };
            if data.is_empty() {
                let answer = install(group, &self.head, part.writer).await?;
                *slot = Slot::Installed(self.snapshot, answer.clone());
                return self.reply(What::Installed(answer), &superseded).await.map_err(Cut::status);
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
        Err(cut.status())
    }

    /// The next chunk's data; empty at the end of the snapshot.
    async fn next(&mut self, number: u64, superseded: &CancellationToken) -> Result<bytes::Bytes, Cut> {
        let chunk = tokio::select! {
            biased;
            () = superseded.cancelled() => return Err(Cut::Superseded),
            chunk = timeout(STALL_TIMEOUT, self.chunks.message()) => chunk,
        };
        match chunk {
            Ok(Ok(Some(chunk))) if chunk.snapshot == self.snapshot && chunk.number == number => {
                Ok(chunk.data)
            }
            Ok(Ok(Some(_))) => Err(Cut::Stream(Status::invalid_argument("snapshot chunk out of order"))),
            Ok(Ok(None)) => Err(Cut::Stream(Status::unavailable("the snapshot transfer was interrupted"))),
            Ok(Err(status)) => Err(Cut::Stream(status)),
            Err(_) => Err(Cut::Stream(Status::unavailable(format!("no chunk for {STALL_TIMEOUT:?}")))),
        }
    }

    async fn reply(&self, what: What, superseded: &CancellationToken) -> Result<(), Cut> {
        let reply = SnapshotReply { what: Some(what) };
        tokio::select! {
            biased;
            () = superseded.cancelled() => Err(Cut::Superseded),
            sent = self.replies.send(Ok(reply)) => {
                sent.map_err(|_| Cut::Stream(Status::unavailable("the sender has disconnected")))
            }
        }
    }
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::failed_precondition(error.to_string())
}

/// Has the engine put the state in force.
async fn install(
    group: &Group,
    head: &SnapshotHead,
    writer: Box<dyn SnapshotWriter>,
) -> Result<GroupReply, Status> {
    let snapshot = Snapshot {
        meta: head.meta.clone(),
        snapshot: SnapshotData::Received(writer, head.level, head.layout.clone()),
    };
    let response = group.raft.install_full_snapshot(head.vote, snapshot).await.map_err(failed)?;
    Ok(GroupReply { format: FORMAT, payload: wire::encode(&response) })
}
