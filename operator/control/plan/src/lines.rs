//! Walks the nodes of a file with their paths and lines, to find the line of each finding.

use std::{collections::HashMap, sync::Arc};

use granit_parser::{Event, Parser};
use serde::de::IgnoredAny;

use crate::report::Finding;

/// By document and path: the line of each wanted node, once it is known.
type Wanted = HashMap<usize, HashMap<String, Option<usize>>>;

/// Sets the lines. A field that the file lacks gets that of its nearest parent.
pub(crate) fn resolve(findings: &mut [Finding]) {
    let mut files = HashMap::new();
    for place in findings.iter().filter_map(|finding| finding.place.as_ref()) {
        let (_, wanted) =
            files.entry(Arc::as_ptr(&place.file)).or_insert_with(|| (Arc::clone(&place.file), Wanted::new()));
        wanted
            .entry(place.document)
            .or_default()
            .extend(lineage(&place.path).map(|path| (path.to_owned(), None)));
    }
    for (file, wanted) in files.values_mut() {
        visit(&file.text, |node| {
            if let Some(line) = wanted.get_mut(&node.document).and_then(|lines| lines.get_mut(node.path)) {
                line.get_or_insert(node.line);
            }
        });
    }
    for finding in findings {
        let Some(place) = finding.place.take() else { continue };
        let lines = &files[&Arc::as_ptr(&place.file)].1[&place.document];
        finding.line = lineage(&place.path).find_map(|path| lines[path]);
    }
}

/// A node of a file. A key has the path of its value.
pub(crate) struct Node<'a> {
    pub(crate) document: usize,
    pub(crate) path: &'a str,
    line: usize,
    pub(crate) is_key: bool,
    pub(crate) event: &'a Event<'a>,
}

pub(crate) fn visit(text: &str, mut visitor: impl FnMut(Node<'_>)) {
    let (mut document, mut lines_before) = (0, 0);
    for part in json_documents(text).unwrap_or_else(|| vec![text]) {
        scan(part, &mut document, lines_before, &mut visitor);
        lines_before += part.matches('\n').count();
    }
}

/// A path and its parents.
pub(crate) fn lineage(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| {
        (!path.is_empty()).then(|| &path[..path.rfind(['.', '[']).unwrap_or(0)])
    })
}

/// Splits a stream of JSON values, which as a whole is not YAML.
fn json_documents(text: &str) -> Option<Vec<&str>> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut parts, mut start) = (Vec::new(), 0);
    while let Some(value) = stream.next() {
        value.ok()?;
        parts.push(&text[start..stream.byte_offset()]);
        start = stream.byte_offset();
    }
    Some(parts)
}

/// An open mapping or sequence.
struct Collection {
    is_mapping: bool,
    /// Its nodes so far. Those of a mapping alternate between key and value.
    nodes: usize,
    path_length: usize,
}

fn scan(text: &str, document: &mut usize, lines_before: usize, visitor: &mut impl FnMut(Node<'_>)) {
    let (mut open, mut path) = (Vec::<Collection>::new(), String::new());
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        match event {
            Event::Scalar { .. }
            | Event::Alias { .. }
            | Event::MappingStart { .. }
            | Event::SequenceStart { .. } => {}
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => {
                open.pop();
                continue;
            }
            Event::DocumentEnd { .. } => {
                *document += 1;
                path.clear();
                continue;
            }
            _ => continue,
        }
        let is_key = open.last().is_some_and(|parent| parent.is_mapping && parent.nodes % 2 == 0);
        if let Some(parent) = open.last_mut() {
            if !parent.is_mapping {
                path.truncate(parent.path_length);
                path.push_str(&format!("[{}]", parent.nodes));
            } else if is_key {
                path.truncate(parent.path_length);
                let key = if let Event::Scalar { value: key, .. } = &event { key } else { "?" };
                path.extend([if parent.path_length == 0 { "" } else { "." }, key]);
            }
            parent.nodes += 1;
        }
        let line = lines_before + span.start.line();
        visitor(Node { document: *document, path: &path, line, is_key, event: &event });
        let is_mapping = matches!(event, Event::MappingStart { .. });
        if is_mapping || matches!(event, Event::SequenceStart { .. }) {
            open.push(Collection { is_mapping, nodes: 0, path_length: path.len() });
        }
    }
}
