//! Takes over the fields of our objects after a restore of the namespace. Pure.
//!
//! Server-side apply removes a field only if no other manager owns it. A tool that creates an object again owns all of
//! it, so a volume or a file that the operator no longer wants would stay for ever.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry, ObjectMeta};
use quorumail_core::names::{CLUSTER_LABEL, FIELD_MANAGER};
use serde_json::json;

const APPLY: &str = "Apply";

/// The managers that the object should have; `None` unless it has our label and we have never applied it.
pub(crate) fn taken_over(kind: &str, metadata: &ObjectMeta) -> Option<Vec<ManagedFieldsEntry>> {
    let part = match kind {
        "StatefulSet" => "f:spec",
        "ConfigMap" => "f:data",
        _ => return None,
    };
    metadata.labels.as_ref()?.get(CLUSTER_LABEL)?;
    let mut entries = metadata.managed_fields.clone()?;
    let ours = (Some(FIELD_MANAGER), Some(APPLY));
    if entries.iter().any(|entry| (entry.manager.as_deref(), entry.operation.as_deref()) == ours) {
        return None;
    }
    // The creator has the most fields.
    let size = |entry: &ManagedFieldsEntry| Some(entry.fields_v1.as_ref()?.0.get(part)?.to_string().len());
    let creator = entries.iter_mut().max_by_key(|entry| size(entry))?;
    let fields = creator.fields_v1.as_mut()?.0.as_object_mut()?.remove(part)?;
    let taken = ManagedFieldsEntry {
        manager: Some(FIELD_MANAGER.to_owned()),
        operation: Some(APPLY.to_owned()),
        fields_v1: Some(FieldsV1(json!({part: fields}))),
        ..creator.clone()
    };
    entries.push(taken);
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spec_of_a_restored_object_is_taken_over_and_only_once() {
        let fields = json!({"f:metadata": {"f:labels": {}}, "f:spec": {"f:template": {}}});
        let restored = json!({"labels": {CLUSTER_LABEL: "mail"}, "managedFields": [
            {"manager": "velero", "operation": "Update", "fieldsV1": fields},
            {"manager": "kube-controller-manager", "operation": "Update", "fieldsV1": {"f:status": {}}},
        ]});
        let restored: ObjectMeta = serde_json::from_value(restored).unwrap();

        let entries = taken_over("StatefulSet", &restored).unwrap();

        let owns_spec =
            |entry: &&ManagedFieldsEntry| entry.fields_v1.as_ref().unwrap().0.get("f:spec").is_some();
        let owners: Vec<_> = entries.iter().filter(owns_spec).map(|entry| entry.manager.as_deref()).collect();
        assert_eq!((owners, entries.len()), (vec![Some(FIELD_MANAGER)], 3));
        assert_eq!(taken_over("StatefulSet", &ObjectMeta { labels: None, ..restored.clone() }), None);
        assert_eq!(
            taken_over("StatefulSet", &ObjectMeta { managed_fields: Some(entries), ..restored }),
            None
        );
    }
}
