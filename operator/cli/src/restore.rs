//! `quorumail restore`.

use std::path::PathBuf;

use clap::Args;
use jiff::{civil::DateTime, tz::TimeZone};
use quorumail_backup::{BackupId, Repository, RepositoryConfig};
use quorumail_client::admin::AdminClient;
use quorumail_restore::restore::{
    self, Chosen, RestoreError, RestoreProgress, RestoreRequest, Restored, Scope, Until, Which,
    files::{Files, restore_to_files},
};
use quorumail_types::Timestamp;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress::Bar,
    repository::FromArgs,
    unfinished_restore::UnfinishedRestore,
};

/// Brings mail back from a backup: all of it, a domain, a mailbox or a folder, into a mail service or into files. What is
/// there is never overwritten nor put a second time; what was deleted comes back.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    from: FromArgs,
    /// Name of the backup [default: the newest].
    #[arg(long, value_name = "ID")]
    backup: Option<BackupId>,
    /// Restore to this point in time: `2026-11-25T17:48:00Z`, or `2026-11-25 17:48` in local time; requires an archive.
    /// `latest` selects the most recent restorable point, the end of the archive.
    #[arg(long, value_name = "INSTANT", value_parser = until)]
    until: Option<Until>,
    /// Name or UID of the backed-up cluster; required if the repository has several.
    #[arg(long, value_name = "CLUSTER")]
    of: Option<String>,
    #[command(flatten)]
    what: What,
    /// With --mailbox: restore only this folder and its subfolders.
    #[arg(long, conflicts_with_all = ["all", "domain"], value_name = "NAME")]
    folder: Option<String>,
    /// With --mailbox: restore into this mailbox.
    #[arg(long, conflicts_with_all = ["all", "domain"], value_name = "ADDRESS")]
    into: Option<String>,
    /// Restore under this folder [default with --mailbox: `Restored` and the backup's time].
    #[arg(long, value_name = "FOLDER")]
    prefix: Option<String>,
    /// With --mailbox: restore into the original folders, to recover a lost mailbox or folder, or deleted mail.
    #[arg(long, conflicts_with_all = ["all", "domain", "prefix"])]
    in_place: bool,
    /// Do not create missing domains and mailboxes.
    #[arg(long)]
    without_accounts: bool,
    /// With --all: skip the queue, whose entries are otherwise restored as held.
    #[arg(long)]
    without_queue: bool,
    /// Read every message back and compare it with the backup.
    #[arg(long)]
    verify: bool,
    /// Write one Maildir per address into this directory; needs no running mail service.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["to_mbox", "into", "in_place", "verify"])]
    to_maildir: Option<PathBuf>,
    /// With --folder, write this mbox file; otherwise write one mbox file per folder into this directory.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["into", "in_place", "verify"])]
    to_mbox: Option<PathBuf>,
    /// Scratch directory for the backup index [default: the system's temporary directory].
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct What {
    /// Restore everything: domains, mailboxes with their passwords, mail and the queue.
    #[arg(long)]
    all: bool,
    /// Restore a domain with all its mailboxes.
    #[arg(long, value_name = "DOMAIN")]
    domain: Option<String>,
    /// Restore one mailbox.
    #[arg(long, value_name = "ADDRESS")]
    mailbox: Option<String>,
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Repository(error) => error.into(),
            RestoreError::Request(_) => Self::Usage(error.to_string()),
            RestoreError::Ambiguous(_) => Self::Usage(format!("{error}; use --of")),
            other => Self::Failed(other.to_string()),
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, args: &RestoreArgs) -> Result<(), Failure> {
    let config = args.from.config(target).await?;
    let mut request = args.request();
    request.keep_owners = target.dev.is_none();
    // Chosen first: the name of the folder that mail comes under is made of it.
    let mut chosen = restore::choose(&config, &request).await?;
    let destination = match args.files() {
        Some(files) => Destination::Files(files),
        None => Destination::Cluster(target.connect().await?),
    };
    let unfinished = match &destination {
        Destination::Cluster(admin) => {
            Some(UnfinishedRestore::new(admin, &config.location.to_string(), &request, args.in_place))
        }
        Destination::Files(_) => None,
    };
    if let Some(unfinished) = &unfinished {
        if request.which == Which::Latest {
            chosen = continued(unfinished, &config, &request, chosen).await?;
        }
        unfinished.begin(chosen.backup.to_string()).await;
    }
    let (manifest, _) = Repository::open(config.clone()).await?.any_manifest(&chosen.backup).await?;
    if crate::verify::is_unprovable(&manifest.version) {
        eprint!("{}", crate::verify::unprovable_warning(&[manifest.id.to_string()]));
    }
    args.place(&mut request, &chosen);
    chosen.pin(&mut request);
    let bar = Bar::new();
    let show = |now: RestoreProgress| {
        let message = format!(
            "{}/{} mailboxes, {}/{} messages",
            now.mailboxes_done, now.mailboxes, now.messages, now.total_messages
        );
        bar.set(now.bytes, now.total_bytes, message);
    };
    let restored = match &destination {
        Destination::Files(files) => restore_to_files(&config, &request, files, &show).await,
        Destination::Cluster(admin) => restore::restore(admin, &config, &request, &show).await,
    };
    bar.clear();
    if let Some(unfinished) = unfinished.filter(|_| !restored.as_ref().is_err_and(is_interruption)) {
        unfinished.end().await;
    }
    let restored = Restored { skipped: chosen.skipped, ..restored? };
    output::print(format, &restored, text)?;
    match restored.problem_count {
        0 => Ok(()),
        count => Err(Failure::Failed(format!(
            "{count} items could not be restored; see above. To repeat it with the same backup, add --backup {}",
            chosen.backup
        ))),
    }
}

enum Destination {
    Cluster(AdminClient),
    Files(Files),
}

/// The choice of an earlier run of this command that was interrupted, or else `newest`.
async fn continued(
    unfinished: &UnfinishedRestore<'_>,
    config: &RepositoryConfig,
    request: &RestoreRequest,
    newest: Chosen,
) -> Result<Chosen, Failure> {
    let Some(backup) = unfinished.backup().await.filter(|backup| *backup != newest.backup.to_string()) else {
        return Ok(newest);
    };
    let earlier = RestoreRequest { which: Which::Backup(backup.clone()), ..request.clone() };
    let advice = format!("for the newest backup instead, add --backup {}", newest.backup);
    match restore::choose(config, &earlier).await {
        Ok(chosen) => {
            eprintln!("note: continuing the interrupted restore from backup {backup}; {advice}");
            Ok(chosen)
        }
        Err(error) => Err(Failure::Failed(format!(
            "the interrupted restore from backup {backup} cannot be continued: {error}; {advice}"
        ))),
    }
}

/// Whether the same backup may yet be restored. After any other error, a newer one may be what the user needs.
fn is_interruption(error: &RestoreError) -> bool {
    match error {
        RestoreError::Repository(error) => !error.is_damage(),
        error => {
            matches!(error, RestoreError::Admin(_) | RestoreError::Unreadable(_) | RestoreError::Io { .. })
        }
    }
}

impl RestoreArgs {
    fn files(&self) -> Option<Files> {
        let maildir = self.to_maildir.clone().map(Files::Maildir);
        maildir.or_else(|| self.to_mbox.clone().map(Files::Mbox))
    }

    fn scope(&self) -> Scope {
        match (&self.what.mailbox, &self.folder, &self.what.domain) {
            (Some(mailbox), Some(folder), _) => {
                Scope::Folder { mailbox: mailbox.clone(), folder: folder.clone() }
            }
            (Some(mailbox), None, _) => Scope::Mailbox(mailbox.clone()),
            (None, _, Some(domain)) => Scope::Domain(domain.clone()),
            (None, _, None) => Scope::Cluster,
        }
    }

    fn request(&self) -> RestoreRequest {
        RestoreRequest {
            which: self.backup.as_ref().map_or(Which::Latest, |id| Which::Backup(id.to_string())),
            cluster: self.of.clone(),
            until: self.until,
            scope: self.scope(),
            into: self.into.clone(),
            prefix: self.prefix.clone(),
            accounts: !self.without_accounts,
            keep_owners: true,
            locked: false,
            queue: !self.without_queue,
            verify: self.verify,
            scratch: self.scratch.clone(),
        }
    }

    /// Has a mailbox come beside what is there, unless something else was said.
    fn place(&self, request: &mut RestoreRequest, chosen: &Chosen) {
        if self.what.mailbox.is_some() && !self.in_place && self.files().is_none() && request.prefix.is_none()
        {
            // The same for the same backup, so that a restore that is run again goes on. What is latest may be later then.
            let until = chosen.until.filter(|_| request.until != Some(Until::Latest));
            request.prefix = Some(default_prefix(until.unwrap_or_else(|| chosen.backup.instant())));
        }
    }
}

/// Folder under which a mailbox comes back.
fn default_prefix(at: Timestamp) -> String {
    let at = output::instant(at.0).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    format!("Restored {}", at.to_zoned(TimeZone::UTC).strftime("%Y-%m-%d %H:%M"))
}

/// An instant, or `latest`.
fn until(text: &str) -> Result<Until, String> {
    match text {
        "latest" => Ok(Until::Latest),
        text => instant(text).map(Until::Instant),
    }
}

/// RFC 3339, or a date and time of this machine's time zone.
fn instant(text: &str) -> Result<Timestamp, String> {
    let with_zone = text.parse::<jiff::Timestamp>().ok();
    let local = || {
        let local: DateTime = text.parse().ok()?;
        Some(local.to_zoned(TimeZone::system()).ok()?.timestamp())
    };
    let found = with_zone.or_else(local);
    let found = found.ok_or_else(|| {
        format!("{text:?} is not a valid time: use 2026-11-25T17:48:00Z, local time, or latest")
    })?;
    Ok(Timestamp(found.as_millisecond()))
}

pub(super) fn text(restored: &Restored) -> String {
    let as_of = restored.until.map(|at| format!(", as of {at}")).unwrap_or_default();
    let mut text = format!(
        "from backup {}{as_of}: {} messages ({}) in {} folders of {} mailboxes",
        restored.backup,
        restored.messages,
        output::bytes(restored.bytes),
        restored.folders,
        restored.mailboxes,
    );
    for (count, what) in [
        (restored.already_there, "messages already present"),
        (restored.elsewhere, "messages since moved to other folders of their mailbox stay there"),
        (restored.deleted_since, "messages deleted since stay deleted (--domain or --mailbox restores them)"),
        (restored.domains, "domains created"),
        (restored.accounts, "mailboxes created"),
        (restored.lists, "mailing lists created"),
        (restored.remembered, "list member records restored"),
        (restored.posts, "list posts held"),
        (restored.queued, "queue entries held"),
        (restored.quarantined, "messages quarantined again"),
        (restored.settings, "events, contacts, Sieve scripts and other settings restored"),
        (restored.settings_kept, "changed scripts and annotations kept"),
        (restored.desk_records, "support desk records restored"),
        (restored.desk_records_kept, "newer support desk records kept"),
    ] {
        if count > 0 {
            text += &format!(", {count} {what}");
        }
    }
    if let Some(verified) = restored.verified {
        text += &format!(", {verified} verified");
    }
    text += &format!("; {:.1} s\n", restored.seconds);
    for skipped in &restored.skipped {
        text += &format!("a newer backup cannot be read: {skipped}\n");
    }
    for problem in &restored.problems {
        text += &format!("{problem}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instants_are_read_with_and_without_a_zone() {
        assert_eq!(instant("1970-01-01T00:00:05Z"), Ok(Timestamp(5000)));
        assert!(instant("2026-11-25 17:48").is_ok() && instant("2026-11-25T17:48:00+01:00").is_ok());
        assert!(instant("yesterday").unwrap_err().contains("2026-11-25T17:48:00Z"));
        assert_eq!(until("latest"), Ok(Until::Latest));
        assert_eq!(until("1970-01-01T00:00:05Z"), Ok(Until::Instant(Timestamp(5000))));
    }

    #[test]
    fn the_folder_of_a_restore_is_the_same_each_time() {
        assert_eq!(default_prefix(Timestamp(1_600_000_000_000)), "Restored 2020-09-13 12:26");
    }
}
