//! The [`Platform`] of a desk under `quorumail dev`: files in the state directory.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use kube::ResourceExt as _;
use quorumail_core::{mailnode_config::port, secret_keys::CERT_KEY};
use quorumail_crds::{SecretKeyRef, SupportDesk, compat::released_all, extension::Extended};
use quorumail_desk::{
    DeskError, DeskResources, Platform, Resources, Scope, changes,
    platform::{Endpoints, ProbeResult, Service, Version, check_state},
};
use serde_json::Value;
use tokio::sync::watch;

use super::{DIR, PROBES, snapshot::Snapshot};
use crate::{overlay, resources::Manifests, state};

/// How long a change waits to be applied, so that the next page shows it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct FilePlatform {
    /// The state directory.
    pub(super) dir: PathBuf,
    pub(super) desk: Arc<SupportDesk>,
    pub(super) scope: Scope,
    pub(super) snapshot: Arc<Snapshot>,
    /// The reading of the files that the snapshot is of, while `quorumail dev` has it.
    pub(super) files: Weak<Manifests>,
    /// Those within the scope.
    pub(super) resources: Arc<DeskResources>,
    /// The version of the overlay that has been applied. Closed in other processes than `quorumail dev`.
    pub(super) applied: watch::Receiver<u64>,
}

impl FilePlatform {
    async fn change(
        &self,
        change: impl FnOnce(&Path) -> Result<u64, DeskError> + Send + 'static,
    ) -> Result<(), DeskError> {
        let dir = self.dir.clone();
        let version = blocking(move || change(&dir)).await?;
        let mut applied = self.applied.clone();
        // The change is durable, whether or not it has been applied by then.
        let _ = tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|applied| *applied >= version)).await;
        Ok(())
    }

    /// The directory of this desk's own files.
    fn own_dir(&self, purpose: &str) -> PathBuf {
        let owner = match &self.scope {
            Scope::Cluster => "cluster".to_owned(),
            // A namespace in a file can be any text.
            Scope::Tenant(namespace) => {
                let escaped = namespace.replace('%', "%25").replace('/', "%2F");
                format!("tenant-{escaped}")
            }
        };
        self.dir.join(DIR).join(owner).join(purpose)
    }
}

#[async_trait]
impl Platform for FilePlatform {
    async fn resources(&self) -> Result<Arc<Resources>, DeskError> {
        Ok(Arc::new((&*self.desk_resources().await?).into()))
    }

    async fn cluster_desks(&self) -> Result<Vec<Arc<SupportDesk>>, DeskError> {
        Ok(released_all(&self.extended_desks().await?))
    }

    async fn desk_resources(&self) -> Result<Arc<DeskResources>, DeskError> {
        Ok(self.resources.clone())
    }

    async fn extended_desks(&self) -> Result<Vec<Arc<Extended<SupportDesk>>>, DeskError> {
        Ok(self.snapshot.desks.clone())
    }

    async fn create(&self, mut manifest: Value) -> Result<(), DeskError> {
        changes::complete_manifest(&mut manifest, &self.desk, &self.scope, &self.resources)?;
        self.change(move |dir| overlay::create(dir, manifest)).await
    }

    async fn object(&self, kind: &str, namespace: &str, name: &str) -> Result<Value, DeskError> {
        changes::check_patchable(&self.desk, &self.resources, kind, namespace, name)?;
        let (dir, [kind, namespace, name]) = (self.dir.clone(), [kind, namespace, name].map(str::to_owned));
        let last = self.files.upgrade().unwrap_or_default();
        blocking(move || overlay::get(&dir, last, &kind, &namespace, &name)).await
    }

    async fn patch(&self, kind: &str, namespace: &str, name: &str, patch: Value) -> Result<(), DeskError> {
        changes::check_patchable(&self.desk, &self.resources, kind, namespace, name)?;
        let [kind, namespace, name] = [kind, namespace, name].map(str::to_owned);
        self.change(move |dir| overlay::patch(dir, &kind, &namespace, &name, &patch)).await
    }

    async fn delete(&self, kind: &str, namespace: &str, name: &str) -> Result<(), DeskError> {
        changes::check_own(&self.resources, kind, namespace, name)?;
        let [kind, namespace, name] = [kind, namespace, name].map(str::to_owned);
        self.change(move |dir| overlay::delete(dir, &kind, &namespace, &name)).await
    }

    async fn secret(&self, SecretKeyRef { name, key }: &SecretKeyRef) -> Result<String, DeskError> {
        let namespace = self.desk.namespace().unwrap_or_default();
        let value = self.snapshot.secrets.get(&format!("{namespace}/{name}/{key}")).cloned();
        value.ok_or_else(|| {
            DeskError::NotFound(format!("the files have no Secret {name} with the key `{key}`"))
        })
    }

    async fn load_state(&self, name: &str) -> Result<Option<(String, Version)>, DeskError> {
        check_state(name, "")?;
        let path = self.own_dir("state").join(name);
        blocking(move || read_state(&path)).await
    }

    async fn save_state(&self, name: &str, text: &str, expected: Option<Version>) -> Result<(), DeskError> {
        check_state(name, text)?;
        let (dir, name, text) = (self.own_dir("state"), name.to_owned(), text.to_owned());
        blocking(move || {
            state::make_dir(&dir)?;
            let (_lock, path) = (state::lock(&dir.join(".lock"))?, dir.join(&name));
            if read_state(&path)?.map(|(_, version)| version) != expected {
                return Err(DeskError::Conflict(format!("{name} was changed concurrently")));
            }
            Ok(state::write(&path, text.as_bytes())?)
        })
        .await
    }

    async fn probe(&self) -> Result<Vec<ProbeResult>, DeskError> {
        let path = self.dir.join(DIR).join(PROBES);
        let results: Option<BTreeMap<String, ProbeResult>> =
            blocking(move || Ok(state::read_json(&path)?)).await?;
        let mut results = results.unwrap_or_default();
        let own =
            self.resources.domains.iter().filter(|domain| quorumail_core::maildomain::is_served(domain));
        Ok(own.filter_map(|domain| results.remove(&domain.spec.domain)).collect())
    }

    fn incidents(&self) -> Arc<dyn quorumail_desk::incidents::Storage> {
        Arc::new(super::incidents::storage(&self.dir, &self.desk.namespace().unwrap_or_default()))
    }

    async fn endpoints(&self) -> Result<Endpoints, DeskError> {
        let dir = self.dir.clone();
        blocking(move || endpoints(&dir)).await
    }
}

/// The listeners of all nodes, in the order of the nodes.
pub(super) fn endpoints(dir: &Path) -> Result<Endpoints, DeskError> {
    let admin = state::cluster(dir)?.map(|cluster| cluster.admin).unwrap_or_default();
    // All ports of a node are moved by the same offset.
    let service = |admin: &String, wanted: u16| {
        let (host, admin_port) = admin.rsplit_once(':')?;
        let offset = admin_port.parse::<u16>().ok()?.checked_sub(port::ADMIN)?;
        Some(Service { name: host.to_owned(), host: host.to_owned(), port: wanted.checked_add(offset)? })
    };
    let [smtp, submission, imaps, https] = [port::SMTP, port::SUBMISSION, port::IMAPS, port::HTTPS]
        .map(|wanted| admin.iter().filter_map(|admin| service(admin, wanted)).collect::<Vec<_>>());
    let certificate = state::read_text(&state::pki_dir(dir, "public").join(CERT_KEY))?;
    let roots = quorumail_probe::roots(certificate.as_bytes())
        .map_err(|error| DeskError::Failed(error.to_string()))?;
    let public_url = https.first().map(|first| format!("https://{}:{}", first.host, first.port));
    Ok(Endpoints { smtp, submission, imaps, https, roots, public_url: public_url.unwrap_or_default() })
}

/// A state document, whose version is its hash.
fn read_state(path: &Path) -> Result<Option<(String, Version)>, DeskError> {
    match fs::read_to_string(path) {
        Ok(text) => {
            let version = Version(blake3::hash(text.as_bytes()).to_string());
            Ok(Some((text, version)))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DeskError::Failed(format!("failed to read {}: {error}", path.display()))),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DeskError> + Send + 'static,
) -> Result<T, DeskError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| DeskError::Failed(error.to_string()))?
}
