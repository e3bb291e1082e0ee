//! When a batch waits for more records, and when it does not.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use quorumail_journal::{FsDisk, Journal, Options, Pump, Record, StreamId};
use tempfile::TempDir;

fn records(count: usize) -> Vec<Record> {
    (0..count).map(|_| Record { stream: StreamId(1), payload: vec![Bytes::from_static(b"entry")] }).collect()
}

fn options(dir: &TempDir) -> Options {
    Options { segment_bytes: 1 << 20, ..Options::new(dir.path()) }
}

/// A journal whose last batch had so many awaited records.
fn after_batch_of(count: usize, dir: &TempDir) -> (Journal, Pump) {
    let disk = Arc::new(FsDisk::open(dir.path()).unwrap());
    let (journal, mut pump) = Journal::open_on(disk, &options(dir), |_, _, _| {}).unwrap();
    journal.append(records(count), || {});
    assert!(pump.step().unwrap());
    (journal, pump)
}

#[test]
fn lone_appends_never_wait_whatever_unsynced_records_accompany_them() {
    let dir = TempDir::new().unwrap();
    let (journal, mut pump) = after_batch_of(1, &dir);
    for _ in 0..3 {
        journal.append_unsynced(records(5));
        assert_eq!(pump.batch_delay(), Duration::ZERO);
        journal.append(records(1), || {});
        assert_eq!(pump.batch_delay(), Duration::ZERO);
        pump.step().unwrap();
    }
}

#[test]
fn a_batch_waits_until_it_is_as_large_as_the_previous_one() {
    let dir = TempDir::new().unwrap();
    let (journal, pump) = after_batch_of(4, &dir);
    for _ in 0..4 {
        assert!(pump.batch_delay() > Duration::ZERO);
        journal.append(records(1), || {});
    }
    assert_eq!(pump.batch_delay(), Duration::ZERO);
}

#[test]
fn the_wait_is_bounded_and_ends_with_the_load() {
    let dir = TempDir::new().unwrap();
    let (journal, mut pump) = after_batch_of(1000, &dir);
    journal.append(records(1), || {});
    assert!((Duration::from_millis(1)..=Duration::from_millis(11)).contains(&pump.batch_delay()));

    pump.step().unwrap();

    journal.append(records(1), || {});
    assert_eq!(pump.batch_delay(), Duration::ZERO);
}

#[test]
fn the_writer_syncs_a_batch_that_never_reaches_its_target() {
    let dir = TempDir::new().unwrap();
    let journal = Journal::open(options(&dir), |_, _, _| {}).unwrap();
    for count in [16, 1, 8, 0, 2, 1] {
        let (done, synced) = mpsc::channel();
        journal.append(records(count), move || done.send(()).unwrap());
        synced.recv_timeout(Duration::from_secs(30)).unwrap();
    }
    assert_eq!(journal.stats().appended_records, 28);
}
