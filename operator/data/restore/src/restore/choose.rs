//! Selects the backup to restore from.

use std::collections::BTreeMap;

use quorumail_backup::{
    ArchiveEnd, BackupId, BackupInfo, Cluster, Lineage, Manifest, MissingPartitions, Repository,
    RepositoryError, Unreadable,
};
use quorumail_store::Timestamp;

use super::{RestoreError, RestoreRequest, Scope, Until, Which};

/// Unreadable backups that are named; more are counted.
const MAX_NAMED: usize = 5;

/// The selected backup and point in time.
pub(super) struct Choice {
    pub(super) manifest: Manifest,
    /// The instant up to which the archive is replayed; `None` uses the backup alone.
    pub(super) until: Option<Timestamp>,
    /// If the newest backup was requested: the newer ones that cannot be read, with the reasons.
    pub(super) skipped: Vec<String>,
    /// Only a backup that was requested by name may be incomplete.
    pub(super) missing: MissingPartitions,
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
        let (manifest, missing) = repository.any_manifest(&id).await?;
        if let Some(problem) = missing.problem().filter(|_| request.until.is_some()) {
            return Err(RestoreError::Request(format!("no archive continues backup {id}: {problem}")));
        }
        let until = match request.until {
            Some(Until::Latest) => {
                latest(&repository.inventory(&manifest.cluster.uid).await?.latest_from(&manifest))?
            }
            Some(Until::Instant(at)) => Some(at),
            None => None,
        };
        return Ok(Choice { manifest, until, skipped: Vec::new(), missing });
    }
    let (listing, named) = (repository.list().await?, request.cluster.as_deref());
    let of_cluster = match request.until {
        // A new cluster with the lost one's name has an archive too, which is nearly empty.
        Some(Until::Latest) => of_one_founding(&listing.backups, named)?,
        _ => of_one_cluster(&listing.backups, named)?,
    };
    let has_several = listing.backups.windows(2).any(|pair| pair[0].cluster.uid != pair[1].cluster.uid);
    let of_cluster = match has_several {
        true => without_stand_ins(of_cluster, &listing.backups, &repository.lineages().await?, request)?,
        false => of_cluster,
    };
    let Some(newest) = of_cluster.first() else {
        return Err(none_of(named, &listing.unreadable));
    };
    let (manifest, until) = match request.until {
        Some(Until::Instant(at)) => {
            let manifest = for_instant(repository, &of_cluster, at).await?;
            return Ok(Choice {
                manifest,
                until: Some(at),
                skipped: Vec::new(),
                missing: MissingPartitions::default(),
            });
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
    Ok(Choice { manifest, until, skipped, missing: MissingPartitions::default() })
}

/// Keeps a cluster that started empty from standing in for the one that it replaced. `found` are those of `all` backups
/// that the request names, newest first.
///
/// A recovery, a promotion and a fork continue their predecessor, and form one family with it. A logical restore leaves
/// no such record, so only the number of messages suggests that a newer family has the mail of an older one.
fn without_stand_ins<'b>(
    mut found: Vec<&'b BackupInfo>,
    all: &'b [BackupInfo],
    lineages: &[Lineage],
    request: &RestoreRequest,
) -> Result<Vec<&'b BackupInfo>, RestoreError> {
    let family = |info: &BackupInfo| founder(lineages, &info.cluster.uid).to_owned();
    let mut most_messages = BTreeMap::<String, u64>::new();
    for info in &found {
        let most = most_messages.entry(family(info)).or_default();
        *most = info.counts.messages.max(*most);
    }
    let is_empty = |info: &BackupInfo| most_messages.get(&family(info)) == Some(&0);
    let is_whole = request.scope == Scope::Cluster;
    let at_instant = matches!(request.until, Some(Until::Instant(_)));
    let Some(newest) = found.iter().copied().find(|info| !is_empty(info)) else {
        // The predecessor may have had another name or namespace.
        if let Some(&first) = found.first()
            && request.cluster.as_ref() != Some(&first.cluster.uid)
            && (is_whole || request.until.is_none())
        {
            let with_mail = all.iter().rev().filter(|info| info.counts.messages > 0);
            only(std::iter::once(first).chain(with_mail).collect(), |info| info.cluster.uid.as_str())?;
        }
        return Ok(found);
    };
    if at_instant && !is_whole {
        found.sort_by_key(|info| is_empty(info));
        return Ok(found);
    }
    found.retain(|info| !is_empty(info));
    let (chosen, mut older) = (family(newest), BTreeMap::new());
    for info in found.iter().filter(|info| family(info) != chosen) {
        older.entry(family(info)).or_insert(info.counts.messages);
    }
    let held = most_messages.get(&chosen).copied().unwrap_or_default();
    if !at_instant && older.values().any(|messages| is_whole || held.saturating_mul(2) <= *messages) {
        return only(found, |info| info.cluster.uid.as_str());
    }
    Ok(found)
}

/// The UID of the first cluster in the lineage of `uid`.
fn founder<'a>(lineages: &'a [Lineage], mut uid: &'a str) -> &'a str {
    // Bounded, because forged records could form a cycle.
    for _ in lineages {
        match lineages.iter().find(|lineage| lineage.successor == uid) {
            Some(lineage) => uid = &lineage.predecessor,
            None => break,
        }
    }
    uid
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
            let BackupInfo { cluster, id, counts, .. } = info;
            format!("{} ({name}, newest backup {id} with {} messages)", cluster.uid, counts.messages)
        };
        return Err(RestoreError::Ambiguous(newest.values().map(one).collect::<Vec<_>>().join("; ")));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use quorumail_backup::{Counts, Origin, Trigger};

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

    /// The number of the backup that is restored. Each is the name of its cluster, its founding and its messages.
    fn restored(history: &[(&str, u64, u64)], request: &RestoreRequest) -> Result<i64, String> {
        let backup = |(number, (name, founding, messages)): (i64, &(&str, u64, u64))| {
            let mut info = backup("20261125T174800Z-aaaaaa", &Cluster::uid_of(name, *founding), number);
            info.counts.messages = *messages;
            info
        };
        let all: Vec<_> = (0..).zip(history).map(backup).collect();
        let recovery = Lineage::new(&Cluster::uid_of("a", 1), &Cluster::uid_of("a", 9), Origin::Recovery);
        let found = of_one_cluster(&all, request.cluster.as_deref()).unwrap();
        let found = without_stand_ins(found, &all, &[recovery], request);
        found.map(|found| found[0].started.0).map_err(|error| error.to_string())
    }

    #[test]
    fn a_cluster_that_started_empty_does_not_stand_in_for_its_predecessor() {
        let whole = RestoreRequest { cluster: Some("a".to_owned()), ..RestoreRequest::everything() };
        let mailbox = RestoreRequest { scope: Scope::Mailbox("m@example.org".to_owned()), ..whole.clone() };
        for (case, history, of_whole, of_mailbox) in [
            ("empty", &[("a", 1, 8), ("a", 2, 0), ("a", 2, 0)][..], Some(0), Some(0)),
            ("a little new mail", &[("a", 1, 8), ("a", 2, 0), ("a", 2, 1)][..], None, None),
            ("restored logically", &[("a", 1, 8), ("a", 2, 0), ("a", 2, 8), ("a", 2, 3)][..], None, Some(3)),
            ("recovered, then emptied", &[("a", 1, 8), ("a", 9, 0)][..], Some(1), Some(1)),
            ("recovered, then lost", &[("a", 1, 8), ("a", 9, 2), ("a", 3, 0)][..], Some(1), Some(1)),
            ("renamed", &[("b", 1, 8), ("a", 2, 0)][..], None, None),
            ("no mail at all", &[("a", 1, 0), ("a", 2, 0)][..], Some(1), Some(1)),
        ] {
            let found = [&whole, &mailbox].map(|request| restored(history, request).ok());
            assert_eq!(found, [of_whole, of_mailbox], "{case}");
        }
        let history = [("a", 1, 8), ("a", 2, 1)];
        let error = restored(&history, &whole).unwrap_err();
        assert!(error.contains(&Cluster::uid_of("a", 1)) && error.contains("with 8 messages"), "{error}");
        let by_uid = RestoreRequest { cluster: Some(Cluster::uid_of("a", 2)), ..whole };
        assert_eq!(restored(&[("a", 1, 8), ("a", 2, 0)], &by_uid), Ok(1));
        let at_instant = RestoreRequest { until: Some(Until::Instant(Timestamp(1))), ..mailbox };
        assert_eq!(restored(&history, &at_instant), Ok(1), "the archives decide");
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
