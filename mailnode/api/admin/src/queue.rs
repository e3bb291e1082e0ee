//! The queue, as people see it and act on it.

mod accounts;
pub(crate) mod review;
pub(crate) mod sweep;

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use quorumail_access::locale;
use quorumail_access::{
    groups::{self, CommandFailure, Groups},
    signer::Signer,
};
use quorumail_consensus::GroupId;
use quorumail_events::{self as events, Generated, Handled};
use quorumail_message::{Address, Domain, EnhancedStatus, FailedRecipient, Report};
use quorumail_pipeline::queue::hold_cause;
use quorumail_proto::admin::{self, ActOnQueueRequest, ListQueueRequest, act_on_queue_request::Action};
use quorumail_quarantine::review::is_held_by_rule;
use quorumail_screening::assessment::without_assessment;
use quorumail_store::{
    HoldCause, MailboxRecord, Op, Operation, OriginKind, Query, QueueClass, QueueEntry, QueueId, QueueOrigin,
    QueueRecipient, Refusal, Reply, WaitReason,
};
use tonic::Status;

use self::accounts::SenderPages;
pub(crate) use self::accounts::hold_outgoing;
use crate::{
    AdminService, TIMEOUT, failed,
    gaps::{Gaps, unreadable_partition},
    unreadable,
};

/// Entries in an answer when the caller names no number.
const LIST_LIMIT: u32 = 1000;
/// Entries in an answer at most.
const MAX_LIST_LIMIT: u32 = 10_000;
/// Entries that one call acts on, of each partition.
const ACT_LIMIT: u32 = 10_000;
/// Entries of each partition that one call for a sender acts on. The client repeats the call.
const SENDER_LIMIT: u32 = 100;
/// Partitions asked, or entries changed, at a time.
const AT_ONCE: usize = 16;

/// The parts of the node that a change of an entry needs.
struct Editor {
    groups: Arc<Groups>,
    hostname: Domain,
    signer: Arc<Signer>,
}

impl Editor {
    fn of(service: &AdminService) -> Self {
        let AdminService { groups, hostname, signer, .. } = service;
        Self { groups: Arc::clone(groups), hostname: hostname.clone(), signer: Arc::clone(signer) }
    }
}

/// An action, and the recipients of an entry that it is for.
struct Edit {
    action: Action,
    class: Option<QueueClass>,
    domain: Option<Domain>,
    /// Whether the administrator named the entry, which overrides the reasons for a hold.
    by_id: bool,
}

impl Edit {
    fn selects(&self, recipient: &QueueRecipient) -> bool {
        self.class.is_none_or(|class| recipient.class == class)
            && self.domain.as_ref().is_none_or(|domain| recipient.address.domain() == domain)
    }
}

/// The result of an [`Edit`] of one entry.
enum Edited {
    /// So many recipients were changed.
    Changed(usize),
    Unchanged,
    /// It applies only by id, for this reason.
    Refused(String),
    /// The entry has left the queue.
    Gone,
}

/// Entries over all partitions, oldest first.
pub(crate) async fn list(
    groups: &Groups,
    request: ListQueueRequest,
    gaps: &mut Gaps,
) -> Result<Vec<admin::QueueEntry>, Status> {
    let class = class_in(request.class)?;
    let limit = if request.limit == 0 { LIST_LIMIT } else { request.limit.min(MAX_LIST_LIMIT) };
    if !request.id.is_empty() {
        let found = found(groups, parse_id(&request.id)?, gaps).await?;
        let with_digest = |(group, entry, body): (GroupId, QueueEntry, Bytes)| admin::QueueEntry {
            digest: blake3::hash(&body).as_bytes().to_vec(),
            ..entry_out(group, entry)
        };
        return Ok(found.into_iter().map(with_digest).collect());
    }
    let mut entries = listed(groups, class, limit, gaps).await?;
    entries.sort_by_key(|(_, entry)| (entry.arrived, entry.id));
    entries.truncate(limit as usize);
    Ok(entries.into_iter().map(|(group, entry)| entry_out(group, entry)).collect())
}

/// Acts on entries; how many were changed.
pub(crate) async fn act(service: &AdminService, request: ActOnQueueRequest) -> Result<u32, Status> {
    let groups = &service.groups;
    let action = match request.action() {
        Action::Unspecified => return Err(Status::invalid_argument("no action was specified")),
        action => action,
    };
    let mut class = class_in(request.class)?;
    let by_id = !request.ids.is_empty();
    if action != Action::Retry {
        // An account may just have been resumed. Without the directory, the queue can still be managed.
        let _ = groups.directory_is_current().await;
    }
    let entries = if !request.sender.is_empty() {
        if class.is_some() || !request.ids.is_empty() {
            return Err(Status::invalid_argument("a sender cannot be combined with ids or a class"));
        }
        let held = matches!(action, Action::Release | Action::Delete | Action::Bounce);
        class = held.then_some(QueueClass::Held);
        let limit = if action == Action::Retry { ACT_LIMIT } else { SENDER_LIMIT };
        let mut entries = from_sender(groups, &request.sender, action, held, limit).await?;
        if action == Action::Hold && entries.is_empty() {
            entries = from_sender(groups, &request.sender, action, true, limit).await?;
        }
        entries
    } else if request.ids.is_empty() {
        let class = class.ok_or_else(|| Status::invalid_argument("neither ids nor a class was specified"))?;
        listed(groups, Some(class), ACT_LIMIT, &mut Gaps::default()).await?
    } else {
        let ids = request.ids.iter().map(|id| parse_id(id)).collect::<Result<Vec<_>, _>>()?;
        let mut entries = Vec::new();
        for id in ids {
            let found = found(groups, id, &mut Gaps::default()).await?;
            entries.extend(found.into_iter().map(|(group, entry, _)| (group, entry)));
        }
        entries
    };
    let (editor, edit) = (&Editor::of(service), &Edit { action, class, domain: None, by_id });
    let acts = entries.into_iter().map(|(group, entry)| {
        async move {
            let origin = match action {
                Action::Retry | Action::Hold => None,
                _ => accounts::origin(groups, group, entry.id).await?,
            };
            act_on(editor, group, entry, origin, edit).await
        }
        .boxed()
    });
    let mut acts = futures::stream::iter(acts).buffer_unordered(AT_ONCE);
    let mut changed = 0;
    while let Some(acted) = acts.next().await {
        changed += u32::from(matches!(acted?, Edited::Changed(_)));
    }
    Ok(changed)
}

async fn listed(
    groups: &Groups,
    class: Option<QueueClass>,
    limit: u32,
    gaps: &mut Gaps,
) -> Result<Vec<(GroupId, QueueEntry)>, Status> {
    let mut entries = Vec::new();
    for (group, reply) in in_all_partitions(groups, Query::QueueList { class, limit }, gaps).await? {
        if let Reply::Queue(found) = reply {
            entries.extend(found.into_iter().map(|entry| (group, entry)));
        }
    }
    Ok(entries)
}

/// About `limit` entries of each partition to which the action applies. It is an error if only refused ones are left.
async fn from_sender(
    groups: &Groups,
    sender: &str,
    action: Action,
    held: bool,
    limit: u32,
) -> Result<Vec<(GroupId, QueueEntry)>, Status> {
    let sender: Address =
        sender.parse().map_err(|error| Status::invalid_argument(format!("{sender:?}: {error}")))?;
    let (mut entries, mut refusal) = (Vec::new(), None);
    for group in groups.partitions() {
        let (mut pages, enough) =
            (SenderPages::new(groups, group, &sender, held), entries.len() + limit as usize);
        while entries.len() < enough
            && let Some(page) = pages.next_page().await?
        {
            for (entry, origin) in page {
                if action == Action::Hold && held && entry.recipients.iter().all(|to| pinned(to).is_none()) {
                    continue;
                }
                let reason = origin.and_then(|origin| needs_id(groups, &entry, &origin, action));
                match reason.or_else(|| needs_review(&entry, action)) {
                    None => entries.push((group, entry)),
                    reason => refusal = reason,
                }
            }
        }
    }
    match refusal.filter(|_| entries.is_empty()) {
        Some(reason) => Err(Status::failed_precondition(format!(
            "mail stays held because {reason}; to override that, select its entries by ID"
        ))),
        None => Ok(entries),
    }
}

/// Why the action applies to this entry only if an administrator names its id.
fn needs_id(groups: &Groups, entry: &QueueEntry, origin: &QueueOrigin, action: Action) -> Option<String> {
    let directory = groups.directory();
    match action {
        Action::Release => hold_cause(&directory, entry, origin).map(|cause| cause.to_string()),
        Action::Delete | Action::Bounce if origin.kind == OriginKind::Forwarded => {
            let is_deleted = origin.account.and_then(|id| directory.mailbox(id)).is_none();
            is_deleted.then(|| format!("it is incoming mail of the deleted account {}", origin.address))
        }
        _ => None,
    }
}

/// The same for mail that a rule or a recall holds, or that a list refused. A release in bulk must not let that pass unseen.
fn needs_review(entry: &QueueEntry, action: Action) -> Option<String> {
    let held = entry.recipients.iter().filter(|to| action == Action::Release && to.class == QueueClass::Held);
    let reason = held
        .map(QueueRecipient::wait_reason)
        .find(|reason| reason.holds().iter().any(HoldCause::needs_review))?;
    Some(format!("it needs a review ({reason})"))
}

/// The same for a suspect account's mail. Ending the hold of a domain must not send that.
fn suspects_sender(chosen: &[QueueRecipient], edit: &Edit) -> Option<String> {
    let mut reasons = chosen.iter().map(QueueRecipient::wait_reason);
    let reason = reasons.find(|reason| reason.holds().iter().any(HoldCause::suspects_sender))?;
    (edit.action == Action::Release && edit.domain.is_some())
        .then(|| format!("its sender is suspect ({reason})"))
}

/// The reason with an administrator's hold added, if a tenant's review or the undo of a recall could end it otherwise.
fn pinned(recipient: &QueueRecipient) -> Option<WaitReason<'static>> {
    let reason = recipient.wait_reason();
    let can_end =
        reason.holds().iter().any(|cause| matches!(cause, HoldCause::Rule(..) | HoldCause::Recall(_)));
    reason.with(&HoldCause::Administrator).filter(|_| can_end)
}

async fn in_all_partitions(
    groups: &Groups,
    query: Query,
    gaps: &mut Gaps,
) -> Result<Vec<(GroupId, Reply)>, Status> {
    let timeout = gaps.timeout();
    let asked = groups.partitions().map(|group| {
        let query = &query;
        async move { (group, groups.query(group, query, timeout).await) }
    });
    let mut asked = futures::stream::iter(asked).buffer_unordered(gaps.at_once(AT_ONCE));
    let mut replies = Vec::new();
    while let Some((group, reply)) = asked.next().await {
        let reply = reply.map_err(|failure| unreadable_partition(groups, group, &failure));
        replies.extend(gaps.accept(group, reply)?.map(|reply| (group, reply)));
    }
    Ok(replies)
}

/// Looks for an entry by its id in all partitions, with its message: the id does not tell which one it is in.
async fn found(
    groups: &Groups,
    id: QueueId,
    gaps: &mut Gaps,
) -> Result<Vec<(GroupId, QueueEntry, Bytes)>, Status> {
    let mut entries = Vec::new();
    for (group, reply) in in_all_partitions(groups, Query::QueueEntry(id), gaps).await? {
        if let Reply::QueueEntry(Some((entry, body))) = reply {
            entries.push((group, entry, body));
        }
    }
    Ok(entries)
}

/// Changes the selected recipients of one entry.
async fn act_on(
    editor: &Editor,
    group: GroupId,
    entry: QueueEntry,
    origin: Option<QueueOrigin>,
    edit: &Edit,
) -> Result<Edited, Status> {
    let (groups, id, action, by_id) = (&editor.groups, entry.id, edit.action, edit.by_id);
    let chosen: Vec<QueueRecipient> =
        entry.recipients.iter().filter(|to| edit.selects(to)).cloned().collect();
    if chosen.is_empty() {
        return Ok(Edited::Unchanged);
    }
    let reason = origin.as_ref().and_then(|origin| needs_id(groups, &entry, origin, action));
    let overrides = reason.is_some();
    let reason = reason.or_else(|| needs_review(&entry, action)).or_else(|| suspects_sender(&chosen, edit));
    if let Some(reason) = reason.filter(|_| !by_id) {
        return Ok(Edited::Refused(reason));
    }
    let account = origin.as_ref().and_then(|origin| groups.directory().mailbox(origin.account?));
    let is_only_copy = origin.as_ref().is_some_and(|origin| origin.kind == OriginKind::Forwarded);
    if action == Action::Delete
        && is_only_copy
        && !by_id
        && let Some(account) = &account
    {
        accounts::return_to_inbox(groups, group, &entry, account).await?;
    }
    // The DSN for a deleted account would go to the next holder of its address.
    if action == Action::Bounce && (origin.is_none() || account.is_some()) {
        // The account that was notified of a rule's hold also gets the refusal, whatever address it sent as.
        let is_submitted = origin.as_ref().is_some_and(|origin| origin.kind == OriginKind::Submitted);
        let submitter = account.as_deref().filter(|_| is_submitted && chosen.iter().any(is_held_by_rule));
        report(editor, group, &entry, &chosen, submitter).await?;
    }
    let (mut done, mut changed) = (Vec::new(), Vec::new());
    for recipient in chosen {
        match action {
            Action::Delete | Action::Bounce => done.push(recipient.address),
            _ => changed.extend(changed_recipient(groups, &entry, origin.as_ref(), recipient, edit)),
        }
    }
    if done.is_empty() && changed.is_empty() {
        return Ok(Edited::Unchanged);
    }
    let to = done.iter().chain(changed.iter().map(|recipient| &recipient.address));
    let to: Vec<String> = to.map(Address::to_string).collect();
    let mut approved = origin.filter(|_| overrides && action == Action::Release);
    if let Some(origin) = &mut approved {
        origin.is_approved = true;
    }
    let op =
        Operation::with_origin(Op::UpdateQueue { id, done, changed }, approved, groups.consensus.level());
    match groups.execute(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await {
        Ok(_) => {}
        Err(CommandFailure::Refused(Refusal::NotFound(_))) => return Ok(Edited::Gone),
        Err(failure) => return Err(failed(failure)),
    }
    let edited = Edited::Changed(to.len());
    let action = match action {
        Action::Hold => events::Action::Held,
        Action::Release => events::Action::Released,
        Action::Delete | Action::Bounce => events::Action::Deleted,
        _ => return Ok(edited),
    };
    Handled { id: id.to_string(), action, place: "queue", to, reason: "by an administrator".to_owned() }
        .record();
    Ok(edited)
}

/// Queues the report that these recipients are given up. A null reverse-path gets none (RFC 5321 6.1).
/// `submitter` gets it too, unless the reverse-path is theirs.
async fn report(
    editor: &Editor,
    group: GroupId,
    entry: &QueueEntry,
    given_up: &[QueueRecipient],
    submitter: Option<&MailboxRecord>,
) -> Result<(), Status> {
    let Some(to) = &entry.reverse_path else { return Ok(()) };
    let given_up: Vec<_> =
        given_up.iter().filter(|recipient| entry.parameters.reports(&recipient.address).failure).collect();
    if given_up.is_empty() {
        return Ok(());
    }
    let Editor { groups, hostname, signer } = editor;
    let query = Query::QueueEntry(entry.id);
    let Reply::QueueEntry(Some((_, original))) =
        groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?
    else {
        return Ok(());
    };
    let recipients = given_up.iter().map(|recipient| FailedRecipient {
        address: recipient.address.clone(),
        status: EnhancedStatus::FAILED,
        remote_mta: None,
        diagnostic: match recipient.wait_reason() {
            none if none.is_empty() => "delivery was cancelled by an administrator".to_owned(),
            last => format!("delivery was cancelled by an administrator; last error: {last}"),
        },
        is_reply: false,
    });
    let recipients: Vec<_> = recipients.collect();
    let (id, now) = (groups::random_queue_id(), groups::now());
    let report = Report {
        reporting_mta: hostname,
        id: &id.to_string(),
        to,
        arrived_millis: entry.arrived.0,
        now_millis: now.0,
        recipients: &recipients,
        original: &without_assessment(&original),
    };
    let locale = locale::of_sender(groups, to).await;
    let body = report.to_message_in(&locale, quorumail_message::Action::Failed, &entry.parameters);
    let body = signer.signed_report(&groups.directory(), hostname, body, now).await;
    let directory = groups.directory();
    let recipient = |address: &Address, class: QueueClass| QueueRecipient {
        address: address.clone(),
        class,
        attempts: 0,
        next_attempt: now,
        last_error: String::new(),
    };
    let mut notified = vec![recipient(to, directory.dsn_class(entry, to))];
    let owner = directory.owner(to).or_else(|| directory.subaddress_owner(to)).map(|owner| owner.id);
    if let Some(own) = submitter.filter(|account| Some(account.id) != owner).map(|account| &account.address) {
        notified.push(recipient(own, directory.queue_class(own, Some(own))));
    }
    let to = notified.iter().map(|one| one.address.to_string()).collect();
    let report = QueueEntry {
        id,
        reverse_path: None,
        recipients: notified,
        arrived: now,
        size: u32::try_from(body.len()).unwrap_or(u32::MAX),
        eight_bit: !body.is_ascii(),
        parameters: entry.parameters.of_report(),
    };
    groups
        .propose(group, groups::random_command(), Op::Enqueue(report), body, TIMEOUT)
        .await
        .map_err(failed)?;
    let parent = Some(entry.id.to_string());
    Generated { id: id.to_string(), parent, cause: "dsn", to }.record();
    Ok(())
}

/// The class of a released recipient of an entry without an origin. The reverse-path stands in for the account.
fn class_of(groups: &Groups, entry: &QueueEntry, address: &Address) -> QueueClass {
    let directory = groups.directory();
    match &entry.reverse_path {
        None if directory.is_unverified(address.domain()) => QueueClass::Remote,
        sender => {
            let account = sender.as_ref().filter(|sender| directory.domain(sender.domain()).is_some());
            directory.queue_class(address, account)
        }
    }
}

/// The recipient after the action; none when the action does not apply to it.
fn changed_recipient(
    groups: &Groups,
    entry: &QueueEntry,
    origin: Option<&QueueOrigin>,
    mut recipient: QueueRecipient,
    edit: &Edit,
) -> Option<QueueRecipient> {
    let (action, by_id) = (edit.action, edit.by_id);
    let waits_for_a_person = matches!(recipient.class, QueueClass::Held | QueueClass::Bad);
    let now = groups::now();
    // Only a retry that names the entry overrides its schedule.
    let due = entry
        .scheduled()
        .filter(|_| !(by_id && action == Action::Retry))
        .map_or(now, |scheduled| scheduled.max(now));
    match action {
        Action::Retry if !waits_for_a_person && due == now => {}
        Action::Hold => {
            let was_held = std::mem::replace(&mut recipient.class, QueueClass::Held) == QueueClass::Held;
            // The release of a domain could not take this cause back.
            let reason = pinned(&recipient).filter(|_| !was_held || edit.domain.is_none());
            if let Some(reason) = &reason {
                recipient.set_wait_reason(reason);
            }
            return (!was_held || reason.is_some()).then_some(recipient);
        }
        Action::Release if waits_for_a_person => {
            let account = origin.map(|origin| origin.address.clone()).or_else(|| recipient.limited_account());
            recipient.class = match &account {
                Some(account) => groups.directory().queue_class(&recipient.address, Some(account)),
                None => class_of(groups, entry, &recipient.address),
            };
            if account.is_some() && recipient.attempts == 0 {
                recipient.set_wait_reason(&WaitReason::default());
            }
        }
        _ => return None,
    }
    recipient.next_attempt = due;
    Some(recipient)
}

fn parse_id(text: &str) -> Result<QueueId, Status> {
    text.parse().map_err(|_| Status::invalid_argument(format!("{text:?} is not a valid queue id")))
}

fn class_in(class: i32) -> Result<Option<QueueClass>, Status> {
    match admin::QueueClass::try_from(class) {
        Ok(admin::QueueClass::Unspecified) => Ok(None),
        Ok(admin::QueueClass::Local) => Ok(Some(QueueClass::Local)),
        Ok(admin::QueueClass::Remote) => Ok(Some(QueueClass::Remote)),
        Ok(admin::QueueClass::Bad) => Ok(Some(QueueClass::Bad)),
        Ok(admin::QueueClass::Held) => Ok(Some(QueueClass::Held)),
        Err(_) => Err(Status::invalid_argument("there is no such queue class")),
    }
}

pub(crate) fn class_out(class: QueueClass) -> admin::QueueClass {
    match class {
        QueueClass::Local => admin::QueueClass::Local,
        QueueClass::Remote => admin::QueueClass::Remote,
        QueueClass::Bad => admin::QueueClass::Bad,
        QueueClass::Held => admin::QueueClass::Held,
    }
}

fn entry_out(group: GroupId, entry: QueueEntry) -> admin::QueueEntry {
    let recipients = entry.recipients.into_iter().map(|recipient| admin::QueueRecipient {
        address: recipient.address.to_string(),
        class: class_out(recipient.class).into(),
        attempts: recipient.attempts,
        next_attempt_at: recipient.next_attempt.0,
        last_error: recipient.wait_reason().to_string(),
    });
    admin::QueueEntry {
        id: entry.id.to_string(),
        reverse_path: entry.reverse_path.map(|address| address.to_string()).unwrap_or_default(),
        arrived_at: entry.arrived.0,
        size: entry.size.into(),
        recipients: recipients.collect(),
        partition: group.0,
        digest: Vec::new(),
        parameters: Vec::new(),
    }
}
