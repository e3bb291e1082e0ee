//! The guides at `/help/`, filled in with this installation's names. They need no login, since one of them is for users
//! who cannot log in.

mod feedback;
mod images;

use std::{sync::Arc, time::Duration};

use askama::Template;
use axum::{
    Router,
    extract::{Path, State},
    http::request::Parts,
    response::Redirect,
    routing::get,
};
use quorumail_access::support;

use crate::portal::{Layout, PageError, PageResult, Portal, render};

const PATH: &str = "/help/";
/// The guides must also open while the cluster has no quorum; they then name no user and no desk.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// One page; `templates/help/guide.html` selects its text by `slug`.
struct Guide {
    slug: &'static str,
    title: &'static str,
    summary: &'static str,
}

const fn guide(slug: &'static str, title: &'static str, summary: &'static str) -> Guide {
    Guide { slug, title, summary }
}

/// The guides, under their headings.
const GUIDES: &[(&str, &[Guide])] = &[
    (
        "Set up a device",
        &[
            guide("apple", "iPhone, iPad and Mac", "Install a profile, and enter your password."),
            guide("android", "Android", "Gmail, Thunderbird and other apps."),
            guide("outlook", "Outlook", "On Windows, Mac and phones."),
            guide("thunderbird", "Thunderbird", "On Windows, Mac and Linux."),
        ],
    ),
    (
        "Solve a problem",
        &[
            guide(
                "cannot-log-in",
                "I cannot log in",
                "Forgotten passwords, lost phones and locked accounts.",
            ),
            guide("mailbox-full", "My mailbox is full", "Find what takes the space, and free it."),
            guide("lost-message", "Find a lost message", "It never came, or it has disappeared."),
        ],
    ),
    (
        "Use mail well",
        &[
            guide("webmail", "Use webmail", "Read, write and search in the browser, and on your phone."),
            guide("phishing", "Spot phishing", "Recognise forged mail, and know what to do."),
            guide("organise", "Organise your mail", "Archive, search, folders and filters."),
            guide("etiquette", "Mail etiquette", "Write messages that get answered."),
        ],
    ),
];

#[derive(Template)]
#[template(path = "help/guide.html")]
struct Page {
    layout: Layout,
    /// Empty for the list of guides.
    slug: &'static str,
    groups: &'static [(&'static str, &'static [Guide])],
    host: String,
    /// The address of the user's support desk, if the user is signed in and has one.
    desk: Option<String>,
}

pub(crate) fn routes() -> Router<Arc<Portal>> {
    Router::new()
        .route("/help", get(async || Redirect::permanent(PATH)))
        .route(PATH, get(index))
        .route("/help/feedback", get(feedback::show).post(feedback::submit))
        .route("/help/images/{name}", get(images::show))
        .route("/help/{slug}", get(show))
}

async fn index(State(portal): State<Arc<Portal>>, request: Parts) -> PageResult {
    Ok(render(&page(&portal, &request, "", "Help").await))
}

async fn show(State(portal): State<Arc<Portal>>, Path(slug): Path<String>, request: Parts) -> PageResult {
    let guide = GUIDES.iter().flat_map(|(_, guides)| *guides).find(|guide| guide.slug == slug);
    let guide = guide.ok_or_else(|| PageError::not_found("There is no guide at this address."))?;
    Ok(render(&page(&portal, &request, guide.slug, guide.title).await))
}

async fn page(portal: &Portal, request: &Parts, slug: &'static str, title: &str) -> Page {
    let user =
        tokio::time::timeout(LOOKUP_TIMEOUT, portal.gate.browser(request)).await.ok().and_then(Result::ok);
    let mut desk = None;
    if let Some(user) = &user {
        crate::locale::adopt(&portal.groups, user).await;
        let lookup =
            tokio::time::timeout(LOOKUP_TIMEOUT, support::desk_address(&portal.groups, &user.account));
        desk = lookup.await.ok().and_then(Result::ok).flatten().map(|address| address.to_string());
    }
    Page {
        layout: Layout::new(title, PATH, user.as_ref(), &request.headers),
        slug,
        groups: GUIDES,
        host: portal.hostname.to_string(),
        desk,
    }
}
