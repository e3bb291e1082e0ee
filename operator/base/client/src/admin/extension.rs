//! The calls that carry the additional settings of domains, mailboxes and mailing lists. `extension.proto` documents
//! them.

use std::collections::BTreeMap;

use quorumail_opaque::boxed;
use quorumail_proto::{
    admin::{
        ApplyDirectoryRequest, ApplyDirectoryResponse, ApplyExtendedRequest, DeletedMailbox, ExtendedChange,
        GetDeletedExtensionRequest, GetListExtensionsRequest, GetPolicySettingsRequest,
        GetPolicySettingsResponse, ListExtension, RestoreDeletedExtendedRequest,
        RestoreDeletedMailboxRequest, SetPolicySettingsRequest, extensions_client::ExtensionsClient,
    },
    extension::additional,
    message,
};
use tonic::Code;

use super::{
    AdminClient, AdminError, MAX_ANSWER, READ_DEADLINE, WRITE_DEADLINE, references::if_supported, timed,
};

impl AdminClient {
    /// Returns the node that applied the changes, and its response. A node of version 0.3.0 or older gets them without
    /// their additional settings, which the results report.
    #[boxed]
    pub(super) async fn send_extended(
        &self,
        mut changes: Vec<ExtendedChange>,
    ) -> Result<(usize, ApplyDirectoryResponse), AdminError> {
        if changes.iter().any(|change| !change.extension.is_empty()) {
            let request = message!(ApplyExtendedRequest { changes: changes.clone() });
            let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
                let mut node = ExtensionsClient::new(node.channel.clone());
                let request = timed(request.clone(), deadline);
                async move { node.apply_extended(request).await }
            });
            match answer.await {
                Err(AdminError::Refused { code: Code::Unimplemented, .. }) => {}
                answer => return answer,
            }
        }
        let held_back: Vec<bool> = changes.iter_mut().map(|change| change.hold_back(0)).collect();
        let changes = changes.into_iter().map(|change| change.change.unwrap_or_default()).collect();
        let request = ApplyDirectoryRequest { changes };
        let (node, mut answer) = self
            .any(WRITE_DEADLINE, |mut node, deadline| {
                let request = timed(request.clone(), deadline);
                async move { node.apply_directory(request).await }
            })
            .await?;
        for (result, is_held_back) in answer.results.iter_mut().zip(held_back) {
            if is_held_back {
                result.report_held_back();
            }
        }
        Ok((node, answer))
    }

    /// As [`Self::restore_deleted_mailbox`], with the additional settings in this extension of the mailbox's record.
    pub async fn restore_deleted_extended(
        &self,
        request: &RestoreDeletedMailboxRequest,
        extension: &[u8],
    ) -> Result<Option<String>, AdminError> {
        let extension = additional(extension);
        if extension.is_empty() {
            return self.restore_deleted_mailbox(request).await;
        }
        let request = message!(RestoreDeletedExtendedRequest { request: Some(request.clone()), extension });
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let mut node = ExtensionsClient::new(node.channel.clone());
            let request = timed(request.clone(), deadline);
            async move { node.restore_deleted_extended(request).await }
        });
        let target = answer.await?.1.target;
        Ok((!target.is_empty()).then_some(target))
    }

    /// The encoded additional settings of a deleted mailbox. A cluster with an older mailnode stores none.
    #[boxed]
    pub async fn deleted_extension(&self, deleted: &DeletedMailbox) -> Result<Vec<u8>, AdminError> {
        let (address, purge_at) = (deleted.address.clone(), deleted.purge_at);
        let request = message!(GetDeletedExtensionRequest { address, purge_at });
        let answer = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = ExtensionsClient::new(node.channel.clone());
            let request = timed(request.clone(), deadline);
            async move { node.get_deleted_extension(request).await }
        });
        Ok(if_supported(answer.await)?.map(|answer| answer.extension).unwrap_or_default())
    }

    /// The additional settings of the mailing lists that have any, by address. A cluster with an older mailnode stores
    /// none.
    #[boxed]
    pub async fn list_extensions(&self) -> Result<BTreeMap<String, ListExtension>, AdminError> {
        let answer = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = ExtensionsClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
            let request = timed(GetListExtensionsRequest::default(), deadline);
            async move { node.get_list_extensions(request).await }
        });
        Ok(if_supported(answer.await)?.into_iter().flat_map(|answer| answer.lists).collect())
    }

    /// The additional settings of domains and mailboxes. A cluster with an older mailnode stores none.
    pub async fn policy_settings(&self) -> Result<GetPolicySettingsResponse, AdminError> {
        let answer = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = ExtensionsClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
            let request = timed(GetPolicySettingsRequest::default(), deadline);
            async move { node.get_policy_settings(request).await }
        });
        Ok(if_supported(answer.await)?.unwrap_or_default())
    }

    /// Changes only the settings that a domain or a mailbox has from MailPolicies. Returns whether they differed.
    pub async fn set_policy_settings(&self, name: &str, settings: Vec<u8>) -> Result<bool, AdminError> {
        let request = message!(SetPolicySettingsRequest { name: name.to_owned(), settings });
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, request) =
                (ExtensionsClient::new(node.channel.clone()), timed(request.clone(), deadline));
            async move { node.set_policy_settings(request).await }
        });
        Ok(answer.await?.1.changed)
    }
}
