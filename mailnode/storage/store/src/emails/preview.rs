//! Provisional answers while a large part of a mailbox is not indexed yet.
//!
//! They come from a *preview*: an index in memory of the newest messages of the folders that were listed last, or
//! of the Inbox. It is current, but its lists, threads and places lack all other messages. It never reports that an
//! email does not exist: such a query waits for the real index.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{
    Abort, Answer, Counts, EmailQuery, PROVISIONAL_PREFIX, Request,
    layout::{self, Email, FolderUids, Keys, Meta, Place, Progress, Table, load},
    links,
    reader::Reader,
    update::identify,
};
use crate::{
    FolderId, INBOX_NUMBER, MailboxId, Store, StoreError, Uid, UidRange,
    database::{
        index::Value,
        records::Message,
        txn::{SnapshotView, Txn, View},
    },
    mailboxes::{
        email_history,
        folders::{self, Folder},
        message_reader::MessageReader,
    },
};

/// With fewer unindexed messages, a query just indexes them.
const MIN_BACKLOG: u64 = 1024;
/// Messages of each folder in a preview.
const MESSAGES: usize = 100;
/// Listed folders in a preview.
const FOLDERS: usize = 3;
/// Previews that a node keeps.
const KEPT: usize = 16;
/// No further message is read after this time; the next change of the mailbox adds more.
const BUILD_TIMEOUT: Duration = Duration::from_millis(500);
/// A space without keys, on top of which a preview is built. Its writes are never committed.
const EMPTY_SPACE: u32 = u32::MAX;

#[derive(Default)]
struct Preview {
    mod_seq: u64,
    /// The one that was added last comes first.
    folders: Vec<FolderId>,
    index: BTreeMap<Vec<u8>, Value>,
}

/// A space, a mailbox, and the secret of its history.
type Owner = (u32, MailboxId, u128);

#[derive(Default)]
pub(super) struct Previews(Mutex<VecDeque<(Owner, Arc<Preview>)>>);

impl Previews {
    fn get(&self, owner: Owner) -> Arc<Preview> {
        self.0.lock().iter().find(|kept| kept.0 == owner).map(|kept| Arc::clone(&kept.1)).unwrap_or_default()
    }

    fn keep(&self, owner: Owner, preview: Arc<Preview>) {
        let mut all = self.0.lock();
        all.retain(|kept| kept.0 != owner);
        all.push_front((owner, preview));
        all.truncate(KEPT);
    }
}

impl Store {
    /// `None` if the query has to wait for the index.
    pub(super) fn answer_provisionally(
        &self,
        group: u32,
        query: &EmailQuery,
    ) -> Result<Option<(String, Answer)>, Abort> {
        let (mailbox, _reading) = (query.mailbox, self.0.readers.enter());
        let view = self.served_view(group, mailbox)?;
        let Some(history) = email_history::head(&view, mailbox)? else { return Ok(None) };
        let all = folders::folders(&view, mailbox)?;
        let has_index = Meta::load(&view, Keys(mailbox))?.is_some_and(|meta| meta.belongs_to(&history));
        if backlog(&view, mailbox, &all, has_index)? < MIN_BACKLOG {
            return Ok(None);
        }
        let reader = Reader::new(self, &view, &view, query)?;
        let state = format!("{PROVISIONAL_PREFIX}{}", reader.answer(&Request::State)?.0);
        let listed = match &query.request {
            Request::Counts => {
                let visible = all.iter().filter(|folder| reader.now.sees(folder.id) && listed(folder) > 0);
                let counts = visible.map(|folder| (folder.id, estimate(folder)));
                return Ok(Some((state, Answer::Counts(counts.collect()))));
            }
            Request::Query(search, window) if window.anchor.is_none() && window.position >= 0 => {
                let Some(folder) = search.listed_folder() else { return Ok(None) };
                Some(folder).filter(|folder| reader.now.sees(*folder))
            }
            Request::Locate(_) | Request::Threads(_) => None,
            _ => return Ok(None),
        };
        let preview = match self.preview(group, &view, (view.space, mailbox, history.secret), listed) {
            // The real index fetches bodies in bulk.
            Err(error) if error.is_remote_miss() => return Ok(None),
            preview => preview?,
        };
        let (_, answer) = Reader::new(self, &view, &preview.index, query)?.answer(&query.request)?;
        let lacks_some = match &answer {
            Answer::Locate(emails) => emails.iter().any(Option::is_none),
            Answer::Threads(threads) => threads.iter().any(Vec::is_empty),
            _ => false,
        };
        Ok((!lacks_some).then_some((state, answer)))
    }

    fn preview(
        &self,
        group: u32,
        view: &SnapshotView<'_>,
        owner: Owner,
        listed: Option<FolderId>,
    ) -> Result<Arc<Preview>, StoreError> {
        let (mailbox, before) = (owner.1, self.0.emails.previews.get(owner));
        let mod_seq = folders::mailbox_head(view, mailbox)?.unwrap_or_default().mod_seq;
        let added = listed.or(before.folders.is_empty().then_some(INBOX_NUMBER));
        let added = added.filter(|folder| !before.folders.contains(folder));
        if added.is_none() && before.mod_seq == mod_seq {
            return Ok(before);
        }
        let folders: Vec<FolderId> = added.iter().chain(&before.folders).copied().take(FOLDERS).collect();
        let (keys, mut txn) = (Keys(mailbox), Txn::new(&self.0.index, EMPTY_SPACE));
        for &folder in &folders {
            let messages = newest(view, mailbox, folder)?;
            let deadline = Instant::now() + BUILD_TIMEOUT;
            for (uid, Message { body, internal_date: received, flags, .. }) in messages {
                let key = keys.body(body.id, received);
                if !before.index.contains_key(&key) && Instant::now() >= deadline {
                    break;
                }
                let found = identify(view, &before.index, mailbox, (body, received), self.reads(group))?;
                let Some((id, email)) = found else { continue };
                let email = load(&txn, &keys.object(Table::Email, id))?
                    .unwrap_or(Email { places: Vec::new(), ..email });
                txn.put(key, id.0.as_slice());
                let place = Place { folder, uid, body: body.id, received, flags };
                links::change(&mut txn, keys, id, email, |email| email.places.push(place))?;
            }
        }
        let preview = Arc::new(Preview { mod_seq, folders, index: txn.into_map() });
        self.0.emails.previews.keep(owner, Arc::clone(&preview));
        Ok(preview)
    }
}

fn listed(folder: &Folder) -> u32 {
    folder.state.messages.saturating_sub(folder.state.deleted)
}

/// Counts each message as an email and as a thread.
fn estimate(folder: &Folder) -> Counts {
    let (emails, unread) = (listed(folder), folder.state.unseen.min(listed(folder)));
    Counts { emails, unread_emails: unread, threads: emails, unread_threads: unread }
}

/// About how many messages the index lacks.
fn backlog(
    view: &impl View,
    mailbox: MailboxId,
    folders: &[Folder],
    has_index: bool,
) -> Result<u64, StoreError> {
    if !has_index {
        return Ok(folders.iter().map(|folder| u64::from(listed(folder))).sum());
    }
    let (keys, mut backlog) = (Keys(mailbox), 0);
    let known: BTreeMap<FolderId, Progress> = layout::by_folder(view, &keys.table(Table::Progress))?;
    for folder in folders {
        if known.get(&folder.id).is_none_or(|progress| progress.settled != folder.state.highest_mod_seq) {
            let uids: FolderUids = load(view, &keys.folder(Table::Uids, folder.id))?.unwrap_or_default();
            backlog += u64::from(listed(folder)).saturating_sub(uids.indexed.0.len() + uids.skipped.0.len());
        }
    }
    Ok(backlog)
}

/// Newest first. An import may have stored them in any order, so it reads the dates of the whole folder.
fn newest(view: &impl View, mailbox: MailboxId, folder: FolderId) -> Result<Vec<(Uid, Message)>, StoreError> {
    let (mut reader, mut best) = (MessageReader::new(view, mailbox, folder), BinaryHeap::new());
    reader.in_ranges(&[UidRange { first: Uid(1), last: Uid(u32::MAX) }], |uid, message| {
        if !message.flags.deleted() {
            best.push(Reverse((message.internal_date, uid)));
        }
        if best.len() > MESSAGES {
            best.pop();
        }
        true
    })?;
    let uids: Vec<Uid> = best.into_sorted_vec().into_iter().map(|Reverse((_, uid))| uid).collect();
    reader.existing(&uids)
}
