//! The Kubernetes resources in a backup: what makes a MailCluster anew, as a list that `kubectl apply` takes. Pure.
//!
//! Kept is what people wrote, without what the API server and the operator add. Runs ([`RUNS`]) are no part of it: applied again
//! they would run again. Of Secrets only the keys that something refers to are kept, so that a backup never holds more than
//! Quorumail reads, and never the key that it is encrypted with. What the operator makes for its own connections to mailnodes
//! is left out too: it makes new ones, and whoever reads a backup must not pass for it.
//!
//! Other namespaces that use the MailCluster have their objects in it as well, and of their Secrets what the operator made there. What they
//! wrote themselves is not for those who have the backups; the passwords are in the mailnodes' directory, hashed, and come back with it.
//! So a MailCluster that is made of a backup is marked as one that knows more people later than at first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use quorumail_crds::{
    AWAITS_RESTORE_ANNOTATION, BackupPolicy, MailCluster, MailDomain, Mailbox, MailingList, SupportDesk,
    condition::reason, extension::manifest,
};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    accounts::gate::UNAPPROVED_ANNOTATION,
    directory::Listing,
    mailbox::{ADDRESS_KEY, PASSWORD_KEY, credentials_name, directory_credential, is_generated},
    names::{Key, dkim_secret_name, public_secret},
    secret_keys::{ACCESS_KEY, CA, CERT_KEY, DKIM_KEYS, KEY_KEY, SECRET_KEY},
    tenancy::Tenancy,
};

/// Kinds that are kept, in the order in which they are applied: a Mailbox finds its Secret.
pub const KINDS: [&str; 6] =
    ["Secret", "MailCluster", "MailDomain", "Mailbox", "MailingList", "BackupPolicy"];
/// The kind that is kept and applied after all of [`KINDS`]: a desk finds its Mailbox.
pub const DESK: &str = "SupportDesk";
/// The kind that a backup holds among the desk's records instead, because the work on it is in its status.
pub const INCIDENT: &str = "MailIncident";
/// The kind that is kept and applied last, so that it finds the Mailboxes that it has created.
pub const DIRECTORY: &str = "MailDirectory";
/// Not kept, like [`RUNS`].
pub const MIGRATION: &str = "MailMigration";
/// Kinds of Quorumail that are not kept.
pub const RUNS: [&str; 2] = ["MailBackup", "MailRestore"];
/// What kubectl remembers of what it applied: everything once more, and of a Secret also what nothing refers to.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// What one namespace has of a MailCluster.
#[derive(Debug, Clone, Default)]
pub struct Accounts {
    /// Its domains.
    pub domains: Vec<Arc<MailDomain>>,
    /// Its mailboxes.
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// Its mailing lists.
    pub lists: Vec<Arc<MailingList>>,
    /// Its support desks.
    pub desks: Vec<Arc<SupportDesk>>,
}

/// What belongs to a MailCluster.
#[derive(Debug, Clone)]
pub struct Members {
    /// The MailCluster itself.
    pub cluster: Arc<MailCluster>,
    /// What its own namespace has.
    pub own: Accounts,
    /// What others have, by namespace.
    pub tenants: BTreeMap<String, Accounts>,
    /// Its backups.
    pub policies: Vec<Arc<BackupPolicy>>,
    /// What may belong to it and is not kept, each with the reason.
    pub left_out: Vec<String>,
}

/// A Secret that members refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// Who does, for people.
    pub by: String,
    /// Its keys that are read.
    pub keys: BTreeSet<String>,
    /// Whether it counts only where the operator made it, and a password only where the operator drew it.
    pub only_made: bool,
}

impl Accounts {
    /// Each of them, cleaned, in the order in which they are applied. Those that are being deleted are none any more.
    pub fn objects(&self) -> impl Iterator<Item = Value> {
        let domains = self.domains.iter().filter(|o| stays(&***o)).map(|o| cleaned(&**o));
        let mailboxes = self.mailboxes.iter().filter(|o| stays(&***o)).map(|o| cleaned(&**o));
        let lists = self.lists.iter().filter(|o| stays(&***o)).map(|o| cleaned(&**o));
        let desks = self.desks.iter().filter(|o| stays(&***o)).map(|o| cleaned(&**o));
        domains.chain(mailboxes).chain(lists).chain(desks)
    }

    /// The Secrets that the operator made for them in `namespace`, which is not that of the MailCluster.
    pub fn made_secrets(&self, namespace: &str) -> BTreeMap<Key, Wanted> {
        let want = |name: String, by: String, keys: &[&str]| {
            let keys = keys.iter().map(|key| (*key).to_owned()).collect();
            ((namespace.to_owned(), name), Wanted { by, keys, only_made: true })
        };
        let keys = self.signed().map(|domain| {
            let by = format!("MailDomain {namespace}/{}", domain.name_any());
            want(dkim_secret_name(domain), by, &[DKIM_KEYS])
        });
        let without = self.mailboxes.iter().filter(|mailbox| {
            mailbox.spec.password_secret_ref.is_none() && directory_credential(mailbox).is_none()
        });
        let passwords = without.filter(|mailbox| stays(&***mailbox)).map(|mailbox| {
            let by = format!("Mailbox {namespace}/{}", mailbox.name_any());
            want(credentials_name(mailbox), by, &[ADDRESS_KEY, PASSWORD_KEY])
        });
        keys.chain(passwords).collect()
    }

    /// Domains that have DKIM keys. New ones would not be those whose records are published.
    fn signed(&self) -> impl Iterator<Item = &Arc<MailDomain>> {
        let signed = self.domains.iter().filter(|domain| !domain.spec.dkim.algorithms.is_empty());
        signed.filter(|domain| stays(&***domain))
    }
}

impl Members {
    /// Of what means a MailCluster that which may use it.
    pub fn new(
        cluster: Arc<MailCluster>,
        found: crate::accounts::Members,
        policies: Vec<Arc<BackupPolicy>>,
        left_out: Vec<String>,
    ) -> Self {
        let crate::accounts::Members { tenancy, domains, mailboxes, lists } = found;
        // The same resources are the same bytes, which a backup need not send again.
        let (mut domains, mut mailboxes, mut lists, mut policies) = (domains, mailboxes, lists, policies);
        domains.sort_by_cached_key(|domain| domain.name_any());
        mailboxes.sort_by_cached_key(|mailbox| mailbox.name_any());
        lists.sort_by_cached_key(|list| list.name_any());
        policies.sort_by_cached_key(|policy| policy.name_any());
        let mut tenants = BTreeMap::<String, Accounts>::new();
        for domain in domains.into_iter().filter(|domain| tenancy.allows(&**domain)) {
            tenants.entry(domain.namespace().unwrap_or_default()).or_default().domains.push(domain);
        }
        for mailbox in mailboxes.into_iter().filter(|mailbox| tenancy.allows(&**mailbox)) {
            tenants.entry(mailbox.namespace().unwrap_or_default()).or_default().mailboxes.push(mailbox);
        }
        for list in lists.into_iter().filter(|list| tenancy.allows(&**list)) {
            tenants.entry(list.namespace().unwrap_or_default()).or_default().lists.push(list);
        }
        let own = tenants.remove(&cluster.namespace().unwrap_or_default()).unwrap_or_default();
        Self { cluster, own, tenants, policies, left_out }
    }

    /// Adds the SupportDesks that may use the MailCluster.
    #[must_use]
    pub fn with_desks(mut self, desks: Vec<Arc<SupportDesk>>) -> Self {
        for desk in desks {
            let accounts = match desk.namespace() == self.cluster.namespace() {
                true => &mut self.own,
                false => self.tenants.entry(desk.namespace().unwrap_or_default()).or_default(),
            };
            accounts.desks.push(desk);
        }
        self
    }

    /// Leaves out the domains that the mailnodes have for another namespace, and such aliases of the others. Applied again all MailDomains are of
    /// the same age, and these claims might win.
    pub fn leave_out_anothers(&mut self, listing: &Listing) {
        let tenancy = Tenancy::of(&self.cluster);
        let all = std::iter::once(&mut self.own).chain(self.tenants.values_mut());
        for domains in all.map(|accounts| &mut accounts.domains) {
            domains.retain_mut(|domain| {
                let owner = tenancy.owner(&**domain);
                let is_anothers = |name: &String| listing.is_anothers(&name.to_lowercase(), &owner);
                let who =
                    format!("MailDomain {}/{}", domain.namespace().unwrap_or_default(), domain.name_any());
                if !domain.spec.previous_domains.is_empty() {
                    // Neither a refused rename nor a previous name may claim another namespace's domain.
                    let served = domain.served_domain().to_owned();
                    let spec = &mut Arc::make_mut(domain).spec;
                    if is_anothers(&spec.domain) {
                        spec.domain = served;
                    }
                    spec.previous_domains.retain(|name| *name != spec.domain && !is_anothers(name));
                }
                if is_anothers(&domain.spec.domain) {
                    self.left_out.push(format!("{who}: another namespace owns {}", domain.spec.domain));
                    return false;
                }
                if domain.spec.aliases.iter().any(is_anothers) {
                    let aliases = &mut Arc::make_mut(domain).spec.aliases;
                    for alias in aliases.extract_if(.., |alias| is_anothers(alias)) {
                        self.left_out.push(format!("alias {alias} of {who}: another namespace owns it"));
                    }
                }
                true
            });
        }
    }

    /// Each of its own namespace, cleaned, in the order in which they are applied. Those that are being deleted are none any more.
    pub fn objects(&self) -> impl Iterator<Item = Value> {
        let mut cluster = MailCluster::clone(&self.cluster);
        // Applied again, they would load the state of this cluster's predecessor.
        (cluster.spec.standby, cluster.spec.recovery) = (None, None);
        let cluster = std::iter::once(cleaned(&cluster));
        let policies = self.policies.iter().filter(|o| stays(&***o)).map(|o| cleaned(&**o));
        cluster.chain(self.own.objects()).chain(policies)
    }

    /// The Secrets of its own namespace that they refer to, and those that the operator made for them, by name.
    pub fn secrets(&self) -> BTreeMap<String, Wanted> {
        let mut secrets = BTreeMap::<String, Wanted>::new();
        let mut want = |name: &str, by: String, keys: &[&str]| {
            let new = || Wanted { by, keys: BTreeSet::new(), only_made: false };
            let wanted = secrets.entry(name.to_owned()).or_insert_with(new);
            wanted.keys.extend(keys.iter().map(|key| (*key).to_owned()));
        };
        let (name, spec) = (self.cluster.name_any(), &self.cluster.spec);
        let by = format!("MailCluster {name}");
        want(&public_secret(&self.cluster), by.clone(), &[CERT_KEY, KEY_KEY]);
        if let Some(relay) = spec.smtp.relay.as_ref().and_then(|relay| relay.secret_ref.as_ref()) {
            want(&relay.name, by.clone(), &["username", "password"]);
        }
        for (_, secret) in spec.smtp.relay_secrets() {
            want(secret, by.clone(), &["username", "password"]);
        }
        for registry in &spec.image_pull_secrets {
            want(&registry.name, by.clone(), &[".dockerconfigjson"]);
        }
        for domain in self.own.signed() {
            want(&dkim_secret_name(domain), format!("MailDomain {}", domain.name_any()), &[DKIM_KEYS]);
        }
        for mailbox in self.own.mailboxes.iter().filter(|mailbox| stays(&***mailbox)) {
            let by = format!("Mailbox {}", mailbox.name_any());
            match &mailbox.spec.password_secret_ref {
                Some(reference) => want(&reference.name, by, &[&reference.key]),
                None if directory_credential(mailbox).is_some() => {}
                None => want(&credentials_name(mailbox), by, &[ADDRESS_KEY, PASSWORD_KEY]),
            }
        }
        for desk in self.own.desks.iter().filter(|desk| stays(&***desk)) {
            let webhooks = desk.spec.notifications.webhooks.iter().map(|webhook| &webhook.url_secret_ref);
            for reference in
                webhooks.chain(desk.spec.alertmanager.iter().map(|found| &found.token_secret_ref))
            {
                want(&reference.name, format!("{DESK} {}", desk.name_any()), &[&reference.key]);
            }
        }
        let policies: Vec<_> = self.policies.iter().filter(|policy| stays(&***policy)).collect();
        for policy in &policies {
            // What the operator makes for a volume it makes anew.
            let Some(s3) = &policy.spec.target.s3 else { continue };
            let by = format!("BackupPolicy {}", policy.name_any());
            if !s3.web_identity {
                want(&s3.credentials_secret_ref.name, by.clone(), &[ACCESS_KEY, SECRET_KEY]);
            }
            if let Some(ca) = &s3.ca_secret_ref {
                want(&ca.name, by, &[CA]);
            }
        }
        // Whoever reads a backup has its key; those of other policies would open other backups.
        for key in self.policies.iter().map(|policy| &policy.spec.encryption_key_secret_ref) {
            if let Some(wanted) = secrets.get_mut(&key.name) {
                wanted.keys.remove(&key.key);
            }
        }
        secrets.retain(|_, wanted| !wanted.keys.is_empty());
        secrets
    }
}

fn stays<K: kube::Resource>(object: &K) -> bool {
    object.meta().deletion_timestamp.is_none()
}

/// An object with its additional fields, and without those that the API server and the operator add.
pub fn cleaned<K: Serialize>(object: &K) -> Value {
    clean(manifest(object))
}

/// Whether a status says that the spec has not been approved.
fn is_unapproved(status: &Value) -> bool {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions
        .any(|one| one["reason"] == reason::AWAITING_APPROVAL || one["reason"] == reason::APPROVAL_REFUSED)
}

/// An object as a person would apply it: without its status and what the API server, kubectl and controllers add.
fn clean(mut object: Value) -> Value {
    let was_marked = object["metadata"]["annotations"][UNAPPROVED_ANNOTATION] == "true";
    let Some(fields) = object.as_object_mut() else { return object };
    // An object that is read back from a backup has no status, and keeps its mark.
    let is_unapproved = fields.remove("status").map_or(was_marked, |status| is_unapproved(&status));
    let mut metadata = Map::new();
    if let Some(Value::Object(mut found)) = fields.remove("metadata") {
        if let Some(annotations) = found.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.remove(LAST_APPLIED);
            annotations.remove(UNAPPROVED_ANNOTATION);
        }
        if is_unapproved {
            found.entry("annotations").or_insert_with(|| json!({}))[UNAPPROVED_ANNOTATION] = "true".into();
        }
        for key in ["name", "namespace", "labels", "annotations"] {
            let is_empty = |value: &Value| value.is_null() || value.as_object().is_some_and(Map::is_empty);
            if let Some(value) = found.remove(key).filter(|value| !is_empty(value)) {
                metadata.insert(key.to_owned(), value);
            }
        }
    }
    fields.insert("metadata".to_owned(), metadata.into());
    object
}

/// A Secret with the keys that are wanted of it, and the keys that it does not have. A password that must have been drawn and was not is in
/// neither: its mailbox goes on with the one that the mailnodes have.
pub fn part_of(secret: &Secret, wanted: &Wanted) -> (Value, Vec<String>) {
    let mut part = secret.clone();
    let there = part.data.get_or_insert_default();
    there.retain(|key, _| wanted.keys.contains(key));
    let missing = wanted.keys.iter().filter(|key| !there.contains_key(*key)).cloned().collect();
    there.retain(|key, value| !wanted.only_made || key != PASSWORD_KEY || is_generated(&value.0));
    (cleaned(&part), missing)
}

/// A list with more bytes than it may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the resources exceed {} MiB", limit >> 20)]
pub struct TooLarge {
    limit: usize,
}

/// A list in the making.
#[derive(Debug)]
pub struct List {
    json: Vec<u8>,
    limit: usize,
}

const HEAD: &[u8] = br#"{"apiVersion":"v1","kind":"List","items":["#;
const END: &[u8] = b"]}";

impl List {
    /// An empty one that becomes at most so many bytes long.
    pub fn new(limit: usize) -> Self {
        Self { json: HEAD.to_vec(), limit }
    }

    /// Adds an object; one that does not fit is not added.
    ///
    /// # Errors
    /// When there is no room for it.
    pub fn add(&mut self, object: &Value) -> Result<(), TooLarge> {
        let before = self.json.len();
        if before > HEAD.len() {
            self.json.push(b',');
        }
        serde_json::to_writer(&mut self.json, object).expect("JSON is written to memory");
        if self.json.len() + END.len() > self.limit {
            self.json.truncate(before);
            return Err(TooLarge { limit: self.limit });
        }
        Ok(())
    }

    /// How long it is, for [`shorten`](Self::shorten).
    pub fn mark(&self) -> usize {
        self.json.len()
    }

    /// Takes out what was added since.
    pub fn shorten(&mut self, mark: usize) {
        self.json.truncate(mark);
    }

    /// The list.
    pub fn finish(mut self) -> Vec<u8> {
        self.json.extend_from_slice(END);
        self.json
    }
}

/// What was read out of a backup.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredResources {
    /// In the order in which they are applied.
    pub objects: Vec<Value>,
    /// Namespace of the MailCluster; none where the backup does not say it.
    home: Option<String>,
}

impl StoredResources {
    /// As one object.
    pub fn list(&self) -> Value {
        json!({"apiVersion": "v1", "kind": "List", "items": self.objects})
    }

    /// Secrets among them.
    pub fn secrets(&self) -> usize {
        self.objects.iter().filter(|object| kind_of(object) == "Secret").count()
    }

    /// Leaves no Secrets.
    pub fn without_secrets(&mut self) {
        self.objects.retain(|object| kind_of(object) != "Secret");
    }

    /// Leaves what belongs into these namespaces.
    pub fn only(&mut self, namespaces: &[String]) {
        self.objects.retain(|object| namespaces.iter().any(|only| namespace_of(object) == Some(&**only)));
    }

    /// How many objects belong into each namespace.
    pub fn namespaces(&self) -> BTreeMap<&str, usize> {
        let mut namespaces = BTreeMap::new();
        for namespace in self.objects.iter().filter_map(namespace_of) {
            *namespaces.entry(namespace).or_default() += 1;
        }
        namespaces
    }

    /// Has the MailCluster go to another namespace, with all that is in its own. What other namespaces have stays there, and names it where
    /// it is then.
    ///
    /// # Errors
    /// When one of those has that namespace.
    pub fn move_to(&mut self, namespace: &str) -> Result<(), String> {
        let home = self.home.replace(namespace.to_owned());
        let is_own = |object: &Value| match (namespace_of(object), &home) {
            (Some(own), Some(home)) => own == home,
            _ => true,
        };
        if self.objects.iter().any(|object| !is_own(object) && namespace_of(object) == Some(namespace)) {
            return Err(format!(
                "namespace {namespace} has its own objects in this backup, which use the MailCluster from there; \
                 choose another namespace"
            ));
        }
        for object in &mut self.objects {
            let is_own = is_own(object);
            if let Some(metadata) = object.get_mut("metadata").filter(|_| is_own) {
                metadata["namespace"] = namespace.into();
            }
            if let Some(named) = object.pointer_mut("/spec/clusterRef/namespace")
                && named.as_str() == home.as_deref()
            {
                *named = namespace.into();
            }
        }
        Ok(())
    }
}

fn kind_of(object: &Value) -> &str {
    object.get("kind").and_then(Value::as_str).unwrap_or_default()
}

fn namespace_of(object: &Value) -> Option<&str> {
    object.pointer("/metadata/namespace").and_then(Value::as_str)
}

fn await_restore(cluster: &mut Value) {
    let Some(metadata) = cluster.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
    if let Some(annotations) = annotations.as_object_mut() {
        annotations.insert(AWAITS_RESTORE_ANNOTATION.to_owned(), "true".into());
    }
}

/// Reads a list back. The MailCluster in it awaits a restore.
///
/// # Errors
/// What is wrong with it.
pub fn read(json: &[u8]) -> Result<StoredResources, String> {
    let list: Value = serde_json::from_slice(json).map_err(|error| format!("not valid JSON: {error}"))?;
    let Value::Object(mut list) = list else { return Err("not a Kubernetes List".to_owned()) };
    let Some(Value::Array(items)) = list.remove("items") else {
        return Err("not a Kubernetes List".to_owned());
    };
    let mut objects: Vec<Value> = items.into_iter().map(clean).collect();
    objects.iter_mut().filter(|object| kind_of(object) == "MailCluster").for_each(await_restore);
    objects.sort_by_key(|object| {
        KINDS.iter().chain(&[DESK, DIRECTORY]).position(|known| *known == kind_of(object))
    });
    let cluster = objects.iter().find(|object| kind_of(object) == "MailCluster");
    let home = cluster.and_then(namespace_of).map(str::to_owned);
    Ok(StoredResources { objects, home })
}

#[cfg(test)]
#[path = "backup_resources_tests.rs"]
mod tests;
