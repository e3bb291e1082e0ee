//! A log that has lost synced records is told from a torn one, reported, and continued without changing its files.

use std::{fs, path::PathBuf};

use quorumail_journal::{Journal, LossKind, OnDamage, OpenError, Options, Position, Record, StreamId};
use tempfile::TempDir;

/// Three records fit into a segment.
const SEGMENT_BYTES: u64 = 1000;

fn open(dir: &TempDir, on_damage: OnDamage) -> Result<(Journal, Vec<u8>), OpenError> {
    let (options, mut found) =
        (Options { segment_bytes: SEGMENT_BYTES, ..Options::new(dir.path()) }, Vec::new());
    let journal = Journal::open_with(options, on_damage, |_, _, head| found.push(head[0]))?;
    Ok((journal, found))
}

fn append(journal: &Journal, byte: u8) -> Position {
    let position =
        journal.append(vec![Record { stream: StreamId(1), payload: vec![vec![byte; 220].into()] }], || {});
    journal.flush();
    position[0]
}

/// The records 0 to 8 in three segments.
fn filled() -> (TempDir, Vec<Position>) {
    let dir = TempDir::new().unwrap();
    let journal = open(&dir, OnDamage::Refuse).unwrap().0;
    let positions: Vec<Position> = (0..9).map(|byte| append(&journal, byte)).collect();
    assert_eq!(positions.iter().map(|at| at.segment).collect::<Vec<_>>(), [1, 1, 1, 2, 2, 2, 3, 3, 3]);
    (dir, positions)
}

fn path(dir: &TempDir, record: Position) -> PathBuf {
    dir.path().join(format!("{:016}.seg", record.segment))
}

fn edit(dir: &TempDir, record: Position, change: impl FnOnce(&mut Vec<u8>, usize)) {
    let mut bytes = fs::read(path(dir, record)).unwrap();
    change(&mut bytes, record.offset as usize);
    fs::write(path(dir, record), bytes).unwrap();
}

type Fault = fn(&TempDir, Position);
const SHORTEN: Fault = |dir, record| edit(dir, record, |bytes, at| bytes.truncate(at));
const REMOVE: Fault = |dir, record| fs::remove_file(path(dir, record)).unwrap();
const CORRUPT: Fault = |dir, record| edit(dir, record, |bytes, at| bytes[at + 40] ^= 1);
const ZERO: Fault = |dir, record| edit(dir, record, |bytes, _| bytes.fill(0));

#[test]
fn the_log_continues_before_its_first_lost_record_and_reuses_no_position() {
    for (fault, record, kind, may_refuse) in [
        (SHORTEN, 7, LossKind::Short, false),
        (REMOVE, 6, LossKind::Missing, false),
        (CORRUPT, 6, LossKind::Damaged, true),
        (SHORTEN, 4, LossKind::Damaged, true),
        (REMOVE, 3, LossKind::Missing, true),
        (ZERO, 3, LossKind::Damaged, true),
    ] {
        let (dir, positions) = filled();
        fault(&dir, positions[record]);
        if may_refuse {
            assert!(open(&dir, OnDamage::Refuse).is_err(), "{kind:?} at {record}");
        }
        let mut expected: Vec<u8> = (0..record as u8).collect();

        for next in [20, 21] {
            let on_damage = if may_refuse { OnDamage::Truncate } else { OnDamage::Refuse };
            let (journal, found) = open(&dir, on_damage).unwrap();

            assert_eq!(found, expected, "{kind:?} at {record}");
            assert_eq!(journal.losses().iter().map(|loss| loss.kind).collect::<Vec<_>>(), [kind]);
            assert_eq!(journal.lost_from(), Some(positions[record].segment));
            assert_eq!(append(&journal, next).segment, 4);
            assert!(record > 5 || journal.read(positions[8]).unwrap()[0] == 8, "later bodies stay readable");
            expected.push(next);
        }
    }
}

#[test]
fn a_torn_write_is_no_loss_and_neither_is_a_short_file_without_a_reservation() {
    let (dir, positions) = filled();
    edit(&dir, positions[8], |bytes, at| bytes[at + 100..].fill(0));
    for _ in 0..2 {
        let (journal, found) = open(&dir, OnDamage::Truncate).unwrap();
        assert_eq!((found.len(), journal.lost_from()), (8, None));
    }

    fs::remove_file(dir.path().join("reserved.note")).unwrap();
    SHORTEN(&dir, positions[7]);
    let (journal, found) = open(&dir, OnDamage::Truncate).unwrap();
    assert_eq!((found.len(), journal.lost_from()), (7, None));
}

#[test]
fn a_corrupt_record_behind_a_side_index_ends_the_log_once_a_reader_has_needed_it() {
    let (dir, positions) = filled();
    CORRUPT(&dir, positions[1]);
    let (journal, found) = open(&dir, OnDamage::Truncate).unwrap();
    assert_eq!(found.len(), 9);

    journal.record_damage(positions[1]).unwrap();
    drop(journal);

    assert_eq!(open(&dir, OnDamage::Refuse).unwrap().1.len(), 9);
    assert_eq!(open(&dir, OnDamage::Truncate).unwrap().1, [0]);
}

#[test]
fn a_second_loss_has_a_later_segment_and_both_end_with_the_floor() {
    let (dir, positions) = filled();
    SHORTEN(&dir, positions[8]);
    let journal = open(&dir, OnDamage::Truncate).unwrap().0;
    let second = [20, 21].map(|byte| append(&journal, byte))[1];
    drop(journal);
    SHORTEN(&dir, second);

    let (journal, found) = open(&dir, OnDamage::Truncate).unwrap();

    assert_eq!(found, [0, 1, 2, 3, 4, 5, 6, 7, 20]);
    assert_eq!(journal.losses().iter().map(|loss| loss.resumes_at).collect::<Vec<_>>(), [4, 5]);
    journal.set_floor(5).unwrap();
    drop(journal);
    assert_eq!(open(&dir, OnDamage::Truncate).unwrap().0.lost_from(), None);
}
