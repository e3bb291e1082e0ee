//! A message's save date is the time of the command that put it into its folder (RFC 8514).

use quorumail_store::*;

use crate::{
    levels::{commit, in_memory},
    world::*,
};

fn run(node: &mut Node, level: u32, at: i64, op: Op) {
    let command = Command { id: CommandId(node.index.into()), at: Timestamp(at), op, body: "body".into() };
    commit(node, GROUP, level, command.encode_at(level)).unwrap().unwrap();
}

fn dates(node: &Node, folder: &str, uids: &[u32]) -> Vec<Option<i64>> {
    let (folder, uids) = (node.folder(folder).unwrap().id, uids.iter().copied().map(Uid).collect());
    match node.store.query(GROUP, &Query::SaveDates { mailbox: MAILBOX, folder, uids }) {
        Reply::SaveDates(dates) => dates.into_iter().map(|date| date.map(|date| date.0)).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn entering_a_folder_sets_the_save_date_and_a_change_of_flags_keeps_it() {
    let (mut node, level, first) = (in_memory(), MAILBOX_DATA_LEVEL, [Uid(1)]);
    run(&mut node, level, 100, append("INBOX", &[], NO_QUOTA));
    run(&mut node, level, 200, append("INBOX", &[], NO_QUOTA));
    run(&mut node, level, 300, store_flags(INBOX_NUMBER, &first, StoreFlags::Add, &["\\Deleted"]));
    run(&mut node, level, 400, copy(INBOX_NUMBER, &first, "Archive", false, NO_QUOTA));
    run(&mut node, level, 500, copy(INBOX_NUMBER, &[Uid(2)], "Archive", true, NO_QUOTA));
    assert_eq!(dates(&node, "INBOX", &[2, 1]), [None, Some(100)]);
    assert_eq!(dates(&node, "Archive", &[1, 2]), [Some(400), Some(500)]);

    run(&mut node, level, 600, Op::Expunge { mailbox: MAILBOX, folder: INBOX_NUMBER, uids: None });
    let undelete = Op::Undelete { mailbox: MAILBOX, numbers: vec![1], below: String::new(), quota: NO_QUOTA };
    run(&mut node, level, 700, undelete);
    let restore = Op::RestoreMessage {
        mailbox: MAILBOX,
        folder: "INBOX".to_owned(),
        place: RestorePlace::Next { source: 1 },
        flags: Flags::default(),
        internal_date: Timestamp(5),
        quota: NO_QUOTA,
    };
    run(&mut node, level, 800, restore);
    let installed = in_memory();
    transfer(&node.store, &installed.store, GROUP);
    assert_eq!(dates(&installed, "INBOX", &[1, 3, 4]), [None, Some(700), Some(800)]);
}

#[test]
fn mail_from_before_the_level_has_its_internal_date_until_it_is_moved() {
    let (mut node, first) = (in_memory(), [Uid(1)]);
    run(&mut node, MAILBOX_DATA_LEVEL - 1, 100, append("INBOX", &[], NO_QUOTA));
    run(&mut node, MAILBOX_DATA_LEVEL, 200, store_flags(INBOX_NUMBER, &first, StoreFlags::Add, &["\\Seen"]));
    assert_eq!(dates(&node, "INBOX", &[1]), [Some(5)]);
    run(&mut node, MAILBOX_DATA_LEVEL, 300, copy(INBOX_NUMBER, &first, "Trash", true, NO_QUOTA));
    assert_eq!(dates(&node, "Trash", &[1]), [Some(300)]);
}
