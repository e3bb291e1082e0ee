//! Records the commands that change something, or that read users' mail, in the support desk's audit trail.
//!
//! The entry is derived from the parsed command line, so a command needs only its row in [`AUDITED`]. These commands
//! repair outages, so they run even if the entry cannot be stored, with a warning.

use std::time::Duration;

use clap::{ArgMatches, Command, parser::ValueSource};
use quorumail_desk::audit::{self, Entry};

use crate::{Failure, actor, connect::Target};

/// For finding the desk.
const DESK_TIMEOUT: Duration = Duration::from_secs(10);

/// Commands, with `.` between their words. Those that work through the desk write their own entries.
#[rustfmt::skip]
const AUDITED: &[&str] = &[
    "backup.archive.start", "backup.archive.stop", "backup.now",
    "collection.export", "collection.import",
    "directory.confirm",
    "domain.rename", "drill",
    "list.approve", "list.from-mailman", "list.refuse", "list.remove", "list.resume", "list.set-delivery", "list.show",
    "mailbox.export", "mailbox.import", "mailbox.passwd", "mailbox.rename", "mailbox.reuse", "mailbox.suspend",
    "mailbox.keep.shorten", "mailbox.remove", "mailbox.undelete",
    "migration.accept", "migration.cutover",
    "node.drain", "node.recover", "node.salvage",
    "partition.grow", "partition.skip",
    "quarantine.delete", "quarantine.digest", "quarantine.release", "quarantine.show",
    "queue.bounce", "queue.delete", "queue.hold", "queue.release", "queue.retry", "queue.show",
    "removal.confirm", "restore",
    "search-index.rebuild", "search-index.stop",
    "standby.demote", "standby.rolled-back", "standby.salvage",
];
/// Commands that need only a repository. They are recorded if the command line names a cluster, or uses a BackupPolicy.
const OFFLINE: &[&str] = &[
    "backup.delete",
    "backup.erase",
    "backup.key.add",
    "backup.key.remove",
    "backup.pin.remove",
    "backup.prune",
];
/// Commands that list the subjects of users' mail.
const SUBJECT_LISTS: &[&str] = &["list.held", "mailbox.deleted", "quarantine.list"];
/// Options that name the object of a command without positional arguments.
const OBJECTS: [&str; 7] =
    ["--mailbox", "--sender", "--mailing", "--domain", "--from", "--cause", "--volume"];

/// A command that is recorded.
pub(super) struct Audited {
    entry: Entry,
    is_offline: bool,
    /// A restore of everything brings the trail back, and needs an empty cluster. A cluster that is demoted or has lost
    /// its majority stores nothing, and a stopped partition may be the one with the trail.
    is_recorded_last: bool,
}

impl Audited {
    /// `None` for a command that is not recorded here.
    pub(super) fn of(mut command: &Command, mut matches: &ArgMatches) -> Option<Self> {
        let mut words = Vec::new();
        while let Some((word, inner)) = matches.subcommand() {
            (command, matches) = (command.find_subcommand(word)?, inner);
            words.push(word);
        }
        let name = words.join(".");
        if ![AUDITED, OFFLINE, SUBJECT_LISTS].iter().any(|names| names.contains(&name.as_str())) {
            return None;
        }
        let given = arguments(command, matches);
        let value = |option: &str| given.iter().find(|(known, _)| known == option).map(|(_, value)| value);
        let has = |option: &str| value(option).is_some();
        if has("--dry-run") || has("--print") || (name == "list.from-mailman" && !has("--set-delivery")) {
            return None;
        }
        // Without an address it lists mailboxes.
        if name == "mailbox.deleted" && !has("") {
            return None;
        }
        // The console's names for the same actions.
        let action = match name.as_str() {
            "mailbox.suspend" if has("--undo") => "mailbox.resume",
            "quarantine.show" => "quarantine.read",
            "restore" => "restore.backup",
            name if SUBJECT_LISTS.contains(&name) => "subjects.view",
            name => name,
        };
        let object =
            value("").or_else(|| OBJECTS.into_iter().find_map(value)).map_or("cluster", String::as_str);
        words.extend(given.iter().flat_map(|(option, value)| [option.as_str(), value.as_str()]));
        words.retain(|word| !word.is_empty());
        let is_export = name == "restore" && (has("--to-maildir") || has("--to-mbox"));
        Some(Self {
            entry: Entry::new(actor(), action, object).detail(words.join(" ")),
            is_offline: (is_export || OFFLINE.contains(&name.as_str())) && has("--from"),
            is_recorded_last: (name == "restore" && has("--all") && !is_export)
                || (name == "standby.demote" && has("--cancel"))
                || name == "node.recover"
                || name == "partition.skip",
        })
    }

    /// Records the command and runs it. If it fails, a second entry says so.
    pub(super) async fn run(
        self,
        target: &Target,
        command: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let (recorded, result);
        if self.is_recorded_last {
            result = command.await;
            recorded = self.record(target, &self.entry).await;
        } else {
            recorded = self.record(target, &self.entry).await;
            result = command.await;
        }
        if recorded.is_ok() && result.is_err() {
            // Without the error, which may quote mail or a secret.
            let Entry { actor, action, target: object, detail, .. } = &self.entry;
            let failed = Entry::new(actor, format!("{action}.failed"), object).detail(detail);
            if let Err(error) = self.record(target, &failed).await {
                eprintln!("warning: this command's failure is missing from the audit trail: {error}");
            }
        }
        // A command that has failed too reports the common cause itself.
        if let (Err(error), Ok(())) = (recorded, &result) {
            eprintln!("warning: this command is missing from the audit trail: {error}");
        }
        result
    }

    async fn record(&self, target: &Target, entry: &Entry) -> Result<(), Failure> {
        let Target { dev, namespace, cluster, context, .. } = target;
        if self.is_offline && dev.is_none() && namespace.is_none() && cluster.is_none() && context.is_none() {
            return Ok(());
        }
        let found = tokio::time::timeout(DESK_TIMEOUT, Box::pin(target.find_desk())).await;
        match found.map_err(|_| Failure::Failed("timed out looking for the SupportDesk".to_owned()))?? {
            Some(desk) => Ok(audit::try_log_or_defer(&desk, entry).await?),
            None => Ok(()),
        }
    }
}

/// The command's own arguments that were typed: the option, which is empty for a positional one, and its values.
fn arguments(command: &Command, matches: &ArgMatches) -> Vec<(String, String)> {
    let mut given = Vec::new();
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let values = matches.get_raw(id).filter(|_| argument.get_action().takes_values());
        let values: Vec<_> =
            values.into_iter().flatten().map(|value| without_login(&value.to_string_lossy())).collect();
        given.push((
            argument.get_long().map(|long| format!("--{long}")).unwrap_or_default(),
            values.join(" "),
        ));
    }
    given
}

/// No option takes a secret, but a URL can contain one.
fn without_login(value: &str) -> String {
    match value.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1))) {
        Some((scheme, rest)) => format!("{scheme}://…@{rest}"),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::Cli;

    /// Commands and groups of commands that change nothing in a cluster, or write their own entries. A standby has
    /// no audit trail before its promotion. `migration.run` is the Job that the operator starts for a MailMigration.
    const OTHERS: &str = "approval audit backup.archive.status backup.archive.window backup.key.list backup.key.new \
        backup.list backup.show backup.verify check deliverability dev diagnose domain.dns domain.reports incident \
        list.members list.status mailbox.access mailbox.archive mailbox.purged mailbox.move mailbox.moves \
        mailbox.reset mailbox.secure mailbox.shares mailbox.unused mailbox.usage partition.list partition.rebalance \
        init probe queue.list recall report search standby.promote standby.status migration.losses \
        backup.pin.list backup.predecessor mailbox.keep.list policy.test status support-bundle ticket trace verify volume \
        completion domain.create domain.list list.create mailbox.create mailbox.show \
        mailbox.adopt mailbox.unmanaged plan removal.list search-index.status \
        collection.list directory.plan mailbox.from-csv migration.plan migration.report migration.run migration.status";

    fn names(command: &Command, prefix: &str, found: &mut Vec<String>) {
        for inner in command.get_subcommands() {
            let name = format!("{prefix}{}", inner.get_name());
            if OTHERS.split(' ').any(|other| other == name) {
                continue;
            }
            names(inner, &format!("{name}."), found);
            found.extend((!inner.has_subcommands()).then_some(name));
        }
    }

    #[test]
    fn every_command_is_audited_or_known_to_need_no_entry() {
        let (mut found, mut listed) = (Vec::new(), [AUDITED, OFFLINE, SUBJECT_LISTS].concat());
        names(&Cli::command(), "", &mut found);
        found.sort();
        listed.sort_unstable();
        assert_eq!(found, listed);
    }

    #[test]
    fn an_entry_has_the_object_and_the_arguments_but_no_secret() {
        for (line, expected) in [
            (
                "mailbox suspend --undo a@b.org --dev d",
                "mailbox.resume|a@b.org|mailbox suspend a@b.org --undo",
            ),
            ("queue delete --sender a@b.org", "queue.delete|a@b.org|queue delete --sender a@b.org"),
            (
                "backup now --to s3://mail/a --endpoint https://key:secret@s3",
                "backup.now|cluster|backup now --to s3://mail/a --endpoint https://…@s3",
            ),
            (
                "migration accept a@b.org --loss 0a1b 2c3d",
                "migration.accept|a@b.org|migration accept a@b.org --loss 0a1b 2c3d",
            ),
            ("migration accept --cause 0a1b", "migration.accept|0a1b|migration accept --cause 0a1b"),
            ("mailbox import a@b.org --from-mbox m --dry-run", ""),
            ("backup create --to s3://mail/a", "backup.now|cluster|backup now --to s3://mail/a"),
            (
                "queue hold --mailing 00000000000000ff",
                "queue.hold|00000000000000ff|queue hold --mailing 00000000000000ff",
            ),
            ("queue list", ""),
            ("mailbox deleted", ""),
            ("mailbox deleted a@b.org", "subjects.view|a@b.org|mailbox deleted a@b.org"),
            ("quarantine list", "subjects.view|cluster|quarantine list"),
            ("list from-mailman a@b.org members.txt", ""),
            (
                "list from-mailman a@b.org m --set-delivery",
                "list.from-mailman|a@b.org|list from-mailman a@b.org m --set-delivery",
            ),
        ] {
            let matches =
                Cli::command().try_get_matches_from(format!("quorumail {line}").split(' ')).unwrap();
            let entry = Audited::of(&Cli::command(), &matches).map(|audited| audited.entry);
            let found = entry.map(|entry| [entry.action, entry.target, entry.detail].join("|"));
            assert_eq!(found.unwrap_or_default(), expected);
        }
    }
}
