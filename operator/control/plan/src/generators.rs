//! Builds the Secret of a kustomization's `secretGenerator`, so that its keys can be checked.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};

use crate::resource::{SECRET, text};

/// Marks a Secret to whose name kustomize appends a hash of its content.
pub(crate) const NEEDS_HASH: &str = "needsHashSuffix";

pub(crate) fn secret(
    generator: &Value,
    common_options: &Value,
    read: impl Fn(&str) -> Result<Vec<u8>, String>,
) -> Result<Value, String> {
    let listed = |field: &str| generator[field].as_array().into_iter().flatten().map(text);
    let mut data = Map::new();
    let mut add = |key: &str, value: &[u8]| drop(data.insert(key.to_owned(), STANDARD.encode(value).into()));
    for name in listed("envs").chain(generator["env"].as_str()) {
        let content =
            String::from_utf8(read(name)?).map_err(|_| format!("{name}: save the file as UTF-8"))?;
        let lines = content.trim_start_matches('\u{feff}').lines().map(str::trim_start);
        // A line without `=` may be a part of a password, and must not be reported as a key.
        for (key, value) in
            lines.filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='))
        {
            add(key, value.as_bytes());
        }
    }
    for (key, value) in listed("literals").filter_map(|literal| literal.split_once('=')) {
        let unquoted =
            ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        add(key, unquoted.unwrap_or(value).as_bytes());
    }
    for entry in listed("files") {
        let (key, name) = entry.split_once('=').unwrap_or((entry.rsplit('/').next().unwrap_or(entry), entry));
        add(key, &read(name)?);
    }
    let keeps_name =
        [common_options, &generator["options"]].iter().any(|all| all["disableNameSuffixHash"] == true);
    let metadata = json!({"name": generator["name"], "namespace": generator["namespace"]});
    Ok(
        json!({"apiVersion": "v1", "kind": SECRET, "metadata": metadata, "data": data, NEEDS_HASH: !keeps_name}),
    )
}
