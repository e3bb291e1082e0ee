//! The newest backup is the last descendant, whatever the clocks said.

use jiff::tz::TimeZone;
use quorumail_backup::{retention::Retention, *};
use quorumail_store::Timestamp;

use crate::{follow::timeline, world::*};

const MINUTE: i64 = 60_000;

/// Delivers a message, and takes a backup with a clock that is `error` milliseconds ahead.
async fn back_up(node: &mut Node, repository: &Repository, error: i64) -> BackupId {
    node.append("INBOX", &message(node.index));
    let (lease, parent) = (repository.lease("a test").await.unwrap(), repository.newest(UID).await.unwrap());
    let mut draft = draft(Timestamp(now().0 + error));
    for group in [0, GROUP] {
        let taken = node.take(repository, group, parent.as_ref()).await;
        draft.groups.push(GroupManifest { applied_at: draft.started, ..taken });
    }
    draft.parent = parent.map(|parent| parent.id);
    let id = repository.finish(draft, &lease).await.unwrap();
    lease.release().await.unwrap();
    id
}

#[tokio::test]
async fn a_backup_from_a_wrong_clock_takes_its_true_place() {
    for error in [10 * MINUTE, -10 * MINUTE] {
        let (place, mut node) = (Place::new(), Node::new());
        let (repository, mut watch, mut ids) = (place.open().await, BackupWatch::default(), Vec::new());
        for error in [0, error, 0, 0] {
            ids.push(back_up(&mut node, &repository, error).await);
            let newest = repository.newest(UID).await.unwrap().map(|newest| newest.id);
            assert_eq!(newest.as_ref(), ids.last());
            assert_eq!(watch.newest(&repository, UID).await.unwrap(), newest);
            assert_eq!(repository.newest_state(UID).await.unwrap().map(|state| state.0.id), newest);
        }
        let listed = repository.list().await.unwrap().backups;
        assert_eq!(Vec::from_iter(listed.into_iter().map(|info| info.id)), ids);

        place.forget(&ids.remove(2));
        let keep = Retention { last: 1, daily: 1, ..Retention::default() };
        let pruned = repository.prune(|_| true, &keep, &TimeZone::UTC, NO_GRACE, false).await.unwrap();

        assert_eq!(pruned.removed, ids[..2]);
    }
}

#[tokio::test]
async fn a_standby_moves_on_from_a_backup_of_a_fast_clock() {
    let (place, mut node) = (Place::new(), Node::new());
    let repository = place.open().await;
    let fast = back_up(&mut node, &repository, 10 * MINUTE).await;
    let mut timeline = timeline(&repository, &fast).await;
    let newest = back_up(&mut node, &repository, 0).await;

    timeline.refresh(None).await.unwrap();
    timeline.adopt_newest(true).await.unwrap();

    assert_eq!(timeline.approximate_cut().base.id, newest);
}
