//! Reads one body from the replica or its base, and stores it unless the repository already has it.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_store::{BodyHash, StoreError, StoredBody, hash_body};

use super::{Progress, Taker};
use crate::{
    RepositoryError,
    format::{BlobRef, BodyRun, Hash},
    leftovers::Leftovers,
    seal::Kind,
    take_remote::{self, RemoteBody},
};

/// Bytes of remote bodies that one backup of a group downloads only to check them against a new hash.
pub(super) const RECHECKED_BYTES: u64 = 16 << 30;
/// Unreadable local bodies that a group's backup omits. With more, the disk has failed, and another replica must do it,
/// unless none has them.
const MAX_OMITTED: u32 = 100;
/// A repair from another replica may only be slow, so the first unreadable body is tried again after this time.
const REREAD_DELAY: Duration = Duration::from_secs(5);

/// A body's blob, and the hash that its bytes were checked against.
type Stored = (BlobRef, Option<BodyHash>);

impl<P: Fn(Progress)> Taker<'_, P> {
    /// `None` if no replica has it. One lost message must not stop the backups of all other mail;
    /// [`crate::Repository::check_bodies`] reports it.
    pub(super) fn read_local(&mut self, body: &StoredBody) -> Result<Option<Bytes>, RepositoryError> {
        let mut read = self.reader.read(body);
        if read.is_err() && self.omitted == 0 {
            std::thread::sleep(REREAD_DELAY);
            self.check_cancelled()?;
            read = self.reader.read(body);
        }
        match read {
            Err(StoreError::Bodies(reason))
                if self.omitted < MAX_OMITTED || self.reader.is_lost_everywhere(body) =>
            {
                tracing::error!(
                    body = body.id.0,
                    reason,
                    "a message body is unreadable; the backup continues"
                );
                self.omitted += 1;
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }

    /// The parent's body of the same id and length, if its pack may be used again.
    fn parent_body(&self, before: Option<&BodyRun>, body: &StoredBody) -> Option<Stored> {
        let known = before?.find(body.id.0).filter(|known| known.len == body.len)?;
        Some((self.parent.as_ref()?.usable(before?.blob(known)?)?, known.checked))
    }

    /// The parent's copy of a body, if the body need not be read.
    pub(super) fn known_body(&self, before: Option<&BodyRun>, body: &StoredBody) -> Option<Stored> {
        self.parent_body(before, body).filter(|(_, checked)| match checked {
            Some(_) => *checked == body.hash(),
            // It stays unchecked, and a verification reads it.
            None => body.is_remote() && (body.hash().is_none() || self.rechecked_bytes >= RECHECKED_BYTES),
        })
    }

    /// Stores a body that has been read, unless the parent's turns out to have the same bytes.
    pub(super) fn store_again(
        &mut self,
        before: Option<&BodyRun>,
        body: &StoredBody,
        bytes: &[u8],
    ) -> Result<BlobRef, RepositoryError> {
        self.check_cancelled()?;
        self.io.yield_if_busy()?;
        let hash = self.io.keys().hash(bytes);
        match self.parent_body(before, body) {
            Some((blob, _)) if blob.hash == hash => Ok(blob),
            _ => self.store_body(hash, bytes),
        }
    }

    /// Copies the first of `bodies` from the base, and fetches the next remote ones with it. Returns `None` if the
    /// backup must omit it.
    pub(super) fn store_remote(
        &mut self,
        before: Option<&BodyRun>,
        bodies: &[StoredBody],
    ) -> Result<Option<Stored>, RepositoryError> {
        let (body, id) = (&bodies[0], bodies[0].id);
        if self.parent_body(before, body).is_some() {
            self.rechecked_bytes += u64::from(body.len);
        }
        if !self.fetched.contains_key(&id) {
            let base =
                self.base.clone().ok_or(StoreError::Damaged("a group with remote bodies has no base"))?;
            let others =
                bodies[1..].iter().filter(|body| body.is_remote() && self.known_body(before, body).is_none());
            let ids = take_remote::batch([body].into_iter().chain(others));
            self.fetched = self.io.ask(move |_| async move { base.fetch(ids).await })?;
        }
        match self.fetched.remove(&id).expect("a batch includes its first body") {
            RemoteBody::Read(bytes) if body.hash().is_some_and(|hash| hash != hash_body(&bytes)) => {
                tracing::error!(body = id.0, "the base holds other bytes than the body was accepted with");
                Ok(None)
            }
            RemoteBody::Read(bytes) => Ok(Some((self.store_again(before, body, &bytes)?, body.hash()))),
            RemoteBody::Damaged(blob, pack_bytes) => {
                self.damaged_packs.insert(blob.pack, pack_bytes);
                Ok(Some((blob, None)))
            }
            RemoteBody::Omitted => Ok(None),
        }
    }

    fn store_body(&mut self, hash: Hash, bytes: &[u8]) -> Result<BlobRef, RepositoryError> {
        if self.left.is_none() {
            if let Some(parent) = self.parent.clone() {
                let mut known = mem::take(&mut self.known);
                self.known = self.io.ask(async move |repository| {
                    parent.newest_bodies(&repository, &mut known).await?;
                    Ok(known)
                })?;
            }
            let is_first = self.is_first;
            let left = self.io.ask(async move |repository| Leftovers::list(&repository, is_first).await)?;
            self.left = Some(Arc::new(left));
        }
        if let Some(blob) = self.known.get(&hash) {
            return Ok(blob);
        }
        if let Some(left) = self.left.clone().filter(|left| left.may_have(&hash)) {
            let mut known = mem::take(&mut self.known);
            let found;
            (found, self.known) = self.io.ask(async move |repository| {
                let found = left.find(&repository, &hash, &mut known).await?;
                Ok((found, known))
            })?;
            if let Some(blob) = found {
                return Ok(blob);
            }
        }
        // Throttle only after deduplication: bodies that an unfinished backup uploaded cost little, and this one must
        // get further.
        self.io.pace(bytes.len())?;
        let blob = self.bodies.add(&mut self.io, Kind::Body, hash, bytes)?;
        self.known.remember(blob);
        Ok(blob)
    }
}
