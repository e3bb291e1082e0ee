//! The calls that check a cluster's history and digest its replicas. `verification.proto` documents them.

use std::time::Duration;

use quorumail_opaque::boxed;
use quorumail_proto::{
    admin::{
        BackupRepository, BodyHashes, CheckHistoryRequest, DigestGroupProgress, DigestGroupRequest,
        GetGroupHistoryRequest, HistoryStatus, ListBodyHashesRequest, ListBodyOwnersRequest,
        MarkGroupRequest, RepairBodyRequest, ReserveAccountIdsRequest,
        verification_client::VerificationClient,
    },
    message,
};
use tonic::{Code, Response, Status, Streaming, transport::Channel};

use super::{
    AdminClient, AdminError, MAX_ANSWER, Node, READ_DEADLINE, WRITE_DEADLINE, refused, timed, words,
};

/// A node sends a message every two seconds while it digests.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// For the repository, and for the commands of a fork.
const HISTORY_DEADLINE: Duration = Duration::from_secs(120);
/// For a scan of all messages in a partition.
const SCAN_DEADLINE: Duration = Duration::from_secs(600);

/// A node that watches for a mark.
pub struct PendingDigest {
    address: String,
    stream: Streaming<DigestGroupProgress>,
}

impl PendingDigest {
    /// Waits for the result. The node stops when this is dropped.
    pub async fn result(self) -> Result<DigestGroupProgress, AdminError> {
        self.result_with(|_| {}).await
    }

    /// [`PendingDigest::result`], which passes the `intact_below` of each message to `progress`.
    pub async fn result_with(mut self, progress: impl Fn(u64)) -> Result<DigestGroupProgress, AdminError> {
        loop {
            let message = self.next().await?;
            progress(message.intact_below);
            if !message.digest.is_empty() {
                return Ok(message);
            }
        }
    }

    async fn next(&mut self) -> Result<DigestGroupProgress, AdminError> {
        let reason = match tokio::time::timeout(IDLE_TIMEOUT, self.stream.message()).await {
            Ok(Ok(Some(message))) => return Ok(message),
            Ok(Ok(None)) => "the stream ended without a result".to_owned(),
            Ok(Err(status)) if status.code() == Code::DataLoss => {
                let (node, message) = (self.address.clone(), words(&status));
                return Err(AdminError::Refused { node, code: Code::DataLoss, message });
            }
            Ok(Err(status)) => words(&status),
            Err(_) => format!("no response for {IDLE_TIMEOUT:?}"),
        };
        Err(AdminError::Unreachable(format!("{}: {reason}", self.address)))
    }
}

fn client(node: &Node) -> VerificationClient<Channel> {
    VerificationClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

impl AdminClient {
    /// The cluster's UID and its fork, after a comparison with `repository` if one is given. `None` from mailnodes before
    /// version 0.4.0.
    pub async fn history(
        &self,
        repository: Option<BackupRepository>,
    ) -> Result<Option<HistoryStatus>, AdminError> {
        match self.check_history(message!(CheckHistoryRequest { repository })).await {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Makes the cluster take a new UID, if it still has `uid`.
    pub async fn abandon_history(
        &self,
        uid: &str,
        repository: Option<BackupRepository>,
    ) -> Result<HistoryStatus, AdminError> {
        self.check_history(message!(CheckHistoryRequest { repository, abandon: uid.to_owned() })).await
    }

    #[boxed]
    async fn check_history(&self, request: CheckHistoryRequest) -> Result<HistoryStatus, AdminError> {
        let deadline =
            if request == CheckHistoryRequest::default() { READ_DEADLINE } else { HISTORY_DEADLINE };
        let answer = self.any_node(deadline, |node, deadline| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.check_history(timed(request, deadline)).await }
        });
        Ok(answer.await?.1)
    }

    /// Replaces a corrupt body on one node. The node checks the hash.
    pub async fn repair_body(&self, node: usize, request: RepairBodyRequest) -> Result<(), AdminError> {
        let call = self.verification_call(node, WRITE_DEADLINE, |mut node| async move {
            node.repair_body(request).await
        });
        call.await.map(drop)
    }

    /// The encoded identity of a group's state.
    pub async fn group_history(&self, group: u32) -> Result<Vec<u8>, AdminError> {
        let answer = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = client(node);
            async move {
                node.get_group_history(timed(message!(GetGroupHistoryRequest { group }), deadline)).await
            }
        });
        Ok(answer.await?.1.history)
    }

    /// Returns once the node watches for the mark.
    pub async fn digest_group(
        &self,
        node: usize,
        request: DigestGroupRequest,
    ) -> Result<PendingDigest, AdminError> {
        let stream = self.verification_call(node, READ_DEADLINE, |mut node| async move {
            node.digest_group(request).await
        });
        let stream = stream.await?;
        let mut pending = PendingDigest { address: self.nodes[node].address.clone(), stream };
        pending.next().await?;
        Ok(pending)
    }

    /// Appends a mark to a group's log.
    pub async fn mark_group(&self, group: u32, mark: &[u8]) -> Result<(), AdminError> {
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, request) =
                (client(node), message!(MarkGroupRequest { group, mark: mark.to_vec() }));
            async move { node.mark_group(timed(request, deadline)).await }
        });
        answer.await.map(drop)
    }

    /// Reserves ids for the mailboxes that will be created at these addresses. A cluster below format level 5 cannot,
    /// and gives them new ids.
    pub async fn reserve_account_ids(&self, addresses: &[(u64, String)]) -> Result<(), AdminError> {
        let request = message!(ReserveAccountIdsRequest { addresses: addresses.iter().cloned().collect() });
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.reserve_account_ids(timed(request, deadline)).await }
        });
        match answer.await {
            Err(AdminError::Refused { code: Code::Unimplemented | Code::FailedPrecondition, .. }) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// A page of the hashes in one node's replica.
    pub async fn body_hashes(&self, node: usize, group: u32, from: u64) -> Result<BodyHashes, AdminError> {
        let request = message!(ListBodyHashesRequest { group, from });
        self.verification_call(node, WRITE_DEADLINE, |mut node| async move {
            node.list_body_hashes(request).await
        })
        .await
    }

    /// The ids of the mailboxes that use these bodies in one node's replica.
    pub async fn body_owners(
        &self,
        node: usize,
        group: u32,
        bodies: Vec<u64>,
    ) -> Result<Vec<u64>, AdminError> {
        let request = message!(ListBodyOwnersRequest { group, bodies });
        let call = self.verification_call(node, SCAN_DEADLINE, |mut node| async move {
            node.list_body_owners(request).await
        });
        Ok(call.await?.mailboxes)
    }

    async fn verification_call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        node: usize,
        deadline: Duration,
        call: impl FnOnce(VerificationClient<Channel>) -> F,
    ) -> Result<T, AdminError> {
        let node = self
            .nodes
            .get(node)
            .ok_or_else(|| AdminError::Unreachable(format!("mailnode {node} does not exist")))?;
        let answer = tokio::time::timeout(deadline, call(client(node))).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out")));
        answer.map(Response::into_inner).map_err(|status| refused(node, &status))
    }
}
