//! Bodies that are uploaded in chunks before their command. A large message thus becomes many small log entries: no
//! replication step is long, and smaller commands can interleave.
//!
//! A chunk is a body of its own. An entry of this table refers to it until the command that names the upload is
//! applied, whose body then consists of the chunks. The janitor drops unclaimed chunks after an hour.
//!
//! A user's upload stays in this table for longer, under the number [`KEPT`].

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::{
    Applied, BodyId, Refusal, Store, StoreError, Timestamp, UploadId,
    body_store::body_table::{self, Arrived, Content},
    database::{
        records,
        txn::{Txn, View},
    },
    error::Stop,
    keys,
};

/// Chunks that may wait to be claimed in one group; a further one is refused.
pub(crate) const MAX_WAITING: u64 = 4096;
/// Chunks of one upload at most.
pub(crate) const MAX_CHUNKS: u32 = 1024;
/// The number of a chunk that is kept for reading. Such chunks do not count towards [`MAX_WAITING`], so that users'
/// uploads cannot keep large messages out.
const KEPT: u32 = u32::MAX;
/// The most chunks that one command drops; the janitor repeats it.
const DROP_AT_ONCE: usize = 1024;

/// A chunk that waits to be claimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) body: BodyId,
    pub(crate) len: u32,
    /// When it arrived, by the proposer's clock.
    pub(crate) at: Timestamp,
}

/// Adds a chunk to an upload. An existing chunk with that number is kept.
pub(crate) fn add(
    txn: &mut Txn<'_>,
    upload: UploadId,
    number: u32,
    at: Timestamp,
    arrived: &Arrived,
) -> Result<Applied, Stop> {
    if number >= MAX_CHUNKS {
        return Err(Refusal::Invalid(format!("an upload has at most {MAX_CHUNKS} chunks")).into());
    }
    let key = keys::chunk(upload, number);
    if txn.get(&key)?.is_none() {
        if waiting(txn)? >= MAX_WAITING {
            return Err(Refusal::Invalid("too many uploads are under way".to_owned()).into());
        }
        body_table::add(txn, arrived);
        txn.put(key, records::encode(&Chunk { body: arrived.id, len: arrived.len, at }));
        count(txn, 1)?;
    }
    Ok(Applied::Done)
}

/// Combines an upload's chunks into one body, which takes over their references. Any further chunks are dropped.
pub(crate) fn take(txn: &mut Txn<'_>, id: BodyId, upload: UploadId, chunks: u32) -> Result<Arrived, Stop> {
    if chunks == 0 || chunks > MAX_CHUNKS {
        return Err(Refusal::Invalid(format!("an upload has 1 to {MAX_CHUNKS} chunks")).into());
    }
    let (mut parts, mut len) = (Vec::with_capacity(chunks as usize), 0u32);
    for number in 0..chunks {
        let chunk = claim(txn, upload, number)?;
        parts.push(chunk.body);
        let sum = len.checked_add(chunk.len);
        len = sum.ok_or_else(|| Refusal::Invalid("a body is shorter than 4 GiB".to_owned()))?;
    }
    discard(txn, upload)?;
    Ok(Arrived { id, len, content: Content::Parts(parts) })
}

/// The first chunk of an upload as a body of its own. Any further chunks are dropped.
pub(crate) fn take_first(txn: &mut Txn<'_>, upload: UploadId) -> Result<Arrived, Stop> {
    let chunk = claim(txn, upload, 0)?;
    discard(txn, upload)?;
    Ok(Arrived { id: chunk.body, len: chunk.len, content: Content::Entered })
}

/// Applies [`Op::KeepUpload`](crate::Op::KeepUpload).
pub(crate) fn keep(txn: &mut Txn<'_>, upload: UploadId, until: Timestamp) -> Result<Applied, Stop> {
    let chunk = claim(txn, upload, 0)?;
    discard(txn, upload)?;
    txn.put(keys::chunk(upload, KEPT), records::encode(&Chunk { at: until, ..chunk }));
    Ok(Applied::Done)
}

/// The body of an upload that is kept.
pub(crate) fn kept_body<V: View>(view: &V, upload: UploadId) -> Result<Option<BodyId>, StoreError> {
    body_of(view, upload, KEPT)
}

/// The body of an upload's first chunk, while that waits to be claimed.
pub(crate) fn staged_body<V: View>(view: &V, upload: UploadId) -> Result<Option<BodyId>, StoreError> {
    body_of(view, upload, 0)
}

/// The bodies that [`take_first`] may yet turn into messages; at most [`MAX_WAITING`].
pub(crate) fn staged_bodies<V: View>(view: &V) -> Result<Vec<BodyId>, StoreError> {
    let mut found = Vec::new();
    view.scan(&[keys::CHUNK], &[keys::CHUNK], &mut |key, value| {
        if key.ends_with(&0_u32.to_be_bytes()) {
            found.push(records::decode::<Chunk>(value)?.body);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

fn body_of<V: View>(view: &V, upload: UploadId, number: u32) -> Result<Option<BodyId>, StoreError> {
    let Some(value) = view.get(&keys::chunk(upload, number))? else { return Ok(None) };
    Ok(Some(records::decode::<Chunk>(&value)?.body))
}

/// Whether the chunk with this key counts as waiting.
pub(crate) fn is_waiting(key: &[u8]) -> bool {
    !key.ends_with(&KEPT.to_be_bytes())
}

/// Removes a chunk from the table; the caller takes over the reference to its body.
fn claim(txn: &mut Txn<'_>, upload: UploadId, number: u32) -> Result<Chunk, Stop> {
    let key = keys::chunk(upload, number);
    let value = txn.get(&key)?.ok_or(Refusal::Incomplete)?;
    txn.remove(key);
    count(txn, -1)?;
    Ok(records::decode(&value)?)
}

/// Drops an upload that no command will take.
pub(crate) fn discard(txn: &mut Txn<'_>, upload: UploadId) -> Result<(), Stop> {
    drop_where(txn, &keys::upload(upload), usize::MAX, |_| true)
}

/// Drops chunks that arrived before a time, a bounded number at a time.
pub(crate) fn drop_before(txn: &mut Txn<'_>, before: Timestamp) -> Result<Applied, Stop> {
    drop_where(txn, &[keys::CHUNK], DROP_AT_ONCE, |chunk| chunk.at < before)?;
    Ok(Applied::Done)
}

fn drop_where(
    txn: &mut Txn<'_>,
    prefix: &[u8],
    limit: usize,
    wanted: impl Fn(&Chunk) -> bool,
) -> Result<(), Stop> {
    let mut found = Vec::new();
    txn.scan(prefix, prefix, &mut |key, value| {
        let chunk: Chunk = records::decode(value)?;
        if wanted(&chunk) {
            found.push((key.to_vec(), chunk.body));
        }
        Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    for (key, body) in found {
        if is_waiting(&key) {
            count(txn, -1)?;
        }
        txn.remove(key);
        body_table::release(txn, body)?;
    }
    Ok(())
}

/// Chunks that wait to be claimed.
pub(crate) fn waiting<V: View>(view: &V) -> Result<u64, StoreError> {
    Ok(view.get(&[keys::CHUNKS])?.map(|value| records::decode(&value)).transpose()?.unwrap_or(0))
}

impl Store {
    /// Whether a group has chunks from before this time, which [`Op::DropChunks`](crate::Op::DropChunks) would drop.
    pub fn has_uploads_before(&self, group: u32, before: Timestamp) -> Result<bool, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(false) };
        let mut found = false;
        view.scan(&[keys::CHUNK], &[keys::CHUNK], &mut |_, value| {
            found = records::decode::<Chunk>(value)?.at < before;
            Ok(if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found)
    }
}

fn count(txn: &mut Txn<'_>, step: i64) -> Result<(), Stop> {
    let sum = waiting(txn)?.checked_add_signed(step).expect("chunks are counted as they come and go");
    if sum == 0 {
        txn.remove(vec![keys::CHUNKS]);
    } else {
        txn.put(vec![keys::CHUNKS], records::encode(&sum));
    }
    Ok(())
}
