//! Compression changes what a replica stores, and nothing that clients see or replicas compare.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_store::*;

use crate::{
    compaction::{EVERYTHING, NO_LOG, all_bodies, compact_all, compactor},
    levels::{commit, in_memory},
    world::*,
};

/// The message in each [`replica`].
const BODY: BodyId = BodyId(1);
/// The start of a zstd frame. RFC 8878 3.1.1.
const FRAME_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";
const LEN: usize = 400_000;

/// Seven frames that shrink to about half.
fn message() -> Bytes {
    let mut state = 1_u64;
    let letter = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        b'a' + (state >> 60) as u8
    };
    std::iter::repeat_with(letter).take(LEN).collect()
}

fn proposal(id: u128, operation: Operation, body: Bytes) -> Proposal {
    Proposal::new(CommandId(id), Timestamp(1), operation, body)
}

fn delivery() -> Proposal {
    proposal(1, append("INBOX", &[], NO_QUOTA).into(), message())
}

fn replica(command: Option<Bytes>) -> Node {
    let mut node = in_memory();
    commit(&mut node, GROUP, COMPRESSION_LEVEL, command.unwrap()).unwrap().unwrap();
    node
}

fn compressed_replica() -> Node {
    replica(delivery().encode_compressed(COMPRESSION_LEVEL))
}

fn place(node: &Node) -> BodyRef {
    node.store.place_of(GROUP, BODY).unwrap().unwrap()
}

fn read(node: &Node, range: std::ops::Range<u32>) -> BodyReply {
    BodyReply::decode(&node.store.query_bytes(GROUP, BodyQuery::Read(BODY, range).encode())).unwrap()
}

fn assert_holds_it_compressed(node: &Node) {
    assert!(place(node).is_compressed() && (place(node).record.len as usize) < LEN * 2 / 3);
    assert!(all_bodies(&node.store).into_values().eq([message()]));
    assert_eq!(node.store.check_body(GROUP, BODY).unwrap(), BodyCheck::Intact);
    node.store.audit(GROUP).unwrap();
}

#[test]
fn a_compressed_message_has_the_state_the_size_and_the_bytes_of_a_plain_one() {
    let (node, plain) = (compressed_replica(), replica(delivery().encode_at(COMPRESSION_LEVEL)));
    assert_holds_it_compressed(&node);
    assert!(!place(&plain).is_compressed());
    assert_eq!(node.store.fingerprint(GROUP).unwrap(), plain.store.fingerprint(GROUP).unwrap());
    assert_eq!((node.usage().bytes, place(&node).len as usize), (LEN as u64, LEN));
    assert_eq!(node.store.body(GROUP, BODY).unwrap(), Some(message()));
    for range in [0..100, 65_000..66_000, 1..399_999, 399_000..500_000] {
        let expected = message().slice(range.start as usize..LEN.min(range.end as usize));
        assert_eq!(read(&node, range), BodyReply::Range(expected));
    }
}

#[test]
fn snapshots_and_compaction_copy_it_as_it_is_stored() {
    let (mut node, to) = (compressed_replica(), in_memory());
    assert!(node.store.snapshot(GROUP).unwrap().next_chunk().unwrap().unwrap().len() < LEN * 2 / 3);
    transfer(&node.store, &to.store, GROUP);
    assert_holds_it_compressed(&to);
    assert_eq!(to.store.fingerprint(GROUP).unwrap(), node.store.fingerprint(GROUP).unwrap());

    // A dead record beside it makes the segment worth compacting.
    let dead = proposal(2, Op::OpenMailbox(MAILBOX).into(), message()).encode_at(COMPRESSION_LEVEL);
    commit(&mut node, GROUP, COMPRESSION_LEVEL, dead.unwrap()).unwrap().unwrap();
    node.bodies.set_floor(NO_LOG);
    let moved = compact_all(&mut compactor(&node, EVERYTHING));
    assert_eq!((moved.moved_bodies, moved.moved_bytes), (1, u64::from(place(&to).record.len)));
    assert_holds_it_compressed(&node);
}

/// Repairs a store with the right bytes.
struct Intact(Store);

impl Repair for Intact {
    fn body(&self, lost: LostBody) -> Result<Bytes, String> {
        self.0.restore(&lost, message()).map_err(|error| error.to_string())?;
        Ok(message())
    }
}

#[test]
fn a_damaged_frame_fails_only_the_reads_that_need_it_and_is_repaired() {
    let node = compressed_replica();
    node.bodies.swap(FRAME_MAGIC, b"????");
    assert!(matches!(read(&node, 0..10), BodyReply::Unreadable(_)));
    assert_eq!(read(&node, 70_000..70_010), BodyReply::Range(message().slice(70_000..70_010)));
    assert!(node.store.snapshot(GROUP).unwrap().next_chunk().is_err());
    assert_eq!(node.store.check_body(GROUP, BODY).unwrap(), BodyCheck::Bad);

    node.store.repair_with(Arc::new(Intact(node.store.clone())));
    assert_eq!(read(&node, 0..10), BodyReply::Range(message().slice(..10)));
    assert_holds_it_compressed(&node);
}

#[test]
fn a_command_with_a_damaged_frame_is_refused() {
    let mut command = delivery().encode_compressed(COMPRESSION_LEVEL).unwrap().to_vec();
    *command.last_mut().unwrap() ^= 1;
    let outcome = commit(&mut in_memory(), GROUP, COMPRESSION_LEVEL, command.into()).unwrap();
    assert!(matches!(outcome, Err(Refusal::Invalid(_))), "{outcome:?}");
}

#[test]
fn mail_that_comes_back_from_the_base_is_compressed_only_at_its_level() {
    for level in [ACCOUNTS_LEVEL, COMPRESSION_LEVEL] {
        let mut node = in_memory();
        let (repository, backup) = ("repository".to_owned(), "first".to_owned());
        let set_base = Operation::SetBase { repository, backup, index: 1, at: Timestamp(1) };
        for command in [delivery(), proposal(2, set_base, Bytes::new())] {
            commit(&mut node, GROUP, level, command.encode_compressed(level).unwrap()).unwrap().unwrap();
        }
        let base = node.store.base(GROUP).unwrap().unwrap();
        let dropped = node.store.drop_verified(GROUP, &base, vec![(BODY, Ok(message()))]).unwrap();
        assert_eq!(dropped.bytes, LEN as u64);

        node.store.keep_remote(GROUP, vec![(BODY, message())]).unwrap();
        assert_eq!(place(&node).is_compressed(), level == COMPRESSION_LEVEL);
        assert_eq!(node.store.body(GROUP, BODY).unwrap(), Some(message()));
    }
}

#[test]
fn a_standby_keeps_archived_commands_compressed() {
    let (standby, command) = (in_memory(), delivery().encode_compressed(COMPRESSION_LEVEL).unwrap());
    standby.store.replay(GROUP, COMPRESSION_LEVEL, vec![(BODY.0, command)], &1_u64.to_be_bytes()).unwrap();
    assert_holds_it_compressed(&standby);
}
