//! The checks in front of every handler: session, role, scope, throttle, body limit and CSRF token.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use askama::Template;
use axum::{
    body::Body,
    extract::{FromRequestParts, Request, State},
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    middleware::Next,
    response::{Html, IntoResponse, Response},
};
use kube::Resource;
use quorumail_crds::{SupportDesk, supportdesk::Role};
use quorumail_desk::Desk;
use quorumail_locale::Locale;
use quorumail_pages::{csrf::FormToken, localisation, response::has_type, server};

use super::{
    body::HiddenFields,
    cookies, csrf,
    error::{PageError, PageResult},
    login, navigation,
    page::{Page, User},
    route::{Access, Rule, role_name},
    router::Console,
    selection,
    throttle::client_address,
};

/// How long a page may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an action may take.
const ACTION_TIMEOUT: Duration = Duration::from_secs(280);
/// Longest error text of an extractor that is shown, in bytes.
const MAX_REJECTION: usize = 4 << 10;

/// A logged-in staff member whom the route admits.
#[derive(Clone)]
pub struct Staff {
    /// The desk that the member logged in to.
    pub desk: Desk,
    /// The member's mailbox.
    pub address: String,
    /// The member's role at this moment.
    pub role: Role,
    /// The frame of the response.
    pub page: Page,
    /// Where the request came from.
    pub client: IpAddr,
}

/// The client of a public route or of a token route.
#[derive(Clone)]
pub struct Visitor {
    /// The desk that the request is for.
    pub desk: Desk,
    /// The frame of the response.
    pub page: Page,
    /// Where the request came from.
    pub client: IpAddr,
}

/// What is known of every request, for the shell's own handlers.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) console: Arc<Console>,
    pub(super) desks: Vec<Desk>,
    pub(super) page: Page,
    pub(super) client: IpAddr,
}

macro_rules! extractors {
    ($($type:ident),*) => {$(
        impl<S: Sync> FromRequestParts<S> for $type {
            type Rejection = PageError;

            async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, PageError> {
                let missing = concat!("the access rule of this route provides no ", stringify!($type));
                parts.extensions.get::<Self>().cloned().ok_or_else(|| PageError::failed(missing))
            }
        }
    )*};
}
extractors!(Staff, Visitor, Context, Page);

pub(super) async fn guard(
    State((console, rule)): State<(Arc<Console>, Rule)>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    let peer = server::client_address(&parts);
    let client = client_address(peer, &parts.headers, &console.settings.trusted_proxies);
    let nonce = FormToken::of(cookies::CSRF, &parts.headers);
    let mut page = Page::new(parts.uri.clone());
    page.browser = rule.is_localised.then(|| localisation::preferences(&parts.headers));
    page.locale = page.browser.as_ref().map(Locale::new).unwrap_or_default();
    page.csrf_token = csrf::public_token(nonce.as_str());
    page.flash = cookies::FLASH.notice(&parts.headers).filter(|_| rule.method == Method::GET);
    let mut context = Context { desks: console.desks.all().await, console, page, client };

    let response = admit(&mut context, &rule, nonce.as_str(), parts, body, next).await.into_response();
    if let Some(error) =
        response.extensions().get::<PageError>().filter(|error| error.status().is_server_error())
    {
        // The route's pattern, because the path may hold a signed token.
        tracing::warn!(route = rule.path, error = ?error.to_string(), "a console request failed");
    }
    if rule.access == Access::Token {
        return response;
    }
    let page = &context.page;
    let mut response = localisation::translated(with_error_page(response, page).await, &page.locale).await;
    if has_type(&response, "text/html") {
        response = nonce.set(response);
        if page.flash.is_some() {
            cookies::FLASH.remove(&mut response);
        }
        if let Some(id) = page.desk_id.as_ref().filter(|_| context.desks.len() > 1) {
            cookies::DESK.set(&mut response, id, None);
        }
    }
    response
}

/// Runs the checks, and the handler if they pass. Fills in `context.page` as the desk and the user become known.
async fn admit(
    context: &mut Context,
    rule: &Rule,
    nonce: &str,
    mut parts: Parts,
    mut body: Body,
    next: Next,
) -> PageResult {
    let (console, client) = (Arc::clone(&context.console), context.client);
    if context.desks.is_empty() && (rule.needs_desk || rule.path == login::PATH) {
        return no_desk(rule, &context.page);
    }
    let is_action = rule.method == Method::POST;
    let mut staff = None;
    if rule.access.role().is_some() {
        let Some((desk, user)) = console.sessions.authenticate(&context.desks, &parts.headers).await else {
            return login::required(&context.page, &parts);
        };
        context.page.csrf_token = csrf::staff_token(&desk, &user.address, nonce);
        context.page.user = Some(user.clone());
        enter(context, &desk);
        authorize(rule.access, &user, &context.page)?;
        staff = Some((desk, user));
    } else if is_action && rule.path != login::PATH {
        console.forms.take(client, Instant::now())?;
    }

    let (mut hidden, mut memory) = (HiddenFields::default(), None);
    if is_action {
        let (bytes, permit) = console.bodies.read(rule, &parts, body).await?;
        if rule.access != Access::Token {
            hidden = HiddenFields::of(&parts, &bytes).await;
        }
        (body, memory) = (Body::from(bytes), permit);
    }

    if let Some((desk, User { address, role })) = staff {
        parts.extensions.insert(Staff { desk, address, role, page: context.page.clone(), client });
    } else {
        let named = hidden.desk.or_else(|| context.page.query("desk"));
        if named.is_none()
            && !is_action
            && rule.needs_desk
            && let Some(desk) = selection::of_previous_page(&context.desks, &parts.headers)
        {
            // The parameter makes the address work as a bookmark.
            let separator = if parts.uri.query().is_some() { '&' } else { '?' };
            return Ok(context
                .page
                .redirect(format!("{}{separator}desk={}", context.page.path_and_query(), desk.id()), ""));
        }
        match selection::for_visitor(&context.desks, named.as_deref(), &parts.headers).cloned() {
            Some(desk) => {
                enter(context, &desk);
                parts.extensions.insert(Visitor { desk, page: context.page.clone(), client });
            }
            None if rule.needs_desk => return Err(selection::unknown_desk()),
            None => {}
        }
    }
    if is_action && rule.access != Access::Token {
        csrf::check(&parts.headers, &context.page.csrf_token, hidden.csrf.as_deref())?;
    }
    parts.extensions.insert(context.page.clone());
    parts.extensions.insert(context.clone());
    let handling = next.run(Request::from_parts(parts, body));
    if !is_action {
        let late = |_| PageError::unavailable("The page took too long to load.");
        return tokio::time::timeout(PAGE_TIMEOUT, handling).await.map_err(late);
    }

    // An action runs in a task of its own, so that a closed browser tab does not stop it halfway.
    let slot = Arc::clone(&console.actions).acquire_owned().await;
    let action = tokio::spawn(async move {
        let _held = (slot, memory);
        tokio::time::timeout(ACTION_TIMEOUT, handling).await
    });
    let unfinished = "The action did not finish. Check whether it took effect before you repeat it.";
    let response = action.await.ok().and_then(Result::ok).ok_or_else(|| PageError::failed(unfinished))?;
    if rule.access == Access::Token && !response.status().is_client_error() {
        console.forms.refund(client);
    }
    Ok(response)
}

fn enter(context: &mut Context, desk: &Desk) {
    context.page.set_desk(desk);
    context.page.menu = navigation::menu(&context.console.rules, &context.page);
}

fn authorize(access: Access, user: &User, page: &Page) -> Result<(), PageError> {
    match access.role() {
        _ if access.admits(user.role, page.is_cluster()) => Ok(()),
        Some(needed) if user.role < needed => Err(PageError::forbidden(format!(
            "This needs the role {}, and yours is {}. Ask an Admin of this desk.",
            role_name(needed),
            user.role_name()
        ))),
        _ => Err(PageError::forbidden(
            "This concerns the whole mail cluster. Only the staff of its operator can use it.",
        )),
    }
}

#[derive(Template)]
#[template(path = "shell/no_desk.html")]
struct NoDesk {
    page: Page,
    api_version: String,
}

fn no_desk(rule: &Rule, page: &Page) -> PageResult {
    if rule.access == Access::Token {
        return Err(PageError::unavailable("there is no SupportDesk"));
    }
    let html = NoDesk {
        page: page.titled("No support desk yet"),
        api_version: SupportDesk::api_version(&()).into(),
    }
    .render()?;
    Ok((StatusCode::SERVICE_UNAVAILABLE, Html(html)).into_response())
}

/// Turns the errors of handlers and the plain-text rejections of extractors into pages.
async fn with_error_page(response: Response, page: &Page) -> Response {
    let status = response.status();
    let error = match response.extensions().get::<PageError>() {
        Some(error) => error.clone(),
        None if status.is_client_error() && has_type(&response, "text/plain") => {
            let text = axum::body::to_bytes(response.into_body(), MAX_REJECTION).await.unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            PageError::new(status, format!("The address or the form is incomplete or not valid ({text})."))
        }
        None => return response,
    };
    let mut response = error.show(page);
    if status == StatusCode::TOO_MANY_REQUESTS {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("60"));
    }
    response
}
