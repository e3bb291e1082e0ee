//! Removes what a deleted mailbox has outside its folders and data: its uploads, and its mail in the queue.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{self, CommandFailure, Groups},
};
use quorumail_consensus::GroupId;
use quorumail_events::{Action, Handled};
use quorumail_store::{
    ACCOUNTS_LEVEL, EntryWithOrigin, MailboxId, MailboxRecord, Op, OriginKind, OriginQuery, QueueClass,
    Refusal, UploadId,
};

/// Lists a user's uploads in entries of 28 bytes, which start with the id. See `docs/reference/formats.md`.
const UPLOADS_KEY: &str = "state/jmap/uploads";
/// Queue entries in one reply of a partition.
const PAGE: u32 = 100;
/// For each query and command.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Must precede the purge of the mailbox's data, which lists the uploads.
pub(crate) async fn drop_uploads(groups: &Arc<Groups>, mailbox: &MailboxRecord) -> Result<(), Error> {
    let Some(list) = MailboxData::new(Arc::clone(groups), mailbox).get(&[UPLOADS_KEY]).await?.pop() else {
        return Ok(());
    };
    let ids = list.value.chunks(28).filter_map(|entry| entry.first_chunk().copied());
    let op = Op::DropUploads(ids.map(|id| UploadId(u128::from_be_bytes(id))).collect());
    groups.propose(groups.home_of(mailbox), groups::random_command(), op, Bytes::new(), TIMEOUT).await?;
    Ok(())
}

/// Removes the mailbox's entries from all queues. Forwards and automatic replies that are still being delivered stay;
/// returns how many.
pub(crate) async fn clear_queue(groups: &Groups, mailbox: &MailboxRecord) -> Result<usize, Error> {
    let mut in_delivery = 0;
    // Entries have no origin below this level.
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return Ok(in_delivery);
    }
    for group in groups.partitions() {
        // An entry that was restored after the deletion names the mailbox only by its address.
        for account in [Some(mailbox.id), None] {
            for held in [true, false] {
                in_delivery += clear_selection(groups, group, mailbox, account, held).await?;
            }
        }
    }
    Ok(in_delivery)
}

async fn clear_selection(
    groups: &Groups,
    group: GroupId,
    mailbox: &MailboxRecord,
    account: Option<MailboxId>,
    held: bool,
) -> Result<usize, Error> {
    let is_reused = groups.directory().owner(&mailbox.address).is_some();
    let (mut after, mut in_delivery) = (None, 0);
    loop {
        let query =
            OriginQuery::Sender { sender: mailbox.address.clone(), account, held, after, limit: PAGE };
        let mut page = OriginQuery::decode_reply(&groups.query_bytes(group, query.encode(), TIMEOUT).await?)?;
        let Some((last, _)) = page.last() else { return Ok(in_delivery) };
        after = Some(last.id);
        // The query also selects by reverse-path, which anybody can use.
        page.retain(|(entry, origin)| match origin {
            Some(origin) => {
                origin.account == account && (account.is_some() || origin.address == mailbox.address)
            }
            None => {
                !is_reused
                    && entry.scheduled().is_some()
                    && entry.parameters.submitter.as_ref() == Some(&mailbox.address)
            }
        });
        for entry in page {
            let is_gone = remove(groups, group, entry).await?;
            in_delivery += usize::from(!is_gone && !held);
        }
    }
}

/// Removes the recipients that would wait for an administrator. Returns whether those were all.
async fn remove(groups: &Groups, group: GroupId, (entry, origin): EntryWithOrigin) -> Result<bool, Error> {
    // Submitted mail of a deleted account is held when it is due.
    let is_submitted =
        origin.is_none_or(|origin| origin.kind == OriginKind::Submitted && !origin.is_approved);
    let (stuck, moving): (Vec<_>, Vec<_>) = entry
        .recipients
        .into_iter()
        .partition(|to| is_submitted || matches!(to.class, QueueClass::Held | QueueClass::Bad));
    if stuck.is_empty() {
        return Ok(false);
    }
    let done: Vec<_> = stuck.into_iter().map(|to| to.address).collect();
    let to = done.iter().map(ToString::to_string).collect();
    let op = Op::UpdateQueue { id: entry.id, done, changed: Vec::new() };
    match groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await {
        Ok(_) => {}
        // Delivered or deleted meanwhile.
        Err(CommandFailure::Refused(Refusal::NotFound(_))) => return Ok(true),
        Err(failure) => return Err(failure.into()),
    }
    let reason = "its mailbox was purged".to_owned();
    Handled { id: entry.id.to_string(), action: Action::Deleted, place: "queue", to, reason }.record();
    Ok(moving.is_empty())
}
