//! The conditions that name a probable mistake in the spec of a MailCluster, and leave it Ready.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use quorumail_core::warnings;
use quorumail_crds::{
    MailCluster,
    condition::merge,
    extension::{Extended, merged},
};

use crate::runtime::context::Context;

/// Warning, RelayReady and HostnameVerified, where they apply.
pub(super) fn conditions(
    cluster: &Extended<MailCluster>,
    context: &Context,
    now: Timestamp,
) -> Vec<Condition> {
    let old = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let warning = warnings::of_spec(&merged(&cluster.spec, &cluster.spec_extension));
    let mut conditions = merge(old, warning.as_slice(), cluster.metadata.generation, now);
    conditions.extend(context.dns.relay_condition(cluster, now));
    conditions.extend(context.dns.hostname_condition(cluster, now));
    conditions
}
