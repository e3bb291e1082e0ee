//! The API server's verdict on an object, without the exceptions of `quorumail dev`.

use std::sync::LazyLock;

use jiff::Timestamp;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use quorumail_crds::{BackupPolicy, MailBackup, MailRestore, extension::definition};
use serde_json::Value;

use super::{
    CLUSTER, DESK, DIRECTORY, DOMAIN, INCIDENT, LIST, MAILBOX, MIGRATION, POLICY, Violation, root_schema,
    rules::{Judge, violations, walk},
    spec_schema, structure,
};
use crate::normalize;

static BACKUP_POLICY: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<BackupPolicy>);
static BACKUP: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailBackup>);
static RESTORE: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailRestore>);

fn definition_of(kind: &str) -> Option<&'static CustomResourceDefinition> {
    Some(match kind {
        "BackupPolicy" => &BACKUP_POLICY,
        "MailBackup" => &BACKUP,
        "MailCluster" => &CLUSTER,
        "MailDirectory" => &DIRECTORY,
        "MailDomain" => &DOMAIN,
        "MailIncident" => &INCIDENT,
        "MailMigration" => &MIGRATION,
        "MailPolicy" => &POLICY,
        "MailRestore" => &RESTORE,
        "Mailbox" => &MAILBOX,
        "MailingList" => &LIST,
        "SupportDesk" => &DESK,
        _ => return None,
    })
}

/// Whether Quorumail defines this kind.
pub fn is_known_kind(kind: &str) -> bool {
    definition_of(kind).is_some()
}

/// The schema of a field of a known kind, such as `spec.members[2].role`.
pub fn field_schema(kind: &str, field: &str) -> Option<&'static JSONSchemaProps> {
    let mut schema = root_schema(definition_of(kind)?)?;
    for step in field.split(['.', '[']) {
        schema = match (&schema.items, &schema.additional_properties) {
            (Some(JSONSchemaPropsOrArray::Schema(item)), _) => item,
            // The rest is a key of a map, which may contain dots.
            (_, Some(JSONSchemaPropsOrBool::Schema(value))) => return Some(value),
            _ => schema.properties.as_ref()?.get(step)?,
        };
    }
    Some(schema)
}

/// Turns an object of a known kind into what the API server would store, and returns the reasons to refuse it. `old` is
/// the stored object that it replaces, whose status it gets.
pub fn admit(object: &mut Value, old: Option<&Value>) -> Vec<Violation> {
    let crd = object["kind"].as_str().and_then(definition_of);
    let Some((crd, (root, spec))) = crd.and_then(|crd| Some((crd, root_schema(crd).zip(spec_schema(crd))?)))
    else {
        return vec![Violation::of("kind", "is unknown")];
    };
    normalize::resource(crd, object);
    let problems = structure(crd, object);
    if !problems.is_empty() {
        return problems;
    }
    complete(&mut object["spec"], spec);
    if let Some(status) = old.and_then(|old| old.get("status")) {
        object["status"] = status.clone();
    }
    let old = old.filter(|old| old["spec"] != object["spec"]);
    let problems = walk("spec", &object["spec"], spec, Judge::ApiServer { old: old.map(|old| &old["spec"]) });
    if problems.is_empty() { violations("", object, root, Judge::ApiServer { old }) } else { problems }
}

/// The invalid values of a Secret, by key. They are not quoted.
pub fn secret(secret: &mut Value) -> Vec<String> {
    normalize::secret(secret)
}

/// Adds the defaults, and writes timestamps in UTC so that rules can compare them.
fn complete(value: &mut Value, schema: &JSONSchemaProps) {
    match (value, &schema.items) {
        (Value::Object(fields), _) => {
            for (name, schema) in schema.properties.iter().flatten() {
                if let Some(default) = schema.default.as_ref().filter(|_| !fields.contains_key(name)) {
                    fields.insert(name.clone(), default.0.clone());
                }
                fields.get_mut(name).into_iter().for_each(|value| complete(value, schema));
            }
        }
        (Value::Array(items), Some(JSONSchemaPropsOrArray::Schema(schema))) => {
            items.iter_mut().for_each(|item| complete(item, schema));
        }
        (Value::String(text), _) if schema.format.as_deref() == Some("date-time") => {
            if let Ok(time) = text.parse::<Timestamp>() {
                *text = time.to_string();
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_kind_is_known() {
        for crd in quorumail_crds::definitions() {
            assert!(super::is_known_kind(&crd.spec.names.kind), "{}", crd.spec.names.kind);
        }
    }
}
