//! Selects the parts of a backup to restore, and their target names. No I/O.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use quorumail_backup::{BackupId, Manifest};
use quorumail_client::probe_mailbox::is_made_by_probe;
use quorumail_message::{Address, Domain};
use quorumail_proto::admin::ListExtension;
use quorumail_store::{
    DkimKey, DomainRecord, Forwarding, LegacyRoute, ListId, ListRecord, MailboxId, MailboxRecord,
    PartitionId, Store, StsMode,
};

use super::{RestoreError, RestoreRequest};

/// The hierarchy separator in folder names.
const SEPARATOR: char = '/';

/// The part of a backup to restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// Everything.
    Cluster,
    /// A domain with all its mailboxes.
    Domain(String),
    /// The mailbox with this address.
    Mailbox(String),
    /// A folder with its subfolders.
    Folder {
        /// The mailbox's address.
        mailbox: String,
        /// The folder's full name.
        folder: String,
    },
}

impl Scope {
    pub(super) fn check(&self, request: &RestoreRequest) -> Result<(), RestoreError> {
        let of_one = matches!(self, Self::Mailbox(_) | Self::Folder { .. });
        if request.into.is_some() && !of_one {
            let text = "only a single mailbox or folder can be restored into another mailbox";
            return Err(RestoreError::Request(text.to_owned()));
        }
        if request.prefix.as_deref().is_some_and(|prefix| prefix.trim_matches(SEPARATOR).trim().is_empty()) {
            return Err(RestoreError::Request("the folder prefix must not be empty".to_owned()));
        }
        Ok(())
    }

    /// The mailbox's address, if the scope is a mailbox or a folder.
    fn mailbox(&self) -> Option<&str> {
        match self {
            Self::Mailbox(address) | Self::Folder { mailbox: address, .. } => Some(address),
            Self::Cluster | Self::Domain(_) => None,
        }
    }

    /// Whether a folder is in scope. INBOX is case-insensitive (RFC 9051 5.1).
    pub(super) fn has_folder(&self, name: &str) -> bool {
        let Self::Folder { folder, .. } = self else { return true };
        let (folder, name) = (with_inbox(folder.trim_matches(SEPARATOR)), with_inbox(name));
        let below = name.strip_prefix(&*folder);
        below.is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
    }
}

/// Normalizes a leading INBOX to upper case.
fn with_inbox(name: &str) -> Cow<'_, str> {
    let (first, rest) = name.split_at(name.find(SEPARATOR).unwrap_or(name.len()));
    if first != "INBOX" && first.eq_ignore_ascii_case("INBOX") {
        return format!("INBOX{rest}").into();
    }
    name.into()
}

/// A mailbox of the backup, or the archive of a mailing list, and where its mail goes.
#[derive(Debug, Clone)]
pub(super) struct Part {
    /// The record in the backup; `None` for the archive of a mailing list.
    pub(super) record: Option<Arc<MailboxRecord>>,
    /// Its id in the backup.
    pub(super) mailbox: MailboxId,
    /// Its partition in the backup.
    pub(super) partition: PartitionId,
    /// The address of the target mailbox or list.
    pub(super) to: String,
    /// The current names of renamed folders, by their names in the backup.
    pub(super) renamed: Arc<BTreeMap<String, String>>,
}

impl Part {
    /// Whether its mail goes into a mailbox that it was not in.
    pub(super) fn is_another(&self) -> bool {
        let was = self.record.as_ref().map(|record| record.address.to_string());
        was.is_some_and(|was| !was.eq_ignore_ascii_case(&self.to)) && !self.is_deleted()
    }

    /// Whether it is a deleted mailbox. The mailnodes name those `ADDRESS#ID`.
    pub(super) fn is_deleted(&self) -> bool {
        self.to.rsplit_once('@').is_some_and(|(_, domain)| domain.contains('#'))
    }

    /// The target name of a folder of the backup.
    pub(super) fn target_name(&self, prefix: Option<&str>, name: &str) -> String {
        target_name(prefix, self.renamed.get(name).map_or(name, String::as_str))
    }
}

/// All that is to be restored.
#[derive(Debug, Clone)]
pub(super) struct Parts {
    /// Domains that the mailboxes need.
    pub(super) domains: Vec<Arc<DomainRecord>>,
    /// The DKIM keys of these domains.
    pub(super) keys: BTreeMap<Domain, Arc<[DkimKey]>>,
    /// Those of these that have an MTA-STS policy.
    pub(super) sts: BTreeMap<Domain, StsMode>,
    pub(super) legacy_routes: BTreeMap<Domain, Arc<LegacyRoute>>,
    pub(super) domain_extensions: BTreeMap<Domain, Bytes>,
    /// Mailboxes, and archives of the lists.
    pub(super) mailboxes: Vec<Part>,
    /// The forwarding settings of these mailboxes.
    pub(super) forwardings: BTreeMap<MailboxId, Arc<Forwarding>>,
    /// The extensions of their records.
    pub(super) extensions: BTreeMap<MailboxId, Bytes>,
    pub(super) lists: Vec<Arc<ListRecord>>,
    pub(super) list_extensions: BTreeMap<ListId, Bytes>,
}

impl Parts {
    /// A domain's DKIM keys.
    pub(super) fn keys_of(&self, domain: &Domain) -> &[DkimKey] {
        self.keys.get(domain).map_or(&[], AsRef::as_ref)
    }

    /// Whether a list had an archive.
    pub(super) fn has_archive(&self, list: &ListRecord) -> bool {
        self.mailboxes.iter().any(|part| part.mailbox == list.id.archive())
    }

    /// The partitions that hold these parts. With `all`, every partition of that manifest, as the queue needs.
    pub(super) fn groups(&self, all: Option<&Manifest>) -> Vec<u32> {
        let of_mailboxes = self.mailboxes.iter().map(|part| part.partition.0);
        let of_lists = self.lists.iter().map(|record| record.partition.0);
        let of_queue = all.into_iter().flat_map(|all| &all.groups).map(|group| group.group);
        let groups = of_mailboxes.chain(of_lists).chain(of_queue);
        let groups: BTreeSet<u32> = groups.filter(|group| *group != 0).collect();
        groups.into_iter().collect()
    }
}

/// Resolves a request against a backup whose directory is loaded.
pub(super) fn parts(
    store: &Store,
    backup: &BackupId,
    request: &RestoreRequest,
) -> Result<Parts, RestoreError> {
    let directory = store.directory();
    let not_there = |what: String| RestoreError::NotThere { backup: backup.to_string(), what };
    let of_domain =
        |record: &MailboxRecord, domain: &str| record.address.domain().as_str().eq_ignore_ascii_case(domain);
    // Probe mailboxes are skipped, except in a rehearsal, whose result is compared with the backup's figures.
    let is_missed = |record: &Arc<MailboxRecord>| request.locked || !was_probe(record);
    let all = directory.mailboxes().into_iter().filter(is_missed);
    let mailboxes: Vec<Arc<MailboxRecord>> = match &request.scope {
        Scope::Cluster => all.collect(),
        Scope::Domain(domain) => all.filter(|record| of_domain(record, domain)).collect(),
        one => {
            let address = one.mailbox().unwrap_or_default();
            let found = directory
                .mailboxes()
                .into_iter()
                .find(|record| record.address.to_string().eq_ignore_ascii_case(address));
            let missing = || match address.parse().ok().and_then(|address| directory.owner(&address)) {
                Some(owner) => format!("mailbox {address}; in it, that is an alias of {}", owner.address),
                None => format!("mailbox {address}"),
            };
            vec![found.ok_or_else(|| not_there(missing()))?]
        }
    };
    let is_wanted = |record: &ListRecord| match &request.scope {
        Scope::Cluster => true,
        Scope::Domain(domain) => record.address.domain().as_str().eq_ignore_ascii_case(domain),
        Scope::Mailbox(_) | Scope::Folder { .. } => false,
    };
    let lists: Vec<_> = directory.lists().into_iter().filter(|record| is_wanted(record)).collect();
    let list_extensions: BTreeMap<ListId, Bytes> =
        lists.iter().map(|record| (record.id, directory.list_extension(record.id))).collect();
    let aliases_of_lists: Vec<Address> =
        list_extensions.values().flat_map(|extension| list_aliases(extension)).collect();
    let needed: BTreeSet<String> = mailboxes
        .iter()
        .flat_map(|record| std::iter::once(&record.address).chain(&record.aliases))
        .chain(&aliases_of_lists)
        .map(|address| address.domain().as_str().to_lowercase())
        .collect();
    let wanted = |record: &DomainRecord| {
        let name = record.domain.as_str();
        match &request.scope {
            Scope::Cluster => true,
            Scope::Domain(domain) => name.eq_ignore_ascii_case(domain) || needed.contains(name),
            _ => needed.contains(name),
        }
    };
    let domains: Vec<_> = directory.domains().into_iter().filter(|record| wanted(record)).collect();
    if let Scope::Domain(domain) = &request.scope
        && !domains.iter().any(|record| record.domain.as_str().eq_ignore_ascii_case(domain))
    {
        return Err(not_there(format!("domain {domain}")));
    }
    let forwardings =
        mailboxes.iter().filter_map(|record| Some((record.id, directory.forwarding(record.id)?))).collect();
    let extensions = mailboxes.iter().map(|record| (record.id, directory.extension(record.id))).collect();
    let part = |record: Arc<MailboxRecord>| {
        let to = request.into.clone().unwrap_or_else(|| record.address.to_string());
        Part {
            mailbox: record.id,
            partition: record.partition,
            record: Some(record),
            to,
            renamed: Arc::default(),
        }
    };
    let keys = domains
        .iter()
        .filter_map(|record| Some((record.domain.clone(), directory.dkim_keys(&record.domain)?)));
    let archives = lists.iter().filter(|list| directory.archived_list(list.id).is_some()).map(|list| Part {
        record: None,
        mailbox: list.id.archive(),
        partition: list.partition,
        to: list.address.to_string(),
        renamed: Arc::default(),
    });
    let sts = domains
        .iter()
        .filter_map(|record| Some((record.domain.clone(), directory.sts_mode(&record.domain)?)));
    let legacy_routes = domains
        .iter()
        .filter_map(|record| Some((record.domain.clone(), directory.declared_legacy_route(&record.domain)?)));
    let domain_extensions =
        domains.iter().map(|record| (record.domain.clone(), directory.domain_extension(&record.domain)));
    Ok(Parts {
        domain_extensions: domain_extensions.collect(),
        list_extensions,
        legacy_routes: legacy_routes.collect(),
        keys: keys.collect(),
        sts: sts.collect(),
        forwardings,
        extensions,
        domains,
        mailboxes: mailboxes.into_iter().map(part).chain(archives).collect(),
        lists,
    })
}

/// The aliases in the extension of a list.
pub(super) fn list_aliases(extension: &[u8]) -> Vec<Address> {
    ListExtension::from_extension(extension).aliases.iter().filter_map(|alias| alias.parse().ok()).collect()
}

/// The extension of a list with these aliases.
pub(super) fn with_list_aliases(extension: &[u8], aliases: &[Address]) -> Bytes {
    ListExtension::replace_aliases(extension, aliases.iter().map(Address::key).collect()).into()
}

/// A folder's name under the optional prefix.
pub(super) fn target_name(prefix: Option<&str>, name: &str) -> String {
    match prefix {
        Some(prefix) => {
            with_inbox(&format!("{}{SEPARATOR}{name}", prefix.trim_matches(SEPARATOR))).into_owned()
        }
        None => name.to_owned(),
    }
}

/// Whether a mailbox of a backup was that of a probe.
pub fn was_probe(mailbox: &MailboxRecord) -> bool {
    is_made_by_probe(&mailbox.address.to_string(), &mailbox.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_meant_with_all_below_it() {
        let scope =
            |folder: &str| Scope::Folder { mailbox: "a@example.org".to_owned(), folder: folder.to_owned() };
        for (folder, name, meant) in [
            ("Projects", "Projects", true),
            ("Projects", "Projects/2026", true),
            ("Projects", "Projects 2", false),
            ("Projects/2026", "Projects", false),
            ("inbox", "INBOX", true),
            ("INBOX", "INBOX/Sub", true),
            ("inbox/a", "INBOX/a/b", true),
            ("INBOX", "INBOXES", false),
        ] {
            assert_eq!(scope(folder).has_folder(name), meant, "{folder} {name}");
        }
        assert!(Scope::Cluster.has_folder("INBOX"));
    }

    #[test]
    fn folders_come_under_the_prefix() {
        assert_eq!(target_name(None, "INBOX"), "INBOX");
        assert_eq!(target_name(Some("Restored/"), "Projects/2026"), "Restored/Projects/2026");
        assert_eq!(target_name(Some("Inbox/Restored"), "INBOX"), "INBOX/Restored/INBOX", "as it is stored");
    }

    #[test]
    fn requests_that_contradict_themselves_are_refused() {
        let request = |scope, into: Option<&str>, prefix: Option<&str>| RestoreRequest {
            scope,
            into: into.map(str::to_owned),
            prefix: prefix.map(str::to_owned),
            ..RestoreRequest::everything()
        };
        let one = Scope::Mailbox("a@example.org".to_owned());
        for (request, is_sound) in [
            (request(one.clone(), Some("b@example.org"), Some("Restored")), true),
            (request(Scope::Cluster, None, None), true),
            (request(Scope::Cluster, Some("b@example.org"), None), false),
            (request(one, None, Some("/")), false),
        ] {
            assert_eq!(request.scope.check(&request).is_ok(), is_sound, "{request:?}");
        }
    }
}
