//! What an account has added to mailing lists as an owner or moderator, and undoing it
//! (docs/how-to/stolen-account.md).

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorumail_client::admin::AdminClient;
use quorumail_proto::admin::{MailingListEntry, mailing_list_entry::Kind};
use serde::Serialize;

use crate::{
    Desk, DeskError,
    audit::{self, Entry},
    units,
};

/// Bytes of an audit entry's detail that are filled with addresses.
const DETAIL_BYTES: usize = 3000;

/// The members and sender rules that are in force.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ListAdditions {
    /// Those that the account has added, newest first.
    pub entries: Vec<Addition>,
    /// Members of the lists that it runs, of whom nobody knows who added them.
    pub unattributed: Vec<Addition>,
    /// False if a limit cut them short.
    pub complete: bool,
}

/// A member or a sender rule that no resource declares.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Addition {
    /// The list or group.
    pub list: String,
    /// The member or sender.
    pub address: String,
    /// `member`, `allowedSender` or `bannedSender`.
    pub kind: &'static str,
    /// Whether the address is on another system.
    pub outside: bool,
    /// `None` if it is not recorded.
    pub added_at: Option<Timestamp>,
    /// Its origin, in words.
    pub detail: String,
    #[serde(skip)]
    entry: MailingListEntry,
}

impl From<MailingListEntry> for Addition {
    fn from(entry: MailingListEntry) -> Self {
        Self {
            list: entry.list.clone(),
            address: entry.address.clone(),
            kind: match entry.kind() {
                Kind::AllowedSender => "allowedSender",
                Kind::BannedSender => "bannedSender",
                _ => "member",
            },
            outside: entry.outside,
            added_at: units::instant(entry.at),
            detail: entry.origin_text(),
            entry,
        }
    }
}

impl Addition {
    /// Its kind, in words.
    pub fn role(&self) -> &'static str {
        match self.entry.kind() {
            Kind::AllowedSender => "Allowed sender",
            Kind::BannedSender => "Banned sender",
            _ => "Member",
        }
    }

    /// Names it in a form.
    pub fn id(&self) -> String {
        format!("{} {} {}", self.list, self.kind, self.address)
    }
}

impl ListAdditions {
    /// Whether there is nothing to check.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.unattributed.is_empty()
    }

    /// The number of [`Self::unattributed`] members of each list.
    pub fn unattributed_counts(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for member in &self.unattributed {
            *counts.entry(member.list.as_str()).or_default() += 1;
        }
        counts
    }
}

/// The additions of a mailbox. A tenant's `desk` sees only those to its own lists.
pub async fn lookup(
    admin: &AdminClient,
    desk: Option<&Desk>,
    address: &str,
) -> Result<ListAdditions, DeskError> {
    let found = admin.list_additions(address).await?;
    let visible = found.entries.into_iter().filter(|entry| desk.is_none_or(|desk| desk.covers(&entry.list)));
    let (unattributed, entries) = visible.map(Addition::from).partition(|one| one.entry.is_unattributed());
    Ok(ListAdditions { entries, unattributed, complete: found.complete })
}

/// Removes members and sender rules, and returns how many were still there. The caller has checked that `actor` may.
pub async fn undo(
    admin: &AdminClient,
    desk: Option<&Desk>,
    actor: &str,
    additions: &[Addition],
) -> Result<u32, DeskError> {
    let mut by_list: BTreeMap<&str, Vec<&Addition>> = BTreeMap::new();
    for addition in additions {
        by_list.entry(&addition.list).or_default().push(addition);
    }
    let mut removed = 0;
    for (list, additions) in by_list {
        if let Some(desk) = desk {
            for detail in details(&additions) {
                audit::log_or_defer(desk, Entry::new(actor, "list.undo", list).detail(detail)).await;
            }
        }
        let entries: Vec<MailingListEntry> = additions.iter().map(|one| one.entry.clone()).collect();
        removed += admin.remove_list_entries(list, &entries).await?;
    }
    Ok(removed)
}

/// As many details as it takes to name every address.
fn details(additions: &[&Addition]) -> Vec<String> {
    let mut details: Vec<String> = Vec::new();
    for addition in additions {
        let text = format!("{} {}", addition.role(), addition.address);
        match details.last_mut().filter(|detail| detail.len() < DETAIL_BYTES) {
            Some(detail) => detail.extend([", ", text.as_str()]),
            None => details.push(text),
        }
    }
    details
}
