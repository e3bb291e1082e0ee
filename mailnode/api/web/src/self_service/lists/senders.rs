//! The senders that owners allow or ban.

use axum::http::StatusCode;
use quorumail_access::support;
use quorumail_lists::{
    entries::{Kind, MailingListEntry},
    senders::{MAX_SENDERS, Obstacle},
};
use quorumail_store::ListRecord;

use super::{
    audit, lists,
    members::{added_at, one_address},
    outside::DailyCount,
};
use crate::portal::{PageError, Visit};

pub(super) struct Sender {
    /// In the resource also `@domain`.
    pub(super) address: String,
    pub(super) is_banned: bool,
    /// Who added it and when; `None` if the resource declares it.
    pub(super) origin: Option<(String, String)>,
}

/// Those of the owners, then those of the resource.
pub(super) fn all(visit: &Visit, list: &ListRecord, entries: &[MailingListEntry]) -> Vec<Sender> {
    let added = entries.iter().filter(|entry| entry.kind().is_sender()).map(|entry| Sender {
        address: entry.address.clone(),
        is_banned: entry.kind() == Kind::BannedSender,
        origin: Some((entry.origin_text(), added_at(entry))),
    });
    let settings = visit.portal.groups.directory().list_settings(list.id);
    let mut senders: Vec<Sender> = added.collect();
    for (declared, is_banned) in [(&settings.allowed_senders, false), (&settings.banned_senders, true)] {
        senders.extend(declared.iter().map(|address| Sender {
            address: address.clone(),
            is_banned,
            origin: None,
        }));
    }
    senders
}

/// `rule` is `allow` or `ban`.
pub(super) async fn set(
    visit: &Visit,
    list: &ListRecord,
    rule: &str,
    sender: &str,
) -> Result<String, PageError> {
    let (kind, action, done) = match rule {
        "allow" => (Kind::AllowedSender, "list.allow", "may now post without moderation"),
        "ban" => (Kind::BannedSender, "list.ban", "is banned from this list"),
        _ => return Err(PageError::invalid("Nothing was selected.")),
    };
    let (who, groups) = (one_address(sender)?, &visit.portal.groups);
    if let Some(obstacle) = lists(visit).obstacle(list, &who, kind).await? {
        return Err(PageError::invalid(match obstacle {
            Obstacle::Moderator => "An owner or a moderator cannot be banned.".to_owned(),
            Obstacle::OnlyOwnersPost => {
                "Only your administrator can let others post to this list.".to_owned()
            }
            Obstacle::TooMany => format!("A list can have at most {MAX_SENDERS} allowed and banned senders."),
            _ => format!("Only your administrator can change the rule for {who}."),
        }));
    }
    if kind == Kind::AllowedSender {
        if support::has_permissions_approvers(groups, list.address.domain()).await? {
            let text = "Allowing a sender needs an approval. Ask your administrator.";
            return Err(PageError::new(StatusCode::FORBIDDEN, text));
        }
        let directory = groups.directory();
        // Another tenant's address counts as an outside one, so that the result says nothing about its accounts.
        if !directory.share_namespace(who.domain(), list.address.domain()) {
            let mut count = DailyCount::read(visit).await?;
            count.add_one()?;
            count.save(visit).await?;
        }
    }
    audit(visit, list, action, vec![who.key()]).await?;
    lists(visit).set_sender(list, &visit.user.account, &who, kind).await?;
    Ok(format!("{who} {done}."))
}

pub(super) async fn clear(visit: &Visit, list: &ListRecord, sender: &str) -> Result<String, PageError> {
    let mut entries = lists(visit).entries(list).await?;
    entries.retain(|entry| entry.kind().is_sender() && entry.address == sender);
    let Some(entry) = entries.first() else {
        return Err(PageError::not_found("No owner has allowed or banned this sender."));
    };
    let action = if entry.kind() == Kind::BannedSender { "list.unban" } else { "list.disallow" };
    audit(visit, list, action, vec![entry.address.clone()]).await?;
    lists(visit).remove_entries(list, &entries).await?;
    Ok(format!("{sender} is no longer listed."))
}
