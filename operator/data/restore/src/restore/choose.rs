//! Selects the backup to restore from.

use std::collections::BTreeMap;

use quorumail_backup::{
    ArchiveEnd, BackupId, BackupInfo, Cluster, Manifest, Repository, RepositoryError, Unreadable,
};
use quorumail_store::Timestamp;

use super::{RestoreError, RestoreRequest, Until, Which};

/// Unreadable backups that are named; more are counted.
const MAX_NAMED: usize = 5;

/// The selected backup and point in time.
pub(super) struct Choice {
    pub(super) manifest: Manifest,
    /// The instant up to which the archive is replayed; `None` uses the backup alone.
    pub(super) until: Option<Timestamp>,
    /// If the newest backup was requested: the newer ones that cannot be read, with the reasons.
    pub(super) skipped: Vec<String>,
}

/// Reads the manifest that is asked for. The latest state is refused if a gap in the archive hides it.
pub(super) async fn choose(
    repository: &Repository,
    request: &RestoreRequest,
) -> Result<Choice, RestoreError> {
    select(repository, request, without_gaps).await
}

/// [`choose`] for a standby, which follows up to a gap, and reports it until a backup covers it.
pub(super) async fn choose_to_follow(
    repository: &Repository,
    request: &RestoreRequest,
) -> Result<Choice, RestoreError> {
    select(repository, request, |end| Ok(end.until)).await
}

async fn select(
    repository: &Repository,
    request: &RestoreRequest,
    latest: fn(&ArchiveEnd) -> Result<Option<Timestamp>, RestoreError>,
) -> Result<Choice, RestoreError> {
    if let Which::Backup(name) = &request.which {
        let id: BackupId = name.parse().map_err(|_| RestoreError::NoBackup(format!(" {name}")))?;
        let manifest = repository.manifest(&id).await?;
        let until = match request.until {
            Some(Until::Latest) => {
                latest(&repository.inventory(&manifest.cluster.uid).await?.latest_from(&manifest))?
            }
            Some(Until::Instant(at)) => Some(at),
            None => None,
        };
        return Ok(Choice { manifest, until, skipped: Vec::new() });
    }
    let (listing, named) = (repository.list().await?, request.cluster.as_deref());
    let of_cluster = match request.until {
        // A new cluster with the lost one's name has an archive too, which is nearly empty.
        Some(Until::Latest) => of_one_founding(&listing.backups, named)?,
        _ => of_one_cluster(&listing.backups, named)?,
    };
    let Some(newest) = of_cluster.first() else {
        return Err(none_of(named, &listing.unreadable));
    };
    let (manifest, until) = match request.until {
        Some(Until::Instant(at)) => {
            let manifest = for_instant(repository, &of_cluster, at).await?;
            return Ok(Choice { manifest, until: Some(at), skipped: Vec::new() });
        }
        Some(Until::Latest) => {
            let end = repository.inventory(&newest.cluster.uid).await?.latest();
            // Removed since they were listed.
            let end = end.ok_or_else(|| none_of(named, &listing.unreadable))?;
            (repository.manifest(&end.backup).await?, latest(&end)?)
        }
        None => (repository.manifest(&newest.id).await?, None),
    };
    let skipped = unreadable_since(&listing.unreadable, Some(&manifest.id));
    Ok(Choice { manifest, until, skipped })
}

/// The last instant of the archive. Fails if a gap hides later changes.
fn without_gaps(end: &ArchiveEnd) -> Result<Option<Timestamp>, RestoreError> {
    let Some(damage) = end.problem() else { return Ok(end.until) };
    let what = "archive up to the latest changes".to_owned();
    Err(RestoreError::NotReadable { backup: end.backup.to_string(), what, damage })
}

fn none_of(cluster: Option<&str>, unreadable: &[Unreadable]) -> RestoreError {
    let of = cluster.map(|name| format!(" of cluster {name}")).unwrap_or_default();
    let unreadable = match unreadable_since(unreadable, None) {
        none if none.is_empty() => String::new(),
        some => format!(" that is readable ({})", some.join("; ")),
    };
    RestoreError::NoBackup(of + &unreadable)
}

/// The newer backups that cannot be read, newest first. Their cluster is unknown.
fn unreadable_since(unreadable: &[Unreadable], newest: Option<&BackupId>) -> Vec<String> {
    let newest = newest.map(ToString::to_string).unwrap_or_default();
    // Names begin with the time.
    let mut newer: Vec<&Unreadable> = unreadable.iter().filter(|bad| bad.id > newest).collect();
    newer.sort_by(|a, b| b.id.cmp(&a.id));
    let more = newer.len().saturating_sub(MAX_NAMED);
    let named = newer.iter().take(MAX_NAMED).map(|bad| format!("{}: {}", bad.id, bad.reason));
    named.chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// Each incarnation of a cluster has its own archive. Selects a backup of the newest one that reaches the instant.
async fn for_instant(
    repository: &Repository,
    backups: &[&BackupInfo],
    until: Timestamp,
) -> Result<Manifest, RestoreError> {
    let mut uids: Vec<&str> = Vec::new();
    for info in backups {
        if !uids.contains(&info.cluster.uid.as_str()) {
            uids.push(&info.cluster.uid);
        }
    }
    let (mut all, mut newest) = (Vec::new(), None);
    for uid in uids {
        match repository.for_instant(uid, until).await {
            Err(RepositoryError::OutsideWindow { windows, backup, .. }) => {
                all.extend(windows);
                newest = newest.max(backup);
            }
            found => return Ok(found?),
        }
    }
    all.sort_unstable();
    Err(RepositoryError::OutsideWindow { asked: until, windows: all, backup: newest }.into())
}

/// The backups of the named cluster, or of the only one, newest first. Successive incarnations with the same name count
/// as one cluster.
pub(crate) fn of_one_cluster<'b>(
    backups: &'b [BackupInfo],
    named: Option<&str>,
) -> Result<Vec<&'b BackupInfo>, RestoreError> {
    let is_named = |info: &&BackupInfo| {
        let Cluster { name, uid, .. } = &info.cluster;
        named.is_none_or(|named| [uid.as_str(), name, Cluster::name_in(uid)].contains(&named))
    };
    only(backups.iter().rev().filter(is_named).collect(), |info| Cluster::name_in(&info.cluster.uid))
}

/// The backups of one incarnation of the named cluster, or of the only one, newest first. Pruning must not count those
/// of a lost predecessor, and each incarnation has its own archive.
pub fn of_one_founding<'b>(
    backups: &'b [BackupInfo],
    named: Option<&str>,
) -> Result<Vec<&'b BackupInfo>, RestoreError> {
    let exactly: Vec<_> =
        backups.iter().rev().filter(|info| named == Some(info.cluster.uid.as_str())).collect();
    let found = if exactly.is_empty() { of_one_cluster(backups, named)? } else { exactly };
    only(found, |info| info.cluster.uid.as_str())
}

/// Returns `found`, which is ordered newest first, if `of` is the same for all.
fn only(found: Vec<&BackupInfo>, of: fn(&BackupInfo) -> &str) -> Result<Vec<&BackupInfo>, RestoreError> {
    let mut newest: BTreeMap<&str, &BackupInfo> = BTreeMap::new();
    for info in &found {
        newest.entry(of(info)).or_insert(info);
    }
    if newest.len() > 1 {
        let one = |info: &&BackupInfo| {
            let name = if info.cluster.name.is_empty() { "unnamed" } else { &info.cluster.name };
            format!("{} ({name}, newest backup {})", info.cluster.uid, info.id)
        };
        return Err(RestoreError::Ambiguous(newest.values().map(one).collect::<Vec<_>>().join("; ")));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use quorumail_backup::{Counts, Trigger};

    use super::*;

    fn backup(id: &str, uid: &str, started: i64) -> BackupInfo {
        BackupInfo {
            id: id.parse().unwrap(),
            cluster: Cluster { name: format!("name-{uid}"), namespace: String::new(), uid: uid.to_owned() },
            started: Timestamp(started),
            finished: Timestamp(started + 1),
            parent: None,
            trigger: Trigger::Manual(String::new()),
            groups: 1,
            counts: Counts::default(),
            uploaded_bytes: 0,
            version: String::new(),
            key_id: String::new(),
        }
    }

    #[test]
    fn the_newest_comes_first_and_clusters_are_not_mixed() {
        let backups = [
            backup("20261125T174800Z-aaaaaa", "one", 1),
            backup("20261125T174900Z-aaaaaa", "one", 2),
            backup("20261125T175000Z-aaaaaa", "two", 3),
        ];
        let error = of_one_cluster(&backups, None).unwrap_err().to_string();
        assert!(error.contains("one (name-one") && error.contains("20261125T175000Z"), "{error}");
        for name in ["one", "name-one"] {
            let found = of_one_cluster(&backups, Some(name)).unwrap();
            assert_eq!(found.iter().map(|info| info.started.0).collect::<Vec<_>>(), [2, 1]);
            assert_eq!(of_one_founding(&backups, Some(name)).unwrap(), found);
        }
        assert!(of_one_cluster(&backups, Some("three")).unwrap().is_empty());
    }

    #[test]
    fn a_cluster_founded_anew_is_the_same_for_who_restores_and_another_for_who_removes() {
        let (lost, new) = ("mail/kept", Cluster::uid_of("mail/kept", 7));
        let mut backups =
            [backup("20261125T174800Z-aaaaaa", lost, 1), backup("20261125T174900Z-aaaaaa", &new, 2)];
        for backup in &mut backups {
            backup.cluster.name = "kept".to_owned();
        }
        let started = |found: Vec<&BackupInfo>| found.iter().map(|info| info.started.0).collect::<Vec<_>>();
        for name in [None, Some("kept"), Some("mail/kept")] {
            assert_eq!(started(of_one_cluster(&backups, name).unwrap()), [2, 1]);
        }
        assert_eq!(started(of_one_cluster(&backups, Some(&new)).unwrap()), [2]);
        assert!(of_one_founding(&backups, None).is_err() && of_one_founding(&backups, Some("kept")).is_err());
        assert_eq!(started(of_one_founding(&backups, Some(lost)).unwrap()), [1]);
        assert_eq!(started(of_one_founding(&backups, Some(&new)).unwrap()), [2]);
    }

    #[test]
    fn newer_backups_that_cannot_be_read_are_told_with_their_reasons() {
        let bad = |id: &str| Unreadable { id: id.to_owned(), reason: "damaged".to_owned() };
        let unreadable = [bad("20261125T174700Z-aaaaaa"), bad("20261125T175000Z-aaaaaa")];
        let newest = "20261125T174800Z-aaaaaa".parse().unwrap();
        assert_eq!(unreadable_since(&unreadable, Some(&newest)), ["20261125T175000Z-aaaaaa: damaged"]);
        assert_eq!(unreadable_since(&unreadable, None).len(), 2);
        let many: Vec<_> = (10..20).map(|day| bad(&format!("202611{day}T174800Z-aaaaaa"))).collect();
        assert_eq!(unreadable_since(&many, None).last().unwrap(), "and 5 more");
    }
}
