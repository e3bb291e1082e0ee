//! A migration as the status, the CLI and the console show it. Pure.

use quorumail_core::names::Key;
use serde::Serialize;

use super::board::{Assignment, Header, Progress};

/// The state of one mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum Phase {
    /// Not copied yet.
    Waiting,
    /// In its first pass.
    Copying,
    /// The source takes no more requests for now.
    Throttled,
    /// Ready for its cut-over.
    Synced,
    /// In its last pass.
    Finishing,
    /// Cut over, with all its mail.
    Done,
    /// The last pass could not copy everything.
    Incomplete,
    /// The last attempt failed.
    Failed,
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}

/// One mailbox.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// Its state.
    pub phase: Phase,
    /// What is asked.
    #[serde(flatten)]
    pub assignment: Assignment,
    /// What has been done.
    #[serde(flatten)]
    pub progress: Progress,
}

impl Row {
    fn new((assignment, progress): (Assignment, Progress)) -> Self {
        let is_finishing = assignment.cutover.is_some() && assignment.cutover != progress.finished_cutover;
        let phase = match &progress {
            // The old account may be closed by now.
            Progress { finished_cutover: Some(_), complete: true, .. }
                if !is_finishing && !assignment.legacy =>
            {
                Phase::Done
            }
            Progress { over_limit: true, .. } => Phase::Throttled,
            Progress { error: Some(_), .. } => Phase::Failed,
            _ if is_finishing => Phase::Finishing,
            Progress { passes: 0, copied: 0, .. } => Phase::Waiting,
            Progress { passes: 0, .. } => Phase::Copying,
            Progress { complete: true, .. } => Phase::Synced,
            _ => Phase::Incomplete,
        };
        Self { phase, assignment, progress }
    }

    /// Its error, or else its first problem.
    pub fn problem(&self) -> Option<&str> {
        self.progress.error.as_deref().or(self.progress.problem.as_deref())
    }
}

/// One migration.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Overview {
    /// Of the MailMigration.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The IMAP server.
    pub source: String,
    /// Whether it only measures.
    pub dry_run: bool,
    /// Why it does not run.
    pub obstacle: Option<String>,
    /// Messages at the source.
    pub messages: u64,
    /// Their size.
    pub bytes: u64,
    /// Messages that have been copied.
    pub copied: u64,
    /// Until the first passes end, at their speed so far.
    pub seconds_left: Option<i64>,
    /// Sorted by address.
    pub mailboxes: Vec<Row>,
}

impl Overview {
    pub(super) fn new(
        (namespace, name): Key,
        header: Header,
        mailboxes: Vec<(Assignment, Progress)>,
    ) -> Self {
        let mailboxes: Vec<Row> = mailboxes.into_iter().map(Row::new).collect();
        let all = || mailboxes.iter().map(|row| &row.progress);
        let sum = |value: fn(&Progress) -> u64| all().map(value).fold(0, u64::saturating_add);
        let left =
            |one: &Progress| if one.passes == 0 { one.bytes.saturating_sub(one.first_pass_bytes) } else { 0 };
        // A mailbox has one connection, so the largest may decide.
        let bytes =
            (sum(left) / u64::from(header.concurrency.max(1))).max(all().map(left).max().unwrap_or(0));
        let seconds = bytes as f64 * all().map(|one| one.first_pass_seconds).sum::<f64>()
            / sum(|one| one.first_pass_bytes) as f64;
        Self {
            namespace,
            name,
            source: header.source,
            dry_run: header.dry_run,
            seconds_left: (seconds.is_normal() && header.obstacle.is_none()).then_some(seconds.ceil() as i64),
            obstacle: header.obstacle,
            messages: sum(|one| one.messages),
            bytes: sum(|one| one.bytes),
            copied: sum(|one| one.copied),
            mailboxes,
        }
    }

    /// The number of mailboxes in a phase.
    pub fn count(&self, phase: Phase) -> usize {
        self.mailboxes.iter().filter(|row| row.phase == phase).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailbox_is_done_only_after_a_complete_last_pass_of_the_current_cutover() {
        let synced = Progress { passes: 1, complete: true, ..Progress::default() };
        let finished = Progress { finished_cutover: Some("1".to_owned()), ..synced.clone() };
        let error = Some("the login failed".to_owned());
        for (legacy, cutover, progress, phase) in [
            (true, None, Progress::default(), Phase::Waiting),
            (true, None, Progress { copied: 1, ..Progress::default() }, Phase::Copying),
            (true, None, Progress { complete: false, ..synced.clone() }, Phase::Incomplete),
            (true, None, Progress { error: error.clone(), ..synced.clone() }, Phase::Failed),
            (false, None, synced.clone(), Phase::Synced),
            (false, Some("1"), synced, Phase::Finishing),
            (false, Some("1"), finished.clone(), Phase::Done),
            (false, Some("1"), Progress { complete: false, ..finished.clone() }, Phase::Incomplete),
            (false, Some("2"), finished.clone(), Phase::Finishing),
            // The old account was closed after the cut-over.
            (false, Some("1"), Progress { error, ..finished.clone() }, Phase::Done),
            // New mail goes to the old system again.
            (true, None, finished, Phase::Synced),
        ] {
            let assignment = Assignment {
                address: "ann@example.org".to_owned(),
                user: "ann".to_owned(),
                resource: "ann".to_owned(),
                legacy,
                cutover: cutover.map(str::to_owned),
                conflict: None,
            };
            let row = Row::new((assignment, progress));
            assert_eq!(row.phase, phase, "{row:?}");
        }
    }
}
