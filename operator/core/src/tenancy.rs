//! Who may use a MailCluster, and whose an entry of its directory is. Pure.
//!
//! A MailCluster serves its own namespace and those that it names in `spec.allowedNamespaces`. Every entry that is put for another
//! namespace says so in its revision, which the mailnodes keep and list back: so what one namespace has is never handed to
//! another because an object was deleted, was made earlier or lost its permission, and the mail of a deleted mailbox comes
//! back to none but the namespace that it was deleted in. What comes out of a backup stays whose it was as well.

use kube::{Resource, ResourceExt as _};
use quorumail_client::ownership::Owner;
use quorumail_crds::{
    ClusterRef, MailCluster,
    condition::{Observed, kind, reason},
};

/// In `spec.allowedNamespaces`: every namespace.
const ALL_NAMESPACES: &str = "*";

/// Which namespaces may use a MailCluster.
#[derive(Debug, Clone)]
pub struct Tenancy {
    /// Namespace of the MailCluster; none where namespaces mean nothing.
    home: Option<String>,
    allowed: Vec<String>,
}

impl Tenancy {
    /// Of a MailCluster.
    pub fn of(cluster: &MailCluster) -> Self {
        Self {
            home: Some(cluster.namespace().unwrap_or_default()),
            allowed: cluster.spec.allowed_namespaces.clone(),
        }
    }

    /// Everything belongs to one and the same, whatever its namespace: for `quorumail dev`.
    pub fn without_namespaces() -> Self {
        Self { home: None, allowed: Vec::new() }
    }

    /// Whether an object may use the MailCluster.
    pub fn allows<K: Resource>(&self, object: &K) -> bool {
        self.allows_namespace(object.meta().namespace.as_deref().unwrap_or_default())
    }

    /// Whether what is in a namespace may use it.
    pub fn allows_namespace(&self, namespace: &str) -> bool {
        self.home.as_deref().is_none_or(|home| home == namespace)
            || self.allowed.iter().any(|allowed| allowed == ALL_NAMESPACES || allowed == namespace)
    }

    /// Whose the entry of an object is.
    pub fn owner<K: Resource>(&self, object: &K) -> Owner {
        self.owner_in(object.meta().namespace.as_deref().unwrap_or_default())
    }

    /// Whose an entry is whose object is or was in this namespace.
    pub fn owner_in(&self, namespace: &str) -> Owner {
        Owner::new(self.home.as_deref().is_some_and(|home| home != namespace).then(|| namespace.to_owned()))
    }

    /// Whether an object may have an entry removed that is there, of this owner. Who may not use the MailCluster any more still
    /// takes away what is surely his own.
    pub fn may_remove<K: Resource>(&self, object: &K, held_by: Option<&Owner>) -> bool {
        let owner = self.owner(object);
        match held_by {
            Some(holder) => *holder == owner,
            None => self.allows(object),
        }
    }
}

/// The MailCluster that an object of `namespace` names in another one, where it may use it. Whether it exists is nobody's business
/// who may not.
pub fn admitted<C: std::ops::Deref<Target = MailCluster>>(
    cluster: Option<C>,
    named: &ClusterRef,
    namespace: &str,
) -> Result<C, Observed> {
    let allowed = cluster.filter(|cluster| Tenancy::of(cluster).allows_namespace(namespace));
    allowed.ok_or_else(|| {
        let text = format!(
            "there is no MailCluster {}/{} that allows namespace {namespace}: add {namespace} to its \
             spec.allowedNamespaces, or correct clusterRef",
            named.namespace_for(namespace),
            named.name
        );
        Observed::no(kind::READY, reason::NOT_ALLOWED, text)
    })
}

/// What somebody is told who names a MailCluster of another namespace than `watched`, the only one that the operator looks after.
pub fn out_of_sight(named: &ClusterRef, watched: &str) -> Observed {
    let text = format!(
        "this operator watches only namespace {watched}, and MailCluster {}/{} is in another: correct clusterRef, or \
         run an operator that watches all namespaces",
        named.namespace_for(watched),
        named.name
    );
    Observed::no(kind::READY, reason::CLUSTER_NOT_FOUND, text)
}

/// What somebody is told who asks for a name that another namespace has.
pub fn taken(what: &str, name: &str) -> Observed {
    let text = format!(
        "{what} {name} is already in use; choose another, or contact the MailCluster's administrator"
    );
    Observed::no(kind::READY, reason::CONFLICT, text)
}

#[cfg(test)]
#[path = "tenancy_tests.rs"]
mod tests;
