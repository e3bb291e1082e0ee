//! The calls that carry the additional settings of domains, mailboxes and mailing lists (extension.proto).

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        ApplyDirectoryResponse, ApplyExtendedRequest, DomainExtension, GetDeletedExtensionRequest,
        GetDeletedExtensionResponse, GetListExtensionsRequest, GetListExtensionsResponse,
        GetPolicySettingsRequest, GetPolicySettingsResponse, ListExtension, MailboxExtension,
        RestoreDeletedExtendedRequest, RestoreDeletedMailboxResponse, SetPolicySettingsRequest,
        SetPolicySettingsResponse, SharedExtension,
        extensions_server::{Extensions, ExtensionsServer},
    },
    extension::{additional, up_to_level},
    message,
};
use quorumail_store::Operation;
use tonic::{Request, Response, Status};

use crate::{MAX_REQUEST, TIMEOUT, directory, failed, retained, unreadable};

/// The service of `extension.proto`.
pub struct ExtensionService {
    groups: Arc<Groups>,
}

impl ExtensionService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> ExtensionsServer<Self> {
        ExtensionsServer::new(Self { groups }).max_decoding_message_size(MAX_REQUEST)
    }
}

#[async_impl]
impl Extensions for ExtensionService {
    async fn apply_extended(
        &self,
        request: Request<ApplyExtendedRequest>,
    ) -> Result<Response<ApplyDirectoryResponse>, Status> {
        let results = directory::apply(&self.groups, request.into_inner().changes).await;
        Ok(Response::new(ApplyDirectoryResponse { results }))
    }

    async fn restore_deleted_extended(
        &self,
        request: Request<RestoreDeletedExtendedRequest>,
    ) -> Result<Response<RestoreDeletedMailboxResponse>, Status> {
        let RestoreDeletedExtendedRequest { request, extension, .. } = request.into_inner();
        MailboxExtension::validate(&extension).map_err(Status::invalid_argument)?;
        // Nobody puts a deleted mailbox again, so a setting that was held back would be lost.
        if up_to_level(&extension, self.groups.consensus.level()) != extension {
            return Err(Status::unimplemented("a setting of this mailbox needs a higher format level"));
        }
        retained::restore_mailbox(&self.groups, request.unwrap_or_default(), extension).await
    }

    async fn get_deleted_extension(
        &self,
        request: Request<GetDeletedExtensionRequest>,
    ) -> Result<Response<GetDeletedExtensionResponse>, Status> {
        let GetDeletedExtensionRequest { address, purge_at, .. } = request.into_inner();
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let found = directory.deleted().into_iter().rfind(|deleted| {
            deleted.purge_at.0 == purge_at
                && deleted.record.address.to_string().eq_ignore_ascii_case(&address)
        });
        let found =
            found.ok_or_else(|| Status::not_found(format!("no deleted mailbox {address} is kept")))?;
        let extension = additional(&directory.extension(found.record.id));
        Ok(Response::new(message!(GetDeletedExtensionResponse { extension })))
    }

    async fn get_list_extensions(
        &self,
        _request: Request<GetListExtensionsRequest>,
    ) -> Result<Response<GetListExtensionsResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let mut response = GetListExtensionsResponse::default();
        for list in directory.lists() {
            let extension = ListExtension::from_extension(&directory.list_extension(list.id));
            if extension != ListExtension::default() {
                response.lists.insert(list.address.key(), extension);
            }
        }
        Ok(Response::new(response))
    }

    async fn get_policy_settings(
        &self,
        _request: Request<GetPolicySettingsRequest>,
    ) -> Result<Response<GetPolicySettingsResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let domains = grouped(directory.domains().into_iter().map(|record| {
            (
                record.domain.to_string().to_lowercase(),
                additional(&directory.domain_extension(&record.domain)),
            )
        }));
        let mailboxes = directory.mailboxes().into_iter();
        let mailboxes =
            grouped(mailboxes.map(|one| (one.address.key(), additional(&directory.extension(one.id)))));
        let newest: BTreeMap<_, _> =
            directory.deleted().iter().map(|one| (one.record.address.key(), one.record.id)).collect();
        let deleted = grouped(newest.into_iter().map(|(name, id)| (name, directory.extension(id).to_vec())));
        let level = self.groups.consensus.level();
        let longer_keep_years = crate::keep::unconfirmed(&directory);
        Ok(Response::new(message!(GetPolicySettingsResponse {
            longer_keep_years,
            level,
            domains,
            mailboxes,
            deleted
        })))
    }

    async fn set_policy_settings(
        &self,
        request: Request<SetPolicySettingsRequest>,
    ) -> Result<Response<SetPolicySettingsResponse>, Status> {
        let SetPolicySettingsRequest { name, settings, .. } = request.into_inner();
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let mailbox = name.parse().ok().and_then(|address| directory.login(&address));
        let mailbox = mailbox.filter(|record| record.address.key() == name);
        let (domain, replaces, extension) = if let Some(record) = &mailbox {
            MailboxExtension::validate(&settings).map_err(Status::invalid_argument)?;
            let old = directory.extension(record.id);
            (
                record.address.domain().clone(),
                old.clone(),
                MailboxExtension::replace_policy_settings(&old, &settings),
            )
        } else if let Some(record) = name.parse().ok().and_then(|domain| directory.domain(&domain))
            && record.domain.as_str() == name
        {
            DomainExtension::validate(&settings).map_err(Status::invalid_argument)?;
            let old = directory.domain_extension(&record.domain);
            (record.domain.clone(), old.clone(), DomainExtension::replace_policy_settings(&old, &settings))
        } else {
            return Ok(Response::new(SetPolicySettingsResponse::default()));
        };
        let changed = extension[..] != replaces[..];
        if changed {
            let (mailbox, extension) = (mailbox.as_ref().map(|record| record.id), extension.into());
            let operation = Operation::ReplaceExtension { domain, mailbox, replaces, extension };
            let id = groups::random_command();
            self.groups.execute(DIRECTORY, id, operation, Bytes::new(), TIMEOUT).await.map_err(failed)?;
        }
        if let Some(record) = mailbox {
            let years = MailboxExtension::from_extension(&settings).keep_years;
            crate::keep::copy(&self.groups, (record.id, record.partition), years, 0).await.map_err(failed)?;
        }
        Ok(Response::new(message!(SetPolicySettingsResponse { changed })))
    }
}

/// Groups names by their extension, because thousands of entries have the same policies.
fn grouped(entries: impl Iterator<Item = (String, Vec<u8>)>) -> Vec<SharedExtension> {
    let mut groups = BTreeMap::<Vec<u8>, Vec<String>>::new();
    for (name, extension) in entries.filter(|(_, extension)| !extension.is_empty()) {
        groups.entry(extension).or_default().push(name);
    }
    groups.into_iter().map(|(extension, names)| message!(SharedExtension { extension, names })).collect()
}
