//! Which namespace owns a directory entry. The owner is encoded in the entry's revision, which the mailnodes store and
//! return without interpreting it.

use std::fmt;

use crate::admin::Listing;

/// What every revision that is put from resources starts with; entries put by others are left alone.
pub const REVISION_PREFIX: &str = "r1-";
/// Stands between a revision and the namespace that an entry belongs to.
const MARK: char = '@';
/// Revision of what a restore makes: neither the operator nor `quorumail dev` takes it away while no resource tells of it, and both
/// put their own over it once one does. Where it is somebody's, [`MARK`] and the namespace follow.
pub const RESTORED: &str = "restored";

/// Whose an entry of the directory is: the namespace of its resource, and nothing for that of the MailCluster itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owner(Option<String>);

impl Owner {
    /// The owner in `namespace`; `None` stands for the MailCluster's own namespace.
    pub fn new(namespace: Option<String>) -> Self {
        Self(namespace)
    }

    /// A revision that says whose the entry is.
    pub fn mark(&self, revision: &str) -> String {
        match &self.0 {
            Some(namespace) => format!("{revision}{MARK}{namespace}"),
            None => revision.to_owned(),
        }
    }

    /// Whether it is another namespace's than that of the MailCluster.
    pub fn is_tenant(&self) -> bool {
        self.0.is_some()
    }

    /// The namespace of its resource; `home` is that of the MailCluster.
    pub fn namespace<'a>(&'a self, home: &'a str) -> &'a str {
        self.0.as_deref().unwrap_or(home)
    }

    /// Whose the entry with this revision is; nobody's where neither it nor what it was restored from was put for a resource.
    pub fn read(revision: &str) -> Option<Self> {
        let (start, namespace) = match revision.split_once(MARK) {
            // Mailnodes put a `-` behind it while they cannot do all that was asked; no namespace ends with one.
            Some((start, namespace)) => (start, Some(namespace.trim_end_matches('-'))),
            None => (revision, None),
        };
        let is_somebodys = start.starts_with(REVISION_PREFIX) || (start == RESTORED && namespace.is_some());
        is_somebodys.then(|| Self(namespace.filter(|namespace| !namespace.is_empty()).map(str::to_owned)))
    }

    /// The revision of what is restored from an entry with this one.
    pub fn restored(revision: &str) -> String {
        match Self::read(revision) {
            Some(Self(namespace)) => format!("{RESTORED}{MARK}{}", namespace.unwrap_or_default()),
            None => RESTORED.to_owned(),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("the MailCluster's own namespace"))
    }
}

impl Listing {
    /// Who has a domain, as one of its own or as an alias of one.
    pub fn domain_owner(&self, domain: &str) -> Option<Owner> {
        let domain = self.aliases.get(domain).map_or(domain, String::as_str);
        self.domains.get(domain).and_then(|entry| Owner::read(&entry.revision))
    }

    /// Whether a domain is served as one of its own, for this very owner.
    pub fn is_served_for(&self, domain: &str, owner: &Owner) -> bool {
        self.domains.contains_key(domain) && self.domain_owner(domain).is_some_and(|holder| holder == *owner)
    }

    /// Who has a mailbox.
    pub fn mailbox_owner(&self, address: &str) -> Option<Owner> {
        self.mailboxes.get(address).and_then(|entry| Owner::read(&entry.revision))
    }

    /// Who has a mailing list.
    pub fn list_owner(&self, address: &str) -> Option<Owner> {
        self.lists.get(address).and_then(|entry| Owner::read(&entry.revision))
    }

    /// Whether a domain or an address is another's. An address is so with its domain, with a mailbox or list there, and while what one had that
    /// was deleted there is kept.
    pub fn is_anothers(&self, name: &str, owner: &Owner) -> bool {
        let domain = if name.contains('@') { domain_of(name) } else { name };
        let kept = self.deleted.get(name).and_then(|revision| Owner::read(revision));
        let holders = [self.domain_owner(domain), self.mailbox_owner(name), self.list_owner(name), kept];
        holders.into_iter().flatten().any(|holder| holder != *owner)
    }
}

/// The domain of an address; empty when there is none.
pub fn domain_of(address: &str) -> &str {
    address.rsplit_once('@').map_or("", |(_, domain)| domain)
}
