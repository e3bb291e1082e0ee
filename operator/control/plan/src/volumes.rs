//! Warns of the changes that replace a MailCluster's volumes, or leave them behind.

use std::collections::{BTreeSet, HashMap};

use quorumail_crds::mailcluster::storage::CONFIRM_STORAGE_CLASS_ANNOTATION as CONFIRMATION;

use crate::{
    accounts::Recipients,
    admission::Existing,
    report::{Finding, cause},
    resource::{CLUSTER, Id, Resource, Resources},
};

/// What a new StorageClass, or its confirmation, does (ADR 78).
pub(crate) fn class_change(old: &Resource, new: &Resource, is_live: bool) -> Option<Finding> {
    let [old_class, class] = [old, new].map(|one| one.value["spec"]["storage"]["storageClassName"].as_str());
    let status = &old.value["status"]["storage"];
    let class = class.filter(|_| new.id.kind == CLUSTER && status["inUse"] == true)?;
    let [was_confirmed, is_confirmed] = [old, new].map(|one| one.annotation(CONFIRMATION) == Some(class));
    // Only a cluster knows whether an earlier change of class is complete.
    let may_be_pending = !is_live || !status["outdatedVolumes"].is_null();
    let is_new = old_class != Some(class);
    let message = if is_confirmed && (is_new || (!was_confirmed && may_be_pending)) {
        format!(
            "each volume of another StorageClass than {class} is replaced, one at a time, and refilled from the other \
             mailnodes; take a backup first"
        )
    } else if is_new {
        format!(
            "the cluster is Stalled while it has volumes of another StorageClass than {class}; the annotation \
             {CONFIRMATION}: {class} lets the operator replace them"
        )
    } else {
        return None;
    };
    Some(new.locate("spec.storage.storageClassName", Finding::warning(cause::STORAGE_CLASS, message)))
}

/// Warns if a MailCluster replaces a pruned one, or gets domains that another has served. `former` has the MailCluster
/// of each domain before the change.
pub(crate) fn replacement(
    id: &Id,
    after: &Recipients<'_>,
    former: &HashMap<String, Id>,
    existing: &Existing,
    desired: &Resources,
) -> Option<Finding> {
    let cluster = desired.get(id);
    let is_new = cluster.is_some() && !existing.resources.contains_key(id);
    let is_filled =
        |one: &Resource| ["recoverFrom", "standby"].iter().any(|key| !one.value["spec"][key].is_null());
    if is_new && cluster.is_some_and(is_filled) {
        return None;
    }
    let created = after.accounts.iter().filter(|(_, account)| account.origin.is_none());
    let pruned = existing.pruned.iter().filter(|old| is_new && old.kind == CLUSTER);
    let sources: BTreeSet<&Id> = created.filter_map(|(name, _)| former.get(name)).chain(pruned).collect();
    let sources: Vec<String> = sources.into_iter().filter(|old| *old != id).map(Id::to_string).collect();
    let message = format!(
        "{}: no mail, generated password or DKIM key moves from {}. Keep the previous name and namespace, or restore a \
         backup",
        if is_new { "starts empty" } else { "its new accounts start empty" },
        sources.join(" or ")
    );
    let place = cluster.and_then(|cluster| cluster.place.as_ref());
    (!sources.is_empty())
        .then(|| Finding::warning(cause::STARTS_EMPTY, message).about(id).at(place, "metadata.name"))
}
