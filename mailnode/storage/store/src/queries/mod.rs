//! Runs the basic queries against a snapshot of the index. Queries with an encoding of their own (bodies, emails, text
//! search, moves) are in the modules of those features.

pub(crate) mod answers;
pub(crate) mod gather;
