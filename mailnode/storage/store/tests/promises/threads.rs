//! Threads of replies that name only their parent.

use std::sync::Arc;

use quorumail_store::{emails::*, *};

use crate::{
    edits::{commit, proposal},
    emails::{append_at, ask, settle, track},
    world::*,
};

fn deliver(node: &mut Node, own: &str, references: &str) -> ObjectId {
    let body = format!("Message-ID: <{own}>\r\nReferences: {references}\r\n\r\n").into_bytes();
    let mut proposal = proposal(node, append_at("INBOX", &[], 0).into(), &body);
    proposal.replies.extend(reply_link(&body));
    commit(node, &proposal).unwrap();
    Kind::Email.parse(&quorumail_text::email_id(&body, 0)).unwrap()
}

fn thread(node: &Node, email: ObjectId) -> ObjectId {
    match ask(node, &None, Request::Locate(vec![email])).unwrap().1 {
        Answer::Locate(found) => found[0].as_ref().unwrap().thread,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_reply_joins_the_thread_of_its_parent_and_no_later_event_changes_a_thread() {
    let open = || Node::open_on(&MemoryIndex::default(), Arc::default());
    let (mut node, rebuilt) = (open(), open());
    let chain = [("a", ""), ("b", "<a>"), ("c", "<b>"), ("d", "<c>"), ("e", "<b> <c>"), ("early", "<late>")];
    let [a, _, c, d, e, early] = chain.map(|(own, references)| deliver(&mut node, own, references));
    track(&mut node);
    let expected = [a, a, a, a, early].map(|email| thread(&node, email));

    for (own, references) in [("late", "<a>"), ("early", "<late>"), ("a", "<other>"), ("f", "<a>")] {
        deliver(&mut node, own, references);
    }
    node.run(store_flags(INBOX_NUMBER, &[Uid(2)], StoreFlags::Add, &["\\Deleted"])).unwrap();
    node.run(Op::Expunge { mailbox: MAILBOX, folder: INBOX_NUMBER, uids: None }).unwrap();
    transfer(&node.store, &rebuilt.store, GROUP);

    for replica in [&node, &rebuilt] {
        assert_eq!([a, c, d, e, early].map(|email| thread(replica, email)), expected);
    }
}

#[test]
fn the_thread_of_a_reply_that_arrives_again_does_not_depend_on_when_it_was_indexed() {
    for (expunges, catches_up) in [(true, true), (true, false), (false, false)] {
        let open = || Node::open_on(&MemoryIndex::default(), Arc::default());
        let (mut node, rebuilt) = (open(), open());
        track(&mut node);
        // Without a link, like mail from before format level 4.
        let body = b"Message-ID: <c>\r\nReferences: <b>\r\n\r\n";
        let unlinked = proposal(&node, append_at("INBOX", &[], 0).into(), body);
        commit(&mut node, &unlinked).unwrap();
        let chain = [("sibling", "<b>"), ("a", ""), ("b", "<a>")];
        let [sibling, a, _] = chain.map(|(own, references)| deliver(&mut node, own, references));
        let expected = [a, sibling].map(|email| thread(&node, email));

        if expunges {
            node.run(store_flags(INBOX_NUMBER, &[Uid(1)], StoreFlags::Add, &["\\Deleted"])).unwrap();
            node.run(Op::Expunge { mailbox: MAILBOX, folder: INBOX_NUMBER, uids: None }).unwrap();
        }
        if catches_up {
            settle(&node);
        }
        let c = deliver(&mut node, "c", "<b>");
        transfer(&node.store, &rebuilt.store, GROUP);

        for replica in [&node, &rebuilt] {
            assert_eq!([c, sibling].map(|email| thread(replica, email)), expected, "{expunges} {catches_up}");
        }
    }
}
