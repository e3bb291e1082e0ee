//! The service of `queue_sweep.proto`: a pass over the whole queue, in steps that the client requests.
//!
//! A mailing is a submitted message, or a post with all its copies. Their ids share the upper 64 bits, so they are one
//! range of keys in each partition.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use quorumail_access::groups::{self, CommandFailure, Groups, WHOLE_READ_COPIES};
use quorumail_consensus::GroupId;
use quorumail_events::{self as events, Handled};
use quorumail_lists::Lists;
use quorumail_message::{Address, Domain, list::has_passed};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        QueueCursor, QueuedMailing, SweepQueueRequest, SweepQueueResponse,
        act_on_queue_request::Action,
        queue_sweeps_server::{QueueSweeps, QueueSweepsServer},
    },
    message,
};
use quorumail_store::{
    EntryWithOrigin, ExpandingPost, GROUPS_LEVEL, ListId, ListRecord, Operation, OriginQuery, PostControl,
    Query, QueueClass, QueueEntry, QueueId, Refusal, Reply, Resolution,
};
use tonic::{Request, Response, Status};

use super::{Edit, Edited, Editor, accounts, act_on, parse_id};
use crate::{AdminService, TIMEOUT, failed, parse_address, unreadable};

/// Entries in the first reply of a partition.
const PAGE: u32 = 500;
/// Entries in the later ones, which are all changed at a time. A hold has to outrun the deliveries, and in a busy
/// partition each round trip waits behind hundreds of them.
const LARGE_PAGE: u32 = 2000;
/// Partitions that are asked at a time whether they have anything to look at.
const CONCURRENT_CHECKS: usize = 64;
/// A step begins no further page after this time, or with this many mailings.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
const STEP_MAILINGS: usize = 2000;

/// The service of `queue_sweep.proto`.
pub struct QueueSweepService {
    editor: Editor,
    lists: Arc<Lists>,
}

impl QueueSweepService {
    /// The tonic service.
    pub fn server(admin: &AdminService) -> QueueSweepsServer<Self> {
        QueueSweepsServer::new(Self { editor: Editor::of(admin), lists: Arc::clone(&admin.lists) })
    }
}

#[async_impl]
impl QueueSweeps for QueueSweepService {
    async fn sweep_queue(
        &self,
        request: Request<SweepQueueRequest>,
    ) -> Result<Response<SweepQueueResponse>, Status> {
        let (request, groups) = (request.into_inner(), &self.editor.groups);
        if groups.consensus.level() < GROUPS_LEVEL {
            return Err(Status::unimplemented(format!("this call needs format level {GROUPS_LEVEL}")));
        }
        let step = Step {
            service: self,
            edit: edit_of(&request)?,
            mailing: request.mailing,
            sender: (!request.sender.is_empty()).then(|| parse_address(&request.sender)).transpose()?,
            is_by_sender: HashMap::new(),
            response: SweepQueueResponse::default(),
        };
        if request.cursor.is_none() && request.action() == Action::Release {
            // An account may just have been resumed. Without the directory, the queue can still be managed.
            let _ = groups.directory_is_current().await;
        }
        step.run(request.cursor.unwrap_or_default()).await.map(Response::new)
    }
}

fn edit_of(request: &SweepQueueRequest) -> Result<Edit, Status> {
    let (action, has_sender) = (request.action(), !request.sender.is_empty());
    let domain = (!request.domain.is_empty()).then(|| request.domain.parse::<Domain>()).transpose();
    let domain =
        domain.map_err(|error| Status::invalid_argument(format!("{:?}: {error}", request.domain)))?;
    if action != Action::Unspecified && request.mailing.is_none() && domain.is_none() && !has_sender {
        return Err(Status::invalid_argument("neither a mailing, a domain nor a sender was specified"));
    }
    let is_held = action == Action::Release || (has_sender && action != Action::Hold);
    Ok(Edit { action, class: is_held.then_some(QueueClass::Held), domain, by_id: false })
}

fn mailing_of(id: QueueId) -> u64 {
    u64::try_from(id.0 >> 64).expect("a number of 64 bits")
}

/// The first and the last id of a mailing, or of the whole queue.
fn id_range(mailing: Option<u64>) -> (QueueId, QueueId) {
    let (first, last) = mailing.map_or((0, u64::MAX), |mailing| (mailing, mailing));
    (QueueId(u128::from(first) << 64), QueueId((u128::from(last) << 64) | u128::from(u64::MAX)))
}

async fn expanding_posts(groups: &Groups, group: GroupId) -> Result<Vec<ExpandingPost>, Status> {
    let reply = groups.query_bytes(group, Bytes::from_static(ExpandingPost::QUERY), TIMEOUT).await;
    ExpandingPost::decode_reply(&reply.map_err(unreadable)?)
        .ok_or_else(|| Status::unavailable("a partition returned an invalid list of posts"))
}

/// One call.
struct Step<'a> {
    service: &'a QueueSweepService,
    edit: Edit,
    mailing: Option<u64>,
    sender: Option<Address>,
    /// By mailing and sending list, whether the message is from the sender, or has passed through that list.
    is_by_sender: HashMap<(u64, ListId), bool>,
    response: SweepQueueResponse,
}

impl Step<'_> {
    async fn run(mut self, cursor: QueueCursor) -> Result<SweepQueueResponse, Status> {
        let mut next = (!cursor.next_id.is_empty()).then(|| parse_id(&cursor.next_id)).transpose()?;
        let mut partition = cursor.partition.max(1);
        self.response.partitions = self.service.editor.groups.partition_count();
        let empty = self.empty_partitions_after(partition).await;
        let begun = Instant::now();
        while partition <= self.response.partitions {
            if empty.contains(&partition) {
                partition += 1;
                continue;
            }
            if begun.elapsed() >= STEP_TIMEOUT || self.response.mailings.len() >= STEP_MAILINGS {
                let next_id = next.map(|id| id.to_string()).unwrap_or_default();
                self.response.cursor = Some(message!(QueueCursor { partition, next_id }));
                break;
            }
            // A partition that is unavailable must not leave the mail in the others unchanged.
            let page = self.page(GroupId(partition), next).await;
            next = page.unwrap_or_else(|status| {
                self.response.unreached.insert(partition, status.message().to_owned());
                None
            });
            partition += u32::from(next.is_none());
        }
        Ok(self.response)
    }

    /// The later partitions that are known to have no post in expansion, and no entry in the range of the request.
    async fn empty_partitions_after(&self, partition: u32) -> HashSet<u32> {
        let (groups, (first, last)) = (&self.service.editor.groups, id_range(self.mailing));
        let check = |number| async move {
            let (group, any_entry) = (GroupId(number), OriginQuery::Range { first, last, limit: 1 });
            let is_empty = expanding_posts(groups, group).await.ok()?.is_empty()
                && accounts::query(groups, group, any_entry).await.ok()?.is_empty();
            is_empty.then_some(number)
        };
        let later = (partition..=self.response.partitions).skip(1);
        let checks: Vec<_> = later.map(|number| check(number).boxed()).collect();
        let checked = futures::stream::iter(checks).buffer_unordered(CONCURRENT_CHECKS);
        let in_time: Vec<_> = checked.take_until(tokio::time::sleep(STEP_TIMEOUT)).collect().await;
        in_time.into_iter().flatten().collect()
    }

    /// Handles the page that begins at `next`, and returns the start of the following one.
    async fn page(&mut self, group: GroupId, next: Option<QueueId>) -> Result<Option<QueueId>, Status> {
        // Posts come first: a copy is then either found by the pages, or queued after its post was changed.
        if next.is_none() && self.edit.domain.is_none() {
            self.posts(group).await?;
        }
        let (service, (first, last)) = (self.service, id_range(self.mailing));
        let limit = if next.is_none() || self.edit.action == Action::Bounce { PAGE } else { LARGE_PAGE };
        let query = OriginQuery::Range { first: next.unwrap_or(first).max(first), last, limit };
        let page = accounts::query(&service.editor.groups, group, query).await?;
        let next = page.get(limit as usize - 1).and_then(|(entry, _)| entry.id.0.checked_add(1)).map(QueueId);
        let mut selected = Vec::new();
        for (entry, origin) in page {
            if self.is_selected(group, &entry).await? {
                selected.push((entry, origin));
            }
        }
        self.response.selected += selected.len() as u64;
        if self.edit.action == Action::Unspecified {
            selected.iter().for_each(|(entry, _)| self.list(entry));
        } else {
            self.edit_all(group, selected).await?;
        }
        Ok(next)
    }

    async fn edit_all(&mut self, group: GroupId, entries: Vec<EntryWithOrigin>) -> Result<(), Status> {
        let (editor, edit, response) = (&self.service.editor, &self.edit, &mut self.response);
        let edits: Vec<_> = entries
            .into_iter()
            .map(|(entry, origin)| act_on(editor, group, entry, origin, edit).boxed())
            .collect();
        // A bounce loads its message.
        let at_once = if edit.action == Action::Bounce { super::AT_ONCE } else { LARGE_PAGE as usize };
        let mut edits = futures::stream::iter(edits).buffer_unordered(at_once);
        while let Some(edited) = edits.next().await {
            match edited? {
                Edited::Changed(recipients) => {
                    response.entries += 1;
                    response.recipients += recipients as u64;
                }
                Edited::Unchanged => {}
                Edited::Refused(reason) => *response.refused.entry(reason).or_default() += 1,
                Edited::Gone => response.gone += 1,
            }
        }
        Ok(())
    }

    /// Lists or changes the selected posts whose copies are not all queued yet.
    async fn posts(&mut self, group: GroupId) -> Result<(), Status> {
        let service = self.service;
        let groups = &service.editor.groups;
        for ExpandingPost { post, is_held, .. } in expanding_posts(groups, group).await? {
            let (mailing, list) = (mailing_of(post.id), groups.directory().kept_list(post.list));
            let is_from = self.sender.is_none()
                || self.is_author(&post.author)
                || list.as_ref().is_some_and(|list| self.is_list(list));
            if !is_from || self.mailing.is_some_and(|wanted| wanted != mailing) {
                continue;
            }
            self.response.selected += 1;
            let sender = list.map(|list| list.address.to_string()).unwrap_or_default();
            let (control, action) = match self.edit.action {
                Action::Unspecified => {
                    let (arrived_at, size) = (post.arrived.0, u64::from(post.size));
                    let listed =
                        message!(QueuedMailing { mailing, sender, arrived_at, size, expanding: true });
                    self.response.mailings.push(listed);
                    continue;
                }
                Action::Hold if !is_held => (PostControl::Hold, events::Action::Held),
                Action::Release if is_held => (PostControl::Release, events::Action::Released),
                Action::Delete | Action::Bounce if is_held || self.edit.class.is_none() => {
                    (PostControl::Delete, events::Action::Deleted)
                }
                _ => continue,
            };
            let operation = Operation::ControlPost { list: post.list, post: post.id, control };
            match groups.execute(group, groups::random_command(), operation, Bytes::new(), TIMEOUT).await {
                Ok(_) => self.response.posts += 1,
                // All its copies are in the queue by now.
                Err(CommandFailure::Refused(Refusal::NotFound(_))) => continue,
                Err(failure) => return Err(failed(failure)),
            }
            let reason = "by an administrator".to_owned();
            Handled { id: post.id.to_string(), action, place: "queue", to: vec![sender], reason }.record();
        }
        Ok(())
    }

    fn list(&mut self, entry: &QueueEntry) {
        let mailing = mailing_of(entry.id);
        if self.response.mailings.last().is_none_or(|last| last.mailing != mailing) {
            let sender =
                self.list_of(entry).map(|list| list.address.clone()).or_else(|| entry.reverse_path.clone());
            let sender = sender.map(|address| address.to_string()).unwrap_or_default();
            let (arrived_at, size) = (entry.arrived.0, u64::from(entry.size));
            self.response.mailings.push(message!(QueuedMailing { mailing, sender, arrived_at, size }));
        }
        if let Some(listed) = self.response.mailings.last_mut() {
            listed.recipients += entry.recipients.len() as u64;
            listed.held += entry.recipients.iter().filter(|to| to.class == QueueClass::Held).count() as u64;
        }
    }

    async fn is_selected(&mut self, group: GroupId, entry: &QueueEntry) -> Result<bool, Status> {
        let domain = self.edit.domain.as_ref();
        if domain.is_some_and(|domain| entry.recipients.iter().all(|to| to.address.domain() != domain)) {
            return Ok(false);
        }
        if self.sender.is_none() {
            return Ok(true);
        }
        let Some(list) = self.list_of(entry) else { return Ok(false) };
        if self.is_list(&list) {
            return Ok(true);
        }
        let key = (mailing_of(entry.id), list.id);
        if let Some(known) = self.is_by_sender.get(&key) {
            return Ok(*known);
        }
        // A copy records neither its author nor an outer list, so one message of each list in a mailing is read.
        let service = self.service;
        let groups = &service.editor.groups;
        let memory = groups.memory().load(entry.size as usize, WHOLE_READ_COPIES).await;
        let _memory =
            memory.map_err(|_| Status::unavailable("this node has no memory left for a message"))?;
        let reply = groups.query(group, &Query::QueueEntry(entry.id), TIMEOUT).await.map_err(unreadable)?;
        let Reply::QueueEntry(Some((_, body))) = reply else { return Ok(false) };
        let is_author = quorumail_authentication::author(&body).is_some_and(|author| self.is_author(&author));
        let outer = self.sender.as_ref().and_then(|sender| groups.directory().list_named(sender));
        let is_selected = is_author || outer.is_some_and(|outer| has_passed(&body, &outer.address));
        self.is_by_sender.insert(key, is_selected);
        Ok(is_selected)
    }

    /// The list that sends this copy.
    fn list_of(&self, entry: &QueueEntry) -> Option<Arc<ListRecord>> {
        self.service.lists.sender(entry, &entry.recipients.first()?.address)
    }

    /// Whether the sender is an address of this list.
    fn is_list(&self, list: &ListRecord) -> bool {
        self.sender.as_ref().is_some_and(|sender| {
            match self.service.editor.groups.directory().resolve(sender) {
                Resolution::List(named, _) => named.id == list.id,
                _ => list.address.key() == sender.key(),
            }
        })
    }

    /// Whether the sender is this address, or another one of the same account.
    fn is_author(&self, author: &str) -> bool {
        let (Some(sender), Ok(author)) = (&self.sender, author.parse::<Address>()) else { return false };
        let directory = self.service.editor.groups.directory();
        let accounts = directory.mailbox_named(sender).zip(directory.owner(&author));
        author.key() == sender.key() || accounts.is_some_and(|(named, owner)| named.id == owner.id)
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::{QueueRecipient, Timestamp};

    use super::*;

    fn recipient(address: &str, class: QueueClass) -> QueueRecipient {
        let (address, last_error) = (address.parse().unwrap(), String::new());
        QueueRecipient { address, class, attempts: 0, next_attempt: Timestamp(0), last_error }
    }

    #[test]
    fn the_range_of_a_mailing_has_all_its_ids_and_no_others() {
        let (first, last) = id_range(Some(7));
        assert_eq!(
            [first.0 - 1, first.0, last.0, last.0 + 1].map(|id| mailing_of(QueueId(id))),
            [6, 7, 7, 8]
        );
        assert_eq!(id_range(None), (QueueId(0), QueueId(u128::MAX)));
    }

    #[test]
    fn an_action_never_applies_to_the_whole_queue() {
        assert!(edit_of(&message!(SweepQueueRequest { action: Action::Delete.into() })).is_err());
        assert!(edit_of(&SweepQueueRequest::default()).is_ok());
    }

    #[test]
    fn a_domain_selects_only_its_own_recipients() {
        let request =
            message!(SweepQueueRequest { action: Action::Delete.into(), domain: "X.test".to_owned() });
        let edit = edit_of(&request).unwrap();
        let selected = ["a@x.test", "a@sub.x.test", "a@y.test"]
            .map(|to| edit.selects(&recipient(to, QueueClass::Remote)));
        assert_eq!(selected, [true, false, false]);
    }

    #[test]
    fn only_held_posts_of_a_sender_are_deleted() {
        let request =
            message!(SweepQueueRequest { action: Action::Delete.into(), sender: "a@x.test".to_owned() });
        let edit = edit_of(&request).unwrap();
        let selected =
            [QueueClass::Held, QueueClass::Remote].map(|class| edit.selects(&recipient("b@y.test", class)));
        assert_eq!(selected, [true, false]);
    }
}
