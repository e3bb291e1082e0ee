//! Digests: frequently requested data that is computed from a message (ENVELOPE, BODYSTRUCTURE, the header), and cached
//! in the index so that the message need not be read again. This crate treats them as opaque bytes.
//!
//! They are local to the replica: computed on first use or ahead (`index_ahead.rs`), not replicated, and in no
//! fingerprint. They are removed with their message. Kinds that are read together form a family, which has one value
//! for each message and its own range of keys, so a read touches only the families that it asks for.

use std::ops::{ControlFlow, Range, RangeInclusive};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    FolderId, MailboxId, StoreError, Uid,
    database::{
        records,
        txn::{Txn, View},
    },
    keys,
    mailboxes::message_reader::lookup,
};

/// The longest value that is stored for a message and family, in bytes. Larger digests, of messages that are mostly
/// header or structure, are computed each time.
const MAX_STORED_BYTES: usize = 64 * 1024;
/// Number of families.
const FAMILIES: u8 = 4;
/// A non-empty reply ends once this many octets of messages have been read for its digests.
pub(crate) const READ_AT_ONCE: u64 = 8 * 1024 * 1024;
/// Digests that take more bytes than this of a message are computed one at a time, to bound the memory.
pub(crate) const LARGE_READ: u32 = 1024 * 1024;
pub(crate) static LARGE_READS: Mutex<()> = Mutex::new(());

/// Computes digests. The kinds and their encodings are a contract between the implementation and the callers.
pub trait Digests: Send + Sync {
    /// Must be raised when a kind's bytes change; digests of another version are recomputed.
    fn version(&self) -> u8;
    /// Digests from this version on are less exact but still usable. They are kept for a body that is remote.
    fn oldest_version(&self) -> u8 {
        self.version()
    }
    /// How many leading octets suffice for most messages; `None` if the whole message is needed.
    fn prefix(&self, kind: u8) -> Option<u32>;
    /// The digest of a message, or of its first octets when not `whole`. `None` if these octets are not enough, or
    /// there is no such kind.
    fn digest(&self, kind: u8, octets: &[u8], whole: bool) -> Option<Vec<u8>>;
    /// The family of a kind, 0 to 3. Only family 0 is copied and moved with a message, so it is the one for kinds that
    /// are expensive to compute. Others must not be asked for below format level 3.
    fn family(&self, _kind: u8) -> u8 {
        0
    }
    /// Another kind of the same family to compute along with `kind`, while a message of `len` bytes is in memory.
    fn companion(&self, _kind: u8, _len: u32) -> Option<u8> {
        None
    }
    /// The kind that is the THREADID by the header alone. The store corrects it for replies that joined another thread.
    fn thread_id(&self) -> Option<u8> {
        None
    }
    /// The kind that is the message's header, which may be cut short.
    fn header(&self) -> Option<u8> {
        None
    }
    /// Whether the header suffices for a kind, so that a cached header spares reading the message.
    fn needs_only_header(&self, _kind: u8) -> bool {
        false
    }
    /// The kinds that are computed ahead for a large mailbox.
    fn listing_kinds(&self) -> Vec<u8> {
        Vec::new()
    }
    /// Every kind. They are computed before a message's body becomes remote.
    fn all_kinds(&self) -> Vec<u8> {
        Vec::new()
    }
}

/// Reads a message, or this many of its first octets.
pub(crate) type Read<'r> = dyn FnMut(Option<u32>) -> Result<Bytes, StoreError> + 'r;

/// Newly computed digests that are to be stored.
pub(crate) struct Fresh {
    pub(crate) uid: Uid,
    pub(crate) family: u8,
    pub(crate) value: Vec<u8>,
}

/// The key of a message's digests is this, followed by its UID.
pub(crate) fn prefix(mailbox: MailboxId, folder: FolderId, family: u8) -> Vec<u8> {
    match family {
        0 => keys::folder(keys::DIGESTS, mailbox, folder),
        family => [keys::folder(keys::DIGEST_FAMILY, mailbox, folder), vec![family]].concat(),
    }
}

pub(crate) fn key(mailbox: MailboxId, folder: FolderId, family: u8, uid: Uid) -> Vec<u8> {
    let mut key = prefix(mailbox, folder, family);
    key.extend_from_slice(&uid.0.to_be_bytes());
    key
}

/// The kinds and digests in a value: a version, then a list. Nothing of other versions.
pub(crate) fn entries(value: &[u8], versions: RangeInclusive<u8>) -> impl Iterator<Item = (u8, &[u8])> {
    let list = postcard::take_from_bytes::<(u8, usize)>(value)
        .ok()
        .filter(|((found, _), _)| versions.contains(found));
    let mut rest = list.map(|(_, rest)| rest).unwrap_or_default();
    std::iter::from_fn(move || {
        let (entry, after) = postcard::take_from_bytes::<(u8, &[u8])>(rest).ok()?;
        rest = after;
        Some(entry)
    })
}

/// The versions that are usable.
pub(crate) fn usable(digests: &dyn Digests) -> RangeInclusive<u8> {
    digests.oldest_version()..=digests.version()
}

/// All digests of a message.
pub(crate) fn compute_all(digests: &dyn Digests, uid: Uid, octets: &[u8]) -> Vec<Fresh> {
    let kinds = digests.all_kinds();
    let of_family = |family: u8| {
        let kinds = kinds.iter().filter(|kind| digests.family(**kind).min(FAMILIES - 1) == family);
        let all: Vec<_> =
            kinds.filter_map(|&kind| Some((kind, digests.digest(kind, octets, true)?))).collect();
        let value = records::encode(&(digests.version(), &all));
        (!all.is_empty() && value.len() <= MAX_STORED_BYTES).then_some(Fresh { uid, family, value })
    };
    (0..FAMILIES).filter_map(of_family).collect()
}

/// Whether a value should replace a stored one: it is of another version, or holds more.
pub(crate) fn supersedes(new: &[u8], stored: &[u8]) -> bool {
    new.first() != stored.first() || new.len() > stored.len()
}

/// Copies digests to the messages' new UIDs in another folder: family 0 or, if bodies may be remote, all families.
/// `pairs` ascend.
pub(crate) fn copy(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    (from, to): (FolderId, FolderId),
    pairs: &[(Uid, Uid)],
) -> Result<(), StoreError> {
    let sources: Vec<Uid> = pairs.iter().map(|(source, _)| *source).collect();
    let families = if txn.get(&[keys::BASE])?.is_some() { FAMILIES } else { 1 };
    for family in 0..families {
        let mut values = Vec::with_capacity(pairs.len());
        lookup(&*txn, &prefix(mailbox, from, family), &sources, |_, value| {
            values.push(value.map(crate::database::index::Value::from));
            Ok(ControlFlow::Continue(()))
        })?;
        for ((_, target), value) in pairs.iter().zip(values) {
            if let Some(value) = value {
                txn.put(key(mailbox, to, family, *target), value);
            }
        }
    }
    Ok(())
}

/// Removes all digests of messages.
pub(crate) fn remove(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    folder: FolderId,
    uids: &[Uid],
) -> Result<(), StoreError> {
    for family in 0..FAMILIES {
        let mut kept = Vec::new();
        lookup(&*txn, &prefix(mailbox, folder, family), uids, |uid, value| {
            kept.extend(value.map(|_| uid));
            Ok(ControlFlow::Continue(()))
        })?;
        kept.into_iter().for_each(|uid| txn.remove(key(mailbox, folder, family, uid)));
    }
    Ok(())
}

/// The default for a store without a [`Digests`] implementation.
pub(crate) struct NoDigests;

impl Digests for NoDigests {
    fn version(&self) -> u8 {
        0
    }

    fn prefix(&self, _: u8) -> Option<u32> {
        Some(0)
    }

    fn digest(&self, _: u8, _: &[u8], _: bool) -> Option<Vec<u8>> {
        None
    }
}

/// Looks up or computes the digests for one reply.
pub(crate) struct Answering<'a> {
    digests: &'a dyn Digests,
    kinds: &'a [u8],
    /// The values of the loaded messages, one after the other.
    loaded: Vec<u8>,
    /// By family and position of the message: where its value lies in `loaded`.
    values: [Vec<Range<usize>>; FAMILIES as usize],
    /// The oldest version that counts for the current message.
    oldest: u8,
    /// Octets that may still be read.
    pub(crate) left: u64,
    pub(crate) fresh: Vec<Fresh>,
}

impl<'a> Answering<'a> {
    pub(crate) fn new(digests: &'a dyn Digests, kinds: &'a [u8]) -> Self {
        Self {
            digests,
            kinds,
            loaded: Vec::new(),
            values: Default::default(),
            oldest: digests.version(),
            left: READ_AT_ONCE,
            fresh: Vec::new(),
        }
    }

    /// Whether any digests were requested.
    pub(crate) fn any(&self) -> bool {
        !self.kinds.is_empty()
    }

    /// For each kind asked, whether it is the THREADID.
    pub(crate) fn thread_ids(&self) -> impl Iterator<Item = bool> {
        self.kinds.iter().map(|kind| self.digests.thread_id() == Some(*kind))
    }

    /// A message's header, if all of it is cached.
    pub(crate) fn cached_header(
        &self,
        view: &impl View,
        (mailbox, folder): (MailboxId, FolderId),
        uid: Uid,
    ) -> Result<Option<Bytes>, StoreError> {
        let Some(kind) = self.digests.header() else { return Ok(None) };
        let Some(value) = view.get(&key(mailbox, folder, self.family(kind), uid))? else { return Ok(None) };
        let header = entries(&value, usable(self.digests))
            .find(|(have, header)| *have == kind && quorumail_message::mime::header_end(header).is_some());
        Ok(header.map(|(_, header)| Bytes::copy_from_slice(header)))
    }

    fn family(&self, kind: u8) -> u8 {
        self.digests.family(kind).min(FAMILIES - 1)
    }

    /// Loads the stored digests of the next messages.
    pub(crate) fn load(
        &mut self,
        view: &impl View,
        (mailbox, folder): (MailboxId, FolderId),
        uids: &[Uid],
    ) -> Result<(), StoreError> {
        self.loaded.clear();
        self.values.iter_mut().for_each(Vec::clear);
        for &kind in self.kinds {
            self.load_family(view, (mailbox, folder), self.family(kind), uids)?;
        }
        let is_missing = |kind: u8| (0..uids.len()).any(|position| self.find(kind, position).is_none());
        if let Some(header) = self.digests.header()
            && self.kinds.iter().any(|&kind| self.digests.needs_only_header(kind) && is_missing(kind))
        {
            self.load_family(view, (mailbox, folder), self.family(header), uids)?;
        }
        Ok(())
    }

    fn load_family(
        &mut self,
        view: &impl View,
        (mailbox, folder): (MailboxId, FolderId),
        family: u8,
        uids: &[Uid],
    ) -> Result<(), StoreError> {
        let (loaded, values) = (&mut self.loaded, &mut self.values[usize::from(family)]);
        if values.is_empty() {
            lookup(view, &prefix(mailbox, folder, family), uids, |_, value| {
                let start = loaded.len();
                loaded.extend_from_slice(value.unwrap_or_default());
                values.push(start..loaded.len());
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(())
    }

    fn value(&self, family: u8, position: usize) -> &[u8] {
        &self.loaded[self.values[usize::from(family)].get(position).cloned().unwrap_or_default()]
    }

    fn kept(&self, family: u8, position: usize) -> impl Iterator<Item = (u8, &[u8])> {
        entries(self.value(family, position), self.oldest..=self.digests.version())
    }

    /// To be called before [`Answering::of`]. Older digests of a message count only if its body `is_remote`.
    pub(crate) fn choose_versions(
        &mut self,
        position: usize,
        is_remote: impl FnOnce() -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let current = self.digests.version();
        let has_older =
            (0..FAMILIES).any(|family| self.value(family, position).first().is_some_and(|v| *v < current));
        self.oldest = if has_older && is_remote()? { self.digests.oldest_version() } else { current };
        Ok(())
    }

    fn find(&self, kind: u8, position: usize) -> Option<&[u8]> {
        self.kept(self.family(kind), position).find(|(have, _)| *have == kind).map(|(_, digest)| digest)
    }

    /// The digests in the requested order, stored or computed. `position` is the message's position among those loaded,
    /// `len` its size, and `octets` the prefix that has been read.
    pub(crate) fn of(
        &mut self,
        uid: Uid,
        position: usize,
        len: u32,
        octets: &Bytes,
        read: &mut Read<'_>,
    ) -> Result<Vec<Bytes>, StoreError> {
        if !self.any() {
            return Ok(Vec::new());
        }
        let (mut octets, mut turn) = (octets.clone(), None);
        let read = &mut |prefix: Option<u32>| {
            if prefix.unwrap_or(len) > LARGE_READ {
                turn.get_or_insert_with(|| LARGE_READS.lock());
            }
            read(prefix)
        };
        let mut found = Vec::with_capacity(self.kinds.len());
        let mut computed: Vec<(u8, Bytes)> = Vec::new();
        for &kind in self.kinds {
            if let Some(digest) = self.find(kind, position) {
                found.push(Bytes::copy_from_slice(digest));
                continue;
            }
            for kind in std::iter::once(kind).chain(self.digests.companion(kind, len)) {
                if self.find(kind, position).is_none() && computed.iter().all(|(have, _)| *have != kind) {
                    let digest = match self.compute_from_header(kind, position) {
                        Some(digest) => digest,
                        None => self.compute(kind, len, &mut octets, read)?,
                    };
                    computed.push((kind, digest.into()));
                }
            }
            found.extend(computed.iter().find(|(have, _)| *have == kind).map(|(_, digest)| digest.clone()));
        }
        if !computed.is_empty() {
            self.keep(uid, position, &computed);
        }
        Ok(found)
    }

    /// Notes the new value of each family that has gained a digest.
    fn keep(&mut self, uid: Uid, position: usize, computed: &[(u8, Bytes)]) {
        for family in 0..FAMILIES {
            let gained = computed.iter().filter(|(kind, _)| self.family(*kind) == family);
            let mut all: Vec<(u8, Bytes)> = gained.cloned().collect();
            if all.is_empty() {
                continue;
            }
            let gained = all.len();
            all.extend(
                self.kept(family, position).map(|(kind, digest)| (kind, Bytes::copy_from_slice(digest))),
            );
            // A value is as old as its oldest digest.
            let version =
                if all.len() > gained { self.value(family, position)[0] } else { self.digests.version() };
            let value = records::encode(&(version, all));
            if value.len() <= MAX_STORED_BYTES {
                self.fresh.push(Fresh { uid, family, value });
            }
        }
    }

    /// `None` if the header is not cached, was cut short, or does not suffice.
    fn compute_from_header(&self, kind: u8, position: usize) -> Option<Vec<u8>> {
        let header = self.digests.header().filter(|_| self.digests.needs_only_header(kind))?;
        self.digests.digest(kind, self.find(header, position)?, false)
    }

    /// Computes a digest from as few octets as possible.
    fn compute(
        &mut self,
        kind: u8,
        len: u32,
        octets: &mut Bytes,
        read: &mut Read<'_>,
    ) -> Result<Vec<u8>, StoreError> {
        let prefix = self.digests.prefix(kind).map_or(len, |prefix| prefix.min(len));
        for enough in [prefix, len] {
            if octets.len() < enough as usize {
                *octets = read((enough < len).then_some(enough))?;
                self.left = self.left.saturating_sub(octets.len() as u64);
            }
            if let Some(digest) = self.digests.digest(kind, octets, octets.len() == len as usize) {
                return Ok(digest);
            }
        }
        Err(StoreError::Bodies(format!("there is no digest of kind {kind}")))
    }
}
