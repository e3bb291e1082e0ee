//! Checks of the replicated state: digests that compare replicas at one log position and, in simulations, an audit of a
//! group's counters and secondary indexes.

#[cfg(feature = "simulation")]
pub(crate) mod audit;
pub(crate) mod capture;
pub(crate) mod state_digest;
