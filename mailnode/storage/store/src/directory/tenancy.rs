//! The directory as one sender sees it.
//!
//! A tenant can claim a domain that it does not own. Until the claim is verified, the domain is local only for the
//! tenant's own accounts and for mail from other systems. For accounts of other namespaces it is remote.

use crate::{Address, Directory, Domain, QueueClass, QueueEntry, Resolution, Revision};

impl Directory {
    /// Whether this is a tenant's domain or domain alias whose ownership is not verified.
    pub fn is_unverified(&self, name: &Domain) -> bool {
        self.domain(name)
            .is_some_and(|record| Revision::parse(&record.revision).unverified.contains(&name.as_str()))
    }

    /// Whether the domain is served for another namespace than the MailCluster's.
    pub fn is_tenant(&self, name: &Domain) -> bool {
        self.domain(name)
            .is_some_and(|record| Revision::parse(&record.revision).namespace.is_some_and(|n| !n.is_empty()))
    }

    /// Whether both domains are served for the same namespace.
    pub fn share_namespace(&self, one: &Domain, other: &Domain) -> bool {
        let (Some(one), Some(other)) = (self.domain(one), self.domain(other)) else { return false };
        let [one, other] = [&one, &other].map(|record| Revision::parse(&record.revision).namespace);
        one.unwrap_or_default() == other.unwrap_or_default()
    }

    /// Whether `address` is in an unverified domain of another namespace than that of `account`, a mailbox or list.
    pub fn is_hidden_from(&self, address: &Address, account: &Address) -> bool {
        self.is_unverified(address.domain()) && !self.share_namespace(address.domain(), account.domain())
    }

    /// Whether `address` is in a domain of this cluster that is not hidden from `account`.
    pub fn is_hosted_for(&self, address: &Address, account: &Address) -> bool {
        self.domain(address.domain()).is_some() && !self.is_hidden_from(address, account)
    }

    /// [`resolve`](Self::resolve) for mail that `account`, a mailbox or list, sends. `None`: mail from another system.
    /// An address with a [legacy route](Self::legacy_route) is not local.
    pub fn resolve_from(&self, address: &Address, account: Option<&Address>) -> Resolution {
        match account {
            Some(account) if self.is_hidden_from(address, account) => Resolution::NotLocal,
            _ if self.legacy_route(address).is_some() => Resolution::NotLocal,
            _ => self.resolve(address),
        }
    }

    /// [`names`](Self::names), without those that are hidden from `account`.
    pub fn names_from(&self, address: &Address, account: &Address) -> Vec<Address> {
        if self.is_hidden_from(address, account) {
            return vec![address.clone()];
        }
        let mut names = self.names(address);
        names.retain(|name| !self.is_hidden_from(name, account));
        names
    }

    /// The queue for a recipient, by [`resolve_from`](Self::resolve_from).
    pub fn queue_class(&self, recipient: &Address, account: Option<&Address>) -> QueueClass {
        match self.resolve_from(recipient, account) {
            Resolution::NotLocal => QueueClass::Remote,
            Resolution::Mailbox(_) | Resolution::List(..) | Resolution::NoSuchUser => QueueClass::Local,
        }
    }

    /// The queue for a DSN about `entry`.
    ///
    /// A reverse-path in an unverified domain is either the tenant's or, on mail from another system, that of the
    /// domain's real owner. Other systems can send to local recipients only, so the tenant gets the DSN unless the
    /// message was for another namespace.
    pub fn dsn_class(&self, entry: &QueueEntry, to: &Address) -> QueueClass {
        let mut local = entry.recipients.iter().filter(|recipient| {
            recipient.class == QueueClass::Local || self.domain(recipient.address.domain()).is_some()
        });
        if local.any(|recipient| self.is_hidden_from(to, &recipient.address)) {
            return QueueClass::Remote;
        }
        self.queue_class(to, None)
    }
}
