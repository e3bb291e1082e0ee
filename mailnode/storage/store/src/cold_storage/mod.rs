//! Cold storage: a replica may drop a body that the group's base (a pinned backup) holds, and fetches it on demand. ADR
//! 43, ADR 46.

pub(crate) mod base;
pub(crate) mod cold;
pub(crate) mod remote;
pub(crate) mod remote_cache;
pub(crate) mod remote_places;
