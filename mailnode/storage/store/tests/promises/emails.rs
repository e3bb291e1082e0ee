//! The email index at its limits: large folders, lost history, foreign states, restores, corruption and purges.

use std::{collections::BTreeSet, sync::Arc};

use quorumail_store::{emails::*, *};

use crate::world::*;

/// The folders that a guest may read; `None` for the owner.
pub type Visible = Option<BTreeSet<FolderId>>;

pub fn track(node: &mut Node) {
    node.run(Op::TrackEmails { mailbox: MAILBOX, secret: 7 }).unwrap();
}

pub fn message(number: u32, thread: u32) -> Vec<u8> {
    let body = "x".repeat(number as usize % 5 * 4);
    format!("Message-ID: <{number}@x>\r\nReferences: <thread{thread}@x>\r\n\r\n{body}\r\n").into_bytes()
}

pub fn append_at(folder: &str, names: &[&str], received: i64) -> Op {
    let (folder, internal_date) = (folder.to_owned(), Timestamp(received));
    Op::Append { mailbox: MAILBOX, folder, flags: flags(names), internal_date, quota: NO_QUOTA }
}

fn ask_once(node: &Node, visible: &Visible, request: Request) -> EmailReply {
    let viewer = if visible.is_some() { MailboxId(8) } else { MAILBOX };
    let query = EmailQuery { mailbox: MAILBOX, viewer, folders: visible.clone(), request };
    EmailQuery::decode_reply(&node.store.query_bytes(GROUP, query.encode()))
}

/// Repeats the request while the index is being built.
pub fn ask(node: &Node, visible: &Visible, request: Request) -> EmailReply {
    let mut replies = (0..1000).map(|_| ask_once(node, visible, request.clone()));
    replies.find(|reply| *reply != Err(Failure::Busy)).expect("the index is built in the end")
}

pub fn state(node: &Node, visible: &Visible) -> String {
    ask_once(node, visible, Request::State).unwrap().0
}

/// Does all background work.
pub fn settle(node: &Node) {
    assert!((0..10_000).any(|_| !node.store.maintain_email_index(GROUP, MAILBOX).unwrap()));
}

/// All pages of changes, as one.
pub fn all_changes(
    node: &Node,
    visible: &Visible,
    kind: Kind,
    since: &str,
    max: u32,
) -> Result<Changes, Failure> {
    let (mut all, mut since) = (Changes { has_more: true, ..Changes::default() }, since.to_owned());
    while all.has_more {
        let page;
        (since, page) = changes(node, visible, kind, &since, max)?;
        assert!(page.created.len() + page.updated.len() + page.destroyed.len() <= max as usize);
        all.created.extend(page.created);
        all.updated.extend(page.updated);
        all.destroyed.extend(page.destroyed);
        all.has_more = page.has_more;
    }
    assert_eq!(since, state(node, visible));
    Ok(all)
}

fn changes(
    node: &Node,
    visible: &Visible,
    kind: Kind,
    since: &str,
    max: u32,
) -> Result<(String, Changes), Failure> {
    match ask(node, visible, Request::Changes { kind, since: since.to_owned(), max })? {
        (state, Answer::Changes(page)) => Ok((state, page)),
        other => panic!("{other:?}"),
    }
}

fn started() -> Node {
    let mut node = Node::open_on(&MemoryIndex::default(), Arc::default());
    track(&mut node);
    node
}

/// Appends a message that is received at second `number`, and returns its id.
fn deliver(node: &mut Node, folder: &str, number: u32, thread: u32) -> ObjectId {
    let (body, received) = (message(number, thread), i64::from(number) * 1000);
    node.run_at(GROUP, 1_000_000, append_at(folder, &[], received), &body).unwrap();
    Kind::Email.parse(&quorumail_text::email_id(&body, received)).unwrap()
}

fn destroy(node: &mut Node, uids: &[Uid]) {
    node.run(store_flags(INBOX_NUMBER, uids, StoreFlags::Add, &["\\Deleted"])).unwrap();
    node.run(Op::Expunge { mailbox: MAILBOX, folder: INBOX_NUMBER, uids: None }).unwrap();
}

fn inbox(node: &Node, collapse_threads: bool, window: Window) -> Result<Page, Failure> {
    let search = Search {
        filter: Filter::InFolder(INBOX_NUMBER),
        sort: Vec::new(),
        collapse_threads,
        texts: Vec::new(),
    };
    match ask(node, &None, Request::Query(search, window))? {
        (_, Answer::Query(page)) => Ok(page),
        other => panic!("{other:?}"),
    }
}

fn listed(node: &Node) -> Vec<ObjectId> {
    inbox(node, false, Window { limit: u32::MAX, ..Window::default() }).unwrap().ids
}

#[test]
fn a_mailbox_without_jmap_has_neither_history_nor_index() {
    let mut node = Node::open_on(&MemoryIndex::default(), Arc::default());
    deliver(&mut node, "INBOX", 1, 1);
    assert_eq!(ask(&node, &None, Request::Counts), Err(Failure::Untracked));
    assert!(!node.store.maintain_email_index(GROUP, MAILBOX).unwrap());
    assert_eq!(node.store.next_email_index((0, MailboxId(0))).unwrap(), None);
}

#[test]
fn a_large_folder_is_indexed_in_steps_that_survive_a_restart_and_has_every_page() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(dir.path());
    // In an order other than that of their dates.
    let numbers = (0..1500).map(|n| n * 7 % 1500);
    let mut delivered: Vec<_> = numbers.map(|n| (n, deliver(&mut node, "INBOX", n, n / 3))).collect();
    delivered.sort_unstable();
    let ids: Vec<ObjectId> = delivered.into_iter().rev().map(|(_, id)| id).collect();
    track(&mut node);
    let fingerprint = node.store.fingerprint(GROUP).unwrap();
    assert_eq!(ask_once(&node, &None, Request::Counts), Err(Failure::Busy));
    node.store.checkpoint().unwrap();
    let bodies = Arc::clone(&node.bodies);
    drop(node);
    let node = Node::open_with(dir.path(), bodies);

    assert_eq!(listed(&node), ids);
    assert_eq!(node.store.fingerprint(GROUP).unwrap(), fingerprint);
    let page = |position, anchor| inbox(&node, true, Window { position, anchor, limit: 2 });
    assert_eq!(page(400, None), Ok(Page { position: 400, ids: vec![ids[1200], ids[1203]], total: 500 }));
    assert_eq!(page(-1, None), Ok(Page { position: 499, ids: vec![ids[1497]], total: 500 }));
    assert_eq!(
        page(-1, Some(ids[900])),
        Ok(Page { position: 299, ids: vec![ids[897], ids[900]], total: 500 })
    );
    assert_eq!(page(-9999, None).unwrap().position, 0);
    assert!(page(500, None).unwrap().ids.is_empty());
    assert_eq!(page(0, Some(ids[901])), Err(Failure::AnchorNotFound));
}

#[test]
fn a_replica_that_has_indexed_a_message_reports_its_destruction_after_its_body_is_gone() {
    let [mut warm, mut cold] = [started(), started()];
    let id = deliver(&mut warm, "INBOX", 1, 1);
    deliver(&mut cold, "INBOX", 1, 1);
    let since = state(&cold, &None);
    settle(&warm);
    for node in [&mut warm, &mut cold] {
        destroy(node, &[Uid(1)]);
        node.run(drop_deleted()).unwrap();
    }
    assert_eq!(all_changes(&warm, &None, Kind::Email, &since, 9).unwrap().destroyed, [id]);
    assert_eq!(all_changes(&cold, &None, Kind::Email, &since, 9), Err(Failure::CannotCalculateChanges));
}

#[test]
fn changes_made_between_two_pages_are_reported_after_them() {
    let mut node = started();
    let since = state(&node, &None);
    let mut ids: Vec<ObjectId> = (1..=4).map(|n| deliver(&mut node, "INBOX", n, n)).collect();
    ids.sort_unstable();
    let (since, first) = changes(&node, &None, Kind::Email, &since, 1).unwrap();
    destroy(&mut node, &[1, 2, 3, 4].map(Uid));
    let late = deliver(&mut node, "INBOX", 5, 5);

    assert_eq!(changes(&node, &None, Kind::Thread, &since, 1), Err(Failure::CannotCalculateChanges));
    let rest = all_changes(&node, &None, Kind::Email, &since, 2).unwrap();
    assert_eq!([first.created, rest.created].concat(), [ids.clone(), vec![late]].concat());
    assert_eq!(rest.destroyed, ids);
}

#[test]
fn a_state_is_valid_only_unchanged_for_its_user_and_its_history() {
    let mut node = started();
    let guest: Visible = Some([INBOX_NUMBER].into());
    let (own, shared) = (state(&node, &None), state(&node, &guest));
    deliver(&mut node, "Archive", 1, 1);
    assert_eq!(state(&node, &guest), shared, "a hidden folder does not change a guest's state");
    let mut other = Node::open_on(&MemoryIndex::default(), Arc::default());
    other.run(Op::TrackEmails { mailbox: MAILBOX, secret: 8 }).unwrap();
    let altered = format!("00{}", &shared[2..]);
    for (node, since) in
        [(&node, own.as_str()), (&other, &shared), (&node, &altered), (&node, ""), (&node, "aä0")]
    {
        assert_eq!(
            changes(node, &guest, Kind::Email, since, 9),
            Err(Failure::CannotCalculateChanges),
            "{since}"
        );
    }
    assert_eq!(all_changes(&node, &guest, Kind::Email, &shared, 9), Ok(Changes::default()));
}

#[test]
fn the_history_is_bounded_and_only_states_that_need_the_dropped_part_end() {
    let mut node = started();
    let guest: Visible = Some([node.folder("Sent").unwrap().id].into());
    let ids: BTreeSet<ObjectId> = (0..500).map(|n| deliver(&mut node, "INBOX", n, n)).collect();
    let (own, shared) = (state(&node, &None), state(&node, &guest));
    let mut recent = own.clone();
    for _ in 0..MAX_EMAIL_EVENTS / 1000 + 2 {
        recent = state(&node, &None);
        let uids = uids_of(&node.select("INBOX").uids);
        node.run(copy(INBOX_NUMBER, &uids, "INBOX", true, NO_QUOTA)).unwrap();
    }
    assert_eq!(changes(&node, &None, Kind::Email, &own, 9), Err(Failure::CannotCalculateChanges));
    assert_eq!(all_changes(&node, &None, Kind::Email, &recent, 500).unwrap().updated, Vec::from_iter(ids));
    assert_eq!(all_changes(&node, &guest, Kind::Email, &shared, 9), Ok(Changes::default()));

    while node.run(Op::PurgeMailbox(MAILBOX)).unwrap() == Applied::More {}
    assert_eq!(node.store.next_email_index((0, MailboxId(0))).unwrap(), Some((GROUP, MAILBOX)));
    settle(&node);
    assert_eq!(node.store.next_email_index((0, MailboxId(0))).unwrap(), None);
}

#[test]
fn a_restore_that_gives_a_uid_to_another_message_is_followed() {
    let mut node = started();
    let kept = deliver(&mut node, "INBOX", 1, 1);
    assert_eq!(listed(&node), [kept]);
    let (since, folder) = (state(&node, &None), || "INBOX".to_owned());
    let uid_validity = UidValidity(5);
    let source = FolderSource { uid_validity, uid_next: Uid(9), highest_mod_seq: ModSeq(99), keep: true };
    node.run(Op::ReclaimFolder {
        mailbox: MAILBOX,
        folder: folder(),
        special_use: None,
        subscribed: true,
        source,
    })
    .unwrap();
    let (place, internal_date) = (RestorePlace::Uid { source: uid_validity, uid: Uid(1) }, Timestamp(2000));
    let restore = Op::RestoreMessage {
        mailbox: MAILBOX,
        folder: folder(),
        place,
        flags: flags(&[]),
        internal_date,
        quota: NO_QUOTA,
    };
    node.run_at(GROUP, 1_000_000, restore, &message(2, 2)).unwrap();

    let restored = Kind::Email.parse(&quorumail_text::email_id(&message(2, 2), 2000)).unwrap();
    assert_eq!(listed(&node), [restored, kept]);
    assert_eq!(changes(&node, &None, Kind::Email, &since, 9), Err(Failure::CannotCalculateChanges));
}

#[test]
fn a_corrupt_message_hides_no_other_and_appears_once_it_is_repaired() {
    let mut node = started();
    let corrupt = deliver(&mut node, "INBOX", 1, 1);
    let body = BodyId(node.index);
    let intact = deliver(&mut node, "INBOX", 2, 2);
    assert_eq!(node.bodies.rot(&message(1, 1)), 1);
    assert_eq!(listed(&node), [intact]);

    let place = node.store.place_of(GROUP, body).unwrap().unwrap();
    node.store.restore(&LostBody { group: GROUP, body, place }, message(1, 1).into()).unwrap();
    let is_listed = |_| {
        settle(&node);
        listed(&node) == [intact, corrupt]
    };
    // A step that runs out of time leaves the retry to the next.
    assert!((0..100).any(is_listed));
}

#[test]
fn a_move_does_not_read_the_message_again() {
    let mut node = started();
    let id = deliver(&mut node, "Archive", 1, 1);
    settle(&node);
    node.bodies.rot(&message(1, 1));
    let archive = node.folder("Archive").unwrap().id;
    node.run(copy(archive, &[Uid(1)], "INBOX", true, NO_QUOTA)).unwrap();
    assert_eq!(listed(&node), [id]);
}

#[test]
fn a_guest_is_told_once_of_mail_that_is_brought_back_into_several_folders() {
    let mut node = started();
    let guest: Visible = Some([INBOX_NUMBER].into());
    deliver(&mut node, "Archive", 1, 1);
    let id = deliver(&mut node, "INBOX", 2, 2);
    node.run(Op::DeleteFolder { mailbox: MAILBOX, folder: "Archive".to_owned() }).unwrap();
    destroy(&mut node, &[Uid(1)]);
    let before = state(&node, &guest);
    // Recreating the folder takes a MODSEQ in the middle of the command.
    let numbers = node.deleted(0).iter().map(|message| message.number).collect();
    node.run(Op::Undelete { mailbox: MAILBOX, numbers, below: String::new(), quota: NO_QUOTA }).unwrap();
    assert_eq!(all_changes(&node, &guest, Kind::Email, &before, 9).unwrap().created, [id]);

    let after = state(&node, &guest);
    let later = deliver(&mut node, "INBOX", 3, 3);
    assert_eq!(all_changes(&node, &guest, Kind::Email, &after, 9).unwrap().created, [later]);
}

#[test]
fn the_newest_page_is_served_provisionally_until_the_index_is_built() {
    let mut node = started();
    // Newest first, as some imports store them.
    let ids: Vec<_> = (1..=1100).rev().map(|number| deliver(&mut node, "INBOX", number, number)).collect();
    let provisional = |node: &Node, folders: Visible, request| {
        let query = EmailQuery { mailbox: MAILBOX, viewer: MAILBOX, folders, request };
        EmailQuery::decode_reply(&node.store.query_bytes(GROUP, query.encode_provisional()))
    };
    let first_page = |node: &Node, folders| {
        let filter = Filter::InFolder(INBOX_NUMBER);
        let search = Search { filter, sort: Vec::new(), collapse_threads: true, texts: Vec::new() };
        match provisional(node, folders, Request::Query(search, Window { limit: 3, ..Window::default() })) {
            Ok((state, Answer::Query(page))) => (state, page.ids),
            other => panic!("{other:?}"),
        }
    };
    let (early, page) = first_page(&node, None);
    assert!(early.starts_with(PROVISIONAL_PREFIX));
    assert_eq!(page, ids[..3]);

    let guest = Some(BTreeSet::new());
    assert_eq!(first_page(&node, guest.clone()).1, []);
    assert_eq!(provisional(&node, guest, Request::Counts).unwrap().1, Answer::Counts([].into()));

    destroy(&mut node, &[Uid(1)]);
    node.run(store_flags(INBOX_NUMBER, &[Uid(2)], StoreFlags::Add, &["\\Seen"])).unwrap();
    assert_eq!(first_page(&node, None).1, ids[1..4]);
    let requests = [Request::Locate(vec![ids[1]]), Request::Counts];
    let answers = requests.clone().map(|request| provisional(&node, None, request).unwrap().1);
    // An older email is not reported as missing.
    assert_eq!(provisional(&node, None, Request::Locate(vec![ids[500]])), Err(Failure::Busy));

    settle(&node);
    assert_eq!(requests.map(|request| ask(&node, &None, request).unwrap().1), answers);
    assert_eq!(first_page(&node, None), (state(&node, &None), ids[1..4].to_vec()));
    assert_eq!(changes(&node, &None, Kind::Email, &early, 9), Err(Failure::CannotCalculateChanges));
}
