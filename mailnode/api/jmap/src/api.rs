//! The API resource: reads a request, runs its method calls in order, and returns their responses (RFC 8620 3).

use std::{
    collections::{BTreeMap, HashSet},
    io::Write as _,
    sync::Arc,
    time::Instant,
};

use axum::{
    body::Body,
    extract::State,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use quorumail_access::read_scope;
use quorumail_memory::{ALLOWANCE, Budget, Exhausted, Reservation};
use quorumail_session::User;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    Jmap,
    args::{Args, MethodResult, Object},
    call::Call,
    error::{MethodError, Problem},
    http::{self, Authenticated},
    limits::{MAX_CALLS_IN_REQUEST, MAX_CONCURRENT_REQUESTS},
    methods::{self, CAPABILITIES, Method},
    reference::{self, OBJECT_BYTES, Results, VALUE_BYTES},
    session,
};

/// Memory that the structure of a parsed request may take: about 13,000 objects or 130,000 other values.
const MAX_STRUCTURE_BYTES: usize = 8 << 20;
/// A request or response up to this size is served even if the memory budget is exhausted, so that a few slow clients
/// with large responses cannot stop webmail for everybody.
const ALWAYS_SERVED_BYTES: usize = 256 << 10;
/// A larger request is parsed on a blocking thread.
const INLINE_PARSE_BYTES: usize = 64 << 10;
/// A smaller response fits the first round trip as it is.
const MIN_COMPRESSED_BYTES: usize = 8 << 10;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    using: Vec<String>,
    method_calls: Vec<(String, Object, String)>,
    created_ids: Option<BTreeMap<String, String>>,
    /// Our extension; see `docs/reference/jmap.md`.
    #[serde(default)]
    provisional: Value,
}

pub(crate) async fn post(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let slot = jmap.open.api.take(user.account.id).ok_or_else(|| {
        jmap.refuse(StatusCode::TOO_MANY_REQUESTS, "maxConcurrentRequests", MAX_CONCURRENT_REQUESTS)
    })?;
    let (request, reservation) = read(&jmap, &headers, body).await?;
    let (node, gzip) = (Arc::clone(&jmap), accepts_gzip(&headers));
    // A task of its own: the handler is dropped when the client disconnects, and a change may take several commands.
    let task = jmap.tasks.spawn(async move {
        let _request = (slot, reservation);
        read_scope::run(run(&node, &user, request)).await?.into_response(gzip).await
    });
    task.await.map_err(|_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error"))?
}

async fn read(jmap: &Jmap, headers: &HeaderMap, body: Body) -> Result<(Request, Reservation), Problem> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    if content_type.map(http::essence).as_deref() != Some("application/json") {
        return Err(Problem::request("notJSON", "the content type must be application/json"));
    }
    let maximum = jmap.max_size_request();
    let too_large = || jmap.refuse(StatusCode::BAD_REQUEST, "maxSizeRequest", maximum);
    let incoming = http::receive(jmap.memory(), headers, body, maximum).await?.ok_or_else(too_large)?;
    // This reservation was waited for, so it must be released before a method waits for another.
    let (text, _received) = incoming.finish(1).await?;
    let structure = structure_bytes(&text);
    if structure > MAX_STRUCTURE_BYTES {
        return Err(too_large().describe("the request has too many JSON values"));
    }
    let cost = text.len() + structure;
    let reservation = reserve(jmap.memory(), cost, cost)?;
    let request = if text.len() <= INLINE_PARSE_BYTES {
        parse(&text)?
    } else {
        tokio::task::spawn_blocking(move || parse(&text)).await.map_err(|_| Problem::unavailable())??
    };
    if request.method_calls.len() > MAX_CALLS_IN_REQUEST {
        return Err(jmap.refuse(StatusCode::BAD_REQUEST, "maxCallsInRequest", MAX_CALLS_IN_REQUEST));
    }
    Ok((request, reservation))
}

/// Reserves `bytes` of a request or response that has `total` bytes. Never waits.
fn reserve(memory: &Budget, bytes: usize, total: usize) -> Result<Reservation, Exhausted> {
    memory
        .try_send(bytes)
        .or_else(|error| if total <= ALWAYS_SERVED_BYTES { Ok(Reservation::default()) } else { Err(error) })
}

/// The memory that a JSON text takes when parsed, besides its strings. It can be a hundred times the text.
fn structure_bytes(text: &[u8]) -> usize {
    let (mut bytes, mut in_string, mut escaped) = (0, false, false);
    for byte in text {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => in_string = !in_string,
            b'{' if !in_string => bytes += OBJECT_BYTES,
            b'[' | b',' if !in_string => bytes += VALUE_BYTES,
            _ => {}
        }
    }
    bytes
}

fn parse(text: &[u8]) -> Result<Request, Problem> {
    let value: Value =
        serde_json::from_slice(text).map_err(|error| Problem::request("notJSON", error.to_string()))?;
    if !value.is_object() {
        return Err(Problem::request("notRequest", "a request is a JSON object"));
    }
    let request: Request =
        serde_json::from_value(value).map_err(|error| Problem::request("notRequest", error.to_string()))?;
    match request.using.iter().find(|name| !CAPABILITIES.contains(&name.as_str())) {
        Some(name) => Err(Problem::request("unknownCapability", format!("{name:.200} is not supported"))),
        None => Ok(request),
    }
}

async fn run(jmap: &Arc<Jmap>, user: &User, request: Request) -> Result<Output, Problem> {
    let Request { using, method_calls, created_ids, provisional } = request;
    let returns_ids = created_ids.is_some();
    let mut call = Call {
        jmap,
        user,
        mailbox: jmap.open_mailbox(user).await?,
        created_ids: created_ids.unwrap_or_default(),
        implicit: Vec::new(),
        response_bytes_left: jmap.max_size_response(),
        provisional: provisional == true && using.iter().any(|used| used == methods::WEBMAIL),
    };
    let referenced: HashSet<String> = method_calls
        .iter()
        .flat_map(|(_, arguments, _)| reference::referenced_calls(arguments))
        .map(str::to_owned)
        .collect();
    let (mut results, mut output) = (Results::new(), Output::new());
    for (name, arguments, id) in method_calls {
        let started = Instant::now();
        let method = methods::find(&name).filter(|method| using.iter().any(|used| used == method.capability));
        let result = invoke(&mut call, method, results.resolve(arguments)).await;
        let name = method.map_or("unknown", |method| method.name);
        let result = output.push(&mut call, name, result, &id, method.is_some_and(Method::writes));
        jmap.metrics.call(name, result.as_ref().map_or_else(|error| error.kind, |_| "ok"), started.elapsed());
        for (name, implicit) in std::mem::take(&mut call.implicit) {
            drop(output.push(&mut call, name, implicit, &id, true));
        }
        if referenced.contains(&id) {
            match result {
                Ok(arguments) => results.keep(&id, name, arguments),
                Err(error) => results.keep(&id, "error", json!(error)),
            }
        }
        tokio::task::yield_now().await;
    }
    let state = session::state(user, &call.mailbox.sharing_owners().unwrap_or_default());
    output.finish(&state, returns_ids.then_some(&call.created_ids));
    Ok(output)
}

async fn invoke(
    call: &mut Call<'_>,
    method: Option<&Method>,
    arguments: Result<Object, MethodError>,
) -> MethodResult {
    let method = method.ok_or(MethodError::new("unknownMethod"))?;
    let result = (method.run)(call, Args(arguments?)).await?;
    if method.writes() {
        for (creation_id, object) in result["created"].as_object().into_iter().flatten() {
            if let Some(id) = object["id"].as_str() {
                call.created(creation_id, id);
            }
        }
    }
    Ok(result)
}

/// The text of a Response object, and the memory that is reserved for it.
struct Output {
    text: Vec<u8>,
    /// Bytes of `text` that `reservations` cover.
    reserved: usize,
    reservations: Vec<Reservation>,
}

impl Output {
    fn new() -> Self {
        Self { text: br#"{"methodResponses":["#.to_vec(), reserved: 0, reservations: Vec::new() }
    }

    /// Appends a response, and returns what was appended. A result that does not fit is replaced by an error, unless it
    /// reports changes: its size then follows from that of the request.
    fn push(
        &mut self,
        call: &mut Call<'_>,
        name: &str,
        result: MethodResult,
        id: &str,
        reports_changes: bool,
    ) -> MethodResult {
        let start = self.text.len();
        let result = result.and_then(|arguments| {
            self.write(name, &arguments, id);
            let fits = call.check_response_size(self.text.len() - start);
            match fits.and_then(|()| self.reserve(call.jmap.memory())) {
                Err(error) if !reports_changes => Err(error),
                _ => Ok(arguments),
            }
        });
        if let Err(error) = &result {
            self.text.truncate(start);
            self.text.shrink_to_fit();
            self.write("error", &json!(error), id);
        }
        call.response_bytes_left = call.response_bytes_left.saturating_sub(self.text.len() - start);
        result
    }

    fn write(&mut self, name: &str, arguments: &Value, id: &str) {
        if !self.text.ends_with(b"[") {
            self.text.push(b',');
        }
        serde_json::to_writer(&mut self.text, &(name, arguments, id)).expect("a JSON value can be written");
    }

    fn reserve(&mut self, memory: &Budget) -> Result<(), MethodError> {
        let missing = self.text.len() - self.reserved;
        if missing > ALLOWANCE {
            self.reservations.push(reserve(memory, missing, self.text.len())?);
            self.reserved = self.text.len();
        }
        Ok(())
    }

    fn finish(&mut self, session_state: &str, created_ids: Option<&BTreeMap<String, String>>) {
        let ids = created_ids.map(|ids| format!(r#","createdIds":{}"#, json!(ids))).unwrap_or_default();
        self.text.extend_from_slice(format!(r#"],"sessionState":"{session_state}"{ids}}}"#).as_bytes());
    }

    async fn into_response(self, gzip: bool) -> Result<Response, Problem> {
        let Self { mut text, reservations, .. } = self;
        let is_compressed = gzip && text.len() >= MIN_COMPRESSED_BYTES;
        if is_compressed {
            let compressed = tokio::task::spawn_blocking(move || {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(&text)?;
                encoder.finish()
            });
            text = compressed.await.ok().and_then(Result::ok).ok_or_else(Problem::unavailable)?;
        }
        text.shrink_to_fit();
        let body: Bytes = http::guarded(text, reservations);
        let mut response = http::json(StatusCode::OK, body);
        if is_compressed {
            response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(response)
    }
}

/// RFC 9110 12.5.3.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let codings =
        headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    codings.split(',').any(|coding| {
        let weight = coding.split_once("q=").and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        http::essence(coding) == "gzip" && weight.is_none_or(|weight| weight > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_strings_are_not_structure() {
        assert_eq!(structure_bytes(br#"{"a":"{[,\"{\\","b":[1,2]}"#), OBJECT_BYTES + 3 * VALUE_BYTES);
    }

    #[test]
    fn gzip_is_used_only_if_the_client_accepts_it() {
        for (value, accepted) in
            [("br, GZIP;q=0.5", true), ("gzip", true), ("gzip;q=0", false), ("br", false)]
        {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(value))]);
            assert_eq!(accepts_gzip(&headers), accepted, "{value}");
        }
    }
}
