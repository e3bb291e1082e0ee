//! Applies commands: the entry point from the log, deduplication, preconditions and dispatch. The effect of each
//! command is implemented in the module that owns its records.

pub(crate) mod apply;
pub(crate) mod operations;
pub(crate) mod preconditions;
