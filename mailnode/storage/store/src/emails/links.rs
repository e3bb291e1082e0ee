//! Writes a changed email, and keeps the records that follow from it in step: lists, threads and counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use super::{
    Counts, ObjectId,
    layout::{Email, Entry, Keys, Share, Table, Thread, load},
    list,
};
use crate::{
    FolderId, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
};

/// What an email contributes to one folder.
#[derive(Clone, Copy, Default, PartialEq)]
struct Presence {
    entry: Option<Entry>,
    messages: u32,
    unread: bool,
}

fn presences(id: ObjectId, email: &Email) -> BTreeMap<FolderId, Presence> {
    let mut found = BTreeMap::<FolderId, Presence>::new();
    for place in &email.places {
        let presence = found.entry(place.folder).or_default();
        presence.entry = Some(email.entry(id));
        presence.messages += 1;
        presence.unread |= !place.flags.seen();
    }
    found
}

/// Applies `edit` to the places of an email as it is stored. One that is not stored has no places.
pub(super) fn change(
    txn: &mut Txn<'_>,
    keys: Keys,
    id: ObjectId,
    mut email: Email,
    edit: impl FnOnce(&mut Email),
) -> Result<(), StoreError> {
    let before = presences(id, &email);
    edit(&mut email);
    email.normalize();
    let after = presences(id, &email);
    let key = keys.object(Table::Email, id);
    if email.places.is_empty() {
        txn.remove(key);
    } else {
        txn.put(key, records::encode(&email));
    }
    if before != after {
        let key = keys.object(Table::Thread, email.thread);
        let mut thread: Thread = load(&*txn, &key)?.unwrap_or_default();
        for folder in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [&before, &after].map(|all| all.get(folder).copied().unwrap_or_default());
            if old != new {
                let share = thread.entry(*folder).or_default();
                change_in_folder(txn, keys, (email.thread, *folder), share, old, new)?;
            }
        }
        thread.retain(|_, share| share.messages > 0);
        if thread.is_empty() {
            txn.remove(key);
        } else {
            txn.put(key, records::encode(&thread));
        }
    }
    // Nothing is ever rolled back, so the replaced pages need not be kept.
    txn.mark();
    Ok(())
}

fn change_in_folder(
    txn: &mut Txn<'_>,
    keys: Keys,
    (thread, folder): (ObjectId, FolderId),
    share: &mut Share,
    old: Presence,
    new: Presence,
) -> Result<(), StoreError> {
    let before = *share;
    adjust(&mut share.messages, old.messages, new.messages);
    adjust(&mut share.unread_emails, old.unread, new.unread);
    if old.entry != new.entry {
        replace(txn, &keys.folder(Table::Emails, folder), old.entry, new.entry)?;
        if let Some(entry) = old.entry {
            txn.remove(keys.member(thread, folder, &entry));
            if share.newest == old.entry {
                let has_others = before.messages > old.messages;
                share.newest =
                    if has_others { member_after(txn, keys, (thread, folder), &entry)? } else { None };
            }
        }
        if let Some(entry) = new.entry {
            txn.put(keys.member(thread, folder, &entry), Vec::new());
            share.newest = Some(share.newest.map_or(entry, |newest| newest.min(entry)));
        }
        if before.newest != share.newest {
            replace(txn, &keys.folder(Table::Newest, folder), before.newest, share.newest)?;
        }
    }
    let key = keys.folder(Table::Counts, folder);
    let mut counts: Counts = load(&*txn, &key)?.unwrap_or_default();
    adjust(&mut counts.emails, old.entry.is_some(), new.entry.is_some());
    adjust(&mut counts.unread_emails, old.unread, new.unread);
    adjust(&mut counts.threads, before.messages > 0, share.messages > 0);
    adjust(&mut counts.unread_threads, before.unread_emails > 0, share.unread_emails > 0);
    if counts.emails == 0 {
        txn.remove(key);
    } else {
        txn.put(key, records::encode(&counts));
    }
    Ok(())
}

fn adjust<T: Into<u32>>(sum: &mut u32, old: T, new: T) {
    *sum = sum.saturating_add(new.into()).saturating_sub(old.into());
}

fn replace(txn: &mut Txn<'_>, list: &[u8], old: Option<Entry>, new: Option<Entry>) -> Result<(), StoreError> {
    old.map_or(Ok(()), |entry| list::remove(txn, list, &entry))?;
    new.map_or(Ok(()), |entry| list::insert(txn, list, &entry))
}

fn member_after(
    txn: &Txn<'_>,
    keys: Keys,
    (thread, folder): (ObjectId, FolderId),
    entry: &Entry,
) -> Result<Option<Entry>, StoreError> {
    let mut found = None;
    txn.scan(&keys.member(thread, folder, &[]), &keys.member(thread, folder, entry), &mut |key, _| {
        found = key.last_chunk::<32>().copied();
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}
