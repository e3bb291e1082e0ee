//! The senders that a list's owners allow or ban. What the resource declares always wins.

use quorumail_message::Address;
use quorumail_store::{ListRecord, ListRole, MailboxRecord, Posting};

use crate::{
    ListFailure, Lists,
    entries::{Kind, Origin, about, attribution},
    policy::SenderRule,
    refused,
};

/// Senders that the owners of one list may allow and ban, together.
pub const MAX_SENDERS: usize = 1000;

/// Why an owner cannot allow or ban an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// It belongs to an owner or a moderator.
    Moderator,
    /// The resource allows or bans it.
    Declared,
    /// The resource lets only owners post.
    OnlyOwnersPost,
    /// The list has [`MAX_SENDERS`] rules.
    TooMany,
}

impl Lists {
    /// The address, and the others of its mailbox.
    pub(crate) fn sender_names(&self, record: &ListRecord, who: &Address) -> Vec<Address> {
        let mut names = self.groups.directory().names_from(who, &record.address);
        names.extend((!names.contains(who)).then(|| who.clone()));
        names
    }

    /// The same, with those of each address that it is a subaddress of (RFC 5233).
    fn ban_names(&self, record: &ListRecord, who: &Address) -> Vec<Address> {
        who.bases().chain([who.clone()]).flat_map(|name| self.sender_names(record, &name)).collect()
    }

    /// Whether the resource names this address, or another of its mailbox, as an owner or a moderator.
    pub(crate) fn is_moderator(&self, record: &ListRecord, who: &Address) -> bool {
        let names = self.sender_names(record, who);
        names.iter().filter_map(|name| record.member(name)).any(|member| member.role != ListRole::Member)
    }

    fn is_banned_by_resource(&self, record: &ListRecord, who: &Address) -> bool {
        who.bases().chain([who.clone()]).any(|name| self.has_rule(record, &name, SenderRule::Banned))
    }

    fn obstacle_to_ban(&self, record: &ListRecord, who: &Address) -> Option<Obstacle> {
        if who.bases().chain([who.clone()]).any(|name| self.is_moderator(record, &name)) {
            return Some(Obstacle::Moderator);
        }
        self.has_rule(record, who, SenderRule::Allowed).then_some(Obstacle::Declared)
    }

    /// Those of the addresses that the resource or an owner has banned.
    pub async fn banned<'a>(
        &self,
        record: &ListRecord,
        addresses: &'a [Address],
    ) -> Result<Vec<&'a Address>, ListFailure> {
        let keys_of = |who: &Address| -> Vec<String> {
            self.ban_names(record, who).iter().map(|name| Kind::BannedSender.key(&name.key())).collect()
        };
        let keys: Vec<String> = addresses.iter().flat_map(keys_of).collect();
        let rules = self.get_entries(record, &keys).await?;
        let bans: Vec<String> = rules
            .iter()
            .filter(|one| one.entry.kind() == Kind::BannedSender)
            .map(|one| one.entry.key())
            .collect();
        let is_banned = |who: &&Address| {
            self.is_banned_by_resource(record, who)
                || (keys_of(who).iter().any(|key| bans.contains(key))
                    && self.obstacle_to_ban(record, who).is_none())
        };
        Ok(addresses.iter().filter(is_banned).collect())
    }

    /// Refuses a banned address, whether or not the mail is proven to be from it.
    pub(crate) async fn check_not_banned(
        &self,
        record: &ListRecord,
        who: &Address,
    ) -> Result<(), ListFailure> {
        self.check_none_banned(record, std::slice::from_ref(who)).await
    }

    pub(crate) async fn check_none_banned(
        &self,
        record: &ListRecord,
        addresses: &[Address],
    ) -> Result<(), ListFailure> {
        if self.banned(record, addresses).await?.is_empty() {
            return Ok(());
        }
        Err(refused(550, "5.7.1", format!("the address is banned from list {}", record.address)))
    }

    pub(crate) async fn is_allowed_by_owner(
        &self,
        record: &ListRecord,
        who: &Address,
    ) -> Result<bool, ListFailure> {
        let keys: Vec<String> =
            self.sender_names(record, who).iter().map(|name| Kind::AllowedSender.key(&name.key())).collect();
        Ok(self.get_entries(record, &keys).await?.iter().any(|one| one.entry.kind() == Kind::AllowedSender))
    }

    /// What keeps an owner from giving an address a rule of this kind. Fails below format level 7.
    pub async fn obstacle(
        &self,
        record: &ListRecord,
        who: &Address,
        kind: Kind,
    ) -> Result<Option<Obstacle>, ListFailure> {
        self.require_entries()?;
        let obstacle = match kind {
            _ if self.is_banned_by_resource(record, who) => Some(Obstacle::Declared),
            Kind::BannedSender => self.obstacle_to_ban(record, who),
            _ => (record.posting == Posting::Owners).then_some(Obstacle::OnlyOwnersPost),
        };
        let rules = self.scan_entries(record, kind.prefix()).await?;
        let others = rules.iter().filter(|one| one.entry.address != who.key()).count();
        Ok(obstacle.or((others >= MAX_SENDERS).then_some(Obstacle::TooMany)))
    }

    /// Allows or bans a sender that has no [`Lists::obstacle`], in place of its earlier rule.
    pub async fn set_sender(
        &self,
        record: &ListRecord,
        owner: &MailboxRecord,
        who: &Address,
        kind: Kind,
    ) -> Result<(), ListFailure> {
        self.require_entries()?;
        self.put_entries(record, &[about(attribution(Origin::Owner, Some(owner)), kind, who)]).await
    }
}
