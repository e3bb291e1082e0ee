//! Gives each request for a user's page its locale: as set in webmail, or else that of the browser, in UTC.

use std::{cell::RefCell, sync::Arc};

use axum::{extract::Request, middleware::Next, response::Response};
use quorumail_access::{groups::Groups, locale};
use quorumail_locale::{Locale, Preferences};
use quorumail_pages::localisation;
use quorumail_session::User;

/// What is known of the locale of one request.
struct RequestLocale {
    browser: Preferences,
    locale: Locale,
}

tokio::task_local! {
    static CURRENT: RefCell<RequestLocale>;
}

/// That of the request.
pub(crate) fn current() -> Locale {
    CURRENT.try_with(|request| request.borrow().locale.clone()).unwrap_or_default()
}

/// Translates a part of a text that is put together from the user's own words.
pub(crate) fn translate(text: &str) -> String {
    current().phrase(text)
}

/// Applies the user's settings to the rest of the request. Later mail follows this browser too.
pub(crate) async fn adopt(groups: &Arc<Groups>, user: &User) {
    let Ok(browser) = CURRENT.try_with(|request| request.borrow().browser.clone()) else { return };
    let Some(stored) = locale::preferences(groups, &user.account).await else { return };
    let mut now = stored.clone();
    if !browser.browser_languages.is_empty() {
        now.browser_languages.clone_from(&browser.browser_languages);
    }
    let adopted = locale::of_preferences(now);
    if adopted != locale::of_preferences(stored) {
        locale::remember_browser(groups, &user.account, &browser.browser_languages).await;
    }
    CURRENT.with(|request| request.borrow_mut().locale = adopted);
}

/// The middleware that gives a request its locale and translates its page.
pub(crate) async fn localise(request: Request, next: Next) -> Response {
    let browser = localisation::preferences(request.headers());
    let known = RefCell::new(RequestLocale { locale: locale::of_preferences(browser.clone()), browser });
    let (response, locale) = CURRENT.scope(known, async { (next.run(request).await, current()) }).await;
    localisation::translated(response, &locale).await
}
