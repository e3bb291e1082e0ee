//! `quorumail backup`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand, ValueEnum};
use futures::future::BoxFuture;
use jiff::tz::TimeZone;
use quorumail_backup::{
    BackupId, BackupInfo, Depth, Findings, Limits, Listing, Location, Manifest, PRUNE_GRACE, Pruned,
    Repository, RepositoryConfig, RepositoryError, Trigger, Which,
    retention::{ArchiveKept, Reason, Retention},
};
use quorumail_client::admin::AdminClient;
use quorumail_core::backup_resources::{self, StoredResources};
use quorumail_crds::Span;
use quorumail_restore::{
    TakeError, TakeOptions, TakeProgress, Taken,
    fork::{self, HistoryFork},
    plan::PER_NODE,
    restore::of_one_founding,
    retention::grace,
    take,
};
use serde::Serialize;

use crate::{
    Failure,
    archive::{self, ArchiveCommand, ClusterWindows, Gap},
    connect::Target,
    erase::{self, EraseArgs},
    manifest,
    output::{self, Format},
    pins::{self, PinCommand},
    predecessor::{self, PredecessorArgs},
    progress::{Bar, follow},
    repository::{FromArgs, ToArgs, new_key, random_key, read_key},
};

/// Backups, and the repositories that hold them.
#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Back up the mail service now.
    #[command(visible_alias = "create")]
    Now(NowArgs),
    /// List the backups in a repository, newest first.
    List {
        #[command(flatten)]
        from: FromArgs,
    },
    /// Show a backup by Raft group, or the Kubernetes resources in it.
    Show(ShowArgs),
    /// Name the cluster that a new MailCluster with `spec.recoverFrom` would recover.
    Predecessor(PredecessorArgs),
    /// Check a repository for damaged or missing data.
    Verify(VerifyArgs),
    /// Remove backups outside the retention rules, and data that only they reference.
    Prune(PruneArgs),
    /// Delete the named backups, and data that only they reference.
    Delete(DeleteArgs),
    /// Erase purged mail from a repository: delete everything from before the last `backup now --repack`.
    Erase(EraseArgs),
    /// Manage the pins that protect the backups from which clusters and standbys read mail.
    #[command(subcommand)]
    Pin(PinCommand),
    /// Manage continuous archiving, for point-in-time recovery between backups.
    #[command(subcommand)]
    Archive(ArchiveCommand),
    /// Generate and rotate repository encryption keys.
    #[command(subcommand)]
    Key(KeyCommand),
}

#[derive(Debug, Args)]
pub(super) struct NowArgs {
    #[command(flatten)]
    to: ToArgs,
    /// Cluster name to show in backup listings.
    #[arg(long, default_value = "")]
    name: String,
    /// Abort the backup after this many seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 21_600, value_parser = clap::value_parser!(u64).range(1..=604_800))]
    deadline: u64,
    /// Number of groups to back up concurrently; each mailnode handles at most two.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=64))]
    at_once: u16,
    /// Rewrite the packs that still hold purged mail, in preparation for `backup erase`. Takes two backups.
    #[arg(long)]
    repack: bool,
}

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// Name of the backup.
    id: BackupId,
    /// Print the backup's Kubernetes resources for `kubectl create -f -`: as YAML, or as a List with -o json. With
    /// --namespace, the MailCluster and everything from its original namespace move to that namespace.
    #[arg(long)]
    resources: bool,
    /// Print only the resources from this namespace; may be repeated.
    #[arg(long, value_name = "NAMESPACE", requires = "resources")]
    only: Vec<String>,
    /// Include Secrets, unredacted: the output reveals the passwords.
    #[arg(long, requires = "resources")]
    with_secrets: bool,
    #[command(flatten)]
    from: FromArgs,
}

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// Name of a backup [default: all backups].
    id: Option<BackupId>,
    /// How much data to read.
    #[arg(long, value_enum, default_value_t = HowDeep::Full)]
    depth: HowDeep,
    /// Percentage of mail data to read with --depth sample.
    #[arg(long, value_name = "PERCENT", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
    #[command(flatten)]
    from: FromArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum HowDeep {
    /// Check manifests, lists and state, and that every object exists.
    Structure,
    /// Also read a sample of the mail.
    Sample,
    /// Read everything.
    Full,
}

#[derive(Debug, Args)]
pub(super) struct PruneArgs {
    /// Number of most recent backups to keep.
    #[arg(long, value_name = "N", default_value_t = 0)]
    keep_last: u32,
    /// Number of days for which to keep the last backup of the day.
    #[arg(long, value_name = "N", default_value_t = 0)]
    keep_daily: u32,
    /// Number of weeks for which to keep the last backup of the week.
    #[arg(long, value_name = "N", default_value_t = 0)]
    keep_weekly: u32,
    /// Number of months for which to keep the last backup of the month.
    #[arg(long, value_name = "N", default_value_t = 0)]
    keep_monthly: u32,
    /// Number of years for which to keep the last backup of the year.
    #[arg(long, value_name = "N", default_value_t = 0)]
    keep_yearly: u32,
    /// Keep the archive and the backups needed to restore any point in time within this period, e.g. 30d [default: all
    /// archive data that continues from a backup].
    #[arg(long, value_name = "TIME")]
    keep_archive: Option<Span>,
    /// Time zone for day boundaries.
    #[arg(long, value_name = "NAME", default_value = "UTC")]
    time_zone: String,
    /// Name or UID of the backed-up cluster; required if the repository has several.
    #[arg(long, value_name = "CLUSTER")]
    of: Option<String>,
    /// Show what would be removed, without removing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    from: FromArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Names of the backups, which may be unreadable ones.
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    /// Delete even if some points in time in the archive could no longer be restored.
    #[arg(long)]
    force: bool,
    /// Show what would be removed, without removing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    from: FromArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Generate a key and write it to a file or standard output.
    New {
        /// File to write; must not exist.
        file: Option<PathBuf>,
    },
    /// List the keys of a repository.
    List {
        #[command(flatten)]
        from: FromArgs,
    },
    /// Add a key to a repository.
    Add {
        /// File with the key to add [default: generate a key and print it].
        file: Option<PathBuf>,
        #[command(flatten)]
        from: FromArgs,
    },
    /// Remove a key from a repository.
    Remove {
        /// Key ID, as shown by `list`.
        id: String,
        #[command(flatten)]
        from: FromArgs,
    },
}

impl From<RepositoryError> for Failure {
    fn from(error: RepositoryError) -> Self {
        match error {
            RepositoryError::BadConfiguration(_) => Self::Usage(error.to_string()),
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<TakeError> for Failure {
    fn from(error: TakeError) -> Self {
        match error {
            TakeError::Repository(error) => error.into(),
            other => Self::Failed(other.to_string()),
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, command: &BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Now(args) => now(target, format, args).await,
        BackupCommand::List { from } => list(target, format, from).await,
        BackupCommand::Show(args) if args.resources => show_resources(target, format, args).await,
        BackupCommand::Show(args) => show(target, format, args).await,
        BackupCommand::Predecessor(args) => predecessor::run(target, format, args).await,
        BackupCommand::Verify(args) => verify(target, format, args).await,
        BackupCommand::Prune(args) => prune(target, format, args).await,
        BackupCommand::Delete(args) => delete(target, format, args).await,
        BackupCommand::Erase(args) => erase::run(target, format, args).await,
        BackupCommand::Pin(command) => pins::run(target, format, command).await,
        BackupCommand::Archive(command) => archive::run(target, format, command).await,
        BackupCommand::Key(command) => key(target, format, command).await,
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Made {
    id: String,
    started: Option<jiff::Timestamp>,
    finished: Option<jiff::Timestamp>,
    groups: u32,
    mailboxes: u64,
    messages: u64,
    bytes: u64,
    uploaded_bytes: u64,
    seconds: f64,
    /// A fork of the cluster's history that this backup has revealed, or that no earlier one has reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    fork: Option<HistoryFork>,
}

impl Made {
    fn new(taken: Taken, elapsed: Duration, fork: Option<HistoryFork>) -> Self {
        Self {
            fork,
            id: taken.id,
            started: output::instant(taken.started.0),
            finished: output::instant(taken.finished.0),
            groups: taken.groups,
            mailboxes: taken.mailboxes,
            messages: taken.messages,
            bytes: taken.bytes,
            uploaded_bytes: taken.uploaded_bytes,
            seconds: elapsed.as_secs_f64(),
        }
    }
}

async fn now(target: &Target, format: Format, args: &NowArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    let config = args.to.config(target).await?;
    let options = TakeOptions {
        trigger: Trigger::Manual(String::new()),
        cluster_name: args.name.clone(),
        deadline: Duration::from_secs(args.deadline),
        bytes_per_second: args.to.rate() / (PER_NODE as u64),
        groups_at_once: usize::from(args.at_once),
        ..TakeOptions::default()
    };
    let bar = Bar::new();
    let show = |now: TakeProgress| {
        let uploaded = output::bytes(now.uploaded_bytes);
        let message = match now.waits_for {
            Some(holder) => format!("waiting for the repository lock held by {holder}"),
            None => format!("{}/{} groups, {uploaded} uploaded", now.groups_done, now.groups),
        };
        bar.set(now.bytes, now.total_bytes, message);
    };
    if args.repack {
        let first = take(&admin, &config, &options, &show).await;
        bar.clear();
        erase::repack(format, &config, &first?.id.parse()?).await?;
        bar.restart();
    }
    let taken = take(&admin, &config, &options, &show).await;
    bar.clear();
    let (taken, elapsed) = (taken?, bar.elapsed());
    let fork = fork::before(&admin, &config, &taken.id).await.unwrap_or_else(|error| {
        eprintln!("warning: failed to ask whether the history has forked; see `quorumail status`: {error}");
        None
    });
    if let Some(fork) = &fork {
        eprintln!("warning: {fork}");
    }
    let made = Made::new(taken, elapsed, fork);
    output::print(format, &made, |made| {
        format!(
            "backup {}: {} mailboxes, {} messages, {}; {} uploaded in {:.1} s",
            made.id,
            made.mailboxes,
            made.messages,
            output::bytes(made.bytes),
            output::bytes(made.uploaded_bytes),
            made.seconds
        )
    })
}

/// A [`quorumail_dev::SampleBackup`].
pub(super) fn of_sample<'a>(
    admin: &'a AdminClient,
    directory: &'a Path,
    key_file: &'a Path,
) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        // The directory may be one of the user's.
        if directory.exists() || key_file.exists() {
            return Err(format!("{} or its key exists already", directory.display()));
        }
        let key = random_key();
        quorumail_dev::state::write(key_file, key.to_text().as_bytes()).map_err(|error| error.to_string())?;
        let location = Location::Directory(directory.to_owned());
        let config = RepositoryConfig { location, key, limits: Limits::default() };
        let options = TakeOptions { cluster_name: "sample".to_owned(), ..TakeOptions::default() };
        take(admin, &config, &options, &|_| {}).await.map(drop).map_err(|error| error.to_string())
    })
}

/// A backup in a list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    id: String,
    cluster: String,
    cluster_uid: String,
    started: Option<jiff::Timestamp>,
    finished: Option<jiff::Timestamp>,
    trigger: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<String>,
    groups: usize,
    mailboxes: u64,
    messages: u64,
    bytes: u64,
    uploaded_bytes: u64,
    version: String,
    key_id: String,
}

impl From<&BackupInfo> for Listed {
    fn from(info: &BackupInfo) -> Self {
        Self {
            id: info.id.to_string(),
            cluster: info.cluster.name.clone(),
            cluster_uid: info.cluster.uid.clone(),
            started: output::instant(info.started.0),
            finished: output::instant(info.finished.0),
            trigger: match &info.trigger {
                Trigger::Policy(name) => format!("policy {name}"),
                Trigger::Manual(name) if name.is_empty() => "manual".to_owned(),
                Trigger::Manual(name) => format!("manual {name}"),
                Trigger::Rehearsal(name) => format!("rehearsal {name}"),
            },
            parent: info.parent.as_ref().map(ToString::to_string),
            groups: info.groups,
            mailboxes: info.counts.mailboxes,
            messages: info.counts.messages,
            bytes: info.counts.body_bytes,
            uploaded_bytes: info.uploaded_bytes,
            version: info.version.clone(),
            key_id: info.key_id.clone(),
        }
    }
}

async fn list(target: &Target, format: Format, from: &FromArgs) -> Result<(), Failure> {
    let repository = from.open(target).await?;
    let listing = repository.list().await?;
    let windows = archive::windows(&repository, &listing.backups).await?;
    let mut backups: Vec<Listed> = listing.backups.iter().map(Listed::from).collect();
    backups.reverse();
    output::print(format, &backups, |backups| {
        let rows = backups.iter().map(|backup| {
            let cluster = if backup.cluster.is_empty() { &backup.cluster_uid } else { &backup.cluster };
            [
                backup.id.clone(),
                cluster.clone(),
                backup.trigger.clone(),
                backup.mailboxes.to_string(),
                backup.messages.to_string(),
                output::bytes(backup.bytes),
                output::bytes(backup.uploaded_bytes),
                took(backup),
            ]
        });
        let mut text = output::table(
            ["BACKUP", "CLUSTER", "TRIGGER", "MAILBOXES", "MESSAGES", "SIZE", "UPLOADED", "DURATION"],
            rows,
        );
        text.extend(windows.iter().map(ClusterWindows::text));
        text
    })?;
    let mut problems: Vec<String> = windows.iter().filter_map(ClusterWindows::problem).collect();
    if !listing.unreadable.is_empty() {
        problems.push("some backups cannot be read, or are incomplete:".to_owned());
        problems.extend(listing.unreadable.iter().map(|bad| format!("{}: {}", bad.id, bad.reason)));
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::Failed(problems.join("\n"))) }
}

fn took(backup: &Listed) -> String {
    match (backup.started, backup.finished) {
        (Some(started), Some(finished)) => output::span(finished.duration_since(started).as_secs()),
        _ => "-".to_owned(),
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown {
    #[serde(flatten)]
    backup: Listed,
    has_resources: bool,
    parts: Vec<Part>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Part {
    /// Zero is the directory.
    group: u32,
    log_index: u64,
    at: Option<jiff::Timestamp>,
    mailboxes: u64,
    messages: u64,
    bytes: u64,
    uploaded_bytes: u64,
    packs: usize,
}

async fn show(target: &Target, format: Format, args: &ShowArgs) -> Result<(), Failure> {
    let (manifest, missing) = args.from.open(target).await?.any_manifest(&args.id).await?;
    output::print(format, &shown(&manifest), |shown| {
        let backup = &shown.backup;
        let name = if backup.cluster.is_empty() { "unnamed" } else { &backup.cluster };
        let mut text = format!(
            "backup {} of cluster {} ({name}), {}, by Quorumail {}\n{} mailboxes, {} messages, {}; {} uploaded\n\n",
            backup.id,
            backup.cluster_uid,
            backup.trigger,
            backup.version,
            backup.mailboxes,
            backup.messages,
            output::bytes(backup.bytes),
            output::bytes(backup.uploaded_bytes),
        );
        let rows = shown.parts.iter().map(|part| {
            [
                part.group.to_string(),
                part.log_index.to_string(),
                part.at.map_or_else(|| "-".to_owned(), |at| at.to_string()),
                part.mailboxes.to_string(),
                part.messages.to_string(),
                output::bytes(part.bytes),
                output::bytes(part.uploaded_bytes),
            ]
        });
        text += &output::table(["GROUP", "LOG", "AT", "MAILBOXES", "MESSAGES", "SIZE", "UPLOADED"], rows);
        text
    })?;
    let id = &args.id;
    missing.problem().map_or(Ok(()), |problem| Err(Failure::Failed(format!("backup {id}: {problem}"))))
}

async fn show_resources(target: &Target, format: Format, args: &ShowArgs) -> Result<(), Failure> {
    let repository = args.from.open(target).await?;
    let mut found = found_in(&repository, &args.id).await?;
    if !args.only.is_empty() {
        found.only(&args.only);
        if found.objects.is_empty() {
            let namespaces = args.only.join(", ");
            return Err(Failure::Failed(format!(
                "backup {} contains no resources from namespace {namespaces}",
                args.id
            )));
        }
    }
    if let Some(namespace) = &target.namespace {
        found.move_to(namespace).map_err(Failure::Usage)?;
    }
    match (found.secrets(), args.with_secrets) {
        (0, true) => {
            eprintln!(
                "the backup contains no Secrets: set spec.includeSecrets in its BackupPolicy to include them"
            )
        }
        (0, false) | (_, true) => {}
        (count, false) => eprintln!("{count} Secrets omitted; use --with-secrets to include them"),
    }
    if !args.with_secrets {
        found.without_secrets();
    }
    if let Some(places) = places(&found) {
        eprintln!("{places}");
    }
    output::print(if format == Format::Yaml { Format::Table } else { format }, &found.list(), |_| {
        manifest::documents(&found.objects)
    })
}

/// Into which namespaces the objects go, where those are several.
fn places(found: &StoredResources) -> Option<String> {
    let namespaces = found.namespaces();
    let places: Vec<_> = namespaces.iter().map(|(name, count)| format!("{name} ({count})")).collect();
    (places.len() > 1).then(|| {
        format!(
            "the resources belong to namespaces {}. If a namespace does not exist yet, create it, then \
             print its objects with --only NAMESPACE",
            places.join(", ")
        )
    })
}

async fn found_in(repository: &Repository, id: &BackupId) -> Result<StoredResources, Failure> {
    let resources = repository.resources(&repository.any_manifest(id).await?.0).await?.ok_or_else(|| {
        let text = format!(
            "backup {id} contains no resources: only backups taken by a BackupPolicy in Kubernetes do"
        );
        Failure::Failed(text)
    })?;
    backup_resources::read(&resources).map_err(|why| {
        Failure::Failed(format!("the resources in backup {id} cannot be read: {why}; take another backup"))
    })
}

fn shown(manifest: &Manifest) -> Shown {
    let parts = manifest.groups.iter().map(|group| Part {
        group: group.group,
        log_index: group.log_index,
        at: output::instant(group.applied_at.0),
        mailboxes: group.counts.mailboxes,
        messages: group.counts.messages,
        bytes: group.counts.body_bytes,
        uploaded_bytes: group.uploaded_bytes,
        packs: group.packs.len(),
    });
    Shown {
        backup: Listed::from(&manifest.info()),
        has_resources: manifest.resources.is_some(),
        parts: parts.collect(),
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Verified {
    backups: u64,
    packs: u64,
    bytes: u64,
    seconds: f64,
    damage: Vec<Damaged>,
    /// Of the archive. Those that no backup covers are also damage.
    gaps: Vec<Gap>,
    /// The ids of backups that predate the hashes of messages.
    unproven: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Damaged {
    object: String,
    what: String,
    touches: Vec<String>,
}

async fn verify(target: &Target, format: Format, args: &VerifyArgs) -> Result<(), Failure> {
    let repository = args.from.open(target).await?;
    let which = args.id.clone().map_or(Which::All, Which::Backup);
    let depth = match args.depth {
        HowDeep::Structure => Depth::Structure,
        HowDeep::Sample => Depth::Sample { percent: args.percent },
        HowDeep::Full => Depth::Full,
    };
    let bar = Bar::new();
    let show = |now: quorumail_backup::VerifyProgress| {
        bar.set(now.bytes, now.total_bytes, format!("{}/{} packs", now.objects, now.total_objects));
    };
    let findings = repository.verify(which, depth, show).await;
    bar.clear();
    let mut verified = verified(findings?, bar.elapsed());
    let Listing { mut backups, mut unreadable } = repository.list().await?;
    unreadable.retain(|bad| args.id.as_ref().is_none_or(|id| bad.id == id.to_string()));
    backups.retain(|backup| args.id.as_ref().is_none_or(|id| backup.id == *id));
    let unproven = backups.iter().filter(|backup| crate::verify::is_unprovable(&backup.version));
    verified.unproven = unproven.map(|backup| backup.id.to_string()).collect();
    if args.id.is_none() {
        let clusters = archive::windows(&repository, &backups).await?;
        verified.gaps.extend(clusters.into_iter().flat_map(|cluster| cluster.gaps));
    }
    output::print(format, &verified, verify_text)?;
    match (verified.damage.len(), unreadable.last()) {
        (0, None) => Ok(()),
        (0, Some(incomplete)) => {
            Err(Failure::Failed(format!("backup {}: {}", incomplete.id, incomplete.reason)))
        }
        (count, _) => Err(Failure::Failed(format!(
            "{count} objects are damaged; data that does not depend on them can be restored, and the next \
             backup of the cluster that has the mail uploads it again"
        ))),
    }
}

fn verified(findings: Findings, elapsed: Duration) -> Verified {
    let damage = findings.damage.into_iter().map(|damage| Damaged {
        object: damage.object,
        what: damage.what,
        touches: damage
            .touches
            .iter()
            .map(|touched| {
                format!("backup {}, group {}: {} messages", touched.backup, touched.group, touched.messages)
            })
            .collect(),
    });
    Verified {
        backups: findings.backups,
        packs: findings.packs,
        bytes: findings.read_bytes,
        seconds: elapsed.as_secs_f64(),
        damage: damage.collect(),
        gaps: Vec::new(),
        unproven: Vec::new(),
    }
}

fn verify_text(verified: &Verified) -> String {
    let mut text = format!(
        "{} backups, {} packs, {} read in {:.1} s: {}\n",
        verified.backups,
        verified.packs,
        output::bytes(verified.bytes),
        verified.seconds,
        if verified.damage.is_empty() { "no damage found" } else { "damage found" },
    );
    for damage in &verified.damage {
        text += &format!("{}: {}\n", damage.object, damage.what);
        for touched in &damage.touches {
            text += &format!("  {touched}\n");
        }
    }
    text.extend(verified.gaps.iter().filter_map(Gap::note));
    text + &crate::verify::unprovable_warning(&verified.unproven)
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct PruneOutcome {
    dry_run: bool,
    /// Backups that stay, and why; none where they were not asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept: Option<Vec<KeptBackup>>,
    removed: Vec<String>,
    packs: u64,
    bytes: u64,
    /// Whether the bucket keeps the removed objects as noncurrent versions, so that no space was freed.
    versions_remain: bool,
    archive_runs: u64,
    /// Packs and runs that nothing needs and that go once they are a day old.
    waiting: u64,
    /// Why nothing but backups was removed.
    held_back: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct KeptBackup {
    id: String,
    because: Vec<String>,
}

impl PruneOutcome {
    async fn new(repository: &Repository, pruned: Pruned, dry_run: bool) -> Result<Self, Failure> {
        let has_removed = !dry_run && (pruned.bytes > 0 || !pruned.removed.is_empty());
        let versions_remain = has_removed && repository.keeps_deleted_objects().await?;
        let kept = |(id, reasons): (BackupId, Vec<Reason>)| KeptBackup {
            id: id.to_string(),
            because: reasons.iter().map(|reason| format!("{reason:?}").to_lowercase()).collect(),
        };
        Ok(Self {
            dry_run,
            versions_remain,
            kept: Some(pruned.kept.into_iter().map(kept).collect()),
            removed: pruned.removed.iter().map(ToString::to_string).collect(),
            packs: pruned.packs,
            bytes: pruned.bytes,
            archive_runs: pruned.archive_runs,
            waiting: pruned.waiting,
            held_back: pruned.held_back,
        })
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for kept in self.kept.iter().flatten() {
            text += &format!("keep    {} ({})\n", kept.id, kept.because.join(", "));
        }
        for id in &self.removed {
            text += &format!("remove  {id}\n");
        }
        text += &format!(
            "{} packs ({}) and {} archive runs {}",
            self.packs,
            output::bytes(self.bytes),
            self.archive_runs,
            if self.dry_run { "would be removed" } else { "removed" },
        );
        if self.versions_remain {
            text += "\nno space was freed: the bucket keeps them as noncurrent versions until a lifecycle rule \
                     expires those";
        }
        if self.waiting > 0 {
            text +=
                &format!("\n{} more are less than a day old: a later prune will remove them", self.waiting);
        }
        text
    }

    fn print(&self, format: Format) -> Result<(), Failure> {
        output::print(format, self, Self::text)?;
        match self.held_back.as_slice() {
            [] => Ok(()),
            some => Err(Failure::Failed(format!("packs and archive were not pruned: {}", some.join("; ")))),
        }
    }
}

async fn prune(target: &Target, format: Format, args: &PruneArgs) -> Result<(), Failure> {
    let mut retention = Retention {
        last: args.keep_last,
        daily: args.keep_daily,
        weekly: args.keep_weekly,
        monthly: args.keep_monthly,
        yearly: args.keep_yearly,
        archive: None,
    };
    if retention == Retention::default() && args.keep_archive.is_none() {
        return Err(Failure::Usage("specify what to keep: --keep-last, --keep-daily and so on".to_owned()));
    }
    let zone = TimeZone::get(&args.time_zone)
        .map_err(|error| Failure::Usage(format!("{}: {error}", args.time_zone)))?;
    let repository = args.from.open(target).await?;
    let listing = repository.list().await?;
    let current = fork::without_abandoned(&repository, &listing.backups, args.of.as_deref()).await?;
    let backups = of_one_founding(&current, args.of.as_deref())
        .map_err(|error| Failure::Usage(format!("{error}; use --of")))?;
    let wanted: BTreeSet<String> = backups.iter().map(|info| info.id.to_string()).collect();
    // Before the first backup there is what failed ones left behind.
    if wanted.is_empty() && !listing.backups.is_empty() {
        return Err(Failure::Failed("no such backup; see `quorumail backup list`".to_owned()));
    }
    if let (Some(keep), Some(newest)) = (&args.keep_archive, backups.first()) {
        let since = jiff::Timestamp::now().checked_sub(keep.duration()).unwrap_or(jiff::Timestamp::MIN);
        let since = quorumail_types::Timestamp(since.as_millisecond());
        let uid = &newest.cluster.uid;
        retention.archive = Some(ArchiveKept::new(uid, since, &repository.window(uid).await?));
    }
    let is_wanted = |info: &BackupInfo| wanted.contains(&info.id.to_string());
    let grace = grace(&listing);
    let prune = repository.prune(is_wanted, &retention, &zone, grace, args.dry_run);
    let pruned = follow(format, prune, async || looked_through(&repository)).await?;
    PruneOutcome::new(&repository, pruned, args.dry_run).await?.print(format)
}

pub(super) fn looked_through(repository: &Repository) -> (u64, u64, String) {
    let (packs, total) = repository.looked_through();
    let message = if (packs, total) == (0, 0) { "reading backups" } else { "finding unreferenced data" };
    (packs, total, message.to_owned())
}

async fn delete(target: &Target, format: Format, args: &DeleteArgs) -> Result<(), Failure> {
    let repository = args.from.open(target).await?;
    let delete = repository.delete(&args.ids, args.force, PRUNE_GRACE, args.dry_run);
    let deleted = follow(format, delete, async || looked_through(&repository)).await;
    let deleted = deleted.map_err(|error| match error {
        RepositoryError::NeededByArchive { .. } => {
            Failure::Failed(format!("{error}; use --force to delete it anyway"))
        }
        other => other.into(),
    })?;
    // What people named they want to see, also where it was no name of a backup.
    let (kept, removed) = (None, args.ids.clone());
    PruneOutcome { kept, removed, ..PruneOutcome::new(&repository, deleted, args.dry_run).await? }
        .print(format)
}

async fn key(target: &Target, format: Format, command: &KeyCommand) -> Result<(), Failure> {
    match command {
        KeyCommand::New { file } => new_key(file.as_deref()),
        KeyCommand::List { from } => {
            let keys = from.open(target).await?.keys().await?;
            output::print(format, &keys, |keys| keys.join("\n"))
        }
        KeyCommand::Add { file, from } => add_key(target, from, file.as_deref()).await,
        KeyCommand::Remove { id, from } => {
            from.open(target).await?.remove_key(id).await?;
            output::line(&format!("key {id} removed from the repository"))
        }
    }
}

/// A key that is made here is printed once it opens the repository: where the program runs in a pod, only the first key goes in.
async fn add_key(target: &Target, from: &FromArgs, file: Option<&Path>) -> Result<(), Failure> {
    let key = file.map_or_else(|| Ok(random_key()), read_key)?;
    let id = from.open(target).await?.add_key(&key).await?;
    let told = format!("key {id} added to the repository");
    if file.is_some() {
        return output::line(&told);
    }
    eprintln!("{told}; store it separately from the backups");
    output::line(&key.to_text())
}

#[cfg(test)]
mod tests {
    use quorumail_backup::{BackupKey, Cluster, Limits, Location, ManifestDraft, RepositoryConfig};
    use quorumail_core::backup_resources::List;
    use serde_json::json;

    use super::*;

    async fn backup(repository: &Repository, resources: Option<&[u8]>) -> BackupId {
        let lease = repository.lease("a test").await.unwrap();
        let resources = match resources {
            Some(json) => Some(repository.store_resources(json, None).await.unwrap().0),
            None => None,
        };
        let draft = ManifestDraft {
            cluster: Cluster { name: String::new(), namespace: String::new(), uid: "c".to_owned() },
            started: quorumail_types::Timestamp(1_700_000_000_000),
            parent: None,
            trigger: Trigger::Policy("nightly".to_owned()),
            groups: Vec::new(),
            resources,
            version: "0".to_owned(),
        };
        repository.finish(draft, &lease).await.unwrap()
    }

    #[tokio::test]
    async fn resources_come_back_with_nothing_but_the_repository() {
        let dir = tempfile::tempdir().unwrap();
        let config = RepositoryConfig {
            location: Location::Directory(dir.path().to_owned()),
            key: BackupKey::parse(b"correct horse battery staple").unwrap(),
            limits: Limits::default(),
        };
        let repository = Repository::create_or_open(config).await.unwrap();
        let in_namespace = |namespace: &str, kind: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a", "namespace": namespace}});
        let object = |kind: &str| in_namespace("mail", kind);
        let mut list = List::new(1 << 20);
        list.add(&object("Mailbox")).unwrap();
        list.add(&object("Secret")).unwrap();
        let id = backup(&repository, Some(&list.finish())).await;
        let found = found_in(&repository, &id).await.unwrap();
        assert_eq!((places(&found), found.objects), (None, vec![object("Secret"), object("Mailbox")]));

        let mut list = List::new(1 << 20);
        list.add(&object("Mailbox")).unwrap();
        list.add(&in_namespace("team-a", "Mailbox")).unwrap();
        let shared = backup(&repository, Some(&list.finish())).await;
        let told = places(&found_in(&repository, &shared).await.unwrap()).unwrap();
        assert!(told.starts_with("the resources belong to namespaces mail (1), team-a (1). "), "{told}");

        let without = backup(&repository, None).await;
        let error = found_in(&repository, &without).await.unwrap_err().to_string();
        assert!(error.contains("contains no resources"), "{error}");
        let unreadable = backup(&repository, Some(b"[]")).await;
        let error = found_in(&repository, &unreadable).await.unwrap_err().to_string();
        assert!(error.contains("not a Kubernetes List"), "{error}");
    }
}
