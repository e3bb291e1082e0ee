//! Continues a group's state in another cluster: the identity of its history, the demotion of the old cluster, the
//! replay of its archive and the takeover.

pub(crate) mod demotion;
pub(crate) mod divergence;
pub(crate) mod generations;
pub(crate) mod history;
pub(crate) mod replay;
pub(crate) mod takeover;
