//! What the layout needs to know about a request, and the formatting functions of templates.

use std::{fmt::Display, sync::Arc};

use axum::{
    http::Uri,
    response::{IntoResponse, Redirect, Response},
};
use jiff::Timestamp;
use quorumail_crds::supportdesk::Role;
use quorumail_desk::{Desk, Scope, units};
use quorumail_locale::{Locale, Organisation, Preferences};
use quorumail_message::percent;
use quorumail_pages::menu::Section;
use url::form_urlencoded;

use super::{
    assets, cookies,
    error::sentence,
    format::{self, Integer, Moment, escape_html},
    route::role_name,
};

/// Query parameters that select a page of a list.
const PAGING: [&str; 2] = ["page", "after"];

/// The logged-in staff member.
#[derive(Clone, Debug)]
pub(crate) struct User {
    pub(crate) address: String,
    pub(crate) role: Role,
}

impl User {
    pub(crate) fn role_name(&self) -> &'static str {
        role_name(self.role)
    }
}

/// The frame of a page. Every template has one in its field `page`.
#[derive(Clone, Debug)]
pub struct Page {
    pub(crate) title: String,
    /// Set on staff pages only; without it the layout is the public one.
    pub(crate) user: Option<User>,
    pub(crate) menu: Vec<Section>,
    /// The result of the action that led to this page.
    pub(crate) flash: Option<String>,
    pub(super) csrf_token: String,
    pub(super) desk_id: Option<String>,
    desk_name: String,
    cluster_scope: bool,
    /// Of the visitor's browser, on a page for users.
    pub(crate) browser: Option<Preferences>,
    /// Its zone is the desk's.
    pub(crate) locale: Locale,
    pub(crate) organisation: Arc<Organisation>,
    uri: Uri,
}

impl Page {
    pub(super) fn new(uri: Uri) -> Self {
        Self {
            title: String::new(),
            user: None,
            menu: Vec::new(),
            flash: None,
            csrf_token: String::new(),
            desk_id: None,
            desk_name: "Quorumail".to_owned(),
            cluster_scope: false,
            browser: None,
            locale: Locale::default(),
            organisation: Arc::default(),
            uri,
        }
    }

    /// A page without a desk or a user.
    #[cfg(test)]
    pub(crate) fn blank() -> Self {
        Self::new(Uri::from_static("/"))
    }

    pub(super) fn set_desk(&mut self, desk: &Desk) {
        self.desk_id = Some(desk.id());
        self.desk_name = desk.name().to_string();
        self.cluster_scope = matches!(desk.scope, Scope::Cluster);
        self.locale = match &self.browser {
            Some(browser) => desk.locale(browser.clone()),
            None => Locale::default().in_zone(desk.time_zone()),
        };
        self.organisation = Arc::clone(desk.organisation());
    }

    /// This page with a title, which is also its first heading.
    #[must_use]
    pub fn titled(&self, title: impl Into<String>) -> Self {
        Self { title: title.into(), ..self.clone() }
    }

    /// Ends a POST: the browser loads `path`, which shows `message` once, unless it is empty.
    pub fn redirect(&self, path: impl AsRef<str>, message: impl AsRef<str>) -> Response {
        let mut response = Redirect::to(local_path(path.as_ref())).into_response();
        if !message.as_ref().is_empty() {
            cookies::FLASH.set_notice(&mut response, message.as_ref());
        }
        response
    }

    /// The hidden fields that every POST form needs, as HTML.
    pub fn csrf_field(&self) -> String {
        let hidden =
            |name, value| format!(r#"<input type="hidden" name="{name}" value="{}">"#, escape_html(value));
        hidden("csrf", &self.csrf_token)
            + &self.desk_id.as_deref().map(|id| hidden("desk", id)).unwrap_or_default()
    }

    /// An error notice as HTML, or nothing.
    pub fn error(&self, message: &Option<String>) -> String {
        message.as_deref().map_or_else(String::new, |message| {
            format!(r#"<div class="notice bad" role="alert">{}</div>"#, escape_html(&sentence(message)))
        })
    }

    /// The display name of the desk.
    pub fn desk_name(&self) -> &str {
        &self.desk_name
    }

    /// Whether the user is an Agent or an Admin.
    pub fn is_agent(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.role >= Role::Agent)
    }

    /// Whether the user is an Admin.
    pub fn is_admin(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.role >= Role::Admin)
    }

    /// Whether the desk covers the whole cluster.
    pub fn is_cluster(&self) -> bool {
        self.cluster_scope
    }

    /// The time zone of all times on the page.
    pub fn zone_name(&self) -> &str {
        self.locale.zone().iana_name().unwrap_or("UTC")
    }

    /// `26 Dec 2026, 10:53`.
    pub fn time(&self, at: impl Moment) -> String {
        self.strftime(at, &self.locale.time_layout())
    }

    /// `26 Dec 2026`.
    pub fn date(&self, at: impl Moment) -> String {
        self.strftime(at, self.locale.date_layout())
    }

    /// A time in the desk's zone, in any format.
    pub fn strftime(&self, at: impl Moment, format: &str) -> String {
        at.timestamp().to_zoned(self.locale.zone().clone()).strftime(format).to_string()
    }

    /// `3 h ago` or `in 20 min`.
    pub fn relative(&self, at: impl Moment) -> String {
        format::relative(at.timestamp(), Timestamp::now())
    }

    /// `2 h 5 min`.
    pub fn duration(&self, seconds: impl Integer) -> String {
        format::duration(seconds.value().unsigned_abs())
    }

    /// A size with a binary unit.
    pub fn bytes(&self, bytes: impl Integer) -> String {
        units::bytes(u64::try_from(bytes.value()).unwrap_or_default())
    }

    /// `12,345`.
    pub fn count(&self, number: impl Integer) -> String {
        format::count(number.value())
    }

    /// Encodes a path segment or the value of a query parameter.
    pub fn encode(&self, text: impl Display) -> String {
        percent::encode(&text.to_string())
    }

    /// The path of this page.
    pub fn path(&self) -> &str {
        self.uri.path()
    }

    /// A query parameter, unless it is empty.
    pub fn query(&self, name: &str) -> Option<String> {
        self.parameters()
            .find(|(key, value)| key == name && !value.is_empty())
            .map(|(_, value)| value.into_owned())
    }

    /// The URL of this page with one parameter replaced, or removed if `value` is empty. Paging starts over.
    pub fn with_query(&self, name: &str, value: impl Display) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(
            self.parameters().filter(|(key, _)| key != name && !PAGING.contains(&key.as_ref())),
        );
        let value = value.to_string();
        if !value.is_empty() {
            query.append_pair(name, &value);
        }
        match query.finish() {
            query if query.is_empty() => self.path().to_owned(),
            query => format!("{}?{query}", self.path()),
        }
    }

    pub(super) fn path_and_query(&self) -> &str {
        self.uri.path_and_query().map_or("/", |target| target.as_str())
    }

    /// Whether a section of the menu has the entry of this page.
    pub(crate) fn is_in(&self, section: &Section) -> bool {
        section.links.iter().any(|(_, _, is_current)| *is_current)
    }

    /// The address of the organisation's logo, if it has one. Desks of several clusters may share a host.
    pub(crate) fn logo(&self) -> Option<String> {
        let desk = self.desk_id.as_ref().filter(|_| self.organisation.logo.is_some())?;
        Some(format!("/assets/logo?desk={}", self.encode(desk)))
    }

    pub(crate) fn stylesheet(&self) -> &'static str {
        assets::stylesheet_url()
    }

    fn parameters(&self) -> form_urlencoded::Parse<'_> {
        form_urlencoded::parse(self.uri.query().unwrap_or_default().as_bytes())
    }
}

/// `target` if a browser resolves it within the console, else the home page. Browsers read `\` as `/` and drop tabs and
/// line breaks, so `/\host` and `/<TAB>/host` name another host, like `//host`.
pub(super) fn local_path(target: &str) -> &str {
    let local = target.starts_with('/')
        && !target.starts_with("//")
        && !target.contains(|c: char| c == '\\' || c.is_control());
    if local { target } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_stay_within_the_console() {
        for target in
            ["//example.net", "/\\example.net", "/\t/example.net", "https://example.net/", "", "desk"]
        {
            assert_eq!(local_path(target), "/", "{target:?}");
        }
        assert_eq!(local_path("/desk/?q=a//b"), "/desk/?q=a//b");
    }

    #[test]
    fn a_changed_filter_keeps_the_others_and_resets_paging() {
        let page = Page::new(Uri::from_static("/desk/?q=a%26b&state=open&page=3"));
        assert_eq!(page.with_query("state", "closed"), "/desk/?q=a%26b&state=closed");
        assert_eq!(page.with_query("q", ""), "/desk/?state=open");
    }
}
