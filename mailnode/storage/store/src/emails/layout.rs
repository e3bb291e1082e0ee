//! Keys and values of a mailbox's email index. A change to any of them, or to what they mean, raises [`VERSION`].

use std::{collections::BTreeMap, ops::ControlFlow};

use quorumail_text::Summary;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{ObjectId, UidSet};
use crate::{
    BodyId, Flag, FolderId, MailboxId, ModSeq, StoreError, Timestamp, Uid, UidValidity,
    database::{records, txn::View},
    keys,
    mailboxes::{
        email_history::{EventKey, HistoryHead},
        flags::FlagSet,
    },
};

/// An index of another version is removed and built again.
const VERSION: u8 = 1;

/// An email's [order](Email::order), then its id.
pub(super) type Entry = [u8; 32];

pub(super) fn id_of(bytes: &[u8]) -> Result<ObjectId, StoreError> {
    bytes.last_chunk::<16>().map(|id| ObjectId(*id)).ok_or(StoreError::Damaged("an email id is too short"))
}

pub(super) fn load<T: DeserializeOwned>(view: &dyn View, key: &[u8]) -> Result<Option<T>, StoreError> {
    view.get(key)?.map(|value| records::decode(&value)).transpose()
}

/// The values of all keys that consist of `prefix` and a folder.
pub(super) fn by_folder<T: DeserializeOwned>(
    view: &dyn View,
    prefix: &[u8],
) -> Result<BTreeMap<FolderId, T>, StoreError> {
    let mut found = BTreeMap::new();
    view.scan(prefix, prefix, &mut |key, value| {
        let folder = key.last_chunk::<8>().ok_or(StoreError::Damaged("a folder key is too short"))?;
        found.insert(FolderId(u64::from_be_bytes(*folder)), records::decode(value)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

/// The kinds of records, each with the rest of its key and its value.
#[derive(Clone, Copy)]
pub(super) enum Table {
    /// Folder: [`Progress`].
    Progress = 1,
    /// Folder: [`FolderUids`].
    Uids = 2,
    /// Folder: [`Counts`](super::Counts).
    Counts = 3,
    /// Email id: [`Email`].
    Email = crate::database::index_cache::EMAIL_TABLE as isize,
    /// Folder and UID: the email id.
    Place = 5,
    /// Body and internal date of a message: the email id, so that a copy or a move need not read the message.
    Body = 6,
    /// Thread id: [`Thread`].
    Thread = 7,
    /// Thread id, folder and [`Entry`]: nothing.
    Member = 8,
    /// Folder: a [list](super::list) of its emails.
    Emails = 9,
    /// Folder: a list of the newest email that each thread has in it.
    Newest = 10,
    /// [`EventKey`]: [`ResolvedEvent`].
    Event = 11,
    /// [`JoinProgress`]. Absent until the mailbox has a join, so indexes from before format level 4 stay valid.
    Joins = 12,
    /// [`Meta`]. It sorts last, so it is removed last.
    Meta = 254,
}

/// Builds the keys of one mailbox.
#[derive(Clone, Copy)]
pub(super) struct Keys(pub(super) MailboxId);

impl Keys {
    pub(super) fn all(self) -> Vec<u8> {
        keys::mailbox(keys::EMAIL_INDEX, self.0)
    }

    pub(super) fn table(self, table: Table) -> Vec<u8> {
        self.join(table, &[])
    }

    pub(super) fn meta(self) -> Vec<u8> {
        self.table(Table::Meta)
    }

    pub(super) fn folder(self, table: Table, folder: FolderId) -> Vec<u8> {
        self.join(table, &[&folder.0.to_be_bytes()])
    }

    pub(super) fn object(self, table: Table, id: ObjectId) -> Vec<u8> {
        self.join(table, &[&id.0])
    }

    pub(super) fn place(self, folder: FolderId, uid: Uid) -> Vec<u8> {
        self.join(Table::Place, &[&folder.0.to_be_bytes(), &uid.0.to_be_bytes()])
    }

    pub(super) fn body(self, body: BodyId, received: Timestamp) -> Vec<u8> {
        self.join(Table::Body, &[&body.0.to_be_bytes(), &received.0.to_be_bytes()])
    }

    /// With an empty `entry`, the prefix of a thread's members in a folder.
    pub(super) fn member(self, thread: ObjectId, folder: FolderId, entry: &[u8]) -> Vec<u8> {
        self.join(Table::Member, &[&thread.0, &folder.0.to_be_bytes(), entry])
    }

    fn join(self, table: Table, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = self.all();
        key.push(table as u8);
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }
}

/// The progress of the index. Exists whenever any other key does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Meta {
    version: u8,
    /// That of the history which the index follows.
    secret: u128,
    /// The mailbox's MODSEQ if the index has exactly that state; `None` between the steps of an update.
    pub(super) current: Option<u64>,
    /// Whether a folder has [skipped](FolderUids::skipped) messages.
    pub(super) has_skipped: bool,
    /// The last event that was resolved.
    pub(super) resolved: EventKey,
    /// Resolved events before this one have been removed.
    pub(super) trimmed: EventKey,
    /// While an obsolete index is being removed, the last key that was.
    pub(super) removed: Vec<u8>,
}

impl Meta {
    pub(super) fn new(history: &HistoryHead) -> Self {
        Self { version: VERSION, secret: history.secret, ..Self::obsolete() }
    }

    pub(super) fn obsolete() -> Self {
        let start = EventKey::first_of(0);
        Self {
            version: 0,
            secret: 0,
            current: None,
            has_skipped: false,
            resolved: start,
            trimmed: start,
            removed: Vec::new(),
        }
    }

    pub(super) fn load(view: &impl View, keys: Keys) -> Result<Option<Self>, StoreError> {
        let decode = |value: &[u8]| {
            let meta = records::decode::<Self>(value).ok();
            meta.filter(|meta| matches!(meta.version, 0 | VERSION)).unwrap_or_else(Self::obsolete)
        };
        Ok(view.get(&keys.meta())?.map(|value| decode(&value)))
    }

    pub(super) fn belongs_to(&self, history: &HistoryHead) -> bool {
        (self.version, self.secret) == (VERSION, history.secret)
    }
}

/// How far the [joins](crate::mailboxes::threads) have been applied to emails that were indexed before them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct JoinProgress {
    pub(super) applied: u32,
    /// The last email that was checked for the next join.
    pub(super) checked: Option<ObjectId>,
}

impl JoinProgress {
    pub(super) fn load(view: &impl View, keys: Keys) -> Result<Self, StoreError> {
        Ok(load(view, &keys.table(Table::Joins))?.unwrap_or_default())
    }
}

/// How far a folder is indexed.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) uid_validity: UidValidity,
    /// New and changed messages up to this one have been applied.
    pub(super) applied: (ModSeq, Uid),
    /// Removals up to this MODSEQ have been applied.
    pub(super) settled: ModSeq,
    pub(super) has_skipped: bool,
}

/// What the index holds of a folder.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct FolderUids {
    pub(super) indexed: UidSet,
    /// Indexed messages that have got `\Deleted` and are yet to be removed.
    pub(super) leaving: UidSet,
    /// Messages that are left out, because they are corrupt or their email has too many copies. They are retried.
    pub(super) skipped: UidSet,
}

/// One message of an email.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) folder: FolderId,
    pub(super) uid: Uid,
    pub(super) body: BodyId,
    pub(super) received: Timestamp,
    pub(super) flags: FlagSet,
}

/// All messages of a mailbox that have the same EMAILID.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Email {
    pub(super) thread: ObjectId,
    /// The earliest internal date of the places, which lie within one second.
    pub(super) received: Timestamp,
    /// The order of arrival of that place's body.
    pub(super) sequence: u64,
    pub(super) size: u32,
    pub(super) summary: Summary,
    /// By folder and UID.
    pub(super) places: Vec<Place>,
}

impl Email {
    /// Becomes another stored email, and reuses its buffers.
    pub(super) fn decode_from(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let damaged = |_| StoreError::Damaged("an email of the index cannot be decoded");
        let Summary { sent, from, to, subject, has_attachment } = &mut self.summary;
        let (texts, places, mut rest): ([&str; 3], usize, &[u8]);
        (
            (self.thread, self.received, self.sequence, self.size, *sent, texts, *has_attachment, places),
            rest,
        ) = postcard::take_from_bytes(bytes).map_err(damaged)?;
        for (text, field) in texts.into_iter().zip([from, to, subject]) {
            text.clone_into(field);
        }
        self.places.clear();
        for _ in 0..places {
            let place;
            (place, rest) = postcard::take_from_bytes(rest).map_err(damaged)?;
            self.places.push(place);
        }
        Ok(())
    }

    /// Derives the other fields after a change of `places`, in a way that does not depend on the order of the changes.
    pub(super) fn normalize(&mut self) {
        self.places.sort_by_key(|place| (place.folder, place.uid));
        // A body's id is a log index; its highest bit only marks a shared body.
        let arrivals = self.places.iter().map(|place| (place.received, place.body.0.rotate_left(1)));
        if let Some(first) = arrivals.min() {
            (self.received, self.sequence) = first;
        }
    }

    /// Bytes that sort the newest email first. No two emails have the same.
    pub(super) fn order(&self) -> [u8; 16] {
        let time = (self.received.0 ^ i64::MIN) as u64;
        (!((u128::from(time) << 64) | u128::from(self.sequence))).to_be_bytes()
    }

    pub(super) fn entry(&self, id: ObjectId) -> Entry {
        let mut entry = [0; 32];
        entry[..16].copy_from_slice(&self.order());
        entry[16..].copy_from_slice(&id.0);
        entry
    }

    /// An email is unread while any of its messages is, so that no folder counts unread mail that the user cannot find.
    pub(super) fn has(&self, flag: &Flag) -> bool {
        if flag.0 == "\\Seen" {
            self.places.iter().all(|place| place.flags.seen())
        } else {
            self.places.iter().any(|place| place.flags.contains(&flag.0))
        }
    }
}

/// A thread's share of each folder that has any of its emails.
pub(super) type Thread = BTreeMap<FolderId, Share>;

/// What a thread has in one folder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) messages: u32,
    pub(super) unread_emails: u32,
    pub(super) newest: Option<Entry>,
}

/// An event of the replicated history, with the ids of its message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ResolvedEvent {
    pub(super) entered: bool,
    pub(super) body: BodyId,
    /// The email and its thread; `None` if the body was gone before this replica read it.
    pub(super) ids: Option<(ObjectId, ObjectId)>,
}
