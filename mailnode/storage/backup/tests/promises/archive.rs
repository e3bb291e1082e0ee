//! Point-in-time restores from the archive.

use std::path::Path;

use jiff::tz::TimeZone;
use quorumail_backup::{
    archive::*,
    retention::{ArchiveKept, Reason, Retention},
    *,
};
use quorumail_store::{COMPRESSION_LEVEL, ContentHash, Op, SharedBody, TAGGED_LEVEL, Timestamp, UploadId};

use crate::world::*;

/// Ships a group's log after an index, in runs of `at_once` entries.
pub async fn ship(
    repository: &Repository,
    node: &Node,
    group: u32,
    after: u64,
    at_once: u64,
) -> Vec<RunInfo> {
    let (mut first, mut shipped) = (after + 1, Vec::new());
    while first <= node.index {
        let mut builder = RunBuilder::new(UID, group, first).unwrap();
        let mut through = Timestamp(0);
        for (of, index, at, command) in
            &node.log[first as usize - 1..node.log.len().min((first + at_once) as usize - 1)]
        {
            builder.push(*index, (*of == group).then_some((*at, &command[..]))).unwrap();
            through = *at;
        }
        first = builder.next_index();
        shipped.push(repository.ship(builder.finish(through)).await.unwrap());
    }
    shipped
}

/// A node whose clock follows the wall clock, as in a real cluster.
fn node_of_today() -> Node {
    let mut node = Node::with_mail();
    node.clock = now().0 + 60_000;
    node
}

#[tokio::test]
async fn compressed_mail_comes_back_from_a_backup_and_from_the_archive() {
    let (place, mut node) = (Place::new(), node_of_today());
    node.level = COMPRESSION_LEVEL;
    let (repository, long) = (place.open().await, |number: u64| message(number).repeat(200));
    node.append("INBOX", &long(1));
    let (manifest, backed_up) = (node.back_up(&repository, None).await, node.index);
    node.append("INBOX", &long(2));
    let archived = quorumail_store::BodyId(node.index);
    assert!(node.store.place_of(GROUP, archived).unwrap().unwrap().is_compressed());
    ship(&repository, &node, GROUP, backed_up, 7).await;
    ship(&repository, &node, 0, manifest.group(0).unwrap().log_index, 7).await;

    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&manifest, &[], Some(Timestamp(node.clock)), dir.path()).await.unwrap();
    assert_eq!(Snapshot::of(loaded.store()), Snapshot::of(&node.store));
    let (places, bodies) =
        (vec![loaded.store().place_of(GROUP, archived).unwrap().unwrap()], loaded.bodies().clone());
    let read = tokio::task::spawn_blocking(move || bodies.read_ahead(places).whole(1)).await.unwrap();
    assert_eq!(read.unwrap(), long(2));
    let found = BaseReader::new(repository.clone()).find_body(&manifest, GROUP, archived).await.unwrap();
    assert_eq!(found.unwrap(), long(2));
}

#[tokio::test]
async fn any_instant_of_the_window_comes_back_and_others_are_refused_with_the_window() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let mut states = Vec::new();
    for number in 0..20u64 {
        match number % 4 {
            3 => node.expunge("INBOX", vec![quorumail_store::Uid(number as u32)]),
            _ => {
                node.append("INBOX", &message(1000 + number));
            }
        }
        states.push((Timestamp(node.clock), Snapshot::of(&node.store)));
    }
    for group in [0, GROUP] {
        // They may begin before what the backup holds.
        let after = manifest.group(group).unwrap().log_index - 2;
        ship(&repository, &node, group, after, 7).await;
    }
    let windows = repository.window(UID).await.unwrap();
    assert_eq!(windows.len(), 1);
    assert_eq!(windows[0].latest, Timestamp(node.clock));

    for (at, expected) in [&states[0], &states[7], &states[19]] {
        assert_eq!(repository.for_instant(UID, *at).await.unwrap().id, manifest.id);
        let dir = tempfile::tempdir().unwrap();
        let loaded = repository.load(&manifest, &[], Some(*at), dir.path()).await.unwrap();
        assert_eq!(&Snapshot::of(loaded.store()), expected);
        assert_eq!(loaded.reached()[&GROUP].at, *at);
    }
    // Right before the last command.
    let dir = tempfile::tempdir().unwrap();
    let at = Timestamp(node.clock - 1);
    let loaded = repository.load(&manifest, &[GROUP], Some(at), dir.path()).await.unwrap();
    assert_eq!(loaded.reached()[&GROUP].log_index, node.index - 1);

    for at in [windows[0].earliest.plus_millis(-1), windows[0].latest.plus_millis(1)] {
        let error = repository.for_instant(UID, at).await.unwrap_err();
        assert_eq!(error.reason(), "OutsideWindow");
        let year = jiff::Timestamp::now().strftime("%Y-").to_string();
        assert!(
            error.to_string().matches(&year).count() >= 3,
            "it names the instant and the window: {error}"
        );
        let error = repository.load(&manifest, &[], Some(at), &dir.path().join("x")).await.unwrap_err();
        assert_eq!(error.reason(), "OutsideWindow");
    }
    assert!(
        matches!(repository.for_instant("nobody", at).await, Err(RepositoryError::OutsideWindow { windows, .. }) if windows.is_empty())
    );
}

#[tokio::test]
async fn shared_bodies_and_save_dates_come_back_from_a_backup_and_from_the_archive() {
    let (place, mut node) = (Place::new(), node_of_today());
    node.level = TAGGED_LEVEL;
    let (repository, common) = (place.open().await, noise(1, 50_000));
    let deliver = |node: &mut Node, upload, own: &[u8]| {
        let shared = SharedBody { hash: ContentHash([1; 32]), len: 50_000, upload, chunks: 1 };
        node.run(GROUP, Op::WithSharedBody { shared, op: Box::new(append("INBOX")) }, own);
    };
    node.run(GROUP, Op::Chunk { upload: UploadId(1), number: 0 }, &common);
    deliver(&mut node, Some(UploadId(1)), b"first");
    deliver(&mut node, None, b"second");
    let manifest = node.back_up(&repository, None).await;
    assert_loads(&repository, &manifest, &Snapshot::of(&node.store)).await;

    // Its header fields are in the archive, and the rest is in the backup.
    deliver(&mut node, None, b"third");
    for group in [0, GROUP] {
        ship(&repository, &node, group, manifest.group(group).unwrap().log_index, 7).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&manifest, &[], Some(Timestamp(node.clock)), dir.path()).await.unwrap();
    let restored = Snapshot::of(loaded.store());
    assert_eq!(restored, Snapshot::of(&node.store));
    let third = [&b"third"[..], &common].concat();
    assert!(restored.messages.values().any(|body| body.as_ref().is_ok_and(|body| *body == third)));
}

#[tokio::test]
async fn a_gap_ends_the_window_and_a_run_without_commands_moves_it_on() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    for number in 0..12 {
        node.append("INBOX", &message(number));
    }
    let mut runs = Vec::new();
    for group in [0, GROUP] {
        runs.push(ship(&repository, &node, group, manifest.group(group).unwrap().log_index, 4).await);
    }
    let idle = Timestamp(node.clock + 60_000);
    for group in [0, GROUP] {
        let run = RunBuilder::new(UID, group, node.index + 1).unwrap().finish(idle);
        repository.ship(run).await.unwrap();
    }
    assert_eq!(repository.window(UID).await.unwrap()[0].latest, idle);
    let lost = &runs[1][1];
    let of_lost =
        |object: &std::path::PathBuf| object.to_str().unwrap().contains(&format!("/1/{:020}-", lost.first));
    std::fs::remove_file(place.objects("archive").into_iter().find(of_lost).unwrap()).unwrap();
    assert_eq!(
        repository.window(UID).await.unwrap(),
        [Window {
            earliest: manifest.groups.iter().map(|group| group.applied_at).max().unwrap(),
            latest: runs[1][0].last_at,
        }]
    );
}

#[tokio::test]
async fn runs_before_the_oldest_backup_go_with_a_prune() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let first = node.back_up(&repository, None).await;
    for number in 0..8 {
        node.append("INBOX", &message(number));
    }
    ship(&repository, &node, GROUP, first.group(GROUP).unwrap().log_index, 4).await;
    while now() <= first.started {
        std::hint::spin_loop();
    }
    let second = node.back_up(&repository, Some(&first)).await;
    node.append("INBOX", b"after");
    ship(&repository, &node, GROUP, second.group(GROUP).unwrap().log_index, 4).await;
    assert_eq!(place.objects("archive").len(), 3);
    let keep_one = Retention { last: 1, ..Retention::default() };
    let pruned = repository.prune(|_| true, &keep_one, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert_eq!((pruned.removed, pruned.archive_runs), (vec![first.id], 2));
    assert_eq!(place.objects("archive").len(), 1);
}

/// Backups with mail in between, all of which is shipped.
async fn archived(repository: &Repository, node: &mut Node, count: u64) -> Vec<(Manifest, Snapshot)> {
    let (mut backups, mut shipped) = (Vec::new(), [0; 2]);
    for number in 0..count {
        let before = now();
        while now() <= before {
            std::hint::spin_loop();
        }
        backups.push((node.back_up(repository, None).await, Snapshot::of(&node.store)));
        for more in 0..4 {
            node.append("INBOX", &message(number * 10 + more));
        }
        for (shipped, group) in shipped.iter_mut().zip([0, GROUP]) {
            *shipped = ship(repository, node, group, *shipped, 2).await.last().unwrap().last;
        }
    }
    backups
}

fn taken(backup: &(Manifest, Snapshot)) -> Timestamp {
    backup.0.groups.iter().map(|group| group.applied_at).max().unwrap()
}

#[tokio::test]
async fn an_archive_is_kept_for_as_long_as_is_asked_and_older_backups_are_single_instants() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let backups = archived(&repository, &mut node, 4).await;
    let latest = Timestamp(node.clock);
    let since = |backup: usize| Window { earliest: taken(&backups[backup]), latest };
    let windows = repository.window(UID).await.unwrap();
    assert_eq!(windows, [since(0)]);

    let archive = Some(ArchiveKept::new(UID, taken(&backups[2]), &windows));
    let keep_all = Retention { archive, ..Retention::default() };
    let pruned = repository.prune(|_| true, &keep_all, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert!(pruned.removed.is_empty() && pruned.archive_runs > 0, "{pruned:?}");
    let windows = repository.window(UID).await.unwrap();
    let instants = [0, 1].map(|backup| Window { latest: taken(&backups[backup]), ..since(backup) });
    assert_eq!(windows, [instants[0], instants[1], since(2)]);
    assert_eq!(repository.for_instant(UID, taken(&backups[2])).await.unwrap().id, backups[2].0.id);
    assert_loads(&repository, &backups[0].0, &backups[0].1).await;

    // Retention alone would keep only the last backup, and delete the archive that continues the previous one.
    let keep_one = Retention { last: 1, ..keep_all };
    let pruned = repository.prune(|_| true, &keep_one, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert_eq!(pruned.kept[0], (backups[2].0.id.clone(), vec![Reason::Archive]));
    assert_eq!((pruned.kept.len(), pruned.removed.len()), (2, 2));
    assert_eq!(repository.window(UID).await.unwrap(), [since(2)]);
}

#[tokio::test]
async fn an_archive_with_many_gaps_leads_to_the_same_instants_after_retention() {
    let (place, mut node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    for number in 0..10 {
        let backup = node.back_up(&repository, None).await;
        node.clock = now().0;
        node.append("INBOX", &message(number));
        ship(&repository, &node, 0, 0, 1_000).await;
        ship(&repository, &node, GROUP, backup.group(GROUP).unwrap().log_index, 1_000).await;
        if number % 2 == 0 {
            node.append("INBOX", b"lost before it was shipped");
        }
        while now().0 <= node.clock {
            std::hint::spin_loop();
        }
    }
    let windows = repository.window(UID).await.unwrap();
    assert_eq!(windows.len(), 6);
    let archive = Some(ArchiveKept::new(UID, Timestamp(0), &windows));
    let keep_one = Retention { last: 1, archive, ..Retention::default() };
    let pruned = repository.prune(|_| true, &keep_one, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert_eq!(pruned.removed.len(), 4);
    assert_eq!(repository.window(UID).await.unwrap(), windows);
}

#[tokio::test]
async fn the_backup_that_an_archive_leads_on_from_is_deleted_only_when_the_instants_may_go() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let backups = archived(&repository, &mut node, 3).await;
    let whole = repository.window(UID).await.unwrap();
    let name = |backup: usize| [backups[backup].0.id.to_string()];
    let error = repository.delete(&name(0), false, NO_GRACE, false).await.unwrap_err();
    assert_eq!(error.reason(), "NeededByArchive");
    // The archive continues from the previous backup.
    repository.delete(&name(1), false, NO_GRACE, false).await.unwrap();
    assert_eq!(repository.window(UID).await.unwrap(), whole);
    let deleted = repository.delete(&name(0), true, NO_GRACE, false).await.unwrap();
    assert!(deleted.archive_runs > 0, "{deleted:?}");
    let left = Window { earliest: taken(&backups[2]), latest: whole[0].latest };
    assert_eq!(repository.window(UID).await.unwrap(), [left]);
}

#[tokio::test]
async fn who_ships_next_goes_on_after_the_last_run_wherever_the_newest_backup_is() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let next = || repository.archive_next(UID, GROUP, None);
    assert_eq!(next().await.unwrap(), None);
    let first = node.back_up(&repository, None).await;
    let held = first.group(GROUP).unwrap().log_index;
    assert_eq!(next().await.unwrap(), Some(held + 1));
    node.append("INBOX", b"shipped");
    ship(&repository, &node, GROUP, held, 1).await;
    let shipped = node.index;
    assert_eq!(next().await.unwrap(), Some(shipped + 1));
    // Backups may be ahead of the archive: what is between must not be left out.
    node.append("INBOX", b"only in the backup");
    while now() <= first.started {
        std::hint::spin_loop();
    }
    node.back_up(&repository, None).await;
    assert_eq!(next().await.unwrap(), Some(shipped + 1));
    node.append("INBOX", b"after");
    ship(&repository, &node, GROUP, shipped, 1).await;
    assert_eq!(next().await.unwrap(), Some(node.index + 1));
    let known = repository.archive_next(UID, GROUP, Some(node.index + 5)).await.unwrap();
    assert_eq!(known, Some(node.index + 5));
}

#[tokio::test]
async fn the_newest_state_is_where_the_archive_ends_and_else_the_newest_backup() {
    let (place, mut node) = (Place::new(), Node::with_mail());
    let repository = place.open().await;
    assert_eq!(repository.newest_state(UID).await.unwrap(), None);
    let first = node.back_up(&repository, None).await;
    node.append("INBOX", b"between");
    while now() <= first.finished {
        std::hint::spin_loop();
    }
    let second = node.back_up(&repository, Some(&first)).await;
    let (from, until) = repository.newest_state(UID).await.unwrap().unwrap();
    // Groups that were taken in the same millisecond show the same instant.
    let taken = second.groups.iter().map(|group| group.applied_at).max();
    assert!(from == second && (until.is_none() || until == taken), "{until:?}");

    node.clock = now().0 + 60_000;
    node.append("INBOX", b"after");
    for group in [0, GROUP] {
        ship(&repository, &node, group, second.group(group).unwrap().log_index, 4).await;
    }
    let (from, until) = repository.newest_state(UID).await.unwrap().unwrap();
    assert_eq!((&from.id, until), (&second.id, Some(Timestamp(node.clock))));
    let gap = repository.archived_until(&first).await.unwrap();
    assert!(gap < Some(second.started), "nothing leads over what only the second holds: {gap:?}");
    let dir = tempfile::tempdir().unwrap();
    let loaded = repository.load(&from, &[], until, dir.path()).await.unwrap();
    assert_eq!(Snapshot::of(loaded.store()), Snapshot::of(&node.store));
}

#[tokio::test]
async fn what_nodes_told_of_an_archive_stays_as_long_as_a_backup_of_their_cluster() {
    let (place, node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    // Nothing is committed afterwards, so there are no runs: only the progress report shows how far the archive
    // reaches.
    let through = Timestamp(node.clock + 60_000);
    let told = manifest.groups.iter().map(|group| Shipped {
        group: group.group,
        next: group.log_index + 1,
        through,
    });
    repository.tell_shipped(UID, 0, &told.collect::<Vec<_>>()).await.unwrap();
    // The cluster is lost, and others prune their own backups for years.
    let keep_one = Retention { last: 1, ..Retention::default() };
    repository.prune(|_| false, &keep_one, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert_eq!(repository.window(UID).await.unwrap().last().map(|window| window.latest), Some(through));
    // Nothing of that cluster can be restored any more.
    place.forget(&manifest.id);
    repository.prune(|_| false, &keep_one, &TimeZone::UTC, NO_GRACE, false).await.unwrap();
    assert_eq!(place.objects("archive").len(), 0);
}

#[tokio::test]
async fn a_damaged_run_is_named_and_ends_its_group_alone() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let mut states = Vec::new();
    for number in 0..12 {
        node.append("INBOX", &message(1000 + number));
        states.push(messages(&node.store));
    }
    node.run(0, domain("example.net"), b"");
    let held = |group| manifest.group(group).unwrap().log_index;
    ship(&repository, &node, 0, held(0), 4).await;
    let runs = ship(&repository, &node, GROUP, held(GROUP), 4).await;
    let of_bad = |object: &std::path::PathBuf| {
        object.to_str().unwrap().contains(&format!("/{GROUP}/{:020}-", runs[2].first))
    };
    let bad = place.objects("archive").into_iter().find(of_bad).unwrap();
    flip(&bad, |len| len - 1);

    let (until, dir) = (Timestamp(node.clock), tempfile::tempdir().unwrap());
    let loaded = repository.load(&manifest, &[], Some(until), dir.path()).await.unwrap();
    let named: Vec<_> =
        loaded.damage().iter().map(|damage| (&damage.object, damage.touches[0].group)).collect();
    assert_eq!(named, [(&place.name(&bad), GROUP)]);
    let reached = Reached { log_index: runs[1].last, at: runs[2].first_at };
    assert_eq!((loaded.reached()[&GROUP], loaded.reached()[&0].at), (reached, until));
    assert_eq!(messages(loaded.store()), states[7]);
    assert_eq!(loaded.store().fingerprint(0).unwrap(), node.store.fingerprint(0).unwrap());

    // Damage in a run that the instant does not need is harmless.
    let (before, dir) = (runs[2].first_at.plus_millis(-1), tempfile::tempdir().unwrap());
    let loaded = repository.load(&manifest, &[], Some(before), dir.path()).await.unwrap();
    assert_eq!(loaded.damage(), []);
    assert_eq!(messages(loaded.store()), states[7]);
}

#[tokio::test]
async fn an_archive_leads_on_from_a_state_that_is_whole_whatever_became_of_the_bodies() {
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    for number in 0..2 {
        node.append("INBOX", &message(1000 + number));
    }
    for group in [0, GROUP] {
        ship(&repository, &node, group, manifest.group(group).unwrap().log_index, 100).await;
    }
    let (first, until) = (Timestamp(node.clock - 10), Timestamp(node.clock));
    let packs = &manifest.group(GROUP).unwrap().packs;
    let (state, root) = (packs.first().unwrap().pack, packs.last().unwrap().pack);
    // Damage all copies of the root, of the state, and of the table of body locations, which follows the state.
    let cases = [(root, 0..8, None, 0), (state, 0..4, Some(first), 0), (state, 4..8, Some(until), 2)];
    for (pack, eighths, reached, readable) in cases {
        let ruin = |object: &Path| {
            let len = object.metadata().unwrap().len() as usize;
            let within = 40.max(len * eighths.start / 8)..len * eighths.end / 8;
            within.step_by(100).for_each(|octet| flip(object, |_| octet));
        };
        let of_pack = |object: &std::path::PathBuf| object.ends_with(pack.to_string());
        let bad = place.objects("packs").into_iter().find(of_pack).unwrap();
        ruin(&bad);
        let dir = tempfile::tempdir().unwrap();
        let loaded = repository.load(&manifest, &[], Some(until), dir.path()).await.unwrap();
        let named: Vec<_> = loaded.damage().iter().map(|damage| &damage.object).collect();
        assert_eq!(named, [&place.name(&bad)]);
        assert_eq!(loaded.reached().get(&GROUP).map(|reached| reached.at), reached);
        assert_eq!(loaded.reached()[&0].at, until, "the directory goes on");
        let read = messages(loaded.store());
        let is_there = |message: &&Result<_, _>| message.is_ok();
        assert_eq!(read.values().filter(is_there).count(), readable, "{:?}", loaded.damage());
        ruin(&bad);
    }
}

#[tokio::test]
async fn a_partition_that_was_added_after_a_backup_is_restored_from_the_archive_alone() {
    const ADDED: u32 = GROUP + 1;
    let (place, mut node) = (Place::new(), node_of_today());
    let repository = place.open().await;
    let manifest = node.back_up(&repository, None).await;
    let (held, added_at) = (node.index, Timestamp(node.clock));
    assert_eq!(repository.archive_next(UID, ADDED, None).await.unwrap(), Some(1));
    repository.announce_partition(UID, ADDED, added_at).await.unwrap();
    node.run(ADDED, append("INBOX"), &message(1));
    let end = Timestamp(node.clock);
    // A later leader of the directory does not know when the partition was added.
    repository.announce_partition(UID, ADDED, end).await.unwrap();
    for group in [0, GROUP] {
        ship(&repository, &node, group, manifest.group(group).unwrap().log_index, 1_000).await;
    }
    assert_eq!(repository.archived_until(&manifest).await.unwrap(), Some(added_at));

    ship(&repository, &node, ADDED, 0, 1_000).await;
    let keep_all = Retention { last: 10, ..Retention::default() };
    repository.prune(|_| true, &keep_all, &TimeZone::UTC, NO_GRACE, false).await.unwrap();

    assert_eq!(repository.archived_until(&manifest).await.unwrap(), Some(end));
    for (until, log_index) in [(added_at, 0), (end, held + 1)] {
        let dir = tempfile::tempdir().unwrap();
        let extended = repository.with_added_partitions(manifest.clone(), until).await.unwrap();
        let loaded = repository.load(&extended, &[], Some(until), dir.path()).await.unwrap();
        assert_eq!(loaded.reached()[&ADDED].log_index, log_index);
        let inbox = quorumail_store::Query::Folder { mailbox: MAILBOX, name: "INBOX".to_owned() };
        assert_eq!(loaded.store().query(ADDED, &inbox) == node.store.query(ADDED, &inbox), until == end);
    }
}
