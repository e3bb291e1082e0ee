//! The life cycle of a run, which MailBackup and MailRestore share. Pure.
//!
//! A run always ends. One that an operator restart interrupted starts again, up to [`MAX_ATTEMPTS`] times. One that
//! cannot start, or exceeds its deadline, fails with the reason.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use quorumail_crds::{
    MailBackupStatus, MailRestoreStatus,
    backup::Phase,
    condition::{Observed, kind, merge, reason},
};

/// The most starts of one run. It is bounded because the run itself may be what crashes the operator.
pub const MAX_ATTEMPTS: u32 = 3;

/// Why a run failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The reason of the condition.
    pub reason: &'static str,
    /// What happened, to what, and what to do.
    pub message: String,
}

impl Failure {
    /// A failure with a reason and a message.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// The condition Ready of a run that has failed, or cannot start, for this reason.
    pub fn observed(&self) -> Observed {
        Observed::no(kind::READY, self.reason, self.message.clone())
    }
}

/// The progress of a run.
#[derive(Debug, Clone, Copy)]
pub struct Course {
    /// Its phase.
    pub phase: Phase,
    /// When it was created.
    pub created: Timestamp,
    /// When it first started.
    pub started: Option<Timestamp>,
    /// How often it has started.
    pub attempts: u32,
    /// How long it may wait to start, and then how long it may run.
    pub deadline: Duration,
}

/// What to do about a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// It has ended, is in progress in this process, or must wait.
    Nothing,
    /// It can start.
    Begin,
    /// It must be marked as failed.
    Fail(Failure),
}

/// The next step of a run. `here`: it is in progress in this process. `waits_for`: the obstacle to starting it, if any.
pub fn step(course: &Course, here: bool, waits_for: Option<&Failure>, now: Timestamp) -> Step {
    if course.phase.is_final() || here {
        return Step::Nothing;
    }
    let since = course.started.unwrap_or(course.created);
    if now.duration_since(since).unsigned_abs() >= course.deadline && now > since {
        let seconds = course.deadline.as_secs();
        let text = match (course.phase, waits_for) {
            (Phase::Pending, Some(failure)) => return Step::Fail(failure.clone()),
            (Phase::Pending, None) => {
                format!("the run could not be started within {seconds} s; create another")
            }
            _ => format!(
                "the run was interrupted by an operator restart and did not finish within {seconds} s; create another"
            ),
        };
        return Step::Fail(Failure::new(reason::DEADLINE_EXCEEDED, text));
    }
    if course.attempts >= MAX_ATTEMPTS {
        let text = format!(
            "the run was interrupted by {} operator restarts; find out why the operator restarts (kubectl describe \
             its pods), then create another",
            course.attempts
        );
        return Step::Fail(Failure::new(reason::INTERRUPTED, text));
    }
    match waits_for {
        Some(_) => Step::Nothing,
        None => Step::Begin,
    }
}

/// The time left until the deadline. An interruption does not reset it.
pub fn left(course: &Course, now: Timestamp) -> Duration {
    let begun = course.started.unwrap_or(now);
    let used = Duration::try_from(now.duration_since(begun)).unwrap_or_default();
    course.deadline.saturating_sub(used)
}

/// A change of a run's status.
#[derive(Debug, Clone, PartialEq)]
pub enum StatusUpdate<'a, Own> {
    /// It cannot start yet, for this reason.
    Waiting(&'a Failure),
    /// It has started, for the first time or again.
    Begun,
    /// It has failed.
    Failed(&'a Failure),
    /// It is paused by annotation.
    Paused,
    /// An update that is specific to the kind of run.
    Own(Own),
}

/// The status fields that all kinds of run have.
pub struct Head<'s> {
    /// The phase.
    pub phase: &'s mut Phase,
    /// When it first started.
    pub started: &'s mut Option<Time>,
    /// When it ended.
    pub finished: &'s mut Option<Time>,
    /// How often it has started.
    pub attempts: &'s mut u32,
    /// Why it failed.
    pub error: &'s mut Option<String>,
    observed_generation: &'s mut Option<i64>,
    conditions: &'s mut Vec<Condition>,
}

impl Head<'_> {
    /// Ends the run: as failed if there is a `failure`, otherwise as succeeded.
    pub fn end(self, failure: Option<&Failure>, now: Timestamp) {
        *self.phase = if failure.is_some() { Phase::Failed } else { Phase::Succeeded };
        *self.finished = Some(Time(now));
        *self.error = failure.map(|failure| failure.message.clone());
    }
}

/// The status of a run.
pub trait RunStatus {
    /// The fields that all kinds of run have.
    fn head(&mut self) -> Head<'_>;
}

/// The two statuses have the same fields, but no common type.
macro_rules! run_status {
    ($($status:ty),*) => {$(
        impl RunStatus for $status {
            fn head(&mut self) -> Head<'_> {
                Head {
                    phase: &mut self.phase,
                    started: &mut self.started,
                    finished: &mut self.finished,
                    attempts: &mut self.attempts,
                    error: &mut self.error,
                    observed_generation: &mut self.observed_generation,
                    conditions: &mut self.conditions,
                }
            }
        }
    )*};
}
run_status!(MailBackupStatus, MailRestoreStatus);

/// The status after an update. `own` applies an update that is specific to the kind, and returns the condition Ready.
pub fn status<S: RunStatus, Own>(
    mut status: S,
    generation: Option<i64>,
    update: &StatusUpdate<'_, Own>,
    now: Timestamp,
    own: impl FnOnce(&mut S, &Own, Timestamp) -> Observed,
) -> S {
    let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let mut is_paused = None;
    let ready = match update {
        StatusUpdate::Waiting(failure) => failure.observed(),
        StatusUpdate::Begun => {
            let head = status.head();
            *head.phase = Phase::Running;
            head.started.get_or_insert(Time(now));
            *head.attempts = head.attempts.saturating_add(1);
            under_way()
        }
        StatusUpdate::Failed(failure) => {
            status.head().end(Some(failure), now);
            failure.observed()
        }
        StatusUpdate::Paused => {
            let text = "reconciliation is paused by the annotation quorumail.io/paused; remove it to resume";
            is_paused = Some(Observed::yes(kind::PAUSED, reason::BY_ANNOTATION, text));
            Observed::no(kind::READY, reason::BY_ANNOTATION, "the run does not start while paused")
        }
        StatusUpdate::Own(update) => own(&mut status, update, now),
    };
    let head = status.head();
    // A failed run is final, even if its obstacle goes away later.
    let stalled = (*head.phase == Phase::Failed).then(|| ready.stalled());
    let observed: Vec<_> = [ready].into_iter().chain(is_paused).chain(stalled).collect();
    *head.observed_generation = generation;
    *head.conditions = merge(head.conditions, &observed, generation, now);
    status
}

/// The condition Ready of a run in progress.
pub fn under_way() -> Observed {
    Observed::no(kind::READY, reason::RUNNING, "the run is in progress")
}

/// Formats a duration as `1h2m3s`, without the parts that are zero.
pub fn in_words(length: Duration) -> String {
    let seconds = length.as_secs();
    let parts = [(seconds / 3_600, 'h'), (seconds / 60 % 60, 'm'), (seconds % 60, 's')];
    let words: String = parts.iter().filter(|(n, _)| *n > 0).map(|(n, unit)| format!("{n}{unit}")).collect();
    if words.is_empty() { "0s".to_owned() } else { words }
}

/// The resources that a backup left out, as the end of a sentence.
pub fn left_out(status: &MailBackupStatus) -> String {
    let left_out = status.resources.as_ref().and_then(|resources| resources.left_out.as_ref());
    left_out.map(|what| format!("; resources not included: {what}")).unwrap_or_default()
}

/// The most problems that an error lists; the rest are only counted.
pub const MAX_PROBLEMS: usize = 5;

/// Lists the first problems of `count`, and the number of the rest.
pub fn problems(messages: &[String], count: u64) -> String {
    let spelled_out = messages.len().min(MAX_PROBLEMS);
    let text = messages[..spelled_out].join("; ");
    match count.saturating_sub(spelled_out as u64) {
        0 => text,
        more => format!("{text}; and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use quorumail_crds::condition::find;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn course(phase: Phase, attempts: u32) -> Course {
        let started = (attempts > 0).then(|| at(10));
        Course { phase, created: at(0), started, attempts, deadline: Duration::from_secs(100) }
    }

    fn reason_of(step: Step) -> &'static str {
        match step {
            Step::Fail(failure) => failure.reason,
            Step::Begin => "begin",
            Step::Nothing => "nothing",
        }
    }

    #[test]
    fn a_run_always_ends() {
        let waits = Failure::new(reason::CLUSTER_NOT_FOUND, "there is no MailCluster");
        let cases = [
            (Phase::Pending, 0, false, false, 1, "begin"),
            (Phase::Pending, 0, false, true, 1, "nothing"),
            (Phase::Pending, 0, false, true, 100, reason::CLUSTER_NOT_FOUND),
            (Phase::Pending, 0, false, false, 100, reason::DEADLINE_EXCEEDED),
            // In progress in this process: its own timer ends it.
            (Phase::Running, 1, true, false, 5_000, "nothing"),
            // Interrupted by an operator restart.
            (Phase::Running, 1, false, false, 20, "begin"),
            (Phase::Running, 1, false, true, 20, "nothing"),
            (Phase::Running, 1, false, false, 110, reason::DEADLINE_EXCEEDED),
            (Phase::Running, 1, false, true, 110, reason::DEADLINE_EXCEEDED),
            (Phase::Running, 3, false, false, 20, reason::INTERRUPTED),
            (Phase::Succeeded, 1, false, false, 5_000, "nothing"),
            (Phase::Failed, 3, false, true, 5_000, "nothing"),
        ];
        for (phase, attempts, here, waiting, now, expected) in cases {
            let found = step(&course(phase, attempts), here, waiting.then_some(&waits), at(now));
            assert_eq!(reason_of(found), expected, "{phase:?} {attempts} {here} {waiting} at {now}");
        }
    }

    #[test]
    fn a_clock_that_goes_back_ends_nothing() {
        assert_eq!(step(&course(Phase::Running, 1), false, None, at(-5_000)), Step::Begin);
    }

    #[test]
    fn all_kinds_of_run_report_their_progress_alike() {
        let failure = Failure::new(reason::CLUSTER_NOT_FOUND, "there is no MailCluster; make it");
        let apply = |status: MailBackupStatus, update: &StatusUpdate<'_, ()>, second| {
            super::status(status, Some(7), update, at(second), |_, (), _| under_way())
        };
        let ready = |status: &MailBackupStatus| {
            let ready = find(&status.conditions, kind::READY).unwrap();
            (ready.status.clone(), ready.reason.clone())
        };
        let no = |reason: &str| ("False".to_owned(), reason.to_owned());
        let paused = apply(MailBackupStatus::default(), &StatusUpdate::Paused, 1);
        assert_eq!((paused.phase, ready(&paused)), (Phase::Pending, no(reason::BY_ANNOTATION)));
        assert_eq!(find(&paused.conditions, kind::PAUSED).unwrap().status, "True");
        let waiting = apply(paused, &StatusUpdate::Waiting(&failure), 2);
        assert_eq!((waiting.phase, ready(&waiting)), (Phase::Pending, no(reason::CLUSTER_NOT_FOUND)));
        assert_eq!(find(&waiting.conditions, kind::PAUSED), None);
        assert_eq!(find(&waiting.conditions, kind::STALLED), None);
        let begun = apply(apply(waiting, &StatusUpdate::Begun, 3), &StatusUpdate::Begun, 4);
        assert_eq!((begun.phase, begun.attempts, ready(&begun)), (Phase::Running, 2, no(reason::RUNNING)));
        let failed = apply(begun, &StatusUpdate::Failed(&failure), 5);
        assert_eq!((failed.phase, failed.error.as_ref()), (Phase::Failed, Some(&failure.message)));
        assert_eq!((failed.started, failed.finished), (Some(Time(at(3))), Some(Time(at(5)))));
        assert_eq!(failed.observed_generation, Some(7));
        assert!(find(&failed.conditions, kind::STALLED).is_some(), "nobody may wait for it any longer");
    }

    #[test]
    fn durations_are_formatted_without_zero_parts() {
        for (seconds, words) in [(0, "0s"), (59, "59s"), (60, "1m"), (3_723, "1h2m3s"), (90_000, "25h")] {
            assert_eq!(in_words(Duration::from_secs(seconds)), words);
        }
    }
}
