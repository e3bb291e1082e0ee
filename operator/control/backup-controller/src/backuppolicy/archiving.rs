//! Computes the status of a BackupPolicy's continuous archive. Pure.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{
    BackupPolicy,
    backup::RecoveryWindow,
    backuppolicy::Continuous,
    condition::{Observed, kind, reason},
};
use quorumail_restore::archive::Archiving;
use quorumail_runtime::run_state::{Failure, in_words, problems};

/// The allowance on top of twice the configured lag, because the mailnodes are only polled periodically.
const GRACE: Duration = Duration::from_secs(90);

/// The archive, as listed in the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// The newest restore window.
    pub window: Option<(Timestamp, Timestamp)>,
    /// Bytes of the archive.
    pub bytes: u64,
}

impl Stored {
    /// Trims the window to the last `keep`, because retention may delete older instants.
    pub fn kept(mut self, keep: Duration, now: Timestamp) -> Self {
        let since = now.checked_sub(keep).unwrap_or(Timestamp::MIN);
        self.window = self.window.map(|(earliest, latest)| (earliest.max(since).min(latest), latest));
        self
    }
}

/// The observed state of a running archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveState {
    /// The mailnodes' last status; `None` before their first response.
    pub archiving: Option<Archiving>,
    /// Why the last request to the mailnodes failed.
    pub failure: Option<Failure>,
    /// When that request was made; `None` before the first.
    pub at: Option<Timestamp>,
    /// The latest instant that the mailnodes have ever reported as fully archived. They forget it on a restart, but it
    /// stays true.
    pub through: Option<Timestamp>,
    /// The last listing of the bucket; `None` before the first.
    pub stored: Option<Stored>,
    /// The value of `through` when that listing started.
    pub claimed: Option<Timestamp>,
    /// Why the last listing failed.
    pub unseen: Option<Failure>,
}

impl ArchiveState {
    /// Records the result of a request to the mailnodes.
    pub fn hear(&mut self, answer: Result<Archiving, Failure>, failure: Option<Failure>, at: Timestamp) {
        self.at = Some(at);
        match answer {
            Ok(archiving) => {
                let through = archiving.through.and_then(|at| Timestamp::from_millisecond(at.0).ok());
                self.through = self.through.max(through);
                (self.archiving, self.failure) = (Some(archiving), failure);
            }
            Err(failure) => self.failure = Some(failure),
        }
    }

    /// Records a listing of the bucket. `claimed` is the value of `through` before the listing, which may take longer
    /// than the allowed lag.
    pub fn see(&mut self, stored: Result<Stored, Failure>, claimed: Option<Timestamp>) {
        match stored {
            Ok(stored) => (self.stored, self.claimed, self.unseen) = (Some(stored), claimed, None),
            Err(failure) => self.unseen = Some(failure),
        }
    }

    /// The last restorable instant, if the mailnodes report being much further: the log in between was lost before it
    /// was shipped.
    pub fn gap(&self, max_lag: Duration) -> Option<Timestamp> {
        let (_, latest) = self.stored?.window?;
        (age(self.claimed?, latest) > limit(max_lag)).then_some(latest)
    }
}

/// The lag above which an archive is unhealthy.
fn limit(max_lag: Duration) -> Duration {
    max_lag.saturating_mul(2).saturating_add(GRACE)
}

fn age(now: Timestamp, then: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(then)).unwrap_or_default()
}

/// Why a restore to a recent instant must wait for the archive, which has reached `through`. It does not wait for an
/// instant that is long overdue or in the future: the restore then reports the available windows.
pub fn not_there_yet(
    at: Timestamp,
    continuous: &Continuous,
    through: Option<Timestamp>,
    now: Timestamp,
) -> Option<Failure> {
    let is_reached = through.is_some_and(|through| through >= at);
    let is_late = age(now, at) > limit(continuous.max_lag.duration());
    let is_to_come = age(at, now) > GRACE;
    let text = format!("waiting for the continuous archive to reach {at}");
    (!is_reached && !is_late && !is_to_come).then(|| Failure::new(reason::WAITING, text))
}

/// The archive's part of a BackupPolicy's status.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Report {
    /// The condition; `None` if the policy has no archive.
    pub observed: Option<Observed>,
    /// How far back changes would be lost if the cluster failed now.
    pub lag: Option<Duration>,
    /// The restore window, once it is known.
    pub window: Option<RecoveryWindow>,
    /// Bytes of the archive in the bucket, once that is known.
    pub bytes: Option<u64>,
}

/// The input to [`report`].
#[derive(Debug)]
pub struct ObservedArchive<'a> {
    /// Why the archive cannot start.
    pub problem: Option<&'a Failure>,
    /// The state of the running archive.
    pub found: Option<&'a ArchiveState>,
    /// The last instant known to be in the bucket before that archive started.
    pub before: Option<Timestamp>,
    /// The current time, used if the mailnodes have not been polled.
    pub now: Timestamp,
}

/// Computes the archive's status. The lag is reported, and keeps growing, whatever has stalled the archive.
pub fn report(policy: &BackupPolicy, seen: &ObservedArchive<'_>) -> Report {
    let Some(wanted) = &policy.spec.continuous else { return Report::default() };
    let max_lag = wanted.max_lag.duration();
    let found = seen.found.cloned().unwrap_or_default();
    let gap = found.gap(max_lag);
    let through = gap.or(found.through).or(seen.before);
    // The policy that runs the archive reports its lag.
    let is_elsewhere = seen.problem.is_some_and(|problem| problem.reason == reason::CONFLICT);
    let lag = through.filter(|_| !is_elsewhere).map(|through| age(found.at.unwrap_or(seen.now), through));
    let window = found.stored.and_then(|stored| whole_seconds(stored.window?));
    let observed = observe(&found, seen.problem, lag, gap, wanted);
    Report { observed: Some(observed), lag, window, bytes: found.stored.map(|stored| stored.bytes) }
}

/// The instant from which retention must keep the archive of these BackupPolicies: it covers the longest `keep`, and
/// every window that a status advertises. `None` if no policy has an archive.
///
/// # Errors
/// If any policy is `unreadable`, because retention might delete the backups that its archive starts from.
pub fn kept_since(
    policies: &[Arc<BackupPolicy>],
    unreadable: &[String],
    now: Timestamp,
) -> Result<Option<Timestamp>, Failure> {
    if let Some(name) = unreadable.first() {
        let text = format!(
            "BackupPolicy {name} cannot be read by this operator (see its log) and may need these backups for \
             its continuous archive; correct or delete it, or update the operator"
        );
        return Err(Failure::new(reason::FAILED, text));
    }
    let asked = policies.iter().filter_map(|policy| policy.spec.continuous.as_ref());
    let Some(longest) = asked.map(|continuous| continuous.keep.duration()).max() else { return Ok(None) };
    let asked = now.checked_sub(longest).unwrap_or(Timestamp::MIN);
    let told = policies.iter().filter_map(|policy| {
        let status = policy.status.as_ref()?;
        // Without a lag, the window is not that of an archive.
        status.archive_lag.as_ref().and(status.recovery_window.as_ref()).map(|window| window.earliest.0)
    });
    Ok(told.chain([asked]).min())
}

/// Formats a lag for the status. The steps grow with it, so that a stalled archive does not cause constant status
/// writes.
pub fn in_steps(lag: Duration) -> String {
    let seconds = lag.as_secs();
    let step = match seconds {
        0..600 => 1,
        600..3_600 => 600,
        3_600..86_400 => 3_600,
        _ => 86_400,
    };
    in_words(Duration::from_secs(seconds - seconds % step))
}

fn observe(
    found: &ArchiveState,
    problem: Option<&Failure>,
    lag: Option<Duration>,
    gap: Option<Timestamp>,
    wanted: &Continuous,
) -> Observed {
    let kind = kind::ARCHIVING_HEALTHY;
    if let Some(failure) = problem.or(found.failure.as_ref()) {
        // An archive that has not started yet has not failed.
        let status = (failure.reason != reason::NOT_YET).then_some(false);
        return Observed { kind, status, reason: failure.reason, message: failure.message.clone() };
    }
    let Some(archiving) = &found.archiving else {
        return Observed::unknown(
            kind,
            reason::NOT_YET,
            "archiving has not been configured on the mailnodes yet",
        );
    };
    if !archiving.troubles.is_empty() {
        let what = problems(&archiving.troubles, archiving.troubles.len() as u64);
        return Observed::no(kind, reason::FAILED, format!("archiving has stopped: {what}"));
    }
    if let Some(failure) = &found.unseen {
        let text = format!("failed to determine the recovery window: {}", failure.message);
        return Observed::no(kind, failure.reason, text);
    }
    match lag {
        Some(lag) if found.through.is_some() && lag > limit(wanted.max_lag.duration()) => {
            let why = match gap {
                Some(latest) => format!(
                    "it is unbroken only up to {latest}, because log entries were lost before they were archived; the \
                     next backup closes the gap"
                ),
                None => {
                    "uploads to the bucket are slower than incoming mail, or the bucket is not responding"
                        .to_owned()
                }
            };
            let text = format!(
                "the archive is {} behind, and the limit is {}: {why}",
                in_steps(lag),
                wanted.max_lag.as_str()
            );
            Observed::no(kind, reason::LAGGING, text)
        }
        Some(lag) if archiving.is_whole() => {
            let text = format!("all {} groups are archived; the lag is {}", archiving.groups, in_words(lag));
            Observed::yes(kind, reason::ARCHIVING, text)
        }
        _ => {
            let text = format!(
                "{} of {} mailnodes are archiving {} of {} groups so far",
                archiving.running, archiving.nodes, archiving.shipped, archiving.groups
            );
            Observed::unknown(kind, reason::NOT_YET, text)
        }
    }
}

/// Rounds a window inwards to whole seconds, the precision of the API.
fn whole_seconds((earliest, latest): (Timestamp, Timestamp)) -> Option<RecoveryWindow> {
    let first = earliest.as_second() + i64::from(earliest.subsec_nanosecond() > 0);
    let time = |second| Timestamp::from_second(second).ok().map(Time);
    let window = RecoveryWindow { earliest: time(first)?, latest: time(latest.as_second())? };
    (window.earliest.0 <= window.latest.0).then_some(window)
}

#[cfg(test)]
mod tests {
    use quorumail_crds::BackupPolicyStatus;

    use super::*;

    fn policy(continuous: &str) -> BackupPolicy {
        let text = format!(
            r#"{{apiVersion: quorumail.io/v1alpha1, kind: BackupPolicy, metadata: {{name: nightly}}, spec: {{schedule: "0 3 * * *",
            target: {{s3: {{endpoint: "https://s3.example.org", bucket: b, credentialsSecretRef: {{name: s3}}}}}},
            encryptionKeySecretRef: {{name: key}}{continuous}}}}}"#
        );
        serde_yaml::from_str(&text).unwrap()
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn archiving(through: Option<i64>, shipped: u32) -> Archiving {
        Archiving {
            running: 3,
            nodes: 3,
            shipped,
            groups: 17,
            through: through.map(|second| quorumail_model::Timestamp(second * 1_000)),
            ..Archiving::default()
        }
    }

    fn stored(earliest: i64, latest: i64) -> Stored {
        Stored { window: Some((at(earliest), at(latest))), bytes: 7 }
    }

    fn found(through: Option<i64>, shipped: u32) -> ArchiveState {
        let mut found = ArchiveState::default();
        found.see(Ok(stored(100, 900)), None);
        found.hear(Ok(archiving(through, shipped)), None, at(1_000));
        found
    }

    /// The report for a policy with `maxLag: 30s`, whose status showed the instant `before`.
    fn told(
        problem: Option<&Failure>,
        found: Option<&ArchiveState>,
        before: Option<i64>,
    ) -> (Option<bool>, &'static str, Option<u64>) {
        let seen = ObservedArchive { problem, found, before: before.map(at), now: at(2_000) };
        let report = report(&policy(", continuous: {maxLag: 30s}"), &seen);
        let observed = report.observed.unwrap();
        (observed.status, observed.reason, report.lag.map(|lag| lag.as_secs()))
    }

    #[test]
    fn a_restore_waits_for_the_archive_for_as_long_as_that_may_be_behind() {
        let policy = policy(", continuous: {maxLag: 30s}");
        let waits = |instant, through: Option<i64>| {
            let continuous = policy.spec.continuous.as_ref().unwrap();
            not_there_yet(at(instant), continuous, through.map(at), at(1_000)).is_some()
        };
        for (instant, through, expected) in [
            (990, Some(980), true),
            (990, None, true),
            (990, Some(990), false),
            // The requester's clock may be ahead.
            (1_060, Some(990), true),
            (1_100, Some(990), false),
            (850, Some(840), true),
            (849, Some(840), false),
        ] {
            assert_eq!(waits(instant, through), expected, "{instant} {through:?}");
        }
    }

    #[test]
    fn the_lag_is_what_would_be_lost() {
        let healthy = |through, shipped| told(None, Some(&found(through, shipped)), None);
        assert_eq!(healthy(Some(988), 17), (Some(true), reason::ARCHIVING, Some(12)));
        assert_eq!(healthy(Some(849), 17), (Some(false), reason::LAGGING, Some(151)));
        assert_eq!(healthy(None, 9), (None, reason::NOT_YET, None));
        // A leader moved a moment ago.
        assert_eq!(healthy(Some(988), 16).0, None);
        let mut troubled = found(Some(988), 17);
        let troubles = &mut troubled.archiving.as_mut().unwrap().troubles;
        troubles.push("group 3 on mailnode 1: access denied".to_owned());
        assert_eq!(told(None, Some(&troubled), None).0, Some(false));
    }

    #[test]
    fn the_lag_grows_whatever_keeps_the_archive_from_going_on() {
        let failure = |reason| Failure::new(reason, "what to do");
        // Neither the operator nor the mailnodes can reach the bucket, and one mailnode has forgotten its position.
        let mut dark = found(Some(990), 17);
        dark.see(Err(failure("Unreachable")), dark.through);
        dark.hear(Ok(archiving(Some(985), 17)), None, at(1_300));
        assert_eq!(told(None, Some(&dark), None), (Some(false), "Unreachable", Some(310)));
        dark.hear(Ok(archiving(None, 0)), None, at(1_600));
        assert_eq!(told(None, Some(&dark), None).2, Some(610));
        // The Secret is gone, so the mailnodes are only polled, and eventually stop.
        dark.hear(Ok(archiving(None, 0)), Some(failure(reason::SECRET_NOT_FOUND)), at(1_900));
        let expected = (Some(false), reason::SECRET_NOT_FOUND, Some(910));
        assert_eq!(told(None, Some(&dark), None), expected);
        // No mailnode responds.
        dark.hear(Err(failure(reason::NOT_REACHABLE)), None, at(1_960));
        assert_eq!(told(None, Some(&dark), None).2, Some(970));
        // A new operator cannot start the archive, or has no data yet, so the previous status counts.
        let problem = failure(reason::CLUSTER_NOT_READY);
        let expected = (Some(false), reason::CLUSTER_NOT_READY, Some(1_000));
        assert_eq!(told(Some(&problem), None, Some(1_000)), expected);
        let expected = (None, reason::NOT_YET, Some(1_000));
        assert_eq!(told(None, Some(&ArchiveState::default()), Some(1_000)), expected);
        // The archive of another policy has its own figure.
        assert_eq!(told(Some(&failure(reason::CONFLICT)), None, Some(1_000)).2, None);
    }

    #[test]
    fn the_status_is_written_less_and_less_while_nothing_is_archived() {
        let told = |seconds| in_steps(Duration::from_secs(seconds));
        for (seconds, text) in [(12, "12s"), (599, "9m59s"), (3_599, "50m"), (7_300, "2h"), (200_000, "48h")]
        {
            assert_eq!(told(seconds), text);
        }
        let mut written: Vec<_> = (0..2_880).map(|half_minutes| told(half_minutes * 30)).collect();
        written.dedup();
        assert!(written.len() < 60, "{} times on the first day", written.len());
    }

    #[test]
    fn what_lies_behind_a_gap_does_not_count() {
        let mut found = found(Some(1_990), 17);
        found.see(Ok(stored(100, 900)), found.through);
        found.hear(Ok(archiving(Some(1_995), 17)), None, at(2_000));
        assert_eq!(told(None, Some(&found), None), (Some(false), reason::LAGGING, Some(1_100)));
        found.see(Ok(stored(100, 1_990)), found.through);
        assert_eq!(told(None, Some(&found), None).0, Some(true));
    }

    #[test]
    fn a_look_into_the_bucket_that_takes_long_finds_no_gap() {
        let mut found = found(Some(890), 17);
        let begun = found.through;
        found.hear(Ok(archiving(Some(1_990), 17)), None, at(2_000));
        found.see(Ok(stored(100, 900)), begun);
        assert_eq!(told(None, Some(&found), None), (Some(true), reason::ARCHIVING, Some(10)));
    }

    #[test]
    fn nothing_is_told_where_nothing_is_asked() {
        let found = found(Some(988), 17);
        let seen = ObservedArchive { problem: None, found: Some(&found), before: None, now: at(1_000) };
        assert_eq!(report(&policy(""), &seen), Report::default());
        let asked = policy(", continuous: {}").spec.continuous.unwrap();
        assert_eq!((asked.keep.as_str(), asked.max_lag.as_str()), ("30d", "1m"));
    }

    #[test]
    fn only_what_retention_leaves_is_told_in_whole_seconds_that_can_be_restored() {
        let keep = Duration::from_secs(500);
        let window = |earliest, latest| stored(earliest, latest).kept(keep, at(1_000)).window.unwrap();
        assert_eq!(window(100, 990), (at(500), at(990)));
        assert_eq!(window(700, 990), (at(700), at(990)));
        assert_eq!(window(100, 200), (at(200), at(200)), "it ended long ago");
        let millis = |earliest, latest| {
            let at = |millis| Timestamp::from_millisecond(millis).unwrap();
            let window = whole_seconds((at(earliest), at(latest)))?;
            Some((window.earliest.0.as_millisecond(), window.latest.0.as_millisecond()))
        };
        assert_eq!(millis(1_001, 5_999), Some((2_000, 5_000)));
        assert_eq!(millis(1_000, 1_000), Some((1_000, 1_000)));
        assert_eq!(millis(1_001, 1_999), None);
    }

    #[test]
    fn retention_leaves_what_the_policy_asks_that_keeps_most_and_what_people_are_told() {
        let asking = |keep: &str, told: Option<i64>| {
            let window =
                told.map(|told| RecoveryWindow { earliest: Time(at(told)), latest: Time(at(990_000)) });
            let status = BackupPolicyStatus {
                archive_lag: Some("5s".to_owned()),
                recovery_window: window,
                ..BackupPolicyStatus::default()
            };
            let policy = policy(&format!(", continuous: {{keep: {keep}}}"));
            Arc::new(BackupPolicy { status: Some(status), ..policy })
        };
        let since = |policies: &[Arc<BackupPolicy>]| kept_since(policies, &[], at(1_000_000)).unwrap();
        assert_eq!(since(&[Arc::new(policy(""))]), None);
        assert_eq!(since(&[asking("100000s", None)]), Some(at(900_000)));
        assert_eq!(since(&[asking("100000s", None), asking("200000s", None)]), Some(at(800_000)));
        // The status is outdated, or `keep` used to be longer.
        assert_eq!(since(&[asking("100000s", Some(899_900))]), Some(at(899_900)));
        // There was a gap until then.
        assert_eq!(since(&[asking("100000s", Some(950_000))]), Some(at(900_000)));
        // The retention of an unreadable policy is unknown.
        let hidden = kept_since(&[asking("100000s", None)], &["weekly".to_owned()], at(1_000_000));
        assert!(hidden.unwrap_err().message.starts_with("BackupPolicy weekly cannot be read"));
    }
}
