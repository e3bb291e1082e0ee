//! Backups and points in time of a mailbox that moves between partitions meanwhile.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use quorumail_backup::{
    Depth, GroupManifest, LoadedMailboxes, MailboxCopies, Manifest, ManifestDraft, ReplayEnd, Repository,
    Which, take_group,
};
use quorumail_store::{
    Applied, BodyQuery, BodyReply, MAILBOX_DATA_LEVEL, MoveChange, MoveId, MovePage, MoveQuery, MoveReply,
    MoveStep, Op, PartitionId, ResidenceState, Store, Timestamp, Uid,
};
use tokio_util::sync::CancellationToken;

use crate::{
    archive::ship,
    world::{GROUP, MAILBOX, Node, Place, append, draft, enqueue, mailbox, message, now},
};

/// The partition that the mailbox is created in, and the other one.
const HOME: u32 = GROUP;
const OTHER: u32 = 2;

/// The moments that [`History::whole_move`] records.
const BEFORE: usize = 0;
const PARTLY_COPIED: usize = 1;
const THAWED: usize = 3;
const FROZEN: usize = 4;
const SWITCHED: usize = 5;
const RELEASED: usize = 6;
const DONE: usize = 8;

/// Every message of the mailbox, by folder and UID.
type Contents = BTreeMap<(String, Uid), Bytes>;

fn contents(store: &Store, partition: u32) -> Contents {
    let (export, mut found) = (store.export(partition).unwrap().unwrap(), Contents::new());
    for folder in export.folders(MAILBOX).unwrap() {
        let walked = export.messages(MAILBOX, folder.id, Uid(1), &mut |message| {
            found.insert((folder.name.clone(), message.meta.uid), message.body.read()?);
            Ok(ControlFlow::Continue(()))
        });
        walked.unwrap();
    }
    found
}

struct Moment {
    at: Timestamp,
    /// By group.
    copies: Vec<GroupManifest>,
    /// What the mailbox's user had been acknowledged.
    contents: Contents,
}

/// A node that moves a mailbox step by step, and copies all groups between the steps.
struct History {
    node: Node,
    repository: Repository,
    moments: Vec<Moment>,
    /// The latest move.
    id: MoveId,
    from: u32,
    to: u32,
    /// The partition that took the mailbox's last command.
    serving: u32,
    _place: Place,
}

impl History {
    async fn new() -> Self {
        let (place, mut node) = (Place::new(), Node::with_mail());
        // Later than the copies, which are stamped with the wall clock.
        (node.level, node.clock) = (MAILBOX_DATA_LEVEL, now().0 + 3_600_000);
        for number in 2..=MAILBOX.0 {
            node.run(0, mailbox(&format!("user{number}@example.org")), b"");
        }
        assert_eq!(node.store.directory().mailbox(MAILBOX).unwrap().partition, PartitionId(HOME));
        let (repository, moments, id) = (place.open().await, Vec::new(), MoveId(0));
        let mut history =
            Self { node, repository, moments, id, from: HOME, to: OTHER, serving: HOME, _place: place };
        history.record().await;
        history
    }

    /// Returns the number of the moment.
    async fn record(&mut self) -> usize {
        let mut copies = Vec::new();
        for group in [0, HOME, OTHER] {
            let parent = self.moments.last().map(|moment| &moment.copies[group as usize]);
            let source = self.node.source(group);
            copies.push(
                take_group(&self.repository, source, parent, |_| {}, CancellationToken::new()).await.unwrap(),
            );
        }
        let contents = contents(&self.node.store, self.serving);
        self.moments.push(Moment { at: Timestamp(self.node.clock), copies, contents });
        self.moments.len() - 1
    }

    fn change(&mut self, change: MoveChange) -> Applied {
        self.node.run(0, Op::ChangeMove { mailbox: MAILBOX, change }, b"")
    }

    fn step(&mut self, partition: u32, step: MoveStep, body: &[u8]) -> Applied {
        self.node.run(partition, Op::StepMove { mailbox: MAILBOX, id: self.id, step }, body)
    }

    fn deliver(&mut self) {
        let body = message(1000 + self.node.index);
        self.node.run(self.serving, append("INBOX"), &body);
    }

    /// Starts a move to the other partition, and copies a part of the mailbox.
    fn begin(&mut self) {
        (self.from, self.to) = (self.serving, HOME + OTHER - self.serving);
        let requested = self.change(MoveChange::Request { to: PartitionId(self.to), partitions: 2 });
        let Applied::MoveRequested(id) = requested else { panic!("{requested:?}") };
        self.id = id;
        self.change(MoveChange::Start(id));
        self.step(self.from, MoveStep::Track, b"");
        self.step(self.to, MoveStep::Prepare, b"");
        assert!(!self.copy_page(30));
    }

    /// Returns whether it was the last one.
    fn copy_page(&mut self, limit: u32) -> bool {
        let store = self.node.store.clone();
        let state = store.residence(self.to, MAILBOX).unwrap().unwrap().state;
        let ResidenceState::Arriving { cursor, .. } = state else { panic!("{state:?}") };
        let query = MoveQuery::Page { mailbox: MAILBOX, id: self.id, cursor: cursor.clone(), limit };
        let MoveReply::Page(MovePage { next, records, bodies, backlog, frozen, .. }) =
            store.query_move(self.from, &query)
        else {
            panic!("no page")
        };
        for (body, len) in bodies {
            let reply = store.query_bytes(self.from, BodyQuery::Read(body, 0..len).encode());
            let Some(BodyReply::Range(content)) = BodyReply::decode(&reply) else { panic!("no body") };
            self.step(self.to, MoveStep::Body(body), &content);
        }
        let is_last = frozen.is_some() && backlog == Some(0);
        self.step(self.to, MoveStep::Records { from: cursor, next, records, is_last }, b"");
        is_last
    }

    fn freeze_and_copy(&mut self, attempt: u32) {
        self.step(self.from, MoveStep::Freeze { attempt, max_changes: u64::MAX }, b"");
        while !self.copy_page(1000) {}
    }

    fn clean_and_finish(&mut self) {
        for partition in [self.to, self.from] {
            while self.step(partition, MoveStep::Clean, b"") == Applied::More {}
        }
        self.change(MoveChange::Finish(self.id));
    }

    /// A move whose first freeze is given up, with mail that arrives meanwhile. `meanwhile` runs after the first page.
    async fn whole_move(meanwhile: fn(&mut Node)) -> Self {
        let mut history = Self::new().await;
        history.begin();
        let (id, from, to) = (history.id, history.from, history.to);
        assert_eq!(history.record().await, PARTLY_COPIED);
        meanwhile(&mut history.node);
        history.freeze_and_copy(0);
        history.record().await;
        history.change(MoveChange::Retry { id, attempt: 0 });
        history.step(from, MoveStep::Thaw { attempt: 1 }, b"");
        history.deliver();
        assert_eq!(history.record().await, THAWED);
        history.freeze_and_copy(1);
        assert_eq!(history.record().await, FROZEN);
        history.change(MoveChange::Switch { id, attempt: 1 });
        assert_eq!(history.record().await, SWITCHED);
        history.step(from, MoveStep::Release { to: PartitionId(to) }, b"");
        assert_eq!(history.record().await, RELEASED);
        history.step(to, MoveStep::Open, b"");
        history.serving = to;
        history.deliver();
        history.record().await;
        history.clean_and_finish();
        assert_eq!(history.record().await, DONE);
        history
    }

    /// The directory, `HOME` and `OTHER`, each as it was at its moment.
    fn copies_at(&self, moments: [usize; 3]) -> Vec<GroupManifest> {
        (0..3).map(|group| self.moments[moments[group]].copies[group].clone()).collect()
    }

    async fn finish(&self, groups: Vec<GroupManifest>) -> Manifest {
        let lease = self.repository.lease("a test").await.unwrap();
        let id = self.repository.finish(ManifestDraft { groups, ..draft(now()) }, &lease).await.unwrap();
        lease.release().await.unwrap();
        self.repository.manifest(&id).await.unwrap()
    }

    /// Copies outdated groups again, while the move is stuck at the last of these moments. Returns which they were.
    async fn back_up(&self, moments: [usize; 3]) -> (Manifest, Vec<u32>) {
        let latest = &self.moments[moments.into_iter().max().unwrap()];
        let (mut groups, mut copies, mut repeated) =
            (self.copies_at(moments), MailboxCopies::default(), Vec::new());
        loop {
            for group in &groups {
                self.repository.read_moves(group, &mut copies).await.unwrap();
            }
            let outdated = copies.outdated_groups();
            if outdated.is_empty() {
                return (self.finish(groups).await, repeated);
            }
            for group in outdated {
                groups[group as usize] = latest.copies[group as usize].clone();
                repeated.push(group);
            }
            assert!(repeated.len() <= 3, "{moments:?}: {repeated:?}");
        }
    }

    /// Reads the mailbox as a restore of only that mailbox does.
    async fn restore(&self, manifest: &Manifest, until: Option<Timestamp>) -> Option<Contents> {
        let dir = tempfile::tempdir().unwrap();
        let accounts =
            self.repository.load(manifest, &[0], until, &dir.path().join("accounts")).await.unwrap();
        let directory = accounts.store().directory();
        let records = [directory.mailbox(MAILBOX).unwrap()];
        let (groups, path) = ([records[0].partition.0], dir.path().join("mail"));
        let wanted = (&directory, &records[..]);
        let loaded = self.repository.load_mailboxes(manifest, wanted, &groups, until, &path).await.unwrap();
        assert_eq!(loaded.backup.damage(), []);
        let read = |loaded: &LoadedMailboxes| {
            loaded.partitions.get(&MAILBOX).map(|partition| contents(loaded.backup.store(), partition.0))
        };
        let (end, path) = (until.map(ReplayEnd::Instant), dir.path().join("one"));
        let one =
            self.repository.load_mailbox(manifest, (&directory, &records[0]), end, &path).await.unwrap();
        assert_eq!(read(&one), read(&loaded));
        read(&one)
    }

    /// The backup holds the mailbox as it was at its first moment or later. Returns the groups that were copied again.
    async fn assert_whole(&self, moments: [usize; 3]) -> Vec<u32> {
        let (manifest, repeated) = self.back_up(moments).await;
        let restored = self.restore(&manifest, None).await;
        let since = &self.moments[moments.into_iter().min().unwrap()..];
        assert!(
            since.iter().any(|moment| Some(&moment.contents) == restored.as_ref()),
            "{moments:?}: {:?} messages",
            restored.map(|found| found.len())
        );
        repeated
    }

    /// A backup from before the move, and the archive since.
    async fn archive(&self) -> Manifest {
        let manifest = self.finish(self.copies_at([BEFORE; 3])).await;
        for group in &manifest.groups {
            ship(&self.repository, &self.node, group.group, group.log_index, self.node.index).await;
        }
        manifest
    }
}

#[tokio::test]
async fn a_backup_holds_a_moving_mailbox_whole_whenever_each_group_is_copied() {
    let history = History::whole_move(|_| {}).await;
    for directory in [BEFORE, FROZEN, DONE] {
        for source in [BEFORE, THAWED, SWITCHED, RELEASED, DONE] {
            for target in [BEFORE, PARTLY_COPIED, THAWED, RELEASED, DONE] {
                let repeated = history.assert_whole([directory, source, target]).await;
                let is_missed = source >= RELEASED && target < DONE;
                let is_expected =
                    repeated.is_empty() != is_missed && repeated.iter().all(|group| *group == OTHER);
                assert!(is_expected, "{:?}: {repeated:?}", [directory, source, target]);
            }
        }
    }
}

#[tokio::test]
async fn a_backup_holds_a_mailbox_that_moves_there_and_back_or_whose_move_is_undone() {
    let mut history = History::whole_move(|_| {}).await;
    history.begin();
    let returning = history.record().await;
    history.change(MoveChange::Cancel { id: history.id, reason: "cancelled".to_owned() });
    history.step(OTHER, MoveStep::Resume, b"");
    history.step(HOME, MoveStep::Discard { to: PartitionId(OTHER) }, b"");
    history.clean_and_finish();
    history.deliver();
    let undone = history.record().await;

    // Only a newer directory knows where the mailbox is returning from.
    assert_eq!(history.assert_whole([BEFORE, returning, BEFORE]).await, [0, OTHER]);
    assert_eq!(history.assert_whole([BEFORE, undone, PARTLY_COPIED]).await, [OTHER]);
    for moments in [[returning; 3], [BEFORE, returning, undone], [undone, BEFORE, PARTLY_COPIED], [undone; 3]]
    {
        assert!(history.assert_whole(moments).await.is_empty(), "{moments:?}");
    }
}

#[tokio::test]
async fn a_point_in_time_inside_any_phase_of_a_move_has_the_mailbox_as_it_was() {
    let history = History::whole_move(|_| {}).await;
    let manifest = history.archive().await;
    for (number, moment) in history.moments.iter().enumerate() {
        let restored = history.restore(&manifest, Some(moment.at)).await;
        assert!(restored.as_ref() == Some(&moment.contents), "moment {number}");
    }
}

#[tokio::test]
async fn a_point_in_time_has_a_moved_mailbox_although_a_fast_clock_ends_the_replay_of_its_target() {
    let history = History::whole_move(|node| {
        node.clock += 60_000;
        node.run(OTHER, enqueue(2), b"Subject: from a node with a fast clock\r\n\r\n");
        node.clock -= 60_000;
    })
    .await;
    let manifest = history.archive().await;
    let restored = history.restore(&manifest, Some(history.moments[DONE].at)).await;
    assert!(restored.as_ref() == Some(&history.moments[RELEASED].contents));
}

#[tokio::test]
async fn a_backup_that_missed_a_moved_mailbox_fails_verification_and_restores_no_part_of_it() {
    let history = History::whole_move(|_| {}).await;
    let moments = [DONE, DONE, PARTLY_COPIED];
    let unchecked = history.finish(history.copies_at(moments)).await;
    assert!(history.restore(&unchecked, None).await.is_none());
    history.back_up(moments).await;
    history.back_up([RELEASED; 3]).await;

    let findings = history.repository.verify(Which::All, Depth::Full, |_| {}).await.unwrap();
    let [damage] = &findings.damage[..] else { panic!("{findings:?}") };
    assert_eq!((findings.backups, &damage.object), (3, &format!("backups/{}", unchecked.id)));
    assert!(damage.what.contains("moved while it was taken"), "{damage:?}");
}

#[tokio::test]
async fn a_cut_includes_a_release_only_if_the_target_has_the_whole_mailbox() {
    let fast_clock: fn(&mut Node) = |node| {
        node.clock += 30_000;
        node.run(OTHER, enqueue(2), b"Subject: from a node with a fast clock\r\n\r\n");
        node.clock -= 30_000;
    };
    let equal_clocks: fn(&mut Node) = |_| {};
    for (meanwhile, is_released) in [(fast_clock, false), (equal_clocks, true)] {
        let history = History::whole_move(meanwhile).await;
        let mut timeline = crate::follow::timeline(&history.repository, &history.archive().await.id).await;
        timeline.refresh(Some(history.moments[RELEASED].at)).await.unwrap();
        let (standby, cut) = (Node::new(), timeline.exact_cut(false).await.unwrap());
        crate::follow::advance(&history.repository, &standby, &cut).await.unwrap();
        let source = standby.store.residence(HOME, MAILBOX).unwrap().unwrap().state;
        assert_eq!(matches!(source, ResidenceState::Away { .. }), is_released, "{source:?}");
    }
}
