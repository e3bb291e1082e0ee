//! Scans the keys of a range of UIDs, or the emails of a mailbox, through the [columns](crate::database::index_cache)
//! of the index.

use std::ops::{ControlFlow, RangeInclusive};

use crate::{StoreError, Uid, database::index::Snapshot, keys};

/// Called with UIDs and their values.
pub(crate) type VisitUid<'v> = dyn FnMut(Uid, &[u8]) -> Result<ControlFlow<()>, StoreError> + 'v;

pub(crate) fn uid_of(key: &[u8]) -> Result<Uid, StoreError> {
    keys::last_uid(key).ok_or(StoreError::Damaged("a message key is too short"))
}

/// Visits the keys that consist of `prefix`, which includes the space, and one of `uids`.
pub(crate) fn scan(
    snapshot: &Snapshot<'_>,
    prefix: &[u8],
    uids: RangeInclusive<u32>,
    visit: &mut VisitUid<'_>,
) -> Result<(), StoreError> {
    let key_of = |uid: u32| [prefix, &uid.to_be_bytes()].concat();
    let (mut next, last) = uids.into_inner();
    while next <= last {
        let (start, end) = (next & !0xff, last.min(next | 0xff));
        let column = snapshot.column(&key_of(start)[..prefix.len() + 3])?;
        for (offset, value) in column.iter() {
            let uid = start | u32::from(offset);
            if (next..=end).contains(&uid) && visit(Uid(uid), value)?.is_break() {
                return Ok(());
            }
        }
        let cached = column.truncated_after().map_or(end, |offset| start | u32::from(offset));
        if cached < end {
            for pair in snapshot.range(key_of(next.max(cached + 1))..keys::after(&key_of(end))) {
                let (key, value) = pair?;
                if visit(uid_of(&key)?, &value)?.is_break() {
                    return Ok(());
                }
            }
        }
        if end == last {
            break;
        }
        next = end + 1;
        if column.is_empty() {
            // A gap may be millions of UIDs wide.
            let Some(pair) = snapshot.range(key_of(next)..keys::after(&key_of(last))).next() else { break };
            next = uid_of(&pair?.0)?.0;
        }
    }
    Ok(())
}

/// Visits the keys that consist of `prefix`, which includes the space, and an email id.
pub(crate) fn scan_emails(
    snapshot: &Snapshot<'_>,
    prefix: &[u8],
    mut visit: impl FnMut([u8; 16], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let too_short = || StoreError::Damaged("an email id is too short");
    for first in 0..=u8::MAX {
        let (bucket, mut id) = ([prefix, &[first]].concat(), [first; 16]);
        let column = snapshot.column(&bucket)?;
        for (second, value) in column.iter() {
            let (rest, value) = value.split_first_chunk::<14>().ok_or_else(too_short)?;
            id[1] = second;
            id[2..].copy_from_slice(rest);
            visit(id, value)?;
        }
        if column.truncated_after().is_some() {
            for pair in snapshot.range([prefix, &id, &[0]].concat()..keys::after(&bucket)) {
                let (key, value) = pair?;
                visit(*key.last_chunk().ok_or_else(too_short)?, &value)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::{collection::vec, option, prelude::*};

    use super::*;
    use crate::database::index::{Batch, Index};

    const PREFIX: [u8; 6] = [0, 0, 0, 1, keys::MESSAGE, 7];
    const RECORD: [u8; 6] = [0, 0, 0, 1, keys::HEAD, 7];

    fn scanned(snapshot: &Snapshot<'_>, uids: RangeInclusive<u32>) -> Vec<(u32, usize)> {
        let mut found = Vec::new();
        scan(snapshot, &PREFIX, uids, &mut |uid, value| {
            found.push((uid.0, value.len()));
            Ok(ControlFlow::Continue(()))
        })
        .unwrap();
        found
    }

    fn key(uid: u32) -> Vec<u8> {
        [&PREFIX[..], &uid.to_be_bytes()].concat()
    }

    fn uid() -> impl Strategy<Value = u32> {
        prop_oneof![3 => 250..262u32, 1 => 70_000..70_003u32, 1 => u32::MAX - 2..=u32::MAX]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        #[test]
        fn old_and_new_snapshots_each_read_their_own_values(
            steps in vec((uid(), option::weighted(0.8, prop_oneof![0..9usize, Just(140_000)]), uid(), uid()), 30),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let index = Index::open(dir.path(), crate::DEFAULT_INDEX_CACHE).unwrap();
            let (mut model, mut states) = (BTreeMap::new(), Vec::new());
            for (uid, len, a, b) in steps {
                let value = len.map(|len| vec![0; len].into());
                index.commit(Batch(vec![(key(uid), value.clone()), (RECORD.to_vec(), value)])).unwrap();
                prop_assert_eq!(index.get(&RECORD).unwrap().map(|value| value.len()), len);
                model.remove(&uid);
                model.extend(len.map(|len| (uid, len)));
                states.push((index.snapshot(), model.clone()));
                for (snapshot, model) in states.iter().rev().take(3) {
                    let uids = a.min(b)..=a.max(b);
                    let expected: Vec<_> = model.range(uids.clone()).map(|(uid, len)| (*uid, *len)).collect();
                    prop_assert_eq!(scanned(snapshot, uids), expected);
                }
            }
        }
    }

    #[test]
    fn a_scan_of_emails_follows_changes_and_continues_after_a_full_column() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), crate::DEFAULT_INDEX_CACHE).unwrap();
        let mut prefix = keys::in_space(1, &keys::mailbox(keys::EMAIL_INDEX, crate::MailboxId(7)));
        prefix.push(crate::database::index_cache::EMAIL_TABLE);
        let (mut model, large) = (BTreeMap::new(), Some(140_000));
        for (id, len) in [(1, Some(1)), (u128::MAX, Some(2)), (1, large), (2, large), (3, Some(3)), (1, None)]
        {
            let id = id.to_be_bytes();
            let value = len.map(|len| vec![0; len].into());
            index.commit(Batch(vec![([&prefix[..], &id].concat(), value)])).unwrap();
            model.remove(&id);
            model.extend(len.map(|len| (id, len)));
            let mut found = Vec::new();
            scan_emails(&index.snapshot(), &prefix, |id, value| {
                found.push((id, value.len()));
                Ok(())
            })
            .unwrap();
            assert_eq!(found, Vec::from_iter(model.clone()));
        }
    }

    #[test]
    fn a_concurrent_reader_never_leaves_a_stale_entry() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), crate::DEFAULT_INDEX_CACHE).unwrap();
        let read =
            || (scanned(&index.snapshot(), 0..=9), index.get(&RECORD).unwrap().map(|value| value.len()));
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for len in (0..100).cycle().take(3000) {
                    let writes = [key(1), RECORD.to_vec()].map(|key| (key, Some(vec![0; len].into())));
                    index.commit(Batch(writes.into())).unwrap();
                    assert_eq!(read(), (vec![(1, len)], Some(len)));
                }
            });
            while !writer.is_finished() {
                read();
            }
        });
    }
}
