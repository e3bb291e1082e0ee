//! Which mailbox a stream is about, and what both directions share.

use std::sync::Arc;

use quorumail_access::{
    disk::Disk,
    groups::{self, Groups},
};
use quorumail_consensus::GroupId;
use quorumail_message::Address;
use quorumail_proto::admin::MailFolder;
use quorumail_store::{FolderInfo, ListId, MailboxId, MailboxRecord, SpecialUse};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Code, Status};

use crate::{parse_address, unreadable};

/// Exports and imports of one node at a time; a further one is refused. Bounds their memory and threads.
const AT_ONCE: usize = 16;
static STREAMS: Semaphore = Semaphore::const_new(AT_ONCE);

/// Room for one more stream, until dropped.
pub(crate) fn room() -> Result<SemaphorePermit<'static>, Status> {
    STREAMS.try_acquire().map_err(|_| {
        Status::unavailable(format!(
            "this node is already exporting or importing {AT_ONCE} mailboxes; try again"
        ))
    })
}

/// The mailbox that has this address, or was renamed from it.
pub(crate) async fn record(groups: &Groups, address: &str) -> Result<Arc<MailboxRecord>, Status> {
    let parsed = parse_address(address)?;
    if let Some(record) = groups.directory().mailbox_named(&parsed) {
        return Ok(record);
    }
    groups.directory_is_current().await.map_err(unreadable)?;
    let record = groups.directory().mailbox_named(&parsed);
    record.ok_or_else(|| Status::not_found(format!("there is no mailbox {parsed}")))
}

/// Like [`record`], but also accepts `ADDRESS#ID`, by which a restore names a mailbox that may be deleted.
pub(crate) async fn target(groups: &Groups, name: &str) -> Result<Arc<MailboxRecord>, Status> {
    let by_id = name.rsplit_once('#').and_then(|(address, id)| Some((address, MailboxId(id.parse().ok()?))));
    let Some((address, id)) = by_id else { return record(groups, name).await };
    let address = parse_address(address)?;
    if retained(groups, id).is_none() {
        groups.directory_is_current().await.map_err(unreadable)?;
    }
    let record = retained(groups, id).filter(|record| record.address == address);
    record.ok_or_else(|| Status::not_found(format!("there is no mailbox {name}")))
}

/// A mailbox that is live, or deleted and within its grace period or keep period.
pub(crate) fn retained(groups: &Groups, id: MailboxId) -> Option<Arc<MailboxRecord>> {
    let directory = groups.directory();
    let deleted =
        directory.deleted_mailbox(id).filter(|deleted| directory.kept_until(deleted) > groups::now());
    deleted.map(|deleted| deleted.record).or_else(|| directory.mailbox(id))
}

/// Refuses to add mail to a partition while this node or a majority of the partition has no space for it.
pub(crate) fn require_room(groups: &Groups, disk: &Disk, group: GroupId) -> Result<(), Status> {
    if groups.has_room(disk, group) {
        return Ok(());
    }
    let whose = if disk.is_nearly_full() { "this node" } else { "another node" };
    Err(Status::unavailable(format!("the disk of {whose} is nearly full; free some space")))
}

/// Where the mailbox with this address is, or the archive of the mailing list with this address.
pub(crate) async fn place(groups: &Groups, address: &str) -> Result<(GroupId, MailboxId), Status> {
    let missing = match target(groups, address).await {
        Ok(record) => return Ok((Groups::group(record.partition), record.id)),
        Err(status) if status.code() == Code::NotFound => status,
        Err(status) => return Err(status),
    };
    let directory = groups.directory();
    let list = address.parse().ok().and_then(|address: Address| directory.list_named(&address));
    let list = list.ok_or(missing)?;
    if !directory.has_archive(list.id) {
        return Err(Status::not_found(format!(
            "the mailing list {} has no archive; set `archive: Members` in its MailingList",
            list.address
        )));
    }
    Ok((Groups::group(list.partition), list.id.archive()))
}

/// Whether the mailbox is the archive of a list. Its members see only its INBOX, and cannot change flags.
pub(crate) fn is_archive(groups: &Groups, mailbox: MailboxId) -> bool {
    groups.directory().has_archive(ListId(mailbox.0))
}

const SPECIAL: [(&str, SpecialUse); 5] = [
    ("Archive", SpecialUse::Archive),
    ("Drafts", SpecialUse::Drafts),
    ("Junk", SpecialUse::Junk),
    ("Sent", SpecialUse::Sent),
    ("Trash", SpecialUse::Trash),
];

pub(crate) fn special_use_in(name: &str) -> Result<Option<SpecialUse>, Status> {
    if name.is_empty() {
        return Ok(None);
    }
    let found = SPECIAL.iter().find(|(known, _)| *known == name).map(|(_, special_use)| Some(*special_use));
    found.ok_or_else(|| Status::invalid_argument(format!("{name:?} is not a valid special-use attribute")))
}

pub(crate) fn folder_out(info: &FolderInfo) -> MailFolder {
    let special_use = info.special_use.and_then(|wanted| SPECIAL.iter().find(|(_, used)| *used == wanted));
    MailFolder {
        name: info.name.clone(),
        special_use: special_use.map(|(name, _)| (*name).to_owned()).unwrap_or_default(),
        subscribed: info.subscribed,
        uid_validity: info.uid_validity.0,
        uid_next: info.uid_next.0,
        highest_mod_seq: info.highest_mod_seq.0,
        messages: info.messages,
        bytes: info.bytes,
    }
}
