//! The origins of queue entries, and the selection of entries by account.
//!
//! An origin shares the value of its entry's parameters, so it is copied and removed with them.

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Address, Directory, MailParameters, MailboxId, Op, OriginKind, QueueClass, QueueEntry, QueueId,
    QueueOrigin, QueueRecipient, Refusal, Store, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    delivery::queue_parameters,
    keys,
    queries::answers::MAX_QUEUE_ENTRIES,
    query_kind::QueryKind,
    tagged::Message,
};

/// First byte of a query and of its reply.
const FORMAT: u8 = QueryKind::Origins as u8;

/// A queue entry and its stored origin.
pub type EntryWithOrigin = (QueueEntry, Option<QueueOrigin>);
/// Each entry with its encoded parameters and origin, or the reason for a failure.
type EncodedReply = Result<Vec<(QueueEntry, Vec<u8>)>, String>;

/// A query for queue entries with their origins. Other nodes answer it from format level 4 on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum OriginQuery {
    /// Those of these entries that exist.
    Entries(Vec<QueueId>),
    /// The entries of an account or a reverse-path, by id.
    Sender {
        /// The reverse-path, or the address of an account, which may be deleted.
        sender: Address,
        /// The account that has the address now. Entries of earlier holders are then left out.
        account: Option<MailboxId>,
        /// Whether entries need a recipient that is held, or one that is not.
        held: bool,
        /// The last entry of the previous page.
        after: Option<QueueId>,
        /// Most entries.
        limit: u32,
    },
    /// The entries in a range of ids, by id. Other nodes answer it from format level 6 on.
    Range {
        /// The lowest id.
        first: QueueId,
        /// The highest id.
        last: QueueId,
        /// Most entries.
        limit: u32,
    },
}

impl OriginQuery {
    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }

    /// Reads what [`Store::query_bytes`] returned.
    pub fn decode_reply(bytes: &[u8]) -> Result<Vec<EntryWithOrigin>, String> {
        let invalid = || "a partition returned an invalid list of queue entries".to_owned();
        let reply: Option<EncodedReply> =
            bytes.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes(reply).ok());
        let complete = |(entry, tagged): (QueueEntry, Vec<u8>)| {
            let parameters = MailParameters::from_tagged(&tagged).ok()?;
            Some((QueueEntry { parameters, ..entry }, QueueOrigin::decode_from(&tagged).ok()?))
        };
        reply.ok_or_else(invalid)??.into_iter().map(complete).collect::<Option<_>>().ok_or_else(invalid)
    }
}

impl Store {
    /// Answers a query from this node's replica. May block on the disk.
    pub fn query_origins(&self, group: u32, query: &OriginQuery) -> Result<Vec<EntryWithOrigin>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(Vec::new()) };
        let read = |value: &[u8]| -> Result<EntryWithOrigin, StoreError> {
            let entry = queue_parameters::complete(&view, value)?.entry;
            get(&view, entry.id).map(|origin| (entry, origin))
        };
        let mut found = Vec::new();
        match query {
            OriginQuery::Entries(ids) => {
                for id in ids {
                    if let Some(value) = view.get(&keys::queue(*id))? {
                        found.push(read(&value)?);
                    }
                }
            }
            OriginQuery::Sender { sender, account, held, after, limit } => {
                let limit = (*limit).min(MAX_QUEUE_ENTRIES) as usize;
                view.scan(&[keys::QUEUE], &keys::queue(after.unwrap_or(QueueId(0))), &mut |_, value| {
                    let (entry, origin) = read(value)?;
                    let is_from = match &origin {
                        Some(origin) if account.is_some() && origin.account == *account => true,
                        Some(origin) if origin.address == *sender => account.is_none(),
                        _ => entry.is_from(sender) || entry.parameters.submitter.as_ref() == Some(sender),
                    };
                    let has_class = entry.recipients.iter().any(|to| (to.class == QueueClass::Held) == *held);
                    if is_from && has_class && Some(entry.id) != *after {
                        found.push((entry, origin));
                    }
                    Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
                })?;
            }
            OriginQuery::Range { first, last, limit } => {
                let (end, limit) = (keys::queue(*last), (*limit).min(MAX_QUEUE_ENTRIES) as usize);
                view.scan(&[keys::QUEUE], &keys::queue(*first), &mut |key, value| {
                    if key > end.as_slice() || found.len() >= limit {
                        return Ok(ControlFlow::Break(()));
                    }
                    found.push(read(value)?);
                    Ok(ControlFlow::Continue(()))
                })?;
            }
        }
        Ok(found)
    }

    pub(crate) fn answer_origins(&self, group: u32, query: &OriginQuery) -> Bytes {
        let encode = |(entry, origin): EntryWithOrigin| {
            let tagged = QueueOrigin::encode_with(origin, &entry.parameters);
            (entry, tagged)
        };
        let reply: EncodedReply = match self.query_origins(group, query) {
            Ok(found) => Ok(found.into_iter().map(encode).collect()),
            Err(error) => Err(error.to_string()),
        };
        records::encode(&(FORMAT, reply)).into()
    }
}

impl Directory {
    /// The origin of an entry that was queued below format level 4, as far as its addresses show it.
    pub fn infer_origin(&self, entry: &QueueEntry) -> Option<QueueOrigin> {
        let parameters = &entry.parameters;
        let limited = || entry.recipients.iter().find_map(QueueRecipient::limited_account);
        let address = parameters.submitter.clone().or_else(limited).or_else(|| {
            // Other systems can forge a local reverse-path, but reach only local recipients.
            entry.recipients.iter().find(|to| self.domain(to.address.domain()).is_none())?;
            Some(self.owner(entry.reverse_path.as_ref()?)?.address.clone())
        })?;
        let is_submitted = parameters.verified_sender || entry.reverse_path.is_none();
        let kind = if is_submitted { OriginKind::Submitted } else { OriginKind::Forwarded };
        Some(QueueOrigin::new(kind, self.owner(&address).map(|account| account.id), address))
    }
}

/// The entry that the operation within an [`Operation::WithOrigin`](crate::Operation::WithOrigin) changes.
pub(crate) fn entry_of(op: &Op) -> Result<QueueId, Refusal> {
    match op {
        Op::Enqueue(QueueEntry { id, .. }) | Op::UpdateQueue { id, .. } => Ok(*id),
        Op::BringBack(op) => entry_of(op),
        _ => Err(Refusal::Invalid("only a queue entry has an origin".to_owned())),
    }
}

pub(crate) fn get(view: &impl View, id: QueueId) -> Result<Option<QueueOrigin>, StoreError> {
    let Some(tagged) = view.get(&keys::queue_parameters(id))? else { return Ok(None) };
    QueueOrigin::decode_from(&tagged)
        .map_err(|_| StoreError::Damaged("the origin of a queue entry cannot be decoded"))
}

/// Sets the origin of an entry, if the entry exists.
pub(crate) fn set(txn: &mut Txn<'_>, id: QueueId, origin: QueueOrigin) -> Result<(), StoreError> {
    if let Some(value) = txn.get(&keys::queue(id))? {
        let parameters = queue_parameters::complete(txn, &value)?.entry.parameters;
        txn.put(keys::queue_parameters(id), QueueOrigin::encode_with(Some(origin), &parameters));
    }
    Ok(())
}
