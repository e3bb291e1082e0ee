//! Staged messages appear together or not at all, and their bodies are never left behind.

use bytes::Bytes;
use quorumail_store::*;

use crate::{
    compaction::{EVERYTHING, NO_LOG, all_bodies, compact_all, compactor},
    levels::{commit, in_memory},
    world::*,
};

fn run(node: &mut Node, op: Op, body: &'static [u8]) -> Outcome {
    let id = CommandId(u128::from(node.index) + 1);
    let command = Command { id, at: Timestamp(9), op, body: Bytes::from_static(body) };
    commit(node, GROUP, MAILBOX_DATA_LEVEL, command.encode_at(MAILBOX_DATA_LEVEL)).unwrap()
}

/// Stages "short" as upload 1, and "in two chunks" as upload 2.
fn stage(node: &mut Node) {
    let chunk = |upload, number| Op::Chunk { upload: UploadId(upload), number };
    run(node, chunk(1, 0), b"short").unwrap();
    run(node, chunk(3, 0), b"in two").unwrap();
    run(node, chunk(3, 1), b" chunks").unwrap();
    run(node, Op::WithUpload { upload: UploadId(3), chunks: 2, op: Box::new(chunk(2, 0)) }, b"").unwrap();
}

fn append_staged(uploads: &[u128], replaces: Option<u32>, quota: Quota) -> Op {
    let staged = |upload: &u128| StagedMessage {
        upload: UploadId(*upload),
        flags: flags(&[]),
        internal_date: Timestamp(5),
    };
    Op::AppendMessages {
        mailbox: MAILBOX,
        folder: "INBOX".to_owned(),
        messages: uploads.iter().map(staged).collect(),
        replaces: replaces.map(|uid| MessageKey { folder: INBOX_NUMBER, uid: Uid(uid) }),
        quota,
    }
}

fn messages(store: &Store) -> Vec<Bytes> {
    all_bodies(store).into_values().collect()
}

#[test]
fn staged_bodies_survive_compaction_and_a_snapshot() {
    let (mut node, mut other) = (in_memory(), in_memory());
    stage(&mut node);
    node.bodies.set_floor(NO_LOG);
    compact_all(&mut compactor(&node, EVERYTHING));
    transfer(&node.store, &other.store, GROUP);
    other.index = node.index;
    for node in [&mut node, &mut other] {
        let applied = run(node, append_staged(&[2, 1], None, NO_QUOTA), b"");
        assert!(matches!(applied, Ok(Applied::Appended { uid: Uid(1), .. })), "{applied:?}");
        assert_eq!(messages(&node.store), ["in two chunks", "short"]);
        node.store.audit(GROUP).unwrap();
    }
}

#[test]
fn a_refused_or_dropped_command_leaves_no_message_and_no_body() {
    for op in [
        append_staged(&[1, 2], None, Quota { bytes: 0, messages: 1 }),
        append_staged(&[1, 2, 9], None, NO_QUOTA),
        append_staged(&[1, 2], Some(7), NO_QUOTA),
        Op::DropUploads(vec![UploadId(1), UploadId(2)]),
    ] {
        let mut node = in_memory();
        stage(&mut node);
        let is_drop = matches!(op, Op::DropUploads(_));
        assert_eq!(run(&mut node, op, b"").is_ok(), is_drop);
        assert!(messages(&node.store).is_empty());
        assert!(node.store.backup(GROUP).unwrap().next_body().unwrap().is_none());
        node.store.audit(GROUP).unwrap();
    }
}

#[test]
fn a_mailbox_over_its_quota_can_replace_a_message_with_a_smaller_one() {
    let mut node = in_memory();
    stage(&mut node);
    run(&mut node, append_staged(&[2], None, NO_QUOTA), b"").unwrap();
    run(&mut node, append_staged(&[1], Some(1), Quota { bytes: 1, messages: 1 }), b"").unwrap();
    assert_eq!(messages(&node.store), ["short"]);
    node.store.audit(GROUP).unwrap();
}

#[test]
fn a_kept_upload_is_readable_after_compaction_and_a_snapshot_until_its_time_is_over() {
    let read = |store: &Store| {
        let ask = |query: BodyQuery| BodyReply::decode(&store.query_bytes(GROUP, query.encode())).unwrap();
        let BodyReply::Located(body) = ask(BodyQuery::LocateUpload(UploadId(2))) else { return None };
        Some(ask(BodyQuery::Read(body, 3..9)))
    };
    let (mut node, mut other) = (in_memory(), in_memory());
    stage(&mut node);
    assert_eq!(read(&node.store), None);
    let keep = |upload| Op::KeepUpload { upload: UploadId(upload), until: Timestamp(100) };
    assert_eq!(run(&mut node, keep(9), b""), Err(Refusal::Incomplete));
    run(&mut node, keep(2), b"").unwrap();
    run(&mut node, Op::DropChunks(Timestamp(100)), b"").unwrap();
    node.bodies.set_floor(NO_LOG);
    compact_all(&mut compactor(&node, EVERYTHING));
    transfer(&node.store, &other.store, GROUP);
    other.index = node.index;
    for node in [&mut node, &mut other] {
        assert_eq!(read(&node.store), Some(BodyReply::Range(Bytes::from_static(b"two ch"))));
        node.store.audit(GROUP).unwrap();
        run(node, Op::DropChunks(Timestamp(101)), b"").unwrap();
        assert_eq!(read(&node.store), None);
        assert!(node.store.backup(GROUP).unwrap().next_body().unwrap().is_none());
        node.store.audit(GROUP).unwrap();
    }
}
