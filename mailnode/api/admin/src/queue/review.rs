//! The service of `review.proto`: queued mail that a rule holds.

use std::collections::{BTreeMap, BTreeSet};

use quorumail_access::groups::{Groups, WHOLE_READ_COPIES};
use quorumail_consensus::GroupId;
use quorumail_opaque::async_impl;
use quorumail_pipeline::queue::hold_cause;
use quorumail_proto::{
    admin::{
        GetHoldCounterRequest, GetHoldCounterResponse, ListRuleHeldRequest, ListRuleHeldResponse,
        RefuseRuleHeldResponse, RuleHeldEntry, RuleHeldMessage, RuleHeldRequest,
        act_on_queue_request::Action,
        reviews_server::{Reviews, ReviewsServer},
    },
    message,
};
use quorumail_quarantine::review::{hold_counter, is_held_by_rule, subject};
use quorumail_store::{
    EntryWithOrigin, OriginKind, OriginQuery, Query, QueueClass, QueueEntry, QueueId, QueueRecipient, Reply,
};
use tonic::{Request, Response, Status};

use super::{ACT_LIMIT, Edit, Edited, Editor, accounts, act_on, listed, parse_id};
use crate::{AdminService, TIMEOUT, gaps::Gaps, unreadable};

/// Entries in a listing, and recipients that it names of each.
const MAX_ENTRIES: usize = 2000;
const NAMED_RECIPIENTS: usize = 10;
/// Bytes of a message in an answer.
const MAX_START_BYTES: u32 = 1 << 20;

/// The service of `review.proto`.
pub struct ReviewService {
    editor: Editor,
}

impl ReviewService {
    /// The tonic service.
    pub fn server(admin: &AdminService) -> ReviewsServer<Self> {
        ReviewsServer::new(Self { editor: Editor::of(admin) })
    }
}

#[async_impl]
impl Reviews for ReviewService {
    async fn list_rule_held(
        &self,
        _request: Request<ListRuleHeldRequest>,
    ) -> Result<Response<ListRuleHeldResponse>, Status> {
        let groups = &self.editor.groups;
        let mut held = listed(groups, Some(QueueClass::Held), ACT_LIMIT, &mut Gaps::default()).await?;
        let mut truncated = held.len() >= ACT_LIMIT as usize;
        held.retain(|(_, entry)| entry.recipients.iter().any(is_held_by_rule));
        held.sort_by_key(|(_, entry)| (entry.arrived, entry.id));
        truncated |= held.len() > MAX_ENTRIES;
        held.truncate(MAX_ENTRIES);
        let mut by_partition = BTreeMap::<u32, Vec<QueueId>>::new();
        for (group, entry) in held {
            by_partition.entry(group.0).or_default().push(entry.id);
        }
        let mut entries = Vec::new();
        for (partition, ids) in by_partition {
            for found in accounts::query(groups, GroupId(partition), OriginQuery::Entries(ids)).await? {
                entries.push(describe(groups, partition, found));
            }
        }
        entries.sort_by_key(|entry| entry.arrived_at);
        Ok(Response::new(message!(ListRuleHeldResponse { entries, truncated })))
    }

    async fn read_rule_held(
        &self,
        request: Request<RuleHeldRequest>,
    ) -> Result<Response<RuleHeldMessage>, Status> {
        let (request, groups) = (request.into_inner(), &self.editor.groups);
        let (group, (entry, _)) = locate(groups, &request).await?;
        let memory = groups.memory().load(entry.size as usize, WHOLE_READ_COPIES).await;
        let _memory =
            memory.map_err(|_| Status::unavailable("this node has no memory left for the message"))?;
        let reply = groups.query(group, &Query::QueueEntry(entry.id), TIMEOUT).await.map_err(unreadable)?;
        let body = match reply {
            Reply::QueueEntry(Some((_, body))) => body,
            Reply::QueueEntry(None) => return Err(not_held()),
            _ => return Err(Status::unavailable("the message cannot be read")),
        };
        let start = body[..body.len().min(request.max_bytes.min(MAX_START_BYTES) as usize)].to_vec();
        let recipients = held_recipients(&entry).map(|to| to.address.to_string()).collect();
        Ok(Response::new(message!(RuleHeldMessage { subject: subject(&body), start, recipients })))
    }

    async fn refuse_rule_held(
        &self,
        request: Request<RuleHeldRequest>,
    ) -> Result<Response<RefuseRuleHeldResponse>, Status> {
        let (request, groups) = (request.into_inner(), &self.editor.groups);
        let (group, (entry, origin)) = locate(groups, &request).await?;
        let account = origin.as_ref().and_then(|origin| groups.directory().mailbox(origin.account?));
        // A DSN to anybody but a user could be backscatter.
        let is_submitted = origin.as_ref().is_some_and(|origin| origin.kind == OriginKind::Submitted);
        let action = if is_submitted { Action::Bounce } else { Action::Delete };
        // A deletion that is not by id returns the only copy of forwarded mail to the account.
        let edit = Edit { action, class: Some(QueueClass::Held), domain: None, by_id: account.is_none() };
        match act_on(&self.editor, group, entry, origin, &edit).await? {
            Edited::Changed(_) => Ok(Response::new(RefuseRuleHeldResponse::default())),
            Edited::Refused(reason) => Err(Status::failed_precondition(reason)),
            Edited::Unchanged | Edited::Gone => Err(not_held()),
        }
    }

    async fn get_hold_counter(
        &self,
        _request: Request<GetHoldCounterRequest>,
    ) -> Result<Response<GetHoldCounterResponse>, Status> {
        Ok(Response::new(message!(GetHoldCounterResponse { counter: hold_counter() })))
    }
}

/// The entry, if a rule holds it. Other queued mail is not for these calls to read or change.
async fn locate(groups: &Groups, request: &RuleHeldRequest) -> Result<(GroupId, EntryWithOrigin), Status> {
    let id = parse_id(&request.id)?;
    let group = groups.partitions().find(|group| group.0 == request.partition).ok_or_else(not_held)?;
    let found = accounts::query(groups, group, OriginQuery::Entries(vec![id])).await?.pop();
    let found = found.filter(|(entry, _)| entry.recipients.iter().any(is_held_by_rule));
    Ok((group, found.ok_or_else(not_held)?))
}

fn not_held() -> Status {
    Status::not_found("no rule holds this message; it may have been released or refused")
}

fn held_recipients(entry: &QueueEntry) -> impl Iterator<Item = &QueueRecipient> {
    entry.recipients.iter().filter(|to| to.class == QueueClass::Held)
}

fn describe(groups: &Groups, partition: u32, (entry, origin): EntryWithOrigin) -> RuleHeldEntry {
    let current = origin.as_ref().and_then(|origin| groups.directory().mailbox(origin.account?));
    let account = current.as_ref().map(|account| &account.address);
    let account = account.or(origin.as_ref().map(|origin| &origin.address));
    let mut reasons: BTreeSet<String> =
        held_recipients(&entry).map(|to| to.wait_reason().to_string()).collect();
    // A release by id overrides a suspension too, so the reviewer must see it.
    let of_account = origin.as_ref().and_then(|origin| hold_cause(&groups.directory(), &entry, origin));
    reasons.extend(of_account.map(|cause| cause.to_string()));
    let named = held_recipients(&entry).take(NAMED_RECIPIENTS).map(|to| to.address.to_string());
    message!(RuleHeldEntry {
        id: entry.id.to_string(),
        partition,
        account: account.map(ToString::to_string).unwrap_or_default(),
        account_deleted: origin.is_some() && current.is_none(),
        reverse_path: entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
        recipients: named.collect(),
        more_recipients: held_recipients(&entry).skip(NAMED_RECIPIENTS).count() as u32,
        reasons: reasons.into_iter().collect(),
        arrived_at: entry.arrived.0,
        size: u64::from(entry.size),
    })
}
