//! The folders and messages of a mailbox that a migration fills. Unlike a user's session, it works on a suspended one.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{CommandFailure, Groups, INBOX, random_command},
};
use quorumail_consensus::GroupId;
use quorumail_proto::admin::{
    ChangeTargetMessagesRequest, ChangeTargetMessagesResponse, TargetHeader, TargetMessages,
    change_target_messages_request::Action,
};
use quorumail_store::{
    Applied, Flag, Flags, FolderId, FolderInfo, FoundMessage, MailboxRecord, Octets, Op, Operation,
    Precondition, Query, Reply, StoreFlags, Uid,
};
use tonic::Status;

use crate::{TIMEOUT, failed, import::importable, unreadable};

const MAX_UIDS: usize = 1000;
/// Bytes of a message that are searched for the end of its header.
const MAX_HEADER: u32 = 64 << 10;
const MAX_READ_BYTES: u32 = 1 << 20;

pub(super) struct Target {
    pub(super) groups: Arc<Groups>,
    pub(super) record: Arc<MailboxRecord>,
}

pub(super) fn unexpected() -> Status {
    Status::internal("the partition returned an unexpected response")
}

fn uids(messages: &TargetMessages) -> Result<Vec<Uid>, Status> {
    if messages.uids.len() > MAX_UIDS {
        return Err(Status::invalid_argument(format!("a request has at most {MAX_UIDS} UIDs")));
    }
    Ok(messages.uids.iter().copied().map(Uid).collect())
}

impl Target {
    fn group(&self) -> GroupId {
        Groups::group(self.record.partition)
    }

    pub(super) fn data(&self) -> MailboxData {
        MailboxData::new(Arc::clone(&self.groups), &self.record)
    }

    pub(super) async fn query(&self, query: Query) -> Result<Reply, Status> {
        Box::pin(self.groups.query(self.group(), &query, TIMEOUT)).await.map_err(unreadable)
    }

    pub(super) async fn propose(&self, op: Op) -> Result<Applied, Status> {
        self.execute(op.into()).await.map_err(failed)
    }

    async fn execute(&self, operation: Operation) -> Result<Applied, CommandFailure> {
        Box::pin(self.groups.execute(self.group(), random_command(), operation, Bytes::new(), TIMEOUT)).await
    }

    pub(super) async fn folders(&self) -> Result<Vec<FolderInfo>, Status> {
        match self.query(Query::Folders(self.record.id)).await? {
            Reply::Folders(folders) => Ok(folders),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn folder(&self, uid_validity: u32) -> Result<Option<FolderInfo>, Status> {
        Ok(self.folders().await?.into_iter().find(|folder| folder.uid_validity.0 == uid_validity))
    }

    pub(super) async fn uid_bounds(&self, folder: u32) -> Result<Vec<u32>, Status> {
        let Some(FolderInfo { id, name, .. }) = self.folder(folder).await? else { return Ok(Vec::new()) };
        match self.query(Query::Select { mailbox: self.record.id, name }).await? {
            Reply::Selected(Some(selected)) if selected.folder.id == id => {
                let ranges = selected.uids.ranges().map_err(|_| unexpected())?;
                Ok(ranges.into_iter().flat_map(|(first, last)| [first.0, last.0]).collect())
            }
            _ => Err(Status::unavailable("the folder was renamed just now")),
        }
    }

    /// The first of the messages, or more.
    async fn read(
        &self,
        folder: FolderId,
        uids: Vec<Uid>,
        octets: Octets,
    ) -> Result<Vec<Option<FoundMessage>>, Status> {
        let (mailbox, digests) = (self.record.id, Vec::new());
        match self
            .query(Query::Messages { mailbox, folder, uids, octets, digests, max_bytes: MAX_READ_BYTES })
            .await?
        {
            Reply::Messages(found) if !found.is_empty() => Ok(found),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn headers(&self, wanted: &TargetMessages) -> Result<Vec<TargetHeader>, Status> {
        let uids = uids(wanted)?;
        let Some(folder) = self.folder(wanted.folder).await? else {
            return Ok(vec![TargetHeader::default(); uids.len()]);
        };
        let header = |FoundMessage { meta, octets, .. }| {
            let end =
                octets.windows(3).position(|bytes| bytes == b"\n\r\n").map_or(octets.len(), |at| at + 3);
            TargetHeader {
                uid: meta.uid.0,
                internal_date: meta.internal_date.0,
                size: meta.size.into(),
                header: octets[..end].to_vec(),
            }
        };
        let found = self.read(folder.id, uids, Octets::Prefix(MAX_HEADER)).await?;
        Ok(found.into_iter().map(|found| found.map(header).unwrap_or_default()).collect())
    }

    pub(super) async fn change(
        &self,
        messages: &TargetMessages,
        change: ChangeTargetMessagesRequest,
    ) -> Result<ChangeTargetMessagesResponse, Status> {
        let (mut response, mut uids) = (ChangeTargetMessagesResponse::default(), uids(messages)?);
        uids.sort();
        uids.dedup();
        let Some(info) = self.folder(messages.folder).await? else { return Ok(response) };
        let (mailbox, folder, action) = (self.record.id, info.id, change.action());
        let flags = importable(change.flags, self.groups.consensus.level());
        match action {
            Action::AddFlags | Action::RemoveFlags => {
                let mode = if action == Action::AddFlags { StoreFlags::Add } else { StoreFlags::Remove };
                self.propose(Op::StoreFlags { mailbox, folder, uids, mode, flags, unchanged_since: None })
                    .await?;
            }
            Action::Move => {
                let to = self
                    .folder(change.to)
                    .await?
                    .ok_or_else(|| Status::not_found("the folder was deleted just now"))?;
                let op = Op::Copy {
                    mailbox,
                    folder,
                    uids,
                    to: to.name.clone(),
                    remove: true,
                    quota: self.record.quota,
                };
                let moved = self.execute(Self::only_if(&to, None, op)).await.map_err(failed)?;
                let Applied::Copied { uids, .. } = moved else { return Err(unexpected()) };
                response.moved = uids.into_iter().map(|(old, new)| (old.0, new.0)).collect();
            }
            Action::Delete => {
                let uids = self.unmarked(folder, uids, &flags).await?;
                let removal = self.groups.remove_messages(
                    (self.group(), mailbox),
                    (folder, info.uid_validity),
                    &uids,
                    TIMEOUT,
                );
                response.deleted = Box::pin(removal).await.map_err(failed)? as u32;
            }
        }
        Ok(response)
    }

    /// The messages to which the user has added no flag but `\Seen`.
    async fn unmarked(
        &self,
        folder: FolderId,
        mut uids: Vec<Uid>,
        known: &Flags,
    ) -> Result<Vec<Uid>, Status> {
        let is_known = |flag: &Flag| {
            flag.0 == "\\Seen" || known.iter().any(|known| known.0.eq_ignore_ascii_case(&flag.0))
        };
        let mut unmarked = Vec::new();
        while !uids.is_empty() {
            let found = self.read(folder, uids.clone(), Octets::Nothing).await?;
            uids.drain(..found.len().min(uids.len()));
            unmarked.extend(
                found
                    .iter()
                    .flatten()
                    .filter(|found| found.meta.flags.iter().all(is_known))
                    .map(|found| found.meta.uid),
            );
        }
        Ok(unmarked)
    }

    pub(super) async fn delete_if_empty(&self, folder: u32) -> Result<(), Status> {
        let all = self.folders().await?;
        let Some(info) = all.iter().find(|info| info.uid_validity.0 == folder) else { return Ok(()) };
        let prefix = format!("{}/", info.name);
        if info.name == INBOX
            || info.special_use.is_some()
            || all.iter().any(|other| other.name.starts_with(&prefix))
        {
            return Ok(());
        }
        loop {
            let op = Op::DeleteFolder { mailbox: self.record.id, folder: info.name.clone() };
            match self
                .execute(Self::only_if(info, Some(Precondition::EmptyFolder(info.name.clone())), op))
                .await
            {
                Ok(Applied::More) => {}
                Ok(_) | Err(CommandFailure::Refused(_)) => return Ok(()),
                Err(failure) => return Err(failed(failure)),
            }
        }
    }

    /// Makes an operation depend on the folder keeping its name.
    fn only_if(folder: &FolderInfo, also: Option<Precondition>, op: Op) -> Operation {
        let same = Precondition::SameFolder { name: folder.name.clone(), uid_validity: folder.uid_validity };
        let conditions = std::iter::once(same).chain(also).collect();
        Operation::Guarded { conditions, operation: Box::new(op.into()) }
    }
}
