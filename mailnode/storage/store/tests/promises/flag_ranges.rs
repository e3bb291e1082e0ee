//! Changing flags by ranges, which packs them into blocks, has the same effects as changing them message by message.

use quorumail_store::*;

use crate::world::*;

/// A node whose INBOX has 2^`doublings` messages.
fn filled(doublings: u32) -> (tempfile::TempDir, Node, FolderId) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::open(&dir.path().join("index"));
    node.append("INBOX", b"x");
    let inbox = node.folder("INBOX").unwrap().id;
    for doubling in 0..doublings {
        let all: Vec<Uid> = (1..=1 << doubling).map(Uid).collect();
        node.run(copy(inbox, &all, "INBOX", false, NO_QUOTA)).unwrap();
    }
    (dir, node, inbox)
}

fn range(first: u32, last: u32) -> UidRange {
    UidRange { first: Uid(first), last: Uid(last) }
}

fn by_ranges(
    folder: FolderId,
    ranges: Vec<UidRange>,
    mode: StoreFlags,
    names: &[&str],
    since: Option<ModSeq>,
) -> Op {
    Op::StoreFlagRanges {
        mailbox: MAILBOX,
        folder,
        ranges,
        mode,
        flags: flags(names),
        unchanged_since: since,
    }
}

fn rows(table: &FlagTable) -> Vec<(Uid, ModSeq, Flags)> {
    let mut rows = Vec::new();
    for run in &table.runs {
        let uids = run.uids.first.0..=run.uids.last.0;
        rows.extend(uids.map(|uid| (Uid(uid), run.mod_seq, table.sets[run.set as usize].clone())));
    }
    rows
}

fn queried(node: &Node, folder: FolderId) -> Vec<(Uid, ModSeq, Flags)> {
    let (mut all, mut next) = (Vec::new(), Some(Uid(1)));
    while let Some(first) = next {
        let query = Query::Flags { mailbox: MAILBOX, folder, ranges: vec![range(first.0, u32::MAX)] };
        let Reply::Flags(table) = node.store.query(GROUP, &query) else { panic!("no flags") };
        all.extend(rows(&table));
        next = table.next;
    }
    all
}

fn changed(node: &Node, folder: FolderId, since: ModSeq) -> Vec<MessageMeta> {
    let (mut all, mut next) = (Vec::new(), Some((since, Uid(u32::MAX))));
    while let Some(after) = next {
        let query = Query::Changes { mailbox: MAILBOX, folder, since, after, uids_from: Uid(1), limit: 300 };
        let Reply::Changes(Some(page)) = node.store.query(GROUP, &query) else { panic!("no changes") };
        all.extend(page.changed);
        next = page.more;
    }
    all.sort_by_key(|message| message.uid);
    all
}

#[test]
fn packed_flags_behave_like_those_in_records() {
    let ((_one, mut packed, inbox), (_other, mut plain, _)) = (filled(11), filled(11));
    let mut seed = 33u64;
    let mut random = |below: u32| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as u32 % below
    };
    let long = ["a", "b", "c"].map(|letter| letter.repeat(100));
    let long = long.each_ref().map(String::as_str);
    for step in 0..80 {
        let highest = plain.folder("INBOX").unwrap().highest_mod_seq;
        let since = ModSeq(highest.0.saturating_sub(random(6).into()));
        let choices: [&[&str]; 5] = [&["\\Seen"], &["\\Deleted"], &["Work", "\\Flagged"], &[], &long];
        let names = choices[random(5) as usize];
        let mode = [StoreFlags::Add, StoreFlags::Remove, StoreFlags::Replace][random(3) as usize];
        let (first, len) = (1 + random(2100), random(if names == long { 20 } else { 1200 }));
        let ranges = vec![range(first, first + len), range(first + len + 2, first + len + 2)];
        let uids: Vec<Uid> = (first..=first + len).chain([first + len + 2]).map(Uid).collect();
        let few = &uids[..uids.len().min(40)];
        let same = match random(8) {
            0 => Some(store_flags(inbox, few, mode, names)),
            1 => Some(Op::Expunge { mailbox: MAILBOX, folder: inbox, uids: Some(few.to_vec()) }),
            2 => Some(copy(inbox, few, "INBOX", true, NO_QUOTA)),
            _ => None,
        };
        if let Some(op) = same {
            assert_eq!(packed.run(op.clone()), plain.run(op), "step {step}");
        } else {
            let (unchanged_since, flags) = ((random(4) == 0).then_some(since), flags(names));
            let expected = plain.run(Op::StoreFlags {
                mailbox: MAILBOX,
                folder: inbox,
                uids,
                mode,
                flags,
                unchanged_since,
            });
            let Ok(Applied::StoredRanges(stored)) =
                packed.run(by_ranges(inbox, ranges, mode, names, unchanged_since))
            else {
                panic!("step {step} was refused")
            };
            assert_eq!((stored.previous_mod_seq, stored.table.next), (highest, None));
            let found = Applied::Stored {
                mod_seq: stored.mod_seq,
                changed: rows(&stored.table),
                modified: stored.modified,
            };
            assert!(Ok(found) == expected, "step {step}");
        }
        assert_eq!(packed.select("INBOX"), plain.select("INBOX"), "step {step}");
        assert!(changed(&packed, inbox, since) == changed(&plain, inbox, since), "step {step}");
    }
    packed.store.audit(GROUP).unwrap();
    let messages = plain.messages(inbox);
    assert!(changed(&packed, inbox, ModSeq(0)) == messages);

    let dir = tempfile::tempdir().unwrap();
    let replica = Node::open(&dir.path().join("index"));
    transfer(&packed.store, &replica.store, GROUP);
    assert!(replica.messages(inbox) == messages);
    assert!(
        queried(&replica, inbox).into_iter().eq(messages.into_iter().map(|m| (m.uid, m.mod_seq, m.flags)))
    );

    while packed.run(Op::PurgeMailbox(MAILBOX)) == Ok(Applied::More) {}
    packed.store.audit(GROUP).unwrap();
}

#[test]
fn a_command_stops_at_its_bound_and_refuses_unordered_ranges() {
    let (_dir, mut node, inbox) = filled(13);
    let outcome = node.run(by_ranges(inbox, vec![range(1, u32::MAX)], StoreFlags::Add, &["\\Deleted"], None));
    let Ok(Applied::StoredRanges(stored)) = outcome else { panic!("{outcome:?}") };
    assert_eq!((stored.table.runs.len(), stored.table.next), (1, Some(Uid(5463))));
    for ranges in [vec![range(2, 1)], vec![range(1, 5), range(5, 6)]] {
        let outcome = node.run(by_ranges(inbox, ranges, StoreFlags::Add, &["\\Seen"], None));
        assert!(matches!(outcome, Err(Refusal::Invalid(_))), "{outcome:?}");
    }
    node.store.audit(GROUP).unwrap();
}
