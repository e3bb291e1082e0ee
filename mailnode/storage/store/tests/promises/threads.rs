//! Threads of replies that name only their parent.

use std::sync::Arc;

use quorumail_store::{emails::*, *};

use crate::{
    edits::{commit, proposal},
    emails::{append_at, ask, track},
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
