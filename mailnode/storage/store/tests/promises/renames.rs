//! A rename keeps the account and its rights, or changes nothing.

use bytes::Bytes;
use quorumail_store::*;

use crate::{
    lists::{put_list, record},
    world::*,
};

const ALICE: MailboxId = MailboxId(1);

fn run(node: &mut Node, operation: impl Into<Operation>) -> Outcome {
    node.index += 1;
    let proposal =
        Proposal::new(CommandId(node.index.into()), Timestamp(1_000), operation.into(), Bytes::new());
    let (index, command) = (node.index, proposal.encode_at(ACCOUNTS_LEVEL).unwrap());
    let record = node.bodies.record(0, index, command.clone());
    let batch = vec![LogCommand { index, command, record, offset: 0 }];
    decode_outcome(&node.store.apply(0, batch, &index.to_be_bytes()).unwrap()[0]).unwrap()
}

fn rename(node: &mut Node, from: &str, to: &str) -> Outcome {
    match from.contains('@') {
        true => run(node, Operation::RenameMailbox { from: address(from), to: address(to) }),
        false => run(node, Operation::RenameDomain { from: from.parse().unwrap(), to: to.parse().unwrap() }),
    }
}

/// `team@` is shared with Alice and with `gone@`, which was purged. `left@` is deleted, and `t.org` is a tenant's.
fn node() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    let Op::PutDomain(mut tenants) = domain("t.org", &[], None) else { unreachable!() };
    tenants.revision = "r1-0@team".to_owned();
    let share = |grantee| Share {
        grantee: address(grantee),
        folder: String::new(),
        rights: Rights::LOOKUP,
        send_as: true,
        selected: false,
    };
    let shares = vec![share("alice@a.org"), share("gone@a.org")];
    for op in [
        domain("a.org", &[], None),
        Op::PutDomain(tenants),
        mailbox("alice@a.org", &["info@a.org"]),
        mailbox("gone@a.org", &[]),
        mailbox("left@a.org", &[]),
        Op::PutMailbox {
            record: MailboxRecord { shares, ..MailboxRecord::new(address("team@a.org")) },
            partitions: 4,
        },
        put_list(record("all@a.org", &["alice@a.org"])),
        Op::DeleteMailbox { address: address("left@a.org"), purge_at: Timestamp(9_000) },
        Op::DeleteMailbox { address: address("gone@a.org"), purge_at: Timestamp(0) },
        Op::ForgetMailbox(MailboxId(2)),
    ] {
        run(&mut node, op).unwrap();
    }
    (dir, node)
}

/// Checks the directory in memory, and one that is rebuilt from a snapshot.
fn assert_alice_is(node: &Node, name: &str) {
    let dir = tempfile::tempdir().unwrap();
    let copy = Node::open(dir.path());
    transfer(&node.store, &copy.store, 0);
    for directory in [node.store.directory(), copy.store.directory()] {
        let alice = directory.mailbox_named(&address("alice@a.org")).unwrap();
        assert_eq!((alice.id, &alice.address), (ALICE, &address(name)));
        assert_eq!(directory.owner(&address("info@a.org")).unwrap().id, ALICE);
        assert_eq!(directory.original_address(&alice), address("alice@a.org"));
        assert!(directory.grants(&directory.sharing_with(&alice)[0], &alice).send_as());
    }
}

#[test]
fn a_renamed_mailbox_keeps_its_id_and_rights_and_outdated_changes_are_refused() {
    let (_dir, mut node) = node();
    for _ in 0..2 {
        rename(&mut node, "alice@a.org", "ann@a.org").unwrap();
    }
    assert!(run(&mut node, mailbox("alice@a.org", &[])).is_err());
    assert!(
        run(&mut node, Op::DeleteMailbox { address: address("alice@a.org"), purge_at: Timestamp(0) })
            .is_err()
    );
    assert_alice_is(&node, "ann@a.org");
    rename(&mut node, "ann@a.org", "alice@a.org").unwrap();
    assert_alice_is(&node, "alice@a.org");
}

#[test]
fn a_refused_rename_names_its_reason_and_changes_nothing() {
    let (_dir, mut node) = node();
    for (from, to, why) in [
        ("alice@a.org", "team@a.org", "belongs to mailbox"),
        ("alice@a.org", "all@a.org", "mailing list"),
        ("alice@a.org", "left@a.org", "deleted"),
        ("alice@a.org", "gone@a.org", "earlier holder"),
        ("alice@a.org", "alice@t.org", "another tenant"),
        ("alice@a.org", "alice@b.org", "does not exist"),
        ("info@a.org", "ann@a.org", "is an alias"),
        ("a.org", "t.org", "in use"),
    ] {
        let refusal = rename(&mut node, from, to).unwrap_err().to_string();
        assert!(refusal.contains(why), "{to}: {refusal}");
    }
    assert_alice_is(&node, "alice@a.org");
}

#[test]
fn a_renamed_domain_takes_its_lists_and_deleted_mailboxes_along() {
    let (_dir, mut node) = node();
    for _ in 0..2 {
        rename(&mut node, "a.org", "b.org").unwrap();
    }
    assert_alice_is(&node, "alice@b.org");
    assert_eq!(
        node.store.directory().list_named(&address("all@a.org")).unwrap().address,
        address("all@b.org")
    );
    let revived = run(&mut node, mailbox("left@b.org", &[]));
    assert!(matches!(revived, Ok(Applied::Mailbox { id: MailboxId(3), .. })), "{revived:?}");
    assert!(run(&mut node, Op::DeleteDomain("b.org".parse().unwrap())).is_err());
}
