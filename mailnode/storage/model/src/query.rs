//! Queries: what is read from a partition. They travel between nodes when the node that was asked holds no replica.

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Address, DeletedMessage, FolderId, FolderInfo, FolderUids, ListId, ListPost, MailboxId, MessageMeta,
    ModSeq, QueueClass, QueueEntry, QueueId, Subscriber, Timestamp, Uid, Usage,
};

/// Version of a query's encoding, its first byte; the rest is postcard.
pub const QUERY_FORMAT: u8 = 3;
/// Version of a reply's encoding, its first byte; the rest is postcard.
pub const REPLY_FORMAT: u8 = 3;

/// Bytes from another node that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// Of another version.
    #[error(
        "a {what} has format {found}, and this version knows format {known}; run one version on all nodes"
    )]
    Format {
        /// What it should have been.
        what: &'static str,
        /// What its first byte says.
        found: u8,
        /// What this version reads.
        known: u8,
    },
    /// Cut off or damaged.
    #[error("a {0} cannot be decoded")]
    Malformed(&'static str),
}

/// A message that begins with its format.
pub(crate) fn encode(format: u8, message: &impl Serialize) -> Bytes {
    let mut bytes = vec![format];
    postcard::to_extend(message, &mut bytes).expect("messages hold no type that postcard refuses");
    bytes.into()
}

pub(crate) fn decode<T: DeserializeOwned>(
    what: &'static str,
    known: RangeInclusive<u8>,
    bytes: &[u8],
) -> Result<T, MessageError> {
    decode_start(what, known, bytes).map(|(message, _)| message)
}

/// Also returns the bytes after the message.
fn decode_start<'a, T: DeserializeOwned>(
    what: &'static str,
    known: RangeInclusive<u8>,
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), MessageError> {
    match bytes.split_first() {
        Some((format, rest)) if known.contains(format) => {
            postcard::take_from_bytes(rest).map_err(|_| MessageError::Malformed(what))
        }
        Some((found, _)) => Err(MessageError::Format { what, found: *found, known: *known.end() }),
        None => Err(MessageError::Malformed(what)),
    }
}

/// A question to one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// All folders of a mailbox, by name. [`Reply::Folders`]; empty when the mailbox was never opened.
    Folders(MailboxId),
    /// [`Reply::Folder`].
    Folder {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name; `INBOX` in any case.
        name: String,
    },
    /// A folder by number. [`Reply::Folder`].
    FolderNumber {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
    },
    /// What SELECT needs, whatever the folder's size. [`Reply::Selected`].
    Select {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name; `INBOX` in any case.
        name: String,
    },
    /// What changed in a folder, in pages. [`Reply::Changes`].
    Changes {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Expunges after this MODSEQ are told.
        since: ModSeq,
        /// New and changed messages are told from this one on, in the order of MODSEQ and UID: `since` and the highest
        /// UID, or where the page before ended.
        after: (ModSeq, Uid),
        /// UIDs in use are told from this one on: the UIDNEXT that the asker knows.
        uids_from: Uid,
        /// Most changed messages in one page.
        limit: u32,
    },
    /// Messages in the order asked, as many as fit in `max_bytes` but at least one; one that is gone is `None`.
    /// [`Reply::Messages`].
    Messages {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Which messages. Runs of UIDs that follow each other are read the fastest.
        uids: Vec<Uid>,
        /// Whether their octets are wanted.
        octets: Octets,
        /// Kinds of digests that are wanted.
        digests: Vec<u8>,
        /// Bound on the octets in the answer.
        max_bytes: u32,
    },
    /// [`Reply::Usage`], one for each mailbox asked, zero for one never opened.
    Usage(Vec<MailboxId>),
    /// Entries with a recipient that is due at `now`, earliest first; classes Local and Remote only. [`Reply::Queue`].
    QueueDue {
        /// The asker's clock.
        now: Timestamp,
        /// At most this many.
        limit: u32,
    },
    /// Entries, oldest first. [`Reply::Queue`].
    QueueList {
        /// Only those with a recipient of this class.
        class: Option<QueueClass>,
        /// At most this many.
        limit: u32,
    },
    /// [`Reply::QueueEntry`].
    QueueEntry(QueueId),
    /// Number of recipients by class, and the arrival of the oldest entry of each, without those that wait for room in a full
    /// mailbox. [`Reply::QueueCounts`].
    QueueCounts,
    /// Deleted messages that are kept, in the order of their deletion. [`Reply::Deleted`].
    Deleted {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Those with higher numbers than this; 0 for all.
        after: u64,
        /// At most so many, and never more than 1,000.
        limit: u32,
        /// First octets of each that are wanted; 0: none.
        prefix: u32,
    },
    /// Which sources a folder remembers: [`RestorePlace::Next`](crate::RestorePlace::Next) would add nothing for them.
    /// [`Reply::Imported`].
    Imported {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name; `INBOX` in any case.
        folder: String,
        /// Those that are asked for.
        sources: Vec<u128>,
    },
    /// Posts of a mailing list, those that wait and those that are being expanded. [`Reply::ListPosts`].
    ListPosts(ListId),
    /// A post with its message. [`Reply::ListPost`].
    ListPost {
        /// Which list.
        list: ListId,
        /// Which post.
        post: QueueId,
    },
    /// Addresses of a list of which something is remembered. [`Reply::Subscribers`].
    Subscribers(ListId),
    /// What is remembered of one. [`Reply::Subscribers`], empty for nothing.
    Subscriber {
        /// Which list.
        list: ListId,
        /// Address of the subscriber.
        address: Address,
    },
    /// [`Reply::Quarantine`].
    Quarantine(crate::QuarantineQuery),
    /// The entries of these keys that have not expired. [`Reply::Greylist`]. From format level 3 on.
    Greylist {
        /// Hashes of attempts and clients.
        keys: Vec<u128>,
        /// The caller's clock.
        now: Timestamp,
    },
    /// Entries that are [from](QueueEntry::is_from) a sender, by id. Reads the whole queue. [`Reply::Queue`]. From
    /// format level 3 on.
    QueueFrom {
        /// The reverse-path or the account.
        sender: Address,
        /// Entries with a held recipient, or else those with a recipient that is not held.
        held: bool,
        /// At most this many.
        limit: u32,
    },
    /// The reports about a domain that arrived in a period, both ends included, newest first. A page holds whole days;
    /// the next one ends before its oldest report. From level 3. [`Reply::Reports`].
    Reports {
        /// The hosted domain.
        domain: quorumail_message::Domain,
        /// Start of the period.
        since: Timestamp,
        /// End of the period.
        until: Timestamp,
    },
    /// Reads the records of a support desk. From level 3. [`Reply::Records`].
    Records {
        /// The desk's address, in lower case.
        space: String,
        /// What to read.
        query: crate::RecordQuery,
    },
    /// When messages were put into their folder (RFC 8514). From level 3. [`Reply::SaveDates`].
    SaveDates {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Which messages.
        uids: Vec<Uid>,
    },
    /// The number and size of a folder's messages with `\Deleted`. From level 3. [`Reply::Usage`] with one element.
    MarkedDeleted {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
    },
    /// [`Query::Select`] with the folder's marks. From level 3. [`Reply::SelectedMarked`].
    SelectMarked {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Full name; `INBOX` in any case.
        name: String,
    },
    /// From level 3. [`Reply::FolderCounts`].
    FolderCounts {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
    },
    /// The flags of the first messages in UID ranges. From level 3. [`Reply::Flags`].
    Flags {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which folder.
        folder: FolderId,
        /// Ascending and disjoint.
        ranges: Vec<crate::UidRange>,
    },
}

/// How much of a message's octets is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Octets {
    /// None: the message is not read.
    Nothing,
    /// So many from the start.
    Prefix(u32),
    /// All of them.
    Whole,
}

/// The answer to a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// By name.
    Folders(Vec<FolderInfo>),
    /// None: there is no such folder.
    Folder(Option<FolderInfo>),
    /// None: there is no such folder.
    Selected(Option<Selection>),
    /// None: there is no such folder.
    Changes(Option<FolderChanges>),
    /// In the order asked; shorter than asked when the bound was reached.
    Messages(Vec<Option<FoundMessage>>),
    /// In the order asked.
    Usage(Vec<Usage>),
    /// Entries without their bodies.
    Queue(Vec<QueueEntry>),
    /// With the body.
    QueueEntry(Option<(QueueEntry, Bytes)>),
    /// Class, recipients, arrival of the oldest.
    QueueCounts(Vec<(QueueClass, u64, Option<Timestamp>)>),
    /// A page, empty after the last, and how much is kept of the whole mailbox.
    Deleted(Vec<DeletedMessage>, Usage),
    /// Whether each is remembered, in the order asked.
    Imported(Vec<bool>),
    /// By id.
    ListPosts(Vec<ListPost>),
    /// With the body.
    ListPost(Option<(ListPost, Bytes)>),
    /// By address.
    Subscribers(Vec<Subscriber>),
    /// A body could not be read from this replica's disk.
    Unreadable(String),
    /// Of [`Query::Quarantine`].
    Quarantine(crate::QuarantineReply),
    /// In no particular order.
    Greylist(Vec<crate::GreylistEntry>),
    /// A page, empty after the last.
    Reports(Vec<crate::StoredReport>),
    /// Of [`Query::Records`].
    Records(crate::RecordPage),
    /// In the order asked; `None` for a message that is gone. A message stored below level 3 has its internal date.
    SaveDates(Vec<Option<Timestamp>>),
    /// None: there is no such folder.
    SelectedMarked(Option<(Selection, crate::FolderMarks)>),
    /// None: there is no such folder.
    FolderCounts(Option<crate::FolderCounts>),
    /// Of [`Query::Flags`].
    Flags(crate::FlagTable),
    /// The mailbox has left this partition or has not arrived yet. Look up its partition again. From level 3.
    Moved,
}

/// A folder as SELECT shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The folder.
    pub folder: FolderInfo,
    /// All UIDs in use.
    pub uids: FolderUids,
    /// Keywords that its messages have or had.
    pub keywords: Vec<String>,
}

/// A page of what changed in a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderChanges {
    /// The folder now.
    pub folder: FolderInfo,
    /// UIDs in use from the one asked on; from the first on when `vanished` is none.
    pub uids: FolderUids,
    /// UIDs expunged after `since`, ascending. None: `since` lies before what is remembered.
    pub vanished: Option<Vec<Uid>>,
    /// New and changed messages of this page, ascending by UID.
    pub changed: Vec<MessageMeta>,
    /// Where the next page starts; none: there is none.
    pub more: Option<(ModSeq, Uid)>,
}

/// A message that was asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundMessage {
    /// What is known without reading it.
    pub meta: MessageMeta,
    /// The octets asked for; empty when none were.
    pub octets: Bytes,
    /// The digests asked for, in the order asked.
    pub digests: Vec<Bytes>,
}

impl Query {
    /// The bytes that travel between nodes.
    pub fn encode(&self) -> Bytes {
        encode(QUERY_FORMAT, self)
    }

    /// Reads what [`Query::encode`] wrote.
    ///
    /// # Errors
    /// For other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        decode("query", QUERY_FORMAT..=QUERY_FORMAT, bytes)
    }
}

impl Reply {
    /// Whether these bytes are [`Reply::Moved`], which also answers body, search and email queries.
    pub fn is_moved(bytes: &[u8]) -> bool {
        bytes.len() == 2 && matches!(Self::decode(bytes), Ok(Self::Moved))
    }

    /// The bytes that travel between nodes.
    pub fn encode(&self) -> Bytes {
        let (reply, trailer) = (encode(REPLY_FORMAT, self), crate::parameters::trailer(self));
        if trailer.is_empty() {
            return reply;
        }
        let mut bytes = Vec::from(reply);
        bytes.extend_from_slice(&trailer);
        bytes.into()
    }

    /// Reads what [`Reply::encode`] wrote.
    ///
    /// # Errors
    /// For other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let (reply, trailer) = decode_start("reply", REPLY_FORMAT..=REPLY_FORMAT, bytes)?;
        crate::parameters::with_trailer(reply, trailer).ok_or(MessageError::Malformed("reply"))
    }
}
