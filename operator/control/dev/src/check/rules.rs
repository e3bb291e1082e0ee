//! Evaluates the CEL rules, patterns and list constraints of a CustomResourceDefinition, and words the violations.

use std::collections::HashSet;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    ADDRESS, Violation, advice, exceptions,
    expression::{evaluate, matches},
    messages, spec_schema,
};

/// Whose verdict is wanted.
#[derive(Clone, Copy)]
pub(super) enum Judge<'a> {
    /// That of `quorumail dev`, with its [`exceptions`].
    Dev,
    /// That of the API server, which also compares a value with the one that it replaces.
    ApiServer { old: Option<&'a Value> },
}

impl Judge<'_> {
    /// The judge of a field or, with `None`, of an item.
    fn below(self, field: Option<&str>) -> Self {
        match self {
            Self::Dev => self,
            Self::ApiServer { old } => Self::ApiServer { old: old.and_then(|old| old.get(field?)) },
        }
    }

    fn skips(self, rule: &str, message: &str) -> bool {
        match self {
            Self::Dev => exceptions::skips_rule(rule, message),
            Self::ApiServer { old } => old.is_none() && rule.contains("oldSelf"),
        }
    }

    /// As in the API server, an error counts as a violation. But some of the rules that `quorumail dev` skips need
    /// functions that only the API server has, and are left to it.
    fn holds(self, rule: &str, value: &Value) -> bool {
        match self {
            Self::Dev => evaluate(rule, value, None).unwrap_or(false),
            Self::ApiServer { old } => evaluate(rule, value, old).unwrap_or(true),
        }
    }
}

/// The violations in a parsed spec, which has its defaults.
pub(crate) fn problems(crd: &CustomResourceDefinition, spec: &impl Serialize) -> Vec<String> {
    match serde_json::to_value(spec) {
        Ok(spec) => messages(
            spec_schema(crd).map(|schema| walk("spec", &spec, schema, Judge::Dev)).unwrap_or_default(),
        ),
        Err(error) => vec![error.to_string()],
    }
}

pub(super) fn walk(path: &str, value: &Value, schema: &JSONSchemaProps, judge: Judge<'_>) -> Vec<Violation> {
    if value.is_null() || (matches!(judge, Judge::Dev) && exceptions::skips_field(path)) {
        return Vec::new();
    }
    let mut problems = Vec::new();
    match (value, &schema.properties, &schema.items) {
        (Value::Object(fields), Some(known), _) => {
            for (name, value) in fields {
                let Some(schema) = known.get(name) else { continue };
                problems.extend(walk(&format!("{path}.{name}"), value, schema, judge.below(Some(name))));
            }
        }
        (Value::Array(items), _, Some(JSONSchemaPropsOrArray::Schema(item_schema))) => {
            if let Some(min) = schema.min_items.filter(|min| (items.len() as i64) < *min) {
                problems.push(Violation::of(path, &format!("has too few items; it needs at least {min}")));
            }
            let mut keys = HashSet::new();
            for (index, item) in items.iter().enumerate() {
                // A string is identified by its value.
                let path = if item.is_string() { path.to_owned() } else { format!("{path}[{index}]") };
                problems.extend(walk(&path, item, item_schema, judge.below(None)));
                if let Some([key]) = schema.x_kubernetes_list_map_keys.as_deref()
                    && !keys.insert(&item[key])
                {
                    let text = format!("{} is used twice; keep one entry", item[key]);
                    problems.push(Violation::of(&format!("{path}.{key}"), &text));
                }
            }
        }
        _ => {}
    }
    // A rule that compares invalid parts would report the same mistake again.
    if problems.is_empty() { violations(path, value, schema, judge) } else { problems }
}

/// The violations of the pattern and the rules of `schema` itself. The path of a whole object is empty.
pub(super) fn violations(
    path: &str,
    value: &Value,
    schema: &JSONSchemaProps,
    judge: Judge<'_>,
) -> Vec<Violation> {
    let mut problems = Vec::new();
    let verdict = || exceptions::is_valid(path, value.as_str()?);
    if let Some((text, pattern)) = value.as_str().zip(schema.pattern.as_ref())
        && !verdict().unwrap_or_else(|| matches(text, pattern))
    {
        problems.push(Violation::new(path, sentence(path, value, &pattern_message(path, pattern))));
    }
    for validation in schema.x_kubernetes_validations.iter().flatten() {
        let (rule, message) = (&validation.rule, validation.message.as_ref().unwrap_or(&validation.rule));
        if judge.skips(rule, message) || verdict().unwrap_or_else(|| judge.holds(rule, value)) {
            continue;
        }
        if path.is_empty() {
            let field = validation.field_path.as_deref().unwrap_or_default().trim_start_matches('.');
            problems.push(Violation::new(field, message.clone()));
            continue;
        }
        // Name the items that break the rule on their own.
        let items = value.as_array().into_iter().flatten();
        let mut invalid: Vec<&Value> = items.filter(|item| !judge.holds(rule, &json!([item]))).collect();
        if invalid.is_empty() {
            invalid.push(value);
        }
        problems
            .extend(invalid.into_iter().map(|value| Violation::new(path, sentence(path, value, message))));
    }
    problems
}

/// A rule's message with the full path of the field and, for a string, its value.
fn sentence(path: &str, value: &Value, message: &str) -> String {
    let requirement = message.find("must ").map(|at| &message[at..]);
    // The zone of a block list may contain an access key.
    match (value.as_str().filter(|_| !path.ends_with(".zone")), requirement) {
        (Some(text), Some(rule)) if rule.contains("example.") && !rule.contains("://") => {
            format!("{path} {text:?} {}", advice(text, rule))
        }
        (Some(text), Some(rule)) => format!("{path} {text:?} {rule}"),
        _ if path.strip_prefix("spec.").is_some_and(|field| message.starts_with(field)) => {
            format!("spec.{message}")
        }
        _ if message.split(' ').next().is_some_and(|word| value.get(word).is_some()) => {
            format!("{path}.{message}")
        }
        _ => format!("{path}: {message}"),
    }
}

/// A pattern, unlike a rule, has no message in the definition.
fn pattern_message(path: &str, pattern: &str) -> String {
    let form = match path.rsplit('.').next().unwrap_or_default() {
        "allow" | "deny" => "an address or a domain in lower case, as in news@example.org or example.org",
        "requesters" => "an address or a domain as @example.org, in lower case",
        "domains" => "a domain name in lower case, such as example.org or *.example.org",
        "extensions" => "in lower case and without the leading dot, as in exe",
        "contentTypes" => "type/subtype or type/* in lower case, as in application/zip",
        "url" => "https://HOST or https://HOST:PORT",
        "folder" => "the name of a folder, as in Projects/2025",
        "rights" => "letters out of lrswipkxtea, and include l",
        "start" | "end" => "a time of day, as in 08:00",
        "name" if path.contains("milters") => "lower-case letters, digits and hyphens",
        "name" | "displayName" | "categories" => "a single line of text",
        _ if pattern.contains('@') => return ADDRESS.to_owned(),
        _ => return format!("must match {pattern}"),
    };
    format!("must be {form}")
}
