//! One-click unsubscription from a mailing list (RFC 8058), at the links that [`quorumail_lists::link`] creates.
//!
//! A POST unsubscribes. A GET only shows a page with a button, because mail filters fetch links (RFC 8058 6).

use std::{
    fmt::Write as _,
    sync::{Arc, OnceLock},
};

use axum::{
    Router,
    extract::{Path, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use quorumail_lists::{ListFailure, Lists, link::PATH};
use quorumail_message::Address;

/// Answers those who leave.
#[derive(Default)]
pub struct Links(OnceLock<Arc<Lists>>);

impl Links {
    /// From now on these lists are left.
    pub fn open(&self, lists: Arc<Lists>) {
        let _ = self.0.set(lists);
    }

    /// What is served.
    pub fn routes(self: Arc<Self>) -> Router {
        Router::new()
            .route(&format!("{PATH}/{{list}}/{{member}}/{{token}}"), get(ask).post(leave))
            .with_state(self)
    }
}

type Parts = Path<(String, String, String)>;

async fn ask(Path((list, member, _)): Parts) -> Response {
    // Nothing is looked up: the page tells nobody whether there is such a list or such a member.
    let text = match (list.parse::<Address>(), member.parse::<Address>()) {
        (Ok(list), Ok(member)) => {
            let text = format!("Unsubscribe {member} from the mailing list {list}?");
            page(&text, true)
        }
        _ => return unknown(),
    };
    html(StatusCode::OK, text)
}

/// What is sent along (RFC 8058 3.2) says nothing that the link does not, and is not read.
async fn leave(State(links): State<Arc<Links>>, Path((list, member, token)): Parts) -> Response {
    let (Ok(list), Ok(member)) = (list.parse::<Address>(), member.parse::<Address>()) else {
        return unknown();
    };
    let Some(lists) = links.0.get() else { return later() };
    match lists.leave(&list, &member, &token).await {
        Ok(true) => {
            let text = format!("{member} has been unsubscribed from the mailing list {list}.");
            html(StatusCode::OK, page(&text, false))
        }
        Ok(false) | Err(ListFailure::Refused(..)) => unknown(),
        Err(ListFailure::Full(text) | ListFailure::Unavailable(text)) => {
            tracing::warn!(%list, reason = text, "one-click unsubscribe failed");
            later()
        }
    }
}

fn unknown() -> Response {
    html(StatusCode::NOT_FOUND, page("There is no such mailing list or member.", false))
}

fn later() -> Response {
    let text = page("The service is temporarily unavailable. Please try again in a few minutes.", false);
    html(StatusCode::SERVICE_UNAVAILABLE, text)
}

fn html(status: StatusCode, text: String) -> Response {
    let fields = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; form-action 'self'; frame-ancestors 'none'"),
    ];
    (status, fields, text).into_response()
}

fn page(text: &str, asks: bool) -> String {
    let button = "<form method=\"post\"><button>Unsubscribe</button></form>\n";
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>Mailing list</title></head>\n<body><p>{}</p>\n{}</body></html>\n",
        escaped(text),
        if asks { button } else { "" },
    )
}

/// Text that HTML does not take for its own.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_alphanumeric() || " .@-_+".contains(c) {
            out.push(c);
        } else {
            let _ = write!(out, "&#{};", u32::from(c));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_link_says_cannot_become_a_part_of_the_page() {
        assert_eq!(escaped("a@b.org"), "a@b.org");
        assert_eq!(escaped("<b \"x\">&'"), "&#60;b &#34;x&#34;&#62;&#38;&#39;");
    }
}
