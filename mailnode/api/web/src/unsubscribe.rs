//! One-click unsubscription from a mailing list (RFC 8058), at the links that [`quorumail_lists::link`] creates.
//!
//! A POST unsubscribes. A GET only shows a page with a button, because mail filters fetch links (RFC 8058 6).

use std::sync::{Arc, OnceLock};

use askama::Template;
use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    response::Response,
    routing::get,
};
use quorumail_lists::{ListFailure, Lists, link::PATH};
use quorumail_message::Address;
use quorumail_pages::response::{Policy, render};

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
            .route_layer(axum::middleware::from_fn(crate::locale::localise))
            .with_state(self)
    }
}

type Parts = Path<(String, String, String)>;

async fn ask(Path((list, member, _)): Parts) -> Response {
    // Nothing is looked up: the page tells nobody whether there is such a list or such a member.
    let (Ok(list), Ok(member)) = (list.parse::<Address>(), member.parse::<Address>()) else {
        return unknown();
    };
    let text = format!("Unsubscribe {member} from the mailing list {list}?");
    render(StatusCode::OK, &Page { text: &text, has_button: true }, Policy::TEXT)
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
            outcome(StatusCode::OK, &text)
        }
        Ok(false) | Err(ListFailure::Refused(..)) => unknown(),
        Err(ListFailure::Full(text) | ListFailure::Unavailable(text)) => {
            tracing::warn!(%list, reason = text, "one-click unsubscribe failed");
            later()
        }
    }
}

fn unknown() -> Response {
    outcome(StatusCode::NOT_FOUND, "There is no such mailing list or member.")
}

fn later() -> Response {
    let text = "The service is temporarily unavailable. Please try again in a few minutes.";
    outcome(StatusCode::SERVICE_UNAVAILABLE, text)
}

fn outcome(status: StatusCode, text: &str) -> Response {
    render(status, &Page { text, has_button: false }, Policy::TEXT)
}

#[derive(Template)]
#[template(path = "unsubscribe.html")]
struct Page<'a> {
    text: &'a str,
    has_button: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_link_says_cannot_become_a_part_of_the_page() {
        let page = |text| Page { text, has_button: false }.render().unwrap();
        assert!(page("a@b.org").contains("<p>a@b.org</p>"));
        assert!(page("<b \"x\">&'").contains("<p>&#60;b &#34;x&#34;&#62;&#38;&#39;</p>"));
    }
}
