//! Decides which backups to keep. No I/O.

use std::collections::HashSet;

use jiff::tz::TimeZone;
use quorumail_store::Timestamp;
use serde::{Deserialize, Serialize};

use crate::archive::{MAX_LAG, Window};

/// How many backups to keep. If all counts are zero, all backups are kept.
///
/// With `archive`, the backups that a continuous archive starts from are kept too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retention {
    /// Keep this many of the newest backups.
    pub last: u32,
    /// Keep the newest backup of each of this many days that have one.
    pub daily: u32,
    /// Keep the newest backup of each of this many weeks (ISO 8601: from Monday) that have one.
    pub weekly: u32,
    /// Keep the newest backup of each of this many months that have one.
    pub monthly: u32,
    /// Keep the newest backup of each of this many years that have one.
    pub yearly: u32,
    /// How much of a cluster's continuous archive to keep. `None` keeps all that continues a backup.
    pub archive: Option<ArchiveKept>,
}

/// Keeps every instant from `since` on restorable that a cluster's continuous archive reaches. Runs that only earlier
/// instants need are deleted; the backups themselves are not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveKept {
    pub(crate) cluster_uid: String,
    since: Timestamp,
    /// The periods that the archive covers without a gap, ascending.
    windows: Vec<Window>,
}

impl ArchiveKept {
    /// `windows` are the cluster's restore windows, ascending.
    pub fn new(cluster_uid: &str, since: Timestamp, windows: &[Window]) -> Self {
        // A window of a single instant is a backup that no archive continues.
        let windows = windows.iter().filter(|window| window.earliest < window.latest);
        Self { cluster_uid: cluster_uid.to_owned(), since, windows: windows.copied().collect() }
    }

    /// The instants after `since` at which the archive started or resumed after a gap, or may have: whether it
    /// continues a backup is unknown until the next entries are shipped. The backups at these instants are kept,
    /// because no replay crosses a gap. `taken` and the result are ascending.
    fn begins(&self, taken: &[Timestamp]) -> Vec<Timestamp> {
        let lag = i64::try_from(MAX_LAG.as_millis()).unwrap_or(i64::MAX);
        let shipped = taken.last().map_or(0, |newest| newest.0.saturating_sub(lag));
        let is_led_to = |at: Timestamp| self.windows.iter().any(|w| (w.earliest..=w.latest).contains(&at));
        // Not all of these have a window of a single instant: a backup whose groups were copied at different times has
        // none.
        let open = taken.iter().copied().filter(|at| at.0 > shipped && !is_led_to(*at));
        let begins = self.windows.iter().map(|window| window.earliest).chain(open);
        let mut begins: Vec<Timestamp> = begins.filter(|begin| *begin > self.since).collect();
        begins.sort_unstable();
        begins
    }
}

/// Why a backup is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    /// No rule applies to it, or it is pinned.
    Unlimited,
    /// Among the newest.
    Last,
    /// The newest of a day.
    Daily,
    /// The newest of a week.
    Weekly,
    /// The newest of a month.
    Monthly,
    /// The newest of a year.
    Yearly,
    /// A continuous archive starts from it, or will.
    Archive,
}

/// Identifies a calendar day, week, month or year.
type Period = (i16, i8, i8);
/// The number of periods to keep, the reason to record, and the function that maps an instant to its period.
type Rule = (u32, Reason, fn(&jiff::Zoned) -> Period);

/// The reasons to keep each backup, in the order of `instants`; empty for those to delete. Days, weeks, months and
/// years are those of the time zone. Among backups with the same instant, the last one is the newest.
pub fn keep(instants: &[Timestamp], retention: &Retention, zone: &TimeZone) -> Vec<Vec<Reason>> {
    let mut newest_first: Vec<usize> = (0..instants.len()).collect();
    newest_first.sort_by_key(|backup| std::cmp::Reverse((instants[*backup], *backup)));
    keep_in_order(instants, &newest_first, retention, zone)
}

/// [`keep`] for backups whose order is known; `newest_first` indexes `instants`. An instant only decides the period of
/// its backup, so a backup from a wrong clock displaces at most one other per rule.
pub(crate) fn keep_in_order(
    instants: &[Timestamp],
    newest_first: &[usize],
    retention: &Retention,
    zone: &TimeZone,
) -> Vec<Vec<Reason>> {
    if (Retention { archive: None, ..*retention }) == Retention::default() {
        return vec![vec![Reason::Unlimited]; instants.len()];
    }
    let mut reasons = vec![Vec::new(); instants.len()];
    for backup in newest_first.iter().take(retention.last as usize) {
        reasons[*backup].push(Reason::Last);
    }
    let rules: [Rule; 4] = [
        (retention.daily, Reason::Daily, |at| (at.year(), at.month(), at.day())),
        (retention.weekly, Reason::Weekly, |at| {
            let week = at.date().iso_week_date();
            (week.year(), week.week(), 0)
        }),
        (retention.monthly, Reason::Monthly, |at| (at.year(), at.month(), 0)),
        (retention.yearly, Reason::Yearly, |at| (at.year(), 0, 0)),
    ];
    for (count, reason, period_of) in rules {
        let mut periods = HashSet::new();
        for backup in newest_first {
            if periods.len() == count as usize {
                break;
            }
            let at =
                jiff::Timestamp::from_millisecond(instants[*backup].0).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
            if periods.insert(period_of(&at.to_zoned(zone.clone()))) {
                reasons[*backup].push(reason);
            }
        }
    }
    reasons
}

/// Selects the backups that a cluster's archive needs: the newest before the retained period, or else the oldest; those
/// that ended a gap, or may have; and enough later ones for one to replace the first in time. At most a quarter of the
/// archive lies between two of them. `taken` holds the backups' times, ascending.
pub(crate) fn bases(taken: &[Timestamp], kept: &ArchiveKept) -> Vec<bool> {
    let mut needed = vec![false; taken.len()];
    let Some(newest) = taken.last() else { return needed };
    let apart = newest.0.saturating_sub(kept.since.0) / 4;
    let newest_until = |instant: i64| taken.partition_point(|at| at.0 <= instant).saturating_sub(1);
    let mut begins = kept.begins(taken).into_iter().map(|begin| newest_until(begin.0)).peekable();
    let mut base = newest_until(kept.since.0);
    while base < taken.len() {
        needed[base] = true;
        while begins.next_if(|begin| *begin <= base).is_some() {}
        let next = newest_until(taken[base].0.saturating_add(apart)).max(base + 1);
        base = begins.peek().map_or(next, |begin| next.min(*begin));
    }
    needed
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::archive::join;
    use proptest::prelude::*;

    const HOUR: i64 = 3_600_000;

    fn at(text: &str) -> Timestamp {
        Timestamp(text.parse::<jiff::Timestamp>().unwrap().as_millisecond())
    }

    fn zone(name: &str) -> TimeZone {
        TimeZone::get(name).unwrap()
    }

    const NONE: Retention = Retention { last: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0, archive: None };

    fn kept(zone_name: &str, retention: &Retention, instants: &[&str]) -> Vec<usize> {
        let instants: Vec<_> = instants.iter().map(|text| at(text)).collect();
        let kept = keep(&instants, retention, &zone(zone_name));
        (0..instants.len()).filter(|backup| !kept[*backup].is_empty()).collect()
    }

    #[test]
    fn the_table_of_cases_holds() {
        let cases: &[(&str, Retention, &[&str], &[usize])] = &[
            ("UTC", NONE, &["2026-01-01T00:00:00Z", "2020-01-01T00:00:00Z"], &[0, 1]),
            ("UTC", Retention { last: 1, ..NONE }, &["2026-01-01T00:00:00Z", "2026-01-01T00:00:00Z"], &[1]),
            ("UTC", Retention { last: 5, ..NONE }, &["2026-01-01T00:00:00Z"], &[0]),
            // The newest of a day, and days without a backup do not count.
            (
                "UTC",
                Retention { daily: 2, ..NONE },
                &[
                    "2026-03-01T05:00:00Z",
                    "2026-03-01T22:00:00Z",
                    "2026-03-09T01:00:00Z",
                    "2026-03-09T02:00:00Z",
                ],
                &[1, 3],
            ),
            // 23:30 UTC is the next day in Berlin, also on the day of 23 hours.
            (
                "Europe/Berlin",
                Retention { daily: 9, ..NONE },
                &["2026-03-28T23:30:00Z", "2026-03-29T21:30:00Z"],
                &[1],
            ),
            (
                "UTC",
                Retention { daily: 9, ..NONE },
                &["2026-03-28T23:30:00Z", "2026-03-29T21:30:00Z"],
                &[0, 1],
            ),
            // Of the day of 25 hours, 00:30 and 23:30 local are one day.
            (
                "Europe/Berlin",
                Retention { daily: 9, ..NONE },
                &["2026-10-24T22:30:00Z", "2026-10-25T22:30:00Z"],
                &[1],
            ),
            // 2027-01-01 is in week 53 of 2026, with 2026-12-28.
            ("UTC", Retention { weekly: 9, ..NONE }, &["2026-12-28T01:00:00Z", "2027-01-01T01:00:00Z"], &[1]),
            (
                "UTC",
                Retention { yearly: 9, ..NONE },
                &["2026-12-28T01:00:00Z", "2027-01-01T01:00:00Z"],
                &[0, 1],
            ),
            (
                "UTC",
                Retention { weekly: 9, ..NONE },
                &["2026-03-01T23:59:59Z", "2026-03-02T00:00:00Z"],
                &[0, 1],
            ),
            (
                "UTC",
                Retention { last: 1, monthly: 2, ..NONE },
                &[
                    "2025-11-30T00:00:00Z",
                    "2026-01-31T00:00:00Z",
                    "2026-02-01T00:00:00Z",
                    "2026-02-02T00:00:00Z",
                ],
                &[1, 3],
            ),
        ];
        for (zone, retention, instants, expected) in cases {
            assert_eq!(kept(zone, retention, instants), *expected, "{zone} {retention:?} {instants:?}");
        }
    }

    /// Rule by rule as the manual words it: group by period, take the newest of each, keep the newest periods.
    fn model(instants: &[Timestamp], retention: &Retention, zone: &TimeZone) -> Vec<bool> {
        if *retention == Retention::default() {
            return vec![true; instants.len()];
        }
        let mut stays = vec![false; instants.len()];
        let formats = [
            (retention.daily, "%Y-%m-%d"),
            (retention.weekly, "%G-%V"),
            (retention.monthly, "%Y-%m"),
            (retention.yearly, "%Y"),
        ];
        for (count, format) in formats {
            let mut newest = BTreeMap::<String, (Timestamp, usize)>::new();
            for (backup, instant) in instants.iter().enumerate() {
                let zoned = jiff::Timestamp::from_millisecond(instant.0).unwrap().to_zoned(zone.clone());
                let entry = newest.entry(zoned.strftime(format).to_string()).or_insert((*instant, backup));
                *entry = (*entry).max((*instant, backup));
            }
            for (_, backup) in newest.values().rev().take(count as usize) {
                stays[*backup] = true;
            }
        }
        let mut order: Vec<_> = instants.iter().copied().zip(0..).collect();
        order.sort();
        for (_, backup) in order.iter().rev().take(retention.last as usize) {
            stays[*backup] = true;
        }
        stays
    }

    proptest! {
        #[test]
        fn it_keeps_what_the_model_keeps(
            hours in prop::collection::vec(0i64..40_000, 0..60),
            (last, daily, weekly, monthly, yearly) in (0u32..4, 0u32..9, 0u32..6, 0u32..14, 0u32..4),
            zone_name in prop::sample::select(vec!["UTC", "Europe/Berlin", "America/New_York", "Pacific/Kiritimati"]),
        ) {
            let instants: Vec<_> = hours.iter().map(|hour| Timestamp(1_700_000_000_000 + hour * 3_600_000)).collect();
            let retention = Retention { last, daily, weekly, monthly, yearly, archive: None };
            let kept = keep(&instants, &retention, &zone(zone_name));
            let stays: Vec<bool> = kept.iter().map(|reasons| !reasons.is_empty()).collect();
            prop_assert_eq!(&stays, &model(&instants, &retention, &zone(zone_name)));
            if !instants.is_empty() && last + daily + weekly + monthly + yearly > 0 {
                let newest = (0..instants.len()).max_by_key(|backup| (instants[*backup], *backup)).unwrap();
                prop_assert!(stays[newest], "the newest always stays");
            }
        }

        #[test]
        fn an_archive_always_has_a_backup_to_lead_on_from_and_stays_bounded(
            pauses in prop::collection::vec(1i64..72, 1..200),
            hours in 288i64..1_000,
        ) {
            let (mut now, mut there) = (0, Vec::new());
            for pause in pauses {
                now += pause * HOUR;
                there.push(Timestamp(now));
                let since = Timestamp(now - hours * HOUR);
                let whole = Window { earliest: there[0], latest: Timestamp(now) };
                // Retention keeps none of the others.
                let mut needed = bases(&there, &ArchiveKept::new("c", since, &[whole])).into_iter();
                let oldest = there[0];
                there.retain(|_| needed.next().unwrap());
                prop_assert_eq!(there.last(), Some(&Timestamp(now)));
                prop_assert!(there.len() <= 10, "{} stay", there.len());
                prop_assert!(there[0] <= since || there[0] == oldest);
                prop_assert!(there[0].0 > since.0 - hours * HOUR / 4, "the archive is too long");
            }
        }

        #[test]
        fn no_instant_behind_a_gap_is_lost_however_late_the_archive_is(
            backups in prop::collection::vec((1i64..30, prop::bool::weighted(0.2)), 1..60),
            lag in 0i64..24,
        ) {
            let (mut now, mut gaps, mut all, mut there) = (0, Vec::new(), Vec::new(), Vec::new());
            for (pause, is_behind_gap) in backups {
                now += pause * HOUR;
                gaps.extend(is_behind_gap.then_some(now));
                all.push(Timestamp(now));
                there.push(Timestamp(now));
                let windows = led_to(&there, &gaps, now - lag * HOUR);
                let mut needed = bases(&there, &ArchiveKept::new("c", Timestamp(0), &windows)).into_iter();
                there.retain(|_| needed.next().unwrap());
            }
            prop_assert_eq!(led_to(&there, &gaps, now), led_to(&all, &gaps, now));
        }
    }

    /// The restore windows of backups at `taken`, with an archive up to `shipped`. `gaps` holds the end of each gap.
    fn led_to(taken: &[Timestamp], gaps: &[i64], shipped: i64) -> Vec<Window> {
        let window = |at: &Timestamp| {
            let gap = gaps.iter().find(|gap| **gap > at.0);
            let latest = gap.map_or(shipped, |gap| shipped.min(gap - 1));
            Window { earliest: *at, latest: Timestamp(latest.max(at.0)) }
        };
        join(taken.iter().map(window).collect())
    }

    #[test]
    fn the_backups_behind_all_gaps_since_then_stay() {
        let day = |day: i64| Timestamp(day * 24 * HOUR);
        let taken: Vec<_> = (0..40).map(day).collect();
        let needed = |windows: &[(i64, i64)]| {
            let window =
                |(earliest, latest): &(i64, i64)| Window { earliest: day(*earliest), latest: day(*latest) };
            let windows: Vec<_> = windows.iter().map(window).collect();
            let needed = bases(&taken, &ArchiveKept::new("c", day(19), &windows));
            (0..40).filter(|backup| needed[*backup]).collect::<Vec<_>>()
        };
        assert_eq!(needed(&[]), [19, 24, 29, 34, 39]);
        assert_eq!(needed(&[(0, 22), (23, 30), (31, 32), (33, 40)]), [19, 23, 28, 31, 33, 38, 39]);
        assert_eq!(needed(&[(0, 3), (5, 40)]), needed(&[]), "what is older is not kept");
        assert_eq!(needed(&[(0, 35), (36, 36), (37, 37)]), needed(&[]), "no archive leads on from these");
        assert_eq!(bases(&[], &ArchiveKept::new("c", day(19), &[])), [false; 0]);
    }
}
