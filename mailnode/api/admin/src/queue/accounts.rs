//! The queued mail of one account.

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX, WHOLE_READ_COPIES};
use quorumail_consensus::GroupId;
use quorumail_events::{Action, Handled, Stored};
use quorumail_message::Address;
use quorumail_store::{
    ACCOUNTS_LEVEL, CommandId, EntryWithOrigin, Flags, HoldCause, MailboxRecord, Op, OriginQuery, Query,
    QueueClass, QueueEntry, QueueId, QueueOrigin, Quota, Refusal, Reply, TAGGED_LEVEL,
};
use tonic::Status;

use super::{ACT_LIMIT, AT_ONCE};
use crate::{TIMEOUT, failed, unreadable};

/// Entries in one reply of a partition.
const PAGE: u32 = 100;

pub(super) async fn query(
    groups: &Groups,
    group: GroupId,
    query: OriginQuery,
) -> Result<Vec<EntryWithOrigin>, Status> {
    let reply = groups.query_bytes(group, query.encode(), TIMEOUT).await.map_err(unreadable)?;
    let mut found = OriginQuery::decode_reply(&reply).map_err(Status::unavailable)?;
    for (entry, origin) in found.iter_mut().filter(|(_, origin)| origin.is_none()) {
        *origin = groups.directory().infer_origin(entry);
    }
    Ok(found)
}

/// The account behind an entry. Unknown below format level 4.
pub(super) async fn origin(
    groups: &Groups,
    group: GroupId,
    id: QueueId,
) -> Result<Option<QueueOrigin>, Status> {
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return Ok(None);
    }
    Ok(query(groups, group, OriginQuery::Entries(vec![id])).await?.pop().and_then(|(_, origin)| origin))
}

/// Reads the entries of a sender in one partition, page by page.
pub(super) struct SenderPages<'a> {
    groups: &'a Groups,
    group: GroupId,
    sender: &'a Address,
    held: bool,
    after: Option<QueueId>,
}

impl<'a> SenderPages<'a> {
    /// Selects the entries with a recipient that is `held`, or with one that is not.
    pub(super) fn new(groups: &'a Groups, group: GroupId, sender: &'a Address, held: bool) -> Self {
        Self { groups, group, sender, held, after: None }
    }

    /// `None` after the last page.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<EntryWithOrigin>>, Status> {
        let Self { groups, group, sender, held, after } = *self;
        let (level, sender) = (groups.consensus.level(), sender.clone());
        let page = if level >= ACCOUNTS_LEVEL {
            let account = groups.directory().mailbox_named(&sender).map(|account| account.id);
            query(groups, group, OriginQuery::Sender { sender, account, held, after, limit: PAGE }).await?
        } else if level >= TAGGED_LEVEL {
            let query = Query::QueueFrom { sender, held, limit: ACT_LIMIT };
            let Reply::Queue(entries) = groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?
            else {
                return Ok(None);
            };
            entries
                .into_iter()
                .filter(|entry| Some(entry.id) > after)
                .take(PAGE as usize)
                .map(|entry| (entry, None))
                .collect()
        } else {
            return Err(Status::failed_precondition(
                "selecting by sender needs this version on every mailnode",
            ));
        };
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.after = Some(last.id);
        Ok(Some(page))
    }
}

/// Holds the queued mail that an account has sent or scheduled, and what it forwards to other systems. Returns the number
/// of entries that did not have this cause before.
pub(crate) async fn hold_outgoing(
    groups: &Groups,
    account: &MailboxRecord,
    cause: &HoldCause,
) -> Result<u32, Status> {
    // A partition that is unavailable must not leave the mail in the others unheld.
    let holds: Vec<_> =
        groups.partitions().map(|group| hold_in(groups, group, account, cause).boxed()).collect();
    let counts: Vec<Result<u32, Status>> =
        futures::stream::iter(holds).buffer_unordered(AT_ONCE).collect().await;
    counts.into_iter().sum()
}

async fn hold_in(
    groups: &Groups,
    group: GroupId,
    account: &MailboxRecord,
    cause: &HoldCause,
) -> Result<u32, Status> {
    let mut count = 0;
    // Mail that is held already must not leave when its other cause ends.
    for is_held in [false, true] {
        let mut pages = SenderPages::new(groups, group, &account.address, is_held);
        while let Some(page) = pages.next_page().await? {
            let holds: Vec<_> =
                page.into_iter().map(|found| hold(groups, group, found, cause).boxed()).collect();
            let held: Vec<bool> =
                futures::stream::iter(holds).buffer_unordered(AT_ONCE).try_collect().await?;
            count += held.into_iter().map(u32::from).sum::<u32>();
        }
    }
    Ok(count)
}

async fn hold(
    groups: &Groups,
    group: GroupId,
    (entry, origin): EntryWithOrigin,
    cause: &HoldCause,
) -> Result<bool, Status> {
    let is_incoming = origin.is_some_and(|origin| origin.kind.is_incoming());
    let (id, mut changed) = (entry.id, entry.recipients);
    changed.retain_mut(|to| match to.class {
        QueueClass::Held => to.add_hold(cause),
        QueueClass::Bad => false,
        QueueClass::Local if is_incoming => false,
        QueueClass::Local | QueueClass::Remote => {
            to.hold([cause.clone()]);
            true
        }
    });
    if changed.is_empty() {
        return Ok(false);
    }
    let to = changed.iter().map(|recipient| recipient.address.to_string()).collect();
    let op = Op::UpdateQueue { id, done: Vec::new(), changed };
    match groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await {
        Ok(_) => {}
        // Delivered meanwhile.
        Err(CommandFailure::Refused(Refusal::NotFound(_))) => return Ok(false),
        Err(failure) => return Err(failed(failure)),
    }
    Handled { id: id.to_string(), action: Action::Held, place: "queue", to, reason: cause.to_string() }
        .record();
    Ok(true)
}

/// Stores a forwarded message in the INBOX of the mailbox that forwarded it, once, and regardless of its quota.
pub(super) async fn return_to_inbox(
    groups: &Groups,
    group: GroupId,
    entry: &QueueEntry,
    account: &MailboxRecord,
) -> Result<(), Status> {
    let memory = groups.memory().load(entry.size as usize, WHOLE_READ_COPIES).await;
    let _memory = memory.map_err(|_| Status::unavailable("this node has no memory left for the message"))?;
    let query = Query::QueueEntry(entry.id);
    let Reply::QueueEntry(Some((_, body))) =
        groups.query(group, &query, TIMEOUT).await.map_err(unreadable)?
    else {
        return Ok(());
    };
    let op = Op::Append {
        mailbox: account.id,
        folder: INBOX.to_owned(),
        flags: Flags::new(),
        internal_date: entry.arrived,
        quota: Quota { bytes: 0, messages: 0 },
    };
    // The delivery and its forward have used the entry's id and its complement.
    let command = CommandId(entry.id.0.rotate_left(64));
    groups.propose(Groups::group(account.partition), command, op, body, TIMEOUT).await.map_err(failed)?;
    let reason = "an administrator cancelled its forwarding".to_owned();
    Stored {
        id: entry.id.to_string(),
        mailbox: account.address.to_string(),
        folder: INBOX.to_owned(),
        reason,
    }
    .record();
    Ok(())
}
