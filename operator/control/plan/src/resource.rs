//! A valid resource, as JSON and as the type that a round takes.

use std::{collections::BTreeMap, fmt, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{
    MailCluster, MailDomain, MailPolicy, Mailbox, MailingList, SupportDesk,
    condition::{kind, reason},
    extension::Extended,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    files::{Object, Place},
    report::Finding,
};

pub(crate) const CLUSTER: &str = "MailCluster";
pub(crate) const DOMAIN: &str = "MailDomain";
pub(crate) const MAILBOX: &str = "Mailbox";
pub(crate) const LIST: &str = "MailingList";
pub(crate) const NAMESPACE: &str = "Namespace";
pub(crate) const SECRET: &str = "Secret";
/// The kinds that describe a lasting state. The others ask for one run, and are only validated.
pub(crate) const LASTING_KINDS: [&str; 9] = [
    CLUSTER,
    DOMAIN,
    MAILBOX,
    LIST,
    "SupportDesk",
    "MailPolicy",
    "MailDirectory",
    "MailMigration",
    "BackupPolicy",
];

/// Identifies an object. As text, it is also its uid in a round.
#[derive(Debug, Default, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Id {
    pub(crate) kind: String,
    /// That of a Namespace is its name.
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Id {
    pub(crate) fn new(kind: &str, namespace: &str, name: &str) -> Self {
        let namespace = if kind == NAMESPACE { name } else { namespace };
        Self { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
    }

    pub(crate) fn of(object: &Value) -> Self {
        // An unquoted number is invalid, but its finding must name the object.
        let written = |field: &str| match &object["metadata"][field] {
            value @ (Value::Number(_) | Value::Bool(_)) => value.to_string(),
            value => text(value).to_owned(),
        };
        Self::new(text(&object["kind"]), &written("namespace"), &written("name"))
    }

    pub(crate) fn of_resource<K: kube::Resource<DynamicType = ()>>(resource: &K) -> Self {
        let (namespace, name) = (resource.meta().namespace.as_deref(), resource.meta().name.as_deref());
        Self::new(&K::kind(&()), namespace.unwrap_or_default(), name.unwrap_or_default())
    }

    pub(crate) fn path(&self) -> String {
        let is_plain = self.kind == NAMESPACE || self.namespace.is_empty();
        if is_plain { self.name.clone() } else { format!("{}/{}", self.namespace, self.name) }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind.as_str() {
            // One that is only assumed to exist.
            CLUSTER if self.name.is_empty() => write!(f, "{CLUSTER} of namespace {}", self.namespace),
            kind => write!(f, "{kind} {}", self.path()),
        }
    }
}

/// Empty for anything but a string.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[derive(Clone)]
pub(crate) enum Typed {
    Cluster(Arc<Extended<MailCluster>>),
    Domain(Arc<Extended<MailDomain>>),
    Mailbox(Arc<Extended<Mailbox>>),
    List(Arc<Extended<MailingList>>),
    Desk(Arc<SupportDesk>),
    Policy(Arc<MailPolicy>),
    Other,
}

#[derive(Clone)]
pub(crate) struct Resource {
    pub(crate) id: Id,
    /// Of two resources that claim one name, the older gets it.
    pub(crate) created: Timestamp,
    pub(crate) value: Arc<Value>,
    pub(crate) typed: Typed,
    /// Set if the files under review define it.
    pub(crate) place: Option<Place>,
}

pub(crate) type Resources = BTreeMap<Id, Resource>;

impl Resource {
    /// From an object as the API server stores it.
    pub(crate) fn new(Object { id, value, place }: Object, created: Timestamp) -> serde_json::Result<Self> {
        fn parse<K>(value: &Value, id: &Id, created: Timestamp) -> serde_json::Result<Arc<K>>
        where
            K: DeserializeOwned + kube::Resource,
        {
            let mut resource = K::deserialize(value)?;
            let metadata = resource.meta_mut();
            (metadata.uid, metadata.namespace) = (Some(id.to_string()), Some(id.namespace.clone()));
            (metadata.creation_timestamp, metadata.deletion_timestamp) = (Some(Time(created)), None);
            Ok(Arc::new(resource))
        }
        let typed = match id.kind.as_str() {
            CLUSTER => Typed::Cluster(parse(&value, &id, created)?),
            DOMAIN => Typed::Domain(parse(&value, &id, created)?),
            MAILBOX => Typed::Mailbox(parse(&value, &id, created)?),
            LIST => Typed::List(parse(&value, &id, created)?),
            "SupportDesk" => Typed::Desk(parse(&value, &id, created)?),
            "MailPolicy" => Typed::Policy(parse(&value, &id, created)?),
            _ => Typed::Other,
        };
        Ok(Self { id, created, value: Arc::new(value), typed, place })
    }

    /// The address or domain that an account's resource declares.
    pub(crate) fn account_name(&self) -> Option<&str> {
        match &self.typed {
            Typed::Domain(domain) => Some(&domain.spec.domain),
            Typed::Mailbox(mailbox) => Some(&mailbox.spec.address),
            Typed::List(list) => Some(&list.spec.address),
            _ => None,
        }
    }

    /// The spec, in a form that does not depend on how its defaults were written.
    pub(crate) fn spec(&self) -> Value {
        match &self.typed {
            Typed::Cluster(cluster) => json!(cluster)["spec"].take(),
            Typed::Domain(domain) => json!(domain)["spec"].take(),
            Typed::Mailbox(mailbox) => json!(mailbox)["spec"].take(),
            Typed::List(list) => json!(list)["spec"].take(),
            Typed::Policy(policy) => json!(policy.spec),
            Typed::Desk(_) | Typed::Other => self.value["spec"].clone(),
        }
    }

    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self.value["metadata"]["annotations"][key].as_str()
    }

    /// Places a finding at one of its fields.
    pub(crate) fn locate(&self, field: &str, finding: Finding) -> Finding {
        finding.about(&self.id).at(self.place.as_ref(), field)
    }

    /// Whether its status says that the mailnodes store nothing for it.
    pub(crate) fn is_unserved(&self) -> bool {
        self.condition(kind::UNSERVED).is_some()
    }

    /// Whether it is unserved for a reason that a plan cannot see, such as a missing Secret or approval.
    pub(crate) fn awaits_other_cause(&self) -> bool {
        let is_visible =
            |ready: &Value| [reason::DOMAIN_NOT_FOUND, reason::CONFLICT].contains(&text(&ready["reason"]));
        self.is_unserved() && !self.condition(kind::READY).is_some_and(is_visible)
    }

    /// One of the conditions in its status.
    pub(crate) fn condition(&self, kind: &str) -> Option<&Value> {
        self.value["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
    }
}
