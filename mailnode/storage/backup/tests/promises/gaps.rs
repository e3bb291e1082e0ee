//! Objects of the archive that are lost, and repositories that are replaced.

use std::{fs, ops::RangeBounds};

use jiff::tz::TimeZone;
use quorumail_backup::{
    archive::{MAX_LAG, RunBuilder, RunInfo, Shipped},
    follow::ArchiveProbe,
    retention::{ArchiveKept, Retention},
    *,
};
use quorumail_store::Timestamp;

use crate::{archive::ship, follow::timeline, world::*};

/// A backup, and three runs of the partition after it. The directory is idle.
struct Archive {
    place: Place,
    repository: Repository,
    node: Node,
    base: Manifest,
    runs: Vec<RunInfo>,
}

impl Archive {
    async fn new() -> Self {
        let (place, node) = (Place::new(), Node::with_mail());
        let repository = place.open().await;
        let base = node.back_up(&repository, None).await;
        let mut archive = Self { place, repository, node, base, runs: Vec::new() };
        archive.deliver().await;
        archive
    }

    /// Ships three more runs, and the node's report.
    async fn deliver(&mut self) {
        let after = self.node.index;
        self.node.clock = now().0;
        for number in 0..6 {
            self.node.append("INBOX", &message(after + number));
        }
        self.runs.extend(ship(&self.repository, &self.node, GROUP, after, 2).await);
        self.report(&[]).await;
        while now().0 <= self.node.clock {
            tokio::task::yield_now().await;
        }
    }

    async fn report(&self, more: &[Shipped]) {
        let through = Timestamp(self.node.clock);
        let directory = Shipped { group: 0, next: self.base.groups[0].log_index + 1, through };
        let partition = Shipped { group: GROUP, next: self.node.index + 1, through };
        self.repository.tell_shipped(UID, 0, &[&[directory, partition], more].concat()).await.unwrap();
    }

    fn lose(&self, runs: impl RangeBounds<usize>) {
        let objects = self.place.objects("archive/cluster-uid/1");
        for (_, object) in objects.iter().enumerate().filter(|(number, _)| runs.contains(number)) {
            fs::remove_file(object).unwrap();
        }
    }

    /// The open gaps, after checking that a verification and a follower find the same.
    async fn gaps(&self) -> Vec<ArchiveGap> {
        let end = self.repository.inventory(UID).await.unwrap().latest().unwrap();
        let findings = self.repository.verify(Which::All, Depth::Structure, |_| {}).await.unwrap();
        assert_eq!(findings.damage.len(), end.gaps.len(), "{findings:?}");
        for (damage, gap) in findings.damage.iter().zip(&end.gaps) {
            assert!(damage.what.contains(&gap.to_string()), "{damage:?}");
        }
        let mut follower = timeline(&self.repository, &end.backup).await;
        follower.refresh(None).await.unwrap();
        assert_eq!(follower.end(), end);
        end.gaps
    }

    async fn covered(&self) -> Vec<(u64, Option<u64>)> {
        let inventory = self.repository.inventory(UID).await.unwrap();
        inventory.covered_gaps().iter().map(|gap| (gap.first, gap.last)).collect()
    }

    async fn probe(&self) -> Result<Option<ArchiveGap>, RepositoryError> {
        ArchiveProbe::default().check(&self.repository, &self.base, GROUP, self.node.index + 1).await
    }
}

#[tokio::test]
async fn lost_runs_are_named_wherever_they_were_and_the_advised_state_can_be_restored() {
    for (first, last) in [(0, 0), (1, 1), (2, 2), (0, 1), (0, 2)] {
        let archive = Archive::new().await;
        assert_eq!((archive.gaps().await, archive.probe().await.unwrap()), (Vec::new(), None));

        archive.lose(first..=last);

        let expected = (GROUP, archive.runs[first].first, Some(archive.runs[last].last));
        let [gap] = archive.gaps().await[..] else { panic!("runs {first} to {last}") };
        for found in [gap, archive.probe().await.unwrap().unwrap()] {
            assert_eq!((found.group, found.first, found.last), expected);
        }
        assert!(
            gap.from < archive.runs[first].first_at && gap.to >= Some(archive.runs[last].last_at),
            "{gap}"
        );
        let problem = archive.repository.inventory(UID).await.unwrap().latest().unwrap().problem().unwrap();
        let advised = problem.split("`--until ").nth(1).and_then(|rest| rest.split('`').next()).unwrap();
        let advised = Timestamp(advised.parse::<jiff::Timestamp>().unwrap().as_millisecond());
        let dir = tempfile::tempdir().unwrap();
        let loaded = archive.repository.load(&archive.base, &[], Some(advised), dir.path()).await.unwrap();
        assert_eq!(loaded.reached()[&GROUP].log_index, gap.first - 1);
    }
}

#[tokio::test]
async fn a_group_that_lost_its_report_or_stopped_long_before_the_others_is_named() {
    let mut archive = Archive::new().await;
    fs::remove_file(&archive.place.objects("archive/cluster-uid/shipped")[0]).unwrap();
    let ends = |gaps: Vec<ArchiveGap>| gaps.iter().map(|gap| (gap.group, gap.last)).collect::<Vec<_>>();
    assert_eq!(ends(archive.gaps().await), [(0, None)]);

    archive.report(&[]).await;
    let max_lag = MAX_LAG.as_millis() as i64;
    // The last one follows a command from a clock that was wrong.
    for (later, expected) in [(max_lag / 2, &[][..]), (max_lag, &[(0, None)]), (-max_lag, &[])] {
        archive.node.clock += later;
        archive.node.append("INBOX", b"only the partition is archived");
        ship(&archive.repository, &archive.node, GROUP, archive.node.index - 1, 1).await;
        assert_eq!(ends(archive.gaps().await), expected);
    }
}

#[tokio::test]
async fn a_later_backup_covers_a_gap_and_retention_leaves_none() {
    let mut archive = Archive::new().await;
    archive.lose(1..=1);
    let newer = archive.node.back_up(&archive.repository, None).await;
    archive.deliver().await;

    assert_eq!(archive.gaps().await, []);
    assert_eq!(archive.covered().await, [(archive.runs[1].first, Some(archive.runs[1].last))]);
    let inventory = archive.repository.inventory(UID).await.unwrap();
    assert_eq!(inventory.latest_from(&archive.base).gaps.len(), 1, "the older backup does not cover it");

    let kept = ArchiveKept::new(UID, newer.finished, &inventory.windows());
    let retention = Retention { archive: Some(kept), ..Retention::default() };
    let pruned = archive.repository.prune(|_| true, &retention, &TimeZone::UTC, NO_GRACE, false).await;
    assert_eq!(pruned.unwrap().archive_runs, 2);
    assert_eq!((archive.gaps().await, archive.covered().await), (Vec::new(), Vec::new()));
}

#[tokio::test]
async fn an_added_partition_is_not_left_out_when_its_announcement_is_lost() {
    const ADDED: u32 = GROUP + 1;
    let archive = Archive::new().await;
    let mut run = RunBuilder::new(UID, ADDED, 1).unwrap();
    run.push(1, None).unwrap();
    archive.repository.ship(run.finish(Timestamp(0))).await.unwrap();
    archive.report(&[Shipped { group: ADDED, next: 2, through: Timestamp(archive.node.clock) }]).await;

    let end = archive.repository.inventory(UID).await.unwrap().latest().unwrap();
    let mut follower = timeline(&archive.repository, &end.backup).await;
    follower.refresh(None).await.unwrap();
    for end in [end, follower.end()] {
        let problem = end.problem().unwrap();
        assert!(
            problem.contains("partition 2 lacks log entries 0 to") && problem.contains("`--backup "),
            "{problem}"
        );
    }

    assert_eq!(
        ArchiveProbe::default().check(&archive.repository, &archive.base, ADDED, 2).await.unwrap(),
        None
    );
    assert_eq!(archive.gaps().await, []);
}

#[tokio::test]
async fn a_replaced_repository_is_noticed_and_runs_under_its_old_key_do_not_count() {
    let mut archive = Archive::new().await;
    assert!(archive.repository.is_in_place().await.unwrap());
    fs::remove_dir_all(archive.place.path()).unwrap();
    assert!(!archive.repository.is_in_place().await.unwrap());

    let new = archive.place.open().await;
    archive.base = archive.node.back_up(&new, None).await;
    assert!(!archive.repository.is_in_place().await.unwrap());
    archive.deliver().await;
    archive.repository = new;
    assert!(archive.probe().await.unwrap_err().is_damage());
}
