//! Reads the XML of requests within bounds, and writes that of responses.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use quick_xml::events::Event;
use roxmltree::{Document, Node, ParsingOptions};

use crate::Failure;

/// The prefixes of responses, by which this crate also names elements.
const NAMESPACES: [(&str, &str); 5] = [
    ("d", "DAV:"),
    ("c", "urn:ietf:params:xml:ns:caldav"),
    ("r", "urn:ietf:params:xml:ns:carddav"),
    ("s", "http://calendarserver.org/ns/"),
    ("a", "http://apple.com/ns/ical/"),
];
const MAX_DEPTH: usize = 32;
const MAX_ATTRIBUTES: usize = 32;
const MAX_NODES: u32 = 200_000;
/// Properties of one request, and the bytes of a name with its namespace. Each is repeated for every item.
const MAX_PROPERTIES: usize = 128;
const MAX_NAME_BYTES: usize = 200;

/// Refuses a DTD, and so all entities. `None` for an empty body.
pub(crate) fn parse(body: &[u8]) -> Result<Option<Document<'_>>, Failure> {
    let invalid =
        |reason: &dyn std::fmt::Display| Failure::bad_request(format!("the XML is invalid: {reason:.200}"));
    let text = str::from_utf8(body).map_err(|error| invalid(&error))?.trim_start_matches('\u{feff}').trim();
    if text.is_empty() {
        return Ok(None);
    }
    // The tree is built recursively, so its depth is checked before.
    let (mut reader, mut depth) = (quick_xml::Reader::from_str(text), 0usize);
    loop {
        match reader.read_event().map_err(|error| invalid(&error))? {
            Event::Start(tag) | Event::Empty(tag)
                if depth == MAX_DEPTH || tag.attributes().nth(MAX_ATTRIBUTES).is_some() =>
            {
                return Err(invalid(&"it is nested too deeply, or has too many attributes"));
            }
            Event::Start(_) => depth += 1,
            Event::End(_) => depth = depth.saturating_sub(1),
            Event::DocType(_) => return Err(invalid(&"a DTD is not allowed")),
            Event::Eof => break,
            _ => {}
        }
    }
    let options = ParsingOptions { nodes_limit: MAX_NODES, ..ParsingOptions::default() };
    Document::parse_with_options(text, options).map(Some).map_err(|error| invalid(&error))
}

/// `PREFIX:NAME` in a known namespace, and `NAMESPACE NAME` in any other.
pub(crate) fn name(node: Node<'_, '_>) -> String {
    let (namespace, local) = (node.tag_name().namespace().unwrap_or_default(), node.tag_name().name());
    match NAMESPACES.iter().find(|(_, known)| *known == namespace) {
        Some((prefix, _)) => format!("{prefix}:{local}"),
        None => format!("{namespace} {local}"),
    }
}

/// The children with this name, in any namespace. CalDAV and CardDAV use the same names.
pub(crate) fn children<'a, 'i>(
    node: Node<'a, 'i>,
    local: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children().filter(move |child| child.tag_name().name() == local)
}

pub(crate) fn child<'a, 'i>(node: Node<'a, 'i>, local: &'static str) -> Option<Node<'a, 'i>> {
    children(node, local).next()
}

/// All text within an element.
pub(crate) fn text(node: Node<'_, '_>) -> String {
    node.descendants().filter(Node::is_text).filter_map(|text| text.text()).collect()
}

/// The elements within the `prop` children of these nodes.
pub(crate) fn properties<'a, 'i: 'a>(
    parents: impl IntoIterator<Item = Node<'a, 'i>>,
) -> Result<Vec<Node<'a, 'i>>, Failure> {
    let lists = parents.into_iter().flat_map(|parent| children(parent, "prop"));
    let all: Vec<_> =
        lists.flat_map(|list| list.children()).filter(Node::is_element).take(MAX_PROPERTIES + 1).collect();
    if all.len() > MAX_PROPERTIES || all.iter().any(|property| name(*property).len() > MAX_NAME_BYTES) {
        return Err(Failure::bad_request(format!(
            "a request names at most {MAX_PROPERTIES} properties, with short names"
        )));
    }
    Ok(all)
}

/// A parser would drop a literal CR, and the content would no longer match its ETag.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len() + text.len() / 8);
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '\r' => escaped.push_str("&#13;"),
            '\0'..='\x08' | '\x0b'..='\x1f' | '\u{fffe}' | '\u{ffff}' => {}
            _ => escaped.push(character),
        }
    }
    escaped
}

/// An element with a [`name`] and XML as its content.
pub(crate) fn element(name: &str, content: &str) -> String {
    match name.rsplit_once(' ') {
        Some((namespace, local)) => {
            format!("<{local} xmlns=\"{}\">{content}</{local}>", escape(namespace).replace('"', "&quot;"))
        }
        None if content.is_empty() => format!("<{name}/>"),
        None => format!("<{name}>{content}</{name}>"),
    }
}

pub(crate) fn href(href: &str) -> String {
    element("d:href", &escape(href))
}

/// The XML declaration and the start tag of the root.
pub(crate) fn start(root: &str) -> String {
    let namespaces: String =
        NAMESPACES.iter().map(|(prefix, name)| format!(" xmlns:{prefix}=\"{name}\"")).collect();
    format!("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<{root}{namespaces}>")
}

pub(crate) fn document(root: &str, content: &str) -> String {
    format!("{}{content}</{root}>", start(root))
}

fn status(status: StatusCode) -> String {
    element("d:status", &format!("HTTP/1.1 {status}"))
}

/// Properties with one status; empty without any.
pub(crate) fn propstat(properties: &str, code: StatusCode) -> String {
    if properties.is_empty() {
        String::new()
    } else {
        element("d:propstat", &(element("d:prop", properties) + &status(code)))
    }
}

/// A resource of a multistatus with its [`propstat`]s.
pub(crate) fn resource(path: &str, propstats: &str) -> String {
    if propstats.is_empty() {
        resource_status(path, StatusCode::OK)
    } else {
        element("d:response", &(href(path) + propstats))
    }
}

pub(crate) fn resource_status(path: &str, code: StatusCode) -> String {
    element("d:response", &(href(path) + &status(code)))
}

pub(crate) fn response(status: StatusCode, body: impl Into<Body>) -> Response {
    (status, [(header::CONTENT_TYPE, "application/xml; charset=utf-8")], body.into()).into_response()
}

pub(crate) fn multistatus(resources: &str) -> Response {
    response(StatusCode::MULTI_STATUS, document("d:multistatus", resources))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_and_deep_nesting_are_refused() {
        let deep = "<a><!-- </a> -->".repeat(100_000);
        for body in ["<!DOCTYPE a [<!ENTITY b \"c\">]><a>&b;</a>", "<a>&b;</a>", "<a>", &deep] {
            assert!(parse(body.as_bytes()).is_err(), "{body:.40}");
        }
    }

    #[test]
    fn any_name_and_text_are_read_back() {
        let text = "a\r\n<b>&amp;]]>";
        for wanted in ["d:displayname", "urn:\"x\" y", " z"] {
            let written = document("d:prop", &element(wanted, &escape(text)));
            let parsed = parse(written.as_bytes()).unwrap().unwrap();
            let node = parsed.root_element().first_element_child().unwrap();
            assert_eq!((name(node), super::text(node)), (wanted.to_owned(), text.to_owned()));
        }
    }
}
