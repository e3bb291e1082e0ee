//! Chooses, among the clusters in a repository, the one that a new cluster would continue. Pure.

use std::collections::BTreeSet;

use quorumail_backup::{BackupInfo, Cluster, Lineage, Origin, archive::Shipped};
use quorumail_model::Timestamp;

/// Of two clusters that ran at the same time, the one that ran this much longer is the one that was in service.
const OUTLIVES_MILLIS: i64 = 3_600_000;

/// A cluster that has backups.
#[derive(Debug, Clone)]
pub struct History {
    /// Its cluster UID.
    pub uid: String,
    /// Its `namespace/name`. That in the UID is outdated once its volumes have been moved.
    pub name: String,
    /// Its newest backup.
    pub backup: String,
    /// When that started.
    pub backed_up: Timestamp,
    /// When its oldest backup started.
    began: Timestamp,
    /// Whether any of its backups has mail.
    has_mail: bool,
    /// The progress reports of its archive.
    pub reports: Vec<Shipped>,
}

impl History {
    /// The clusters of these backups, which are ordered oldest first, without their reports.
    pub(super) fn of(backups: &[BackupInfo]) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for info in backups {
            let (uid, backup, has_mail) =
                (info.cluster.uid.clone(), info.id.to_string(), info.counts.bodies > 0);
            match all.iter_mut().find(|known| known.uid == uid) {
                Some(known) => {
                    (known.backup, known.backed_up) = (backup, info.started);
                    known.has_mail |= has_mail;
                }
                None => {
                    let (began, backed_up) = (info.started, info.started);
                    let name = Cluster::name_in(&uid).to_owned();
                    all.push(Self { uid, name, backup, backed_up, began, has_mail, reports: Vec::new() });
                }
            }
        }
        all
    }

    /// These clusters with their newest backups, for a message.
    pub fn names(all: &[&Self]) -> String {
        let named: Vec<_> =
            all.iter().map(|one| format!("{} (newest backup {})", one.uid, one.backup)).collect();
        named.join(", ")
    }

    /// The latest instant that its archive has reported.
    pub fn last_report(&self) -> Option<Timestamp> {
        self.reports.iter().map(|report| report.through).max()
    }

    fn last_seen(&self) -> Timestamp {
        self.last_report().map_or(self.backed_up, |reported| reported.max(self.backed_up))
    }
}

/// The cluster that searches.
#[derive(Debug, Default, Clone, Copy)]
#[non_exhaustive]
pub struct Seeker<'a> {
    /// Its `namespace/name`.
    pub name: &'a str,
    /// Its cluster UID, if it has data.
    pub own: Option<&'a str>,
    /// Whether it takes a cluster of another name if none has its own.
    pub takes_any_name: bool,
    /// The UID in the annotation `start-afresh`.
    pub waived: Option<&'a str>,
    /// The UID in the annotation `confirm-recovery`.
    pub confirmed: Option<&'a str>,
}

impl<'a> Seeker<'a> {
    /// A cluster without data and without annotations.
    pub fn new(name: &'a str) -> Self {
        Self { name, ..Self::default() }
    }
}

/// The end of the lineage, if there is one. The error has the candidates if the repository does not decide.
pub(super) fn end<'a>(
    histories: &'a [History],
    lineages: &[Lineage],
    seeker: Seeker<'_>,
) -> Result<Option<&'a History>, Vec<&'a History>> {
    let waived = histories.iter().find(|history| Some(history.uid.as_str()) == seeker.waived);
    let own = seeker.own.map(|own| descendants(lineages, |uid| uid == own)).unwrap_or_default();
    let is_open = |history: &&History| {
        Some(history.uid.as_str()) != seeker.own
            && !own.contains(&history.uid)
            && !is_continued(history, histories, lineages, seeker.own)
            // The annotation names one cluster, and must not bring up the ones before it.
            && waived.is_none_or(|waived| waived.uid != history.uid && history.last_seen() >= waived.began)
    };
    let ends: Vec<&History> = histories.iter().filter(is_open).collect();
    if let Some(confirmed) = ends.iter().find(|end| Some(end.uid.as_str()) == seeker.confirmed) {
        return Ok(Some(confirmed));
    }
    let mut ends = closest(ends, lineages, seeker);
    if ends.iter().any(|end| end.has_mail) {
        // An archive may hold mail that no backup has yet.
        ends.retain(|end| end.has_mail || !end.reports.is_empty());
    }
    ends.sort_by_key(|end| std::cmp::Reverse(end.last_seen()));
    let Some((&newest, others)) = ends.split_first() else { return Ok(None) };
    let replaces = |other: &&History| {
        other.name == newest.name
            && (newest.has_mail || !other.has_mail)
            && (newest.began > other.last_seen()
                || newest.last_seen() > other.last_seen().plus_millis(OUTLIVES_MILLIS))
    };
    if others.iter().all(replaces) { Ok(Some(newest)) } else { Err(ends) }
}

/// The ends with the seeker's name, else those that descend from that name, else all if it takes any.
fn closest<'a>(ends: Vec<&'a History>, lineages: &[Lineage], seeker: Seeker<'_>) -> Vec<&'a History> {
    let has_name = |uid: &str| Cluster::name_in(uid) == seeker.name;
    let family = descendants(lineages, has_name);
    let distance = |end: &History| match (end.name == seeker.name, family.contains(&end.uid)) {
        (true, _) => Some(0),
        (false, true) => Some(1),
        (false, false) => seeker.takes_any_name.then_some(2),
    };
    let least = ends.iter().filter_map(|end| distance(end)).min();
    ends.into_iter().filter(|end| least.is_some() && distance(end) == least).collect()
}

/// The clusters that continue those with such a UID, directly or not.
fn descendants(lineages: &[Lineage], is_ancestor: impl Fn(&str) -> bool) -> BTreeSet<&String> {
    let mut all = BTreeSet::new();
    for lineage in lineages {
        if is_ancestor(&lineage.predecessor) || all.contains(&lineage.predecessor) {
            all.insert(&lineage.successor);
        }
    }
    all
}

/// Whether a cluster with backups, or the seeker, continues this one. A recovery does not end its source, so a source
/// that has run since is an end of its own, except for the cluster that was recovered from it.
fn is_continued(history: &History, histories: &[History], lineages: &[Lineage], own: Option<&str>) -> bool {
    let (mut all, mut replacing) = (BTreeSet::from([&history.uid]), BTreeSet::new());
    // They are ordered by generation, so a predecessor comes before its successors.
    for lineage in lineages {
        if all.contains(&lineage.predecessor) {
            all.insert(&lineage.successor);
        }
        let has_ended = lineage.origin != Origin::Recovery || history.last_seen() <= lineage.at;
        if (lineage.predecessor == history.uid && has_ended) || replacing.contains(&lineage.predecessor) {
            replacing.insert(&lineage.successor);
        }
    }
    all.iter().any(|uid| Some(uid.as_str()) == own)
        || histories.iter().any(|other| replacing.contains(&other.uid))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// `m/a` stands for a cluster of the name `m` with the founding number `a`.
    fn uid(short: &str) -> String {
        let (name, founding) = short.split_once('/').unwrap();
        Cluster::uid_of(name, u64::from_str_radix(founding, 16).unwrap())
    }

    /// A cluster with mail and an archive, which ran during these hours.
    fn ran(short: &str, from: i64, to: i64) -> History {
        let (began, reports) =
            (Timestamp(from * HOUR), vec![Shipped { group: 0, next: 2, through: Timestamp(to * HOUR) }]);
        let name = short.split_once('/').unwrap().0.to_owned();
        History {
            uid: uid(short),
            name,
            backup: String::new(),
            backed_up: began,
            began,
            has_mail: true,
            reports,
        }
    }

    fn link(from: &str, to: &str, origin: Origin, hour: i64) -> Lineage {
        let mut lineage = Lineage::new(&uid(from), &uid(to), origin);
        lineage.at = Timestamp(hour * HOUR);
        lineage
    }

    const NEW: Seeker<'_> =
        Seeker { name: "m", own: None, takes_any_name: true, waived: None, confirmed: None };

    #[track_caller]
    fn check(
        histories: &[History],
        lineages: &[Lineage],
        seeker: Seeker<'_>,
        expected: Result<Option<&str>, usize>,
    ) {
        let found = end(histories, lineages, seeker).map(|end| end.map(|end| end.uid.clone()));
        assert_eq!(found.map_err(|all| all.len()), expected.map(|short| short.map(uid)));
    }

    #[test]
    fn each_disaster_recovers_the_last_successor_that_has_a_backup() {
        let all = [ran("m/a", 0, 10), ran("m/b", 11, 20), ran("n/c", 21, 30)];
        let recovery = |from, to, hour| link(from, to, Origin::Recovery, hour);
        let links = [recovery("m/a", "m/b", 11), recovery("m/b", "n/c", 21)];
        check(&[], &[], NEW, Ok(None));
        check(&all[..1], &links, NEW, Ok(Some("m/a")));
        check(&all[..2], &links, NEW, Ok(Some("m/b")));
        check(&all, &links, Seeker { takes_any_name: false, ..NEW }, Ok(Some("n/c")));
        // The backups in between were deleted, and a confirmation of the first disaster is still in Git.
        let seeker = Seeker { confirmed: Some(&uid("m/a")), ..NEW };
        check(&[all[0].clone(), all[2].clone()], &links, seeker, Ok(Some("n/c")));
    }

    #[test]
    fn a_source_that_ran_on_is_an_end_unless_it_was_fenced() {
        let all = [ran("m/a", 0, 20), ran("m/b", 11, 20)];
        check(&all, &[link("m/a", "m/b", Origin::Promotion, 11)], NEW, Ok(Some("m/b")));
        let copied = [link("m/a", "m/b", Origin::Recovery, 11)];
        check(&all, &copied, NEW, Err(2));
        check(&all, &copied, Seeker { confirmed: Some(&uid("m/a")), ..NEW }, Ok(Some("m/a")));
        check(&all, &copied, Seeker { own: Some(&uid("m/b")), ..NEW }, Ok(None));
        check(&[ran("m/a", 0, 12), ran("m/b", 11, 20)], &copied, NEW, Ok(Some("m/b")));
        let elsewhere = [link("m/a", "test/b", Origin::Recovery, 11)];
        check(&[ran("m/a", 0, 20), ran("test/b", 11, 30)], &elsewhere, NEW, Ok(Some("m/a")));
        let source = Seeker { own: Some(&uid("m/a")), ..NEW };
        check(&[ran("m/a", 0, 20), ran("test/b", 11, 30)], &elsewhere, source, Ok(None));
    }

    #[test]
    fn an_empty_successor_never_stands_in() {
        let (lost, used) = (ran("m/a", 0, 10), ran("m/b", 11, 20));
        let archived = History { has_mail: false, ..used.clone() };
        let empty = History { reports: Vec::new(), ..archived.clone() };
        check(&[lost.clone(), empty], &[], NEW, Ok(Some("m/a")));
        check(&[lost.clone(), archived.clone()], &[], NEW, Err(2));
        check(&[lost, used], &[], NEW, Ok(Some("m/b")));
        check(&[archived], &[], NEW, Ok(Some("m/b")));
    }

    #[test]
    fn another_name_counts_only_if_asked_for_and_alone() {
        let all = [ran("x/a", 0, 10), ran("y/b", 11, 20), ran("m/c", 0, 5)];
        check(&all[..1], &[], NEW, Ok(Some("x/a")));
        check(&all[..1], &[], Seeker { takes_any_name: false, ..NEW }, Ok(None));
        check(&all[..2], &[], NEW, Err(2));
        check(&all, &[], NEW, Ok(Some("m/c")));
        let moved = History { name: "m".to_owned(), ..all[1].clone() };
        check(&[all[0].clone(), moved], &[], Seeker { takes_any_name: false, ..NEW }, Ok(Some("y/b")));
    }

    #[test]
    fn a_fresh_start_waives_a_cluster_and_earlier_ones_but_no_later_one() {
        let all = [ran("m/a", 0, 10), ran("m/b", 11, 40), ran("m/c", 20, 30)];
        let seeker = Seeker { waived: Some(&uid("m/b")), ..NEW };
        check(&all[..2], &[], seeker, Ok(None));
        check(&all, &[], seeker, Ok(Some("m/c")));
    }
}
