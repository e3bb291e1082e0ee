//! Holds back the parts of a [`DirectoryPlan`] that await approval. Pure; the operator and `quorumail dev` share it.
//!
//! A new mailbox or list is taken out of the plan. One that exists is planned with the rights that are in force, so that
//! its other changes go through. Removals are never touched. Where approvers, approvals or the rights in force cannot be
//! read, the change is held.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kube::ResourceExt as _;
use quorumail_client::ownership::Owner;
use quorumail_crds::{
    Mailbox, MailingList, SupportDesk,
    condition::{Observed, kind, reason},
    extension::Extended,
};
use serde::{Deserialize, Serialize};

use super::{
    AccountResources,
    change::{AccountRights, ChangeProposal, ProposedChange, Rights, Topic},
    list_rights::ListRights,
    plan::{DirectoryPlan, Verdict, age, uid},
};
pub use crate::compat::approvals::{Evidence, Gate, Outcome};
use crate::{
    directory::{FingerprintKey, Listing, PlannedMailbox},
    policy::Requests,
    tenancy::Tenancy,
};

/// Marks, among the resources of a backup, those whose spec had not been approved.
pub const UNAPPROVED_ANNOTATION: &str = "quorumail.io/unapproved";

/// A tenant's namespace, or `None` for that of the MailCluster. Each has at most one desk.
pub type Realm = Option<String>;

/// The realm of a namespace.
pub fn realm(tenancy: &Tenancy, namespace: &str) -> Realm {
    tenancy.owner_in(namespace).is_tenant().then(|| namespace.to_owned())
}

fn realm_of(owner: &Owner) -> Realm {
    owner.is_tenant().then(|| owner.namespace("").to_owned())
}

/// Who approves what in one MailCluster.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    desks: BTreeMap<Realm, Arc<SupportDesk>>,
    unreadable: BTreeSet<Realm>,
}

/// Who decides on a change.
#[derive(Clone, Copy)]
enum Authority<'a> {
    Nobody,
    Desk(&'a Realm, &'a SupportDesk),
    /// A SupportDesk that may name approvers cannot be read.
    Unknown,
}

impl Policy {
    /// Built from the SupportDesks that refer to the cluster, and the namespaces that have an unreadable one. Of
    /// several in one namespace, the oldest counts.
    pub fn new<'a>(
        desks: impl IntoIterator<Item = Arc<SupportDesk>>,
        unreadable: impl IntoIterator<Item = &'a str>,
        tenancy: &Tenancy,
    ) -> Self {
        let mut allowed: Vec<_> = desks.into_iter().filter(|desk| tenancy.allows(&**desk)).collect();
        allowed.sort_by_cached_key(|desk| std::cmp::Reverse(age(&**desk)));
        let desks =
            allowed.into_iter().map(|desk| (realm(tenancy, &desk.namespace().unwrap_or_default()), desk));
        let unreadable = unreadable.into_iter().map(|namespace| realm(tenancy, namespace));
        Self { desks: desks.collect(), unreadable: unreadable.collect() }
    }

    /// The realms whose desk names approvers.
    pub fn realms_with_approvers(&self) -> impl Iterator<Item = &Realm> {
        let names_any = |desk: &SupportDesk| {
            Topic::ALL.iter().any(|topic| !topic.approvers(&desk.spec.approvers).is_empty())
        };
        self.desks.iter().filter(move |(_, desk)| names_any(desk)).map(|(realm, _)| realm)
    }

    /// The realms whose desk names approvers for a topic, or cannot be read. The cluster's realm stands for all.
    pub fn governed_realms(&self, topic: Topic) -> BTreeSet<Realm> {
        let named = self.desks.iter().filter(|(_, desk)| !topic.approvers(&desk.spec.approvers).is_empty());
        named.map(|(realm, _)| realm).chain(&self.unreadable).cloned().collect()
    }

    /// Whether nothing needs an approval.
    pub fn is_open(&self) -> bool {
        self.unreadable.is_empty() && self.realms_with_approvers().next().is_none()
    }

    /// The realm's own desk if it names approvers for the topic, otherwise the cluster's.
    fn authority(&self, realm: &Realm, topic: Topic) -> Authority<'_> {
        for realm in [realm, &None] {
            match self.desks.get_key_value(realm) {
                Some((realm, desk)) if !topic.approvers(&desk.spec.approvers).is_empty() => {
                    return Authority::Desk(realm, desk);
                }
                _ if self.unreadable.contains(realm) => return Authority::Unknown,
                _ => {}
            }
        }
        Authority::Nobody
    }

    fn governs(&self, realm: &Realm, topic: Topic) -> bool {
        !matches!(self.authority(realm, topic), Authority::Nobody)
    }
}

/// The state of the request for a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Decision {
    /// No approver has decided yet.
    Pending,
    /// It may be applied.
    Approved,
    /// It was rejected or withdrawn; the text says by whom and why.
    Refused(String),
}

/// The requests of each desk, by [digest](ChangeProposal::digest). A desk whose requests cannot be read has no entry.
pub type Decisions = BTreeMap<Realm, BTreeMap<String, Decision>>;

/// The result of [`ApprovalGate::apply`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct GateOutcome {
    /// The changes that need an approval, whether they have one or not, by the desk that decides and by digest.
    pub proposals: BTreeMap<Realm, BTreeMap<String, ChangeProposal>>,
    /// Addresses whose entry in the plan was removed or altered.
    pub held: BTreeSet<String>,
    /// Whether another round is needed soon: an approval is being used, or something could not be read.
    pub unsettled: bool,
}

/// The inputs of the gate besides the plan.
#[non_exhaustive]
pub struct ApprovalGate<'a> {
    /// Who approves what.
    pub policy: &'a Policy,
    /// The resources of the plan.
    pub mailboxes: &'a [Arc<Extended<Mailbox>>],
    /// The resources of the plan.
    pub lists: &'a [Arc<Extended<MailingList>>],
    /// What the directory holds.
    pub listing: &'a Listing,
    /// Computes the revisions of that listing.
    pub key: &'a FingerprintKey,
}

/// The state that was read for one round.
#[derive(Default)]
#[non_exhaustive]
pub struct GateEvidence {
    /// What the directory holds for the [candidates](ApprovalGate::candidates); `None` if it could not be asked.
    pub in_force: Option<BTreeMap<String, AccountRights>>,
    /// The requests.
    pub decisions: Decisions,
    /// Whether the cluster is being rebuilt from a backup. Only the backup shows what was approved, so accounts that
    /// may need an approval wait until the restore has created them.
    pub recovering: bool,
}

impl<'a> ApprovalGate<'a> {
    /// The gate for the plan of these resources.
    pub fn new(
        policy: &'a Policy,
        resources: &'a AccountResources,
        listing: &'a Listing,
        key: &'a FingerprintKey,
    ) -> Self {
        Self { policy, mailboxes: &resources.mailboxes, lists: &resources.lists, listing, key }
    }

    /// The addresses that the plan would create or change, and that may need an approval.
    pub fn candidates(&self, plan: &DirectoryPlan) -> BTreeSet<String> {
        if self.policy.is_open() {
            return BTreeSet::new();
        }
        let governs = |owner: &Owner, topic| self.policy.governs(&realm_of(owner), topic);
        let mailboxes = plan.desired.mailboxes.iter().filter(|(address, mailbox)| {
            let rights = governs(&mailbox.owner, Topic::Permissions);
            match self.listing.mailboxes.get(*address) {
                None => rights || governs(&mailbox.owner, Topic::Mailboxes),
                Some(entry) => rights && entry.revision != mailbox.revision(self.key),
            }
        });
        let lists =
            plan.desired.lists.iter().filter(|(address, list)| match self.listing.lists.get(*address) {
                None => governs(&list.owner, Topic::Lists) || governs(&list.owner, Topic::Permissions),
                Some(entry) => {
                    governs(&list.owner, Topic::Permissions) && entry.revision != list.revision(self.key)
                }
            });
        let addresses = mailboxes.map(|(address, _)| address).chain(lists.map(|(address, _)| address));
        addresses.cloned().collect()
    }

    /// Takes out of the plan what is not approved, and sets the verdicts that say so.
    pub fn apply(
        &self,
        plan: &mut DirectoryPlan,
        candidates: &BTreeSet<String>,
        evidence: &GateEvidence,
    ) -> GateOutcome {
        let mut round = Round { gate: self, evidence, outcome: GateOutcome::default() };
        let is_candidate = |plan: &DirectoryPlan, uid: &str, address: &String| {
            candidates.contains(address)
                && matches!(plan.verdicts.get(uid), Some(Verdict::Wanted | Verdict::Partly(_)))
        };
        for mailbox in self.mailboxes {
            let (uid, address) = (uid(&**mailbox), mailbox.spec.address.to_lowercase());
            if is_candidate(plan, &uid, &address)
                && let Some(verdict) = round.mailbox(plan, mailbox, &address)
            {
                plan.verdicts.insert(uid, verdict);
                round.outcome.held.insert(address);
            }
        }
        // A mailbox that does not exist yet must not be selected as a member: its copies would bounce.
        let is_absent = |address: &&String| {
            !plan.desired.mailboxes.contains_key(*address) && !self.listing.mailboxes.contains_key(*address)
        };
        let absent: BTreeSet<String> = round.outcome.held.iter().filter(is_absent).cloned().collect();
        for list in self.lists {
            let (uid, address) = (uid(&**list), list.spec.address.to_lowercase());
            if is_candidate(plan, &uid, &address)
                && let Some(verdict) = round.list(plan, list, &address)
            {
                plan.verdicts.insert(uid, verdict);
                round.outcome.held.insert(address.clone());
            }
            if deselect(plan, list, &address, &absent) {
                round.outcome.held.insert(address);
            }
        }
        round.outcome
    }

    /// Replaces the changes of MailPolicies that are not approved by the conditions that say so.
    pub fn hold_policies(
        &self,
        requests: &mut Requests,
        evidence: &GateEvidence,
        outcome: GateOutcome,
    ) -> GateOutcome {
        let mut round = Round { gate: self, evidence, outcome };
        for request in requests.updates.values_mut() {
            let proposal = request.as_ref().ok().and_then(|update| update.change.clone());
            let Some(ChangeProposal { tenant, subject, change }) = proposal else { continue };
            if evidence.recovering && self.policy.governs(&tenant, change.topic()) {
                *request = Err(round.awaits_restore());
            } else if let Err(why) = round.decide(&Owner::new(tenant), &subject, change) {
                *request = Err(why);
            }
        }
        round.outcome
    }
}

/// Removes the `absent` members that only the list's selector matches; returns whether there were any.
fn deselect(
    plan: &mut DirectoryPlan,
    list: &Extended<MailingList>,
    address: &str,
    absent: &BTreeSet<String>,
) -> bool {
    let selects = list.spec.member_selector.is_some() && !absent.is_empty();
    let Some(desired) = plan.desired.lists.get_mut(address).filter(|_| selects) else { return false };
    let named: BTreeSet<String> =
        list.spec.members.iter().map(|member| member.address.to_lowercase()).collect();
    let before = desired.members.len();
    desired.members.retain(|member, _| !absent.contains(member) || named.contains(member));
    desired.members.len() < before
}

struct Round<'a> {
    gate: &'a ApprovalGate<'a>,
    evidence: &'a GateEvidence,
    outcome: GateOutcome,
}

impl Round<'_> {
    /// Returns the verdict of a mailbox that does not get all that it asks for.
    fn mailbox(
        &mut self,
        plan: &mut DirectoryPlan,
        mailbox: &Extended<Mailbox>,
        address: &str,
    ) -> Option<Verdict> {
        let desired = plan.desired.mailboxes.get_mut(address)?;
        let redirects = self.remove_redirecting_script(desired);
        let in_force = self.evidence.in_force.as_ref().map(|all| all.get(address));
        let result = match in_force {
            Some(Some(AccountRights::Mailbox(rights))) => Ok(self.change_rights(desired, mailbox, rights)),
            None if self.gate.listing.mailboxes.contains_key(address) => {
                self.suspend_only(desired).map(|()| None)
            }
            _ if self.evidence.recovering => Err(self.awaits_restore()),
            _ => self.create(desired, mailbox),
        };
        match result {
            Ok(held) => held.or(redirects).map(Verdict::Partly),
            Err(why) => {
                plan.desired.mailboxes.remove(address);
                Some(Verdict::Blocked(why))
            }
        }
    }

    /// Where forwarding needs approval, a `redirect` in `spec.sieve` would bypass it.
    fn remove_redirecting_script(&self, desired: &mut PlannedMailbox) -> Option<Observed> {
        let is_governed = self.gate.policy.governs(&realm_of(&desired.owner), Topic::Permissions);
        if !is_governed
            || !quorumail_sieve::compile(&desired.settings.sieve).is_ok_and(|script| script.redirects())
        {
            return None;
        }
        desired.settings.sieve.clear();
        let text =
            "spec.sieve is not applied: it uses redirect, and forwarding needs approval; use spec.forwarding";
        Some(Observed::no(kind::READY, reason::INVALID_SIEVE, text))
    }

    /// Without the rights in force, only the revision can show that a change leaves them alone.
    fn suspend_only(&mut self, desired: &PlannedMailbox) -> Result<(), Observed> {
        let mut before = desired.clone();
        before.settings.suspended = !desired.settings.suspended;
        let listed = self.gate.listing.mailboxes.get(&desired.settings.address);
        if listed.is_some_and(|entry| entry.revision == before.revision(self.gate.key)) {
            return Ok(());
        }
        Err(self.unreadable("the mailnodes do not report the rights in force"))
    }

    /// Returns why the rights in force stay.
    fn change_rights(
        &mut self,
        desired: &mut PlannedMailbox,
        mailbox: &Extended<Mailbox>,
        in_force: &Rights,
    ) -> Option<Observed> {
        let asked = Rights::of_desired(desired);
        // What the plan itself took away, because the namespace may no longer grant it, is no request.
        let denied = &Rights::of_spec(&mailbox.spec).send_as - &asked.send_as;
        let in_force = Rights { send_as: &in_force.send_as - &denied, ..in_force.clone() };
        let change = ProposedChange::rights(&in_force, &asked)?;
        let why = self.decide(&desired.owner, &desired.settings.address, change).err()?;
        in_force.while_awaiting(&asked).impose(desired);
        Some(why)
    }

    /// Fails if the mailbox may not be created yet. Otherwise returns why it is created with fewer rights.
    fn create(
        &mut self,
        desired: &mut PlannedMailbox,
        mailbox: &Extended<Mailbox>,
    ) -> Result<Option<Observed>, Observed> {
        let (policy, realm) = (self.gate.policy, realm_of(&desired.owner));
        let approved_by = match policy.authority(&realm, Topic::Mailboxes) {
            Authority::Nobody => &[][..],
            // Nothing can be approved before these exist.
            Authority::Desk(_, desk) if is_named_by(desk, desired, self.gate.listing) => &[],
            authority => {
                self.decide(
                    &desired.owner,
                    &desired.settings.address,
                    ProposedChange::new_mailbox(&mailbox.spec),
                )?;
                match authority {
                    Authority::Desk(_, desk) => &desk.spec.approvers.mailboxes,
                    _ => &[][..],
                }
            }
        };
        let covers_rights = match policy.authority(&realm, Topic::Permissions) {
            Authority::Nobody => true,
            Authority::Unknown => false,
            Authority::Desk(_, desk) => {
                !approved_by.is_empty()
                    && approved_by.iter().all(|one| desk.spec.approvers.permissions.contains(one))
            }
        };
        let asked = Rights::of_desired(desired);
        let mut plain = asked.clone();
        if !covers_rights {
            (plain.send_as, plain.forward_to) = (BTreeSet::new(), BTreeSet::new());
        }
        // The request for a new mailbox shows neither who its selectors match nor the defaults of its domain.
        if policy.governs(&realm, Topic::Permissions) {
            plain.shares.clear();
            plain.user_forwarding = plain.user_forwarding.min(super::change::UserForwarding::Unset);
        }
        if plain == asked {
            return Ok(None);
        }
        // The next round finds the mailbox, and requests the rest as a change of its rights.
        plain.impose(desired);
        self.outcome.unsettled = true;
        let text = "the mailbox is created without its sendAs, forwarding and shares, which await approval";
        Ok(Some(Observed::no(kind::READY, reason::AWAITING_APPROVAL, text)))
    }

    /// Returns the verdict of a list that does not get all that it asks for.
    fn list(
        &mut self,
        plan: &mut DirectoryPlan,
        list: &Extended<MailingList>,
        address: &str,
    ) -> Option<Verdict> {
        let desired = plan.desired.lists.get_mut(address)?;
        let why = match self.evidence.in_force.as_ref().map(|all| all.get(address)) {
            Some(Some(AccountRights::List(in_force))) => {
                let change = ProposedChange::of_list(in_force, &ListRights::of_desired(desired))?;
                let why = self.decide(&desired.owner, address, change).err()?;
                in_force.impose(desired);
                return Some(Verdict::Partly(why));
            }
            None if self.gate.listing.lists.contains_key(address) => {
                self.unreadable("the mailnodes do not report the posting policy in force")
            }
            _ if self.evidence.recovering => self.awaits_restore(),
            _ => self.decide(&desired.owner, address, ProposedChange::new_list(list)).err()?,
        };
        plan.desired.lists.remove(address);
        Some(Verdict::Blocked(why))
    }

    /// Fails with the condition of a change that may not be applied.
    fn decide(&mut self, owner: &Owner, address: &str, change: ProposedChange) -> Result<(), Observed> {
        let tenant = realm_of(owner);
        let (realm, desk) = match self.gate.policy.authority(&tenant, change.topic()) {
            Authority::Nobody => return Ok(()),
            Authority::Unknown => return Err(self.unreadable("a SupportDesk cannot be read")),
            Authority::Desk(realm, desk) => (realm, desk),
        };
        let Some(decisions) = self.evidence.decisions.get(realm) else {
            return Err(self.unreadable("the approvals cannot be read yet"));
        };
        let (subject, meanwhile) = match change {
            ProposedChange::Policy(_) => ("the change of the policy", "; the settings in force stay"),
            ProposedChange::NewMailbox { .. } => ("the new mailbox", ""),
            ProposedChange::NewList { .. } => ("the new list", ""),
            ProposedChange::ListMember { .. } => ("the new member", ""),
            ProposedChange::Rights { .. } => ("the change of rights", "; the previous rights stay in force"),
            ProposedChange::ListAliases { .. } => {
                ("the change of aliases", "; the previous rights stay in force")
            }
            ProposedChange::ListSenders { .. } => {
                ("the change of allowedSenders", "; the previous rights stay in force")
            }
            ProposedChange::Posting { .. } => {
                ("the change of posting", "; the previous policy stays in force")
            }
        };
        let proposal = ChangeProposal { tenant, subject: address.to_owned(), change };
        let digest = proposal.digest();
        let decision = decisions.get(&digest);
        self.outcome.proposals.entry(realm.clone()).or_default().insert(digest, proposal);
        match decision {
            Some(Decision::Approved) => {
                self.outcome.unsettled = true;
                Ok(())
            }
            None | Some(Decision::Pending) => {
                Err(super::awaited_desk::condition(subject, &desk.spec.address, meanwhile))
            }
            Some(Decision::Refused(how)) => {
                let text =
                    format!("{subject} was {how}{meanwhile}; revert it, or have the request sent again");
                Err(Observed::no(kind::READY, reason::APPROVAL_REFUSED, text))
            }
        }
    }

    /// The restore brings back the account as it was approved, and its requests.
    fn awaits_restore(&mut self) -> Observed {
        self.unreadable("waits for the restore of the MailCluster (annotation quorumail.io/awaits-restore)")
    }

    fn unreadable(&mut self, why: &str) -> Observed {
        self.outcome.unsettled = true;
        Observed::no(
            kind::READY,
            reason::AWAITING_APPROVAL,
            format!("the change may need an approval, and {why}"),
        )
    }
}

/// Whether a mailbox has the desk's address, or that of a staff member or an approver. Whoever can name it there can
/// also remove the approvers.
fn is_named_by(desk: &SupportDesk, mailbox: &PlannedMailbox, listing: &Listing) -> bool {
    let approvers = Topic::ALL.iter().flat_map(|topic| topic.approvers(&desk.spec.approvers));
    let staff = desk.spec.staff.iter().map(|member| &member.address);
    let mut named = approvers.chain(staff).chain([&desk.spec.address]);
    // An alias that the mailnodes will refuse, because an account without a resource has it, does not count.
    let is_free = |address: &String| {
        !listing.mailboxes.contains_key(address)
            && !listing.lists.contains_key(address)
            && !listing.aliases.contains_key(address)
            && listing.mailboxes.values().all(|entry| !entry.aliases.contains(address))
    };
    named.any(|address| {
        *address == mailbox.settings.address
            || (mailbox.settings.aliases.contains(address) && is_free(address))
    })
}

#[cfg(test)]
#[path = "gate_tests.rs"]
mod tests;
