//! The direct access to one address, way by way. Each way asks the code that enforces it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorumail_access::{data::MailboxData, groups::Groups, mailbox::MailboxError};
use quorumail_calendars::Audience;
use quorumail_lists::Lists;
use quorumail_message::Address;
use quorumail_store::{Directory, ListRecord, ListRole, MailboxRecord, Query, Reply, Resolution, Rights};

use super::{AccessEntry, Way, primary};
use crate::{relay_clients, send_as::may_send_as, sieve};

const READ_TIMEOUT: Duration = Duration::from_secs(10);

fn reader(who: Option<Address>, way: Way, detail: &str) -> AccessEntry {
    AccessEntry {
        outside: who.is_none(),
        who,
        way,
        reads: true,
        sends: false,
        through: None,
        detail: detail.to_owned(),
        set_by_user: matches!(way, Way::Acl | Way::UserForwarding | Way::AppPassword | Way::Passkey),
    }
}

/// The reader of a copy that the mailbox or list `from` sends to `to`.
fn recipient(directory: &Directory, from: &Address, to: &Address, way: Way, detail: &str) -> AccessEntry {
    let outside = !directory.is_hosted_for(to, from);
    let who = if outside { to.clone() } else { primary(directory, to) };
    AccessEntry { outside, ..reader(Some(who), way, detail) }
}

/// RFC 4314 2.1: a user who administers a folder can grant themselves the right to read it.
fn allows_reading(rights: Rights) -> bool {
    rights.contains(Rights::READ) || rights.contains(Rights::ADMINISTER)
}

/// The access that the mailbox or list with this primary address gives to others.
pub(super) async fn granted_by(lists: &Lists, address: &Address) -> Result<Vec<AccessEntry>, MailboxError> {
    let groups = lists.groups();
    let directory = groups.directory();
    match directory.resolve(address) {
        Resolution::Mailbox(mailbox) if mailbox.address.key() == address.key() => {
            let mut entries = forwardings(&directory, &mailbox);
            entries.extend(redirects(groups, &mailbox).await?);
            entries.extend(acl(groups, &mailbox).await?);
            entries.extend(rule_copies(&directory, address, Some(&*mailbox)));
            entries.extend(shares(&directory, &mailbox));
            Ok(entries)
        }
        Resolution::Mailbox(mailbox) => {
            Ok(vec![reader(Some(mailbox.address.clone()), Way::CatchAll, "Catch-all of the domain")])
        }
        Resolution::List(list, _) => {
            let mut entries = members(lists, &list).await?;
            entries.extend(rule_copies(&directory, &list.address, None));
            entries.extend(legacy_server(&directory, &list.address));
            Ok(entries)
        }
        Resolution::NoSuchUser | Resolution::NotLocal => Ok(Vec::new()),
    }
}

fn rule_copies(
    directory: &Directory,
    address: &Address,
    mailbox: Option<&MailboxRecord>,
) -> Vec<AccessEntry> {
    let entries =
        crate::rules::copy_targets(directory, address, mailbox).into_iter().map(|(rule, target)| {
            let detail = format!("Copy by the mail rule {rule}");
            match target {
                Some(to) => recipient(directory, address, &to, Way::Rule, &detail),
                None => reader(None, Way::Rule, &detail),
            }
        });
    entries.filter(|entry| entry.who.as_ref() != Some(address)).collect()
}

fn legacy_server(directory: &Directory, address: &Address) -> Option<AccessEntry> {
    let detail = format!("Delivery to the legacy server {}", directory.legacy_route(address)?.host);
    Some(AccessEntry { outside: true, ..reader(Some(address.clone()), Way::Forwarding, &detail) })
}

fn forwardings(directory: &Directory, mailbox: &MailboxRecord) -> Vec<AccessEntry> {
    let (own, declared) = (directory.user_forwarding(mailbox), directory.forwarding(mailbox.id));
    let mut entries = Vec::from_iter(legacy_server(directory, &mailbox.address));
    for (way, forwarding) in [(Way::UserForwarding, own.as_ref()), (Way::Forwarding, declared.as_deref())] {
        let Some(forwarding) = forwarding else { continue };
        let detail = if forwarding.keep_copy { "Forwarding" } else { "Forwarding, without keeping a copy" };
        entries
            .extend(forwarding.to.iter().map(|to| recipient(directory, &mailbox.address, to, way, detail)));
    }
    entries
}

async fn redirects(groups: &Arc<Groups>, mailbox: &MailboxRecord) -> Result<Vec<AccessEntry>, MailboxError> {
    let data = MailboxData::new(Arc::clone(groups), mailbox);
    let redirects = sieve::redirects(groups, &data, mailbox).await.map_err(|_| MailboxError::Unavailable)?;
    let directory = groups.directory();
    let entries = redirects.into_iter().map(|(script, target)| {
        let detail = match &script {
            Some(name) => format!("Redirect in the filter script {name:?}"),
            None => "Redirect in the administrator's filter script".to_owned(),
        };
        let entry = match &target {
            Some(to) => recipient(&directory, &mailbox.address, to, Way::Redirect, &detail),
            None => reader(None, Way::Redirect, &detail),
        };
        AccessEntry { set_by_user: script.is_some(), ..entry }
    });
    Ok(entries.collect())
}

async fn acl(groups: &Arc<Groups>, owner: &MailboxRecord) -> Result<Vec<AccessEntry>, MailboxError> {
    let directory = groups.directory();
    let acl = directory.acl(owner.id);
    if acl.is_empty() {
        return Ok(Vec::new());
    }
    let reply = groups.query(Groups::group(owner.partition), &Query::Folders(owner.id), READ_TIMEOUT).await;
    let Ok(Reply::Folders(folders)) = reply else { return Err(MailboxError::Unavailable) };
    let mut names =
        quorumail_calendars::acl_names(groups, owner).await.map_err(|_| MailboxError::Unavailable)?;
    names.extend(folders.iter().map(|folder| (folder.id, format!("Shared folder {:?}", folder.name))));
    let grantees: BTreeSet<_> = acl.iter().map(|entry| entry.grantee).collect();
    let mut entries = Vec::new();
    for user in grantees.into_iter().filter_map(|id| directory.mailbox(id)) {
        let grants = directory.grants(owner, &user);
        for (_, detail) in names.iter().filter(|(number, _)| allows_reading(grants.acl(*number))) {
            entries.push(reader(Some(user.address.clone()), Way::Acl, detail));
        }
    }
    for entry in acl.iter() {
        let Some(audience) = Audience::of(&directory, owner, entry.grantee) else { continue };
        let Some((_, name)) = names.iter().find(|(number, _)| *number == entry.folder) else { continue };
        let detail = format!("{name}, shared with {audience}");
        for user in audience.users(&directory, owner) {
            entries.push(reader(Some(user.address.clone()), Way::Acl, &detail));
        }
    }
    Ok(entries)
}

fn shares(directory: &Directory, owner: &MailboxRecord) -> Vec<AccessEntry> {
    let entries = owner.shares.iter().filter_map(|share| {
        let user = directory.owner(&share.grantee)?;
        let grants = directory.grants(owner, &user);
        let reads = allows_reading(share.rights) && allows_reading(grants.declared(&share.folder));
        let sends = share.send_as && grants.send_as();
        let detail = match share.folder.as_str() {
            "" => "Shared mailbox".to_owned(),
            folder => format!("Shared folder {folder:?} and its subfolders"),
        };
        let entry = reader(Some(user.address.clone()), Way::Share, &detail);
        (reads || sends).then_some(AccessEntry { reads, sends, ..entry })
    });
    entries.collect()
}

/// Moderators and owners see held posts, even if they have unsubscribed.
async fn members(lists: &Lists, list: &ListRecord) -> Result<Vec<AccessEntry>, MailboxError> {
    let subscribers = lists.subscribers(list).await.map_err(|_| MailboxError::Unavailable)?;
    let mut all: BTreeSet<Address> =
        lists.recipients(list, &subscribers).into_iter().map(|(_, to)| to).collect();
    let moderators = list.members.iter().filter(|member| member.role != ListRole::Member);
    all.extend(moderators.map(|member| member.address.clone()));
    let directory = lists.groups().directory();
    let origins = lists.origins(list, &subscribers).await.map_err(|_| MailboxError::Unavailable)?;
    let entries = all.iter().map(|to| {
        let origin = origins.get(&to.key()).filter(|_| list.member(to).is_none());
        let detail = origin
            .map_or_else(|| "List member".to_owned(), |one| format!("List member. {}", one.origin_text()));
        AccessEntry {
            set_by_user: origin.is_some(),
            ..recipient(&directory, &list.address, to, Way::List, &detail)
        }
    });
    Ok(entries.collect())
}

/// The mailboxes whose `permissions.sendAs` covers the address, an alias or a subaddress of it.
pub(super) fn senders(directory: &Directory, address: &Address) -> Vec<AccessEntry> {
    let (names, owner) = (directory.names(address), directory.owner(address));
    let mut entries = Vec::new();
    for user in &directory.mailboxes_where(|user| !user.send_as.is_empty()) {
        let is_listed = owner
            .as_ref()
            .is_some_and(|owner| owner.id == user.id || directory.grants(owner, user).send_as());
        let subaddresses = user.send_as.iter().filter(|granted| primary(directory, granted) == *address);
        if !is_listed && names.iter().chain(subaddresses).any(|name| may_send_as(directory, user, name)) {
            let entry = reader(Some(user.address.clone()), Way::SendAs, "Send-as permission");
            entries.push(AccessEntry { reads: false, sends: true, ..entry });
        }
    }
    entries
}

/// As with an app password, the holder is the account itself.
pub(super) fn relay_networks(directory: &Directory, address: &Address) -> Vec<AccessEntry> {
    let grants = directory.owner(address).map(|owner| relay_clients::grants(directory, &owner));
    let entries = grants.into_iter().flatten().map(|grant| {
        let detail =
            format!("Without a password from {} (MailPolicy {})", grant.networks.join(", "), grant.policy);
        AccessEntry { reads: false, sends: true, ..reader(Some(address.clone()), Way::Relay, &detail) }
    });
    entries.collect()
}

pub(super) fn app_passwords(directory: &Directory, address: &Address) -> Vec<AccessEntry> {
    let security =
        directory.owner(address).and_then(|owner| directory.security(owner.id)).unwrap_or_default();
    let entries = security.app_passwords.iter().map(|password| {
        let detail = format!("App password {:?}", password.name);
        AccessEntry { sends: true, ..reader(Some(address.clone()), Way::AppPassword, &detail) }
    });
    entries.collect()
}

pub(super) fn passkeys(directory: &Directory, address: &Address) -> Vec<AccessEntry> {
    let stored = directory.owner(address).map(|owner| directory.passkeys(owner.id)).unwrap_or_default();
    let entries = stored.passkeys.iter().map(|passkey| {
        let detail = format!("Passkey {:?} for {}, with the password", passkey.name, passkey.site);
        AccessEntry { sends: true, ..reader(Some(address.clone()), Way::Passkey, &detail) }
    });
    entries.collect()
}
