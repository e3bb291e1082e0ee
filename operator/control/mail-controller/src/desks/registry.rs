//! Builds the desks from the watches whenever those change, so that a page or a tick finds everything ready.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{Client, ResourceExt as _, api::ObjectMeta};
use quorumail_client::admin::AdminClient;
use quorumail_core::{
    names::{Key, client_host, key},
    tenancy::Tenancy,
};
use quorumail_crds::{
    MailCluster, MailDomain, SupportDesk,
    compat::{released, released_all},
    condition::{Observed, kind, reason},
    extension::Extended,
    mailcluster::PublicPort,
};
use quorumail_desk::{
    Desk, DeskError, DeskResources, Resources, Scope,
    assessment::Assessment,
    kubernetes::{KubernetesPlatform, View, probe_from_status},
    labelled_staff,
    platform::ProbeResult,
};
use quorumail_opaque::async_impl;
use tokio::time::{sleep, timeout};

use crate::runtime::{
    clients::{Basis, Clients},
    context::accounts_of,
    observations::desks::DeskSnapshot,
    settings::Settings,
    stores::{Stores, account},
};

/// Shortest pause between two builds. It grows with the time that a build takes.
const BUILD_INTERVAL: Duration = Duration::from_millis(100);
/// Pause before the certificates of a cluster are read again after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change waits for the watches, so that the next page shows it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Builds the desks from `stores`, which must be ready, and keeps them up to date from then on.
pub async fn follow(client: &Client, stores: &Arc<Stores>, settings: &Settings) {
    let mut builder = Builder {
        client: client.clone(),
        clients: Clients::new(client.clone(), stores.clone()),
        stores: stores.clone(),
        default_url: settings.console_url.clone().unwrap_or_default(),
        connections: HashMap::new(),
        has_failed: false,
    };
    let mut events = stores.events();
    builder.build().await;
    tokio::spawn(async move {
        loop {
            if builder.has_failed {
                let _ = timeout(RETRY_INTERVAL, events.changed()).await;
            } else if events.changed().await.is_err() {
                return;
            }
            let started = Instant::now();
            builder.build().await;
            sleep((started.elapsed() * 4).clamp(BUILD_INTERVAL, CATCH_UP_TIMEOUT)).await;
        }
    });
}

#[derive(Clone)]
struct Connection {
    basis: Basis,
    admin: Arc<AdminClient>,
    ca_key: String,
}

struct Builder {
    client: Client,
    clients: Clients,
    stores: Arc<Stores>,
    default_url: String,
    connections: HashMap<Key, Connection>,
    /// Whether the last build could not read the certificates of a cluster.
    has_failed: bool,
}

impl Builder {
    async fn build(&mut self) {
        self.has_failed = false;
        let mut snapshot = DeskSnapshot::default();
        let mut clusters = BTreeMap::new();
        for desk in self.stores.desks.state() {
            match self.stores.cluster_of_object(&desk.metadata, desk.spec.cluster_ref.as_ref()) {
                // Its desk would open an incident, and notify staff of an outage.
                Ok(cluster) if cluster.spec.is_standby() || self.stores.extended(&cluster).is_stopped() => {
                    let state = if cluster.spec.is_standby() { "a standby" } else { "hibernated" };
                    let text = format!("MailCluster {} is {state}", cluster.name_any());
                    let why = Observed::no(kind::READY, reason::CLUSTER_NOT_READY, text);
                    snapshot.assessments.push((desk, Assessment::refused(why)));
                }
                Ok(cluster) => drop(clusters.insert(key(&*cluster), cluster)),
                Err(why) => snapshot.assessments.push((desk, Assessment::refused(why))),
            }
        }
        self.connections.retain(|cluster, _| clusters.contains_key(cluster));
        for cluster in clusters.into_values() {
            self.add_cluster(cluster, &mut snapshot).await;
        }
        snapshot.desks.sort_by_key(|desk| desk.scope != Scope::Cluster);
        let snapshot = Arc::new(snapshot);
        let before = self.stores.registry.snapshot.send_replace(snapshot.clone());
        // The accounts worker may have seen a SupportDesk before its desk was built.
        let identity = |desk: &Desk| (desk.resource.uid(), desk.resource.metadata.generation);
        let known: BTreeSet<_> = before.desks.iter().map(identity).collect();
        for desk in snapshot.desks.iter().filter(|desk| !known.contains(&identity(desk))) {
            self.stores.tell(account(&*desk.resource, &desk.spec().cluster_ref));
        }
    }

    async fn add_cluster(&mut self, cluster: Arc<MailCluster>, snapshot: &mut DeskSnapshot) {
        let connection = self.connection(&cluster).await;
        let (all, tenancy) = (Arc::new(resources(&self.stores, &cluster)), Tenancy::of(&cluster));
        let desks = self
            .stores
            .extended_desks_of(&cluster)
            .into_iter()
            .map(|desk| labelled_staff::with_labelled(desk, &all.mailboxes));
        let desks = Arc::new(desks.collect::<Vec<_>>());
        for resource in desks.iter() {
            let mut assessment = Assessment::of(resource, &desks, &tenancy, &all);
            match (assessment.scope.clone(), &connection) {
                (None, _) => {}
                (Some(_), Err(why)) => {
                    assessment =
                        Assessment::refused(Observed::no(kind::READY, reason::CLUSTER_NOT_READY, why));
                }
                (Some(scope), Ok(Connection { admin, ca_key, .. })) => {
                    let (uid, own) = (resource.uid().unwrap_or_default(), all.within(&scope));
                    snapshot.desk_resources.insert(uid.clone(), own.clone());
                    #[allow(clippy::disallowed_fields, reason = "it is filled here")]
                    if self.stores.has_released_accounts {
                        snapshot.resources.insert(uid.clone(), Arc::new((&*own).into()));
                    }
                    let view = WatchView {
                        stores: self.stores.clone(),
                        uid,
                        own: own.clone(),
                        desks: desks.clone(),
                    };
                    let platform = KubernetesPlatform {
                        client: self.client.clone(),
                        desk: released(resource),
                        cluster: cluster.clone(),
                        scope: scope.clone(),
                        view: Arc::new(view),
                    };
                    let desk =
                        Desk::from_extended(resource, admin.clone(), scope, Arc::new(platform), ca_key);
                    let domains = own.domains.iter().map(|domain| &domain.resource);
                    snapshot.desks.push(
                        desk.with_default_url(&self.default_url)
                            .with_organisation(
                                self.stores.extended(&cluster).spec_extension.organisation.as_ref(),
                            )
                            .with_staff_renames(&own)
                            .with_domains(domains),
                    );
                }
            }
            snapshot.assessments.push((released(resource), assessment));
        }
    }

    /// A connection that cannot be renewed is used until it can.
    async fn connection(&mut self, cluster: &MailCluster) -> Result<Connection, String> {
        let (basis, known) = (self.clients.basis(cluster), self.connections.get(&key(cluster)).cloned());
        if let Some(known) = known.as_ref().filter(|known| known.basis == basis) {
            return Ok(known.clone());
        }
        if basis.0.is_none() || basis.1.is_none() {
            return known.ok_or_else(|| "waiting for the certificates of the MailCluster".to_owned());
        }
        let why = match timeout(CONNECT_TIMEOUT, self.clients.connect(cluster)).await {
            Ok(Ok((admin, ca_key))) => {
                let connection = Connection { basis, admin: Arc::new(admin), ca_key };
                self.connections.insert(key(cluster), connection.clone());
                return Ok(connection);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "reading the certificates of the MailCluster timed out".to_owned(),
        };
        self.has_failed = true;
        known.ok_or(why)
    }
}

/// The resources of a whole cluster. They share their objects with the watches.
fn resources(stores: &Stores, cluster: &Arc<MailCluster>) -> DeskResources {
    let mut members = accounts_of(stores, cluster);
    members.domains.retain(|domain| members.tenancy.allows(&**domain));
    members.mailboxes.retain(|mailbox| members.tenancy.allows(&**mailbox));
    members.lists.retain(|list| members.tenancy.allows(&**list));
    let mut resources = DeskResources::new(cluster.clone());
    resources.extended_cluster = Some(stores.extended(cluster));
    (resources.domains, resources.mailboxes, resources.lists) =
        (members.domains, members.mailboxes, members.lists);
    let home = &cluster.metadata.namespace;
    resources.set_backups(
        stores.policies.state_filter(|policy| policy.metadata.namespace == *home),
        stores.backups.state_filter(|backup| backup.metadata.namespace == *home),
        stores.restores.state_filter(|restore| restore.metadata.namespace == *home),
        stores.is_default(&key(&**cluster)),
    );
    resources.sorted()
}

/// Reads from the watches, without a request to the API server.
struct WatchView {
    stores: Arc<Stores>,
    /// The UID of the SupportDesk.
    uid: String,
    /// The desk's resources when it was built.
    own: Arc<DeskResources>,
    desks: Arc<Vec<Arc<Extended<SupportDesk>>>>,
}

#[async_impl]
impl View for WatchView {
    async fn resources(&self) -> Result<Arc<Resources>, DeskError> {
        Ok(Arc::new((&*self.desk_resources().await?).into()))
    }

    async fn desks(&self) -> Result<Vec<Arc<SupportDesk>>, DeskError> {
        Ok(released_all(&self.extended_desks().await?))
    }

    async fn desk_resources(&self) -> Result<Arc<DeskResources>, DeskError> {
        Ok(self.stores.registry.snapshot.borrow().desk_resources.get(&self.uid).unwrap_or(&self.own).clone())
    }

    async fn extended_desks(&self) -> Result<Vec<Arc<Extended<SupportDesk>>>, DeskError> {
        Ok(self.desks.to_vec())
    }

    async fn addresses(&self) -> Result<[(String, u16); 4], DeskError> {
        let ports = [PublicPort::Smtp, PublicPort::Submission, PublicPort::Imaps, PublicPort::Https];
        Ok(ports.map(|port| (client_host(&self.own.cluster, port), port.number())))
    }

    fn probe(&self, domain: &MailDomain) -> Option<ProbeResult> {
        let results = self.stores.registry.probes.lock();
        let own = domain.metadata.uid.as_ref().and_then(|uid| results.get(uid));
        own.cloned().or_else(|| probe_from_status(domain))
    }

    async fn catch_up(&self, written: &ObjectMeta) {
        let has_it = |snapshot: &Arc<DeskSnapshot>| {
            let Some(resources) = snapshot.desk_resources.get(&self.uid) else { return true };
            let mailboxes = resources.mailboxes.iter().map(|mailbox| &mailbox.metadata);
            let lists = resources.lists.iter().map(|list| &list.metadata);
            let restores = resources.restores.iter().map(|restore| &restore.metadata);
            let domains = resources.domains.iter().map(|domain| &domain.metadata);
            let desks = snapshot.desks.iter().map(|desk| &desk.resource.metadata);
            let mut all = mailboxes.chain(lists).chain(restores).chain(domains).chain(desks);
            all.any(|found| found.uid == written.uid && found.generation >= written.generation)
        };
        let mut snapshots = self.stores.registry.snapshot.subscribe();
        // The change is durable, whether or not it is seen by then.
        let _ = timeout(CATCH_UP_TIMEOUT, snapshots.wait_for(has_it)).await;
    }
}
