//! Resolves references to the results of earlier calls (RFC 8620 3.7).

use serde::Deserialize;
use serde_json::Value;

use crate::{args::Object, error::MethodError, patch::unescape};

/// Approximate bytes of memory that a parsed JSON value takes besides its text.
pub(crate) const VALUE_BYTES: usize = 64;
/// The same for an object, whose members are allocated eleven at a time.
pub(crate) const OBJECT_BYTES: usize = 640;
/// Memory that the references of one request may copy. Chained calls of `Core/echo` would double it with each call.
const MAX_COPIED_BYTES: usize = 8 << 20;
/// Tokens of a path.
const MAX_PATH_TOKENS: usize = 32;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reference {
    result_of: String,
    name: String,
    path: String,
}

/// The responses that later calls of a request refer to.
pub(crate) struct Results {
    /// Call id, response name and arguments.
    responses: Vec<(String, &'static str, Value)>,
    bytes_left: usize,
}

/// The call ids that these arguments refer to.
pub(crate) fn referenced_calls(arguments: &Object) -> impl Iterator<Item = &str> {
    arguments
        .iter()
        .filter(|(name, _)| name.starts_with('#'))
        .filter_map(|(_, value)| value["resultOf"].as_str())
}

impl Results {
    pub(crate) fn new() -> Self {
        Self { responses: Vec::new(), bytes_left: MAX_COPIED_BYTES }
    }

    pub(crate) fn keep(&mut self, call_id: &str, name: &'static str, arguments: Value) {
        self.responses.push((call_id.to_owned(), name, arguments));
    }

    /// Replaces each argument `#name` by `name` with the value that it refers to.
    pub(crate) fn resolve(&mut self, mut arguments: Object) -> Result<Object, MethodError> {
        let names: Vec<String> = arguments.keys().filter(|name| name.starts_with('#')).cloned().collect();
        for marked in names {
            let name = &marked[1..];
            if arguments.contains_key(name) {
                return Err(MethodError::invalid_arguments(format!(
                    "{name:?} is given as a value and a reference"
                )));
            }
            let reference =
                serde_json::from_value::<Reference>(arguments.remove(&marked).unwrap_or_default());
            let value = self.lookup(&reference.map_err(|error| invalid(&error.to_string()))?)?;
            arguments.insert(name.to_owned(), value);
        }
        Ok(arguments)
    }

    fn lookup(&mut self, reference: &Reference) -> Result<Value, MethodError> {
        let found = self.responses.iter().find(|(id, ..)| *id == reference.result_of);
        let (_, name, arguments) = found.ok_or_else(|| invalid("no earlier call has this id"))?;
        if *name != reference.name {
            return Err(invalid(&format!("the response of that call is {name}")));
        }
        let mut tokens = reference.path.split('/');
        if tokens.next() != Some("") || tokens.clone().count() > MAX_PATH_TOKENS {
            return Err(invalid("the path is not a JSON pointer"));
        }
        evaluate(arguments, &tokens.map(unescape).collect::<Vec<_>>(), &mut self.bytes_left)
    }
}

fn invalid(description: &str) -> MethodError {
    MethodError::new("invalidResultReference").describe(description)
}

fn evaluate(value: &Value, path: &[String], bytes_left: &mut usize) -> Result<Value, MethodError> {
    let cost = if path.is_empty() { memory_of(value) } else { VALUE_BYTES };
    let Some(left) = bytes_left.checked_sub(cost) else {
        *bytes_left = 0;
        return Err(MethodError::too_large("the references of this request copy too much"));
    };
    *bytes_left = left;
    let Some((token, rest)) = path.split_first() else { return Ok(value.clone()) };
    let next = match value {
        Value::Array(items) if token == "*" => {
            let mut all = Vec::new();
            for item in items {
                match evaluate(item, rest, bytes_left)? {
                    Value::Array(inner) => all.extend(inner),
                    single => all.push(single),
                }
            }
            return Ok(Value::Array(all));
        }
        Value::Array(items) => token.parse().ok().and_then(|index: usize| items.get(index)),
        Value::Object(members) => members.get(token),
        _ => None,
    };
    evaluate(next.ok_or_else(|| invalid("the response has nothing at this path"))?, rest, bytes_left)
}

/// The depth is bounded by that of the JSON parser, and one level for each call.
pub(crate) fn memory_of(value: &Value) -> usize {
    match value {
        Value::String(text) => VALUE_BYTES + text.len(),
        Value::Array(items) => VALUE_BYTES + items.iter().map(memory_of).sum::<usize>(),
        Value::Object(members) => {
            OBJECT_BYTES + members.iter().map(|(name, value)| name.len() + memory_of(value)).sum::<usize>()
        }
        _ => VALUE_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn resolve(arguments: Value) -> Result<Value, MethodError> {
        let mut results = Results::new();
        let list = json!([{"id": "a", "ids": ["1", "2"]}, {"id": "b", "ids": ["3"]}]);
        results.keep("c", "Thread/get", json!({"list": list, "a/b": 7, "large": "x".repeat(5 << 20)}));
        results.resolve(arguments.as_object().unwrap().clone()).map(Value::Object)
    }

    fn to(path: &str) -> Value {
        json!({"resultOf": "c", "name": "Thread/get", "path": path})
    }

    #[test]
    fn a_star_maps_over_an_array_and_flattens() {
        let arguments = json!({"#a": to("/list/*/ids"), "#b": to("/list/1/id"), "#c": to("/a~1b"), "d": 1});
        assert_eq!(resolve(arguments).unwrap(), json!({"a": ["1", "2", "3"], "b": "b", "c": 7, "d": 1}));
    }

    #[test]
    fn references_that_lead_nowhere_are_invalid() {
        let other_name = json!({"resultOf": "c", "name": "Email/get", "path": "/list"});
        let other_call = json!({"resultOf": "x", "name": "Thread/get", "path": "/list"});
        for reference in [to("list"), to("/list/2"), to("/list/*/x"), other_name, other_call, json!(1)] {
            assert_eq!(resolve(json!({"#a": reference})).unwrap_err().kind, "invalidResultReference");
        }
        assert_eq!(resolve(json!({"a": 1, "#a": to("/list")})).unwrap_err().kind, "invalidArguments");
    }

    #[test]
    fn references_cannot_multiply_a_large_result() {
        assert!(resolve(json!({"#a": to("/large")})).is_ok());
        assert_eq!(resolve(json!({"#a": to("/large"), "#b": to("")})).unwrap_err().kind, "requestTooLarge");
    }
}
