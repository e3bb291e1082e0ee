//! Users' forwarding and sender lists: who may replace them, and what they outlast.

use crate::world::*;
use quorumail_store::*;

const ALICE: MailboxId = MailboxId(1);

fn run(node: &mut Node, op: Op) -> Outcome {
    node.run_at(0, 1_000, op, b"")
}

fn node() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    run(&mut node, domain("a.org", &[], None)).unwrap();
    run(&mut node, mailbox("alice@a.org", &[])).unwrap();
    (dir, node)
}

fn set(node: &mut Node, version: u64, deny: &[&str], restore: bool) -> Outcome {
    let deny = deny.iter().map(|sender| (*sender).to_owned()).collect();
    let settings = MailSettings { version, deny, ..MailSettings::default() };
    run(node, Op::SetMailSettings { mailbox: ALICE, settings, restore })
}

fn denied(node: &Node) -> Option<String> {
    node.store.directory().mail_settings(ALICE).map(|settings| settings.deny.join(" "))
}

#[test]
fn a_change_needs_the_current_version_and_a_restore_undoes_none() {
    let (_dir, mut node) = node();
    set(&mut node, 7, &["backup.example"], true).unwrap();
    assert!(matches!(set(&mut node, 0, &["stale.example"], false), Err(Refusal::Conflict(_))));
    let too_many = ["x.example"; MAX_USER_SENDERS + 1];
    assert!(matches!(set(&mut node, 1, &too_many, false), Err(Refusal::Invalid(_))));
    assert_eq!(denied(&node).as_deref(), Some("backup.example"));

    set(&mut node, 1, &[], false).unwrap();
    set(&mut node, 7, &["backup.example"], true).unwrap();
    assert_eq!(denied(&node).as_deref(), Some(""));
}

#[test]
fn settings_outlast_a_put_and_a_snapshot_and_go_with_their_mailbox() {
    let (_dir, mut node) = node();
    set(&mut node, 0, &["pest.example"], false).unwrap();
    run(&mut node, mailbox("alice@a.org", &["info@a.org"])).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let copy = Node::open(dir.path());
    transfer(&node.store, &copy.store, 0);
    assert_eq!(denied(&copy).as_deref(), Some("pest.example"));

    run(&mut node, Op::DeleteMailbox { address: address("alice@a.org"), purge_at: Timestamp(0) }).unwrap();
    run(&mut node, Op::ForgetMailbox(ALICE)).unwrap();
    assert_eq!(denied(&node), None);
}
