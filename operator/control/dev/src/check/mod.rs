//! Validates a resource against its CustomResourceDefinition, as the API server does.
//!
//! [`schema`] checks the structure, with the parts of OpenAPI that our definitions use. The function of each kind then
//! evaluates the definition's CEL rules and patterns on the parsed spec, so a new rule needs no code here.

mod admission;
mod exceptions;
mod expression;
mod rules;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::core::Selector;
use quorumail_crds::{
    MailCluster, MailClusterSpec, MailDirectory, MailDomain, MailDomainSpec, MailIncident, MailMigration,
    MailPolicy, Mailbox, MailboxSpec, MailingList, MailingListSpec, SupportDesk, SupportDeskSpec,
    extension::definition,
};
use quorumail_desk::{
    assessment::calendar_problems,
    incidents::is_name,
    syntax::{is_address, is_host_name},
};
use serde_json::Value;

pub use self::admission::{admit, field_schema, is_known_kind, secret};
pub(crate) use self::rules::problems;

// Generating a definition takes longer than checking an object against it.
pub(crate) static CLUSTER: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailCluster>);
pub(crate) static DOMAIN: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailDomain>);
pub(crate) static MAILBOX: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<Mailbox>);
pub(crate) static LIST: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailingList>);
pub(crate) static DESK: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<SupportDesk>);
pub(crate) static MIGRATION: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailMigration>);
pub(crate) static DIRECTORY: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailDirectory>);
pub(crate) static POLICY: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailPolicy>);
pub(crate) static INCIDENT: LazyLock<CustomResourceDefinition> = LazyLock::new(definition::<MailIncident>);

/// A mistake in a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// Its path, such as `spec.members[2].role`; empty for the whole object.
    pub field: String,
    /// A sentence that names the field.
    pub message: String,
    /// For an unknown field: the names that its parent allows.
    pub known_fields: Vec<String>,
}

impl Violation {
    fn new(field: &str, message: String) -> Self {
        Self { field: field.to_owned(), message, known_fields: Vec::new() }
    }

    /// `predicate` continues a sentence that starts with the field.
    fn of(field: &str, predicate: &str) -> Self {
        Self::new(field, format!("{field} {predicate}"))
    }

    fn unknown(field: &str, known_fields: Vec<String>) -> Self {
        Self { known_fields, ..Self::of(field, "is not a field of this kind") }
    }
}

fn messages(violations: Vec<Violation>) -> Vec<String> {
    violations.into_iter().map(|violation| violation.message).collect()
}

fn root_schema(crd: &CustomResourceDefinition) -> Option<&JSONSchemaProps> {
    crd.spec.versions.first()?.schema.as_ref()?.open_api_v3_schema.as_ref()
}

fn spec_schema(crd: &CustomResourceDefinition) -> Option<&JSONSchemaProps> {
    root_schema(crd)?.properties.as_ref()?.get("spec")
}

/// What is wrong with the `spec` of a resource, as sentences about its fields. Empty: nothing.
pub fn schema(crd: &CustomResourceDefinition, resource: &Value) -> Vec<String> {
    messages(structure(crd, resource))
}

fn structure(crd: &CustomResourceDefinition, resource: &Value) -> Vec<Violation> {
    let (mut problems, known) = (Vec::new(), ["apiVersion", "kind", "metadata", "spec", "status"]);
    if let Some(spec) = spec_schema(crd) {
        match resource.get("spec") {
            Some(value) => walk(&mut problems, "spec", value, spec),
            None => problems.push(Violation::of("spec", "is missing")),
        }
    }
    for field in resource.as_object().into_iter().flat_map(|object| object.keys()) {
        if !known.contains(&field.as_str()) {
            problems.push(Violation::unknown(field, known.map(str::to_owned).into()));
        }
    }
    problems
}

fn walk(problems: &mut Vec<Violation>, path: &str, value: &Value, schema: &JSONSchemaProps) {
    if value.is_null() && schema.nullable == Some(true) {
        return;
    }
    if let Some(expected) = wrong_type(value, schema) {
        problems.push(Violation::of(path, &format!("must be {expected}")));
        return;
    }
    if let Some(allowed) = &schema.enum_
        && !allowed.iter().any(|one| one.0 == *value)
    {
        let names: Vec<String> =
            allowed.iter().map(|one| one.0.as_str().unwrap_or_default().to_owned()).collect();
        problems.push(Violation::of(path, &format!("must be one of {}", names.join(", "))));
    }
    match value {
        Value::Object(fields) => object(problems, path, fields, schema),
        Value::Array(items) => {
            let longest = schema.max_items.and_then(|max| usize::try_from(max).ok());
            if longest.is_some_and(|max| items.len() > max) {
                problems.push(Violation::of(
                    path,
                    &format!("has more than {} items", longest.unwrap_or_default()),
                ));
            }
            if let Some(JSONSchemaPropsOrArray::Schema(item)) = &schema.items {
                for (i, value) in items.iter().enumerate() {
                    walk(problems, &format!("{path}[{i}]"), value, item);
                }
            }
        }
        Value::String(text) => {
            let len = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
            if schema.min_length.is_some_and(|min| len < min) {
                problems.push(Violation::of(path, "is too short"));
            }
            if let Some(max) = schema.max_length.filter(|max| len > *max) {
                problems.push(Violation::of(path, &format!("is longer than {max} characters")));
            }
        }
        Value::Number(number) => {
            let number = number.as_f64().unwrap_or_default();
            let below = schema.minimum.is_some_and(|min| number < min);
            if below || schema.maximum.is_some_and(|max| number > max) {
                problems.push(Violation::of(path, "is out of range"));
            }
        }
        Value::Null | Value::Bool(_) => {}
    }
}

fn object(
    problems: &mut Vec<Violation>,
    path: &str,
    fields: &serde_json::Map<String, Value>,
    schema: &JSONSchemaProps,
) {
    let known = schema.properties.as_ref();
    for (name, value) in fields {
        let path = format!("{path}.{name}");
        match (known.and_then(|known| known.get(name)), &schema.additional_properties) {
            (Some(field), _) => walk(problems, &path, value, field),
            (None, Some(JSONSchemaPropsOrBool::Schema(field))) => walk(problems, &path, value, field),
            (None, Some(JSONSchemaPropsOrBool::Bool(true))) => {}
            _ if schema.x_kubernetes_preserve_unknown_fields == Some(true) => {}
            _ => problems.push(Violation::unknown(
                &path,
                known.into_iter().flat_map(BTreeMap::keys).cloned().collect(),
            )),
        }
    }
    for name in schema.required.iter().flatten() {
        if !fields.contains_key(name) {
            problems.push(Violation::of(&format!("{path}.{name}"), "is missing"));
        }
    }
}

/// What the schema wants instead, when the value is of another type.
fn wrong_type(value: &Value, schema: &JSONSchemaProps) -> Option<&'static str> {
    match schema.type_.as_deref()? {
        "object" => (!value.is_object()).then_some("an object"),
        "array" => (!value.is_array()).then_some("a list"),
        "string" => (!value.is_string()).then_some("a string (in quotes, if it looks like a number)"),
        "boolean" => (!value.is_boolean()).then_some("true or false"),
        "integer" => (value.as_i64().is_none() && value.as_u64().is_none()).then_some("an integer"),
        "number" => (!value.is_number()).then_some("a number"),
        _ => None,
    }
}

/// What is wrong with the values of a MailCluster.
pub fn cluster(spec: &MailClusterSpec) -> Vec<String> {
    rules::problems(&CLUSTER, spec)
}

/// What is wrong with the values of a MailDomain.
pub fn domain(spec: &MailDomainSpec) -> Vec<String> {
    rules::problems(&DOMAIN, spec)
}

/// What is wrong with the values of a Mailbox.
pub fn mailbox(spec: &MailboxSpec) -> Vec<String> {
    [rules::problems(&MAILBOX, spec), mailbox_values(spec)].concat()
}

/// The problems of a Mailbox that the rules of its definition do not find.
pub fn mailbox_values(spec: &MailboxSpec) -> Vec<String> {
    let mut problems = Vec::new();
    let mut seen = BTreeSet::new();
    let repeated = spec.aliases.iter().filter(|alias| !seen.insert(*alias));
    problems.extend(repeated.map(|alias| format!("alias {alias:?} is a duplicate")));
    for (index, share) in spec.shares.iter().enumerate() {
        if let Some(Err(error)) = share.selector.clone().map(Selector::try_from) {
            problems.push(format!("spec.shares[{index}]: selector: {error}"));
        }
    }
    let forwarded = spec.forwarding.iter().flat_map(|forwarding| &forwarding.to);
    let international = forwarded.filter(|to| !to.is_ascii());
    problems.extend(international.map(|to| format!("forwarding.to {to:?} {}", advice(to, ADDRESS))));
    problems
}

/// What is wrong with the values of a MailingList.
pub fn list(spec: &MailingListSpec) -> Vec<String> {
    rules::problems(&LIST, spec)
}

/// What is wrong with the values of a SupportDesk.
pub(crate) fn desk(spec: &SupportDeskSpec) -> Vec<String> {
    [calendar_problems(spec), rules::problems(&DESK, spec)].concat()
}

/// What is wrong with the name and the values of a MailIncident.
pub(crate) fn incident(incident: &MailIncident) -> Vec<String> {
    let mut problems = rules::problems(&INCIDENT, &incident.spec);
    if !incident.metadata.name.as_deref().is_some_and(is_name) {
        problems
            .push("metadata.name must consist of lower-case letters, digits, hyphens and dots".to_owned());
    }
    problems
}

const ADDRESS: &str = "must be local-part@domain in lower case, as in alice@example.org";

/// How to correct an invalid domain or address: the A-label form (RFC 5890) of an international domain, else `rule`.
fn advice(value: &str, rule: &str) -> String {
    let (local, domain) = value.split_at(value.rfind('@').map_or(0, |at| at + 1));
    if !local.is_ascii() {
        return "must be ASCII before the @".to_owned();
    }
    match idna::domain_to_ascii(domain) {
        Ok(ascii) if !domain.is_ascii() && is_host_name(&ascii) => {
            format!("must be ASCII; write {}{ascii}", local.to_ascii_lowercase())
        }
        _ => rule.to_owned(),
    }
}
