//! The account page, where users change their password or replace a one-time password (docs/how-to/passwords.md).
//!
//! One form takes the current and the new password together, so there is no session, and any node can answer each
//! request. A token in a `__Host-` cookie, repeated in the form, keeps other sites from posting it.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use askama::Template;
use axum::{
    Extension, Form, Router,
    extract::{ConnectInfo, DefaultBodyLimit, State, rejection::FormRejection},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use quorumail_access::password_change::{ChangeError, MIN_LENGTH, Passwords};
use serde::Deserialize;

const PATH: &str = "/account/";
const DONE_PATH: &str = "/account/changed";
const STYLE_PATH: &str = "/account/style.css";
const STYLE: &str =
    concat!(include_str!("../templates/quarantine.css"), include_str!("../templates/account.css"));
const COOKIE: &str = "__Host-account-csrf";
const TOKEN_LENGTH: usize = 32;
/// Three passwords of the greatest length, percent-encoded, and an address.
const MAX_FORM_BYTES: usize = 16 << 10;

/// Serves the account page.
#[derive(Default)]
pub struct AccountPages(OnceLock<Arc<Passwords>>);

impl AccountPages {
    /// Until this is called, the page asks to try again later.
    pub fn open(&self, passwords: Arc<Passwords>) {
        let _ = self.0.set(passwords);
    }

    /// The routes. Serve them only over TLS, with [`crate::listener`].
    pub fn routes(self: Arc<Self>) -> Router {
        let done =
            async |headers: HeaderMap| Page { is_done: true, ..Page::new(&headers) }.respond(StatusCode::OK);
        Router::new()
            .route(
                PATH,
                get(async |headers: HeaderMap| Page::new(&headers).respond(StatusCode::OK)).post(change),
            )
            .route("/account", get(async || Redirect::permanent(PATH)))
            .route(DONE_PATH, get(done))
            .route(STYLE_PATH, get(async || ([(header::CONTENT_TYPE, "text/css; charset=utf-8")], STYLE)))
            .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
            .with_state(self)
    }
}

#[derive(Template)]
#[template(path = "account.html")]
struct Page {
    token: String,
    address: String,
    error: Option<String>,
    is_done: bool,
}

impl Page {
    /// Keeps the browser's token, so that the form works in several tabs.
    fn new(headers: &HeaderMap) -> Self {
        let token =
            cookie_token(headers).map_or_else(|| format!("{:032x}", rand::random::<u128>()), str::to_owned);
        Self { token, address: String::new(), error: None, is_done: false }
    }

    fn refuse(self, status: StatusCode, error: &str) -> Response {
        Self { error: Some(error.to_owned()), ..self }.respond(status)
    }

    fn respond(&self, status: StatusCode) -> Response {
        let cookie = format!("{COOKIE}={}; Path=/; Secure; HttpOnly; SameSite=Strict", self.token);
        let html = self.render().expect("the template formats only strings and numbers");
        (status, crate::page::HEADERS, [(header::SET_COOKIE, cookie)], html).into_response()
    }
}

fn cookie_token(headers: &HeaderMap) -> Option<&str> {
    let fields = headers.get_all(header::COOKIE).iter().filter_map(|field| field.to_str().ok());
    let mut cookies = fields.flat_map(|field| field.split(';'));
    let token = cookies.find_map(|cookie| cookie.trim().strip_prefix(COOKIE)?.strip_prefix('='))?;
    (token.len() == TOKEN_LENGTH && token.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(token)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ChangeForm {
    csrf: String,
    address: String,
    current: String,
    new: String,
    repeat: String,
}

async fn change(
    State(pages): State<Arc<AccountPages>>,
    Extension(ConnectInfo(client)): Extension<ConnectInfo<SocketAddr>>,
    headers: HeaderMap,
    form: Result<Form<ChangeForm>, FormRejection>,
) -> Response {
    let page = Page::new(&headers);
    let form = match form {
        Ok(Form(form)) => form,
        Err(rejection) => {
            return page.refuse(rejection.status(), "The form could not be read. Please try again.");
        }
    };
    if cookie_token(&headers) != Some(&form.csrf) {
        let error = "The form has expired, or your browser blocks cookies. Please fill it in again.";
        return page.refuse(StatusCode::FORBIDDEN, error);
    }
    let page = Page { address: form.address.trim().to_owned(), ..page };
    if form.new != form.repeat {
        return page
            .refuse(StatusCode::UNPROCESSABLE_ENTITY, "The two new passwords differ. Type them again.");
    }
    let Some(passwords) = pages.0.get().cloned() else {
        return refusal(page, &ChangeError::Unavailable("the node is starting".to_owned()));
    };
    // In a task of its own: a client that disconnects must not get a new password without the notice.
    let address = page.address.clone();
    let change = async move {
        passwords.change(&address, &form.current, &form.new, "", client.ip().to_canonical()).await
    };
    match tokio::spawn(change).await.unwrap_or_else(|error| Err(ChangeError::Unconfirmed(error.to_string())))
    {
        Ok(()) => Redirect::to(DONE_PATH).into_response(),
        Err(error) => refusal(page, &error),
    }
}

fn refusal(page: Page, error: &ChangeError) -> Response {
    let (status, text) = match error {
        ChangeError::Weak(weakness) => {
            return page.refuse(StatusCode::UNPROCESSABLE_ENTITY, &weakness.to_string());
        }
        ChangeError::Code(error) => return page.refuse(StatusCode::FORBIDDEN, &error.to_string()),
        ChangeError::Denied => (StatusCode::FORBIDDEN, "The address or the current password is wrong."),
        ChangeError::Expired => (
            StatusCode::FORBIDDEN,
            "This one-time password has expired. Ask your support desk for a new one.",
        ),
        ChangeError::Throttled => {
            (StatusCode::TOO_MANY_REQUESTS, "There were too many attempts. Wait a few minutes and try again.")
        }
        ChangeError::Unavailable(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "Passwords cannot be changed right now. Nothing was changed; try again in a few minutes.",
        ),
        ChangeError::Unconfirmed(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "The change could not be confirmed. Try again in a few minutes. If your current password is refused \
             then, the new one is already in force.",
        ),
    };
    if status.is_server_error() {
        tracing::warn!(%error, "failed to change a password");
    }
    page.refuse(status, text)
}
