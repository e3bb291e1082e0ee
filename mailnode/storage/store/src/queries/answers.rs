//! Answers to queries, from a snapshot of the index.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{
    Digests, FolderChanges, FolderId, FolderInfo, FolderUids, MailboxId, MessageMeta, ModSeq, Query,
    QueueClass, QueueEntry, QueueId, Reply, Selection, StoreError, Timestamp, Uid, Usage,
    body_store::{body_table, repair::Reads},
    database::txn::{SnapshotView, View},
    delivery::{
        greylist, lists,
        queue::{CLASSES, QueueIndex},
        queue_parameters, reports, sending,
    },
    derived::digests::{Answering, Fresh},
    keys,
    mailboxes::{
        desk, flag_blocks, flag_ranges, folder_marks, folder_name,
        folders::{self, Folder},
        message_reader::{MessageReader, uid_of},
        messages, multiappend, quarantine, save_date, vault,
    },
    queries::gather::Gather,
    uids,
};

/// Most entries that one query of the queue answers, whatever its limit says.
pub(crate) const MAX_QUEUE_ENTRIES: u32 = 10_000;

/// The part of a reply that comes from the in-memory queue index. It is read while that index and the snapshot agree.
#[derive(Default)]
pub(crate) struct FromIndex {
    /// Entries, in the order of the answer.
    ids: Vec<QueueId>,
    counts: Vec<(QueueClass, u64, Option<Timestamp>)>,
}

impl FromIndex {
    pub(crate) fn new(index: &QueueIndex, query: &Query) -> Self {
        match query {
            Query::QueueDue { now, limit } => {
                Self { ids: index.due(*now, (*limit).min(MAX_QUEUE_ENTRIES)), ..Self::default() }
            }
            Query::QueueList { class, limit } => {
                Self { ids: index.oldest(*class, (*limit).min(MAX_QUEUE_ENTRIES)), ..Self::default() }
            }
            Query::QueueCounts => Self { counts: index.counts(), ..Self::default() },
            _ => Self::default(),
        }
    }
}

/// Answers a query from the snapshot and the matching read of the queue index. Also returns the newly computed digests,
/// which the caller stores.
pub(crate) fn answer(
    view: &SnapshotView<'_>,
    bodies: Reads<'_>,
    digests: &dyn Digests,
    query: &Query,
    index: FromIndex,
) -> Result<(Reply, Vec<Fresh>), StoreError> {
    let mut fresh = Vec::new();
    let reply = match query {
        Query::Folders(mailbox) => Reply::Folders(folder_list(view, *mailbox)?),
        Query::Folder { mailbox, name } => Reply::Folder(folder_named(view, *mailbox, name)?),
        Query::FolderNumber { mailbox, folder } => {
            let folder = folders::folder_by_id(view, *mailbox, *folder)?;
            Reply::Folder(folder.map(|folder| folder.state.info(folder.id)))
        }
        Query::Select { mailbox, name } => Reply::Selected(select(view, *mailbox, name)?),
        Query::SelectMarked { mailbox, name } => {
            Reply::SelectedMarked(folder_marks::select(view, *mailbox, name)?)
        }
        Query::FolderCounts { mailbox, folder } => {
            Reply::FolderCounts(folder_marks::counts(view, *mailbox, *folder)?)
        }
        Query::Changes { mailbox, folder, since, after, uids_from, limit } => {
            let place = (*mailbox, *folder);
            Reply::Changes(changes(view, place, *since, *after, *uids_from, *limit)?)
        }
        Query::Messages { mailbox, folder, uids, octets, digests: kinds, max_bytes } => {
            let digests = Answering::new(digests, kinds);
            let found;
            (found, fresh) =
                Gather::new(bodies, digests, *octets, *max_bytes).all(view, (*mailbox, *folder), uids)?;
            Reply::Messages(found)
        }
        Query::Flags { mailbox, folder, ranges } => {
            Reply::Flags(flag_ranges::answer(view, *mailbox, *folder, ranges)?)
        }
        Query::Usage(mailboxes) => {
            let usage = |id: &MailboxId| Ok(folders::mailbox_head(view, *id)?.unwrap_or_default().usage());
            Reply::Usage(mailboxes.iter().map(usage).collect::<Result<_, StoreError>>()?)
        }
        Query::QueueDue { .. } | Query::QueueList { .. } => Reply::Queue(queue_entries(view, &index.ids)?),
        Query::QueueEntry(id) => match view.get(&keys::queue(*id))? {
            None => Reply::QueueEntry(None),
            Some(value) => {
                let queued = queue_parameters::complete(view, &value)?;
                match body_table::read(view, &bodies, queued.body, None)? {
                    Ok(body) => Reply::QueueEntry(Some((queued.entry, body))),
                    Err(reason) => Reply::Unreadable(reason),
                }
            }
        },
        Query::QueueFrom { sender, held, limit } => {
            Reply::Queue(sending::queued_from(view, sender, *held, *limit)?)
        }
        Query::Greylist { keys, now } => Reply::Greylist(greylist::find(view, keys, *now)?),
        Query::ListPosts(list) => Reply::ListPosts(lists::posts(view, *list)?),
        Query::ListPost { list, post } => match lists::find(view, *list, *post)? {
            None => Reply::ListPost(None),
            Some(posted) => match body_table::read(view, &bodies, posted.body, None)? {
                Ok(body) => Reply::ListPost(Some((posted.post, body))),
                Err(reason) => Reply::Unreadable(reason),
            },
        },
        Query::Subscribers(list) => Reply::Subscribers(lists::subscribers(view, *list)?),
        Query::Subscriber { list, address } => {
            Reply::Subscribers(lists::find_subscriber(view, *list, address)?.into_iter().collect())
        }
        Query::Quarantine(query) => quarantine::answer(&crate::moves::Served(view), &bodies, query)?,
        Query::Reports { domain, since, until } => {
            Reply::Reports(reports::page(view, domain, *since, *until)?)
        }
        Query::Records { space, query } => Reply::Records(desk::answer(view, space, query)?),
        Query::QueueCounts => Reply::QueueCounts(index.counts),
        Query::MarkedDeleted { mailbox, folder } => {
            Reply::Usage(vec![multiappend::marked_deleted(view, *mailbox, *folder)?])
        }
        Query::SaveDates { mailbox, folder, uids } => {
            Reply::SaveDates(save_date::answer(view, *mailbox, *folder, uids)?)
        }
        Query::Deleted { mailbox, after, limit, prefix } => {
            let (page, kept) = vault::page(view, &bodies, *mailbox, *after, *limit, *prefix)?;
            Reply::Deleted(page, kept)
        }
        Query::Imported { mailbox, folder, sources } => {
            Reply::Imported(imported(view, *mailbox, folder, sources)?)
        }
    };
    Ok((reply, fresh))
}

/// The reply of a group that was never written to.
pub(crate) fn nothing(query: &Query) -> Reply {
    match query {
        Query::Folders(_) => Reply::Folders(Vec::new()),
        Query::Folder { .. } | Query::FolderNumber { .. } => Reply::Folder(None),
        Query::Select { .. } => Reply::Selected(None),
        Query::SelectMarked { .. } => Reply::SelectedMarked(None),
        Query::FolderCounts { .. } => Reply::FolderCounts(None),
        Query::Changes { .. } => Reply::Changes(None),
        Query::Flags { .. } => Reply::Flags(Default::default()),
        Query::Messages { uids, .. } => Reply::Messages(vec![None; uids.len()]),
        Query::Usage(mailboxes) => Reply::Usage(vec![Default::default(); mailboxes.len()]),
        Query::QueueDue { .. } | Query::QueueList { .. } => Reply::Queue(Vec::new()),
        Query::MarkedDeleted { .. } => Reply::Usage(vec![Usage::default()]),
        Query::QueueEntry(_) => Reply::QueueEntry(None),
        Query::QueueCounts => Reply::QueueCounts(CLASSES.map(|class| (class, 0, None)).into()),
        Query::QueueFrom { .. } => Reply::Queue(Vec::new()),
        Query::Greylist { .. } => Reply::Greylist(Vec::new()),
        Query::Reports { .. } => Reply::Reports(Vec::new()),
        Query::Records { query, .. } => Reply::Records(desk::nothing(query)),
        Query::ListPosts(_) => Reply::ListPosts(Vec::new()),
        Query::ListPost { .. } => Reply::ListPost(None),
        Query::SaveDates { uids, .. } => Reply::SaveDates(vec![None; uids.len()]),
        Query::Subscribers(_) | Query::Subscriber { .. } => Reply::Subscribers(Vec::new()),
        Query::Quarantine(query) => quarantine::nothing(query),
        Query::Deleted { .. } => Reply::Deleted(Vec::new(), Usage::default()),
        Query::Imported { sources, .. } => Reply::Imported(vec![false; sources.len()]),
    }
}

fn imported<V: View>(
    view: &V,
    mailbox: MailboxId,
    folder: &str,
    sources: &[u128],
) -> Result<Vec<bool>, StoreError> {
    let Some(folder) = folder_named(view, mailbox, folder)? else { return Ok(vec![false; sources.len()]) };
    let known = |source: &u128| Ok(view.get(&keys::imported(mailbox, folder.id, *source))?.is_some());
    sources.iter().map(known).collect()
}

fn folder_list<V: View>(view: &V, mailbox: MailboxId) -> Result<Vec<FolderInfo>, StoreError> {
    let mut list: Vec<_> = folders::folders(view, mailbox)?.into_iter().map(|f| f.state.info(f.id)).collect();
    list.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(list)
}

fn folder_named<V: View>(view: &V, mailbox: MailboxId, name: &str) -> Result<Option<FolderInfo>, StoreError> {
    let Ok(name) = folder_name::normalize(name) else { return Ok(None) };
    Ok(folders::folder_by_name(view, mailbox, &name)?.map(|folder| folder.state.info(folder.id)))
}

pub(crate) fn select<V: View>(
    view: &V,
    mailbox: MailboxId,
    name: &str,
) -> Result<Option<Selection>, StoreError> {
    let Ok(name) = folder_name::normalize(name) else { return Ok(None) };
    let Some(folder) = folders::folder_by_name(view, mailbox, &name)? else { return Ok(None) };
    let uids = uids_from(view, mailbox, &folder, Uid(0))?;
    let keywords = messages::keywords(view, mailbox, folder.id)?;
    Ok(Some(Selection { folder: folder.state.info(folder.id), uids, keywords }))
}

pub(crate) fn uids_from<V: View>(
    view: &V,
    mailbox: MailboxId,
    folder: &Folder,
    from: Uid,
) -> Result<FolderUids, StoreError> {
    let prefix = keys::folder(keys::HOLES, mailbox, folder.id);
    let start = keys::holes(mailbox, folder.id, uids::block(from));
    let mut holes = Vec::new();
    view.scan(&prefix, &start, &mut |key, value| {
        let block = keys::last_block(key).ok_or(StoreError::Damaged("a UID gap key is too short"))?;
        holes.push((block, Bytes::copy_from_slice(value)));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(FolderUids::new(from, folder.state.uid_next, holes))
}

fn changes<V: View>(
    view: &V,
    (mailbox, folder): (MailboxId, FolderId),
    since: ModSeq,
    after: (ModSeq, Uid),
    from: Uid,
    limit: u32,
) -> Result<Option<FolderChanges>, StoreError> {
    let Some(folder) = folders::folder_by_id(view, mailbox, folder)? else { return Ok(None) };
    let remembered = since >= folder.state.vanished_floor;
    let uids = uids_from(view, mailbox, &folder, if remembered { from } else { Uid(0) })?;
    let vanished = if remembered { Some(vanished_after(view, mailbox, folder.id, since)?) } else { None };
    let (changed, more) = match after >= (folder.state.highest_mod_seq, Uid(u32::MAX)) {
        true => Page::default(),
        false => changed_after(view, mailbox, folder.id, after, limit.max(1) as usize)?,
    };
    Ok(Some(FolderChanges { folder: folder.state.info(folder.id), uids, vanished, changed, more }))
}

type Page = (Vec<MessageMeta>, Option<(ModSeq, Uid)>);

pub(crate) fn changed_after<V: View>(
    view: &V,
    mailbox: MailboxId,
    folder: FolderId,
    after: (ModSeq, Uid),
    limit: usize,
) -> Result<Page, StoreError> {
    let prefix = keys::folder(keys::CHANGED, mailbox, folder);
    let mut from = keys::log(keys::CHANGED, mailbox, folder, after.0, after.1);
    // The smallest key after it.
    from.push(0);
    // One more than fits, to know whether there is another page.
    let mut page = Vec::new();
    view.scan(&prefix, &from, &mut |key, _| {
        let mod_seq = keys::log_mod_seq(key).ok_or(StoreError::Damaged("a change has no MODSEQ"))?;
        page.push((mod_seq, uid_of(key)?));
        Ok(if page.len() > limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    flag_blocks::merge_changes(view, (mailbox, folder), after, limit + 1, &mut page)?;
    let has_more = page.len() > limit;
    page.truncate(limit);
    let more = page.last().copied().filter(|_| has_more);
    let mut uids: Vec<Uid> = page.iter().map(|(_, uid)| *uid).collect();
    uids.sort_unstable();
    uids.dedup();
    let mut changed = Vec::with_capacity(uids.len());
    MessageReader::new(view, mailbox, folder).each(&uids, |uid, message| {
        let message = message.ok_or(StoreError::Damaged("a change points to no message"))?;
        // The log also has the earlier MODSEQ of a message whose flags are in a block; a later page returns it.
        if more.is_none_or(|last| (message.mod_seq, uid) <= last) {
            changed.push(message.meta(uid));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((changed, more))
}

fn vanished_after<V: View>(
    view: &V,
    mailbox: MailboxId,
    folder: FolderId,
    since: ModSeq,
) -> Result<Vec<Uid>, StoreError> {
    let prefix = keys::folder(keys::VANISHED, mailbox, folder);
    let from = keys::log(keys::VANISHED, mailbox, folder, ModSeq(since.0.saturating_add(1)), Uid(0));
    let mut uids = Vec::new();
    view.scan(&prefix, &from, &mut |key, _| {
        uids.push(uid_of(key)?);
        Ok(ControlFlow::Continue(()))
    })?;
    uids.sort_unstable();
    Ok(uids)
}

fn queue_entries<V: View>(view: &V, ids: &[QueueId]) -> Result<Vec<QueueEntry>, StoreError> {
    let mut entries = Vec::with_capacity(ids.len());
    for id in ids {
        let value = view.get(&keys::queue(*id))?;
        let value = value.ok_or(StoreError::Damaged("the queue index refers to a missing entry"))?;
        entries.push(queue_parameters::complete(view, &value)?.entry);
    }
    Ok(entries)
}
