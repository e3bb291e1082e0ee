//! Fields of a later version survive in this one. The later version is played by messages that prost derives.

use bytes::Bytes;
use prost::Message;
use quorumail_store::*;

use crate::{
    levels::{TAGGED_KEY, commit, directory_pairs, in_memory, run},
    world::*,
};

// In these messages, tags from 100 on are unknown to this version.

#[derive(Clone, Message)]
struct LaterDomain {
    #[prost(string, tag = "1")]
    domain: String,
    #[prost(float, tag = "100")]
    threshold: f32,
}

#[derive(Clone, Message)]
struct LaterKey {
    #[prost(string, tag = "1")]
    selector: String,
    #[prost(fixed64, tag = "100")]
    expires: u64,
}

#[derive(Clone, Message)]
struct LaterMailbox {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(uint32, tag = "3")]
    partition: u32,
    #[prost(message, optional, tag = "9")]
    permissions: Option<LaterPermissions>,
    #[prost(string, tag = "100")]
    script: String,
}

#[derive(Clone, Message)]
struct LaterPermissions {
    #[prost(bool, tag = "1")]
    send: bool,
    #[prost(string, repeated, tag = "100")]
    senders: Vec<String>,
}

#[derive(Clone, Message)]
struct LaterList {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(uint32, tag = "3")]
    partition: u32,
    #[prost(message, repeated, tag = "4")]
    members: Vec<LaterAddress>,
    #[prost(int32, tag = "5")]
    posting: i32,
    #[prost(uint32, repeated, tag = "100")]
    digest_days: Vec<u32>,
}

/// A list member, and a forwarding with one recipient.
#[derive(Clone, Message)]
struct LaterAddress {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(uint32, tag = "100")]
    weight: u32,
}

const PUT_SIGNING_DOMAIN: u32 = 25;
const PUT_LIST: u32 = 26;
const PUT_FORWARDING_MAILBOX: u32 = 37;

fn field(tag: u32, payload: Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(tag, &payload, &mut out);
    out
}

/// A tagged command. Its head and its operation have an unknown field each.
fn later_command(id: u128, kind: u32, fields: &[Vec<u8>]) -> Bytes {
    let unknown = field(100, b"unknown".to_vec());
    let op = field(kind, [fields.concat(), unknown.clone()].concat());
    let head = [field(1, id.to_be_bytes().to_vec()), field(3, op), unknown].concat();
    [&[TAGGED_COMMAND_FORMAT][..], &(head.len() as u32).to_le_bytes(), &head].concat().into()
}

/// Field 2 with the value 1.
fn one_partition() -> Vec<u8> {
    vec![0x10, 1]
}

fn weighted(address: &str, weight: u32) -> LaterAddress {
    LaterAddress { address: address.to_owned(), weight }
}

/// Applies commands of the later version. Returns what that version would store for its domain, keys, mailbox,
/// forwarding and list.
fn put_later_records(node: &mut Node, level: u32) -> [Vec<u8>; 5] {
    let domain = LaterDomain { domain: "example.org".to_owned(), threshold: 4.5 }.encode_to_vec();
    let key = LaterKey { selector: "s1".to_owned(), expires: 77 }.encode_to_vec();
    let forwarding = weighted("friend@example.net", 3).encode_to_vec();
    let mailbox = LaterMailbox {
        id: 0,
        address: "alice@example.org".to_owned(),
        partition: 99,
        permissions: Some(LaterPermissions { send: true, senders: vec!["team@example.org".to_owned()] }),
        script: "keep;".to_owned(),
    };
    let list = LaterList {
        address: "news@example.org".to_owned(),
        members: vec![weighted("b@x.org", 1), weighted("a@x.org", 2), weighted("b@x.org", 3)],
        digest_days: vec![1, 300],
        ..LaterList::default()
    };
    for command in [
        later_command(101, PUT_SIGNING_DOMAIN, &[field(1, domain.clone()), field(2, key.clone())]),
        later_command(
            102,
            PUT_FORWARDING_MAILBOX,
            &[field(1, mailbox.encode_to_vec()), one_partition(), field(3, forwarding.clone())],
        ),
        later_command(103, PUT_LIST, &[field(1, list.encode_to_vec()), one_partition()]),
    ] {
        commit(node, 0, level, command).unwrap().unwrap();
    }
    // Applying assigns ids and partitions, and sorts and deduplicates members.
    let mailbox = LaterMailbox { id: 1, partition: 1, ..mailbox };
    let members = vec![weighted("a@x.org", 2), weighted("b@x.org", 1)];
    let list = LaterList { id: 2, partition: 1, members, ..list };
    [domain, key, mailbox.encode_to_vec(), forwarding, list.encode_to_vec()]
}

/// The values of the tagged records, in the order of their keys.
fn tagged_values(store: &Store) -> Vec<Vec<u8>> {
    let pairs = directory_pairs(store).into_iter();
    pairs.filter(|pair| pair.key[0] == TAGGED_KEY).map(|pair| pair.value).collect()
}

#[test]
fn records_are_stored_with_the_bytes_that_a_later_version_would_store() {
    let mut node = in_memory();
    let [domain, key, mailbox, forwarding, list] = put_later_records(&mut node, TAGGED_LEVEL);
    assert_eq!(tagged_values(&node.store), [domain, field(1, mailbox), field(1, key), list, forwarding]);
    let alice = node.store.directory().login(&address("alice@example.org")).unwrap();
    assert_eq!(alice.permissions, Permissions { send: true, receive: false, login: false });
}

/// Archives are replayed at the lowest level.
#[test]
fn unknown_fields_survive_a_rewrite_of_their_record_at_any_level() {
    for level in KNOWN_LEVELS {
        let mut node = in_memory();
        let [domain, key, mailbox, _, list] = put_later_records(&mut node, level);
        let purge_at = Timestamp(4);
        run(&mut node, level, Op::DeleteMailbox { address: address("alice@example.org"), purge_at });
        run(&mut node, level, Op::RetireList { address: address("news@example.org"), purge_at });
        let deleted = |record| [field(1, record), vec![0x10, 8]].concat();
        assert_eq!(tagged_values(&node.store), [domain, deleted(mailbox), field(1, key), deleted(list)]);
    }
}

#[test]
fn unknown_fields_survive_snapshots_and_backups() {
    let mut node = in_memory();
    put_later_records(&mut node, TAGGED_LEVEL);
    let (installed, loaded) = (in_memory(), in_memory());
    transfer(&node.store, &installed.store, 0);
    let mut loader = loaded.store.load(0);
    for StatePair { key, value, .. } in directory_pairs(&installed.store) {
        loader.put(&key, &value).unwrap();
    }
    loader.finish(b"position").unwrap();
    assert_eq!(tagged_values(&loaded.store), tagged_values(&node.store));
    assert_eq!(loaded.store.directory().mailboxes(), node.store.directory().mailboxes());
}

#[test]
fn the_extension_of_a_mailbox_survives_deletion_and_backups_until_the_next_put() {
    let (mut node, loaded, id) = (in_memory(), in_memory(), MailboxId(1));
    run(&mut node, TAGGED_LEVEL, domain("example.org", &[], None));
    let op = mailbox("alice@example.org", &[]);
    let put = Command { id: CommandId(100), at: Timestamp(1), op, body: Bytes::new() };
    assert_eq!(put.encode_extended(TAGGED_LEVEL, b""), put.encode_at(TAGGED_LEVEL));
    assert_eq!(put.encode_extended(TAGGED_LEVEL - 1, b"later"), put.encode());
    let extended = put.encode_extended(TAGGED_LEVEL, b"later");
    assert_eq!(Command::decode(&extended).unwrap(), put);
    commit(&mut node, 0, TAGGED_LEVEL, extended).unwrap().unwrap();
    assert_eq!(node.store.directory().extension(id), "later");
    assert!(tagged_values(&node.store)[1].ends_with(&field(64, b"later".to_vec())));

    let delete = Op::DeleteMailbox { address: address("alice@example.org"), purge_at: Timestamp(4) };
    run(&mut node, TAGGED_LEVEL, delete);
    let mut loader = loaded.store.load(0);
    for StatePair { key, value, .. } in directory_pairs(&node.store) {
        loader.put(&key, &value).unwrap();
    }
    loader.finish(b"position").unwrap();
    assert_eq!(loaded.store.directory().extension(id), "later");

    run(&mut node, TAGGED_LEVEL, put.op);
    assert!(node.store.directory().extension(id).is_empty());
}

#[test]
fn an_unknown_operation_or_enum_value_stops_the_replica_and_changes_nothing() {
    let mut node = in_memory();
    put_later_records(&mut node, TAGGED_LEVEL);
    let before = node.store.fingerprint(0).unwrap();
    let list = LaterList { address: "news@example.org".to_owned(), posting: 100, ..LaterList::default() };
    for (command, text) in [
        (later_command(1, 1000, &[]), "variant 1000 of Op"),
        (later_command(2, PUT_LIST, &[field(1, list.encode_to_vec())]), "variant 100 of Posting"),
    ] {
        let error = commit(&mut node, 0, TAGGED_LEVEL, command).unwrap_err();
        assert!(error.to_string().contains(text) && !error.is_damage(), "{error}");
    }
    assert_eq!(node.store.fingerprint(0).unwrap(), before);

    // In a backup, it is the record of a later version and not damage.
    let mut loader = node.store.load(0);
    loader.put(&[TAGGED_KEY, 19, 0, 0, 0, 0, 0, 0, 0, 1], &list.encode_to_vec()).unwrap();
    assert!(matches!(loader.finish(b"position"), Err(StoreError::UnknownKind(TAGGED_KEY))));
}
