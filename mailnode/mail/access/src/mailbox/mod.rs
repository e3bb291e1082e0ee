//! The operations on a user's folders and messages, for any protocol.
//!
//! A session runs on the node that took its connection; the mailbox's partition may be led by, or be held only on,
//! other nodes. Reads go through consensus, so they see everything that was acknowledged before them on any node.
//! Changes return once a majority has them on disk.

mod acl;
mod archives;
mod body;
mod copies;
mod edits;
pub mod emails;
mod flag_ranges;
mod flags;
mod ids;
mod marks;
mod metadata;
mod owners;
mod place;
mod quota;
mod save_dates;
mod search;
mod shared_folders;
mod staging;
mod subscriptions;
mod transfer;
mod types;
mod uploads;
mod waiting;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_consensus::GroupId;
pub use quorumail_store::Rights;
use quorumail_store::{
    Applied, Flags, FolderUids, FoundMessage, MailboxId, MailboxRecord, Octets, Op, Operation, Query,
    Refusal, Reply, Timestamp, Uid, UidValidity,
};

use self::place::{Place, is_shared};
pub use self::{
    archives::{ListArchive, SHARED_NAMESPACE},
    body::Body,
    copies::{Copied, CopyObserver},
    edits::{Edit, Edits},
    metadata::MetadataVersions,
    owners::VisibleFolder,
    place::{Located, USERS_NAMESPACE},
    quota::QuotaRoot,
    staging::{AppendTransaction, NewMessage},
    types::{Changes, Folder, FolderKey, MailboxError, Selection, Since, Stored},
    uploads::{MAX_UPLOAD_BYTES, MAX_UPLOADS, UPLOAD_LIFETIME},
    waiting::AccountWatch,
};
use crate::{
    data::MailboxData,
    disk::Disk,
    groups::{self, CommandFailure, Groups, INBOX, QueryFailure},
    precondition,
    watch::Watchers,
};

/// For a change; the client waits this long for its result.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// For a read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Octets of messages read in one step, unless a single one is longer: bounds the memory of a FETCH of many messages.
const OCTETS_AT_ONCE: u32 = 1024 * 1024;
/// Changed messages told in one step.
const CHANGES_AT_ONCE: u32 = 1000;
/// Messages that one step of a RENAME of INBOX moves.
const MOVED_AT_ONCE: usize = 1000;

/// Opens mailboxes.
#[derive(Clone)]
pub struct Mailboxes {
    /// The cluster's Raft groups.
    pub groups: Arc<Groups>,
    /// Change notifications.
    pub watchers: Arc<Watchers>,
    /// Free space for new mail.
    pub disk: Arc<Disk>,
    /// Receives the copies and moves of all users.
    pub copy_observer: Option<Arc<dyn CopyObserver>>,
}

/// The mailbox of one user. Reads and changes fail with [`MailboxError::Unavailable`] once the account is deleted or
/// suspended, or may no longer log in.
pub struct Mailbox {
    groups: Arc<Groups>,
    watchers: Arc<Watchers>,
    disk: Arc<Disk>,
    copy_observer: Option<Arc<dyn CopyObserver>>,
    id: MailboxId,
    /// Its partition when it was opened. [`Groups`] follows it from there.
    group: GroupId,
}

impl Mailboxes {
    /// Opens the mailbox of an account that the caller has authenticated, and creates its default folders at first use.
    pub async fn open(&self, account: &MailboxRecord) -> Result<Mailbox, MailboxError> {
        let Self { groups, watchers, disk, copy_observer } = self.clone();
        let mailbox = Mailbox {
            groups,
            watchers,
            disk,
            copy_observer,
            id: account.id,
            group: Groups::group(account.partition),
        };
        mailbox.create_default_folders().await?;
        Ok(mailbox)
    }
}

impl Mailbox {
    /// All folders, sorted by name, including the list archives and other users' folders that the user may see.
    /// INBOX is always there.
    pub async fn folders(&self) -> Result<Vec<Folder>, MailboxError> {
        let own = self.query(self.group, Query::Folders(self.id));
        let (own, archives, mut others) = tokio::join!(own, self.archives(), self.other_users_folders());
        self.mark_subscribed(others.iter_mut().collect()).await?;
        match own? {
            Reply::Folders(folders) => {
                let own = folders.into_iter().filter(|folder| !is_shared(&folder.name)).map(Folder::from);
                let mut all: Vec<Folder> = own.chain(archives).chain(others).collect();
                all.sort_by(|a, b| a.name.cmp(&b.name));
                Ok(all)
            }
            _ => unexpected("Folders"),
        }
    }

    /// The key-value data of the user's own mailbox.
    pub fn data(&self) -> MailboxData {
        MailboxData::in_group(self.groups.clone(), self.group, self.id)
    }

    /// One folder by name.
    pub async fn folder(&self, name: &str) -> Result<Folder, MailboxError> {
        let (place, name) = self.named(name, Rights::READ).await?;
        self.folder_in(&place, name).await
    }

    /// A folder with its UIDs and keywords. Cheap, whatever the size of the folder.
    pub async fn select(&self, name: &str) -> Result<Selection, MailboxError> {
        let (place, name) = self.named(name, Rights::READ).await?;
        let query = Query::Select { mailbox: place.mailbox, name: name.to_owned() };
        match self.query(place.group, query).await? {
            Reply::Selected(selection) => {
                let selection = selection.ok_or(MailboxError::NonExistent)?;
                Ok(Selection {
                    uids: uid_ranges(&selection.uids)?,
                    keywords: selection.keywords,
                    folder: place.shown(selection.folder),
                })
            }
            _ => unexpected("Select"),
        }
    }

    /// The next page of changes in a folder.
    pub async fn changes(&self, folder: FolderKey, since: Since) -> Result<Changes, MailboxError> {
        let (place, folder) = self.place(folder, Rights::READ).await.map_err(|error| match error {
            // A session cannot stay in a folder that it may no longer read.
            MailboxError::ReadOnly => MailboxError::NonExistent,
            other => other,
        })?;
        self.may_read(&place).await?;
        let query = Query::Changes {
            mailbox: place.mailbox,
            folder,
            since: since.mod_seq,
            after: since.after,
            uids_from: since.uid_next,
            limit: CHANGES_AT_ONCE,
        };
        match self.query(place.group, query).await? {
            Reply::Changes(Some(changes)) => Ok(Changes {
                uids: uid_ranges(&changes.uids)?,
                folder: place.shown(changes.folder),
                vanished: changes.vanished,
                changed: changes.changed,
                more: changes.more,
            }),
            Reply::Changes(None) => Err(MailboxError::NonExistent),
            _ => unexpected("Changes"),
        }
    }

    /// Messages by UID, in the order asked, with the stored digests of the given kinds; `None` for a message that is
    /// gone. May return fewer than asked, but at least one: ask again for the rest.
    ///
    /// Fails with [`MailboxError::Unreadable`] if one of them cannot be read.
    pub async fn messages(
        &self,
        folder: FolderKey,
        uids: &[Uid],
        octets: Octets,
        digests: Vec<u8>,
    ) -> Result<Vec<Option<FoundMessage>>, MailboxError> {
        let (place, folder) = self.place(folder, Rights::READ).await?;
        let query = Query::Messages {
            mailbox: place.mailbox,
            folder,
            uids: uids.to_vec(),
            octets,
            digests,
            max_bytes: OCTETS_AT_ONCE,
        };
        match self.query(place.group, query).await? {
            Reply::Messages(found) => Ok(found),
            _ => unexpected("Messages"),
        }
    }

    /// Adds a message to a folder, dated now unless `date` is given. Returns UIDVALIDITY and UID (RFC 4315 3). Flags that
    /// the user may not set there are left out (RFC 4314 4).
    pub async fn append(
        &self,
        folder: &str,
        flags: Flags,
        date: Option<Timestamp>,
        body: Bytes,
    ) -> Result<(UidValidity, Uid), MailboxError> {
        let (place, folder) = self.named(folder, Rights::INSERT).await?;
        self.append_in(&place, folder, flags, date, body).await
    }

    async fn append_in(
        &self,
        place: &Place,
        folder: &str,
        flags: Flags,
        date: Option<Timestamp>,
        body: Bytes,
    ) -> Result<(UidValidity, Uid), MailboxError> {
        self.room_for_mail(place.group)?;
        let op = Op::Append {
            mailbox: place.mailbox,
            folder: folder.to_owned(),
            flags: place.rights.permitted(flags),
            internal_date: date.unwrap_or_else(groups::now),
            quota: self.quota_of(place)?,
        };
        match self.propose_in(place.group, op, body).await? {
            Applied::Appended { uid_validity, uid, .. } => Ok((uid_validity, uid)),
            _ => unexpected("Append"),
        }
    }

    /// Expunges the messages flagged `\Deleted`, only among `uids` if given, and returns their UIDs. Without `uids` it
    /// may expunge only some: call again until it returns none.
    pub async fn expunge(&self, folder: FolderKey, uids: Option<&[Uid]>) -> Result<Vec<Uid>, MailboxError> {
        let (place, folder) = self.place(folder, Rights::EXPUNGE).await?;
        let op = Op::Expunge { mailbox: place.mailbox, folder, uids: uids.map(<[Uid]>::to_vec) };
        match self.propose_in(place.group, op, Bytes::new()).await? {
            Applied::Expunged(uids) => Ok(uids),
            _ => unexpected("Expunge"),
        }
    }

    /// Creates INBOX and the special-use folders unless they exist.
    async fn create_default_folders(&self) -> Result<(), MailboxError> {
        match self.query(self.group, Query::Folder { mailbox: self.id, name: INBOX.to_owned() }).await? {
            Reply::Folder(Some(_)) => Ok(()),
            _ => self.propose(Op::OpenMailbox(self.id), Bytes::new()).await.map(drop),
        }
    }

    /// The account as the directory has it now: sessions live longer than accounts.
    fn record(&self) -> Result<Arc<MailboxRecord>, MailboxError> {
        let record = self.groups.directory().mailbox(self.id);
        record.filter(|r| !r.suspended && r.permissions.login).ok_or(MailboxError::Unavailable)
    }

    /// Refuses what adds mail to a partition while it, or the disk here, is nearly full.
    fn room_for_mail(&self, group: GroupId) -> Result<(), MailboxError> {
        if self.groups.has_room(&self.disk, group) { Ok(()) } else { Err(MailboxError::Unavailable) }
    }

    async fn propose(&self, op: Op, body: Bytes) -> Result<Applied, MailboxError> {
        self.propose_in(self.group, op, body).await
    }

    async fn propose_in(&self, group: GroupId, op: Op, body: Bytes) -> Result<Applied, MailboxError> {
        self.execute(group, op.into(), body).await
    }

    async fn execute(
        &self,
        group: GroupId,
        operation: Operation,
        body: Bytes,
    ) -> Result<Applied, MailboxError> {
        self.record()?;
        let applied = precondition::execute(&self.groups, group, operation, body, WRITE_TIMEOUT).await?;
        applied.map_err(|failure| command_error(group, failure))
    }

    async fn query(&self, group: GroupId, query: Query) -> Result<Reply, MailboxError> {
        self.record()?;
        self.groups.query(group, &query, READ_TIMEOUT).await.map_err(|error| {
            tracing::warn!(group = group.0, %error, "a mailbox read could not be completed");
            match error {
                QueryFailure::Unavailable(_) => MailboxError::Unavailable,
                QueryFailure::Unreadable(_) => MailboxError::Unreadable,
            }
        })
    }

    /// Goes on with a RENAME of INBOX that has moved the first messages: those that are there now follow, step by step. What
    /// arrives later stays, so that it ends. Wherever it breaks off, each message is in one of both folders.
    async fn move_rest_of_inbox(&self, to: &str) -> Result<(), MailboxError> {
        let inbox = self.select(INBOX).await?;
        let mut left = inbox.uids.into_iter().flat_map(|(first, last)| first.0..=last.0);
        loop {
            let step: Vec<Uid> = left.by_ref().take(MOVED_AT_ONCE).map(Uid).collect();
            if step.is_empty() {
                return Ok(());
            }
            self.copy(inbox.folder.id, &step, to, true).await?;
        }
    }

    async fn folder_in(&self, place: &Place, name: &str) -> Result<Folder, MailboxError> {
        Ok(place.shown(self.folder_info(place.group, place.mailbox, name).await?))
    }
}

fn command_error(group: GroupId, failure: CommandFailure) -> MailboxError {
    match failure {
        CommandFailure::Refused(Refusal::NotFound(_)) => MailboxError::NonExistent,
        CommandFailure::Refused(Refusal::AlreadyExists(_)) => MailboxError::AlreadyExists,
        CommandFailure::Refused(Refusal::OverQuota) => MailboxError::OverQuota,
        CommandFailure::Refused(Refusal::Conflict(text) | Refusal::Invalid(text)) => {
            MailboxError::Cannot(text)
        }
        CommandFailure::Refused(Refusal::Incomplete | Refusal::Moving | Refusal::Moved) => {
            MailboxError::Unavailable
        }
        CommandFailure::Unavailable(reason) => {
            tracing::warn!(group = group.0, reason, "a mailbox command could not be completed");
            MailboxError::Unavailable
        }
    }
}

/// The partition answered with something else than what was asked: a bug, told to the client as a delay.
fn unexpected<T>(what: &str) -> Result<T, MailboxError> {
    tracing::error!(what, "a partition returned an unexpected response type");
    Err(MailboxError::Unavailable)
}

fn uid_ranges(uids: &FolderUids) -> Result<Vec<(Uid, Uid)>, MailboxError> {
    uids.ranges().map_err(|error| {
        tracing::error!(%error, "a partition returned UIDs that cannot be decoded");
        MailboxError::Unavailable
    })
}
