//! Calls for the records and the mail of a support desk. `desk.proto` documents them.

use std::time::Duration;

use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    AppendDeskMailRequest, CommitRecordsRequest, DeskMessage, FetchDeskMailRequest, GetNodeActivityRequest,
    ListDeskMailRequest, NodeActivity, ReadRecordsRequest, RecordPage, SubmitDeskMailRequest,
    SubmitDeskMailResponse,
    commit_records_request::{Condition, Write},
    desk_store_client::DeskStoreClient,
    list_desk_mail_response::Entry,
    read_records_request::Query,
};
use tonic::{Response, Status, transport::Channel};

use super::{AdminClient, AdminError, READ_DEADLINE, WRITE_DEADLINE, refused, timed};

/// The largest message that a cluster can be set to accept fits.
const MAX_RESPONSE_BYTES: usize = 65 << 20;
/// Content filters run before a submission is answered.
const SUBMIT_DEADLINE: Duration = Duration::from_secs(120);

/// Makes a call safe to repeat at another node.
fn request_id() -> Vec<u8> {
    rand::random::<[u8; 16]>().to_vec()
}

impl AdminClient {
    /// One page of a desk's records.
    #[boxed]
    pub async fn read_records(&self, desk: &str, query: Query) -> Result<RecordPage, AdminError> {
        let request = &ReadRecordsRequest { desk: desk.to_owned(), query: Some(query) };
        self.desk_store(READ_DEADLINE, |mut node, deadline| async move {
            node.read_records(timed(request.clone(), deadline)).await
        })
        .await
    }

    /// Applies the writes atomically, or returns the key of a condition that does not hold. They are applied once, also
    /// when a node fails and the next one is asked. After [`AdminError::Unreachable`] the result is unknown.
    #[boxed]
    pub async fn commit_records(
        &self,
        desk: &str,
        conditions: Vec<Condition>,
        writes: Vec<Write>,
    ) -> Result<Option<String>, AdminError> {
        let request = &CommitRecordsRequest { desk: desk.to_owned(), id: request_id(), conditions, writes };
        let response = self.desk_store(WRITE_DEADLINE, |mut node, deadline| async move {
            node.commit_records(timed(request.clone(), deadline)).await
        });
        Ok(response.await?.conflict)
    }

    /// The messages of a desk's INBOX that arrived or changed after a position.
    pub async fn list_desk_mail(&self, request: ListDeskMailRequest) -> Result<Vec<Entry>, AdminError> {
        let request = &request;
        let response = self.desk_store(READ_DEADLINE, |mut node, deadline| async move {
            node.list_desk_mail(timed(request.clone(), deadline)).await
        });
        Ok(response.await?.entries)
    }

    /// The content of a message in a desk's mailbox.
    pub async fn fetch_desk_mail(&self, desk: &str, message: DeskMessage) -> Result<Vec<u8>, AdminError> {
        let request = &FetchDeskMailRequest { desk: desk.to_owned(), message: Some(message) };
        let response = self.desk_store(WRITE_DEADLINE, |mut node, deadline| async move {
            node.fetch_desk_mail(timed(request.clone(), deadline)).await
        });
        Ok(response.await?.content)
    }

    /// Stores a message in a desk's mailbox.
    pub async fn append_desk_mail(&self, desk: &str, content: Vec<u8>) -> Result<DeskMessage, AdminError> {
        let request = &AppendDeskMailRequest { desk: desk.to_owned(), id: request_id(), content };
        self.desk_store(WRITE_DEADLINE, |mut node, deadline| async move {
            node.append_desk_mail(timed(request.clone(), deadline)).await
        })
        .await
    }

    /// Submits a message as a desk's account, at most once for each id.
    pub async fn submit_desk_mail(
        &self,
        request: SubmitDeskMailRequest,
    ) -> Result<SubmitDeskMailResponse, AdminError> {
        let request = &request;
        self.desk_store(SUBMIT_DEADLINE, |mut node, deadline| async move {
            node.submit_desk_mail(timed(request.clone(), deadline)).await
        })
        .await
    }

    /// What one node has delivered and logged since it started.
    pub async fn node_activity(&self, node: usize) -> Result<NodeActivity, AdminError> {
        let node = self
            .nodes
            .get(node)
            .ok_or_else(|| AdminError::Unreachable(format!("mailnode {node} does not exist")))?;
        let mut client = DeskStoreClient::new(node.channel.clone());
        let call = client.get_node_activity(timed(GetNodeActivityRequest {}, READ_DEADLINE));
        let response = tokio::time::timeout(READ_DEADLINE, call).await;
        let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out")));
        response.map(Response::into_inner).map_err(|status| refused(node, &status))
    }

    /// Calls the desk service of the first node that answers.
    async fn desk_store<T, F, C>(&self, deadline: Duration, call: C) -> Result<T, AdminError>
    where
        C: Fn(DeskStoreClient<Channel>, Duration) -> F,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let client = |channel| DeskStoreClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let (_, response) =
            self.any_node(deadline, |node, deadline| call(client(node.channel.clone()), deadline)).await?;
        Ok(response)
    }
}
