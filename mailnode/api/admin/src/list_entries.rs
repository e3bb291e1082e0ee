//! The members and sender rules of mailing lists that no resource declares, and who added them.

use std::{cmp::Reverse, sync::Arc};

use quorumail_lists::Lists;
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        AddApprovedMemberRequest, AddApprovedMemberResponse, ChangeListEntriesRequest,
        ChangeListEntriesResponse, GetListEntriesRequest, GetListEntriesResponse,
        list_entries_server::{ListEntries, ListEntriesServer},
    },
    message,
};
use quorumail_store::ListRecord;
use tonic::{Request, Response, Status};

use crate::{
    lists::{MAX_SUBJECTS, named, not_done},
    mailbox, parse_address, unreadable,
};

/// Entries of one answer. Those of one list always fit.
const MAX_ENTRIES: usize = 20_000;

/// The service of `list_entries.proto`.
pub struct ListEntryService {
    lists: Arc<Lists>,
}

impl ListEntryService {
    /// The tonic service.
    pub fn server(lists: Arc<Lists>) -> ListEntriesServer<Self> {
        ListEntriesServer::new(Self { lists })
    }

    async fn list_of(&self, request: &ChangeListEntriesRequest) -> Result<Arc<ListRecord>, Status> {
        if request.entries.len() > MAX_SUBJECTS {
            return Err(Status::invalid_argument(format!("at most {MAX_SUBJECTS} per request")));
        }
        named(&self.lists, &request.list).await
    }
}

#[async_impl]
impl ListEntries for ListEntryService {
    async fn get_list_entries(
        &self,
        request: Request<GetListEntriesRequest>,
    ) -> Result<Response<GetListEntriesResponse>, Status> {
        let request = request.into_inner();
        let entries = if request.mailbox.is_empty() {
            let record = named(&self.lists, &request.list).await?;
            self.lists.entries(&record).await
        } else {
            let groups = self.lists.groups();
            groups.directory_is_current().await.map_err(unreadable)?;
            let account = mailbox::record(groups, &request.mailbox).await?;
            self.lists.additions(&account).await
        };
        let mut entries = entries.map_err(not_done)?;
        entries.sort_by_key(|entry| Reverse(entry.at));
        let complete = entries.len() <= MAX_ENTRIES;
        entries.truncate(MAX_ENTRIES);
        Ok(Response::new(message!(GetListEntriesResponse { entries, complete })))
    }

    async fn remove_list_entries(
        &self,
        request: Request<ChangeListEntriesRequest>,
    ) -> Result<Response<ChangeListEntriesResponse>, Status> {
        let request = request.into_inner();
        let record = self.list_of(&request).await?;
        let changed = self.lists.remove_entries(&record, &request.entries).await.map_err(not_done)?;
        Ok(Response::new(message!(ChangeListEntriesResponse { changed })))
    }

    async fn restore_list_entries(
        &self,
        request: Request<ChangeListEntriesRequest>,
    ) -> Result<Response<ChangeListEntriesResponse>, Status> {
        let request = request.into_inner();
        let record = self.list_of(&request).await?;
        let changed = self.lists.restore_entries(&record, request.entries).await.map_err(not_done)?;
        Ok(Response::new(message!(ChangeListEntriesResponse { changed })))
    }

    async fn add_approved_member(
        &self,
        request: Request<AddApprovedMemberRequest>,
    ) -> Result<Response<AddApprovedMemberResponse>, Status> {
        let request = request.into_inner();
        let (member, requester) = (parse_address(&request.member)?, parse_address(&request.requester)?);
        let record = named(&self.lists, &request.list).await?;
        self.lists.add_approved(&record, &member, &requester, &request.approver).await.map_err(not_done)?;
        Ok(Response::new(AddApprovedMemberResponse::default()))
    }
}
