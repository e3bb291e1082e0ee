//! An ordered set whose pages can leave memory, for the orders of a long queue. ADR 85.
//!
//! Pages are written into a space of the index that no group uses. Every release clears such spaces at its start, so
//! they need no format level and no checkpoint. Only the last key of each page stays in memory.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    StoreError,
    database::{
        index::{Batch, Index},
        records,
    },
    keys,
};

/// A page with more keys is split.
const PAGE_KEYS: usize = 128;
/// A page with fewer keys is merged with the next one, or takes some of its keys.
const MIN_PAGE_KEYS: usize = PAGE_KEYS / 4;
/// Pages in one batch of the index.
const BATCH_PAGES: usize = 256;

/// The place of the pages of several sets.
pub(crate) struct PageSpace {
    index: Arc<Index>,
    pub(crate) space: u32,
    next_number: AtomicU64,
    has_failed: AtomicBool,
}

impl PageSpace {
    pub(crate) fn new(index: Arc<Index>, space: u32) -> Arc<Self> {
        Arc::new(Self { index, space, next_number: AtomicU64::new(0), has_failed: AtomicBool::new(false) })
    }

    /// Whether a page could not be read. The sets may then lack keys, and must be rebuilt.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// Whether any page has been written.
    pub(crate) fn is_used(&self) -> bool {
        self.next_number.load(Relaxed) > 0
    }

    fn key(&self, number: u64) -> Vec<u8> {
        keys::in_space(self.space, &[&[keys::QUEUE][..], &number.to_be_bytes()].concat())
    }

    /// No keys after a failure.
    fn read<K: DeserializeOwned>(&self, number: u64) -> Vec<K> {
        let read = || {
            let value = self.index.get(&self.key(number))?;
            records::decode(&value.ok_or(StoreError::Damaged("a page of a queue's order is missing"))?)
        };
        read().unwrap_or_else(|error| {
            if !self.has_failed.swap(true, Relaxed) {
                tracing::warn!(%error, "failed to read the order of a queue; it will be rebuilt");
            }
            Vec::new()
        })
    }
}

enum Page<K> {
    Memory(Vec<K>),
    Stored(u64),
}

/// A change brings its page into memory, until [`PagedSet::write_out`]. A read does not.
pub(super) struct PagedSet<K> {
    space: Arc<PageSpace>,
    /// By their last key. None is empty.
    pages: BTreeMap<K, Page<K>>,
    first: Option<K>,
    memory_pages: usize,
    /// The stored pages that have been brought into memory, and are yet to be removed from the index.
    replaced: Vec<u64>,
}

impl<K: Ord + Copy + Serialize + DeserializeOwned> PagedSet<K> {
    pub(super) fn new(space: &Arc<PageSpace>) -> Self {
        let space = Arc::clone(space);
        Self { space, pages: BTreeMap::new(), first: None, memory_pages: 0, replaced: Vec::new() }
    }

    /// Reads no page.
    pub(super) fn first(&self) -> Option<K> {
        self.first
    }

    /// The keys from `from` up to and including `to`, ascending. Each page is read when the iterator reaches it.
    pub(super) fn range(&self, from: K, to: K) -> impl Iterator<Item = K> + '_ {
        let pages = self.first.filter(|first| *first <= to).map(|_| self.pages.range(from..));
        let keys = pages.into_iter().flatten().flat_map(move |(_, page)| {
            let keys = match page {
                Page::Memory(keys) => Cow::Borrowed(keys.as_slice()),
                Page::Stored(number) => Cow::Owned(self.space.read(*number)),
            };
            (keys.partition_point(|key| *key < from)..keys.len()).map(move |at| keys[at])
        });
        keys.take_while(move |key| *key <= to)
    }

    /// All keys, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = K> + '_ {
        let bounds = self.first.zip(self.pages.keys().next_back());
        bounds.into_iter().flat_map(|(first, last)| self.range(first, *last))
    }

    pub(super) fn insert(&mut self, key: K) {
        let last = self.page_of(key).or_else(|| self.pages.keys().next_back().copied());
        let mut keys = last.map(|last| self.take(last)).unwrap_or_default();
        if let Err(at) = keys.binary_search(&key) {
            keys.reserve_exact(1);
            keys.insert(at, key);
            if keys.len() > PAGE_KEYS {
                // Ascending keys leave full pages behind.
                self.put(keys.split_off(if at == PAGE_KEYS { at } else { PAGE_KEYS / 2 }));
                keys.shrink_to_fit();
            }
        }
        self.put(keys);
        self.first = Some(self.first.map_or(key, |first| first.min(key)));
    }

    pub(super) fn remove(&mut self, key: K) {
        let Some(last) = self.page_of(key) else { return };
        let mut keys = self.take(last);
        if let Ok(at) = keys.binary_search(&key) {
            keys.remove(at);
        }
        if keys.len() < MIN_PAGE_KEYS
            && let Some(next) = self.page_of(last)
        {
            keys = [keys, self.take(next)].concat();
            if keys.len() > PAGE_KEYS {
                self.put(keys.split_off(keys.len() / 2));
                keys.shrink_to_fit();
            }
        }
        if self.first == Some(key) {
            // An empty page has been merged with the next one.
            self.first = keys.first().copied();
        }
        self.put(keys);
    }

    /// The pages that [`PagedSet::write_out`] would write or remove.
    pub(super) fn changed_pages(&self) -> usize {
        self.memory_pages.max(self.replaced.len())
    }

    pub(super) fn has_stored_pages(&self) -> bool {
        self.pages.len() > self.memory_pages
    }

    /// Moves all pages into the index. After an error, the rest stays in memory.
    pub(super) fn write_out(&mut self) -> Result<(), StoreError> {
        let mut pages = self.pages.values_mut();
        while self.memory_pages > 0 || !self.replaced.is_empty() {
            let (mut batch, mut written) = (Batch::default(), Vec::new());
            self.replaced.iter().for_each(|number| batch.remove(self.space.key(*number)));
            while written.len() < BATCH_PAGES
                && let Some(page) = pages.next()
            {
                if let Page::Memory(keys) = page {
                    let number = self.space.next_number.fetch_add(1, Relaxed);
                    batch.put(self.space.key(number), records::encode(keys));
                    written.push((page, number));
                }
            }
            self.space.index.commit(batch)?;
            self.replaced.clear();
            self.memory_pages -= written.len();
            written.into_iter().for_each(|(page, number)| *page = Page::Stored(number));
        }
        Ok(())
    }

    /// The last key of the first page that does not end before `key`.
    fn page_of(&self, key: K) -> Option<K> {
        self.pages.range(key..).next().map(|(last, _)| *last)
    }

    fn take(&mut self, last: K) -> Vec<K> {
        match self.pages.remove(&last).expect("a page is taken by its own last key") {
            Page::Memory(keys) => {
                self.memory_pages -= 1;
                keys
            }
            Page::Stored(number) => {
                self.replaced.push(number);
                self.space.read(number)
            }
        }
    }

    fn put(&mut self, keys: Vec<K>) {
        if let Some(&last) = keys.last() {
            self.memory_pages += 1;
            self.pages.insert(last, Page::Memory(keys));
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::MemoryIndex;

    pub(in crate::delivery) fn space() -> Arc<PageSpace> {
        PageSpace::new(Arc::new(Index::in_memory(&MemoryIndex::default())), 1)
    }

    fn stored_pages(space: &PageSpace) -> usize {
        space.index.range(space.key(0)..space.key(u64::MAX)).count()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn a_set_has_the_same_keys_wherever_its_pages_are(
            steps in vec((any::<bool>(), 0..900u16, 1..400u16, 1..4usize, any::<bool>()), 30),
        ) {
            let space = space();
            let (mut set, mut model) = (PagedSet::new(&space), BTreeSet::new());
            for (inserts, from, len, step, writes_out) in steps {
                for key in (from..from + len).step_by(step) {
                    if inserts {
                        set.insert(key);
                        model.insert(key);
                    } else {
                        set.remove(key);
                        model.remove(&key);
                    }
                    prop_assert_eq!(set.first(), model.first().copied());
                }
                if writes_out {
                    set.write_out().unwrap();
                    prop_assert_eq!((set.changed_pages(), stored_pages(&space)), (0, set.pages.len()));
                }
                prop_assert!(set.iter().eq(model.iter().copied()));
                prop_assert!(set.range(len, len + from).eq(model.range(len..=len + from).copied()));
            }
            prop_assert!(!space.has_failed());
        }
    }

    #[test]
    fn thinned_pages_are_merged() {
        let mut set = PagedSet::new(&space());
        (0..10_000u16).for_each(|key| set.insert(key));
        (0..10_000u16).filter(|key| key % 100 != 0).for_each(|key| set.remove(key));
        assert!(set.pages.len() <= 10, "{} pages for 100 keys", set.pages.len());
    }
}
