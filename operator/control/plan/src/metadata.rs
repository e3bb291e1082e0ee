//! Validates an object's metadata by the rules of Kubernetes (`ValidateObjectMeta` in k8s.io/apimachinery).

use quorumail_crds::{
    PAUSED_ANNOTATION,
    condition::reason,
    mailcluster::removals::{DELIBERATE, REMOVAL_ANNOTATION},
};
use serde_json::Value;

use crate::{
    nearest::nearest,
    report::Finding,
    resource::{Id, Resource, text},
};

#[rustfmt::skip]
const METADATA_FIELDS: [&str; 15] = [
    "name", "namespace", "labels", "annotations", "finalizers", "ownerReferences", "generateName", "uid", "generation",
    "resourceVersion", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "managedFields", "selfLink",
];
const MAX_ANNOTATION_BYTES: usize = 256 << 10;
const NAME_RULE: &str = "must consist of lower-case letters, digits and hyphens";
const LABEL_RULE: &str = "at most 63 letters, digits, `-`, `_` or `.`, with a letter or digit at both ends";

/// Each with its field.
pub(crate) type Problems = Vec<(String, Finding)>;

/// RFC 1123 2.1, as Kubernetes applies it.
fn is_dns_label(label: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    !label.is_empty() && label.chars().all(is_allowed) && !label.starts_with('-') && !label.ends_with('-')
}

fn is_subdomain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_dns_label)
}

fn is_label_value(value: &str) -> bool {
    let is_inner = |c: char| "-_.".contains(c);
    value.len() <= 63
        && value.chars().all(|c| c.is_ascii_alphanumeric() || is_inner(c))
        && value.trim_matches(is_inner) == value
}

fn is_key(key: &str) -> bool {
    let (prefix, name) = key.split_once('/').map_or((None, key), |(prefix, name)| (Some(prefix), name));
    prefix.is_none_or(is_subdomain) && !name.is_empty() && is_label_value(name)
}

pub(crate) fn problems(id: &Id, metadata: &Value) -> Problems {
    let mut problems = Problems::new();
    let mut refuse = |name: &str, predicate: &str, suggestion: Option<String>| {
        let finding = Finding::error(reason::INVALID_SPEC, format!("metadata.{name} {predicate}"));
        problems.push((format!("metadata.{name}"), finding.suggesting(suggestion)));
    };
    let unquoted = "must be a string; put it in quotes";
    for (field, name, is_valid, more) in [
        ("name", &id.name, is_subdomain(&id.name), ", with dots between words"),
        ("namespace", &id.namespace, id.namespace.len() <= 63 && is_dns_label(&id.namespace), ""),
    ] {
        if metadata.get(field).is_some_and(|written| !written.is_string()) {
            refuse(field, unquoted, None);
        } else if !is_valid {
            refuse(field, &format!("{name:?} {NAME_RULE}{more}"), None);
        }
    }
    for (name, inner) in metadata.as_object().into_iter().flatten() {
        let is_labels = name == "labels";
        if !METADATA_FIELDS.contains(&name.as_str()) {
            refuse(name, "is not a field of this kind", nearest(name, &METADATA_FIELDS.map(str::to_owned)));
        }
        if !is_labels && name != "annotations" {
            continue;
        }
        let Some(entries) = inner.as_object() else {
            refuse(name, "must be an object, as in {key: value}", None);
            continue;
        };
        for (key, value) in entries {
            let field = format!("{name}.{key}");
            if !is_key(&if is_labels { key.clone() } else { key.to_lowercase() }) {
                refuse(&field, &format!("is not a valid key: an optional DOMAIN/, then {LABEL_RULE}"), None);
            } else if !value.is_string() {
                refuse(&field, unquoted, None);
            } else if is_labels && !is_label_value(text(value)) {
                refuse(&field, &format!("must be {LABEL_RULE}"), None);
            }
        }
        let bytes: usize = entries.iter().map(|(key, value)| key.len() + text(value).len()).sum();
        if !is_labels && bytes > MAX_ANNOTATION_BYTES {
            refuse(name, &format!("must not exceed {MAX_ANNOTATION_BYTES} bytes"), None);
        }
    }
    problems
}

/// Warns of our annotations with a value that the operator ignores.
pub(crate) fn ignored_annotations(resource: &Resource) -> impl Iterator<Item = Finding> {
    [(REMOVAL_ANNOTATION, DELIBERATE), (PAUSED_ANNOTATION, "true")].into_iter().filter_map(
        |(key, effective)| {
            let value = resource.annotation(key).filter(|value| ![effective, "false"].contains(value))?;
            let message = format!("the annotation {key} has no effect with the value {value:?}");
            let finding =
                Finding::warning(reason::SUSPICIOUS_VALUE, message).suggesting(Some(effective.to_owned()));
            Some(resource.locate(&format!("metadata.annotations.{key}"), finding))
        },
    )
}
