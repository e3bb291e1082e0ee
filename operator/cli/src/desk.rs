//! How commands find their support desk.

use std::{fmt::Debug, sync::Arc};

use async_trait::async_trait;
use k8s_openapi::{NamespaceResourceScope, api::core::v1::Secret};
use kube::{Api, Client, Resource, ResourceExt as _, api::ListParams, core::DeserializeGuard};
use quorumail_core::{
    default_cluster::{may_be_default, recorded},
    mailnode_config::port,
    names::{Names, key},
    secret_keys::{KEY_KEY, text},
    tenancy::Tenancy,
};
use quorumail_crds::{
    BackupPolicy, ClusterRef, MailBackup, MailCluster, MailDomain, MailRestore, Mailbox, MailingList,
    SupportDesk,
    compat::{released, released_all},
    condition::{find, kind},
    extension::Extended,
    maildirectory::ROLE_LABEL,
};
use quorumail_desk::{
    Desk, DeskError, DeskResources, Resources, Scope,
    kubernetes::{KubernetesPlatform, View},
};
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;

use crate::{
    Failure,
    connect::{Kubernetes, Target, clusters},
};

impl From<DeskError> for Failure {
    fn from(error: DeskError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Who runs this command, for the audit trail. The name is what the environment claims.
pub fn actor() -> String {
    let user = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    let user: String = user.unwrap_or_default().chars().filter(|c| !c.is_control()).take(64).collect();
    format!("cli:{}", if user.is_empty() { "unknown" } else { &user })
}

impl Target {
    /// The SupportDesk of the namespace or, with `--dev`, the cluster's.
    pub async fn desk(&self) -> Result<Desk, Failure> {
        if self.tls_dir.is_some() {
            let text = "this command needs the SupportDesk, which --admin cannot find: omit it, or use --dev";
            return Err(Failure::Usage(text.to_owned()));
        }
        self.look_for_desk().await?.map_err(Failure::Failed)
    }

    /// The same for commands that also work without one. `None`: no desk is in service, or `--admin` is used.
    pub async fn find_desk(&self) -> Result<Option<Desk>, Failure> {
        if self.tls_dir.is_some() {
            return Ok(None);
        }
        Ok(self.look_for_desk().await?.ok())
    }

    /// The inner error says why there is no desk.
    async fn look_for_desk(&self) -> Result<Result<Desk, String>, Failure> {
        if let Some(dir) = &self.dev {
            // Fails if this is not a data directory.
            self.connect().await?;
            let none = "quorumail dev has no SupportDesk in service; add one to its files, or see its output";
            return Ok(quorumail_dev::desk::open(dir)?.into_iter().next().ok_or_else(|| none.to_owned()));
        }
        let (client, namespace) = self.api_server().await?;
        let mut desks = match list::<Extended<SupportDesk>>(Api::namespaced(client.clone(), &namespace)).await
        {
            Err(kube::Error::Api(status)) if status.code == 404 => {
                return Ok(Err("the SupportDesk CRD is not installed; upgrade the chart".to_owned()));
            }
            Err(kube::Error::Api(status)) if status.code == 403 => return Ok(Err(status.message)),
            found => found?,
        };
        if let Some(wanted) = &self.cluster {
            // A tenant may not read MailClusters, and its desk has a `clusterRef`.
            let cluster = Api::<MailCluster>::namespaced(client.clone(), &namespace).get(wanted).await.ok();
            let is_default = cluster.as_ref().is_none_or(may_be_default);
            desks.retain(|desk| {
                desk.spec.cluster_ref.as_ref().map_or(is_default, |named| *wanted == named.name)
            });
        }
        let in_service =
            |desk: &&Arc<Extended<SupportDesk>>| desk.status.as_ref().is_some_and(|s| s.scope.is_some());
        match (desks.iter().filter(in_service).collect::<Vec<_>>().as_slice(), desks.first()) {
            ([desk], _) => Ok(Ok(self.open(client, Arc::clone(desk)).await?)),
            ([], None) => {
                Ok(Err(format!("namespace {namespace} has no SupportDesk; create one, or use --namespace")))
            }
            ([], Some(desk)) => {
                let ready = desk.status.as_ref().and_then(|status| find(&status.conditions, kind::READY));
                let why = ready.map_or("the operator has not seen it yet", |ready| &ready.message);
                Ok(Err(format!("SupportDesk {} is not in service: {why}", desk.name_any())))
            }
            _ => {
                Err(Failure::Usage(format!("namespace {namespace} has several SupportDesks; use --cluster")))
            }
        }
    }

    async fn open(&self, client: Client, desk: Arc<Extended<SupportDesk>>) -> Result<Desk, Failure> {
        let own = desk.namespace().unwrap_or_default();
        let staff = Api::<Extended<Mailbox>>::namespaced(client.clone(), &own)
            .list(&ListParams::default().labels(ROLE_LABEL))
            .await?;
        let desk = quorumail_desk::labelled_staff::with_labelled(
            desk,
            &staff.into_iter().map(Arc::new).collect::<Vec<_>>(),
        );
        let kubernetes = match &desk.spec.cluster_ref {
            None => self.kubernetes().await?,
            Some(named) => {
                let namespace = named.namespace_for(&own).to_owned();
                Kubernetes { client: client.clone(), namespace, cluster: named.name.clone() }
            }
        };
        let (home, name) = (&kubernetes.namespace, &kubernetes.cluster);
        let cluster = Arc::new(Api::<MailCluster>::namespaced(client.clone(), home).get(name).await?);
        let authority =
            Api::<Secret>::namespaced(client.clone(), home).get(&Names::new(name).authority).await?;
        let ca_key = text(&authority, KEY_KEY).ok_or_else(|| {
            Failure::Failed(format!("Secret {} has no key `{KEY_KEY}`", authority.name_any()))
        })?;
        let admin = Arc::new(kubernetes.connect().await?);
        let is_default = match recorded(&cluster) {
            Some(default) => default == name.as_str(),
            None => clusters(&client, home).await?.len() == 1,
        };
        let scope = if own == *home { Scope::Cluster } else { Scope::Tenant(own) };
        let view = Arc::new(ApiView {
            kubernetes,
            cluster: cluster.clone(),
            scope: scope.clone(),
            is_default,
            resources: OnceCell::new(),
        });
        let domains = match &scope {
            Scope::Cluster => Vec::new(),
            Scope::Tenant(_) => view.members::<MailDomain>(&scope, |domain| &domain.spec.cluster_ref).await?,
        };
        let url = desk.status.as_ref().and_then(|status| status.url.clone()).unwrap_or_default();
        let platform =
            KubernetesPlatform { client, desk: released(&desk), cluster, scope: scope.clone(), view };
        let desk = Desk::from_extended(&desk, admin, scope, Arc::new(platform), &ca_key);
        Ok(desk.with_default_url(&url).with_domains(domains.iter().map(|domain| &**domain)))
    }
}

/// Reads from the API server, once and only what the command needs.
struct ApiView {
    kubernetes: Kubernetes,
    cluster: Arc<MailCluster>,
    scope: Scope,
    /// Whether the objects without a `clusterRef` in its namespace are the MailCluster's.
    is_default: bool,
    resources: OnceCell<Arc<DeskResources>>,
}

trait Listed:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Listed for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

/// The objects that this version can decode.
async fn list<K: Listed>(api: Api<DeserializeGuard<K>>) -> Result<Vec<Arc<K>>, kube::Error> {
    let found = api.list(&ListParams::default()).await?;
    Ok(found.into_iter().filter_map(|object| object.0.ok()).map(Arc::new).collect())
}

impl ApiView {
    /// The objects of a kind that belong to the MailCluster and are within `scope`.
    async fn members<K: Listed>(
        &self,
        scope: &Scope,
        cluster_ref: fn(&K) -> &Option<ClusterRef>,
    ) -> Result<Vec<Arc<K>>, kube::Error> {
        let (client, (home, name)) = (self.kubernetes.client.clone(), key(&*self.cluster));
        let mut found = match scope {
            Scope::Tenant(namespace) => list(Api::namespaced(client, namespace)).await?,
            Scope::Cluster if self.cluster.spec.allowed_namespaces.is_empty() => {
                list(Api::namespaced(client, &home)).await?
            }
            Scope::Cluster => list(Api::all(client)).await?,
        };
        let tenancy = Tenancy::of(&self.cluster);
        found.retain(|object: &Arc<K>| {
            let own = object.namespace().unwrap_or_default();
            let named = cluster_ref(object).as_ref();
            tenancy.allows_namespace(&own)
                && named.map_or(self.is_default && own == home, |named| named.means(&own, &home, &name))
        });
        Ok(found)
    }

    async fn read(&self) -> Result<Arc<DeskResources>, kube::Error> {
        let mut resources = DeskResources::new(self.cluster.clone());
        (resources.domains, resources.mailboxes, resources.lists) = tokio::try_join!(
            self.members::<Extended<MailDomain>>(&self.scope, |domain| &domain.spec.cluster_ref),
            self.members::<Extended<Mailbox>>(&self.scope, |mailbox| &mailbox.spec.cluster_ref),
            self.members::<Extended<MailingList>>(&self.scope, |list| &list.spec.cluster_ref),
        )?;
        if self.scope == Scope::Cluster {
            let Kubernetes { client, namespace, .. } = &self.kubernetes;
            let (policies, backups, restores) = tokio::try_join!(
                list::<BackupPolicy>(Api::namespaced(client.clone(), namespace)),
                list::<MailBackup>(Api::namespaced(client.clone(), namespace)),
                list::<MailRestore>(Api::namespaced(client.clone(), namespace)),
            )?;
            resources.set_backups(policies, backups, restores, self.is_default);
        }
        Ok(Arc::new(resources.sorted()))
    }
}

fn failed(error: kube::Error) -> DeskError {
    DeskError::Failed(Failure::from(error).to_string())
}

#[async_trait]
impl View for ApiView {
    async fn resources(&self) -> Result<Arc<Resources>, DeskError> {
        Ok(Arc::new((&*self.desk_resources().await?).into()))
    }

    async fn desks(&self) -> Result<Vec<Arc<SupportDesk>>, DeskError> {
        Ok(released_all(&self.extended_desks().await?))
    }

    async fn desk_resources(&self) -> Result<Arc<DeskResources>, DeskError> {
        self.resources.get_or_try_init(|| self.read()).await.cloned().map_err(failed)
    }

    async fn extended_desks(&self) -> Result<Vec<Arc<Extended<SupportDesk>>>, DeskError> {
        self.members::<Extended<SupportDesk>>(&Scope::Cluster, |desk| &desk.spec.cluster_ref)
            .await
            .map_err(failed)
    }

    async fn addresses(&self) -> Result<[(String, u16); 4], DeskError> {
        let ports = [port::SMTP, port::SUBMISSION, port::IMAPS, port::HTTPS];
        self.kubernetes
            .forward_to_one(None, ports)
            .await
            .map_err(|error| DeskError::Unavailable(error.to_string()))
    }
}
