//! A folder's recent messages and its first unseen one. RFC 3501 6.3.1.
//!
//! No index lists unseen messages: it would slow down every delivery and STORE. The first one is found by a scan,
//! which starts at a hint: "at this MODSEQ, all messages below this UID were seen". Only messages that have changed
//! since can contradict the hint. The caller stores it with the mailbox data when a scan was long.

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::{
    Flag, FolderCounts, FolderId, FolderMarks, MailboxId, ModSeq, Selection, StoreError, Uid, UidValidity,
    database::{records, txn::View},
    mailbox_data,
    mailboxes::{
        desk,
        folders::{self, Folder},
        message_reader::MessageReader,
    },
    queries::answers,
};

/// A search that reads more messages than this returns a new hint.
const LONG_SEARCH: usize = 500;
/// A search gives up after this many messages; the next one continues there.
const MAX_SCANNED: usize = 100_000;
/// A hint is ignored once more messages than this have changed.
const MAX_CHANGED: usize = 2000;

#[derive(Serialize, Deserialize)]
struct Hint {
    uid_validity: UidValidity,
    mod_seq: ModSeq,
    seen_below: Uid,
}

/// The answer to [`Query::SelectMarked`](crate::Query::SelectMarked).
pub(crate) fn select<V: View>(
    view: &V,
    mailbox: MailboxId,
    name: &str,
) -> Result<Option<(Selection, FolderMarks)>, StoreError> {
    let Some(selection) = answers::select(view, mailbox, name)? else { return Ok(None) };
    let folder = &selection.folder;
    let recent_from = recent_from(view, mailbox, folder.id)?;
    let mut marks = FolderMarks { recent_from, first_unseen: None, unseen_hint: None };
    if folder.unseen > 0 {
        let mut search = Search { view, mailbox, folder: folder.id, read: 0 };
        let hint = record(view, mailbox, &FolderMarks::unseen_key(folder.id))?
            .and_then(|(_, value)| records::decode::<Hint>(&value).ok())
            .filter(|hint| {
                hint.uid_validity == folder.uid_validity && hint.mod_seq <= folder.highest_mod_seq
            });
        let start = hint.map_or(Ok(Uid(1)), |hint| search.start(&hint))?;
        let (seen_below, found) = search.scan(start)?;
        marks.first_unseen = found.then_some(seen_below);
        if search.read > LONG_SEARCH {
            let hint =
                Hint { uid_validity: folder.uid_validity, mod_seq: folder.highest_mod_seq, seen_below };
            marks.unseen_hint = Some(records::encode(&hint).into());
        }
    }
    Ok(Some((selection, marks)))
}

/// The answer to [`Query::FolderCounts`](crate::Query::FolderCounts).
pub(crate) fn counts<V: View>(
    view: &V,
    mailbox: MailboxId,
    folder: FolderId,
) -> Result<Option<FolderCounts>, StoreError> {
    let Some(folder) = folders::folder_by_id(view, mailbox, folder)? else { return Ok(None) };
    let recent_from = recent_from(view, mailbox, folder.id)?;
    let recent = count_from(view, mailbox, &folder, recent_from)?;
    Ok(Some(FolderCounts { recent_from, recent, deleted: folder.state.deleted }))
}

fn count_from<V: View>(view: &V, mailbox: MailboxId, folder: &Folder, from: Uid) -> Result<u32, StoreError> {
    if from >= folder.state.uid_next {
        return Ok(0);
    }
    let ranges = answers::uids_from(view, mailbox, folder, from)?.ranges()?;
    Ok(ranges.iter().map(|(first, last)| last.0 - first.0 + 1).sum())
}

fn recent_from<V: View>(view: &V, mailbox: MailboxId, folder: FolderId) -> Result<Uid, StoreError> {
    let version = record(view, mailbox, &FolderMarks::recent_key(folder))?.map_or(1, |(version, _)| version);
    Ok(Uid(u32::try_from(version).unwrap_or(u32::MAX)))
}

/// The version and value of a key of the mailbox data.
fn record<V: View>(view: &V, mailbox: MailboxId, key: &str) -> Result<Option<(u64, Vec<u8>)>, StoreError> {
    let value = view.get(&desk::record_key(&mailbox_data::space(mailbox), key))?;
    value.map(|value| desk::split(&value).map(|(version, value)| (version, value.to_vec()))).transpose()
}

/// A search for the first unseen message.
struct Search<'v, V> {
    view: &'v V,
    mailbox: MailboxId,
    folder: FolderId,
    /// Messages read so far.
    read: usize,
}

impl<V: View> Search<'_, V> {
    /// A UID below which all messages are seen now.
    fn start(&mut self, hint: &Hint) -> Result<Uid, StoreError> {
        let after = (hint.mod_seq, Uid(u32::MAX));
        let (changed, more) =
            answers::changed_after(self.view, self.mailbox, self.folder, after, MAX_CHANGED)?;
        self.read += changed.len();
        if more.is_some() {
            return Ok(Uid(1));
        }
        let seen = Flag("\\Seen".to_owned());
        let unseen = changed.iter().filter(|message| !message.flags.contains(&seen));
        Ok(unseen.map(|message| message.uid).fold(hint.seen_below, Uid::min))
    }

    /// The UID at which the scan ended, and whether that message is unseen.
    fn scan(&mut self, start: Uid) -> Result<(Uid, bool), StoreError> {
        let (view, mailbox, folder) = (self.view, self.mailbox, self.folder);
        let mut end = (start, false);
        MessageReader::new(view, mailbox, folder).scan(start, |uid, message| {
            self.read += 1;
            end = (uid, !message.flags.seen());
            Ok(if end.1 || self.read >= MAX_SCANNED {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(end)
    }
}
