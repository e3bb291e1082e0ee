//! Calls for references by address. With mailnodes that lack them, no reference has lapsed.

use quorumail_proto::admin::{
    AddressHolder, DeskAddresses, ListReusedReferencesRequest, RestoreReferencesRequest, ReusedReference,
    references_client::ReferencesClient,
};
use tonic::{Code, transport::Channel};

use super::{
    AdminClient, AdminError, MAX_ANSWER, Node, READ_DEADLINE, WRITE_DEADLINE, accounts::MEMORY_DEADLINE,
    timed,
};

fn references(node: &Node) -> ReferencesClient<Channel> {
    ReferencesClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

pub(super) fn if_supported<T>(answer: Result<(usize, T), AdminError>) -> Result<Option<T>, AdminError> {
    match answer {
        Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(None),
        answer => Ok(Some(answer?.1)),
    }
}

impl AdminClient {
    /// Records the staff and approvers of a desk, so that each role stays with its account.
    pub async fn set_staff(&self, request: DeskAddresses) -> Result<(), AdminError> {
        let answer = self
            .any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) = (references(node), timed(request.clone(), deadline));
                async move { node.set_staff(request).await }
            })
            .await;
        if_supported(answer).map(|_| ())
    }

    /// Gives mailboxes that are restored after their purge the references that they had.
    pub async fn restore_references(&self, request: RestoreReferencesRequest) -> Result<(), AdminError> {
        let answer = self
            .any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) = (references(node), timed(request.clone(), deadline));
                async move { node.restore_references(request).await }
            })
            .await;
        if_supported(answer).map(|_| ())
    }

    /// Who has each of the addresses. Any one live node answers from memory.
    pub async fn holders(&self, request: DeskAddresses) -> Result<Vec<AddressHolder>, AdminError> {
        let answer = self
            .any_node(MEMORY_DEADLINE, |node, deadline| {
                let (mut node, request) = (references(node), timed(request.clone(), deadline));
                async move { node.get_holders(request).await }
            })
            .await;
        let unchanged = |address| AddressHolder { address, ..AddressHolder::default() };
        Ok(match if_supported(answer)? {
            Some(answer) => answer.holders,
            None => request.addresses.into_iter().map(unchanged).collect(),
        })
    }

    /// The settings of mailboxes and lists that were made for a previous holder of the address that they name.
    pub async fn reused_references(&self) -> Result<Vec<ReusedReference>, AdminError> {
        let answer = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let (mut node, request) = (references(node), timed(ListReusedReferencesRequest {}, deadline));
                async move { node.list_reused_references(request).await }
            })
            .await;
        Ok(if_supported(answer)?.map(|answer| answer.references).unwrap_or_default())
    }
}
