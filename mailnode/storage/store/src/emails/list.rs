//! A sorted list of [entries](Entry), stored in pages, so that reaching a position skips whole pages.
//!
//! A page's key is the list's prefix and an upper bound of its entries. An entry belongs in the first page whose bound
//! is not below it.

use std::ops::ControlFlow;

use super::{
    ObjectId,
    layout::{Entry, id_of},
};
use crate::{
    StoreError,
    database::txn::{Txn, View},
};

const ENTRY_BYTES: usize = size_of::<Entry>();
/// A page with more entries is split in two.
const PAGE_ENTRIES: usize = 128;

/// The key and the entries of the page in which an entry belongs.
fn page_of(txn: &Txn<'_>, list: &[u8], entry: &Entry) -> Result<(Vec<u8>, Vec<Entry>), StoreError> {
    let from = [list, entry].concat();
    // No other page has its bound between the first entry of a page and that page's bound.
    if let Some((key, value)) = txn.first_written(list, &from)
        && value.first_chunk::<ENTRY_BYTES>().is_some_and(|first| first <= entry)
    {
        return Ok((key.to_vec(), value.as_chunks::<ENTRY_BYTES>().0.to_vec()));
    }
    let mut page = ([list, &[u8::MAX; ENTRY_BYTES]].concat(), Vec::new());
    txn.scan(list, &from, &mut |key, value| {
        page = (key.to_vec(), value.as_chunks::<ENTRY_BYTES>().0.to_vec());
        Ok(ControlFlow::Break(()))
    })?;
    Ok(page)
}

pub(super) fn insert(txn: &mut Txn<'_>, list: &[u8], entry: &Entry) -> Result<(), StoreError> {
    let (key, mut entries) = page_of(txn, list, entry)?;
    let Err(at) = entries.binary_search(entry) else {
        return Err(StoreError::Damaged("an email is listed twice"));
    };
    entries.insert(at, *entry);
    let split = if entries.len() > PAGE_ENTRIES { entries.len() / 2 } else { 0 };
    let (lower, upper) = entries.split_at(split);
    if let Some(bound) = lower.last() {
        txn.put([list, bound].concat(), lower.as_flattened());
    }
    txn.put(key, upper.as_flattened());
    Ok(())
}

pub(super) fn remove(txn: &mut Txn<'_>, list: &[u8], entry: &Entry) -> Result<(), StoreError> {
    let (key, mut entries) = page_of(txn, list, entry)?;
    let at = entries.binary_search(entry).map_err(|_| StoreError::Damaged("an email is not listed"))?;
    entries.remove(at);
    if entries.is_empty() {
        txn.remove(key);
    } else {
        txn.put(key, entries.as_flattened());
    }
    Ok(())
}

/// Visits the positions and ids from position `from` on, while `visit` returns true.
pub(super) fn visit(
    view: &dyn View,
    list: &[u8],
    from: u64,
    visit: &mut dyn FnMut(u64, ObjectId) -> bool,
) -> Result<(), StoreError> {
    let mut start = 0;
    view.scan(list, list, &mut |_, value| {
        let entries = value.as_chunks::<ENTRY_BYTES>().0;
        let skipped = from.saturating_sub(start).min(entries.len() as u64);
        for (position, entry) in (start + skipped..).zip(&entries[skipped as usize..]) {
            if !visit(position, id_of(entry)?) {
                return Ok(ControlFlow::Break(()));
            }
        }
        start += entries.len() as u64;
        Ok(ControlFlow::Continue(()))
    })
}
