//! Searches one repository for the predecessor of one MailCluster, and watches whether that still runs.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kube::ResourceExt as _;
use quorumail_backup::{Limits, Repository, RepositoryError, archive::Shipped};
use quorumail_crds::{
    BackupPolicy, MailCluster, START_AFRESH_ANNOTATION, condition::reason, extension::Extended,
    mailcluster::predecessor::CONFIRM_RECOVERY_ANNOTATION,
};
use quorumail_restore::predecessor::{History, Seeker, Survey};
use quorumail_runtime::{
    context::Context,
    observations::predecessors::{Finding, Liveness, recovered},
    run_state::Failure,
};

use crate::{
    backuppolicy::target::{self, Wanted, bucket_of},
    job::in_repository,
};

/// For a request to the bucket, and for its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// A predecessor reports every half `maxLag`, so it has missed six reports after this many.
const SILENT_LAGS: u32 = 3;
/// The longest watch once an administrator has confirmed the loss.
const CONFIRMED_SILENCE: Duration = Duration::from_secs(60);
/// The pauses between searches: while a cluster waits for the result, while it waits for a person, and once it is open.
const SOON: Duration = Duration::from_secs(3);
const LATER: Duration = Duration::from_secs(60);
const RARELY: Duration = Duration::from_secs(6 * 3600);

/// How long the progress reports of a cluster have been the same.
#[derive(Debug)]
struct Watch {
    uid: String,
    reports: Vec<Shipped>,
    since: Instant,
    has_changed: bool,
}

impl Watch {
    /// Notes the current reports. The cluster counts as lost if they have not changed for the `silence`.
    fn update(
        watch: &mut Option<Self>,
        uid: &str,
        reports: Vec<Shipped>,
        silence: Duration,
        now: Instant,
    ) -> Liveness {
        let known = watch.take().filter(|known| known.uid == uid);
        let has_changed = known.is_some();
        let same = known.filter(|known| known.reports == reports);
        let watch =
            watch.insert(same.unwrap_or(Self { uid: uid.to_owned(), reports, since: now, has_changed }));
        match (now.duration_since(watch.since) >= silence, watch.has_changed) {
            (true, _) => Liveness::Lost,
            (false, true) => Liveness::Running,
            (false, false) => Liveness::Unknown,
        }
    }
}

/// Its inputs are fixed; a search is replaced when they change. Its finding is withdrawn when it is dropped.
pub(super) struct Search {
    context: Arc<Context>,
    cluster: Arc<Extended<MailCluster>>,
    policy: Arc<BackupPolicy>,
    watch: Option<Watch>,
}

impl Drop for Search {
    fn drop(&mut self) {
        self.context.stores.predecessors.set(&self.cluster, &self.policy.name_any(), None);
    }
}

impl Search {
    pub(super) fn new(
        context: Arc<Context>,
        cluster: Arc<Extended<MailCluster>>,
        policy: Arc<BackupPolicy>,
    ) -> Self {
        Self { context, cluster, policy, watch: None }
    }

    pub(super) async fn run(mut self) {
        let mut failures = 0u32;
        loop {
            let finding = self.look().await.unwrap_or_else(Finding::Failed);
            failures = if matches!(finding, Finding::Failed(_)) { (failures + 1).min(10) } else { 0 };
            let pause = self.pause(&finding, failures);
            self.context.stores.predecessors.set(&self.cluster, &self.policy.name_any(), Some(finding));
            tokio::time::sleep(pause).await;
        }
    }

    fn pause(&self, finding: &Finding, failures: u32) -> Duration {
        let has_data = self.cluster.status_extension.cluster_uid.is_some();
        let while_watching = self.max_lag().unwrap_or(LATER).min(LATER);
        match finding {
            Finding::Failed(_) if has_data => SOON * (1 << failures),
            Finding::Failed(_) => SOON * failures,
            _ if recovered(&self.cluster).is_some() => self.max_lag().map_or(RARELY, |_| while_watching),
            _ if has_data => RARELY,
            Finding::Predecessor { liveness: Liveness::Unknown, .. } if self.may_recover() => while_watching,
            _ => LATER,
        }
    }

    fn max_lag(&self) -> Option<Duration> {
        self.policy.spec.continuous.as_ref().map(|continuous| continuous.max_lag.duration())
    }

    fn silence(&self) -> Duration {
        self.max_lag().unwrap_or(LATER) * SILENT_LAGS
    }

    fn may_recover(&self) -> bool {
        let from = self.cluster.spec_extension.recover_from.as_ref();
        self.cluster.status_extension.cluster_uid.is_none()
            && from.is_some_and(|from| from.backup_policy == self.policy.name_any())
    }

    /// As it starts a cluster UID.
    fn name(&self) -> String {
        format!("{}/{}", self.cluster.namespace().unwrap_or_default(), self.cluster.name_any())
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        self.cluster.annotations().get(name).map(String::as_str)
    }

    async fn look(&mut self) -> Result<Finding, Failure> {
        let limits =
            Limits { retry_for: REQUEST_TIMEOUT, request_timeout: REQUEST_TIMEOUT, ..Limits::default() };
        let (s3, namespace) = (bucket_of(&self.policy)?, self.policy.namespace().unwrap_or_default());
        let wanted = Wanted { s3: &s3, key: &self.policy.spec.encryption_key_secret_ref };
        let config = target::open(&self.context.client, &namespace, wanted, limits).await?;
        let found = match (Repository::open(config).await, recovered(&self.cluster)) {
            (Ok(repository), Some(predecessor)) => {
                let uid = predecessor.uid.clone();
                self.look_for_return(&repository, uid).await
            }
            (Ok(repository), None) => self.look_for_predecessor(&repository).await,
            // The first backup creates it. A bucket that is missing or cannot be read has another error.
            (Err(RepositoryError::NoRepository { .. }), _) => Ok(Finding::Nothing),
            (Err(error), _) => Err(error),
        };
        found.map_err(|error| in_repository(&error))
    }

    async fn look_for_return(
        &mut self,
        repository: &Repository,
        uid: String,
    ) -> Result<Finding, RepositoryError> {
        let (reports, silence) = (repository.progress_reports(&uid).await?, self.silence());
        // An administrator deletes the reports with the archive.
        let has_any = !reports.is_empty();
        let liveness = Watch::update(&mut self.watch, &uid, reports, silence, Instant::now());
        Ok(if has_any && liveness == Liveness::Running { Finding::Returned(uid) } else { Finding::Nothing })
    }

    async fn look_for_predecessor(&mut self, repository: &Repository) -> Result<Finding, RepositoryError> {
        let name = self.name();
        let survey = Survey::read(repository, &name).await?;
        let mut seeker = Seeker::new(&name);
        seeker.own = self.cluster.status_extension.cluster_uid.as_deref();
        seeker.takes_any_name = self.may_recover();
        seeker.waived = self.annotation(START_AFRESH_ANNOTATION);
        seeker.confirmed = self.annotation(CONFIRM_RECOVERY_ANNOTATION);
        let end = match (survey.end(seeker), survey.damage()) {
            (Ok(Some(end)), _) => end,
            (Ok(None), Some(damage)) if seeker.waived.is_none() => {
                return Ok(Finding::Failed(Failure::new("Damaged", damage.to_owned())));
            }
            (Ok(None), _) => return Ok(Finding::Nothing),
            (Err(candidates), _) if self.may_recover() => return Ok(Finding::Failed(ambiguous(&candidates))),
            // Waiving the newest waives those before it.
            (Err(candidates), _) => candidates[0],
        };
        let liveness = match self.may_recover() {
            true => self.liveness(repository, end, &survey).await?,
            false => Liveness::Unknown,
        };
        Ok(Finding::Predecessor { uid: end.uid.clone(), backup: end.backup.clone(), liveness })
    }

    async fn liveness(
        &mut self,
        repository: &Repository,
        end: &History,
        survey: &Survey,
    ) -> Result<Liveness, RepositoryError> {
        let successors = survey.successors(repository, end).await?;
        let doubt = successors.doubt.or_else(|| self.lacks_archive(end));
        let reports = [end.reports.clone(), successors.reports].concat();
        let is_confirmed = self.annotation(CONFIRM_RECOVERY_ANNOTATION) == Some(&end.uid);
        let silence = match is_confirmed {
            true if reports.is_empty() => Duration::ZERO,
            true => self.silence().min(CONFIRMED_SILENCE),
            false => self.silence(),
        };
        Ok(match (Watch::update(&mut self.watch, &end.uid, reports, silence, Instant::now()), doubt) {
            (Liveness::Unknown | Liveness::Lost, Some(why)) if !is_confirmed => {
                Liveness::NeedsConfirmation(why)
            }
            // A staging copy must not open with the mail of a production that is only stopped.
            (Liveness::Lost, None) if !is_confirmed && end.name != self.name() => {
                Liveness::NeedsConfirmation("it has another namespace or name".to_owned())
            }
            (liveness, _) => liveness,
        })
    }

    /// Why the reports of a cluster would stay the same although it runs.
    fn lacks_archive(&self, end: &History) -> Option<String> {
        let silence = i64::try_from(self.silence().as_millis()).unwrap_or(i64::MAX);
        let is_archived = end.last_report().is_some_and(|last| last.plus_millis(silence) >= end.backed_up);
        let text = "it has no continuous archive, so the repository cannot show whether it still runs";
        (!is_archived || self.max_lag().is_none()).then(|| text.to_owned())
    }
}

fn ambiguous(candidates: &[&History]) -> Failure {
    let text = format!(
        "several clusters could be the predecessor: {}. Annotate the MailCluster with {CONFIRM_RECOVERY_ANNOTATION}=UID \
         of the one to recover, or give the BackupPolicy a prefix of its own to start empty",
        History::names(candidates)
    );
    Failure::new(reason::NOT_CONFIRMED, text)
}

#[cfg(test)]
mod tests {
    use quorumail_model::Timestamp;

    use super::*;

    #[test]
    fn a_cluster_is_lost_only_after_a_whole_period_without_a_new_report() {
        let (mut watch, start) = (None, Instant::now());
        for (second, uid, through, expected) in [
            (0, "a", 1, Liveness::Unknown),
            (29, "a", 1, Liveness::Unknown),
            (35, "a", 2, Liveness::Running),
            (64, "a", 2, Liveness::Running),
            (65, "a", 2, Liveness::Lost),
            (70, "a", 3, Liveness::Running),
            (200, "b", 3, Liveness::Unknown),
            (230, "b", 3, Liveness::Lost),
        ] {
            let reports = vec![Shipped { group: 1, next: 5, through: Timestamp(through) }];
            let now = start + Duration::from_secs(second);
            assert_eq!(
                Watch::update(&mut watch, uid, reports, Duration::from_secs(30), now),
                expected,
                "{second}"
            );
        }
    }
}
