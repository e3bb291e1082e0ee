//! `status.storage` of a MailCluster, and the rules by which it limits changes of `spec.storage`.

use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation on a MailCluster that allows its volumes to be replaced. Its value is the StorageClass that they are to get.
pub const CONFIRM_STORAGE_CLASS_ANNOTATION: &str = "quorumail.io/confirm-storage-class";

/// How far `spec.storage` can still be corrected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StorageStatus {
    /// Whether a volume is bound, or the cluster has had data. Until then, storageClassName can be changed freely.
    pub in_use: bool,

    /// The smallest size that can be set: the last one that all volumes have reached, or 0 until one is in use.
    #[schemars(length(max = 32))]
    pub min_size: String,

    /// The number of volumes that do not have the class of storageClassName, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_volumes: Option<u32>,
}

pub(super) fn rules() -> Vec<Rule> {
    let has_status = "has(oldSelf.status) && has(oldSelf.status.storage)";
    let at_least = |other: &str| {
        format!("(isQuantity({other}) && quantity(self.spec.storage.size).compareTo(quantity({other})) >= 0)")
    };
    let class = crate::unchanged_rule("storage.storageClassName");
    let (old, min) = (at_least("oldSelf.spec.storage.size"), at_least("oldSelf.status.storage.minSize"));
    vec![
        Rule::new(format!("({class}) || ({has_status})"))
            .field_path(".spec.storage.storageClassName")
            .message("storageClassName cannot be changed before the operator has set status.storage: try again"),
        // A change that was accepted for more nodes can still be reverted.
        Rule::new(format!(
            "({class}) || !({has_status}) || !oldSelf.status.storage.inUse || self.spec.nodes > 1 \
             || has(oldSelf.status.storage.outdatedVolumes)"
        ))
        .field_path(".spec.storage.storageClassName")
        .message(
            "storageClassName cannot be changed once a volume is bound to a single node, which has no replica to \
             refill it from: set nodes to 3 with the new class, and back to 1 once the volumes are replaced",
        ),
        Rule::new(format!("!isQuantity(self.spec.storage.size) || {old} || ({has_status} && {min})"))
            .field_path(".spec.storage.size")
            .message(
                "storage.size cannot shrink, since Kubernetes does not shrink volumes: set at least \
                 status.storage.minSize, or create a new MailCluster with the smaller size and restore a backup into it",
            ),
    ]
}
