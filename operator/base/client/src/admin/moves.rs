//! The calls that move mailboxes between partitions (`moves.proto`).

use std::time::Duration;

use quorumail_proto::admin::{
    CancelMoveRequest, GetMoveRequest, GetMoveResponse, ListMovesRequest, ListPartitionUsageRequest,
    ListPartitionUsageResponse, MailboxMove, StartMoveRequest, mailbox_moves_client::MailboxMovesClient,
};
use tonic::{Response, Status, transport::Channel};

use super::{AdminClient, AdminError, READ_DEADLINE, WRITE_DEADLINE, timed};
use crate::probe_mailbox;

/// A list of as many mailboxes as a directory listing may have is below this.
const MAX_RESPONSE_BYTES: usize = 128 << 20;

impl AdminClient {
    /// Requests a move, which the cluster carries out by itself.
    pub async fn start_move(&self, request: &StartMoveRequest) -> Result<MailboxMove, AdminError> {
        self.mailbox_moves(WRITE_DEADLINE, |mut node, deadline| async move {
            node.start_move(timed(request.clone(), deadline)).await
        })
        .await
    }

    /// Has the cluster undo a move.
    pub async fn cancel_move(&self, request: &CancelMoveRequest) -> Result<MailboxMove, AdminError> {
        self.mailbox_moves(WRITE_DEADLINE, |mut node, deadline| async move {
            node.cancel_move(timed(request.clone(), deadline)).await
        })
        .await
    }

    /// Where a mailbox is, and its latest move.
    pub async fn get_move(&self, address: &str) -> Result<GetMoveResponse, AdminError> {
        self.mailbox_moves(READ_DEADLINE, |mut node, deadline| async move {
            node.get_move(timed(GetMoveRequest { address: address.to_owned() }, deadline)).await
        })
        .await
    }

    /// The unfinished moves, oldest first.
    pub async fn list_moves(&self) -> Result<Vec<MailboxMove>, AdminError> {
        let listed = self.mailbox_moves(READ_DEADLINE, |mut node, deadline| async move {
            node.list_moves(timed(ListMovesRequest {}, deadline)).await
        });
        Ok(listed.await?.moves)
    }

    /// The size, load and room of every partition and of its mailboxes. As in other listings, probes are left out.
    pub async fn partition_usage(&self) -> Result<ListPartitionUsageResponse, AdminError> {
        let usage = self.mailbox_moves(WRITE_DEADLINE, |mut node, deadline| async move {
            node.list_partition_usage(timed(ListPartitionUsageRequest { with_mailboxes: true }, deadline))
                .await
        });
        Ok(without_probes(usage.await?))
    }

    async fn mailbox_moves<T, F, C>(&self, deadline: Duration, call: C) -> Result<T, AdminError>
    where
        C: Fn(MailboxMovesClient<Channel>, Duration) -> F,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let answered = self.any_node(deadline, move |node, deadline| {
            let client = MailboxMovesClient::new(node.channel.clone());
            call(client.max_decoding_message_size(MAX_RESPONSE_BYTES), deadline)
        });
        Ok(answered.await?.1)
    }
}

fn without_probes(mut usage: ListPartitionUsageResponse) -> ListPartitionUsageResponse {
    for probe in usage.mailboxes.extract_if(.., |one| one.address.starts_with(probe_mailbox::LOCAL_PART)) {
        if let Some(total) = usage.partitions.iter_mut().find(|one| one.partition == probe.partition) {
            total.mailboxes = total.mailboxes.saturating_sub(1);
            total.messages = total.messages.saturating_sub(probe.messages);
            total.bytes = total.bytes.saturating_sub(probe.bytes);
            total.writes_per_minute = (total.writes_per_minute - probe.writes_per_minute).max(0.0);
        }
    }
    usage
}
