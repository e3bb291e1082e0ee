//! Compares the accounts and the resources before and after the change. Removals of accounts are in `removals`.

use std::collections::{BTreeSet, HashMap};

use quorumail_core::accounts::{change::Topic, gate::Policy};
use quorumail_crds::{
    AWAITS_RESTORE_ANNOTATION, GROUP, PAUSED_ANNOTATION,
    mailbox::Usage,
    mailcluster::{removals::REMOVAL_ANNOTATION, storage::CONFIRM_STORAGE_CLASS_ANNOTATION},
};

use crate::{
    accounts::{Account, Recipients},
    admission::Existing,
    removals::deletes_volumes,
    report::{Action, Change, Finding, Plan, cause},
    resource::{Id, LASTING_KINDS, NAMESPACE, Resource, Resources, Typed},
    simulation::Members,
    volumes,
};

/// The fields whose change is reported as a rename or a suspension.
const EXPLAINED_FIELDS: [&str; 3] = ["address", "domain", "suspended"];
/// The fields of a Mailbox whose change suggests another person.
const PERSONAL_FIELDS: [&str; 2] = ["displayName", "passwordSecretRef"];
/// The annotations whose removal counts in a cluster, where the operator writes others that no file has.
const USER_ANNOTATIONS: [&str; 4] =
    [PAUSED_ANNOTATION, REMOVAL_ANNOTATION, CONFIRM_STORAGE_CLASS_ANNOTATION, AWAITS_RESTORE_ANNOTATION];

/// The directory of one MailCluster before and after the change.
pub(crate) struct Comparison<'a> {
    pub(crate) before: &'a Recipients<'a>,
    pub(crate) after: &'a Recipients<'a>,
    pub(crate) existing: &'a Existing,
    /// The new name of each account that stays.
    pub(crate) survivors: HashMap<&'a str, &'a String>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(before: &'a Recipients<'a>, after: &'a Recipients<'a>, existing: &'a Existing) -> Self {
        let survivors =
            after.accounts.iter().filter_map(|(name, account)| Some((account.origin.as_deref()?, name)));
        Self { before, after, existing, survivors: survivors.collect() }
    }

    /// The new and the old resource of each account that passes from one to another.
    pub(crate) fn handovers(&self) -> impl Iterator<Item = (Id, Id)> {
        self.survivors.iter().filter_map(|(old, new)| {
            let old = self.before.accounts.get(*old)?.resource.as_ref()?;
            let new = self.after.accounts[*new].resource.as_ref().filter(|new| *new != old)?;
            Some((new.clone(), old.clone()))
        })
    }

    pub(crate) fn report_accounts(&self, plan: &mut Plan) {
        let is_suspended =
            |account: &Account| account.mailbox().is_some_and(|mailbox| mailbox.settings.suspended);
        for (name, account) in self.after.accounts {
            let Some((origin, old)) =
                account.origin.as_ref().and_then(|origin| self.before.accounts.get_key_value(origin))
            else {
                plan.changes.push(Change::new(Action::Create, account.kind(), name));
                continue;
            };
            let change =
                |action| Change { name: name.clone(), ..of_account(action, origin, old, self.existing) };
            if origin != name {
                plan.changes.push(Change { previous_name: Some(origin.clone()), ..change(Action::Rename) });
            }
            match (is_suspended(old), is_suspended(account)) {
                (false, true) => plan.changes.push(change(Action::Suspend)),
                (true, false) => plan.changes.push(change(Action::Resume)),
                _ => {}
            }
        }
    }
}

/// A change of an existing account, with its amount of mail.
pub(crate) fn of_account(action: Action, name: &str, account: &Account, existing: &Existing) -> Change {
    let of_status = || match &existing.resources.get(account.resource.as_ref()?)?.typed {
        Typed::Mailbox(mailbox) => mailbox.status.as_ref()?.usage,
        _ => None,
    };
    let usage: Option<Usage> = existing.usage.get(name).copied().or_else(of_status);
    let (messages, bytes) = usage.map(|usage| (usage.messages, usage.bytes)).unzip();
    Change { messages, bytes, ..Change::new(action, account.kind(), name) }
}

/// Reports the updates of all kinds, and the creations and removals of those that are no accounts.
pub(crate) fn report_resources(
    before: &Existing,
    desired: &Resources,
    handovers: &HashMap<Id, Id>,
    plan: &mut Plan,
) {
    let existing = &before.resources;
    let is_lasting = |resource: &&Resource| LASTING_KINDS.contains(&resource.id.kind.as_str());
    let is_affected = |resource: &&Resource| resource.place.is_some() || handovers.contains_key(&resource.id);
    for new in desired.values().filter(is_affected).filter(is_lasting) {
        let change = |action| Change::new(action, &new.id.kind, new.account_name().unwrap_or(&new.id.path()));
        match existing.get(handovers.get(&new.id).unwrap_or(&new.id)) {
            None if new.account_name().is_none() => plan.changes.push(change(Action::Create)),
            Some(old) => {
                let mut fields = changed_fields(old, new);
                if old.id != new.id {
                    plan.findings.extend(takeover(old, new, &fields));
                    let field = if old.id.name == new.id.name { "namespace" } else { "name" };
                    fields.insert(0, format!("metadata.{field}"));
                }
                fields.extend(changed_annotations(old, new, before.is_live));
                plan.findings.extend(volumes::class_change(old, new, before.is_live));
                plan.changes
                    .extend((!fields.is_empty()).then(|| Change { fields, ..change(Action::Update) }));
            }
            None => {}
        }
    }
    for old in existing.values().filter(|old| old.account_name().is_none() && !desired.contains_key(&old.id))
    {
        if is_lasting(&old) || old.id.kind == NAMESPACE {
            // A revert does not bring back a Namespace's generated Secrets, or the volumes of its MailCluster.
            let is_destroyed = deletes_volumes(old, before);
            let irreversible = is_destroyed || old.id.kind == NAMESPACE;
            let action = if is_destroyed { Action::Purge } else { Action::Remove };
            plan.changes.push(Change { irreversible, ..Change::new(action, &old.id.kind, &old.id.path()) });
        }
    }
}

/// Warns if a new resource that gets an existing account seems to be meant for a new one.
fn takeover(old: &Resource, new: &Resource, fields: &[String]) -> Option<Finding> {
    let consequence = match new.typed {
        Typed::Mailbox(_) if fields.iter().any(|field| PERSONAL_FIELDS.contains(&field.as_str())) => {
            "with all its mail; for another person, set a new spec.holder, and the mailbox starts empty"
        }
        Typed::List(_) if !fields.is_empty() => {
            "with its archive and subscriptions; for a new list, choose another address"
        }
        Typed::Domain(_) if !fields.is_empty() => "with its accounts, to which the new settings apply",
        _ => return None,
    };
    let message = format!("takes over {} from {} {consequence}", old.account_name()?, old.id);
    Some(new.locate("metadata.name", Finding::warning(cause::TAKEOVER, message)))
}

fn changed_annotations(old: &Resource, new: &Resource, is_live: bool) -> BTreeSet<String> {
    let all = [old, new].into_iter().filter_map(|one| one.value["metadata"]["annotations"].as_object());
    let is_changed = |key: &&String| {
        key.split_once('/').is_some_and(|(prefix, _)| prefix == GROUP)
            && old.annotation(key) != new.annotation(key)
            && (!is_live || new.annotation(key).is_some() || USER_ANNOTATIONS.contains(&key.as_str()))
    };
    all.flat_map(|annotations| annotations.keys()).filter(is_changed).cloned().collect()
}

fn changed_fields(old: &Resource, new: &Resource) -> Vec<String> {
    if old.value["spec"] == new.value["spec"] {
        return Vec::new();
    }
    let (is_account, old, new) = (new.account_name().is_some(), old.spec(), new.spec());
    let names: BTreeSet<&String> =
        [&old, &new].into_iter().filter_map(|spec| spec.as_object()).flat_map(|spec| spec.keys()).collect();
    let is_explained = |name: &str| is_account && EXPLAINED_FIELDS.contains(&name);
    names.into_iter().filter(|name| old[name] != new[name] && !is_explained(name)).cloned().collect()
}

/// A note on the changes that wait for an approver, if a SupportDesk names any.
pub(crate) fn approvals(members: &Members) -> Option<String> {
    let policy = Policy::new(members.desks.clone(), [], &members.accounts.tenancy);
    let governed = Topic::ALL.into_iter().filter(|topic| !policy.governed_realms(*topic).is_empty());
    let topics: Vec<&str> = governed
        .map(|topic| match topic {
            Topic::Mailboxes => "new mailboxes",
            Topic::Lists => "new lists",
            Topic::Permissions => "new rights",
        })
        .collect();
    (!topics.is_empty()).then(|| {
        format!(
            "A SupportDesk must approve {}. The plan shows the state after the approval.",
            topics.join(" and ")
        )
    })
}
