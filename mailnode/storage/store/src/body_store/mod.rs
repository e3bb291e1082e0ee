//! Message bodies on this replica: their location in the journal, reference counts and hashes, and the compaction and
//! repair of the segments that hold them. Bodies that only a backup holds are in [`crate::cold_storage`].

pub(crate) mod bodies;
pub(crate) mod body_hashes;
pub(crate) mod body_query;
pub(crate) mod body_table;
pub(crate) mod chunks;
pub(crate) mod compaction;
pub(crate) mod compressed;
pub(crate) mod live;
pub(crate) mod live_count;
pub(crate) mod presence;
pub(crate) mod received;
pub(crate) mod references;
pub(crate) mod repair;
pub(crate) mod scrub;
pub(crate) mod shared_bodies;
