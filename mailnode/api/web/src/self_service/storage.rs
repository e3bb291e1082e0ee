//! The quota, with the folders and messages that use most of it.

use std::cmp::Reverse;

use askama::Template;
use quorumail_access::mailbox::{Folder, FolderKey, Mailbox, MailboxError, QuotaRoot, Since};
use quorumail_store::{ModSeq, Octets, SpecialUse, Uid};

use super::{
    forms::{Fields, folder_label, own_folders},
    heading::{self, Heading},
};
use crate::portal::{Layout, PageError, PageResult, Submitted, Visit, done, format, render};

pub(super) const PATH: &str = "/account/storage";
const SHOWN_FOLDERS: usize = 10;
const SHOWN_MESSAGES: usize = 20;
/// Reads of 1,000 messages each that one page spends on finding the largest.
const MAX_SCAN_STEPS: usize = 200;
/// Messages that one request removes from Trash or Junk.
const MAX_EMPTIED: usize = 50_000;

/// How much of one limit is used.
pub(super) struct Gauge {
    pub(super) text: String,
    /// `None` without a limit.
    pub(super) percent: Option<u64>,
}

impl Gauge {
    /// The size, and the number of messages if that is limited.
    pub(super) fn all(QuotaRoot { usage, quota, .. }: &QuotaRoot) -> Vec<Self> {
        let percent =
            |used: u64, limit: u64| used.saturating_mul(100).checked_div(limit).map(|share| share.min(100));
        let (bytes, messages) = (format::bytes(usage.bytes), format::count(usage.messages, "message"));
        let text = match quota.bytes {
            0 => format!("{bytes} used by {messages}. Your mailbox has no size limit."),
            limit => format!("{bytes} of {} used by {messages}", format::bytes(limit)),
        };
        let size = Self { text, percent: percent(usage.bytes, quota.bytes) };
        let count = (quota.messages > 0).then(|| Self {
            text: format!("{} of {}", usage.messages, format::count(quota.messages, "message")),
            percent: percent(usage.messages, quota.messages),
        });
        std::iter::once(size).chain(count).collect()
    }

    pub(super) fn is_nearly_full(&self) -> bool {
        self.percent >= Some(90)
    }
}

#[derive(Template)]
#[template(path = "self_service/storage.html")]
struct Page {
    layout: Layout,
    gauges: Vec<Gauge>,
    folders: Vec<FolderRow>,
    /// The ids and names of Trash and Junk, as far as they hold mail.
    emptiable: Vec<(u64, String)>,
    messages: Vec<MessageRow>,
    /// Whether some messages were not examined.
    is_partial: bool,
}

struct FolderRow {
    name: String,
    messages: u32,
    size: String,
}

struct MessageRow {
    id: String,
    heading: Heading,
    folder: String,
    received: String,
    size: String,
}

fn is_emptiable(folder: &Folder) -> bool {
    matches!(folder.special_use, Some(SpecialUse::Trash | SpecialUse::Junk))
}

/// Folder ids are counted within each mailbox, so a form names the mailbox too.
fn message_id(visit: &Visit, folder: FolderKey, uid: Uid) -> String {
    format!("{}-{}-{}", visit.user.account.id, folder.0, uid.0)
}

/// The size, folder index and UID of the largest messages, and whether the search was cut short. `folders` are ordered
/// by size, the largest first.
async fn largest(
    mailbox: &Mailbox,
    folders: &[Folder],
) -> Result<(Vec<(u32, usize, Uid)>, bool), MailboxError> {
    let (mut found, mut steps) = (Vec::<(u32, usize, Uid)>::new(), 0);
    for (index, folder) in folders.iter().enumerate() {
        if found.get(SHOWN_MESSAGES - 1).is_some_and(|(size, ..)| u64::from(*size) >= folder.bytes) {
            break;
        }
        let mut next = Some((ModSeq(0), Uid(0)));
        while let Some(after) = next {
            if steps == MAX_SCAN_STEPS {
                return Ok((found, true));
            }
            steps += 1;
            let since = Since { mod_seq: folder.highest_mod_seq, after, uid_next: folder.uid_next };
            let page = mailbox.changes(folder.id, since).await?;
            found.extend(page.changed.iter().map(|message| (message.size, index, message.uid)));
            found.sort_unstable_by_key(|message| Reverse(*message));
            found.dedup();
            found.truncate(SHOWN_MESSAGES);
            next = page.more;
        }
    }
    Ok((found, false))
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let mailbox = visit.mailbox().await?;
    let (root, mut folders) = (mailbox.quota_root("").await?, own_folders(&mailbox).await?);
    folders.retain(|folder| folder.messages > 0);
    folders.sort_by_key(|folder| Reverse(folder.bytes));
    let (found, is_partial) = largest(&mailbox, &folders).await?;
    let mut messages = Vec::new();
    for (size, index, uid) in found {
        let folder = &folders[index];
        let read =
            mailbox.messages(folder.id, &[uid], Octets::Prefix(heading::PREFIX_BYTES), Vec::new()).await?;
        messages.extend(read.into_iter().flatten().map(|message| MessageRow {
            id: message_id(&visit, folder.id, uid),
            heading: Heading::of(&message.octets),
            folder: folder_label(&folder.name),
            received: format::time(message.meta.internal_date),
            size: format::bytes(size.into()),
        }));
    }
    let row = |folder: &Folder| FolderRow {
        name: folder_label(&folder.name),
        messages: folder.messages,
        size: format::bytes(folder.bytes),
    };
    let emptiable = folders.iter().filter(|folder| is_emptiable(folder));
    Ok(render(&Page {
        layout: visit.layout("Storage", PATH),
        gauges: Gauge::all(&root),
        folders: folders.iter().take(SHOWN_FOLDERS).map(row).collect(),
        emptiable: emptiable.map(|folder| (folder.id.0, folder.name.clone())).collect(),
        messages,
        is_partial,
    }))
}

pub(super) async fn delete(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    let mailbox = visit.mailbox().await?;
    let (folders, own) = (own_folders(&mailbox).await?, format!("{}-", visit.user.account.id));
    let locate = |id: &str| {
        let (folder, uid) = id.strip_prefix(&own)?.split_once('-')?;
        let folder = FolderKey(folder.parse().ok()?);
        Some((folders.iter().find(|known| known.id == folder)?, Uid(uid.parse().ok()?)))
    };
    let selected: Option<Vec<_>> = form.all("message").take(SHOWN_MESSAGES).map(locate).collect();
    let selected = selected.ok_or_else(|| PageError::not_found("These messages are not in your mailbox."))?;
    if selected.is_empty() {
        return Ok(done(PATH, "Nothing was selected. Select the messages that you want to delete."));
    }
    let mut deleted = 0;
    for (folder, uid) in selected {
        deleted += mailbox.remove(folder, &[uid]).await? as u64;
    }
    Ok(done(PATH, &format!("Deleted {}.", format::count(deleted, "message"))))
}

pub(super) async fn empty(Submitted(visit, form): Submitted<Fields>) -> PageResult {
    let mailbox = visit.mailbox().await?;
    let wanted = form.get("folder").parse().ok().map(FolderKey);
    let folder = own_folders(&mailbox)
        .await?
        .into_iter()
        .find(|folder| Some(folder.id) == wanted && is_emptiable(folder));
    let folder = folder.ok_or(MailboxError::NonExistent)?;
    let selection = mailbox.select(&folder.name).await?;
    if selection.folder.id != folder.id {
        return Err(MailboxError::NonExistent.into());
    }
    let uids: Vec<Uid> =
        selection.uids.iter().flat_map(|(first, last)| first.0..=last.0).take(MAX_EMPTIED).map(Uid).collect();
    let deleted = mailbox.remove(&selection.folder, &uids).await? as u64;
    Ok(done(PATH, &format!("Deleted {} from {}.", format::count(deleted, "message"), folder.name)))
}
