//! Finds the parts of a continuous archive that are missing. No I/O.
//!
//! A later run, or a node's progress report, proves that earlier log entries existed. Such a gap is *open* if the
//! newest state cannot be reached without these entries, and *covered* if a later backup holds their effects.

use std::{collections::BTreeMap, fmt};

use quorumail_store::Timestamp;

use crate::{
    BackupId, Manifest,
    archive::{MAX_LAG, Point, RunInfo, chain},
    inventory::Runs,
};

/// Gaps that a message names; more are counted.
const MAX_NAMED: usize = 5;

/// Log entries of one group that the archive lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveGap {
    /// The partition; 0 is the directory.
    pub group: u32,
    /// The first missing log index.
    pub first: u64,
    /// The last one; `None` if only the other groups show that the archive continued.
    pub last: Option<u64>,
    /// The group is complete up to this instant.
    pub from: Timestamp,
    /// An instant after the gap, if one is known.
    pub to: Option<Timestamp>,
}

/// How far the archive continues a backup, and what it lacks to go further.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveEnd {
    /// The backup.
    pub backup: BackupId,
    /// The last instant that can be restored from it; `None` if only the backup itself can.
    pub until: Option<Timestamp>,
    /// The first gap of each group that has one. If there is any, `until` is not the latest state of the cluster.
    pub gaps: Vec<ArchiveGap>,
}

impl fmt::Display for ArchiveGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            0 => write!(f, "the archive of the directory")?,
            group => write!(f, "the archive of partition {group}")?,
        }
        let (first, from) = (self.first, exact(self.from));
        match (self.last, self.to.map(exact)) {
            (Some(last), Some(to)) => {
                write!(f, " lacks log entries {first} to {last}, between {from} and {to}")
            }
            (Some(last), None) => write!(f, " lacks log entries {first} to {last}, after {from}"),
            (None, to) => {
                write!(f, " has no runs or progress reports from log entry {first} on, after {from}")?;
                to.map_or(Ok(()), |to| write!(f, ", although other partitions continue until {to}"))
            }
        }
    }
}

impl ArchiveEnd {
    /// Names the gaps and the ways forward; `None` if there is no gap.
    pub fn problem(&self) -> Option<String> {
        if self.gaps.is_empty() {
            return None;
        }
        let named = self.gaps.iter().take(MAX_NAMED).map(ToString::to_string);
        let more = self.gaps.len().saturating_sub(MAX_NAMED);
        let gaps: Vec<String> = named.chain((more > 0).then(|| format!("{more} more gaps"))).collect();
        // Without the announcement of a partition, no instant is known to precede it.
        let choice = match self.until.filter(|_| self.gaps.iter().all(|gap| gap.first > 0)).map(exact) {
            Some(at) => format!("restore with `--until {at}`, or recover with `pointInTime: {at}`"),
            None => {
                format!(
                    "restore with `--backup {0}` and no `--until`, or recover with `backup: {0}`",
                    self.backup
                )
            }
        };
        Some(format!(
            "{}. Put the missing objects back, or use a backup from after the gap; take one if the cluster still runs. \
             To continue without all later mail, {choice}",
            gaps.join("; ")
        ))
    }
}

/// With milliseconds, so that it can be given as a point in time.
fn exact(at: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(at.0).unwrap_or_default()
}

/// Progress reports are listed as runs without an object.
fn is_report(run: &RunInfo) -> bool {
    run.bytes == 0
}

/// The point to which the runs lead without a gap.
fn reach(from: Point, runs: &[RunInfo]) -> Point {
    let step = |point: Point, run: &RunInfo| Point { log_index: run.last, at: point.at.max(run.last_at) };
    chain(from, runs).into_iter().fold(from, step)
}

/// The entries between `end` and the next run or report.
fn gap_behind(group: u32, end: Point, runs: &[RunInfo]) -> Option<ArchiveGap> {
    let later = || runs.iter().filter(|run| run.last > end.log_index);
    let resumes = later().map(|run| run.first).min()?;
    let to = later().map(|run| run.first_at).filter(|at| *at >= end.at).min();
    Some(ArchiveGap {
        group,
        first: end.log_index + 1,
        last: Some(resumes.saturating_sub(1)),
        from: end.at,
        to,
    })
}

/// The first entries after `from` that are missing, given that all before log index `next` were shipped.
pub(crate) fn first_gap(group: u32, from: Point, runs: &[RunInfo], next: u64) -> Option<ArchiveGap> {
    let end = reach(from, runs);
    let first = end.log_index.saturating_add(1);
    let at_the_end = || ArchiveGap { group, first, last: Some(next - 1), from: end.at, to: None };
    gap_behind(group, end, runs).or_else(|| (first < next).then(at_the_end))
}

/// The gaps that keep the archive from leading on from a backup.
pub(crate) fn open_gaps(manifest: &Manifest, runs: &Runs) -> Vec<ArchiveGap> {
    let of = |group: u32| runs.get(&group).map_or(&[][..], Vec::as_slice);
    let (mut starts, mut gaps) = (BTreeMap::new(), Vec::new());
    for group in &manifest.groups {
        starts.insert(group.group, Point { log_index: group.log_index, at: group.applied_at });
    }
    for (&group, added) in runs.range(manifest.last_partition().saturating_add(1)..) {
        match added.iter().min_by_key(|run| run.first) {
            Some(run) if run.is_announcement() => {
                starts.insert(group, Point { log_index: 0, at: run.last_at });
            }
            Some(run) => gaps.push(ArchiveGap {
                group,
                first: 0,
                last: Some(run.first - 1),
                from: manifest.started,
                to: None,
            }),
            None => {}
        }
    }
    // Of each group's last run, because an earlier one may have a time from a wrong clock.
    let last_changes = starts.iter().filter_map(|(group, start)| {
        let is_change = |run: &&RunInfo| !is_report(run) && !run.is_empty() && run.last_at.0 > 0;
        let last = of(*group).iter().filter(is_change).max_by_key(|run| run.last)?;
        (last.last > start.log_index).then_some(last.last_at)
    });
    let last_change = last_changes.max();
    for (&group, &start) in &starts {
        let end = reach(start, of(group));
        // Each group that is archived has a report, and trails the others by the configured lag at most. Older versions
        // wrote no report for a group that was never idle.
        let is_archived = of(group).iter().any(|run| is_report(run) || manifest.is_before_0_4());
        let tolerance = if is_archived { MAX_LAG.as_millis() as i64 } else { 0 };
        let is_left_behind = last_change.is_some_and(|at| at.0.saturating_sub(end.at.0) > tolerance);
        let first = end.log_index.saturating_add(1);
        let unbounded = ArchiveGap { group, first, last: None, from: end.at, to: last_change };
        gaps.extend(gap_behind(group, end, of(group)).or(is_left_behind.then_some(unbounded)));
    }
    gaps.sort_unstable_by_key(|gap| gap.group);
    gaps
}

/// The gaps between runs that `newest` covers. Missing runs before a group's first do not count: retention
/// removes those.
pub(crate) fn covered_gaps(newest: &Manifest, runs: &Runs) -> Vec<ArchiveGap> {
    let mut gaps = Vec::new();
    for group in &newest.groups {
        let all = runs.get(&group.group).map_or(&[][..], Vec::as_slice);
        // An announcement outlives the runs after it.
        let mut stored: Vec<RunInfo> =
            all.iter().filter(|run| !is_report(run) && run.last > 0).cloned().collect();
        stored.sort_unstable_by_key(|run| run.first);
        let Some(oldest) = stored.first() else { continue };
        let mut from = Point { log_index: oldest.last, at: oldest.last_at };
        while let Some(gap) = gap_behind(group.group, reach(from, &stored), &stored)
            && let Some(last) = gap.last.filter(|last| *last <= group.log_index)
        {
            gaps.push(gap);
            from = Point { log_index: last, at: gap.from };
        }
    }
    gaps
}
