//! From the resources of one MailCluster to what its directory should hold, and a verdict on each resource.
//!
//! Pure. Where two resources claim one name, the older one has it, mailboxes and mailing lists alike; but an address stays with the
//! one that the mailnodes have it for. Names of resources that are being deleted are free. What is served for one namespace is not given
//! to another, however old the other's resource is, and addresses in a domain are for the namespace that has the domain.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_client::ownership::{Owner, domain_of};
use quorumail_crds::{
    DeletionPolicy, MailDomain, Mailbox, MailingList,
    condition::{Observed, kind, reason},
    is_paused,
    mailbox::Quota,
};

use super::{lists::judge_lists, shares, unresolved};
use crate::{
    directory::{
        Credential, Desired, DesiredDomain, DesiredMailbox, DkimKey, Listing, extension,
        settings::{self, Defaults},
    },
    tenancy::{Tenancy, taken},
    verification::Verification,
};

/// What is to happen with a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The mailnodes are to hold it.
    Wanted,
    /// The mailnodes are to hold it without a part of what it asks for; the condition tells why. Its other changes, as a new password or
    /// a key in place of one that leaked, must not wait for somebody to mend that.
    Partly(Observed),
    /// It cannot be served as it is asked; the condition tells why. What the mailnodes hold stays as it is.
    Blocked(Observed),
    /// Its namespace may not use the MailCluster, or not any more. What the mailnodes hold stays as it is.
    Outside,
    /// It is left alone by annotation.
    Paused,
    /// It is being deleted; its finalizer goes once the mailnodes hold its name no more.
    Leaving,
    /// It is being deleted and its finalizer can go now.
    Released,
}

/// What the directory should hold, and what that means for each resource, by uid.
#[derive(Debug, Default)]
pub struct Plan {
    /// For [`crate::directory::diff`].
    pub desired: Desired,
    /// By the uid of the resource.
    pub verdicts: BTreeMap<String, Verdict>,
    /// Domains that another namespace claims as well and does not get, by the uid of the MailDomain that has them.
    pub contested: BTreeSet<String>,
    /// MailDomains that go while the mailnodes serve on what they were made for, by uid.
    pub outlived: BTreeSet<String>,
    /// What objects that are served ask for and do not get, by their uid.
    pub lacking: BTreeMap<String, Observed>,
    /// Of tenants' MailDomains, by uid. Filled by [`verify`](crate::verification::verify).
    pub verifications: BTreeMap<String, Verification>,
    /// The settings that mailboxes inherit, by domain.
    defaults: BTreeMap<String, Defaults>,
    /// Who has each domain and alias of a domain.
    domains: Claims,
    /// Who has each address of a mailbox or a mailing list.
    pub(super) addresses: Claims,
}

impl Plan {
    /// The limits of the domain of an address.
    pub fn default_quota(&self, address: &str) -> Option<&Quota> {
        self.defaults.get(domain_of(address))?.quota.as_ref()
    }

    /// Leaves the domains of other namespaces as the mailnodes have them: for an operator that does not see what is asked for there.
    pub fn leave_tenants(&mut self, listing: &Listing) {
        let is_tenants = |revision: &str| Owner::read(revision).is_some_and(|owner| owner.is_tenant());
        let theirs = listing.domains.iter().filter(|(_, entry)| is_tenants(&entry.revision));
        self.desired.leave_domains.extend(theirs.map(|(domain, _)| domain.clone()));
    }

    /// Whether somebody may have addresses in a domain: nobody else has it.
    pub(super) fn is_domain_of(&self, owner: &Owner, domain: &str, listing: &Listing) -> bool {
        let holder = self.domains.get(domain).map(|holder| holder.owner.clone());
        holder.or_else(|| listing.domain_owner(domain)).is_none_or(|holder| holder == *owner)
    }

    /// The own name of a domain that the mailnodes have by this name, which may be an alias, once all is as it is asked.
    fn own_name<'a>(&'a self, name: &'a str, listing: &'a Listing) -> Option<&'a str> {
        let desired = &self.desired.domains;
        if listing.domains.contains_key(name) || desired.contains_key(name) {
            return Some(name);
        }
        let has_it = |domain: &&DesiredDomain| domain.aliases.iter().any(|alias| alias == name);
        let owner = desired.values().find(has_it).map(|domain| &domain.domain);
        owner.or_else(|| listing.aliases.get(name)).map(String::as_str)
    }

    /// Why nobody can have an address: its domain is not served, or is an alias.
    pub(super) fn unserved(&self, address: &str, listing: &Listing) -> Observed {
        let domain = domain_of(address);
        match self.own_name(domain, listing).filter(|own| *own != domain) {
            None => not_served(domain),
            Some(own) => {
                let local = address.strip_suffix(domain).unwrap_or_default();
                let text = format!("{domain} is an alias of domain {own}: use {local}{own} instead");
                Observed::no(kind::READY, reason::INVALID_SPEC, text)
            }
        }
    }

    /// Who else has an address that an object asks for.
    pub(super) fn other_holder<K: kube::Resource>(&self, object: &K, address: &str) -> Option<&Holder> {
        self.addresses.get(address).filter(|holder| holder.uid != uid(object))
    }

    /// Whether one of these objects has an address as its own: it takes over what is there under it.
    pub(super) fn is_inherited<'a, K: kube::Resource + 'a>(
        &self,
        address: &str,
        by: impl IntoIterator<Item = (&'a K, &'a String)>,
    ) -> bool {
        let is_heir = |holder: &Holder, (object, own): (&K, &String)| {
            holder.uid == uid(object) && own.to_lowercase() == address
        };
        self.addresses.get(address).is_some_and(|holder| by.into_iter().any(|heir| is_heir(holder, heir)))
    }
}

/// The keys that mail of each domain is signed with, by uid; none where they cannot be told.
pub type DomainKeys = BTreeMap<String, Option<Vec<DkimKey>>>;

/// Who holds a name.
#[derive(Debug, Clone)]
pub(super) struct Holder {
    /// Kind and name of the resource.
    pub(super) who: String,
    pub(super) uid: String,
    owner: Owner,
}

impl Holder {
    pub(super) fn new<K: kube::Resource<DynamicType = ()>>(object: &K, tenancy: &Tenancy) -> Self {
        let who = format!("{} {}", K::kind(&()), object.name_any());
        Self { who, uid: uid(object), owner: tenancy.owner(object) }
    }
}

/// Who holds each name.
pub(super) type Claims = BTreeMap<String, Holder>;

/// Decides. `keys` has an entry, by uid, for every domain that is neither paused nor being deleted, and `credentials` has an entry, by uid, for every mailbox that is neither paused nor being deleted.
pub fn plan(
    domains: &[impl AsRef<MailDomain>],
    mailboxes: &[impl AsRef<Mailbox>],
    lists: &[impl AsRef<MailingList>],
    credentials: &BTreeMap<String, Result<Credential, Observed>>,
    keys: &DomainKeys,
    listing: &Listing,
    tenancy: &Tenancy,
) -> Plan {
    let mut plan = Plan::default();
    let domains: Vec<&MailDomain> = by_age(domains);
    let mailboxes: Vec<&Mailbox> = by_age(mailboxes);
    let lists: Vec<&MailingList> = by_age(lists);

    let seen = ObservedDirectory { listing, tenancy };
    claim_domains(&mut plan, &domains, keys, seen);
    let dropped = drop_domains(&mut plan, &domains, &mailboxes, seen);
    claim_addresses(&mut plan, &mailboxes, &lists, seen);
    judge_mailboxes(&mut plan, &mailboxes, credentials, seen, &dropped);
    judge_lists(&mut plan, &lists, &mailboxes, seen);
    let lacking = unresolved::all(&plan, &domains, &mailboxes, &lists, listing);
    for (uid, condition) in lacking.into_iter().chain(shares::resolve(&mut plan, &mailboxes, listing)) {
        let both = unresolved::both(plan.lacking.remove(&uid), Some(condition));
        plan.lacking.extend(both.map(|condition| (uid, condition)));
    }
    plan
}

fn by_age<K: kube::Resource<DynamicType = ()> + 'static>(objects: &[impl AsRef<K>]) -> Vec<&K> {
    let mut objects: Vec<&K> = objects.iter().map(AsRef::as_ref).collect();
    objects.sort_by_cached_key(|object| age(*object));
    objects
}

/// What is decided from besides the resources.
#[derive(Clone, Copy)]
pub(super) struct ObservedDirectory<'a> {
    pub(super) listing: &'a Listing,
    pub(super) tenancy: &'a Tenancy,
}

/// When it was made; those of the same second by namespace and name.
pub fn age<K: kube::Resource<DynamicType = ()>>(object: &K) -> (Timestamp, String, String) {
    let created = object.creation_timestamp().map_or(Timestamp::MAX, |t| t.0);
    (created, object.namespace().unwrap_or_default(), object.name_any())
}

pub(super) fn uid<K: kube::Resource>(object: &K) -> String {
    object.meta().uid.clone().unwrap_or_default()
}

pub(super) fn is_leaving<K: kube::Resource>(object: &K) -> bool {
    object.meta().deletion_timestamp.is_some()
}

pub(super) fn not_served(domain: &str) -> Observed {
    let message = format!(
        "domain {domain} is not served by this MailCluster for this namespace; create a MailDomain for it here"
    );
    Observed::no(kind::READY, reason::DOMAIN_NOT_FOUND, message)
}

pub(super) fn conflict(kind_name: &str, name: &str, holder: &Holder) -> Observed {
    let message = format!(
        "{kind_name} {name} belongs to {}, which claimed it first; delete one of the two, or remove the name from one",
        holder.who
    );
    Observed::no(kind::READY, reason::CONFLICT, message)
}

/// Whether the mailnodes serve a domain for this very owner.
fn is_served_for(domain: &MailDomain, seen: ObservedDirectory<'_>) -> bool {
    seen.listing.is_served_for(&domain.spec.domain.to_lowercase(), &seen.tenancy.owner(domain))
}

/// Claims a name for a domain; answers who has it.
fn claim_domain(
    plan: &mut Plan,
    claimant: &Holder,
    name: &str,
    seen: ObservedDirectory<'_>,
) -> Result<(), Lost> {
    let holder = plan.domains.get(name).cloned();
    let is_anothers = seen.listing.is_anothers(name, &claimant.owner);
    match holder {
        Some(holder) if holder.uid == claimant.uid => Ok(()),
        Some(holder) if holder.owner == claimant.owner => {
            Err(Lost { to_another: false, why: conflict("domain", name, &holder) })
        }
        None if !is_anothers => {
            plan.domains.insert(name.to_owned(), claimant.clone());
            Ok(())
        }
        holder => {
            plan.contested.extend(holder.map(|holder| holder.uid));
            Err(Lost { to_another: true, why: taken("domain", name) })
        }
    }
}

/// A claim that failed.
struct Lost {
    /// To another namespace.
    to_another: bool,
    why: Observed,
}

fn claim_domains(plan: &mut Plan, domains: &[&MailDomain], keys: &DomainKeys, seen: ObservedDirectory<'_>) {
    let alive = domains.iter().copied().filter(|domain| !is_leaving(*domain));
    let (served, others): (Vec<_>, Vec<_>) = alive.partition(|domain| is_served_for(domain, seen));
    // What is served becomes nobody's alias, however old the domain is that asks for it.
    for domain in &served {
        let holder = Holder::new(*domain, seen.tenancy);
        plan.domains.entry(domain.spec.domain.to_lowercase()).or_insert(holder);
    }
    // And each keeps the aliases that it has, also one that was put in bulk and is still nobody's.
    for domain in served.iter().chain(&others) {
        let holder = Holder::new(*domain, seen.tenancy);
        let own = domain.spec.domain.to_lowercase();
        if seen.listing.is_anothers(&own, &holder.owner) {
            continue;
        }
        let aliases = domain.spec.aliases.iter().map(|alias| alias.to_lowercase());
        for alias in aliases.filter(|alias| seen.listing.aliases.get(alias) == Some(&own)) {
            plan.domains.entry(alias).or_insert_with(|| holder.clone());
        }
    }
    for domain in served.into_iter().chain(others) {
        let signing = keys.get(&uid(domain)).and_then(Option::as_ref);
        let owner = seen.tenancy.owner(domain);
        let mut wanted = DesiredDomain::new(&domain.spec, owner, signing.cloned().unwrap_or_default());
        let is_allowed = seen.tenancy.allows(domain);
        // A forbidden domain that is served already keeps its accounts, and counts as unverified.
        let forbidden = seen.tenancy.refusal(domain, &wanted.domain, reason::DOMAIN_NOT_ALLOWED);
        let has_claim = (is_allowed && forbidden.is_none()) || is_served_for(domain, seen);
        let claimant = Holder::new(domain, seen.tenancy);
        let lost = has_claim.then(|| claim_domain(plan, &claimant, &wanted.domain, seen).err()).flatten();
        let stays = has_claim && lost.as_ref().is_none_or(|lost| !lost.to_another);
        let is_its_own = has_claim && lost.is_none();
        let mut lacks = None;
        // Who is not allowed any more keeps what it has and gets nothing new.
        if is_its_own && is_allowed {
            wanted.aliases.retain(|alias| {
                let refusal = seen.tenancy.refusal(domain, alias, reason::ALIAS_NOT_ALLOWED);
                let conflict = || Some(claim_domain(plan, &claimant, alias, seen).err()?.why);
                let Some(why) = refusal.or_else(conflict) else { return true };
                lacks.get_or_insert(why);
                false
            });
        }
        // Also where it does without an alias: its mailboxes must not be without limits.
        if is_its_own {
            plan.defaults.insert(wanted.domain.clone(), Defaults::of(&domain.spec));
        }
        // Its keys cannot be told for now: it goes on with those that the mailnodes have.
        let is_unsigned = signing.is_none() && seen.listing.domains.contains_key(&wanted.domain);
        let is_asked = is_its_own && is_allowed && !is_paused(domain);
        let verdict = match lost.map(|lost| lost.why).or(forbidden) {
            _ if !is_allowed => Verdict::Outside,
            _ if is_paused(domain) => Verdict::Paused,
            Some(why) => Verdict::Blocked(why),
            None => match lacks {
                None => Verdict::Wanted,
                // The records that are told of it are old ones, and may be of an alias that it never had.
                Some(why) if is_unsigned && why.reason == reason::ALIAS_NOT_ALLOWED => {
                    Verdict::Blocked(Observed { reason: reason::DOMAIN_NOT_ALLOWED, ..why })
                }
                Some(why) if is_unsigned => Verdict::Blocked(why),
                Some(why) if why.reason == reason::ALIAS_NOT_ALLOWED => Verdict::Partly(why),
                Some(why) => Verdict::Partly(Observed { reason: reason::ALIAS_CONFLICT, ..why }),
            },
        };
        if is_asked && !is_unsigned {
            if let Some(route) = &domain.spec.legacy_route
                && let Some(refusal) = seen.tenancy.host_refusal(domain, &route.host, route.port)
            {
                wanted.owner = seen.tenancy.owner(domain);
                let text = format!("legacyRoute is ignored: {refusal}");
                plan.lacking
                    .insert(uid(domain), Observed::yes(kind::DEGRADED, reason::HOST_NOT_ALLOWED, text));
            }
            extension::append(&mut wanted.owner, domain, extension::encode_domain);
            plan.desired.domains.insert(wanted.domain.clone(), wanted);
        } else if stays {
            plan.desired.leave_domains.insert(wanted.domain);
        }
        plan.verdicts.insert(uid(domain), verdict);
    }
}

/// Decides on domains that are being deleted; answers those whose mailboxes go with them.
fn drop_domains(
    plan: &mut Plan,
    domains: &[&MailDomain],
    mailboxes: &[&Mailbox],
    ObservedDirectory { listing, tenancy }: ObservedDirectory<'_>,
) -> BTreeSet<String> {
    let mut dropped = BTreeSet::new();
    let lives = |m: &&&Mailbox| {
        let domain = domain_of(&m.spec.address).to_lowercase();
        !is_leaving(**m) && tenancy.allows(**m) && plan.is_domain_of(&tenancy.owner(**m), &domain, listing)
    };
    let mut in_use: BTreeSet<String> =
        mailboxes.iter().filter(lives).map(|m| domain_of(&m.spec.address).to_lowercase()).collect();
    let leaving: BTreeSet<String> =
        mailboxes.iter().filter(|m| is_leaving(**m)).map(|m| m.spec.address.to_lowercase()).collect();
    in_use
        .extend(listing.mailboxes.keys().filter(|a| !leaving.contains(*a)).map(|a| domain_of(a).to_owned()));
    in_use.extend(listing.lists.keys().map(|address| domain_of(address).to_owned()));

    for domain in domains.iter().filter(|d| is_leaving(**d)) {
        let name = domain.spec.domain.to_lowercase();
        let has_heir = plan.desired.domains.contains_key(&name) || plan.desired.leave_domains.contains(&name);
        let retained = domain.spec.deletion_policy == DeletionPolicy::Retain && in_use.contains(&name);
        let is_own = listing.domains.contains_key(&name)
            && tenancy.may_remove(*domain, listing.domain_owner(&name).as_ref());
        let verdict = if is_paused(*domain) {
            plan.desired.leave_domains.insert(name);
            Verdict::Paused
        } else if has_heir || retained || !is_own {
            if !has_heir && is_own {
                plan.outlived.insert(uid(*domain));
            }
            Verdict::Released
        } else {
            plan.desired.remove_domains.insert(name.clone());
            dropped.insert(name);
            Verdict::Leaving
        };
        plan.verdicts.insert(uid(*domain), verdict);
    }
    dropped
}

/// The addresses that a living object asks for.
struct Wish {
    age: (Timestamp, String, String),
    holder: Holder,
    /// Its own comes first. Whether the mailnodes have the address for this object.
    addresses: Vec<(String, bool)>,
}

impl Wish {
    /// Without the addresses that it may not have; none where its own is among them.
    fn new<K: kube::Resource<DynamicType = ()>>(
        plan: &Plan,
        object: &K,
        mut addresses: Vec<(String, bool)>,
        ObservedDirectory { listing, tenancy }: ObservedDirectory<'_>,
    ) -> Option<Self> {
        let holder = Holder::new(object, tenancy);
        let (own, is_there) = addresses.first()?.clone();
        addresses.retain(|(address, _)| plan.is_domain_of(&holder.owner, domain_of(address), listing));
        let may = !is_leaving(object)
            && (tenancy.allows(object) || is_there)
            && !listing.is_anothers(&own, &holder.owner)
            && addresses.first().is_some_and(|(first, _)| *first == own);
        may.then(|| Self { age: age(object), holder, addresses })
    }

    /// Takes what is free; with `held` only what the mailnodes have for it. Who does not get its own address has no use for others.
    fn claim(&self, claims: &mut Claims, held: bool) {
        for (address, _) in self.addresses.iter().filter(|(_, is_held)| *is_held || !held) {
            let holder = claims.entry(address.clone()).or_insert_with(|| self.holder.clone());
            if holder.uid != self.holder.uid && *address == self.addresses[0].0 {
                return;
            }
        }
    }
}

/// Settles who has each address: what the mailnodes have for an object stays its own, and of the others the older has it.
fn claim_addresses(
    plan: &mut Plan,
    mailboxes: &[&Mailbox],
    lists: &[&MailingList],
    seen: ObservedDirectory<'_>,
) {
    let known = &*plan;
    let of_mailbox = |mailbox: &&Mailbox| {
        let own = mailbox.spec.address.to_lowercase();
        let held = seen.listing.mailboxes.get(&own);
        let is_held = |alias: &String| {
            held.is_some_and(|held| held.aliases.iter().any(|other| other.eq_ignore_ascii_case(alias)))
        };
        let aliases = mailbox.spec.aliases.iter().map(|alias| (alias.to_lowercase(), is_held(alias)));
        let addresses = std::iter::once((own, held.is_some())).chain(aliases).collect();
        Wish::new(known, *mailbox, addresses, seen)
    };
    let of_list = |list: &&MailingList| {
        let own = list.spec.address.to_lowercase();
        let is_held = seen.listing.lists.contains_key(&own);
        Wish::new(known, *list, vec![(own, is_held)], seen)
    };
    let wishes = mailboxes.iter().filter_map(of_mailbox).chain(lists.iter().filter_map(of_list));
    let mut wishes: Vec<Wish> = wishes.collect();
    wishes.sort_by(|one, other| one.age.cmp(&other.age));
    for held in [true, false] {
        wishes.iter().for_each(|wish| wish.claim(&mut plan.addresses, held));
    }
}

fn judge_mailboxes(
    plan: &mut Plan,
    mailboxes: &[&Mailbox],
    credentials: &BTreeMap<String, Result<Credential, Observed>>,
    seen: ObservedDirectory<'_>,
    dropped: &BTreeSet<String>,
) {
    let ObservedDirectory { listing, tenancy } = seen;
    let mut leaving: BTreeMap<&str, Vec<&Mailbox>> = BTreeMap::new();
    for mailbox in mailboxes.iter().copied().filter(|m| is_leaving(*m)) {
        leaving.entry(&mailbox.spec.address).or_default().push(mailbox);
    }
    for mailbox in mailboxes.iter().filter(|m| !is_leaving(**m)) {
        let previous = leaving.get(mailbox.spec.address.as_str());
        let verdict = if previous.is_some_and(|all| all.iter().any(|old| is_replaced_by(old, mailbox))) {
            let text = "waiting for the Mailbox of the previous holder of the address to be deleted";
            Verdict::Blocked(Observed::no(kind::READY, reason::PENDING, text))
        } else {
            judge_mailbox(plan, mailbox, credentials.get(&uid(*mailbox)), seen, dropped)
        };
        plan.verdicts.insert(uid(*mailbox), verdict);
    }
    // Mailboxes without a resource, put in bulk, go with their domain as well.
    for address in listing.mailboxes.keys().filter(|a| dropped.contains(domain_of(a))) {
        plan.desired.remove_mailboxes.insert(address.clone(), DEFAULT_KEEP_SECONDS);
    }
    for mailbox in mailboxes {
        let address = mailbox.spec.address.to_lowercase();
        let is_own = tenancy.may_remove(*mailbox, listing.mailbox_owner(&address).as_ref())
            && plan.is_domain_of(&tenancy.owner(*mailbox), domain_of(&address), listing);
        if is_own && dropped.contains(domain_of(&address)) {
            plan.desired.remove_mailboxes.insert(address.clone(), keep_seconds(mailbox));
        }
        if !is_leaving(*mailbox) {
            continue;
        }
        let verdict = if is_paused(*mailbox) {
            Verdict::Paused
        } else if !is_own
            || plan.is_inherited(
                &address,
                mailboxes.iter().filter(|m| !is_replaced_by(mailbox, m)).map(|m| (*m, &m.spec.address)),
            )
            || !listing.mailboxes.contains_key(&address)
        {
            Verdict::Released
        } else {
            plan.desired.remove_mailboxes.insert(address, keep_seconds(mailbox));
            Verdict::Leaving
        };
        plan.verdicts.insert(uid(*mailbox), verdict);
    }
}

/// Whether `new` is for the next person at the address of `old`, and so does not take its account over. The deletion of
/// a younger Mailbox, which never had the address, must not delete the account of the older one.
fn is_replaced_by(old: &Mailbox, new: &Mailbox) -> bool {
    old.spec.holder != new.spec.holder && old.namespace() == new.namespace() && age(old) < age(new)
}

/// For mailing lists, and for mailboxes without a resource: the default of `gracePeriod`, 30 days.
pub const DEFAULT_KEEP_SECONDS: u64 = 720 * 3600;

/// For how long the mail of a mailbox is kept once its resource is gone.
pub fn keep_seconds(mailbox: &Mailbox) -> u64 {
    match mailbox.spec.deletion_policy {
        // The hold may not have reached the mailnodes before the deletion.
        _ if mailbox.spec.legal_hold => u64::MAX,
        DeletionPolicy::Delete => 0,
        DeletionPolicy::Retain => mailbox.spec.grace_period.duration().as_secs(),
    }
}

/// The same of all that a mailing list has.
pub fn keep_list_seconds(list: &MailingList) -> u64 {
    match list.spec.deletion_policy {
        DeletionPolicy::Delete => 0,
        DeletionPolicy::Retain => DEFAULT_KEEP_SECONDS,
    }
}

fn judge_mailbox(
    plan: &mut Plan,
    mailbox: &Mailbox,
    credential: Option<&Result<Credential, Observed>>,
    ObservedDirectory { listing, tenancy }: ObservedDirectory<'_>,
    dropped: &BTreeSet<String>,
) -> Verdict {
    if !tenancy.allows(mailbox) {
        return Verdict::Outside;
    }
    if is_paused(mailbox) {
        return Verdict::Paused;
    }
    let owner = tenancy.owner(mailbox);
    let address = mailbox.spec.address.to_lowercase();
    let domain = domain_of(&address);
    if !plan.is_domain_of(&owner, domain, listing) {
        return Verdict::Blocked(not_served(domain));
    }
    if listing.is_anothers(&address, &owner) {
        return Verdict::Blocked(taken("address", &address));
    }
    if let Some(holder) = plan.other_holder(mailbox, &address) {
        return Verdict::Blocked(conflict("address", &address, holder));
    }
    let served = plan.desired.domains.contains_key(domain) || listing.domains.contains_key(domain);
    if !served || dropped.contains(domain) {
        return Verdict::Blocked(plan.unserved(&address, listing));
    }
    let mut verdict = Verdict::Wanted;
    let credential = match credential {
        Some(Ok(credential)) => credential.clone(),
        // Nobody logs in there whatever the Secret holds, and that must not wait for it.
        Some(Err(observed)) if mailbox.spec.suspended => {
            verdict = Verdict::Partly(observed.clone());
            Credential::None
        }
        Some(Err(observed)) => return Verdict::Blocked(observed.clone()),
        None => {
            let text = "its Secret has not been read yet";
            return Verdict::Blocked(Observed::no(kind::READY, reason::PENDING, text));
        }
    };
    let defaults = plan.defaults.get(domain_of(&address));
    let settings = settings::from_spec(&mailbox.spec, defaults.unwrap_or(&Defaults::default()));
    let mut wanted = DesiredMailbox::from_settings(settings, owner.clone(), credential);
    extension::append(&mut wanted.owner, mailbox, extension::encode_mailbox);
    let mut lacks = None;
    wanted.aliases.retain(|alias| {
        let domain = domain_of(alias);
        // A domain that is to go stays for as long as it has addresses.
        let is_served =
            plan.is_domain_of(&owner, domain, listing) && plan.own_name(domain, listing).is_some();
        let why = match plan.other_holder(mailbox, alias) {
            _ if !is_served => not_served(domain),
            Some(holder) => conflict("address", alias, holder),
            None => return true,
        };
        lacks.get_or_insert(why);
        false
    });
    // Mailnodes of an older version do not tell which aliases it has, and what it has is given to nobody else.
    let may_have_it = listing.mailboxes.get(&address).is_some_and(|held| !held.lists_aliases);
    match lacks {
        Some(why) if may_have_it => return Verdict::Blocked(why),
        Some(why) => verdict = Verdict::Partly(why),
        None => {}
    }
    let denied = restrict_send_as(plan, &mut wanted, listing);
    let invalid = remove_invalid_script(&mut wanted);
    if let (Verdict::Wanted, Some(why)) = (&verdict, denied.or(invalid)) {
        verdict = Verdict::Partly(why);
    }
    plan.desired.mailboxes.insert(address, wanted);
    verdict
}

/// Removes a Sieve script that does not compile, so that the mailbox's other changes are applied, and returns the condition.
fn remove_invalid_script(mailbox: &mut DesiredMailbox) -> Option<Observed> {
    let error = quorumail_sieve::compile_upload(&mailbox.sieve).err()?;
    if quorumail_sieve::compile(&mailbox.sieve).is_ok() {
        let message = format!("spec.sieve is applied, but one of its commands always fails: {error}");
        return Some(Observed::no(kind::READY, reason::INVALID_SIEVE, message));
    }
    mailbox.sieve.clear();
    Some(Observed::no(kind::READY, reason::INVALID_SIEVE, format!("spec.sieve is not applied: {error}")))
}

/// Removes the `sendAs` addresses that the mailbox's namespace may not grant, and returns the condition for the first.
/// A namespace grants addresses of its own domains; the MailCluster's also those of domains that no tenant has.
fn restrict_send_as(plan: &Plan, mailbox: &mut DesiredMailbox, listing: &Listing) -> Option<Observed> {
    let owner = &mailbox.owner;
    let (granted, denied): (Vec<_>, Vec<_>) = mailbox.send_as.drain(..).partition(|address| {
        let domain = domain_of(address);
        let is_claimed = plan.domains.contains_key(domain) && plan.own_name(domain, listing).is_some();
        plan.is_domain_of(owner, domain, listing) && (is_claimed || !owner.is_tenant())
    });
    mailbox.send_as = granted;
    let address = denied.first()?;
    let text = format!(
        "the mailbox may not send as {address}: domain {} is not served by this MailCluster for this namespace; remove \
         the address from permissions.sendAs",
        domain_of(address)
    );
    Some(Observed::no(kind::READY, reason::DOMAIN_NOT_FOUND, text))
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
