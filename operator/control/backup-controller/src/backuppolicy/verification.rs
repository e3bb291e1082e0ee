//! Decides when a verification is due, and what the status says about the copies. Pure.
//!
//! The results are stored in the mail cluster, so a run of `quorumail verify` counts like one of the operator.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_client::proofs::{CopyKind, CopyProof, Proofs, Verdict};
use quorumail_core::schedule::{Schedule, ScheduleError};
use quorumail_crds::{
    condition::{Observed, kind, reason},
    verification::{CopyStatus, Verification, VerificationStatus},
};

use super::seconds;

/// The first verification waits this long, so that the archive and standbys have started.
const FIRST_DELAY: SignedDuration = SignedDuration::from_mins(10);
/// The wait after a verification that did not prove every copy. It doubles with each further one.
const RETRY: SignedDuration = SignedDuration::from_hours(1);
const RETRY_DOUBLINGS: u32 = 4;
/// Results no longer count once the next verification has been due for this long.
const OVERDUE: SignedDuration = SignedDuration::from_hours(24);

/// What this process remembers of its own verifications.
#[derive(Debug, Clone, Default)]
pub(crate) struct Attempts {
    /// When the last one ended.
    pub(crate) ended: Option<Timestamp>,
    /// The same for the last full one, whatever its result: a retry must not download everything again.
    pub(crate) full_ended: Option<Timestamp>,
    /// Why the last one has no result.
    pub(crate) error: Option<String>,
    /// How many in a row did not prove every copy, for another reason than the limit on reading.
    pub(crate) failures: u32,
}

#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) spec: &'a Verification,
    pub(crate) time_zone: &'a str,
    /// When the BackupPolicy, or else the MailCluster, was created.
    pub(crate) created: Timestamp,
    /// Since when this process watches it.
    pub(crate) watched_since: Timestamp,
    /// Without a policy, only the replicas are compared.
    pub(crate) has_policy: bool,
    pub(crate) is_suspended: bool,
    pub(crate) last_backup: Option<Timestamp>,
    /// Those of the replicas and of the policy's repository.
    pub(crate) proofs: &'a Proofs,
    pub(crate) attempts: &'a Attempts,
    pub(crate) now: Timestamp,
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) is_due: bool,
    pub(crate) is_full: bool,
    pub(crate) status: VerificationStatus,
    pub(crate) observed: Observed,
}

impl Facts<'_> {
    /// When the last verification that covered the repository started.
    fn checked(&self) -> Option<Timestamp> {
        let copy = if self.has_policy { CopyKind::Backup } else { CopyKind::Replicas };
        self.proofs.copies.iter().find(|proof| proof.copy == copy).map(|proof| proof.checked_at)
    }

    fn error(&self) -> Option<&str> {
        self.attempts.error.as_deref().filter(|_| self.attempts.ended > self.checked())
    }

    /// When the next routine verification and the next full one are due.
    fn next(&self) -> Result<[Option<Timestamp>; 2], ScheduleError> {
        let routine = Schedule::parse(&self.spec.schedule, self.time_zone, self.now)?;
        let full = Schedule::parse(&self.spec.full_schedule, self.time_zone, self.now)?;
        if self.is_suspended || (self.has_policy && self.last_backup.is_none()) {
            return Ok([None; 2]);
        }
        let copies = &self.proofs.copies;
        let has_bodies = |proof: &&CopyProof| matches!(proof.copy, CopyKind::Replicas | CopyKind::Backup);
        let fully_read = copies.iter().filter(has_bodies).map(|proof| proof.fully_read_at).min().flatten();
        let pause = RETRY * 2i32.pow(self.attempts.failures.saturating_sub(1).min(RETRY_DOUBLINGS));
        let full = if self.proofs.unfinished.iter().any(|reading| reading.is_full) {
            // It stays due, because the next one continues it.
            let due = full.next_after(fully_read.unwrap_or(self.created));
            due.map(|due| self.attempts.full_ended.map_or(due, |ended| due.max(ended + pause)))
        } else {
            full.next_after(fully_read.max(self.attempts.full_ended).unwrap_or(self.created))
        };
        let Some(last) = self.checked().max(self.attempts.ended) else {
            let since = self.watched_since;
            let first = routine.next_after(since).into_iter().chain([since + FIRST_DELAY]).min();
            return Ok([first, full.max(first)]);
        };
        let has_failed = self.error().is_some() || copies.iter().any(|proof| proof.result != Verdict::Equal);
        let retry = has_failed.then(|| last + pause);
        // A backup is the remedy for a repository that differs, and for a fork.
        let needs_backup = self.checked().is_none()
            || copies
                .iter()
                .any(|proof| proof.copy != CopyKind::Replicas && proof.result == Verdict::Differs);
        let remedied = self.last_backup.filter(|backup| needs_backup && *backup > last);
        Ok([routine.next_after(last).into_iter().chain(retry).chain(remedied).min(), full])
    }
}

pub(crate) fn plan(facts: &Facts<'_>) -> Plan {
    let next = facts.next();
    let [routine, full] = next.clone().unwrap_or_default();
    let overdue = routine.filter(|due| facts.now.duration_since(*due) > OVERDUE);
    // Why an earlier `equal` no longer counts.
    let doubt = match (next, facts.error(), overdue) {
        (Err(error), ..) => Some((reason::INVALID_SPEC, format!("spec.verification: {error}"))),
        (_, Some(error), _) => {
            Some((reason::FAILED, format!("the last verification has no result: {error}")))
        }
        (_, _, Some(due)) => Some((reason::OVERDUE, format!("a verification has been due since {due:.0}"))),
        _ => None,
    };
    let time = |at: Option<Timestamp>| at.map(|at| Time(seconds(at)));
    let mut status = VerificationStatus::default();
    for proof in &facts.proofs.copies {
        let (result, message) = match &doubt {
            _ if proof.result != Verdict::Equal => (proof.result, Some(proof.summary())),
            Some((_, text)) => (Verdict::Unknown, Some(text.clone())),
            None => (Verdict::Equal, None),
        };
        let mut copy = unproven(proof.copy, message);
        copy.result = result.name().to_owned();
        (copy.proven_until, copy.fully_read_at) = (time(proof.proven_until), time(proof.fully_read_at));
        status.copies.push(copy);
    }
    // Without an entry, no alert would fire for copies that were never verified.
    if let (None, Some((_, text))) = (facts.checked(), &doubt) {
        let copy = if facts.has_policy { CopyKind::Backup } else { CopyKind::Replicas };
        status.copies.push(unproven(copy, Some(text.clone())));
    }
    let next = routine.into_iter().chain(full).min();
    (status.next, status.fork) = (time(next), facts.proofs.fork.as_ref().map(ToString::to_string));
    status.progress = facts.proofs.unfinished.iter().map(ToString::to_string).collect();
    let is_past = |at: Option<Timestamp>| at.is_some_and(|at| at <= facts.now);
    Plan { is_due: is_past(next), is_full: is_past(full), status, observed: observe(facts, doubt) }
}

fn unproven(kind: CopyKind, message: Option<String>) -> CopyStatus {
    let mut copy = CopyStatus::default();
    (copy.copy, copy.result, copy.message) =
        (kind.name().to_owned(), Verdict::Unknown.name().to_owned(), message);
    copy
}

fn observe(facts: &Facts<'_>, doubt: Option<(&'static str, String)>) -> Observed {
    let (kind, copies) = (kind::COPIES_VERIFIED, &facts.proofs.copies);
    let first = |result: Verdict| {
        let proof = copies.iter().find(|proof| proof.result == result)?;
        Some(format!("{}: {}", proof.copy.name(), proof.summary()))
    };
    match (first(Verdict::Differs), doubt, first(Verdict::Unknown)) {
        (Some(text), ..) => Observed::no(kind, reason::DIFFERS, text),
        (_, Some((reason, text)), _) => Observed::unknown(kind, reason, text),
        (_, _, Some(text)) => Observed::unknown(kind, reason::INCOMPLETE, text),
        _ if facts.checked().is_none() => {
            Observed::unknown(kind, reason::NOT_YET, "the backup has not been verified yet")
        }
        _ => {
            let names: Vec<_> = copies.iter().map(|proof| proof.copy.name()).collect();
            Observed::yes(kind, reason::VERIFIED, format!("these copies are equal: {}", names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_client::readings::ReadingProgress;

    use super::*;

    /// Hours since a policy was created at the start of a month.
    fn at(hours: f64) -> Timestamp {
        "2026-11-01T00:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_secs_f64(hours * 3600.0)
    }

    /// The plan at `now`, after a verification at hour 2 with this result for the backup.
    fn planned(result: Option<Verdict>, last_backup: Option<f64>, attempts: &Attempts, now: f64) -> Plan {
        let mut proofs = Proofs::default();
        if let Some(result) = result {
            let copies = [CopyKind::Replicas, CopyKind::Backup];
            proofs.copies = copies.map(|copy| CopyProof::new(copy, "c", "r", at(2.0))).into();
            proofs.copies[1].result = result;
        }
        planned_with(&proofs, last_backup, attempts, now)
    }

    fn planned_with(proofs: &Proofs, last_backup: Option<f64>, attempts: &Attempts, now: f64) -> Plan {
        plan(&Facts {
            spec: &Verification::default(),
            time_zone: "UTC",
            created: at(0.0),
            watched_since: at(0.0),
            has_policy: true,
            is_suspended: false,
            last_backup: last_backup.map(at),
            proofs,
            attempts,
            now: at(now),
        })
    }

    #[test]
    fn only_a_recent_equal_result_makes_the_condition_true() {
        let (equal, differs, unknown) =
            (Some(Verdict::Equal), Some(Verdict::Differs), Some(Verdict::Unknown));
        for (result, last_backup, now, is_due, condition) in [
            (None, None, 50.0, false, (None, reason::NOT_YET)),
            (None, Some(0.0), 0.1, false, (None, reason::NOT_YET)),
            (None, Some(0.0), 0.2, true, (None, reason::NOT_YET)),
            (None, Some(0.0), 25.0, true, (None, reason::OVERDUE)),
            (equal, Some(3.0), 23.0, false, (Some(true), reason::VERIFIED)),
            (equal, Some(3.0), 24.0, true, (Some(true), reason::VERIFIED)),
            (equal, Some(3.0), 49.0, true, (None, reason::OVERDUE)),
            (unknown, Some(2.2), 2.5, false, (None, reason::INCOMPLETE)),
            (unknown, Some(1.0), 3.0, true, (None, reason::INCOMPLETE)),
            (differs, Some(1.0), 2.5, false, (Some(false), reason::DIFFERS)),
            (differs, Some(2.2), 2.5, true, (Some(false), reason::DIFFERS)),
        ] {
            let plan = planned(result, last_backup, &Attempts::default(), now);
            let found = (plan.is_due, (plan.observed.status, plan.observed.reason));
            assert_eq!(found, (is_due, condition), "{result:?} at hour {now}");
            let is_equal = plan.status.copies.iter().all(|copy| copy.result == "equal");
            assert_eq!(is_equal, [reason::VERIFIED, reason::NOT_YET].contains(&condition.1), "{plan:?}");
        }
    }

    #[test]
    fn an_unfinished_full_verification_is_shown_and_continued_after_a_pause_or_a_restart() {
        let month = 30.0 * 24.0;
        let mut proofs = Proofs::default();
        proofs.copies = vec![CopyProof::new(CopyKind::Backup, "c", "r", at(month))];
        proofs.unfinished = vec![ReadingProgress::new(CopyKind::Backup, "c", "r", 17, at(month))];
        proofs.unfinished[0].is_full = true;
        let ended = Some(at(month + 9.0));
        let attempts = Attempts { ended, full_ended: ended, ..Attempts::default() };

        for (attempts, now, is_due) in
            [(&attempts, 9.5, false), (&attempts, 10.0, true), (&Attempts::default(), 9.5, true)]
        {
            let plan = planned_with(&proofs, Some(1.0), attempts, month + now);
            assert_eq!((plan.is_due, plan.is_full), (is_due, is_due), "at hour {now}");
            assert!(plan.status.progress[0].ends_with("has read 0 of 17 groups"), "{plan:?}");
        }
    }

    #[test]
    fn a_verification_without_a_result_is_unknown_and_its_retries_are_not_full() {
        let month = 30.0 * 24.0;
        let plan = |attempts: &Attempts, now| planned(Some(Verdict::Equal), Some(1.0), attempts, now);
        assert!(
            !plan(&Attempts::default(), month - 1.0).is_full && plan(&Attempts::default(), month).is_full
        );
        let (ended, error) = (Some(at(month + 1.0)), Some("no mailnode responds".to_owned()));
        let failed = Attempts { ended, full_ended: ended, error, failures: 3 };
        let waiting = plan(&failed, month + 4.0);
        assert_eq!((waiting.is_due, waiting.observed.status), (false, None));
        let retry = plan(&failed, month + 5.0);
        assert!(retry.is_due && !retry.is_full);
    }
}
