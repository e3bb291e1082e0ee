//! After any history, the email index of every replica answers as a scan of the mailbox does.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proptest::{collection::vec, prelude::*};
use quorumail_store::{emails::*, *};

use crate::{emails::*, world::*};

const FOLDERS: [&str; 4] = ["INBOX", "Archive", "Trash", "Project"];
const FLAGS: [&str; 4] = ["\\Seen", "\\Flagged", "\\Deleted", "work"];
/// Distinct messages; appending one twice gives two messages of one email.
const MESSAGES: u32 = 23;

#[derive(Debug, Clone)]
enum Step {
    Append {
        folder: usize,
        number: u32,
        millis: i64,
        flag: usize,
    },
    Store {
        folder: usize,
        pick: u32,
        flag: usize,
        add: bool,
        packed: bool,
    },
    Copy {
        folder: usize,
        pick: u32,
        to: usize,
        remove: bool,
    },
    Expunge {
        folder: usize,
    },
    RecreateProject,
    /// Gives the guest the folders whose bits are set.
    Share(u8),
    /// The second replica is replaced by a snapshot of the first.
    Install,
    Maintain {
        replica: usize,
    },
    Check {
        replica: usize,
        max: u32,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let folder = || 0..FOLDERS.len();
    prop_oneof![
        6 => (folder(), 0..MESSAGES, 0..1000_i64, 0..8_usize)
            .prop_map(|(folder, number, millis, flag)| Step::Append { folder, number, millis, flag }),
        4 => (folder(), any::<u32>(), 0..FLAGS.len(), any::<bool>(), any::<bool>())
            .prop_map(|(folder, pick, flag, add, packed)| Step::Store { folder, pick, flag, add, packed }),
        3 => (folder(), any::<u32>(), folder(), any::<bool>())
            .prop_map(|(folder, pick, to, remove)| Step::Copy { folder, pick, to, remove }),
        2 => folder().prop_map(|folder| Step::Expunge { folder }),
        1 => Just(Step::RecreateProject),
        1 => (0..16_u8).prop_map(Step::Share),
        1 => Just(Step::Install),
        1 => (0..2_usize).prop_map(|replica| Step::Maintain { replica }),
        3 => (0..2_usize, 1..6_u32).prop_map(|(replica, max)| Step::Check { replica, max }),
    ]
}

#[derive(Debug, Clone, PartialEq)]
struct Scanned {
    thread: ObjectId,
    seconds: i64,
    size: u32,
    places: Vec<(FolderId, Uid, Flags)>,
}

impl Scanned {
    fn has(&self, flag: &Flag) -> bool {
        let mut marks = self.places.iter().map(|(_, _, flags)| flags.contains(flag));
        if flag.0 == "\\Seen" { marks.all(|mark| mark) } else { marks.any(|mark| mark) }
    }
}

/// The emails that a user sees.
type Model = BTreeMap<ObjectId, Scanned>;

fn scan(node: &Node, visible: &Visible) -> Model {
    let mut model = Model::new();
    for folder in node.folders().iter().filter(|f| visible.as_ref().is_none_or(|ids| ids.contains(&f.id))) {
        let uids = uids_of(&node.select(&folder.name).uids);
        for found in node.found(folder.id, &uids, Octets::Whole, u32::MAX).into_iter().flatten() {
            let MessageMeta { uid, flags, internal_date, size, .. } = found.meta;
            if flags.contains(&Flag("\\Deleted".to_owned())) {
                continue;
            }
            let id = Kind::Email.parse(&quorumail_text::email_id(&found.octets, internal_date.0)).unwrap();
            let thread = Kind::Thread.parse(&quorumail_text::thread_id(&found.octets)).unwrap();
            let fresh = Scanned { thread, seconds: internal_date.0 / 1000, size, places: Vec::new() };
            let email = model.entry(id).or_insert(fresh);
            email.places.push((folder.id, uid, flags));
            email.places.sort();
        }
    }
    model
}

fn holds(model: &Model, email: &Scanned, filter: &Filter) -> bool {
    let mut thread = model.values().filter(|other| other.thread == email.thread);
    let mut folders = email.places.iter().map(|(folder, ..)| folder);
    match filter {
        Filter::And(all) => all.iter().all(|filter| holds(model, email, filter)),
        Filter::Or(all) => all.iter().any(|filter| holds(model, email, filter)),
        Filter::Not(all) => !all.iter().any(|filter| holds(model, email, filter)),
        Filter::InFolder(wanted) => folders.any(|folder| folder == wanted),
        Filter::InOtherFolder(excluded) => folders.any(|folder| !excluded.contains(folder)),
        Filter::Before(time) => email.seconds * 1000 < time.0,
        Filter::SmallerThan(size) => u64::from(email.size) < *size,
        Filter::Keyword(flag) => email.has(flag),
        Filter::SomeInThread(flag) => thread.any(|other| other.has(flag)),
        Filter::AllInThread(flag) => thread.all(|other| other.has(flag)),
        Filter::HasAttachment | Filter::Text(_) => false,
    }
}

fn results(model: &Model, search: &Search) -> Vec<ObjectId> {
    let mut found: Vec<_> = model.iter().filter(|(_, email)| holds(model, email, &search.filter)).collect();
    found.sort_by_key(|(_, email)| {
        let value = |comparator: &Comparator| {
            let value = match &comparator.by {
                SortBy::Received => email.seconds,
                SortBy::Size => email.size.into(),
                SortBy::Keyword(flag) => email.has(flag).into(),
                SortBy::SomeInThread(flag) => holds(model, email, &Filter::SomeInThread(flag.clone())).into(),
                other => panic!("{other:?} is not modelled"),
            };
            if comparator.ascending { value } else { -value }
        };
        (search.sort.iter().map(value).collect::<Vec<i64>>(), -email.seconds)
    });
    let mut threads = BTreeSet::new();
    found.retain(|(_, email)| threads.insert(email.thread) || !search.collapse_threads);
    found.into_iter().map(|(id, _)| *id).collect()
}

fn searches() -> Vec<Search> {
    let flag = |name: &str| Flag(name.to_owned());
    let by = |by, ascending| vec![Comparator { by, ascending }];
    let inbox = Filter::InFolder(INBOX_NUMBER);
    let unread = Filter::Not(vec![Filter::Keyword(flag("\\Seen"))]);
    let old_or_small = Filter::Or(vec![Filter::Before(Timestamp(9000)), Filter::SmallerThan(60)]);
    let cases = [
        (inbox.clone(), by(SortBy::Received, false)),
        (inbox.clone(), by(SortBy::Received, true)),
        (Filter::And(vec![inbox, unread]), Vec::new()),
        (Filter::InOtherFolder([INBOX_NUMBER].into()), by(SortBy::Size, false)),
        (old_or_small, by(SortBy::Keyword(flag("work")), false)),
        (
            Filter::Not(vec![Filter::AllInThread(flag("\\Seen"))]),
            by(SortBy::SomeInThread(flag("\\Flagged")), true),
        ),
    ];
    let both = |(filter, sort): (Filter, Vec<Comparator>)| {
        [false, true].map(|collapse_threads| Search {
            filter: filter.clone(),
            sort: sort.clone(),
            collapse_threads,
            texts: Vec::new(),
        })
    };
    cases.into_iter().flat_map(both).collect()
}

fn threads_of(model: &Model) -> BTreeMap<ObjectId, Vec<ObjectId>> {
    let mut emails: Vec<_> = model.iter().collect();
    emails.sort_by_key(|(_, email)| email.seconds);
    let mut threads = BTreeMap::<ObjectId, Vec<ObjectId>>::new();
    for (id, email) in emails {
        threads.entry(email.thread).or_default().push(*id);
    }
    threads
}

fn counts_of(model: &Model) -> BTreeMap<FolderId, Counts> {
    let mut sets = BTreeMap::<FolderId, [BTreeSet<ObjectId>; 4]>::new();
    for (id, email) in model {
        for (folder, _, flags) in &email.places {
            let [emails, unread_emails, threads, unread_threads] = sets.entry(*folder).or_default();
            emails.insert(*id);
            threads.insert(email.thread);
            if !flags.contains(&Flag("\\Seen".to_owned())) {
                unread_emails.insert(*id);
                unread_threads.insert(email.thread);
            }
        }
    }
    let count = |sets: [BTreeSet<ObjectId>; 4]| {
        let [emails, unread_emails, threads, unread_threads] = sets.map(|set| set.len() as u32);
        Counts { emails, unread_emails, threads, unread_threads }
    };
    sets.into_iter().map(|(folder, sets)| (folder, count(sets))).collect()
}

/// `all`: the owner's model, whose objects a guest must not find unless they are in `model`.
fn check_present(node: &Node, visible: &Visible, model: &Model, all: &Model) {
    let answer = |request| ask(node, visible, request).unwrap().1;
    let Answer::Locate(found) = answer(Request::Locate(all.keys().copied().collect())) else { panic!() };
    for (id, found) in all.keys().zip(found) {
        let found = found.map(|email| Scanned {
            thread: email.thread,
            seconds: email.received.0 / 1000,
            size: email.size,
            places: email.places,
        });
        assert_eq!(found.as_ref(), model.get(id));
    }
    let (ids, threads) = (Vec::from_iter(threads_of(all).into_keys()), threads_of(model));
    let expected = ids.iter().map(|id| threads.get(id).cloned().unwrap_or_default()).collect();
    assert_eq!(answer(Request::Threads(ids)), Answer::Threads(expected));
    assert_eq!(answer(Request::Counts), Answer::Counts(counts_of(model)));
    for search in searches() {
        let ids = results(model, &search);
        let expected = Page { position: 0, total: ids.len() as u64, ids };
        assert_eq!(
            answer(Request::Query(search, Window { limit: 100, ..Window::default() })),
            Answer::Query(expected)
        );
    }
}

/// A client that applies the changes to what it knew has the current objects.
fn check_changes<T: PartialEq>(changes: &Changes, old: &BTreeMap<ObjectId, T>, new: &BTreeMap<ObjectId, T>) {
    let only_in = |a: &BTreeMap<ObjectId, T>, b: &BTreeMap<ObjectId, T>| -> Vec<ObjectId> {
        a.keys().filter(|id| !b.contains_key(id)).copied().collect()
    };
    assert_eq!(changes.created, only_in(new, old));
    assert_eq!(changes.destroyed, only_in(old, new));
    assert!(changes.updated.iter().all(|id| old.contains_key(id) && new.contains_key(id)));
    for (id, object) in new {
        assert!(old.get(id).is_none_or(|known| known == object) || changes.updated.contains(id));
    }
}

fn check_since(node: &Node, visible: &Visible, (since, old): &(String, Model), new: &Model, max: u32) {
    check_changes(&all_changes(node, visible, Kind::Email, since, max).unwrap(), old, new);
    check_changes(
        &all_changes(node, visible, Kind::Thread, since, max).unwrap(),
        &threads_of(old),
        &threads_of(new),
    );
    for search in searches() {
        let (mut ids, expected) = (results(old, &search), results(new, &search));
        let request = Request::QueryChanges { search, since: since.clone(), max: 1000 };
        let (_, Answer::QueryChanges(changes)) = ask(node, visible, request).unwrap() else { panic!() };
        ids.retain(|id| !changes.removed.contains(id));
        for (position, id) in changes.added {
            ids.insert(position as usize, id);
        }
        assert_eq!((changes.total, ids), (expected.len() as u64, expected));
    }
}

/// The operations of a step that changes the mailbox.
fn ops(node: &Node, step: &Step) -> Vec<(Op, Vec<u8>)> {
    let picked = |folder: usize, pick: u32| {
        let selection = node.select(FOLDERS[folder]);
        let mut uids = uids_of(&selection.uids);
        uids.retain(|uid| pick & (1 << (uid.0 % 32)) != 0);
        // Copies do not multiply beyond what one email may have.
        uids.truncate(3);
        (selection.folder.id, uids)
    };
    let op = match *step {
        Step::Append { folder, number, millis, flag } => {
            let received = i64::from(number * 7 % MESSAGES) * 1000 + millis;
            let flags = FLAGS.get(flag..=flag).unwrap_or_default();
            return vec![(append_at(FOLDERS[folder], flags, received), message(number, number % 7))];
        }
        Step::Store { folder, pick, flag, add, packed } => {
            let ((folder, uids), names) = (picked(folder, pick), [FLAGS[flag]]);
            let mode = if add { StoreFlags::Add } else { StoreFlags::Remove };
            if packed {
                let ranges = uids.iter().map(|&uid| UidRange { first: uid, last: uid }).collect();
                let flags = flags(&names);
                Op::StoreFlagRanges { mailbox: MAILBOX, folder, ranges, mode, flags, unchanged_since: None }
            } else {
                store_flags(folder, &uids, mode, &names)
            }
        }
        Step::Copy { folder, pick, to, remove } => {
            let (folder, uids) = picked(folder, pick);
            copy(folder, &uids, FOLDERS[to], remove, NO_QUOTA)
        }
        Step::Expunge { folder } => Op::Expunge { mailbox: MAILBOX, folder: picked(folder, 0).0, uids: None },
        Step::RecreateProject => {
            let delete = Op::DeleteFolder { mailbox: MAILBOX, folder: "Project".to_owned() };
            return vec![(delete, Vec::new()), (create("Project"), Vec::new())];
        }
        _ => return Vec::new(),
    };
    vec![(op, Vec::new())]
}

fn play(steps: &[Step]) {
    let indexes = [MemoryIndex::default(), MemoryIndex::default()];
    let mut nodes = indexes.each_ref().map(|index| Node::open_on(index, Arc::default()));
    for node in &mut nodes {
        node.run(create("Project")).unwrap();
        node.run_at(GROUP, 1_000_000, append_at("INBOX", &[], 0), &message(0, 0)).unwrap();
        track(node);
    }
    let mut users: [(Visible, Vec<(String, Model)>); 2] =
        [(None, Vec::new()), (Some([INBOX_NUMBER].into()), Vec::new())];
    for step in steps.iter().chain(&[Step::Check { replica: 1, max: 3 }]) {
        for (op, body) in ops(&nodes[0], step) {
            for node in &mut nodes {
                node.run_at(GROUP, 1_000_000, op.clone(), &body).unwrap();
            }
        }
        match *step {
            Step::Share(bits) => {
                let shared = FOLDERS.iter().enumerate().filter(|(bit, _)| bits & (1 << bit) != 0);
                users[1].0 = Some(shared.map(|(_, name)| nodes[0].folder(name).unwrap().id).collect());
            }
            Step::Install => transfer(&nodes[0].store, &nodes[1].store, GROUP),
            Step::Maintain { replica } => settle(&nodes[replica]),
            Step::Check { replica, max } => {
                let (node, all) = (&nodes[replica], scan(&nodes[0], &None));
                for (visible, known) in &mut users {
                    let model = scan(node, visible);
                    check_present(node, visible, &model, &all);
                    for earlier in known.iter().rev().step_by(2).take(3) {
                        check_since(node, visible, earlier, &model, max);
                    }
                    // From the other replica, whose index stays behind.
                    let issued = state(&nodes[1 - replica], visible);
                    assert_eq!(issued, state(node, visible));
                    known.push((issued, model));
                }
            }
            _ => {}
        }
    }
    assert_eq!(nodes[0].store.fingerprint(GROUP).unwrap(), nodes[1].store.fingerprint(GROUP).unwrap());
    nodes[0].store.audit(GROUP).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_replica_answers_as_a_scan_does_and_for_the_states_of_the_other(steps in vec(step(), 1..70)) {
        play(&steps);
    }
}
