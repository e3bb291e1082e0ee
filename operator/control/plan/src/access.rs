//! Who gains access to whose mail, by what the resources grant. Grants that users make themselves are not seen.

use std::{collections::BTreeSet, sync::Arc};

use quorumail_core::{
    accounts::{
        change::{Rights, UserForwarding},
        shares::Grant,
    },
    policy::copy_targets,
};
use quorumail_crds::MailPolicy;

use crate::{
    accounts::{Recipients, Settings},
    changes::Comparison,
    report::{Access, Finding, Plan, Way, cause},
    resource::{Id, Resources},
};

pub(crate) fn report(
    comparison: &Comparison<'_>,
    old: &[Arc<MailPolicy>],
    new: &[Arc<MailPolicy>],
    desired: &Resources,
    plan: &mut Plan,
) {
    let Comparison { before, after, survivors, .. } = comparison;
    // A renamed account gains nothing, and a new holder of an address inherits nothing.
    let current = |name: &str| match name.strip_prefix("*@") {
        Some(domain) => {
            Some(survivors.get(domain).map_or_else(|| name.to_owned(), |domain| format!("*@{domain}")))
        }
        None if before.accounts.contains_key(name) => survivors.get(name).map(|name| (*name).clone()),
        None => Some(name.to_owned()),
    };
    let renamed = |one: Access| Some(Access { whose: current(&one.whose)?, who: current(&one.who)?, ..one });
    let held: BTreeSet<Access> = routes(before, old).into_iter().filter_map(renamed).collect();
    plan.access.extend(routes(after, new).into_iter().filter(|one| !held.contains(one)));

    for (name, account) in after.accounts {
        let Some(mailbox) = account.mailbox().filter(|mailbox| !mailbox.shares.is_empty()) else { continue };
        let old = account.origin.as_ref().and_then(|origin| before.accounts.get(origin)?.mailbox());
        let effective = |grant: &Grant| {
            let grantee = survivors.get(before.owner(&grant.grantee)?.as_str())?;
            Some(Grant { grantee: (*grantee).clone(), ..grant.clone() })
        };
        let in_force = sharing(old.iter().flat_map(|old| &old.shares).filter_map(effective).collect());
        let asked = sharing(
            mailbox.shares.iter().filter(|one| after.accounts.contains_key(&one.grantee)).cloned().collect(),
        );
        for grant in asked.shares.difference(&in_force.while_awaiting(&asked).shares) {
            let (who, detail) = (grant.grantee.clone(), Some(grant.description()));
            plan.access.push(Access { whose: name.clone(), who, by: Way::Share, detail });
        }
    }

    for (address, old) in &before.addresses {
        if let Some(new) = after.owner(address).filter(|new| survivors.get(old.as_str()) != Some(new)) {
            if !survivors.contains_key(old.as_str()) {
                let message = format!(
                    "{address} passes to another account in the change that removes its holder, so the new holder \
                     also gets what other servers are still retrying; leave it unused for a few days to avoid that"
                );
                let finding = Finding::warning(cause::NEW_HOLDER, message);
                let resource = after.accounts[new].resource.as_ref().and_then(|id| desired.get(id));
                plan.findings.extend(resource.map(|resource| resource.locate("spec", finding)));
            }
            let detail = Some(format!("it belonged to {old}"));
            plan.access.push(Access { whose: address.clone(), who: new.clone(), by: Way::Address, detail });
        }
    }
}

/// Rights with only these shares, so that the rule of approvals says which of them grant more than before.
fn sharing(shares: BTreeSet<Grant>) -> Rights {
    let (send_as, aliases, forward_to) = Default::default();
    let user_forwarding = UserForwarding::Unset;
    Rights { send: true, receive: true, login: true, send_as, aliases, forward_to, shares, user_forwarding }
}

/// Every way except shares, between the names of accounts and outside addresses.
fn routes(recipients: &Recipients<'_>, policies: &[Arc<MailPolicy>]) -> BTreeSet<Access> {
    let mut all = BTreeSet::new();
    let mut add = |whose: &str, target: &str, by: Way| {
        let outside = || recipients.domain(target).is_none().then(|| target.to_owned());
        let who = recipients.owner(target).cloned().or_else(outside).filter(|who| who != whose);
        all.extend(who.map(|who| Access { whose: whose.to_owned(), who, by, detail: None }));
    };
    for (name, account) in recipients.accounts {
        match &account.settings {
            Settings::Domain(domain) => {
                domain.catch_all.iter().for_each(|to| add(&format!("*@{name}"), to, Way::CatchAll))
            }
            Settings::List(list) => list.members.keys().for_each(|member| add(name, member, Way::Membership)),
            Settings::Mailbox(mailbox) => {
                let settings = &mailbox.settings;
                settings.forward_to.iter().for_each(|to| add(name, to, Way::Forwarding));
                for other in &settings.send_as {
                    add(recipients.owner(other).unwrap_or(&recipients.canonical(other)), name, Way::SendAs);
                }
                let script = Some(&settings.sieve).filter(|script| !script.is_empty());
                for to in script
                    .and_then(|script| quorumail_sieve::compile(script).ok())
                    .iter()
                    .flat_map(|script| script.redirect_targets())
                {
                    add(
                        name,
                        &to.map_or_else(|| "an address from a variable".to_owned(), |to| to.key()),
                        Way::Sieve,
                    );
                }
            }
        }
    }
    for policy in policies.iter().filter(|policy| policy.metadata.deletion_timestamp.is_none()) {
        let whose = Id::of_resource(&**policy).to_string();
        copy_targets(&policy.spec).iter().for_each(|to| add(&whose, &to.key(), Way::Policy));
    }
    all
}
