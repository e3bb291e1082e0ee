//! The part of a MailCluster that a desk serves.

/// What a desk sees and changes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Scope {
    /// The whole MailCluster.
    Cluster,
    /// The domains, mailboxes and lists of this namespace, and mail from or to its domains.
    Tenant(String),
}

impl Scope {
    /// Whether resources of this namespace are within the scope.
    pub fn includes(&self, namespace: &str) -> bool {
        match self {
            Self::Cluster => true,
            Self::Tenant(own) => own == namespace,
        }
    }
}
