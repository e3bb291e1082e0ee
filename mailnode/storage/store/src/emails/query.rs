//! The queries of the email index, and their replies.
//!
//! They travel between nodes like a [`Query`](crate::Query), under a format byte of their own, from format level 3 on.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Search, UidSet};
use crate::{Flags, FolderId, MailboxId, Timestamp, Uid, database::records, query_kind::QueryKind};

/// First byte of a query and of its reply.
const FORMAT: u8 = QueryKind::Emails as u8;
/// First byte of a query that accepts a provisional answer.
const PROVISIONAL_FORMAT: u8 = QueryKind::ProvisionalEmails as u8;
/// Precedes the state of a provisional answer, so that no changes are calculated from it.
pub const PROVISIONAL_PREFIX: &str = "provisional-";

/// What an [`ObjectId`] names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// An email.
    Email,
    /// A thread.
    Thread,
}

/// An EMAILID or a THREADID (RFC 8474) without its first letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId(pub [u8; 16]);

impl Kind {
    fn letter(self) -> char {
        match self {
            Self::Email => 'M',
            Self::Thread => 'T',
        }
    }

    /// `None` if no object of this kind can have the id.
    pub fn parse(self, id: &str) -> Option<ObjectId> {
        let digits = id.strip_prefix(self.letter())?;
        if digits.len() != 32 || !digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')) {
            return None;
        }
        u128::from_str_radix(digits, 16).ok().map(|id| ObjectId(id.to_be_bytes()))
    }

    /// The id as clients see it.
    pub fn format(self, id: ObjectId) -> String {
        format!("{}{:032x}", self.letter(), u128::from_be_bytes(id.0))
    }
}

/// A query about the emails of one mailbox, as one user may see them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EmailQuery {
    /// Target mailbox.
    pub mailbox: MailboxId,
    /// The user. States are valid only for the user to whom they were issued.
    pub viewer: MailboxId,
    /// The folders that the user may read; `None` for all.
    pub folders: Option<BTreeSet<FolderId>>,
    /// What to read.
    pub request: Request,
}

/// What an [`EmailQuery`] reads. Each has the [`Answer`] of the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Only the state, which does not need the index.
    State,
    /// Emails by id.
    Locate(Vec<ObjectId>),
    /// Threads by id.
    Threads(Vec<ObjectId>),
    /// The counts of all folders.
    Counts,
    /// The messages of the folders that a text search for this filter must cover.
    Uids(super::Filter),
    /// RFC 8620 5.5.
    Query(Search, Window),
    /// RFC 8620 5.6.
    QueryChanges {
        /// The query.
        search: Search,
        /// The state of its earlier results.
        since: String,
        /// Most removed and added ids together.
        max: u32,
    },
    /// RFC 8620 5.2.
    Changes {
        /// Of emails or of threads.
        kind: Kind,
        /// An earlier state.
        since: String,
        /// Most ids, at least 1.
        max: u32,
    },
}

/// The part of a query's results to return.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The index of the first result, counted from the anchor if there is one, and otherwise from the end if negative.
    pub position: i64,
    /// An email among the results.
    pub anchor: Option<ObjectId>,
    /// Most results.
    pub limit: u32,
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    /// Nothing but the state.
    State,
    /// In the order asked.
    Locate(Vec<Option<FoundEmail>>),
    /// In the order asked, each with its emails, oldest first; empty if there is no such thread.
    Threads(Vec<Vec<ObjectId>>),
    /// Empty folders are left out.
    Counts(BTreeMap<FolderId, Counts>),
    /// Empty folders are left out.
    Uids(BTreeMap<FolderId, UidSet>),
    /// The results in the window.
    Query(Page),
    /// How the results changed.
    QueryChanges(QueryChanges),
    /// Comes with the state that these changes lead to, which may be an intermediate one.
    Changes(Changes),
}

/// An email, and the messages that it stands for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundEmail {
    /// Its thread.
    pub thread: ObjectId,
    /// Its internal date.
    pub received: Timestamp,
    /// In bytes.
    pub size: u32,
    /// RFC 8621 4.1.4.
    pub has_attachment: bool,
    /// Ascending, and never empty.
    pub places: Vec<(FolderId, Uid, Flags)>,
}

/// The counts of a folder. RFC 8621 2.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Distinct emails.
    pub emails: u32,
    /// Emails with a message in this folder that lacks `\Seen`.
    pub unread_emails: u32,
    /// Threads with an email in this folder.
    pub threads: u32,
    /// Threads with an unread email in this folder.
    pub unread_threads: u32,
}

/// A window of a query's results.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The index of the first id among all results.
    pub position: u64,
    /// In order.
    pub ids: Vec<ObjectId>,
    /// The number of all results.
    pub total: u64,
}

/// Removing `removed` from the earlier results and then inserting `added` gives the current ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryChanges {
    /// May include emails that were not among the results.
    pub removed: Vec<ObjectId>,
    /// With their index in the current results, ascending.
    pub added: Vec<(u64, ObjectId)>,
    /// The number of current results.
    pub total: u64,
}

/// The changes between two states.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// Visible only in the later state.
    pub created: Vec<ObjectId>,
    /// Visible in both.
    pub updated: Vec<ObjectId>,
    /// Visible only in the earlier state.
    pub destroyed: Vec<ObjectId>,
    /// Whether the later state is not yet the current one.
    pub has_more: bool,
}

/// Why a query has no answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// The mailbox needs [`Op::TrackEmails`](crate::Op::TrackEmails) first.
    Untracked,
    /// The index is still being built, or other queries keep it busy. Ask again.
    Busy,
    /// The state was not issued to this user for this mailbox, or the history since then is gone.
    CannotCalculateChanges,
    /// The results changed in more places than allowed.
    TooManyChanges,
    /// The anchor is not among the results.
    AnchorNotFound,
    /// The index or the reply cannot be read, for this reason.
    Unreadable(String),
}

/// The state, which is the same on all replicas, and the answer.
pub type EmailReply = Result<(String, Answer), Failure>;

impl EmailQuery {
    /// The bytes for [`Store::query_bytes`](crate::Store::query_bytes).
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    /// Like [`EmailQuery::encode`], but while much of the mailbox is unindexed, the answer may cover only the newest
    /// messages; see [`PROVISIONAL_PREFIX`]. An older node fails with [`Failure::Unreadable`].
    pub fn encode_provisional(&self) -> Bytes {
        records::encode(&(PROVISIONAL_FORMAT, self)).into()
    }

    /// The query, and whether it accepts a provisional answer.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, bool)> {
        let [format @ (FORMAT | PROVISIONAL_FORMAT), query @ ..] = bytes else { return None };
        Some((postcard::from_bytes(query).ok()?, *format == PROVISIONAL_FORMAT))
    }

    pub(crate) fn encode_reply(reply: &EmailReply) -> Bytes {
        records::encode(&(FORMAT, reply)).into()
    }

    /// Reads what [`Store::query_bytes`](crate::Store::query_bytes) returned.
    pub fn decode_reply(bytes: &[u8]) -> EmailReply {
        let reply =
            bytes.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes::<EmailReply>(reply).ok());
        reply
            .unwrap_or_else(|| Err(Failure::Unreadable("the node does not support email queries".to_owned())))
    }
}
