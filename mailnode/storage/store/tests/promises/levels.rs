//! Commands and directory records mean the same in both encodings, and the level of a command selects the encoding.

use std::sync::Arc;

use bytes::Bytes;
use proptest::{prelude::*, sample::Index};
use quorumail_store::*;

use crate::{
    determinism::{directory, directory_op, log, partition_op},
    formats::every_kind,
    lists::record,
    world::*,
};

/// First byte of the key of a record with tagged fields.
pub const TAGGED_KEY: u8 = 27;
/// First byte of the key of a slot in the ring of remembered commands.
const SLOT_KEY: u8 = 2;
/// First bytes of the keys of a domain, a mailbox, DKIM keys, a list, a forwarding and a retired list.
const RECORD_KINDS: [u8; 6] = [11, 14, 18, 19, 24, 26];

pub fn in_memory() -> Node {
    Node::open_on(&MemoryIndex::default(), Arc::default())
}

/// Applies encoded bytes as the next log entry, committed at `level`.
pub fn commit(node: &mut Node, group: u32, level: u32, command: Bytes) -> Result<Outcome, StoreError> {
    node.index += 1;
    let record = node.bodies.record(group, node.index, command.clone());
    let command = LogCommand { index: node.index, command, record, offset: 0 };
    let outcomes = node.store.apply_at_levels(group, vec![(level, command)], &node.index.to_be_bytes())?;
    Ok(decode_outcome(&outcomes[0]).unwrap())
}

/// Proposes and commits a directory operation at `level`.
pub fn run(node: &mut Node, level: u32, op: Op) {
    let command = Command { id: CommandId(node.index.into()), at: Timestamp(1), op, body: Bytes::new() };
    commit(node, 0, level, command.encode_at(level)).unwrap().unwrap();
}

pub fn directory_pairs(store: &Store) -> Vec<StatePair> {
    let mut reader = store.backup(0).unwrap();
    std::iter::from_fn(|| reader.next_pair().unwrap()).collect()
}

/// The kinds of the records that are stored with positional fields, and of those with tagged fields.
fn stored_kinds(store: &Store) -> (Vec<u8>, Vec<u8>) {
    let pairs = directory_pairs(store);
    let positional = pairs.iter().map(|pair| pair.key[0]).filter(|kind| RECORD_KINDS.contains(kind));
    let tagged = pairs.iter().filter(|pair| pair.key[0] == TAGGED_KEY).map(|pair| pair.key[1]);
    (positional.collect(), tagged.collect())
}

fn command(op: Op, body: &'static [u8]) -> Command {
    Command { id: CommandId(1 << 90), at: Timestamp(1_700_000_000_000), op, body: body.into() }
}

/// A directory with one record of each kind, all written at `level`.
fn one_of_each_record(level: u32) -> Node {
    let mut node = in_memory();
    for (op, _) in every_kind() {
        if matches!(op, Op::PutSigningDomain { .. } | Op::PutForwardingMailbox { .. }) {
            run(&mut node, level, op);
        }
    }
    for name in ["news@example.org", "old@example.org"] {
        let record = record(name, &["b@x.org", "a@x.org"]);
        run(&mut node, level, Op::PutArchivedList { record, partitions: 4, archive: true });
    }
    run(&mut node, level, Op::RetireList { address: address("old@example.org"), purge_at: Timestamp(9) });
    node
}

fn hash_of_records(store: &Store) -> String {
    let mut hasher = blake3::Hasher::new();
    for StatePair { key, value, .. } in directory_pairs(store) {
        hasher.update(&key).update(&value);
    }
    hasher.finalize().to_hex().to_string()
}

#[test]
fn every_command_survives_a_round_trip_at_every_level() {
    let expunge = |uids| Op::Expunge { mailbox: MailboxId(0), folder: FolderId(0), uids };
    let zero_or_absent = [
        expunge(None),
        expunge(Some(Vec::new())),
        expunge(Some(vec![Uid(0), Uid(u32::MAX)])),
        Op::ExpectAccounts(None),
        Op::ExpectAccounts(Some(Timestamp(0))),
        Op::DropChunks(Timestamp(i64::MIN)),
        Op::DropChunks(Timestamp(i64::MAX)),
        Op::Chunk { upload: UploadId(0), number: 0 },
        Op::CreateFolder { mailbox: MAILBOX, folder: String::new(), special_use: Some(SpecialUse::Archive) },
        Op::ChangeSubscriber { list: ListId(0), address: address("a@x.org"), change: SubscriberChange::Ask },
        Op::ExpandPost {
            list: ListId(1),
            post: QueueId(u128::MAX),
            after: Some(String::new()),
            entries: Vec::new(),
            next: None,
        },
        append(&"long name ".repeat(2000), &[""], NO_QUOTA),
    ];
    for (op, body) in every_kind().into_iter().chain(zero_or_absent.map(|op| (op, &b""[..]))) {
        let command = command(op, body);
        for level in KNOWN_LEVELS {
            let bytes = command.encode_at(level);
            assert_eq!(bytes == command.encode(), level < TAGGED_LEVEL, "{command:?}");
            let decoded = Command::decode(&bytes).unwrap();
            assert_eq!(decoded, command);
            let is_slice = decoded.body.as_ptr_range().end == bytes.as_ptr_range().end;
            assert!(body.is_empty() || is_slice, "the body was copied");
        }
    }
}

/// A new field leaves these bytes unchanged while it is unset. Never update the hash.
#[test]
fn every_tagged_command_keeps_its_bytes() {
    let delivery = command(append("INBOX", &[], NO_QUOTA), b"body").encode_at(TAGGED_LEVEL);
    let expected = [
        &b"\x10\x28\0\0\0"[..],
        b"\x0a\x10\0\0\0\0\x04\0\0\0\0\0\0\0\0\0\0\0",
        b"\x10\x80\xa0\xab\xfe\xf9\x62",
        b"\x1a\x0d\x42\x0b\x08\x07\x12\x05INBOX\x20\x0a",
        b"body",
    ];
    assert_eq!(delivery, expected.concat());
    let mut hasher = blake3::Hasher::new();
    // The operations that level 3 started with.
    for (op, body) in every_kind().into_iter().take(43) {
        hasher.update(&command(op, body).encode_at(TAGGED_LEVEL));
    }
    assert_eq!(
        hasher.finalize().to_hex().as_str(),
        "9940272c6285c81fa7670e93883a76d029f4c29e8b961c2f881e662cd20f6282"
    );
}

/// A new field leaves these bytes unchanged while it is unset. Never update the hashes.
#[test]
fn every_record_keeps_its_bytes_and_its_meaning_at_both_levels() {
    let (positional, tagged) = (one_of_each_record(2), one_of_each_record(TAGGED_LEVEL));
    assert_eq!(stored_kinds(&positional.store), (RECORD_KINDS.to_vec(), Vec::new()));
    assert_eq!(stored_kinds(&tagged.store), (Vec::new(), RECORD_KINDS.to_vec()));
    let contents = |store: &Store| {
        let directory = store.directory();
        let alice = directory.login(&address("alice@example.org")).unwrap();
        let keys = directory.dkim_keys(alice.address.domain()).unwrap();
        let lists = (directory.archived_lists(), directory.deleted_lists());
        (directory.domains(), keys, directory.forwarding(alice.id).unwrap(), alice, lists)
    };
    for node in [&positional, &tagged] {
        // Installing a snapshot decodes every record.
        let copy = in_memory();
        transfer(&node.store, &copy.store, 0);
        assert_eq!(contents(&copy.store), contents(&positional.store));
    }
    assert_eq!(
        [hash_of_records(&positional.store), hash_of_records(&tagged.store)],
        [
            "2a5e9f4700b4452c9db7eccdd369945b0420870a72926fe2bb47d7a9213e3c24",
            "b65b86a13b1a7e42e8002b74173daab4b067db5809ec488040ea16052fad9436"
        ]
    );
}

#[test]
fn a_record_is_converted_when_it_is_next_written() {
    let mut node = one_of_each_record(2);
    run(&mut node, TAGGED_LEVEL, mailbox("alice@example.org", &["a@example.org"]));
    run(&mut node, TAGGED_LEVEL, Op::PutList { record: record("old@example.org", &[]), partitions: 4 });
    assert_eq!(stored_kinds(&node.store), (vec![11, 18, 19], vec![14, 19]));
    let directory = node.store.directory();
    assert_eq!(directory.owner(&address("a@example.org")).unwrap().id, MailboxId(1));
    assert_eq!(directory.list_named(&address("old@example.org")).unwrap().id, ListId(3));
}

#[test]
fn each_command_of_a_batch_is_applied_at_its_own_level() {
    let node = in_memory();
    let put = |index: u64, name| {
        let command = Command { id: CommandId(index.into()), ..command(domain(name, &[], None), b"") };
        node.log(0, index, &command)
    };
    let batch = vec![(2, put(1, "z.org")), (TAGGED_LEVEL, put(3, "a.org"))];
    node.store.apply_at_levels(0, batch, b"3").unwrap();
    assert_eq!(stored_kinds(&node.store), (vec![11], vec![11]));
    let mut names = Vec::new();
    let mut visit = |record: DomainRecord| {
        names.push(record.domain.to_string());
        Ok(std::ops::ControlFlow::Continue(()))
    };
    node.store.export(0).unwrap().unwrap().domains(&mut visit).unwrap();
    assert_eq!(names, ["a.org", "z.org"]);
}

/// Applies a log at level 2 throughout, and again with the level raised midway and proposers that follow later.
fn check_raised_level(group: u32, log: &[(u64, Command)], raised: Index, followed: Index) {
    let raised = raised.index(log.len());
    let followed = raised + followed.index(log.len() - raised);
    let level = |from: usize, at: usize| if at < from { 2 } else { TAGGED_LEVEL };
    let (mut positional, mut prompt, mut late) = (in_memory(), in_memory(), in_memory());
    for (at, (_, command)) in log.iter().enumerate() {
        let expected = commit(&mut positional, group, 2, command.encode()).unwrap();
        for (node, from) in [(&mut prompt, raised), (&mut late, followed)] {
            let bytes = command.encode_at(level(from, at));
            assert_eq!(commit(node, group, level(raised, at), bytes).unwrap(), expected);
        }
    }
    assert_eq!(prompt.store.fingerprint(group).unwrap(), late.store.fingerprint(group).unwrap());
    let installed = in_memory();
    transfer(&late.store, &installed.store, group);
    installed.store.audit(group).unwrap();
    assert_eq!(directory(&late.store), directory(&positional.store));
    assert_eq!(directory(&installed.store), directory(&positional.store));
    if group != 0 {
        assert_equal_but_for_suffixes(&late.store, &positional.store, group, log);
    }
}

/// The value of a message may end with the time of one of the commands, and the slot of a remembered command with that
/// command's mailbox; all else is the same byte for byte.
fn assert_equal_but_for_suffixes(raised: &Store, positional: &Store, group: u32, log: &[(u64, Command)]) {
    let dates: Vec<_> = log.iter().map(|(_, command)| legacy::encode(&command.at)).collect();
    let (mut raised, mut positional) = (raised.backup(group).unwrap(), positional.backup(group).unwrap());
    while let Some(expected) = positional.next_pair().unwrap() {
        let mut found = raised.next_pair().unwrap().unwrap();
        if found.kind == PairKind::Message && found.value.len() > expected.value.len() {
            assert!(dates.contains(&found.value.split_off(expected.value.len())));
        }
        if found.key[0] == SLOT_KEY && found.value.len() > expected.value.len() {
            let suffix = found.value.split_off(expected.value.len());
            let mut commands =
                log.iter().filter(|(_, command)| found.value.ends_with(&command.id.0.to_be_bytes()));
            assert!(
                commands
                    .any(|(_, command)| command.op.mailbox().is_some_and(|id| suffix == id.0.to_be_bytes()))
            );
        }
        assert_eq!(found, expected);
    }
    assert_eq!(raised.next_pair().unwrap(), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn raising_the_level_changes_nothing_in_the_directory(
        log in log(directory_op()), raised in any::<Index>(), followed in any::<Index>()
    ) {
        check_raised_level(0, &log, raised, followed);
    }

    #[test]
    fn raising_the_level_only_adds_save_dates_and_command_mailboxes_in_a_partition(
        log in log(partition_op()), raised in any::<Index>(), followed in any::<Index>()
    ) {
        check_raised_level(GROUP, &log, raised, followed);
    }
}
