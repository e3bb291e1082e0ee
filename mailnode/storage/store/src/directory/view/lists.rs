//! Lookups of mailing lists.

use std::sync::Arc;

use bytes::Bytes;

use super::{DeletedList, Directory, Resolution};
use crate::{Address, ListId, ListPart, ListRecord};

impl Directory {
    /// Whether the address is one of a mailing list.
    pub(crate) fn is_list(&self, address: &Address) -> bool {
        matches!(self.0.read().resolve(address), Resolution::List(..))
    }

    /// As [`Self::extension`], of a live mailing list.
    pub fn list_extension(&self, list: ListId) -> Bytes {
        self.0.read().list_extensions.get(&list).cloned().unwrap_or_default()
    }

    /// Whether authors in the domains of a list's namespace may post to it, besides its members.
    pub fn lets_organisation_post(&self, list: ListId) -> bool {
        self.0.read().organisation_lists.contains(&list)
    }

    /// The additional settings of a live list.
    pub fn list_settings(&self, list: ListId) -> Arc<crate::ListSettings> {
        self.0.read().list_settings.get(&list).cloned().unwrap_or_default()
    }

    /// Whether a live list is a distribution group.
    pub fn is_group(&self, list: ListId) -> bool {
        self.0.read().list_settings.get(&list).is_some_and(|settings| settings.is_group)
    }

    /// A mailing list by id. Lists are returned without the members that have [lapsed](Self::has_lapsed).
    pub fn list(&self, id: ListId) -> Option<Arc<ListRecord>> {
        let list = self.0.read().lists.get(&id).cloned()?;
        Some(self.list_in_force(list))
    }

    /// A mailing list by id, also one that was deleted and is kept.
    pub fn kept_list(&self, id: ListId) -> Option<Arc<ListRecord>> {
        let maps = self.0.read();
        let deleted = || maps.deleted_lists.get(&id).map(|list| &list.record);
        let list = maps.lists.get(&id).or_else(deleted).cloned()?;
        drop(maps);
        Some(self.list_in_force(list))
    }

    /// Mailing lists that are deleted and not forgotten, by id.
    pub fn deleted_lists(&self) -> Vec<DeletedList> {
        let mut deleted: Vec<_> = self.0.read().deleted_lists.values().cloned().collect();
        deleted.sort_by_key(|list| list.record.id);
        deleted
    }

    /// The mailing list that has this bounce address, also a deleted one that is retained. Several may have had the
    /// address: `is_it` selects one, and must not use the directory.
    pub fn sending_list(
        &self,
        bounces: &Address,
        is_it: impl Fn(&ListRecord) -> bool,
    ) -> Option<Arc<ListRecord>> {
        let maps = self.0.read();
        if let Resolution::List(list, ListPart::Bounces(_)) = maps.resolve(bounces)
            && is_it(&list)
        {
            return Some(list);
        }
        let key = bounces.key();
        let (local, domain) = key.rsplit_once('@')?;
        let (name, ListPart::Bounces(_)) = ListPart::split(local)? else { return None };
        let address = format!("{name}@{domain}");
        let mut deleted = maps.deleted_lists.values().map(|deleted| &deleted.record);
        deleted.find(|list| list.address.key() == address && is_it(list)).cloned()
    }

    /// A mailing list by its address or an alias, at its domain or an alias of it.
    pub fn list_named(&self, address: &Address) -> Option<Arc<ListRecord>> {
        match self.resolve(address) {
            Resolution::List(list, ListPart::Post) => Some(list),
            _ => None,
        }
    }

    /// All mailing lists, by id.
    pub fn lists(&self) -> Vec<Arc<ListRecord>> {
        self.declared_lists().into_iter().map(|list| self.list_in_force(list)).collect()
    }

    pub(crate) fn declared_lists(&self) -> Vec<Arc<ListRecord>> {
        let mut lists: Vec<_> = self.0.read().lists.values().cloned().collect();
        lists.sort_by_key(|list| list.id);
        lists
    }

    /// A mailing list by id, when it has an archive.
    pub fn archived_list(&self, id: ListId) -> Option<Arc<ListRecord>> {
        self.list(id).filter(|_| self.has_archive(id))
    }

    /// Whether a mailing list archives its posts, also while it is deleted.
    pub fn has_archive(&self, id: ListId) -> bool {
        self.0.read().archives.contains(&id)
    }

    /// All mailing lists that have an archive, by id.
    pub fn archived_lists(&self) -> Vec<Arc<ListRecord>> {
        let maps = self.0.read();
        let mut lists: Vec<_> = maps.archives.iter().filter_map(|id| maps.lists.get(id)).cloned().collect();
        drop(maps);
        lists.sort_by_key(|list| list.id);
        lists.into_iter().map(|list| self.list_in_force(list)).collect()
    }
}
