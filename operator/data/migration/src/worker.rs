//! One attempt of a Job on one mailbox: measuring it, a pass, or its cut-over.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorumail_client::admin::AdminClient;
use quorumail_crds::remote;
use quorumail_onboarding::migration::{Assignment, Board, Credentials, FolderCounts, JobConfig, Progress};
use quorumail_proto::admin::{MigrationTarget, OpenTargetRequest};
use quorumail_transfer::{
    import::{
        self, ImportError, ImportProgress, ImportRequest,
        server::{Account, Login, Security, Server},
        sync::{self, Mode, Outcome},
    },
    migration::trusted,
};
use quorumail_types::{Revision, size::rounded_down};
use tokio::time::sleep;

use crate::tokens::Tokens;

const SAVE_INTERVAL: Duration = Duration::from_secs(3);
/// For the mailnodes to apply `delivery: Local`.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(60);
const SWITCH_POLL: Duration = Duration::from_millis(250);
/// A cut-over repeats its pass while the source changes, up to so many times.
const LAST_PASSES: usize = 3;

pub(crate) struct Worker {
    pub(crate) admin: Arc<AdminClient>,
    pub(crate) board: Board,
    pub(crate) config: JobConfig,
}

fn refused(reason: impl ToString) -> ImportError {
    ImportError::Refused(reason.to_string())
}

impl Worker {
    /// Returns the new progress, which it has stored.
    pub(crate) async fn attempt(&self, assignment: &Assignment, progress: Progress) -> Progress {
        let (shared, mailbox) = (Mutex::new(progress), &assignment.address);
        let save = async || {
            let current = shared.lock().clone();
            if let Err(error) = self.board.save(&assignment.user, &current).await {
                tracing::warn!(mailbox, %error, "failed to store the progress");
            }
        };
        let mut work = Box::pin(self.work(assignment, &shared));
        let error = loop {
            match tokio::time::timeout(SAVE_INTERVAL, &mut work).await {
                Ok(result) => break result.err(),
                Err(_) => save().await,
            }
        };
        let progress = {
            let mut progress = shared.lock();
            progress.over_limit = error.as_ref().is_some_and(ImportError::is_over_limit);
            progress.error = error.map(|error| error.to_string());
            progress.attempted_at = Some(Timestamp::now());
            progress.attempted_cutover = assignment.cutover.clone().filter(|_| !self.config.dry_run);
            progress.clone()
        };
        tracing::info!(
            mailbox,
            progress.copied,
            progress.missing,
            error = progress.error,
            "an attempt has ended"
        );
        save().await;
        progress
    }

    async fn work(&self, assignment: &Assignment, progress: &Mutex<Progress>) -> Result<(), ImportError> {
        let before = progress.lock().clone();
        let is_last = !self.config.dry_run
            && assignment.cutover.is_some()
            && assignment.cutover != before.finished_cutover;
        let (mut target, mut source) =
            (self.open(assignment, is_last).await?, self.source(&assignment.user)?);
        if before.folders == 0 || self.config.dry_run {
            let mut problems = measure(&mut source, &target, progress).await?;
            if self.config.dry_run {
                problems.extend(self.copy_collections(assignment, &target, false).await);
            }
            self.report(assignment, progress, problems, None).await?;
            if !is_last {
                return Ok(());
            }
        }
        if before.passes + before.copied > 0 && !sync::has_ledger(&self.admin, &target).await? {
            return Err(refused(
                "this user's mail went to an earlier mailbox; to copy it again, use a MailMigration with another name",
            ));
        }
        let mut mode = Mode::default();
        mode.only_adds = before.finished_cutover.is_some();
        mode.compares = is_last || (mode.only_adds && !before.complete);
        let started = Instant::now();
        let show = |now: &ImportProgress| {
            let mut progress = progress.lock();
            (progress.copied, progress.error, progress.over_limit) = (now.messages, None, false);
            if before.passes == 0 {
                progress.first_pass_bytes = before.first_pass_bytes + now.bytes;
                progress.first_pass_seconds = before.first_pass_seconds + started.elapsed().as_secs_f64();
            }
        };
        let mut outcome = sync::pass(&self.admin, &mut source, &target, mode, &show).await?;
        for _ in 1..LAST_PASSES {
            if is_last && outcome.copied + outcome.moved + outcome.deleted > 0 {
                target = self.admin.open_target(OpenTargetRequest { address: target.mailbox }).await?;
                outcome = sync::pass(&self.admin, &mut source, &target, mode, &show).await?;
            }
        }
        let Outcome { present, missing, mut is_partial, mut problems, folders, .. } = outcome;
        let uncopied = self.copy_collections(assignment, &target, mode.only_adds).await;
        is_partial |= !uncopied.is_empty();
        problems.extend(uncopied);
        // Later passes keep the report of the cut-over, unless they have something to add.
        if mode.compares || !mode.only_adds || !problems.is_empty() {
            let counts = folders.into_iter().map(|(name, [source, here, moved_or_deleted])| FolderCounts {
                name,
                source,
                here,
                moved_or_deleted,
                missing: source.saturating_sub(here + moved_or_deleted),
            });
            self.report(assignment, progress, problems, mode.compares.then(|| counts.collect())).await?;
        }
        let mut progress = progress.lock();
        (progress.messages, progress.copied, progress.missing) = (present + missing, present, missing);
        (progress.passes, progress.last_pass_seconds) = (before.passes + 1, started.elapsed().as_secs_f64());
        progress.complete = missing == 0 && !is_partial;
        progress.finished_cutover = assignment.cutover.clone().or(before.finished_cutover);
        Ok(())
    }

    /// Returns the problems with calendars and contacts.
    async fn copy_collections(
        &self,
        assignment: &Assignment,
        target: &MigrationTarget,
        only_adds: bool,
    ) -> Vec<String> {
        Box::pin(crate::dav::pass(&self.admin, &self.config, (&assignment.user, &target.mailbox), only_adds))
            .await
    }

    async fn report(
        &self,
        assignment: &Assignment,
        progress: &Mutex<Progress>,
        problems: Vec<String>,
        folders: Option<Vec<FolderCounts>>,
    ) -> Result<(), ImportError> {
        if problems.is_empty() && folders.is_none() && progress.lock().problem.is_none() {
            return Ok(());
        }
        let mut report = self.board.report(&assignment.user).await.map_err(refused)?;
        (report.problems, report.folders) = (problems, folders.unwrap_or(report.folders));
        self.board.save_report(&assignment.user, &report).await.map_err(refused)?;
        progress.lock().problem = report.problems.into_iter().next();
        Ok(())
    }

    async fn open(
        &self,
        assignment: &Assignment,
        must_be_local: bool,
    ) -> Result<MigrationTarget, ImportError> {
        let started = Instant::now();
        loop {
            let target =
                self.admin.open_target(OpenTargetRequest { address: assignment.address.clone() }).await?;
            if Revision::parse(&target.revision).namespace.unwrap_or_default() != self.config.tenant {
                return Err(refused("the address belongs to another namespace"));
            }
            if !must_be_local || !target.legacy_delivery {
                return Ok(target);
            }
            if started.elapsed() > SWITCH_TIMEOUT {
                return Err(refused("its mail still goes to the old server; see the status of the Mailbox"));
            }
            sleep(SWITCH_POLL).await;
        }
    }

    fn source(&self, user: &str) -> Result<Server, ImportError> {
        let JobConfig { server: (host, port), security, ca, credentials, .. } = self.config.clone();
        let security = match security {
            remote::Security::Tls => Security::Tls,
            remote::Security::StartTls => Security::StartTls,
            remote::Security::None => Security::None,
        };
        let (roots, pinned) =
            trusted(ca.as_deref().map(|pem| ("caSecretRef", pem.as_bytes())), security).map_err(refused)?;
        let account = Account {
            host,
            port,
            security,
            roots,
            pinned,
            user: user.to_owned(),
            login: Login::Token(String::new()),
        };
        let server = Server::new(account).with_renewal(Some(Arc::new(Tokens(credentials.clone()))));
        Ok(match credentials {
            Credentials::Administrator { user, sieve_port, .. } => {
                server.with_administrator(user, sieve_port)
            }
            _ => server,
        })
    }
}

/// Counts what the source has, and returns the problems that a pass will meet.
async fn measure(
    source: &mut Server,
    target: &MigrationTarget,
    progress: &Mutex<Progress>,
) -> Result<Vec<String>, ImportError> {
    let (folders, mut problems) = import::plan_with_problems(source, &ImportRequest::default()).await?;
    let (mut messages, mut bytes) = (0u64, 0u64);
    for folder in &folders {
        match import::size(source, folder).await {
            Ok(size) => (messages, bytes) = (messages.saturating_add(size.0), bytes.saturating_add(size.1)),
            Err(ImportError::Folder(reason)) => {
                problems.push(format!("folder {:.200}: {reason}", folder.from))
            }
            Err(error) => return Err(error),
        }
    }
    if (1..bytes).contains(&target.quota_bytes) {
        problems.insert(
            0,
            format!(
                "{} do not fit into its quota of {}",
                rounded_down(bytes),
                rounded_down(target.quota_bytes)
            ),
        );
    }
    let mut progress = progress.lock();
    (progress.folders, progress.messages, progress.bytes) = (folders.len().max(1) as u64, messages, bytes);
    Ok(problems)
}
