//! The words of attached files: found by their own query only, and read once.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use quorumail_store::*;
use quorumail_text::{Scope, TextKey};

use crate::{emails::track, levels::in_memory, world::*};

const INBOX: FolderAddress = FolderAddress { group: GROUP, mailbox: MAILBOX, folder: INBOX_NUMBER };

/// Each message that ends in a number has one file, whose text is nowhere in the message.
struct Reader(Arc<AtomicUsize>);

impl FileReader for Reader {
    fn read(&self, message: &[u8]) -> std::io::Result<Vec<FileText>> {
        self.0.fetch_add(1, Relaxed);
        let number = str::from_utf8(message).unwrap().trim().parse::<u32>().ok();
        let text = |number| format!("{} O’Brien pays invoice n{number}x", "filler ".repeat(500));
        Ok(Vec::from_iter(number.map(|number| FileText::new(format!("scan{number}.pdf"), text(number)))))
    }
}

fn node() -> (Node, Arc<AtomicUsize>) {
    let (node, reads) = (in_memory(), Arc::default());
    node.store.read_files_with(Box::new(Reader(Arc::clone(&reads))));
    (node, reads)
}

fn index(node: &Node) {
    while node.store.index_files(INBOX).unwrap() {}
}

fn search(node: &Node, scope: Scope, needle: &str) -> FileHits {
    let mut query =
        FileQuery::new(MAILBOX, INBOX_NUMBER, vec![TextKey::new(scope, needle)], (0..99).collect());
    query.wants_passages = needle.ends_with('x');
    query.hits(&node.store.query_bytes(GROUP, query.encode()))
}

fn found(node: &Node, needle: &str) -> Vec<u32> {
    let mut uids: Vec<u32> =
        search(node, Scope::Body, needle).matching.into_iter().map(|(_, uid)| uid).collect();
    uids.sort_unstable();
    uids
}

#[test]
fn files_are_read_once_and_found_through_merges_and_expunges() {
    let (mut node, reads) = node();
    node.append("INBOX", b"\r\nno file");
    index(&node);
    assert_eq!(reads.load(Relaxed), 0, "the mailbox is not tracked");
    track(&mut node);
    for number in 2..=20 {
        node.append("INBOX", format!("\r\n{number}").as_bytes());
        assert!(search(&node, Scope::Body, "invoice").gaps.unread > 0);
        index(&node);
    }
    assert_eq!(found(&node, "voice").len(), 19);
    // One message leaves its segment in place, but its text is removed.
    for gone in [vec![Uid(2)], (1..=17).map(Uid).collect()] {
        node.run(store_flags(INBOX_NUMBER, &gone, StoreFlags::Add, &["\\Deleted"])).unwrap();
        node.run(Op::Expunge { mailbox: MAILBOX, folder: INBOX_NUMBER, uids: None }).unwrap();
        assert!(node.store.index_files(INBOX).unwrap());
        index(&node);
    }

    assert_eq!(reads.load(Relaxed), 20);
    assert_eq!([found(&node, "o'brien pays"), found(&node, "pays o'brien")], [vec![18, 19, 20], vec![]]);
    let hits = search(&node, Scope::Body, "invoice n19x");
    let [(19, file)] = hits.passages.as_slice() else { panic!("{hits:?}") };
    assert!(file.name == "scan19.pdf" && file.text.ends_with("invoice n19x") && file.text.len() <= 2048);
    assert_eq!(hits.gaps, SearchGaps::default());
    let by_name = |needle| search(&node, Scope::Field(String::new()), needle).matching;
    assert_eq!([by_name("scan18"), by_name("invoice")], [vec![(0, 18)], vec![]]);

    let keys = vec![TextKey::new(Scope::Text, "invoice")];
    let query = SearchQuery { mailbox: MAILBOX, folder: INBOX_NUMBER, keys, uids: (0..99).collect() };
    assert!(node.store.search(GROUP, &query).matching[0].is_empty(), "IMAP does not search files");
}
