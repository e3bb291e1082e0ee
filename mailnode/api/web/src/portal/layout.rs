//! The frame that all pages share: title, navigation and messages.

use askama::Template;
use axum::{
    http::{HeaderMap, StatusCode},
    response::Response,
};
use quorumail_pages::{
    menu::{self, Entries, Section},
    response::{self, Policy},
};
use quorumail_session::User;

use super::{flash, format};

const SECTIONS: &[Entries] = &[
    (
        "Account",
        &[
            ("Overview", "/account/"),
            ("Password", "/account/password"),
            ("Security", "/account/security"),
            ("Devices", "/account/devices"),
        ],
    ),
    (
        "Incoming mail",
        &[
            ("Out of office", "/account/out-of-office"),
            ("Forwarding", "/account/forwarding"),
            ("Filters", "/account/filters"),
            ("Allow and deny lists", "/account/senders"),
            ("Quarantine", "/account/quarantine"),
            ("Lists and groups", "/account/lists"),
        ],
    ),
    (
        "Mailbox",
        &[
            ("Storage", "/account/storage"),
            ("Deleted mail", "/account/deleted"),
            ("Sharing", "/account/sharing"),
        ],
    ),
    ("Support", &[("Tickets", "/account/tickets"), ("Staff activity", "/account/activity")]),
];

/// What `portal/base.html` needs. A template that extends it has this in its field `layout`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Layout {
    /// The title and the heading.
    pub(crate) title: String,
    /// The path of the navigation entry to mark. Pages under `/account/` get the navigation of the account; an empty
    /// path gives a narrow card, and any other a page for prose.
    pub(crate) section: &'static str,
    /// The user's address; empty if signed out.
    pub(crate) address: String,
    /// The value for the field `csrf` of each form.
    pub(crate) csrf: String,
    /// Confirms a change.
    pub(crate) notice: Option<String>,
    /// Says why a form was refused.
    pub(crate) error: Option<String>,
    /// By when the user must enrol a second factor.
    pub(crate) enrol_by: Option<String>,
}

impl Layout {
    /// A narrow card without navigation, as for signing in.
    pub(crate) fn signed_out(title: &str) -> Self {
        Self { title: title.to_owned(), ..Self::default() }
    }

    /// A page for a user who may or may not be signed in, with the notice that the request carries.
    pub(crate) fn new(title: &str, section: &'static str, user: Option<&User>, headers: &HeaderMap) -> Self {
        Self {
            title: title.to_owned(),
            section,
            address: user.map(|user| user.account.address.to_string()).unwrap_or_default(),
            csrf: user.map(|user| user.csrf_token().to_owned()).unwrap_or_default(),
            notice: flash::COOKIE.notice(headers),
            error: None,
            enrol_by: user.and_then(User::enrol_by).map(format::time),
        }
    }

    /// Shows why a form was refused.
    pub(crate) fn with_error(self, error: impl Into<String>) -> Self {
        Self { error: Some(error.into()), notice: None, ..self }
    }

    /// The class of the page's `body`.
    pub(crate) fn kind(&self) -> &'static str {
        match self.section {
            "" => "narrow",
            section if section.starts_with("/account/") && !self.address.is_empty() => "account",
            section if section.starts_with("/account/") => "narrow",
            _ => "guide",
        }
    }

    pub(crate) fn sections(&self) -> Vec<Section> {
        menu::sections(SECTIONS, |_| true, |path| path == self.section)
    }
}

/// A page with status 200.
pub(crate) fn render(page: &impl Template) -> Response {
    render_with_status(StatusCode::OK, page)
}

/// A page with the headers that keep it from being cached or framed.
pub(crate) fn render_with_status(status: StatusCode, page: &impl Template) -> Response {
    render_with_script(status, page, false)
}

/// The same for a page that may load the script for passkeys.
pub(crate) fn render_with_script(status: StatusCode, page: &impl Template, has_script: bool) -> Response {
    response::render(status, page, Policy::INLINE_IMAGES.or_script(has_script))
}
