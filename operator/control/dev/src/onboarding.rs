//! MailMigrations and MailDirectories under `quorumail dev`. A Job is a child process, a status is a file, and changes
//! go to the overlay.

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorumail_client::admin::AdminClient;
use quorumail_core::names::{Key, key};
use quorumail_crds::{
    ClusterRef, MailDirectory, MailMigration,
    condition::{Observed, kind, reason},
};
use quorumail_desk::DeskError;
use quorumail_onboarding::{AccountSite, Change, Host, SecretData, Site};
use serde_json::Value;
use tokio::{
    io::AsyncWriteExt as _,
    process::{Child, Command},
};

use crate::{overlay, resources::Manifests, state, tenants};

pub(crate) const STATUS_DIR: &str = "status";

pub(crate) fn status_file(dir: &Path, kind: &str, (namespace, name): &Key) -> PathBuf {
    dir.join(STATUS_DIR).join(format!("{kind}.{namespace}.{name}.json").replace('/', "%2F"))
}

/// The MailDirectories of the `quorumail dev` whose state directory is `dir`, with their statuses.
pub fn directories(dir: &Path) -> Result<Vec<MailDirectory>, DeskError> {
    let with_status = |one: Arc<MailDirectory>| {
        Ok(MailDirectory {
            status: state::read_json(&status_file(dir, "MailDirectory", &key(&*one)))?,
            ..Arc::unwrap_or_clone(one)
        })
    };
    overlay::manifests(dir)?.directories.into_iter().map(with_status).collect()
}

#[derive(Default)]
struct Current {
    /// The last ones that had no error.
    resources: Manifests,
    /// `None` while the files have one.
    admin: Option<Arc<AdminClient>>,
    addresses: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Local {
    dir: PathBuf,
    current: Mutex<Current>,
    /// With their configurations.
    jobs: Mutex<HashMap<Key, (String, Child)>>,
}

impl Local {
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), ..Self::default() }
    }

    /// Shows the resources to the reconcilers.
    pub(crate) fn publish(
        &self,
        resources: &Manifests,
        addresses: &[String],
        connect: impl FnOnce() -> Option<AdminClient>,
    ) {
        let mut current = self.current.lock();
        if !resources.problems.is_empty() {
            current.admin = None;
        } else if resources.migrations.is_empty() && resources.directories.is_empty() {
            *current = Current::default();
        } else {
            let admin = current
                .admin
                .take()
                .filter(|_| current.addresses == addresses)
                .or_else(|| connect().map(Arc::new));
            *current = Current { resources: resources.clone(), admin, addresses: addresses.to_vec() };
        }
    }

    pub(crate) fn stop_jobs(&self) {
        self.jobs.lock().clear();
    }

    /// The Job reads its configuration from standard input, and ends when that is closed.
    async fn spawn(&self, config: &str) -> std::io::Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["migration", "run", "-", "--dev"]).arg(&self.dir);
        let mut child = command.stdin(Stdio::piped()).stdout(std::io::stderr()).kill_on_drop(true).spawn()?;
        if let Some(input) = &mut child.stdin {
            input.write_all(format!("{config}\n").as_bytes()).await?;
        }
        Ok(child)
    }
}

#[async_trait]
impl Host for Local {
    fn migrations(&self) -> Vec<Arc<MailMigration>> {
        self.current.lock().resources.migrations.clone()
    }

    fn directories(&self) -> Vec<Arc<MailDirectory>> {
        self.current.lock().resources.directories.clone()
    }

    async fn site(&self, namespace: &str, cluster: Option<&ClusterRef>) -> Result<Site, Observed> {
        self.account_site(namespace, cluster).await.map(Site::from)
    }

    async fn account_site(&self, namespace: &str, _: Option<&ClusterRef>) -> Result<AccountSite, Observed> {
        let Current { resources, admin, .. } = &*self.current.lock();
        let admin = admin
            .clone()
            .ok_or_else(|| Observed::no(kind::READY, reason::PENDING, "a resource file has an error"))?;
        let tenancy = tenants::tenancy(resources);
        if !tenancy.allows_namespace(namespace) {
            return Err(Observed::no(
                kind::READY,
                reason::NOT_ALLOWED,
                format!("add namespace {namespace} to spec.allowedNamespaces"),
            ));
        }
        Ok(AccountSite::new(admin, crate::host::members(resources)))
    }

    async fn secret(&self, key: &Key) -> Result<Option<SecretData>, DeskError> {
        Ok(self
            .current
            .lock()
            .resources
            .secrets
            .get(key)
            .and_then(|secret| secret.data.clone())
            .map(Arc::new))
    }

    async fn apply(&self, namespace: &str, changes: &[Change]) -> Vec<Result<(), DeskError>> {
        let edits = changes
            .iter()
            .map(|one| (format!("{}/{namespace}/{}", one.kind, one.name), one.is_new, one.body.clone()))
            .collect();
        let dir = self.dir.clone();
        let written = tokio::task::spawn_blocking(move || overlay::write_all(&dir, edits)).await;
        written
            .map_err(|error| DeskError::Failed(error.to_string()))
            .flatten()
            .unwrap_or_else(|error| vec![Err(error); changes.len()])
    }

    async fn write_status(&self, kind: &str, key: &Key, status: Value) -> Result<(), DeskError> {
        let ready = &status["conditions"][0];
        if let Some(problem) = ready["message"]
            .as_str()
            .filter(|_| ready["status"] == "False" && ready["reason"] != reason::PENDING)
        {
            tell!("{kind} {}: {problem}", key.1);
        }
        state::make_dir(&self.dir.join(STATUS_DIR))?;
        Ok(state::write_json(&status_file(&self.dir, kind, key), &status)?)
    }

    async fn run_job(&self, migration: &MailMigration, config: Option<&str>) -> Result<(), DeskError> {
        let own = key(migration);
        self.jobs.lock().retain(|key, (known, child)| {
            *key != own || (config == Some(known) && matches!(child.try_wait(), Ok(None)))
        });
        if let Some(config) = config.filter(|_| !self.jobs.lock().contains_key(&own)) {
            let child = self
                .spawn(config)
                .await
                .map_err(|error| DeskError::Failed(format!("failed to start its Job: {error}")))?;
            self.jobs.lock().insert(own, (config.to_owned(), child));
        }
        Ok(())
    }

    async fn retain_jobs(&self, migrations: &BTreeSet<Key>) -> Result<(), DeskError> {
        self.jobs.lock().retain(|key, _| migrations.contains(key));
        Ok(())
    }
}
