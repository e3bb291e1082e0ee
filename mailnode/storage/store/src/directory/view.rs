//! The directory as sessions read it: lookups of domains, mailboxes and lists, served from memory on every node.
//!
//! A copy of group 0 in hash maps, built at start and after a snapshot, and brought up to date after each batch.
//! Readers and the writer hold its lock for a few map operations only.

mod changes;
mod feed;
mod lists;
mod removals;
mod sign_in;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::Notify;

pub(crate) use self::changes::DirectoryChange;
pub use self::feed::MailboxFeed;
use crate::{
    Address, DkimKey, Domain, DomainRecord, Forwarding, Founding, LegacyRoute, ListId, ListPart, ListRecord,
    LoginHistory, MailSettings, MailboxId, MailboxRecord, MoveRecord, PartitionId, PasswordOverride,
    Referrer, SessionEpochs, StsMode, Timestamp,
    directory::{
        display_names::DisplayNames, grants::GrantIndex, lapsed::ReferenceIndex, security::SecurityIndex,
        sign_in::SignInRules,
    },
    moves::directory::MoveIndex,
    recall::RecallBlock,
    tagged::Lossless,
};

/// Reads the directory. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Directory(Arc<RwLock<Maps>>, Arc<PasswordsChanged>, Arc<GrantsChanged>);

/// Notified after each batch that may have changed a [`PasswordOverride`] or an
/// [`AccountSecurity`](crate::AccountSecurity), or ended sessions.
type PasswordsChanged = Notify;
/// Notified after each batch that may have changed what a user is granted in another mailbox.
type GrantsChanged = Notify;

/// The result of resolving an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolution {
    /// It belongs to this mailbox: as its address or alias, through an alias of the domain, as a subaddress
    /// (`name+tag@`), or as its catch-all.
    Mailbox(Arc<MailboxRecord>),
    /// It belongs to this mailing list.
    List(Arc<ListRecord>, ListPart),
    /// The domain is served here, but nobody has this address.
    NoSuchUser,
    /// The domain is not served here.
    NotLocal,
}

/// A mailbox that was deleted and whose mail is kept for a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedMailbox {
    /// Its record at the time of the deletion.
    pub record: Arc<MailboxRecord>,
    /// When its mail may be purged.
    pub purge_at: Timestamp,
}

/// A deleted mailing list that is retained for a time with all its data. The posts that it accepted still reach its
/// members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedList {
    /// Its record at the time of the deletion.
    pub record: Arc<ListRecord>,
    /// When its data may be purged.
    pub purge_at: Timestamp,
}

#[derive(Debug, Default)]
struct Maps {
    domains: HashMap<Domain, Arc<DomainRecord>>,
    /// Maps every name of a domain to its own name.
    names: HashMap<Domain, Domain>,
    /// Only of domains that have some.
    keys: HashMap<Domain, Arc<[DkimKey]>>,
    /// Only of domains with an MTA-STS policy.
    sts: HashMap<Domain, StsMode>,
    legacy_routes: HashMap<Domain, Arc<LegacyRoute>>,
    /// The mailboxes whose new mail goes to the legacy route of their domain.
    legacy_deliveries: HashSet<MailboxId>,
    mailboxes: HashMap<MailboxId, Arc<MailboxRecord>>,
    deleted: HashMap<MailboxId, DeletedMailbox>,
    changes: feed::ChangeLog,
    /// Only of mailboxes that have one, also of deleted ones.
    extensions: HashMap<MailboxId, Bytes>,
    domain_extensions: HashMap<Domain, Bytes>,
    list_extensions: HashMap<ListId, Bytes>,
    /// The live and deleted mailboxes under a legal hold, with their partitions.
    legal_holds: HashMap<MailboxId, PartitionId>,
    /// In years; only of mailboxes that have one, also of deleted ones.
    keep_periods: HashMap<MailboxId, u32>,
    /// Only of mailboxes whose mail is forwarded.
    forwardings: HashMap<MailboxId, Arc<Forwarding>>,
    /// Only those in force, also of deleted mailboxes.
    passwords: HashMap<MailboxId, Arc<PasswordOverride>>,
    security: SecurityIndex,
    sign_in_rules: HashMap<MailboxId, SignInRules>,
    mail_settings: HashMap<MailboxId, Arc<MailSettings>>,
    epochs: HashMap<MailboxId, SessionEpochs>,
    logins: HashMap<MailboxId, LoginHistory>,
    /// Live mailboxes that are not in `logins`.
    without_logins: HashSet<MailboxId>,
    /// [`Address::key`] of addresses and aliases.
    addresses: HashMap<String, MailboxId>,
    display_names: DisplayNames,
    references: ReferenceIndex,
    /// By name and account.
    removals: BTreeMap<(String, u64), Arc<crate::Removal>>,
    grants: GrantIndex,
    moves: MoveIndex,
    lists: HashMap<ListId, Arc<ListRecord>>,
    /// [`Address::key`] of the addresses and aliases of lists.
    list_addresses: HashMap<String, ListId>,
    /// The same keys, by list.
    list_keys: HashMap<ListId, BTreeSet<String>>,
    /// The lists whose mail goes to the legacy route of their domain.
    legacy_lists: HashSet<ListId>,
    /// The lists to which the whole organisation may post.
    organisation_lists: HashSet<ListId>,
    /// Only those that are not the default.
    list_settings: HashMap<ListId, Arc<crate::ListSettings>>,
    deleted_lists: HashMap<ListId, DeletedList>,
    /// Lists that have an archive, also deleted ones.
    archives: HashSet<ListId>,
    previous_names: crate::directory::renames::NameIndex,
    founding: Option<Founding>,
    expected: Option<Timestamp>,
    demotion: Option<crate::Demotion>,
    fork: Option<crate::Fork>,
    recall_blocks: Option<Arc<[RecallBlock]>>,
}

impl Directory {
    /// Resolves an address to its mailbox or list.
    pub fn resolve(&self, address: &Address) -> Resolution {
        let found = self.0.read().resolve(address);
        self.resolution_in_force(found)
    }

    /// Like [`Self::resolve`], and also whether the address may get an owner later: no mailbox or list has it yet, and
    /// [accounts are missing](Self::lacks_accounts) or its [removal](crate::Removal::defers) may be reverted. A catch-all
    /// must not receive its mail then.
    pub fn resolve_at(&self, address: &Address, now: Timestamp) -> (Resolution, bool) {
        // Under one lock, so that no account is added in between.
        let maps = self.0.read();
        let found = maps.resolve(address);
        let is_known = matches!(found, Resolution::List(..)) || maps.lookup(address).is_some();
        let is_unserved = matches!(found, Resolution::NoSuchUser | Resolution::NotLocal);
        let may_come = (!is_known && maps.lacks_accounts(now)) || (is_unserved && maps.is_deferred(address));
        drop(maps);
        (self.resolution_in_force(found), may_come)
    }

    /// Completes once any [`Self::grants`] may have changed after this call.
    pub fn grants_changed(&self) -> impl Future<Output = ()> + Send + '_ {
        self.2.notified()
    }

    /// `read` must not use the directory.
    pub(crate) fn grant_index<R>(&self, read: impl FnOnce(&GrantIndex) -> R) -> R {
        read(&self.0.read().grants)
    }

    /// `read` must not use the directory.
    pub(crate) fn reference_index<R>(&self, read: impl FnOnce(&ReferenceIndex) -> R) -> R {
        read(&self.0.read().references)
    }

    /// The mailbox that has this address as its own or as an alias, at its domain or an alias of that. Catch-alls do
    /// not count.
    pub fn owner(&self, address: &Address) -> Option<Arc<MailboxRecord>> {
        self.0.read().lookup(address).cloned()
    }

    /// The mailbox that has this address as a subaddress (RFC 5233): `name+tag@` where `name@` is its address or alias,
    /// and no mailbox or list has the exact address.
    pub fn subaddress_owner(&self, address: &Address) -> Option<Arc<MailboxRecord>> {
        let maps = self.0.read();
        let mailbox = maps.lookup_base(address)?;
        let key = address.at(maps.names.get(address.domain())?).key();
        (maps.lookup(address).is_none() && maps.list(&key).is_none()).then(|| Arc::clone(mailbox))
    }

    /// All addresses of the mailbox that has this address; only the address itself if no mailbox has it.
    pub fn names(&self, address: &Address) -> Vec<Address> {
        let maps = self.0.read();
        let Some(mailbox) = maps.lookup(address) else { return vec![address.clone()] };
        let mut names = Vec::new();
        for own in std::iter::once(&mailbox.address).chain(&mailbox.aliases) {
            match maps.names.get(own.domain()).and_then(|domain| maps.domains.get(domain)) {
                Some(at) => names.extend(std::iter::once(&at.domain).chain(&at.aliases).map(|at| own.at(at))),
                None => names.push(own.clone()),
            }
        }
        names
    }

    /// Whether a mailbox of the same namespace has this display name, in any spelling that looks like it.
    pub fn has_colleague_named(&self, mailbox: &MailboxRecord, name: &str) -> bool {
        self.0.read().display_names.contains(mailbox, name)
    }

    /// A mailbox by id; `None` if it is deleted.
    pub fn mailbox(&self, id: MailboxId) -> Option<Arc<MailboxRecord>> {
        self.0.read().mailboxes.get(&id).cloned()
    }

    /// The partition that a mailbox was created in. Its queue entries and uploads stay there when it moves.
    pub fn home(&self, mailbox: &MailboxRecord) -> PartitionId {
        self.0.read().moves.records.get(&mailbox.id).map_or(mailbox.partition, |record| record.home)
    }

    /// A mailbox's latest move, which may be finished.
    pub fn mailbox_move(&self, mailbox: MailboxId) -> Option<MoveRecord> {
        self.0.read().moves.records.get(&mailbox).cloned()
    }

    /// The latest move of each mailbox that has had one, by mailbox.
    pub fn moves(&self) -> Vec<MoveRecord> {
        self.0.read().moves.records.values().cloned().collect()
    }

    /// The moves that are not finished, in the order of their requests.
    pub fn unfinished_moves(&self) -> Vec<MoveRecord> {
        self.0.read().moves.unfinished()
    }

    /// The forwarding of a mailbox; `None` if its mail is not forwarded.
    pub fn forwarding(&self, mailbox: MailboxId) -> Option<Arc<Forwarding>> {
        let declared = self.declared_forwarding(mailbox)?;
        match self.reduced_forwarding(&Referrer::Forwarding(mailbox), mailbox, &declared) {
            Some(reduced) => (!reduced.to.is_empty()).then(|| Arc::new(reduced)),
            None => Some(declared),
        }
    }

    /// As [`Self::forwarding`], with the targets that have [lapsed](Self::has_lapsed).
    pub fn declared_forwarding(&self, mailbox: MailboxId) -> Option<Arc<Forwarding>> {
        self.0.read().forwardings.get(&mailbox).cloned()
    }

    /// The [extension](crate::tagged::Lossless::extension) of a live or deleted mailbox; empty if it has none.
    pub fn extension(&self, mailbox: MailboxId) -> Bytes {
        self.0.read().extensions.get(&mailbox).cloned().unwrap_or_default()
    }

    /// As [`Self::extension`], of a domain by its own name.
    pub fn domain_extension(&self, domain: &Domain) -> Bytes {
        self.0.read().domain_extensions.get(domain).cloned().unwrap_or_default()
    }

    /// The forwarding and sender lists of a mailbox's user; `None` if the user never set any.
    pub fn mail_settings(&self, mailbox: MailboxId) -> Option<Arc<MailSettings>> {
        let mut settings = self.0.read().mail_settings.get(&mailbox).cloned()?;
        let reduce =
            |own: &Forwarding| self.reduced_forwarding(&Referrer::UserForwarding(mailbox), mailbox, own);
        if let Some(reduced) = settings.forwarding.as_ref().and_then(reduce) {
            Arc::make_mut(&mut settings).forwarding = (!reduced.to.is_empty()).then_some(reduced);
        }
        Some(settings)
    }

    /// The forwarding that the user has set, unless the administrator forbids it.
    pub fn user_forwarding(&self, mailbox: &MailboxRecord) -> Option<Forwarding> {
        self.mail_settings(mailbox.id)?.forwarding.clone().filter(|_| !mailbox.forbids_user_forwarding())
    }

    /// A domain by its own name or an alias.
    pub fn domain(&self, name: &Domain) -> Option<Arc<DomainRecord>> {
        let maps = self.0.read();
        maps.domains.get(maps.names.get(name)?).cloned()
    }

    /// The DKIM keys of a domain, by its own name or an alias; `None` if its mail is not signed. Returns the same
    /// allocation while the keys are unchanged.
    pub fn dkim_keys(&self, name: &Domain) -> Option<Arc<[DkimKey]>> {
        let maps = self.0.read();
        maps.keys.get(maps.names.get(name)?).cloned()
    }

    /// The MTA-STS mode of a domain, by its own name or an alias; `None` if it has no policy.
    pub fn sts_mode(&self, name: &Domain) -> Option<StsMode> {
        let maps = self.0.read();
        maps.sts.get(maps.names.get(name)?).copied()
    }

    /// `read` must not use the directory.
    pub(crate) fn name_index<R>(&self, read: impl FnOnce(&crate::directory::renames::NameIndex) -> R) -> R {
        read(&self.0.read().previous_names)
    }

    /// The legacy route of a domain, by its own name.
    pub fn declared_legacy_route(&self, name: &Domain) -> Option<Arc<LegacyRoute>> {
        self.0.read().legacy_routes.get(name).cloned()
    }

    /// The legacy server that gets the mail for this address. A domain has none while it is unverified, because a
    /// remote recipient in it then stands for its real owner.
    pub fn legacy_route(&self, address: &Address) -> Option<Arc<LegacyRoute>> {
        let maps = Some(self.0.read()).filter(|maps| !maps.legacy_routes.is_empty())?;
        let of = |address: &Address| maps.legacy_routes.get(maps.names.get(address.domain())?).cloned();
        let route = match maps.resolve(address) {
            Resolution::Mailbox(to) if to.permissions.receive && maps.legacy_deliveries.contains(&to.id) => {
                of(&to.address)
            }
            Resolution::List(list, _) if maps.legacy_lists.contains(&list.id) => of(&list.address),
            Resolution::NoSuchUser => {
                of(address).filter(|route| route.unknown_recipients && !maps.is_unconfirmed(address))
            }
            _ => None,
        };
        drop(maps);
        route.filter(|_| !self.is_unverified(address.domain()))
    }

    /// All domains, by name.
    pub fn domains(&self) -> Vec<Arc<DomainRecord>> {
        let mut domains: Vec<_> = self.0.read().domains.values().cloned().collect();
        domains.sort_by(|a, b| a.domain.cmp(&b.domain));
        domains
    }

    /// All mailboxes, by id. Periodic work uses a [`MailboxFeed`] instead.
    pub fn mailboxes(&self) -> Vec<Arc<MailboxRecord>> {
        self.mailboxes_where(|_| true)
    }

    /// The mailboxes that pass a test, by id. The test must not use the directory.
    pub fn mailboxes_where(&self, test: impl Fn(&MailboxRecord) -> bool) -> Vec<Arc<MailboxRecord>> {
        let mut mailboxes: Vec<_> =
            self.0.read().mailboxes.values().filter(|one| test(one)).cloned().collect();
        mailboxes.sort_by_cached_key(|mailbox| mailbox.id);
        mailboxes
    }

    /// The number of live mailboxes.
    pub fn mailbox_count(&self) -> usize {
        self.0.read().mailboxes.len()
    }

    /// Mailboxes that are deleted and not forgotten, by id.
    pub fn deleted(&self) -> Vec<DeletedMailbox> {
        self.deleted_where(|_| true)
    }

    /// Those of [`Self::deleted`] that pass a test, which must not use the directory.
    pub fn deleted_where(&self, test: impl Fn(&DeletedMailbox) -> bool) -> Vec<DeletedMailbox> {
        let mut deleted: Vec<_> = self.0.read().deleted.values().filter(|one| test(one)).cloned().collect();
        deleted.sort_by_cached_key(|mailbox| mailbox.record.id);
        deleted
    }

    /// A deleted mailbox that has not been purged yet.
    pub fn deleted_mailbox(&self, id: MailboxId) -> Option<DeletedMailbox> {
        self.0.read().deleted.get(&id).cloned()
    }

    /// The years for which a live or deleted mailbox keeps its mail; 0 if it has no keep period.
    pub fn keep_years(&self, id: MailboxId) -> u32 {
        self.0.read().keep_periods.get(&id).copied().unwrap_or(0)
    }

    /// Whether any mailbox has a keep period.
    pub fn has_keep_periods(&self) -> bool {
        !self.0.read().keep_periods.is_empty()
    }

    /// The live and deleted mailboxes that have a keep period, with its years, in no order.
    pub fn keep_periods(&self) -> Vec<(Arc<MailboxRecord>, u32)> {
        let maps = self.0.read();
        let with_record = |(id, years): (&MailboxId, &u32)| {
            let record = maps.mailboxes.get(id).or(maps.deleted.get(id).map(|deleted| &deleted.record))?;
            Some((Arc::clone(record), *years))
        };
        maps.keep_periods.iter().filter_map(with_record).collect()
    }

    /// Whether a live or deleted mailbox is under a legal hold.
    pub fn has_legal_hold(&self, id: MailboxId) -> bool {
        self.0.read().legal_holds.contains_key(&id)
    }

    /// Whether a keep period or a legal hold preserves what a live or deleted mailbox sends, receives and deletes.
    pub fn is_preserved(&self, id: MailboxId) -> bool {
        self.keep_years(id) > 0 || self.has_legal_hold(id)
    }

    /// Whether any mailbox [is preserved](Directory::is_preserved).
    pub fn has_preserved_mailboxes(&self) -> bool {
        self.has_keep_periods() || !self.0.read().legal_holds.is_empty()
    }

    /// The live and deleted mailboxes of a partition that are under a legal hold.
    pub fn legal_holds(&self, partition: PartitionId) -> HashSet<MailboxId> {
        self.0.read().legal_holds.iter().filter(|(_, own)| **own == partition).map(|(id, _)| *id).collect()
    }

    /// The value that distinguishes the cluster from others of the same name; `None` before
    /// [`Op::Found`](crate::Op::Found).
    pub fn founding(&self) -> Option<Founding> {
        self.0.read().founding
    }

    /// The blocks of recalls, some of which may have expired; `None` without any.
    pub fn recall_blocks(&self) -> Option<Arc<[RecallBlock]>> {
        self.0.read().recall_blocks.clone()
    }

    /// The fork that gave the cluster its current identity, if one did.
    pub fn fork(&self) -> Option<crate::Fork> {
        let maps = self.0.read();
        maps.fork.clone().filter(|fork| Some(fork.successor) == maps.founding)
    }

    /// The time until which accounts of a lost cluster may still be restored; `None` if all are there.
    pub fn expected(&self) -> Option<Timestamp> {
        self.0.read().expected
    }

    /// The cluster's latest demotion, which may have been cancelled.
    pub fn demotion(&self) -> Option<crate::Demotion> {
        self.0.read().demotion.clone()
    }

    /// Whether an unknown address may still become known: there is no domain yet, or the accounts of a lost cluster are
    /// still being restored.
    pub fn lacks_accounts(&self, now: Timestamp) -> bool {
        self.0.read().lacks_accounts(now)
    }
}

impl Maps {
    fn resolve(&self, address: &Address) -> Resolution {
        let Some(domain) = self.names.get(address.domain()) else { return Resolution::NotLocal };
        if let Some(mailbox) = self.lookup(address) {
            return Resolution::Mailbox(Arc::clone(mailbox));
        }
        if let Some((list, part)) = self.list(&address.at(domain).key()) {
            return Resolution::List(Arc::clone(list), part);
        }
        let found = self.lookup_base(address);
        if found.is_none()
            && let Some(group) = self.group_of_base(&address.at(domain))
        {
            return Resolution::List(Arc::clone(group), ListPart::Post);
        }
        let catch_all = self.domains.get(domain).and_then(|domain| domain.catch_all.as_ref());
        let found = found.or_else(|| self.lookup(catch_all.filter(|_| !self.is_unconfirmed(address))?));
        found.map_or(Resolution::NoSuchUser, |mailbox| Resolution::Mailbox(Arc::clone(mailbox)))
    }

    fn lacks_accounts(&self, now: Timestamp) -> bool {
        self.domains.is_empty() || self.expected.is_some_and(|until| now < until)
    }

    fn login(&self, name: &Address) -> Option<Arc<MailboxRecord>> {
        let domain = self.names.get(name.domain())?;
        let mailbox = self.lookup(name)?;
        (mailbox.address == name.at(domain)).then(|| Arc::clone(mailbox))
    }

    /// Without catch-alls.
    fn lookup(&self, address: &Address) -> Option<&Arc<MailboxRecord>> {
        let domain = self.names.get(address.domain())?;
        let id = self.addresses.get(&address.at(domain).key())?;
        self.mailboxes.get(id)
    }

    /// The mailbox of the address without its `+tag`.
    fn lookup_base(&self, address: &Address) -> Option<&Arc<MailboxRecord>> {
        address.bases().find_map(|base| self.lookup(&base))
    }

    /// The group of an address at a domain's own name, without its `+tag`.
    fn group_of_base(&self, address: &Address) -> Option<&Arc<ListRecord>> {
        let id = address.bases().find_map(|base| self.list_addresses.get(&base.key()))?;
        self.lists.get(id).filter(|_| self.list_settings.get(id).is_some_and(|settings| settings.is_group))
    }

    /// The list that an address at a domain's own name belongs to, by its key.
    fn list(&self, key: &str) -> Option<(&Arc<ListRecord>, ListPart)> {
        let found = |key: &str| self.lists.get(self.list_addresses.get(key)?);
        if let Some(list) = found(key) {
            return Some((list, ListPart::Post));
        }
        let (local, domain) = key.rsplit_once('@')?;
        let (name, part) = ListPart::split(local)?;
        let own = format!("{name}@{domain}");
        // An alias stands only for the posting address.
        found(&own).filter(|list| list.address.key() == own).map(|list| (list, part))
    }
}

/// The lookup keys of a mailbox's address and aliases.
pub(crate) fn address_keys(record: &MailboxRecord) -> HashSet<String> {
    std::iter::once(&record.address).chain(&record.aliases).map(Address::key).collect()
}

/// The lookup keys of a list's address and aliases, in an order that is the same on all replicas.
pub(crate) fn list_address_keys(record: &Lossless<ListRecord>) -> BTreeSet<String> {
    record.aliases().iter().chain([&record.address]).map(Address::key).collect()
}
