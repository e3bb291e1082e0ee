//! The service of `access.proto`: reports who has access to an account, and secures a stolen one.

mod secure;

use std::sync::Arc;

use quorumail_access::password_change::Passwords;
use quorumail_lists::Lists;
use quorumail_opaque::async_impl;
use quorumail_pipeline::account_access::{Depth, who_has_access};
use quorumail_proto::admin::{
    AccessEntry, GetAccessRequest, GetAccessResponse, SecureAccountRequest, SecureAccountResponse,
    account_access_server::{AccountAccess, AccountAccessServer},
};
use tonic::{Request, Response, Status};

use crate::{AdminService, mailbox, parse_address, unreadable};

/// The service of `access.proto`.
pub struct AccessService {
    lists: Arc<Lists>,
    passwords: Arc<Passwords>,
}

impl AccessService {
    /// The tonic service.
    pub fn server(admin: &AdminService, passwords: Arc<Passwords>) -> AccountAccessServer<Self> {
        AccountAccessServer::new(Self { lists: Arc::clone(&admin.lists), passwords })
    }
}

#[async_impl]
impl AccountAccess for AccessService {
    async fn get_access(
        &self,
        request: Request<GetAccessRequest>,
    ) -> Result<Response<GetAccessResponse>, Status> {
        let address = parse_address(&request.get_ref().address)?;
        let access = who_has_access(&self.lists, &address, Depth::Transitive)
            .await
            .map_err(|error| Status::unavailable(format!("failed to read who has access: {error}")))?;
        let entries = access.entries.into_iter().map(|entry| AccessEntry {
            who: entry.who.map(|who| who.key()).unwrap_or_default(),
            way: entry.way.name().to_owned(),
            reads: entry.reads,
            sends: entry.sends,
            outside: entry.outside,
            through: entry.through.map(|through| through.key()).unwrap_or_default(),
            detail: entry.detail,
            set_by_user: entry.set_by_user,
        });
        let (address, complete) = (access.address.key(), access.complete);
        Ok(Response::new(GetAccessResponse { address, entries: entries.collect(), complete }))
    }

    async fn secure_account(
        &self,
        request: Request<SecureAccountRequest>,
    ) -> Result<Response<SecureAccountResponse>, Status> {
        let (lists, passwords) = (Arc::clone(&self.lists), Arc::clone(&self.passwords));
        let groups = self.lists.groups();
        groups.directory_is_current().await.map_err(unreadable)?;
        let account = mailbox::record(groups, &request.get_ref().address).await?;
        // In a task, so that a caller that disconnects does not leave the account half secured.
        let task = tokio::spawn(async move { secure::secure(&lists, &passwords, &account).await });
        task.await.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }
}
