//! Resumable, rate-limited transfers of a group's state to a replica that cannot catch up from the log. The state
//! machine defines the contents of a snapshot.

pub(crate) mod offers;
pub(crate) mod rate_limit;
pub(crate) mod received_state;
pub(crate) mod refill;
pub(crate) mod snapshot_in;
pub(crate) mod snapshot_out;
pub(crate) mod snapshot_senders;
pub(crate) mod snapshot_slot;
