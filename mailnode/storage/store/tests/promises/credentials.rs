//! Password overrides and login histories: what ends them, and what does not.

use crate::world::*;
use quorumail_store::*;

const ALICE: MailboxId = MailboxId(1);

fn run(node: &mut Node, op: Op) -> Outcome {
    node.run_at(0, 1_000, op, b"")
}

fn put(node: &mut Node, hash: &str, aliases: &[&str]) {
    let Op::PutMailbox { record, partitions } = mailbox("alice@a.org", aliases) else { panic!() };
    let record = MailboxRecord { password_hash: hash.to_owned(), ..record };
    run(node, Op::PutMailbox { record, partitions }).unwrap();
}

/// Alice has the hash `declared`.
fn node() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    run(&mut node, domain("a.org", &[], None)).unwrap();
    put(&mut node, "declared", &[]);
    (dir, node)
}

fn set(node: &mut Node, hash: &str, change: PasswordChange) -> Outcome {
    let restored_over = (change == PasswordChange::Restore).then(|| "in the backup".to_owned());
    let password =
        PasswordOverride { hash: hash.to_owned(), set_at: Timestamp(7), expires: None, restored_over };
    run(node, Op::SetPassword { mailbox: ALICE, password, change })
}

fn hash(node: &Node) -> Option<String> {
    node.store.directory().password(ALICE).map(|password| password.hash.clone())
}

fn history(since: i64, last: Option<i64>) -> LoginHistory {
    LoginHistory { mailbox: ALICE, since: Timestamp(since), last: last.map(Timestamp) }
}

#[test]
fn an_override_holds_until_the_declared_hash_changes_and_then_never_comes_back() {
    let (_dir, mut node) = node();
    set(&mut node, "own", PasswordChange::Reset).unwrap();
    put(&mut node, "declared", &["info@a.org"]);
    run(&mut node, Op::DeleteMailbox { address: address("alice@a.org"), purge_at: Timestamp(9_000) })
        .unwrap();
    put(&mut node, "declared", &[]);
    assert_eq!(hash(&node).as_deref(), Some("own"));

    put(&mut node, "changed", &[]);
    assert_eq!(hash(&node), None);
    put(&mut node, "declared", &[]);
    set(&mut node, "own", PasswordChange::Restore).unwrap();
    assert_eq!(hash(&node), None);
}

#[test]
fn a_change_needs_the_hash_that_is_in_force() {
    let (_dir, mut node) = node();
    let replace = |old: &str| PasswordChange::Replace(old.to_owned());
    set(&mut node, "one-time", PasswordChange::Reset).unwrap();
    assert!(matches!(set(&mut node, "thief", replace("declared")), Err(Refusal::Conflict(_))));
    set(&mut node, "own", replace("one-time")).unwrap();
    assert!(matches!(set(&mut node, "again", replace("one-time")), Err(Refusal::Conflict(_))));
    assert_eq!(hash(&node).as_deref(), Some("own"));
}

#[test]
fn a_restored_override_survives_the_return_of_the_backed_up_hash() {
    let (_dir, mut node) = node();
    set(&mut node, "own", PasswordChange::Restore).unwrap();
    put(&mut node, "in the backup", &[]);
    assert_eq!(hash(&node).as_deref(), Some("own"));
    put(&mut node, "changed", &[]);
    assert_eq!(hash(&node), None);
}

#[test]
fn histories_merge_and_both_kinds_of_entry_pass_through_a_snapshot_and_go_with_their_mailbox() {
    let (_dir, mut node) = node();
    assert_eq!(node.store.directory().mailboxes_without_logins(9), [ALICE]);
    set(&mut node, "own", PasswordChange::Reset).unwrap();
    let unknown = LoginHistory { mailbox: MailboxId(9), ..history(1, None) };
    run(
        &mut node,
        Op::RecordLogins(vec![history(5, Some(8)), unknown, history(3, None), history(6, Some(6))]),
    )
    .unwrap();

    let dir = tempfile::tempdir().unwrap();
    let copy = Node::open(dir.path());
    transfer(&node.store, &copy.store, 0);
    for node in [&node, &copy] {
        let directory = node.store.directory();
        assert_eq!(
            (directory.logins(ALICE), directory.logins(MailboxId(9))),
            (Some(history(3, Some(8))), None)
        );
        assert_eq!((hash(node).as_deref(), directory.mailboxes_without_logins(9)), (Some("own"), Vec::new()));
    }

    run(&mut node, Op::DeleteMailbox { address: address("alice@a.org"), purge_at: Timestamp(0) }).unwrap();
    run(&mut node, Op::ForgetMailbox(ALICE)).unwrap();
    assert_eq!((hash(&node), node.store.directory().logins(ALICE)), (None, None));
}
