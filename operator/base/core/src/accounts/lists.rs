//! Computes the desired state of MailingLists, and a verdict on each. Pure; a part of the [`DirectoryPlan`].

use kube::{
    ResourceExt as _,
    core::{Selector, SelectorExt as _},
};
use quorumail_client::ownership::{Owner, domain_of};
use quorumail_crds::{
    MAX_LIST_LOCAL, Mailbox, MailingList,
    condition::{Observed, kind, reason},
    extension::Extended,
    is_paused,
    mailinglist::ListRole,
};
use quorumail_message::Address;
use quorumail_proto::admin::ListExtension;

use super::plan::{
    DEFAULT_KEEP_SECONDS, DirectoryPlan, ObservedDirectory, Verdict, conflict, is_leaving, keep_list_seconds,
    not_served, uid,
};
use crate::{
    directory::{Listing, PlannedList, extension},
    tenancy::taken,
};

/// The most members of one list, including those that its selector matches.
const MAX_MEMBERS: usize = 10_000;
/// The limit for the total length of their addresses, in bytes.
const MAX_MEMBER_BYTES: usize = 512 * 1024;

/// Adds all lists of one MailCluster to the plan, with their verdicts.
pub(super) fn plan_lists(
    plan: &mut DirectoryPlan,
    lists: &[&Extended<MailingList>],
    mailboxes: &[&Extended<Mailbox>],
    directory: ObservedDirectory<'_>,
) {
    let ObservedDirectory { listing, tenancy } = directory;
    for list in lists.iter().filter(|list| !is_leaving(**list)) {
        let verdict = plan_list(plan, list, mailboxes, directory);
        plan.verdicts.insert(uid(*list), verdict);
    }
    // Lists are removed with their domain. Their data is kept whatever their deletion policy, so that they return with
    // it.
    let dropped = listing.lists.keys().filter(|a| plan.desired.remove_domains.contains(domain_of(a)));
    plan.desired.remove_lists.extend(dropped.map(|address| (address.clone(), DEFAULT_KEEP_SECONDS)));
    for list in lists.iter().copied().filter(|list| is_leaving(*list)) {
        let address = list.spec.address.to_lowercase();
        let is_own = tenancy.may_remove(list, listing.list_owner(&address).as_ref())
            && plan.is_domain_of(&tenancy.owner(list), domain_of(&address), listing);
        let verdict = if is_paused(list) {
            Verdict::Paused
        } else if !is_own
            || plan.is_inherited(&address, lists.iter().map(|l| (*l, &l.spec.address)))
            || !listing.lists.contains_key(&address)
        {
            Verdict::Released
        } else {
            plan.desired.remove_lists.insert(address, keep_list_seconds(list));
            Verdict::Leaving
        };
        plan.verdicts.insert(uid(list), verdict);
    }
}

fn invalid(message: String) -> Verdict {
    Verdict::Blocked(Observed::no(kind::READY, reason::INVALID_SPEC, message))
}

fn plan_list(
    plan: &mut DirectoryPlan,
    list: &Extended<MailingList>,
    mailboxes: &[&Extended<Mailbox>],
    ObservedDirectory { listing, tenancy }: ObservedDirectory<'_>,
) -> Verdict {
    if !tenancy.allows(list) {
        return Verdict::Outside;
    }
    if is_paused(list) {
        return Verdict::Paused;
    }
    let address = list.spec.address.to_lowercase();
    let domain = domain_of(&address);
    let owner = tenancy.owner(list);
    if !plan.is_domain_of(&owner, domain, listing) {
        return Verdict::Blocked(not_served(domain));
    }
    if listing.is_anothers(&address, &owner) {
        return Verdict::Blocked(taken("address", &address));
    }
    if let Some(holder) = plan.other_holder(list, &address) {
        return Verdict::Blocked(conflict("address", &address, holder));
    }
    if !is_served(plan, domain, listing) {
        return Verdict::Blocked(plan.unserved(&address, listing));
    }
    // Mail for a mailbox with a mistyped domain would go to the owner of that domain.
    let is_local = |mailbox: &Extended<Mailbox>| {
        let domain = domain_of(&mailbox.spec.address).to_lowercase();
        plan.is_domain_of(&owner, &domain, listing) && is_served(plan, &domain, listing)
    };
    match desired_list(list, owner.clone(), mailboxes, is_local) {
        Ok((mut wanted, overflow)) => {
            extension::set_for_list(&list.spec_extension, &mut wanted);
            if let Err(why) = ListExtension::validate(&wanted.extension()) {
                return invalid(format!(
                    "{why}: shorten allowedSenders or bannedSenders, or name whole domains"
                ));
            }
            let problem = overflow.or(restrict_aliases(plan, list, &mut wanted, listing));
            plan.desired.lists.insert(address, wanted);
            problem.map_or(Verdict::Wanted, Verdict::Partly)
        }
        Err(message) => invalid(message),
    }
}

/// Removes the aliases that the list cannot have, and returns the condition for the first.
fn restrict_aliases(
    plan: &DirectoryPlan,
    list: &Extended<MailingList>,
    wanted: &mut PlannedList,
    listing: &Listing,
) -> Option<Observed> {
    let (settings, mut problem) = (&mut wanted.additional, None);
    settings.aliases.retain(|alias| *alias != wanted.address);
    settings.aliases.retain(|alias| {
        let domain = domain_of(alias);
        let why = match plan.other_holder(list, alias) {
            _ if !plan.is_domain_of(&wanted.owner, domain, listing) => not_served(domain),
            _ if !is_served(plan, domain, listing) => plan.unserved(alias, listing),
            Some(holder) => conflict("address", alias, holder),
            None => return true,
        };
        problem.get_or_insert(why);
        false
    });
    problem
}

fn is_served(plan: &DirectoryPlan, domain: &str, listing: &Listing) -> bool {
    let exists = plan.desired.domains.contains_key(domain) || listing.domains.contains_key(domain);
    exists && !plan.desired.remove_domains.contains(domain)
}

/// The desired state of the list and the condition if members are left out of it, or why it is invalid.
fn desired_list(
    list: &Extended<MailingList>,
    owner: Owner,
    mailboxes: &[&Extended<Mailbox>],
    is_local: impl Fn(&Extended<Mailbox>) -> bool,
) -> Result<(PlannedList, Option<Observed>), String> {
    let local = list.spec.address.split('@').next().unwrap_or_default();
    if local.len() > MAX_LIST_LOCAL {
        return Err(format!("the local part of its address has more than {MAX_LIST_LOCAL} characters"));
    }
    for member in &list.spec.members {
        if let Err(error) = member.address.parse::<Address>() {
            return Err(format!("member {:?}: {error}; correct or remove it", member.address));
        }
        if member.address.eq_ignore_ascii_case(&list.spec.address) {
            return Err("the list is its own member; remove it from members".to_owned());
        }
    }
    let mut wanted = PlannedList::new(&list.spec, owner, []);
    let mut bytes: usize = wanted.members.keys().map(String::len).sum();
    if wanted.members.len() > MAX_MEMBERS || bytes > MAX_MEMBER_BYTES {
        return Err(format!(
            "the list has {} members whose addresses total {bytes} bytes; the limit is {MAX_MEMBERS} members and \
             {MAX_MEMBER_BYTES} bytes: split it into several lists that are members of one parent list",
            wanted.members.len()
        ));
    }
    // A selector can outgrow the limit without any edit. Refusing the list then would keep its old members and rules.
    let mut left_out = Vec::new();
    for address in selected(list, mailboxes, is_local)? {
        if wanted.members.contains_key(&address) {
            continue;
        }
        if wanted.members.len() < MAX_MEMBERS && bytes + address.len() <= MAX_MEMBER_BYTES {
            bytes += address.len();
            wanted.members.insert(address, ListRole::Member);
        } else {
            left_out.push(address);
        }
    }
    let overflow = left_out.first().map(|first| {
        let message = format!(
            "{} of the mailboxes that memberSelector matches get no posts, such as {first}; the limit is \
             {MAX_MEMBERS} members and {MAX_MEMBER_BYTES} bytes of addresses: split the list into several lists that \
             are members of one parent list",
            left_out.len()
        );
        Observed::no(kind::READY, reason::INVALID_SPEC, message)
    });
    Ok((wanted, overflow))
}

/// The addresses of the mailboxes that the list's selector matches and that are `is_local`, oldest first.
fn selected(
    list: &Extended<MailingList>,
    mailboxes: &[&Extended<Mailbox>],
    is_local: impl Fn(&Extended<Mailbox>) -> bool,
) -> Result<Vec<String>, String> {
    let Some(selector) = &list.spec.member_selector else { return Ok(Vec::new()) };
    let selector =
        Selector::try_from(selector.clone()).map_err(|error| format!("memberSelector: {error}"))?;
    let matching = mailboxes.iter().filter(|mailbox| {
        !is_leaving(**mailbox)
            && mailbox.namespace() == list.namespace()
            && selector.matches(mailbox.labels())
            && is_local(mailbox)
    });
    let mut matching: Vec<_> =
        matching.map(|mailbox| (mailbox.creation_timestamp(), mailbox.spec.address.to_lowercase())).collect();
    matching.sort_unstable();
    Ok(matching.into_iter().map(|(_, address)| address).collect())
}

#[cfg(test)]
#[path = "lists_tests.rs"]
mod tests;
