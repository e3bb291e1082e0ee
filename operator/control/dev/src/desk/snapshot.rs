//! The resources with the status that `quorumail dev` can know, as the console and the CLI see them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Resource, ResourceExt as _};
use quorumail_core::{
    ciphertext, dns, mailbox, maildomain, mailinglist, secret_keys::text, tenancy::Tenancy,
};
use quorumail_crds::{
    MailCluster, MailDomain, Mailbox, MailingList, SupportDesk,
    condition::{Observed, kind, reason},
    extension::Extended,
    maildomain::{DnsRecord, DnsState},
};
use quorumail_desk::assessment::Assessment;
use quorumail_reconcile::accounts::{Disposition, RoundReport};
use serde::{Deserialize, Serialize};

use crate::{
    resources::{DEFAULT_NAMESPACE, Manifests},
    tenants,
};

/// The result of a round, by the uid of each resource.
#[derive(Default, PartialEq)]
pub(crate) struct Observations(BTreeMap<String, Observation>);

#[derive(Clone, Default, PartialEq)]
struct Observation {
    /// The address or domain in force.
    name: String,
    /// Ready first.
    conditions: Vec<Observed>,
    /// Names of a tenant's MailDomain whose ownership is not verified.
    unverified: Vec<String>,
    /// Of a mailbox.
    partition: Option<u32>,
}

impl Observations {
    /// From a round that has finished.
    pub(crate) fn of(report: &RoundReport<'_>) -> Self {
        let RoundReport { members, listing, .. } = report;
        let mut all = BTreeMap::new();
        let mut add = |uid: Option<String>, name: &str, is_stored: bool, partition: Option<u32>| {
            let uid = uid.unwrap_or_default();
            if let Disposition::Show(mut conditions) = report.disposition(&uid, name, is_stored) {
                conditions.extend(report.findings(&uid));
                let unverified = report.unverified(&uid);
                all.insert(uid, Observation { name: name.to_owned(), conditions, unverified, partition });
            }
        };
        for domain in &members.domains {
            add(domain.uid(), &domain.spec.domain, listing.domains.contains_key(&domain.spec.domain), None);
        }
        for mailbox in &members.mailboxes {
            let partition = listing.mailboxes.get(&mailbox.spec.address).map(|entry| entry.partition);
            add(mailbox.uid(), &mailbox.spec.address, partition.is_some(), partition);
        }
        for list in &members.lists {
            add(list.uid(), &list.spec.address, listing.lists.contains_key(&list.spec.address), None);
        }
        Self(all)
    }

    /// That of a resource with the `declared` address or domain, which may not have been applied yet.
    fn get<K: Resource>(&self, object: &K, declared: &str) -> Observation {
        let found = object.meta().uid.as_ref().and_then(|uid| self.0.get(uid)).cloned();
        found.unwrap_or_else(|| Observation {
            name: declared.to_owned(),
            conditions: vec![Observed::no(kind::READY, reason::PENDING, "not applied yet")],
            ..Observation::default()
        })
    }
}

/// All that a [`Snapshot`] depends on.
pub(crate) struct Inputs {
    pub(crate) files: Weak<Manifests>,
    pub(crate) observations: Arc<Observations>,
    /// The DNS records of each domain, with their state if it was looked up.
    pub(crate) records: BTreeMap<String, Vec<DnsRecord>>,
    /// The MailCluster's conditions about accounts without a resource.
    pub(crate) unmanaged: Vec<Condition>,
}

impl PartialEq for Inputs {
    fn eq(&self, other: &Self) -> bool {
        self.files.ptr_eq(&other.files)
            && (&self.observations, &self.records, &self.unmanaged)
                == (&other.observations, &other.records, &other.unmanaged)
    }
}

/// What the desks are built from. It is also written to the state directory, for the CLI.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Snapshot {
    /// Base URL of the console.
    pub(crate) url: String,
    pub(crate) cluster: Arc<MailCluster>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) organisation: Option<quorumail_crds::mailcluster::organisation::Organisation>,
    pub(crate) domains: Vec<Arc<Extended<MailDomain>>>,
    pub(crate) mailboxes: Vec<Arc<Extended<Mailbox>>>,
    pub(crate) lists: Vec<Arc<Extended<MailingList>>>,
    /// In the order of the files.
    pub(crate) desks: Vec<Arc<Extended<SupportDesk>>>,
    /// The values that desks refer to, by `namespace/name/key`.
    pub(crate) secrets: BTreeMap<String, String>,
}

impl Snapshot {
    /// `resources` are the files of `inputs`.
    pub(crate) fn new(resources: &Manifests, inputs: &Inputs, url: String) -> Self {
        let Inputs { observations, records, unmanaged, .. } = inputs;
        // Conditions have no history here; a fixed time keeps the snapshot's file from changing.
        let now = *super::STARTED;
        let tenancy = tenants::tenancy(resources);
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for mailbox in &resources.mailboxes {
            let address = observations.get(&**mailbox, &mailbox.spec.address).name;
            *counts.entry(quorumail_client::ownership::domain_of(&address).to_owned()).or_default() += 1;
        }
        let domains = with_status(&resources.domains, &tenancy, |domain| {
            let Observation { name, conditions: mut observed, unverified, .. } =
                observations.get(domain, &domain.spec.domain);
            domain.spec.domain.clone_from(&name);
            let records = records.get(&name).cloned().unwrap_or_default();
            if records.iter().any(|record| record.checked_at.is_some()) {
                observed.push(dns::verified(&records, DnsState::Present));
            }
            let facts = maildomain::Facts {
                mailboxes: counts.get(name.as_str()).copied(),
                records: Some(records),
                mta_sts_policy: None,
                unverified,
            };
            domain.status = Some(maildomain::status(domain, &observed, facts, now));
        });
        let mailboxes = with_status(&resources.mailboxes, &tenancy, |found| {
            let Observation { name, conditions: observed, partition, .. } =
                observations.get(found, &found.spec.address);
            found.spec.address = name;
            let mut status =
                mailbox::status(found, &observed, mailbox::Facts { partition, ..Default::default() }, now);
            // Generated passwords are in a file, and the usage is not known.
            status.credentials_secret = None;
            status.conditions.retain(|condition| condition.type_ != kind::NEAR_QUOTA);
            found.status = Some(status);
        });
        let lists = with_status(&resources.lists, &tenancy, |list| {
            let observed = observations.get(list, &list.spec.address).conditions;
            list.status = Some(mailinglist::status(list, &observed, None, now));
        });
        let (cluster, secrets) = (Arc::new(cluster(resources)), secrets(resources));
        let desks = Vec::new();
        let organisation = resources.clusters.first().and_then(|one| one.spec_extension.organisation.clone());
        let mut snapshot = Self { url, cluster, organisation, domains, mailboxes, lists, desks, secrets };
        snapshot.assess(&resources.desks, &tenancy, now);
        for condition in unmanaged {
            Arc::make_mut(&mut snapshot.cluster)
                .status
                .get_or_insert_default()
                .conditions
                .push(condition.clone());
        }
        snapshot
    }

    fn assess(&mut self, desks: &[Arc<Extended<SupportDesk>>], tenancy: &Tenancy, now: Timestamp) {
        let resources = self.resources();
        for desk in desks {
            let desk = &quorumail_desk::labelled_staff::with_labelled(desk.clone(), &resources.mailboxes);
            let status = Assessment::of(desk, desks, tenancy, &resources).status(desk, Some(&self.url), now);
            let mut desk = Extended::clone(desk);
            desk.status = Some(status);
            desk.metadata.creation_timestamp = None;
            self.desks.push(Arc::new(desk));
        }
    }

    /// The resources of the whole cluster.
    pub(crate) fn resources(&self) -> quorumail_desk::DeskResources {
        let mut resources = quorumail_desk::DeskResources::new(self.cluster.clone());
        resources.domains.clone_from(&self.domains);
        resources.mailboxes.clone_from(&self.mailboxes);
        resources.lists.clone_from(&self.lists);
        resources.sorted()
    }
}

/// Copies of the objects that may use the cluster. Their creation times only stood for their order, and are removed.
fn with_status<K: Resource + Clone>(all: &[Arc<K>], tenancy: &Tenancy, set: impl Fn(&mut K)) -> Vec<Arc<K>> {
    let copy = |object: &Arc<K>| {
        let mut object = K::clone(object);
        object.meta_mut().creation_timestamp = None;
        set(&mut object);
        Arc::new(object)
    };
    all.iter().filter(|object| tenancy.allows(&***object)).map(copy).collect()
}

/// The MailCluster of the files, or one with the defaults in the first desk's namespace.
fn cluster(resources: &Manifests) -> MailCluster {
    let mut cluster =
        resources.clusters.first().map(|cluster| cluster.resource.clone()).unwrap_or_else(|| {
            let spec = serde_json::from_str("{}").expect("every field of a MailCluster has a default");
            let mut cluster = MailCluster::new("dev", spec);
            let namespace = resources.desks.first().and_then(|desk| desk.namespace());
            cluster.metadata.namespace = namespace.or_else(|| Some(DEFAULT_NAMESPACE.to_owned()));
            cluster
        });
    cluster.metadata.creation_timestamp = None;
    cluster
}

fn secrets(resources: &Manifests) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for desk in &resources.desks {
        let namespace = desk.namespace().unwrap_or_default();
        for reference in ciphertext::desk_secrets(&desk.spec) {
            let secret = resources.secrets.get(&(namespace.clone(), reference.name.clone()));
            let value = secret.and_then(|secret| text(secret, &reference.key));
            let place = format!("{namespace}/{}/{}", reference.name, reference.key);
            let value = value.and_then(|value| ciphertext::or_last_good(&place, value.as_bytes()).ok());
            values.extend(value.and_then(|value| String::from_utf8(value).ok()).map(|value| (place, value)));
        }
    }
    values
}
