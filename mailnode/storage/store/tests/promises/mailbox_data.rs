//! A mailbox's key-value data goes with its folders and with the mailbox, and is no support desk's.

use bytes::Bytes;
use quorumail_store::{mailbox_data as keys, *};

use crate::{levels::in_memory, world::*};

fn put(node: &mut Node, space: &str, keys: impl IntoIterator<Item = String>) -> Outcome {
    let writes =
        keys.into_iter().map(|key| RecordWrite { key, value: Some(Bytes::from_static(b"x")), version: 0 });
    let commit = RecordCommit { space: space.to_owned(), conditions: Vec::new(), writes: writes.collect() };
    node.run(Op::CommitRecords(commit))
}

fn count(node: &Node, space: &str) -> u64 {
    node.store.read_records(GROUP, space, &RecordQuery::Count(String::new())).unwrap().count
}

/// Repeats an operation until it is done, and returns the number of commands.
fn steps(node: &mut Node, op: &Op) -> usize {
    1 + std::iter::repeat_with(|| node.run(op.clone()).unwrap())
        .take_while(|done| *done == Applied::More)
        .count()
}

#[test]
fn the_keys_of_a_folder_go_with_it_in_bounded_steps_and_cannot_come_back() {
    let (mut node, space) = (in_memory(), keys::space(MAILBOX));
    let Ok(Applied::Folder(folder)) = node.run(create("Work")) else { panic!() };
    let prefix = keys::folder_prefix(folder);
    let of_inbox = keys::folder_prefix(INBOX_NUMBER) + "metadata/shared/comment";
    put(&mut node, &space, [of_inbox, "sieve/script/a".to_owned(), format!("state/{prefix}recent")]).unwrap();
    put(&mut node, &space, (0..1500).map(|number| format!("{prefix}metadata/shared/{number}"))).unwrap();

    assert_eq!(steps(&mut node, &Op::DeleteFolder { mailbox: MAILBOX, folder: "Work".to_owned() }), 2);
    assert_eq!(count(&node, &space), 2);
    for late in [format!("{prefix}metadata/shared/late"), format!("state/{prefix}recent")] {
        assert!(matches!(put(&mut node, &space, [late]), Err(Refusal::NotFound(_))));
    }
}

#[test]
fn a_purge_removes_all_data_of_its_mailbox_and_of_no_other() {
    for is_opened in [true, false] {
        let (mut node, space, other) = (in_memory(), keys::space(MAILBOX), keys::space(MailboxId(77)));
        if is_opened {
            node.append("INBOX", b"mail");
        }
        put(&mut node, &space, (0..1500).map(|number| format!("state/sieve/{number}"))).unwrap();
        put(&mut node, &other, ["sieve/active".to_owned()]).unwrap();

        assert_eq!(steps(&mut node, &Op::PurgeMailbox(MAILBOX)), 2);
        assert_eq!((count(&node, &space), count(&node, &other)), (0, 1));
        let mut reader = node.store.backup(GROUP).unwrap();
        let mut pairs = std::iter::from_fn(|| reader.next_pair().unwrap());
        assert!(!pairs.any(|pair| pair.key.ends_with(space.as_bytes())), "the space itself is left");
    }
}

#[test]
fn only_the_spaces_of_desks_are_listed_for_a_restore() {
    let (mut node, desk) = (in_memory(), "mailbox/7@example.org");
    put(&mut node, &keys::space(MAILBOX), ["sieve/active".to_owned()]).unwrap();
    put(&mut node, desk, ["folder/9/is no folder".to_owned()]).unwrap();
    node.run(Op::PurgeMailbox(MailboxId(8))).unwrap();
    let spaces = node.store.record_spaces(GROUP).unwrap();
    assert_eq!(spaces.into_iter().map(|(name, _)| name).collect::<Vec<_>>(), [desk]);
}

#[test]
fn an_unfiltered_delivery_is_refused_while_a_script_is_active_and_its_id_stays_usable() {
    let mut node = in_memory();
    let plain = append("INBOX", &[], Quota::default());
    let unfiltered = Op::Unfiltered { mailbox: MAILBOX, op: Box::new(plain.clone()) };
    let deliver = |node: &mut Node, id: u128, op: &Op| {
        let (id, body) = (CommandId(id << 64), Bytes::from_static(b"mail"));
        node.propose(GROUP, Command { id, at: Timestamp(1), op: op.clone(), body })
    };
    let first = deliver(&mut node, 1, &unfiltered).unwrap();
    put(&mut node, &keys::space(MAILBOX), [keys::ACTIVE_SCRIPT_KEY.to_owned()]).unwrap();

    // A repeated delivery must run the script too, and then finds its copy stored.
    for id in [1, 2] {
        assert_eq!(deliver(&mut node, id, &unfiltered), Err(keys::has_active_script()));
    }
    assert_eq!(deliver(&mut node, 1, &plain), Ok(first));
    assert!(deliver(&mut node, 2, &plain).is_ok());
    assert_eq!(node.usage().messages, 2);
}
