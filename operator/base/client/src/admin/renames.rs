//! Calls that rename mailboxes and domains. `renames.proto` documents them.

use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    ListRenamesRequest, ListRenamesResponse, RenameRequest, renames_client::RenamesClient,
};
use tonic::Code;

use super::{AdminClient, AdminError, MAX_ANSWER, READ_DEADLINE, WRITE_DEADLINE, timed};

impl AdminClient {
    /// The reason for a refused [`Self::rename`] until the cluster has raised its format level.
    pub const RENAME_UNSUPPORTED: &str =
        "not every mailnode runs this version; `quorumail status` shows which one does not";

    /// Renames a mailbox or a domain. May be repeated. The inner error is the reason for a refusal.
    #[boxed]
    pub async fn rename(&self, from: &str, to: &str) -> Result<Result<(), String>, AdminError> {
        let result = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let mut node = RenamesClient::new(node.channel.clone());
            let request = timed(RenameRequest { from: from.to_owned(), to: to.to_owned() }, deadline);
            async move { node.rename(request).await }
        });
        match result.await {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => {
                Ok(Err(Self::RENAME_UNSUPPORTED.to_owned()))
            }
            Err(AdminError::Refused {
                code: Code::FailedPrecondition | Code::InvalidArgument,
                message,
                ..
            }) => Ok(Err(message)),
            result => result.map(|_| Ok(())),
        }
    }

    /// The mailboxes and domains that have had another name. Empty for mailnodes that cannot rename.
    #[boxed]
    pub async fn renames(&self) -> Result<ListRenamesResponse, AdminError> {
        let result = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = RenamesClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
            async move { node.list_renames(timed(ListRenamesRequest {}, deadline)).await }
        });
        match result.await {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(ListRenamesResponse::default()),
            result => result.map(|(_, response)| response),
        }
    }
}
