//! The command line `quorumail`, also installed as `kubectl-quorumail`.
//!
//! Most commands ask the admin services of the mailnodes ([`connect`] finds them) and print a table, JSON or YAML
//! ([`output`]). Exit status: 0 success, 1 failure, 2 wrong usage.

mod access;
mod adopt;
mod approval;
mod archive;
mod audit;
mod audited;
mod backup;
mod backup_policy;
mod check;
mod collection;
pub mod connect;
mod create;
mod deleted;
mod deliverability;
mod demote;
mod desk;
mod dev_source;
mod diagnose;
mod directory;
mod domain;
mod domain_reports;
mod drill;
mod erase;
mod export;
mod from_csv;
mod help;
mod import;
mod incident;
mod init;
mod keep;
mod kubeconfig;
mod list;
mod list_delivery;
mod mailbox;
mod mailbox_details;
mod members;
mod migration;
mod migrations;
mod moves;
mod node;
mod node_recovery;
mod node_salvage;
mod output;
mod partition;
mod password_reset;
mod pins;
mod plan;
mod policy;
mod predecessor;
mod probe;
mod progress;
mod quarantine;
mod queue;
mod recall;
mod recovery_status;
mod removal;
mod rename;
mod report;
mod repository;
mod restore;
mod rolled_back;
mod salvage;
mod search_index;
mod shares;
mod skip;
mod standby;
mod status;
mod support_bundle;
mod ticket;
mod trace;
mod undelete;
mod unfinished_restore;
mod unmanaged;
mod unused;
mod verify;
mod volume;

use std::{net::SocketAddr, path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use quorumail_client::admin::AdminError;
use quorumail_desk::manifest;
use quorumail_dev::DevError;

pub use self::desk::actor;
use self::{audited::Audited, connect::Target, output::Format};

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// Asked for something that cannot be: exit status 2.
    #[error("{0}")]
    Usage(String),
    /// It was tried: exit status 1.
    #[error("{0}")]
    Failed(String),
}

/// Fails if a listing lacks the rows of these partitions.
fn require_complete(missing: impl IntoIterator<Item = u32>) -> Result<(), Failure> {
    let numbers: Vec<String> = missing.into_iter().map(|partition| partition.to_string()).collect();
    let named = match numbers.as_slice() {
        [] => return Ok(()),
        [one] => format!("partition {one}"),
        many => format!("partitions {}", many.join(", ")),
    };
    Err(Failure::Failed(format!(
        "the result is incomplete: {named} cannot be read; `quorumail status` shows why"
    )))
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<kube::Error> for Failure {
    fn from(error: kube::Error) -> Self {
        match error {
            // Its own text adds a dump of the whole status.
            kube::Error::Api(status) => {
                Self::Failed(format!("Kubernetes: {}: {}", status.message, status.reason))
            }
            error => Self::Failed(format!("Kubernetes: {error}")),
        }
    }
}

impl From<DevError> for Failure {
    fn from(error: DevError) -> Self {
        match error {
            DevError::Usage(words) => Self::Usage(words),
            DevError::State(quorumail_dev::state::StateError::OtherShape { .. }) => {
                Self::Usage(error.to_string())
            }
            other => Self::Failed(other.to_string()),
        }
    }
}

/// Manage a Quorumail mail service.
#[derive(Debug, Parser)]
#[command(name = "quorumail", version, arg_required_else_help = true)]
pub struct Cli {
    #[command(flatten)]
    target: Target,
    /// Output format.
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    output: Format,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show cluster health: mailnodes, partitions, queues, disks, certificates, backups. Exits with 1 if unhealthy.
    Status(status::StatusArgs),
    /// Find out whether one user or everybody is affected, and why. Exits with 1 if it finds a fault.
    Diagnose(diagnose::DiagnoseArgs),
    /// Show how much outgoing mail arrives, who refuses it, why, and what to do.
    Deliverability(deliverability::DeliverabilityArgs),
    /// Send a test message in each domain and read it back. Exits with 1 if any fails.
    Probe(probe::ProbeArgs),
    /// Stop a mailnode while mail arrives, and check that none is lost. Exits with 1 if any is.
    ///
    /// Sends numbered mail to a hidden mailbox, stops the leader of its partition, reads the mail back, and waits until
    /// the node has caught up. With --dev it uses kill -9; on Kubernetes it asks, and evicts the pod.
    Drill(drill::DrillArgs),
    /// Generate a weekly or monthly report from Prometheus: uptime, deliverability, queues, backups, growth, incidents.
    Report(report::ReportArgs),
    /// Inspect and manage the mail queues.
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Follow messages across all mailnodes: acceptance or refusal, filters, copies, delivery attempts, final folder.
    Trace(trace::TraceArgs),
    /// Find messages in all mailboxes and list their header fields, or export them with a second person's approval.
    Search(Box<recall::SearchArgs>),
    /// Move all copies of a message to the quarantine and block further ones, or undo that.
    Recall(Box<recall::RecallArgs>),
    /// Test the mail rules of MailPolicies.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Inspect, release and delete quarantined mail.
    #[command(subcommand)]
    Quarantine(quarantine::QuarantineCommand),
    /// Handle incidents and plan maintenance. Works without quorum.
    #[command(subcommand)]
    Incident(incident::IncidentCommand),
    /// Inspect and manage mailboxes.
    #[command(subcommand)]
    Mailbox(mailbox::MailboxCommand),
    /// List, import and export a mailbox's calendars and address books.
    #[command(subcommand)]
    Collection(collection::CollectionCommand),
    /// Inspect mailing lists, moderate held posts, reinstate members.
    #[command(subcommand)]
    List(ListCommand),
    /// List, show, resend and withdraw requests for approval.
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// Inspect domains.
    #[command(subcommand)]
    Domain(domain::DomainCommand),
    /// List removed addresses whose mail is deferred, and confirm a mass removal.
    #[command(subcommand)]
    Removal(removal::RemovalCommand),
    /// Rebuild the search index of mail in cold storage after an upgrade.
    #[command(subcommand)]
    SearchIndex(search_index::SearchIndexCommand),
    /// Follow a MailMigration, and cut mailboxes over.
    #[command(subcommand)]
    Migration(migrations::MigrationCommand),
    /// Review and confirm the changes of a MailDirectory.
    #[command(subcommand)]
    Directory(directory::DirectoryCommand),
    /// Search the audit trail of the support desk.
    Audit(audit::AuditArgs),
    /// Create, list, verify and prune backups.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Restore mail from a backup.
    Restore(Box<restore::RestoreArgs>),
    /// Compare the replicas, the newest backup, the archive and standbys by content. Exits with 1 unless all are equal.
    Verify(Box<verify::VerifyArgs>),
    /// Watch a standby or a recovery, and switch from a primary cluster to its standby.
    #[command(subcommand)]
    Standby(standby::StandbyCommand),
    /// Manage mailnodes.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Show the size and load of partitions, rebalance them, add more, or restart a stopped one.
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Work on the support desk's tickets.
    #[command(subcommand)]
    Ticket(ticket::TicketCommand),
    /// Serve a backup volume.
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Check the operator installation: the CRDs, and a running operator in the namespace given by -n. Exits with 1 if
    /// a check fails. Used by `helm test`.
    Check(check::CheckArgs),
    /// Check resource files, and show what applying them will do to mail. Exits with 1 if it finds a fault.
    ///
    /// Works offline, unless -n, --cluster, --context or --dev names a cluster to compare with. It only reads.
    Plan(plan::PlanArgs),
    /// Collect state and logs into one archive, without secrets or mail. Exits with 1 if a part is missing.
    SupportBundle(support_bundle::SupportBundleArgs),
    /// Run the whole mail service on this machine, without Kubernetes.
    Dev(DevArgs),
    /// Write the resources and Secrets of a production mail service, and print the next steps.
    ///
    /// Writes mail.yaml and mail-secrets.yaml into the working directory, and overwrites neither. On a terminal, it asks
    /// for the platform, address, bucket and relay unless flags give them. -n and --cluster default to `mail`.
    Init(Box<init::InitArgs>),
    /// Print the completion script for a shell.
    ///
    /// For bash, add `source <(quorumail completion bash)` to ~/.bashrc.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

#[derive(Debug, Subcommand)]
enum ListCommand {
    #[command(flatten)]
    Served(list::ListCommand),
    /// Print a MailingList to apply. Changes nothing.
    #[command(visible_alias = "add")]
    Create(create::ListArgs),
}

/// Runs real mailnode processes on this machine and applies the YAML resources that `kubectl apply` would take. Prints
/// one JSON line per node, and `ready` once mail can be sent and read; the sample prints a summary on a terminal.
#[derive(Debug, Args)]
struct DevArgs {
    /// Number of mailnodes [default: from the MailCluster, or 3].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=quorumail_dev::layout::MAX_NODES))]
    nodes: Option<u64>,
    /// Keep all state in this directory, and resume from its contents [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Resource file or directory; may be repeated. Changes are applied automatically [default with --data: those of
    /// the last run].
    #[arg(short, long = "filename", value_name = "FILE_OR_DIR")]
    files: Vec<PathBuf>,
    /// Add this offset to every port.
    #[arg(long, value_name = "N", default_value_t = 0)]
    base_port: u16,
    /// Do not restart a mailnode that exits (by default it is restarted after 2 s).
    #[arg(long)]
    no_restart: bool,
    /// Path of the mailnode binary [default: next to this program, or in PATH].
    #[arg(long, value_name = "PATH")]
    mailnode: Option<PathBuf>,
    /// Write the mailnodes' logs to standard error instead of files.
    #[arg(long)]
    logs: bool,
    /// DNS server to use instead of the system's; may be repeated.
    #[arg(long = "dns-server", value_name = "IP:PORT")]
    dns_servers: Vec<SocketAddr>,
    /// Also fetch MTA-STS policies from loopback and private addresses, to test them on this machine.
    #[arg(long)]
    private_mta_sts: bool,
    /// Send a welcome message to the first mailbox, and print its password and how to read the message.
    #[arg(long)]
    welcome: bool,
    /// Run the built-in sample office, with --welcome [default in an empty directory, without --filename and --data].
    #[arg(long)]
    sample: bool,
}

impl DevArgs {
    async fn run(self) -> Result<(), quorumail_dev::DevError> {
        let has_no_input = self.files.is_empty() && self.data.is_none();
        let in_empty_directory = || std::fs::read_dir(".").is_ok_and(|mut entries| entries.next().is_none());
        let mut extras = quorumail_dev::Extras::default();
        extras.sample = self.sample || (has_no_input && in_empty_directory());
        extras.welcome = self.welcome;
        extras.resolver = Some(dev_source::resolve);
        extras.sample_backup = Some(backup::of_sample);
        if has_no_input && !extras.sample {
            eprintln!("starting without mailboxes; use --sample for the built-in sample, or -f FILE");
        }
        quorumail_dev::run_with(self.into(), extras).await
    }
}

/// For locks in a backup repository to be given back at the end.
const SETTLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Runs what the arguments of this process ask for.
pub fn main() -> ExitCode {
    // An error means that a provider is installed already, which is as good.
    quorumail_listener::tls::install_provider();
    // Most commands work within the old limit too.
    let _ = quorumail_os::raise_low_open_file_limit();
    let mut program = help::grouped(Cli::command());
    let matches = program.get_matches_mut();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut program).exit());
    // Not `program`: parsing has copied the global options into its commands.
    let audited = Audited::of(&Cli::command(), &matches);
    if matches!(cli.command, Command::Dev(_)) {
        // The console and its background work run in this process.
        quorumail_logging::start(
            "off,quorumail_console=warn,quorumail_desk=warn,quorumail_dev=warn,\
             quorumail_onboarding=warn,quorumail_pages=warn",
        );
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&Failure::Failed(format!("failed to start: {error}"))),
    };
    let result = runtime.block_on(async {
        let (target, command) = (cli.target.clone(), Box::pin(cli.run()));
        let result = match audited {
            Some(audited) => audited.run(&target, command).await,
            None => command.await,
        };
        quorumail_backup::settle(SETTLE_TIMEOUT).await;
        result
    });
    // A file watcher or a password being hashed is not waited for.
    runtime.shutdown_timeout(Duration::from_secs(1));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => fail(&failure),
    }
}

fn fail(failure: &Failure) -> ExitCode {
    eprintln!("quorumail: {failure}");
    match failure {
        Failure::Usage(_) => ExitCode::from(2),
        Failure::Failed(_) => ExitCode::from(1),
    }
}

impl Cli {
    async fn run(self) -> Result<(), Failure> {
        let (target, format) = (&self.target, self.output);
        match self.command {
            Command::Status(args) => status::run(target, format, &args).await,
            Command::Diagnose(args) => diagnose::run(target, format, &args).await,
            Command::Deliverability(args) => Box::pin(deliverability::run(target, format, &args)).await,
            Command::Approval(command) => approval::run(target, format, &command).await,
            Command::Probe(args) => probe::run(target, format, &args).await,
            Command::Drill(args) => Box::pin(drill::run(target, format, &args)).await,
            Command::Report(args) => report::run(target, format, &args).await,
            Command::Queue(command) => queue::run(target, format, &command).await,
            Command::Policy(command) => policy::run(target, format, command).await,
            Command::Search(args) => Box::pin(recall::search(target, format, &args)).await,
            Command::Recall(args) => Box::pin(recall::run(target, format, &args)).await,
            Command::Trace(args) => trace::run(target, format, &args).await,
            Command::Quarantine(command) => quarantine::run(target, format, &command).await,
            Command::Incident(command) => incident::run(target, format, command).await,
            Command::Mailbox(command) => mailbox::run(target, format, &command).await,
            Command::Collection(command) => Box::pin(collection::run(target, format, &command)).await,
            Command::List(ListCommand::Served(command)) => list::run(target, format, &command).await,
            Command::List(ListCommand::Create(args)) => create::list(target, format, &args),
            Command::Domain(command) => domain::run(target, format, &command).await,
            Command::SearchIndex(command) => search_index::run(target, format, &command).await,
            Command::Removal(command) => removal::run(target, format, &command).await,
            Command::Migration(command) => Box::pin(migrations::run(target, format, &command)).await,
            Command::Directory(command) => directory::run(target, format, &command).await,
            Command::Audit(args) => audit::run(target, format, &args).await,
            Command::Backup(command) => backup::run(target, format, &command).await,
            Command::Restore(args) => restore::run(target, format, &args).await,
            Command::Verify(args) => verify::run(target, format, &args).await,
            Command::Standby(command) => standby::run(target, format, &command).await,
            Command::Node(command) => node::run(target, format, &command).await,
            Command::Partition(command) => partition::run(target, format, &command).await,
            Command::Ticket(command) => ticket::run(target, format, command).await,
            Command::Volume(command) => volume::run(command).await,
            Command::Check(args) => check::run(target, format, &args).await,
            Command::Plan(args) => Box::pin(plan::run(target, format, &args)).await,
            Command::SupportBundle(args) => Box::pin(support_bundle::run(target, format, &args)).await,
            Command::Dev(args) => Ok(Box::pin(args.run()).await?),
            Command::Init(args) => init::run(target, format, &args),
            Command::Completion { shell } => help::print_completion(shell),
        }
    }
}

impl From<DevArgs> for quorumail_dev::Options {
    fn from(args: DevArgs) -> Self {
        Self {
            nodes: args.nodes,
            data: args.data,
            files: args.files,
            base_port: args.base_port,
            restart: !args.no_restart,
            mailnode: args.mailnode,
            logs: args.logs,
            dns_servers: args.dns_servers,
            private_mta_sts: args.private_mta_sts,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn what_the_documentation_shows_is_understood() {
        for line in [
            "quorumail dev",
            "quorumail domain dns",
            "quorumail --dev d domain dns example.org --zone --wrong",
            "quorumail dev --nodes 3 --data d -f a.yaml -f dir --base-port 100 --no-restart --mailnode /m --dns-server 127.0.0.1:53",
            "quorumail --dev d status",
            "quorumail status -o json --dev d",
            "quorumail -n mail --cluster mail status --partitions",
            "quorumail queue list --class held -o yaml",
            "quorumail queue show ID",
            "quorumail trace --from example.net --to bob@example.org --since 2h --until 1h --limit 5 -o json",
            "quorumail trace --failed --from alice@example.org",
            "quorumail deliverability --since 7d --domain example.org --sender a@example.org --receiver google",
            "quorumail queue hold --sender=-a@example.org",
            "quorumail mailbox secure -- -a@example.org",
            "quorumail --dev d probe",
            "quorumail -n mail drill --yes -o json",
            "quorumail trace bob@example.org --since 2h --failed",
            "quorumail domain list example.org --zone --wrong",
            "quorumail -n mail support-bundle --file b.zip --operator-namespace ops --log-lines 500 --timeout 30s",
            "quorumail report --since 30d --prometheus http://127.0.0.1:9090 --html",
            "quorumail -n mail --cluster mail report --prometheus http://127.0.0.1:9090 -o json",
            "quorumail -n mail probe example.org --within 10 -o json",
            "quorumail queue retry ID ID2",
            "quorumail queue delete --all --class bad",
            "quorumail mailbox usage",
            "quorumail mailbox usage alice@example.org",
            "quorumail mailbox passwd alice@example.org",
            "quorumail mailbox suspend alice@example.org --undo",
            "quorumail mailbox import a@example.org --from-imap imap.old.example --user a --password-file p --dry-run",
            "quorumail mailbox import a@example.org --from-mbox Archive.mbox --under Old",
            "quorumail mailbox export a@example.org --to-mbox sent.mbox --folder Sent",
            "quorumail mailbox export a@example.org --to-imap imap.new.example --user a --password-file p --dry-run",
            "quorumail mailbox export a@example.org --to-imap h:1143 --security none --token-file t --under Old --folder Sent",
            "quorumail mailbox move a@example.org --to 7 --no-wait",
            "quorumail mailbox move a@example.org --cancel",
            "quorumail mailbox moves -o yaml",
            "quorumail partition list",
            "quorumail --admin a:9443 --tls-dir pki partition grow 32",
            "quorumail partition rebalance --by load --tolerance 5 --max-moves 10 --yes",
            "quorumail list status",
            "quorumail list members announce@example.org -o json",
            "quorumail list held announce@example.org",
            "quorumail list show announce@example.org ID",
            "quorumail list approve announce@example.org ID bob@example.net",
            "quorumail list refuse announce@example.org ID",
            "quorumail list resume announce@example.org bob@example.net",
            "quorumail list remove announce@example.org bob@example.net",
            "quorumail audit --actor alice --action login --target bob --since 2h --limit 5 --csv",
            "quorumail backup key new",
            "quorumail backup key add --from file:///b --key-file k other",
            "quorumail backup key add --from file:///data/backups --key-file /dev/stdin",
            "quorumail --dev d backup now --to s3://mail/a --key-file k --endpoint https://s3:7070 --path-style --ca-file ca.pem",
            "quorumail backup list --from s3://mail/a --key-file k -o json",
            "quorumail backup show 20261125T174800Z-abc123 --from file:///b --key-file k",
            "quorumail -n other backup show 20261125T174800Z-abc123 --resources --with-secrets --from s3://mail/a -o json",
            "quorumail backup show 20261125T174800Z-abc123 --resources --only team-a --only team-b --from file:///b",
            "quorumail backup verify --depth sample --percent 5 --from file:///b --key-file k",
            "quorumail backup prune --keep-last 3 --keep-daily 7 --time-zone Europe/Berlin --dry-run --from file:///b",
            "quorumail backup prune --keep-archive 30d --from file:///b",
            "quorumail backup delete 20261125T174800Z-abc123 20261126T174800Z-abc123 --force --from file:///b",
            "quorumail --dev d restore --from file:///b --key-file k --all --verify",
            "quorumail --dev d restore --from file:///b --mailbox alice@example.org --until 2026-11-25T17:48:00Z",
            "quorumail --dev d restore --from file:///b --mailbox alice@example.org --folder INBOX --into bob@example.org",
            "quorumail --dev d restore --from file:///b --mailbox alice@example.org --in-place",
            "quorumail restore --from file:///b --all --to-maildir dir",
            "quorumail restore --from file:///b --mailbox alice@example.org --folder Sent --to-mbox sent.mbox",
            "quorumail node drain 1 --timeout 20",
            "quorumail node recover --gone 1,2 --without-repository --yes",
            "quorumail ticket list --state closed --owner none --priority high --search printer -o json",
            "quorumail ticket reply 12 -m text --attach a.pdf --attach b.pdf --minutes 5",
            "quorumail ticket set 12 --owner alice@example.org --tier Premium",
            "quorumail volume serve --directory /data --listen 0.0.0.0:9000 --credentials c --tls t",
            "quorumail --admin 127.0.0.1:9443 --tls-dir t status",
        ] {
            if let Err(error) = Cli::try_parse_from(line.split(' ')) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn an_obvious_guess_runs_the_command_that_was_meant() {
        let parse = |line: &str| {
            format!("{:?}", Cli::try_parse_from(format!("quorumail {line}").split(' ')).unwrap())
        };
        for (guess, meant) in [
            ("mailbox list", "mailbox usage"),
            ("mailbox list a@example.org -o json", "mailbox usage a@example.org -o json"),
            ("mailbox password a@example.org", "mailbox passwd a@example.org"),
            ("list list", "list status"),
            ("list reject a@example.org ID", "list refuse a@example.org ID"),
            ("mailbox describe a@example.org", "mailbox show a@example.org"),
            ("mailbox add a@example.org", "mailbox create a@example.org"),
            ("backup now --to /backups", "backup now --to file:///backups"),
            ("directory list", "directory plan"),
            ("migration list", "migration status"),
            ("backup create --to file:///b", "backup now --to file:///b"),
        ] {
            assert_eq!(parse(guess), parse(meant));
        }
    }

    #[test]
    fn wrong_usage_is_refused() {
        for line in [
            "quorumail",
            "quorumail fly",
            "quorumail dev --nodes 0",
            "quorumail dev --nodes 33",
            "quorumail queue retry",
            "quorumail trace --id ID --to bob@example.org",
            "quorumail trace alice@example.org --to bob@example.org",
            "quorumail completion cmd",
            "quorumail backup now --to backups",
            "quorumail queue retry ID --all",
            "quorumail list approve announce@example.org",
            "quorumail ticket set 12",
            "quorumail mailbox move a@example.org --to 0",
            "quorumail partition rebalance --dry-run --yes",
            "quorumail mailbox export a@example.org",
            "quorumail mailbox export a@example.org --to-mbox m --to-imap h --password-file p",
            "quorumail mailbox export a@example.org --to-mbox m --under Old",
            "quorumail mailbox export a@example.org --to-maildir d --dry-run",
            "quorumail mailbox import a@example.org --from-mbox m --user a",
            "quorumail --admin 127.0.0.1:9443 status",
            "quorumail volume serve --directory /data --credentials c",
            "quorumail backup now --to ftp://b",
            "quorumail backup now --to file:///b --deadline 0",
            "quorumail backup show 20261125T174800Z-abc123 --with-secrets --from file:///b",
            "quorumail backup show 20261125T174800Z-abc123 --only team-a --from file:///b",
            "quorumail restore --from file:///b",
            "quorumail restore --from file:///b --all --mailbox alice@example.org",
            "quorumail restore --from file:///b --all --in-place",
            "quorumail restore --from file:///b --folder INBOX --all",
            "quorumail restore --from file:///b --mailbox a@example.org --in-place --prefix p",
            "quorumail restore --from file:///b --all --to-maildir d --to-mbox f",
            "quorumail --dev d --admin 127.0.0.1:9443 --tls-dir t status",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
