//! Text segments on their way from one replica to another.

use super::{
    FolderAddress,
    segment::{self, Head},
};
use crate::{
    Store, StoreError, UidValidity,
    database::{index::Batch, txn::SnapshotView},
    keys,
};

/// The end of a page's key: its kind, section and number.
type PageName = [u8; 6];

/// A segment without its number and space, which differ between replicas.
#[derive(Default)]
pub(crate) struct PortableSegment {
    pub(crate) head: Vec<u8>,
    pub(crate) pages: Vec<(PageName, Vec<u8>)>,
}

impl PortableSegment {
    /// `None` if the segment is obsolete.
    pub(crate) fn read(
        view: &SnapshotView<'_>,
        head_key: &[u8],
        head: &[u8],
        uid_validity: UidValidity,
    ) -> Result<Option<Self>, StoreError> {
        let head =
            Head::decode(head).filter(|head| (head.space, head.uid_validity) == (view.space, uid_validity));
        let Some((head, address)) = head.zip(FolderAddress::of_key(head_key)) else { return Ok(None) };
        let prefix = segment::pages_prefix(address, segment::number_of(head_key)?);
        let mut pages: Vec<(PageName, Vec<u8>)> = Vec::new();
        for pair in view.snapshot.range(prefix.clone()..keys::after(&prefix)) {
            let (key, value) = pair?;
            pages.extend(key.last_chunk::<6>().map(|name| (*name, value.to_vec())));
        }
        Ok(Some(Self { head: Head { space: keys::ROOT, ..head }.encode(), pages }))
    }
}

/// Suspends the building and removal of a group's segments. Those of a snapshot would otherwise be removed as obsolete
/// before its space takes over.
pub(crate) struct SegmentImport {
    store: Store,
    group: u32,
}

impl SegmentImport {
    pub(crate) fn start(store: &Store, group: u32) -> Self {
        store.0.search.importing.lock().push(group);
        Self { store: store.clone(), group }
    }

    /// Adds a segment atomically, unless it is incomplete, is of another UIDVALIDITY, or overlaps one of the folder.
    pub(crate) fn add(
        &self,
        address: FolderAddress,
        (space, uid_validity): (u32, UidValidity),
        portable: PortableSegment,
    ) -> Result<(), StoreError> {
        let is_usable = |head: &Head| {
            head.uid_validity == uid_validity && page_count(head) == portable.pages.len() as u64
        };
        let Some(head) = Head::decode(&portable.head).filter(is_usable) else { return Ok(()) };
        let overlaps = |own: Head| {
            (own.space, own.uid_validity, own.series) == (space, uid_validity, head.series)
                && !own.uids.is_disjoint(&head.uids)
        };
        let _writer = self.store.0.search.writer.lock();
        let (heads, mut number) = (address.prefix(keys::ROOT_SEGMENT), 0);
        for pair in self.store.0.index.range(heads.clone()..keys::after(&heads)) {
            let (key, value) = pair?;
            if Head::decode(&value).is_some_and(overlaps) {
                return Ok(());
            }
            number = segment::number_of(&key)? + 1;
        }
        let (mut batch, prefix) = (Batch::default(), segment::pages_prefix(address, number));
        for (name, value) in portable.pages {
            batch.put([&prefix[..], &name[..]].concat(), value);
        }
        batch.put(segment::head_key(address, number), Head { space, ..head }.encode());
        self.store.0.index.commit(batch)?;
        self.store.committed();
        Ok(())
    }
}

impl Drop for SegmentImport {
    fn drop(&mut self) {
        let mut importing = self.store.0.search.importing.lock();
        if let Some(position) = importing.iter().position(|group| *group == self.group) {
            importing.swap_remove(position);
        }
    }
}

/// Each page of terms has a page of postings.
fn page_count(head: &Head) -> u64 {
    let terms: u64 = head.pages.iter().copied().map(u64::from).sum();
    2 * terms + u64::from(head.signature_pages) + u64::from(head.pair_pages) + head.with_files.len() as u64
}
