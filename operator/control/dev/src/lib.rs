//! `quorumail dev`: the whole mail service on one machine, without Kubernetes.
//!
//! Real mailnode processes ([`nodes`]) at addresses of the loopback interface ([`layout`]), and the resources that
//! `kubectl apply` would take ([`resources`], [`check`]), applied by the operator's reconcile round ([`apply`]) whenever
//! their files change. What it makes is kept in one directory ([`state`]).

/// Like `eprintln!`, which panics once the terminal has been closed.
macro_rules! tell {
    ($($text:tt)*) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stderr(), format_args!("{}\n", format_args!($($text)*)));
    }};
}

pub mod apply;
mod approvers;
pub mod archive;
pub mod check;
pub mod cluster_uid;
mod compat;
mod content_filters;
pub mod desk;
mod echo;
pub mod fleet;
mod growth;
mod holders;
mod host;
mod inherit;
pub mod layout;
pub mod level_hold;
pub mod nodes;
mod normalize;
mod office;
pub mod onboarding;
pub mod overlay;
mod policies;
pub mod process;
mod production;
mod relays;
mod removals;
mod repositories;
pub mod resources;
mod reverse_dns;
mod sample;
pub mod scale;
mod secrets;
mod sso;
mod standby;
pub mod state;
mod tenants;
pub mod unmanaged;
mod verbosity;
mod welcome;
pub mod yaml;

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use notify::{Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher as _};
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_core::{
    directory::FingerprintKey,
    mailnode_config::{
        AuthenticationConfig, InternalTls, Listen, MailnodeConfig, Peer, PublicTls, SmtpConfig, TlsFiles,
    },
    secret_keys::{CA_KEY, CERT_KEY, KEY_KEY},
    tuning_config::{LimitsConfig, RateConfig},
};
use quorumail_crds::{MailCluster, MailClusterSpec, extension::Extended};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use self::{
    apply::{Applier, ApplyError},
    desk::Console,
    fleet::Fleet,
    layout::{LayoutError, Place},
    nodes::{Node, say, stopped},
    resources::Manifests,
    standby::Takeover,
    state::{Cluster, State, StateError},
    verbosity::progress,
    welcome::shell_word,
};
pub use self::{office::SampleBackup, standby::SourceResolver};

/// How often the mailnodes are compared with the files although no file changed.
const RESYNC: Duration = Duration::from_secs(30);
/// Pause before resources that were not taken are sent again.
const RETRY: Duration = Duration::from_secs(1);
/// Editors write a file in several steps; only the last one counts.
const SETTLE: Duration = Duration::from_millis(150);
/// How long nodes may take to show what was applied, before `ready` is said without it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// Replicas of each partition, where there are so many nodes.
const REPLICAS: u32 = 3;
/// Greets mail clients where no MailCluster names another.
const HOSTNAME: &str = "localhost";

/// What is asked on the command line.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of nodes; `None`: as the MailCluster says, or three.
    pub nodes: Option<u64>,
    /// Where to keep everything; `None`: in a temporary directory.
    pub data: Option<PathBuf>,
    /// Files and directories with resources; if there are none, those of the last run in `data`.
    pub files: Vec<PathBuf>,
    /// Added to every port.
    pub base_port: u16,
    /// Whether nodes that end are started again.
    pub restart: bool,
    /// The mailnode program; `None`: the one beside this program, or else in `PATH`.
    pub mailnode: Option<PathBuf>,
    /// Whether the nodes' logs go to standard error instead of files.
    pub logs: bool,
    /// Asked instead of the name servers of the machine.
    pub dns_servers: Vec<SocketAddr>,
    /// Whether MTA-STS policies are also fetched from loopback and private addresses.
    pub private_mta_sts: bool,
}

/// The optional parts of a run.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Extras {
    /// As [`run_with_welcome`].
    pub welcome: bool,
    /// As [`run_sample`].
    pub sample: bool,
    /// Required to create a cluster with `spec.standby` or `spec.recovery`.
    pub resolver: Option<SourceResolver>,
    /// Without it, the sample office has no backup.
    pub sample_backup: Option<SampleBackup>,
}

/// Why it ended.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// Asked for something that cannot be.
    #[error("{0}")]
    Usage(String),
    /// Addresses and ports.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The directory.
    #[error(transparent)]
    State(#[from] StateError),
    /// The admin services cannot be called.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// A node cannot be run.
    #[error("failed to run a mailnode: {0}")]
    Node(#[source] io::Error),
    /// Signals cannot be received.
    #[error("failed to listen for signals: {0}")]
    Signals(#[source] io::Error),
}

/// Runs until SIGTERM or SIGINT, or until its terminal is closed.
pub async fn run(options: Options) -> Result<(), DevError> {
    run_with(options, Extras::default()).await
}

/// As [`run`]; once the nodes are ready, also sends a welcome message and prints how to log in and read it.
pub async fn run_with_welcome(options: Options) -> Result<(), DevError> {
    run_with(options, Extras { welcome: true, ..Extras::default() }).await
}

/// As [`run_with_welcome`], with the built-in sample added to the files. A terminal gets only a summary.
pub async fn run_sample(options: Options) -> Result<(), DevError> {
    run_with(options, Extras { sample: true, ..Extras::default() }).await
}

/// As [`run`], with any of the optional parts.
pub async fn run_with(mut options: Options, extras: Extras) -> Result<(), DevError> {
    if !extras.sample {
        return start(options, None, extras).await;
    }
    let state = State::open(options.data.as_deref())?;
    let file = sample::install(state.path(), !options.files.is_empty())?;
    verbosity::be_brief_on_a_terminal();
    progress(&format!("running the sample in {}; changes to it are applied automatically", file.display()));
    options.files.push(file);
    start(options, Some(state), Extras { welcome: true, ..extras }).await
}

/// `state` is the state directory, if it is open already.
async fn start(mut options: Options, state: Option<State>, extras: Extras) -> Result<(), DevError> {
    let stop = stop_on_signals().map_err(DevError::Signals)?;
    let program = find_mailnode(options.mailnode.as_deref())?;
    let resources = Arc::new(initial_resources(&mut options)?);
    let spec = the_cluster(&resources)?;
    if spec.is_some_and(Extended::is_hibernating) {
        tell!(
            "spec.hibernate is ignored; to stop the nodes and keep the mail, use --data DIR and end this program"
        );
    }
    let state = state.map_or_else(|| State::open(options.data.as_deref()), Ok)?;
    let nodes = options.nodes.or(spec.map(|c| u64::from(c.spec.nodes)));
    nodes.map_or(Ok(()), scale::check_nodes)?;
    let mut cluster = state.shape(nodes, spec.map(|c| c.spec.partitions))?;
    let takeover = Takeover::open(&state, &resources, extras.resolver).await?;
    cluster.partitions = takeover.as_ref().map_or(cluster.partitions, |takeover| takeover.initial_partitions);
    let places = layout::lay_out(cluster.shape.running, options.base_port, 0)?;
    cluster.move_to(places.iter().map(|place| place.endpoints().admin).collect());
    state.save_cluster(&cluster)?;
    let certificates = state.certificates(&public_names(spec, &places), Timestamp::now())?;
    let nodes = prepare(&options, &state, &cluster, &places, spec, &resources, &program)?;
    let repository_problems = repositories::mount(&state, cluster.shape.running, &resources)?;
    if let Some(takeover) = &takeover {
        takeover.save(&state, cluster.shape.running)?;
    }

    reverse_dns::check(spec, &resources, &options.dns_servers);
    overlay::save_sources(state.path(), &options.files)?;
    let console = Console::new(state.path(), &options, &resources)?;

    let keep = if state.is_temporary() { "; it is removed on exit, use --data DIR to keep it" } else { "" };
    let dir = state.path().display();
    progress(&format!("state and logs are in {dir}{keep}"));
    progress(&format!("check with: {} --dev {} status", own_command(), shell_word(&dir.to_string())));

    let client = |addresses: &[String]| {
        AdminClient::new(addresses, &certificates.authority.cert, &certificates.operator)
    };
    let key = FingerprintKey::derive(&certificates.authority.key);
    let named = spec.and_then(|cluster| cluster.spec.hostname.clone());
    let applier = Applier::new(client(&cluster.admin)?, key, state.path(), named)
        .with_dns_servers(options.dns_servers.clone());
    let every_node = cluster
        .admin
        .iter()
        .map(|address| client(std::slice::from_ref(address)))
        .collect::<Result<Vec<_>, _>>()?;
    // A change that the last run did not finish goes on.
    let scaling = cluster.shape.running != cluster.shape.staying;
    let complete_partitions = cluster.grown_partitions.is_none().then_some(cluster.partitions);
    let told = BTreeSet::new();
    let mut service = Service {
        options,
        resources,
        extras,
        takeover,
        repository_problems,
        program,
        state,
        cluster,
        scaling,
        scale_problem: None,
        complete_partitions,
        growing: false,
        growth_message: None,
        applier,
        told,
        every_node,
        console,
        echo: None,
        sample_backup: JoinSet::new(),
    };
    service.run(nodes, stop).await
}

/// Reads the files at the start. If `options` names none, it gets those of the last run.
fn initial_resources(options: &mut Options) -> Result<Manifests, DevError> {
    for file in &options.files {
        if !file.exists() {
            return Err(DevError::Usage(format!("{} does not exist", file.display())));
        }
    }
    if let Some(dir) = options.data.as_deref().filter(|_| options.files.is_empty()) {
        options.files = resumed_files(dir)?;
    }
    let resources = Manifests::load(&options.files);
    // An unknown number of accounts would be missing at `ready`, or mail would pass the relay and the filters by.
    if resources.has_unreadable_file || resources.has_invalid_cluster {
        return Err(DevError::Usage(resources.problems.join("\n")));
    }
    Ok(resources)
}

/// The files of the last run in this state directory. Without them, a run would remove their accounts.
fn resumed_files(dir: &Path) -> Result<Vec<PathBuf>, DevError> {
    let files = overlay::sources(dir)?.unwrap_or_default();
    for file in &files {
        if !file.exists() {
            let text =
                format!("the last run used {}, which does not exist; name the files with -f", file.display());
            return Err(DevError::Usage(text));
        }
        tell!("resuming with {}; use -f for other files", file.display());
    }
    Ok(files)
}

/// The shell word with which the user runs this program, which may not be in their `PATH`.
fn own_command() -> String {
    let invoked = std::env::args_os().next().map(PathBuf::from).filter(|path| path.ends_with("quorumail"));
    invoked.map_or_else(|| "quorumail".to_owned(), |path| shell_word(&path.display().to_string()))
}

/// When to look at the files again although none has changed.
#[derive(PartialEq, Eq)]
enum After {
    /// All is as asked.
    Resync,
    /// The nodes or the partitions are being changed.
    Scaling,
    /// The mailnodes did not take something.
    Retry,
}

/// The part that runs.
struct Service {
    /// Before `state`, so that its tasks end before a temporary directory is removed.
    console: Console,
    options: Options,
    /// The last reading of the files.
    resources: Arc<Manifests>,
    extras: Extras,
    /// Present if the cluster started as a standby or a recovery.
    takeover: Option<Takeover>,
    repository_problems: Vec<String>,
    program: PathBuf,
    state: State,
    cluster: Cluster,
    /// Whether a change of the nodes has been begun and not been told as done.
    scaling: bool,
    /// Why the nodes could not be changed, as it was told last.
    scale_problem: Option<String>,
    /// The number of partitions, if the cluster is known not to be growing.
    complete_partitions: Option<u32>,
    /// Whether a growth has been reported, but not yet its end.
    growing: bool,
    /// What was printed last about the partitions.
    growth_message: Option<String>,
    applier: Applier,
    /// Problems that were told already.
    told: BTreeSet<String>,
    every_node: Vec<AdminClient>,
    /// Present once the cluster is ready.
    echo: Option<echo::EchoTask>,
    /// The backup of a new sample office.
    sample_backup: JoinSet<()>,
}

impl Service {
    async fn run(&mut self, nodes: Vec<Node>, mut stop: watch::Receiver<bool>) -> Result<(), DevError> {
        let (is_ready, ready) = watch::channel(false);
        let (failed, mut failure) = mpsc::channel(1);
        let mut fleet = Fleet::new(failed, ready);
        nodes.into_iter().for_each(|node| fleet.start(node));
        let result = tokio::select! {
            () = stopped(&mut stop) => Ok(()),
            Some(error) = failure.recv() => Err(error),
            () = self.serve(&mut fleet, is_ready) => Ok(()),
        };
        self.echo = None;
        self.sample_backup.shutdown().await;
        self.console.stop().await;
        fleet.stop(|_| true).await;
        result.map_err(DevError::Node)
    }

    /// Applies what the files say, now and whenever they change. Does not end by itself.
    async fn serve(&mut self, fleet: &mut Fleet, is_ready: watch::Sender<bool>) {
        let (tell, mut changed) = mpsc::channel(1);
        let _watcher = watch_files(&self.options.files, self.state.path(), tell);
        self.wait_for_takeover(&mut changed, &is_ready).await;
        let staying = self.cluster.shape.staying;
        for node in fleet.nodes().filter(|node| node.place.node < staying) {
            node.wait_until_ready().await;
        }
        self.wait_for_level().await;
        while self.apply_once(fleet).await == After::Retry {
            sleep(RETRY).await;
        }
        let resources = self.load();
        if !self.accounts_are_paused() {
            self.wait_until_seen(&resources).await;
        }
        // All receivers gone means that all nodes have ended, which is told elsewhere.
        let _ = is_ready.send(true);
        self.console.start_work();
        if !resources.problems.is_empty() {
            tell!("warning: the objects with the errors above are not applied until you correct them");
        }
        say("ready");
        let first = fleet.nodes().next().map(|node| node.place);
        if let Some(place) = first.filter(|_| self.extras.welcome) {
            self.welcome(&resources, place).await;
        }
        verbosity::end_start();
        self.echo = Some(echo::EchoTask::default());
        self.follow_echo(&resources);
        drop(resources);
        let mut next = Instant::now() + RETRY;
        loop {
            tokio::select! {
                Some(()) = changed.recv() => {
                    sleep(SETTLE).await;
                    // What came meanwhile is seen by the reading that follows.
                    let _ = changed.try_recv();
                }
                () = self.console.dns_checked() => {}
                () = self.applier.reconciler.gatekeeper.changed() => {}
                () = sleep_until(next) => {}
            }
            let pause = match self.apply_once(fleet).await {
                After::Resync => RESYNC,
                After::Scaling | After::Retry => RETRY,
            };
            self.console.start_work();
            next = Instant::now() + pause;
        }
    }

    /// Sends the welcome message, fills a new sample office, and says how to log in.
    async fn welcome(&mut self, resources: &Manifests, place: Place) {
        let (dir, desks) = (self.state.path(), self.console.desks().await);
        let sent = welcome::send(resources, &desks, place, dir).await;
        let new_office = self.every_node.first().filter(|_| self.extras.sample && office::is_planned(dir));
        if let Some(admin) = new_office
            && let Err(reason) = office::fill(resources, admin, place, dir).await
        {
            tell!("failed to fill the sample office: {reason}");
        }
        // In the background, because it takes longest and neither the user nor the files need wait for it.
        if let Some(take) = self.extras.sample_backup.filter(|_| new_office.is_some()) {
            self.sample_backup.spawn(office::back_up(take, dir.to_owned(), self.cluster.admin.clone()));
        }
        match sent {
            Ok(sent) if verbosity::is_brief() => {
                let has_backup = !self.sample_backup.is_empty() || office::backup_paths(dir).1.exists();
                tell!("{}", sent.summary(desks.first(), place, &self.state, has_backup));
            }
            Ok(sent) => tell!("{}", sent.instructions(resources, desks.first(), place, dir)),
            Err(reason) => {
                tell!(
                    "failed to send the welcome message: {reason}; state and logs are in {}",
                    dir.display()
                );
            }
        }
    }

    /// Reads the files, with the changes that the console made.
    fn load(&self) -> Arc<Manifests> {
        overlay::load(&self.options.files, self.state.path(), Arc::clone(&self.resources))
    }

    fn mount(&mut self, resources: &Manifests) {
        let mounted = repositories::mount(&self.state, self.cluster.shape.running, resources);
        self.repository_problems = mounted.unwrap_or_else(|error| vec![error.to_string()]);
    }

    /// Brings accounts and nodes on; answers when to look again.
    async fn apply_once(&mut self, fleet: &mut Fleet) -> After {
        let (files, dir) = (self.options.files.clone(), self.state.path().to_owned());
        let last = Arc::clone(&self.resources);
        let Ok(resources) = tokio::task::spawn_blocking(move || overlay::load(&files, &dir, last)).await
        else {
            return After::Retry;
        };
        self.resources = Arc::clone(&resources);
        self.mount(&resources);
        if let Err(error) = self.hold_level(&resources).await {
            tell!("cannot apply spec.update.keepRollback: {error}");
        }
        if !self.apply_accounts(&resources).await {
            return After::Retry;
        }
        self.follow_echo(&resources);
        if let Err(error) = self.follow_uid().await {
            tell!("failed to record the cluster UID: {error}");
        }
        let wanted = self.wanted_nodes(&resources);
        let is_scaled = self.scale(wanted, &resources, fleet).await;
        match self.grow(&resources).await && is_scaled {
            true => After::Resync,
            false => After::Scaling,
        }
    }

    fn follow_echo(&mut self, resources: &Manifests) {
        let cluster = the_cluster(resources).ok().flatten();
        if let Some(task) = &mut self.echo {
            task.follow(cluster.and_then(|cluster| cluster.spec_extension.echo_probe()), self.state.path());
        }
    }

    /// Answers whether the mailnodes took all that is right.
    async fn apply_accounts(&mut self, resources: &Arc<Manifests>) -> bool {
        self.console.incident_problems = desk::incidents::apply(self.state.path(), resources).await;
        // Without quorum, applying takes long and fails; the desks see the files at once.
        self.console.publish(resources, &self.applier.memory.observations, &self.cluster.admin, false);
        self.applier.memory.desks = self.console.desks().await;
        let applied = match self.review_pause(resources).await {
            Ok(None) => self.applier.apply_manifests(resources).await,
            Ok(Some(reason)) => {
                self.tell(resources.problems.iter().cloned().chain([reason]).collect());
                return true;
            }
            Err(error) => Err(error),
        };
        match applied {
            Ok(outcome) => {
                self.console.publish(resources, &self.applier.memory.observations, &self.cluster.admin, true);
                for (address, password) in outcome.new_passwords {
                    let file = state::CREDENTIALS;
                    progress(&format!("generated password for {address}: {password} (saved in {file})"));
                }
                match outcome.changes {
                    0 => {}
                    1 => progress("applied 1 change"),
                    many => progress(&format!("applied {many} changes")),
                }
                self.tell(outcome.problems);
                true
            }
            Err(error) => {
                let mut problems = resources.problems.clone();
                problems.push(error.to_string());
                self.tell(problems);
                matches!(error, ApplyError::State(_) | ApplyError::Hash(_))
            }
        }
    }

    /// Tells each problem once for as long as it lasts.
    fn tell(&mut self, problems: Vec<String>) {
        let others = self.console.problems.iter().chain(&self.repository_problems).cloned();
        let problems: BTreeSet<String> = problems.into_iter().chain(others).collect();
        problems.difference(&self.told).for_each(|problem| tell!("{problem}"));
        self.told = problems;
    }

    /// Waits until each node by itself knows the accounts: a log-in may go to any of them.
    async fn wait_until_seen(&self, resources: &Manifests) {
        let seen = async {
            for (node, client) in self.every_node.iter().enumerate() {
                let data = self.state.path().join(format!("node-{node}/data"));
                while !state::is_refused(&data)
                    && !matches!(self.applier.is_applied_at(client, resources).await, Ok(true))
                {
                    sleep(Duration::from_millis(50)).await;
                }
            }
        };
        if timeout(APPLY_TIMEOUT, seen).await.is_err() {
            tell!("not every node has the accounts yet; continuing");
        }
    }
}

fn stop_on_signals() -> io::Result<watch::Receiver<bool>> {
    let (tell, stop) = watch::channel(false);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // A handler would undo `nohup`, under which standard error is no terminal.
    let mut hangup = io::stderr().is_terminal().then(|| signal(SignalKind::hangup())).transpose()?;
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => tell!("stopping"),
            _ = interrupt.recv() => tell!("stopping"),
            Some(()) = async { hangup.as_mut()?.recv().await } => {}
        }
        // The receiver is gone when all has ended already.
        let _ = tell.send(true);
        // Keeps the value there for those who look later.
        tell.closed().await;
    });
    Ok(stop)
}

/// The program `mailnode`: the `given` one, that beside this program, or that in the PATH.
pub fn find_mailnode(given: Option<&Path>) -> Result<PathBuf, DevError> {
    let beside = || Some(std::env::current_exe().ok()?.canonicalize().ok()?.parent()?.join("mailnode"));
    let installed = || {
        let path = std::env::var_os("PATH").unwrap_or_default();
        // A relative or empty entry would run a program from the working directory.
        let in_path =
            std::env::split_paths(&path).filter(|dir| dir.is_absolute()).map(|dir| dir.join("mailnode"));
        beside().into_iter().chain(in_path).find(|program| program.is_file())
    };
    let program = given
        .map(Path::to_owned)
        .or_else(installed)
        .or_else(beside)
        .unwrap_or_else(|| PathBuf::from("mailnode"));
    program.canonicalize().map_err(|error| {
        let hint = "build or install the package quorumail-server, or use --mailnode PATH";
        DevError::Usage(format!("no mailnode binary at {}: {error}; {hint}", program.display()))
    })
}

/// The MailCluster, of which there may be one.
fn the_cluster(resources: &Manifests) -> Result<Option<&Extended<MailCluster>>, DevError> {
    match resources.clusters.as_slice() {
        [] => Ok(None),
        [one] => Ok(Some(one)),
        [one, other, ..] => {
            let (one, other) = (resources.origin(one), resources.origin(other));
            Err(DevError::Usage(format!("quorumail dev runs one MailCluster, but found {one} and {other}")))
        }
    }
}

fn hostname(cluster: Option<&Extended<MailCluster>>) -> String {
    cluster.and_then(|cluster| cluster.spec.hostname.clone()).unwrap_or_else(|| HOSTNAME.to_owned())
}

/// What the certificate for mail clients is good for.
fn public_names(cluster: Option<&Extended<MailCluster>>, places: &[Place]) -> Vec<String> {
    let mut names = vec![hostname(cluster), HOSTNAME.to_owned()];
    names.extend(places.iter().map(|place| place.host.to_string()));
    names.dedup();
    names
}

/// Writes the configurations.
fn prepare(
    options: &Options,
    state: &State,
    cluster: &Cluster,
    places: &[Place],
    spec: Option<&Extended<MailCluster>>,
    resources: &Manifests,
    program: &Path,
) -> Result<Vec<Node>, DevError> {
    secrets::check_mounted(spec, resources).map_err(|found| DevError::Usage(found.to_string()))?;
    let smtp = smtp(state, spec, resources, options)?;
    let filters = content_filters::config(state, spec, resources)?;
    let sso = sso::config(state, spec, resources)?;
    let file = |role: &str, name: &str| state.pki_dir(role).join(name).display().to_string();
    let peers: Vec<Peer> = places
        .iter()
        .map(|place| {
            let endpoints = place.endpoints();
            Peer {
                node: place.node,
                address: endpoints.peer,
                admin: endpoints.admin,
                zone: String::new(),
                leaving: cluster.shape.is_leaving(place.node),
            }
        })
        .collect();
    let deleted_mail = spec.and_then(|cluster| cluster.spec.deleted_mail.as_ref()).map(Into::into);
    // The nodes serve POP3 on loopback anyway. The key adds it to autoconfiguration, as on Kubernetes.
    let pop3s = quorumail_crds::mailcluster::PublicPort::Pop3s;
    let pop3 = spec.is_some_and(|cluster| cluster.spec.service.enables(pop3s)).then_some(true);
    level_hold::write(state, cluster.shape.running, spec, None)?;
    let mut nodes = Vec::new();
    for place in places {
        let dir = state.node_dir(place.node)?;
        let config = MailnodeConfig {
            cluster: cluster.id.clone(),
            node: Some(place.node),
            hostname: hostname(spec),
            data_dir: dir.join("data").display().to_string(),
            listen: Listen { host: place.host.to_string(), port_offset: place.offset, pop3 },
            peers: peers.clone(),
            generation: cluster.shape.generation,
            founders: (0..cluster.shape.founders).collect(),
            partitions: cluster.partitions,
            replicas: REPLICAS,
            tls: TlsFiles {
                internal: InternalTls {
                    ca: file("node", CA_KEY),
                    cert: file("node", CERT_KEY),
                    key: file("node", KEY_KEY),
                },
                public: PublicTls { cert: file("public", CERT_KEY), key: file("public", KEY_KEY) },
            },
            allow_plaintext_auth_from_loopback: true,
            proxy_protocol: spec.and_then(|cluster| cluster.spec.service.proxy_protocol.clone()),
            smtp: smtp.clone(),
            filters: filters.clone(),
            deleted_mail: deleted_mail.clone(),
            trace: spec.and_then(|cluster| quorumail_core::trace_config::TraceConfig::of(cluster)),
            reports: spec.and_then(|cluster| cluster.spec.reports.clone()),
            sso: sso.clone(),
            welcome: spec.and_then(|cluster| cluster.spec.welcome.clone()),
            limits: spec.and_then(|cluster| LimitsConfig::of(cluster)),
            scrub: spec.and_then(|cluster| RateConfig::scrub(cluster)),
            snapshots: spec.and_then(|cluster| RateConfig::snapshots(cluster)),
            compaction: spec.and_then(|cluster| RateConfig::compaction(cluster)),
        };
        let path = dir.join("mailnode.yaml");
        state::write(&path, config.to_yaml().as_bytes())?;
        let environment = spec.into_iter().flat_map(quorumail_core::mailnode_config::variables);
        let environment: String = environment.map(|(name, value)| format!("{name}={value}\n")).collect();
        state::write(&dir.join(nodes::ENVIRONMENT_FILE), environment.as_bytes())?;
        let log = (!options.logs).then(|| dir.join("mailnode.log"));
        let program = program.to_owned();
        nodes.push(Node { place: *place, program, config: path, log, restart: options.restart });
    }
    Ok(nodes)
}

/// How mail is accepted and sent on, from the MailCluster.
fn smtp(
    state: &State,
    cluster: Option<&Extended<MailCluster>>,
    resources: &Manifests,
    options: &Options,
) -> Result<SmtpConfig, DevError> {
    let dns_servers = &options.dns_servers;
    let default: MailClusterSpec =
        serde_json::from_str("{}").expect("every field of a MailCluster has a default");
    let spec = cluster.map_or(&default, |cluster| &cluster.spec);
    Ok(SmtpConfig {
        max_message_size: spec.smtp.max_message_size.bytes(),
        sending_limits: spec.smtp.sending_limits,
        relay: relays::general(state, cluster, resources)?,
        relays: relays::config(state, cluster, resources)?,
        mta_sts: spec.smtp.mta_sts,
        mta_sts_private_addresses: options.private_mta_sts.then_some(true),
        dane: spec.smtp.dane,
        max_connections_per_destination: spec.smtp.max_connections_per_destination,
        retry: spec.smtp.retry.as_ref().map(Into::into),
        delay_warning: spec.smtp.delay_warning.as_ref().map(ToString::to_string),
        mx_port: None,
        dns_servers: (!dns_servers.is_empty()).then(|| dns_servers.iter().map(ToString::to_string).collect()),
        // A machine like this may have no name servers that answer.
        authentication: AuthenticationConfig::of(spec.smtp.dmarc).filter(|_| !dns_servers.is_empty()),
    })
}

/// Tells when one of the files, the overlay, or the file with the generated passwords may have changed. Without a watcher the
/// resynchronisation still finds it.
fn watch_files(files: &[PathBuf], dir: &Path, tell: mpsc::Sender<()>) -> Option<RecommendedWatcher> {
    let (mut watched, mut single): (BTreeSet<PathBuf>, BTreeSet<PathBuf>) = Default::default();
    let own = [state::CREDENTIALS, overlay::FILE, cluster_uid::FILE].map(|name| dir.join(name));
    for file in files.iter().chain(&own) {
        let file = quorumail_os::watch_event_path(file).unwrap_or_else(|_| file.clone());
        if file.is_dir() {
            watched.insert(file);
        } else if let Some(parent) = file.parent() {
            // Editors rename a new file over the old one, which ends a watch of the file itself.
            watched.insert(parent.to_owned());
            single.insert(file);
        }
    }
    let dirs: Vec<PathBuf> =
        files.iter().filter_map(|f| quorumail_os::watch_event_path(f).ok()).filter(|f| f.is_dir()).collect();
    let concerns = move |path: &PathBuf| {
        single.contains(path)
            || resources::is_resource_file(path)
                && path.parent().is_some_and(|p| dirs.iter().any(|dir| dir == p))
    };
    let handler = move |event: notify::Result<Event>| {
        let relevant = match &event {
            // Our own reading of the files is an event as well.
            Ok(event) => !matches!(event.kind, EventKind::Access(_)) && event.paths.iter().any(&concerns),
            Err(_) => true,
        };
        if relevant {
            // Full means that it has been told already.
            let _ = tell.try_send(());
        }
    };
    let watcher = notify::recommended_watcher(handler).and_then(|mut watcher| {
        watched.iter().try_for_each(|dir| watcher.watch(dir, RecursiveMode::NonRecursive))?;
        Ok(watcher)
    });
    watcher
        .inspect_err(|error| {
            tell!("files cannot be watched ({error}); polling them every {} s", RESYNC.as_secs());
        })
        .ok()
}
