//! The login page.

use askama::Template;
use axum::{
    http::{HeaderMap, Method, StatusCode, request::Parts},
    response::{IntoResponse, Redirect},
};

use super::guard::Context;
use crate::{Access, Page, PageError, PageResult, Route, render};

pub(super) const PATH: &str = "/login";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(PATH, Access::Public, show).without_desk()]
}

#[derive(Template)]
#[template(path = "shell/login.html")]
struct LoginPage {
    page: Page,
    address: String,
    next: String,
    /// Id and name of the desks to choose from.
    choices: Vec<(String, String)>,
    error: Option<String>,
}

#[derive(Template)]
#[template(path = "shell/continue.html")]
struct ContinuePage {
    page: Page,
    target: String,
}

/// The response to a request that needs a session and has none.
pub(super) fn required(page: &Page, request: &Parts) -> PageResult {
    if request.method == Method::POST {
        return Err(PageError::new(
            StatusCode::UNAUTHORIZED,
            "Your session has ended, so nothing was changed. To keep what you typed, log in in a new tab, then \
             reload this one to send the form again.",
        ));
    }
    let target = match page.path_and_query() {
        "/" => PATH.to_owned(),
        next => format!("{PATH}?next={}", page.encode(next)),
    };
    // Browsers withhold a SameSite=Strict cookie from a link on another site, such as in webmail, and from the
    // redirects that follow. They send it with a navigation that starts on our own page.
    if request.headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site") {
        return render(ContinuePage { page: page.titled("Opening the console"), target });
    }
    Ok(Redirect::to(&target).into_response())
}

async fn show(context: Context, headers: HeaderMap) -> PageResult {
    let next = context.page.query("next").unwrap_or_default();
    if context.console.sessions.authenticate(&context.desks, &headers).await.is_some() {
        return Ok(context.page.redirect(next, ""));
    }
    let page = context.page.titled("Log in");
    render(LoginPage { page, address: String::new(), next, choices: Vec::new(), error: None })
}
