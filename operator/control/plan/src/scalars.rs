//! Finds the scalars that reach the API server with another type than their field needs, which the parsed documents no
//! longer show. kubectl and Helm read YAML 1.1; kustomize reads its numbers, but not its booleans.

use std::{collections::HashMap, sync::Arc};

use granit_parser::{Event, ScalarStyle};
use quorumail_crds::condition::reason;
use quorumail_dev::check;

use crate::{Files, lines, report::Finding, resource::SECRET};

#[rustfmt::skip]
const YAML_1_1_BOOLEANS: [&str; 16] =
    ["y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "n", "N", "no", "No", "NO", "off", "Off", "OFF"];

/// How an ambiguous scalar is sent to the API server.
#[derive(Clone, Copy)]
enum Reading {
    Null,
    Boolean,
    Number,
    /// A string such as `yes`.
    BooleanWord,
}

impl Reading {
    fn of(text: &str, is_plain: bool, is_kustomized: bool) -> Option<Self> {
        if YAML_1_1_BOOLEANS.iter().any(|word| word.eq_ignore_ascii_case(text)) {
            let is_boolean = is_plain && !is_kustomized && YAML_1_1_BOOLEANS.contains(&text);
            return Some(if is_boolean { Self::Boolean } else { Self::BooleanWord });
        }
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        let is_padded =
            digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|c| c.is_ascii_digit());
        let is_grouped = digits.starts_with(|c: char| c.is_ascii_digit())
            && digits.contains('_')
            && digits.replace('_', "").parse::<f64>().is_ok();
        match text {
            "" | "~" | "null" | "Null" | "NULL" if is_plain => Some(Self::Null),
            _ => (is_plain && (is_padded || is_grouped)).then_some(Self::Number),
        }
    }

    /// Continues a sentence that starts with the field. It does not quote the value, which may be a password.
    fn problem(self, kind: &str, field: &str) -> Option<&'static str> {
        let schema = check::field_schema(kind, field).filter(|_| field.starts_with("spec."));
        let needs = |name: &str| schema.is_some_and(|schema| schema.type_.as_deref() == Some(name));
        let is_secret = kind == SECRET && ["data.", "stringData."].iter().any(|map| field.starts_with(map));
        let is_metadata = ["name", "labels.", "annotations."]
            .iter()
            .any(|start| field.strip_prefix("metadata.").is_some_and(|rest| rest.starts_with(start)));
        let needs_string = needs("string") || is_secret || is_metadata;
        // A null item of a list stays in the document, and the schema check reports it.
        let needs_value = !field.ends_with(']')
            && schema.is_some_and(|schema| schema.nullable != Some(true) && schema.default.is_none());
        match self {
            Self::Boolean if needs_string => Some("is a boolean to kubectl and Helm; put it in quotes"),
            Self::Number if needs_string => {
                Some("is a number to kubectl, Helm and kustomize; put it in quotes")
            }
            Self::BooleanWord if needs("boolean") => Some("must be true or false"),
            Self::Null if needs_value => {
                Some("has no value, which a server-side apply such as Flux's refuses; set it or remove it")
            }
            _ => None,
        }
    }
}

pub(crate) fn findings(files: &Files) -> Vec<Finding> {
    let mut sources = HashMap::new();
    for object in files.objects.iter().chain(&files.context) {
        let Some(place) = &object.place else { continue };
        let (_, objects) =
            sources.entry(Arc::as_ptr(&place.file)).or_insert_with(|| (&place.file, HashMap::new()));
        objects.insert((place.document, place.path.as_str()), object);
    }
    let mut findings = Vec::new();
    for (file, objects) in sources.values() {
        lines::visit(&file.text, |node| {
            let Event::Scalar { value: text, style, tag: None, .. } = node.event else { return };
            let reading = Reading::of(text, matches!(style, ScalarStyle::Plain { .. }), file.is_kustomized);
            let Some(reading) = reading.filter(|_| !node.is_key) else { return };
            let owner =
                lines::lineage(node.path).find_map(|path| Some((path, objects.get(&(node.document, path))?)));
            let Some((path, object)) = owner else { return };
            let field = node.path[path.len()..].trim_start_matches('.');
            if let Some(problem) = reading.problem(&object.id.kind, &field.replace(".<<", "")) {
                let finding = Finding::error(reason::INVALID_SPEC, format!("{field} {problem}"));
                findings.push(finding.about(&object.id).at(object.place.as_ref(), field));
            }
        });
    }
    findings
}
