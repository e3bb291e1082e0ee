//! Support desks under `quorumail dev`: the console, the background work and the probes. Nothing runs, and the
//! console's port is not taken, until the files have a SupportDesk or a MailDirectory with SCIM.
//!
//! ```text
//! console/resources.json   the resources with their status, for the CLI
//! console/probes.json      the latest probe result of each domain
//! console/cluster/         documents of the cluster's desk that must be readable without quorum
//! console/tenant-NAME/     the same for a tenant's desk
//! ```

pub(crate) mod incidents;
mod platform;
pub(crate) mod probes;
pub(crate) mod snapshot;

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, Weak},
};

use async_trait::async_trait;
use jiff::Timestamp;
use kube::ResourceExt as _;
use parking_lot::{Mutex, RwLock};
use quorumail_client::{admin::AdminClient, pki::CertifiedPem};
use quorumail_core::secret_keys::{CA_KEY, CERT_KEY, KEY_KEY};
use quorumail_crds::{
    condition::{find, kind},
    maildomain::DnsRecord,
};
use quorumail_desk::{Desk, DeskError, Desks, Scope};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use self::{
    platform::FilePlatform,
    snapshot::{Inputs, Observations, Snapshot},
};
use crate::{DevError, layout, onboarding::Local, resources::Manifests, state};

const DIR: &str = "console";
const SNAPSHOT: &str = "resources.json";
const PROBES: &str = "probes.json";

/// The time of all conditions.
static STARTED: LazyLock<Timestamp> = LazyLock::new(Timestamp::now);

/// The desks in service of the `quorumail dev` whose state directory is `dir`, for another process.
pub fn open(dir: &Path) -> Result<Vec<Desk>, DeskError> {
    let Some(snapshot) = state::read_json(&dir.join(DIR).join(SNAPSHOT))? else { return Ok(Vec::new()) };
    let addresses = state::cluster(dir)?.map(|cluster| cluster.admin).unwrap_or_default();
    let admin = Arc::new(connect(dir, &addresses)?);
    desks(dir, &Arc::new(snapshot), &Weak::new(), &admin, &watch::channel(0).1)
}

pub(crate) fn connect(dir: &Path, addresses: &[String]) -> Result<AdminClient, DeskError> {
    let read = |name| state::read_text(&state::pki_dir(dir, "operator").join(name));
    let identity = CertifiedPem { cert: read(CERT_KEY)?, key: read(KEY_KEY)? };
    Ok(AdminClient::new(addresses, &read(CA_KEY)?, &identity)?)
}

fn desks(
    dir: &Path,
    snapshot: &Arc<Snapshot>,
    files: &Weak<Manifests>,
    admin: &Arc<AdminClient>,
    applied: &watch::Receiver<u64>,
) -> Result<Vec<Desk>, DeskError> {
    let ca_key = state::read_text(&state::pki_dir(dir, "authority").join(KEY_KEY))?;
    let all = Arc::new(snapshot.resources());
    let mut desks = Vec::new();
    for resource in &snapshot.desks {
        let scope = match resource.status.as_ref().and_then(|status| status.scope.as_deref()) {
            None => continue,
            Some("Cluster") => Scope::Cluster,
            Some(_) => Scope::Tenant(resource.namespace().unwrap_or_default()),
        };
        let platform = Arc::new(FilePlatform {
            dir: dir.to_owned(),
            desk: Arc::new(resource.resource.clone()),
            scope: scope.clone(),
            snapshot: snapshot.clone(),
            files: files.clone(),
            resources: all.within(&scope),
            applied: applied.clone(),
        });
        let desk = Desk::from_extended(resource, admin.clone(), scope, platform, &ca_key);
        desks.push(
            desk.with_default_url(&snapshot.url)
                .with_organisation(snapshot.organisation.as_ref())
                .with_staff_renames(&all)
                .with_domains(all.domains.iter().map(|domain| &domain.resource)),
        );
    }
    desks.sort_by_key(|desk| desk.scope != Scope::Cluster);
    Ok(desks)
}

/// What was published last.
struct Current {
    inputs: Inputs,
    snapshot: Arc<Snapshot>,
    desks: Vec<Desk>,
    admin: Arc<AdminClient>,
    /// Those that `admin` connects to.
    addresses: Vec<String>,
}

/// What the tasks share.
struct Shared {
    dir: PathBuf,
    current: RwLock<Option<Arc<Current>>>,
    /// The latest DNS lookups, by domain.
    dns: Mutex<BTreeMap<String, Vec<DnsRecord>>>,
    dns_checked: Notify,
}

#[async_trait]
impl Desks for Shared {
    async fn all(&self) -> Vec<Desk> {
        self.current.read().as_ref().map(|current| current.desks.clone()).unwrap_or_default()
    }
}

/// The console and the work of all desks. They end when it is dropped.
pub(crate) struct Console {
    shared: Arc<Shared>,
    onboarding: Arc<Local>,
    address: SocketAddr,
    dns_servers: Vec<SocketAddr>,
    applied: watch::Sender<u64>,
    tasks: JoinSet<()>,
    is_listening: bool,
    is_working: bool,
    /// Whether the current snapshot is in its file.
    is_saved: bool,
    /// Why desks or the console are out of service.
    pub(crate) problems: Vec<String>,
    /// Why MailIncidents of the files were not applied.
    pub(crate) incident_problems: Vec<String>,
}

impl Console {
    /// Fails if the files have a desk and the console's port is taken.
    pub(crate) fn new(dir: &Path, options: &crate::Options, resources: &Manifests) -> Result<Self, DevError> {
        // The results of an earlier run say nothing about this one.
        let _ = fs::remove_file(dir.join(DIR).join(PROBES));
        let shared = Shared {
            dir: dir.to_owned(),
            current: RwLock::default(),
            dns: Mutex::default(),
            dns_checked: Notify::new(),
        };
        let mut console = Self {
            shared: Arc::new(shared),
            onboarding: Arc::new(Local::new(dir)),
            address: layout::console(options.base_port),
            dns_servers: options.dns_servers.clone(),
            applied: watch::Sender::new(0),
            tasks: JoinSet::new(),
            is_listening: false,
            is_working: false,
            is_saved: false,
            problems: Vec::new(),
            incident_problems: Vec::new(),
        };
        console.tasks.spawn(quorumail_onboarding::migration::run(console.onboarding.clone()));
        console.tasks.spawn(quorumail_onboarding::directory::run(console.onboarding.clone()));
        if !resources.desks.is_empty() {
            console.listen().map_err(DevError::Usage)?;
        }
        Ok(console)
    }

    /// The desks that are in service.
    pub(crate) async fn desks(&self) -> Vec<Desk> {
        self.shared.all().await
    }

    /// Waits until there are new DNS results to publish.
    pub(crate) async fn dns_checked(&self) {
        self.shared.dns_checked.notified().await;
    }

    /// Shows the resources to the desks. `is_applied`: the observations are of these resources.
    pub(crate) fn publish(
        &mut self,
        resources: &Arc<Manifests>,
        observations: &Arc<Observations>,
        addresses: &[String],
        is_applied: bool,
    ) {
        self.problems.clone_from(&self.incident_problems);
        if is_applied {
            self.onboarding.publish(resources, addresses, || connect(&self.shared.dir, addresses).ok());
        }
        if resources.desks.is_empty() {
            if resources.directories.iter().any(|directory| directory.spec.scim.is_some()) {
                let listening = self.listen();
                self.problems.extend(listening.err());
            }
            // A mistake in a file does not take the console away.
            if resources.problems.is_empty() {
                *self.shared.current.write() = None;
                let _ = fs::remove_file(self.shared.dir.join(DIR).join(SNAPSHOT));
            }
            return;
        }
        let published = self.try_publish(resources, observations, addresses);
        self.problems.extend(published.err().map(|error| format!("failed to update the console: {error}")));
        if is_applied {
            self.applied.send_replace(resources.overlay.version);
        }
        let listening = self.listen();
        self.problems.extend(listening.err());
    }

    fn try_publish(
        &mut self,
        resources: &Arc<Manifests>,
        observations: &Arc<Observations>,
        addresses: &[String],
    ) -> Result<(), DeskError> {
        let dir = &self.shared.dir;
        let mut records = state::dns_records(dir)?;
        for (domain, found) in self.shared.dns.lock().iter() {
            for record in records.get_mut(domain).into_iter().flatten() {
                let same =
                    found.iter().find(|found| found.name == record.name && found.value == record.value);
                same.into_iter().for_each(|same| record.clone_from(same));
            }
        }
        let (files, unmanaged) = (Arc::downgrade(resources), crate::unmanaged::read(dir)?);
        let inputs = Inputs { files, observations: Arc::clone(observations), records, unmanaged };
        let before = self.shared.current.read().clone();
        let unchanged =
            before.as_ref().filter(|before| before.inputs == inputs).map(|before| before.snapshot.clone());
        let (file, is_new) = (dir.join(DIR).join(SNAPSHOT), unchanged.is_none());
        let snapshot = unchanged.unwrap_or_else(|| {
            Arc::new(Snapshot::new(resources, &inputs, format!("https://{}", self.address)))
        });
        for desk in &snapshot.desks {
            let conditions = desk.status.as_ref().map_or(&[][..], |status| &status.conditions);
            let is_out = desk.status.as_ref().is_some_and(|status| status.scope.is_none());
            let problem = find(conditions, if is_out { kind::READY } else { kind::DEGRADED });
            self.problems
                .extend(problem.map(|found| format!("{}: {}", resources.origin(&**desk), found.message)));
        }
        let admin = match before.filter(|before| before.addresses == addresses) {
            Some(before) => before.admin.clone(),
            None => Arc::new(connect(dir, addresses)?),
        };
        let desks = desks(dir, &snapshot, &inputs.files, &admin, &self.applied.subscribe())?;
        let current =
            Current { inputs, snapshot: snapshot.clone(), desks, admin, addresses: addresses.to_vec() };
        *self.shared.current.write() = Some(Arc::new(current));
        self.is_saved &= !is_new;
        if !self.is_saved {
            let text = serde_json::to_string(&*snapshot).expect("resources are serializable");
            state::make_dir(&dir.join(DIR))?;
            state::write(&file, text.as_bytes())?;
            self.is_saved = true;
        }
        Ok(())
    }

    /// Starts the background work, if there is a desk and it does not run yet. Call it once the nodes are ready.
    pub(crate) fn start_work(&mut self) {
        if self.is_working || self.shared.current.read().is_none() {
            return;
        }
        self.is_working = true;
        self.tasks.spawn(quorumail_desk::worker::run(self.shared.clone()));
        self.tasks.spawn(probes::probe_domains(self.shared.clone()));
        // As for tenants' proofs: a machine like this may have no name servers that answer.
        if !self.dns_servers.is_empty() {
            self.tasks.spawn(probes::check_dns(self.shared.clone(), self.dns_servers.clone()));
        }
    }

    /// Ends the console and the background work. Their calls would otherwise delay the shutdown of the nodes.
    pub(crate) async fn stop(&mut self) {
        self.tasks.shutdown().await;
        self.onboarding.stop_jobs();
    }

    fn listen(&mut self) -> Result<(), String> {
        if self.is_listening {
            return Ok(());
        }
        let tls = tls(&self.shared.dir)
            .map_err(|error| format!("failed to set up TLS for the console: {error}"))?;
        let listener = quorumail_listener::bind(self.address).map_err(|error| {
            format!(
                "failed to listen on {} for the console: {error}; stop the process that uses it, or move all ports \
                 with --base-port",
                self.address
            )
        })?;
        let (desks, settings) = (self.shared.clone(), quorumail_console::Settings::default());
        let host = self.onboarding.clone();
        self.tasks.spawn(async move {
            let stop = CancellationToken::new();
            if let Err(error) = quorumail_console::serve_with_scim(
                listener,
                Some(Arc::new(tls)),
                desks,
                Some(host),
                settings,
                stop,
            )
            .await
            {
                tell!("the console stopped: {error}");
            }
        });
        self.is_listening = true;
        Ok(())
    }
}

/// The console presents the same self-signed certificate as the mailnodes.
fn tls(dir: &Path) -> Result<ServerConfig, Box<dyn std::error::Error>> {
    let dir = state::pki_dir(dir, "public");
    let chain = CertificateDer::pem_file_iter(dir.join(CERT_KEY))?.collect::<Result<_, _>>()?;
    let builder = ServerConfig::builder_with_provider(quorumail_listener::tls::provider());
    let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
    Ok(builder.with_single_cert(chain, PrivateKeyDer::from_pem_file(dir.join(KEY_KEY))?)?)
}
