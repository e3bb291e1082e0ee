//! Renames mailboxes and domains (renames.proto).

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_message::{Address, AddressError};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    ListRenamesRequest, ListRenamesResponse, RenameRequest, RenameResponse, RenamedEntry,
    renames_server::{Renames, RenamesServer},
};
use quorumail_store::{ACCOUNTS_LEVEL, Directory, Operation};
use tonic::{Request, Response, Status};

use crate::{TIMEOUT, failed, unreadable};

/// The service of `renames.proto`.
pub struct RenameService {
    groups: Arc<Groups>,
}

impl RenameService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> RenamesServer<Self> {
        RenamesServer::new(Self { groups })
    }
}

#[async_impl]
impl Renames for RenameService {
    async fn rename(&self, request: Request<RenameRequest>) -> Result<Response<RenameResponse>, Status> {
        let RenameRequest { from, to } = request.into_inner();
        let operation = operation(&from, &to).map_err(|error| {
            Status::invalid_argument(format!("cannot rename {from:?} to {to:?}: {error}"))
        })?;
        if self.groups.consensus.level() < ACCOUNTS_LEVEL {
            return Err(Status::unimplemented(format!("a rename needs format level {ACCOUNTS_LEVEL}")));
        }
        let command = groups::random_command();
        self.groups.execute(DIRECTORY, command, operation, Bytes::new(), TIMEOUT).await.map_err(failed)?;
        tracing::info!(from, to, "renamed");
        Ok(Response::new(RenameResponse {}))
    }

    async fn list_renames(
        &self,
        _: Request<ListRenamesRequest>,
    ) -> Result<Response<ListRenamesResponse>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let founding = directory.founding().map_or(0, |founding| founding.0);
        Ok(Response::new(ListRenamesResponse { entries: entries(&directory), founding }))
    }
}

fn operation(from: &str, to: &str) -> Result<Operation, AddressError> {
    Ok(match from.contains('@') {
        true => Operation::RenameMailbox { from: from.parse()?, to: to.parse()? },
        false => Operation::RenameDomain { from: from.parse()?, to: to.parse()? },
    })
}

fn entries(directory: &Directory) -> Vec<RenamedEntry> {
    let mut entries = Vec::new();
    for record in directory.domains() {
        let names = directory.previous_domains(&record.domain);
        let mut entry = RenamedEntry { name: record.domain.to_string(), ..RenamedEntry::default() };
        for name in &names {
            let list = if record.aliases.contains(name) { &mut entry.previous } else { &mut entry.released };
            list.push(name.to_string());
        }
        entries.extend((!names.is_empty()).then_some(entry));
    }
    entries.extend(directory.renamed_mailboxes().iter().map(|record| RenamedEntry {
        name: record.address.key(),
        previous: directory.previous_addresses(record).iter().map(Address::key).collect(),
        mailbox_id: record.id.0,
        released: Vec::new(),
    }));
    entries
}
