//! The hashes of bodies. ADR 53.
//!
//! Each replica hashes a body when it applies the command that brought it, so before the client is answered. Whatever
//! copies a body checks the hash. Ordinary reads of local bodies rely on the journal's checksums instead.

use std::ops::ControlFlow;

use crate::{
    Applied, BodyHash, BodyId, HashedBody, LostBody, MAX_HASHED_BODIES, Refusal, Store, StoreError,
    body_store::{
        body_table::{self, BodyState},
        repair::Reads,
        shared_bodies::ASSEMBLED,
    },
    database::{
        records,
        txn::{Txn, View},
    },
    error::Stop,
    keys,
};

/// Entries of the body table that one page examines.
const PAGE_ENTRIES: usize = 8192;

/// The hash of a body's bytes.
pub fn hash_body(bytes: &[u8]) -> BodyHash {
    let hash = blake3::hash(bytes);
    BodyHash(*hash.as_bytes().first_chunk().expect("a BLAKE3 hash has 32 bytes"))
}

/// Fails if `bytes` do not have the hash. A body without a hash passes.
pub(crate) fn check(id: BodyId, hash: Option<BodyHash>, bytes: &[u8]) -> Result<(), String> {
    if hash.is_some_and(|hash| hash != hash_body(bytes)) {
        return Err(format!("body {id} does not match the hash that it was accepted with"));
    }
    Ok(())
}

/// Applies [`HistoryStep::HashBodies`](crate::HistoryStep::HashBodies).
pub(crate) fn record(txn: &mut Txn<'_>, bodies: Vec<HashedBody>) -> Result<Applied, Stop> {
    if bodies.len() > MAX_HASHED_BODIES {
        return Err(Refusal::Invalid(format!("a command hashes at most {MAX_HASHED_BODIES} bodies")).into());
    }
    for HashedBody { id, hash } in bodies {
        if let Some(mut entry) = body_table::find(txn, id)?
            && entry.state.hash.is_none()
            && entry.state.parts.is_empty()
        {
            entry.state.hash = Some(hash);
            txn.put(keys::body(id), entry.encode());
        }
    }
    Ok(Applied::Done)
}

/// A page of the bodies that have no parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HashPage {
    /// Id, length and hash, by ascending id. May be empty before the last page.
    pub bodies: Vec<(BodyId, u32, Option<BodyHash>)>,
    /// The id at which the next page starts, if there is one.
    pub next: Option<BodyId>,
}

fn read_page(view: &impl View, from: BodyId) -> Result<HashPage, StoreError> {
    let (mut page, mut examined) = (HashPage::default(), 0);
    view.scan(&[keys::BODY], &keys::body(from), &mut |key, value| {
        let id = keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))?;
        if examined == PAGE_ENTRIES {
            page.next = Some(id);
            return Ok(ControlFlow::Break(()));
        }
        examined += 1;
        let (state, _) = BodyState::split(value)?;
        if state.parts.is_empty() {
            page.bodies.push((id, state.len, state.hash));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(page)
}

impl Store {
    /// The bodies from this id on, with their hashes.
    pub fn body_hashes(&self, group: u32, from: BodyId) -> Result<HashPage, StoreError> {
        self.view(group)?.map_or_else(|| Ok(HashPage::default()), |view| read_page(&view, from))
    }

    /// Like [`Store::body_hashes`], but skips the first bodies of the group if earlier calls found them all hashed,
    /// also before a restart. A body never loses its hash, and a new one without parts has a higher id than those.
    pub fn unchecked_body_hashes(&self, group: u32, from: BodyId) -> Result<HashPage, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(HashPage::default()) };
        let key = [&keys::in_space(keys::ROOT, &[keys::ROOT_HASHED])[..], &group.to_be_bytes()].concat();
        let stored = view.snapshot.get(&key)?.and_then(|value| records::decode::<(u32, u64)>(&value).ok());
        // A snapshot or a backup that replaces the state gets another space.
        let hashed_below = stored.filter(|(space, _)| *space == view.space).map_or(0, |(_, id)| id);
        let mut page = read_page(&view, BodyId(from.0.max(hashed_below)))?;
        // Assembled bodies have parts, and sort after the ids that are still to come.
        page.next = page.next.filter(|next| next.0 < ASSEMBLED);
        let unhashed = page.bodies.iter().find(|(_, _, hash)| hash.is_none()).map(|(id, ..)| *id);
        let after_last = page.bodies.last().map_or(0, |(id, ..)| id.0 + 1);
        let reached = unhashed.or(page.next).map_or(after_last, |id| id.0);
        if from.0 <= hashed_below && reached > hashed_below {
            self.put(key, &records::encode(&(view.space, reached)))?;
        }
        Ok(page)
    }

    /// Whether `bytes` are those of a body; `None` if it is gone or has no hash.
    pub fn matches_hash(&self, group: u32, id: BodyId, bytes: &[u8]) -> Result<Option<bool>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(None) };
        let hash = body_table::find(&view, id)?.and_then(|entry| entry.state.hash);
        Ok(hash.map(|hash| hash == hash_body(bytes)))
    }

    /// Replaces a local body with bytes from elsewhere. Returns `false` if they do not have its hash.
    pub fn replace_body(&self, group: u32, body: BodyId, bytes: bytes::Bytes) -> Result<bool, StoreError> {
        match self.place_of(group, body)? {
            Some(place) if self.matches_hash(group, body, &bytes)? == Some(true) => {
                self.restore(&LostBody { group, body, place }, bytes).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// The hash of a local body, if the body cannot be read or does not match it. It attempts no repair.
    pub fn unreadable_hash(&self, group: u32, id: BodyId) -> Result<Option<BodyHash>, StoreError> {
        let _reading = self.0.readers.enter();
        let entry = self.view(group)?.map_or(Ok(None), |view| body_table::find(&view, id))?;
        let reads = Reads { repair: None, ..self.checked_reads(group) };
        Ok(entry.and_then(|entry| {
            reads.read_hashed(id, entry.place?, entry.state.hash, None).err().and(entry.state.hash)
        }))
    }

    /// Reads a local body and compares it with its hash. A bad one is repaired from another replica if possible.
    pub fn check_body(&self, group: u32, id: BodyId) -> Result<BodyCheck, StoreError> {
        let _reading = self.0.readers.enter();
        let entry = self.view(group)?.map_or(Ok(None), |view| body_table::find(&view, id))?;
        let Some((place, hash)) = entry.and_then(|entry| Some((entry.place?, entry.state.hash))) else {
            return Ok(BodyCheck::Absent);
        };
        let repairing = self.checked_reads(group);
        Ok(if (Reads { repair: None, ..repairing }).read_hashed(id, place, hash, None).is_ok() {
            BodyCheck::Intact
        } else if repairing.read_hashed(id, place, hash, None).is_ok() {
            BodyCheck::Repaired
        } else {
            BodyCheck::Bad
        })
    }
}

/// The result of [`Store::check_body`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyCheck {
    /// It is remote, or has been deleted.
    Absent,
    /// It has the right bytes.
    Intact,
    /// It has them again.
    Repaired,
    /// It is unreadable or has other bytes, and no replica could replace it.
    Bad,
}
