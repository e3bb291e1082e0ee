//! Calls for the members and sender rules that no resource declares. `list_entries.proto` documents them.

use quorumail_proto::{
    admin::{
        AddApprovedMemberRequest, ChangeListEntriesRequest, GetListEntriesRequest, GetListEntriesResponse,
        MailingListEntry, list_entries_client::ListEntriesClient,
    },
    message,
};
use tonic::Code;

use super::{AdminClient, AdminError, MAX_ANSWER, READ_DEADLINE, WRITE_DEADLINE, timed};

/// Entries in one call.
const ENTRIES_AT_ONCE: usize = 200;

impl AdminClient {
    /// The entries of a list. Mailnodes before 0.6.0 have none.
    pub async fn list_entries(&self, list: &str) -> Result<Vec<MailingListEntry>, AdminError> {
        match self.get_list_entries(message!(GetListEntriesRequest { list: list.to_owned() })).await {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(Vec::new()),
            result => Ok(result?.entries),
        }
    }

    /// What a mailbox has added to lists, or may have added.
    pub async fn list_additions(&self, mailbox: &str) -> Result<GetListEntriesResponse, AdminError> {
        self.get_list_entries(message!(GetListEntriesRequest { mailbox: mailbox.to_owned() })).await
    }

    async fn get_list_entries(
        &self,
        request: GetListEntriesRequest,
    ) -> Result<GetListEntriesResponse, AdminError> {
        let call = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = ListEntriesClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
            let request = timed(request.clone(), deadline);
            async move { node.get_list_entries(request).await }
        });
        Ok(call.await?.1)
    }

    /// Removes any number of members and sender rules, and returns how many were there.
    pub async fn remove_list_entries(
        &self,
        list: &str,
        entries: &[MailingListEntry],
    ) -> Result<u32, AdminError> {
        let mut changed = 0;
        for request in requests(list, entries) {
            let call = self.any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) =
                    (ListEntriesClient::new(node.channel.clone()), timed(request.clone(), deadline));
                async move { node.remove_list_entries(request).await }
            });
            changed += call.await?.1.changed;
        }
        Ok(changed)
    }

    /// Stores those of a backup's entries that the list lacks.
    pub async fn restore_list_entries(
        &self,
        list: &str,
        entries: &[MailingListEntry],
    ) -> Result<(), AdminError> {
        for request in requests(list, entries) {
            let call = self.any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) =
                    (ListEntriesClient::new(node.channel.clone()), timed(request.clone(), deadline));
                async move { node.restore_list_entries(request).await }
            });
            call.await?;
        }
        Ok(())
    }

    /// Adds an outside member that an owner has asked for.
    pub async fn add_approved_member(&self, request: AddApprovedMemberRequest) -> Result<(), AdminError> {
        let call = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, request) =
                (ListEntriesClient::new(node.channel.clone()), timed(request.clone(), deadline));
            async move { node.add_approved_member(request).await }
        });
        call.await.map(drop)
    }
}

fn requests(list: &str, entries: &[MailingListEntry]) -> Vec<ChangeListEntriesRequest> {
    let request = |some: &[MailingListEntry]| {
        message!(ChangeListEntriesRequest { list: list.to_owned(), entries: some.to_vec() })
    };
    entries.chunks(ENTRIES_AT_ONCE).map(request).collect()
}
