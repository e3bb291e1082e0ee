//! Cold mail is listed and searched without its bodies, also on a refilled or recovered replica. These stores have no
//! source of remote bodies, so any read of one fails.

use std::sync::Arc;

use quorumail_store::{
    emails::{Answer, Request},
    *,
};
use quorumail_text::{Scope, TextKey};

use crate::{
    emails::{ask, track},
    levels::{commit, in_memory},
    world::*,
};

const INBOX: FolderAddress = FolderAddress { group: GROUP, mailbox: MAILBOX, folder: INBOX_NUMBER };
const KINDS: [u8; 2] = [0, 1];

/// Each kind is the whole message, in a family of its own.
struct Verbatim;

impl Digests for Verbatim {
    fn version(&self) -> u8 {
        1
    }

    fn prefix(&self, _: u8) -> Option<u32> {
        None
    }

    fn digest(&self, _: u8, octets: &[u8], _: bool) -> Option<Vec<u8>> {
        Some(octets.to_vec())
    }

    fn family(&self, kind: u8) -> u8 {
        kind
    }

    fn listing_kinds(&self) -> Vec<u8> {
        vec![0]
    }

    fn all_kinds(&self) -> Vec<u8> {
        KINDS.to_vec()
    }
}

fn message(number: u32) -> Vec<u8> {
    format!("Subject: s{number}\r\n\r\ncommon word{number}x\r\n").into_bytes()
}

fn empty_node() -> Node {
    let node = in_memory();
    node.store.digest_with(Arc::new(Verbatim));
    node
}

/// The UID and the body id of each message are its number.
fn node_with(messages: u32) -> Node {
    let mut node = empty_node();
    for number in 1..=messages {
        node.append("INBOX", &message(number));
    }
    track(&mut node);
    node
}

fn set_base(node: &mut Node) -> Base {
    let (index, at) = (node.index, Timestamp(1));
    let operation = Operation::SetBase { repository: "r".to_owned(), backup: index.to_string(), index, at };
    let proposal = Proposal::new(CommandId(u128::MAX - u128::from(index)), at, operation, Default::default());
    commit(node, GROUP, ACCOUNTS_LEVEL, proposal.encode_at(ACCOUNTS_LEVEL).unwrap()).unwrap().unwrap();
    Base::from_reply(&node.store.query_bytes(GROUP, Base::QUERY.into())).unwrap().unwrap()
}

fn index(node: &Node, scope: IndexScope) -> IndexStep {
    let mut from = FolderAddress { folder: FolderId(0), ..INBOX };
    for _ in 0..1000 {
        match node.store.index_ahead(from, scope).unwrap() {
            IndexStep::Continue(folder) => from.folder = folder,
            end => return end,
        }
    }
    panic!("indexing does not end");
}

fn local(node: &Node) -> Vec<BodyId> {
    node.store.local_bodies(GROUP, 0..=u64::MAX).unwrap().bodies
}

fn make_cold(node: &mut Node) {
    let base = set_base(node);
    assert_eq!(index(node, IndexScope::Complete(base.index)), IndexStep::Done);
    let copies = local(node).into_iter().map(|id| (id, Ok(node.store.body(GROUP, id).unwrap().unwrap())));
    assert!(node.store.drop_verified(GROUP, &base, copies.collect()).unwrap().failures.is_empty());
    assert!(local(node).is_empty());
}

fn cold_node(messages: u32) -> Node {
    let mut node = node_with(messages);
    make_cold(&mut node);
    node
}

fn assert_inbox_is_served(node: &Node, numbers: &[u32]) {
    for &number in numbers {
        let found = node.digested(INBOX_NUMBER, &[Uid(number)], Octets::Nothing, &KINDS, 1000);
        assert_eq!(found[0].as_ref().unwrap().digests, [message(number), message(number)]);
    }
    let keys = vec![TextKey::new(Scope::Body, "common")];
    let query = SearchQuery { mailbox: MAILBOX, folder: INBOX_NUMBER, keys, uids: (1..1000).collect() };
    let hits = node.store.search(GROUP, &query);
    assert!(hits.undecided.is_empty() && hits.remaining.is_empty());
    assert_eq!(hits.matching[0].iter().collect::<Vec<_>>(), numbers);
    let (_, Answer::Counts(counts)) = ask(node, &None, Request::Counts).unwrap() else { panic!("no counts") };
    assert_eq!(counts[&INBOX_NUMBER].emails as usize, numbers.len());
}

fn derived(node: &Node) -> Vec<DerivedRecord> {
    let mut reader = node.store.backup(GROUP).unwrap();
    std::iter::from_fn(|| reader.next_derived().unwrap()).collect()
}

/// A replica with only the replicated state.
fn recovered(from: &Node) -> Node {
    let (node, mut reader) = (empty_node(), from.store.backup(GROUP).unwrap());
    let mut loader = node.store.load(GROUP);
    while let Some(pair) = reader.next_pair().unwrap() {
        match pair.kind {
            PairKind::Body(..) => loader.put_remote(&pair.key, &pair.value).unwrap(),
            _ => loader.put(&pair.key, &pair.value).unwrap(),
        }
    }
    loader.finish(reader.position()).unwrap();
    node
}

fn import(node: &Node, records: &[DerivedRecord]) -> DerivedImport {
    let mut import = node.store.import_derived(GROUP).unwrap().unwrap();
    for (key, value) in records {
        import.put(key, value).unwrap();
    }
    import
}

#[test]
fn indexing_ahead_changes_no_replicated_state_and_can_be_extended() {
    let mut node = node_with(150);
    let before = node.store.fingerprint(GROUP).unwrap();
    assert_eq!(index(&node, IndexScope::Listing), IndexStep::Done);
    assert_eq!(node.store.fingerprint(GROUP).unwrap(), before);
    assert!(derived(&node).is_empty(), "a group without a base exports nothing");
    make_cold(&mut node);
    assert_inbox_is_served(&node, &(1..=150).collect::<Vec<_>>());
}

#[test]
fn a_full_disk_postpones_indexing_and_a_corrupt_message_does_not() {
    let node = node_with(3);
    node.store.pause_search_indexing(true);
    assert_eq!(index(&node, IndexScope::Complete(9)), IndexStep::Postponed);
    node.store.pause_search_indexing(false);
    assert_eq!(node.bodies.rot(b"word2x"), 1);
    assert_eq!(index(&node, IndexScope::Complete(9)), IndexStep::Done);
}

#[test]
fn only_a_body_that_the_base_returns_unchanged_is_dropped() {
    let mut node = node_with(3);
    let base = set_base(&mut node);
    let copies = vec![
        (BodyId(1), Ok(message(1).into())),
        (BodyId(2), Ok(message(9).into())),
        (BodyId(3), Err("the pack is missing".to_owned())),
    ];
    let dropped = node.store.drop_verified(GROUP, &base, copies).unwrap();
    assert_eq!((dropped.bytes, dropped.failures.len()), (message(1).len() as u64, 2));
    assert_eq!(local(&node), [BodyId(2), BodyId(3)]);
    assert_eq!(node.store.local_bodies(GROUP, 0..=2).unwrap().bodies, [BodyId(2)]);
}

#[test]
fn queued_mail_is_exempt() {
    let mut node = node_with(1);
    let queued = entry(1, 1, vec![recipient("a@example.net", QueueClass::Held, 0)]);
    node.run_at(GROUP, 1, Op::Enqueue(queued), b"queued").unwrap();
    assert!(node.store.undelivered_bodies(GROUP).unwrap().into_iter().eq([BodyId(node.index)]));
}

#[test]
fn cold_mail_stays_indexed_when_its_neighbours_come_and_go() {
    let mut node = cold_node(3);
    node.append("INBOX", &message(4));
    node.append("INBOX", &message(5));
    make_cold(&mut node);
    node.run(copy(INBOX_NUMBER, &[Uid(1), Uid(2)], "Archive", true, NO_QUOTA)).unwrap();
    while node.store.maintain_search_index(INBOX).unwrap() {}
    assert_inbox_is_served(&node, &[3, 4, 5]);
    let moved = node.digested(node.folder("Archive").unwrap().id, &[Uid(2)], Octets::Nothing, &KINDS, 1000);
    assert_eq!(moved[0].as_ref().unwrap().digests, [message(2), message(2)]);
}

#[test]
fn a_snapshot_brings_the_indexes_while_the_indexer_runs() {
    let (from, to) = (cold_node(3), empty_node());
    import(&from, &[]).finish().unwrap();
    // The second snapshot finds the segments of the first.
    for _ in 0..2 {
        let (mut reader, mut writer) =
            (from.store.snapshot(GROUP).unwrap(), to.store.install(GROUP).unwrap());
        while let Some(chunk) = reader.next_chunk().unwrap() {
            writer.write(chunk).unwrap();
            while to.store.maintain_search_index(INBOX).unwrap() {}
        }
        writer.finish(reader.position()).unwrap();
        assert_inbox_is_served(&to, &[1, 2, 3]);
    }
    assert_eq!(to.store.fingerprint(GROUP).unwrap(), from.store.fingerprint(GROUP).unwrap());
    assert!(!to.store.lacks_derived(GROUP).unwrap());
    assert_eq!(index(&to, IndexScope::Complete(u64::MAX)), IndexStep::Done);
}

#[test]
fn an_import_into_a_newer_state_can_be_interrupted_anywhere() {
    let mut from = cold_node(3);
    let records = derived(&from);
    from.run(copy(INBOX_NUMBER, &[Uid(2)], "Archive", true, NO_QUOTA)).unwrap();
    for end in 0..records.len() {
        let node = recovered(&from);
        import(&node, &records[..end]).skip().unwrap();
        assert!(node.store.lacks_derived(GROUP).unwrap());
        import(&node, &records).finish().unwrap();
        assert!(!node.store.lacks_derived(GROUP).unwrap());
        assert_inbox_is_served(&node, &[1, 3]);
    }
}

#[test]
fn a_purged_mailbox_is_neither_exported_nor_imported() {
    let mut node = cold_node(3);
    let records = derived(&node);
    while node.run(Op::PurgeMailbox(MAILBOX)).unwrap() == Applied::More {}
    assert!(derived(&node).is_empty());
    let other = recovered(&node);
    import(&other, &records).finish().unwrap();
    assert_eq!(other.store.next_indexed_folder(INBOX).unwrap(), None);
    assert_eq!(other.store.next_email_index((0, MailboxId(0))).unwrap(), None);
}
