//! The server-rendered pages for users: self-service at `/account/` and the guides at `/help/`.
//!
//! Only passkeys need a script. A handler takes a [`Visit`], or a [`Submitted`] form whose CSRF token is checked. It
//! returns a template that extends `portal/base.html` through [`render`], or after a change a redirect from [`done`].

mod error;
mod flash;
pub(crate) mod format;
mod layout;
mod visit;

use std::sync::Arc;

use axum::{Router, extract::DefaultBodyLimit, middleware, response::Redirect, routing::get};
use quorumail_access::{auth::Authenticator, groups::Groups, mailbox::Mailboxes, password_change::Passwords};
use quorumail_locale::Organisation;
use quorumail_message::Domain;
use quorumail_pages::{asset, localisation};
use quorumail_pipeline::Pipeline;
use quorumail_quarantine::Quarantine;
use quorumail_session::Gate;

pub(crate) use self::{
    error::{PageError, PageResult},
    flash::done,
    layout::{Layout, render, render_with_script, render_with_status},
    visit::{Submitted, Visit},
};

/// Largest form: a ticket's 20,000 characters, percent-encoded.
const MAX_FORM_BYTES: usize = 256 << 10;
const CACHE_SECONDS: u32 = 600;
/// The pages share webmail's colours, type and icon.
const STYLE: &str = concat!(
    include_str!("../../../webmail/app/styles/base.css"),
    include_str!("../../templates/portal/portal.css")
);
const ICON: &str = include_str!("../../../webmail/app/icon.svg");

/// What the pages need of a running node.
pub struct Portal {
    /// The cluster's Raft groups.
    pub groups: Arc<Groups>,
    /// Opens users' mailboxes.
    pub mailboxes: Mailboxes,
    /// Checks credentials.
    pub auth: Arc<Authenticator>,
    /// Changes passwords.
    pub passwords: Arc<Passwords>,
    /// Identifies the user of a request.
    pub gate: Gate,
    /// The quarantines of all mailboxes.
    pub quarantine: Arc<Quarantine>,
    /// Accepts mail.
    pub pipeline: Arc<Pipeline>,
    /// The cluster's public host name.
    pub hostname: Domain,
}

impl Portal {
    /// The user of a request for a public page, if one is signed in. The page gets that user's language.
    pub(crate) async fn visitor(
        &self,
        request: &axum::http::request::Parts,
    ) -> Option<quorumail_session::User> {
        let user = self.gate.browser(request).await.ok()?;
        crate::locale::adopt(&self.groups, &user).await;
        Some(user)
    }
}

/// All pages. Serve them only over TLS, with [`crate::listener`].
pub fn routes(portal: Arc<Portal>) -> Router {
    let not_found = || get(async || PageError::not_found("There is no page at this address."));
    Router::new()
        // One line for each module.
        .merge(crate::self_service::routes())
        .merge(crate::devices::routes())
        .merge(crate::help::routes())
        .merge(crate::password::routes())
        .merge(crate::security::routes())
        .merge(crate::sign_in::routes())
        .merge(crate::sso::routes())
        .route("/account", get(async || Redirect::permanent("/account/")))
        .route("/account/portal.css", get(asset::handler(asset::CSS, STYLE, CACHE_SECONDS)))
        .route(
            "/account/passkey.js",
            get(asset::handler(asset::JAVASCRIPT, asset::PASSKEY_SCRIPT, CACHE_SECONDS)),
        )
        .route("/account/icon.svg", get(asset::handler(asset::SVG, ICON, CACHE_SECONDS)))
        .route("/account/logo", get(async || localisation::logo(Organisation::of_node())))
        .route("/account/{*unknown}", not_found())
        .layer(middleware::from_fn(flash::clear_once_shown))
        .route_layer(middleware::from_fn(crate::locale::localise))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .with_state(portal)
}
