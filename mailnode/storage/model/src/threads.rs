//! The part of a reply's header that decides its thread. Applying a command cannot read a message, so its proposer does.

/// Identifies a message that refers to another. Both values are hashes of message ids, in the form of a THREADID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplyLink {
    /// The reply itself.
    pub own: u128,
    /// The oldest ancestor that it names.
    pub ancestor: u128,
}

impl ReplyLink {
    /// A link from its parts.
    pub fn new(own: u128, ancestor: u128) -> Self {
        Self { own, ancestor }
    }
}
