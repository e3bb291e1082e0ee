//! The resources with the status that `quorumail dev` can know, as the console and the CLI see them.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use quorumail_core::{
    accounts::plan::{Plan, Verdict},
    directory::Listing,
    dns, mailbox, maildomain, mailinglist,
    secret_keys::text,
    tenancy::Tenancy,
};
use quorumail_crds::{
    MailCluster, MailDomain, Mailbox, MailingList, SupportDesk,
    condition::{Observed, kind, reason},
    maildomain::{DnsRecord, DnsState},
};
use quorumail_desk::assessment::assess;
use serde::{Deserialize, Serialize};

use crate::{
    resources::{DEFAULT_NAMESPACE, Resources},
    tenants,
};

/// The result of applying the resources.
#[derive(Debug, Default, Clone)]
pub(crate) struct Observations {
    /// By uid, Ready first.
    conditions: BTreeMap<String, Vec<Observed>>,
    /// Names of a tenant's MailDomain whose ownership is not verified, by uid.
    unverified: BTreeMap<String, Vec<String>>,
    /// What the mailnodes refused, by address or domain.
    pub(crate) refused: BTreeMap<String, Observed>,
    /// By address.
    partitions: BTreeMap<String, u32>,
    /// The address or domain in force, by uid.
    names: BTreeMap<String, String>,
}

impl Observations {
    /// What holds once the mailnodes have applied `plan`.
    pub(crate) fn of(plan: &Plan, listing: &Listing) -> Self {
        let mut all = Self::default();
        for (uid, verdict) in &plan.verdicts {
            let ready = match verdict {
                Verdict::Wanted => {
                    Observed::yes(kind::READY, reason::SYNCED, "the mailnodes have applied the spec")
                }
                Verdict::Partly(why) | Verdict::Blocked(why) => why.clone(),
                Verdict::Paused => {
                    Observed::unknown(kind::READY, reason::BY_ANNOTATION, "not applied while paused")
                }
                Verdict::Outside | Verdict::Leaving | Verdict::Released => continue,
            };
            let verification = plan.verifications.get(uid);
            let others =
                plan.lacking.get(uid).into_iter().chain(verification.and_then(|v| v.condition.as_ref()));
            all.conditions.insert(uid.clone(), [ready].into_iter().chain(others.cloned()).collect());
            all.unverified.extend(verification.map(|found| (uid.clone(), found.unverified.clone())));
        }
        all.partitions =
            listing.mailboxes.iter().map(|(address, entry)| (address.clone(), entry.partition)).collect();
        all
    }

    /// Records the names under which the resources were applied.
    pub(crate) fn set_names(&mut self, resources: &Resources) {
        let domains = resources.domains.iter().map(|one| (one.uid(), &one.spec.domain));
        let mailboxes = resources.mailboxes.iter().map(|one| (one.uid(), &one.spec.address));
        self.names = domains.chain(mailboxes).filter_map(|(uid, name)| Some((uid?, name.clone()))).collect();
    }

    fn name<'a>(&'a self, uid: Option<String>, declared: &'a str) -> &'a str {
        uid.and_then(|uid| self.names.get(&uid)).map_or(declared, String::as_str)
    }

    fn conditions<K: Resource>(&self, object: &K, name: &str) -> Vec<Observed> {
        match object.meta().uid.as_ref().and_then(|uid| self.conditions.get(uid)) {
            None => vec![Observed::no(kind::READY, reason::PENDING, "not applied yet")],
            Some(found) => match self.refused.get(name) {
                Some(refused) if found[0].status == Some(true) => vec![refused.clone()],
                _ => found.clone(),
            },
        }
    }
}

/// What the desks are built from. It is also written to the state directory, for the CLI.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Snapshot {
    /// Base URL of the console.
    pub(crate) url: String,
    pub(crate) cluster: Arc<MailCluster>,
    pub(crate) domains: Vec<Arc<MailDomain>>,
    pub(crate) mailboxes: Vec<Arc<Mailbox>>,
    pub(crate) lists: Vec<Arc<MailingList>>,
    /// In the order of the files.
    pub(crate) desks: Vec<Arc<SupportDesk>>,
    /// The values that desks refer to, by `namespace/name/key`.
    pub(crate) secrets: BTreeMap<String, String>,
}

impl Snapshot {
    /// `records` are the DNS records of each domain, with their state if it was looked up.
    pub(crate) fn new(
        resources: &Resources,
        observations: &Observations,
        records: &BTreeMap<String, Vec<DnsRecord>>,
        url: String,
    ) -> Self {
        // Conditions have no history here; a fixed time keeps the snapshot's file from changing.
        let now = *super::STARTED;
        let tenancy = tenants::tenancy(resources);
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        for mailbox in &resources.mailboxes {
            let address = observations.name(mailbox.uid(), &mailbox.spec.address);
            *counts.entry(quorumail_client::ownership::domain_of(address)).or_default() += 1;
        }
        let domains = with_status(&resources.domains, &tenancy, |domain| {
            let name = observations.name(domain.uid(), &domain.spec.domain).to_owned();
            domain.spec.domain.clone_from(&name);
            let mut observed = observations.conditions(domain, &name);
            let records = records.get(&name).cloned().unwrap_or_default();
            if records.iter().any(|record| record.checked_at.is_some()) {
                observed.push(dns::verified(&records, DnsState::Present));
            }
            let unverified = domain.uid().and_then(|uid| observations.unverified.get(&uid).cloned());
            let facts = maildomain::Facts {
                mailboxes: counts.get(name.as_str()).copied(),
                records: Some(records),
                mta_sts_policy: None,
                unverified: unverified.unwrap_or_default(),
            };
            domain.status = Some(maildomain::status(domain, &observed, facts, now));
        });
        let mailboxes = with_status(&resources.mailboxes, &tenancy, |found| {
            found.spec.address = observations.name(found.uid(), &found.spec.address).to_owned();
            let observed = observations.conditions(found, &found.spec.address);
            let partition = observations.partitions.get(&found.spec.address).copied();
            let mut status =
                mailbox::status(found, &observed, mailbox::Facts { partition, ..Default::default() }, now);
            // Generated passwords are in a file, and the usage is not known.
            status.credentials_secret = None;
            status.conditions.retain(|condition| condition.type_ != kind::NEAR_QUOTA);
            found.status = Some(status);
        });
        let lists = with_status(&resources.lists, &tenancy, |list| {
            let observed = observations.conditions(list, &list.spec.address);
            list.status = Some(mailinglist::status(list, &observed, None, now));
        });
        let (cluster, secrets) = (Arc::new(cluster(resources)), secrets(resources));
        let desks = Vec::new();
        let mut snapshot = Self { url, cluster, domains, mailboxes, lists, desks, secrets };
        snapshot.assess(&resources.desks, &tenancy, now);
        snapshot
    }

    fn assess(&mut self, desks: &[Arc<SupportDesk>], tenancy: &Tenancy, now: Timestamp) {
        let resources = self.resources();
        for desk in desks {
            let desk = &quorumail_desk::labelled_staff::add_to(desk.clone(), &resources.mailboxes);
            let status = assess(desk, desks, tenancy, &resources).status(desk, Some(&self.url), now);
            let mut desk = SupportDesk { status: Some(status), ..(**desk).clone() };
            desk.metadata.creation_timestamp = None;
            self.desks.push(Arc::new(desk));
        }
    }

    /// The resources of the whole cluster.
    pub(crate) fn resources(&self) -> quorumail_desk::Resources {
        let mut resources = quorumail_desk::Resources::new(self.cluster.clone());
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
fn cluster(resources: &Resources) -> MailCluster {
    let mut cluster = resources.clusters.first().cloned().unwrap_or_else(|| {
        let spec = serde_json::from_str("{}").expect("every field of a MailCluster has a default");
        let mut cluster = MailCluster::new("dev", spec);
        let namespace = resources.desks.first().and_then(|desk| desk.namespace());
        cluster.metadata.namespace = namespace.or_else(|| Some(DEFAULT_NAMESPACE.to_owned()));
        cluster
    });
    cluster.metadata.creation_timestamp = None;
    cluster
}

fn secrets(resources: &Resources) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for desk in &resources.desks {
        let namespace = desk.namespace().unwrap_or_default();
        let webhooks = desk.spec.notifications.webhooks.iter().map(|webhook| &webhook.url_secret_ref);
        for reference in webhooks.chain(desk.spec.alertmanager.iter().map(|found| &found.token_secret_ref)) {
            let secret = resources.secrets.get(&(namespace.clone(), reference.name.clone()));
            let value = secret.and_then(|secret| text(secret, &reference.key));
            values.extend(
                value.map(|value| (format!("{namespace}/{}/{}", reference.name, reference.key), value)),
            );
        }
    }
    values
}
