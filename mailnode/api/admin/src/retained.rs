//! Legal holds, and restores of deleted mailboxes and recoverable messages.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::{
    disk::Disk,
    groups::{self, CommandFailure, DIRECTORY, Groups},
};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    DeletedMessagePiece, LegalHoldChange, ListLegalHoldChangesRequest, ListLegalHoldChangesResponse,
    RestoreDeletedMailboxRequest, RestoreDeletedMailboxResponse, RestoreDeletedMessageResponse,
    retained_mail_server::{RetainedMail, RetainedMailServer},
};
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, Flag, MailboxId, Operation, PartitionId, Refusal, Timestamp, Uid,
};
use tonic::{Request, Response, Status, Streaming};

use crate::{MAX_REQUEST, TIMEOUT, backup, failed, import, mailbox, unreadable};

/// Changes in one response.
const MAX_CHANGES: usize = 500;

/// The service of `retained.proto`.
pub struct RetainedMailService {
    groups: Arc<Groups>,
    disk: Arc<Disk>,
}

impl RetainedMailService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>, disk: Arc<Disk>) -> RetainedMailServer<Self> {
        RetainedMailServer::new(Self { groups, disk }).max_decoding_message_size(MAX_REQUEST)
    }
}

fn require_level(groups: &Groups) -> Result<(), Status> {
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return Err(Status::unimplemented(format!("this restore needs format level {ACCOUNTS_LEVEL}")));
    }
    Ok(())
}

/// Creates an empty mailbox in the deleted state, with its encoded `additional` settings.
pub(crate) async fn restore_mailbox(
    groups: &Groups,
    request: RestoreDeletedMailboxRequest,
    additional: Vec<u8>,
) -> Result<Response<RestoreDeletedMailboxResponse>, Status> {
    require_level(groups)?;
    let settings = request.mailbox.unwrap_or_default();
    let (mut record, _, remainder) = quorumail_settings::split(settings).map_err(Status::invalid_argument)?;
    record.partition = groups.new_account_partition();
    let operation = Operation::RestoreDeletedMailbox {
        identity: parse_identity(&request.identity)?,
        record,
        extension: [remainder.to_extension(), additional].concat().into(),
        partitions: groups.partition_count(),
        deleted_at: Timestamp(request.deleted_at),
        purge_at: Timestamp(request.purge_at),
    };
    groups.founding(TIMEOUT).await.map_err(failed)?;
    let applied = groups.execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), TIMEOUT);
    let Applied::Mailbox { id, partition } = applied.await.map_err(failed)? else {
        return Ok(Response::new(RestoreDeletedMailboxResponse::default()));
    };
    groups.directory_is_current().await.map_err(unreadable)?;
    if groups.directory().has_legal_hold(id) {
        place_hold(groups, id, partition).await.map_err(failed)?;
    }
    let target = mailbox::retained(groups, id).map(|record| format!("{}#{}", record.address, id.0));
    Ok(Response::new(RestoreDeletedMailboxResponse { target: target.unwrap_or_default() }))
}

/// Copies a hold of the directory to the mailbox's partition. Only the janitor lifts it there.
pub(crate) async fn place_hold(
    groups: &Groups,
    mailbox: MailboxId,
    partition: PartitionId,
) -> Result<(), CommandFailure> {
    let (id, operation) = (groups::random_command(), Operation::SetLegalHold { mailbox, is_held: true });
    groups.execute(Groups::group(partition), id, operation, Bytes::new(), TIMEOUT).await.map(drop)
}

fn parse_identity(bytes: &[u8]) -> Result<u128, Status> {
    bytes
        .try_into()
        .map(u128::from_be_bytes)
        .map_err(|_| Status::invalid_argument("an identity has 16 bytes"))
}

#[async_impl]
impl RetainedMail for RetainedMailService {
    async fn list_legal_hold_changes(
        &self,
        request: Request<ListLegalHoldChangesRequest>,
    ) -> Result<Response<ListLegalHoldChangesResponse>, Status> {
        let (store, after) = (self.groups.store.clone(), request.get_ref().after);
        let changes = tokio::task::spawn_blocking(move || store.legal_hold_changes(after, MAX_CHANGES))
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let changes = changes.into_iter().map(|change| LegalHoldChange {
            number: change.number,
            address: change.address.key(),
            revision: change.revision,
            held: change.is_held,
            deleted: change.is_deleted,
        });
        Ok(Response::new(ListLegalHoldChangesResponse { changes: changes.collect() }))
    }

    async fn restore_deleted_mailbox(
        &self,
        request: Request<RestoreDeletedMailboxRequest>,
    ) -> Result<Response<RestoreDeletedMailboxResponse>, Status> {
        restore_mailbox(&self.groups, request.into_inner(), Vec::new()).await
    }

    async fn restore_deleted_message(
        &self,
        request: Request<Streaming<DeletedMessagePiece>>,
    ) -> Result<Response<RestoreDeletedMessageResponse>, Status> {
        require_level(&self.groups)?;
        let mut stream = request.into_inner();
        let Some(DeletedMessagePiece { identity, address, message: Some(message), body, held }) =
            stream.message().await?
        else {
            return Err(Status::invalid_argument("the first piece has no message"));
        };
        let body = backup::rest_of(body, stream, |piece| piece.body).await?;
        // The stream of a client that was killed can end without an error.
        if body.len() != message.size as usize {
            return Err(Status::invalid_argument("the body does not have the announced size"));
        }
        let (group, mailbox) = mailbox::place(&self.groups, &address).await?;
        mailbox::require_room(&self.groups, &self.disk, group)?;
        if held {
            self.groups.directory_is_current().await.map_err(unreadable)?;
            if !self.groups.directory().has_legal_hold(mailbox) {
                let reason = "they were under a legal hold; set legalHold on the Mailbox and run this again";
                return Err(Status::failed_precondition(reason));
            }
        }
        let operation = Operation::RestoreDeletedMessage {
            identity: parse_identity(&identity)?,
            mailbox,
            number: message.number,
            deleted_at: Timestamp(message.deleted_at),
            folder: message.folder,
            uid: Uid(message.uid),
            internal_date: Timestamp(message.internal_date),
            flags: message.flags.into_iter().map(Flag).collect(),
        };
        match self.groups.execute(group, groups::random_command(), operation, body, import::TIMEOUT).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {
                Ok(Response::new(RestoreDeletedMessageResponse {}))
            }
            Err(failure) => Err(failed(failure)),
        }
    }
}
