//! Threads of replies that name only their parent.

use std::sync::Arc;

use quorumail_store::{emails::*, *};

use crate::{
    edits::{commit, proposal},
    emails::{append_at, ask, settle, track},
    levels,
    world::*,
};

fn deliver(node: &mut Node, own: &str, references: &str) -> ObjectId {
    let body = format!("Message-ID: <{own}>\r\nReferences: {references}\r\n\r\n").into_bytes();
    let mut proposal = proposal(node, append_at("INBOX", &[], 0).into(), &body);
    proposal.replies.extend(thread_link(&body));
    let command = proposal.encode_at(REFERENCES_LEVEL).unwrap();
    levels::commit(node, GROUP, REFERENCES_LEVEL, command).unwrap().unwrap();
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
fn a_reply_joins_the_oldest_reference_that_the_mailbox_remembers_and_threads_never_merge() {
    let mut node = Node::open_on(&MemoryIndex::default(), Arc::default());
    track(&mut node);
    let [question, answer, more, other, both, unknown] = [
        ("question", ""),
        ("answer", "<ticket> <question>"),
        ("more", "<ticket> <lost> <answer>"),
        ("other", ""),
        ("both", "<other> <question>"),
        ("unknown", "<elsewhere> <lost>"),
    ]
    .map(|(own, references)| deliver(&mut node, own, references));

    let [question, answer, more, other, both, unknown] =
        [question, answer, more, other, both, unknown].map(|email| thread(&node, email));
    assert_eq!([answer, more, both], [question, question, other]);
    for (own, references) in [("bare", "first@x"), ("encoded", "=?utf-8?q?=3Cfirst@x=3E?=")] {
        let [first, reply] =
            [("first@x", ""), (own, references)].map(|(own, names)| deliver(&mut node, own, names));
        assert_eq!(thread(&node, reply), thread(&node, first), "{own}");
    }
    assert!(other != question && ![question, other].contains(&unknown));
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
