//! SORT and THREAD. RFC 5256, RFC 5267 3 (ESORT), RFC 5957 (SORT=DISPLAY).

use super::Search;

/// SORT and UID SORT.
#[derive(Debug, Clone, PartialEq)]
pub struct Sort {
    /// The most significant first; at least one, and each key once.
    pub order: Vec<SortCriterion>,
    /// Which messages, and the form of the result.
    pub search: Search,
    /// Whether the result is kept as `$` (RFC 5182).
    pub save: bool,
}

/// A key and its direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SortCriterion {
    /// What is compared.
    pub key: SortKey,
    /// Whether the highest comes first.
    pub reverse: bool,
}

/// What messages are sorted by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SortKey {
    Arrival,
    Size,
    Date,
    Subject,
    From,
    To,
    Cc,
    DisplayFrom,
    DisplayTo,
}

/// THREAD and UID THREAD.
#[derive(Debug, Clone, PartialEq)]
pub struct Thread {
    /// How threads are found.
    pub algorithm: ThreadAlgorithm,
    /// Which messages.
    pub search: Search,
}

/// RFC 5256 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ThreadAlgorithm {
    OrderedSubject,
    References,
}
