//! One step of a search: indexes what is worth it, asks the segments, and reads the messages that they cannot decide.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use quorumail_message::mime;
use quorumail_text::{Searchable, TextHits, TextKey};
use roaring::RoaringBitmap;

use super::{
    FolderAddress, SearchQuery,
    folder::FolderIndex,
    segment::{Head, Lookup, Members},
};
use crate::{Store, StoreError};

/// A search indexes its unindexed messages, instead of scanning them, from this number or size on.
const INDEX_FROM_MESSAGES: u64 = 64;
const INDEX_FROM_BYTES: u64 = 1 << 20;
/// A search scans if it would have to wait longer than this for another segment to be built.
const WRITER_TIMEOUT: Duration = Duration::from_millis(500);
/// On a slow disk or a busy node, a search ends its segment after this time, well before its query would time out.
const BUILD_TIMEOUT: Duration = Duration::from_secs(2);
/// The work after which a step ends, in octets of mail scanned. Searching one octet of a page, or one more key in a
/// message, is [`SEARCH_DISCOUNT`] times cheaper.
const STEP_WORK: usize = 24 << 20;
const SEARCH_DISCOUNT: usize = 16;
/// The least work that reading a message counts as.
const MESSAGE_WORK: usize = 2048;
/// Longer messages are left to the caller, which reads them within the node's memory budget.
const MAX_SCANNED: u32 = 1 << 20;

impl Store {
    /// Does one bounded step of a search, which gets to at least one message. All are undecided if the index fails, or
    /// if the partition does not serve the mailbox.
    pub fn search(&self, group: u32, query: &SearchQuery) -> TextHits {
        let undecided = |_| TextHits::all_undecided(query.keys.len(), query.uids.clone());
        self.search_or_miss(group, query).unwrap_or_else(undecided)
    }

    /// The error is a remote miss.
    pub(crate) fn search_or_miss(&self, group: u32, query: &SearchQuery) -> Result<TextHits, StoreError> {
        let address = FolderAddress { group, mailbox: query.mailbox, folder: query.folder };
        let undecided = || TextHits::all_undecided(query.keys.len(), query.uids.clone());
        let hits = self.while_served(group, query.mailbox, || self.try_search(address, query));
        hits.and_then(|hits| hits.unwrap_or_else(|| Ok(undecided()))).or_else(|error| {
            if error.is_remote_miss() {
                return Err(error);
            }
            self.discard_failed_index(address, &error);
            Ok(undecided())
        })
    }

    pub(super) fn discard_failed_index(&self, address: FolderAddress, error: &StoreError) {
        let group = address.group;
        tracing::warn!(group, %error, "failed to use a folder's full-text index; discarding it");
        if let Err(error) = self.discard_search_index(address) {
            tracing::warn!(group, %error, "failed to discard a folder's full-text index");
        }
    }

    fn try_search(&self, address: FolderAddress, query: &SearchQuery) -> Result<TextHits, StoreError> {
        let keys = query.keys.as_slice();
        let nothing = || TextHits::all_undecided(keys.len(), RoaringBitmap::new());
        let Some(lookups) = keys.iter().map(Lookup::new).collect::<Option<Vec<_>>>() else {
            return Ok(TextHits { undecided: query.uids.clone(), ..nothing() });
        };
        let _reading = self.0.readers.enter();
        let Some(mut index) = FolderIndex::open(self, address)? else { return Ok(nothing()) };
        let reads_bodies = keys.iter().any(TextKey::needs_body);
        let mut unindexed = index.unindexed() & &query.uids;
        let has_built =
            reads_bodies && is_worth_indexing(&index, &unindexed)? && self.index_for(address, query)?;
        if has_built {
            let Some(current) = FolderIndex::open(self, address)? else { return Ok(nothing()) };
            index = current;
            unindexed = index.unindexed() & &query.uids;
        }
        let mut step = Step { index: &index, keys, lookups, reads_bodies, hits: nothing(), work: 0 };
        let wanted = &index.live & &query.uids;
        for (number, head) in &index.segments {
            step.search_segment(*number, head, &head.uids & &wanted)?;
        }
        if has_built && unindexed.len() < wanted.len() {
            // The next step indexes them.
            step.hits.remaining |= unindexed;
        } else {
            step.scan(unindexed)?;
        }
        Ok(step.hits)
    }

    /// Builds one segment for a search, unless indexing is paused or busy. Returns whether it got its turn.
    fn index_for(&self, address: FolderAddress, query: &SearchQuery) -> Result<bool, StoreError> {
        if self.0.search.paused.load(Relaxed) {
            return Ok(false);
        }
        let Some(_writer) = self.0.search.writer.try_lock_for(WRITER_TIMEOUT) else { return Ok(false) };
        if self.is_importing_segments(address.group) {
            return Ok(false);
        }
        if let Some(mut index) = FolderIndex::open(self, address)? {
            index.remove_obsolete()?;
            let unindexed = index.unindexed() & &query.uids;
            if !unindexed.is_empty() {
                index.build(unindexed, Some(Instant::now() + BUILD_TIMEOUT))?;
            }
        }
        Ok(true)
    }
}

fn is_worth_indexing(index: &FolderIndex<'_>, uids: &RoaringBitmap) -> Result<bool, StoreError> {
    if uids.len() >= INDEX_FROM_MESSAGES {
        return Ok(true);
    }
    let sizes = uids.iter().map(|uid| index.body(uid).map(|body| u64::from(body.len)));
    Ok(sizes.sum::<Result<u64, _>>()? >= INDEX_FROM_BYTES)
}

struct Step<'a> {
    index: &'a FolderIndex<'a>,
    keys: &'a [TextKey],
    /// One for each key.
    lookups: Vec<Lookup>,
    /// Whether any key needs the body. Otherwise no message is read here: the caller has its headers in a cache.
    reads_bodies: bool,
    hits: TextHits,
    work: usize,
}

impl Step<'_> {
    fn search_segment(&mut self, number: u64, head: &Head, wanted: RoaringBitmap) -> Result<(), StoreError> {
        if wanted.is_empty() || self.work >= STEP_WORK {
            self.hits.remaining |= wanted;
            return Ok(());
        }
        let mut reader = self.index.reader(number, head);
        // Without the filters, every such search would fetch much of the segment's cold mail.
        reader.skips_filters = head.has_outdated_filters()
            && self.keys.iter().any(|key| key.unaccented_needle().is_some())
            && !self.index.has_remote(&wanted)?;
        let mut uncertain = Members::default();
        head.opaque.iter().for_each(|&message| uncertain.insert(message.into()));
        let found = self.lookups.iter().map(|lookup| reader.find(lookup, &mut uncertain));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        let uids_of = |members: Members| -> RoaringBitmap {
            if members.is_empty() {
                return RoaringBitmap::new();
            }
            let uids = head.uids.iter().enumerate().filter(|(message, _)| members.contains(*message));
            RoaringBitmap::from_sorted_iter(uids.map(|(_, uid)| uid)).unwrap_or_default()
        };
        let unverified = uids_of(uncertain) & &wanted;
        let decided = wanted - &unverified;
        for (matching, found) in self.hits.matching.iter_mut().zip(found) {
            *matching |= uids_of(found) & &decided;
        }
        self.scan(unverified)?;
        // Counted last, so that a step always gets to at least one message.
        self.work += reader.searched / SEARCH_DISCOUNT;
        Ok(())
    }

    /// Decides messages by reading them.
    fn scan(&mut self, mut uids: RoaringBitmap) -> Result<(), StoreError> {
        if !self.reads_bodies {
            self.hits.undecided |= uids;
            return Ok(());
        }
        let mut first_left = None;
        for uid in &uids {
            if self.work >= STEP_WORK {
                first_left = Some(uid);
                break;
            }
            self.scan_one(uid)?;
        }
        if let Some(first_left) = first_left {
            uids.remove_range(..first_left);
            self.hits.remaining |= uids;
        }
        Ok(())
    }

    fn scan_one(&mut self, uid: u32) -> Result<(), StoreError> {
        let body = self.index.body(uid)?;
        self.work += MESSAGE_WORK;
        let octets = match (body.len <= MAX_SCANNED).then(|| self.index.read(body)) {
            Some(Err(error)) if error.is_remote_miss() => None,
            read => read.transpose()?.flatten(),
        };
        let Some(octets) = octets else {
            self.hits.undecided.insert(uid);
            return Ok(());
        };
        let header = &octets[..mime::header_end(&octets).unwrap_or(octets.len())];
        let text = Searchable::of(&octets);
        for (key, matching) in self.keys.iter().zip(&mut self.hits.matching) {
            if key.matches(header, Some(&text)) == Some(true) {
                matching.insert(uid);
            }
        }
        self.work += octets.len() * (SEARCH_DISCOUNT + self.keys.len()) / SEARCH_DISCOUNT;
        self.index.store.0.search.scanned_messages.fetch_add(1, Relaxed);
        Ok(())
    }
}
