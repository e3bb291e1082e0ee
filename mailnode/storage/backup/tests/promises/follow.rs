//! A store that follows another cluster through its backups and its archive.

use std::sync::Arc;

use quorumail_backup::{
    BackupId, Manifest, ManifestDraft, Repository, RepositoryError,
    follow::{Cut, Follower, Reload, Timeline},
};
use quorumail_store::{BodyId, Timestamp, Uid};

use crate::{
    archive::ship,
    world::{GROUP, Node, Place, draft, flip, message},
};

pub async fn timeline(repository: &Repository, base: &BackupId) -> Timeline {
    Timeline::open(repository.clone(), base, "standby").await.unwrap()
}

pub async fn advance(repository: &Repository, standby: &Node, cut: &Cut) -> Result<(), RepositoryError> {
    let groups = Vec::from_iter(cut.positions.keys().copied());
    let follower = Follower::new(repository.clone(), standby.store.clone(), Arc::default());
    follower.advance(cut, &groups, Reload::IfAhead).await
}

fn fingerprints(node: &Node) -> [[u8; 32]; 2] {
    [0, GROUP].map(|group| node.store.fingerprint(group).unwrap())
}

/// A backup that is stamped with the node's clock.
async fn back_up(node: &Node, repository: &Repository) -> Manifest {
    let (lease, at) = (repository.lease("a test").await.unwrap(), Timestamp(node.clock));
    let mut groups = vec![node.take(repository, 0, None).await, node.take(repository, GROUP, None).await];
    for group in &mut groups {
        (group.applied_at, group.log_index) = (at, node.index);
    }
    let id = repository.finish(ManifestDraft { groups, ..draft(at) }, &lease).await.unwrap();
    lease.release().await.unwrap();
    repository.manifest(&id).await.unwrap()
}

struct Pair {
    place: Place,
    repository: Repository,
    primary: Node,
    standby: Node,
    timeline: Timeline,
}

impl Pair {
    async fn new() -> Self {
        let (place, primary) = (Place::new(), Node::with_mail());
        let repository = place.open().await;
        let timeline = timeline(&repository, &back_up(&primary, &repository).await.id).await;
        Self { place, repository, primary, standby: Node::new(), timeline }
    }

    /// Delivers five messages, and archives these groups in runs that overlap the previous ones.
    async fn deliver(&mut self, archived: &[u32]) {
        let after = self.primary.index - 1;
        for number in 0..5 {
            self.primary.append("INBOX", &message(after + number));
        }
        for group in archived {
            ship(&self.repository, &self.primary, *group, after, 3).await;
        }
    }

    async fn follow(&mut self) -> Result<Cut, RepositoryError> {
        self.timeline.refresh(None).await?;
        self.timeline.adopt_newest(false).await?;
        let cut = self.timeline.approximate_cut();
        advance(&self.repository, &self.standby, &cut).await?;
        Ok(cut)
    }
}

#[tokio::test]
async fn a_follower_reaches_the_time_that_all_groups_have_shipped_and_adopts_backups_without_reloading() {
    let mut pair = Pair::new().await;
    pair.deliver(&[0, GROUP]).await;
    let (expected, at, index) = (fingerprints(&pair.primary), pair.primary.clock, pair.primary.index);
    pair.deliver(&[GROUP]).await;
    let first = pair.follow().await.unwrap();
    assert_eq!((first.at.0, fingerprints(&pair.standby)), (at, expected));

    pair.primary.expunge("INBOX", vec![Uid(1)]);
    let newer = back_up(&pair.primary, &pair.repository).await;
    assert_eq!(pair.follow().await.unwrap().base.id, first.base.id, "the archive has not passed it");
    for group in [0, GROUP] {
        ship(&pair.repository, &pair.primary, group, index, 100).await;
    }
    pair.deliver(&[0, GROUP]).await;
    let cut = pair.follow().await.unwrap();

    let pinned: Vec<_> = pair.repository.pins().await.unwrap().into_iter().map(|pin| pin.backup).collect();
    assert_eq!(pinned, [newer.id]);
    let archived = pair.standby.store.body(GROUP, BodyId(index)).unwrap();
    assert!(archived.is_some() && archived == pair.primary.store.body(GROUP, BodyId(index)).unwrap());
    let newcomer = Node::new();
    advance(&pair.repository, &newcomer, &cut).await.unwrap();
    assert_eq!([fingerprints(&pair.standby), fingerprints(&newcomer)], [fingerprints(&pair.primary); 2]);
}

#[tokio::test]
async fn a_gap_or_a_damaged_run_stops_a_follower_until_the_next_backup() {
    for is_gap in [true, false] {
        let mut pair = Pair::new().await;
        let before = fingerprints(&pair.primary);
        pair.deliver(&[0, GROUP]).await;
        let run = pair.place.objects("archive/cluster-uid/1").remove(0);
        if is_gap {
            std::fs::remove_file(run).unwrap();
            pair.follow().await.unwrap();
            assert_eq!(pair.timeline.gap(), Some(GROUP));
        } else {
            flip(&run, |len| len / 2);
            assert_eq!(pair.follow().await.unwrap_err().reason(), "Damaged");
        }
        assert_eq!(fingerprints(&pair.standby), before);

        back_up(&pair.primary, &pair.repository).await;
        pair.deliver(&[0, GROUP]).await;
        pair.follow().await.unwrap();
        assert_eq!((fingerprints(&pair.standby), pair.timeline.gap()), (fingerprints(&pair.primary), None));
    }
}

#[tokio::test]
async fn a_follower_that_has_passed_the_cut_returns_to_it() {
    let mut pair = Pair::new().await;
    let after = pair.primary.index;
    pair.primary.append("INBOX", &message(100));
    let (expected, at) = (fingerprints(&pair.primary), Timestamp(pair.primary.clock));
    pair.deliver(&[]).await;
    for group in [0, GROUP] {
        ship(&pair.repository, &pair.primary, group, after, 100).await;
    }
    pair.follow().await.unwrap();

    pair.timeline.refresh(Some(at)).await.unwrap();
    advance(&pair.repository, &pair.standby, &pair.timeline.exact_cut(false).await.unwrap()).await.unwrap();
    assert_eq!(fingerprints(&pair.standby), expected);
    let beyond = pair.timeline.refresh(Some(Timestamp(pair.primary.clock + 1))).await;
    assert_eq!(beyond.unwrap_err().reason(), "OutsideWindow");
}

#[tokio::test]
async fn a_backup_that_lacks_a_pack_loads_no_part_of_the_group() {
    let mut pair = Pair::new().await;
    for pack in pair.place.objects("packs") {
        std::fs::remove_file(pack).unwrap();
    }
    assert_eq!(pair.follow().await.unwrap_err().reason(), "Missing");
    assert_eq!(pair.standby.store.position(GROUP).unwrap(), None);
    let base = pair.timeline.approximate_cut().base.id;
    assert_eq!(Timeline::open(pair.repository, &base, "other").await.unwrap_err().reason(), "Missing");
}
