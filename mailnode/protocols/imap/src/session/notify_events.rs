//! Turns the difference between two snapshots into the STATUS, LIST and METADATA responses of NOTIFY. RFC 5465 5.

use std::collections::{BTreeMap, BTreeSet};

use super::{listing::special_use_attribute, metadata::write_entry_name};
use crate::{
    Folder, Snapshot, WatchedFolder,
    command::{NotifyEvents, NotifyFilter, NotifySet},
    response::{self, Out},
};

/// Folders by name.
type Names<'a> = BTreeMap<&'a str, &'a WatchedFolder>;

/// Writes the responses for one session.
pub(super) struct Reporter<'a> {
    pub(super) out: &'a mut Out,
    pub(super) set: &'a NotifySet,
    /// Its message events are not reported with STATUS.
    pub(super) selected: Option<u64>,
    pub(super) condstore: bool,
}

fn matches(filter: &NotifyFilter, watched: &WatchedFolder) -> bool {
    let name = &watched.folder.name;
    let is_below = |top: &String| {
        let rest = name.strip_prefix(top.trim_end_matches('/'));
        top.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    match filter {
        NotifyFilter::Personal => watched.personal,
        NotifyFilter::Subscribed => watched.folder.subscribed,
        NotifyFilter::Subtree(tops) => tops.iter().any(is_below),
        NotifyFilter::Folders(names) => names.contains(name),
    }
}

fn by_name(snapshot: &Snapshot) -> Names<'_> {
    snapshot.folders.values().map(|watched| (watched.folder.name.as_str(), watched)).collect()
}

/// Whether a folder has its new name only because its parent was renamed. RFC 5465 5.4 reports only the parent.
fn moved_with_parent(old: &str, new: &str, before: &Names<'_>, now: &Names<'_>) -> bool {
    let (Some((old_parent, old_leaf)), Some((new_parent, new_leaf))) =
        (old.rsplit_once('/'), new.rsplit_once('/'))
    else {
        return false;
    };
    let parents = before.get(old_parent).zip(now.get(new_parent));
    old_leaf == new_leaf && parents.is_some_and(|(old, new)| old.folder.id == new.folder.id)
}

impl Reporter<'_> {
    /// Whether any event group that matches the folder has the event.
    fn wants(&self, watched: &WatchedFolder, event: fn(&NotifyEvents) -> bool) -> bool {
        self.set.groups.iter().any(|(filter, events)| event(events) && matches(filter, watched))
    }

    fn wants_status(&self, watched: &WatchedFolder) -> bool {
        self.selected != Some(watched.folder.id) && self.wants(watched, |events| events.messages)
    }

    /// The response to NOTIFY SET for one folder. RFC 5465 3.1.
    pub(super) fn initial(&mut self, watched: &WatchedFolder) {
        if !self.wants_status(watched) {
            return;
        }
        if !watched.readable {
            self.list(&watched.folder.name, &["\\NoAccess"], None);
        } else if self.set.status {
            let with_mod_seq = self.condstore || self.wants(watched, |events| events.flags);
            self.status(&watched.folder, with_mod_seq);
        }
    }

    /// Reports everything that differs.
    pub(super) fn changes(&mut self, before: &Snapshot, now: &Snapshot) {
        self.folder_changes(before, now);
        for (id, new) in now.folders.iter().filter(|(_, new)| new.readable) {
            let old = before.folders.get(id).filter(|old| old.readable).map(|old| &old.folder);
            if old != Some(&new.folder) && self.wants_status(new) && self.has_message_events(old, new) {
                self.status(&new.folder, self.condstore);
            }
        }
        self.metadata_changes(before, now);
    }

    fn has_message_events(&self, old: Option<&Folder>, watched: &WatchedFolder) -> bool {
        let new = &watched.folder;
        let Some(old) = old else { return new.messages > 0 };
        let counters = |folder: &Folder| (folder.uid_validity, folder.uid_next, folder.messages);
        // RFC 5465 5.1: without CONDSTORE, only the number of unseen messages can show a change of flags.
        let flags =
            old.unseen != new.unseen || (self.condstore && old.highest_mod_seq != new.highest_mod_seq);
        counters(old) != counters(new) || (flags && self.wants(watched, |events| events.flags))
    }

    /// RFC 5465 5.4, 5.5 and 5.9. Gaining or losing the right to list a folder looks like its creation or deletion.
    fn folder_changes(&mut self, before: &Snapshot, now: &Snapshot) {
        let (old_names, names) = (by_name(before), by_name(now));
        let mut parents = BTreeSet::new();
        for (id, old) in &before.folders {
            if !now.folders.contains_key(id) && self.wants(old, |events| events.names) {
                self.list(&old.folder.name, &["\\NonExistent"], None);
                parents.extend(old.folder.name.rsplit_once('/').map(|(parent, _)| parent));
            }
        }
        for (name, new) in &names {
            let Some(old) = before.folders.get(&new.folder.id) else {
                if self.wants(new, |events| events.names) {
                    self.list_folder(new, &names, None);
                    parents.extend(name.rsplit_once('/').map(|(parent, _)| parent));
                }
                continue;
            };
            let wants = |event: fn(&NotifyEvents) -> bool| self.wants(old, event) || self.wants(new, event);
            let old_name = old.folder.name.as_str();
            let renamed = old_name != *name
                && !moved_with_parent(old_name, name, &old_names, &names)
                && wants(|events| events.names);
            let subscription =
                old.folder.subscribed != new.folder.subscribed && wants(|events| events.subscriptions);
            let access = old.readable != new.readable && wants(|events| events.messages || events.names);
            if renamed || subscription || access {
                self.list_folder(new, &names, renamed.then_some(old_name));
            }
        }
        for parent in parents.into_iter().filter(|parent| old_names.contains_key(parent)) {
            if let Some(parent) = names.get(parent) {
                self.list_folder(parent, &names, None);
            }
        }
    }

    /// RFC 5465 5.6, 5.7: only the names of the entries are sent.
    fn metadata_changes(&mut self, before: &Snapshot, now: &Snapshot) {
        let keys = before.metadata.keys().chain(now.metadata.keys());
        let changed: BTreeSet<_> =
            keys.filter(|key| before.metadata.get(*key) != now.metadata.get(*key)).collect();
        for (folder, entry) in changed {
            let name = match folder.map(|id| now.folders.get(&id)) {
                None if self.set.groups.iter().any(|(_, events)| events.server_metadata) => "",
                Some(Some(watched))
                    if watched.readable && self.wants(watched, |events| events.folder_metadata) =>
                {
                    watched.folder.name.as_str()
                }
                _ => continue,
            };
            self.out.put(b"* METADATA ");
            response::folder(self.out, name);
            self.out.put(b" ");
            write_entry_name(self.out, entry);
            self.out.put(b"\r\n");
        }
    }

    fn status(&mut self, folder: &Folder, with_mod_seq: bool) {
        let Folder { messages, uid_next, uid_validity, unseen, highest_mod_seq, .. } = folder;
        let mod_seq = if with_mod_seq { format!(" HIGHESTMODSEQ {highest_mod_seq}") } else { String::new() };
        self.out.put(b"* STATUS ");
        response::folder(self.out, &folder.name);
        self.out.line(&format!(
            " (MESSAGES {messages} UIDNEXT {uid_next} UIDVALIDITY {uid_validity} UNSEEN {unseen}{mod_seq})"
        ));
    }

    fn list_folder(&mut self, watched: &WatchedFolder, names: &Names<'_>, old_name: Option<&str>) {
        let folder = &watched.folder;
        let prefix = format!("{}/", folder.name);
        let has_children =
            names.range(prefix.as_str()..).next().is_some_and(|(name, _)| name.starts_with(&prefix));
        let attributes = [
            folder.subscribed.then_some("\\Subscribed"),
            (!watched.readable).then_some("\\NoAccess"),
            folder.special_use.map(special_use_attribute),
            Some(if has_children { "\\HasChildren" } else { "\\HasNoChildren" }),
        ];
        self.list(&folder.name, &attributes.into_iter().flatten().collect::<Vec<_>>(), old_name);
    }

    fn list(&mut self, name: &str, attributes: &[&str], old_name: Option<&str>) {
        self.out.text(&format!("* LIST ({}) \"/\" ", attributes.join(" ")));
        response::folder(self.out, name);
        if let Some(old_name) = old_name {
            self.out.put(b" (\"OLDNAME\" (");
            response::folder(self.out, old_name);
            self.out.put(b"))");
        }
        self.out.put(b"\r\n");
    }
}
