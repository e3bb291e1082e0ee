//! The records of support desks: commits are atomic and conditional, pages are bounded, and spaces are separate.

use bytes::Bytes;
use quorumail_store::*;

use crate::{levels::in_memory, world::*};

const DESK: &str = "support@a.org";

fn put(key: &str, value: &str) -> RecordWrite {
    RecordWrite { key: key.to_owned(), value: Some(Bytes::from(value.to_owned())), version: 0 }
}

fn delete(key: &str) -> RecordWrite {
    RecordWrite { key: key.to_owned(), value: None, version: 0 }
}

fn commit(space: &str, conditions: &[(&str, u64)], writes: Vec<RecordWrite>) -> Op {
    let condition = |&(key, version): &(&str, u64)| RecordCondition { key: key.to_owned(), version };
    let conditions = conditions.iter().map(condition).collect();
    Op::CommitRecords(RecordCommit { space: space.to_owned(), conditions, writes })
}

fn read(node: &Node, query: RecordQuery) -> RecordPage {
    let query = Query::Records { space: DESK.to_owned(), query };
    let reply = Reply::decode(&node.store.query_bytes(GROUP, query.encode())).unwrap();
    let Reply::Records(page) = reply else { panic!("{reply:?}") };
    page
}

fn get(node: &Node, key: &str) -> Option<StoredRecord> {
    read(node, RecordQuery::Get(vec![key.to_owned()])).records.pop()
}

/// The keys, and whether there are more.
fn scan(node: &Node, prefix: &str, after: Option<&str>, limit: u32, reverse: bool) -> (String, bool) {
    let query =
        RecordQuery::Scan { prefix: prefix.to_owned(), after: after.map(str::to_owned), limit, reverse };
    let page = read(node, query);
    (page.records.iter().map(|record| record.key.as_str()).collect::<Vec<_>>().join(" "), page.more)
}

#[test]
fn a_commit_whose_condition_fails_writes_nothing() {
    let mut node = in_memory();
    assert_eq!(get(&node, "a"), None);
    node.run(commit(DESK, &[("a", 0)], vec![put("a", "1"), put("b", "")])).unwrap();
    let first = get(&node, "a").unwrap();
    for stale in [0, first.version + 1] {
        let refused = node.run(commit(DESK, &[("c", 0), ("a", stale)], vec![put("c", "3"), delete("b")]));
        assert_eq!(refused, Err(Refusal::Conflict("a".to_owned())));
    }
    assert_eq!(scan(&node, "", None, 9, false).0, "a b");
    node.run(commit(DESK, &[("a", first.version)], vec![put("a", "2"), delete("b")])).unwrap();
    assert_eq!((get(&node, "a").unwrap().value, get(&node, "b")), (Bytes::from("2"), None));
}

#[test]
fn a_repeated_commit_succeeds_again_and_changes_nothing() {
    let mut node = in_memory();
    let op = commit(DESK, &[("a", 0)], vec![put("a", "1")]);
    let command = Command { id: CommandId(1 << 100), at: Timestamp(5), op, body: Bytes::new() };
    node.propose(GROUP, command.clone()).unwrap();
    node.run(commit(DESK, &[], vec![put("a", "2")])).unwrap();
    // Another node proposes it, with its own clock.
    assert_eq!(node.propose(GROUP, Command { at: Timestamp(6), ..command }), Ok(Applied::Done));
    assert_eq!(get(&node, "a").unwrap().value, "2");
}

#[test]
fn versions_grow_across_deletions_restored_records_and_a_clock_that_goes_back() {
    let mut node = in_memory();
    node.run_at(GROUP, 7, commit(DESK, &[], vec![put("a", "1")]), b"").unwrap();
    assert_eq!(get(&node, "a").unwrap().version, 7000);
    node.run_at(GROUP, 3, commit(DESK, &[], vec![delete("a")]), b"").unwrap();
    node.run_at(GROUP, 3, commit(DESK, &[], vec![put("a", "1")]), b"").unwrap();
    assert_eq!(get(&node, "a").unwrap().version, 7002);
    let restored =
        [("old", 5), ("ahead", 9000)].map(|(key, version)| RecordWrite { version, ..put(key, "r") });
    node.run_at(GROUP, 3, commit(DESK, &[], restored.to_vec()), b"").unwrap();
    node.run_at(GROUP, 3, commit(DESK, &[], vec![put("a", "2")]), b"").unwrap();
    assert_eq!(["old", "a"].map(|key| get(&node, key).unwrap().version), [5, 9001]);
    assert_eq!(node.store.record_spaces(GROUP).unwrap(), [(DESK.to_owned(), 9001)]);
}

#[test]
fn scans_page_in_both_directions_within_their_prefix_and_space_also_after_a_snapshot() {
    let mut node = in_memory();
    let writes = ["s", "t/1", "t/2", "t/20", "t/3", "t0"].map(|key| put(key, "x"));
    node.run(commit(DESK, &[], writes.to_vec())).unwrap();
    for other in ["support@a.or", "support@a.org.uk"] {
        node.run(commit(other, &[], vec![put("t/9", "x"), put("gt/9", "x")])).unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let on_disk = Node::open(dir.path());
    transfer(&node.store, &on_disk.store, GROUP);
    for node in [&node, &on_disk] {
        for (after, limit, reverse, keys, more) in [
            (None, 2, false, "t/1 t/2", true),
            (Some("t/2"), 2, false, "t/20 t/3", false),
            (Some("a"), 1, false, "t/1", true),
            (Some("z"), 9, false, "", false),
            (None, 2, true, "t/3 t/20", true),
            (Some("t/20"), 2, true, "t/2 t/1", false),
            (Some("z"), 1, true, "t/3", true),
            (Some("a"), 9, true, "", false),
        ] {
            assert_eq!(
                scan(node, "t/", after, limit, reverse),
                (keys.to_owned(), more),
                "{after:?} {reverse}"
            );
        }
        assert_eq!(
            ["", "t/", "u"].map(|prefix| read(node, RecordQuery::Count(prefix.into())).count),
            [6, 4, 0]
        );
    }
}

#[test]
fn pages_are_bounded_in_count_and_bytes() {
    let mut node = in_memory();
    node.run(commit(DESK, &[], (0..1500).map(|n| put(&format!("s/{n}"), "")).collect())).unwrap();
    let (keys, more) = scan(&node, "s/", None, u32::MAX, false);
    assert_eq!((keys.split(' ').count(), more), (MAX_PAGE_RECORDS, true));
    let keys: Vec<String> = (0..6).map(|n| format!("l/{n}")).collect();
    let large = "x".repeat(MAX_RECORD_BYTES);
    node.run(commit(DESK, &[], keys.iter().map(|key| put(key, &large)).collect())).unwrap();
    assert_eq!(scan(&node, "l/", None, 9, false), (keys[..4].join(" "), true));
    let page = read(&node, RecordQuery::Get([vec!["absent".to_owned()], keys].concat()));
    assert_eq!((page.count, page.records.len()), (5, 4));
}

#[test]
fn a_commit_beyond_the_limits_is_refused() {
    let mut node = in_memory();
    let large = "x".repeat(MAX_RECORD_BYTES);
    for (space, writes) in [
        ("a\0b", vec![]),
        (DESK, vec![put("", "")]),
        (DESK, vec![put(&"k".repeat(MAX_RECORD_KEY_BYTES + 1), "")]),
        (DESK, vec![put("k", &format!("{large}x"))]),
        (DESK, vec![put("k", ""); MAX_COMMIT_WRITES]),
        (DESK, vec![put("k", &large); MAX_COMMIT_BYTES / MAX_RECORD_BYTES]),
    ] {
        let outcome = node.run(commit(space, &[], [vec![put("good", "")], writes].concat()));
        assert!(matches!(outcome, Err(Refusal::Invalid(_))), "{outcome:?}");
    }
    assert_eq!(get(&node, "good"), None);
}

#[test]
fn a_commit_survives_the_tagged_encoding() {
    let writes = vec![put("a", ""), delete("b"), RecordWrite { version: 7, ..put("c", "1") }];
    let op = commit(DESK, &[("a", 0), ("b", 3)], writes);
    let command = Command { id: CommandId(1), at: Timestamp(2), op, body: Bytes::new() };
    assert_eq!(Command::decode(&command.encode_at(TAGGED_LEVEL)).unwrap(), command);
}
