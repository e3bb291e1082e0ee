//! Compares the folders and messages of a mailbox at the cut and at the end.

use std::{collections::BTreeMap, ops::ControlFlow};

use quorumail_store::{Export, FolderId, FolderInfo, MailboxId, StoreError, Uid};

use super::{history::History, left_behind::Remainder};
use crate::restore::{missing::Missing, scope::Part, verify::flags_hash};

/// Reports every change but the `later` messages and new folders, and returns the names of those folders. `groups` had
/// the mailbox at the cut and at the end. Blocks.
pub(super) fn compare(
    history: &History,
    groups: [u32; 2],
    part: &Part,
    later: &Missing,
    remainder: &Remainder,
) -> Result<Vec<String>, StoreError> {
    let (before, after) = (history.before.export(groups[0])?, history.after.export(groups[1])?);
    let (before, after) = (Side(before, part.mailbox), Side(after, part.mailbox));
    let mut old: BTreeMap<FolderId, FolderInfo> =
        before.folders()?.into_iter().map(|one| (one.id, one)).collect();
    let mut created = Vec::new();
    for folder in after.folders()? {
        let left = |kind, count| remainder.add(&part.to, kind, count, &folder.name);
        let mut flags = BTreeMap::new();
        match old.remove(&folder.id) {
            None => created.push(folder.name.clone()),
            Some(was) if was == folder => continue,
            Some(was) => {
                left("renamed folders", (was.name != folder.name).into());
                let is_same = (was.subscribed, was.special_use) == (folder.subscribed, folder.special_use);
                left("folder subscriptions or roles", (!is_same).into());
                before.messages(folder.id, |uid, hash| {
                    flags.insert(uid, hash);
                })?;
            }
        }
        let (mut flagged, mut copied) = (0, 0);
        after.messages(folder.id, |uid, hash| match flags.remove(&uid) {
            Some(was) => flagged += u64::from(was != hash),
            None => copied += u64::from(!later.has(&folder.name, uid.0)),
        })?;
        left("flags", flagged);
        left("messages copied or moved into a folder", copied);
        left("messages deleted or moved out of a folder", flags.len() as u64);
    }
    old.values().for_each(|folder| remainder.add(&part.to, "deleted folders", 1, &folder.name));
    Ok(created)
}

/// A mailbox in one state. Its partition may be empty.
struct Side<'a>(Option<Export<'a>>, MailboxId);

impl Side<'_> {
    fn folders(&self) -> Result<Vec<FolderInfo>, StoreError> {
        self.0.as_ref().map_or(Ok(Vec::new()), |export| export.folders(self.1))
    }

    /// Visits each UID with a hash of its flags.
    fn messages(&self, folder: FolderId, mut visit: impl FnMut(Uid, u32)) -> Result<(), StoreError> {
        let Some(export) = &self.0 else { return Ok(()) };
        export.messages(self.1, folder, Uid(1), &mut |message| {
            visit(message.meta.uid, flags_hash(message.meta.flags.iter().map(|flag| flag.0.as_str())));
            Ok(ControlFlow::Continue(()))
        })
    }
}
