//! Outlook's autodiscover: the XML request of [MS-OXDSCLI], and the JSON request that asks where to send it.
//!
//! Answers depend on the address's domain only, so they do not reveal which mailboxes exist.

use std::{collections::HashMap, sync::Arc};

use askama::Template;
use axum::{
    Json, Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use quick_xml::{Reader, escape::resolve_xml_entity, events::Event};
use quorumail_message::Address;
use serde_json::json;

use crate::discovery::{Public, host_of};

const PATH: &str = "/autodiscover/autodiscover.xml";
/// Requests have about 400 bytes.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// The schema that phones ask for if they want ActiveSync.
const ACTIVESYNC_SCHEMA: &str = "/mobilesync/";

pub(crate) fn routes() -> Router<Arc<Public>> {
    let mut router = Router::new()
        .route("/autodiscover/autodiscover.json", get(locate))
        .route("/autodiscover/autodiscover.json/v1.0/{address}", get(locate));
    // Exchange ignores case, and clients rely on it.
    for path in [PATH, "/Autodiscover/Autodiscover.xml", "/AutoDiscover/AutoDiscover.xml"] {
        router = router.route(path, get(redirect).post(settings));
    }
    router.layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
}

#[derive(Template)]
#[template(path = "devices/autodiscover.xml")]
struct Settings<'a> {
    host: &'a str,
    address: &'a Address,
}

#[derive(Template)]
#[template(path = "devices/autodiscover-error.xml")]
struct Failure {
    code: u16,
    message: &'static str,
}

const UNKNOWN_DOMAIN: Failure = Failure { code: 500, message: "This mail domain is not served here" };
const INVALID_REQUEST: Failure = Failure { code: 600, message: "Invalid Request" };
const NO_ACTIVESYNC: Failure = Failure { code: 601, message: "ActiveSync is not available; use IMAP" };

/// Errors have status 200 too.
fn xml(document: &impl Template) -> Response {
    match document.render() {
        Ok(text) => ([(header::CONTENT_TYPE, "text/xml; charset=utf-8")], text).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

fn url(public: &Public) -> String {
    format!("https://{}{PATH}", public.hostname())
}

/// Outlook asks `http://autodiscover.DOMAIN` for a redirect to a host with a valid certificate.
async fn redirect(State(public): State<Arc<Public>>, headers: HeaderMap) -> Response {
    if host_of(&headers) == public.hostname().as_str() {
        return xml(&INVALID_REQUEST);
    }
    (StatusCode::FOUND, [(header::LOCATION, url(&public))]).into_response()
}

async fn settings(State(public): State<Arc<Public>>, body: Bytes) -> Response {
    let request = std::str::from_utf8(&body).ok().and_then(Request::parse).unwrap_or_default();
    let Ok(address) = request.address.parse::<Address>() else { return xml(&INVALID_REQUEST) };
    if request.schema.contains(ACTIVESYNC_SCHEMA) {
        return xml(&NO_ACTIVESYNC);
    }
    match public.serves(address.domain()) {
        Some(true) => xml(&Settings { host: public.hostname().as_str(), address: &address }),
        Some(false) => xml(&UNKNOWN_DOMAIN),
        None => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

/// Autodiscover v2. It knows no protocol name for IMAP, so it can only point to the XML request.
async fn locate(State(public): State<Arc<Public>>, Query(query): Query<HashMap<String, String>>) -> Response {
    let protocol = query.iter().find(|(name, _)| name.eq_ignore_ascii_case("Protocol"));
    if protocol.is_some_and(|(_, protocol)| protocol.eq_ignore_ascii_case("AutodiscoverV1")) {
        return Json(json!({"Protocol": "AutodiscoverV1", "Url": url(&public)})).into_response();
    }
    let error = json!({"ErrorCode": "InvalidProtocol", "ErrorMessage": "The only supported protocol is 'AutodiscoverV1'"});
    (StatusCode::BAD_REQUEST, Json(error)).into_response()
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Request {
    address: String,
    schema: String,
}

impl Request {
    /// `None` if the XML is malformed, or uses entities of its own.
    fn parse(xml: &str) -> Option<Self> {
        let (mut reader, mut request, mut text) = (Reader::from_str(xml), Self::default(), String::new());
        loop {
            match reader.read_event().ok()? {
                Event::Start(_) => text.clear(),
                Event::Text(part) => text.push_str(&part),
                Event::CData(part) => text.push_str(&part),
                Event::GeneralRef(name) => match name.resolve_char_ref().ok()? {
                    Some(character) => text.push(character),
                    None => text.push_str(resolve_xml_entity(&name)?),
                },
                Event::End(tag) if tag.local_name().as_ref().eq_ignore_ascii_case("EMailAddress") => {
                    request.address = text.trim().to_owned();
                }
                Event::End(tag) if tag.local_name().as_ref() == "AcceptableResponseSchema" => {
                    request.schema = text.trim().to_owned();
                }
                Event::Eof => return Some(request),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_found_with_prefixes_and_references() {
        let xml = "<a:Autodiscover xmlns:a='x'><a:Request>\n<a:EmailAddress> r&amp;d&#64;example.org </a:EmailAddress>\
                   <a:AcceptableResponseSchema>s</a:AcceptableResponseSchema></a:Request></a:Autodiscover>";
        let expected = Request { address: "r&d@example.org".to_owned(), schema: "s".to_owned() };
        assert_eq!(Request::parse(xml), Some(expected));
        for malformed in
            ["<a><b></a>", "<!DOCTYPE a [<!ENTITY e 'x@example.org'>]><EMailAddress>&e;</EMailAddress>"]
        {
            assert_eq!(Request::parse(malformed), None, "{malformed}");
        }
    }
}
