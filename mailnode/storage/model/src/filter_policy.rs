//! The spam settings of a domain or mailbox.

/// Overrides of the cluster's spam settings. The default overrides nothing. Stored from
/// [`TAGGED_LEVEL`](crate::TAGGED_LEVEL) on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterPolicy {
    /// Score from which mail goes to Junk, in hundredths of a point; 0: inherited.
    pub junk: u32,
    /// The same for the quarantine.
    pub quarantine: u32,
    /// The same for rejection.
    pub reject: u32,
    /// Addresses and domains, in lower case, whose authenticated mail is delivered whatever its score.
    pub allow: Vec<String>,
    /// Addresses and domains, in lower case, whose mail is rejected.
    pub deny: Vec<String>,
}

impl FilterPolicy {
    /// Whether it overrides nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
