//! What objects that are served ask for and do not get, because somebody they name is not there. Pure; decided last.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use quorumail_client::ownership::domain_of;
use quorumail_crds::{
    MailDomain, Mailbox, MailingList,
    condition::{Observed, kind, reason},
    legacy::Delivery,
    mailinglist::{ListRole, Posting, Subscription},
};
use quorumail_types::ListPart;

use super::plan::{Plan, Verdict, uid};
use crate::directory::{DesiredDomain, DesiredList, Listing};

/// What is lacking, by uid.
pub(super) fn all(
    plan: &Plan,
    domains: &[&MailDomain],
    mailboxes: &[&Mailbox],
    lists: &[&MailingList],
    listing: &Listing,
) -> Vec<(String, Observed)> {
    let takers = Takers::new(plan, listing);
    let of_domains = domains.iter().map(|domain| (uid(*domain), catch_all(domain, &takers)));
    let of_mailboxes = mailboxes
        .iter()
        .map(|mailbox| (uid(*mailbox), both(delivery(mailbox, &takers), forwarding(mailbox, &takers))));
    let of_lists =
        lists.iter().map(|list| (uid(*list), both(member(list, &takers), moderator(list, &takers))));
    let all = of_domains.chain(of_mailboxes).chain(of_lists);
    let is_served =
        |uid: &String| matches!(plan.verdicts.get(uid), Some(Verdict::Wanted | Verdict::Partly(_)));
    let served = all.filter(|(uid, _)| is_served(uid));
    served.filter_map(|(uid, lacks)| Some((uid, lacks?))).collect()
}

fn lacks(reason: &'static str, message: String) -> Option<Observed> {
    Some(Observed::yes(kind::DEGRADED, reason, message))
}

/// An object has one condition of a type: with the first reason it tells all.
pub(super) fn both(one: Option<Observed>, other: Option<Observed>) -> Option<Observed> {
    match (one, other) {
        (Some(one), Some(other)) => {
            let message = format!("{}. In addition, {}", one.message, other.message);
            Some(Observed { message, ..one })
        }
        (one, other) => one.or(other),
    }
}

/// The mailnodes take a `catchAll` as it is; where it is no mailbox, they refuse mail for unknown addresses.
fn catch_all(domain: &MailDomain, takers: &Takers<'_>) -> Option<Observed> {
    let address = domain.spec.catch_all.as_ref()?.to_lowercase();
    if takers.is_mailbox(&address) {
        return None;
    }
    let text = format!(
        "mail for unknown addresses of the domain is rejected: catchAll {address} is not a mailbox of this \
         MailCluster; set it to an existing mailbox"
    );
    lacks(reason::CATCH_ALL_NOT_FOUND, text)
}

fn delivery(mailbox: &Mailbox, takers: &Takers<'_>) -> Option<Observed> {
    mailbox.spec.delivery.filter(|delivery| *delivery == Delivery::Legacy)?;
    let domain = takers.domains.get(domain_of(&mailbox.spec.address))?;
    let name = &domain.domain;
    let cause = if domain.legacy_route().is_none() {
        "has no legacyRoute in force"
    } else if takers.listing.domain_owner(name).is_some_and(|owner| !owner.is_verified(name)) {
        "is not verified"
    } else {
        return None;
    };
    lacks(
        reason::NO_LEGACY_ROUTE,
        format!("delivery is Legacy, but new mail is stored here: domain {name} {cause}"),
    )
}

/// The mailnodes pass over an address of our own that a mailbox forwards to and nobody has.
fn forwarding(mailbox: &Mailbox, takers: &Takers<'_>) -> Option<Observed> {
    let to = mailbox.spec.forwarding.iter().flat_map(|forwarding| &forwarding.to);
    let nobody = to.map(|to| to.to_lowercase()).find(|to| takers.is_nobodys(to))?;
    let text = format!(
        "mail is not forwarded to {nobody}, which is not a mailbox or mailing list of this MailCluster; correct or \
         remove the address in forwarding.to"
    );
    lacks(reason::FORWARDING_NOT_FOUND, text)
}

/// The mailnodes refuse what would wait for a moderator where nobody would learn of it.
fn moderator(list: &MailingList, takers: &Takers<'_>) -> Option<Observed> {
    let wanted = takers.plan.desired.lists.get(&list.spec.address.to_lowercase())?;
    let named = wanted.members.iter().filter(|(_, role)| **role > ListRole::Member);
    let named: Vec<&String> = named.map(|(who, _)| who).collect();
    if !needs_moderators(wanted, !named.is_empty()) || named.iter().any(|who| takers.reads(who)) {
        return None;
    }
    let text = "posts that need moderation are rejected because the list has no reachable moderator: give a member \
        with a mailbox the role Moderator or Owner";
    lacks(reason::MODERATOR_NOT_FOUND, text.to_owned())
}

/// Whether a list is meant to have somebody who decides. One that names nobody may be meant to refuse what others write, or what is too large.
fn needs_moderators(list: &DesiredList, names_some: bool) -> bool {
    let posts = match list.posting {
        Posting::Moderated => true,
        Posting::Members => names_some,
        Posting::Anyone => names_some && list.max_bytes > 0,
        Posting::Owners => false,
    };
    posts || list.subscription == Subscription::Approve
}

/// The list goes to all others; copies for an address of our own that nobody has come back.
fn member(list: &MailingList, takers: &Takers<'_>) -> Option<Observed> {
    let members = list.spec.members.iter().map(|member| member.address.to_lowercase());
    let mut nobodys = members.filter(|member| takers.is_nobodys(member));
    let first = nobodys.next()?;
    let more = match nobodys.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let text = format!(
        "messages do not reach {first}{more}: this MailCluster has no such mailbox or mailing list; correct or remove \
         the address in members"
    );
    lacks(reason::MEMBER_NOT_FOUND, text)
}

/// Who takes mail here once all is as it is asked.
struct Takers<'a> {
    plan: &'a Plan,
    listing: &'a Listing,
    /// That are served, by their names and aliases.
    domains: HashMap<&'a str, &'a DesiredDomain>,
    /// Other addresses that mailboxes have now.
    aliases: HashSet<&'a str>,
}

impl<'a> Takers<'a> {
    fn new(plan: &'a Plan, listing: &'a Listing) -> Self {
        let mut domains = HashMap::new();
        for domain in plan.desired.domains.values() {
            let names = std::iter::once(&domain.domain).chain(&domain.aliases);
            domains.extend(names.map(|name| (name.as_str(), domain)));
        }
        let aliases = listing.mailboxes.values().flat_map(|entry| &entry.aliases);
        Self { plan, listing, domains, aliases: aliases.map(String::as_str).collect() }
    }

    /// An address at the domain's own name.
    fn own<'b>(&self, address: &'b str) -> Cow<'b, str> {
        let at = domain_of(address);
        match self.domains.get(at).filter(|domain| domain.domain != at) {
            Some(domain) => format!("{}{}", &address[..address.len() - at.len()], domain.domain).into(),
            None => address.into(),
        }
    }

    fn is_list(&self, address: &str) -> bool {
        let own = self.own(address);
        self.plan.desired.lists.contains_key(&*own) || self.listing.lists.contains_key(&*own)
    }

    /// Whether an address is that of a mailbox that is served or will be.
    fn is_mailbox(&self, address: &str) -> bool {
        let own = self.own(address);
        let verdict = self.plan.addresses.get(&*own).and_then(|holder| self.plan.verdicts.get(&holder.uid));
        let is_there = matches!(verdict, Some(Verdict::Wanted | Verdict::Partly(_) | Verdict::Paused))
            || self.listing.mailboxes.contains_key(&*own)
            || self.aliases.contains(&*own);
        is_there && !self.is_list(&own)
    }

    /// Whether mail for an address comes here and nobody takes it.
    fn is_nobodys(&self, address: &str) -> bool {
        let (local, at) = address.rsplit_once('@').unwrap_or_default();
        if self.domains.get(at).is_none_or(|domain| {
            domain.catch_all.is_some() || domain.legacy_route().is_some_and(|route| route.unknown_recipients)
        }) {
            return false;
        }
        // A list has other addresses besides its own, such as all-owner@.
        let is_of_list =
            || ListPart::split(local).is_some_and(|(list, _)| self.is_list(&format!("{list}@{at}")));
        !self.is_mailbox(address) && !self.is_list(address) && !is_of_list()
    }

    /// Whether somebody learns of what is sent to an address: a list does not pass notices on.
    fn reads(&self, address: &str) -> bool {
        !self.is_nobodys(address) && !self.is_list(address)
    }
}
