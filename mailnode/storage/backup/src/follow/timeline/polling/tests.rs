//! Counts the requests of a timeline, with paused time. In these tests, a page of a listing has three names.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use quorumail_store::Timestamp;

use crate::{
    BackupId, BackupKey, Cluster, Counts, GroupManifest, Limits, Location, ManifestDraft, Repository,
    RepositoryConfig, Trigger,
    archive::{RunBuilder, Shipped},
    follow::Timeline,
};

const UID: &str = "source";
const NODES: u32 = 2;
/// The shortest interval at which a node polls.
const POLL_MILLIS: u32 = 500;
/// What the checks for forks and for a removed key leave of 20 listings a minute.
const LISTINGS_PER_MINUTE: u64 = 11;

/// What a cluster writes to its repository.
struct Source {
    repository: Repository,
    /// The next log index of each group.
    next: Vec<u64>,
    now: Timestamp,
}

impl Source {
    async fn back_up(&self) -> BackupId {
        let copy = |(next, group): (&u64, u32)| GroupManifest {
            group,
            cluster_uid: UID.to_owned(),
            position: vec![1],
            log_index: next - 1,
            applied_at: self.now.plus_millis(-i64::from(group)),
            root: None,
            counts: Counts::default(),
            packs: Vec::new(),
            uploaded_bytes: 0,
        };
        let draft = ManifestDraft {
            cluster: Cluster { uid: UID.to_owned(), ..Cluster::default() },
            started: self.now,
            parent: None,
            trigger: Trigger::Manual(String::new()),
            groups: self.next.iter().zip(0..).map(copy).collect(),
            resources: None,
            version: String::new(),
        };
        let lease = self.repository.lease("a test").await.unwrap();
        let id = self.repository.finish(draft, &lease).await.unwrap();
        lease.release().await.unwrap();
        id
    }

    /// Ships a run with one command, and returns its log index.
    async fn ship(&mut self, group: u32) -> u64 {
        let index = self.next[group as usize];
        let mut run = RunBuilder::new(UID, group, index).unwrap();
        run.push(index, Some((self.now, &b"command"[..]))).unwrap();
        self.repository.ship(run.finish(Timestamp(0))).await.unwrap();
        self.next[group as usize] += 1;
        index
    }

    /// Reports all groups idle, from this many nodes.
    async fn report(&self, nodes: u32) {
        for node in 0..nodes {
            let led = self.next.iter().zip(0_u32..).filter(|(_, group)| group % nodes == node);
            let idle: Vec<Shipped> =
                led.map(|(next, group)| Shipped { group, next: *next, through: self.now }).collect();
            self.repository.tell_shipped(UID, node.into(), &idle).await.unwrap();
        }
    }
}

struct Pair {
    source: Source,
    timeline: Timeline,
    _dir: tempfile::TempDir,
}

impl Pair {
    /// A source with one backup, and a timeline with its own connection that has not polled yet.
    async fn new(partitions: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = RepositoryConfig {
            location: Location::Directory(dir.path().to_owned()),
            key: BackupKey::parse(&[0xf0; 32]).unwrap(),
            limits: Limits::default(),
        };
        let repository = Repository::create_or_open(config.clone()).await.unwrap();
        let source = Source { repository, next: vec![10; partitions + 1], now: Timestamp(1_000_000) };
        let (base, repository) = (source.back_up().await, Repository::open(config).await.unwrap());
        let timeline = Timeline::open(repository, &base, "standby").await.unwrap();
        tokio::time::pause();
        Self { source, timeline, _dir: dir }
    }

    /// The same after the timeline has seen that the source is idle.
    async fn idle(partitions: usize) -> Self {
        let mut pair = Self::new(partitions).await;
        pair.idle_for(2, NODES).await;
        pair
    }

    async fn poll(&mut self) {
        self.timeline.poll_archive().await.unwrap();
        self.timeline.poll_backups().await.unwrap();
        self.source.now = self.source.now.plus_millis(POLL_MILLIS.into());
        tokio::time::advance(Duration::from_millis(POLL_MILLIS.into())).await;
    }

    /// Polls while `nodes` report every two seconds. Returns the timeline's listed pages and its reads.
    async fn idle_for(&mut self, seconds: u32, nodes: u32) -> (u64, u64) {
        let repository = self.timeline.repository.clone();
        let count = || (repository.0.objects.listed_pages(), repository.0.objects.reads.load(Relaxed));
        let before = count();
        for poll in 0..seconds * 1000 / POLL_MILLIS {
            if poll % 4 == 1 {
                self.source.report(nodes).await;
            }
            self.poll().await;
        }
        (count().0 - before.0, count().1 - before.1)
    }

    fn lag_millis(&self) -> i64 {
        self.source.now.0 - self.timeline.approximate_cut().at.0
    }

    fn position(&self, group: u32) -> u64 {
        self.timeline.approximate_cut().positions[&group]
    }
}

#[tokio::test]
async fn the_requests_for_an_idle_source_do_not_grow_with_its_partitions_or_runs() {
    for (partitions, runs) in [(1, 0), (256, 0), (1, 12)] {
        let mut pair = Pair::idle(partitions).await;
        for _ in 0..runs {
            pair.source.ship(0).await;
        }
        pair.idle_for(4, NODES).await;

        let (pages, reads) = pair.idle_for(60, NODES).await;

        assert!(pages <= LISTINGS_PER_MINUTE, "{pages} listings with {partitions} partitions");
        assert_eq!(reads, u64::from(NODES * 60_000 / POLL_MILLIS), "each poll reads only the reports");
        assert!(pair.lag_millis() <= 2000);
        assert_eq!(pair.position(0), pair.source.next[0] - 1);
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_source_without_an_archive_costs_no_more_and_its_next_backup_is_adopted() {
    let mut pair = Pair::new(4).await;
    pair.idle_for(61, 0).await;

    let (pages, reads) = pair.idle_for(120, 0).await;
    assert!(pages <= 2 * LISTINGS_PER_MINUTE && reads == 0, "{pages} listings, {reads} reads");

    let backup = pair.source.back_up().await;
    pair.idle_for(21, 0).await;
    assert_eq!(pair.timeline.approximate_cut().base.id, backup);
}

#[tokio::test]
async fn reported_runs_and_added_partitions_are_found_by_the_next_poll() {
    let mut pair = Pair::idle(4).await;
    pair.source.repository.announce_partition(UID, 5, pair.source.now).await.unwrap();
    pair.source.next.push(1);
    let shipped = [pair.source.ship(0).await, pair.source.ship(3).await, pair.source.ship(5).await];
    pair.source.report(NODES).await;

    pair.poll().await;

    assert_eq!([0, 3, 5].map(|group| pair.position(group)), shipped);
    assert_eq!(pair.timeline.gap(), None);
}

/// Versions before 0.4.0 do not report a busy group.
#[tokio::test]
async fn a_source_that_becomes_busy_without_reports_is_noticed_and_then_followed_by_every_poll() {
    let mut pair = Pair::idle(4).await;
    for round in 0..4 {
        for group in 0..=4 {
            pair.source.ship(group).await;
        }
        let shipped_at = pair.source.now;
        if round == 0 {
            pair.idle_for(30, 0).await;
        }
        pair.poll().await;
        assert_eq!(pair.timeline.approximate_cut().at, shipped_at, "round {round}");
    }
}

#[tokio::test]
async fn the_report_of_a_new_node_is_found() {
    let mut pair = Pair::idle(4).await;
    pair.idle_for(60, NODES).await;
    pair.idle_for(34, NODES + 1).await;
    assert!(pair.lag_millis() <= 2000);
}

#[tokio::test]
async fn a_refresh_finds_the_runs_that_polls_have_not_listed_yet() {
    let mut pair = Pair::idle(1).await;
    let shipped = [pair.source.ship(0).await, pair.source.ship(1).await];
    pair.poll().await;
    assert_ne!([0, 1].map(|group| pair.position(group)), shipped);

    pair.timeline.refresh(None).await.unwrap();

    assert_eq!([0, 1].map(|group| pair.position(group)), shipped);
}
