//! Computes the status of a MailRestore. Pure.

pub mod job;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{
    MailRestore, MailRestoreStatus,
    condition::{Observed, kind, reason},
    mailrestore::Restored,
};
use quorumail_runtime::run_state::{self, Failure, RunStatus as _, in_words, problems, under_way};

/// What a restore did.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome {
    /// Name of the backup in its bucket.
    pub backup: String,
    /// The restored point in time; `None` for the backup alone.
    pub until: Option<Timestamp>,
    /// The totals of the restored mail.
    pub restored: Restored,
    /// Whether it was read back and compared.
    pub verified: bool,
    /// How long it took.
    pub took: Duration,
    /// What could not be restored, each with its reason.
    pub problems: Vec<String>,
    /// The number of problems, including those that are not listed.
    pub problem_count: u64,
}

/// The progress of a running restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restoring {
    /// The backup that was chosen.
    pub backup: Option<String>,
    /// Newer ones that cannot be read.
    pub skipped: Vec<String>,
    /// The mail that has been processed.
    pub restored: Restored,
}

/// The status updates that are specific to restores.
#[derive(Debug, Clone, PartialEq)]
pub enum Own<'a> {
    /// It is running.
    Progress(Restoring),
    /// It has finished.
    Done(&'a Outcome),
}

/// An update of a MailRestore's status.
pub type StatusUpdate<'a> = run_state::StatusUpdate<'a, Own<'a>>;

/// Applies an update to a MailRestore's status.
pub fn status(restore: &MailRestore, told: &StatusUpdate<'_>, now: Timestamp) -> MailRestoreStatus {
    run_state::status(
        restore.status.clone().unwrap_or_default(),
        restore.metadata.generation,
        told,
        now,
        tell,
    )
}

fn tell(status: &mut MailRestoreStatus, told: &Own<'_>, now: Timestamp) -> Observed {
    match told {
        Own::Progress(far) => {
            if far.backup.is_some() {
                status.backup.clone_from(&far.backup);
            }
            if !far.skipped.is_empty() {
                status.skipped.clone_from(&far.skipped);
            }
            status.restored = Some(far.restored);
            under_way()
        }
        Own::Done(outcome) => {
            status.backup = Some(outcome.backup.clone());
            // The API keeps whole seconds.
            status.point_in_time =
                outcome.until.map(|at| Time(Timestamp::from_second(at.as_second()).unwrap_or(at)));
            status.restored = Some(outcome.restored);
            status.verified = Some(outcome.verified && outcome.problem_count == 0);
            status.duration = Some(in_words(outcome.took));
            let incomplete = incomplete(outcome);
            status.head().end(incomplete.as_ref(), now);
            incomplete.map_or_else(
                || Observed::yes(kind::READY, reason::SUCCEEDED, back(status)),
                |failure| failure.observed(),
            )
        }
    }
}

/// The message for a complete restore, with any results that the user might not expect.
fn back(status: &MailRestoreStatus) -> String {
    let restored = status.restored.unwrap_or_default();
    let as_of = status.point_in_time.as_ref().map(|at| format!(" as of {}", at.0)).unwrap_or_default();
    let mut text = format!("the mail was restored{as_of}");
    for (count, what) in [
        (
            restored.elsewhere,
            "have since moved to another folder of their mailbox and stay there: set target.folderPrefix to restore \
             them as they were",
        ),
        (
            restored.deleted_since,
            "have since been deleted and stay deleted: restore their domain or mailbox to recover them",
        ),
    ] {
        if count > 0 {
            text += &format!("; {count} messages {what}");
        }
    }
    if !status.skipped.is_empty() {
        text += &format!("; newer backups cannot be read: {}", status.skipped.join("; "));
    }
    text
}

/// The failure of a restore that finished with problems.
pub fn incomplete(outcome: &Outcome) -> Option<Failure> {
    if outcome.problem_count == 0 {
        return None;
    }
    let text = format!(
        "the restore is incomplete: {}. Restored mail is kept; create another MailRestore once that is corrected",
        problems(&outcome.problems, outcome.problem_count)
    );
    Some(Failure::new(reason::INCOMPLETE, text))
}

#[cfg(test)]
mod tests {
    use quorumail_crds::{backup::Phase, condition::find};

    use super::*;

    fn restore() -> MailRestore {
        serde_yaml::from_str(
            "{apiVersion: quorumail.io/v1alpha1, kind: MailRestore, metadata: {name: r}, spec: {source: {policyRef: {name: p}}, \
             scope: {mailbox: alice@example.org}, target: {folderPrefix: Restored}}}",
        )
        .unwrap()
    }

    fn outcome(problems: u64) -> Outcome {
        Outcome {
            backup: "20261125T174800Z-abc123".to_owned(),
            until: Some(Timestamp::from_millisecond(55_250).unwrap()),
            restored: Restored {
                mailboxes: 1,
                messages: 7,
                bytes: 700,
                already_there: 1,
                ..Restored::default()
            },
            verified: true,
            took: Duration::from_millis(62_400),
            problems: (0..problems).map(|n| format!("mailbox m{n}@example.org is over its quota")).collect(),
            problem_count: problems,
        }
    }

    #[test]
    fn a_restore_that_did_everything_is_ready() {
        let mut restore = restore();
        let at = |second| Timestamp::from_second(second).unwrap();
        restore.status = Some(status(&restore, &StatusUpdate::Begun, at(1)));
        restore.status =
            Some(status(&restore, &StatusUpdate::Own(Own::Progress(Restoring::default())), at(2)));
        let done = status(&restore, &StatusUpdate::Own(Own::Done(&outcome(0))), at(63));
        assert_eq!(
            (done.phase, done.verified, done.duration.as_deref()),
            (Phase::Succeeded, Some(true), Some("1m2s"))
        );
        assert_eq!(find(&done.conditions, kind::READY).map(|c| c.status.as_str()), Some("True"));
        assert_eq!(done.restored.map(|r| r.messages), Some(7));
        assert_eq!(done.point_in_time, Some(Time(at(55))));
    }

    #[test]
    fn a_restore_that_succeeded_says_what_one_might_not_expect() {
        let mut restore = restore();
        let at = |second| Timestamp::from_second(second).unwrap();
        let skipped = vec!["20261126T174800Z-abc123: damaged".to_owned()];
        let far =
            Restoring { backup: Some("20261125T174800Z-abc123".to_owned()), skipped, ..Restoring::default() };
        restore.status = Some(status(&restore, &StatusUpdate::Own(Own::Progress(far)), at(2)));
        let mut outcome = outcome(0);
        outcome.restored.deleted_since = 3;
        let done = status(&restore, &StatusUpdate::Own(Own::Done(&outcome)), at(63));
        let told = &find(&done.conditions, kind::READY).unwrap().message;
        assert!(told.contains("3 messages have since been deleted and stay deleted"), "{told}");
        assert!(told.contains("newer backups cannot be read: 20261126T174800Z-abc123: damaged"), "{told}");
        assert_eq!((done.phase, done.skipped.len()), (Phase::Succeeded, 1));
    }

    #[test]
    fn a_restore_that_left_something_out_says_what_and_shows_what_it_did() {
        let done = status(
            &restore(),
            &StatusUpdate::Own(Own::Done(&outcome(7))),
            Timestamp::from_second(63).unwrap(),
        );
        assert_eq!((done.phase, done.verified), (Phase::Failed, Some(false)));
        assert_eq!(done.restored.map(|r| r.messages), Some(7));
        let error = done.error.unwrap();
        assert!(error.contains("m4@example.org is over its quota; and 2 more"), "{error}");
        assert_eq!(find(&done.conditions, kind::READY).map(|c| c.reason.as_str()), Some(reason::INCOMPLETE));
    }
}
