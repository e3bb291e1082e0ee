//! The full-text index finds exactly what a scan finds, whatever happens to the folder or to the index.

use std::sync::Arc;

use proptest::{collection::vec, prelude::*};
use quorumail_message::mime;
use quorumail_store::*;
use quorumail_text::{Scope, Searchable, TextHits, TextKey};
use roaring::RoaringBitmap;

use crate::world::*;

const FOLDERS: [&str; 2] = ["INBOX", "Archive"];
const WORDS: [&str; 27] = [
    "invoice",
    "voice",
    "in",
    "Müller",
    "MU\u{308}LLERIN",
    "muller",
    "Łódź",
    "lodz",
    "café",
    "\u{301}",
    "straße",
    "a@b.example",
    "2024-05",
    "会议记录",
    "x",
    "re:",
    "--",
    "ice",
    "O’Brien",
    "o'brien",
    "„2024–05“",
    "мой",
    "мои",
    "산사",
    "x\u{200c}x",
    "o´b",
    "  ",
];

/// A seeded generator (SplitMix64).
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 33) as usize % bound
    }

    fn letters(&mut self, count: usize) -> String {
        (0..count).map(|_| char::from(b'a' + self.below(26) as u8)).collect()
    }

    fn phrase(&mut self, most: usize) -> String {
        let count = self.below(most + 1);
        (0..count)
            .map(|_| [WORDS[self.below(WORDS.len())], [" ", " ", "", ", "][self.below(4)]].concat())
            .collect()
    }

    /// `noisy` messages have so many unique words that they get signatures.
    fn message(&mut self, noisy: bool) -> String {
        let noise: String = (0..if noisy { 60 } else { 0 }).map(|_| self.letters(12) + " ").collect();
        let cc = if self.below(3) == 0 { format!("Cc: {}\r\n", self.phrase(2)) } else { String::new() };
        let (subject, other, body) = (self.phrase(3), self.phrase(2), self.phrase(8));
        format!("Subject: {subject}\r\n{cc}X-Other: {other}\r\n\r\n{noise}{body}\r\n")
    }

    /// Its needle is any part of a phrase.
    fn key(&mut self) -> TextKey {
        let phrase: Vec<char> = self.phrase(2).chars().collect();
        let start = self.below(phrase.len() / 2 + 1);
        let end = phrase.len() - self.below((phrase.len() - start) / 2 + 1);
        let field = |name: &str| Scope::Field(name.to_owned());
        let scope = [Scope::Body, Scope::Text, field("SUBJECT"), field("cc")][self.below(4)].clone();
        let key = TextKey::new(scope, &phrase[start..end].iter().collect::<String>());
        if self.below(2) == 0 { key } else { key.ignoring_accents() }
    }
}

fn started(index: &MemoryIndex) -> Node {
    let mut node = Node::open_on(index, Arc::default());
    node.run(Op::OpenMailbox(MAILBOX)).unwrap();
    node
}

fn address_of(node: &Node, name: &str) -> FolderAddress {
    FolderAddress { group: GROUP, mailbox: MAILBOX, folder: node.folder(name).unwrap().id }
}

/// All steps of a search for the UIDs below UIDNEXT, through the encoded query.
fn search(node: &Node, name: &str, keys: &[TextKey]) -> TextHits {
    let folder = node.folder(name).unwrap();
    let mut hits = TextHits { remaining: (0..folder.uid_next.0).collect(), ..TextHits::default() };
    while !hits.remaining.is_empty() {
        let uids = hits.remaining.clone();
        let query = SearchQuery { mailbox: MAILBOX, folder: folder.id, keys: keys.to_vec(), uids };
        let reply = node.store.query_bytes(GROUP, query.encode());
        let step = query.into_hits(&reply);
        assert!(step.remaining.len() < hits.remaining.len());
        hits.extend(step);
    }
    hits
}

fn assert_equals_scan(node: &Node, name: &str, keys: &[TextKey]) {
    let hits = search(node, name, keys);
    assert!(hits.undecided.is_empty() || !keys.iter().any(TextKey::needs_body));
    let uids = uids_of(&node.select(name).uids);
    let mut scanned = vec![RoaringBitmap::new(); keys.len()];
    for (uid, octets) in uids.iter().zip(node.bodies_of(address_of(node, name).folder, &uids)) {
        let octets = octets.unwrap();
        let (header, text) = (&octets[..mime::header_end(&octets).unwrap()], Searchable::of(&octets));
        for (key, scanned) in keys.iter().zip(&mut scanned) {
            if key.matches(header, Some(&text)).unwrap() && !hits.undecided.contains(uid.0) {
                scanned.insert(uid.0);
            }
        }
    }
    for ((key, indexed), scanned) in keys.iter().zip(&hits.matching).zip(&scanned) {
        assert_eq!(
            indexed.iter().collect::<Vec<_>>(),
            scanned.iter().collect::<Vec<_>>(),
            "{key:?} in {name}"
        );
    }
}

fn expunge(node: &mut Node, folder: FolderId, uids: &[Uid]) {
    node.run(store_flags(folder, uids, StoreFlags::Add, &["\\Deleted"])).unwrap();
    node.run(Op::Expunge { mailbox: MAILBOX, folder, uids: Some(uids.to_vec()) }).unwrap();
}

fn maintain(node: &Node, address: FolderAddress) {
    while node.store.maintain_search_index(address).unwrap() {}
}

/// Gives a folder the identity of a lost one, which renumbers its messages, and fills in some of the reserved UIDs.
fn restore(node: &mut Node, name: &str, dice: &mut Dice) {
    const RESERVED: usize = 200;
    let uid_validity = UidValidity(900);
    let source =
        FolderSource { uid_validity, uid_next: Uid(RESERVED as u32), highest_mod_seq: ModSeq(1), keep: true };
    let folder = || name.to_owned();
    let reclaim =
        Op::ReclaimFolder { mailbox: MAILBOX, folder: folder(), special_use: None, subscribed: true, source };
    while node.run(reclaim.clone()).unwrap() == Applied::More {}
    for _ in 0..dice.below(100) {
        let place = RestorePlace::Uid { source: uid_validity, uid: Uid(1 + dice.below(RESERVED - 1) as u32) };
        let (flags, internal_date) = (flags(&[]), Timestamp(1));
        let op = Op::RestoreMessage {
            mailbox: MAILBOX,
            folder: folder(),
            place,
            flags,
            internal_date,
            quota: NO_QUOTA,
        };
        node.run_at(GROUP, 1_000_000, op, dice.message(false).as_bytes()).unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10))]

    #[test]
    fn indexed_results_equal_a_scan_through_every_change(seed: u64, steps in vec(0..11u8, 8..20)) {
        let (index, mut dice) = (MemoryIndex::default(), Dice(seed));
        let mut node = started(&index);
        for step in [0].into_iter().chain(steps) {
            let (name, other) = if dice.below(3) > 0 { (FOLDERS[0], FOLDERS[1]) } else { (FOLDERS[1], FOLDERS[0]) };
            let (address, share) = (address_of(&node, name), dice.below(4));
            let mut some = uids_of(&node.select(name).uids);
            some.retain(|_| dice.below(4) <= share);
            some.truncate(300);
            match step {
                0..=2 => {
                    let noise = dice.below(3);
                    for _ in 0..if step == 2 { 3 } else { 64 + dice.below(60) } {
                        let noisy = dice.below(2) < noise;
                        node.append(name, dice.message(noisy).as_bytes());
                    }
                }
                3..=5 if some.is_empty() => {}
                3 | 4 => drop(node.run(copy(address.folder, &some, other, step == 4, NO_QUOTA)).unwrap()),
                5 => expunge(&mut node, address.folder, &some),
                6 => restore(&mut node, name, &mut dice),
                7 => {
                    node.store.checkpoint().unwrap();
                    let bodies = Arc::clone(&node.bodies);
                    drop(node);
                    node = Node::open_on(&index, bodies);
                }
                8 => node.store.discard_search_index(address).unwrap(),
                9 => {
                    let other = Node::open_on(&MemoryIndex::default(), Arc::default());
                    transfer(&node.store, &other.store, GROUP);
                    transfer(&other.store, &node.store, GROUP);
                }
                _ => maintain(&node, address),
            }
            let fingerprint = node.store.fingerprint(GROUP).unwrap();
            for name in FOLDERS {
                for count in [1, 1, 1, 3] {
                    assert_equals_scan(&node, name, &(0..count).map(|_| dice.key()).collect::<Vec<_>>());
                }
            }
            prop_assert_eq!(node.store.fingerprint(GROUP).unwrap(), fingerprint);
        }
    }
}

/// Fills the INBOX with messages of about 8 KiB, and returns their size.
fn fill(node: &mut Node, count: usize, mut word: impl FnMut() -> String) -> u64 {
    for number in 0..count {
        let text: String = (0..1000).map(|_| word() + " ").collect();
        node.append(
            "INBOX",
            format!("Subject: report {number}\r\n\r\nThe {text}ticket{number}x\r\n").as_bytes(),
        );
    }
    node.folder("INBOX").unwrap().bytes
}

fn text(needle: &str) -> [TextKey; 1] {
    [TextKey::new(Scope::Text, needle)]
}

#[test]
fn rare_and_common_words_and_subjects_are_found_without_reading_a_message() {
    let (mut node, mut dice) = (started(&MemoryIndex::default()), Dice(1));
    let vocabulary: Vec<String> = (0..20_000).map(|rank| dice.letters(5 + rank % 5)).collect();
    // Ranks are about Zipf-distributed, as in natural text.
    let size = fill(&mut node, 600, || {
        let bound = 1 << dice.below(16);
        vocabulary[dice.below(vocabulary.len().min(bound))].clone()
    });
    maintain(&node, address_of(&node, "INBOX"));
    assert_eq!(search(&node, "INBOX", &text("THE")).matching[0].len(), 600);
    assert_eq!(search(&node, "INBOX", &text("cket77x")).matching, [RoaringBitmap::from([78])]);
    let subject = search(&node, "INBOX", &[TextKey::new(Scope::Field("Subject".into()), "port 59")]);
    assert_eq!((subject.matching[0].len(), subject.undecided.len()), (11, 0));
    let totals = node.store.search_totals();
    assert_eq!((totals.indexed_messages, totals.scanned_messages), (600, 0));
    assert!(totals.written_bytes < size / 4, "{totals:?} for {size}");

    // Nearly every message has both words, but few have them next to each other.
    let phrase = text(&format!("{} {}", vocabulary[40], vocabulary[41]));
    assert_equals_scan(&node, "INBOX", &phrase);
    assert!((1..200).contains(&node.store.search_totals().scanned_messages));
    let phrase = vocabulary[..3].join(" ");
    for cut in 0..5 {
        assert_equals_scan(&node, "INBOX", &text(&phrase[cut..phrase.len() - 2 * cut]));
    }
}

#[test]
fn text_without_repeated_words_keeps_the_index_small_and_useful() {
    let (mut node, mut dice) = (started(&MemoryIndex::default()), Dice(2));
    let size = fill(&mut node, 200, || dice.letters(7));
    assert_eq!(search(&node, "INBOX", &text("ticket77x")).matching, [RoaringBitmap::from([78])]);
    let totals = node.store.search_totals();
    assert!(totals.written_bytes < size * 3 / 10 && totals.scanned_messages < 100, "{totals:?} for {size}");
}

#[test]
fn the_index_finds_words_and_phrases_without_their_accents() {
    let mut dice = Dice(3);
    // The noisy messages get signatures.
    for noisy in [false, true] {
        let mut node = started(&MemoryIndex::default());
        for number in 0..70 {
            let filler: String = (0..100)
                .map(|_| if noisy { dice.letters(12) + " " } else { "and so on ".to_owned() })
                .collect();
            let name = ["María García", "Maria Garcia"].get(number).unwrap_or(&"Ann Lee");
            node.append("INBOX", format!("Subject: {name}\r\n\r\n{filler}{name}\r\n").as_bytes());
        }
        for scope in [Scope::Body, Scope::Field("subject".into())] {
            for (needle, uid) in [("garcia", 2), ("GARCÍA", 1), ("maria garcia", 2)] {
                let key = TextKey::new(scope.clone(), needle);
                let hits = search(&node, "INBOX", &[key.clone(), key.ignoring_accents()]);
                assert_eq!(
                    hits.matching,
                    [RoaringBitmap::from([uid]), RoaringBitmap::from([1, 2])],
                    "{needle}"
                );
            }
        }
        assert_eq!(node.store.search_totals().indexed_messages, 70);
        assert!(!node.store.maintain_search_index(address_of(&node, "INBOX")).unwrap());
    }
}

#[test]
fn corrupt_and_very_long_messages_are_left_to_the_caller() {
    let mut node = started(&MemoryIndex::default());
    let long = |lines: usize| format!("\r\n{}needle", "filler text\r\n".repeat(lines));
    for message in ["\r\nneedle".to_owned(), "\r\ncorrupt".to_owned(), long(50_000), long(400_000)] {
        node.append("INBOX", message.as_bytes());
    }
    assert_eq!(node.bodies.rot(b"corrupt"), 1);
    let hits = search(&node, "INBOX", &text("needle"));
    assert_eq!(
        (hits.matching, hits.undecided),
        (vec![RoaringBitmap::from([1, 3])], RoaringBitmap::from([2, 4]))
    );
}

#[test]
fn the_index_goes_with_its_mail_and_does_not_grow_while_paused() {
    let mut node = started(&MemoryIndex::default());
    let inbox = address_of(&node, "INBOX");
    let first = FolderAddress { group: 0, mailbox: MailboxId(0), folder: FolderId(0) };
    let uids: Vec<Uid> = (0..200).map(|_| node.append("INBOX", b"\r\nword")).collect();
    for (paused, indexed) in [(true, None), (false, Some(inbox))] {
        node.store.pause_search_indexing(paused);
        assert_eq!(search(&node, "INBOX", &text("word")).matching[0].len(), 200);
        assert_eq!(node.store.next_indexed_folder(first).unwrap(), indexed);
    }
    expunge(&mut node, inbox.folder, &uids[..101]);
    maintain(&node, inbox);
    assert_eq!(node.store.next_indexed_folder(first).unwrap(), None);
    assert_eq!(search(&node, "INBOX", &text("word")).matching[0].len(), 99);
    assert_eq!(node.store.next_indexed_folder(first).unwrap(), Some(inbox));
    node.store.remove(GROUP).unwrap();
    maintain(&node, inbox);
    assert_eq!(node.store.next_indexed_folder(first).unwrap(), None);
}
