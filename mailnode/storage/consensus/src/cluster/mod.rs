//! The configuration of the whole cluster and its changes: the set of nodes, the placement of groups, the number of
//! partitions and the format level. The leader of the directory coordinates these changes.

pub(crate) mod coordinator;
pub(crate) mod growth;
pub(crate) mod growth_plan;
pub(crate) mod layout;
pub(crate) mod level;
pub(crate) mod level_upgrade;
pub(crate) mod membership;
pub(crate) mod placement;
pub(crate) mod survey;
pub(crate) mod topology;
