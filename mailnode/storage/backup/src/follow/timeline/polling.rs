//! Keeps a timeline current with few listings, which cost more than ten times as much as reads.
//!
//! Every poll reads the known progress reports, and lists the groups for which they show new entries. That is not
//! enough: a report may be half the source's lag older than a run, versions before 0.4.0 do not report a busy group,
//! and a new node has a new report. A *survey* therefore lists the reports, and the groups that hold back the cut.
//! Every poll of a busy source is a survey; for an idle one, the pause after a survey follows from its cost.

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use quorumail_store::Timestamp;
use tokio::time::Instant;

use super::{Timeline, of_group};
use crate::{RepositoryError, archive::RunInfo};

/// Pauses for each listed page while the source is idle: 6 and 3 requests a minute. docs/reference/standby.md has the
/// whole budget.
const SURVEY_PAUSE: Duration = Duration::from_secs(10);
const BACKUPS_PAUSE: Duration = Duration::from_secs(20);
/// The cheapest survey lists the reports and one group.
const MIN_SURVEY_PAGES: u64 = 2;
/// Further pages do not lengthen a pause.
const MAX_PAGES: u64 = 30;
/// A source without new runs is idle after this long, even if no report says so: it may be down, or have no archive.
const BUSY_TIMEOUT: Duration = Duration::from_secs(60);

/// When the next listings are due.
#[derive(Debug)]
pub(super) struct Schedule {
    /// When a new run was last found.
    changed: Instant,
    survey: Instant,
    backups: Instant,
}

impl Schedule {
    /// For a timeline whose groups have all just been listed.
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { changed: now, survey: after(SURVEY_PAUSE, MIN_SURVEY_PAGES), backups: now }
    }
}

fn after(pause: Duration, pages: u64) -> Instant {
    Instant::now() + pause * pages.min(MAX_PAGES) as u32
}

impl Timeline {
    /// Like [`Timeline::refresh`] without an instant, but the requests for an idle source do not grow with its groups
    /// or its runs. Cuts may end earlier than the archive does, so a promotion must use `refresh`.
    pub fn poll_archive(&mut self) -> BoxFuture<'_, Result<(), RepositoryError>> {
        Box::pin(async move {
            let Some(mut schedule) = self.schedule.take() else { return self.refresh(None).await };
            let is_survey = Instant::now() >= schedule.survey || self.is_busy(&schedule);
            let (pages, ends) = (self.listed_pages(), self.last_indexes());
            if is_survey {
                self.list_reports().await?;
            } else if !self.reports.is_empty() {
                self.read_reports().await?;
            }
            let reported = self.groups_with_gaps();
            self.list_runs(reported.clone()).await?;
            if is_survey {
                self.list_laggards(reported).await?;
            }
            let new_ends = self.last_indexes();
            // The first group is the directory, whose log records each added partition.
            let has_unknown_group = self.archive.keys().next_back() > Some(&self.base.last_partition());
            if new_ends.first() != ends.first() || has_unknown_group {
                self.list_added_partitions().await?;
            }
            if new_ends != ends {
                (schedule.changed, schedule.survey) = (Instant::now(), after(SURVEY_PAUSE, MIN_SURVEY_PAGES));
            } else if is_survey {
                schedule.survey = after(SURVEY_PAUSE, self.listed_pages() - pages);
            }
            self.until = self.reach(&self.base).until;
            self.schedule = Some(schedule);
            Ok(())
        })
    }

    /// Like [`Timeline::adopt_newest`] before the final cut, but it seldom lists the backups of an idle source. Call it
    /// after [`Timeline::poll_archive`].
    pub fn poll_backups(&mut self) -> BoxFuture<'_, Result<(), RepositoryError>> {
        Box::pin(async move {
            let is_due = self
                .schedule
                .as_ref()
                .is_none_or(|schedule| Instant::now() >= schedule.backups || self.is_busy(schedule));
            let pages = if is_due { Some(self.list_backups().await?) } else { None };
            let adopted = self.adopt_candidate(false).await;
            if let Some(schedule) = &mut self.schedule {
                match (&adopted, pages) {
                    // The candidate may have been pruned or superseded.
                    (Err(_), _) => schedule.backups = Instant::now(),
                    (Ok(()), Some(pages)) => schedule.backups = after(BACKUPS_PAUSE, pages),
                    (Ok(()), None) => {}
                }
            }
            adopted
        })
    }

    /// Lists the groups that hold back the cut, until one that has just been `listed` does. The batches double, so that
    /// an idle source takes one listing, and a busy one few round trips.
    async fn list_laggards(&mut self, mut listed: BTreeSet<u32>) -> Result<(), RepositoryError> {
        let mut count = 1;
        loop {
            let batch = self.laggards(&listed, count);
            if batch.is_empty() {
                return Ok(());
            }
            listed.extend(&batch);
            self.list_runs(batch).await?;
            count *= 2;
        }
    }

    /// The `count` groups that are furthest behind, among those that are behind all `listed` ones.
    fn laggards(&self, listed: &BTreeSet<u32>, count: usize) -> BTreeSet<u32> {
        let mut groups = Vec::new();
        for group in &self.base.groups {
            groups.push((self.group_reach(group).until, !listed.contains(&group.group), group.group));
        }
        groups.sort_unstable();
        let behind = groups.into_iter().map_while(|(_, is_unlisted, group)| is_unlisted.then_some(group));
        behind.take(count).collect()
    }

    /// Before they have been listed again, these include the groups whose reports show new entries.
    fn groups_with_gaps(&self) -> BTreeSet<u32> {
        let groups = self.base.groups.iter().filter(|group| self.group_reach(group).has_gap);
        groups.map(|group| group.group).collect()
    }

    /// Whether a run was found recently, and some group has not been reported idle since the newest one.
    fn is_busy(&self, schedule: &Schedule) -> bool {
        let last_change = self.last_runs().flatten().map(|run| run.last_at).max().unwrap_or(Timestamp(0));
        let is_later_report = |run: &RunInfo| run.bytes == 0 && run.last_at > last_change;
        let is_idle = |group: u32| of_group(&self.archive, group).iter().any(is_later_report);
        schedule.changed.elapsed() < BUSY_TIMEOUT
            && !self.base.groups.iter().all(|group| is_idle(group.group))
    }

    /// The last run of each group of the base.
    fn last_runs(&self) -> impl Iterator<Item = Option<&RunInfo>> {
        let groups = self.base.groups.iter();
        groups.map(move |group| of_group(&self.archive, group.group).iter().rfind(|run| run.bytes > 0))
    }

    fn last_indexes(&self) -> Vec<Option<u64>> {
        self.last_runs().map(|run| run.map(|run| run.last)).collect()
    }
}
