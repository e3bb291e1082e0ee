//! Conversions that kubectl and the API server apply to an object before they validate it.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use serde_json::Value;

/// Drops the status, which only the operator writes, and reads `yes` as a boolean (YAML 1.1) and `3.0` as an integer.
pub(crate) fn resource(crd: &CustomResourceDefinition, resource: &mut Value) {
    if let Some(fields) = resource.as_object_mut() {
        fields.remove("status");
    }
    let schema = crd.spec.versions.first().and_then(|version| version.schema.as_ref());
    if let Some(schema) = schema.and_then(|schema| schema.open_api_v3_schema.as_ref()) {
        scalars(resource, schema);
    }
}

fn scalars(value: &mut Value, schema: &JSONSchemaProps) {
    match value {
        Value::String(text) if schema.type_.as_deref() == Some("boolean") => {
            match text.to_ascii_lowercase().as_str() {
                "y" | "yes" | "on" => *value = true.into(),
                "n" | "no" | "off" => *value = false.into(),
                _ => {}
            }
        }
        Value::Number(number) if schema.type_.as_deref() == Some("integer") => {
            if let Some(Ok(whole)) = number.to_string().strip_suffix(".0").map(str::parse::<i64>) {
                *value = whole.into();
            }
        }
        Value::Object(fields) => {
            for (name, schema) in schema.properties.iter().flatten() {
                if let Some(value) = fields.get_mut(name) {
                    scalars(value, schema);
                }
            }
        }
        Value::Array(items) => {
            if let Some(JSONSchemaPropsOrArray::Schema(schema)) = &schema.items {
                items.iter_mut().for_each(|item| scalars(item, schema));
            }
        }
        _ => {}
    }
}

/// Joins base64 that is wrapped over lines. Returns the invalid values of a Secret by key, without quoting them.
pub(crate) fn secret(secret: &mut Value) -> Vec<String> {
    let mut problems = Vec::new();
    for field in ["data", "stringData"] {
        let Some(values) = secret.get_mut(field) else { continue };
        let Some(values) = values.as_object_mut() else {
            problems.push(format!("{field} must be an object, as in {field}: {{key: value}}"));
            continue;
        };
        for (key, value) in values {
            match value {
                Value::String(text) if field == "data" => {
                    text.retain(|c| !c.is_ascii_whitespace());
                    if STANDARD.decode(&text).is_err() {
                        problems.push(format!("data.{key} must be base64; put plain text under stringData"));
                    }
                }
                Value::String(_) => {}
                _ => problems.push(format!("{field}.{key} must be a string; put it in quotes")),
            }
        }
    }
    problems
}
