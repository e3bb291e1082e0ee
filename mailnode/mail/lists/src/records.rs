//! Reads and writes of a list's subscribers and posts in its home partition.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{self, CommandFailure, Groups},
};
use quorumail_message::Address;
use quorumail_store::{CommandId, ListPost, ListRecord, Op, Query, QueueId, Refusal, Reply, Subscriber};

use crate::{ListFailure, Lists, TIMEOUT, policy};

impl Lists {
    /// Does something in the list's home once for one `command`. That there was no room is remembered as well, and there may be some
    /// by now.
    pub(crate) async fn once(
        &self,
        record: &ListRecord,
        command: CommandId,
        op: Op,
        body: Bytes,
    ) -> Result<(), CommandFailure> {
        let group = Groups::group(record.partition);
        let mut done = self.groups.propose(group, command, op.clone(), body.clone(), TIMEOUT).await;
        if matches!(done, Err(CommandFailure::Refused(Refusal::Conflict(_)))) {
            done = self.groups.propose(group, groups::random_command(), op, body, TIMEOUT).await;
        }
        done.map(|_| ())
    }

    /// The records of the list, which are those of its archive.
    pub(crate) fn record_space(&self, record: &ListRecord) -> MailboxData {
        MailboxData::in_group(Arc::clone(&self.groups), Groups::group(record.partition), record.id.archive())
    }

    async fn ask(&self, record: &ListRecord, query: &Query) -> Result<Reply, ListFailure> {
        let reply = self.groups.query(Groups::group(record.partition), query, TIMEOUT).await;
        reply.map_err(|error| ListFailure::Unavailable(error.to_string()))
    }

    /// What is remembered of the list's addresses.
    pub async fn subscribers(&self, record: &ListRecord) -> Result<Vec<Subscriber>, ListFailure> {
        match self.ask(record, &Query::Subscribers(record.id)).await? {
            Reply::Subscribers(found) => Ok(self.groups.directory().current_subscribers(record, found)),
            _ => Err(wrong_kind()),
        }
    }

    /// All addresses of who has this one, and what is remembered of them, and perhaps of others.
    pub(crate) async fn known_as(
        &self,
        record: &ListRecord,
        who: &Address,
    ) -> Result<(Vec<Address>, Vec<Subscriber>), ListFailure> {
        let names = self.groups.directory().names_from(who, &record.address);
        match self.ask(record, &policy::about(record.id, &names)).await? {
            Reply::Subscribers(known) => {
                Ok((names, self.groups.directory().current_subscribers(record, known)))
            }
            _ => Err(wrong_kind()),
        }
    }

    /// To whom a post goes, by [`Address::key`].
    pub fn recipients(&self, record: &ListRecord, remembered: &[Subscriber]) -> Vec<(String, Address)> {
        let directory = self.groups.directory();
        let remembered = self.after_renames(remembered.to_vec());
        policy::recipients(record, &remembered, |address| {
            let owner =
                directory.owner(address).filter(|_| !directory.is_hidden_from(address, &record.address));
            owner.map(|owner| owner.id)
        })
    }

    /// A member who left before a rename has also left under the new address, unless that has a record of its own.
    pub(crate) fn after_renames(&self, remembered: Vec<Subscriber>) -> Vec<Subscriber> {
        let directory = self.groups.directory();
        let renamed = remembered.iter().filter(|known| known.left.is_some()).filter_map(|known| {
            let owner = directory.mailbox_named(&known.address)?;
            let was_renamed = directory.previous_addresses(&owner).contains(&known.address);
            was_renamed.then(|| Subscriber { left: known.left, ..Subscriber::new(owner.address.clone()) })
        });
        // Of two entries for one address, the later counts.
        let mut all: Vec<Subscriber> = renamed.collect();
        all.extend(remembered);
        all
    }

    /// What is remembered of one address.
    pub(crate) async fn subscriber(
        &self,
        record: &ListRecord,
        who: &Address,
    ) -> Result<Option<Subscriber>, ListFailure> {
        let query = Query::Subscriber { list: record.id, address: who.clone() };
        match self.ask(record, &query).await? {
            Reply::Subscribers(found) => {
                Ok(self.groups.directory().current_subscribers(record, found).into_iter().next())
            }
            _ => Err(wrong_kind()),
        }
    }

    /// Posts that wait or are being expanded.
    pub async fn posts(&self, record: &ListRecord) -> Result<Vec<ListPost>, ListFailure> {
        match self.ask(record, &Query::ListPosts(record.id)).await? {
            Reply::ListPosts(found) => Ok(found),
            _ => Err(wrong_kind()),
        }
    }

    /// A post with its message.
    pub async fn post_body(
        &self,
        record: &ListRecord,
        post: QueueId,
    ) -> Result<Option<(ListPost, Bytes)>, ListFailure> {
        match self.ask(record, &Query::ListPost { list: record.id, post }).await? {
            Reply::ListPost(found) => Ok(found),
            _ => Err(wrong_kind()),
        }
    }
}

fn wrong_kind() -> ListFailure {
    ListFailure::Unavailable("a partition returned an unexpected response type".to_owned())
}
