//! Plans the retention of a BackupPolicy: when it is due, whether it may start, and its status. Pure.
//!
//! Retention runs after each backup, once a day, and after a change of the policy. Failures are retried with
//! exponential backoff, because a reader may lock out deletions for hours. Backups have priority, so retention waits
//! for them and yields to them. Before the first successful backup, it deletes the remains of those that failed long
//! ago.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{BackupPolicy, backuppolicy::RetentionStatus, condition::reason};
use quorumail_runtime::run_state::{Failure, problems};

use super::Stock;

/// How often retention runs without another trigger.
const RETENTION_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The delay before a retry. It doubles with each consecutive failure.
const PAUSE: Duration = Duration::from_secs(60);
/// The longest such pause.
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// Consecutive attempts that may find the repository locked before that is reported as a problem: half an hour.
const MAX_BUSY_ATTEMPTS: u32 = 6;
/// The reason for a repository that another process has locked.
const BUSY: &str = "Busy";
/// The reason for space that cannot be freed.
const HELD_BACK: &str = "HeldBack";

/// The state of retention's task.
#[derive(Debug)]
pub enum Turn<'a> {
    /// Not running.
    Away,
    /// Running in this process.
    Here,
    /// It has just ended: the policy generation that it ran for, and its result.
    Ended(Option<i64>, &'a Result<Stock, Failure>),
}

/// The input to [`plan`].
#[derive(Debug)]
pub struct ObservedRetention<'a> {
    /// The state of its task.
    pub turn: Turn<'a>,
    /// When the last successful backup finished or, before there is one, when the last failed one ended.
    pub last_backup: Option<Timestamp>,
    /// Why retention cannot start.
    pub problem: Option<&'a Failure>,
    /// The current time.
    pub now: Timestamp,
}

/// The action and the status for a policy's retention.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// Whether to start it now.
    pub begin: bool,
    /// Whether it is due but blocked.
    pub waits: bool,
    /// Whether it has just ended, so that MailBackups must be updated for their deleted backups.
    pub has_news: bool,
    /// The status; `None` before there is a backup.
    pub status: Option<RetentionStatus>,
    /// A problem that the administrator must act on.
    pub trouble: Option<String>,
    /// When to reconcile again if nothing changes.
    pub next: Option<Timestamp>,
}

/// Decides whether to start retention, and computes its status.
pub fn plan(policy: &BackupPolicy, seen: &ObservedRetention<'_>) -> Plan {
    let now = Timestamp::from_second(seen.now.as_second()).unwrap_or(seen.now);
    let old = policy.status.as_ref().and_then(|status| status.retention.clone()).unwrap_or_default();
    let mut status = match &seen.turn {
        Turn::Away | Turn::Here => old,
        Turn::Ended(generation, Ok(stock)) => applied(stock, *generation),
        // It resumes after the backup has ended.
        Turn::Ended(_, Err(failure)) if failure.reason == reason::WAITING => old,
        Turn::Ended(generation, Err(failure)) => {
            failed(old, generation.or(policy.metadata.generation), failure, now)
        }
    };
    let due = due(policy, &status, seen.last_backup, now);
    status.next = due.map(Time);
    let is_due = due.is_some_and(|due| due <= now) && !matches!(seen.turn, Turn::Here);
    let begin = is_due && seen.problem.is_none();
    // Waiting for another run needs no intervention.
    let stuck = seen.problem.filter(|problem| is_due && problem.reason != reason::WAITING);
    Plan {
        begin,
        waits: is_due && !begin,
        has_news: matches!(seen.turn, Turn::Ended(..)),
        trouble: stuck.map(|problem| problem.message.clone()).or_else(|| trouble(&status)),
        next: due.filter(|due| *due > now),
        status: Some(status).filter(|status| *status != RetentionStatus::default()),
    }
}

fn applied(stock: &Stock, generation: Option<i64>) -> RetentionStatus {
    let held_back = (!stock.held_back.is_empty()).then(|| {
        let which = problems(&stock.held_back, stock.held_back.len() as u64);
        format!(
            "no space is reclaimed while a backup is unreadable, because it may reference any data; restore its \
             object under backups/ from a copy, or delete it with `quorumail backup delete`: {which}"
        )
    });
    RetentionStatus {
        reason: held_back.is_some().then(|| HELD_BACK.to_owned()),
        error: held_back,
        applied: Some(Time(stock.applied)),
        kept: u32::try_from(stock.ids.len()).unwrap_or(u32::MAX),
        deleted: stock.deleted,
        freed_bytes: stock.freed_bytes,
        observed_generation: generation,
        ..RetentionStatus::default()
    }
}

fn failed(
    old: RetentionStatus,
    generation: Option<i64>,
    failure: &Failure,
    now: Timestamp,
) -> RetentionStatus {
    let pause = PAUSE.saturating_mul(2u32.saturating_pow(old.failures)).min(MAX_PAUSE);
    RetentionStatus {
        observed_generation: generation,
        failures: old.failures.saturating_add(1),
        next: Some(Time(now.checked_add(pause).unwrap_or(Timestamp::MAX))),
        reason: Some(failure.reason.to_owned()),
        error: Some(failure.message.clone()),
        ..old
    }
}

/// When retention is next due; in the past if it is overdue.
fn due(
    policy: &BackupPolicy,
    status: &RetentionStatus,
    last_backup: Option<Timestamp>,
    now: Timestamp,
) -> Option<Timestamp> {
    let last_backup = last_backup?;
    let told = status.next.as_ref().map(|next| next.0);
    // A change of the policy may have fixed the problem. A status without a generation stems from an earlier one.
    let is_changed =
        status.observed_generation != policy.metadata.generation && status != &RetentionStatus::default();
    let applied = status.applied.as_ref().map(|applied| applied.0);
    let after_backup = applied.is_none_or(|applied| last_backup > applied);
    if policy.spec.suspend {
        // Existing backups are kept, unless a manual backup displaces them.
        let again = told.filter(|_| status.failures > 0).unwrap_or(last_backup);
        return after_backup.then_some(again);
    }
    if is_changed {
        return Some(told.unwrap_or(now).min(now));
    }
    if status.failures > 0 {
        return Some(told.unwrap_or(now));
    }
    match applied {
        Some(applied) if !after_backup => applied.checked_add(RETENTION_INTERVAL).ok(),
        _ => Some(last_backup),
    }
}

fn trouble(status: &RetentionStatus) -> Option<String> {
    let is_patient = status.reason.as_deref() == Some(BUSY) && status.failures < MAX_BUSY_ATTEMPTS;
    status.error.clone().filter(|_| !is_patient)
}

#[cfg(test)]
mod tests {
    use quorumail_crds::BackupPolicyStatus;

    use super::*;

    const POLICY: &str = r#"{apiVersion: quorumail.io/v1alpha1, kind: BackupPolicy, metadata: {name: nightly, generation: 3},
      spec: {schedule: "@daily", target: {s3: {endpoint: "https://s3", bucket: b, credentialsSecretRef: {name: s3}}},
      encryptionKeySecretRef: {name: key}}}"#;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn policy(retention: Option<RetentionStatus>) -> BackupPolicy {
        let mut policy: BackupPolicy = serde_yaml::from_str(POLICY).unwrap();
        policy.status = Some(BackupPolicyStatus { retention, ..BackupPolicyStatus::default() });
        policy
    }

    fn done(applied: i64) -> RetentionStatus {
        RetentionStatus {
            applied: Some(Time(at(applied))),
            kept: 1,
            observed_generation: Some(3),
            ..RetentionStatus::default()
        }
    }

    fn decide(policy: &BackupPolicy, turn: Turn<'_>, last_backup: i64, now: i64) -> Plan {
        let last_backup = (last_backup >= 0).then(|| at(last_backup));
        plan(policy, &ObservedRetention { turn, last_backup, problem: None, now: at(now) })
    }

    fn stock(applied: i64) -> Stock {
        Stock {
            ids: ["a".to_owned(), "b".to_owned()].into(),
            removed: ["c".to_owned()].into(),
            window: None,
            stored_bytes: 7,
            applied: at(applied),
            deleted: 1,
            freed_bytes: 9,
            held_back: Vec::new(),
        }
    }

    #[test]
    fn it_is_due_after_each_backup_once_a_day_and_when_the_policy_was_changed() {
        let day = 86_400;
        let mut changed = done(100);
        changed.observed_generation = Some(2);
        for (status, last_backup, now, begin, next) in [
            (None, -1, 50, false, None),
            (None, 100, 101, true, None),
            (Some(done(100)), 100, 101, false, Some(100 + day)),
            (Some(done(100)), 200, 201, true, None),
            (Some(done(100)), 100, 100 + day - 1, false, Some(100 + day)),
            (Some(done(100)), 100, 100 + day, true, None),
            (Some(changed), 100, 101, true, None),
        ] {
            let plan = decide(&policy(status.clone()), Turn::Away, last_backup, now);
            assert_eq!((plan.begin, plan.next), (begin, next.map(at)), "{status:?} {last_backup} at {now}");
            let here = decide(&policy(status), Turn::Here, last_backup, now);
            assert!(!here.begin && !here.waits);
        }
    }

    #[test]
    fn a_suspended_policy_has_it_applied_only_after_a_backup() {
        let suspended = |status: RetentionStatus| {
            let mut policy = policy(Some(status));
            policy.spec.suspend = true;
            policy
        };
        let mut changed = done(100);
        changed.observed_generation = Some(2);
        for status in [done(100), changed] {
            let plan = decide(&suspended(status.clone()), Turn::Away, 100, 1_000_000);
            assert_eq!((plan.begin, plan.next), (false, None));
            assert!(decide(&suspended(status), Turn::Away, 200, 201).begin);
        }
    }

    #[test]
    fn what_it_did_is_told_and_ends_what_was_wrong() {
        let mut before = done(100);
        before.failures = 7;
        before.reason = Some(BUSY.to_owned());
        before.error = Some("a restore reads it".to_owned());
        let ended = Ok(stock(300));
        let plan = decide(&policy(Some(before)), Turn::Ended(Some(3), &ended), 200, 301);
        let told = plan.status.unwrap();
        assert_eq!((told.kept, told.deleted, told.freed_bytes, told.failures), (2, 1, 9, 0));
        assert_eq!((told.error, told.reason, plan.trouble, plan.begin), (None, None, None, false));
        assert_eq!(plan.next, Some(at(300 + 86_400)));
    }

    #[test]
    fn space_that_is_not_given_back_is_told_with_the_backup_that_holds_it() {
        let mut held = stock(300);
        held.held_back = vec!["20261125-1: backups/20261125-1 is damaged".to_owned()];
        let plan = decide(&policy(None), Turn::Ended(Some(3), &Ok(held)), 200, 301);
        let status = plan.status.unwrap();
        assert_eq!(
            (status.applied.clone(), status.reason.as_deref()),
            (Some(Time(at(300))), Some(HELD_BACK))
        );
        assert!(plan.trouble.unwrap().ends_with("delete`: 20261125-1: backups/20261125-1 is damaged"));
        // It runs again at the normal time, and the error is cleared once it succeeds.
        assert_eq!(plan.next, Some(at(300 + 86_400)));
        let mended = decide(&policy(Some(status)), Turn::Ended(Some(3), &Ok(stock(400))), 200, 401);
        assert_eq!((mended.trouble, mended.status.unwrap().error), (None, None));
    }

    #[test]
    fn a_repository_that_is_busy_is_tried_again_after_pauses_that_grow() {
        let busy: Result<Stock, _> = Err(Failure::new(BUSY, "a restore reads it; it is tried again"));
        let mut policy = policy(Some(done(100)));
        let (mut now, mut pauses, mut troubled_after) = (201, Vec::new(), None);
        for failures in 1..=9 {
            let plan = decide(&policy, Turn::Ended(Some(3), &busy), 200, now);
            let next = plan.next.expect("it is tried again");
            let status = plan.status.unwrap();
            assert_eq!((status.failures, status.applied.as_ref().unwrap().0), (failures, at(100)));
            if plan.trouble.is_some() && troubled_after.is_none() {
                troubled_after = Some(failures);
            }
            pauses.push(next.as_second() - now);
            policy.status.as_mut().unwrap().retention = Some(status);
            // A backup meanwhile does not shorten the pause.
            let waiting = decide(&policy, Turn::Away, next.as_second() - 1, next.as_second() - 1);
            assert_eq!((waiting.begin, waiting.next), (false, Some(next)));
            assert!(decide(&policy, Turn::Away, 200, next.as_second()).begin);
            now = next.as_second();
        }
        assert_eq!(pauses, [60, 120, 240, 480, 960, 1_920, 3_600, 3_600, 3_600]);
        assert_eq!(troubled_after, Some(MAX_BUSY_ATTEMPTS));
        // An aborted run does not report its generation, and is not restarted immediately.
        let broken = decide(&policy, Turn::Ended(None, &busy), 200, now);
        assert!(!broken.begin && broken.next.is_some());
        // A change of the policy is tried at once.
        policy.metadata.generation = Some(4);
        assert!(decide(&policy, Turn::Away, 200, now - 1_000).begin);
    }

    #[test]
    fn what_only_a_person_can_correct_is_told_at_once() {
        let denied: Result<Stock, _> =
            Err(Failure::new("AccessDenied", "the credentials may not delete; let them"));
        let plan = decide(&policy(None), Turn::Ended(Some(3), &denied), 100, 101);
        assert_eq!(plan.trouble.as_deref(), Some("the credentials may not delete; let them"));
        let status = plan.status.unwrap();
        assert_eq!(
            (status.applied, status.failures, status.reason.as_deref()),
            (None, 1, Some("AccessDenied"))
        );
    }

    #[test]
    fn it_waits_for_what_is_more_important_and_counts_that_as_no_failure() {
        let waiting = Failure::new(reason::WAITING, "waiting for MailBackup b");
        let seen = ObservedRetention {
            turn: Turn::Away,
            last_backup: Some(at(200)),
            problem: Some(&waiting),
            now: at(300),
        };
        let plan = plan(&policy(Some(done(100))), &seen);
        assert_eq!((plan.begin, plan.waits, plan.trouble), (false, true, None));
        let gave_way: Result<Stock, _> = Err(waiting);
        let plan = decide(&policy(Some(done(100))), Turn::Ended(Some(3), &gave_way), 200, 301);
        assert_eq!((plan.begin, plan.trouble), (true, None));
        assert_eq!(plan.status.unwrap().failures, 0);
    }

    #[test]
    fn what_keeps_it_from_being_begun_until_a_person_corrects_it_is_told_once_it_is_due() {
        let hidden = Failure::new(reason::FAILED, "BackupPolicy weekly cannot be read");
        let trouble = |now| {
            let seen = ObservedRetention {
                turn: Turn::Away,
                last_backup: Some(at(100)),
                problem: Some(&hidden),
                now: at(now),
            };
            plan(&policy(Some(done(100))), &seen).trouble
        };
        assert_eq!(trouble(200), None);
        assert_eq!(trouble(100 + 86_400), Some(hidden.message.clone()));
    }

    #[test]
    fn a_plan_that_was_told_changes_nothing() {
        let mut changed = done(100);
        changed.observed_generation = Some(2);
        for status in [None, Some(done(100)), Some(changed)] {
            let first = decide(&policy(status), Turn::Away, 150, 160).status;
            assert_eq!(decide(&policy(first.clone()), Turn::Away, 150, 170).status, first);
        }
    }
}
