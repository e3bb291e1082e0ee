//! Atomic edits, and operations with preconditions.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_store::*;

use crate::{
    emails::{state, track},
    world::*,
};

const ARCHIVE: FolderId = FolderId(2);

pub fn proposal(node: &Node, operation: Operation, body: &[u8]) -> Proposal {
    let id = CommandId(u128::MAX - u128::from(node.index));
    Proposal::new(id, Timestamp(1_000_000), operation, Bytes::copy_from_slice(body))
}

pub fn commit(node: &mut Node, proposal: &Proposal) -> Outcome {
    node.index += 1;
    let (index, command) = (node.index, proposal.encode_at(ACCOUNTS_LEVEL).unwrap());
    assert_eq!(Proposal::decode(&command).unwrap(), *proposal);
    let record = node.bodies.record(GROUP, index, command.clone());
    let batch = vec![(ACCOUNTS_LEVEL, LogCommand { index, command, record, offset: 0 })];
    decode_outcome(&node.store.apply_at_levels(GROUP, batch, &index.to_be_bytes()).unwrap()[0]).unwrap()
}

fn guarded(node: &mut Node, conditions: &[Precondition], operation: Operation) -> Outcome {
    let operation = Operation::Guarded { conditions: conditions.to_vec(), operation: Box::new(operation) };
    let proposal = proposal(node, operation, b"");
    commit(node, &proposal)
}

fn edit(edits: Vec<MessageEdit>) -> Operation {
    Operation::EditMessages { mailbox: MAILBOX, edits, quota: Quota { bytes: 0, messages: 2 } }
}

fn remove(folder: FolderId) -> Operation {
    edit(vec![MessageEdit::Remove { folder, uids: vec![Uid(1)] }])
}

fn conflict(text: &str) -> Outcome {
    Err(Refusal::Conflict(text.to_owned()))
}

/// A mailbox with one email, in INBOX and Archive.
fn started() -> Node {
    let mut node = Node::open_on(&MemoryIndex::default(), Arc::default());
    track(&mut node);
    let append = |folder| MessageEdit::Append { folder, flags: Flags::new(), internal_date: Timestamp(5) };
    let proposal = proposal(&node, edit(vec![append(INBOX_NUMBER), append(ARCHIVE)]), b"mail");
    commit(&mut node, &proposal).unwrap();
    node
}

fn as_read(node: &Node) -> [Precondition; 1] {
    let key = |folder| vec![MessageKey { folder, uid: Uid(1) }];
    let state = state(node, &None);
    [Precondition::Messages { viewer: MAILBOX, state, present: key(INBOX_NUMBER), unchanged: key(ARCHIVE) }]
}

#[test]
fn two_clients_cannot_remove_each_others_remaining_copy() {
    let mut node = started();
    let read = as_read(&node);
    node.append("INBOX", b"unrelated");
    node.run(store_flags(INBOX_NUMBER, &[Uid(1)], StoreFlags::Add, &["\\Seen"])).unwrap();

    guarded(&mut node, &read, remove(INBOX_NUMBER)).unwrap();
    assert_eq!(guarded(&mut node, &read, remove(ARCHIVE)), conflict(CONCURRENT_CHANGE));
    assert_eq!(node.deleted(0).len(), 1);
    node.run(drop_deleted()).unwrap();
    assert_eq!(node.bodies_of(ARCHIVE, &[Uid(1)]), [Some(Bytes::from_static(b"mail"))]);
}

#[test]
fn an_edit_is_refused_after_its_email_was_hidden_flagged_or_copied() {
    for op in [
        store_flags(INBOX_NUMBER, &[Uid(1)], StoreFlags::Add, &["\\Deleted"]),
        store_flags(ARCHIVE, &[Uid(1)], StoreFlags::Add, &["work"]),
        copy(ARCHIVE, &[Uid(1)], "Junk", false, NO_QUOTA),
    ] {
        let mut node = started();
        let read = as_read(&node);
        node.run(op).unwrap();
        assert_eq!(guarded(&mut node, &read, remove(ARCHIVE)), conflict(CONCURRENT_CHANGE));
    }
}

#[test]
fn edits_apply_together_or_not_at_all_and_copies_keep_only_permitted_flags() {
    let mut node = started();
    let (before, to) = (node.folders(), node.folder("Junk").unwrap().id);
    let transfer = |folder, is_move| {
        let (add, remove) = (flags(&["\\Seen", "work"]), Flags::new());
        MessageEdit::Copy { folder, uids: vec![Uid(1)], to, is_move, add, remove, rights: Rights::SEEN }
    };
    let too_much = edit(vec![transfer(ARCHIVE, true), transfer(INBOX_NUMBER, false)]);
    assert_eq!(guarded(&mut node, &[], too_much), Err(Refusal::OverQuota));
    assert_eq!(node.folders(), before);

    guarded(&mut node, &[], edit(vec![transfer(ARCHIVE, true)])).unwrap();
    assert_eq!(node.messages(to)[0].flags, flags(&["\\Seen"]));
    assert_eq!(node.folder("Archive").unwrap().unseen, 0);
}

#[test]
fn a_state_admits_one_change_and_that_of_a_guest_ignores_hidden_folders() {
    let mut node = started();
    let owner = [Precondition::EmailState { viewer: MAILBOX, state: state(&node, &None) }];
    let guest =
        [Precondition::EmailState { viewer: MailboxId(8), state: state(&node, &Some([ARCHIVE].into())) }];
    for (condition, folder) in [(owner, INBOX_NUMBER), (guest, ARCHIVE)] {
        guarded(&mut node, &condition, remove(folder)).unwrap();
        assert_eq!(guarded(&mut node, &condition, create("late").into()), conflict(STATE_MISMATCH));
    }
    let folders = [Precondition::Folders(folders_hash(node.folders()))];
    guarded(&mut node, &folders, create("first").into()).unwrap();
    assert_eq!(guarded(&mut node, &folders, create("late").into()), conflict(STATE_MISMATCH));
}

#[test]
fn nothing_is_deleted_in_a_folder_that_was_filled_or_replaced_since_it_was_read() {
    let mut node = started();
    let (name, other) = ("Archive".to_owned(), UidValidity(1));
    let delete = Operation::from(Op::DeleteFolder { mailbox: MAILBOX, folder: name.clone() });
    let removal = |uid_validity| Operation::RemoveMessages {
        mailbox: MAILBOX,
        folder: ARCHIVE,
        uid_validity,
        uids: vec![Uid(1), Uid(9)],
    };
    let empty = [Precondition::EmptyFolder(name.clone())];
    assert_eq!(guarded(&mut node, &empty, delete.clone()), conflict(CONCURRENT_CHANGE));
    let same = [Precondition::SameFolder { name, uid_validity: other }];
    assert!(matches!(guarded(&mut node, &same, delete.clone()), Err(Refusal::NotFound(_))));
    assert!(matches!(guarded(&mut node, &[], removal(other)), Err(Refusal::NotFound(_))));

    let current = node.folder("Archive").unwrap().uid_validity;
    assert_eq!(guarded(&mut node, &[], removal(current)), Ok(Applied::Expunged(vec![Uid(1)])));
    assert_eq!(guarded(&mut node, &empty, delete), Ok(Applied::Done));
}

#[test]
fn a_superseded_message_is_kept_only_under_a_legal_hold() {
    for is_held in [false, true] {
        let mut node = started();
        guarded(&mut node, &[], Operation::SetLegalHold { mailbox: MAILBOX, is_held }).unwrap();
        let supersede = edit(vec![MessageEdit::Supersede { folder: ARCHIVE, uids: vec![Uid(1)] }]);
        guarded(&mut node, &[], supersede.clone()).unwrap();
        assert_eq!(node.store.kept_deleted(GROUP).unwrap().messages, u64::from(is_held));
        assert_eq!(guarded(&mut node, &[], supersede), conflict(CONCURRENT_CHANGE));
    }
}
