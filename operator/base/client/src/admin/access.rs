//! Calls for the access to an account. `access.proto` documents them.

use quorumail_proto::admin::{
    GetAccessRequest, GetAccessResponse, SecureAccountRequest, SecureAccountResponse,
    account_access_client::AccountAccessClient,
};

use super::{AdminClient, AdminError, MAX_ANSWER, READ_DEADLINE, WRITE_DEADLINE, timed};

impl AdminClient {
    /// Who can read the mail for an address, and who can send as it.
    pub async fn access(&self, address: &str) -> Result<GetAccessResponse, AdminError> {
        let (_, response) = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let mut node =
                    AccountAccessClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
                let request = timed(GetAccessRequest { address: address.to_owned() }, deadline);
                async move { node.get_access(request).await }
            })
            .await?;
        Ok(response)
    }

    /// Switches off the ways out that a mailbox's user has set, and holds its outgoing mail. Reset its password first.
    pub async fn secure_account(&self, address: &str) -> Result<SecureAccountResponse, AdminError> {
        // The node runs its steps twice.
        let (_, response) = self
            .any_node(2 * WRITE_DEADLINE, |node, deadline| {
                let mut node = AccountAccessClient::new(node.channel.clone());
                let request = timed(SecureAccountRequest { address: address.to_owned() }, deadline);
                async move { node.secure_account(request).await }
            })
            .await?;
        Ok(response)
    }
}
