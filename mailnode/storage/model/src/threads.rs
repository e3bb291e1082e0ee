//! The part of a message's header that decides its thread. Applying a command cannot read a message, so its proposer
//! does.

/// Most references of a message that are looked at besides its oldest.
pub const MAX_REFERENCES: usize = 16;

/// Identifies a message and those that it refers to. All values are hashes of message ids, in the form of a THREADID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplyLink {
    /// The message itself.
    pub own: u128,
    /// The oldest ancestor that it names.
    pub ancestor: u128,
    /// The other messages that it names. Not encoded below [`REFERENCES_LEVEL`](crate::REFERENCES_LEVEL).
    pub references: References,
    /// Whether it names none, so that it is its own `ancestor`. Such a link is left out below that level.
    pub is_first: bool,
}

/// Up to [`MAX_REFERENCES`] hashes, oldest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct References {
    hashes: [u128; MAX_REFERENCES],
    len: usize,
}

impl References {
    /// The hashes.
    pub fn as_slice(&self) -> &[u128] {
        &self.hashes[..self.len]
    }
}

impl FromIterator<u128> for References {
    fn from_iter<I: IntoIterator<Item = u128>>(hashes: I) -> Self {
        let mut all = Self::default();
        for (slot, hash) in all.hashes.iter_mut().zip(hashes) {
            (*slot, all.len) = (hash, all.len + 1);
        }
        all
    }
}

impl ReplyLink {
    /// The link of a reply that names one ancestor.
    pub fn new(own: u128, ancestor: u128) -> Self {
        Self { own, ancestor, references: References::default(), is_first: false }
    }

    /// The link of a message that is no reply.
    pub fn first(own: u128) -> Self {
        Self { is_first: true, ..Self::new(own, own) }
    }

    /// As much of it as the replicas of a format level understand.
    pub(crate) fn at_level(self, level: u32) -> Option<Self> {
        match level >= crate::REFERENCES_LEVEL {
            true => Some(self),
            false => (!self.is_first).then(|| Self::new(self.own, self.ancestor)),
        }
    }
}
